"""Receiving from one log, from all partitions of a channel, or by pattern (spec/18-patterns.md)."""

import logging
import struct
from collections import OrderedDict, deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from functools import partial

from ..errors import Code, Refused
from .batch import Record
from .connection import Connection
from .fields import Position, Start, default_start, encode_cursor, encode_start, encode_text
from .frames import CursorReply, Cursors, Data, Frame, Type, Watched, unexpected
from .multiplex import Multiplexer
from .pattern import Pattern
from .receiver import ReceiverSession
from .session import Request, Requests
from .stream import WINDOW, Stream

MAX_SLOTS, MAX_MATCHES = 128, 16_384
LARGE_WINDOWS, SMALL_WINDOW = 8, 65_536
SHARED_WINDOW = 16 * 1024 * 1024
_GONE = (Code.DELETED, Code.NO_CHANNEL, Code.OTHER_LOG)
logger = logging.getLogger("netchan")


class SubscriberSession(Multiplexer[ReceiverSession]):
    """Like `ReceiverSession`, for all logs that `selection` means. They take turns, batch by batch."""

    def __init__(
        self,
        selection: str,
        start: Start | Mapping[str, Position] | None = None,
        *,
        filter: str | None = None,
        cursor: str | None = None,
        follow: bool = True,
    ) -> None:
        super().__init__()
        self._saved: dict[str, Position] = {}
        if start is None:
            start = default_start(cursor)
        elif isinstance(start, Mapping):
            self._saved, start = dict(start), 0
            for name, position in self._saved.items():
                if not (isinstance(name, str) and isinstance(position, Position)):
                    raise TypeError("start must map the names of channels to values of Position")
                encode_start(position, 0)
        self._start: Start = start  # of the next channel that is announced
        self._selection, self._cursor, self._follow = selection, cursor, follow
        self._new_part = partial(ReceiverSession, filter=filter, cursor=cursor, follow=follow)
        self._pattern: Pattern | None = None  # None while the selection means one log
        self._wildcard = "*" in selection
        self._partitions = 0
        self._listed = self._cursor_found = False  # on any connection
        self._opening: set[ReceiverSession] = set()
        self._unfinished: set[ReceiverSession] = set()
        self._commits: dict[str, tuple[Position, Request]] = {}
        self.ready: deque[Record] = deque()  # that of the part whose turn it is
        self._turns: OrderedDict[ReceiverSession, int] = OrderedDict()  # with their shares of `_held`
        self._held = 0
        # These belong to one connection.
        self._announced: set[str] = set()
        self._current = False
        self._arrived, self._granted = 0, -WINDOW
        if self._wildcard:
            self._watch(Pattern(selection))
            self._new_part("any", start)  # refuses invalid arguments now
        else:
            self._begin(self._new_part(selection, self._saved.get(selection, start)))

    @property
    def position(self) -> Position | None:
        if self._pattern:
            raise ValueError(f"{self._selection} means several logs; use `positions`")
        return self._parts[self._selection].position

    @property
    def positions(self) -> dict[str, Position]:
        return self._saved | {name: at for name, part in self._parts.items() if (at := part.position)}

    @property
    def ended(self) -> bool:
        """True once the application has got all that there will be."""
        expects_more = self._follow and (self._wildcard or len(self._parts) < self._partitions)
        return self.accepted and not (expects_more or self._unfinished or self._turns or self.ready)

    def next_record(self) -> Record | None:
        """Return the next record if one has arrived. Raise `Gap` and `Truncated` in their places."""
        with suppress(IndexError):
            return self.ready.popleft()
        while self._turns:
            part = next(iter(self._turns))
            if not part.finished:  # the rest of a deleted log precedes a new one of that name
                self._turns.move_to_end(part)
            self.ready = part.ready
            record = part.next_record()
            self._held += part.queued_bytes - self._turns[part]
            self._turns[part] = part.queued_bytes
            if record:
                return record
            del self._turns[part]
            if part.error:
                self.discard()
                self.failure = part.failure
                self.finish(part.error)
        return None

    def commit(self) -> Requests:
        """Move the cursor of each log to its position."""
        if self._cursor is None:
            raise ValueError("only a receiver with a cursor can commit")
        self.check()
        positions = {name: at for name, part in self._parts.items() if (at := part.position)}
        moved = [name for name, at in positions.items() if not self._is_committed(name, at)]
        requests = []
        for name in moved or list(positions)[:1]:  # any commit shows whether another receiver has the cursor
            if request := self._parts[name].commit():
                self._commits[name] = positions[name], request
                requests.append(request)
        return Requests(requests, _GONE if self._wildcard else ())

    def close(self) -> None:
        self.discard()
        self.finish()

    def connected(self, connection: Connection) -> None:
        super().connected(connection)
        self._announced, self._current = set(), False
        self._arrived, self._granted = 0, -WINDOW
        if not self._pattern:
            self._connect(self._parts[self._selection])

    def _is_committed(self, name: str, position: Position) -> bool:
        last = self._commits.get(name)
        return bool(last and last[0] == position and isinstance(last[1].reply, CursorReply))

    def discard(self) -> None:
        """Drop the records that were not returned, and receive no more."""
        for part in {*self._parts.values(), *self._turns}:
            self._unfinished.add(part)
            part.close()
        self._turns.clear()

    def _begin(self, part: ReceiverSession) -> None:
        self._add(part.channel, part)
        self._opening.add(part)
        self._unfinished.add(part)

    def _remove(self, name: str) -> None:
        part = self._parts[name]
        part.leave()
        super()._remove(name)
        self._opening.discard(part)
        self._unfinished.discard(part)
        self._commits.pop(name, None)
        self._announced.discard(name)

    def _on_deleted(self, name: str) -> None:
        self._report_deleted(name)
        self._remove(name)

    def _report_deleted(self, name: str) -> None:
        """Only a pattern goes on after a deletion. The partitions of a channel end like a single log."""
        if not self._wildcard:
            raise Refused(Code.DELETED, f"{name} was deleted, or another node has its address")
        logger.warning("%s: the channel %s was deleted", self._selection, name)

    def _watch(self, pattern: Pattern) -> None:
        if isinstance(self._start, Position):
            raise ValueError(f"{self._selection} means several logs; start from `positions`")
        self._pattern = pattern
        if self._cursor is not None:
            self._request(Type.CURSORS, bytes(2))

    def _expect_new_channels(self) -> None:
        """Receive further channels whole, unless the start is a time or an offset (NC-PAT-017)."""
        if not (isinstance(self._start, datetime) or (isinstance(self._start, int) and self._start > 0)):
            self._start = 0

    def _check_accepted(self) -> None:
        # Records that are sent after this must arrive, so "latest" has to be resolved in each log.
        if (self._listed or not self._pattern) and not self._opening and not self._requests:
            self.accepted = True

    def _dispatch(self, connection: Connection, number: int, frame: Frame, now: float) -> None:
        if isinstance(frame, Data):
            self._arrived += len(frame.range)
        super()._dispatch(connection, number, frame, now)
        self._check_accepted()

    def _open(self, connection: Connection) -> Stream | None:
        if not self._pattern or self._requests:
            return None
        return Stream(connection, Type.WATCH, self._pattern.encoded)

    def _write(self, stream: Stream, now: float) -> None:
        total = max(self._arrived - self._held + SHARED_WINDOW, 0)
        if self._connection and self._connection.channels and total >= self._granted + WINDOW:
            self._granted = total
            self._connection.send(Type.SHARED_CREDIT, 0, struct.pack("<Q", total))

    def _on_progress(self, part: ReceiverSession) -> None:
        if part.accepted and not self._pattern and f"{self._selection}@0" in self._saved:
            self._report_deleted(self._selection)  # it had partitions
        if part.accepted:
            self._opening.discard(part)
        if part.complete:
            self._unfinished.discard(part)
        self._held += part.queued_bytes - self._turns.get(part, 0)
        self._turns[part] = part.queued_bytes

    def _on_refusal(self, part: ReceiverSession, refusal: Refused) -> None:
        is_whole = not (self._pattern or part.position or "@" in self._selection)
        if is_whole and refusal.code == Code.PARTITIONED and not isinstance(self._start, Position):
            if part.accepted:  # it has waited for the channel
                self._expect_new_channels()
            self._partitions = refusal.offset or 0
            self._remove(part.channel)
            self._watch(Pattern(f"{self._selection}@*"))
        elif self._wildcard and refusal.code in _GONE:
            self._on_deleted(part.channel)
        else:
            if refusal.code in (Code.CURSOR_TAKEN, Code.CURSOR_MOVED):
                self.discard()
            raise refusal

    def _on_reply(self, kind: Type, reply: Frame) -> None:
        assert self._pattern
        match reply:
            case Cursors(more, keys) if kind == Type.CURSORS:
                names = [channel for channel, cursor in keys if cursor == self._cursor]
                if self._pattern.placeholder in names or any(map(self._pattern.matches, names)):
                    # A channel without the cursor was created since the last run (NC-PAT-028).
                    self._cursor_found = True
                    self._expect_new_channels()
                elif more:
                    self._request(
                        kind, bytes(1) + b"".join(encode_text(it, "a name", 255) for it in keys[-1])
                    )
            case CursorReply() if kind == Type.CURSOR_TAKE:
                pass
            case Refused():
                raise reply
            case _:
                raise unexpected(reply)

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        if not isinstance(frame, Watched):
            raise unexpected(frame)
        stream.opened = True
        for name, log in frame.channels:
            self._on_announced(name, log)
        if frame.complete and not self._current:
            self._on_listed()

    def _on_announced(self, name: str, log: bytes) -> None:
        assert self._connection
        if name in self._parts and self._parts[name].log != log:
            self._on_deleted(name)
        if name in self._announced or (name not in self._parts and self._listed and not self._follow):
            return
        limit = min(max(self._connection.channels, MAX_SLOTS), MAX_MATCHES)
        if len(self._announced) >= limit:
            # Only a new list shows which of the sealed channels have been deleted.
            text = f"more than {limit} channels match; use a narrower pattern"
            raise Refused(Code.TOO_MANY_STREAMS, text, retryable=self._current)
        self._announced.add(name)
        if name not in self._parts:
            saved = self._saved.pop(name, None)
            if saved and saved.log != log:
                self._report_deleted(name)
            start = saved if saved and saved.log == log else self._start
            window = WINDOW if len(self._unfinished) < LARGE_WINDOWS else SMALL_WINDOW
            self._begin(self._new_part(name, start, log=log, window=window, on_new_log=self._report_deleted))
        elif self._wildcard and self._follow:
            self._parts[name].complete = False  # the node may have been restored to a time before the seal
        self._connect(self._parts[name])

    def _on_listed(self) -> None:
        assert self._pattern
        for name in self._parts.keys() - self._announced:
            self._on_deleted(name)
        for name in filter(self._pattern.matches, self._saved):
            self._report_deleted(name)
        if self._cursor and not (self._listed or self._parts or self._cursor_found):
            key = encode_text(self._pattern.placeholder, "a name", 255) + encode_cursor(self._cursor)
            self._request(Type.CURSOR_TAKE, encode_start("earliest", 0b11) + bytes(8) + key)
        self._listed = self._current = True
        self._saved.clear()
        self._expect_new_channels()
