//! Channels with partitions, from the command line.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::program::{TestDir, wait_until};

/// Forty records of eight keys, `shopK,N`, where N counts the records of the key.
fn input() -> Vec<u8> {
    let lines = (0..40).map(|number| format!("shop{},{}\n", number % 8, number / 8));
    lines.collect::<String>().into_bytes()
}

/// For each key: its payloads in the order of arrival, and the partitions that they came from.
fn by_key(json: &[String]) -> BTreeMap<String, (Vec<String>, Vec<String>)> {
    let mut found = BTreeMap::<String, (Vec<String>, Vec<String>)>::new();
    for line in json {
        let line: Value = serde_json::from_str(line).unwrap();
        let text = |field: &str| line[field].as_str().unwrap().to_owned();
        let (payloads, channels) = found.entry(text("key")).or_default();
        payloads.push(text("payload"));
        channels.push(text("channel"));
    }
    found
}

const ALL: &str = "--from earliest --no-follow --json";

#[test]
fn a_queue_with_partitions_shows_its_depth_and_takes_its_dead_jobs_back() {
    let dir = TestDir::new();
    let depth = || {
        let info: Value = serde_json::from_slice(&dir.run("info shops --json").success().stdout).unwrap();
        ["waiting", "done", "failed"].map(|field| info["groups"][0][field].as_u64().unwrap())
    };
    dir.run("create shops --queue --partitions 4").success();
    dir.run_with_stdin("send shops --key-delimiter , --partitions 4", &input()).success();
    assert_eq!(depth(), [40, 0, 0]);
    dir.run("work shops --no-follow --retries 0 -- false");
    assert_eq!(depth(), [0, 0, 40]);

    let refused = dir.run("copy shops.dead shops --append").code(1);
    assert!(refused.stderr.contains("shops has partitions and shops.dead has none"), "{}", refused.stderr);
    for _ in 0..2 {
        let dead = dir.run(&format!("recv shops.dead --cursor put-back {ALL}")).success().stdout;
        dir.run_with_stdin("send shops --json --partitions 4", &dead).success();
        assert_eq!(depth(), [40, 0, 40]);
    }
}

#[test]
fn commands_apply_to_all_partitions_of_a_channel() {
    let dir = TestDir::new();
    dir.run_with_stdin("send shops --key-delimiter , --partitions 4", &input()).success();
    let found = by_key(&dir.run(&format!("recv shops {ALL}")).success().lines());
    assert_eq!(found.len(), 8);
    for (key, (payloads, channels)) in &found {
        assert_eq!(payloads, &["0", "1", "2", "3", "4"], "{key} in order");
        assert!(channels.iter().all(|channel| channel == &channels[0]), "{key} in one partition");
    }
    let partitions: Vec<_> = found.values().map(|(_, channels)| channels[0].clone()).collect();
    assert!(partitions.iter().any(|other| *other != partitions[0]), "{partitions:?}");

    let merged = dir.run("recv shops --from earliest --no-follow --merge --format %t").success().lines();
    assert!(merged.len() == 40 && merged.is_sorted(), "{merged:?}");

    let some = by_key(&dir.run(&format!("recv shops {ALL} --partition 0,2")).success().lines());
    assert!(some.values().all(|(_, channels)| ["shops@0", "shops@2"].contains(&&*channels[0])));
    let expected = partitions.iter().filter(|name| ["shops@0", "shops@2"].contains(&&***name)).count();
    assert_eq!(some.len(), expected);
    let one = dir.run("recv shops@1 --from earliest --no-follow").success().lines().len();
    assert_eq!(one, 5 * partitions.iter().filter(|name| *name == "shops@1").count());

    let listed = dir.run("ls shops@ --json").success().lines();
    let names: Vec<_> =
        listed.iter().map(|line| serde_json::from_str::<Value>(line).unwrap()["name"].clone()).collect();
    assert_eq!(names, ["shops@0", "shops@1", "shops@2", "shops@3"]);
    let info = dir.run("info shops").success().stdout;
    let info = String::from_utf8_lossy(&info).into_owned();
    assert!(info.contains("shops has 4 partitions: 40 records") && info.contains("shops@3"), "{info}");
    let info: Value = serde_json::from_slice(&dir.run("info shops --json").success().stdout).unwrap();
    assert_eq!((&info["partitions"], info["each"].as_array().unwrap().len()), (&4.into(), 4));

    for command in ["info", "seal", "rm --yes", "set --keep-size 1M"] {
        let refused = dir.run(&format!("{command} shops@4")).code(1);
        assert!(refused.stderr.contains("shops has 4 partitions"), "{command}: {}", refused.stderr);
    }

    // With another number of partitions than the channel has.
    let refused = dir.run_with_stdin("send shops", b"x\n").code(1);
    assert!(refused.stderr.contains("shops has 4 partitions"), "{}", refused.stderr);
    let refused = dir.run_with_stdin("send shops --partitions 3", b"x\n").code(1);
    assert!(refused.stderr.contains("shops has 4 partitions"), "{}", refused.stderr);

    dir.run("seal shops").success();
    let all = dir.run("recv shops --from earliest").success();
    assert_eq!(all.lines().len(), 40, "it ends with the last partition");
    dir.run("recv shops --from earliest --partition 0,2").success();
    let sealed = dir.run_with_stdin("send shops --partitions 4", b"x\n").code(1);
    assert!(sealed.stderr.contains("sealed"), "{}", sealed.stderr);
    // One that is missing does not stop the deletion of the others.
    dir.run("rm shops@1 --yes").success();
    dir.run("rm shops --yes").success();
    assert!(dir.run("ls").success().lines().is_empty());
    dir.run_with_stdin("send shops", b"plain again\n").success();
}

#[test]
fn the_last_records_of_a_channel_with_partitions_are_the_newest_of_all() {
    for _ in 0..5 {
        let dir = TestDir::new();
        let lines: String = (0..50).map(|number| format!("{number}\n")).collect();
        dir.run_with_stdin("send x --partitions 3", lines.as_bytes()).success();
        assert_eq!(dir.run("recv x --last 1 --no-follow").success().lines(), ["49"]);
        assert_eq!(dir.run("recv x --last 4 --no-follow").success().lines(), ["46", "47", "48", "49"]);
        let merged = dir.run("recv x --from earliest --no-follow --merge").success().stdout;
        assert_eq!(String::from_utf8(merged).unwrap(), lines);
    }
}

/// The node is killed several times while eight senders on other machines send. Afterwards each key's records of each sender are
/// there once, in order, in the partition of the key.
#[test]
fn records_of_a_key_stay_in_order_when_the_node_is_killed() {
    const SENDERS: usize = 8;
    const LINES: usize = 4_000;
    const KEYS: usize = 13;
    let dir = TestDir::new();
    let port = netchan_suite::free_port();
    let serve = || dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
    let mut node = serve();
    let mut senders: Vec<_> = (0..SENDERS)
        .map(|sender| {
            let lines = (0..LINES).map(|number| format!("key{},{sender} {}\n", number % KEYS, number / KEYS));
            std::fs::write(dir.path(&format!("input{sender}")), lines.collect::<String>()).unwrap();
            let target = format!("127.0.0.1:{port}/shops");
            let how = "--key-delimiter , --partitions 4 --acks --rate 500";
            dir.spawn(&format!("send {target} input{sender} {how}"))
        })
        .collect();
    let mut killed = 0;
    while killed < 5 && senders.iter_mut().any(|sender| sender.is_running()) {
        let before: Vec<usize> = senders.iter().map(|sender| sender.stdout().len()).collect();
        wait_until("more of each to be durable, or its end", || {
            let mut all = senders.iter_mut().zip(&before);
            all.all(|(sender, before)| sender.stdout().len() > *before || !sender.is_running()).then_some(())
        });
        node.kill();
        killed += 1;
        node = serve();
    }
    senders.into_iter().for_each(|sender| drop(sender.wait().success()));
    assert!(killed >= 3, "killed {killed} times");
    node.wait_for_line("serving");
    let found = by_key(&dir.run(&format!("recv 127.0.0.1:{port}/shops {ALL}")).success().lines());
    assert_eq!(found.len(), KEYS);
    for (key, (payloads, channels)) in &found {
        assert!(channels.iter().all(|channel| channel == &channels[0]), "{key} in one partition");
        let number: usize = key["key".len()..].parse().unwrap();
        for sender in 0..SENDERS {
            let expected = (0..(LINES - number).div_ceil(KEYS)).map(|number| format!("{sender} {number}"));
            let found = payloads.iter().filter(|payload| payload.starts_with(&format!("{sender} ")));
            assert!(found.eq(&expected.collect::<Vec<_>>()), "{key} of sender {sender}");
        }
    }
    node.kill();
}
