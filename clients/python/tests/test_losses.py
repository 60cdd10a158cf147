"""Losses that only the node knows of."""

from datetime import timedelta

import pytest
from conftest import NETCHAN, fill, numbers, payloads, read

import netchan


def test_a_time_before_deleted_records_is_a_gap(api, node, target):
    fill(target, numbers(10))
    node.command("truncate", target, "--before", "6", "--yes")
    with api.Receiver(target, start=timedelta(hours=1), follow=False) as receiver:
        with pytest.raises(netchan.Gap, match="records 0 to 5 are gone"):
            receiver.recv()
        assert payloads(receiver) == numbers(6, 10)


def test_a_restored_cursor_is_told_a_rollback_until_it_commits(node, tmp_path):
    bucket = f"file://{tmp_path}/bucket"
    with netchan.Node(tmp_path / "own", program=NETCHAN, bucket=bucket) as own:
        fill("a", numbers(2), node=own)
        with netchan.Receiver("a", start=0, cursor="c", node=own) as receiver:
            receiver.recv()
            receiver.commit()
    node.command("restore", bucket, "--data-dir", tmp_path / "restored")
    with netchan.Node(tmp_path / "restored", program=NETCHAN) as restored:
        with netchan.Receiver("a", cursor="c", node=restored) as receiver:
            with pytest.raises(netchan.Truncated, match="from offset 1 on"):
                receiver.recv()
            receiver.commit()
        assert payloads(read("a", cursor="c", node=restored)) == numbers(1, 2)
