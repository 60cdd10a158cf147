"""Records and their batches (spec/07-batch.md)."""

import json
import struct
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from ..errors import Code, ProtocolError
from .crc import crc32c
from .fields import NO_OFFSET, Reader

HEADER_SIZE = 64
MAX_PAYLOAD = 16 * 1024 * 1024
MAX_KEY = MAX_HEADERS = MAX_RECORDS = 65_536
MAX_BODY = 16_908_352
NO_KEY = 2**32 - 1
DELETED = "netchan-deleted"  # the header of a record that deletes its key
_TAGGED = 1 << 31
_PRODUCER, _SPARSE = 1, 2
_PAIR = struct.Struct("<II")
_HEADER = struct.Struct("<IIQqIIII12xBBH")

Bytes: TypeAlias = bytes | bytearray | memoryview | str
Headers: TypeAlias = Mapping[str, Bytes] | Iterable[tuple[str, Bytes]]


class Source(NamedTuple):
    """The log that a record comes from, and the format that it declares for payloads."""

    channel: str = ""
    content: str | None = None


_NO_SOURCE = Source()


class _Sourced:
    # This is no field of the dataclass, so a record equals its copy from another channel.
    _source: Source
    if not TYPE_CHECKING:  # mypy overlooks the slots that a dataclass inherits
        __slots__ = ("_source",)


class DeletionError(ValueError):
    """The value of a deletion was asked for."""


@dataclass(slots=True)
class Record(_Sourced):
    """A record of a channel. `time_ns` is the time at which the node took it, as in `time.time_ns`."""

    offset: int
    time_ns: int
    payload: bytes
    key: bytes | None
    headers: tuple[tuple[str, bytes], ...]

    @property
    def channel(self) -> str:
        """The name of the channel that the record was received from; for a partition, `NAME@3`."""
        return getattr(self, "_source", _NO_SOURCE).channel

    @property
    def is_deletion(self) -> bool:
        """True if the record deletes its key. It then has no value."""
        return self.key is not None and self.header(DELETED) is not None

    def json(self) -> Any:
        """Decode the payload. Raise `ValueError` for a deletion, invalid JSON, or another format."""
        channel, content = getattr(self, "_source", _NO_SOURCE)
        if self.headers and self.is_deletion:
            raise DeletionError(
                f"record {self.offset} of {channel!r} deletes its key; check `is_deletion` first"
            )
        if content not in (None, "json"):
            raise ValueError(f"{channel} has the content {content}, not json; decode `payload` instead")
        try:
            return json.loads(self.payload.decode())
        except (ValueError, RecursionError) as error:
            raise ValueError(f"record {self.offset} of {channel!r} is not JSON: {error}") from error

    def header(self, name: str) -> bytes | None:
        """Return the value of the first header with this name."""
        return next((value for found, value in self.headers if found == name), None)


class Header(NamedTuple):
    crc: int
    body_length: int
    body_crc: int
    offset: int
    time: int
    last_delta: int
    span: int
    records: int
    epoch: int
    kind: int
    codec: int
    attributes: int

    @property
    def size(self) -> int:
        """The length of the whole batch, with its padding."""
        return HEADER_SIZE + self.body_length + -self.body_length % 8

    @property
    def sparse(self) -> bool:
        return bool(self.attributes & _SPARSE)


def to_bytes(value: Bytes, what: str, limit: int) -> bytes:
    if isinstance(value, str):
        value = value.encode()
    elif isinstance(value, bytes | bytearray | memoryview):
        value = bytes(value)
    else:
        raise TypeError(f"{what} must be bytes or str, not {type(value).__name__}")
    if len(value) > limit:
        raise ValueError(f"{what} has {len(value)} bytes; the limit is {limit}")
    return value


def pairs(headers: Headers) -> Iterable[tuple[str, Bytes]]:
    return headers.items() if isinstance(headers, Mapping) else headers


def encode_tagged(payload: Bytes, key: Bytes | None, headers: Headers) -> bytes:
    """Return the end of a tagged record, or of a message about a job: two lengths, key, headers, payload."""
    tags = bytearray()
    for text, value in pairs(headers):
        name = to_bytes(text.encode(), "a header's name", MAX_HEADERS - 6)
        value = to_bytes(value, "a header's value", MAX_HEADERS)
        tags += struct.pack("<HI", len(name), len(value)) + name + value
    key = None if key is None else to_bytes(key, "the key", MAX_KEY)
    head = _PAIR.pack(NO_KEY if key is None else len(key), len(tags)) + (key or b"")
    head += to_bytes(tags, "the list of headers", MAX_HEADERS)
    return head + to_bytes(payload, "the payload", MAX_PAYLOAD)


def decode_tagged(offset: int, time: int, data: bytes) -> Record:
    key_length, headers_length = _PAIR.unpack_from(data)
    at = 8 if key_length == NO_KEY else 8 + key_length
    end = at + headers_length
    if at - 8 > MAX_KEY or headers_length > MAX_HEADERS or not 0 <= len(data) - end <= MAX_PAYLOAD:
        raise ProtocolError("a key, a list of headers or a payload is too long", Code.MALFORMED)
    key = None if key_length == NO_KEY else data[8:at]
    headers = []
    # An invalid header ends the list, and is no error (NC-BAT-024).
    while at + 6 <= end:
        name_length, value_length = struct.unpack_from("<HI", data, at)
        name, value = at + 6, at + 6 + name_length
        if (at := value + value_length) > end:
            break
        try:
            headers.append((data[name:value].decode(), data[value:at]))
        except UnicodeDecodeError:
            break
    return Record(offset, time, data[end:], key, tuple(headers))


def from_parts(offset: int, time: int, key: bytes, headers: bytes, payload: bytes) -> Record:
    """Return the record with these encoded headers."""
    return decode_tagged(offset, time, b"".join((_PAIR.pack(len(key), len(headers)), key, headers, payload)))


def encode_record(index: int, payload: Bytes, key: Bytes | None, headers: Headers) -> bytes:
    """Encode a record whose time is its index in the batch; the node assigns the real one."""
    if key is None and not headers:
        if type(payload) is not bytes or len(payload) > MAX_PAYLOAD:  # saves a call for most records
            payload = to_bytes(payload, "the payload", MAX_PAYLOAD)
        return _PAIR.pack(len(payload), index) + payload
    tagged = encode_tagged(payload, key, headers)
    return _PAIR.pack(len(tagged) | _TAGGED, index) + tagged


def decode_record(record: bytes) -> Record:
    """Undo `encode_record`."""
    if _PAIR.unpack_from(record)[0] & _TAGGED:
        return decode_tagged(0, 0, record[8:])
    return Record(0, 0, record[8:], None, ())


def split(data: bytes) -> list[bytes]:
    """Undo `encode`."""
    records, at = [], HEADER_SIZE
    for _ in range(_HEADER.unpack_from(data, 8)[6]):
        end = at + 8 + (_PAIR.unpack_from(data, at)[0] & ~_TAGGED)
        records.append(data[at:end])
        at = end
    return records


def with_index(record: bytes, index: int) -> bytes:
    """Return an encoded record with another index."""
    return record[:4] + index.to_bytes(4, "little") + record[8:]


def encode(producer: bytes, sequence: int, records: list[bytes]) -> bytes:
    body, count = b"".join(records), len(records)
    fields = _HEADER.pack(len(body), crc32c(body), sequence, 0, count - 1, count, count, 0, 0, 0, 0)
    crc = crc32c(producer + fields).to_bytes(4, "little")
    return b"".join((b"NCB1", crc, fields, body, bytes(-len(body) % 8)))


def decode_header(log: bytes, data: bytes) -> Header:
    reader = Reader(data, "a batch's header")
    magic, crc, fields = reader.unpack("<4sI56s")
    reader.require(magic == b"NCB1" and crc == crc32c(log + fields), "has a wrong checksum")
    header = Header(crc, *_HEADER.unpack(fields))
    reader.require(header.kind == 0 and header.codec <= 2 and header.attributes <= _PRODUCER | _SPARSE)
    reader.require(header.body_length <= MAX_BODY and header.records <= MAX_RECORDS and header.span)
    reader.require(header.offset + header.span < NO_OFFSET and header.time + header.last_delta < 2**63)
    reader.require(header.records <= header.span if header.sparse else header.records == header.span)
    if header.codec:
        raise ProtocolError("the node has sent a compressed batch; open a new receiver", Code.UNSUPPORTED)
    return header


def decode_records(header: Header, body: bytes, source: Source = _NO_SOURCE) -> list[Record]:
    if crc32c(body) != header.body_crc:
        raise ProtocolError(f"the batch at offset {header.offset} has a wrong checksum", Code.MALFORMED)
    invalid = ProtocolError(f"the batch at offset {header.offset} has an invalid record", Code.MALFORMED)
    records: list[Record] = []
    at = 24 if header.attributes & _PRODUCER else 0
    # This loop runs for every record, so it keeps to local variables, and saves the call of `__init__`.
    unpack, new = _PAIR.unpack_from, object.__new__
    time, sparse, previous = header.time, header.sparse, -1
    try:
        for offset in range(header.offset, header.offset + header.records):
            length, delta = unpack(body, at)
            if delta <= previous:
                raise invalid
            previous, start = delta, at + 8
            if sparse:
                offset = header.offset + struct.unpack_from("<I", body, start)[0]
                start += 4
                if offset >= header.offset + header.span or (records and offset <= records[-1].offset):
                    raise invalid
            if length <= MAX_PAYLOAD:
                at = start + length
                record = new(Record)
                record.offset, record.time_ns, record.payload = offset, time + delta, body[start:at]
                record.key, record.headers, record._source = None, (), source
                records.append(record)
            elif length & _TAGGED:
                at = start + length - _TAGGED
                record = decode_tagged(offset, time + delta, body[start:at])
                record._source = source
                records.append(record)
            else:
                raise invalid
    except struct.error:
        raise invalid from None
    if at != len(body) or (not sparse and (records[0].time_ns, previous) != (time, header.last_delta)):
        raise invalid
    return records
