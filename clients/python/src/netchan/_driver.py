"""The sockets and timers of a session, on an event loop. Both front ends use this driver."""

import asyncio
import logging
import math
import os
import ssl
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from typing import cast

from ._endpoint import Endpoint
from .core.binding import server_end_point
from .core.connection import HANDSHAKE_TIMEOUT, Connection
from .core.session import Session
from .errors import Closed, Code, Refused

MAX_UNWRITTEN = 64 * 1024 * 1024
logger = logging.getLogger("netchan")


class Driver:
    """Runs `session` in `task` until it is finished. It holds `lock` to use the session and to `notify`."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        endpoint: Endpoint,
        session: Session,
        lock: AbstractContextManager[object],
        notify: Callable[[], None],
    ) -> None:
        self._loop, self._endpoint, self._session = loop, endpoint, session
        self._lock, self._notify = lock, notify
        self._node = os.urandom(12) + bytes(4)  # NC-ALL-011
        self._socket: _Socket | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due = math.inf
        self._woken = False
        self.task = loop.create_task(self._run(), name=f"netchan {endpoint.target}")
        session.wake = self._wake

    def _wake(self) -> None:
        if not self._woken:
            self._woken = True
            with suppress(RuntimeError):  # the loop has been closed
                self._loop.call_soon_threadsafe(self._turn)

    async def _run(self) -> None:
        error: Exception = Closed("its event loop has stopped")
        try:
            while not self._session.finished:
                reason = await self._use_connection()
                with self._lock:
                    delay = self._session.disconnected(reason)
                logger.info("%s: no connection: %s", self._endpoint.target, self._session.failure)
                self._turn()
                await asyncio.sleep(delay)
        except Exception as caught:
            error = caught
        finally:
            if self._timer:
                self._timer.cancel()
            with self._lock:
                self._session.finish(error)
                self._notify()
            # The application may never ask, as after Ctrl-C or without `close`.
            if count := self._session.unacknowledged:
                logger.error(
                    "%s: the last %d records may be lost: %s",
                    self._endpoint.target,
                    count,
                    self._session.error,
                )

    async def _use_connection(self) -> Exception:
        """Connect, and return the reason for which the connection has ended."""
        endpoint = self._endpoint
        self._socket = socket = _Socket(self._on_connected, self._turn)
        try:
            async with asyncio.timeout(HANDSHAKE_TIMEOUT):
                await self._loop.create_connection(
                    lambda: socket, endpoint.host, endpoint.port, ssl=endpoint.tls
                )
            await socket.ended.wait()
            raise socket.reason
        except ssl.SSLCertVerificationError as error:
            raise Refused(
                Code.AUTH_FAILED, f"the node's certificate is invalid: {error.verify_message}"
            ) from error
        except OSError as error:
            return error
        finally:
            socket.close()

    def _on_connected(self, tls: ssl.SSLObject | None) -> None:
        connection = Connection(
            time.monotonic(),
            self._node,
            os.urandom(16),
            token=self._endpoint.token,
            binding=server_end_point(tls.getpeercert(binary_form=True) or b"") if tls else b"",
            verified=bool(tls and tls.context.check_hostname),
        )
        with self._lock:
            self._session.connected(connection)
        self._turn()

    def _on_timer(self) -> None:
        self._timer_due = math.inf
        self._turn()

    def _turn(self, data: bytes = b"") -> None:
        self._woken = False
        session, socket = self._session, self._socket
        with self._lock:
            now = time.monotonic()
            if data:
                session.receive(data, now)
            output = session.transmit(now)
            finished, deadline = session.finished, session.deadline
            self._notify()
        if socket and socket.transport:
            socket.write(output)
            if session.failure:
                socket.close()
        if finished:
            self.task.cancel()
        elif deadline < self._timer_due:
            if self._timer:
                self._timer.cancel()
            self._timer_due = deadline
            self._timer = self._loop.call_later(max(deadline - now, 0), self._on_timer)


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
        # Credit limits data, but not the answers to a peer that sends PING and does not read.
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
