"""Real nodes, and both front ends behind the blocking one's interface."""

import asyncio
import inspect
import itertools
import os
import socket
import subprocess
import threading
import time
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

import netchan

ROOT = Path(__file__).parents[3]
NETCHAN = os.environ.get("NETCHAN", ROOT / "target/debug/netchan")
TOKEN = "a secret that both sides know"
PATIENT = {"open_timeout": 200, "close_timeout": 200}
os.environ.pop("NETCHAN_TOKEN", None)
_names = itertools.count()


def until(condition):
    while not condition():
        time.sleep(0.005)


def background(function, *args, **kwargs):
    """Run a function on a daemon thread, which cannot keep a failed test from ending."""
    future = Future()

    def run():
        try:
            future.set_result(function(*args, **kwargs))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Node:
    def __init__(self, directory, *flags):
        self.data, self._flags = directory / "data", flags
        self._environment = {"HOME": str(directory), "NETCHAN_DATA_DIR": str(self.data)}
        # This socket never listens. It keeps others from getting the port while the node is down.
        self._reservation = socket.socket()
        self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._reservation.bind(("127.0.0.1", 0))
        self.port = self._reservation.getsockname()[1]
        self.address = f"127.0.0.1:{self.port}"
        self.start()

    def start(self):
        command = [NETCHAN, "serve", "--listen", self.address, *self._flags]
        self._process = subprocess.Popen(command, env=self._environment)
        until(self._listens)

    def _listens(self):
        assert self._process.poll() is None, "the node has ended"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def signal(self, number):
        self._process.send_signal(number)

    def kill(self):
        self._process.kill()
        self._process.wait()

    def restart(self):
        self.kill()
        self.start()

    def target(self):
        return f"{self.address}/channel-{next(_names)}"

    def command(self, *args, input=b""):
        return subprocess.check_output([NETCHAN, *args], input=input, env=self._environment)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        self._reservation.close()


@pytest.fixture
def node(tmp_path):
    with Node(tmp_path) as node:
        yield node


@pytest.fixture
def target(node):
    return node.target()


def fill(target, payloads, *, seal=False, **options):
    with netchan.Sender(target, **PATIENT, **options) as sender:
        for payload in payloads:
            sender.send(payload)
        if seal:
            sender.seal()


def read(target, **options):
    with netchan.Receiver(target, start="earliest", follow=False, **PATIENT, **options) as receiver:
        return list(receiver)


def processes(text):
    """The ids of the processes whose command line has this text."""
    found = []
    for command in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if str(text) in (command / "cmdline").read_text(errors="replace"):
                found.append(int(command.name))
    return found


def payloads(records):
    return [record.payload for record in records]


def numbers(*bounds):
    return [b"%d" % number for number in range(*bounds)]


class Awaited:
    """An object of `netchan.aio` whose coroutines run on a loop of another thread."""

    def __init__(self, loop, kind, *args, **kwargs):
        self._loop, self.inner = loop, kind(*args, **kwargs)
        self.wait(self.inner.__aenter__())

    def wait(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def __getattr__(self, name):
        value = getattr(self.inner, name)
        if inspect.iscoroutinefunction(value):
            return lambda *args, **kwargs: self.wait(value(*args, **kwargs))
        return value

    def run(self, handler, **kwargs):
        self.wait(self.inner.run(partial(asyncio.to_thread, handler), **kwargs))

    def __iter__(self):
        async def collect():
            return [record async for record in self.inner]

        return iter(self.wait(collect()))

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.wait(self.inner.__aexit__(*exception))


@pytest.fixture(params=["blocking", "asyncio"])
def api(request):
    names = netchan.aio.__all__
    if request.param == "blocking":
        yield SimpleNamespace(**{name: partial(getattr(netchan, name), **PATIENT) for name in names})
        return
    loop = asyncio.new_event_loop()
    escaped = []
    loop.set_exception_handler(lambda _, context: escaped.append(context))
    running = background(loop.run_forever)
    yield SimpleNamespace(
        **{name: partial(Awaited, loop, getattr(netchan.aio, name), **PATIENT) for name in names}
    )
    loop.call_soon_threadsafe(loop.stop)
    running.result()
    loop.close()
    assert not escaped
    assert not asyncio.all_tasks(loop)
