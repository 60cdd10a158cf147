import asyncio
import json
import signal
import sys
import threading
import time

import pytest
from conftest import background, fill, numbers, payloads, read, until

import netchan


@pytest.mark.parametrize("assign", ["any", "in_turn", "by_key"])
def test_workers_share_the_jobs(api, target, assign):
    with api.Sender(target) as sender:
        for number in range(200):
            sender.send(str(number), key=str(number % 20))
        sender.seal()
    workers = [api.Worker(target, assign=assign) for _ in range(2)]
    for running in [background(worker.run, lambda job: job.payload, concurrency=2) for worker in workers]:
        running.result()
    results = read(f"{target}.results")
    assert sorted(payloads(results), key=int) == numbers(200)
    if assign == "by_key":
        assert [result.payload for result in results if result.key == b"7"] == numbers(7, 200, 20)


def test_a_postponed_job_keeps_all_its_attempts(api, target):
    def handle(job):
        seen.append((job.attempt, job.failures))
        raise netchan.Later(0) if job.attempt <= 4 else OSError

    seen = []
    fill(target, ["job"], seal=True)
    api.Worker(target, attempts=3, retry_delay=0.01).run(handle)
    assert seen == [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 1), (7, 2)]
    assert [job.header("attempts") for job in read(f"{target}.dead")] == [b"3"]


def test_a_handler_fails_rejects_and_postpones_jobs(api, target):
    def handle(job):
        match job.payload:
            case b"fail":
                raise KeyError("é" * 1000)
            case b"reject":
                raise netchan.Reject("no such order")
            case b"later" if job.attempt < 4:
                raise netchan.Later(0.01)
            case b"wrong type":
                return 5
        return str(job.attempt)

    fill(target, ["fail", "reject", "later", "wrong type"], seal=True)
    api.Worker(target, attempts=2).run(handle)
    assert payloads(read(f"{target}.results")) == [b"4"]
    assert {
        job.payload: (job.header("attempts"), job.header("reason")) for job in read(f"{target}.dead")
    } == {
        b"fail": (b"2", ("KeyError: '" + "é" * 506).encode()),
        b"reject": (b"1", b"no such order"),
        b"wrong type": (b"2", b"TypeError: the payload must be bytes or str, not int"),
    }


def test_a_job_that_outlasts_its_lease_is_done(api, target):
    # Without renewals every attempt would be lost; a stalled machine only causes another one.
    def handle(job):
        time.sleep(1.5)
        assert not job.lost
        return b"done"

    fill(target, ["slow"], seal=True)
    api.Worker(target, lease=1, attempts=20).run(handle)
    assert payloads(read(f"{target}.results")) == [b"done"]


def test_a_handler_learns_that_its_job_is_lost(api, node, target):
    seen = []

    def handle(job):
        if not seen:
            node.kill()
            until(lambda: job.lost)
            node.start()
        seen.append(job.lost)

    fill(target, ["job"], seal=True)
    api.Worker(target, lease=1, attempts=0).run(handle)
    assert seen[0]


def test_stopping_finishes_the_running_job_and_returns_the_others(api, target):
    seen = []

    def handle(job):
        seen.append((job.offset, job.attempt))
        if len(seen) == 30:
            first.stop()

    fill(target, numbers(100), seal=True)
    first = api.Worker(target)
    first.run(handle)
    assert len(seen) == 30
    api.Worker(target).run(handle)
    assert sorted(seen) == [(offset, 1) for offset in range(100)]


def test_deleted_jobs_are_logged(api, node, target, caplog):
    fill(target, numbers(5))
    node.command("truncate", target, "--before", "3", "--yes")
    fill(target, [], seal=True)
    with pytest.raises(netchan.Gap):
        api.Worker(target).run(lambda job: None)
    assert "jobs 0 to 2 were deleted" in caplog.text


@pytest.mark.parametrize("act", [("truncate", "--before", "400", "--yes"), ("rm", "--yes")])
def test_jobs_that_were_fetched_ahead_do_not_run_after_they_are_deleted(node, target, act):
    fill(target, numbers(400), seal=True)
    seen = []

    def handle(job):
        seen.append(job.offset)
        if job.offset == 100:
            node.command(act[0], target, *act[1:])
            node.command("ls", target.rpartition("/")[0])  # a round trip lets the worker hear of it

    with pytest.raises(netchan.Gap if act[0] == "truncate" else netchan.Refused):
        netchan.Worker(target, assign="in_turn").run(handle)
    assert seen[-1] == 100


def test_a_refused_result_and_a_dead_job_that_cannot_be_stored_are_logged(api, node, target, caplog):
    node.command("create", f"{target}.results", "--keys", "latest")
    fill(f"{target}.dead", [], seal=True)
    fill(target, ["job"], seal=True)
    running = background(api.Worker(target).run, lambda job: "it has no key")
    until(lambda: ".results refuses its result" in caplog.text and ".dead is sealed" in caplog.text)
    node.command("rm", f"{target}.dead", "--yes")
    running.result()
    assert payloads(read(f"{target}.dead")) == [b"job"]


def test_run_raises_the_error_that_ends_a_worker(api, node, target):
    fill(target, ["job"])
    with pytest.raises(netchan.Refused, match="DELETED"):
        api.Worker(target).run(lambda job: node.command("rm", target, "--yes"), concurrency=2)


@pytest.mark.parametrize("in_memory", [False, True])
def test_a_call_gets_a_result_a_failure_or_a_timeout(api, target, in_memory):
    fill(target, [])
    with api.Caller(target, in_memory=in_memory) as caller, api.Worker(target, attempts=1) as worker:
        with pytest.raises(netchan.Timeout):
            caller.call("1", timeout=0.01)
        running = background(worker.run, lambda job: bytes(int(job.payload)))
        assert caller.call("0") == b""
        assert len(caller.call("3000000".ljust(2_000_000))) == 3_000_000
        with pytest.raises(netchan.CallFailed, match="ValueError"):
            caller.call("x")
        worker.stop()
        running.result()


def test_a_call_that_waits_fails_when_its_channel_is_deleted(api, node, target):
    fill(target, [])
    with api.Caller(target) as caller:
        waiting = background(caller.call, "job")
        with netchan.Receiver(target, start="earliest") as jobs:
            jobs.recv()
        node.command("rm", target, "--yes")
        with pytest.raises(netchan.Refused, match="deleted"):
            waiting.result()
        with pytest.raises(netchan.Refused, match="deleted"):
            caller.call("another")


def test_a_stored_call_outlives_the_node_and_one_in_memory_fails(api, node, target):
    begun, restarted = threading.Semaphore(0), threading.Event()

    def handle(job):
        begun.release()
        restarted.wait()
        return job.payload

    fill(target, [])
    with (
        api.Caller(target) as stored,
        api.Caller(target, in_memory=True) as fast,
        api.Worker(target) as worker,
    ):
        running = background(worker.run, handle, concurrency=2)
        kept, lost = background(stored.call, "kept"), background(fast.call, "lost")
        begun.acquire()
        begun.acquire()
        node.restart()
        restarted.set()
        assert kept.result() == b"kept"
        assert isinstance(lost.exception(), netchan.CallFailed)
        worker.stop()
        running.result()
    assert payloads(read(target)) == [b"kept"]


def test_run_does_the_other_jobs_and_then_reports_deleted_ones(api, node, target):
    fill(target, numbers(100), seal=True)
    node.command("truncate", target, "--before", "89", "--yes")
    with pytest.raises(netchan.Gap, match="jobs 0 to 88"):
        api.Worker(target).run(lambda job: job.payload)
    assert payloads(read(f"{target}.results")) == numbers(89, 100)


def test_a_job_that_a_stop_interrupts_loses_no_attempt_and_one_that_exits_does(target):
    attempts = []

    def run(interrupt, expected):
        def handle(job):
            attempts.append(job.attempt)
            interrupt()

        with pytest.raises(expected):
            netchan.Worker(target, attempts=1).run(handle)

    async def cancel():
        async def handle(job):
            attempts.append(job.attempt)
            running.cancel()
            await asyncio.sleep(3600)

        running = asyncio.create_task(netchan.aio.Worker(target, attempts=1).run(handle))
        await asyncio.wait([running])

    fill(target, ["job"])
    before = signal.signal(signal.SIGUSR1, lambda *_: sys.exit(0))
    try:
        run(lambda: signal.raise_signal(signal.SIGUSR1), SystemExit)
    finally:
        signal.signal(signal.SIGUSR1, before)
    run(lambda: signal.default_int_handler(signal.SIGINT, None), KeyboardInterrupt)
    asyncio.run(cancel())
    worker = netchan.Worker(target, attempts=1)
    worker.run(lambda job: (attempts.append(job.attempt), worker.stop(), 1 / 0))
    run(lambda: sys.exit(1), SystemExit)
    assert attempts == [1, 1, 1, 1, 1]
    with netchan.Receiver(f"{target}.dead", start="earliest") as dead:
        assert dead.recv().payload == b"job"


def test_jobs_on_their_way_to_a_cancelled_worker_lose_no_attempt(node, target):
    def count(field):
        groups = json.loads(node.command("info", target, "--json")).get("groups", [])
        return sum(group[field] for group in groups)

    async def handle(job):
        return None

    async def cancel():
        worker = netchan.aio.Worker(target)
        running = asyncio.create_task(worker.run(handle, concurrency=4))
        await asyncio.to_thread(until, lambda: count("done") == 1 and worker._session.delivered)
        # These calls block the loop, so the worker has not read the jobs when it is cancelled.
        fill(target, numbers(3))
        until(lambda: count("open") == 3)
        running.cancel()
        await asyncio.wait([running])

    fill(target, ["first"])
    asyncio.run(cancel())
    fill(target, [], seal=True)
    attempts = []
    netchan.Worker(target).run(lambda job: attempts.append(job.attempt))
    assert attempts == [1, 1, 1]
