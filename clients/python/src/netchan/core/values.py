"""The values that a program sends: JSON (spec/16-values.md), and records with a delay."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import timedelta
from typing import TypeAlias

from .batch import Bytes, Headers, pairs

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
