import json
import shutil
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from conftest import fill, numbers, payloads

import netchan


def test_python_reads_a_compressed_channel_of_the_program(api, node, target):
    lines = [b"line %0100d" % number for number in range(2000)]
    fill(target, [], settings=netchan.Settings(compression="lz4"))
    node.command("send", target, "--seal", input=b"\n".join(lines))
    assert json.loads(node.command("info", target, "--json"))["bytes"] < 100_000
    with api.Receiver(target, start="earliest") as receiver:
        assert payloads(receiver) == lines


def test_each_kind_of_start_selects_its_records(api, target):
    fill(target, numbers(10))
    past, future = datetime(1969, 1, 1, tzinfo=UTC), datetime(2200, 1, 1)
    starts = {"earliest": 0, "latest": 10, 4: 4, -3: 7, timedelta(days=1): 0, past: 0, future: 10}
    for start, first in starts.items():
        with api.Receiver(target, start=start, follow=False) as receiver:
            assert payloads(receiver) == numbers(first, 10)


def test_batches_have_each_record_once(api, target):
    fill(target, numbers(20_000), seal=True)
    with api.Receiver(target, start=3) as receiver:
        records = [receiver.recv()]
        while batch := receiver.recv_batch():
            records += batch
            assert receiver.position.offset == batch[-1].offset + 1
    assert payloads(records) == numbers(3, 20_000)


def test_a_saved_position_continues_within_a_batch(api, target):
    fill(target, numbers(10), seal=True)
    with api.Receiver(target, start="earliest") as receiver:
        receiver.recv()
    with api.Receiver(target, start=netchan.Position.parse(str(receiver.position))) as receiver:
        assert payloads(receiver) == numbers(1, 10)


@pytest.mark.parametrize("exists", [True, False])
def test_records_that_are_sent_between_connections_arrive(api, node, target, exists):
    if exists:
        fill(target, [b"old"])
    with api.Receiver(target) as receiver:
        with pytest.raises(netchan.Timeout):
            receiver.recv(timeout=0.01)
        node.kill()
        node.command("send", target.partition("/")[2], "--seal", "--listen", "none", input=b"new\n")
        node.start()
        assert payloads(receiver) == [b"new"]


def test_the_node_applies_and_checks_filters(api, target):
    fill(target, numbers(30_000), seal=True)
    with api.Receiver(target, start=5, filter="payload in (3, 7, 20000)") as receiver:
        assert [(record.offset, record.payload) for record in receiver] == [(7, b"7"), (20_000, b"20000")]
        assert receiver.position.offset == 30_000
    with pytest.raises(netchan.Refused, match="FILTER") as refused:
        api.Receiver(target, filter="key = 'a'")
    assert refused.value.offset == 4


def test_deleted_records_are_reported(api, node, target):
    fill(target, numbers(10))
    node.command("truncate", target, "--before", "6", "--yes")
    with api.Receiver(target, start=2, follow=False) as receiver:
        with pytest.raises(netchan.Gap, match=r"records 2 to 5 are gone \(retention\)"):
            receiver.recv()
        assert payloads(receiver) == numbers(6, 10)


def test_a_rollback_is_reported(api, node, target, tmp_path):
    fill(target, [b"kept"])
    node.kill()
    subprocess.check_call(["cp", "-a", node.data, tmp_path / "backup"])
    node.start()
    with api.Receiver(target) as receiver:
        fill(target, [b"lost"])
        assert receiver.recv().payload == b"lost"
        node.kill()
        shutil.rmtree(node.data)
        (tmp_path / "backup").rename(node.data)
        node.start()
        with pytest.raises(netchan.Truncated, match="from offset 1 on"):
            receiver.recv()
        fill(target, [b"new"], seal=True)
        assert [(record.offset, record.payload) for record in receiver] == [(1, b"new")]


def test_a_deleted_channel_is_not_taken_for_a_sealed_one(api, node, target):
    fill(target, [])
    with api.Receiver(target) as receiver:
        node.command("rm", target, "--yes")
        with pytest.raises(netchan.Refused, match="DELETED"):
            receiver.recv()


def test_a_new_cursor_begins_at_the_first_record(api, target):
    fill(f"{target}/a", numbers(2))
    for number, name in enumerate("a*"):
        for options, expected in [
            ({"cursor": f"new{number}"}, numbers(2)),
            ({"cursor": f"late{number}", "start": "latest"}, []),
            ({}, []),
        ]:
            with api.Receiver(f"{target}/{name}", follow=False, **options) as receiver:
                assert payloads(receiver) == expected


def test_a_cursor_continues_after_its_last_commit(api, node, target):
    with api.Receiver(target, cursor="c") as receiver:
        fill(target, numbers(5), seal=True)
        receiver.recv()
        node.restart()
        receiver.commit()
        receiver.recv()
    for expected in numbers(1, 5), []:
        with api.Receiver(target, cursor="c") as receiver:
            assert payloads(receiver) == expected
            receiver.commit()


def test_a_receiver_whose_cursor_is_taken_delivers_no_more(api, target):
    fill(target, numbers(5), seal=True)
    with api.Receiver(target, start="earliest", cursor="c") as first, api.Receiver(target, cursor="c"):
        first.recv()
        for step in first.commit, first.recv:
            with pytest.raises(netchan.Refused, match="CURSOR_TAKEN"):
                step()
