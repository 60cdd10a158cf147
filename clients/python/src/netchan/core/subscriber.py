"""Receiving from one log, from all partitions of a channel, or by pattern (spec/18-patterns.md)."""

import logging
import math
import struct
from collections import OrderedDict, deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial

from ..errors import Code, Refused
from .batch import Record
from .connection import Connection
from .deletions import LAST_TIME, DeletionReports
from .fields import (
    NO_OFFSET,
    Position,
    Start,
    default_start,
    encode_cursor,
    encode_start,
    encode_text,
    nanoseconds,
)
from .frames import CursorReply, Cursors, Data, Deletion, Deletions, Frame, Numbers, Type, Watched, unexpected
from .multiplex import Multiplexer
from .pattern import Pattern
from .receiver import ReceiverSession
from .session import Request, Requests
from .stream import WINDOW, Stream

MAX_SLOTS, MAX_MATCHES = 128, 16_384
LARGE_WINDOWS, SMALL_WINDOW = 8, 65_536
SHARED_WINDOW = 16 * 1024 * 1024
HOLD_RENEWAL = 1800.0
PLACE = "#deletions"  # among the positions; its offset is the place in the node's list of deletions
_GONE = (Code.DELETED, Code.NO_CHANNEL, Code.OTHER_LOG)
logger = logging.getLogger("netchan")


def _time_of(start: Start) -> int | None:
    if isinstance(start, timedelta):
        return nanoseconds(datetime.now(UTC)) - nanoseconds(start)
    return nanoseconds(start) if isinstance(start, datetime) else None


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
        place = self._saved.pop(PLACE, None)
        resumed_at = place.offset if place and cursor is None else None
        has_positions = bool(self._saved) and cursor is None
        self._deletions = DeletionReports(resumed_at or None, has_positions, _time_of(start))
        self._early: dict[
            ReceiverSession, int
        ] = {}  # with the round of deletions that their records wait for
        self._early_shares: dict[ReceiverSession, int] = {}  # of `_held`
        self._processed = 0  # the place that the pattern cursor is to have
        self._place_request: Request | None = None
        self._keeps_place = False  # the node stores pattern cursors, and the token may have one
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
        self._hold_due = -math.inf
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
        own = {name: at for name, part in self._parts.items() if (at := part.position)}
        positions = self._saved | own | self._deletions.positions()
        if self._wildcard and (place := self._deletions.place):
            positions[PLACE] = Position(bytes(16), 0, place)
        return positions

    @property
    def ended(self) -> bool:
        """True once the application has got all that there will be."""
        expects_more = self._follow and (self._wildcard or len(self._parts) < self._partitions)
        has_more = self._unfinished or self._turns or self.ready or self._early
        may_have_gaps = self._wildcard and not self._deletions.is_idle
        return self.accepted and not (expects_more or has_more or may_have_gaps)

    def next_record(self) -> Record | None:
        """Return the next record if one has arrived. Raise `Gap` and `Truncated` in their places."""
        with suppress(IndexError):
            return self.ready.popleft()
        while True:
            self._report_deletions()
            if not self._turns:
                return None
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

    def commit(self) -> Requests:
        """Move the cursor of each log to its position."""
        if self._cursor is None:
            raise ValueError("only a receiver with a cursor can commit")
        self.check()
        positions = {name: at for name, part in self._parts.items() if (at := part.position)}
        moved = [name for name, at in positions.items() if not self._is_committed(name, at)]
        requests = [place] if (place := self._commit_place()) else []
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
        self._hold_due = -math.inf
        self._arrived, self._granted = 0, -WINDOW
        if not self._pattern:
            self._connect(self._parts[self._selection])

    def _is_committed(self, name: str, position: Position) -> bool:
        last = self._commits.get(name)
        return bool(last and last[0] == position and isinstance(last[1].reply, CursorReply))

    def discard(self) -> None:
        """Drop the records that were not returned, and receive no more."""
        for part in {*self._parts.values(), *self._turns, *self._early}:
            self._unfinished.add(part)
            part.close()
        self._turns.clear()
        self._early.clear()
        self._early_shares.clear()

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
        if log := (part := self._parts[name]).log:
            self._deletions.note_gone(name, log, part)
        self._remove(name)

    def _on_saved_deleted(self, name: str, position: Position) -> None:
        self._report_deleted(name)
        self._deletions.note_gone(name, position.log, position)

    def _on_cursor_in_earlier_log(self, name: str) -> None:
        self._report_deleted(name)
        is_covered = self._deletions.has_list and not self._deletions.is_incomplete
        if not is_covered and not self.accepted:
            self._deletions.note_unknown(name)

    def _report_deletions(self) -> None:
        """Raise the next gap of a deleted channel. Then let the channels that have waited take turns."""
        while self._wildcard and not self.finished and self._deletions.report(self._start, self._is_read):
            for part, awaited in list(self._early.items()):
                if awaited <= self._deletions.done:
                    self._release(part)
            self.wake()

    def _release(self, part: ReceiverSession) -> None:
        self._turns[part] = self._early_shares.pop(part, 0)
        del self._early[part]

    def _is_read(self, deletion: Deletion) -> bool:
        if (part := self._parts.get(deletion.name)) and part.log == deletion.log:
            self._on_deleted(deletion.name)
        if not (part := self._deletions.reader_of(deletion.log)):
            return True
        # All earlier logs are reported, so the records that have arrived need not wait any longer.
        if part in self._early:
            self._release(part)
        return part not in self._turns

    def _commit_place(self) -> Request | None:
        """Move the pattern cursor past the deletions that were reported."""
        reports, last = self._deletions, self._place_request
        is_unconfirmed = last is not None and not isinstance(last.reply, Numbers)
        if reports.place and self._keeps_place and (reports.to_commit > self._processed or is_unconfirmed):
            self._processed = reports.to_commit
            self._place_request = self._store_pattern_cursor()
            return self._place_request
        return None

    def _store_pattern_cursor(self) -> Request:
        assert self._pattern
        assert self._cursor
        place = struct.pack("<Q", self._processed or NO_OFFSET)
        return self._request(Type.PATTERN_CURSOR, self._pattern.encoded + encode_cursor(self._cursor) + place)

    def _advance(self, connection: Connection, now: float) -> None:
        if self._wildcard:
            self._follow_deletions(connection, now)
        super()._advance(connection, now)

    def _follow_deletions(self, connection: Connection, now: float) -> None:
        """The first requests go before WATCH, so that no deletion falls between them and its list."""
        assert self._pattern
        if self._cursor and now >= self._hold_due:
            self._hold_due = now + HOLD_RENEWAL
            self._keeps_place = connection.declares(Type.PATTERN_CURSOR)
            if self._keeps_place:
                self._store_pattern_cursor()
        self._deletions.has_list = connection.declares(Type.DELETIONS)
        if not self._deletions.has_list or not self._deletions.take_request():
            return
        name = LAST_TIME if self._deletions.is_looking_back else self._cursor
        cursor = encode_cursor(name) if name else bytes(1)
        after = struct.pack("<Q", self._deletions.after or 0)
        self._request(Type.DELETIONS, self._pattern.encoded + cursor + after)

    def _on_deletions(self, page: Deletions) -> None:
        self._deletions.on_page(page)
        if page.after is None and self._cursor:
            # The next run is to be told from here on, also if this one never commits.
            self._commit_place()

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
        shares = self._early_shares if part in self._early else self._turns
        self._held += part.queued_bytes - shares.get(part, 0)
        shares[part] = part.queued_bytes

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
            case Deletions() if kind == Type.DELETIONS:
                self._on_deletions(reply)
            case Refused(code=Code.PERMISSION) if kind == Type.PATTERN_CURSOR:
                self._keeps_place = False
            case Numbers(Type.DONE) | Refused() if kind == Type.PATTERN_CURSOR:
                pass  # records must also leave a node that cannot store it; a commit tells of that
            case Refused():
                raise reply
            case _:
                raise unexpected(reply)

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        if not isinstance(frame, Watched):
            raise unexpected(frame)
        stream.opened = True
        if self._follow or not self._listed:
            self._deletions.next_round()  # the node sends this frame for a deletion too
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
                self._on_saved_deleted(name, saved)
            start = saved if saved and saved.log == log else self._start
            window = WINDOW if len(self._unfinished) < LARGE_WINDOWS else SMALL_WINDOW
            part = self._new_part(
                name, start, log=log, window=window, on_new_log=self._on_cursor_in_earlier_log
            )
            if self._wildcard:
                self._early[part] = self._deletions.next_round()
            self._begin(part)
        elif self._wildcard and self._follow:
            self._parts[name].complete = False  # the node may have been restored to a time before the seal
        self._connect(self._parts[name])

    def _on_listed(self) -> None:
        assert self._pattern
        for name in self._parts.keys() - self._announced:
            self._on_deleted(name)
        for name in filter(self._pattern.matches, self._saved):
            self._on_saved_deleted(name, self._saved[name])
        if self._cursor and not (self._listed or self._parts or self._cursor_found):
            key = encode_text(self._pattern.placeholder, "a name", 255) + encode_cursor(self._cursor)
            self._request(Type.CURSOR_TAKE, encode_start("earliest", 0b11) + bytes(8) + key)
        self._listed = self._current = True
        self._saved.clear()
        self._expect_new_channels()
