"""The driver for netchan-conform: `conform_driver.py blocking|asyncio`, and the kit's arguments."""

import asyncio
import os
import sys
import threading
import traceback
from contextlib import contextmanager

import netchan
from netchan import aio

OPTIONS = {"token": os.environ.get("NETCHAN_TOKEN"), "open_timeout": None}


@contextmanager
def printing_events():
    try:
        yield
    except netchan.Gap as gap:
        print("gap", gap.start, gap.end, flush=True)
    except netchan.Truncated as truncated:
        print("truncated", truncated.end, flush=True)


def show(record):
    print("record", record.offset, record.payload.decode(), flush=True)


def handle(job):
    print("job", job.offset, job.attempt, job.payload.decode(), flush=True)
    if job.payload == b"fail":
        raise ValueError("the job asks for it")


def hold(job):
    handle(job)
    threading.Event().wait()


HANDLERS = {"work": handle, "hold": hold}


def run_blocking(profile, target, argument=None):
    if profile == "publish":
        with netchan.Sender(target, **OPTIONS) as sender:
            for line in sys.stdin.buffer:
                sender.send(line.removesuffix(b"\n"))
    elif profile in HANDLERS:
        netchan.Worker(target, group=argument, retry_delay=0, **OPTIONS).run(HANDLERS[profile])
    else:
        with netchan.Receiver(target, start=argument, **OPTIONS) as receiver:
            while True:
                with printing_events():
                    for record in receiver:
                        show(record)
                    return


async def run_asyncio(profile, target, argument=None):
    if profile == "publish":
        async with aio.Sender(target, **OPTIONS) as sender:
            while line := await asyncio.to_thread(sys.stdin.buffer.readline):
                await sender.send(line.removesuffix(b"\n"))
    elif profile in HANDLERS:
        handler = HANDLERS[profile]
        await aio.Worker(target, group=argument, retry_delay=0, **OPTIONS).run(
            lambda job: asyncio.to_thread(handler, job)
        )
    else:
        async with aio.Receiver(target, start=argument, **OPTIONS) as receiver:
            while True:
                with printing_events():
                    async for record in receiver:
                        show(record)
                    return


def main(front_end, profile, address, channel, *rest):
    try:
        if front_end == "blocking":
            run_blocking(profile, f"{address}/{channel}", *rest)
        else:
            asyncio.run(run_asyncio(profile, f"{address}/{channel}", *rest))
    except Exception as error:
        traceback.print_exc()
        sys.exit(1 if isinstance(error, netchan.Error) else 70)  # the kit takes 1 for an orderly error


if __name__ == "__main__":
    main(*sys.argv[1:])
