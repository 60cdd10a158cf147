"""The life of an asyncio object: its task, its waits and its end."""

import asyncio
import weakref
from contextlib import suppress
from typing import Self

from ._handle import INTERRUPT_GRACE, Handle, Poll, S, T
from ._loop_driver import LoopDriver
from .errors import Closed, Error, Timeout


# All code of an object runs on one thread here, so it need not take the lock.
class OnLoop(Handle[S]):
    _driver: LoopDriver | None = None
    _is_open = False

    def _drive(self) -> LoopDriver:
        if not self._driver:
            self._driver = LoopDriver(self._endpoint, self._session, self._lock)
            weakref.finalize(self, self._driver.release).atexit = False
        return self._driver

    def _after_fork(self) -> None:
        if self._is_open or self._renew:
            super()._after_fork()
            self._driver = None

    async def open(self) -> Self:
        """Connect, and wait up to `open_timeout` for the node. Cancelling this closes the object."""
        self._is_open = True
        try:
            for timeout in self._open_timeouts():
                with suppress(Timeout):
                    await self._wait(lambda: self._session.accepted, timeout, "the node")
                    return self
            raise self._timeout("the node")
        except BaseException:
            await self._abort()
            raise

    async def _wait(self, poll: Poll[T], timeout: float | None, awaited: str) -> T:
        if not self._is_open:
            raise Closed("it is not open; use `async with`, or await `open()`")
        changed = self._drive().changed
        try:
            async with asyncio.timeout(timeout):
                while (result := poll()) is False:
                    self._check()
                    changed.clear()
                    await changed.wait()
                return result
        except TimeoutError:
            raise self._timeout(awaited) from self._session.failure

    async def _abort(self) -> None:
        self._session.finish()
        if self._driver:
            await asyncio.wait([self._driver.task])

    async def close(self) -> None:
        """Wait up to `close_timeout` for the node to acknowledge all records or answers, and disconnect.

        Cancelling this disconnects at once.
        """
        try:
            if self._driver:
                self._session.close()
                await self._wait(self._poll_closed, self._endpoint.close_timeout, "the last acknowledgements")
        finally:
            await self._abort()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if not isinstance(error, asyncio.CancelledError | KeyboardInterrupt):
            return await self.close()
        try:
            with suppress(Error):  # the driver logs the loss
                await self._wait(lambda: self._session.delivered, INTERRUPT_GRACE, "acknowledgements")
        finally:
            await self._abort()
