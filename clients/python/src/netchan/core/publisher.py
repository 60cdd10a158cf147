"""Sending to a channel that may have partitions (spec/20-partitions.md)."""

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from ..errors import Closed, Code, Refused
from . import batch
from .append import Append
from .batch import Bytes, Headers
from .connection import Connection
from .fields import encode_channel
from .frames import Frame, Numbers, Type, unexpected
from .keys import partition_of
from .multiplex import Multiplexer
from .sender import BATCH_TARGET, MAX_QUEUE, SenderSession
from .session import Request, Requests
from .settings import Durability, Settings, checked

MAX_PARTITIONS = 255  # a connection has 256 streams, and requests need one
MAX_UNSETTLED = 262_144
_TOO_MANY = f"a sender can use at most {MAX_PARTITIONS} partitions"
_Send = Callable[[SenderSession, Bytes, Bytes | None, Headers], bool]


class PublisherSession(Multiplexer[SenderSession]):
    """Like `SenderSession`, but it learns the number of partitions, and sends each record to its own."""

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
    ) -> None:
        super().__init__()
        encode_channel(channel)
        self._channel, self._settings = channel, checked(settings, create)
        self._new_part = partial(
            SenderSession, producer=producer, create=create, durability=durability, json=json, encoded=encoded
        )
        self._partitions: list[SenderSession] = []
        self._only: SenderSession | None = None  # set once the channel is known to have one log
        self._turn = producer[0]
        # Records wait here until the node has told whether the channel has partitions.
        self._early: deque[bytes] = deque()
        self._early_bytes = 0
        # For each record or append in a partition, in order: the value of `settled` that covers it.
        self._unsettled: deque[tuple[SenderSession, int, Append | None]] = deque()
        self._submitted = self._settled = self._acknowledged = 0
        self._closing = False
        if not (count := self._settings.partitions):
            self._add(channel, self._new_part(channel, settings=self._settings))
        elif "@" in channel:
            raise ValueError(f"{channel!r} is a partition; with partitions, give the name without @")
        elif count > MAX_PARTITIONS:
            raise ValueError(_TOO_MANY)
        else:
            self._split(count)

    @property
    def submitted(self) -> int:
        """The number of all records so far, including those of appends with a conflict."""
        return self._only.submitted if self._only else self._submitted + len(self._early)

    @property
    def settled(self) -> int:
        """The number of those, from the first one on, that are acknowledged or had a conflict."""
        return self._only.settled if self._only else self._settled

    @property
    def acknowledged(self) -> int:
        if self._only:
            return self._only.acknowledged
        return max(0, self._acknowledged - sum(part.refused for part in self._partitions))

    @property
    def unacknowledged(self) -> int:
        return len(self._early) + sum(part.unacknowledged for part in list(self._parts.values()))

    def send(self, payload: Bytes, key: Bytes | None = None, headers: Headers = ()) -> bool:
        """Queue a record. Return false, and do nothing, if the queue is full."""
        if self.finished or self._closing:
            raise self.error or Closed("the sender is closed")
        if self._only:
            return self._only.send(payload, key, headers)
        if self._partitions:
            return not self._early and self._route(SenderSession.send, payload, key, headers)
        # Each record grows by 8 bytes at most, so all of them will fit the queue of a single log.
        if self._early_bytes >= MAX_QUEUE // 2 - BATCH_TARGET:
            return False
        record = batch.encode_tagged(payload, key, headers)
        self.wake()
        self._early_bytes += len(record)
        self._early.append(record)
        return True

    def append(self, append: Append) -> bool:
        """Queue an append. Return false, and do nothing, until the session is `accepted` and has room."""
        if self.finished or self._closing:
            raise self.error or Closed("the sender is closed")
        if self._only:
            return self._only.append(append)
        if not self.accepted or self._early or len(self._unsettled) >= MAX_UNSETTLED:
            return False
        key, *others = append.keys
        if key is None or others:
            raise ValueError(f"{self._channel} has partitions; give all records of an append the same key")
        part = self._partitions[partition_of(key, len(self._partitions))]
        if not part.append(append):
            return False
        entry = part, part.submitted, append
        self._submitted += len(append.records)
        self._unsettled.append(entry)
        return True

    def seal(self) -> Requests | None:
        """Seal all logs, once the session is `accepted`. This can overtake unacknowledged records."""
        self.check()
        if not self.accepted:
            return None
        requests = [Request(Type.SEAL, encode_channel(name)) for name in self._parts]
        self._requests += requests
        self.wake()
        return Requests(requests)

    def poll_flushed(self, submitted: int) -> bool:
        """Return true once so many records are settled. Raise, once, if queued records were refused."""
        if self.settled < submitted:
            return False
        if refusal := self._take_refusal():
            raise refusal
        return True

    def finish(self, error: Exception | None = None) -> None:
        if not (error or self.finished or self.unacknowledged):
            error = self._take_refusal()
        super().finish(error)

    def close(self) -> None:
        self._closing = True
        self._drain()
        self.wake()

    def connected(self, connection: Connection) -> None:
        super().connected(connection)
        for part in self._parts.values():
            self._connect(part)

    def transmit(self, now: float) -> bytes:
        if self._closing and not self._owners and not self.unacknowledged:
            self.finish()
        return super().transmit(now)

    def _take_refusal(self) -> Refused | None:
        untold = [refusal for part in self._parts.values() for refusal in part.untold]
        if not untold:
            return None
        for part in self._parts.values():
            part.untold.clear()
        return Refused(
            untold[0].code, f"{len(untold)} of the queued records are not stored: {untold[0].text}"
        )

    def _split(self, count: int) -> None:
        settings, limit = replace(self._settings, partitions=count), max(MAX_QUEUE // count, 4 * BATCH_TARGET)
        for name in (f"{self._channel}@{number}" for number in range(count)):
            part = self._new_part(name, settings=settings, max_queue=limit, is_routed=True)
            self._partitions.append(self._add(name, part))
            self._connect(self._partitions[-1])

    def _route(self, send: _Send, payload: Bytes, key: Bytes | None, headers: Headers) -> bool:
        count = len(self._partitions)
        if key is None:
            part = self._partitions[self._turn % count]
        else:
            part = self._partitions[partition_of(batch.to_bytes(key, "the key", batch.MAX_KEY), count)]
        if len(self._unsettled) >= MAX_UNSETTLED or not send(part, payload, key, headers):
            return False
        entry = part, part.submitted, None
        self._turn += key is None
        self._submitted += 1
        self._unsettled.append(entry)
        return True

    def _drain(self) -> None:
        """Pass the early records on to their logs, and after them the wish to close."""
        send = self._only.send_early if self._only else partial(self._route, SenderSession.send_early)
        while self._early and (self._only or self._partitions):
            record = batch.decode_tagged(0, 0, self._early[0])
            if not send(record.payload, record.key, record.headers):
                return
            del self._early[0]
        if self._closing and not self._early:
            for part in self._parts.values():
                part.close()

    def _on_refusal(self, part: SenderSession, refusal: Refused) -> None:
        is_whole = not (self.accepted or self._partitions or "@" in self._channel)
        if not (is_whole and refusal.code == Code.PARTITIONED and refusal.offset):
            raise refusal
        if refusal.offset > MAX_PARTITIONS:
            raise Refused(Code.PARTITIONED, f"{refusal.text}; {_TOO_MANY}", offset=refusal.offset)
        self._remove(self._channel)
        self._split(refusal.offset)
        self._drain()

    def _on_progress(self, part: SenderSession) -> None:
        if not self.accepted and all(each.accepted for each in self._parts.values()):
            self.accepted, self._only = True, None if self._partitions else part
        while self._unsettled and self._unsettled[0][0].settled >= self._unsettled[0][1]:
            _, _, append = self._unsettled.popleft()
            count = len(append.records) if append else 1
            self._settled += count
            self._acknowledged += 0 if append and append.conflict else count
        if self._early:
            self._drain()

    def _on_reply(self, kind: Type, reply: Frame) -> None:
        match reply:
            case Refused() | Numbers(Type.DONE):
                pass
            case _:
                raise unexpected(reply)
