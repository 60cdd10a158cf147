"""Compares this package with nats-py on JetStream and redis-py on Streams, and prints a table.

Each measurement has a new server on loopback and a new client process, and the clients take turns.
"""

import argparse
import asyncio
import gc
import itertools
import multiprocessing
import os
import random
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib.metadata import version
from typing import Any, NamedTuple

import nats
import redis
import uvloop
from nats.js.api import AckPolicy, ConsumerConfig

BATCH = 1000


class Run:
    """The input of one measurement, and its rates in records a second."""

    def __init__(self, port: int, count: int, size: int) -> None:
        self.port, self.count, self.payload = port, count, random.Random(1).randbytes(size)
        self.target = f"127.0.0.1:{port}/bench"
        self.rates: dict[str, float] = {}

    @contextmanager
    def timing(self, step: str) -> Iterator[None]:
        """Time a step. Of several ways to do it, the fastest counts."""
        began = time.perf_counter()
        yield
        self.rates[step] = max(self.rates.get(step, 0), self.count / (time.perf_counter() - began))

    def check(self, received: int) -> None:
        if received != self.count * len(self.payload):
            raise RuntimeError(f"received {received} bytes of {self.count * len(self.payload)}")


def netchan_blocking(run: Run) -> None:
    import netchan  # after `measure` has chosen the CRC

    with netchan.Sender(run.target) as sender, run.timing("send"):
        for _ in range(run.count):
            sender.send(run.payload)
        sender.flush()
    with run.timing("receive"), netchan.Receiver(run.target, start="earliest", follow=False) as receiver:
        run.check(sum(len(record.payload) for record in receiver))
    with run.timing("receive"), netchan.Receiver(run.target, start="earliest", follow=False) as receiver:
        received = 0
        while records := receiver.recv_batch():
            received += sum(len(record.payload) for record in records)
        run.check(received)


def netchan_asyncio(run: Run) -> None:
    from netchan import aio

    async def main() -> None:
        async with aio.Sender(run.target) as sender:
            with run.timing("send"):
                for _ in range(run.count):
                    await sender.send(run.payload)
                await sender.flush()
        with run.timing("receive"):
            async with aio.Receiver(run.target, start="earliest", follow=False) as receiver:
                run.check(sum([len(record.payload) async for record in receiver]))
        with run.timing("receive"):
            async with aio.Receiver(run.target, start="earliest", follow=False) as receiver:
                received = 0
                while records := await receiver.recv_batch():
                    received += sum(len(record.payload) for record in records)
                run.check(received)

    asyncio.run(main())


def nats_py(run: Run) -> None:
    async def main() -> None:
        client = await nats.connect(f"nats://127.0.0.1:{run.port}")
        stream = client.jetstream(timeout=60)
        await stream.add_stream(name="each", subjects=["each"])
        with run.timing("send"):
            for _ in range(run.count):
                await stream.publish_async("each", run.payload)
            await stream.publish_async_completed()
        await stream.delete_stream("each")
        await stream.add_stream(name="bench", subjects=["bench"])
        with run.timing("send"):
            # Only the last record of a batch is acknowledged, and the next batch does not wait for that.
            acks = []
            for _ in range(run.count // BATCH):
                for _ in range(BATCH - 1):
                    await client.publish("bench", run.payload)
                acks.append(await stream.publish_async("bench", run.payload))
                if len(acks) > 4:
                    await acks[-5]
            await acks[-1]
        with run.timing("receive"):
            pull = await stream.pull_subscribe("bench", config=ConsumerConfig(ack_policy=AckPolicy.NONE))
            sizes: list[int] = []
            while len(sizes) < run.count:
                sizes += [len(message.data) for message in await pull.fetch(BATCH, timeout=60)]
            run.check(sum(sizes))
        with run.timing("receive"):
            sizes, complete = [], asyncio.Event()

            async def take(message: Any) -> None:
                sizes.append(len(message.data))
                if len(sizes) == run.count:
                    complete.set()

            config = ConsumerConfig(ack_policy=AckPolicy.NONE)
            await stream.subscribe(
                "bench", cb=take, config=config, manual_ack=True, flow_control=True, idle_heartbeat=5
            )
            await asyncio.wait_for(complete.wait(), 300)
            run.check(sum(sizes))
        await client.close()

    uvloop.run(main())


def redis_py(run: Run) -> None:
    for protocol in 2, 3:
        with redis.Redis("127.0.0.1", run.port, protocol=protocol) as client:
            client.delete("bench")
            with run.timing("send"):
                for _ in range(run.count // BATCH):
                    pipeline = client.pipeline(transaction=False)
                    for _ in range(BATCH):
                        pipeline.xadd("bench", {b"p": run.payload})
                    pipeline.execute()
            with run.timing("receive"):
                received, start = 0, b"-"
                entries: Any
                while entries := client.xrange("bench", start, count=BATCH):
                    received += sum(len(fields[b"p"]) for _, fields in entries)
                    start = b"(" + entries[-1][0]
                run.check(received)


class Client(NamedTuple):
    name: str
    server: str
    function: Callable[[Run], None]
    fast_crc: bool = False


CLIENTS = [
    Client("netchan, blocking", "netchan", netchan_blocking),
    Client("netchan, asyncio", "netchan", netchan_asyncio),
    Client("netchan[fast], blocking", "netchan", netchan_blocking, fast_crc=True),
    Client("netchan[fast], asyncio", "netchan", netchan_asyncio, fast_crc=True),
    Client(f"nats-py {version('nats-py')}, uvloop", "nats-server", nats_py),
    Client(f"redis-py {version('redis')}, hiredis {version('hiredis')}", "redis-server", redis_py),
]
SERVERS = {
    "netchan": ["serve", "--data-dir", "data", "--listen", "127.0.0.1:{}"],
    "nats-server": ["-js", "-sd", ".", "-a", "127.0.0.1", "-p", "{}"],
    "redis-server": [
        "--bind",
        "127.0.0.1",
        "--port",
        "{}",
        "--save",
        "",
        "--appendonly",
        "yes",
        "--auto-aof-rewrite-percentage",
        "0",
    ],
}


@contextmanager
def serving(program: str, arguments: list[str]) -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = [program, *(argument.format(port) for argument in arguments)]
    with tempfile.TemporaryDirectory() as home:
        quiet = subprocess.DEVNULL
        server = subprocess.Popen(command, cwd=home, env={"HOME": home}, stdout=quiet, stderr=quiet)
        try:
            while not listens(port):
                if server.poll() is not None:
                    sys.exit(f"{command} has ended with status {server.returncode}")
                time.sleep(0.02)
            yield port
        finally:
            server.kill()
            server.wait()


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def measure(client: Client, run: Run) -> dict[str, float]:
    if not client.fast_crc:
        sys.modules["google_crc32c"] = None  # type: ignore[assignment]  # makes its import fail
    from netchan.core import crc

    if client.fast_crc == (crc.crc32c is crc.portable):
        raise RuntimeError("the wrong CRC is in use; install google-crc32c")
    gc.freeze()  # or each client would pay for collections that scan the modules of the others
    client.function(run)
    return run.rates


def find_program(name: str) -> str:
    if not (path := shutil.which(name)):
        raise argparse.ArgumentTypeError(f"{name} was not found")
    return os.path.abspath(path)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for server in SERVERS:
        parser.add_argument(f"--{server}", dest=server, default=server, type=find_program, metavar="PROGRAM")
    parser.add_argument(
        "--thousands", type=int, default=100, help="records in each measurement, in thousands"
    )
    parser.add_argument("--sizes", type=int, nargs="+", default=[100, 1024], help="bytes in a record")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if min(options.thousands, options.rounds, *options.sizes) < 1:
        parser.error("numbers must be at least 1")

    columns: dict[str, dict[Client, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _, size, client in itertools.product(range(options.rounds), options.sizes, CLIENTS):
        print(f"{client.name}: {size} B", file=sys.stderr)
        with (
            serving(getattr(options, client.server), SERVERS[client.server]) as port,
            multiprocessing.get_context("spawn").Pool(1) as process,
        ):
            for step, rate in process.apply(
                measure, (client, Run(port, options.thousands * 1000, size))
            ).items():
                columns[f"{step} {size} B"][client].append(rate)

    print("| 1,000 records/s (÷ the faster peer) |", " | ".join(columns), "|")
    print("|---|" + "---:|" * len(columns))
    for client in CLIENTS:
        cells = []
        for rates in columns.values():
            rate = statistics.median(rates[client])
            best = max(statistics.median(rates[peer]) for peer in CLIENTS if peer.server != "netchan")
            cells.append(f"{rate / 1000:,.0f} ({rate / best:.2f})")
        print(f"| {client.name} |", " | ".join(cells), "|")


if __name__ == "__main__":
    main()
