//! `recv --current --each-key` gives the same with and without an index.

use std::fs;

use super::put;
use crate::program::TestDir;

/// The output and messages of the command, which must be the same with an index and without.
#[track_caller]
fn current(dir: &TestDir, words: &str) -> String {
    let [indexed, plain] = ["indexed", "none"].map(|keys| {
        dir.run(&format!("set x --keys {keys}")).success();
        let done = dir.run(&format!("recv {words} --current --each-key --no-follow -f %k=%s")).success();
        done.lines().join(" ") + &done.stderr
    });
    assert_eq!(indexed, plain);
    indexed
}

#[test]
fn a_deleted_key_has_no_value_and_a_record_without_a_key_counts_while_it_is_the_newest() {
    let dir = TestDir::new();
    put(&dir, "x", "early\na=1\nb=2\nc=3\na=4\n");
    dir.run("send x --delete-key b").success();
    for words in ["x", "x*", "x --by event-time"] {
        assert_eq!(current(&dir, words), "c=3 a=4", "{words}");
    }
    assert_eq!(current(&dir, "x --filter payload>3"), "a=4");
    put(&dir, "x", "stray\n");
    assert_eq!(current(&dir, "x"), "c=3 a=4 =stray");
    put(&dir, "x", "b=5\n");
    let both = current(&dir, "x");
    assert!(both.starts_with("c=3 a=4 b=5") && both.contains("offset 6 has no key"), "{both}");
}

#[test]
fn more_keys_than_an_index_lists_are_scanned() {
    let dir = TestDir::new();
    put(&dir, "x", &(0..10_000).map(|line| format!("{}={line}\n", line % 5000)).collect::<String>());
    let expected: Vec<_> = (0..5000).map(|key| format!("{key}={}", key + 5000)).collect();
    assert!(current(&dir, "x") == expected.join(" "));
}

#[test]
fn with_an_index_the_older_records_stay_on_their_node() {
    let dir = TestDir::new();
    put(
        &dir,
        "x --keys indexed",
        &(0..2000).map(|line| format!("{}={line:1000}\n", line % 2)).collect::<String>(),
    );
    put(&dir, "x", "0=a\n1=b\n");
    let script =
        "netchan recv x --current --each-key --no-follow --via 'netchan serve --stdio | tee -a sent'";
    assert_eq!(dir.spawn_command(dir.shell(script)).wait().success().lines(), ["a", "b"]);
    let sent = fs::metadata(dir.path("sent")).unwrap().len();
    assert!(sent < 10_000, "{sent} bytes");
}

#[test]
fn a_follower_leaves_out_only_the_moves_of_values_that_it_has_printed() {
    let dir = TestDir::new();
    let _node = dir.serve("");
    put(&dir, "x --keys latest", "a=1\n");
    let time = super::json(&dir, "get x a")["time"].clone();
    let follower = dir.spawn("recv x --current --each-key --count 4 -f %k=%s");
    follower.wait_for_stdout("a=1\n".len());
    // A copy of a map brings such records, also for keys that are new here.
    let moved = |(key, value)| {
        format!(r#"{{"key":"{key}","payload":"{value}","headers":{{"netchan-moved":{time}}}}}"#)
    };
    let lines = [("a", 1), ("b", 1), ("b", 1), ("a", 2), ("c", 1)].map(moved).join("\n");
    dir.run_with_stdin("send x --json", lines.as_bytes()).success();
    assert_eq!(follower.wait().success().lines(), ["a=1", "b=1", "a=2", "c=1"]);
}

#[test]
fn keys_that_a_plain_channel_loses_during_the_list_are_reported() {
    let dir = TestDir::new();
    let _node = dir.serve("");
    put(&dir, "x", &(0..3000).map(|key| format!("{key}={:20000}\n", "")).collect::<String>());
    let script = "{ netchan recv x --current --each-key --no-follow; echo $? >code; } |
        { head -c 1 >/dev/null; netchan truncate x --before 2900 --yes; cat >/dev/null; }; cat code";
    let done = dir.spawn_command(dir.shell(script)).wait().success();
    assert!(done.lines() == ["3"] && done.stderr.contains("gone"), "{:?} {}", done.lines(), done.stderr);
}
