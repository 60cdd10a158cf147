"""The life of a blocking object: its thread, its waits and its end."""

import math
import time
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Self

from ._endpoint import Endpoint
from ._handle import INTERRUPT_GRACE, Handle, Poll, S, T
from ._thread_driver import ThreadDriver
from .errors import Error, Timeout

_LOCK_TIMEOUT = 10.0


class Threaded(Handle[S]):
    def _attach(self, endpoint: Endpoint, session: S, renew: Callable[[], S] | None = None) -> None:
        super()._attach(endpoint, session, renew)
        self._drive()
        try:
            for timeout in self._open_timeouts():
                with suppress(Timeout):
                    self._wait(lambda: session.accepted, timeout, "the node")
                    return
            raise self._timeout("the node")
        except BaseException:
            self._driver.stop()
            raise

    def _drive(self) -> None:
        self._driver = ThreadDriver(self._endpoint, self._session, self._lock, sends=bool(self._renew))
        weakref.finalize(self, self._driver.release).atexit = False

    def _after_fork(self) -> None:
        super()._after_fork()
        self._drive()
        if self._session.finished:
            self._driver.abandon()

    def _wait(self, poll: Poll[T], timeout: float | None, awaited: str) -> T:
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        with self._lock:
            while (result := poll()) is False:
                self._check()
                if not self._driver.wait(deadline):
                    raise self._timeout(awaited)
            return result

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
            self._driver.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if not isinstance(error, KeyboardInterrupt):
            return self.close()
        try:
            with suppress(Error):  # the driver logs the loss
                self._wait(lambda: self._session.delivered, INTERRUPT_GRACE, "acknowledgements")
        finally:
            self._driver.stop()
