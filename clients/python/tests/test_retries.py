import subprocess
import sys
import time
from datetime import timedelta

import pytest
from conftest import fill, numbers, payloads, read
from test_core import working

from netchan import aio
from netchan.core.messages import Kind


def answer(attempt, number=0, **options):
    node, session = working(**options)
    node.say(Kind.JOB, number, attempt)
    session.failed(session.next_job(0), OSError())
    [(kind, _, detail)] = node.messages()
    return detail if kind == Kind.LATER else kind.name


def test_delays_double_up_to_the_longest_and_are_spread():
    for attempt, least, most in (1, 500, 625), (2, 1000, 1250), (4, 4000, 5000), (2**32 - 1, 24_000, 30_000):
        delays = [answer(attempt, number, attempts=0) for number in range(20)]
        assert least <= min(delays) < max(delays) <= most
    assert answer(3, max_retry_delay=0.1) == 100
    assert answer(5) == answer(1, retry_delay=0) == "FAILED"


@pytest.mark.parametrize("name", ["retry_delay", "max_retry_delay"])
@pytest.mark.parametrize("value", [-1, float("nan"), 1e9])
def test_an_invalid_delay_is_refused(name, value):
    with pytest.raises(ValueError, match=name):
        aio.Worker("127.0.0.1:1/a", **{name: value})


def test_a_job_waits_for_its_delay_and_between_attempts(api, target):
    def handle(job):
        times.append(time.monotonic())
        raise OSError

    with api.Sender(target) as sender:
        with pytest.raises(ValueError, match="delay"):
            sender.send("job", delay=-1)
        times = [time.monotonic()]
        sender.send("job", delay=timedelta(seconds=0.3), headers={"a": "b"})
        sender.seal()
    api.Worker(target, attempts=2, retry_delay=0.3).run(handle)
    assert min(times[1] - times[0], times[2] - times[1]) > 0.25
    assert read(target)[0].headers == (("job-delay", b"300"), ("a", b"b"))
    assert payloads(read(f"{target}.dead")) == [b"job"]


@pytest.mark.skipif((3, 12) <= sys.version_info < (3, 12, 3), reason="no thread can start then")
def test_a_worker_runs_after_the_main_thread_has_ended(target):
    fill(target, numbers(5), seal=True)
    program = f"""
import threading, netchan
worker = netchan.Worker({target!r}, open_timeout=None, close_timeout=None)
def work():
    threading.main_thread().join()
    worker.run(lambda job: job.payload, concurrency=3)
threading.Thread(target=work).start()
"""
    subprocess.check_call([sys.executable, "-c", program])
    assert sorted(payloads(read(f"{target}.results"))) == numbers(5)
