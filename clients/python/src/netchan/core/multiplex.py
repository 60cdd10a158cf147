"""A session that consists of one session for each log, all on its connection."""

from abc import abstractmethod
from functools import partial
from typing import Generic, TypeVar

from ..errors import Code, Refused
from .connection import Connection
from .frames import Frame, unexpected
from .session import Session
from .stream import Stream

MAX_REQUESTS = 32  # under way at the same time; each takes a stream
P = TypeVar("P", bound=Session)


class Multiplexer(Session, Generic[P]):
    """Drives its parts in place of a driver. It visits only those with news, so idle ones cost no time."""

    def __init__(self) -> None:
        super().__init__()
        self._parts: dict[str, P] = {}  # by the name of the log
        self._owners: dict[int, P] = {}  # by the number of an open stream
        self._due: dict[P, None] = {}  # an ordered set, like the next
        self._asking: dict[P, None] = {}
        self._asked: set[int] = set()

    def disconnected(self, reason: Exception) -> float:
        delay = super().disconnected(reason)
        for part in self._parts.values():
            part.disconnected(reason)
        self._owners, self._due, self._asking, self._asked = {}, {}, {}, set()
        return delay

    def _is_open(self) -> bool:
        sessions: list[Session] = [self, *self._parts.values()]
        streams = [each._stream for each in sessions if each._stream]
        return bool(streams) and all(stream.opened for stream in streams)

    def _add(self, name: str, part: P) -> P:
        self._parts[name] = part
        part.wake = partial(self._wake_part, part)
        return part

    def _connect(self, part: P) -> None:
        if self._connection:
            part.connected(self._connection)
            self._due[part] = None

    def _remove(self, name: str) -> None:
        part = self._parts.pop(name)
        for request in part._requests:
            request.reply = Refused(Code.DELETED, f"{name} was deleted")
        part.finish()

    def _wake_part(self, part: P) -> None:
        self._due[part] = None
        self.wake()

    def _dispatch(self, connection: Connection, number: int, frame: Frame, now: float) -> None:
        if not (part := self._owners.get(number)):
            return super()._dispatch(connection, number, frame, now)
        if not connection.is_open(number):
            del self._owners[number]
            self._asked.discard(number)
        if part.finished:
            return
        self._due[part] = None
        try:
            part._dispatch(connection, number, frame, now)
        except Refused as refusal:
            self._on_refusal(part, refusal)
        else:
            self._on_progress(part)

    def _advance(self, connection: Connection, now: float) -> None:
        super()._advance(connection, now)
        due, self._due = self._due, {}
        for part in due:
            if part._connection and not part.finished:
                part._advance(connection, now)
                if part._stream and connection.is_open(part._stream.number):
                    self._owners[part._stream.number] = part
                if part._requests:
                    self._asking[part] = None
        while self._asking and len(self._asked) < MAX_REQUESTS:
            del self._asking[part := next(iter(self._asking))]
            if not part.finished and (number := part._ask(connection)):
                self._owners[number] = part
                self._asked.add(number)

    def _open(self, connection: Connection) -> Stream | None:
        return None

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        raise unexpected(frame)

    def _write(self, stream: Stream, now: float) -> None:
        pass

    @abstractmethod
    def _on_refusal(self, part: P, refusal: Refused) -> None:
        """Remove the part, or raise the error for the whole session."""

    @abstractmethod
    def _on_progress(self, part: P) -> None:
        """React to a frame that the part has handled."""
