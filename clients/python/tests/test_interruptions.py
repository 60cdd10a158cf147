import asyncio
import random
import time

from conftest import PATIENT, TOKEN, Node, background, fill, numbers, payloads, read, until

import netchan
from netchan import aio

RECORDS, KILLS = 100_000, 20
SECURE = {"token": TOKEN, "tls": True}


def test_records_arrive_once_and_in_order_through_kills_of_the_node(api, tmp_path):
    expected = [b"%0100d" % number for number in range(RECORDS)]
    seeded, share = random.Random(1), RECORDS // KILLS

    async def send_async(records):
        for record in records:
            await sender.inner.send(record)

    def send(records):
        if isinstance(sender, netchan.Sender):
            for record in records:
                sender.send(record)
        else:
            sender.wait(send_async(records))

    with Node(tmp_path, "--token", TOKEN) as node:
        target = node.target()
        with api.Receiver(target, **SECURE) as receiver, api.Sender(target, **SECURE) as sender:
            receiving = background(list, receiver)
            for first in range(0, RECORDS, share):
                # Both have reconnected before each kill, which then meets records on their way.
                send(expected[first : first + 1])
                until(
                    lambda first=first: (
                        receiving.done() or (receiver.position and receiver.position.offset > first)
                    )
                )
                sending = background(send, expected[first + 1 : first + share])
                time.sleep(seeded.uniform(0, 0.01))
                node.restart()
                sending.result()
            sender.seal()
            received = receiving.result()
        assert [record.offset for record in received] == list(range(RECORDS))
        assert payloads(received) == expected
        assert read(target, **SECURE) == received


def test_cancelled_waits_lose_and_repeat_nothing(target):
    async def main():
        async with aio.Sender(target, **PATIENT) as sender, aio.Receiver(target, **PATIENT) as receiver:
            seeded = random.Random(2)
            for number in range(50):
                await sender.send(str(number))
                while True:
                    waits = [asyncio.create_task(wait()) for wait in (receiver.recv, sender.flush)]
                    for _ in range(seeded.randrange(5)):
                        await asyncio.sleep(0)
                    for wait in waits:
                        wait.cancel()
                    await asyncio.wait(waits)
                    if not waits[0].cancelled():
                        assert int(waits[0].result().payload) == number
                        break

    asyncio.run(main())


def test_every_job_is_done_through_kills_of_the_node(api, node, target):
    def handle(job):
        if job.offset in kills:
            kills.remove(job.offset)
            node.restart()
        return job.payload

    kills = {50, 100, 150}
    fill(target, numbers(200), seal=True)
    api.Worker(target).run(handle)
    assert not kills
    assert set(payloads(read(f"{target}.results"))) == set(numbers(200))
