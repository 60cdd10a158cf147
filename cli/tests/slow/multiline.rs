//! `send --multiline`: the lines of a stack trace are one record.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::time::{Duration, SystemTime};

use crate::program::{TestDir, wait_until};
use crate::sigkill::kills;

const FIRST: &str = "--multiline ^[0-9] --listen none";

fn append(dir: &TestDir, text: &str) {
    let mut file = OpenOptions::new().append(true).create(true).open(dir.path("app.log")).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

/// The records, with `|` between their lines.
fn received(dir: &TestDir, channel: &str) -> Vec<String> {
    let text = dir.received(&format!("{channel} --delimiter \\0")).text();
    text.split_terminator('\0').map(|record| record.replace('\n', "|")).collect()
}

#[test]
fn a_stack_trace_is_one_record_with_the_time_of_its_first_line() {
    let dir = TestDir::new();
    append(&dir, "10:01 one\n10:02 failed\n  at a\n\nCaused by: b\n  at c\n10:03 two\n  at d\n");
    let expected = ["10:01 one", "10:02 failed|  at a||Caused by: b|  at c", "10:03 two|  at d"];
    for words in ["--resume", "--resume", ""] {
        dir.run(&format!("send x app.log {FIRST} {words} --event-time %H:%M")).success();
    }
    assert_eq!(received(&dir, "x"), [expected, expected].concat(), "once with --resume, once without it");
    let times =
        dir.run("recv x --from earliest --no-follow --delimiter \\0 --format %e{%M}").success().stdout;
    assert_eq!(times, b"01\x0002\x0003\x0001\x0002\x0003\0");
    let refused = dir.run("send x app.log --multiline [").code(2);
    assert!(refused.stderr.contains("regex parse error"), "{}", refused.stderr);
}

#[test]
fn the_last_record_is_sent_when_no_line_has_followed_for_a_second() {
    let dir = TestDir::new();
    let (piped, mut input) = dir.spawn_piped(&format!("send piped - {FIRST} --acks"));
    input.write_all(b"1\n  a\n").unwrap();
    append(&dir, "1\n  a\n");
    let followed = dir.spawn(&format!("send followed --follow app.log {FIRST} --acks"));
    for sender in [&piped, &followed] {
        sender.wait_for_stdout(2);
    }
    input.write_all(b"  late\n2\n").unwrap();
    append(&dir, "  late\n2\n");
    drop(input);
    followed.wait_for_stdout(6);
    followed.signal("TERM");
    piped.wait().success();
    followed.wait().code(143);
    for channel in ["piped", "followed"] {
        assert_eq!(received(&dir, channel), ["1|  a", "  late", "2"], "{channel}");
    }
}

#[test]
fn a_log_that_always_gets_more_lines_is_sent_up_to_what_it_had_at_first() {
    let dir = TestDir::new();
    append(&dir, "1 first\n2 last\n");
    let mut sender = dir.spawn(&format!("send x app.log {FIRST} --resume"));
    wait_until("the sender to end", || {
        append(&dir, "3 more\n");
        (!sender.is_running()).then_some(())
    });
    let done = sender.wait().success();
    assert!(!done.stderr.contains("has no end"), "{}", done.stderr);
    assert_eq!(received(&dir, "x")[..2], ["1 first", "2 last"]);
}

#[test]
fn a_stack_trace_that_a_rotation_splits_is_one_record() {
    let dir = TestDir::new();
    append(&dir, "1 one\n");
    let sender = dir.spawn(&format!("send x --follow app.log {FIRST} --acks"));
    sender.wait_for_stdout(2);
    append(&dir, "2 failed\n  at a\n");
    fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
    append(&dir, "  at b\n");
    sender.wait_for_stdout(4);
    append(&dir, "3 three\n");
    sender.wait_for_stdout(6);
    sender.kill();
    assert_eq!(received(&dir, "x"), ["1 one", "2 failed|  at a|  at b", "3 three"]);
}

#[test]
fn resume_joins_a_record_that_an_earlier_rotation_split() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log.1"), "2 failed\n  at a\n").unwrap();
    append(&dir, "  at b\n3 c\n");
    let old = SystemTime::now() - Duration::from_secs(60);
    for name in ["app.log.1", "app.log"] {
        File::options().append(true).open(dir.path(name)).unwrap().set_modified(old).unwrap();
    }
    dir.run(&format!("send x app.log app.log.1 {FIRST} --resume")).success();
    assert_eq!(received(&dir, "x"), ["2 failed|  at a|  at b", "3 c"]);
}

#[test]
fn the_hole_of_a_truncated_log_is_no_part_of_the_record_before() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log.1"), "1 one\n").unwrap();
    append(&dir, "\0\0\0\0\0\x002 two\n");
    dir.run(&format!("send x app.log app.log.1 {FIRST} --resume --complete")).success();
    let records = dir.run("recv x --from earliest --no-follow --format %S").success();
    assert_eq!(records.lines(), ["5", "5"]);
}

#[test]
fn resume_ends_although_the_file_after_a_rotation_has_only_an_unfinished_line() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log.1"), "1 a\n").unwrap();
    append(&dir, "2 b");
    let words = format!("send x app.log app.log.1 {FIRST} --resume");
    let done = dir.run(&words).success();
    assert!(done.stderr.contains("has no end yet"), "{}", done.stderr);
    assert_eq!(received(&dir, "x"), ["1 a"]);
    append(&dir, "\n");
    dir.run(&words).success();
    assert_eq!(received(&dir, "x"), ["1 a", "2 b"]);
}

#[test]
fn no_line_is_lost_or_sent_twice_if_the_sender_is_killed() {
    let dir = TestDir::new();
    let mut all = String::new();
    for round in 0..kills().clamp(6, 30) {
        let sender = dir.spawn(&format!("send x --follow app.log {FIRST} --acks"));
        for line in 0..4 {
            let text = format!("{}{round}.{line}\n", if line % 3 == 0 { "" } else { "  " });
            append(&dir, &text);
            all += &text;
            std::thread::sleep(Duration::from_millis(round * 97 % 400));
        }
        if round % 2 == 0 {
            wait_until("a record", || (!sender.stdout().is_empty()).then_some(()));
        }
        if round == 3 {
            fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
        }
        sender.kill();
    }
    append(&dir, "end\n");
    dir.run(&format!("send x --resume app.log {FIRST}")).success();
    assert_eq!(received(&dir, "x").join("|").replace('|', "\n"), all + "end");
}

#[test]
fn a_run_that_splits_the_log_in_another_way_says_so() {
    let dir = TestDir::new();
    append(&dir, "10:01 one\n");
    dir.run("send x app.log --resume").success();
    let said = dir.run(&format!("send x app.log --resume {FIRST}")).success().stderr;
    assert!(said.contains("app.log") && said.contains("--multiline"), "{said}");
    append(&dir, "10:02 two\n");
    dir.run(&format!("send x app.log --resume {FIRST}")).success();
    let said = dir.run("send x app.log --resume").success().stderr;
    assert!(said.contains("app.log") && said.contains("--multiline"), "{said}");
}

#[test]
fn a_record_is_sent_once_the_unfinished_line_after_it_surely_begins_another() {
    for (regex, expected) in [("^[0-9]", &["1 a"][..]), ("^[0-9].*[a-z]$", &[])] {
        let dir = TestDir::new();
        std::fs::write(dir.path("a.log"), "1 a\n2 b").unwrap();
        dir.run(&format!("send x a.log --resume --multiline {regex} --listen none")).success();
        assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), expected, "{regex}");
    }
}

#[test]
fn a_pattern_that_matches_nothing_is_named_also_if_the_log_began_with_one_line() {
    let dir = TestDir::new();
    append(&dir, "a\n");
    let mut sender = dir.spawn(&format!("send x --follow app.log {FIRST} --acks"));
    sender.wait_for_stdout(2);
    // As a script of logrotate may do.
    sender.signal("HUP");
    append(&dir, "b\nc\nd\ne\n");
    sender.wait_for_line("none of the first lines");
}

#[test]
fn a_record_begins_after_the_nul_bytes_that_a_power_failure_leaves() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --multiline ^A", b"A1\n b\n\0\0A2\n").success();
    assert_eq!(dir.run("recv x --from earliest --no-follow --format %S").success().lines(), ["5", "4"]);
}

#[test]
fn a_line_that_is_too_long_is_named_by_its_line_number() {
    for options in ["", "--resume"] {
        let dir = TestDir::new();
        std::fs::write(dir.path("a"), format!("A\n b\n c\nA\n d\n{}\nA\n", "x".repeat(17 << 20))).unwrap();
        let said = dir.run(&format!("send x a --multiline ^A {options}")).code(1).stderr;
        assert!(said.contains("line 6: it has"), "{options}: {said}");
    }
}

#[test]
fn the_late_rest_of_a_stack_trace_has_the_event_time_of_its_entry() {
    let dir = TestDir::new();
    for lines in ["2026-01-02T10:00 failed\n", "Error: expired 2026-01-02T09:30\n"] {
        append(&dir, lines);
        dir.run("send x app.log --resume --complete --multiline ^2 --event-time %Y-%m-%dT%H:%M").success();
    }
    let times = dir.run("recv x --from earliest --no-follow --format %e{%H:%M}").success();
    assert_eq!(times.lines(), ["10:00", "10:00"]);
}

#[test]
fn resume_ends_though_a_record_grows_for_ever() {
    let dir = TestDir::new();
    let script = "echo 0 >a.log; while sleep 0.05; do echo line >>a.log; done >/dev/null 2>&1 &
        $NC send x a.log --resume --multiline '^[0-9]'; code=$?; kill $!; exit $code";
    crate::disks::shell(&dir, script).success();
}

#[test]
fn the_stack_trace_of_a_line_that_is_too_long_has_the_time_of_that_line() {
    for how in ["", "--resume", "--resume --multiline ^20"] {
        let dir = TestDir::new();
        let long = "z".repeat(17 << 20);
        let log = format!("2020-01-15 before\n2020-02-15 {long}\nTraceback\n2020-03-15 after\n");
        fs::write(dir.path("log"), log).unwrap();
        dir.run(&format!("send x log --skip-invalid --event-time %F {how}"));
        let times =
            dir.run("recv x --from earliest --no-follow --filter payload~'Trace*' --format %e").lines();
        assert!(matches!(&times[..], [time] if time.starts_with("2020-02")), "{how}: {times:?}");
    }
}
