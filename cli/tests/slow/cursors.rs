//! `netchan recv --cursor` and `netchan cursor`, also with SIGKILL of the receiver, the node or both at random moments.
//!
//! By default there are 24 kills. NETCHAN_CURSOR_KILLS=500 makes a long run.

use std::fs;
use std::time::Duration;

use crate::program::{Process, Random, TestDir, assert_same, wait_until};
use serde_json::Value;

fn kills() -> u64 {
    std::env::var("NETCHAN_CURSOR_KILLS").ok().and_then(|count| count.parse().ok()).unwrap_or(24)
}

fn numbers(range: std::ops::Range<u64>) -> Vec<u8> {
    range.map(|number| format!("{number}\n")).collect::<String>().into_bytes()
}

/// A node with a channel of `lines` numbers, and its address.
fn node(dir: &TestDir, lines: u64) -> (Process, String) {
    dir.run_with_stdin("send x --listen none", &numbers(0..lines)).success();
    dir.serve("")
}

fn shown(dir: &TestDir, words: &str) -> Value {
    serde_json::from_slice(&dir.run(&format!("cursor show {words} --json")).success().stdout).unwrap()
}

#[test]
fn a_cursor_continues_on_another_machine() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    let (_node, address) = node(&dir, 1000);
    let recv =
        |dir: &TestDir, words: &str| dir.run(&format!("recv {address}/x --cursor w {words}")).success();
    assert_same(&recv(&away, "--from earliest -n 10").stdout, &numbers(0..10), "the first ten");
    assert_same(&recv(&dir, "-n 5").stdout, &numbers(10..15), "the next five");
    assert_same(&recv(&away, "--no-follow --output rest").stdout, b"", "into a file");
    assert_same(&fs::read(away.path("rest")).unwrap(), &numbers(15..1000), "the rest");
    assert_same(&recv(&away, "--no-follow").stdout, b"", "nothing is left");

    // Records that a closed pipe or a failed command did not take come again.
    let start = "cursor reset x w --from 100 --json";
    let reset: Value = serde_json::from_slice(&dir.run(start).success().stdout).unwrap();
    assert_eq!((&reset["offset"], &reset["behind"]), (&Value::from(100), &Value::from(900)));
    let script = "read n; echo $n; test $n != 103";
    let done = dir.spawn_with("recv x --cursor w --commit-every 0s --exec", script).wait();
    assert_eq!(done.status.code(), Some(5), "{}", done.stderr);
    assert_same(&done.stdout, &numbers(100..104), "until a command fails");
    assert_same(&recv(&away, "-n 1").stdout, &numbers(103..104), "and it is run again");
}

#[test]
fn cursors_are_listed_shown_moved_and_deleted() {
    let dir = TestDir::new();
    let (_node, address) = node(&dir, 50);
    assert!(dir.run("cursor ls").success().stdout.is_empty());
    dir.run("cursor set x b --from earliest").success();
    dir.run(&format!("cursor set {address}/x a --last 10 -v")).success();
    dir.run(&format!("recv {address}/x --cursor a -n 4")).success();
    for ls in ["cursor ls".to_owned(), "cursor ls x".to_owned(), format!("cursor ls {address}")] {
        let lines = dir.run(&ls).success().lines();
        let cells: Vec<Vec<&str>> = lines.iter().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(cells[0], ["CHANNEL", "CURSOR", "OFFSET", "BEHIND", "MOVED"], "{ls}");
        assert_eq!(cells[1][..4], ["x", "a", "44", "6"], "{ls}");
        assert_eq!(cells[2][..4], ["x", "b", "0", "50"], "{ls}");
    }
    let absent = dir.run(&format!("cursor ls {address}/other")).code(1).stderr;
    assert!(absent.contains("there is no channel") && absent.contains("/other"), "{absent}");
    let a = shown(&dir, "x a");
    assert_eq!((&a["offset"], &a["behind"], &a["state"]), (&44.into(), &6.into(), &"ready".into()));
    assert_eq!((a["generation"].clone(), a["position"].as_array().unwrap().len()), (a["taken"].clone(), 1));
    let lines = dir.run("cursor show x a").success().lines();
    assert!(lines.contains(&"position at offset 44".to_owned()), "{lines:?}");

    for (words, offset) in [("--from 7", 7), ("--last 3", 47), ("--since 1h", 0), ("--from latest", 50)] {
        dir.run(&format!("cursor reset {address}/x a {words}")).success();
        assert_eq!(shown(&dir, "x a")["offset"], offset, "{words}");
    }
    // The channel is deleted and created again: the cursor belongs to the old one.
    dir.run("rm x --yes").success();
    assert_eq!(shown(&dir, "x a")["state"], "there is no such channel");
    dir.run_with_stdin("send x --listen none", &numbers(0..5)).success();
    assert_eq!(shown(&dir, "x a")["state"], "another log: the channel was made again");
    let done = dir.run("recv x --cursor a --no-follow").code(1);
    assert!(done.stderr.contains("OTHER_LOG"), "{}", done.stderr);
    dir.run("cursor reset x a --from earliest").success();
    assert_same(
        &dir.run("recv x --cursor a --no-follow").success().stdout,
        &numbers(0..5),
        "from its beginning",
    );

    dir.run(&format!("cursor rm {address}/x a")).success();
    for (words, expected) in [
        ("cursor show x a", "there is no cursor a"),
        ("cursor reset x a --from 1", "NO_CURSOR"),
        ("cursor rm x a", "NO_CURSOR"),
        ("cursor set x a", "--from"),
        ("cursor set x a --from 99", "OFFSET_BEYOND_END"),
        ("cursor set y a --from 0", "there is no channel y"),
    ] {
        let done = dir.run(words).code(1);
        assert!(done.stderr.contains(expected), "{words}: {}", done.stderr);
    }
}

#[test]
fn a_second_receiver_takes_over_the_cursor_and_follows_it_when_it_is_moved() {
    let dir = TestDir::new();
    let (_node, address) = node(&dir, 20);
    let recv = format!("recv {address}/x --cursor w --from earliest --commit-every 10ms");
    let first = dir.spawn(&recv);
    wait_until("the first to have received", || (first.stdout() == numbers(0..20)).then_some(()));
    wait_until("what it wrote to be committed", || (shown(&dir, "x w")["offset"] == 20).then_some(()));
    dir.run("cursor reset x w --from 18").success();
    let again = [numbers(0..20), numbers(18..20)].concat();
    wait_until("it to go on from there", || (first.stdout() == again).then_some(()));

    let second = dir.spawn(&recv);
    let done = first.wait();
    assert_eq!(done.status.code(), Some(1), "{}", done.stderr);
    assert!(done.stderr.contains("CURSOR_TAKEN"), "{}", done.stderr);
    dir.run_with_stdin("send x", &numbers(20..30)).success();
    wait_until("the second to have received", || second.stdout().ends_with(&numbers(20..30)).then_some(()));
    second.signal("INT");
    assert_eq!(second.wait().status.code(), Some(130));
    assert_eq!(shown(&dir, "x w")["offset"], 30, "it commits when it is stopped");
}

#[test]
fn cursors_of_partitions_and_of_a_pattern_are_shown_moved_and_deleted() {
    let dir = TestDir::new();
    for channel in ["logs/a", "logs/b", "other"] {
        dir.run_with_stdin(&format!("send {channel}"), &numbers(0..5)).success();
    }
    dir.run_with_stdin("send shops --partitions 2", &numbers(0..8)).success();
    let (_node, address) = dir.serve("");
    for (place, channels, records) in [
        ("logs/*", ["logs/a", "logs/b"], 10),
        ("shops", ["shops@0", "shops@1"], 8),
        (format!("{address}/logs/*").as_str(), ["logs/a", "logs/b"], 10),
    ] {
        let recv = || dir.run(&format!("recv {place} --cursor w --from earliest --no-follow")).success();
        let objects = |words: &str| -> Vec<Value> {
            let lines = dir.run(words).success().lines();
            lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect()
        };
        let names = |found: &[Value]| -> Vec<String> {
            found.iter().map(|cursor| cursor["channel"].as_str().unwrap().to_owned()).collect()
        };
        assert_eq!((recv().lines().len(), recv().lines().len()), (records, 0), "{place}");
        for words in ["ls PLACE --json", "show PLACE w --json", "reset PLACE w --from earliest --json"] {
            let found = objects(&format!("cursor {}", words.replace("PLACE", place)));
            assert_eq!(names(&found), channels, "{place}: {words}");
        }
        assert_eq!(recv().lines().len(), records, "{place}: all come again");
        let shown = dir.run(&format!("cursor show {place} w")).success().lines();
        assert_eq!(shown.iter().filter(|line| line.starts_with("behind")).count(), 2, "{shown:?}");

        dir.run(&format!("cursor rm {place} w")).success();
        let done = dir.run(&format!("cursor reset {place} w --from earliest")).code(1);
        assert!(done.stderr.contains("cursor w"), "{}", done.stderr);
        let found = objects(&format!("cursor set {place} w --since 1h --json"));
        assert_eq!(names(&found), channels, "{place}: made again");
        for start in ["--last 3", "--from 1"] {
            let done = dir.run(&format!("cursor reset {place} w {start}")).code(1);
            assert!(done.stderr.contains("offsets of its own"), "{}", done.stderr);
        }
        dir.run(&format!("cursor rm {place} w")).success();
        assert!(dir.run("cursor ls").success().stdout.is_empty(), "{place}");
    }
    let done = dir.run("cursor set none/* w --from earliest").code(1);
    assert!(done.stderr.contains("no channel matches none/*"), "{}", done.stderr);
}

/// The offset of the last commit that the node confirmed, from the receiver's log.
fn answered(err: &str) -> Option<u64> {
    let line = err.lines().rev().find(|line| line.contains("the cursor is committed"))?;
    line.rsplit("offset=").next()?.trim().parse().ok()
}

/// After each kill the next receiver starts exactly at the cursor's position. That is not before the last confirmed commit of the
/// killed one, and not after the records that it had written.
#[test]
fn after_sigkill_of_receiver_or_node_records_after_the_last_commit_come_again_and_no_others() {
    let dir = TestDir::new();
    // Each round starts so far behind the end, because a faster machine receives more before the kill.
    const BEHIND: u64 = 700_000;
    let mut lines = BEHIND;
    let (mut node, address) = node(&dir, lines);
    let mut random = Random(0x6375_7273);
    let (mut stands, mut moved, mut answers, mut before_commit) = (0, 0, 0, 0);
    for round in 0..kills() {
        let every = ["0s", "2ms", "20ms"][random.below(3) as usize];
        let out = dir.path(&format!("records.{round}"));
        let words = format!(
            "recv {address}/x --cursor w --from earliest --output records.{round} --commit-every {every} \
             --log netchan_node::client::receiver=debug"
        );
        let mut receiver = dir.spawn(&words);
        if round % 4 == 0 {
            // On a busy machine, no drawn moment may come after a commit.
            wait_until("a commit", || answered(&receiver.stderr()).filter(|offset| *offset > stands));
        } else if random.below(6) > 0 {
            wait_until("it to receive something", || {
                (fs::metadata(&out).is_ok_and(|data| data.len() > 0) || !receiver.is_running()).then_some(())
            });
        }
        random.pause(Duration::from_millis(30));
        let err = match random.below(3) {
            0 => receiver.kill().stderr,
            1 => {
                // The receiver keeps running, and continues with the next node.
                node.kill();
                (node, _) = dir.serve(&format!("--listen {address}"));
                random.pause(Duration::from_millis(100));
                receiver.kill().stderr
            }
            _ => {
                node.child.kill().unwrap();
                let err = receiver.kill().stderr;
                node.kill();
                (node, _) = dir.serve(&format!("--listen {address}"));
                err
            }
        };
        let received = fs::read(&out).unwrap_or_default();
        let received = String::from_utf8(received).unwrap();
        let whole = received.split_inclusive('\n').filter(|line| line.ends_with('\n')).count() as u64;
        let expected = numbers(stands..stands + whole);
        assert!(received.as_bytes().starts_with(&expected), "round {round}: {stands} and {whole} more");
        // A commit of the killed receiver may still be on its way. Taking the cursor ends that.
        dir.run("recv x --cursor w --from earliest -n 0").success();
        let now = shown(&dir, "x w")["offset"].as_u64().unwrap();
        assert!(
            now >= answered(&err).unwrap_or(stands),
            "round {round}: {now}, and more was answered: {err}"
        );
        assert!((stands..=stands + whole).contains(&now), "round {round}: {stands} to {now} of {whole}");
        moved += u64::from(now > stands);
        answers += u64::from(answered(&err).is_some());
        before_commit += u64::from(now < stands + whole);
        stands = now;
        assert!(stands < lines, "round {round}: the receiver was at the end before the kill");
        dir.run_with_stdin("send x", &numbers(lines..stands + BEHIND)).success();
        lines = stands + BEHIND;
        let _ = fs::remove_file(&out);
    }
    println!("{} kills: {moved} moved, {answers} were answered, {before_commit} lost a commit", kills());
    assert!(moved >= kills() / 12 && answers >= kills() / 12);
    // With few kills, all of them may happen right after a commit.
    assert!(before_commit >= kills() / 12 || kills() < 100);
    let rest = dir.run(&format!("recv {address}/x --cursor w --no-follow")).success().stdout;
    assert_same(&rest, &numbers(stands..lines), "the rest");
}

#[test]
fn each_channel_of_a_pattern_continues_from_its_own_cursor() {
    let dir = TestDir::new();
    let send = |name: &str, lines| dir.run_with_stdin(&format!("send {name}"), &numbers(lines)).success();
    let recv = |words: &str| {
        let mut lines = dir.run(&format!("recv logs/* --cursor w --format %c:%s {words}")).success().lines();
        lines.sort();
        lines
    };
    send("logs/a", 0..3);
    send("logs/b", 0..2);
    assert_eq!(recv("--no-follow --from earliest").len(), 5);
    assert_eq!(recv("--no-follow --from earliest"), [""; 0], "nothing comes again");
    send("logs/a", 3..4);
    send("logs/new", 0..2);
    assert_eq!(
        recv("--no-follow"),
        ["logs/a:3", "logs/new:0", "logs/new:1"],
        "a new channel is received whole"
    );
    assert_eq!(shown(&dir, "logs/new w")["offset"], 2);
    assert_eq!(dir.run("cursor ls").success().lines().len(), 3 + 1);

    // Records that were not written are not committed.
    dir.run("cursor reset logs/a w --from 1").success();
    let done = dir.spawn_with("recv logs/* --no-follow --cursor w --exec", "read n; test $n != 2").wait();
    assert_eq!(done.status.code(), Some(5), "{}", done.stderr);
    assert_eq!(shown(&dir, "logs/a w")["offset"], 2);

    let (_node, address) = dir.serve("");
    let first = dir.spawn(&format!("recv {address}/logs/* --cursor w --commit-every 10ms"));
    wait_until("the first to have received", || first.stdout().ends_with(b"3\n").then_some(()));
    let second = dir.spawn(&format!("recv {address}/logs/* --cursor w"));
    let done = first.wait();
    assert_eq!(done.status.code(), Some(1), "{}", done.stderr);
    assert!(done.stderr.contains("CURSOR_TAKEN") && done.stderr.contains("logs/"), "{}", done.stderr);
    drop(second);
}

#[test]
fn a_cursor_of_a_channel_with_partitions_has_a_position_in_each() {
    let dir = TestDir::new();
    let input = |range: std::ops::Range<u64>| {
        range.map(|number| format!("key{number},{number}\n")).collect::<String>().into_bytes()
    };
    let send =
        |range| dir.run_with_stdin("send shops --key-delimiter , --partitions 3", &input(range)).success();
    let recv = |words: &str| {
        let lines = dir.run(&format!("recv shops --cursor w {words}")).success().lines();
        let mut numbers: Vec<u64> = lines.iter().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    };
    send(0..20);
    assert_eq!(recv("--from earliest --count 5").len(), 5);
    assert_eq!(recv("--no-follow").len(), 15);
    send(20..40);
    let one = recv("--no-follow --partition 1");
    assert!((1..20).contains(&one.len()), "{one:?}");
    let mut all = [one, recv("--no-follow")].concat();
    all.sort_unstable();
    assert_eq!(all, (20..40).collect::<Vec<_>>());
}

#[test]
fn a_cursor_that_waited_for_a_channel_with_partitions_gets_all_of_it() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    let receiver = dir.spawn(&format!("recv {address}/shops --cursor w --count 3"));
    wait_until("the cursor", || (!dir.run("cursor ls").success().stdout.is_empty()).then_some(()));
    dir.run_with_stdin("send shops --partitions 3", &numbers(0..3)).success();
    let done = receiver.wait();
    assert_eq!(done.lines().len(), 3, "{}", done.stderr);
}

/// After each kill the next receiver starts in every channel exactly at its cursor.
#[test]
fn after_sigkill_the_channels_of_a_pattern_continue_at_their_cursors() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let dir = TestDir::new();
    let lines = 40_000 + kills() * 10_000;
    for name in NAMES {
        dir.run_with_stdin(&format!("send logs/{name} --listen none"), &numbers(0..lines)).success();
    }
    let (mut node, address) = dir.serve("");
    let (mut random, mut stands, mut moved) = (Random(0x7061_7474), [0; 3], 0);
    for round in 0..kills() {
        let every = ["0s", "2ms", "20ms"][random.below(3) as usize];
        let receiver = dir.spawn(&format!(
            "recv {address}/logs/* --cursor w --from earliest --output round.{round}/ --commit-every {every}"
        ));
        let files = NAMES.map(|name| dir.path(&format!("round.{round}/logs/{name}.log")));
        wait_until("it to receive something", || files[0].exists().then_some(()));
        if round % 4 == 1 {
            // On a busy machine, no drawn moment may come after a commit.
            wait_until("a commit", || {
                (shown(&dir, "logs/a w")["offset"].as_u64().unwrap() > stands[0]).then_some(())
            });
        }
        random.pause(Duration::from_millis(30));
        if random.below(3) == 0 {
            // The receiver continues with the next node.
            node.kill();
            (node, _) = dir.serve(&format!("--listen {address}"));
            random.pause(Duration::from_millis(100));
        }
        receiver.kill();
        // A commit of the killed receiver may still be on its way. Taking the cursors ends that.
        dir.run("recv logs/* --cursor w -n 0").success();
        for ((name, file), stands) in NAMES.iter().zip(&files).zip(&mut stands) {
            let received = fs::read(file).unwrap_or_default();
            let whole = received.iter().filter(|byte| **byte == b'\n').count() as u64;
            let expected = numbers(*stands..*stands + whole);
            assert!(received.starts_with(&expected), "round {round}: {name} from {stands}, {whole} lines");
            let now = shown(&dir, &format!("logs/{name} w"))["offset"].as_u64().unwrap();
            assert!((*stands..=*stands + whole).contains(&now), "round {round}: {name} {stands} to {now}");
            moved += u64::from(now > *stands);
            // Each round has the same backlog, however much a fast machine has received.
            dir.send(&format!("logs/{name}"), &numbers(*stands + lines..now + lines));
            *stands = now;
        }
        fs::remove_dir_all(dir.path(&format!("round.{round}"))).unwrap();
    }
    assert!(moved >= kills() / 12, "{moved}");
    let rest =
        dir.run(&format!("recv {address}/logs/* --cursor w --no-follow")).success().lines().len() as u64;
    assert_eq!(rest, NAMES.len() as u64 * lines);
}

#[test]
fn a_cursor_of_a_channel_that_does_not_exist_is_refused_with_the_next_step() {
    let dir = TestDir::new();
    dir.run("create other").success();
    let refused = dir.run("cursor set new worker --from earliest").code(1);
    assert!(refused.stderr.contains("netchan create new"), "{}", refused.stderr);
    dir.run("create new").success();
    dir.run("cursor set new worker --from earliest").success();
}

#[test]
fn records_that_were_deleted_before_a_cursor_had_passed_them_are_counted() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", &numbers(0..100)).success();
    dir.run("cursor set x week --from 10").success();
    dir.run("truncate x --before 40 --yes").success();
    let cursor = shown(&dir, "x week");
    assert_eq!((&cursor["behind"], &cursor["missed"]), (&60.into(), &30.into()));
    if crate::program::is_missing("curl") {
        return;
    }
    let mut node = dir.spawn("serve --listen none --metrics 127.0.0.1:0");
    let line = node.wait_for_line("metrics are at");
    let url = line.split_whitespace().last().unwrap();
    let page = std::process::Command::new("curl").args(["-s", url]).output().unwrap().stdout;
    let page = String::from_utf8(page).unwrap();
    for metric in [
        "behind_records{channel=\"x\",cursor=\"week\"} 60",
        "missed_records{channel=\"x\",cursor=\"week\"} 30",
    ] {
        assert!(page.contains(&format!("netchan_cursor_{metric}")), "{page}");
    }
}

#[test]
fn a_channel_that_is_created_again_under_a_pattern_is_reported_once() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.run_with_stdin("send rooms/a", b"1\n").success();
    let mut receiver = dir.spawn("recv rooms/* --cursor c --from earliest");
    receiver.wait_for_stdout(2);
    dir.run("rm rooms/a --yes").success();
    dir.run_with_stdin("send rooms/a", b"2\n").success();
    receiver.wait_for_stdout(4);
    receiver.wait_for_line("was deleted");
    assert_eq!(receiver.stderr().matches("its first record").count(), 1, "{}", receiver.stderr());
}

#[test]
fn moving_the_cursor_frees_a_receiver_that_retries_a_record_and_top_shows_its_lag() {
    for target in ["jobs/x", "jobs/*"] {
        let dir = TestDir::new();
        let (_node, _) = dir.serve("--listen none");
        dir.run_with_stdin("send jobs/x", b"a\nbad\nb\nc\n").success();
        let words = format!("recv {target} --from earliest --cursor db --on-failure retry --exec");
        let mut receiver = dir.spawn_with(&words, "grep -v bad");
        receiver.wait_for_line("retrying in 1s");
        let top = dir.run("top --once --json --interval 100ms").success().stdout;
        let top: serde_json::Value = serde_json::from_slice(&top).unwrap();
        assert_eq!((&top["channels"][0]["lag"], &top["channels"][0]["cursor_lag"]), (&0.into(), &3.into()));
        receiver.wait_for_line("`netchan cursor set jobs/x db --from 2`");
        dir.run("cursor set jobs/x db --from 2").success();
        assert_eq!(receiver.wait_for_stdout(6), b"a\nb\nc\n");
    }
}

#[test]
fn other_channels_are_committed_while_a_record_is_retried() {
    let dir = TestDir::new();
    dir.run_with_stdin("send jobs/a --listen none", b"a\nb\n").success();
    dir.run_with_stdin("send jobs/b --listen none", b"bad\n").success();
    let words = "recv jobs/* --from earliest --merge --cursor db --commit-every 1h --on-failure retry --exec";
    let mut receiver = dir.spawn_with(words, "grep -v bad");
    receiver.wait_for_line("retrying in 1s");
    let shown = dir.run("cursor show jobs/a db --json").success().lines().concat();
    assert!(shown.contains(r#""behind":0"#), "{shown}");
}

#[test]
fn a_record_is_retried_while_the_node_of_its_cursor_is_down() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    let (node, _) = dir.serve(&format!("--listen {address}"));
    dir.run_with_stdin("send x", b"a\n").success();
    let words = format!("recv {address}/x --from earliest --cursor db --on-failure retry --exec");
    let mut receiver = dir.spawn_with(&words, "test -e works && cat");
    receiver.wait_for_line("retrying in");
    node.kill();
    receiver.wait_for_line("retrying in 1s");
    std::fs::write(dir.path("works"), "").unwrap();
    assert_eq!(receiver.wait_for_stdout(1), b"a");
}
