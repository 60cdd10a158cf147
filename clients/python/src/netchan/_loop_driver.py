"""The socket and the timer of a session, on an event loop."""

import _thread
import asyncio
import math
import socket
import ssl
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import cast

from . import _process
from ._driver import MAX_UNWRITTEN, Driver
from ._endpoint import Endpoint
from ._thread_driver import ThreadDriver
from .core.session import Session
from .errors import Closed


class LoopDriver(Driver):
    """Runs in `task`, on the loop that is running."""

    def __init__(self, endpoint: Endpoint, session: Session, lock: _thread.LockType) -> None:
        self._thread_lock = lock
        self._loop, self.changed = asyncio.get_running_loop(), asyncio.Event()
        super().__init__(endpoint, session, lock, self.changed.set)
        self._stream: _Socket | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due = math.inf
        self._woken = False
        self.task = self._loop.create_task(self._run(), name=f"netchan {endpoint.target}")
        self.task.add_done_callback(self._on_done)

    def wake(self) -> None:
        if not self._woken and not self._ended:
            self._woken = True
            with suppress(RuntimeError):  # the loop has been closed
                self._loop.call_soon_threadsafe(self._turn)

    def leave_loop(self) -> None:
        if not self._loop.is_running():
            self._hand_over()

    def _on_done(self, _: object) -> None:
        if not self._ended and not self.session.finished:
            # `asyncio.run` cancels all tasks at its end. The senders share one wait for a node that is down.
            own = [
                it for it in list(_process.drivers) if isinstance(it, LoopDriver) and it._loop is self._loop
            ]
            successors = [it._hand_over() for it in own if it.task.cancelling()]
            # This blocks the loop, so that no task uses a session beside its thread.
            _process.close_senders(filter(None, successors))
        self._end(Closed("its event loop has stopped"))

    def _hand_over(self) -> ThreadDriver | None:
        """Leave the unacknowledged records to a thread, which sends them over a new connection."""
        if self._ended or self.session.finished or not self.session.unacknowledged:
            return None
        self._ended = True
        _process.drivers.discard(self)
        with suppress(RuntimeError):  # the loop has been closed
            self.changed.set()
            if self._stream:
                self._stream.close()
        self.session.disconnected(ConnectionError("its event loop has stopped"))
        successor = ThreadDriver(self.endpoint, self.session, self._thread_lock, sends=True)
        try:
            successor.wake()
        except RuntimeError as error:  # some versions of Python start no thread at exit
            successor._end(error)
        return successor

    async def _run(self) -> None:
        try:
            while not self.session.finished:
                delay = self._disconnected(await self._use_connection())
                self._turn()
                await asyncio.sleep(delay)
        except Exception as error:
            self._end(error)
        finally:
            if self._timer:
                self._timer.cancel()

    async def _use_connection(self) -> Exception:
        """Connect, and return the reason for which the connection has ended."""
        self._stream = stream = _Socket(self._on_connected, self._turn)
        try:
            self._socket = await self._dial_on_a_thread()
            async with asyncio.timeout(self._handshake_timeout):
                await self._loop.create_connection(
                    lambda: stream, sock=self._socket, ssl=self.endpoint.tls, server_hostname=self._tls_host
                )
            await stream.ended.wait()
            raise stream.reason
        except OSError as error:
            return error
        finally:
            if not self._ended:  # after `fork`, the loop's selector is the parent's too
                stream.close()

    async def _dial_on_a_thread(self) -> socket.socket:
        dialled: Future[socket.socket] = Future()

        def run() -> None:
            try:
                dialled.set_result(self._dial())
            except Exception as error:
                dialled.set_exception(error)

        def discard(_: object) -> None:
            if not dialled.exception():
                dialled.result().close()

        dialled.set_running_or_notify_cancel()
        _thread.start_new_thread(run, ())
        try:
            return await asyncio.wrap_future(dialled)
        except asyncio.CancelledError:
            dialled.add_done_callback(discard)
            raise

    def _on_connected(self, tls: ssl.SSLObject | None) -> None:
        self._connected(tls)
        self._turn()

    def _on_timer(self) -> None:
        self._timer_due = math.inf
        self._turn()

    def _turn(self, data: bytes = b"") -> None:
        if self._ended:
            return
        self._woken = False
        output, deadline = self._step(data)
        if self._stream and self._stream.transport:
            self._stream.write(output)
            if self.session.failure:
                self._stream.close()
        if self.session.finished:
            self.task.cancel()
        elif deadline < self._timer_due:
            if self._timer:
                self._timer.cancel()
            self._timer_due = deadline
            self._timer = self._loop.call_later(max(deadline - time.monotonic(), 0), self._on_timer)


class _Socket(asyncio.Protocol):
    """One byte stream. It reports nothing after `close`, when the session may have the next one."""

    def __init__(
        self, connected: Callable[[ssl.SSLObject | None], None], received: Callable[[bytes], None]
    ) -> None:
        self.transport: asyncio.Transport | None = None
        self.ended = asyncio.Event()
        self.reason: Exception = ConnectionError("the node has closed the connection")
        self._connected, self._received = connected, received

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if not self.ended.is_set():
            self.transport = cast(asyncio.Transport, transport)
            self._connected(transport.get_extra_info("ssl_object"))

    def data_received(self, data: bytes) -> None:
        if self.transport:
            self._received(data)

    def connection_lost(self, error: Exception | None) -> None:
        self.transport, self.reason = None, error or self.reason
        self.ended.set()

    def write(self, data: bytes) -> None:
        if not data or not self.transport or self.transport.is_closing():
            return
        if self.transport.get_write_buffer_size() > MAX_UNWRITTEN:
            self.reason = ConnectionError("the node does not read")
            self.close()
        else:
            self.transport.write(data)

    def close(self) -> None:
        if self.transport:
            # `close` ends TLS in order, but would wait for a peer that may be gone.
            if not self.transport.is_closing():
                self.transport.close()
            self.transport.abort()
        self.connection_lost(None)
