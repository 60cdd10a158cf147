"""proxy.py HOST SEED PORT:TARGET...: forwards each port, and cuts three of four connections after a drawn number of bytes."""

import asyncio
import contextlib
import functools
import math
import random
import sys

HOST = sys.argv[1]
DRAWS = random.Random(sys.argv[2])


async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, left: float) -> None:
    with contextlib.suppress(OSError):
        while left > 0 and (data := await reader.read(int(min(left, 65536)))):
            left -= len(data)
            writer.write(data)
            await writer.drain()
    writer.close()


async def serve(target: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    limits = [math.inf, math.inf]
    if DRAWS.random() < 0.75:
        limits[DRAWS.randrange(2)] = int(2 ** DRAWS.uniform(7, 13))
    with contextlib.suppress(OSError), contextlib.closing(writer):
        far_reader, far_writer = await asyncio.open_connection(HOST, target)
        await asyncio.gather(carry(reader, far_writer, limits[0]), carry(far_reader, writer, limits[1]))


async def main() -> None:
    for pair in sys.argv[3:]:
        port, target = pair.split(":")
        await asyncio.start_server(functools.partial(serve, int(target)), HOST, int(port))
    print("ready", flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
