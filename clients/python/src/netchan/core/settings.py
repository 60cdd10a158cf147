"""The settings of a new channel (spec/19-administration.md), and PUBLISH_OPEN, which carries them."""

import struct
from dataclasses import dataclass
from typing import Literal, TypeAlias

from .fields import CONTENT, PARTITIONS, REQUIRED, SETTINGS, encode_channel
from .values import Duration, seconds

Durability: TypeAlias = Literal["sync", "interval", "os"]
DURABILITIES = {"sync": 0, "interval": 1, "os": 2, None: 255}
_COMPRESSION, _UNSEALABLE, _MAX_AGE, _HOLD_CURSORS, _WHEN_FULL = 4, 5, 7, 14, 15
_DURABILITY, _EXPIRE_IDLE, _KEYS = 1, 17, 19
_COUNTS = {
    "keep_size": 8,
    "keep_records": 9,
    "keep_free": 10,
    "least_size": 11,
    "least_records": 12,
    "ceiling": 13,
    "hold_cursors": _HOLD_CURSORS,
}
_CHOICES = {
    "compression": (_COMPRESSION, ("none", "lz4", "zstd")),
    "when_full": (_WHEN_FULL, ("fail", "block", "trim-oldest")),
    "keys": (_KEYS, ("none", "indexed", "latest")),
}
_QUEUE = 2**64 - 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Settings of a new channel, as in `netchan create`. Sizes are bytes. None leaves one to the node."""

    partitions: int | None = None
    """The number of logs, among which a record's key selects. The limits below apply to each."""
    keep_age: Duration | None = None
    """Delete records that are older."""
    keep_size: int | None = None
    """Delete the oldest records beyond this size."""
    keep_records: int | None = None
    """Delete the oldest records beyond this maximum. Rust calls it `max_records`."""
    keep_free: int | None = None
    """Delete the oldest records while the volume has less free space."""
    least_size: int | None = None
    """Always keep this size."""
    least_records: int | None = None
    """Always keep this many records. Rust calls this minimum `keep_records`."""
    hold_cursors: int | None = None
    """Keep the records that cursors need, until the channel has this size."""
    queue: bool = False
    """Delete only jobs that all groups of workers have finished."""
    ceiling: int | None = None
    """The most disk space that the channel may take."""
    when_full: Literal["fail", "block", "trim-oldest"] | None = None
    """The treatment of new records at the ceiling, or on a full volume."""
    compression: Literal["none", "lz4", "zstd"] | None = None
    """The node's compression of batches."""
    unsealable: bool = False
    """Refuse to seal the channel."""
    expire_idle: Duration | None = None
    """Delete the whole channel after this time without a record, a receiver or a lookup."""
    keys: Literal["none", "indexed", "latest"] | None = None
    """Index the keys, for `Lookup` and `if_keys_unchanged`. "latest" also keeps only their newest records."""

    def __post_init__(self) -> None:
        if self.partitions is not None:
            _count(self.partitions, "partitions", 1, 1024)
        if self.queue and self.hold_cursors is not None:
            raise ValueError("a queue holds all cursors; leave out hold_cursors")
        _numbered(self)


def _count(value: object, name: str, least: int, most: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not least <= value <= most:
        raise ValueError(f"{name} must be between {least} and {most}")
    return value


def _numbered(settings: Settings) -> dict[int, int]:
    values = {}
    for name, number in _COUNTS.items():
        if (value := getattr(settings, name)) is not None:
            values[number] = _count(value, name, 0, _QUEUE - 1)
    for name, (number, choices) in _CHOICES.items():
        if (value := getattr(settings, name)) is not None:
            if value not in choices:
                raise ValueError(f"{name} must be one of {', '.join(map(repr, choices))}")
            values[number] = choices.index(value)
    if settings.keep_age is not None:
        values[_MAX_AGE] = round(seconds(settings.keep_age, "keep_age") * 10**9)
    if settings.expire_idle is not None:
        values[_EXPIRE_IDLE] = round(seconds(settings.expire_idle, "expire_idle") * 10**9)
    if settings.queue:
        values[_HOLD_CURSORS] = _QUEUE
    if settings.unsealable:
        values[_UNSEALABLE] = 1
    return values


def checked(settings: Settings | None, create: bool) -> Settings:
    if not isinstance(settings, Settings | None):
        raise TypeError(f"settings must be a netchan.Settings, not {type(settings).__name__}")
    if settings and not create:
        raise ValueError("settings apply to a new channel, so they cannot be used with create=False")
    return settings or Settings()


def encode_opening(
    channel: str, producer: bytes, create: bool, durability: Durability | None, settings: Settings, json: bool
) -> bytes:
    """Return the payload of PUBLISH_OPEN."""
    if durability not in DURABILITIES:
        raise ValueError("durability must be 'sync', 'interval' or 'os'")
    opening = struct.pack("<?B2x16s", create, DURABILITIES[durability], producer) + encode_channel(channel)
    if json:
        opening += struct.pack("<HH4s", CONTENT, 4, b"json")
    if settings.partitions:
        opening += struct.pack("<HHH", PARTITIONS, 2, settings.partitions)
    return opening + _encode_parameter(SETTINGS, _numbered(settings))


def encode_required(durability: Durability | None, settings: Settings) -> bytes:
    """Return the parameter of PUBLISH_OPEN by which the node refuses a channel that protects less."""
    values = _numbered(settings)
    if durability in ("sync", "interval"):
        values[_DURABILITY] = DURABILITIES[durability]
    return _encode_parameter(REQUIRED, values)


def _encode_parameter(number: int, values: dict[int, int]) -> bytes:
    if not values:
        return b""
    encoded = b"".join(struct.pack("<BQ", *setting) for setting in sorted(values.items()))
    return struct.pack("<HHB", number, 1 + len(encoded), len(values)) + encoded
