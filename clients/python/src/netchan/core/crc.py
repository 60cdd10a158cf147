"""CRC-32C: from `google-crc32c` if that is installed, and otherwise by folding big integers.

A CRC is the remainder of a division of polynomials. Some powers of x leave a remainder with few terms, so a
few shifts of one big integer replace thousands of steps through a table.
"""

from collections.abc import Callable
from importlib import import_module

_POLYNOMIAL = 0x82F63B78  # reflected
_ONES = 0xFFFFFFFF
# A width in bytes, and descending exponents: modulo the polynomial, x^(8 * width) is the sum of these powers.
_FOLDS = (
    (5639, (333, 247, 0)),
    (501, (62, 51, 35, 9, 5)),
    (161, (43, 41, 22, 11, 3)),
    (58, (29, 28, 26, 18, 17, 16, 8, 7, 6, 5, 0)),
)
# The integer grows a little with each step of a fold, so long inputs are folded block by block.
_BLOCK = 256 * 1024


def _remainder(byte: int) -> int:
    for _ in range(8):
        byte = byte >> 1 ^ (_POLYNOMIAL if byte & 1 else 0)
    return byte


_TABLE = [_remainder(byte) for byte in range(256)]


def _fold(data: bytes, width: int, exponents: tuple[int, ...], register: int) -> bytes:
    """Return about `width` bytes that have the same remainder as `data` has after `register`."""
    # This is Horner's rule. The lowest bit is the highest power, so `excess` bits stand before each chunk.
    data = (int.from_bytes(data[:4], "little") ^ register).to_bytes(4, "little") + memoryview(data)[4:]
    head = len(data) % width or width
    value = int.from_bytes(data[:head], "little") << 8 * (width - head)
    shifts = [exponents[0] - exponent for exponent in exponents[1:]]
    excess = 0
    for at in range(head, len(data), width):
        excess += exponents[0]
        product = value
        for shift in shifts:
            product ^= value << shift
        value = product ^ int.from_bytes(data[at : at + width], "little") << excess
    return (value << -excess % 8).to_bytes(width + (excess + 7) // 8, "little")


def portable(data: bytes) -> int:
    """Return the CRC-32C of `data`, with nothing but the standard library."""
    register = _ONES
    for at in range(0, len(data), _BLOCK):
        block = data[at : at + _BLOCK]
        for width, exponents in _FOLDS:
            if len(block) > 2 * width:
                block, register = _fold(block, width, exponents, register), 0
        for byte in block:
            register = _TABLE[register & 0xFF ^ byte] ^ register >> 8
    return register ^ _ONES


crc32c: Callable[[bytes], int]
try:
    # Without its C extension, that package is slower than `portable`.
    crc32c = import_module("google_crc32c.cext").value
except ImportError:
    crc32c = portable
