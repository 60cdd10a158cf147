"""The state that outlives connections. A driver repeats these steps until the session is `finished`:

1. Open a byte stream, and pass a new `Connection` to `connected`.
2. Pass the bytes that arrive to `receive`.
3. Write the result of `transmit`: after those two calls, after a call of `wake`, and at `deadline`.
4. When the byte stream ends, or `failure` is set, close it. Call `disconnected`, and wait as long as it says.

Times are seconds of a monotonic clock. A session is not thread-safe.

CPython raises KeyboardInterrupt at calls and in loops. So methods for the application's thread compute first,
and then change the state with no call in between.
"""

import math
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from ..errors import Closed, Code, Error, ProtocolError, Refused
from .connection import Connection
from .frames import Frame, Type, unexpected
from .stream import Stream

BACKOFF_FIRST, BACKOFF_MAX = 0.05, 5.0


@dataclass
class Request:
    """A request that does no harm if it is repeated on the next connection."""

    kind: Type
    payload: bytes
    stream: int | None = None
    reply: Frame | None = None

    def done(self) -> bool:
        if isinstance(self.reply, Refused):
            raise self.reply
        return self.reply is not None


@dataclass
class Requests:
    """Requests that are awaited together. A refusal with one of the `harmless` codes counts as success."""

    pending: list[Request]
    harmless: tuple[Code, ...] = ()

    def done(self) -> bool:
        while self.pending and (reply := self.pending[-1].reply) is not None:
            if isinstance(reply, Refused) and reply.code not in self.harmless:
                raise reply
            del self.pending[-1]
        return not self.pending


class Session(ABC):
    def __init__(self) -> None:
        self.wake: Callable[[], None] = lambda: None
        self.accepted = False  # by the node, on any connection
        self.attempts = 0
        self.last_step = -math.inf  # towards being accepted; an answer to PING is none
        self.finished = False
        self.error: Exception | None = None  # the end of the session
        self.failure: Exception | None = None  # the end of the last connection
        self._connection: Connection | None = None
        self._stream: Stream | None = None
        self._requests: deque[Request] = deque()
        self._log: bytes | None = None
        self._backoff = BACKOFF_FIRST

    @property
    def deadline(self) -> float:
        return self._connection.deadline if self._connection and not self.failure else math.inf

    @property
    def unacknowledged(self) -> int:
        """The number of records that would be in doubt if the session ended now."""
        return 0

    @property
    def delivered(self) -> bool:
        """True if the node has all that the program has given to the session."""
        return not self.unacknowledged

    def connected(self, connection: Connection) -> None:
        self._connection, self.failure, self.last_step = connection, None, connection.now
        self.attempts += 1

    def disconnected(self, reason: Exception) -> float:
        """Forget the connection, and return the delay before the next one."""
        if not (self._connection and self.failure):
            self.failure = reason
        # A node in such a state opens each stream before it refuses, which is no sign of recovery.
        strained = self._failed_with(Code.DISK_FULL, Code.POISONED, Code.CALM, Code.INTERNAL)
        if self._is_open() and not strained:
            self._backoff = BACKOFF_FIRST
        delay = max(self._backoff, self._connection.retry_after if self._connection else 0)
        self._backoff = min(2 * self._backoff, BACKOFF_MAX)
        self._connection = self._stream = None
        self.last_step = -math.inf
        for request in self._requests:
            request.stream = None
        return delay

    def receive(self, data: bytes, now: float) -> None:
        if not self._connection or self.failure or self.finished:
            return
        if not self._connection.ready:
            self.last_step = now
        try:
            for number, frame in self._connection.receive(data, now):
                if isinstance(frame, Refused) and frame.retryable:
                    raise frame
                self.last_step = now
                self._dispatch(self._connection, number, frame, now)
            if self._connection.is_within_frame:
                self.last_step = now
        except Error as error:
            self._fail(error)

    def transmit(self, now: float) -> bytes:
        """Handle the timers, and return the bytes to write."""
        if not (connection := self._connection):
            return b""
        if not self.failure and not self.finished:
            try:
                connection.tick(now)
                if connection.ready:
                    self._advance(connection, now)
                    self._ask(connection)
            except Error as error:
                self._fail(error)
        return connection.take_output()

    def close(self) -> None:
        """Begin an orderly end, after which the session is `finished`."""
        self.finish()

    def finish(self, error: Exception | None = None) -> None:
        """End at once."""
        if not self.finished:
            if not error and self.unacknowledged:
                error = Closed(f"it was closed with {self.unacknowledged} unacknowledged records")
            self.finished, self.error = True, error
            self.wake()

    def check(self) -> None:
        """Raise an exception if the session has ended."""
        if self.finished:
            raise self.error or Closed("it is closed")

    def _is_open(self) -> bool:
        return bool(self._stream and self._stream.opened)

    def _dispatch(self, connection: Connection, number: int, frame: Frame, now: float) -> None:
        if self._stream and number == self._stream.number:
            if isinstance(frame, Refused):
                raise frame
            self._on_frame(self._stream, frame, now)
        elif self._requests and number == self._requests[0].stream:
            self._on_reply(self._requests[0].kind, frame)
            self._requests.popleft().reply = frame

    def _advance(self, connection: Connection, now: float) -> None:
        self._stream = self._stream or self._open(connection)
        if self._stream and self._stream.opened:
            self._write(self._stream, now)

    def _ask(self, connection: Connection) -> int | None:
        """Send the next request if none is under way, and return the number of its stream."""
        if self._requests and (request := self._requests[0]).stream is None:
            request.stream = connection.open(request.kind, request.payload)
            return request.stream
        return None

    def _fail(self, error: Error) -> None:
        if isinstance(error, ProtocolError) and self._connection and not self.failure:
            self._connection.refuse(error.code, str(error))
        self.failure = error
        if not (isinstance(error, Refused) and error.retryable):
            self.finish(error)

    def _failed_with(self, *codes: Code) -> bool:
        return isinstance(self.failure, Refused) and self.failure.code in codes

    def _accept(self, stream: Stream, log: bytes) -> None:
        if self._log not in (None, log):
            raise Refused(Code.OTHER_LOG, "the channel was created again, or another node has its address")
        self._log = log
        self.accepted = stream.opened = True

    def _request(self, kind: Type, payload: bytes) -> Request:
        """Queue a request. It replaces one of its kind that waits, so that the queue stays short."""
        self.check()
        if self._requests and (last := self._requests[-1]).stream is None and last.kind == kind:
            last.payload = payload
        else:
            self._requests.append(Request(kind, payload))
        self.wake()
        return self._requests[-1]

    def _on_reply(self, kind: Type, reply: Frame) -> None:
        raise unexpected(reply)

    @abstractmethod
    def _open(self, connection: Connection) -> Stream | None:
        """Open the session's stream, if it needs one now."""

    @abstractmethod
    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        """Handle a frame of that stream."""

    @abstractmethod
    def _write(self, stream: Stream, now: float) -> None:
        """Send all that is due on that stream."""
