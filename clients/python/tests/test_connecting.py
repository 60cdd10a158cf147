import asyncio
import itertools
import signal
import socket
import ssl
import subprocess
from contextlib import closing, suppress
from datetime import timedelta

import pytest
from conftest import NETCHAN, PATIENT, TOKEN, Node, background, fill, numbers, payloads, read, until

import netchan
from netchan import aio
from netchan._driver import MAX_UNWRITTEN
from netchan._endpoint import Endpoint
from netchan._loop_driver import _Socket


def certificate(directory, name, *flags, key=("ec", "-pkeyopt", "ec_paramgen_curve:P-256")):
    files = directory / f"{name}.pem", directory / f"{name}.key"
    command = ["openssl", "req", "-x509", "-nodes", "-newkey", *key, "-subj", f"/CN={name}", *flags]
    subprocess.check_call([*command, "-out", files[0], "-keyout", files[1]])
    return files


@pytest.mark.parametrize("tls", [False, True])
def test_only_the_right_token_is_accepted(api, tmp_path, tls):
    with Node(tmp_path, "--token", TOKEN) as node:
        api.Sender(node.target(), token=TOKEN, tls=tls).close()
        for token, code in (None, "AUTH_REQUIRED"), ("wrong", "AUTH_FAILED"):
            with pytest.raises(netchan.Refused, match=code):
                api.Sender(node.target(), token=token, tls=tls)


def test_a_node_without_the_token_is_refused(api, target):
    with pytest.raises(netchan.Refused, match="the node has none"):
        api.Sender(target, token=TOKEN, tls=True)


@pytest.mark.parametrize("key", [{}, {"key": ["rsa:2048"]}])
@pytest.mark.parametrize("digest", ["-sha256", "-sha384", "-sha512"])
def test_both_sides_hash_a_certificate_alike(tmp_path, key, digest):
    public, private = certificate(tmp_path, "node", digest, **key)
    with Node(tmp_path, "--token", TOKEN, "--tls-cert", public, "--tls-key", private) as node:
        fill(target := node.target(), [b"x"], token=TOKEN, tls=True)
        assert payloads(read(target, token=TOKEN, tls=True)) == [b"x"]


def test_an_authority_vouches_for_both_sides(api, tmp_path):
    ca, ca_key = certificate(tmp_path, "ca")
    extensions = "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"
    public, private = certificate(tmp_path, "node", "-CA", ca, "-CAkey", ca_key, *extensions)
    own = {"tls_cert": public, "tls_key": private}
    with Node(tmp_path, "--tls-ca", ca, "--tls-cert", public, "--tls-key", private) as node:
        api.Sender(node.target(), tls_ca=ca, **own).close()
        with pytest.raises(netchan.Refused, match="certificate is invalid"):
            api.Sender(node.target(), tls_ca=certificate(tmp_path, "other")[0], **own)


def test_a_proof_does_not_pass_a_relay_with_another_certificate(tmp_path):
    inward = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    inward.load_cert_chain(*certificate(tmp_path, "relay"))
    ended = asyncio.Event()

    async def copy(reader, writer):
        with closing(writer), suppress(OSError):
            while data := await reader.read(4096):
                writer.write(data)
        with suppress(OSError):
            await writer.wait_closed()

    async def relay(reader, writer):
        outward = Endpoint(node.target(), {"tls": True}).tls
        from_node, to_node = await asyncio.open_connection("127.0.0.1", node.port, ssl=outward)
        await asyncio.gather(copy(reader, to_node), copy(from_node, writer))
        ended.set()

    async def main():
        async with await asyncio.start_server(relay, "127.0.0.1", 0, ssl=inward) as server:
            port = server.sockets[0].getsockname()[1]
            with pytest.raises(netchan.Refused, match="AUTH_FAILED"):
                await aio.Sender(f"127.0.0.1:{port}/a", token=TOKEN, tls=True, **PATIENT).open()
            await ended.wait()

    with Node(tmp_path, "--token", TOKEN) as node:
        asyncio.run(main())


def test_tls_is_the_default_beyond_loopback():
    # An Endpoint only parses, and connects to nothing.
    expected = {"127.0.0.1": False, "[::1]": False, "localhost": False, "192.0.2.1": True, "a.invalid": True}
    assert {host: bool(Endpoint(f"{host}:1/a", {}).tls) for host in expected} == expected


def test_opening_gives_up_on_a_node_that_is_down(api, node, target):
    node.kill()
    with pytest.raises(netchan.Timeout, match=f"{target}: timed out waiting for the node"):
        api.Receiver(target, open_timeout=0.1)


@pytest.mark.parametrize("name", ["", "a b", "a//b", "../a", "a/*", "a@01", "a@1024", "a\x85", "a" * 256])
def test_an_invalid_name_is_refused_before_connecting(name):
    with pytest.raises(ValueError, match="channel's name"):
        aio.Sender(f"127.0.0.1:1/{name}")


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        (aio.Sender, "target", "orders"),
        (aio.Sender, "target", "127.0.0.1:65536/a"),
        (aio.Sender, "target", "127.0.0.1:1,/a"),
        (aio.Sender, "target", "127.0.0.1:1," * 16 + "127.0.0.1:1/a"),
        (aio.Sender, "node", "data"),
        (aio.Sender, "data_dir", "data"),
        (aio.Sender, "token", ""),
        (aio.Sender, "token", "x" * 1025),
        (aio.Sender, "tls_authority", "misspelt"),
        (aio.Sender, "tls", "always"),
        (aio.Sender, "durability", "fast"),
        (aio.Receiver, "start", "first"),
        (aio.Receiver, "start", timedelta(-1)),
        (aio.Receiver, "filter", "x" * 4097),
        (aio.Receiver, "cursor", "x" * 65),
        (aio.Worker, "name", "x" * 65),
        (aio.Worker, "lease", 0),
        (aio.Worker, "attempts", -1),
        (aio.Worker, "assign", "key"),
        (aio.Caller, "group", "a b"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_an_invalid_argument_is_named(kind, name, value):
    with pytest.raises((ValueError, TypeError), match=name):
        kind(**{"target": "127.0.0.1:1/a", name: value})


def test_an_asyncio_object_has_to_be_opened():
    with pytest.raises(netchan.Closed, match="async with"):
        asyncio.run(aio.Sender("127.0.0.1:1/a").send(b""))


def test_a_peer_that_does_not_read_is_left():
    async def main():
        near, far = socket.socketpair()
        with far:
            protocol = _Socket(lambda tls: None, lambda data: None)
            await asyncio.get_running_loop().create_connection(lambda: protocol, sock=near)
            protocol.write(bytes(MAX_UNWRITTEN))
            protocol.write(bytes(MAX_UNWRITTEN // 4))
            assert not protocol.ended.is_set()
            protocol.write(b"x")
            assert "does not read" in str(protocol.reason)

    asyncio.run(main())


def test_the_token_comes_from_the_environment(tmp_path, monkeypatch):
    monkeypatch.setenv("NETCHAN_TOKEN", TOKEN)
    with Node(tmp_path, "--token", TOKEN) as node:
        fill(target := node.target(), [b"a"])
        assert payloads(read(target)) == [b"a"]
        with pytest.raises(netchan.Refused, match="requires a token"):
            read(target, token=None)


def test_a_sender_and_a_receiver_go_on_through_ten_takeovers(api, tmp_path):
    flags = "--bucket", f"file://{tmp_path}/bucket", "--bucket-mode", "safe", "--takeover-after", "1s"

    def serves(node):
        return subprocess.run([NETCHAN, "ls", f"{node.address}/"], capture_output=True).returncode == 0

    with Node(tmp_path / "a", *flags) as first, Node(tmp_path / "b", *flags) as second:
        target = f"{second.address},{first.address}/orders"
        with api.Sender(target) as sender, api.Receiver(target, start="earliest") as receiver:
            receiving = background(list, receiver)
            for takeover in range(10):
                owner = next(filter(serves, itertools.cycle([first, second])))
                for number in range(100 * takeover, 100 * takeover + 99):
                    sender.send(str(number))
                # A frozen node keeps its connections open.
                owner.signal(signal.SIGSTOP if takeover == 0 else signal.SIGKILL)
                sender.send(str(100 * takeover + 99))
                sender.flush()
                until(lambda: receiving.done() or receiver.position.offset == sender.acknowledged)
                owner.restart()
            sender.seal()
            assert payloads(receiving.result()) == numbers(1000)
