"""Receiving, with resuming and cursors (spec/05-streams.md, 09-position.md, 17-cursors.md)."""

import math
import struct
from collections import deque
from collections.abc import Callable
from dataclasses import astuple, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from ..errors import Code, Gap, ProtocolError, Refused, Truncated
from . import batch
from .batch import Record, Source
from .connection import Connection
from .fields import Position, Start, default_start, encode_channel, encode_cursor, encode_start, nanoseconds
from .frames import CursorReply, Data, Frame, Numbers, Opened, OpenedWithContent, Type, Why, unexpected
from .session import Request, Session
from .stream import WINDOW, Stream
from .window import MAX_WINDOW, Window

MAX_FILTER = 4096
MAX_QUEUED_EVENTS = 1024


class _Entry(NamedTuple):
    content: tuple[batch.Header, bytes] | Gap | Truncated
    after: Position


class _Digest:
    """The digest of the batches from offset 0 up to `end` (NC-BAT-026); `end` is None after a hole."""

    def __init__(self) -> None:
        self.value = 0x243F6A8885A308D3
        self.end: int | None = 0
        self.announced: int | None = None

    def add(self, header: batch.Header) -> None:
        self.end = header.offset + header.span if header.offset == self.end and not header.sparse else None
        mixed = (self.value ^ header.crc ^ header.body_crc << 32) * 0x9E3779B97F4A7C15 % 2**64
        self.value = mixed ^ mixed >> 32 or 1

    def check(self, final: int) -> None:
        if self.end == final and self.announced not in (None, self.value):
            raise ProtocolError("the received records do not have the channel's digest")


class ReceiverSession(Session):
    """Receives a channel. `ready.popleft` is a faster `next_record` that needs no lock, until it fails.

    `log` is the id with which WATCH has announced the channel. `window` is the first credit, in bytes.
    `on_new_log` gets the channel's name before a cursor in an earlier log is reset, and may raise an error.
    """

    def __init__(
        self,
        channel: str,
        start: Start | None = None,
        *,
        filter: str | None = None,
        cursor: str | None = None,
        follow: bool = True,
        log: bytes | None = None,
        window: int = WINDOW,
        on_new_log: Callable[[str], None] | None = None,
    ) -> None:
        super().__init__()
        if start is None:
            start = default_start(cursor)
        self.channel, self._source, self._window = channel, Source(channel), window
        self.log = self._log = log
        text = batch.to_bytes(filter or "", "the filter", MAX_FILTER)
        self._selection = encode_channel(channel) + struct.pack("<H", len(text)) + text
        self.start, self._filtered, self._follow = start, bool(text), follow
        self._not_before = nanoseconds(start) if isinstance(start, datetime) and not cursor else -math.inf
        self._stop = math.inf  # the last offset to wait for, if the receiver does not follow
        self.complete = False  # all that there will be has arrived
        self.is_sealed = False  # the stream has ended at the seal
        self._digest = _Digest()
        # The network is at _received. The application is before the `ready` records, which end at _taken.
        self._received = self._taken = start if isinstance(start, Position) and not cursor else None
        self._queue: deque[_Entry] = deque()
        self.ready: deque[Record] = deque()
        self.queued_bytes = self._queued_events = self._freed_bytes = 0
        self._header: batch.Header | None = None  # of the batch that has partly arrived
        self._may_overlap = True  # NC-STR-016
        self._opened_epoch = 0
        self._last_time = -math.inf
        self._cursor = b"" if cursor is None else encode_channel(channel) + encode_cursor(cursor)
        self._generation: int | None = None
        self._cursor_reset, self._on_new_log = False, on_new_log
        # This refuses an invalid start, also without a cursor.
        self._take = encode_start(start, 1 | (follow and not log) << 1) + bytes(8) + self._cursor
        if self._cursor:
            self._request(Type.CURSOR_TAKE, self._take)

    @property
    def position(self) -> Position | None:
        try:
            return self._taken and replace(self._taken, offset=self.ready[0].offset)
        except IndexError:
            return self._taken

    @property
    def ended(self) -> bool:
        """True once the application has got all that there will be."""
        return self.complete and not self.ready and not self._queue

    def next_record(self) -> Record | None:
        """Return the next record if it has arrived. Raise `Gap` and `Truncated` in their places."""
        while True:
            try:
                return self.ready.popleft()
            except IndexError:
                if not self._queue:
                    return None
            content, after = self._queue[0]
            if isinstance(content, Exception):
                if isinstance(content, Truncated):
                    self._last_time = -math.inf
                del self._queue[0]
                self._queued_events -= 1
                self._taken = after
                raise content
            try:
                records, size = self._decode(*content), content[0].size
            except ProtocolError as error:
                self._discard()
                if self.finished:
                    raise
                self._fail(error)
                return None
            del self._queue[0]
            self.ready += records
            self._taken = after
            self._last_time = records[-1].time_ns if records else self._last_time
            self.queued_bytes -= size
            self._freed_bytes += size
            if self._freed_bytes >= self._window // 4 or not self._queue:
                self._freed_bytes = 0
                self.wake()  # for credit

    def _decode(self, header: batch.Header, body: bytes) -> list[Record]:
        """Decode a batch as late as possible: as objects, its records cost more memory and collector time."""
        assert self._taken
        records, first = batch.decode_records(header, body, self._source), self._taken.offset
        if header.offset < first or header.time < self._not_before:
            records = [each for each in records if each.offset >= first and each.time_ns >= self._not_before]
        if records and records[0].time_ns <= self._last_time:
            raise ProtocolError(f"the record at offset {records[0].offset} is older than the one before it")
        return records

    def commit(self) -> Request | None:
        """Move the cursor to `position`, if there is one yet."""
        if not self._cursor:
            raise ValueError("only a receiver with a cursor can commit")
        if not (position := self.position):
            return None
        positions = struct.pack("<H16sIQ", 1, *astuple(position))
        return self._request(
            Type.CURSOR_COMMIT, struct.pack("<Q", self._generation) + self._cursor + positions
        )

    def close(self) -> None:
        self._discard()
        self.finish()

    def leave(self) -> None:
        """Close the stream, but keep the records that have arrived."""
        if self._connection and self._stream and self._connection.is_open(self._stream.number):
            self._stream.close(Type.CLOSE, struct.pack("<H", Code.NONE))

    def _discard(self) -> None:
        self._taken, self.complete = self.position, False
        self.ready.clear()
        self._queue.clear()

    def _on_reply(self, kind: Type, reply: Frame) -> None:
        match reply:
            case CursorReply(_, [at]) if kind == Type.CURSOR_TAKE and self.log not in (None, at.log):
                if self._cursor_reset:
                    raise Refused(Code.OTHER_LOG, "the channel was created again")
                if self._on_new_log:
                    self._on_new_log(self.channel)
                self._cursor_reset = True  # NC-PAT-029
                self._request(Type.CURSOR_SET, encode_start(0, 0) + self._cursor)
                self._request(Type.CURSOR_TAKE, self._take)
            case CursorReply(generation, positions) if kind == Type.CURSOR_TAKE:
                self._generation, self.start = generation, 0
                self._received = self._taken = positions[0] if positions else None
            case Refused() if kind != Type.CURSOR_COMMIT or reply.code in (
                Code.CURSOR_TAKEN,
                Code.CURSOR_MOVED,
            ):
                self._discard()
                raise reply
            case CursorReply() | Refused():
                pass
            case _:
                raise unexpected(reply)

    def _open(self, connection: Connection) -> Stream | None:
        if self.complete or (self._cursor and self._generation is None):
            return None
        credit = max(self._window - self.queued_bytes, 0)
        # A channel that has been opened, and is missing now, was deleted: waiting would hide that.
        start = encode_start(self._received or self.start, self._follow and not self._log)
        stream = Stream(connection, Type.OPEN, start + struct.pack("<Q", credit) + self._selection, credit)
        may_grow = not self.log or connection.channels  # NC-FLW-018
        stream.window = Window(self._window, MAX_WINDOW if may_grow else self._window)
        return stream

    def _write(self, stream: Stream, now: float) -> None:
        stream.grant(self.queued_bytes, self._header.size if self._header else batch.HEADER_SIZE)

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        if stream.closing:
            return
        if not stream.opened:
            self._on_opening(stream, frame)
            return
        at = self._received
        assert at
        match frame:
            case Data():
                stream.receive(frame)
                self._read_batches(stream.input, at.log)
            case Numbers(Type.PROGRESS, (scanned, _, _)):
                self.complete = scanned >= self._stop and not stream.input
            case Numbers(Type.DIGEST, (digest,)):
                self._digest.announced = digest
            case _ if stream.input:
                raise unexpected(frame)
            case Numbers(Type.GAP, (at.offset, end, why, epoch)) if not 0 < epoch < at.epoch:
                gap = Gap(at.offset, end, "retention" if why == 1 else "damaged")
                self._report(gap, Position(at.log, epoch or at.epoch, end))
            case Numbers(Type.TRUNCATED, (_, _, end)) if end < at.offset:
                self._report(Truncated(end), Position(at.log, self._opened_epoch, end))
            case Numbers(Type.END, (Why.SEALED, at.offset)):
                self._digest.check(at.offset)
                self.complete = self.is_sealed = stream.closing = True
            case _:
                raise unexpected(frame)
        if self.complete:
            stream.close(Type.CLOSE, struct.pack("<H", Code.NONE))

    def _on_opening(self, stream: Stream, frame: Frame) -> None:
        match frame:
            case Numbers(Type.WAITING):
                self.accepted = True
                # All records of the channel will be new, also if it appears between two connections.
                is_count = isinstance(self.start, int) and self.start < 0
                if is_count or isinstance(self.start, str | timedelta):
                    self.start = 0
            case Opened():
                # A position keeps its epoch until TRUNCATED, so that a cut before that hides no rollback.
                if not self._received:
                    self._received = self._taken = Position(frame.log, frame.epoch, frame.start)
                elif (frame.log, frame.start) != (self._received.log, self._received.offset):
                    raise ProtocolError("the node has resumed at another position than the requested one")
                self._accept(stream, frame.log)
                if isinstance(frame, OpenedWithContent):
                    self._source = Source(self.channel, frame.content)
                self._header, self._may_overlap, self._opened_epoch = None, True, frame.epoch
                if not self._follow:
                    self._stop = min(self._stop, frame.next)
            case _:
                raise unexpected(frame)

    def _read_batches(self, data: bytearray, log: bytes) -> None:
        while len(data) >= batch.HEADER_SIZE and not self.complete:
            self._header = header = self._header or batch.decode_header(log, bytes(data[: batch.HEADER_SIZE]))
            if len(data) < header.size:
                return
            body = bytes(memoryview(data)[batch.HEADER_SIZE : batch.HEADER_SIZE + header.body_length])
            del data[: header.size]
            self._header = None
            self._on_batch(header, body)

    def _on_batch(self, header: batch.Header, body: bytes) -> None:
        at, end = self._received, header.offset + header.span
        assert at
        if not (header.offset <= at.offset < end if self._may_overlap else header.offset == at.offset):
            raise ProtocolError(f"a batch begins at offset {header.offset} in place of {at.offset}")
        if header.sparse and not self._filtered:
            raise ProtocolError("the node has left out records without a filter")
        if at.offset and header.epoch < at.epoch:
            raise ProtocolError(f"the batch at offset {header.offset} has an earlier epoch than the last one")
        self.queued_bytes += header.size
        self._may_overlap = False
        self._digest.add(header)
        self._push(_Entry((header, body), Position(at.log, header.epoch, end)))

    def _report(self, event: Gap | Truncated, after: Position) -> None:
        # These frames need no credit, so only leaving the connection limits them.
        if self._queued_events == MAX_QUEUED_EVENTS:
            raise Refused(Code.CALM, "too many gaps wait for the application", retryable=True)
        self._queued_events += 1
        event.channel = self.channel
        self._may_overlap, self._digest.end = True, None
        self._push(_Entry(event, after))

    def _push(self, entry: _Entry) -> None:
        self._queue.append(entry)
        self._received = entry.after
        self.complete = entry.after.offset >= self._stop
