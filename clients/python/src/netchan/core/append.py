"""Records that are stored all or not at all (spec/29-append.md)."""

import struct
from collections.abc import Collection, Iterable
from typing import TypeAlias

from ..errors import Code, Conflict, Refused
from . import batch
from .batch import Bytes, Headers
from .fields import KEYS_UNCHANGED, NO_OFFSET, Position, encode_position

MAX_APPEND = 16_908_328
MAX_CONDITION_KEYS = 64  # and as many positions

Positions: TypeAlias = Position | Collection[Position]


class _KeysChanged(Conflict):
    def __str__(self) -> str:
        return "nothing was appended: a key may have changed since it was read; look it up and try again"


def _encode_positions(positions: Positions) -> bytes:
    if isinstance(positions, Position):
        positions = [positions]
    # None, as from a receiver that has no position yet, or a used iterator must not mean "no condition".
    if not isinstance(positions, Collection) or not all(isinstance(each, Position) for each in positions):
        raise TypeError("if_keys_unchanged must be a Position, or a list of them")
    if len(different := dict.fromkeys(positions)) > MAX_CONDITION_KEYS:
        raise ValueError(f"if_keys_unchanged is limited to {MAX_CONDITION_KEYS} positions")
    return b"".join(map(encode_position, different))


class Append:
    """An append and its outcome. Each record is a payload, a key and headers."""

    def __init__(
        self,
        records: Iterable[tuple[Bytes, Bytes | None, Headers]],
        if_next: int | None = None,
        if_keys_unchanged: Positions = (),
    ) -> None:
        if isinstance(if_next, bool) or not isinstance(if_next, int | None):
            raise TypeError(f"if_next must be an offset, not {type(if_next).__name__}")
        if not 0 <= (if_next or 0) < NO_OFFSET:
            raise ValueError(f"if_next {if_next} is not an offset")
        self.keys_unchanged = _encode_positions(if_keys_unchanged)
        self.records: list[bytes] = []
        self.keys: set[bytes | None] = set()
        size = 0
        for index, (payload, key, headers) in enumerate(records):
            self.records.append(batch.encode_record(index, payload, key, headers))
            self.keys.add(None if key is None else batch.to_bytes(key, "the key", batch.MAX_KEY))
            size += len(self.records[-1])
            if index == batch.MAX_RECORDS or size > MAX_APPEND:
                raise ValueError(f"an append is limited to {batch.MAX_RECORDS} records and 16 MiB")
        if not self.records:
            raise ValueError("an append needs at least one record")
        if self.keys_unchanged and not 1 <= len(self.keys - {None}) <= MAX_CONDITION_KEYS:
            raise ValueError(f"with if_keys_unchanged, the records need 1 to {MAX_CONDITION_KEYS} keys")
        self.if_next = if_next
        self.offset = if_next  # of the first record, if it is known
        self.stored = False
        self.conflict: Conflict | Refused | None = None

    @property
    def has_condition(self) -> bool:
        return self.if_next is not None or bool(self.keys_unchanged)

    def on_conflict(self, next: int, log: bytes | None) -> None:
        logs_read = {each for (each,) in struct.iter_unpack("<16s12x", self.keys_unchanged)}
        if logs_read - {log}:
            text = "nothing was appended: the position is of another channel or partition"
            self.conflict = Refused(Code.OTHER_LOG, text)
            return
        is_about_keys = self.keys_unchanged and self.if_next in (None, next)
        self.conflict = _KeysChanged(next) if is_about_keys else Conflict(next)

    def done(self) -> bool:
        if self.conflict:
            raise self.conflict
        return self.stored

    def encode(self, sequence: int) -> bytes:
        """Return the payload of APPEND."""
        condition = NO_OFFSET if self.if_next is None else self.if_next
        payload = struct.pack("<4xIQQ2x", len(self.records), sequence, condition)
        if self.keys_unchanged:
            payload += struct.pack("<HH", KEYS_UNCHANGED, len(self.keys_unchanged)) + self.keys_unchanged
        return payload
