"""Records that are stored all or not at all (spec/29-append.md)."""

import struct
from collections.abc import Iterable

from ..errors import Conflict
from . import batch
from .batch import Bytes, Headers
from .fields import NO_OFFSET

MAX_APPEND = 16_908_328


class Append:
    """An append and its outcome. Each record is a payload, a key and headers."""

    def __init__(
        self, records: Iterable[tuple[Bytes, Bytes | None, Headers]], if_next: int | None = None
    ) -> None:
        if isinstance(if_next, bool) or not isinstance(if_next, int | None):
            raise TypeError(f"if_next must be an offset, not {type(if_next).__name__}")
        if not 0 <= (if_next or 0) < NO_OFFSET:
            raise ValueError(f"if_next {if_next} is not an offset")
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
        self.if_next = if_next
        self.offset = if_next  # of the first record, if it is known
        self.stored = False
        self.conflict: Conflict | None = None

    def done(self) -> bool:
        if self.conflict:
            raise self.conflict
        return self.stored

    def encode(self, sequence: int) -> bytes:
        """Return the payload of APPEND."""
        condition = NO_OFFSET if self.if_next is None else self.if_next
        return struct.pack("<4xIQQ2x", len(self.records), sequence, condition)
