"""The steps of a session that both drivers share, and the choice of the next address."""

import logging
import os
import socket
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from . import _process
from ._dial import Address, dial
from ._endpoint import Endpoint
from .core.binding import server_end_point
from .core.connection import HANDSHAKE_TIMEOUT, PEER_TIMEOUT, Connection
from .core.session import Session
from .errors import Code, Refused

# Credit limits data, but not the answers to a peer that sends PING and does not read.
MAX_UNWRITTEN = 64 * 1024 * 1024
# Seconds between attempts while another node or process is about to take over.
SEARCH_INTERVAL = 0.25
# Seconds of silence after which a node of a list gets PING, and then is left. That time doubles for a node
# that misses it, so that a slow link still works, until a connection has lasted for STEADY seconds.
LIST_PATIENCE, STEADY = 3.0, 60.0
logger = logging.getLogger("netchan")


class Driver(ABC):
    """Runs `session` until it is finished. It holds `lock` to use the session and to `notify`.

    It has no reference to the application's object, which can thus be collected.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        session: Session,
        lock: AbstractContextManager[object],
        notify: Callable[[], None],
    ) -> None:
        self.endpoint, self.session = endpoint, session
        self._lock, self._notify = lock, notify
        self._node = os.urandom(12) + bytes(4)  # NC-ALL-011
        self._socket: socket.socket | None = None
        self._attempt, self._dialled_at = 0, 0.0
        self._patience_with: dict[Address, float] = {}
        self._token: bytes | None = None  # of the last connection
        self._refused_tokens: set[bytes | None] = set()
        self._releasing = self._ended = False
        session.wake = self.wake
        _process.drivers.add(self)

    @abstractmethod
    def wake(self) -> None:
        """Have the session transmit soon. It takes no lock, so signal handlers and finalizers can call it."""

    def release(self) -> None:
        """Close the session in the background. It takes no lock either."""
        self._releasing = True
        self.wake()

    def abandon(self) -> None:
        """End the copy that `fork` has made, in silence: the connection and its records are the parent's."""
        self._ended = True
        _process.drivers.discard(self)
        if self._socket:
            self._socket.close()

    def leave_loop(self) -> None:  # noqa: B027
        """At exit, have a thread take over the records that an event loop has left."""

    def report_loss(self, reason: object) -> None:
        if count := self.session.unacknowledged:
            logger.error("%s: the last %d records may be lost: %s", self.endpoint.target, count, reason)

    @property
    def _address(self) -> Address:
        return self.endpoint.addresses[self._attempt % len(self.endpoint.addresses)]

    @property
    def _tls_host(self) -> str | None:
        return self._address[0] if self.endpoint.tls and isinstance(self._address, tuple) else None

    @property
    def _patience(self) -> float:
        first = LIST_PATIENCE if len(self.endpoint.addresses) > 1 else PEER_TIMEOUT
        return self._patience_with.get(self._address, first)

    @property
    def _handshake_timeout(self) -> float:
        return min(self._patience, HANDSHAKE_TIMEOUT)

    def _dial(self) -> socket.socket:
        self._dialled_at = time.monotonic()
        if self.endpoint.node:
            self.endpoint.node._require()
        return dial(self._address, self._handshake_timeout)

    def _connected(self, tls: ssl.SSLObject | None) -> None:
        tokens = self.endpoint.tokens()
        untried = [token for token in tokens if token not in self._refused_tokens]
        self._token = next(iter(untried or tokens), None)
        connection = Connection(
            time.monotonic(),
            self._node,
            os.urandom(16),
            token=self._token,
            has_other_token=len(untried) > 1,
            binding=server_end_point(tls.getpeercert(binary_form=True) or b"") if tls else b"",
            verified=bool(tls and tls.context.check_hostname),
            patience=self._patience,
        )
        with self._lock:
            self.session.connected(connection)

    def _step(self, data: bytes = b"") -> tuple[bytes, float]:
        """Take bytes from the node. Return the bytes to write, and the time of the next step."""
        with self._lock:
            now = time.monotonic()
            if self._releasing:
                self._releasing = False
                self.session.close()
            if data:
                self.session.receive(data, now)
            output = self.session.transmit(now)
            self._notify()
            return output, self.session.deadline

    def _disconnected(self, reason: Exception) -> float:
        """Go on to the next address, and return the delay before it is dialled."""
        if isinstance(reason, ssl.SSLCertVerificationError):
            text = f"the node's certificate is invalid: {reason.verify_message}"
            raise Refused(Code.AUTH_FAILED, text) from reason
        with self._lock:
            delay = self.session.disconnected(reason)
        failure = self.session.failure
        logger.info("%s: no connection: %s", self.endpoint.target, failure)
        code = failure.code if isinstance(failure, Refused) else None
        if code == Code.AUTH_FAILED:
            self._refused_tokens.add(self._token)
            return 0.0  # the same node may take the next token
        self._refused_tokens.clear()
        if time.monotonic() - self._dialled_at > STEADY:
            self._patience_with.clear()
        elif code == Code.TIMEOUT or isinstance(failure, TimeoutError):
            self._patience_with[self._address] = min(2 * self._patience, PEER_TIMEOUT)
        self._attempt += 1
        has_successor = len(self.endpoint.addresses) > 1 or isinstance(self._address, Path)
        is_absent = code in (None, Code.GOING_AWAY, Code.TIMEOUT)
        return min(delay, SEARCH_INTERVAL) if has_successor and is_absent else delay

    def _end(self, error: Exception | None = None) -> None:
        """Finish the session, and report its loss: the application may never ask, as after Ctrl-C."""
        if self._ended:
            return
        with self._lock:
            self.session.finish(error)
            was_ended, self._ended = self._ended, True
            self._notify()
        if not was_ended:
            self.report_loss(self.session.error)
        _process.drivers.discard(self)
