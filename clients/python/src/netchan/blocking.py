"""The blocking front end. Each object connects when it is created, and can be shared between threads.

A thread of its own serves the connection, so records flow and leases are renewed while the program is busy.
"""

import asyncio
import atexit
import inspect
import math
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any, Self
from weakref import WeakSet

from ._driver import Driver
from ._endpoint import Endpoint
from ._handles import (
    INTERRUPT_GRACE,
    CallerBase,
    Handle,
    HandlerTypeError,
    Poll,
    ReceiverBase,
    S,
    SenderBase,
    T,
    WorkerBase,
)
from .core.batch import Bytes, Headers, Record
from .core.caller import CallerSession
from .core.receiver import ReceiverSession
from .core.sender import SenderSession
from .core.worker import Job, WorkerSession
from .errors import Closed, Error

_LOCK_TIMEOUT = 10.0
_objects: "WeakSet[_Blocking[Any]]" = WeakSet()


def _end_inherited_objects() -> None:
    for inherited in _objects:
        inherited._end_in_child()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_end_inherited_objects)


class _Blocking(Handle[S]):
    def _attach(self, endpoint: Endpoint, session: S) -> None:
        super()._attach(endpoint, session)
        self._changed = threading.Condition(self._lock)
        loop = asyncio.new_event_loop()
        task = Driver(loop, endpoint, session, self._lock, self._changed.notify_all).task

        def serve() -> None:
            loop.run_until_complete(asyncio.wait([task]))
            loop.close()

        self._thread = threading.Thread(target=serve, name=task.get_name(), daemon=True)
        self._thread.start()
        _objects.add(self)
        try:
            self._wait(lambda: session.accepted, endpoint.open_timeout, "the node")
        except BaseException:
            self._abort()
            raise

    def _end_in_child(self) -> None:
        """End the copy that `fork` has made. Its thread and its records stay with the parent."""
        self._lock, self._error_reported = threading.Lock(), True
        self._session.wake = lambda: None
        self._session.finish(Closed("it belongs to the parent process; create another one after `fork`"))

    def _wait(self, poll: Poll[T], timeout: float | None, awaited: str) -> T:
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        with self._lock:
            while (result := poll()) is False:
                self._check()
                if (left := deadline - time.monotonic()) <= 0:
                    raise self._timeout(awaited)
                self._changed.wait(min(left, threading.TIMEOUT_MAX))
            return result

    def _abort(self) -> None:
        atexit.unregister(self.close)
        with self._lock:
            self._session.finish()
        self._thread.join()

    def close(self) -> None:
        """Wait up to `close_timeout` for the node to acknowledge all records or answers, and disconnect."""
        if not self._lock.acquire(timeout=_LOCK_TIMEOUT):
            raise RuntimeError(
                "`close` cannot interrupt another method; in a signal handler, call `sys.exit`"
            )
        self._lock.release()
        try:
            with self._lock:
                self._session.close()
            self._wait(self._poll_closed, self._endpoint.close_timeout, "the last acknowledgements")
        finally:
            self._abort()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if not isinstance(error, KeyboardInterrupt):
            return self.close()
        try:
            with suppress(Error):  # the driver logs the loss
                self._wait(lambda: not self._session.unacknowledged, INTERRUPT_GRACE, "acknowledgements")
        finally:
            self._abort()


class Sender(SenderBase, _Blocking[SenderSession]):
    """Sends records to a channel: in order and once, over reconnects and restarts of the node."""

    def _attach(self, endpoint: Endpoint, session: SenderSession) -> None:
        super()._attach(endpoint, session)
        atexit.register(self.close)  # or a program that forgets `close` would lose records silently

    def send(
        self, payload: Bytes, *, key: Bytes | None = None, headers: Headers = (), timeout: float | None = None
    ) -> None:
        """Queue a record; text is sent as UTF-8. Wait while the queue is full. `Timeout` queues nothing."""
        with self._lock:
            if self._session.send(payload, key, headers):
                return
        self._wait(partial(self._session.send, payload, key, headers), timeout, "room in the queue")

    def flush(self, timeout: float | None = None) -> None:
        """Wait until the node has acknowledged all records so far. After `Timeout` they are still queued."""
        queued = self._session.queued
        self._wait(lambda: self.acknowledged >= queued, timeout, "acknowledgements")

    def seal(self, timeout: float | None = None) -> None:
        """Flush, and then end the channel for good. `timeout` applies to each of the two steps."""
        self.flush(timeout)
        with self._lock:
            request = self._session.seal()
        self._wait(request.done, timeout, "the seal")


class Receiver(ReceiverBase, _Blocking[ReceiverSession]):
    """An iterator over the records of a channel: in order and once, over reconnects."""

    def recv(self, timeout: float | None = None) -> Record | None:
        """Return the next record, or None at the end. It can go on after `Gap`, `Truncated` and `Timeout`."""
        return self._wait(self._poll_record, timeout, "a record")

    def recv_batch(self, timeout: float | None = None) -> list[Record]:
        """Like `recv`, but also return the rest of that record's batch. The list is empty at the end."""
        return self._batch_from(self.recv(timeout))

    def commit(self, timeout: float | None = None) -> None:
        """Move the cursor past all records that were returned, and wait until that is durable."""
        with self._lock:
            request = self._session.commit()
        if request:
            self._wait(request.done, timeout, "the commit")

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        try:
            return self._session.ready.popleft()
        except IndexError:
            pass
        if record := self.recv():
            return record
        raise StopIteration


class Worker(WorkerBase, _Blocking[WorkerSession]):
    """Does a share of a channel's records as jobs. Each job is done at least once."""

    def run(self, handler: Callable[[Job], Bytes | None], *, concurrency: int = 1) -> None:
        """Call `handler` for each job until `stop`, or until the channel is sealed and done. Then close.

        The handler returns the job's result or None, or raises an exception to fail the attempt. It runs on
        this thread, and on `concurrency` - 1 further ones.
        """

        def work() -> None:
            while lease := self._wait(self._poll_job, None, "a job"):
                with self._answering_exceptions(lease):
                    if inspect.iscoroutine(result := handler(lease.job)):
                        result.close()
                        raise HandlerTypeError("the handler is `async def`; use `netchan.aio.Worker` for it")
                    self._done(lease, result)

        with self._lock:
            self._session.start(concurrency)
        with self, ThreadPoolExecutor(concurrency, "netchan job") as pool:
            try:
                others = [pool.submit(work) for _ in range(concurrency - 1)]
                work()
            finally:
                self.stop()
            for other in others:
                other.result()


class Caller(CallerBase, _Blocking[CallerSession]):
    """Sends jobs to workers, and returns their results."""

    def call(
        self, payload: Bytes, *, key: Bytes | None = None, headers: Headers = (), timeout: float | None = None
    ) -> bytes:
        """Return the job's result, or raise `CallFailed`. After `Timeout` the job may still be done."""
        with self._calling(payload, key, headers) as call:
            return self._wait(call.poll, timeout, "a result")
