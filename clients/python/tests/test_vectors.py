"""The examples of spec/vectors.json: those of a node are decoded, and those of a client are produced."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from conftest import ROOT
from scripted import LOG, Scripted, split

from netchan import Code, Gap, Position, ProtocolError, Record, Refused
from netchan.core import batch, frames, messages
from netchan.core.append import Append
from netchan.core.binding import server_end_point
from netchan.core.caller import CallerSession
from netchan.core.connection import Connection
from netchan.core.fields import NO_OFFSET, encode_channel, encode_start
from netchan.core.frames import Type
from netchan.core.lookup import Query
from netchan.core.receiver import ReceiverSession
from netchan.core.sender import SenderSession
from netchan.core.worker import WorkerSession

VECTORS = json.loads((ROOT / "spec/vectors.json").read_text())
PRODUCER = bytes.fromhex(VECTORS["producer"])
ONLY_SENT = {"HELLO", "OPEN", "CLOSE", "PUBLISH_OPEN", "PUBLISH", "PUBLISH_CLOSE", "SEAL", "WORK", "CALL"}
RECEIVED = {kind for kind in Type if kind.name not in {*ONLY_SENT, "CURSOR_TAKE", "CURSOR_COMMIT", "GREASE"}}
RECEIVED -= {Type.CREATE, Type.DESCRIPTION}  # settings are not read
RECEIVED -= {Type.WATCH, Type.CURSOR_SET, Type.CURSORS, Type.APPEND, Type.SHARED_CREDIT, Type.LOOKUP}
RECEIVED -= {Type.PATTERN_CURSOR, Type.DELETIONS}
WORDS = {"Sync": 0, "Interval": 1, "Os": 2, "Retention": 1, "Written": 1, "Durable": 2, "Token": 1}
WORDS |= {"Dialler": 1, "Listener": 2, "STAT": 0x28, **Code.__members__, **Type.__members__}


def raw(vector):
    return bytes.fromhex(vector["bytes"])


def each(vectors):
    assert vectors
    return pytest.mark.parametrize(
        "vector", vectors, ids=lambda vector: vector.get("name") or vector.get("page")
    )


def example(name):
    return raw(next(vector for vector in VECTORS["examples"] if vector["name"] == name))


def session_of(page, index=0):
    return [session["frames"] for session in VECTORS["sessions"] if session["page"] == page][index]


BATCHES = [vector for vector in VECTORS["examples"] if raw(vector).startswith(b"NCB1")]
FRAMES = [vector for vector in VECTORS["examples"] if vector not in BATCHES and vector["page"] != "08-disk"]
FRAMES += [frame for session in VECTORS["sessions"] for frame in session["frames"]]


def milliseconds(text):
    return 0 if text == "0ns" else float(text.removesuffix("s")) * 1000


def position(fields):
    return Position(**fields | {"log": bytes.fromhex(fields["log"])})


def found(fields):
    key, headers = fields["key"] or "", tuple((name, value.encode()) for name, value in fields["headers"])
    record = Record(fields["offset"], fields["time"], fields["payload"].encode(), key.encode(), headers)
    return record, fields["epoch"], fields["whole"]


def expected_frame(vector):
    fields = {name: WORDS.get(str(value), value) for name, value in vector["fields"].items()}
    fields |= {
        name: bytes.fromhex(fields[name])
        for name in fields.keys() & {"log", "node", "nonce", "hello", "proof"}
    }
    match kind := Type[vector["frame"]]:
        case Type.WELCOME:
            return frames.Welcome(**fields | {"auth": fields["auth"] == 1})
        case Type.REJECT:
            return fields["code"], tuple(fields["versions"]), milliseconds(fields["retry_after"]) / 1000
        case Type.AUTH:
            return fields["side"], fields["proof"]
        case Type.ERROR:
            return fields["code"], fields["text"], fields["retryable"], fields["at"]
        case Type.OPENED:
            return tuple(fields[name] for name in frames.Opened._fields)
        case Type.PUBLISH_OPENED:
            fields["known"] = fields.get("known") and tuple(fields["known"].values())
            return tuple(({"rules": (0, 0, 0)} | fields)[name] for name in frames.PublishOpened._fields)
        case Type.DATA:
            return fields["at"], raw(vector)[-int(fields["range"].split()[0]) :]
        case Type.CURSOR_REPLY:
            return fields["generation"], list(map(position, fields["position"]))
        case Type.LOOKUP_REPLY:
            plain = map(fields.get, ("first", "next", "partition", "content"))
            return position(fields["position"]), *plain, list(map(found, fields["records"]))
        case Type.CURSORS_REPLY:
            return fields["more"], [tuple(cursor["key"].values()) for cursor in fields["cursors"]]
        case Type.WATCHED:
            return fields["complete"], [(it["name"], bytes.fromhex(it["log"])) for it in fields["channels"]]
        case Type.DELETIONS_REPLY:
            listed = [frames.Deletion(**it | {"log": bytes.fromhex(it["log"])}) for it in fields["deletions"]]
            return frames.Deletions(**fields | {"deletions": listed})
        case Type.SERVES:
            return kind, tuple(WORDS[name] for name in fields["types"])
        case Type.GOAWAY:
            return kind, (fields["code"], milliseconds(fields["drain"]))
        case Type.DIGEST:
            return kind, (int(fields["value"], 16),)
        case Type.END if fields["value"] == "Closed":
            return kind, (2, NO_OFFSET)
        case Type.END:
            return kind, (1, fields["value"]["Sealed"]["final_offset"])
    return kind, tuple(NO_OFFSET if value is None else value for value in fields.values())


def contents(record):
    return {
        "time": record.time_ns,
        "key": None if record.key is None else record.key.hex(),
        "headers": [[name, value.hex()] for name, value in record.headers],
        "payload": record.payload.hex(),
    }


@each([vector for vector in FRAMES if "fields" in vector and raw(vector)[4] in RECEIVED])
def test_a_frame_has_its_fields(vector):
    data = raw(vector)
    length, kind, stream = frames.decode_header(data[:16], frames.MAX_FRAME)
    assert (length, stream) == (len(data) - 16, vector["stream"])
    assert frames.encode(kind, stream, data[16:]) == data
    frame = frames.decode(kind, data[16:])
    assert (frame.args if isinstance(frame, Refused) else frame) == expected_frame(vector)


@each([vector for vector in FRAMES if "refused" in vector and raw(vector)[4] in {*RECEIVED, 0x7E}])
def test_an_invalid_frame_is_refused_with_its_code(vector):
    node = Scripted(session := ReceiverSession("demo"))
    data = raw(vector)
    if data[8] > 1:
        data = frames.encode(data[4], 1, data[16:])
    session.receive(data, 0)
    [(kind, payload)] = node.frames()
    assert frames.decode(kind, payload).code == session.error.code == Code[vector["refused"]]


@each([vector for vector in FRAMES if vector.get("ignored")])
def test_an_ignorable_frame_changes_nothing(vector):
    node = Scripted(session := ReceiverSession("demo"))
    session.receive(raw(vector), 0)
    assert (node.frames(), session.failure) == ([], None)


@each([vector for vector in FRAMES if "refused" in vector and raw(vector)[4] == WORDS["STAT"]])
def test_an_invalid_name_is_not_sent(vector):
    with pytest.raises(ValueError, match="name"):
        encode_channel(raw(vector)[17:].decode())


@each(BATCHES)
def test_a_batch_has_its_records_or_is_refused(vector):
    def decode():
        header = batch.decode_header(LOG, raw(vector)[:64])
        return header, batch.decode_records(header, raw(vector)[64 : 64 + header.body_length])

    # A receiver gets no seals (NC-STR-021), and this one has asked for no compression (NC-BAT-031).
    if not (expected := vector.get("batch")) or (expected["kind"], expected["compression"]) != (
        "data",
        "none",
    ):
        with pytest.raises(ProtocolError):
            decode()
        return
    header, records = decode()
    assert (header.size, header.epoch, header.sparse) == (
        len(raw(vector)),
        expected["epoch"],
        expected["sparse"],
    )
    assert (header.offset, header.offset + header.span) == (expected["base_offset"], expected["next_offset"])
    assert [{"offset": record.offset, **contents(record)} for record in records] == expected["records"]


@each(VECTORS["jobs"])
def test_a_message_has_its_fields_or_is_refused(vector):
    if "refused" in vector:
        with pytest.raises(ProtocolError):
            messages.take(bytearray(raw(vector)))
        return
    kind, number, detail, time, record, _ = messages.take(bytearray(raw(vector)))
    assert {"kind": kind, "number": number, "detail": detail, **contents(record)} == vector["fields"]
    body = batch.encode_tagged(record.payload, record.key, record.headers)
    assert messages.encode(kind, number, detail, time, body) == raw(vector)


@pytest.mark.parametrize(
    ("name", "session"),
    [
        ("OPEN", ReceiverSession("demo", "earliest")),
        ("OPEN with a filter", ReceiverSession("demo", "earliest", filter="key ^= 'user.'", follow=False)),
        ("OPEN that resumes", ReceiverSession("demo", Position(LOG, 3, 400), follow=False)),
        ("CURSOR_TAKE", ReceiverSession("demo", "latest", cursor="worker", follow=False)),
        ("PUBLISH_OPEN", SenderSession("demo", PRODUCER, durability="os")),
        ("CALL", CallerSession("sums", 1)),
    ],
)
def test_a_stream_is_opened_as_in_its_example(name, session):
    assert [Scripted(session).opening] == split(example(name))


def test_work_is_its_example_with_room_0():
    session = WorkerSession("sums", 1, name="host7/2", assign="by_key", lease=1.5, attempts=0)
    [(kind, payload)] = split(example("WORK by key, waiting for the channel"))
    assert Scripted(session).opening == (kind, payload[:4] + bytes(4) + payload[8:])


def test_lookups_and_a_condition_on_keys_are_their_examples():
    assert Query(b"ann", history=False).encode("demo") == example("the newest record of a key")[16:]
    query = Query(b"ann", history=True)
    query.take_page(frames.decode(Type.LOOKUP_REPLY, example("the first page of a history")[16:]))
    assert query.encode("demo") == example("a further page of a history")[16:]
    append = Append([("1", "ann", ())] * 2, if_keys_unchanged=Position(LOG, 1, 3))
    assert append.encode(41) == example("APPEND if its keys are unchanged")[16:]
    names = "a node that accepts appends", "a node that accepts conditions on keys"
    assert [frames.decode(Type.SERVES, example(name)[16:]).key_conditions for name in names] == [False, True]


def test_starts_are_encoded_as_in_seek():
    starts = {
        "the oldest record": "earliest",
        "the end": "latest",
        "offset 400": 400,
        "the last hundred": -100,
    }
    starts |= {"ten minutes ago": timedelta(minutes=10), "a position": Position(LOG, 3, 400)}
    for name, start in starts.items():
        assert encode_start(start, 0) == example(f"SEEK to {name}")[20:]
    # A datetime has microseconds, so the two lowest bytes of the example's -1 ns are out of its reach.
    encoded = encode_start(datetime(1969, 12, 31, 23, 59, 59, 999_999, UTC), 0)
    assert encoded[:4] + b"\xff\xff" + encoded[6:] == example("SEEK to a time before 1970")[20:]


def test_commit_close_seal_and_pong_are_their_examples():
    node = Scripted(receiver := ReceiverSession("demo", "latest", cursor="worker", follow=False))
    receiver.receive(raw(next(vector for vector in FRAMES if vector.get("frame") == "CURSOR_REPLY")), 0)
    node.frames()
    node.send(Type.OPENED, "<16sI12xQQ8x", LOG, 3, 450, 400, stream=3)
    node.send(Type.GAP, "<QQB7x", 400, 450, 1, stream=3)
    with pytest.raises(Gap):
        receiver.next_record()
    receiver.commit()
    assert node.frames() == split(example("CLOSE") + example("CURSOR_COMMIT"))
    node = Scripted(sender := SenderSession("demo", PRODUCER))
    sender.receive(example("PING"), 0)
    sender.seal()
    assert node.frames() == split(example("its PONG") + example("SEAL"))


def side(session, name):
    return b"".join(raw(frame) for frame in session if frame["from"] == name)


def connection_of(session, **options):
    hello = session[1]["fields"]
    node, nonce = bytes.fromhex(hello["node"]), bytes.fromhex(hello["nonce"])
    return Connection(0, node, nonce, roles=hello["roles"] & ~0x100, **options)


@pytest.mark.parametrize("tls", [False, True])
def test_a_handshake_with_a_token_is_that_of_its_session(tls):
    binding = server_end_point(bytes.fromhex(VECTORS["certificate"]))
    assert binding.hex() == VECTORS["tls_server_end_point"]
    session = session_of("24-tls", 1) if tls else session_of("04-handshake")
    connection = connection_of(session, token=VECTORS["token"].encode(), binding=binding if tls else b"")
    assert list(connection.receive(side(session, "L"), 0)) == []
    assert (connection.ready, connection.take_output()) == (True, side(session, "D"))


def test_the_complete_session_is_received_byte_by_byte():
    session = session_of("00-overview")
    receiver, sent = ReceiverSession("demo", "earliest", follow=False), b""
    receiver.connected(connection_of(session))
    for byte in side(session, "L"):
        sent += receiver.transmit(0)
        receiver.receive(bytes([byte]), 0)
    assert sent == side(session, "D") + example("CLOSE")
    assert [record.payload for record in iter(receiver.next_record, None)] == [b"hello", b"world"]
    assert receiver.ended


def test_a_receiver_resumes_as_in_its_session():
    stream = [frame for frame in session_of("09-position") if frame.get("stream")]
    node = Scripted(receiver := ReceiverSession("demo", Position(LOG, 1, 1), follow=False))
    assert [node.opening] == split(side(stream, "D"))
    receiver.receive(side(stream, "L"), 0)
    assert [record.payload for record in iter(receiver.next_record, None)] == [b"world"]


@pytest.mark.parametrize("reconnects", [False, True])
def test_a_sender_publishes_as_in_its_sessions(reconnects):
    stream = session_of("10-publish")
    node = Scripted(sender := SenderSession("demo", PRODUCER))
    sender.send("hello")
    if reconnects:
        sender.receive(raw(stream[1]), 0)
        for payload in "world", "again":
            node.frames()
            sender.send(payload)
        node.connect()
        stream = [frame for frame in session_of("10-publish", 1) if frame.get("stream")]
    sender.close()
    sender.receive(raw(stream[1]), 0)
    assert [node.opening, *node.frames()] == split(side(stream, "D"))
    sender.receive(side(stream[2:], "L"), 0)
    assert (sender.finished, sender.error) == (True, None)


def test_a_caller_gets_the_result_of_its_session():
    node = Scripted(caller := CallerSession("sums", 1, in_memory=True))
    call = caller.call("2 + 2")
    for frame in session_of("23-workers")[:-2]:
        caller.receive(side([frame], "L"), 0)
        node.frames()
    assert call.poll() == b"4"


def test_a_worker_gets_the_jobs_of_its_session():
    node, seen = Scripted(worker := WorkerSession("sums", 1)), []
    for frame in session_of("23-workers", 1):
        worker.receive(side([frame], "L"), 0)
        if lease := worker.next_job(0):
            seen.append((lease.job.payload, lease.job.attempt))
            worker.done(lease, None)
        node.frames()
    assert seen == [(b"2 + 2", 1), (b"2 + x", 1), (b"2 + x", 2)]
    assert (worker.finished, worker.error) == (True, None)
