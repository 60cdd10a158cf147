"""The life of an asyncio object: its task, its waits and its end."""

import asyncio
from contextlib import suppress
from typing import Self

from ._driver import Driver
from ._handle import INTERRUPT_GRACE, Handle, Poll, S, T
from .errors import Closed, Error


# All code of an object runs on one thread here, so it need not take the lock.
class OnLoop(Handle[S]):
    _driver: Driver | None = None

    async def open(self) -> Self:
        """Connect, and wait up to `open_timeout` for the node. Cancelling this closes the object."""
        if not self._driver:
            self._changed = asyncio.Event()
            loop = asyncio.get_running_loop()
            self._driver = Driver(loop, self._endpoint, self._session, self._lock, self._changed.set)
        try:
            await self._wait(lambda: self._session.accepted, self._endpoint.open_timeout, "the node")
        except BaseException:
            await self._abort()
            raise
        return self

    async def _wait(self, poll: Poll[T], timeout: float | None, awaited: str) -> T:
        if not self._driver:
            raise Closed("it is not open; use `async with`, or await `open()`")
        try:
            async with asyncio.timeout(timeout):
                while (result := poll()) is False:
                    self._check()
                    self._changed.clear()
                    await self._changed.wait()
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
                await self._wait(
                    lambda: not self._session.unacknowledged, INTERRUPT_GRACE, "acknowledgements"
                )
        finally:
            await self._abort()
