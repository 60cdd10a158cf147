"""The backend of a chat whose answers go on after a reload, a restart of the node, or a token's expiry.

It writes each user's text to a channel, and signs tokens with which their browser reads only that one.
docs/web-apps.md says how to run it.
"""

import argparse
import hashlib
import json
import re
import secrets
import threading
import time
from collections.abc import Iterator
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import jwt

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("key_file", type=Path)
parser.add_argument("--node", default="http://127.0.0.1:4437")
parser.add_argument("--port", type=int, default=8000)
parser.add_argument("--token-seconds", type=int, default=600)
options = parser.parse_args()
KEY = re.findall(r"^[^#\s]+", options.key_file.read_text(), re.MULTILINE)[-1]  # the newest, without comments
MAX_QUESTION = 10_000


def sign(rights: str, channel: str, seconds: int) -> str:
    return jwt.encode({"exp": int(time.time()) + seconds, "netchan": {rights: [channel]}}, KEY, "HS256")


def write(method: str, channel: str, texts: list[str], headers: dict[str, str]) -> None:
    """Tries for five minutes. That is safe for a PUT, and for a POST that names its producer."""
    url, body = f"{options.node}/v1/stream/{channel}", json.dumps(texts, ensure_ascii=False).encode()
    token = sign("create,publish", channel, 3600)
    headers = {**headers, "Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    deadline = time.monotonic() + 300
    while True:
        try:
            with urlopen(Request(url, body, headers, method=method), timeout=30):
                return
        except (OSError, HTTPException) as error:
            is_final = isinstance(error, HTTPError) and error.code < 500 and error.code != 429
            if is_final or time.monotonic() > deadline:
                raise
        time.sleep(0.5)


def think(question: str) -> Iterator[str]:
    """A language model would stand here."""
    yield f"\n> {question}\n"
    for word in reversed(question.split()):
        time.sleep(0.1)
        yield f"{word} "


def answer(channel: str, question: str) -> None:
    # The next question has a higher epoch, so the node refuses the rest of this answer.
    producer = {"Producer-Id": "backend", "Producer-Epoch": str(time.time_ns() // 1000)}
    try:
        write("PUT", channel, [], {})
        for number, text in enumerate(think(question)):
            write("POST", channel, [text], {**producer, "Producer-Seq": str(number)})
    except HTTPError as error:
        if "Producer-Epoch" not in error.headers:
            raise


class Handler(BaseHTTPRequestHandler):
    def channel(self) -> str | None:
        """Your login would stand here. The hash keeps wildcards out of the token."""
        session = re.search(r"(?:^|; *)session=([^;]+)", self.headers.get("Cookie", ""))
        return f"chat/{hashlib.sha256(session[1].encode()).hexdigest()}" if session else None

    def do_GET(self) -> None:
        self.send_response(200)
        if not self.channel():
            self.send_header("Set-Cookie", f"session={secrets.token_hex()}; Path=/; HttpOnly; SameSite=Lax")
        self.send_body("text/html", Path(__file__).with_name("index.html").read_bytes())

    def do_POST(self) -> None:
        channel, length = self.channel(), int(self.headers.get("Content-Length", 0))
        if channel and self.path == "/url":
            write("PUT", channel, [], {})
            reply = f"/v1/stream/{channel}?token={sign('read', channel, options.token_seconds)}"
        elif channel and self.path == "/ask" and 0 < length <= MAX_QUESTION:
            question, reply = self.rfile.read(length).decode(errors="replace"), ""
            threading.Thread(target=answer, args=(channel, question)).start()
        else:
            self.send_error(400)
            return
        self.send_response(200)
        self.send_body("text/plain", reply.encode())

    def send_body(self, media_type: str, body: bytes) -> None:
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


with ThreadingHTTPServer(("127.0.0.1", options.port), Handler) as server:
    print(f"the backend listens on 127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
