//! The last release without keys and this program take turns in one data directory.
//!
//! NETCHAN_C293AB1 is the absolute path of that release's program. Without it the test is skipped.

use std::collections::BTreeMap;
use std::fs;

use netchan::Keys;

use super::{create_small, index_files, json, position, printed, put};
use crate::damage::channel_dir;
use crate::program::TestDir;

const CHANNELS: [(&str, Keys); 2] = [("accounts", Keys::Indexed), ("values", Keys::Latest)];

/// The values of each key since its last deletion.
type Histories = BTreeMap<String, Vec<String>>;

/// Returns lines that fill more than a segment, and adds them to `sent`.
fn lines(round: u32, sent: &mut Histories) -> String {
    let keys = (0..60).map(|line| format!("hot{}", line % 6)).chain([format!("cold{round}")]);
    let line = |(number, key): (usize, String)| {
        let value = format!("{round}.{number:0>1000}");
        sent.entry(key.clone()).or_default().push(value.clone());
        format!("{key}={value}\n")
    };
    keys.enumerate().map(line).collect()
}

#[track_caller]
fn assert_answers(dir: &TestDir, sent: &Histories) {
    for (key, history) in sent {
        let code = if history.is_empty() { 6 } else { 0 };
        assert!(dir.run(&format!("get accounts {key} --history")).code(code).lines() == *history, "{key}");
        for (channel, _) in CHANNELS {
            assert!(
                dir.run(&format!("get {channel} {key}")).code(code).lines().last() == history.last(),
                "{key}"
            );
        }
    }
}

#[test]
fn c293ab1_reads_and_appends_to_both_kinds_of_channel_and_this_program_continues() {
    let Ok(program) = std::env::var("NETCHAN_C293AB1") else {
        return netchan_suite::skip("the program of the release c293ab1 in NETCHAN_C293AB1");
    };
    let (dir, mut sent) = (TestDir::new(), Histories::new());
    let old = |words: &str| dir.spawn_command(dir.shell(&format!("'{program}' {words}"))).wait();
    old("get accounts ann").code(2);
    let send_rounds = |rounds: std::ops::Range<u32>, sent: &mut Histories| {
        for round in rounds {
            let lines = lines(round, sent);
            CHANNELS.iter().for_each(|(channel, _)| put(&dir, channel, &lines));
        }
    };
    let assert_same_records = || {
        for (channel, _) in CHANNELS {
            let words = format!("recv {channel} --from earliest --no-follow --json --epoch");
            assert!(old(&words).success().stdout == dir.run(&words).success().stdout, "{channel}");
        }
        old("verify").success();
        dir.run("verify").success();
    };
    let first = || json(&dir, "info values")["first"].as_u64().unwrap();

    create_small(&dir, &CHANNELS);
    send_rounds(0..6, &mut sent);
    for (channel, _) in CHANNELS {
        dir.run(&format!("send {channel} --delete-key cold0")).success();
        // So few records are only indexed when a lookup needs them.
        dir.run(&format!("get {channel} cold0")).code(6);
        assert!(!index_files(&channel_dir(&dir, channel)).is_empty(), "{channel}");
    }
    sent.insert("cold0".into(), Vec::new());
    let (cleaned_to, positions) =
        (first(), CHANNELS.map(|(channel, _)| position(&dir, &format!("{channel} hot0"))));
    assert!(cleaned_to > 0);
    assert_same_records();

    for round in 6..10 {
        fs::write(dir.path("lines"), lines(round, &mut sent)).unwrap();
        for (channel, _) in CHANNELS {
            old(&format!("send {channel} lines -K =")).success();
        }
    }
    for (channel, _) in CHANNELS {
        old(&format!("send {channel} -k cold1 -H netchan-deleted= <<<''")).success();
        old(&format!("send {channel} <<<'no key'")).success();
    }
    sent.insert("cold1".into(), Vec::new());
    old("repair").success();
    assert_eq!(first(), cleaned_to, "the release has removed records");
    assert_same_records();

    assert_answers(&dir, &sent);
    for ((channel, keys), position) in CHANNELS.iter().zip(positions) {
        assert_eq!(json(&dir, &format!("info {channel}"))["keys"], keys.to_string());
        let send = format!("send {channel} -K = --if-keys-unchanged {position}");
        dir.run_with_stdin(&send, b"hot0=stale\n").code(7);
        dir.run_with_stdin(&send, b"new=1\n").success();
        assert_eq!(printed(&dir, &format!("get {channel} new")), "1");
    }
    let end = json(&dir, "info values")["next"].as_u64().unwrap();
    send_rounds(10..16, &mut sent);
    assert!(first() >= end, "the release's records were not cleaned");
    assert_answers(&dir, &sent);
    assert_same_records();
}
