"""The parts of the four classes that do not wait, and so are the same in both front ends."""

import logging
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Literal, Unpack

from ._endpoint import Endpoint, Options
from ._handle import Handle
from .core.batch import Bytes, Headers, Record
from .core.caller import Call, CallerSession
from .core.fields import Position, Start
from .core.receiver import ReceiverSession
from .core.sender import Durability, SenderSession
from .core.worker import Assign, Later, Lease, Reject, WorkerSession

logger = logging.getLogger("netchan")


class HandlerTypeError(TypeError):
    """A handler for the other front end. It would fail every job, so it ends the worker."""


class SenderBase(Handle[SenderSession]):
    def __init__(
        self,
        target: str,
        *,
        create: bool = True,
        durability: Durability | None = None,
        **options: Unpack[Options],
    ) -> None:
        """Send to `HOST:PORT/NAME`. With `create`, a missing channel is created, and gets `durability`."""
        endpoint = Endpoint(target, options)

        def session() -> SenderSession:
            return SenderSession(
                endpoint.channel, secrets.token_bytes(16), create=create, durability=durability
            )

        self._attach(endpoint, session(), renew=session)

    @property
    def acknowledged(self) -> int:
        """The number of this sender's records, from its first one on, that the node has acknowledged."""
        return self._session.acknowledged


class ReceiverBase(Handle[ReceiverSession]):
    def __init__(
        self,
        target: str,
        *,
        start: Start = "latest",
        filter: str | None = None,
        cursor: str | None = None,
        follow: bool = True,
        **options: Unpack[Options],
    ) -> None:
        """Receive from `HOST:PORT/NAME`.

        `start` is "earliest", "latest", an offset, -N for the last N records, a datetime, a timedelta before
        now, or a `Position`. The node evaluates `filter`. An existing `cursor` overrides `start`. Without
        `follow`, receiving ends after the records that exist now, and a missing channel is an error.
        """
        endpoint = Endpoint(target, options)
        session = ReceiverSession(endpoint.channel, start, filter=filter, cursor=cursor, follow=follow)
        self._attach(endpoint, session)

    @property
    def position(self) -> Position | None:
        """The position after the last record that was returned; None while the channel does not exist."""
        with self._lock:
            return self._session.position

    def _batch_from(self, first: Record | None) -> list[Record]:
        records, ready = [first] if first else [], self._session.ready
        with suppress(IndexError):
            while True:
                records.append(ready.popleft())
        return records

    def _poll_record(self) -> Record | Literal[False] | None:
        return self._session.next_record() or (None if self._session.ended else False)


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
        **options: Unpack[Options],
    ) -> None:
        """Share the records of `HOST:PORT/NAME` with the other workers of `group`.

        `assign` selects the worker of each job; "in_turn" and "by_key" go by `name`. A worker that is silent
        for `lease` seconds loses its jobs. After `attempts` failures a job is dead; with 0, never.
        A failed job waits for `retry_delay` seconds. That doubles each time up to `max_retry_delay`, by
        default 60 times as long, and varies by up to a quarter.
        """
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
        )
        self._attach(endpoint, session)

    def stop(self) -> None:
        """Make `run` return after the jobs that have begun. Any thread or signal handler may call this."""
        self._session.close()

    def _poll_job(self) -> Lease | Literal[False] | None:
        return self._session.next_job(time.monotonic()) or (None if self._session.ended else False)

    def _done(self, lease: Lease, result: Bytes | None) -> None:
        with self._lock:
            self._session.done(lease, result)

    def _ends_worker(self, error: BaseException) -> bool:
        return isinstance(error, HandlerTypeError) or not isinstance(error, Exception)

    @contextmanager
    def _answering_exceptions(self, lease: Lease) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            with self._lock:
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
        **options: Unpack[Options],
    ) -> None:
        """Call the workers of `group` on `HOST:PORT/NAME`. With `create`, a missing channel is created.

        With `in_memory` the node does not store the jobs: calls are faster, but fail with the connection.
        """
        endpoint = Endpoint(target, options)

        def session() -> CallerSession:
            identity = secrets.randbits(64)
            return CallerSession(endpoint.channel, identity, group=group, in_memory=in_memory, create=create)

        self._attach(endpoint, session(), renew=session)

    @contextmanager
    def _calling(self, payload: Bytes, key: Bytes | None, headers: Headers) -> Iterator[Call]:
        with self._lock:
            call = self._session.call(payload, key, headers)
        try:
            yield call
        finally:
            with self._lock:
                self._session.cancel(call)
