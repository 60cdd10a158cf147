import struct
from contextlib import suppress

import pytest
from conftest import background, numbers, payloads, read, until
from scripted import LOG, Scripted

import netchan
from netchan.core.append import Append
from netchan.core.frames import Type
from netchan.core.sender import SenderSession


@pytest.mark.parametrize("durability", ["sync", "os"])
def test_a_conflict_stores_nothing_and_the_sender_continues(api, target, durability):
    with api.Sender(target, durability=durability) as sender:
        sender.send("0")
        assert sender.append(["1", netchan.NewRecord("2", key="k", delay=1)]) == 1
        sender.send("3")
        with pytest.raises(netchan.Conflict) as conflict:
            sender.append([bytes(2_000_000), "lost"], if_next=3)
        assert sender.append(["4"], if_next=conflict.value.next) == 4
        with suppress(netchan.Timeout, netchan.Conflict):
            sender.append(["lost"], if_next=0, timeout=0)
        sender.send("5")
        sender.flush()
        assert sender.acknowledged == 6
    records = read(target)
    assert (payloads(records), records[2].key, records[2].header("job-delay")) == (numbers(6), b"k", b"1000")


def test_an_invalid_append_stores_nothing(api, target):
    with api.Sender(target) as sender:
        for records in "text", [], ["a", 5], [b""] * 65_537, [bytes(9_000_000)] * 2:
            with pytest.raises((ValueError, TypeError)):
                sender.append(records)
        with pytest.raises(ValueError, match="if_next"):
            sender.append(["a"], if_next=-1)
    assert read(target) == []


def test_competing_appends_count_once_through_kills_of_the_node(api, node, target):
    def compete(sender):
        offset = 0
        while not stopped:
            try:
                won.append(sender.append(numbers(offset, offset + 10), if_next=offset))
                offset += 10
            except netchan.Conflict as conflict:
                offset = conflict.next

    won, stopped = [], False
    with api.Sender(target) as first, api.Sender(target) as second:
        running = [background(compete, sender) for sender in (first, second)]
        for _ in range(5):
            goal = len(won) + 10
            until(lambda goal=goal: len(won) > goal or any(each.done() for each in running))
            node.restart()
        stopped = True
        for each in running:
            each.result()
    assert sorted(won) == list(range(0, 10 * len(won), 10))
    assert payloads(read(target)) == numbers(10 * len(won))


@pytest.mark.parametrize("stored", [0, 1, 2])
def test_an_unanswered_append_is_repeated_only_if_all_of_it_is_missing(stored):
    session, append = SenderSession("a", bytes(16)), Append([("a", None, ())] * 2)
    session.append(append)
    for sequence in 0, stored:
        node = Scripted(session)
        session._connection.appends = True
        node.send(Type.PUBLISH_OPENED, "<16s8xQQ2x", LOG, sequence, 1000)
        sent = node.frames()
    assert ((Type.APPEND, struct.pack("<4xIQq2x", 2, 0, -1)) in sent) == (stored == 0)
    assert isinstance(session.error, netchan.Uncertain) == (stored == 1)
    assert (append.done(), append.offset) == (stored == 2, None)


def test_an_older_node_gets_no_append():
    node = Scripted(session := SenderSession("a", bytes(16)))
    with pytest.raises(netchan.Refused, match="UNSUPPORTED"):
        session.append(Append([("a", None, ())]))
    assert (node.frames(), session.finished) == ([], False)
