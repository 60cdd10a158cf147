"""Runs the protocol's Python client for clients.test.mjs.

client.py write URL TYPE            appends each line of stdin, which is a record in base64
client.py read URL TYPE MODE BYTES  prints the stream, and ends a live read after that many bytes
"""

import base64
import json
import sys
from collections.abc import Iterator

from durable_streams import DurableStream, LiveMode, stream

JSON = "application/json"
MODES: dict[str, LiveMode] = {"catch-up": False, "long-poll": "long-poll", "sse": "sse"}
TIMEOUT = 300


def write(url: str, content_type: str) -> None:
    with DurableStream.create(url, content_type=content_type, timeout=TIMEOUT) as handle:
        for record in map(base64.b64decode, sys.stdin):
            handle.append(json.loads(record) if content_type == JSON else record)


def parts(url: str, content_type: str, live: LiveMode) -> Iterator[bytes]:
    with stream(url, offset="-1", live=live, timeout=TIMEOUT) as response:
        if content_type == JSON:
            for value in response.iter_json():
                yield json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()
        elif live == "sse":
            # This version of the client does not decode binary events.
            yield from map(base64.b64decode, response.iter_text())
        else:
            yield from response


def read(url: str, content_type: str, live: LiveMode, remaining: int) -> None:
    for part in parts(url, content_type, live):
        sys.stdout.buffer.write(part)
        sys.stdout.buffer.flush()
        remaining -= len(part)
        # This version of the client does not know that streams can be closed.
        if live and remaining <= 0:
            break


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", url, content_type]:
            write(url, content_type)
        case ["read", url, content_type, mode, size]:
            read(url, content_type, MODES[mode], int(size))
        case _:
            sys.exit(__doc__)
