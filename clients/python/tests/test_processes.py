"""Objects over fork, exit, garbage collection and gevent."""

import gc
import os
import subprocess
import sys
from textwrap import dedent

import pytest
from conftest import PATIENT, background, numbers, payloads, read, until

import netchan

GEVENT = "from gevent import monkey; monkey.patch_all()"


@pytest.fixture
def run(tmp_path, target):
    def run(program, first=""):
        imports = "import asyncio, multiprocessing, os, sys, threading, time, netchan"
        file = tmp_path / "program.py"
        file.write_text(f"{first}\n{imports}\ntarget, options = {target!r}, {PATIENT}\n{dedent(program)}")
        command = [sys.executable, "-W", "ignore::DeprecationWarning", file]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stderr

    return run


def stored(target):
    return sorted(payloads(read(target)), key=int)


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("first", ["", GEVENT], ids=["threads", "gevent"])
def test_a_sender_goes_on_in_a_forked_child_and_leaves_the_queue_to_the_parent(run, target, first, tls):
    program = f"""
        sender = netchan.Sender(target, tls={tls}, **options)
        for number in range(0, 20, 2):
            sender.send(str(number))
            if not os.fork():
                sender.send(str(number + 1))
                sys.exit()
        for _ in range(10):
            assert os.wait()[1] == 0
    """
    assert (run(program, first), stored(target)) == ("", numbers(20))


@pytest.mark.parametrize("is_open", [False, True])
def test_an_asyncio_sender_is_a_new_producer_in_a_forked_child(run, target, is_open):
    program = f"""
        sender = netchan.aio.Sender(target, **options)
        async def send(text):
            if not {is_open}:
                await sender.open()
            await sender.send(text)
            await sender.close()
        async def main():
            if {is_open}:
                await sender.open()
            child = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(send("0")))
            child.start(), child.join()
            await send("1")
        asyncio.run(main())
    """
    assert (run(program), stored(target)) == ("", numbers(2))


def test_a_forked_child_has_neither_the_receiver_nor_its_descriptors(run):
    program = """
        before = os.listdir("/proc/self/fd")
        sender, receiver = netchan.Sender(target, **options), netchan.Receiver(target, **options)
        sender.append(["first", "a"]), receiver.recv()
        if os.fork():
            os.wait()
        else:
            assert os.listdir("/proc/self/fd") == before
        with receiver:
            assert next(receiver).payload == b"a"
    """
    assert run(program).endswith("create another one after `fork`\n")


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
@pytest.mark.parametrize("end", ["close", "terminate"])
def test_the_workers_of_a_pool_deliver_all_records(run, target, method, end):
    program = f"""
        sender = netchan.Sender(target, **options)
        def task(first):
            for number in range(first, first + 500):
                sender.send(str(number).ljust(1000))
        if __name__ == "__main__":
            pool = multiprocessing.get_context({method!r}).Pool(2)
            pool.map(task, range(0, 2000, 500))
            pool.{end}(), pool.join()
    """
    assert (run(program), [*map(int, stored(target))]) == ("", [*range(2000)])


@pytest.mark.parametrize("main", ["send", "lambda: threading.Timer(0.2, send).start()"], ids=["main", "late"])
def test_a_process_of_multiprocessing_delivers_the_records_of_all_its_threads(run, target, main):
    program = f"""
        sender = netchan.Sender(target, **options)
        def send():
            sender.send("0")
        multiprocessing.get_context("fork").Process(target={main}).start()
    """
    assert (run(program), stored(target)) == ("", numbers(1))


@pytest.mark.parametrize(("last", "status"), [("close", -15), ("flush", 143)])
def test_a_worker_that_keeps_the_interpreter_busy_can_be_terminated(run, last, status):
    program = f"""
        import re
        context = multiprocessing.get_context("fork")
        def main():
            sender = netchan.Sender(target, **options)
            sender.send("0"), sender.{last}(), busy.set()
            re.match("(a+)+b", "a" * 28), time.sleep(200)
        busy, worker = context.Event(), context.Process(target=main)
        worker.start(), busy.wait(), worker.terminate(), worker.join()
        assert worker.exitcode == {status}
    """
    assert run(program) == ""


def test_a_host_name_is_resolved_after_the_main_thread_has_ended(run, node, target, tmp_path):
    program = """
        target = target.replace("127.0.0.1", "localhost")
        sender = netchan.Sender(target, **options)
        async def send():
            async with netchan.aio.Sender(target, **options) as other:
                await other.send("1")
        def work():
            threading.main_thread().join()
            os.mkdir("waits")
            while os.path.exists("waits"):
                time.sleep(0.01)
            sender.send("0"), asyncio.run(send())
        threading.Thread(target=work).start()
    """
    running = background(run, program)
    until(lambda: running.done() or (tmp_path / "waits").exists())
    node.restart()
    (tmp_path / "waits").rmdir()
    assert (running.result(), stored(target)) == ("", numbers(2))


def test_the_end_of_an_event_loop_delivers_the_records_of_its_senders(run, target):
    program = """
        async def send(first):
            sender = await netchan.aio.Sender(target, **options).open()
            for number in range(first, 5000, 2):
                await sender.send("%1000d" % number)
            return sender

        async def main():
            global kept
            kept = await send(0)
            await send(1)

        asyncio.run(main())
        os._exit(0)
    """
    assert (run(program), list(map(int, stored(target)))) == ("", list(range(5000)))


@pytest.mark.parametrize("last", ["", "loop.close()"])
def test_a_forgotten_event_loop_delivers_its_records_at_exit(run, target, last):
    program = f"""
        sender, loop = netchan.aio.Sender(target, **options), asyncio.new_event_loop()
        loop.run_until_complete(sender.open())
        loop.run_until_complete(sender.send(bytes(8_000_000)))
        {last}
    """
    assert "may be lost" not in run(program)
    assert payloads(read(target)) == [bytes(8_000_000)]


def test_dropped_objects_deliver_their_records_and_free_their_descriptors(api, target):
    before = set(os.listdir("/proc/self/fd"))
    for number in range(10):
        api.Sender(target).send(str(number))
        api.Receiver(target), api.Worker(target)
    until(lambda: gc.collect() == 0 and len(os.listdir("/proc/self/fd")) <= len(before))
    until(lambda: not any(driver.endpoint.target == target for driver in list(netchan._process.drivers)))
    assert stored(target) == numbers(10)


def test_greenlets_wait_side_by_side_and_see_no_event_loop(run):
    program = """
        import gevent
        with netchan.Caller(target, **options) as caller, netchan.Worker(target, **options) as worker:
            calls = [gevent.spawn(caller.call, text) for text in "abc"]
            working = gevent.spawn(worker.run, lambda job: job.payload.upper(), concurrency=2)
            assert [call.get() for call in calls] == [b"A", b"B", b"C"]
            assert asyncio._get_running_loop() is None
            worker.stop(), working.get()
    """
    assert run(program, GEVENT) == ""
