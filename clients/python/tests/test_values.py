import dataclasses
import json
import pickle

import pytest
from conftest import background, fill, payloads, read
from scripted import LOG, Scripted

import netchan
from netchan.core import batch
from netchan.core.frames import Type
from netchan.core.receiver import ReceiverSession
from netchan.core.worker import WorkerSession

VALUES = [{"name": "é", "sizes": [1, 2.5]}, "text", None, True, 2**63]


def test_values_arrive_in_a_channel_that_declares_json(api, node, target):
    with api.Sender(target, json=True) as sender:
        for invalid in float("nan"), b"bytes", "\ud800":
            with pytest.raises((ValueError, TypeError)):
                sender.send(invalid)
        for value in VALUES:
            sender.send(value)
        sender.append(VALUES)
    node.command("send", target, input=b'{"from": "rust"}\n')
    assert [record.json() for record in read(target)] == [*VALUES, *VALUES, {"from": "rust"}]
    fill(plain := node.target(), ["broken"])
    with pytest.raises(ValueError, match=r"record 0 .* is not JSON"):
        read(plain)[0].json()
    assert json.loads(node.command("info", target, "--json"))["content"] == "json"


def test_a_channel_of_bytes_refuses_values(api, target):
    fill(target, ["bytes"])
    for kind in api.Sender, api.Caller:
        with pytest.raises(netchan.Refused, match="CONTENT"):
            kind(target, json=True)


def test_another_format_is_not_taken_for_json():
    receiver, worker = ReceiverSession("a"), WorkerSession("a", 1, json=True)
    for node in map(Scripted, (worker, receiver)):
        node.send(Type.OPENED, "<16s40xHH8s", LOG, 0x10, 8, b"postcard")
    assert worker.error.code == netchan.Code.CONTENT
    node.data(batch.encode(LOG, 0, [batch.encode_record(0, b"1", None, ())]))
    with pytest.raises(ValueError, match="postcard"):
        receiver.next_record().json()


def test_jobs_and_results_are_values(api, node, target):
    with api.Caller(target, json=True) as caller, api.Worker(target, json=True) as worker:
        running = background(worker.run, netchan.Job.json)
        assert [caller.call(value) for value in VALUES] == VALUES
        fill(target, [[1]], json=True, seal=True)
        running.result()
    assert payloads(read(f"{target}.results")) == [b"[1]"]
    for name in target, f"{target}.results":
        assert json.loads(node.command("info", name, "--json"))["content"] == "json"


def test_the_channel_is_no_field_of_a_record(target):
    fill(target, ["a"])
    [record] = read(target)
    offset, time, payload, key, headers = dataclasses.astuple(record)
    assert netchan.Record(offset, time, payload, key, headers) == record
    assert pickle.loads(pickle.dumps(record)).channel == target.partition("/")[2]
