"""The parts of the public classes that do not wait, and so are the same in both front ends."""

import asyncio
import json
import logging
import secrets
import signal
import time
import traceback
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Literal, Unpack, cast

from ._endpoint import Endpoint, Options
from ._handle import Handle
from .core.append import Append, Positions
from .core.batch import Bytes, DeletionError, Headers, Record
from .core.caller import Call, CallerSession
from .core.fields import Position, Start
from .core.lookup import LookupSession, Query
from .core.publisher import PublisherSession
from .core.session import Requests
from .core.settings import Durability, Settings
from .core.subscriber import SubscriberSession
from .core.values import Deletion, NewRecord, Value, delayed, to_json
from .core.worker import Assign, Later, Lease, Reject, WorkerSession

logger = logging.getLogger("netchan")


class HandlerTypeError(TypeError):
    """A handler for the other front end. It would fail every job, so it ends the worker."""


def _payload(value: Value, as_json: bool) -> Bytes:
    return to_json(value) if as_json else cast(Bytes, value)  # the session checks the type


class SenderBase(Handle[PublisherSession]):
    def __init__(
        self,
        target: str,
        *,
        create: bool = True,
        durability: Durability | None = None,
        settings: Settings | None = None,
        json: bool = False,
        encoded: bool = False,
        **options: Unpack[Options],
    ) -> None:
        """Send to `HOST:PORT/NAME`. With `create`, a missing channel is created.

        A new channel gets `durability` and `settings`; an existing one keeps its own, and refuses the
        sender with `Code.UNPROTECTED` if those protect less. With `json`, each payload is a value that is
        sent as JSON, and the channel declares that format. `encoded` states that the payloads are in the
        channel's binary codec; without it, such a channel refuses them.
        """
        self._json = json
        endpoint = Endpoint(target, options)

        def session() -> PublisherSession:
            return PublisherSession(
                endpoint.channel,
                secrets.token_bytes(16),
                create=create,
                durability=durability,
                settings=settings,
                json=json,
                encoded=encoded,
            )

        self._attach(endpoint, session(), renew=session)

    @property
    def acknowledged(self) -> int:
        """The number of this sender's records, from its first one on, that the node has acknowledged."""
        return self._session.acknowledged

    def _new_append(
        self, records: Iterable[Value | NewRecord], if_next: int | None, unchanged: Positions
    ) -> Append:
        def fields(record: Value | NewRecord) -> tuple[Bytes, Bytes | None, Headers]:
            if not isinstance(record, NewRecord):
                return _payload(record, self._json), None, ()
            if isinstance(record, Deletion):
                return b"", record.key, record.headers
            headers = record.headers if record.delay is None else delayed(record.headers, record.delay)
            return _payload(record.payload, self._json), record.key, headers

        if isinstance(records, Bytes | Mapping):
            raise TypeError(f"append takes a list of records, not {type(records).__name__}")
        return Append(map(fields, records), if_next, unchanged)

    def _poll_seal(self) -> Requests | Literal[False]:
        return self._session.seal() or False


class ReceiverBase(Handle[SubscriberSession]):
    def __init__(
        self,
        target: str,
        *,
        start: Start | Mapping[str, Position] | None = None,
        filter: str | None = None,
        cursor: str | None = None,
        follow: bool = True,
        **options: Unpack[Options],
    ) -> None:
        """Receive from `HOST:PORT/NAME`, with all its partitions. NAME may be a pattern, such as `logs/*`.

        `start` is "earliest", "latest", an offset, -N for the last N records, a datetime, a timedelta before
        now, or a saved `position` or `positions`. Its default is "earliest" with a `cursor`, and otherwise
        "latest". An existing cursor overrides it. The node evaluates `filter`. Without `follow`, receiving
        ends after the records that exist now, and a missing channel is an error.
        """
        endpoint = Endpoint(target, options)
        session = SubscriberSession(endpoint.channel, start, filter=filter, cursor=cursor, follow=follow)
        self._attach(endpoint, session)

    @property
    def position(self) -> Position | None:
        """The position after the last record that was returned; None while the channel does not exist.

        With a pattern or partitions this raises `ValueError`; use `positions`.
        """
        with self._lock:
            return self._session.position

    @property
    def positions(self) -> dict[str, Position]:
        """The position in each channel or partition, by its name. Save all entries.

        A pattern has one more, "#deletions", which tells how far its deleted channels were reported.
        """
        with self._lock:
            return self._session.positions

    def _batch_from(self, first: Record | None) -> list[Record]:
        records, ready = [first] if first else [], self._session.ready
        with suppress(IndexError):
            while True:
                records.append(ready.popleft())
        return records

    def _after_fork(self) -> None:
        super()._after_fork()
        if self._session.finished:
            self._session.discard()  # the parent returns these records

    def _poll_record(self) -> Record | Literal[False] | None:
        return self._session.next_record() or (None if self._session.ended else False)


class LookupBase(Handle[LookupSession]):
    def __init__(self, target: str, **options: Unpack[Options]) -> None:
        """Look keys up in `HOST:PORT/NAME`, a channel with the setting `keys`. It need not exist yet.

        An answer includes every record that was acknowledged before the lookup began. In a channel with
        partitions, the partition of the key answers.
        """
        endpoint = Endpoint(target, options)
        session = partial(LookupSession, endpoint.channel)
        self._attach(endpoint, session(), renew=session)

    @contextmanager
    def _looking_up(self, key: Bytes, history: bool) -> Iterator[Query]:
        with self._lock:
            query = self._session.lookup(key, history)
        try:
            yield query
        finally:
            with self._lock:
                self._session.cancel(query)


def _is_request_to_stop(error: BaseException) -> bool:
    """Tell a stop from a job that ends its worker. `sys.exit` is a stop only within a signal handler."""
    if isinstance(error, SystemExit):
        handlers = [getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals()]
        return any(frame.f_code in handlers for frame, _ in traceback.walk_tb(error.__traceback__))
    return isinstance(error, KeyboardInterrupt | asyncio.CancelledError)


class WorkerBase(Handle[WorkerSession]):
    def __init__(
        self,
        target: str,
        *,
        group: str = "workers",
        name: str | None = None,
        assign: Assign = "any",
        lease: float = 30,
        attempts: int = 5,
        retry_delay: float = 0.5,
        max_retry_delay: float | None = None,
        json: bool = False,
        **options: Unpack[Options],
    ) -> None:
        """Share the records of `HOST:PORT/NAME` with the other workers of `group`.

        `assign` selects the worker of each job; "in_turn" and "by_key" go by `name`. A worker that is silent
        for `lease` seconds loses its jobs. After `attempts` failures a job is dead; with 0, never.
        A failed job waits for `retry_delay` seconds. That doubles each time up to `max_retry_delay`, by
        default 60 times as long, and varies by up to a quarter. With `json`, results are sent as JSON.
        """
        self._json = json
        endpoint, identity = Endpoint(target, options), secrets.randbits(64)
        session = WorkerSession(
            endpoint.channel,
            identity,
            group=group,
            name=name,
            assign=assign,
            lease=lease,
            attempts=attempts,
            retry_delay=retry_delay,
            max_retry_delay=max_retry_delay,
            json=json,
        )
        self._attach(endpoint, session)

    def stop(self) -> None:
        """Make `run` return after the jobs that have begun. Any thread or signal handler may call this."""
        self._session.close()

    def _poll_job(self) -> Lease | Literal[False] | None:
        return self._session.next_job(time.monotonic()) or (None if self._session.ended else False)

    def _done(self, lease: Lease, result: Value) -> None:
        payload = None if result is None else _payload(result, self._json)
        with self._lock:
            self._session.done(lease, payload)

    def _ends_worker(self, error: BaseException) -> bool:
        return isinstance(error, HandlerTypeError) or not isinstance(error, Exception)

    @contextmanager
    def _answering_exceptions(self, lease: Lease) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            # A deletion has no value to work on, and no further attempt would find one.
            if isinstance(error, DeletionError) and lease.job.is_deletion:
                self._done(lease, None)
                return
            with self._lock:
                # The signal that stops the worker may have ended a process that the job needs.
                is_collateral = self._session.ended and not isinstance(error, Reject | Later)
                if is_collateral or (self._ends_worker(error) and _is_request_to_stop(error)):
                    self._session.interrupted(lease)
                else:
                    self._session.failed(lease, error)
            if self._ends_worker(error):
                self.stop()
                raise
            if not isinstance(error, Reject | Later):
                logger.exception("%s: job %d has failed", self._endpoint.target, lease.job.offset)


class CallerBase(Handle[CallerSession]):
    def __init__(
        self,
        target: str,
        *,
        group: str = "workers",
        in_memory: bool = False,
        create: bool = True,
        settings: Settings | None = None,
        json: bool = False,
        encoded: bool = False,
        **options: Unpack[Options],
    ) -> None:
        """Call the workers of `group` on `HOST:PORT/NAME`. With `create`, a missing channel is created.

        With `in_memory` the node does not store the jobs: calls are faster, but fail with the connection.
        A new channel gets `settings`. With `json`, jobs and results are values that are sent as JSON.
        `encoded` states that jobs are in the channel's binary codec; without it, such a channel refuses them.
        """
        self._json = json
        endpoint = Endpoint(target, options)

        def session() -> CallerSession:
            identity = secrets.randbits(64)
            return CallerSession(
                endpoint.channel,
                identity,
                group=group,
                in_memory=in_memory,
                create=create,
                settings=settings,
                json=json,
                encoded=encoded,
            )

        self._attach(endpoint, session(), renew=session)

    def _result(self, payload: bytes) -> Any:
        return json.loads(payload or b"null") if self._json else payload

    @contextmanager
    def _calling(self, payload: Value, key: Bytes | None, headers: Headers) -> Iterator[Call]:
        data = _payload(payload, self._json)
        with self._lock:
            call = self._session.call(data, key, headers)
        has_result = False
        try:
            yield call
            has_result = True
        finally:
            with self._lock:
                self._session.end(call, has_result=has_result)
