"""A node that a test plays by hand, in memory and with a clock of its own."""

import struct
from hashlib import sha256

from netchan.core import frames, messages
from netchan.core.connection import Connection, Role
from netchan.core.frames import Type

LOG = bytes.fromhex("4c6f6700000000000000000000000001")


def split(data):
    """Return the type and payload of each frame."""
    data, found, at = data.removeprefix(frames.PREFACE), [], 0
    while at < len(data):
        length, kind = struct.unpack_from("<IB", data, at)
        found.append((kind, data[at + 16 : at + 16 + length]))
        at += 16 + length
    return found


def welcome(connection, auth=False, roles=1):
    [(_, hello)] = split(connection.take_output())
    return frames.PREFACE + frames.encode(
        Type.WELCOME, 0, struct.pack("<HH32x?", 1, roles, auth) + sha256(hello).digest()
    )


class Scripted:
    def __init__(self, session, round_trip=0, serves=b""):
        """`serves` is the payload of SERVES, if the node sends one."""
        self.session, self.now, self._round_trip, self.serves = session, 0, round_trip, serves
        self.connect()

    def connect(self):
        self.session.disconnected(ConnectionError())
        connection = Connection(self.now, bytes(16), bytes(16))
        self.session.connected(connection)
        self.now += self._round_trip
        self.session.receive(welcome(connection, roles=1 | (Role.SERVES if self.serves else 0)), self.now)
        if self.serves:
            self.session.receive(frames.encode(Type.SERVES, 0, self.serves), self.now)
        self._at = 0
        self.opening = self.frames()[-1]

    def frames(self):
        return split(self.session.transmit(self.now))

    def send(self, kind, layout, *values, stream=1):
        self.session.receive(frames.encode(kind, stream, struct.pack(layout, *values)), self.now)

    def opened(self, start=0, epoch=0, credit=None):
        self.send(Type.OPENED, "<16sI12xQQ8x", LOG, epoch, start, start)
        if credit:
            self.send(Type.CREDIT, "<Q", credit)

    def data(self, data):
        for at in range(0, len(data), frames.MAX_DATA):
            part = data[at : at + frames.MAX_DATA]
            self.send(Type.DATA, f"<Q{len(part)}s", self._at, part)
            self._at += len(part)

    def say(self, *fields, **named):
        self.data(messages.encode(*fields, **named))

    def messages(self):
        """Return the kind, number and detail of each message that the session sends now."""
        data = bytearray().join(payload[8:] for kind, payload in self.frames() if kind == Type.DATA)
        return [message[:3] for message in iter(lambda: messages.take(data), None)]
