"""Compares durable sends through `netchan.Node` with persist-queue and SQLite, and prints a table."""

import argparse
import random
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial

import persistqueue

import netchan

PAYLOAD = random.Random(1).randbytes(100)


def rate(seconds: float, send: Callable[[], object], count: Callable[[], int]) -> float:
    """Send for that long. `count` waits until all records are durable, and returns their number."""
    began, sent = time.perf_counter(), 0
    while time.perf_counter() - began < seconds:
        for _ in range(10):
            send()
        sent += 10
    if count() != sent:
        raise RuntimeError("records are missing")
    return sent / (time.perf_counter() - began)


def through_node(directory: str, seconds: float, *, awaited: bool) -> float:
    with netchan.Node(directory) as node, netchan.Sender("bench", node=node) as sender:

        def send() -> None:
            sender.send(PAYLOAD)
            if awaited:
                sender.flush()

        def count() -> int:
            sender.flush()
            return sender.acknowledged

        return rate(seconds, send, count)


def through_sqlite(directory: str, seconds: float, *, journal: str) -> float:
    with closing(sqlite3.connect(f"{directory}/bench.db", isolation_level=None)) as database:
        database.executescript(
            f"PRAGMA journal_mode={journal}; PRAGMA synchronous=FULL; CREATE TABLE records (payload BLOB)"
        )
        send = partial(database.execute, "INSERT INTO records VALUES (?)", [PAYLOAD])
        return rate(seconds, send, lambda: database.total_changes)


def through_persist_queue(directory: str, seconds: float) -> float:
    with closing(persistqueue.SQLiteQueue(directory, auto_commit=True)) as queue:
        queue._putter.execute("PRAGMA synchronous=FULL")  # type: ignore[attr-defined]
        return rate(seconds, partial(queue.put, PAYLOAD), queue.qsize)


WAYS: dict[str, Callable[[str, float], float]] = {
    "netchan, each record awaited": partial(through_node, awaited=True),
    "netchan, pipelined": partial(through_node, awaited=False),
    "SQLite, write-ahead log": partial(through_sqlite, journal="WAL"),
    "SQLite, rollback journal": partial(through_sqlite, journal="DELETE"),
    "persist-queue": through_persist_queue,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", default=".", help="a folder on the disk to measure")
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    if min(options.seconds, options.rounds) <= 0:
        parser.error("numbers must be above 0")

    rates: dict[str, list[float]] = {name: [] for name in WAYS}
    for _ in range(options.rounds):
        for name, way in WAYS.items():
            with tempfile.TemporaryDirectory(dir=options.dir) as directory:
                rates[name].append(way(directory, options.seconds))
    medians = {name: statistics.median(each) for name, each in rates.items()}
    best = max(median for name, median in medians.items() if not name.startswith("netchan"))
    print("| | records/s | ÷ the faster peer |\n|---|---:|---:|")
    for name, median in medians.items():
        print(f"| {name} | {median:,.0f} | {median / best:.2f} |")


if __name__ == "__main__":
    main()
