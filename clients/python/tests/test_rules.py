"""Records that a channel refuses, with a real node."""

import os
import socket
import struct
from typing import Any

import pytest
from conftest import Node, background, payloads, read
from scripted import LOG, Scripted

import netchan
from netchan import Code, NewRecord, Settings
from netchan.core.batch import decode_record, encode_record, split
from netchan.core.connection import Connection
from netchan.core.fields import CONTENT, RULES
from netchan.core.frames import Type
from netchan.core.keys import partition_of
from netchan.core.publisher import PublisherSession
from netchan.core.rules import ENCODED, JSON, Rules
from netchan.core.sender import SenderSession


def test_a_refused_record_ends_neither_its_sender_nor_its_neighbours(api: Any, target: str) -> None:
    api.Sender(target, json=True, settings=Settings(keys="latest")).__enter__().close()
    with api.Sender(target) as sender:
        sender.send("1", key="a")
        for payload, key, code in (
            ("2", None, Code.DENIED),
            ("2", "k" * 1025, Code.DENIED),
            ("dark", "a", Code.CONTENT),
        ):
            with pytest.raises(netchan.Refused) as raised:
                sender.send(payload, key=key)
            assert raised.value.code == code
            with pytest.raises(netchan.Refused):
                sender.append([NewRecord("3", key="b"), NewRecord(payload, key=key)])
        sender.send("4", key="c")
        sender.delete_key("a")
    assert payloads(read(target)) == [b"1", b"4", b""]


def test_a_record_that_was_queued_before_the_first_connection_fails_the_next_flush() -> None:
    session = PublisherSession("a", bytes(16))
    for payload in "1", "dark", "2":
        assert session.send(payload)
    node = Scripted(session)
    node.send(Type.PUBLISH_OPENED, "<16sIB3xQQ2xHHB4x", LOG, 1, 0, 0, 1 << 20, RULES, 5, JSON)
    [(_, published)] = node.frames()
    assert [decode_record(record).payload for record in split(published[8:])] == [b"1", b"2"]
    assert not session.poll_flushed(3)
    node.send(Type.PUBLISH_ACK, "<B3xIQQQ", 2, 1, 0, 2, 0)
    with pytest.raises(netchan.Refused, match="1 of the queued records"):
        session.poll_flushed(3)
    assert (session.poll_flushed(3), session.acknowledged) == (True, 2)


def test_a_rule_that_is_newer_than_a_sender_fails_only_its_record(api: Any, node: Node, target: str) -> None:
    with api.Sender(target) as appender:
        sender = api.Sender(target).__enter__()
        appender.append(["0"])
        node.command("set", target.partition("/")[2], "--keys", "indexed")
        with pytest.raises(netchan.Refused, match="1025 bytes"):
            appender.append([NewRecord("9", key="k" * 1025)], if_next=1)
        for payload, key in ("1", "a"), ("9", "k" * 1025), ("2", "b"):
            sender.send(payload, key=key)
        with pytest.raises(netchan.Refused, match="1025 bytes"):
            sender.close()
        assert appender.append(["3"]) == 3
    assert payloads(read(target)) == [b"0", b"1", b"2", b"3"]


def test_a_partition_names_the_partition_of_a_foreign_key(api: Any, target: str) -> None:
    api.Sender(target, settings=Settings(partitions=2)).__enter__().close()
    right = partition_of(b"ann", 2)
    with api.Sender(f"{target}@{1 - right}") as sender:
        with pytest.raises(netchan.Refused, match=f"belongs to partition {right}"):
            sender.send("1", key="ann")
        sender.send("no key")


def declare(node: Node, target: str, content: bytes) -> None:
    """Create a channel as a typed sender in Rust does."""
    session = SenderSession(target.partition("/")[2], os.urandom(16))
    session._opening += struct.pack("<HH", CONTENT, len(content)) + content
    with socket.create_connection(("127.0.0.1", node.port)) as stream:
        session.connected(Connection(0, os.urandom(12) + bytes(4), os.urandom(16)))
        while not session.accepted:
            session.check()
            stream.sendall(session.transmit(0))
            session.receive(stream.recv(65_536), 0)


@pytest.mark.parametrize("content", [b"postcard", b"json+lz4"])
def test_a_channel_of_binary_values_takes_only_encoded_jobs(
    api: Any, node: Node, target: str, content: bytes
) -> None:
    """NC-PUB-066"""
    declare(node, target, content)
    with pytest.raises(netchan.Refused, match="encoded=True") as raised, api.Caller(target) as caller:
        caller.call("plain", timeout=10)
    assert raised.value.code == Code.CONTENT
    with netchan.Worker(target) as worker, api.Caller(target, encoded=True) as caller:
        working = background(worker.run, lambda job: job.payload)
        assert caller.call(b"\x07") == b"\x07"
        worker.stop()
        working.result()
    assert payloads(read(target)) == [b"\x07"]


def test_payloads_are_judged_as_the_node_does() -> None:
    def passes(flags: int, payload: bytes) -> bool:
        return not Rules(flags).refusal(encode_record(0, payload, None, ()), is_parsed=False)

    for good in b"1" * 5000, b' "\\ud800"\n', b"[" * 128 + b"]" * 128, b'"' + b"[" * 200 + b'"':
        assert passes(JSON, good)
    for bad in b"", b"1 2", b"[NaN]", b'"\xff"', b"\xef\xbb\xbf1", b"[" * 129 + b"]" * 129:
        assert not passes(JSON, bad)
    assert not passes(ENCODED, b"1")
