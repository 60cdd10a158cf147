import re
import struct
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from conftest import ROOT, fill, numbers, payloads, until
from scripted import LOG, Scripted

import netchan
from netchan.core import frames
from netchan.core.frames import Type
from netchan.core.pattern import Pattern
from netchan.core.subscriber import SHARED_WINDOW


def by_channel(records):
    found = {}
    for record in records:
        found.setdefault(record.channel.partition("/")[2], []).append(record.payload)
    return found


def records_and_gaps(receiver):
    records, gaps = [], []
    while True:
        try:
            if not (record := receiver.recv()):
                return records, gaps
            records.append(record)
        except netchan.Gap as gap:
            gaps.append((gap.channel.partition("/")[2], gap.start, gap.end))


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
        records, gaps = records_and_gaps(receiver)
    assert by_channel(records) == {"a": numbers(len(seen["a"]), 4), "b": [b"3"], "c": [b"3"]}
    assert gaps == ([("b", len(seen["b"]), 3)] if len(seen["b"]) < 3 else [])
    assert "/b was deleted" in caplog.text


@pytest.mark.parametrize("cursor", [None, "c"])
def test_the_unread_records_of_deleted_channels_are_gaps_until_a_commit(api, node, target, cursor):
    def run(start, commits=True):
        with api.Receiver(f"{target}/*", start=start, cursor=cursor, follow=False) as receiver:
            records, gaps = records_and_gaps(receiver)
            if cursor and commits:
                receiver.commit()
        return len(records), gaps, "earliest" if cursor else receiver.positions

    for name in "abc":
        fill(f"{target}/{name}", numbers(2))
    count, gaps, start = run("earliest")
    assert (count, gaps) == (6, [])
    for name in "a", "unseen":
        fill(f"{target}/{name}", numbers(3))
    for name in "a", "b", "unseen":
        node.command("rm", f"{target}/{name}", "--yes")
    expected = 0, [("a", 2, 5), ("unseen", 0, 3)]
    assert run(start, commits=False)[:2] == expected
    count, gaps, start = run(start)
    assert (count, gaps) == expected
    assert run(start)[:2] == (0, [])


# NC-REM-022
@pytest.mark.parametrize("cursor", [None, "c"])
def test_a_start_at_a_time_gets_the_gaps_of_the_channels_deleted_since(api, node, target, cursor):
    def gaps(start):
        with api.Receiver(f"{target}/*", start=start, cursor=cursor, follow=False) as receiver:
            return records_and_gaps(receiver)[1]

    fill(f"{target}/idle", numbers(1))
    since = datetime.now(UTC)
    fill(f"{target}/brief", numbers(2))
    node.command("rm", f"{target}/*", "--yes")
    assert gaps(since) == [("brief", 0, 2)]
    if not cursor:
        assert sorted(gaps(timedelta(hours=1))) == [("brief", 0, 2), ("idle", 0, 1)]


def test_positions_without_a_place_get_the_gaps_of_their_own_logs(api, node, target):
    fill(f"{target}/a", numbers(1))
    with api.Receiver(f"{target}/*", start="earliest", follow=False) as receiver:
        [record] = receiver
    saved = {record.channel: receiver.positions[record.channel]}
    saved[f"{record.channel}-lost"] = netchan.Position(bytes(range(16)), 1, 7)
    for name in "a", "earlier":
        fill(f"{target}/{name}", numbers(2))
        node.command("rm", f"{target}/{name}", "--yes")
    with api.Receiver(f"{target}/*", start=saved, follow=False) as receiver:
        assert records_and_gaps(receiver) == ([], [("a", 1, 3), ("a-lost", 7, 7)])


def test_a_gap_comes_after_the_records_of_its_log_and_before_those_of_the_next(api, node, target):
    lines = [bytes(60_000)] * 200  # more than a window
    with api.Receiver(f"{target}/*") as receiver:
        fill(f"{target}/a", lines)
        node.command("rm", f"{target}/a", "--yes")
        fill(f"{target}/a", ["again"])
        records = []
        with pytest.raises(netchan.Gap) as gap:
            records.extend(iter(receiver.recv, None))
        assert (gap.value.start, gap.value.end, gap.value.reason) == (len(records), 200, "deleted")
        assert receiver.recv().payload == b"again"


def test_opening_goes_on_while_the_node_answers(monkeypatch):
    receiver = netchan.aio.Receiver("127.0.0.1:1/*", open_timeout=10)
    node = Scripted(receiver._session)
    monkeypatch.setattr("netchan._handle.time", SimpleNamespace(monotonic=lambda: node.now))
    timeouts = receiver._open_timeouts()
    assert next(timeouts) == 10
    listed = frames.encode(Type.WATCHED, 1, struct.pack("<?HB1s16s", False, 1, 1, b"a", LOG))
    for piece in listed[:20], listed[20:]:
        node.now += 9
        receiver._session.receive(piece, node.now)
        node.now += 1
        assert next(timeouts) == 9
    node.now += 9
    node.send(Type.PONG, "<Q", 0, stream=0)
    assert next(timeouts, None) is None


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
