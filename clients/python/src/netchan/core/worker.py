"""Working on jobs: leases, answers, and keeping both over reconnects (spec/23-workers.md)."""

import logging
import math
import struct
from collections import OrderedDict, deque
from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeAlias

from ..errors import Code, Gap, ProtocolError
from .batch import Bytes, Record, Source, encode_tagged
from .connection import Connection
from .fields import encode_channel, encode_cursor, encode_text
from .frames import Frame, Numbers, Type, Why
from .keys import xxh64
from .messages import MAX_REASON, Kind, Message, MessageSession, encode, needed
from .stream import WINDOW, Stream

MAX_ROOM = 4096
MAX_PROBES = 64
MAX_WAITING_BYTES = 64 * 1024 * 1024
MAX_SECONDS = 49 * 86_400  # fits a u32 of milliseconds
RETRY_GROWTH = 60  # the longest delay by default, as a multiple of the first
KEY_CONTACT_TIME = 5.0
GATHER_TIME = 2.0
_IN_MEMORY = 2**63  # the first number of a job that is not stored
_TRUNCATED, _WARNING = 1, 2  # the detail of a Settled with the count 0
_RESULT_REFUSED = 1  # the detail of a Late
_PROBE = encode(Kind.RETURNED, 2**64 - 1)
_POSTPONED = encode_tagged(b"\x01", None, ())  # the body of a Later that is no failure
_ASSIGNMENTS = {"any": 0, "in_turn": 1, "by_key": 2}

Assign: TypeAlias = Literal["any", "in_turn", "by_key"]
logger = logging.getLogger("netchan")


class Reject(Exception):
    """Raised by a handler to move its job to the channel `NAME.dead` at once."""


class Later(Exception):
    """Raised by a handler to have its job handed out again after `seconds`. That is no failure."""

    def __init__(self, seconds: float) -> None:
        if not 0 <= seconds <= MAX_SECONDS:
            raise ValueError("the delay must be between 0 and 49 days")
        super().__init__(seconds)
        self.seconds = seconds


class _JobsGone(Gap):
    def __str__(self) -> str:
        return f"{self.channel}: jobs {self.start} to {self.end - 1} were deleted before all were done"


@dataclass(slots=True)
class Job(Record):
    """A record to work on.

    `attempt` counts from 1, and `failures` is the number of earlier attempts that have failed. `lost` becomes
    true if another worker may have the job.
    """

    attempt: int
    lost: bool = False
    failures: int = 0


@dataclass(eq=False)
class Lease:
    """A worker's hold on a job."""

    job: Job
    size: int
    confirmed: float  # the last time at which the job is known to have been this worker's
    void: bool = False  # the job's number may mean another job by now, so it gets no answer


class _Answer(NamedTuple):
    lease: Lease
    message: bytes


class _Probe(NamedTuple):
    answer: int
    sent: float
    named: dict[int, Lease]  # by the Working messages before it


class WorkerSession(MessageSession):
    def __init__(
        self,
        channel: str,
        identity: int,
        *,
        group: str = "workers",
        name: str | None = None,
        assign: Assign = "any",
        lease: float = 30,
        attempts: int = 5,
        retry_delay: float = 0.5,
        max_retry_delay: float | None = None,
        json: bool = False,
    ) -> None:
        super().__init__(identity, json)
        if assign not in _ASSIGNMENTS:
            raise ValueError("assign must be 'any', 'in_turn' or 'by_key'")
        if not 0.1 <= lease <= MAX_SECONDS:
            raise ValueError("lease must be between 0.1 seconds and 49 days")
        if not 0 <= attempts < 2**32:
            raise ValueError("attempts must be between 0 and 2**32 - 1")
        if not (0 <= retry_delay <= MAX_SECONDS and 0 <= (max_retry_delay or 0) <= MAX_SECONDS):
            raise ValueError("retry_delay and max_retry_delay must be between 0 seconds and 49 days")
        if max_retry_delay is None:
            max_retry_delay = min(RETRY_GROWTH * retry_delay, MAX_SECONDS)
        self._attempts = attempts or math.inf
        self._first_delay, self._max_delay = min(retry_delay, max_retry_delay), max_retry_delay
        self._opening = (
            struct.pack("<B?2xIIIQ", _ASSIGNMENTS[assign], True, 0, attempts, round(lease * 1000), WINDOW)
            + encode_channel(channel)
            + encode_cursor(group)
            + encode_text(name or f"{identity:016x}", "a worker's name", 64)
        )
        self._channel, self._assign, self._by_key = channel, assign, assign == "by_key"
        self._contact_time = min(max(lease, 1), KEY_CONTACT_TIME if self._by_key else math.inf)
        self._interval = min(lease / 4, 1)
        self.gap: Gap | None = None  # the first jobs that were deleted before they were done
        self._room = 0
        self._draining = self._drain_sent = False
        # A job moves from _waiting to _running, and its answer from _unsent to _unsettled.
        self._waiting: OrderedDict[int, Lease] = OrderedDict()
        self._waiting_bytes = 0
        self._excused = 0  # the attempts that have not failed, of the job that comes next
        self._running: set[Lease] = set()
        self._unsent: list[_Answer] = []
        self._unsettled: OrderedDict[int, _Answer] = OrderedDict()  # by its number on this stream
        self._answers = 0
        self._probes: deque[_Probe] = deque()
        self._next_renewal = self._gathered = self._contact = -math.inf

    @property
    def deadline(self) -> float:
        losses = [lease.confirmed + self._contact_time for lease in self._running if not lease.job.lost]
        renewal = (
            self._next_renewal if self._stream and self._stream.opened and not self.failure else math.inf
        )
        return min(super().deadline, renewal, *losses)

    @property
    def ended(self) -> bool:
        """True once no further job will begin."""
        return self._draining or self.finished

    @property
    def delivered(self) -> bool:
        # Until the node ends the stream, jobs may be on their way. They lose an attempt unless they go back.
        awaits_end = self._draining and self._is_open() and not self.finished
        return not (self._unsent or self._unsettled or awaits_end)

    def start(self, room: int) -> None:
        """Ask for jobs, of which `room` run at the same time."""
        if not 1 <= room <= MAX_ROOM:
            raise ValueError(f"concurrency must be between 1 and {MAX_ROOM}")
        self._room, self._next_renewal = room, -math.inf
        self.wake()

    def next_job(self, now: float) -> Lease | None:
        """Begin a job, if there is one. Its lease is renewed until `done` or `failed`."""
        if self.ended or (self._stream and len(self._stream.output) > WINDOW):
            return None
        busy = {lease.job.key for lease in self._running} - {None} if self._by_key else set()
        for lease in self._waiting.values():
            if now - lease.confirmed < self._contact_time / 2 and lease.job.key not in busy:
                self._dequeue(lease)
                self._running.add(lease)
                return lease
        return None

    def done(self, lease: Lease, result: Bytes | None) -> None:
        job = lease.job
        if result is None:
            self._answer(lease, encode(Kind.DONE, job.offset))
        else:
            self._answer(lease, encode(Kind.RESULT, job.offset, body=encode_tagged(result, job.key, ())))

    def failed(self, lease: Lease, error: BaseException) -> None:
        job = lease.job
        if isinstance(error, Later):
            delay = round(error.seconds * 1000)
            self._answer(lease, encode(Kind.LATER, job.offset, delay, job.attempt, _POSTPONED))
            return
        rejected = isinstance(error, Reject)
        if self._first_delay and job.failures + 1 < self._attempts and not rejected:
            delay = round(self._retry_delay(job) * 1000)
            self._answer(lease, encode(Kind.LATER, job.offset, delay, job.attempt))
            return
        text = str(error) if rejected else f"{type(error).__name__}: {error}"
        reason = text.encode(errors="replace")[:MAX_REASON].decode(errors="ignore")
        self._answer(
            lease, encode(Kind.FAILED, job.offset, job.attempt, rejected, encode_tagged(reason, None, ()))
        )

    def interrupted(self, lease: Lease) -> None:
        """Take no more jobs, and give this one back without counting its attempt."""
        self._draining = True
        self._answer(lease, encode(Kind.RETURNED, lease.job.offset, lease.job.attempt))

    def close(self) -> None:
        """Take no more jobs, and finish when all answers are settled. This method alone needs no lock."""
        self._draining = True
        self.wake()

    def finish(self, error: Exception | None = None) -> None:
        for lease in self._running:
            lease.job.lost = True
        super().finish(error)

    def transmit(self, now: float) -> bytes:
        for lease in self._running:
            if now >= lease.confirmed + self._contact_time:
                lease.job.lost = True
        is_open = self._stream and self._stream.opened
        if self._draining and not (is_open or self._running or self._unsent):
            self.finish()
        return super().transmit(now)

    def _retry_delay(self, job: Job) -> float:
        doubled = self._first_delay * (1 << min(job.failures, 31))
        # The jitter keeps jobs that have failed together from coming back together.
        jitter = xxh64(struct.pack("<QQQ", self._identity, job.offset, job.attempt)) % 256 / (5 * 256)
        return max(min(1.25 * doubled, self._max_delay) * (1 - jitter), self._first_delay)

    def _dequeue(self, lease: Lease) -> None:
        if self._waiting.get(lease.job.offset) is lease:
            del self._waiting[lease.job.offset]
            self._waiting_bytes -= lease.size

    def _answer(self, lease: Lease, message: bytes) -> None:
        self._running.discard(lease)
        if not lease.void:
            self._unsent.append(_Answer(lease, message))
        self.wake()

    def _return_waiting(self, before: float = math.inf) -> None:
        self._return([lease for lease in self._waiting.values() if lease.confirmed < before])

    def _return(self, leases: list[Lease]) -> None:
        for lease in leases:
            self._dequeue(lease)
            self._answer(lease, encode(Kind.RETURNED, lease.job.offset, lease.job.attempt))

    def _open(self, connection: Connection) -> Stream:
        return Stream(connection, Type.WORK, self._opening, WINDOW)

    def _on_opened(self, stream: Stream, now: float) -> None:
        stream.output += encode(Kind.BACK, self._identity, self._lost_streams)
        self._answers, self._drain_sent, self._contact = 0, False, -math.inf
        self._gathered = now + GATHER_TIME if self._by_key else now
        self._name(stream, now, [*(answer.lease for answer in self._unsent), *self._held()])
        self._next_renewal = now

    def _on_lost_stream(self) -> None:
        self._return_waiting()
        answers = [*self._unsettled.values(), *self._unsent]
        for lease in [*self._running, *(answer.lease for answer in answers)]:
            if lease.job.offset >= _IN_MEMORY or self._failed_with(Code.CURSOR_MOVED):
                lease.void = lease.job.lost = True
        self._unsent = [answer for answer in answers if not answer.lease.void]
        self._unsettled.clear()
        self._probes.clear()
        self._excused = 0

    def _write(self, stream: Stream, now: float) -> None:
        stream.grant(max(self._waiting_bytes - MAX_WAITING_BYTES, 0), needed(stream.input))
        backlog = len(stream.output)
        if self._draining:
            if not self._drain_sent:
                self._drain_sent = True
                stream.output += encode(Kind.DRAIN)
            self._return_waiting()
        for answer in self._unsent:
            self._answers += 1
            self._unsettled[self._answers] = answer
            stream.output += answer.message
        self._unsent.clear()
        if now >= self._next_renewal:
            self._next_renewal = now + self._interval
            if backlog < WINDOW and len(self._probes) < MAX_PROBES:
                self._renew(stream, now)
        stream.flush(Type.DATA)

    def _held(self) -> list[Lease]:
        return [lease for lease in self._running if not lease.job.lost]

    def _renew(self, stream: Stream, now: float) -> None:
        if self._assign == "any":
            self._return_waiting(before=now - self._interval)  # others may have time for them
            self._name(stream, now, self._held())
        else:
            self._name(stream, now, [*self._held(), *self._waiting.values()])
        if now >= self._gathered and not self._draining:
            stream.output += encode(Kind.ROOM, self._room)

    def _name(self, stream: Stream, now: float, leases: list[Lease]) -> None:
        """Claim these jobs, and send a probe whose answer confirms those that were not Late (NC-WRK-080)."""
        for lease in leases:
            stream.output += encode(Kind.WORKING, lease.job.offset, lease.job.attempt)
        if leases or self._by_key:
            self._answers += 1
            self._probes.append(_Probe(self._answers, now, {lease.job.offset: lease for lease in leases}))
            stream.output += _PROBE

    def _on_frame(self, stream: Stream, frame: Frame, now: float) -> None:
        match frame:
            case Numbers(Type.END, (why, _)) if stream.opened and (why == Why.SEALED or self._drain_sent):
                self.finish()
            case _:
                super()._on_frame(stream, frame, now)

    def _on_message(self, message: Message, now: float) -> None:
        match message:
            case Message(Kind.JOB, number, attempt, time, record, size):
                self._lose_number(number)
                job = Job(number, time, record.payload, record.key, record.headers, attempt)
                job.failures = max(attempt - 1 - self._excused, 0)
                self._excused = 0
                job._source = Source(self._channel, self._content)
                self._waiting[number] = Lease(job, size, self._contact if self._by_key else now)
                self._waiting_bytes += size
            case Message(Kind.SETTLED, 0, 3, excused):  # Excused (NC-WRK-141)
                self._excused = max(excused, 0)
            case Message(Kind.SETTLED, 0, detail, start) if detail == _TRUNCATED:
                self._return([lease for lease in self._waiting.values() if lease.job.offset < start])
            case Message(Kind.SETTLED, 0, detail) if detail == _WARNING:
                self._warn(message.record)
            case Message(Kind.LATE, _, detail, answer) if detail == _RESULT_REFUSED and answer:
                self._warn(message.record)
            case Message(Kind.SETTLED, count) if count <= self._answers:
                while self._unsettled and next(iter(self._unsettled)) <= count:
                    self._unsettled.popitem(last=False)
            case Message(Kind.LATE, number, time=answer):
                self._on_late(number, answer)
            case Message(Kind.GONE, first, time=end):
                self.gap = self.gap or _JobsGone(first, end, "retention")
                self.gap.channel = self._channel
                logger.warning(
                    "%s: jobs %d to %d were deleted before all were done", self._channel, first, end - 1
                )
            case _:
                raise ProtocolError(f"the node has sent an unexpected {message.kind.name} to a worker")

    def _warn(self, record: Record) -> None:
        # A peer must not control the terminal.
        text = "".join(c if c.isprintable() else "\ufffd" for c in record.payload.decode(errors="replace"))
        logger.warning("%s: %s", self._channel, text)

    def _on_late(self, number: int, answer: int) -> None:
        if self._probes and answer == self._probes[0].answer:
            _, self._contact, named = self._probes.popleft()
            for lease in named.values():
                lease.confirmed = self._contact
        elif answer:
            logger.info("%s: the answer to job %d was late, or had arrived before", self._channel, number)
        elif self._probes and number in self._probes[0].named:
            self._lose(self._probes[0].named[number])  # and not a later attempt that has come since
        else:
            self._lose_number(number)

    def _lose_number(self, number: int) -> None:
        for lease in [*self._running, self._waiting.get(number)]:
            if lease and lease.job.offset == number:
                self._lose(lease)

    def _lose(self, lease: Lease) -> None:
        lease.job.lost = True
        self._dequeue(lease)
