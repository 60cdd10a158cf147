"""Lookups and conditions on keys, with answers that a real node does not give on demand."""

import struct

import pytest
from scripted import LOG, Scripted

import netchan
from netchan import Code, Position
from netchan.core import batch, frames
from netchan.core.append import Append
from netchan.core.fields import NO_OFFSET
from netchan.core.frames import Type
from netchan.core.lookup import MAX_SENT, LookupSession
from netchan.core.sender import SenderSession

APPENDS, KEY_CONDITIONS = struct.pack("<HH", 0x17, 0), struct.pack("<HH", 0x19, 0)
OLDER = bytes([2, Type.OPEN, Type.PUBLISH_OPEN]) + bytes(20) + APPENDS
NEWER = bytes([3, Type.LOOKUP]) + OLDER[1:] + KEY_CONDITIONS
FIRST_PAGE = (Type.LOOKUP, b"\x01\x01a\x01\x00k" + b"\xff" * 8)


def page(node, stream, offsets, *, end=100, next=NO_OFFSET, first=True, whole=True, key=b"k"):
    """Answer with records whose times are their offsets."""
    payload = struct.pack("<16sIQQ?HxH", LOG, 0, end, next, first, 0xFFFF, len(offsets))
    key = key if whole else b""
    for offset in offsets:
        payload += struct.pack(f"<QqI?H{len(key)}s4x", offset, offset, 0, whole, len(key), key)
    node.session.receive(frames.encode(Type.LOOKUP_REPLY, stream, payload), node.now)


def deliver(node, stream, key=b"k"):
    """Open a receiver's stream, and send a record with offset 0 and time 0."""
    node.send(Type.OPENED, "<16s16xQ16x", LOG, 100, stream=stream)
    data = batch.encode(LOG, 0, [batch.encode_record(0, b"large", key, ())])
    node.send(Type.DATA, f"<8x{len(data)}s", data, stream=stream)


def offsets(query):
    return [record.offset for record in query.poll().records]


@pytest.fixture
def asked():
    session = LookupSession("a")
    query = session.lookup("k", history=True)
    node = Scripted(session, serves=NEWER)
    assert node.opening == FIRST_PAGE
    return node, query


@pytest.mark.parametrize("first", [False, True])
def test_a_further_page_is_asked_for_again_and_may_void_the_earlier_ones(asked, first):
    node, query = asked
    page(node, 1, [1, 2], next=5)
    further = (Type.LOOKUP, FIRST_PAGE[1][:-8] + struct.pack("<Q16sIQ", 5, LOG, 0, 100))
    assert node.frames() == [further]
    node.connect()
    assert (node.opening, query.poll()) == (further, False)
    page(node, 1, [5], first=first, end=200 if first else 100)
    assert (offsets(query), query.poll().position.offset) == (([5], 200) if first else ([1, 2, 5], 100))


@pytest.mark.parametrize(
    "wrong", [{"offsets": [2], "next": 5}, {"end": 99}, {"key": b"other"}, {"offsets": [], "next": 6}]
)
def test_a_page_that_does_not_continue_the_lookup_ends_the_session(asked, wrong):
    node, query = asked
    page(node, 1, [1, 2], next=5)
    node.frames()
    page(node, 3, **{"offsets": [5], "first": False} | wrong)
    assert (type(node.session.error), query.poll()) == (netchan.ProtocolError, False)


def test_a_large_record_is_received_again_after_a_lost_connection(asked):
    node, query = asked
    page(node, 1, [0], whole=False)
    [opening] = node.frames()
    assert (opening[0], opening[1].endswith(b"offset == 0")) == (Type.OPEN, True)
    node.connect()
    assert node.opening == opening
    deliver(node, 1)
    assert query.poll().records[0].payload == b"large"
    assert [kind for kind, _ in node.frames()] == [Type.CLOSE]


@pytest.mark.parametrize("fate", ["removed", "replaced", "deleted", "damaged"])
def test_a_lookup_begins_again_if_its_large_record_is_gone(asked, fate):
    node, query = asked
    page(node, 1, [0], whole=False, next=5)
    node.frames()
    if fate == "replaced":
        deliver(node, 3, key=b"other")
    elif fate == "deleted":
        node.send(Type.ERROR, "<H2xQ2x", Code.DELETED, NO_OFFSET, stream=3)
    else:
        node.send(Type.OPENED, "<16s16xQ16x", LOG, 100, stream=3)
        node.send(Type.GAP, "<QQB7x", 0, 4, 1 if fate == "removed" else 2, stream=3)
    if fate == "damaged":
        with pytest.raises(netchan.Refused, match="DAMAGED"):
            query.poll()
    else:
        assert node.frames()[-1] == FIRST_PAGE
        page(node, 5, [5])
        assert offsets(query) == [5]
    assert not node.session.failure


def test_large_records_are_received_within_the_rate_limit():
    node, stream = Scripted(session := LookupSession("a"), serves=NEWER), 1
    for _ in range(2000):
        query = session.lookup("k")
        node.frames()
        page(node, stream, [0], whole=False)
        while not any(kind == Type.OPEN for kind, _ in node.frames()):
            node.now = session.deadline
        deliver(node, stream + 2)
        node.send(Type.END, "<B7xQ", 2, NO_OFFSET, stream=stream + 2)
        assert offsets(query) == [0]
        stream += 4
    assert node.now == pytest.approx(8, abs=0.1)


def test_lookups_wait_for_a_free_stream_and_cancelled_ones_are_not_repeated():
    node = Scripted(session := LookupSession("a"), serves=NEWER)
    queries = [session.lookup(str(number)) for number in range(300)]
    assert len(node.frames()) == MAX_SENT
    for query in queries[1:]:
        session.cancel(query)
    node.connect()
    assert node.opening == (Type.LOOKUP, queries[0].encode("a"))


def test_the_delay_grows_while_a_node_takes_connections_and_answers_nothing(asked):
    node, _ = asked
    delays = []
    for _ in range(3):
        delays.append(node.session.disconnected(OSError()))
        node.connect()
    assert delays[0] < delays[1] < delays[2]
    page(node, 1, [])
    assert node.session.disconnected(OSError()) == 0.05


@pytest.mark.parametrize("serves", [b"", OLDER])
def test_an_older_node_gets_no_lookup(serves):
    (session := LookupSession("a")).lookup("k")
    assert Scripted(session, serves=serves).opening[0] == Type.GREASE
    assert str(session.error) == "UNSUPPORTED: the node does not support lookups; upgrade it"


def test_an_older_node_gets_no_setting_for_keys():
    session = SenderSession("a", bytes(16), settings=netchan.Settings(keys="indexed"))
    assert Scripted(session, serves=OLDER).opening[0] == Type.GREASE
    assert str(session.error) == "UNSUPPORTED: the node does not support the setting `keys`; upgrade it"


def test_an_older_node_gets_no_condition_on_keys_also_after_a_reconnect():
    append = Append([("1", "k", ())], if_keys_unchanged=Position(LOG, 0, 0))
    node = Scripted(session := SenderSession("a", bytes(16)), serves=OLDER)
    with pytest.raises(netchan.Refused, match="conditions on keys; upgrade"):
        session.append(append)
    for node.serves, expected in (NEWER, [Type.APPEND, Type.PUBLISH]), (OLDER, []):
        node.connect()
        if expected:
            assert session.append(append)
            assert not session.send("2")  # NC-APP-030
        node.send(Type.PUBLISH_OPENED, "<16s8xQQ2x", LOG, 0, 1000)
        assert [kind for kind, _ in node.frames()] == expected
    assert session.error.code == Code.UNSUPPORTED
