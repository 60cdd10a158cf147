"""Frames (spec/03-frames.md): their header, and the payloads that a node sends to a client."""

import struct
from enum import IntEnum
from itertools import pairwise
from typing import NamedTuple, TypeAlias

from ..errors import Code, ProtocolError, Refused
from .batch import Record, from_parts
from .crc import crc32c
from .fields import (
    APPENDS,
    CONTENT,
    KEY_CONDITIONS,
    KNOWN_PRODUCERS,
    NO_OFFSET,
    PARTITIONS,
    RULES,
    Position,
    Reader,
)

PREFACE = b"\x89NCH\r\n\x1a\n"
HEADER_SIZE = 16
MAX_FRAME = 65_792
MAX_HANDSHAKE_FRAME = 4096
MAX_DATA = 65_536
LOOKUP_PAGE = 60 * 1024
IGNORABLE = 0x80
_NO_PARTITION = 0xFFFF


class Type(IntEnum):
    HELLO = 0x01
    WELCOME = 0x02
    REJECT = 0x03
    AUTH = 0x04
    PING = 0x05
    PONG = 0x06
    GOAWAY = 0x07
    ERROR = 0x08
    LOOKUP = 0x0E
    LOOKUP_REPLY = 0x0F
    OPEN = 0x10
    OPENED = 0x11
    CREDIT = 0x12
    DATA = 0x15
    PROGRESS = 0x16
    GAP = 0x17
    TRUNCATED = 0x18
    END = 0x19
    CLOSE = 0x1A
    WAITING = 0x1B
    PATTERN_CURSOR = 0x1E
    PUBLISH_OPEN = 0x20
    PUBLISH_OPENED = 0x21
    PUBLISH = 0x22
    PUBLISH_ACK = 0x23
    PUBLISH_CLOSE = 0x25
    CREATE = 0x26
    SEAL = 0x2C
    DONE = 0x2E
    WATCH = 0x34
    WATCHED = 0x35
    DESCRIPTION = 0x37
    CURSOR_TAKE = 0x38
    CURSOR_COMMIT = 0x39
    CURSOR_SET = 0x3A
    CURSOR_REPLY = 0x3C
    CURSORS = 0x3D
    CURSORS_REPLY = 0x3E
    WORK = 0x42
    CALL = 0x43
    APPEND = 0x4A
    APPEND_REPLY = 0x4B
    DELETIONS = 0x4E
    DELETIONS_REPLY = 0x4F
    DIGEST = 0x81
    SERVES = 0x82
    SHARED_CREDIT = 0x83
    GREASE = 0x8B


# These sets include the types that this client has no use for.
OF_CONNECTION = {*range(0x01, 0x0A), Type.SERVES}
OF_STREAM = {Type.ERROR, *range(0x0E, 0x1E), *range(0x20, 0x4C), Type.DIGEST}
OF_STREAM |= {Type.PATTERN_CURSOR, Type.DELETIONS, Type.DELETIONS_REPLY}
OPENING = set(bytes.fromhex("10 20 26 27 28 2a 2c 2d 2f 30 32 34 36 38 39 3a 3b 3d 3f 41 42 43 44 46 47 48"))
OPENING |= {Type.LOOKUP, Type.PATTERN_CURSOR, Type.DELETIONS}
ENDING = {Type.END, Type.ERROR, Type.DONE, Type.DESCRIPTION, Type.CURSOR_REPLY, Type.CURSORS_REPLY}
ENDING |= {Type.LOOKUP_REPLY, Type.DELETIONS_REPLY}


class Welcome(NamedTuple):
    version: int
    roles: int
    node: bytes
    nonce: bytes
    auth: bool
    hello: bytes


class Reject(NamedTuple):
    code: int
    versions: tuple[int, ...]
    retry_after: float


class Auth(NamedTuple):
    step: int
    proof: bytes


class Opened(NamedTuple):
    log: bytes
    epoch: int
    durability: int
    sealed: bool
    first: int
    next: int
    start: int
    clock: int


class OpenedWithContent(Opened):
    content: str


class Data(NamedTuple):
    at: int
    range: bytes


class PublishOpened(NamedTuple):
    log: bytes
    epoch: int
    durability: int
    next_sequence: int
    credit: int
    known: tuple[int, ...] | None
    rules: tuple[int, ...] = ()


class CursorReply(NamedTuple):
    generation: int
    positions: list[Position]


class Cursors(NamedTuple):
    more: bool
    keys: list[tuple[str, str]]  # the names of a channel and of its cursor


class Watched(NamedTuple):
    complete: bool
    channels: list[tuple[str, bytes]]  # a name and a log id


class Deletion(NamedTuple):
    number: int
    name: str
    log: bytes
    first: int
    end: int | None  # None if the node could not read the log
    cursor: int | None


class Deletions(NamedTuple):
    more: bool
    after: int | None
    missed: int | None
    next: int
    deletions: list[Deletion]


class Found(NamedTuple):
    record: Record
    epoch: int
    is_whole: bool  # otherwise the record is too large for a reply, and has only its offset and time


class LookupReply(NamedTuple):
    position: Position
    is_first: bool
    next: int | None
    partition: int | None
    content: str | None
    records: list[Found]


class Numbers(NamedTuple):
    """A frame that consists of integers, in the order of its table in the specification."""

    type: int
    values: tuple[int, ...]


class Serves(Numbers):
    """SERVES, whose values are the types."""

    channels: int
    node: bytes
    appends: bool
    key_conditions: bool


Frame: TypeAlias = (
    Welcome
    | Reject
    | Auth
    | Opened
    | Data
    | PublishOpened
    | CursorReply
    | Cursors
    | Watched
    | Deletions
    | LookupReply
    | Numbers
    | Refused
)

_NUMBERS: dict[int, str] = {
    Type.PING: "<Q",
    Type.PONG: "<Q",
    Type.GOAWAY: "<HI",
    Type.CREDIT: "<Q",
    Type.PROGRESS: "<QQq",
    Type.GAP: "<QQB3xI",
    Type.TRUNCATED: "<IIQ",
    Type.END: "<B7xQ",
    Type.WAITING: "<",
    Type.PUBLISH_ACK: "<B3xIQQQ",
    Type.APPEND_REPLY: "<Q",
    Type.DONE: "<Q",
    Type.DIGEST: "<Q",
}


class Why(IntEnum):
    """The reason in END."""

    SEALED = 1
    CLOSED = 2


def encode(kind: int, stream: int, payload: bytes = b"") -> bytes:
    header = struct.pack("<IB3xI", len(payload), kind, stream)
    return header + crc32c(header).to_bytes(4, "little") + payload


def decode_header(header: bytes, limit: int) -> tuple[int, int, int]:
    """Return the payload's length, the type and the stream."""
    reader = Reader(header, "a frame's header")
    length, kind, stream, crc = reader.unpack("<IB3xII")
    reader.require(crc == crc32c(header[:12]), "has a wrong checksum")
    if length > limit:
        raise ProtocolError(f"a frame has {length} bytes; the limit is {limit}", Code.FRAME_TOO_LARGE)
    return length, kind, stream


def decode(kind: int, payload: bytes) -> Frame:
    reader = Reader(payload, f"frame {kind:#04x}")
    frame = _read_numbers(kind, reader) if kind in _NUMBERS else _read(kind, reader)
    reader.require(not reader.left, "is too long")
    return frame


def unexpected(frame: Frame) -> ProtocolError:
    name = Type(frame.type).name if isinstance(frame, Numbers) else type(frame).__name__
    return ProtocolError(f"the node's frame {name} does not fit the state of its stream")


def _read_numbers(kind: int, reader: Reader) -> Numbers:
    frame = Numbers(kind, reader.unpack(_NUMBERS[kind]))
    match frame:
        case Numbers(Type.GAP, (start, end, why, _)):
            reader.require(start < end and why in (1, 2))
        case Numbers(Type.END, (why, final)):
            reader.require(why == (Why.CLOSED if final == NO_OFFSET else Why.SEALED))
        case Numbers(Type.PUBLISH_ACK, (level, _, first, count, _)):
            reader.require(level in (1, 2) and count and first + count <= NO_OFFSET)
        case Numbers(Type.APPEND_REPLY, (offset,)):
            reader.require(offset != NO_OFFSET)
        case Numbers(Type.DIGEST, (digest,)):
            reader.require(digest)
    return frame


def _read_cursor(reader: Reader) -> tuple[tuple[str, str], CursorReply]:
    key = reader.text("<B", 255), reader.text("<B", 64)
    generation, _taken, _created, _moved, count = reader.unpack("<QQqqH")
    reader.require(all(key) and count <= 64)
    return key, CursorReply(generation, [Position(*reader.unpack("<16sIQ")) for _ in range(count)])


def _read_found(reader: Reader) -> Found:
    offset, time, epoch, is_whole = reader.unpack("<QqI?")
    key, headers, payload = (reader.counted("<H", LOOKUP_PAGE if is_whole else 0) for _ in range(3))
    return Found(from_parts(offset, time, key, headers, payload), epoch, is_whole)


def _read_page(reader: Reader) -> LookupReply:
    position = Position(*reader.unpack("<16sIQ"))
    following, is_first, partition = reader.unpack("<Q?H")
    reader.require(partition < 1024 or partition == _NO_PARTITION)
    content, (count,) = reader.content(), reader.unpack("<H")
    reader.require(reader.left <= LOOKUP_PAGE, "is too long")
    records = [_read_found(reader) for _ in range(count)]
    offsets = [found.record.offset for found in records]
    if following != NO_OFFSET:
        reader.require(records)  # otherwise the pages might never end
        offsets.append(following)
    reader.require(all(earlier < later for earlier, later in pairwise([*offsets, position.offset])))
    following = None if following == NO_OFFSET else following
    partition = None if partition == _NO_PARTITION else partition
    return LookupReply(position, is_first, following, partition, content, records)


def _read_deletion(reader: Reader) -> Deletion:
    (number,), name = reader.unpack("<Q"), reader.channel()
    log, first, *offsets = reader.unpack("<16sQQQ")
    end, cursor = (None if offset == NO_OFFSET else offset for offset in offsets)
    return Deletion(number, name, log, first, end, cursor)


def _read_deletions(reader: Reader) -> Deletions:
    more, after, missed, following, count = reader.unpack("<?QQQH")
    reader.require(0 < following < NO_OFFSET and (after < following or not more) and count <= 128)
    deletions = [_read_deletion(reader) for _ in range(count)]
    numbers = [after or following, *(deletion.number for deletion in deletions)]
    reader.require(all(earlier < later <= following for earlier, later in pairwise(numbers)))
    return Deletions(more, after or None, missed or None, following, deletions)


def _read(kind: int, reader: Reader) -> Frame:
    match kind:
        case Type.DATA:
            (at,) = reader.unpack("<Q")
            reader.require(1 <= reader.left <= MAX_DATA)
            return Data(at, reader.take(reader.left))
        case Type.WELCOME:
            welcome = Welcome(*reader.unpack("<HH16s16s?32s"))
            reader.parameters()
            return welcome
        case Type.REJECT:
            code, count = reader.unpack("<HB")
            reader.require(count <= 8)
            return Reject(code, reader.unpack(f"<{count}H"), reader.unpack("<I")[0] / 1000)
        case Type.AUTH:
            method, step, length, proof = reader.unpack("<BBH32s")
            reader.require(method == 1 and step in (1, 2) and length == 32)
            return Auth(step, proof)
        case Type.SERVES:
            serves = Serves(kind, tuple(reader.counted("<B", 255)))
            serves.channels, serves.node = reader.unpack("<I16s")
            declared = reader.parameters(APPENDS, KEY_CONDITIONS)
            serves.appends, serves.key_conditions = APPENDS in declared, KEY_CONDITIONS in declared
            return serves
        case Type.ERROR:
            code, retryable, offset = reader.unpack("<H?xQ")
            return Refused(code, reader.text("<H", 512), retryable, None if offset == NO_OFFSET else offset)
        case Type.OPENED:
            opened = Opened(*reader.unpack("<16sIB?2xQQQq"))
            reader.require(opened.durability <= 2)
            if content := reader.parameters(CONTENT, PARTITIONS).get(CONTENT):
                opened = OpenedWithContent(*opened)
                opened.content = content.decode()
            return opened
        case Type.PUBLISH_OPENED:
            log, epoch, durability, sequence, credit = reader.unpack("<16sIB3xQQ")
            reader.require(durability <= 2)
            reader.counted("<H", 256)
            known = None
            found = reader.parameters(PARTITIONS, KNOWN_PRODUCERS, RULES)
            if (value := found.get(KNOWN_PRODUCERS)) is not None:
                reader.require(len(value) == 16)
                known = struct.unpack("<QQ", value)
                reader.require(NO_OFFSET not in known)
            rules = found.get(RULES, bytes(5))
            reader.require(len(rules) >= 5 and int.from_bytes(rules[3:5], "little") <= 1024)
            return PublishOpened(
                log, epoch, durability, sequence, credit, known, struct.unpack("<BHH", rules[:5])
            )
        case Type.DESCRIPTION:  # only its arrival matters
            reader.take(reader.left)
            return Numbers(kind, ())
        case Type.CURSOR_REPLY:
            return _read_cursor(reader)[1]
        case Type.CURSORS_REPLY:
            more, count = reader.unpack("<?H")
            reader.require(more <= count <= 24)
            keys = [_read_cursor(reader)[0] for _ in range(count)]
            reader.require(keys == sorted(set(keys)))
            return Cursors(more, keys)
        case Type.WATCHED:
            complete, count = reader.unpack("<?H")
            reader.require(count <= 128)
            return Watched(complete, [(reader.channel(), reader.take(16)) for _ in range(count)])
        case Type.DELETIONS_REPLY:
            return _read_deletions(reader)
        case Type.LOOKUP_REPLY:
            return _read_page(reader)
    raise ProtocolError(f"the node has sent frame {kind:#04x}, which nothing has asked for")
