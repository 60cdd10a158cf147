"""The driver for netchan-conform: `conform_driver.py blocking|asyncio`, and the kit's arguments."""

import asyncio
import os
import sys
import threading
import traceback
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from typing import Any

import netchan
from netchan import aio

SEEDED_VERBS = "receive watch consume collect publish append call work serve tags"
HAS_TAGS = "NETCHAN_TAGS" in os.environ
# The kit has the only time limit, so that a busy machine changes no outcome.
OPTIONS: dict[str, Any] = {
    "token": os.environ.get("NETCHAN_TOKEN"),
    "tls": "NETCHAN_TLS" in os.environ,
    "open_timeout": None,
    "close_timeout": None,
}
COMMIT_EVERY = 5


def say(*words: object) -> None:
    # With PYTHONUNBUFFERED, sys.stdout drops the rest of a long write that a signal has interrupted.
    with open(sys.stdout.fileno(), "w", closefd=False) as buffered:
        print(*("none" if word is None else word for word in words), file=buffered)


def say_about(target: str, channel: str, *words: object) -> None:
    say(*(["channel", channel] if "*" in target else []), *words)


@contextmanager
def printing_events(target: str) -> Iterator[None]:
    try:
        yield
    except netchan.Gap as gap:
        # The kit keeps no list of deletions, and has no line for a gap whose offsets are unknown.
        if gap.start < gap.end:
            say_about(target, gap.channel, "gap", gap.start, gap.end)
    except netchan.Truncated as truncated:
        say_about(target, truncated.channel, "truncated", truncated.end)
    except netchan.Conflict as conflict:
        say("conflict", conflict.next)


def words(record: netchan.Record) -> list[str]:
    key = [] if record.key is None else [f"key={record.key.decode()}"]
    tags = [*key, *(f"{name}:{value.decode()}" for name, value in record.headers)]
    return [record.payload.decode(), *(tags if HAS_TAGS else [])]


def tags_of(tags: list[bytes]) -> dict[str, Any]:
    key = next((tag.removeprefix(b"key=") for tag in tags if tag.startswith(b"key=")), None)
    headers = [tuple(tag.decode().split(":")) for tag in tags if b":" in tag]
    return {"key": key, "headers": headers}


def show(target: str, record: netchan.Record) -> None:
    say_about(target, record.channel, "record", record.offset, *words(record))


def handle(job: netchan.Job) -> None:
    say("job", job.offset, job.attempt, *words(job))
    if job.payload == b"fail":
        raise ValueError("the job asks for it")


def hold(job: netchan.Job) -> None:
    handle(job)
    threading.Event().wait()


def echo(job: netchan.Job) -> bytes:
    handle(job)
    return job.payload


HANDLERS: dict[str, Callable[[netchan.Job], bytes | None]] = {"work": handle, "hold": hold, "serve": echo}


def lines() -> Iterator[bytes]:
    return (line.removesuffix(b"\n") for line in sys.stdin.buffer)


async def async_lines() -> AsyncIterator[bytes]:
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        yield line.removesuffix(b"\n")


def command(verb: str, line: bytes) -> list[bytes]:
    if verb == "append":
        return line.split()
    return [b"send", *(line.split(b" ") if HAS_TAGS else [line])]


def condition(word: bytes) -> int | None:
    return None if word == b"none" else int(word)


def at_end_of_input(action: Callable[[], None]) -> None:
    def wait() -> None:
        os.read(sys.stdin.fileno(), 1)
        action()

    threading.Thread(target=wait, daemon=True).start()


def run_blocking(verb: str, target: str, argument: Any = None, cursor: str | None = None) -> None:
    if verb in ("publish", "append"):
        with netchan.Sender(target, **OPTIONS) as sender:
            for line in lines():
                match command(verb, line):
                    case [b"send", payload, *tags]:
                        sender.send(payload, **tags_of(tags))
                    case [b"append", offset, *payloads]:
                        with printing_events(target):
                            say("appended", sender.append(payloads, if_next=condition(offset)))
                    case [b"flush"]:
                        sender.flush()
                        say("flushed")
    elif verb == "call":
        with netchan.Caller(target, **OPTIONS) as caller:
            for line in lines():
                say("answer", caller.call(line).decode())
    elif verb in HANDLERS:
        worker = netchan.Worker(target, group=argument, retry_delay=0, **OPTIONS)
        if verb == "serve":
            at_end_of_input(worker.stop)
        worker.run(HANDLERS[verb])
    else:
        with netchan.Receiver(target, start=argument, cursor=cursor, **OPTIONS) as receiver:
            while True:
                with printing_events(target):
                    for record in receiver:
                        show(target, record)
                        if cursor and record.offset % COMMIT_EVERY == 0:
                            receiver.commit()
                            say("committed")
                    return


async def run_asyncio(verb: str, target: str, argument: Any = None, cursor: str | None = None) -> None:
    if verb in ("publish", "append"):
        async with aio.Sender(target, **OPTIONS) as sender:
            async for line in async_lines():
                match command(verb, line):
                    case [b"send", payload, *tags]:
                        await sender.send(payload, **tags_of(tags))
                    case [b"append", offset, *payloads]:
                        with printing_events(target):
                            say("appended", await sender.append(payloads, if_next=condition(offset)))
                    case [b"flush"]:
                        await sender.flush()
                        say("flushed")
    elif verb == "call":
        async with aio.Caller(target, **OPTIONS) as caller:
            async for line in async_lines():
                say("answer", (await caller.call(line)).decode())
    elif verb in HANDLERS:
        worker = aio.Worker(target, group=argument, retry_delay=0, **OPTIONS)
        if verb == "serve":
            at_end_of_input(worker.stop)
        await worker.run(lambda job: asyncio.to_thread(HANDLERS[verb], job))
    else:
        async with aio.Receiver(target, start=argument, cursor=cursor, **OPTIONS) as receiver:
            while True:
                with printing_events(target):
                    async for record in receiver:
                        show(target, record)
                        if cursor and record.offset % COMMIT_EVERY == 0:
                            await receiver.commit()
                            say("committed")
                    return


def main(front_end: str, verb: str, address: str, channel: str, *rest: str) -> None:
    try:
        if verb == "verbs":
            say("verbs", SEEDED_VERBS)
        elif front_end == "blocking":
            run_blocking(verb, f"{address}/{channel}", *rest)
        else:
            asyncio.run(run_asyncio(verb, f"{address}/{channel}", *rest))
    except Exception as error:
        traceback.print_exc()
        sys.exit(1 if isinstance(error, netchan.Error) else 70)  # the kit takes 1 for an orderly error


if __name__ == "__main__":
    main(*sys.argv[1:])
