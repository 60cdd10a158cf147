"""The messages of workers and callers, and the stream that carries them (spec/23-workers.md)."""

import struct
from abc import abstractmethod
from enum import IntEnum
from typing import NamedTuple

from ..errors import Code, ProtocolError, Refused
from .batch import Record, decode_tagged, encode_tagged
from .fields import Reader
from .frames import Data, Frame, Numbers, Opened, OpenedWithContent, Type, unexpected
from .session import Session
from .stream import Stream

MAX_MESSAGE = 16_908_320
MAX_REASON = 1024
_EMPTY = encode_tagged(b"", None, ())


class Kind(IntEnum):
    JOB = 1
    SETTLED = 2
    LATE = 3
    GONE = 4
    DONE = 16
    RESULT = 17
    FAILED = 18
    LATER = 19
    RETURNED = 20
    WORKING = 21
    DRAIN = 22
    ROOM = 23
    CALL_IN_MEMORY = 32
    CALL = 33
    CANCEL = 34
    CALL_AGAIN = 35
    BACK = 36
    ANSWER = 48
    REFUSED = 49
    WORKERS = 50


_KINDS = frozenset(Kind)


class Message(NamedTuple):
    kind: Kind
    number: int
    detail: int
    time: int
    record: Record
    size: int


def encode(kind: Kind, number: int = 0, detail: int = 0, time: int = 0, body: bytes = _EMPTY) -> bytes:
    """Encode a message whose key, headers and payload are in `body`, from `encode_tagged`."""
    return struct.pack("<IB3xIQq", 24 + len(body), kind, detail, number, time) + body


def needed(data: bytearray) -> int:
    """Return the number of bytes that the first message in `data` is known to have."""
    if len(data) < 4:
        return 4
    length = int.from_bytes(data[:4], "little")
    if not 32 <= length <= MAX_MESSAGE:
        raise ProtocolError(f"a message has the invalid length {length}", Code.MALFORMED)
    return 4 + length


def take(data: bytearray) -> Message | None:
    """Remove the first message from `data`, if all of it has arrived."""
    if len(data) < (size := needed(data)):
        return None
    reader = Reader(bytes(data[4:size]), "a message")
    del data[:size]
    kind, detail, number, time = reader.unpack("<B3xIQq")
    reader.require(kind in _KINDS, "has an unknown kind")
    return Message(
        Kind(kind), number, detail, time, decode_tagged(number, time, reader.take(reader.left)), size
    )


class MessageSession(Session):
    """A worker or a caller. `identity` is a random number of 64 bits, by which the node recognises it."""

    def __init__(self, identity: int, json: bool = False) -> None:
        super().__init__()
        self._identity, self._json = identity, json
        self._content: str | None = None
        self._lost_streams = 0

    def disconnected(self, reason: Exception) -> float:
        if self._stream and self._stream.opened:
            self._lost_streams += 1
            self._on_lost_stream()
        return super().disconnected(reason)

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        match frame:
            case Numbers(Type.WAITING) if not stream.opened:
                self.accepted = True
            case Opened() if not stream.opened:
                self._content = frame.content if isinstance(frame, OpenedWithContent) else None
                if self._json and self._content not in (None, "json"):
                    raise Refused(Code.CONTENT, f"the channel has the content {self._content}, not json")
                self._accept(stream, frame.log)
                self._on_opened(stream, now)
            case Numbers(Type.CREDIT, (total,)) if stream.opened:
                stream.on_credit(total)
            case Data() if stream.opened:
                stream.receive(frame)
                while message := take(stream.input):
                    self._on_message(message, now)
            case _:
                raise unexpected(frame)

    @abstractmethod
    def _on_opened(self, stream: Stream, now: float) -> None: ...

    @abstractmethod
    def _on_message(self, message: Message, now: float) -> None: ...

    @abstractmethod
    def _on_lost_stream(self) -> None: ...
