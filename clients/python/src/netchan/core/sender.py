"""Publishing, with resending (spec/10-publish.md)."""

from bisect import bisect_right
from collections import deque
from itertools import takewhile
from typing import NamedTuple

from ..errors import Closed, Code, ProtocolError, Refused, Uncertain
from . import batch
from .append import Append
from .connection import Connection
from .fields import NO_OFFSET, encode_channel
from .frames import Frame, Numbers, PublishOpened, Type, Why, unexpected
from .rules import ENCODED, Rules
from .session import Request, Session
from .settings import DURABILITIES, Settings, encode_opening, encode_required
from .settings import Durability as Durability
from .stream import Stream

BATCH_TARGET = 65_536
MAX_QUEUE = 8 * 1024 * 1024
_WRITTEN, _DURABLE = 1, 2


class _Batch(NamedTuple):
    first: int
    end: int
    data: bytes
    append: Append | None = None


class SenderSession(Session):
    """Sends records under the id `producer`: 16 random bytes that no other session has used."""

    def __init__(
        self,
        channel: str,
        producer: bytes,
        *,
        create: bool = True,
        durability: Durability | None = None,
        settings: Settings | None = None,
        json: bool = False,
        encoded: bool = False,
        max_queue: int = MAX_QUEUE,
        is_routed: bool = False,
    ) -> None:
        super().__init__()
        self._channel, self._producer = encode_channel(channel), producer
        self._opening = encode_opening(channel, producer, create, durability, settings or Settings(), json)
        self._required = encode_required(durability, settings or Settings())
        self._max_queue, self._sets_keys = max_queue, bool(settings and settings.keys)
        # Numbers of records: acknowledged <= _published <= queued.
        self.acknowledged = self._published = self.queued = 0
        # A record moves from _records to _unsent and on to _sent, where it stays until it is durable.
        self._records: list[bytes] = []
        self._unsent: deque[_Batch] = deque()
        self._sent: deque[_Batch] = deque()
        self._record_bytes = self._batch_bytes = 0
        self._level = _DURABLE  # the level that counts as an acknowledgement
        self._next_ack: dict[int, int] = {}  # for each level, on this stream
        self._floor = 0  # F of NC-PUB-035
        self._origin = 0  # no record of this sender is before this offset
        self._acknowledged_before = 0  # the offset after the last acknowledged record
        self._closing = False
        self._appends: deque[_Batch] = deque()  # sent on any stream, and without an answer
        self._conditional: Append | None = None  # nothing may follow it until it is answered (NC-APP-030)
        self._withdrawn = 0  # records of appends with a conflict
        self._json, self._encoded = json, encoded
        self._is_routed = is_routed  # its owner has chosen this partition by each key
        self._rules: Rules | None = None
        self._broken_rule: Refused | None = None  # the next stream tells whether that rule is new
        # For each record that was refused after it was queued: the number of kept records before it.
        self._holes: list[int] = []
        self.refused = 0  # those of them that were in no append
        self.untold: list[Refused] = []  # the reasons for those, until the program gets them

    @property
    def submitted(self) -> int:
        """Like `queued`, but neither a conflict nor a refusal lowers it."""
        return self.queued + self._withdrawn + len(self._holes)

    @property
    def settled(self) -> int:
        """The part of `submitted` that has its answer."""
        return self.acknowledged + self._withdrawn + bisect_right(self._holes, self.acknowledged)

    @property
    def unacknowledged(self) -> int:
        return self.queued - self.acknowledged

    def send(self, payload: batch.Bytes, key: batch.Bytes | None = None, headers: batch.Headers = ()) -> bool:
        """Queue a record. Return false, and do nothing, if the queue is full."""
        if self.finished or self._closing:
            raise self.error or Closed("the sender is closed")
        if self._batch_bytes >= self._max_queue or self._conditional:
            return False
        record = batch.encode_record(len(self._records), payload, key, headers)
        if self._rules and (refusal := self._rules.refusal(record, self._json)):
            raise refusal
        if not self._records:
            self.wake()
        elif self._record_bytes + len(record) > BATCH_TARGET:
            self._close_batch()
            record = batch.with_index(record, 0)
        self._record_bytes += len(record)
        self.queued += 1
        self._records.append(record)
        return True

    def send_early(self, payload: batch.Bytes, key: batch.Bytes | None, headers: batch.Headers) -> bool:
        """Like `send`, for a record that the program has sent before. A refusal goes to `untold`."""
        try:
            return self.send(payload, key, headers)
        except Refused as refusal:
            if self.finished:
                raise
            self._holes.append(self.queued)
            self.refused += 1
            self.untold.append(refusal)
            return True

    def append(self, append: Append) -> bool:
        """Queue an append. Return false, and do nothing, if the queue is full."""
        if self.finished or self._closing:
            raise self.error or Closed("the sender is closed")
        self._check_support(append)
        if self._batch_bytes >= self._max_queue or self._conditional:
            return False
        if refusal := self._first_refusal(append.records):
            raise refusal
        if self._records:
            self._close_batch()
        data = batch.encode(self._producer, self.queued, append.records)
        closed = _Batch(self.queued, self.queued + len(append.records), data, append)
        self.wake()
        self._batch_bytes += len(data)
        self.queued, self._conditional = closed.end, append if append.has_condition else None
        self._unsent.append(closed)
        return True

    def seal(self) -> Request:
        """Seal the channel. The request can overtake records that are not acknowledged."""
        return self._request(Type.SEAL, self._channel)

    def close(self) -> None:
        self._closing = True
        self.wake()

    def transmit(self, now: float) -> bytes:
        if self._closing and not self._stream and self.acknowledged == self.queued:
            self.finish()
        return super().transmit(now)

    def _check_support(self, append: Append) -> None:
        if not (self._connection and self._connection.ready):
            return
        if not self._connection.appends:
            raise Refused(Code.UNSUPPORTED, "the node does not support appends; upgrade it")
        if append.keys_unchanged and not self._connection.key_conditions:
            raise Refused(Code.UNSUPPORTED, "the node does not support conditions on keys; upgrade it")

    def _first_refusal(self, records: list[bytes]) -> Refused | None:
        if not (rules := self._rules):
            return None
        return next(filter(None, (rules.refusal(record, self._json) for record in records)), None)

    def _learn_rules(self, told: Rules) -> None:
        own = told._replace(flags=told.flags & ~ENCODED) if self._encoded else told
        if self._is_routed:  # to hash each key again would slow the sender down
            own = Rules(own.flags)
        rules = own if any(own) else None
        broken, self._broken_rule = self._broken_rule, None
        if rules != self._rules:
            self._rules = rules
            if rules:
                self._sift()
        elif broken:
            raise broken

    def _sift(self) -> None:
        """Take refused records out of the queue, and number the others without holes."""
        if self._records:
            self._close_batch()
        unsent, self._unsent = self._unsent, deque()
        self._appends.clear()
        self._batch_bytes = 0
        self.queued = self._published = self.acknowledged
        self._next_ack = {_WRITTEN: self.queued, _DURABLE: self.queued}
        removed: list[int] = []  # by their former sequence numbers
        for first, end, data, append in unsent:
            records = batch.split(data)
            kept: list[bytes] = []
            if append and (refusal := self._first_refusal(records)):
                removed += range(first, end)
                append.conflict = refusal
                self._conditional = None if append is self._conditional else self._conditional
                continue
            for sequence in range(max(first, self.acknowledged), end):
                record = records[sequence - first]
                if refusal := self._first_refusal([record]):
                    removed.append(sequence)
                    self.refused += 1
                    self.untold.append(refusal)
                else:
                    kept.append(batch.with_index(record, len(kept)))
            if kept:
                encoded = batch.encode(self._producer, self.queued, kept)
                self._unsent.append(_Batch(self.queued, self.queued + len(kept), encoded, append))
                self._batch_bytes += len(encoded)
                self.queued += len(kept)
        self._holes = sorted(hole - bisect_right(removed, hole - 1) for hole in self._holes + removed)

    def _close_batch(self) -> None:
        first = self.queued - len(self._records)
        data = batch.encode(self._producer, first, self._records)
        closed = _Batch(first, self.queued, data)
        self._batch_bytes += len(data)
        self._records, self._record_bytes = [], 0
        self._unsent.append(closed)

    def _release(self, end: int, keep: int = 0) -> None:
        """Drop the batches before the sequence number `end`, while the queue has over `keep` bytes."""
        while self._sent and self._sent[0].end <= end and self._batch_bytes > keep:
            self._batch_bytes -= len(self._sent.popleft().data)

    def _open(self, connection: Connection) -> Stream:
        if self._sets_keys and not connection.declares(Type.LOOKUP):  # its own refusal only has a number
            raise Refused(Code.UNSUPPORTED, "the node does not support the setting `keys`; upgrade it")
        return Stream(connection, Type.PUBLISH_OPEN, self._opening + self._required)

    def _write(self, stream: Stream, now: float) -> None:
        while stream.flush(Type.PUBLISH) and (self._unsent or self._records):
            if not self._unsent:
                self._close_batch()
            self._sent.append(sent := self._unsent.popleft())
            if sent.append:
                assert self._connection
                self._check_support(sent.append)
                self._connection.send(Type.APPEND, stream.number, sent.append.encode(sent.first))
                if sent.end > self._published:
                    self._appends.append(sent)
            stream.output += sent.data
            self._published = max(self._published, sent.end)
        if self._closing and not (stream.output or self._unsent or self._records):
            stream.close(Type.PUBLISH_CLOSE)

    def _dispatch(self, connection: Connection, number: int, frame: Frame, now: float) -> None:
        is_own = self._stream and self._stream.opened and number == self._stream.number
        if is_own and isinstance(frame, Refused) and frame.code in (Code.DENIED, Code.CONTENT) and self._sent:
            self._broken_rule = frame
            raise Refused(frame.code, frame.text, retryable=True)
        super()._dispatch(connection, number, frame, now)

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        match frame:
            case PublishOpened() if not stream.opened:
                self._accept(stream, frame.log)
                self._required = b""  # a later change of the channel is meant for running senders too
                stream.on_credit(frame.credit)
                self._resume(frame)
                self._learn_rules(Rules(*frame.rules))
            case Numbers(Type.CREDIT, (total,)) if stream.opened:
                stream.on_credit(total)
            case Numbers(Type.PUBLISH_ACK, (level, _, first, count, offset)) if stream.opened:
                self._on_ack(level, first, count, offset)
            case Numbers(Type.APPEND_REPLY, (offset,)) if stream.opened and not stream.output:
                self._on_conflict(offset)
            case Numbers(Type.END, (Why.CLOSED, _)) if stream.closing and self.acknowledged == self.queued:
                self.finish()
            case _:
                raise unexpected(frame)

    def _resume(self, opened: PublishOpened) -> None:
        stored = opened.next_sequence
        if stored > self._published:
            raise ProtocolError("the node claims to have records that were never sent")
        known_from, end = opened.known or (0, 0)
        if not self._published:
            self._origin = end
        # The node may have forgotten this producer, and would then store repeated records twice.
        forgotten = stored == 0 and known_from > self._origin
        if forgotten and known_from < self._acknowledged_before:
            raise Uncertain("the channel was rolled back, and lacks the last records of this sender")
        if not forgotten and stored < self.acknowledged:  # the lost records get new offsets
            self._origin, self._acknowledged_before = min(self._origin, end), 0
        if forgotten:
            stored = self.acknowledged
        self._sent += self._unsent
        self._release(stored)
        self._unsent, self._sent = self._sent, deque()
        first = self._unsent[0].first if self._unsent else self._published
        if forgotten and stored < self._published and (known_from > self._floor or first < stored):
            last = self._published - 1
            raise Uncertain(
                f"the node has forgotten this sender; its records {stored} to {last} may be missing"
            )
        if stored < first:
            raise Uncertain(f"the channel was rolled back, and lacks this sender's records from {stored} on")
        if any(sent.first < stored < sent.end for sent in self._appends):
            raise Uncertain("the channel has only a part of an append")
        if stored > self.acknowledged:  # they come without offsets, so this takes the lowest possible
            self._acknowledged_before = self._floor + stored - self.acknowledged
        self.acknowledged, self._floor = stored, end
        self._next_ack = {_WRITTEN: first, _DURABLE: first}
        self._level = _DURABLE if opened.durability == DURABILITIES["sync"] else _WRITTEN
        self._settle_appends()

    def _on_ack(self, level: int, first: int, count: int, offset: int) -> None:
        end = first + count
        if first != self._next_ack[level] or end > self._published:
            raise ProtocolError("the node has acknowledged other records than the next ones")
        self._next_ack[level] = end
        if level >= self._level:
            self.acknowledged = max(self.acknowledged, end)
            if offset != NO_OFFSET:
                self._floor = max(self._floor, offset + count)
                self._acknowledged_before = max(self._acknowledged_before, offset + count)
                if first == 0:
                    self._origin = offset
                for sent in takewhile(lambda sent: sent.first < end, self._appends):
                    if sent.append and sent.first >= first:
                        sent.append.offset = offset + sent.first - first
            # A power failure can take written records, but with `os` they may never be reported as durable.
            self._release(end, keep=0 if level == _DURABLE else self._max_queue // 2)
            self._settle_appends()

    def _settle_appends(self) -> None:
        while self._appends and self._appends[0].end <= self.acknowledged:
            _, end, _, append = self._appends.popleft()
            assert append
            append.stored = True
            self._release(end)  # it is durable at either level (NC-APP-011)
            if append is self._conditional:
                self._conditional = None

    def _on_conflict(self, offset: int) -> None:
        append, last = self._conditional, self._sent[-1] if self._sent else None
        if not (append and last and last.append is append and last.first == self.acknowledged):
            raise ProtocolError("the node reports a conflict, but no append waits for one")
        del self._sent[-1], self._appends[-1]
        self._batch_bytes -= len(last.data)
        self._withdrawn += last.end - last.first
        self.queued = self._published = last.first  # NC-APP-031
        append.on_conflict(offset, self._log)
        self._conditional = None

    def _on_reply(self, kind: Type, reply: Frame) -> None:
        match reply:
            case Refused() | Numbers(Type.DONE):
                pass
            case _:
                raise unexpected(reply)
