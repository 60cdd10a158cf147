"""TLS on buffers. Unlike a wrapped socket, it works with a context from before gevent's patches."""

import ssl
from contextlib import suppress

_MAX_RECORD = 16 * 1024


class Tls:
    def __init__(self, context: ssl.SSLContext, host: str | None) -> None:
        self._input, self._output = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.state = context.wrap_bio(self._input, self._output, server_hostname=host)

    def handshake(self, data: bytes) -> bool:
        """Take bytes of the handshake, and return true once it is complete."""
        self._input.write(data)
        with suppress(ssl.SSLWantReadError):
            self.state.do_handshake()
            return True
        return False

    def decrypt(self, data: bytes) -> bytes:
        self._input.write(data)
        parts = []
        with suppress(ssl.SSLWantReadError, ssl.SSLZeroReturnError):
            while part := self.state.read(_MAX_RECORD):
                parts.append(part)
        return b"".join(parts)

    def encrypt(self, data: bytes = b"", *, is_last: bool = False) -> bytes:
        """Return all bytes to write, also those of the handshake."""
        rest = memoryview(data)
        while rest:
            rest = rest[self.state.write(rest) :]
        if is_last:
            with suppress(ssl.SSLError):  # it would wait for the peer's answer
                self.state.unwrap()
        return self._output.read()
