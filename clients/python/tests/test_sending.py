import shutil
import subprocess
import sys

import pytest
from conftest import fill, numbers, payloads, read

import netchan
from netchan import Code

MIB = 1024 * 1024


def test_the_program_reads_what_python_sends(api, node, target):
    with api.Sender(target) as sender:
        sender.send("café", key="k", headers={"by": b"card"})
        sender.seal()
    assert (
        node.command("recv", target, "--from", "earliest", "--format", "%k %h{by} %s")
        == "k card café\n".encode()
    )


def test_keys_and_headers_arrive_unchanged(api, target):
    reused = bytearray(b"before")
    with api.Sender(target) as sender:
        sender.send(b"", key=b"")
        sender.send(reused, headers=[("a", "1"), ("a", b"")])
        reused[:] = b"after"
    assert [(record.payload, record.key, record.headers) for record in read(target)] == [
        (b"", b"", ()),
        (b"before", None, (("a", b"1"), ("a", b""))),
    ]


def test_a_record_may_reach_all_limits_and_exceed_none(api, target):
    largest = {"payload": bytes(16 * MIB), "key": bytes(65_536), "headers": {"h": bytes(65_529)}}
    with api.Sender(target) as sender:
        for excess in (
            {"payload": bytes(16 * MIB + 1)},
            {"key": bytes(65_537)},
            {"headers": {"h": bytes(65_530)}},
        ):
            with pytest.raises(ValueError, match="the limit is"):
                sender.send(**{"payload": b""} | excess)
        with pytest.raises(TypeError, match="must be bytes or str"):
            sender.send(5)
        sender.send(bytes(60_000))
        sender.send(**largest)
        sender.send(b"last")
    assert [len(record.payload) for record in read(target)] == [60_000, 16 * MIB, 4]


@pytest.mark.parametrize("durability", ["sync", "interval", "os"])
def test_a_full_queue_waits_for_the_node(api, node, target, durability):
    with api.Sender(target, durability=durability) as sender:
        node.kill()
        for number in range(9):
            sender.send(bytes([number]) * MIB, timeout=0)
        with pytest.raises(netchan.Timeout, match="room in the queue"):
            sender.send(b"not queued", timeout=0.01)
        with pytest.raises(TimeoutError):
            sender.flush(timeout=0)
        node.start()
        sender.send(bytes([9]))
        sender.flush()
        assert sender.acknowledged == 10
    assert [record.payload[0] for record in read(target)] == list(range(10))


def test_closing_reports_records_that_are_not_acknowledged(api, node, target):
    sender = api.Sender(target, close_timeout=0.01)
    node.kill()
    sender.send(b"stuck")
    with pytest.raises(netchan.Timeout, match="acknowledgements"):
        sender.close()
    with pytest.raises(netchan.Closed):
        sender.send(b"late")


def test_a_sealed_channel_refuses_records(api, target):
    fill(target, [], seal=True)
    with pytest.raises(netchan.Refused) as refused, api.Sender(target) as sender:
        sender.send(b"late")
    assert refused.value.code == Code.SEALED


def test_a_missing_channel_is_an_error_without_create(api, target):
    with pytest.raises(netchan.Refused, match="NO_CHANNEL"):
        api.Sender(target, create=False)


def test_a_restored_backup_is_reported(api, node, target, tmp_path):
    with api.Sender(target) as sender:
        node.kill()
        subprocess.check_call(["cp", "-a", node.data, tmp_path / "backup"])
        node.start()
        sender.send(b"lost")
        sender.flush()
        node.kill()
        shutil.rmtree(node.data)
        (tmp_path / "backup").rename(node.data)
        sender.send(b"next")
        node.start()
        with pytest.raises(netchan.Uncertain, match="records from 0 on"):
            sender.flush()


def test_a_program_that_forgets_to_close_loses_nothing(target):
    program = f"import netchan\nsender = netchan.Sender({target!r}, open_timeout=None)\n"
    program += "for number in range(5000): sender.send(str(number))"
    subprocess.check_call([sys.executable, "-c", program])
    assert payloads(read(target)) == numbers(5000)
