import re

import pytest
from conftest import ROOT, fill, numbers, payloads, until

import netchan
from netchan.core.pattern import Pattern
from netchan.core.subscriber import SHARED_WINDOW


def by_channel(records):
    found = {}
    for record in records:
        found.setdefault(record.channel.partition("/")[2], []).append(record.payload)
    return found


def test_patterns_match_as_in_the_specification():
    rows = re.findall(r"\| `(.+)` \| `(.+)` \| (yes|no) \|", (ROOT / "spec/18-patterns.md").read_text())
    assert rows
    for pattern, name, matches in [*rows, ("[a]?*", "[a]?b", "yes"), ("[a]?*", "ab", "no")]:
        assert Pattern(pattern).matches(name) == (matches == "yes")


@pytest.mark.parametrize("text", ["a**", "**/**", "*//a", "* a", "**@1", "*@x", "../*", "a" * 255 + "*"])
def test_an_invalid_pattern_is_refused(text):
    with pytest.raises(ValueError, match="pattern"):
        netchan.aio.Receiver(f"127.0.0.1:1/{text}")


def test_later_channels_arrive_whole_and_once_through_kills_of_the_node(api, node, target):
    lines = [b"%02000d" % number for number in range(1000)]  # more than a window
    fill(f"{target}/a", ["old"])
    with api.Receiver(f"{target}/*") as receiver:
        fill(f"{target}/a/other", ["other"])
        records = []
        for name in "abc":
            fill(f"{target}/{name}", lines, seal=name == "a")
            records += receiver.recv_batch()
            node.restart()
        node.kill()
        node.command("send", f"{target.partition('/')[2]}/d", "--listen", "none", input=b"new\n")
        node.start()
        while len(records) < 3001:
            records += receiver.recv_batch()
        assert by_channel(records) == {"a": lines, "b": lines, "c": lines, "d": [b"new"]}
        with pytest.raises(netchan.Timeout):
            receiver.recv(timeout=0.05)


@pytest.mark.parametrize("cursor", [None, "c"])
def test_the_next_run_continues_in_old_new_and_replaced_channels(api, node, target, cursor, caplog):
    for name in "ab":
        fill(f"{target}/{name}", numbers(3))
    with api.Receiver(f"{target}/*", start="earliest", cursor=cursor) as receiver:
        seen = by_channel(receiver.recv() for _ in range(4))
        with pytest.raises(ValueError, match="positions"):
            _ = receiver.position
        if cursor:
            node.restart()
            receiver.commit()
    node.command("rm", f"{target}/b", "--yes")
    for name in "abc":
        fill(f"{target}/{name}", ["3"])
    start = "latest" if cursor else receiver.positions
    with api.Receiver(f"{target}/*", start=start, cursor=cursor, follow=False) as receiver:
        assert by_channel(receiver) == {"a": numbers(len(seen["a"]), 4), "b": [b"3"], "c": [b"3"]}
    assert "/b was deleted" in caplog.text


def test_a_cursor_begins_before_any_channel_and_can_be_taken(api, target):
    api.Receiver(f"{target}/**", start="latest", cursor="c").close()
    for name in "ab":
        fill(f"{target}/{name}", numbers(2))
    with api.Receiver(f"{target}/**", cursor="c") as first, api.Receiver(f"{target}/**", cursor="c"):
        assert first.recv().payload == b"0"
        for step in first.commit, first.recv:
            with pytest.raises(netchan.Refused, match="CURSOR_TAKEN"):
                step()


def test_receiving_continues_after_a_gap_and_a_deleted_channel(api, node, target):
    fill(f"{target}/a", numbers(3))
    node.command("truncate", f"{target}/a", "--before", "2", "--yes")
    with api.Receiver(f"{target}/*", start=0, cursor="c") as receiver:
        with pytest.raises(netchan.Gap, match="/a: records 0 to 1"):
            receiver.recv()
        assert receiver.recv().payload == b"2"
        node.command("rm", f"{target}/a", "--yes")
        receiver.commit()
        fill(f"{target}/a", ["again"])
        assert receiver.recv().payload == b"again"


def test_more_channels_than_streams_share_one_window_and_a_cursor(target):
    for name, count in ("a", 255), ("b", 25):
        settings = netchan.Settings(partitions=count)
        fill(f"{target}/{name}", [bytes(120_000)] * count, settings=settings, durability="os")
    options = {"cursor": "c", "follow": False, "open_timeout": None}
    with netchan.Receiver(f"{target}/*", start="earliest", **options) as receiver:
        until(lambda: receiver._session._held >= SHARED_WINDOW - 2**20)
        assert receiver._session._held < 1.75 * SHARED_WINDOW
        assert len(by_channel(receiver)) == 280
        receiver.commit()
    fill(f"{target}/bb", ["new"])
    with netchan.Receiver(f"{target}/b*", **options) as receiver:  # its cursors are on a later page
        assert payloads(receiver) == [b"new"]
