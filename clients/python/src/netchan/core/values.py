"""The values that a program sends: JSON (spec/16-values.md), deletions, and records with a delay."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import timedelta
from typing import TypeAlias

from .batch import DELETED, MAX_KEY, Bytes, Headers, pairs, to_bytes

# Anything but bytes and text needs the option `json`.
Value: TypeAlias = Bytes | Mapping[str, object] | Sequence[object] | float | None
Duration: TypeAlias = float | timedelta  # a number counts seconds

# Other languages refuse NaN, and the escapes of lone surrogates.
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


@dataclass(frozen=True, slots=True)
class NewRecord:
    """A record for `append` that has more than a payload. The fields are the arguments of `send`."""

    payload: Value
    _: KW_ONLY
    key: Bytes | None = None
    headers: Headers = ()
    delay: Duration | None = None

    @staticmethod
    def deletion(key: Bytes) -> "NewRecord":
        """Return a record that deletes `key`: lookups then find neither it nor the key's earlier records."""
        return Deletion(b"", key=to_bytes(key, "the key", MAX_KEY), headers=((DELETED, b""),))


class Deletion(NewRecord):
    """It has no value, so its payload stays empty with `json` too."""

    __slots__ = ()


def to_json(value: Value) -> bytes:
    return _ENCODER.encode(value).encode()


def seconds(duration: Duration, what: str) -> float:
    if isinstance(duration, timedelta):
        duration = duration.total_seconds()
    if isinstance(duration, bool) or not isinstance(duration, int | float):
        raise TypeError(f"{what} must be a number of seconds or a timedelta, not {type(duration).__name__}")
    if not 0 <= duration <= 500 * 365 * 86_400:  # fits a u64 of nanoseconds
        raise ValueError(f"{what} must be between 0 seconds and 500 years")
    return duration


def delayed(headers: Headers, delay: Duration) -> Headers:
    """Add the header that makes a job due later (NC-WRK-086)."""
    return [("job-delay", str(round(seconds(delay, "delay") * 1000))), *pairs(headers)]
