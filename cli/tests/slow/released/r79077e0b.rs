//! The formats that the release 79077e0b has added. Its node was killed, and its segments are as a power cut leaves them.

use std::fs;

use super::{run, unpack};
use crate::damage::{channel_dir, flip_bit, segment};
use crate::program::{TestDir, wait_until};

const SAMPLE: &str = "79077e0b/power_cut";
const READER: &str = "recv chat/* --cursor reader --from earliest --no-follow --format %c:%s";

#[track_caller]
fn assert_magic(dir: &TestDir, file: &str, magic: &str) {
    assert_eq!(run(dir, &format!("head -c 8 {file}")), magic, "{file}");
}

#[track_caller]
fn assert_state_has(dir: &TestDir, key: &str) {
    run(dir, &format!("grep -qF '{key}' data/state/*.log"));
}

/// The offset of a channel's oldest record.
fn first(dir: &TestDir, channel: &str) -> u64 {
    let info = run(dir, &format!("netchan info {channel} --json"));
    let info: serde_json::Value = serde_json::from_str(&info).unwrap();
    info["first"].as_u64().unwrap()
}

#[test]
fn records_that_only_the_journal_has_are_read_and_reach_their_segments() {
    let dir = unpack(SAMPLE);
    assert_magic(&dir, "data/node", "NCNODE02");
    assert_magic(&dir, "data/journal.0", "NCJRNL01");
    assert_magic(&dir, "data/journal.1", "NCJRNL01");
    // The other 26 channels have their second record only in the journal.
    let whole_segments = "grep -rl journaled data/channels | wc -l";
    assert_eq!(run(&dir, whole_segments), "6");
    run(&dir, "netchan verify");

    assert_eq!(run(&dir, "netchan get busy/20 k"), "journaled-20.");
    run(&dir, "echo new | netchan send busy/21");
    assert_eq!(run(&dir, "records busy/21 --format %o:%s"), "0:synced 1:journaled-21. 2:new");
    assert_eq!(run(&dir, "records 'busy/*' --format %s | grep -c journaled"), "32");

    assert_magic(&dir, "data/node", "NCNODE01");
    assert!(!dir.path("data/journal.0").exists());
    assert_eq!(run(&dir, whole_segments), "32");
    run(&dir, "netchan verify");
}

#[test]
fn the_catalogue_names_a_channel_that_has_lost_its_files() {
    let dir = unpack(SAMPLE);
    assert_magic(&dir, "data/catalogue", "NCCATAL1");
    // A meta or a segment would give the name too. A start removes an empty directory that has no entry.
    let emptied = channel_dir(&dir, "idle/256");
    fs::remove_dir_all(&emptied).unwrap();
    fs::create_dir(&emptied).unwrap();
    assert_eq!(run(&dir, "netchan ls 'idle/*' | grep -c idle/"), "256");

    run(&dir, "echo 1 | netchan send idle/256; echo 2 | netchan send idle/new");
    assert_eq!(channel_dir(&dir, "idle/256"), emptied);
    assert_eq!(run(&dir, "records 'idle/*' --format %c:%s | sort"), "idle/256:1 idle/new:2");
    run(&dir, "netchan verify");
}

#[test]
fn an_index_file_answers_without_the_other_records_of_its_segment() {
    let dir = unpack(SAMPLE);
    let segment = segment(&dir, "accounts");
    assert!(fs::read(segment.with_extension("keys")).unwrap().starts_with(b"NCKEYS01"));
    // This is in a value of `filler`. A program that built the index again would meet the damage, and fail each lookup.
    flip_bit(&segment, 50_000);
    assert_eq!(run(&dir, "netchan get accounts ann --history"), "1 4");
    assert_eq!(run(&dir, "netchan get accounts bob --history"), "2 5");
    dir.run("get accounts eve").code(6);
}

#[test]
fn a_position_of_a_lookup_is_still_a_condition() {
    let dir = unpack(SAMPLE);
    let answer: serde_json::Value = serde_json::from_str(&run(&dir, "cat ann.json")).unwrap();
    let position = answer["position"].as_str().unwrap();
    let send = format!("send accounts -K = --if-keys-unchanged {position}");
    dir.run_with_stdin(&send, b"ann=6\n").success();
    dir.run_with_stdin(&send, b"ann=7\n").code(7);
    assert_eq!(run(&dir, "netchan get accounts ann --history"), "1 4 6");
    run(&dir, "netchan verify");
}

#[test]
fn a_cleaned_channel_keeps_its_values_and_deletions_through_the_next_cleaning() {
    let dir = unpack(SAMPLE);
    assert!(!segment(&dir, "prices").exists());
    // The old value of rice is still there, so only its deletion hides it.
    assert_eq!(run(&dir, "records prices --format %k=%s | grep -v filler"), "rice=3 tea=4 rice=");
    let assert_values = || {
        let tea: serde_json::Value =
            serde_json::from_str(&run(&dir, "netchan get prices tea --json")).unwrap();
        assert_eq!(tea["payload"], "4");
        assert_eq!(tea["headers"][0]["name"], "netchan-moved");
        // A further move keeps the time at which the record was sent.
        assert_eq!(tea["headers"][0]["value"], "2027-01-04T14:57:40.486341424Z");
        dir.run("get prices milk").code(6);
        dir.run("get prices rice").code(6);
    };
    assert_values();

    // The release has written the offsets before 28.
    wait_until("the cleaning", || {
        run(&dir, r"printf '%0100000d\n' 0 | netchan send prices --key filler");
        (first(&dir, "prices") >= 28).then_some(())
    });
    assert_values();
    assert_eq!(run(&dir, "records prices --format %k | sort -u"), "filler tea");
    run(&dir, "netchan verify");
}

#[test]
fn a_pattern_cursor_holds_channels_that_its_reader_has_never_seen() {
    let dir = unpack(SAMPLE);
    assert_state_has(&dir, "pattern-cursor/reader");
    let (_node, _) = dir.serve("");
    run(&dir, "netchan set chat/held --keep-records 1");
    // The pattern does not match `other`, which shows when the limit has had its turn.
    for channel in ["chat/new", "other"] {
        run(&dir, &format!("seq 5 | netchan send {channel} --hold-cursors 1G --keep-records 1"));
    }
    wait_until("the limit", || (first(&dir, "other") > 0).then_some(()));
    assert_eq!(run(&dir, "records chat/held; records chat/new"), "11 12 13 14 15 1 2 3 4 5");

    dir.run(READER).code(3);
    wait_until("the end of the hold", || (first(&dir, "chat/held") > 0).then_some(()));
}

#[test]
fn a_pattern_continues_and_reports_the_deletions_after_its_place_once() {
    let dir = unpack(SAMPLE);
    assert_state_has(&dir, "deleted/");
    run(&dir, "echo 5 | netchan send chat/kept");
    let resumed = dir.run(READER).code(3);
    let mut kept = resumed.lines();
    kept.retain(|line| line.starts_with("chat/kept"));
    assert_eq!(kept, ["chat/kept:3", "chat/kept:4", "chat/kept:5"]);
    for report in [
        "chat/begun: the records from offset 2 to 3 are gone",
        "chat/begun was deleted",
        "chat/unseen: the records from offset 0 to 1 are gone",
        "chat/unseen was deleted",
    ] {
        assert!(resumed.stderr.contains(report), "{report}: {}", resumed.stderr);
    }
    // The list has this deletion too, but before the place of the pattern cursor.
    assert!(!resumed.stderr.contains("chat/reported"), "{}", resumed.stderr);

    let again = dir.run(READER).success();
    assert!(again.stdout.is_empty());
    assert!(!again.stderr.contains("deleted"), "{}", again.stderr);
    run(&dir, "netchan verify");
}
