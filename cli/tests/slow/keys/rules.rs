//! Lines that a channel refuses.

use std::sync::Arc;

use netchan::{AsRecord, ChannelName, NewRecord, Partitions};
use netchan_store::disk::RealDisk;
use netchan_store::{Store, StoreOptions};

use super::*;

fn create_json(dir: &TestDir, channels: &[&str]) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        for channel in channels {
            node.sender(channel).json::<u64>().open().await.unwrap();
        }
        node.shutdown(crate::program::TIMEOUT).await.unwrap();
    });
}

/// Stores a record as a release without rules did.
fn store_unchecked(dir: &TestDir, channel: &str, record: &NewRecord) {
    let disk = RealDisk::new(dir.path("data")).unwrap();
    let store = Store::open(Arc::new(disk), StoreOptions::default()).unwrap();
    let log = store.open_existing(&ChannelName::new(channel).unwrap()).unwrap().unwrap();
    log.append_copy(&record.as_record()).unwrap();
    store.close();
}

#[test]
fn a_refused_line_is_an_invalid_line_with_and_without_a_node() {
    let dir = TestDir::new();
    create_json(&dir, &["here", "served", "remote"]);
    let check = |target: &str, name: &str| {
        let said = dir.run_with_stdin(&format!("send {target}"), b"1\ndark\n2\n").code(1).stderr;
        assert!(said.contains("line 2") && said.contains("needs JSON"), "{said}");
        let said = dir.run_with_stdin(&format!("send {target} --skip-invalid"), b"3\ndark\n4\n").stderr;
        assert!(said.contains("line 2"), "{said}");
        assert_eq!(dir.received(name).lines(), ["1", "3", "4"]);
    };
    check("here", "here");
    let (_node, address) = dir.serve("");
    check("served", "served");
    check(&format!("{address}/remote"), "remote");
}

#[test]
fn a_followed_file_repeats_nothing_after_refused_lines_and_a_kill() {
    let dir = TestDir::new();
    create_json(&dir, &["a"]);
    fs::write(dir.path("log"), "1\ndark\n2\nlight\n3\n4\n").unwrap();
    let sender = dir.spawn("send a log --follow --skip-invalid --acks");
    crate::program::wait_until("four records", || (sender.acknowledged() == 4).then_some(()));
    sender.kill();
    fs::write(dir.path("log"), "1\ndark\n2\nlight\n3\n4\n5\n").unwrap();
    dir.run("send a log --resume --skip-invalid");
    assert_eq!(dir.received("a").lines(), ["1", "2", "3", "4", "5"]);
}

#[test]
fn a_key_is_refused_by_another_partition_than_its_own() {
    let dir = TestDir::new();
    put(&dir, "accounts --partitions 2 --keys indexed", "ann=1\n");
    let right = Partitions::new(2).unwrap().of_key(b"ann");
    let words = format!("send accounts@{} --key ann", 1 - right);
    assert_fails(&dir, &words, 1, &format!("belongs to partition {right}"));
    put(&dir, &format!("accounts@{right}"), "ann=2\n");
    assert_eq!(printed(&dir, "get accounts ann"), "2");

    put(&dir, "plain --partitions 2", "ann=1\n");
    let words = format!("send plain@{} --key ann", 1 - right);
    assert_fails(&dir, &words, 1, &format!("belongs to partition {right}"));
    dir.send(&format!("plain@{}", 1 - right), "no key\n");
}

#[test]
fn a_sender_to_partitions_is_told_its_option() {
    let dir = TestDir::new();
    dir.run("create shops --partitions 4").success();
    assert_fails(&dir, "send shops", 1, "--partitions 4");
    let (_node, address) = dir.serve("");
    for target in ["shops".to_owned(), format!("{address}/shops --partitions 2")] {
        assert_fails(&dir, &format!("send {target}"), 1, "--partitions 4");
    }
}

/// NC-HST-008
#[test]
fn a_copy_passes_a_stored_foreign_key_only_to_the_same_partition() {
    let dir = TestDir::new();
    let wrong = 1 - Partitions::new(2).unwrap().of_key(b"ann");
    let name = format!("old@{wrong}");
    dir.run("create old --partitions 2").success();
    store_unchecked(&dir, &name, &NewRecord::new("1").key("ann"));
    dir.run("copy old new").success();
    dir.run("copy old@* hub/").success();
    dir.run(&format!("copy {name} plain")).success();
    for copy in [format!("new@{wrong}"), format!("hub/{name}")] {
        assert_eq!(dir.received(&copy).lines(), ["1"]);
    }
    dir.run("create other --partitions 2").success();
    for from in ["plain", "plain --all"] {
        assert_fails(&dir, &format!("copy {from} other@{wrong}"), 1, "belongs to partition");
    }
}

#[test]
fn a_copy_of_text_does_not_spoil_a_channel_of_json() {
    let dir = TestDir::new();
    create_json(&dir, &["numbers"]);
    dir.send("text", "1\ndark\n");
    assert_fails(&dir, "copy text numbers", 1, "needs JSON");
    assert!(!dir.received("numbers").text().contains("dark"));
}

/// NC-HST-008
#[test]
fn a_collector_judges_each_log_by_its_own_type() {
    let dir = TestDir::new();
    create_json(&dir, &["in/old", "all"]);
    store_unchecked(&dir, "in/old", &NewRecord::new("NaN"));
    dir.send("in/text", "1\n");
    dir.run("copy in/* all --all").success();
    dir.send("in/text", "dark\n");
    assert_fails(&dir, "copy in/* all --all", 1, "needs JSON");
    let mut copied = dir.received("all").lines();
    copied.sort();
    assert_eq!(copied, ["1", "NaN"]);
}
