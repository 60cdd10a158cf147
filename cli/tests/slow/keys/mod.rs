//! State by key: `--keys`, `get`, deletions and conditions of `send`, and `recv --each-key` with an index.

mod each_key;
mod kills;
mod load;
mod losses;
mod release;
mod rules;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};

use netchan::{Keys, Node, Settings};
use serde_json::Value;

use crate::damage::channel_dir;
use crate::program::TestDir;

/// Sends lines of the form `KEY=VALUE`.
#[track_caller]
fn put(dir: &TestDir, words: &str, lines: &str) {
    dir.run_with_stdin(&format!("send {words} -K ="), lines.as_bytes()).success();
}

/// The lines that a command prints, joined by spaces.
#[track_caller]
fn printed(dir: &TestDir, words: &str) -> String {
    dir.run(words).success().lines().join(" ")
}

#[track_caller]
fn json(dir: &TestDir, words: &str) -> Value {
    serde_json::from_str(&printed(dir, &format!("{words} --json"))).unwrap()
}

/// The position that `get` prints, also for a key without a value.
fn position(dir: &TestDir, words: &str) -> String {
    let answer: Value = serde_json::from_slice(&dir.run(&format!("get {words} --json")).stdout).unwrap();
    answer["position"].as_str().unwrap().to_owned()
}

#[track_caller]
fn assert_fails(dir: &TestDir, words: &str, code: i32, text: &str) {
    let said = dir.run_with_stdin(words, b"a line\n").code(code).stderr;
    assert!(said.contains(text), "{words}: {said}");
}

/// Creates channels whose segments are so small that they soon have index files, and are cleaned. The program has no option for that.
fn create_small(dir: &TestDir, channels: &[(&str, Keys)]) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        for (name, keys) in channels {
            node.create(name, Settings::default().keys(*keys).segment_bytes(32 << 10)).await.unwrap();
        }
        node.shutdown(crate::program::TIMEOUT).await.unwrap();
    });
}

fn index_files(channel: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(channel).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = files.filter(|file| file.extension().is_some_and(|it| it == "keys")).collect();
    files.sort();
    files
}

#[test]
fn get_answers_locally_beside_a_node_by_address_by_name_and_through_a_command() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    put(&dir, "accounts --keys indexed", "ann=1\nbob=2\nann=3\n-7=4");
    let check = |dir: &TestDir, channel: &str| {
        assert_eq!(dir.run(&format!("get {channel} ann")).success().stdout, b"3\n");
        assert_eq!(dir.run(&format!("get {channel} -7")).success().stdout, b"4\n");
        assert_eq!(printed(dir, &format!("get {channel} ann --history -f %o:%s")), "0:1 2:3");
        let missing = dir.run(&format!("get {channel} eve")).code(6);
        assert_eq!((&*missing.stdout, &*missing.stderr), (&b""[..], ""));
        assert_fails(dir, &format!("get {} ann", channel.replace("accounts", "other")), 1, "no channel");
    };
    check(&dir, "accounts");
    let via = dir.spawn_with("get accounts ann --via", "exit 3").wait().code(1);
    assert!(via.stderr.contains("--via failed"), "{}", via.stderr);
    let via = dir.shell("netchan get accounts ann --via 'netchan serve --stdio'");
    assert_eq!(dir.spawn_command(via).wait().success().stdout, b"3\n");
    let (_node, address) = dir.serve("");
    check(&dir, "accounts");
    check(&away, &format!("{address}/accounts"));
    check(&away, &format!("accounts --join {address}"));
    assert!(!away.path("data/channels").exists());
}

#[test]
fn get_prints_the_json_of_recv_and_a_position_after_which_recv_continues() {
    let dir = TestDir::new();
    put(&dir, "accounts --keys indexed -H by=post", "ann=1\nbob=2\n");
    let (mut answer, at) = (json(&dir, "get accounts ann"), position(&dir, "accounts eve"));
    assert_eq!(answer.as_object_mut().unwrap().remove("position").unwrap(), at);
    assert_eq!(answer, json(&dir, "recv accounts --from earliest --count 1"));
    put(&dir, "accounts", "eve=3\n");
    assert_eq!(printed(&dir, &format!("recv accounts --from {at} --no-follow")), "3");
}

#[test]
fn get_prints_large_and_typed_values_as_recv_does() {
    let dir = TestDir::new();
    let large: Vec<u8> = (0..300_000_u32).map(|number| (number % 251) as u8).collect();
    dir.run_with_stdin("send files --keys latest --whole -k large", &large).success();
    let (_node, address) = dir.serve("");
    assert!(dir.run(&format!("get {address}/files large --delimiter=")).success().stdout == large);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = Node::builder().start().await.unwrap();
        let builder =
            node.sender(format!("{address}/typed")).settings(Settings::default().keys(Keys::Indexed));
        let sender = builder.json::<Vec<u8>>().open().await.unwrap();
        sender.send_with(&vec![1, 2], netchan::NewRecord::default().key("ann")).await.unwrap();
        sender.flush().await.unwrap();
    });
    assert_eq!(printed(&dir, "get typed ann"), printed(&dir, "recv typed --last 1 --no-follow"));
    assert_eq!(printed(&dir, "get typed ann"), "[1,2]");
}

#[test]
fn get_fails_at_once_for_a_node_that_is_down_unless_it_is_to_wait() {
    let (dir, address) = (TestDir::new(), netchan_suite::free_address());
    put(&dir, "accounts --keys indexed", "ann=1\n");
    assert_fails(&dir, &format!("get {address}/accounts ann"), 1, "add --wait");
    let mut waiting = dir.spawn(&format!("get {address}/accounts ann --wait 2m"));
    waiting.wait_for_line("retrying");
    let _node = dir.serve(&format!("--listen {address}"));
    assert_eq!(waiting.wait().success().stdout, b"1\n");
}

#[test]
fn get_refuses_what_it_cannot_answer() {
    let dir = TestDir::new();
    put(&dir, "plain", "ann=1\n");
    assert_fails(&dir, "get plain ann", 1, "--keys indexed");
    assert_fails(&dir, "get pl* ann", 1, "*");
    assert_fails(&dir, "get plain ann -f %n", 2, "--format");
    assert_fails(&dir, &format!("get plain {}", "k".repeat(1025)), 1, "at most 1024");
}

#[test]
fn send_deletes_keys_and_appends_on_the_condition_that_they_are_unchanged() {
    let dir = TestDir::new();
    let check = |channel: &str, keys: &str| {
        put(&dir, &format!("{channel} --keys {keys}"), "ann=5\nbob=5\n");
        let condition = format!("--if-keys-unchanged {}", position(&dir, &format!("{channel} ann")));
        let send = format!("send {channel} -K = {condition}");
        put(&dir, channel, "eve=1\n");
        dir.run_with_stdin(&send, b"ann=4\nbob=6\n").success();
        let refused = dir.run_with_stdin(&send, b"joe=1\nbob=7\n").code(7);
        assert!(refused.stderr.contains("Nothing was sent"), "{}", refused.stderr);
        dir.run(&format!("send {channel} --delete-key ann {condition}")).code(7);
        dir.run(&format!("get {channel} joe")).code(6);
        assert_eq!(printed(&dir, &format!("get {channel} bob --history")), "5 6");

        dir.run(&format!("send {channel} --delete-key ann --delete-key eve")).success();
        dir.run(&format!("get {channel} eve --history")).code(6);
        let absent = position(&dir, &format!("{channel} ann"));
        dir.run_with_stdin(&format!("send {channel} -k ann --if-keys-unchanged {absent}"), b"9\n").success();
        assert_eq!(printed(&dir, &format!("get {channel} ann --history")), "9");
        assert_fails(&dir, &format!("send {channel}-typo --delete-key ann"), 1, "no channel");
    };
    check("here", "indexed");
    let (_node, address) = dir.serve("");
    check("beside", "latest");
    check(&format!("{address}/there"), "indexed");
}

#[test]
fn an_append_that_cannot_be_made_sends_nothing() {
    let dir = TestDir::new();
    put(&dir, "accounts --keys indexed", "ann=5\n");
    put(&dir, "plain", "ann=5\n");
    let condition = format!("--if-keys-unchanged {}", position(&dir, "accounts ann"));
    assert_fails(&dir, &format!("send accounts {condition}"), 1, "--key-field");
    assert_fails(&dir, &format!("send plain -k ann {condition}"), 1, "--keys indexed");
    assert_fails(&dir, &format!("send accounts -k ann --seal {condition}"), 2, "--seal");
    let many: String = (0..65).map(|id| format!("{{\"id\":{id}}}\n")).collect();
    let long = "{\"id\":1}\n".repeat(65_537);
    for (input, text) in
        [("{\"id\":1}\n{\n", "stdin, line 2"), (&many, "at most 64 keys"), (&long, "at most 65536")]
    {
        let words = format!("send accounts --key-field id {condition}");
        let said = dir.run_with_stdin(&words, input.as_bytes()).code(1).stderr;
        assert!(said.contains(text), "{said}");
    }
    assert_eq!(json(&dir, "info accounts")["next"], 1);
}

#[test]
fn the_partition_of_a_key_answers_and_takes_its_appends() {
    let dir = TestDir::new();
    let lines: String = (0..8).map(|key| format!("{key}=v{key}\n")).collect();
    put(&dir, "shops --partitions 4 --keys indexed", &lines);
    for key in 0..8 {
        assert_eq!(printed(&dir, &format!("get shops {key}")), format!("v{key}"));
    }
    let send = format!("send shops --partitions 4 -K = --if-keys-unchanged {}", position(&dir, "shops 3"));
    assert!(dir.run_with_stdin(&send, lines.as_bytes()).code(1).stderr.contains("send them separately"));
    dir.run_with_stdin(&send, b"3=new\n").success();
    dir.run_with_stdin(&send, b"3=newer\n").code(7);
    dir.run("send shops --partitions 4 --delete-key 3").success();
    dir.run("get shops 3").code(6);
}

#[test]
fn verify_and_repair_pass_over_index_files_even_if_they_are_damaged() {
    let dir = TestDir::new();
    create_small(&dir, &[("accounts", Keys::Indexed)]);
    for round in 0..4 {
        let lines: String = (0..40).map(|key| format!("{round}.{key}={:1000}\n", key)).collect();
        put(&dir, "accounts", &lines);
    }
    // So few records are only indexed when a lookup needs them.
    dir.run("get accounts 0.7").success();
    let files = index_files(&channel_dir(&dir, "accounts"));
    assert!(files.len() >= 2, "{files:?}");
    let reports = || ["verify", "repair --dry-run", "repair"].map(|words| dir.run(words).success());
    let before = reports();
    fs::write(&files[0], "no index").unwrap();
    for (before, after) in before.iter().zip(reports()) {
        assert_eq!((after.lines(), &*after.stderr), (before.lines(), ""));
        assert!(!after.lines().concat().contains(".keys"), "{:?}", after.lines());
    }
    assert_eq!(printed(&dir, "get accounts 0.7").trim(), "7");
}
