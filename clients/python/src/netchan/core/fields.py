"""The fields of frames: numbers, names, starts and positions (spec/02-types.md, 09-position.md)."""

import re
import struct
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, Self, TypeAlias

from ..errors import Code, ProtocolError

NO_OFFSET = 2**64 - 1
CONTENT, PARTITIONS, KNOWN_PRODUCERS, SETTINGS, APPENDS = 0x10, 0x11, 0x12, 0x13, 0x17  # parameters
KEY_CONDITIONS, KEYS_UNCHANGED, REQUIRED, RULES = 0x19, 0x801A, 0x1B, 0x1D
_CHANNEL = re.compile(r"([^\s\x00-\x1f\x7f-\x9f@:*#]+)(?:@(0|[1-9][0-9]{0,3}))?")
_MAX_CONTENT = 96
_CONTENT = re.compile(rb"[a-z0-9._-]+(\+[a-z0-9._-]+)*")


@dataclass(frozen=True, slots=True)
class Position:
    """A place in a channel, valid over restarts. `str` and `parse` convert it to and from text."""

    log: bytes
    epoch: int
    offset: int

    def __str__(self) -> str:
        return f"{self.log.hex()}:{self.epoch}:{self.offset}"

    @classmethod
    def parse(cls, text: str) -> Self:
        if not (match := re.fullmatch(r"([0-9a-f]{32}):([0-9]+):([0-9]+)", text.strip())):
            raise ValueError(f"{text!r} is not a position")
        return cls(bytes.fromhex(match[1]), int(match[2]), int(match[3]))


Start: TypeAlias = Literal["earliest", "latest"] | int | datetime | timedelta | Position


def default_start(cursor: str | None) -> Start:
    """A new cursor that began at the end would pass the stored records for good."""
    return "latest" if cursor is None else "earliest"


def nanoseconds(time: datetime | timedelta) -> int:
    if isinstance(time, datetime):
        time = time.astimezone(UTC) - datetime.fromtimestamp(0, UTC)
    return time // timedelta(microseconds=1) * 1000


def encode_start(start: Start, flags: int) -> bytes:
    """Return the first 32 bytes of OPEN and CURSOR_TAKE."""
    log, epoch = b"", 0
    match start:
        case "earliest":
            kind, value = 0, 0
        case "latest":
            kind, value = 1, 0
        case int():
            kind, value = (2, start) if start >= 0 else (5, -start)
        case datetime():
            kind, value = 3, nanoseconds(start)
        case timedelta():
            kind, value = 4, nanoseconds(start)
        case Position(log, epoch, value):
            kind = 6
        case _:
            raise ValueError("start must be 'earliest', 'latest', an int, datetime, timedelta or Position")
    try:
        return struct.pack("<BB2xq16sI" if kind == 3 else "<BB2xQ16sI", kind, flags, value, log, epoch)
    except struct.error:
        raise ValueError(f"start {start!r} is out of range") from None


def encode_position(position: Position) -> bytes:
    try:
        return struct.pack("<16sIQ", position.log, position.epoch, position.offset)
    except struct.error:
        raise ValueError(f"{position!r} is out of range") from None


def encode_text(text: str, what: str, limit: int) -> bytes:
    encoded = text.encode()
    if not 1 <= len(encoded) <= limit:
        raise ValueError(f"{what} must have 1 to {limit} bytes")
    return bytes([len(encoded)]) + encoded


def encode_channel(name: str) -> bytes:
    match = _CHANNEL.fullmatch(name)
    if not match or {"", ".", ".."} & set(match[1].split("/")) or int(match[2] or 0) > 1023:
        raise ValueError(f"{name!r} is not a channel's name; use one like 'logs/web', without spaces or @:*#")
    return encode_text(name, "a channel's name", 255)


def encode_cursor(name: str) -> bytes:
    if not re.fullmatch(r"[A-Za-z0-9._-]+", name):
        raise ValueError(f"{name!r} is not the name of a cursor or group; use letters, digits and ._-")
    return encode_text(name, "the name of a cursor or group", 64)


class Reader:
    """Reads the fields of `data` in order, and refuses invalid ones with MALFORMED."""

    def __init__(self, data: bytes, what: str) -> None:
        self._data, self._what, self._at = data, what, 0

    @property
    def left(self) -> int:
        return len(self._data) - self._at

    def require(self, condition: object, problem: str = "has an invalid field") -> None:
        if not condition:
            raise ProtocolError(f"{self._what} {problem}", Code.MALFORMED)

    def take(self, length: int) -> bytes:
        self.require(length <= self.left, "is too short")
        self._at += length
        return self._data[self._at - length : self._at]

    def unpack(self, layout: str) -> tuple[Any, ...]:
        """Read a layout of `struct`, whose padding must be zero."""
        data = self.take(struct.calcsize(layout))
        values = struct.unpack(layout, data)
        self.require(struct.pack(layout, *values) == data, "has an invalid flag or reserved byte")
        return values

    def counted(self, layout: str, limit: int) -> bytes:
        """Read a length, and as many bytes."""
        (length,) = self.unpack(layout)
        self.require(length <= limit, "has a field that is too long")
        return self.take(length)

    def text(self, layout: str, limit: int) -> str:
        try:
            return self.counted(layout, limit).decode()
        except UnicodeDecodeError:
            raise ProtocolError(f"{self._what} has text that is not UTF-8", Code.MALFORMED) from None

    def channel(self) -> str:
        try:
            encode_channel(name := self.text("<B", 255))
        except ValueError:
            raise ProtocolError(f"{self._what} has an invalid name", Code.MALFORMED) from None
        return name

    def content(self) -> str | None:
        content = self.counted("<B", _MAX_CONTENT)
        self.require(not content or _CONTENT.fullmatch(content))
        return content.decode() or None

    def parameters(self, *known: int) -> dict[int, bytes]:
        """Read the rest as parameters (spec/15-extending.md), and return the known ones."""
        found: dict[int, bytes] = {}
        while self.left:
            (number,) = self.unpack("<H")
            value = self.counted("<H", 0xFFFF)
            if number in known:
                self.require(number not in found, "repeats a parameter")
                found[number] = value
            elif number & 0x8000:
                raise ProtocolError(f"unknown parameter {number:#x} in {self._what}", Code.UNKNOWN_CRITICAL)
        if (content := found.get(CONTENT)) is not None:
            self.require(len(content) <= _MAX_CONTENT and _CONTENT.fullmatch(content))
        if (count := found.get(PARTITIONS)) is not None:
            self.require(len(count) == 2 and 1 <= int.from_bytes(count, "little") <= 1024)
        return found
