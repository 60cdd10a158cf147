"""The dialler's side of one connection: handshake, keep-alive and stream numbers."""

import hmac
import struct
from collections.abc import Iterator
from enum import IntFlag
from hashlib import sha256

from ..errors import Code, ProtocolError, Refused
from . import frames
from .fields import NO_OFFSET
from .frames import Auth, Frame, Numbers, Reject, Serves, Type, Welcome

VERSION = 1
HANDSHAKE_TIMEOUT = 10.0
MAX_ROUND_TRIP = 1.0
PING_INTERVAL = PEER_TIMEOUT = 15.0


class Role(IntFlag):
    RECEIVES = 1 << 1
    PUBLISHES = 1 << 2
    NO_LZ4 = 1 << 4
    NO_ZSTANDARD = 1 << 5
    SERVES = 1 << 7
    SERVER_END_POINT = 1 << 8


class Connection:
    """A connection whose byte stream has just been opened. After an exception it only has output left.

    `node` and `nonce` have 16 random bytes. Over TLS, `binding` is the result of `server_end_point`, and
    `verified` says that an authority has vouched for the node. `patience` is the time of silence before
    PING, and that for its answer.
    """

    def __init__(
        self,
        now: float,
        node: bytes,
        nonce: bytes,
        *,
        token: bytes | None = None,
        has_other_token: bool = False,
        binding: bytes = b"",
        verified: bool = False,
        roles: int = Role.RECEIVES | Role.PUBLISHES | Role.NO_LZ4 | Role.NO_ZSTANDARD,
        patience: float = PEER_TIMEOUT,
    ) -> None:
        self.deadline, self._patience = now + min(patience, HANDSHAKE_TIMEOUT), patience
        self.retry_after = 0.0
        self.now = self._began = now  # `now` is the time of the last `tick`
        self.round_trip = 0.0  # from HELLO to WELCOME, which cannot wait behind data
        self.peer, self.channels, self.appends, self.key_conditions = b"", 0, False, False  # as in SERVES
        self._token, self._binding, self._verified = token, binding, verified
        self._has_other_token = has_other_token
        self._input = bytearray()
        self._output = [frames.PREFACE]
        self._preface = frames.PREFACE  # the part that has not arrived
        self._expected: Type | None = Type.WELCOME
        self._served: tuple[int, ...] | None = None
        self._pinged = self._going_away = False
        self._streams: set[int] = set()
        self._last_own, self._last_foreign = -1, 0
        if binding:
            roles |= Role.SERVER_END_POINT
        hello = struct.pack("<BHH16s16sHH", 1, VERSION, roles, node, nonce, 0x1A2A, 0)  # ends in grease
        self._transcript = sha256(hello).digest()
        self.send(Type.HELLO, 0, hello)

    @property
    def ready(self) -> bool:
        """True once streams can be opened."""
        return self._expected is None and self._served is not None

    @property
    def is_within_frame(self) -> bool:
        """True if the last bytes have begun a frame, and have not finished it."""
        return bool(self._input)

    def declares(self, kind: Type) -> bool:
        """Return true if the node has named this type in SERVES."""
        return kind in (self._served or ())

    def send(self, kind: Type, stream: int, payload: bytes = b"") -> None:
        self._output.append(frames.encode(kind, stream, payload))

    def open(self, kind: Type, payload: bytes) -> int:
        """Open a stream with this frame, and return its number."""
        if self._going_away or self._last_own == 2**32 - 1:
            raise Refused(Code.GOING_AWAY, "the connection takes no more streams", retryable=True)
        if self._served and kind not in self._served:
            raise Refused(Code.UNSUPPORTED, f"the node does not support {kind.name}")
        self._last_own += 2
        self._streams.add(self._last_own)
        self.send(kind, self._last_own, payload)
        return self._last_own

    def is_open(self, stream: int) -> bool:
        return stream in self._streams

    def refuse(self, code: Code, text: str, stream: int = 0) -> Refused:
        """Send ERROR, and return it."""
        error, encoded = Refused(code, text, retryable=code == Code.TIMEOUT), text.encode()
        fields = struct.pack("<H?xQH", code, error.retryable, NO_OFFSET, len(encoded))
        self.send(Type.ERROR, stream, fields + encoded)
        return error

    def take_output(self) -> bytes:
        output, self._output = self._output, []
        return b"".join(output)

    def tick(self, now: float) -> None:
        self.now = now
        if now < self.deadline:
            return
        if self._pinged or not self.ready:
            raise self.refuse(Code.TIMEOUT, "the node does not answer")
        self.send(Type.PING, 0, bytes(8))
        self._pinged, self.deadline = True, now + self._patience

    def receive(self, data: bytes, now: float) -> Iterator[tuple[int, Frame]]:
        """Take bytes from the node, and yield the frames of open streams, each after its stream's number."""
        start = data[: len(self._preface)]
        if not self._preface.startswith(start):
            raise ProtocolError("the peer is not a netchan node; check the address", Code.PREFACE)
        self._preface = self._preface[len(start) :]
        self._input += data[len(start) :]
        while len(self._input) >= frames.HEADER_SIZE:
            limit = frames.MAX_HANDSHAKE_FRAME if self._expected else frames.MAX_FRAME
            length, kind, stream = frames.decode_header(bytes(self._input[: frames.HEADER_SIZE]), limit)
            end = frames.HEADER_SIZE + length
            if len(self._input) < end:
                break
            payload = bytes(memoryview(self._input)[frames.HEADER_SIZE : end])
            del self._input[:end]
            if self._expected == Type.WELCOME:
                self.round_trip = min(now - self._began, MAX_ROUND_TRIP)
            if self._expected:
                self._on_handshake(kind, stream, payload)
            elif kind not in frames.OF_STREAM and kind not in frames.OF_CONNECTION:
                if not kind & frames.IGNORABLE:
                    raise ProtocolError(f"unknown frame {kind:#04x}", Code.UNKNOWN_CRITICAL)
            elif kind not in (frames.OF_STREAM if stream else frames.OF_CONNECTION):
                raise ProtocolError(f"frame {kind:#04x} is not allowed on stream {stream}")
            elif not stream:
                self._on_control(frames.decode(kind, payload))
            elif self._admit(kind, stream):
                yield stream, frames.decode(kind, payload)
        if self.ready:
            self._pinged, self.deadline = False, now + min(self._patience, PING_INTERVAL)

    def _admit(self, kind: int, stream: int) -> bool:
        """Track the beginning and the end of streams. Return true for a frame of an open one."""
        if kind in frames.OPENING:
            if stream % 2 or stream <= self._last_foreign:
                raise ProtocolError(f"the node may not open stream {stream}")
            self._last_foreign = stream
            self.refuse(Code.DENIED, "this client has no channels", stream)
        elif stream > (self._last_own if stream % 2 else self._last_foreign):
            raise ProtocolError(f"stream {stream} was never opened")
        is_open = stream in self._streams
        if kind in frames.ENDING:
            self._streams.discard(stream)
        return is_open

    def _on_control(self, frame: Frame) -> None:
        match frame:
            case Refused():
                raise frame
            case Numbers(Type.PING, (token,)):
                self.send(Type.PONG, 0, struct.pack("<Q", token))
            case Numbers(Type.GOAWAY):
                self._going_away = True
            case Serves() if self._served is None:
                self._served, self.channels, self.appends = frame.values, frame.channels, frame.appends
                self.peer, self.key_conditions = frame.node, frame.key_conditions
            case Numbers(Type.PONG | Type.SERVES):
                pass
            case _:
                raise frames.unexpected(frame)

    def _on_handshake(self, kind: int, stream: int, payload: bytes) -> None:
        if stream or kind not in (self._expected, Type.REJECT, Type.ERROR):
            raise ProtocolError(f"frame {kind:#04x} is not allowed at this point of the handshake")
        match frame := frames.decode(kind, payload):
            case Refused(code=Code.AUTH_FAILED):
                raise Refused(frame.code, frame.text, retryable=self._has_other_token)
            case Refused():
                raise frame
            case Reject(code, versions, delay) if self._expected == Type.WELCOME:
                self.retry_after = delay
                text = f"the node has rejected the connection; it speaks the versions {list(versions)}"
                raise Refused(code, text, code in (Code.TIMEOUT, Code.CALM, Code.INTERNAL, Code.GOING_AWAY))
            case Welcome():
                self._on_welcome(frame, payload)
            case Auth(2, proof):
                if not hmac.compare_digest(proof, self._proof(b"netchan/1 listener")):
                    raise self.refuse(Code.AUTH_FAILED, "the node does not have the token")
                self._expected = None
            case _:
                raise frames.unexpected(frame)
        if not self._expected:
            self.send(Type.GREASE, 0)

    def _on_welcome(self, welcome: Welcome, payload: bytes) -> None:
        if welcome.version != VERSION or welcome.hello != self._transcript:
            raise ProtocolError("WELCOME does not answer the HELLO that was sent")
        self._transcript += sha256(payload).digest()
        self._served = None if welcome.roles & Role.SERVES else ()
        if not welcome.auth:
            if self._token and not self._verified:
                raise self.refuse(Code.AUTH_REQUIRED, "a token was given, but the node has none")
            self._expected = None
        elif not self._token:
            raise self.refuse(Code.AUTH_REQUIRED, "the node requires a token")
        elif self._binding and not welcome.roles & Role.SERVER_END_POINT:
            raise self.refuse(Code.UNSUPPORTED, "the node lacks the binding tls-server-end-point; upgrade it")
        else:
            self.send(Type.AUTH, 0, struct.pack("<BBH", 1, 1, 32) + self._proof(b"netchan/1 dialler"))
            self._expected = Type.AUTH

    def _proof(self, label: bytes) -> bytes:
        assert self._token
        return hmac.digest(self._token, label + self._transcript + self._binding, "sha256")
