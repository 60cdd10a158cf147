//! `recv --cursor` and `--position` over several runs, and while their node dies or loses its data.

use std::fs;

use crate::program::{TestDir, wait_until};

#[test]
fn each_run_prints_whole_lines_and_an_output_file_has_the_exact_bytes() {
    for (channel, target) in [("x", "x"), ("x", "x*"), ("x --partitions 2 --key k", "x")] {
        let dir = TestDir::new();
        let recv = |words| dir.run(&format!("recv {target} --from earliest --no-follow {words}")).success();
        for input in ["1\n2", "3\n4"] {
            dir.send(channel, input);
            for place in ["--cursor c", "--position at --format %s"] {
                assert_eq!(recv(place).stdout, format!("{input}\n").as_bytes(), "{target} {place}");
            }
            recv("--cursor file --output out");
        }
        assert_eq!(fs::read(dir.path("out")).unwrap(), b"1\n2\n3\n4");
    }
}

#[test]
fn a_cursor_keeps_its_start_while_no_channel_matches() {
    for (target, channel) in [("y/*", "y/a"), ("**", "y/a"), ("y --partition 0", "y --partitions 1")] {
        let dir = TestDir::new();
        let _node = dir.serve("");
        let first = dir.spawn(&format!("recv {target} --cursor c --from latest"));
        wait_until("the cursor", || dir.run("cursor ls --json").lines().pop());
        first.kill();
        dir.send(channel, "alarm\n");
        let recv =
            || dir.run(&format!("recv {target} --cursor c --from latest --no-follow")).success().lines();
        assert_eq!(recv(), ["alarm"], "{target}");
        dir.run("cursor reset ** c --from earliest").success();
        assert_eq!(recv(), ["alarm"], "{target}");
    }
}

#[test]
fn running_receivers_report_a_dead_node_and_its_lost_data() {
    let (dir, wiped) = (TestDir::new(), TestDir::new());
    dir.send("s/a", "old\n");
    wiped.send("s/a", "new\n");
    let (node, address) = dir.serve("");
    let mut all = ["*", "* --cursor p", "a", "a --cursor c"]
        .map(|words| dir.spawn(&format!("recv {address}/s/{words} --from earliest")));
    for receiver in &all {
        receiver.wait_for_stdout(4);
    }
    node.kill();
    for receiver in &mut all {
        receiver.wait_for_line("; retrying");
    }
    let _node = wiped.serve(&format!("--listen {address}"));
    let [pattern, pattern_with_cursor, plain, with_cursor] = all;
    for mut receiver in [pattern, pattern_with_cursor] {
        receiver.wait_for_line("s/a was deleted");
        assert_eq!(receiver.wait_for_stdout(8), b"old\nnew\n");
    }
    let said = plain.wait().code(1).stderr;
    assert!(said.contains("--from") && !said.contains("--position") && !said.contains("cursor"), "{said}");
    let said = with_cursor.wait().code(1).stderr;
    assert!(said.contains("--from earliest"), "{said}");
}

#[test]
fn a_pattern_ends_when_its_cursor_is_deleted() {
    let dir = TestDir::new();
    dir.send("s/a", "old\n");
    let receiver = dir.spawn("recv s/* --cursor c --from earliest");
    receiver.wait_for_stdout(4);
    dir.run("cursor rm s/a c").success();
    assert!(receiver.wait().code(1).stderr.contains("it was deleted"));
}

#[test]
fn the_next_run_of_a_pattern_reports_a_channel_that_was_created_again() {
    let dir = TestDir::new();
    for line in ["old\n", "new\n"] {
        dir.send("s/a", line);
        for place in ["--cursor c", "--position at"] {
            let done = dir.run(&format!("recv s/* --from earliest --no-follow {place}")).success();
            assert_eq!(done.stdout, line.as_bytes());
            assert_eq!(done.stderr.contains("s/a was deleted"), line == "new\n", "{}", done.stderr);
        }
        dir.run("rm s/a --yes").success();
    }
}

#[test]
fn a_first_run_that_finds_no_channel_keeps_the_start_of_its_cursor() {
    for (target, channel) in [
        ("y", "y"),
        ("y/*", "y/a"),
        ("y/** --wait 500ms", "y/a"),
        ("y/* --last 1", "y/a"),
        ("y", "y --partitions 1"),
        ("y --partition 0", "y --partitions 1"),
    ] {
        let start = if target.contains("--last") { "" } else { "--from latest" };
        for is_remote in [false, true] {
            let dir = TestDir::new();
            let node = is_remote.then(|| dir.serve(""));
            let place = node.as_ref().map(|(_, address)| format!("{address}/")).unwrap_or_default();
            let recv = format!("recv {place}{target} --cursor c --no-follow {start}");
            let said = dir.run(&recv).code(1).stderr;
            assert!(said.contains("no channel") && !said.contains("cursor"), "{recv}: {said}");
            let listed = || dir.run("cursor ls").success().lines().pop().expect(&recv);
            assert!(listed().ends_with("(placeholder, not a channel)"), "{recv}");
            dir.send(channel, "open\nshut\n");
            assert_eq!(dir.run(&recv).success().lines(), ["open", "shut"], "{recv}");
            assert!(!listed().contains("placeholder"), "{recv}");
        }
    }
}

#[test]
fn a_position_is_saved_when_the_wait_for_a_match_times_out() {
    for output in ["", "--output out"] {
        let dir = TestDir::new();
        let recv =
            || dir.run(&format!("recv y/* --position at --from latest --no-follow --wait 1s {output}"));
        recv().code(1);
        dir.send("y/a", "open\n");
        let printed = recv().success().stdout;
        assert_eq!(fs::read(dir.path("out")).unwrap_or(printed), b"open\n");
    }
}

#[test]
fn a_run_that_is_killed_at_its_first_record_has_saved_where_it_began() {
    for target in ["x", "x*"] {
        let dir = TestDir::new();
        dir.run_with_stdin("send x --listen none", b"1\n2\n3\n").success();
        let mut first = dir
            .spawn_with(&format!("recv {target} --last 2 --position at --on-failure retry --exec"), "false");
        first.wait_for_line("retrying");
        first.kill();
        dir.run_with_stdin("send x --listen none", b"4\n").success();
        let rest =
            dir.run(&format!("recv {target} --last 2 --position at --no-follow --format %s")).success();
        assert_eq!(rest.lines(), ["2", "3", "4"]);
    }
}

/// NC-PAT-017, NC-CUR-013
#[test]
fn records_of_a_new_channel_that_were_deleted_between_two_runs_are_a_gap() {
    for place in ["--position at", "--cursor c"] {
        for (target, existing) in [("y/*", Some("y/old")), ("y/*", Some("y/a")), ("y/*", None), ("y/a", None)]
        {
            let dir = TestDir::new();
            let recv = format!("recv {target} --from earliest --no-follow {place}");
            if let Some(existing) = existing {
                dir.send(existing, "old\n");
            }
            dir.run(&recv).code(i32::from(existing.is_none()));
            if existing == Some("y/a") {
                dir.run("rm y/a --yes").success();
            }
            dir.send("y/a", "0\n1\n2\n");
            dir.run("truncate y/a --before 2 --yes").success();
            assert_eq!(dir.run(&recv).code(3).lines(), ["2"], "{recv}, {existing:?}");
            assert!(dir.run(&recv).success().stdout.is_empty(), "{recv}, {existing:?}");
        }
    }
}

#[test]
fn records_that_were_deleted_before_the_first_run_are_no_gap() {
    for place in ["--position at", "--cursor c"] {
        let dir = TestDir::new();
        for channel in ["y/a", "y/b", "y/c"] {
            dir.send(channel, "0\n1\n2\n");
            dir.run(&format!("truncate {channel} --before 2 --yes")).success();
        }
        for _ in 0..3 {
            let recv = format!("recv y/* --from earliest --no-follow --count 1 {place}");
            assert_eq!(dir.run(&recv).success().lines(), ["2"], "{recv}");
        }
    }
}
