"""Looking up the records of a key, page by page (spec/33-keys.md)."""

import math
import struct
from collections import OrderedDict, deque
from dataclasses import dataclass, field
from typing import Literal

from ..errors import Code, Gap, ProtocolError, Refused, Truncated
from .batch import Bytes, Record, Source, to_bytes
from .connection import Connection
from .fields import NO_OFFSET, Position, encode_channel, encode_position
from .frames import Found, Frame, LookupReply, Type, unexpected
from .multiplex import Multiplexer
from .receiver import ReceiverSession

MAX_KEY = 1024
# Lookups and receivers under way. Together they stay below the 256 streams of a connection.
MAX_SENT, MAX_RECEIVERS = 128, 16
# Receivers a second, and the seconds of a burst. Each takes two of the 500 frames of NC-FRM-028.
RECEIVER_RATE, RECEIVER_BURST = 200, 2.0
_GONE = (Code.DELETED, Code.NO_CHANNEL, Code.OTHER_LOG, Code.OFFSET_BEYOND_END, Code.PARTITIONED)


@dataclass(frozen=True, slots=True)
class Newest:
    """The answer of `Lookup.get`."""

    record: Record | None
    """The newest record of the key; None if the channel has none, or the key is deleted."""
    position: Position
    """The end of the log when it answered. Pass it as `if_keys_unchanged`, or start a receiver there."""


@dataclass(frozen=True, slots=True)
class History:
    """The answer of `Lookup.history`."""

    records: list[Record]
    """The records of the key since it was last deleted, the oldest first."""
    position: Position
    """As in `Newest`."""


@dataclass(eq=False)
class Query:
    """A lookup, and how far it has come."""

    key: bytes
    history: bool
    records: list[Record] = field(default_factory=list)
    page: LookupReply | None = None  # the last one that has arrived
    rest: deque[Found] = field(default_factory=deque)  # the part of it that `records` lacks
    result: History | Literal[False] = False
    error: Refused | None = None
    cancelled: bool = False

    def poll(self) -> History | Literal[False]:
        """Return the result, or False while there is none."""
        if self.error:
            raise self.error
        return self.result

    def encode(self, channel: str) -> bytes:
        """Return the payload of LOOKUP for the next page."""
        head = bytes([self.history]) + encode_channel(channel) + struct.pack("<H", len(self.key)) + self.key
        if not self.page:
            return head + struct.pack("<Q", NO_OFFSET)
        return head + struct.pack("<Q", self.page.next) + encode_position(self.page.position)

    def take_page(self, page: LookupReply) -> None:
        if page.is_first:  # a node that cannot continue begins again, which voids the earlier pages
            self.records = []
        elif not self.page or self.page.next is None or page.position != self.page.position:
            raise ProtocolError("the node has sent a further page of another lookup")
        elif page.records and page.records[0].record.offset < self.page.next:
            raise ProtocolError("the node has repeated records of the page before")
        if any(found.is_whole and found.record.key != self.key for found in page.records):
            raise ProtocolError("the node has answered with a record of another key")
        self.page, self.rest = page, deque(page.records)

    def add(self, record: Record) -> None:
        """Take the first of `rest`, which is this record."""
        del self.rest[0]
        if record.is_deletion:
            self.records = []
        else:
            self.records.append(record)


class LookupSession(Multiplexer[ReceiverSession]):
    """Sends many lookups at a time. Its parts each receive one record that is too large for a reply.

    A lookup changes nothing, so its last step is simply repeated after a lost connection.
    """

    def __init__(self, channel: str) -> None:
        super().__init__()
        encode_channel(channel)
        self._channel = channel
        # A query is in one of these four, until it is answered or cancelled. The first two are ordered sets.
        self._unsent: OrderedDict[Query, None] = OrderedDict()
        self._unreceived: OrderedDict[Query, None] = OrderedDict()
        self._sent: dict[int, Query] = {}  # by the number of its stream
        self._receiving: dict[ReceiverSession, Query] = {}
        self._next_receiver = -math.inf  # the time from which the rate allows one
        self._logs: dict[int | None, tuple[bytes, bytes]] = {}  # for each partition: its node and its log
        self._answered = False  # on this connection

    @property
    def deadline(self) -> float:
        # Otherwise no receiver waits for the rate, and a time in the past would keep the driver busy.
        if self._unreceived and self._connection and self._next_receiver > self._connection.now:
            return min(super().deadline, self._next_receiver)
        return super().deadline

    def lookup(self, key: Bytes, history: bool = False) -> Query:
        """Ask for the newest record of a key, or for all of them."""
        self.check()
        query = Query(to_bytes(key, "the key", MAX_KEY), history)
        self.wake()
        self._unsent[query] = None
        return query

    def cancel(self, query: Query) -> None:
        """Stop working on a query, if it has no answer yet."""
        query.cancelled = True
        self._unsent.pop(query, None)
        self._unreceived.pop(query, None)

    def disconnected(self, reason: Exception) -> float:
        delay = super().disconnected(reason)
        interrupted = [*self._sent.values(), *self._receiving.values()]
        for query in reversed(interrupted):
            if not query.cancelled:
                queue = self._unreceived if query.rest else self._unsent
                queue[query] = None
                queue.move_to_end(query, last=False)
        self._sent, self._receiving, self._parts, self._answered = {}, {}, {}, False
        return delay

    def _is_open(self) -> bool:
        # A node that accepts connections and then refuses each lookup must not be dialled at the full rate.
        is_ready = bool(self._connection and self._connection.ready)
        return is_ready and (self._answered or not (self._sent or self._receiving))

    def _advance(self, connection: Connection, now: float) -> None:
        # A node that declares no types would close the connection at an unknown frame.
        if not connection.declares(Type.LOOKUP):
            raise Refused(Code.UNSUPPORTED, "the node does not support lookups; upgrade it")
        self.accepted = True
        while self._unsent and len(self._sent) < MAX_SENT:
            query = next(iter(self._unsent))
            self._sent[connection.open(Type.LOOKUP, query.encode(self._channel))] = query
            del self._unsent[query]
        room = MAX_RECEIVERS - len(self._owners)
        while self._unreceived and room and self._next_receiver <= now:
            self._next_receiver = max(self._next_receiver, now - RECEIVER_BURST) + 1 / RECEIVER_RATE
            self._receive_large(self._unreceived.popitem(last=False)[0])
            room -= 1
        super()._advance(connection, now)

    def _dispatch(self, connection: Connection, number: int, frame: Frame, now: float) -> None:
        if not (query := self._sent.pop(number, None)):
            return super()._dispatch(connection, number, frame, now)
        self._answered = True
        match frame:
            case Refused():
                query.error = frame
            case LookupReply():
                self._keep_to(connection.peer, frame)
                query.take_page(frame)
                self._continue(query)
            case _:
                raise unexpected(frame)

    def _keep_to(self, node: bytes, page: LookupReply) -> None:
        """Allow a channel that was created again, and a log that has moved, but not a stranger's channel."""
        known_node, known_log = self._logs.get(page.partition, (node, page.position.log))
        if known_node != node and known_log != page.position.log:
            raise Refused(Code.OTHER_LOG, "another node has the address, with another channel of this name")
        self._logs[page.partition] = node, page.position.log

    def _source(self, page: LookupReply) -> Source:
        if page.partition is None:
            return Source(self._channel, page.content)
        return Source(f"{self._channel.partition('@')[0]}@{page.partition}", page.content)

    def _continue(self, query: Query) -> None:
        """Take the whole records of its page, and queue its next step."""
        if query.cancelled:
            return
        if page := query.page:
            source = self._source(page)
            while query.rest and query.rest[0].is_whole:
                query.rest[0].record._source = source
                query.add(query.rest[0].record)
        if query.rest:
            self._unreceived[query] = None
        elif not page or page.next is not None:
            self._unsent[query] = None
        else:
            query.result = History(query.records, page.position)

    def _receive_large(self, query: Query) -> None:
        assert query.page
        offset = query.rest[0].record.offset
        start = Position(query.page.position.log, query.rest[0].epoch, offset)
        name = self._source(query.page).channel
        part = ReceiverSession(name, start, filter=f"offset == {offset}", follow=False)
        self._receiving[part] = query
        self._connect(self._add(str(id(part)), part))

    def _end_receiver(self, part: ReceiverSession) -> Query:
        part.leave()
        self._remove(str(id(part)))
        self._answered = True
        return self._receiving.pop(part)

    def _on_progress(self, part: ReceiverSession) -> None:
        try:
            record = part.next_record()
        except (Gap, Truncated) as loss:
            if isinstance(loss, Gap) and loss.reason == "damaged":
                text = f"the record at offset {loss.start} of {part.channel} is damaged"
                return self._on_refusal(part, Refused(Code.DAMAGED, text, offset=loss.start))
            return self._begin_again(self._end_receiver(part))
        if part.error:  # the part has told the node
            self.failure = part.failure
            raise part.error
        if not record and not part.ended:
            return
        query = self._end_receiver(part)
        wanted = query.rest[0].record
        # After a rollback to just this offset, a receiver gets no TRUNCATED, but another record.
        if record and (record.offset, record.time_ns, record.key) == (
            wanted.offset,
            wanted.time_ns,
            query.key,
        ):
            query.add(record)
            self._continue(query)
        else:
            self._begin_again(query)

    def _on_refusal(self, part: ReceiverSession, refusal: Refused) -> None:
        query = self._end_receiver(part)
        if refusal.code in _GONE:
            self._begin_again(query)
        else:
            query.error = refusal

    def _begin_again(self, query: Query) -> None:
        """Ask for the first page, since a record of the answer has left the log."""
        query.page, query.rest = None, deque()
        self._continue(query)
