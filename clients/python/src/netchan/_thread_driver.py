"""The socket and the timer of a session, on a thread of its own.

Under gevent that thread is a greenlet. So it has no event loop, which other greenlets would see as theirs.
And nothing waits while it holds the lock, which may be from before gevent's patches.
"""

import _thread
import math
import selectors
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from . import _process
from ._driver import MAX_UNWRITTEN, Driver
from ._endpoint import Endpoint
from ._tls import Tls
from .core.session import Session
from .errors import Closed

_READ_SIZE = 256 * 1024
_LONGEST_WAIT = 3600.0


class ThreadDriver(Driver):
    """Starts its thread at the first `wake`. If it `sends`, the end of the process waits for it."""

    def __init__(self, endpoint: Endpoint, session: Session, lock: _thread.LockType, *, sends: bool) -> None:
        self._changed = threading.Condition(lock)
        self._sends = sends
        self._started = self._woken = self._running = False
        self._alarm: tuple[socket.socket, ...] = ()  # a byte on the second wakes a reader of the first
        self._unwritten = bytearray()
        super().__init__(endpoint, session, lock, self._changed.notify_all)
        if sends:
            _process.senders.add(self)

    def wake(self) -> None:
        if self._ended:
            return
        if self._sends:
            _process.guard_worker()
        if not self._started and not self.session.finished:
            self._started = True
            _thread.start_new_thread(self._run, ())  # `Thread.start` would wait
        elif not self._woken and self._alarm:
            self._woken = True
            with suppress(OSError):  # the thread has ended
                self._alarm[1].send(b"!")

    def wait(self, deadline: float) -> bool:
        """With the lock held, wait for the next step. Return false if the deadline has passed."""
        if not self._started:
            self.wake()
        if (left := deadline - time.monotonic()) > 0:
            self._changed.wait(min(left, _LONGEST_WAIT))
        return left > 0

    def release(self) -> None:
        if self._started:
            super().release()
        elif not self._ended:
            self.session.finish()
            _process.drivers.discard(self)
            _process.senders.discard(self)

    def stop(self, deadline: float = 0) -> None:
        """Wait until the session is finished, or finish it at `deadline`. Then let its socket close."""
        with self._lock:
            while not self.session.finished and self.wait(deadline):
                pass
            self.session.finish()
            while self._running:
                self.wait(math.inf)
        self._end()
        _process.unguard_worker()

    def abandon(self) -> None:
        super().abandon()
        for end in self._alarm:
            end.close()

    def _end(self, error: Exception | None = None) -> None:
        super()._end(error)
        _process.senders.discard(self)

    def _run(self) -> None:
        try:
            self._set_running(True)
            alarm = socket.socketpair()
            for end in alarm:
                end.setblocking(False)
            self._alarm = alarm
            while not self.session.finished:
                reason = self._use_connection()
                if not self.session.finished:
                    self._pause(time.monotonic() + self._disconnected(reason))
            self._end()
        except Exception as error:
            self._end(error)
        finally:
            with self._lock:
                for end in self._alarm:
                    end.close()
                self._running = False
                self._changed.notify_all()

    def _check_process(self) -> None:
        if self._ended:  # a greenlet lives on after `fork`
            raise Closed("it is closed")

    def _set_running(self, running: bool) -> None:
        self._check_process()
        with self._lock:
            self._running = running
            self._changed.notify_all()

    def _selector(self) -> selectors.BaseSelector:
        # Unlike epoll, these share nothing with a forked child.
        kind: Callable[[], selectors.BaseSelector] = getattr(
            selectors, "PollSelector", selectors.SelectSelector
        )
        selector = kind()
        selector.register(self._alarm[0], selectors.EVENT_READ)
        return selector

    def _select(self, selector: selectors.BaseSelector, deadline: float) -> bool:
        """Wait for an event. Return true if the connection has one."""
        events = selector.select(min(deadline - time.monotonic(), _LONGEST_WAIT))
        self._check_process()
        ready = [key.fileobj for key, _ in events]
        if self._alarm[0] in ready:
            with suppress(BlockingIOError):
                self._alarm[0].recv(64)
        self._woken = False
        return self._socket in ready

    def _pause(self, deadline: float) -> None:
        with self._selector() as selector:
            self._step()
            while not self.session.finished and time.monotonic() < deadline:
                self._select(selector, deadline)
                self._step()

    def _use_connection(self) -> Exception:
        """Connect, and return the reason for which the connection has ended."""
        try:
            self._set_running(False)  # nothing can interrupt the dialling, so `stop` does not wait for it
            with self._dial() as self._socket, self._selector() as selector:
                self._set_running(True)
                self._unwritten.clear()
                selector.register(self._socket, selectors.EVENT_READ)
                self._converse(self._socket, selector)
            return ConnectionError("the connection was closed")
        except OSError as error:
            self._set_running(True)
            return error

    def _converse(self, connected: socket.socket, selector: selectors.BaseSelector) -> None:
        def exchange(output: bytes, deadline: float) -> bytes:
            self._write(connected, output)
            selector.modify(
                connected, selectors.EVENT_READ | (selectors.EVENT_WRITE if self._unwritten else 0)
            )
            return self._read(connected) if self._select(selector, deadline) else b""

        tls = Tls(self.endpoint.tls, self._tls_host) if self.endpoint.tls else None
        data, deadline = b"", time.monotonic() + self._handshake_timeout
        while tls and not tls.handshake(data):
            if self.session.finished or time.monotonic() >= deadline:
                raise TimeoutError("the node does not answer")
            data = exchange(tls.encrypt(), deadline)
        self._connected(tls.state if tls else None)
        data = b""
        while True:
            output, deadline = self._step(tls.decrypt(data) if tls else data)
            is_last = self.session.finished or self.session.failure is not None
            output = tls.encrypt(output, is_last=is_last) if tls else output
            if is_last:
                return self._write(connected, output)
            data = exchange(output, deadline)

    def _read(self, connected: socket.socket) -> bytes:
        try:
            if data := connected.recv(_READ_SIZE):
                return data
        except BlockingIOError:
            return b""
        raise ConnectionError("the node has closed the connection")

    def _write(self, connected: socket.socket, output: bytes) -> None:
        if output and len(self._unwritten) > MAX_UNWRITTEN:
            raise ConnectionError("the node does not read")
        self._unwritten += output
        if self._unwritten:
            try:
                del self._unwritten[: connected.send(self._unwritten)]
            except BlockingIOError:
                pass
            except ConnectionError:
                self._unwritten.clear()  # its last bytes may give the reason
