"""The bytes of one stream in both directions, under flow control (spec/06-flow.md)."""

import struct

from ..errors import Code, ProtocolError
from .connection import Connection
from .frames import MAX_DATA, Data, Type
from .window import Window

WINDOW = 1024 * 1024


class Stream:
    """A stream that begins with the given frame, in which the node gets `granted` bytes of credit."""

    def __init__(self, connection: Connection, kind: Type, payload: bytes, granted: int = 0) -> None:
        self.number = connection.open(kind, payload)
        self.opened = self.closing = False
        self.input, self.output = bytearray(), bytearray()
        self.window = Window(WINDOW)
        self._connection = connection
        self._received, self._granted = 0, granted
        self._sent = self._credit = 0

    def receive(self, data: Data) -> None:
        if data.at != self._received or data.at + len(data.range) > self._granted:
            raise ProtocolError("DATA is at the wrong position, or beyond its credit", Code.FLOW)
        self._received += len(data.range)
        self.input += data.range

    def grant(self, held: int, needed: int) -> None:
        """Give credit while `held` bytes wait for the application, and `input` has to reach `needed`."""
        taken, window = self._received - len(self.input), self.window
        window.adapt(taken - held, self._connection.round_trip, self._connection.now)
        if held >= window.size or self.closing:
            return
        total = taken + max(window.size - held, needed)
        if total >= self._granted + window.initial // 4 or taken + needed > self._granted:
            self._granted = total
            self._connection.send(Type.CREDIT, self.number, struct.pack("<Q", total))

    def on_credit(self, total: int) -> None:
        self._credit = max(self._credit, total)

    def flush(self, kind: Type) -> bool:
        """Send `output` as far as the credit allows. Return true if credit is left."""
        while length := min(len(self.output), self._credit - self._sent, MAX_DATA):
            self._connection.send(kind, self.number, struct.pack("<Q", self._sent) + self.output[:length])
            del self.output[:length]
            self._sent += length
        return self._sent < self._credit

    def close(self, kind: Type, payload: bytes = b"") -> None:
        if not self.closing:
            self.closing = True
            self._connection.send(kind, self.number, payload)
