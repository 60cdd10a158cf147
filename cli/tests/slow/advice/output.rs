//! `recv`: files and commands that it writes to.

use std::fs;

use super::assert_says;
use crate::program::{Process, TestDir, wait_until};

#[test]
fn after_a_failed_command_the_advice_repeats_or_skips_the_record() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\nb\nc\n").success();
    for place in ["--position at", "--cursor w"] {
        let run = |words: &str| {
            let recv = format!("recv x --from earliest --no-follow {place} {words} --exec");
            dir.spawn_with(&recv, "read n; echo $n; test $n != b").wait()
        };
        let failed = run("").code(5);
        assert_eq!(failed.stdout, b"a\nb\n");
        assert_says(&failed.stderr, &["run the same command again", "--on-failure skip --count 1"]);
        assert_eq!(run("").code(5).stdout, b"b\n", "{place}");
        assert_eq!(run("--on-failure skip --count 1").code(5).stdout, b"b\n", "{place}");
        assert_eq!(run("").success().stdout, b"c\n", "{place}");
    }
}

#[test]
fn a_command_that_waits_for_a_newline_is_warned_of() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let receiver = dir.spawn_with("recv x --last 1 --no-follow --exec", "while read v; do echo $v; done");
    assert_says(&receiver.wait().success().stderr, &["--format '%s\\n'"]);
}

#[test]
fn an_output_with_content_but_no_position_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    for output in ["out", "files/"] {
        let recv = format!("recv x --from earliest --no-follow --position at --output {output}");
        assert_eq!([dir.run(&recv).success().stderr, dir.run(&recv).success().stderr], ["", ""]);
        fs::remove_file(dir.path("at")).unwrap();
        assert_says(&dir.run(&recv).success().stderr, &["is not empty, but no position is saved"]);
        fs::remove_file(dir.path("at")).unwrap();
    }
}

#[test]
fn two_receivers_share_an_output_directory_but_no_file_in_it() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    dir.run_with_stdin("send y", b"b\n").success();
    let _first = dir.spawn("recv x --from earliest --position first --output files/");
    wait_until("the record", || fs::read(dir.path("files/x.log")).ok().filter(|text| text == b"a\n"));
    let second = dir.run("recv x --from earliest --no-follow --position second --output files/").code(1);
    assert_says(&second.stderr, &["files/x.log is in use"]);
    dir.run("recv y --from earliest --no-follow --position third --output files/").success();
    assert_eq!(fs::read(dir.path("files/x.log")).unwrap(), b"a\n");
}

#[test]
fn an_output_that_was_deleted_without_its_position_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    let recv = || dir.run("recv x --from earliest --no-follow --position at --output out").success().stderr;
    recv();
    fs::remove_file(dir.path("out")).unwrap();
    assert_says(&recv(), &["out is new", "delete the position file"]);
}

#[test]
fn a_position_file_that_is_misused_says_how() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/x", b"a\n").success();
    let recv = |words: &str| dir.run(&format!("recv {words} --from earliest --no-follow"));
    assert_says(&recv("s/x --position f --output ./f").code(1).stderr, &["the same file"]);
    recv("s/x --position one").success();
    recv("s/* --position all").success();
    assert_says(&recv("s/* --position one").code(1).stderr, &["in the channel s/x, not for the pattern"]);
    assert_says(&recv("s/x --position all").code(1).stderr, &["for the pattern s/*, not for the channel"]);
}

#[test]
fn a_command_that_succeeds_after_failures_is_reported() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    let receiver = dir.spawn_with("recv x --last 1 --no-follow --on-failure retry --exec", "! mkdir tried");
    assert_says(&receiver.wait().success().stderr, &["retrying", "succeeded after 1 failure"]);
}

#[test]
fn a_position_file_that_is_deleted_under_a_receiver_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let mut receiver = dir.spawn("recv x --from earliest --position at");
    wait_until("the position is saved", || {
        fs::read_to_string(dir.path("at")).ok()?.contains("\"offset\":1").then_some(())
    });
    fs::remove_file(dir.path("at")).unwrap();
    dir.run_with_stdin("send x", b"2\n").success();
    receiver.wait_for_line("at was deleted, and is created again");
}

#[test]
fn an_alert_does_not_take_over_the_position_of_an_output() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let history = "recv x --from earliest --no-follow --position at --output all";
    dir.run(history).success();
    assert_says(&dir.run("recv x --no-follow --position at --exec true").code(1).stderr, &["of its own"]);
    dir.run(history).success();
}

const HISTORY: &str = "recv x --from earliest --position at --output all";

/// Returns when the command has written one record, and saved its position.
fn start_history(dir: &TestDir) -> Process {
    dir.run_with_stdin("send x", b"1\n").success();
    let running = dir.spawn(HISTORY);
    wait_until("the position", || {
        fs::read_to_string(dir.path("at")).ok().filter(|at| at.contains(r#""offset":1"#))
    });
    running
}

#[test]
fn what_others_added_to_the_output_of_a_killed_run_is_kept() {
    let dir = TestDir::new();
    let running = start_history(&dir);
    assert_says(
        &dir.run("recv x --last 1 --no-follow --output all --format other").success().stderr,
        &["use another file"],
    );
    running.kill();
    assert_says(&dir.run(&format!("{HISTORY} --no-follow")).success().stderr, &[".all.removed"]);
    assert_eq!(
        ["all", ".all.removed"].map(|name| fs::read_to_string(dir.path(name)).unwrap()),
        ["1\n", "other\n"]
    );
}

#[test]
fn an_output_that_was_edited_after_a_kill_is_not_cut() {
    let dir = TestDir::new();
    let running = start_history(&dir);
    running.kill();
    fs::write(dir.path("all"), "n\n1\n").unwrap();
    assert_says(&dir.run(&format!("{HISTORY} --no-follow")).success().stderr, &["stays as it is"]);
    assert_eq!(fs::read_to_string(dir.path("all")).unwrap(), "n\n1\n");
}

#[test]
fn the_files_of_an_output_directory_are_treated_alike_after_a_kill() {
    let (dir, command) = (TestDir::new(), "recv * --from earliest --position at --output all/");
    for channel in ["x", "y"] {
        dir.run_with_stdin(&format!("send {channel}"), b"1\n").success();
    }
    let running = dir.spawn(command);
    wait_until("the positions", || {
        fs::read_to_string(dir.path("at")).ok().filter(|at| at.matches(r#""offset":1"#).count() == 2)
    });
    running.kill();
    fs::write(dir.path("all/x.log"), "title\n1\n").unwrap();
    fs::write(dir.path("all/y.log"), "1\nother\n").unwrap();
    assert_says(&dir.run(&format!("{command} --no-follow")).success().stderr, &["x.log was edited"]);
    assert_eq!(
        ["all/x.log", "all/y.log", "all/.y.log.removed"]
            .map(|name| fs::read_to_string(dir.path(name)).unwrap()),
        ["title\n1\n", "1\n", "other\n"]
    );
}
