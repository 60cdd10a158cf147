"""The hash of a key, and its partition (spec/20-partitions.md)."""

import struct

_A, _B, _C = 0x9E3779B185EBCA87, 0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9
_D, _E = 0x85EBCA77C2B2AE63, 0x27D4EB2F165667C5
_MASK = 2**64 - 1


def _rotate(value: int, bits: int) -> int:
    value &= _MASK
    return (value << bits | value >> 64 - bits) & _MASK


def _round(accumulator: int, lane: int) -> int:
    return _rotate(accumulator + lane * _B, 31) * _A


def xxh64(key: bytes) -> int:
    value, at = _E, len(key) & ~31
    if at:
        lanes = [_A + _B, _B, 0, -_A]
        for stripe in struct.iter_unpack("<4Q", key[:at]):
            lanes = list(map(_round, lanes, stripe))
        value = sum(map(_rotate, lanes, (1, 7, 12, 18)))
        for lane in lanes:
            value = (value ^ _round(0, lane)) * _A + _D
    value += len(key)
    while at + 8 <= len(key):
        value = _rotate(value ^ _round(0, int.from_bytes(key[at : at + 8], "little")), 27) * _A + _D
        at += 8
    if at + 4 <= len(key):
        value = _rotate(value ^ int.from_bytes(key[at : at + 4], "little") * _A, 23) * _B + _C
        at += 4
    for byte in key[at:]:
        value = _rotate(value ^ byte * _E, 11) * _A
    value &= _MASK
    value = (value ^ value >> 33) * _B & _MASK
    value = (value ^ value >> 29) * _C & _MASK
    return value ^ value >> 32


def partition_of(key: bytes, count: int) -> int:
    return xxh64(key) * count >> 64
