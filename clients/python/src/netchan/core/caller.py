"""Calls: jobs whose results come back to their sender (spec/23-workers.md)."""

import struct
from collections import OrderedDict
from dataclasses import dataclass
from typing import Literal

from ..errors import CallFailed, Code, ProtocolError, Refused, printable
from .batch import Bytes, Headers, encode_tagged, pairs
from .connection import Connection
from .fields import encode_channel, encode_cursor
from .frames import Frame, Numbers, PublishOpened, Type, unexpected
from .messages import MAX_REASON, Kind, Message, MessageSession, encode, needed
from .rules import NOT_ENCODED, needs_encoding
from .settings import Settings, checked, encode_opening, encode_required
from .stream import WINDOW, Stream

MAX_CALLS = 16_384


@dataclass
class Call:
    number: int
    body: bytes
    stored_from: int | None = None  # the lowest offset at which the channel may have it (NC-WRK-056)
    first_sent: float = 0
    result: bytes | Literal[False] = False
    error: CallFailed | None = None

    def poll(self) -> bytes | Literal[False]:
        """Return the result, or False while there is none."""
        if self.error:
            raise self.error
        return self.result


class CallerSession(MessageSession):
    def __init__(
        self,
        channel: str,
        identity: int,
        *,
        group: str = "workers",
        in_memory: bool = False,
        create: bool = False,
        settings: Settings | None = None,
        json: bool = False,
        encoded: bool = False,
    ) -> None:
        super().__init__(identity, json)
        self._opening = struct.pack("<Q", WINDOW) + encode_channel(channel) + encode_cursor(group)
        self._in_memory = in_memory
        self._encoded = encoded
        self._count = 0
        self._unsent: OrderedDict[int, Call] = OrderedDict()
        self._sent: dict[int, Call] = {}
        self._untaken: set[int] = set()  # stored calls whose results have come on this stream
        self._end: int | None = None  # of the channel, as told on this stream
        if settings is not None or json:
            if (settings := checked(settings, create)).partitions:
                raise ValueError("a caller cannot create partitions")
            # Only PUBLISH_OPEN can declare a content.
            opening = encode_opening(channel, 2 * identity.to_bytes(8), create, None, settings, json)
            self._request(Type.PUBLISH_OPEN, opening + encode_required(None, settings))
        elif create:
            self._request(Type.CREATE, encode_channel(channel) + bytes(1))  # no settings

    def call(self, payload: Bytes, key: Bytes | None = None, headers: Headers = ()) -> Call:
        self.check()
        self._count += 1
        if not self._in_memory:
            headers = [("call", f"{self._identity:016x}-{self._count}"), *pairs(headers)]
        self._unsent[self._count] = call = Call(self._count, encode_tagged(payload, key, headers))
        self.wake()
        return call

    def end(self, call: Call, *, has_result: bool) -> None:
        """Stop waiting for a call. Unless the program has its result, the node stores that."""
        self._unsent.pop(call.number, None)
        if (self._sent.pop(call.number, None) or call.number in self._untaken) and self._stream:
            self._untaken.discard(call.number)
            self._stream.output += encode(Kind.CANCEL, call.number, has_result)
            self._stream.flush(Type.DATA)  # a close may follow before the next step
            self.wake()

    def _on_reply(self, kind: Type, reply: Frame) -> None:
        match reply:
            case PublishOpened() if kind == Type.PUBLISH_OPEN:
                assert self._connection
                assert self._requests[0].stream
                self._connection.send(Type.PUBLISH_CLOSE, self._requests[0].stream)
            case Refused() if kind == Type.PUBLISH_OPEN and reply.code != Code.PERMISSION:
                raise reply
            case Refused() | Numbers(Type.DESCRIPTION):
                pass  # the channel may exist although the token cannot create it; CALL will tell
            case _:
                raise unexpected(reply)

    def _open(self, connection: Connection) -> Stream | None:
        return None if self._requests else Stream(connection, Type.CALL, self._opening, WINDOW)

    def _on_opened(self, stream: Stream, now: float) -> None:
        if needs_encoding(self._content) and not self._encoded:  # the node cannot tell (NC-PUB-066)
            raise Refused(Code.CONTENT, NOT_ENCODED)
        if self._lost_streams:
            stream.output += encode(Kind.BACK, self._identity, self._lost_streams)

    def _on_lost_stream(self) -> None:
        if self._in_memory:
            for call in self._sent.values():
                call.error = CallFailed("the connection was lost; the job may or may not have been done")
        else:
            self._unsent = OrderedDict(self._sent | self._unsent)
        self._sent, self._end = {}, None
        self._untaken.clear()

    def _write(self, stream: Stream, now: float) -> None:
        stream.grant(0, needed(stream.input))
        if self._end is None:
            return
        while stream.flush(Type.DATA) and self._unsent and len(self._sent) < MAX_CALLS:
            number, call = self._unsent.popitem(last=False)
            self._sent[number] = call
            if call.stored_from is None:
                call.stored_from = self._end
                call.first_sent = now
                kind = Kind.CALL_IN_MEMORY if self._in_memory else Kind.CALL
                stream.output += encode(kind, number, body=call.body)
            else:
                call.stored_from = min(call.stored_from, self._end)
                age = min(round((now - call.first_sent) * 1000), 2**32 - 1)
                stream.output += encode(Kind.CALL_AGAIN, number, age, call.stored_from, call.body)

    def _on_message(self, message: Message, now: float) -> None:
        if message.kind == Kind.WORKERS:
            self._end = message.time
        elif message.kind not in (Kind.ANSWER, Kind.REFUSED):
            raise ProtocolError(f"the node has sent {message.kind.name} to a caller")
        elif call := self._sent.pop(message.number, None):
            if message.kind == Kind.ANSWER:
                call.result = message.record.payload
                if not self._in_memory:
                    self._untaken.add(call.number)
            else:
                call.error = CallFailed(
                    printable(message.record.payload[:MAX_REASON].decode(errors="replace"))
                )
