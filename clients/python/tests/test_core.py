"""Timers, limits and rare orders of events, which a real node does not produce on demand."""

import random
import struct

import pytest
from scripted import LOG, Scripted, split, welcome

import netchan
from netchan import Code
from netchan.core import batch, frames
from netchan.core.caller import CallerSession
from netchan.core.connection import Connection
from netchan.core.crc import crc32c
from netchan.core.frames import Type
from netchan.core.messages import Kind
from netchan.core.receiver import ReceiverSession
from netchan.core.sender import SenderSession
from netchan.core.worker import WorkerSession

MIB = 1024 * 1024
PROBE = (Kind.RETURNED, 2**64 - 1, 0)


def test_a_silent_node_is_pinged_and_then_left():
    node = Scripted(session := ReceiverSession("a"))
    for time, expected in (14, []), (15, [Type.PING]), (29, []), (30, [Type.ERROR]):
        node.now = time
        assert [kind for kind, _ in node.frames()] == expected
    assert (session.failure.code, session.finished) == (Code.TIMEOUT, False)


def test_the_delay_between_connections_doubles_up_to_five_seconds():
    session = ReceiverSession("a")
    assert [session.disconnected(OSError()) for _ in range(9)] == [0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5, 5]
    Scripted(session).opened()
    assert session.disconnected(OSError()) == 0.05


def test_a_node_without_the_binding_gets_no_proof():
    connection = Connection(0, bytes(16), bytes(16), token=b"secret", binding=bytes(32))
    with pytest.raises(netchan.Refused, match="UNSUPPORTED"):
        list(connection.receive(welcome(connection, auth=True), 0))
    assert [kind for kind, _ in split(connection.take_output())] == [Type.ERROR]


def test_a_receiver_gives_credit_only_as_records_are_taken():
    node = Scripted(session := ReceiverSession("a"))
    node.opened()
    node.data(batch.encode(LOG, 0, [batch.encode_record(0, bytes(MIB - 72), None, ())]))
    assert node.frames() == []
    node.connect()
    assert node.opening[1][32:40] == bytes(8)
    node.opened(start=1)
    assert session.next_record().offset == 0
    assert node.frames() == [(Type.CREDIT, struct.pack("<Q", MIB))]


def test_a_receiver_holds_a_limited_number_of_gaps():
    node = Scripted(session := ReceiverSession("a"))
    node.opened()
    for offset in range(1025):
        assert not session.failure
        node.send(Type.GAP, "<QQB7x", offset, offset + 1, 1)
    assert session.failure.retryable
    node.connect()
    assert node.opening[1][4:12] == struct.pack("<Q", 1024)


def test_a_cut_between_opened_and_truncated_hides_no_rollback():
    node = Scripted(ReceiverSession("a", netchan.Position(LOG, 5, 450)))
    first = node.opening
    node.opened(start=450, epoch=3)
    node.connect()
    assert node.opening[1][4:] == first[1][4:]


@pytest.mark.parametrize(
    ("stored", "known_from", "resent"),
    [
        (0, 0, [0, 1]),
        (1, 0, [1]),
        (2, 0, []),
        (0, 10, [0, 1]),
        (0, 11, [1]),
        (0, 12, netchan.Uncertain),
        (3, 0, netchan.ProtocolError),
    ],
)
def test_a_sender_repeats_only_the_records_that_the_node_lacks(stored, known_from, resent):
    def opened(stored, known_from):
        node.send(Type.PUBLISH_OPENED, "<16sIB3xQQ2xHHQQ", LOG, 1, 2, stored, MIB, 0x12, 16, known_from, 10)

    node = Scripted(session := SenderSession("a", bytes(16)))
    opened(0, 0)
    for _ in range(2):
        session.send(b"")
        node.frames()
    node.send(Type.PUBLISH_ACK, "<B3xIQQQ", 1, 1, 0, 1, 10)  # written, and not durable
    node.connect()
    opened(stored, known_from)
    if isinstance(resent, list):
        assert [
            batch.decode_header(bytes(16), payload[8:72]).offset for _, payload in node.frames()
        ] == resent
        assert not session.error
    else:
        assert isinstance(session.error, resent)


@pytest.mark.parametrize("first", [20, 8000])
def test_a_sender_notices_a_rollback_at_a_node_that_has_forgotten_producers(first):
    def opened(known_from, end):
        node.send(Type.PUBLISH_OPENED, "<16sIB3xQQ2xHHQQ", LOG, 1, 2, 0, MIB, 0x12, 16, known_from, end)

    node = Scripted(session := SenderSession("a", bytes(16)))
    opened(0, 10)
    for number, offset in enumerate([first, 9000]):
        session.send(b"")
        node.frames()
        node.send(Type.PUBLISH_ACK, "<B3xIQQQ", 1, 1, number, 1, offset)
    node.connect()
    opened(5000, 7000)
    if first < 5000:
        assert isinstance(session.error, netchan.Uncertain)
    else:
        assert (len(node.frames()), session.error) == (2, None)


@pytest.mark.parametrize(("known_from", "is_lost"), [(1000, True), (5001, False)])
def test_a_sender_notices_the_loss_of_a_record_whose_acknowledgement_was_cut_off(known_from, is_lost):
    def opened(stored, known_from, end):
        node.send(Type.PUBLISH_OPENED, "<16sIB3xQQ2xHHQQ", LOG, 1, 0, stored, MIB, 0x12, 16, known_from, end)

    node = Scripted(session := SenderSession("a", bytes(16)))
    opened(0, 0, 0)
    for stored in 0, 1:
        session.send(b"")
        node.frames()
        node.connect()
        opened(stored + 1, 0, 5000 + stored)
    node.connect()
    opened(0, known_from, 9000)
    assert isinstance(session.error, netchan.Uncertain) == is_lost


def working(*jobs, **options):
    node = Scripted(session := WorkerSession("a", 42, **options))
    session.start(1)
    node.opened(credit=MIB)
    node.messages()
    for number in jobs:
        node.say(Kind.JOB, number, 1)
    return node, session


def test_a_worker_renews_running_jobs_and_returns_waiting_ones():
    node, session = working(0, 1)
    lease = session.next_job(0)
    node.now = 2
    sent = node.messages() + node.messages()
    assert sent == [(Kind.WORKING, 0, 1), PROBE, (Kind.ROOM, 1, 0), (Kind.RETURNED, 1, 1)]
    node.say(Kind.LATE, PROBE[1], time=1)
    for time, lost in (31, False), (32, True):
        session.transmit(time)
        assert lease.job.lost == lost


def test_a_worker_names_its_stored_jobs_and_repeats_unsettled_answers():
    node, session = working(0, 1, 2**63, 2)
    for _ in range(3):
        session.done(session.next_job(0), None)
    session.next_job(0)
    node.messages()
    node.say(Kind.SETTLED, 1)
    node.connect()
    node.opened(credit=MIB)
    sent = node.messages()
    assert sent[:5] == [
        (Kind.BACK, 42, 1),
        (Kind.WORKING, 1, 1),
        (Kind.WORKING, 2, 1),
        PROBE,
        (Kind.DONE, 1, 0),
    ]
    assert sent[-1] == (Kind.ROOM, 1, 0)
    assert 2**63 not in [number for _, number, _ in sent]


def test_late_for_an_earlier_attempt_leaves_the_later_one():
    node, session = working(0)
    first = session.next_job(0)
    node.now = 1
    node.messages()
    node.say(Kind.JOB, 0, 2)
    node.say(Kind.LATE, 0)
    assert first.job.lost
    assert session.next_job(1).job.attempt == 2


def test_a_worker_by_key_begins_only_confirmed_jobs():
    node, session = working(0, assign="by_key")
    node.now = 3
    assert node.messages()[:2] == [(Kind.WORKING, 0, 1), PROBE]
    for answer in 1, 2, 3:
        assert not session.next_job(3)
        node.say(Kind.LATE, PROBE[1], time=answer)
    assert session.next_job(3).job.offset == 0


def test_a_worker_limits_its_room_and_its_waiting_jobs():
    node, session = working()
    with pytest.raises(ValueError, match="between 1 and 4096"):
        session.start(4097)
    for number in range(65):
        node.say(Kind.JOB, number, 1, body=batch.encode_tagged(bytes(MIB - 36), None, ()))
        assert bool(node.frames()) == (number < 64)


def test_a_worker_limits_its_unanswered_probes():
    node, _ = working(assign="by_key", lease=0.1)
    probes = 2  # of the stream's beginning
    for step in range(1, 100):
        node.now = step / 10
        probes += node.messages().count(PROBE)
    assert probes == 64


def test_calls_beyond_the_limit_wait_for_an_answer():
    node = Scripted(session := CallerSession("a", 42))
    node.opened(credit=16 * MIB)
    for _ in range(16_385):
        session.call(b"")
    assert node.messages() == []
    node.say(Kind.WORKERS)
    assert len(node.messages()) == 16_384
    node.say(Kind.ANSWER, 1)
    assert node.messages() == [(Kind.CALL, 16_385, 0)]


def test_arbitrary_frames_cause_only_errors_of_the_package():
    seeded = random.Random(3)
    for _ in range(3000):
        kind, *rest = seeded.choice(
            [(ReceiverSession,), (SenderSession, LOG), (WorkerSession, 1), (CallerSession, 1)]
        )
        node = Scripted(session := kind("a", *rest))
        if kind is not SenderSession and seeded.random() < 0.7:
            node.opened()
        while not session.failure and not session.finished:
            length = seeded.choice([0, 6, 8, 14, 16, 24, 32, 42, 44, 56, 72])
            payload = bytes(seeded.choices([0, 1, 32, 255], [30, 3, 1, 1], k=length))
            session.receive(
                frames.encode(seeded.choice(list(Type)), seeded.choice([0, 1, 1, 1, 2]), payload), 0
            )
            node.frames()
        assert isinstance(session.error, netchan.Error | None)


def test_a_damaged_body_with_a_valid_checksum_is_refused_or_complete():
    seeded, refused = random.Random(4), 0
    records = [batch.encode_record(0, b"ab", b"k", {"h": "v"}), batch.encode_record(1, b"c", None, ())]
    header = batch.decode_header(LOG, batch.encode(LOG, 0, records)[:64])
    for _ in range(3000):
        body = bytearray().join(records)
        body[seeded.randrange(len(body))] = seeded.choice([0, 1, 7, 128, 255])
        changed = header._replace(body_crc=crc32c(bytes(body)), attributes=seeded.choice([0, 0, 1, 2]))
        try:
            assert len(batch.decode_records(changed, bytes(body))) == 2
        except netchan.ProtocolError:
            refused += 1
    assert 0 < refused < 3000


def test_a_caller_confirms_only_the_results_that_its_program_has():
    """NC-WRK-121"""
    node = Scripted(session := CallerSession("a", 42))
    node.opened(credit=MIB)
    calls = [session.call(b""), session.call(b"")]
    node.say(Kind.WORKERS)
    node.messages()
    node.say(Kind.ANSWER, 1)
    node.say(Kind.ANSWER, 2)
    assert node.messages() == []
    session.end(calls[0], has_result=True)
    session.end(calls[1], has_result=False)
    session.close()
    assert node.messages() == [(Kind.CANCEL, 1, 1), (Kind.CANCEL, 2, 0)]
