"""The life of a blocking object: its thread, its waits and its end."""

import asyncio
import atexit
import math
import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self
from weakref import WeakSet

from ._driver import Driver
from ._endpoint import Endpoint
from ._handle import INTERRUPT_GRACE, Handle, Poll, S, T
from .errors import Closed, Error

_LOCK_TIMEOUT = 10.0
_objects: "WeakSet[Threaded[Any]]" = WeakSet()


def _end_inherited_objects() -> None:
    for inherited in _objects:
        inherited._end_in_child()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_end_inherited_objects)


class Threaded(Handle[S]):
    def _attach(self, endpoint: Endpoint, session: S, renew: Callable[[], S] | None = None) -> None:
        super()._attach(endpoint, session, renew)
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
        if renew:
            atexit.register(self.close)  # or a program that forgets `close` would lose records silently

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
