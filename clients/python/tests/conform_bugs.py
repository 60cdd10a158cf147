"""A driver with one bug: `conform_bugs.py BUG`, and the kit's arguments.

The real client runs behind a proxy that edits frames, so the bugs depend only on the specification.
An edit keeps the length of its frame, and with it the header's checksum and the credit.
"""

import itertools
import socket
import struct
import sys
from contextlib import suppress
from functools import partial
from threading import Thread

import conform_driver

DATA, PUBLISH_ACK, WORK = 0x15, 0x23, 0x42
DONE, FAILED, RETURNED, WORKING, ROOM = 16, 18, 20, 21, 23
DURABLE = 2
PROBE = 2**64 - 1


def forgets_written_records(connection, kind, payload):
    if kind == PUBLISH_ACK and connection == 0:
        payload[0] = DURABLE


def never_renews(connection, kind, payload):
    if kind == WORK:
        struct.pack_into("<I", payload, 12, 3000)  # the kit waits for a whole lease
    if kind == DATA and connection == 0:
        replace_messages(payload, {WORKING}, ROOM, 1)


def does_not_resend_answers(connection, kind, payload):
    if kind == DATA and connection > 0:
        replace_messages(payload, {DONE, FAILED}, RETURNED, PROBE)


def replace_messages(payload, old_kinds, new_kind, number):
    at = 8
    while at < len(payload):
        length, kind = struct.unpack_from("<IB", payload, at)
        if kind in old_kinds:
            struct.pack_into("<B3xIQq", payload, at + 4, new_kind, 0, number, 0)
        at += 4 + length
    assert at == len(payload), "a message continues in the next frame"


def forward(source, sink, edit):
    with suppress(OSError), source.makefile("rb") as reader:
        try:
            sink.sendall(reader.read(8))  # the preface
            while header := reader.read(16):
                length, kind = struct.unpack_from("<IB", header)
                payload = bytearray(reader.read(length))
                edit(kind, payload)
                sink.sendall(header + payload)
        finally:
            sink.shutdown(socket.SHUT_WR)


def relay(listener, address, bug):
    host, port = address.split(":")
    for connection in itertools.count():
        client, _ = listener.accept()
        kit = socket.create_connection((host, int(port)))
        for source, sink in [(client, kit), (kit, client)]:
            Thread(target=forward, args=(source, sink, partial(bug, connection)), daemon=True).start()


if __name__ == "__main__":
    name, verb, address, *rest = sys.argv[1:]
    listener = socket.create_server(("127.0.0.1", 0))
    Thread(target=relay, args=(listener, address, globals()[name]), daemon=True).start()
    conform_driver.main("blocking", verb, f"127.0.0.1:{listener.getsockname()[1]}", *rest)
