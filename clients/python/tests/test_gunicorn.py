"""A web application through kills and reloads. NETCHAN_KILLS sets their number."""

import itertools
import os
import random
import signal
import socket
import subprocess
import sys
import threading
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

import pytest
from conftest import NETCHAN, PATIENT, background, payloads, processes, read, until

import netchan

KILLS = int(os.environ.get("NETCHAN_KILLS", 4))
# A worker that gets a signal before this point ignores it.
CONFIGURATION = "def post_worker_init(worker): open(f'ready-{worker.pid}', 'w').close()"
APPLICATION = f"""
import netchan

node = netchan.Node("data", listen="127.0.0.1:0", program={str(NETCHAN)!r}, open_timeout=None)
orders = netchan.Sender("orders", node=node, **{PATIENT})

def application(request, respond):
    orders.send(request["QUERY_STRING"])
    orders.flush()
    respond("200 OK", [("Content-Length", "0")])
    return []
"""


@pytest.mark.parametrize("preload", [[], ["--preload"]], ids=["load", "preload"])
@pytest.mark.parametrize("kind", ["sync", "gevent"])
def test_each_acknowledged_record_is_stored_once_and_no_process_is_left(tmp_path, kind, preload):
    (tmp_path / "shop.py").write_text(APPLICATION)
    (tmp_path / "gunicorn.conf.py").write_text(CONFIGURATION)
    seeded, orders, statuses, done = random.Random(1), itertools.count(), {}, threading.Event()

    def start():
        flags = [f"--chdir={tmp_path}", f"--bind=fd://{port.fileno()}", "-w4", f"-k{kind}", "-t200", *preload]
        command = [sys.executable, "-m", "gunicorn", *flags, "--no-control-socket", "shop"]
        return subprocess.Popen(command, cwd=tmp_path, pass_fds=[port.fileno()], start_new_session=True)

    def order():
        while not done.wait(0.002):
            connection = HTTPConnection(*port.getsockname())
            with closing(connection), suppress(OSError, HTTPException):
                connection.request("POST", f"/?{(number := next(orders))}")
                statuses[number] = connection.getresponse().status

    def workers():
        return set(processes(f"--chdir={tmp_path}")) - {master.pid}

    def go_on(ended=()):
        def has_recovered():
            assert master.poll() is None
            return [pid not in ended and (tmp_path / f"ready-{pid}").exists() for pid in workers()] == [
                True
            ] * 4

        until(has_recovered)
        count = len(statuses) + 40
        until(lambda: len(statuses) > count)

    with socket.create_server(("127.0.0.1", 0)) as port:
        master = start()
        try:
            customers = [background(order) for _ in range(6)]
            go_on()
            for step in itertools.islice(itertools.cycle(["worker", "node", "reload", "all"]), KILLS):
                ended = workers()
                if step == "reload":
                    master.send_signal(signal.SIGHUP)
                elif step == "all":
                    os.killpg(master.pid, signal.SIGKILL)
                    master.wait()
                    until(lambda: not processes(tmp_path))
                    master = start()
                else:
                    ended = [
                        seeded.choice(sorted(ended if step == "worker" else processes(tmp_path / "data")))
                    ]
                    os.kill(ended[0], signal.SIGKILL)
                go_on(ended)
            done.set()
            for customer in customers:
                customer.result()
        finally:
            done.set()
            master.terminate()
            master.wait()
    until(lambda: not processes(tmp_path))
    with netchan.Node(tmp_path / "data", program=NETCHAN, open_timeout=None) as node:
        stored = [*map(int, payloads(read("orders", node=node)))]
    print(f"{KILLS} kills and reloads: {len(statuses)} records acknowledged, {len(stored)} stored")
    assert set(statuses.values()) == {200}
    assert len(stored) == len(set(stored))
    assert statuses.keys() <= set(stored)
