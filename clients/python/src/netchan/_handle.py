"""The base of all classes of both front ends: a session, and the node that it talks to."""

import threading
import time
from collections.abc import Callable, Iterator
from typing import Generic, Literal, TypeAlias, TypeVar

from . import _process
from ._endpoint import Endpoint
from .core.session import Session
from .errors import Closed, Timeout

S = TypeVar("S", bound=Session)
T = TypeVar("T")
# A step that a front end repeats, with the lock held, until it returns something other than False.
Poll: TypeAlias = Callable[[], T | Literal[False]]
# Seconds for which a sender still waits for acknowledgements after Ctrl-C or cancellation.
INTERRUPT_GRACE = 2.0


class Handle(Generic[S]):
    def _attach(self, endpoint: Endpoint, session: S, renew: Callable[[], S] | None = None) -> None:
        """`renew` makes a session with another identity, if the object can go on as such after `fork`."""
        self._endpoint, self._session, self._renew = endpoint, session, renew
        self._lock = threading.Lock()
        self._error_reported = False
        _process.handles.add(self)

    def _after_fork(self) -> None:
        """Go on with a new session, or end. The records so far stay with the parent."""
        self._lock = threading.Lock()
        if self._renew and not self._session.finished:
            self._session = self._renew()
        else:
            self._error_reported = True
            self._session.finish(Closed("it belongs to the parent process; create another one after `fork`"))

    def _check(self) -> None:
        if self._session.finished:
            self._error_reported = True
            self._session.check()

    def _poll_closed(self) -> bool:
        if self._session.error and not self._error_reported:
            self._check()
        return self._session.finished

    def _open_timeouts(self) -> Iterator[float | None]:
        """Yield `open_timeout`, and then more time for as long as the node goes on answering."""
        yield (timeout := self._endpoint.open_timeout)
        step_time, attempt = timeout or 0, self._session.attempts
        while self._session.attempts == attempt:
            if (left := self._session.last_step + step_time - time.monotonic()) <= 0:
                return
            yield left

    def _timeout(self, awaited: str) -> Timeout:
        failure = self._session.failure
        reason = f" (no connection: {str(failure) or 'no answer'})" if failure else ""
        error = Timeout(f"{self._endpoint.target}: timed out waiting for {awaited}{reason}")
        error.__cause__ = failure
        return error
