"""Interrupts, and other ways in which programs end or misuse an object."""

import asyncio

import pytest
from conftest import PATIENT, TOKEN, Node, background, fill, numbers, payloads, read

import netchan
from netchan import _on_loop, _threaded, aio
from netchan.core import batch


def interrupt(*_):
    raise KeyboardInterrupt


def test_an_interrupt_while_a_batch_is_decoded_loses_no_record(target, monkeypatch):
    fill(target, numbers(100), seal=True)
    with netchan.Receiver(target, start="earliest", **PATIENT) as receiver:
        monkeypatch.setattr(batch, "decode_records", interrupt)
        with pytest.raises(KeyboardInterrupt):
            receiver.recv()
        monkeypatch.undo()
        assert payloads(receiver) == numbers(100)


def test_an_interrupted_sender_still_sends_its_queue(api, target, monkeypatch):
    for module in _on_loop, _threaded:
        monkeypatch.setattr(module, "INTERRUPT_GRACE", 200)
    sender = api.Sender(target)
    sender.send(bytes(8_000_000))
    with pytest.raises(KeyboardInterrupt), sender:
        interrupt()
    assert sender.acknowledged == 1


def test_records_that_an_interrupt_drops_are_reported(api, node, target, caplog):
    sender = api.Sender(target)
    node.kill()
    sender.send(b"one")
    sender.send(b"two")
    with pytest.raises(KeyboardInterrupt), sender:
        interrupt()
    assert "the last 2 records may be lost" in caplog.text
    with pytest.raises(netchan.Closed, match="2 unacknowledged"):
        sender.close()


def test_records_that_no_node_takes_at_the_end_of_the_event_loop_are_reported(node, target, caplog):
    async def main():
        sender = await aio.Sender(target, open_timeout=200, close_timeout=0.1).open()
        node.kill()
        await sender.send(b"one")

    asyncio.run(main())
    assert "the last 1 records may be lost" in caplog.text


def test_closing_within_another_method_is_an_error_and_no_deadlock(target, monkeypatch):
    with netchan.Sender(target, **PATIENT) as sender, monkeypatch.context() as patch:
        patch.setattr(_threaded, "_LOCK_TIMEOUT", 0.01)
        patch.setattr(batch, "encode_record", lambda *_: sender.close())
        with pytest.raises(RuntimeError, match="signal handler"):
            sender.send(b"a")


def test_a_handler_for_the_other_front_end_ends_the_worker(target):
    fill(target, numbers(3), seal=True)
    with pytest.raises(TypeError, match="is `async def`"):
        netchan.Worker(target, **PATIENT).run(lambda _: asyncio.sleep(0))
    with pytest.raises(ExceptionGroup) as raised:
        asyncio.run(aio.Worker(target, **PATIENT).run(lambda _: None))
    assert raised.group_contains(TypeError, match="is not `async def`")
    done = []
    netchan.Worker(target, **PATIENT).run(done.append)
    assert sorted(payloads(done)) == numbers(3)


def test_a_cancelled_task_within_a_handler_only_fails_the_attempt(target):
    async def handle(job):
        inner = asyncio.create_task(asyncio.sleep(0, job.payload))
        if job.attempt == 1:
            inner.cancel()
        return await inner

    fill(target, numbers(3), seal=True)
    asyncio.run(aio.Worker(target, **PATIENT).run(handle))
    assert sorted(payloads(read(f"{target}.results"))) == numbers(3)


def test_a_worker_can_be_stopped_before_it_has_connected(node, target):
    node.kill()
    worker = aio.Worker(target, **PATIENT)
    worker.stop()
    assert asyncio.run(worker.run(interrupt)) is None


def test_a_caller_creates_a_missing_channel(api, target):
    with pytest.raises(netchan.Refused, match="NO_CHANNEL"):
        api.Caller(target, create=False)
    with api.Worker(target) as worker, api.Caller(target) as caller:
        working = background(worker.run, lambda job: job.payload.upper())
        assert caller.call("a") == b"A"
        worker.stop()
        working.result()


def test_a_token_may_end_in_the_line_break_of_its_file(tmp_path):
    with Node(tmp_path, "--token", TOKEN) as node:
        fill(target := node.target(), [b"a"], token=f"{TOKEN}\n")
        assert payloads(read(target, token=TOKEN)) == [b"a"]
