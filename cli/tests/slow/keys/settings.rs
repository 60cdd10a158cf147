//! `--keys` as a setting of channels.

use std::fs;

use super::{assert_fails, json, printed, put};
use crate::program::TestDir;

fn configure(dir: &TestDir, text: &str) {
    fs::create_dir_all(dir.path("config/netchan")).unwrap();
    fs::write(dir.path("config/netchan/config.toml"), text).unwrap();
}

#[test]
fn an_index_is_added_shown_and_removed() {
    let dir = TestDir::new();
    put(&dir, "accounts", "ann=1\n");
    assert_eq!(json(&dir, "info accounts")["keys"], "none");
    assert_fails(&dir, "create accounts --keys indexed", 1, "netchan set accounts");
    assert_fails(&dir, "set accounts --keys indexed -v", 0, "with an index of its keys");
    assert_eq!(json(&dir, "info accounts")["keys"], "indexed");
    assert!(printed(&dir, "info accounts").contains("indexed"));
    assert_eq!(printed(&dir, "get accounts ann"), "1");
    dir.run("create accounts --keys indexed").success();
    assert_fails(&dir, "create accounts", 1, "not applied: --keys");
    assert_fails(&dir, "create accounts --keys latest", 1, "only be given when a channel is created");
    assert_fails(&dir, "set accounts --keys latest", 1, "is fixed");
    dir.run("copy accounts spare --keys indexed").success();
    assert_eq!(printed(&dir, "get spare ann"), "1");
    dir.run("set accounts --keys none").success();
    assert_fails(&dir, "get accounts ann", 1, "no index");
}

#[test]
fn a_copy_has_the_keys_of_its_source_unless_its_options_say_otherwise() {
    let dir = TestDir::new();
    put(&dir, "map --keys latest", "ann=1\n");
    put(&dir, "parts --partitions 2 --keys indexed --queue", "ann=1\n");
    for (words, name, keys) in [
        ("map same", "same", "latest"),
        ("map held --hold-cursors 1G", "held", "latest"),
        ("map history --keys indexed", "history", "indexed"),
        ("map recent --keep-age 30d", "recent", "indexed"),
        ("parts spare --keep-age 30d", "spare@1", "indexed"),
    ] {
        let said = dir.run(&format!("copy {words}")).success().stderr;
        assert!(!said.contains("not applied"), "{words}: {said}");
        assert_eq!(json(&dir, &format!("info {name}"))["keys"], keys, "{words}");
    }
    assert_eq!(json(&dir, "info spare@0")["retention"]["queue"], true);
}

#[test]
fn a_channel_with_the_latest_records_is_described_without_its_stored_minimum() {
    let dir = TestDir::new();
    let mut all = String::new();
    for (words, code, text) in [
        ("create prices --keys latest", 0, "keeps the newest record of each key"),
        ("create prices --keys latest", 0, "keeps the newest record of each key"),
        ("create prices", 1, "not applied: --keys, which"),
        ("send prices -k a --keep-age 1d", 0, "not applied: --keep-age, which its --keys latest rules out"),
        ("set prices --hold-cursors 1G", 0, "keeps the newest record of each key, holds up to"),
        ("set prices --least-records 5", 1, "--keys latest"),
        ("set prices --keys none", 1, "is fixed"),
        ("truncate prices --before 1 --yes", 1, "--keys latest"),
        ("create other --keys latest --keep-age 1d", 1, "--keys latest"),
        ("serve --keys latest", 2, "cannot be a default"),
        ("info prices", 0, "the newest record of each key"),
        ("info prices --json", 0, r#""keys":"latest""#),
        ("info prices --json", 0, r#""least_records":null"#),
    ] {
        let done = dir.run_with_stdin(&format!("{words} -v"), b"1\n").code(code);
        let said = done.lines().concat() + &done.stderr;
        assert!(said.contains(text), "{words}: {said}");
        all += &said;
    }
    assert!(!all.contains("18446") && !all.contains("at least"), "{all}");
}

#[test]
fn a_record_without_a_key_is_refused_with_the_options_that_give_one() {
    let dir = TestDir::new();
    fs::write(dir.path("log"), "no key\n").unwrap();
    let check = |channel: &str| {
        for options in ["", "log --resume"] {
            assert_fails(
                &dir,
                &format!("send {channel} {options}"),
                1,
                "--key, --key-delimiter or --key-field",
            );
        }
    };
    check("prices --keys latest");
    let (_node, address) = dir.serve("");
    check("prices");
    check(&format!("{address}/prices"));
    assert_eq!(json(&dir, "info prices")["next"], 0);
}

#[test]
fn defaults_give_an_index_and_no_limits_to_a_channel_with_the_latest_records() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    configure(
        &dir,
        "[defaults]\nkeys = 'indexed'\nkeep_age = '7d'\ndurability = 'os'\n[defaults.'logs/*']\nkeys = 'none'",
    );
    put(&dir, "here", "a=1\n");
    put(&dir, "logs/here", "a=1\n");
    put(&dir, "prices --keys latest", "a=1\n");
    let (_node, address) = dir.serve("");
    put(&away, &format!("{address}/there"), "a=1\n");
    put(&away, &format!("{address}/logs/there"), "a=1\n");
    let keys = ["here", "there", "logs/here", "logs/there"]
        .map(|name| json(&dir, &format!("info {name}"))["keys"].take());
    assert_eq!(keys, ["indexed", "indexed", "none", "none"]);
    dir.run("create prices --keys latest").success();
    assert_eq!(dir.run_with_stdin("send prices -k a", b"2\n").success().stderr, "");
    assert!(json(&dir, "info prices")["retention"]["max_age_ns"].is_null());
    for table in ["[defaults]", "[defaults.'a/*']"] {
        configure(&away, &format!("{table}\nkeys = 'latest'"));
        assert_fails(&away, "send x", 2, "cannot be a default");
    }
}

#[test]
fn a_marked_line_never_becomes_the_value_of_its_key() {
    let dir = TestDir::new();
    for (keys, code) in [("indexed", 0), ("latest", 1)] {
        let send = format!("send {keys} --keys {keys} --csv --key-field id --mark-invalid");
        let said = dir.run_with_stdin(&send, b"id,n\nann,1\nann,2,3\n").code(code).stderr;
        assert_eq!(said.contains("use --skip-invalid"), code == 1, "{said}");
        assert!(super::printed(&dir, &format!("get {keys} ann")).starts_with('{'));
    }
}

#[test]
fn text_is_not_sent_into_a_channel_of_binary_values() {
    let dir = TestDir::new();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = netchan::Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        node.sender("numbers").typed::<u64>().open().await.unwrap();
        node.shutdown(crate::program::TIMEOUT).await.unwrap();
    });
    assert_fails(&dir, "send numbers", 1, "send encoded bytes with --whole");
    let (_node, address) = dir.serve("");
    assert_fails(&dir, "send numbers", 1, "send encoded bytes with --whole");
    assert_fails(&dir, &format!("send {address}/numbers"), 1, "send encoded bytes with --whole");
    dir.run_with_stdin("send numbers --whole", &[7]).success();
    assert_eq!(super::json(&dir, "info numbers")["next"], 1);
}
