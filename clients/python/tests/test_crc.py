import random
from importlib.util import find_spec

from netchan.core import crc


def test_the_check_value_is_that_of_the_specification():
    assert crc.crc32c(b"123456789") == crc.portable(b"123456789") == 0xE3069283


def test_the_faster_crc_is_used_if_it_is_installed():
    assert (crc.crc32c is crc.portable) == (find_spec("google_crc32c") is None)


def test_folding_agrees_with_division_bit_by_bit():
    seeded = random.Random(1)
    data = seeded.randbytes(280_000)
    edges = [edge + step for edge in (2 * 5639, 3 * 5639, 256 * 1024) for step in range(-4, 5)]
    lengths = {*range(1600), *edges, *seeded.sample(range(len(data)), 100), len(data) - 1}
    register = 0xFFFFFFFF
    for length, byte in enumerate(data):
        if length in lengths:
            assert crc.portable(data[:length]) == crc.crc32c(data[:length]) == register ^ 0xFFFFFFFF
        register ^= byte
        for _ in range(8):
            register = register >> 1 ^ 0x82F63B78 * (register & 1)
