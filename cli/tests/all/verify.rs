//! `netchan verify`: reports intact channels, and damage with its place, the lost records and an exit code.

use std::fs;
use std::path::Path;

use crate::damage::{channel_dir, flip_bit, segment};
use crate::program::{Output, TestDir, wait_until};
use serde_json::Value;

/// A thousand lines in `app` and ten in `other`.
fn channels() -> TestDir {
    let dir = TestDir::new();
    let lines: String = (0..1000).map(|number| format!("line {number}\n")).collect();
    dir.run_with_stdin("send app --listen none", lines.as_bytes()).success();
    dir.run_with_stdin("send other --listen none", &lines.as_bytes()[..70]).success();
    dir
}

/// Asserts that damage was reported, with all `words` and one hint.
#[track_caller]
fn assert_damaged(done: Output, words: &[&str]) {
    let done = done.code(1);
    let out = done.lines().join("\n");
    assert!(words.iter().all(|word| out.contains(word)), "{words:?} in {out}");
    assert_eq!(out.matches("DAMAGED").count(), 1, "{out}");
    assert!(
        done.stderr.lines().count() == 1 && done.stderr.contains("send again what is lost"),
        "{}",
        done.stderr
    );
}

fn json(done: &Output) -> Vec<Value> {
    done.lines().iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn intact_channels_are_reported_without_further_messages() {
    let dir = channels();
    let done = dir.run("verify").success();
    let lines = done.lines();
    assert_eq!((lines.len(), &*done.stderr), (3, ""), "{lines:?}");
    assert!(lines.iter().all(|line| line.starts_with("ok ")), "{lines:?}");
    assert!(lines[0].contains("app: 1000 records") && lines[1].contains("other: 10 records"), "{lines:?}");
    let one = json(&dir.run("verify app --json").success());
    assert_eq!(one.len(), 1);
    assert_eq!(
        (&one[0]["name"], &one[0]["holds"], &one[0]["next"]),
        (&"app".into(), &true.into(), &1000.into())
    );
}

#[test]
fn each_kind_of_damage_is_reported_with_its_place_and_the_lost_records() {
    let dir = channels();
    let (app, meta) = (segment(&dir, "app"), channel_dir(&dir, "app").join("meta"));
    let state = dir.path(&format!("data/state/{:020}.log", 0));
    let cases: [(&str, &Path, usize, &[&str]); 6] = [
        ("a batch's header", &app, 4100, &[".log at byte 4096: there is no intact batch", " lost"]),
        ("a batch's body", &app, 4096 + 64, &[".log at byte 4096: a batch's body", " lost"]),
        ("a segment's head", &app, 20, &[".log at byte 0: the segment's head", "app: 1000 records"]),
        ("the meta file", &meta, 20, &["meta at byte 0", "app: 1000 records"]),
        ("the state log", &state, 4100, &["state/", ".log at byte 4096"]),
        ("the identity", &dir.path("data/node"), 9, &["node at byte 0: its checksum is wrong"]),
    ];
    for (what, path, byte, words) in cases {
        flip_bit(path, byte);
        eprintln!("{what}");
        assert_damaged(dir.run("verify"), words);
        flip_bit(path, byte);
    }
    let good = fs::read(&app).unwrap();
    fs::write(&app, &good[..good.len() - 1000]).unwrap();
    assert_damaged(dir.run("verify app"), &["app: ", " lost", "999"]);
    fs::remove_file(&app).unwrap();
    assert_damaged(dir.run("verify"), &["there is no segment; 1000 records are lost, offsets 0-999"]);
    let report = json(&dir.run("verify app --json").code(1));
    assert_eq!((&report[0]["holds"], &report[0]["problems"][0]["to"]), (&false.into(), &1000.into()));
    // Verifying changed no file.
    fs::write(&app, &good).unwrap();
    dir.run("verify").success();
}

#[test]
fn a_data_directory_can_be_verified_while_its_node_runs() {
    let dir = channels();
    let (mut sender, mut input) = dir.spawn_piped("send app --listen 127.0.0.1:0");
    for round in 0..20 {
        std::io::Write::write_all(&mut input, &b"more\n".repeat(5000)).unwrap();
        let done = dir.run("verify").success();
        assert!(sender.is_running() && done.stderr.is_empty(), "round {round}: {}", done.stderr);
    }
    drop(input);
    sender.wait().success();
    let report = json(&dir.run("verify app --json").success());
    assert_eq!((&report[0]["records"], &report[0]["unfinished"]), (&101_000.into(), &0.into()));
}

// NC-ADM-085
#[test]
fn a_channel_of_another_node_is_verified_by_receiving_it() {
    let dir = channels();
    let serve = |dir: &TestDir| {
        let mut node = dir.spawn("serve --listen 127.0.0.1:0");
        let line = node.wait_for_line("serving ");
        let address = line.rsplit(' ').next().unwrap().to_owned();
        (node, address)
    };
    let (node, address) = serve(&dir);
    let done = dir.run(&format!("verify {address}/app")).success();
    assert!(
        done.lines()[0].starts_with("ok ") && done.lines()[0].contains("1000 records"),
        "{:?}",
        done.lines()
    );
    let unknown = dir.run(&format!("verify {address}/nobody")).code(1);
    assert!(unknown.stderr.contains("netchan ls"), "{}", unknown.stderr);
    node.signal("TERM");
    node.wait().success();
    let gone = dir.run(&format!("verify {address}/app")).code(1);
    assert!(gone.stderr.contains("refused"), "{}", gone.stderr);
    flip_bit(&segment(&dir, "app"), 4096 + 64);
    let (node, address) = serve(&dir);
    assert_damaged(dir.run(&format!("verify {address}/app")), &["damaged on its node; ", " lost"]);
    let report = json(&dir.run(&format!("verify {address}/app --json")).code(1));
    assert_eq!((&report[0]["holds"], &report[0]["problems"][0]["from"]), (&false.into(), &0.into()));

    node.signal("TERM");
    node.wait().success();
    dir.run("repair").success();
    let (_node, address) = serve(&dir);
    let report = json(&dir.run(&format!("verify {address}/app --json")).success());
    assert_eq!((&report[0]["holds"], &report[0]["declared"][0]["from"]), (&true.into(), &0.into()));
}

#[test]
fn a_verification_that_cannot_start_is_an_error_with_a_hint() {
    let dir = channels();
    let unknown = dir.run("verify nobody").code(1);
    assert!(unknown.stderr.contains("there is no channel nobody; netchan ls"), "{}", unknown.stderr);
    fs::create_dir(dir.path("empty")).unwrap();
    for other in ["empty", "nowhere"] {
        let done = dir.run(&format!("verify --data-dir {other}")).code(1);
        assert!(done.stderr.contains("--data-dir") && done.stderr.contains(other), "{}", done.stderr);
        assert!(done.stdout.is_empty());
    }
    assert!(!dir.path("nowhere").exists() && fs::read_dir(dir.path("empty")).unwrap().count() == 0);
}

#[test]
fn a_channel_that_was_being_deleted_in_place_is_not_damaged() {
    let dir = TestDir::new();
    dir.run_with_stdin("send gone", b"1\n").success();
    let channel = fs::read_dir(dir.path("data/channels")).unwrap().next().unwrap().unwrap().path();
    fs::create_dir(channel.with_extension("deleted")).unwrap();
    fs::remove_file(channel.join("meta")).unwrap();
    for command in ["verify", "repair"] {
        let said = dir.run(command).success().lines().join("\n");
        assert!(!said.contains("gone"), "{said}");
    }
}

/// The most memory that `verify` uses for so many records of 1 KiB, in KiB.
fn peak_for(records: usize) -> u64 {
    let dir = TestDir::new();
    dir.run_with_stdin("send app --listen none", format!("{:01023}\n", 0).repeat(records).as_bytes())
        .success();
    let mut verify = dir.spawn("verify");
    let mut most = 0;
    wait_until("verify to end", || {
        most = most.max(verify.memory_kib("VmHWM").unwrap_or(0));
        (!verify.is_running()).then_some(())
    });
    let done = verify.wait().success();
    assert!(done.lines()[0].contains(&format!("{records} records")), "{:?}", done.lines());
    most
}

#[test]
#[ignore = "slow"]
fn memory_does_not_grow_with_the_log() {
    // Most of either is the program's code, whose size depends on the build.
    let (small, large) = (peak_for(30_000), peak_for(130_000));
    assert!(small > 0 && large < small + (16 << 10), "{small} KiB, and {large} KiB for 100 MB more");
}
