import os
import re
import socket

import pytest
from conftest import ROOT, background, fill, numbers, payloads, read

import netchan
from netchan import NewRecord, Settings
from netchan.core.connection import Connection
from netchan.core.keys import partition_of, xxh64
from netchan.core.publisher import PublisherSession

FOUR = Settings(partitions=4)


def test_keys_have_the_hashes_and_partitions_of_the_specification():
    text = (ROOT / "spec/20-partitions.md").read_text()
    for line in re.search(r"(?s)```vectors\n(.*?)```", text)[1].splitlines():
        key, digest, *partitions = line.split()
        key = bytes(at % 251 for at in range(int(key[:-1]))) if "*" in key else bytes.fromhex(key.strip("-"))
        assert xxh64(key) == int(digest, 16)
        if len(key) > 65_536:  # longer than the key of a record
            continue
        assert [str(partition_of(key, count)) for count in (1, 2, 3, 16, 1000)] == partitions


def test_a_key_goes_where_the_program_sends_it_and_other_records_take_turns(api, node, target):
    node.command("create", target, "--partitions", "5")
    node.command(
        "send", target, "--partitions=5", "-K", "=", input=b"".join(key + b"=rust\n" for key in numbers(50))
    )
    with api.Sender(target) as sender:
        for key in [*numbers(50), *[None] * 5]:
            sender.send("python", key=key)
        sender.flush()
        assert sender.acknowledged == 55
    records = read(target)
    assert (len(records), len({(record.key, record.channel) for record in records})) == (105, 55)
    with pytest.raises(netchan.Refused, match="PARTITIONED"):
        api.Sender(target, settings=FOUR)


def test_each_key_stays_in_order_through_kills_of_the_node(api, node, target):
    with api.Receiver(target) as receiver, api.Sender(target, settings=FOUR) as sender:
        receiving = background(list, receiver)
        for number in range(2000):
            sender.send(b"%01000d" % number, key=str(number % 10))
            if number % 500 == 100:
                sender.flush()
            elif number % 500 == 400:
                node.restart()
        sender.seal()
        records = receiving.result()
    for key in range(10):
        assert [int(it.payload) for it in records if int(it.key) == key] == list(range(key, 2000, 10))


def test_a_cursor_from_before_the_channel_covers_its_partitions(api, target):
    api.Receiver(target, start="latest", cursor="c").close()
    fill(target, numbers(20), settings=FOUR, seal=True)
    for expected in numbers(20), []:
        with api.Receiver(target, cursor="c") as receiver:
            assert sorted(payloads(receiver), key=int) == expected
            receiver.commit()


def test_a_deleted_partition_is_an_error(api, node, target):
    fill(target, [], settings=FOUR)
    with api.Receiver(target) as receiver:
        node.command("rm", target, "--yes")
        with pytest.raises(netchan.Refused, match="DELETED"):
            receiver.recv()


def test_an_append_goes_to_the_partition_of_its_key(api, target):
    with api.Sender(target, settings=FOUR) as sender:
        with pytest.raises(ValueError, match="same key"):
            sender.append([NewRecord("0", key="a"), NewRecord("1", key="b")])
        with pytest.raises(netchan.Conflict):
            sender.append([NewRecord("0", key="a")], if_next=1)
        assert sender.append([NewRecord("0", key="a"), NewRecord("1", key=b"a")]) == 0
        sender.flush()
        assert sender.acknowledged == 2
    assert payloads(read(f"{target}@3")) == numbers(2)


@pytest.mark.parametrize("partitions", [None, 8])
def test_a_full_queue_from_before_the_first_connection_arrives(node, target, partitions):
    fill(target, [], settings=Settings(partitions=partitions))
    session, count = PublisherSession(target.partition("/")[2], os.urandom(16)), 0
    while session.send(b"%01000d" % count, "key"):
        count += 1
    session.close()
    assert session.unacknowledged == count > 0
    with socket.create_connection(("127.0.0.1", node.port)) as stream:
        session.connected(Connection(0, os.urandom(12) + bytes(4), os.urandom(16)))
        stream.sendall(session.transmit(0))
        while not session.finished:
            session.receive(stream.recv(65_536), 0)
            stream.sendall(session.transmit(0))
    assert (session.error, session.acknowledged) == (None, count)
    assert [int(record.payload) for record in read(target)] == list(range(count))


@pytest.mark.parametrize(("cursor", "again"), [("c", FOUR), (None, FOUR), (None, Settings())])
def test_the_next_run_is_told_that_the_channel_was_created_again(api, node, target, cursor, again):
    fill(target, numbers(8), settings=FOUR)
    with api.Receiver(target, start="earliest", cursor=cursor, follow=False) as first:
        assert len(list(first)) == 8
        if cursor:
            first.commit()
    node.command("rm", target, "--yes")
    fill(target, numbers(8), settings=again)
    start = "latest" if cursor else first.positions
    with (
        pytest.raises(netchan.Refused, match="DELETED"),
        api.Receiver(target, start=start, cursor=cursor, follow=False) as second,
    ):
        list(second)


def test_a_cursor_is_told_that_the_channel_was_created_again_without_partitions(api, node, target):
    fill(target, numbers(8), settings=FOUR)
    api.Receiver(target, cursor="c").close()
    node.command("rm", target, "--yes")
    fill(target, numbers(2))
    with (
        pytest.raises(netchan.Refused, match="OTHER_LOG"),
        api.Receiver(target, cursor="c", follow=False) as second,
    ):
        list(second)
