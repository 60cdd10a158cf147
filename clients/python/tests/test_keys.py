"""State by key, with a real node."""

import asyncio
import os
import random
import subprocess
import sys

import pytest
from conftest import PATIENT, Node, background, fill, numbers, payloads, read, until

import netchan
from netchan import Code, NewRecord, Position, Settings, aio

INDEXED, LATEST = Settings(keys="indexed"), Settings(keys="latest")
PAGE = 60 * 1024
TRANSFERS = int(os.environ.get("NETCHAN_TRANSFERS", "15"))  # between two kills


def put(sender, key, *values, **options):
    return sender.append([NewRecord(value, key=key) for value in values], **options)


def refusal(function, *args, **kwargs):
    with pytest.raises(netchan.Refused) as raised:
        function(*args, **kwargs)
    return raised.value


def test_a_lookup_has_the_records_of_a_receiver_and_a_position_to_start_one(api, target):
    with api.Sender(target, settings=INDEXED) as sender, api.Lookup(target) as lookup:
        assert (lookup.get("a").record, lookup.history("a").records) == (None, [])
        sender.append([NewRecord("1", key="a"), "no key", NewRecord("2", key=""), NewRecord("3", key="ab")])
        sender.append([NewRecord("4", key=b"a", headers={"by": "ann"}), NewRecord("", key=bytes(1024))])
        for key in b"a", b"", b"ab", bytes(1024):
            expected = [record for record in read(target) if record.key == key]
            assert (lookup.history(key).records, lookup.get(key).record) == (expected, expected[-1])
        newest = lookup.get("a")
        assert (newest.record.channel, newest.position.offset) == (target.partition("/")[2], 6)
        put(sender, "a", "later")
        with api.Receiver(target, start=newest.position, follow=False) as receiver:
            assert payloads(receiver) == [b"later"]


@pytest.mark.parametrize("settings", [INDEXED, LATEST], ids=["indexed", "latest"])
def test_lookups_hide_a_deletion_and_receivers_of_values_see_it(api, target, settings):
    with api.Sender(target, json=True, settings=settings) as sender, api.Lookup(target) as lookup:
        put(sender, "a", {"n": 1}, None)
        before = lookup.get("a")
        assert (before.record.json(), before.record.is_deletion) == (None, False)
        assert sender.delete_key("a", if_keys_unchanged=before.position) == 2
        assert (lookup.get("a").record, lookup.history("a").records) == (None, [])
        with pytest.raises(netchan.Conflict):
            sender.delete_key("a", if_keys_unchanged=before.position)
        sender.append([NewRecord([2], key="a"), NewRecord.deletion("b")])
        assert [record.json() for record in lookup.history("a").records] == [[2]]
    records = read(target)
    deletions = [(record.offset, record.key, record.payload) for record in records if record.is_deletion]
    assert deletions == [(2, b"a", b""), (4, b"b", b"")]
    with pytest.raises(ValueError, match="is_deletion"):
        records[2].json()


def test_only_the_keys_of_an_append_can_make_it_conflict(api, node, target):
    with api.Sender(target, settings=INDEXED) as sender, api.Lookup(target) as lookup:
        empty = lookup.get("a").position
        put(sender, "b", "1")
        assert put(sender, "a", "2", if_keys_unchanged=empty) == 1
        now = lookup.get("a").position
        foreign = Position(bytes(range(16)), now.epoch, now.offset)
        with pytest.raises(netchan.Refused, match="OTHER_LOG"):
            put(sender, "a", "lost", if_keys_unchanged=(now, foreign))
        for positions in empty, [now, empty]:
            with pytest.raises(netchan.Conflict, match="a key may have changed") as conflict:
                put(sender, "a", "lost", if_keys_unchanged=positions)
            assert conflict.value.next == 2
        with pytest.raises(netchan.Conflict, match="next offset is 2"):
            put(sender, "a", "lost", if_keys_unchanged=now, if_next=1)
        node.restart()
        assert put(sender, "a", "3", if_keys_unchanged=[now] * 100, if_next=2) == 2
        for start in "earliest", "latest":
            with api.Receiver(target, start=start, follow=False) as receiver:
                list(receiver)
                put(sender, "a", start, if_keys_unchanged=receiver.position)
    assert payloads(read(target)) == [b"1", b"2", b"3", b"earliest", b"latest"]


@pytest.mark.parametrize("settings", [INDEXED, LATEST], ids=["indexed", "latest"])
def test_concurrent_transfers_keep_their_sum_through_kills_of_the_node(api, node, target, settings):
    def transfer(seed):
        seeded = random.Random(seed)
        with api.Sender(target, json=True) as sender:
            while not stopped:
                amount, keys = seeded.randrange(1, 50), seeded.sample(accounts, 2)
                found = [lookup.get(key) for key in keys]
                changes = zip(keys, found, (-amount, amount), strict=True)
                records = [NewRecord(each.record.json() + change, key=key) for key, each, change in changes]
                try:
                    sender.append(records, if_keys_unchanged=[each.position for each in found])
                    done.append(amount)
                except netchan.Conflict:
                    conflicts.append(amount)

    accounts, done, conflicts, stopped = ["a", "b", "c", "d"], [], [], False
    with api.Sender(target, json=True, settings=settings) as sender, api.Lookup(target) as lookup:
        sender.append([NewRecord(1000, key=key) for key in accounts])
        running = [background(transfer, seed) for seed in range(4)]
        for _ in range(2):
            goal = len(done) + TRANSFERS
            until(lambda goal=goal: len(done) > goal or any(each.done() for each in running))
            node.restart()
        stopped = True
        for each in running:
            each.result()
        assert sum(lookup.get(key).record.json() for key in accounts) == 4000
        assert lookup.get("a").position.offset == 4 + 2 * len(done)
        assert conflicts


def test_a_lookup_waits_for_a_node_that_is_down(api, node, target):
    with api.Lookup(target) as lookup:
        with api.Sender(target, settings=INDEXED) as sender:
            put(sender, "a", "1")
        node.kill()
        with pytest.raises(netchan.Timeout, match="lookup"):
            lookup.get("a", timeout=0.05)
        waiting = background(lookup.get, "a")
        node.start()
        assert waiting.result().record.payload == b"1"


def test_a_history_has_several_pages_and_large_records(api, target):
    large = [random.Random(size).randbytes(size) for size in (PAGE - 28, PAGE - 27, 1_200_000)]
    values = [*[b"%0200d" % number for number in range(700)], *large, *numbers(50), large[1]]
    with api.Sender(target, settings=INDEXED) as sender, api.Lookup(target) as lookup:
        put(sender, "a", *[bytes(200)] * 300, large[1])
        sender.append([NewRecord(large[1], key="a", headers={"netchan-deleted": ""})])
        assert lookup.get("a").record is None
        for start in range(0, len(values), 100):
            part = values[start : start + 100]
            sender.append([NewRecord("other", key="b"), *(NewRecord(value, key="a") for value in part)])
        history = lookup.history("a")
        assert payloads(history.records) == values
        assert lookup.get("a") == netchan.Newest(history.records[-1], history.position)


def test_many_tasks_share_a_lookup_also_if_some_are_cancelled(target):
    values = [b"%d" % number * (PAGE if number % 300 == 1 else 1) for number in range(600)]

    async def main():
        async with aio.Sender(target, settings=INDEXED, **PATIENT) as sender:
            await sender.append([NewRecord(value, key=str(key)) for key, value in enumerate(values)])
        async with aio.Lookup(target, **PATIENT) as lookup:
            keys = [*[1] * 24, *range(600)]
            tasks = [asyncio.create_task(lookup.get(str(key))) for key in keys]
            await tasks[1]
            for task in tasks[::2]:
                task.cancel()
            found = [each.record for each in await asyncio.gather(*tasks[1::2])]
            assert payloads(found) == [values[key] for key in keys[1::2]]
            assert lookup._session.attempts == 1

    asyncio.run(main())


def test_the_partition_of_a_key_answers(api, target):
    keys, large = numbers(12), "x" * PAGE
    settings = Settings(keys="indexed", partitions=4)
    with api.Sender(target, json=True, settings=settings) as sender, api.Lookup(target) as lookup:
        for key in keys:
            free = lookup.get(key).position
            put(sender, key, large, key.decode(), if_keys_unchanged=free)
            with pytest.raises(netchan.Conflict):
                put(sender, key, "lost", if_keys_unchanged=free)
        channels = {record.key: record.channel for record in read(target)}
        assert len(set(channels.values())) > 1
        for key in keys:
            found = [(record.json(), record.channel) for record in lookup.history(key).records]
            assert found == [(large, channels[key]), (key.decode(), channels[key])]
        sender.delete_key(keys[0])
        assert lookup.get(keys[0]).record is None
    with api.Lookup(f"{target}@{channels[keys[1]].partition('@')[2]}") as lookup:
        assert {record.channel for record in lookup.history(keys[1]).records} == {channels[keys[1]]}


def test_a_record_is_found_after_cleaning_has_moved_it(node, target):
    with netchan.Sender(target, settings=LATEST, **PATIENT) as sender, netchan.Lookup(target) as lookup:
        put(sender, "quiet", "1")
        put(sender, "gone", "2")
        sender.delete_key("gone")
        # The program sends the bulk, because the checksums of the standard library are slow.
        node.command("send", target, "--key", "busy", input=(b"x" * 20_000 + b"\n") * 1000)
        until(lambda: lookup.get("quiet").record.offset > 0)
        record = lookup.get("quiet").record
        assert (record.payload, record.headers[-1][0]) == (b"1", "netchan-moved")
        assert lookup.get("gone").record is None


def test_a_lookup_continues_after_a_refusal(api, node, target):
    with api.Lookup(target) as lookup:
        assert refusal(lookup.get, "a").code == Code.NO_CHANNEL
        fill(target, ["no key"], settings=Settings(keys="none"))
        assert "NO_INDEX" in (text := str(refusal(lookup.history, "a")))
        assert "--keys indexed" in text
        with pytest.raises(netchan.Refused, match="NO_INDEX"), api.Sender(target) as sender:
            put(sender, "a", "1", if_keys_unchanged=Position(bytes(16), 0, 0))
        node.command("set", target, "--keys=indexed")
        assert (first := lookup.get("a").position).offset == 1
        node.command("rm", target, "--yes")
        fill(target, [], settings=INDEXED)
        assert lookup.get("a").position.log != first.log


def test_a_position_of_another_channel_is_no_conflict(node):
    fill(target := node.target(), [], settings=INDEXED)
    with netchan.Sender(target) as sender:
        with pytest.raises(netchan.Refused, match="OTHER_LOG"):
            put(sender, "a", "1", if_keys_unchanged=Position(b"another channel.", 0, 0))
        put(sender, "a", "2")


def test_a_lookup_does_not_answer_from_the_channel_of_another_node(node, tmp_path):
    with Node(tmp_path / "other") as other:
        for each in node, other:
            fill(f"{each.address}/a", [], settings=INDEXED)
        with netchan.Lookup(f"{node.address},{other.address}/a", **PATIENT) as lookup:
            lookup.get("k")
            node.kill()
            assert refusal(lookup.get, "k").code == Code.OTHER_LOG


def test_the_setting_means_the_same_as_the_flag_of_the_program(node):
    for keys, other in ("none", "indexed"), ("indexed", "latest"), ("latest", "indexed"):
        fill(target := node.target(), [], settings=Settings(keys=keys))
        node.command("create", target, f"--keys={keys}")
        with pytest.raises(subprocess.CalledProcessError):
            node.command("create", target, f"--keys={other}")
    assert refusal(fill, target, ["no key"]).code == Code.DENIED
    for limit in {"keep_age": 60}, {"least_records": 5}, {"partitions": 2}:
        assert refusal(fill, node.target(), [], settings=Settings(keys="latest", **limit)).code == Code.DENIED
    with pytest.raises(ValueError, match="keys must be one of"):
        Settings(keys=True)


def test_invalid_arguments_send_nothing(api, target):
    with api.Sender(target, settings=INDEXED) as sender, api.Lookup(target) as lookup:
        for key in None, 7, bytes(1025):
            with pytest.raises((TypeError, ValueError), match="the key"):
                lookup.get(key)
        with pytest.raises(TypeError, match="the key"):
            sender.delete_key(None)
        at = (newest := lookup.get("a")).position
        many = [Position(at.log, 0, offset) for offset in range(65)]
        for positions in None, 0, str(at), newest, [newest], iter([at]), many:
            with pytest.raises((TypeError, ValueError), match="if_keys_unchanged"):
                put(sender, "a", "1", if_keys_unchanged=positions)
        with pytest.raises(ValueError, match="out of range"):
            put(sender, "a", "1", if_keys_unchanged=Position(at.log, 0, -1))
        records = [NewRecord("1", key=key) for key in numbers(65)]
        for invalid in ["no key"], records:
            with pytest.raises(ValueError, match="1 to 64 keys"):
                sender.append(invalid, if_keys_unchanged=at)
        assert sender.append([*records[:64], "no key"], if_keys_unchanged=at) == 0
    with pytest.raises(netchan.Closed):
        lookup.get("a")
    with pytest.raises(ValueError, match="name"):
        api.Lookup(f"{target}/*")


def test_a_lookup_goes_on_in_a_forked_child(target):
    fill(target, [], settings=INDEXED)
    program = f"""if True:
        import os, netchan
        lookup = netchan.Lookup({target!r}, **{PATIENT})
        if os.fork():
            assert os.wait()[1] == 0
        print(lookup.get("a").position.offset, flush=True)
    """
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program]
    done = subprocess.run(command, capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (0, "0\n0\n", "")


def test_a_deletion_is_no_dead_job(api, node, target):
    with api.Sender(target, json=True, settings=netchan.Settings(keys="indexed")) as sender:
        sender.send(1, key="k")
        sender.delete_key("k")
        sender.seal()
    attempts = []

    def handle(job):
        attempts.append((job.offset, job.attempt))
        job.json()

    api.Worker(target, json=True, retry_delay=0).run(handle)
    assert attempts == [(0, 1), (1, 1)]
