//! `send --event-time FORMAT`: event times that stand in the lines of a log.

use std::fs::{self, OpenOptions};
use std::io::Write;

use crate::program::{Process, TestDir, wait_until};

const FORMAT: &str = "%Y-%m-%d %H:%M:%S";

/// Starts `netchan send ARGS --event-time FORMAT` an hour east of UTC.
fn spawn_with_event_time(dir: &TestDir, args: &str, format: &str) -> Process {
    let mut command = dir.netchan(args);
    command.args(["--event-time", format]).env("TZ", "CET-1");
    dir.spawn_command(command)
}

/// The event time of each record, without its date, and its first word. Records without one have `-`.
fn received(dir: &TestDir) -> Vec<String> {
    let done = dir.received("app --format %h{event-time}|%s");
    let short = |line: &String| {
        let (time, payload) = line.split_once('|').unwrap();
        let time = time.get(11..19).unwrap_or("-");
        format!("{time} {}", payload.split_whitespace().next_back().unwrap())
    };
    done.lines().iter().map(short).collect()
}

#[test]
fn a_line_has_the_time_that_stands_in_it_or_that_of_the_line_before() {
    let dir = TestDir::new();
    let log = "log of app\n[1] 2026-03-04 05:06:07,5 a\n at Main:12\n2026-03-04 05:06:08 b";
    fs::write(dir.path("app.log"), log).unwrap();
    let done = spawn_with_event_time(&dir, "send app app.log", FORMAT).wait().success();
    assert!(done.stderr.contains("line 1: no time in the format '%Y-%m-%d"), "{}", done.stderr);
    assert_eq!(received(&dir), ["- app", "04:06:07 a", "04:06:07 Main:12", "04:06:08 b"]);
    let payloads = dir.run("recv app --from earliest --no-follow").success().stdout;
    assert_eq!(String::from_utf8(payloads).unwrap(), log, "the lines stay as they are");
    let done =
        dir.run("recv app --by event-time --since 2026-03-04T04:06:08Z --until 2026-03-05 --no-follow");
    assert_eq!(done.success().lines(), ["2026-03-04 05:06:08 b"]);
}

#[test]
fn other_headers_and_keys_are_kept() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log"), "k1#2026-03-04 05:06:07 a\nk2#b\n").unwrap();
    spawn_with_event_time(&dir, "send app app.log -H a=1 -K #", FORMAT).wait().success();
    let done = dir.run("recv app --from earliest --no-follow --format %k,%h{a},%e{s},%s").success();
    assert_eq!(done.lines(), ["k1,1,1772597167,2026-03-04 05:06:07 a", "k2,1,1772597167,b"]);
    dir.run_with_stdin(
        "send lines --event-time %s --json",
        b"{\"payload\":\"at 7 x\",\"time\":\"2026-01-01T00:00:00Z\"}\n",
    )
    .success();
    assert_eq!(dir.run("recv lines --last 1 --no-follow --format %e{s}").success().lines(), ["7"]);
}

#[test]
fn a_format_that_no_line_has_is_reported() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log"), "2026-03-04 05:06:07 a\nb\n").unwrap();
    let done = spawn_with_event_time(&dir, "send app app.log", "%d/%b/%Y").wait().success();
    assert!(done.stderr.contains("no line has a time as --event-time describes it"), "{}", done.stderr);
    let done = spawn_with_event_time(&dir, "send app app.log", "%Y-%q").wait().code(2);
    assert!(done.stderr.contains("not a format that can be read"), "{}", done.stderr);
}

#[test]
fn a_run_that_continues_knows_the_time_of_the_line_before() {
    for flag in ["--follow", "--resume"] {
        let dir = TestDir::new();
        let path = dir.path("app.log");
        let mut log = OpenOptions::new().create(true).append(true).open(&path).unwrap();
        for (round, lines) in
            ["2026-03-04 05:06:07 a\n", "at b\n", "at c\n2026-03-04 05:06:08 d\n"].iter().enumerate()
        {
            log.write_all(lines.as_bytes()).unwrap();
            let running = spawn_with_event_time(&dir, &format!("send app app.log {flag}"), FORMAT);
            if flag == "--resume" {
                assert!(!running.wait().success().stderr.contains("without an event time"));
                continue;
            }
            wait_until("the lines to arrive", || {
                let count = dir.run("recv app --from earliest --no-follow --wait 5s").success().lines().len();
                (count == [1, 2, 4][round]).then_some(())
            });
            assert!(!running.kill().stderr.contains("without an event time"));
        }
        assert_eq!(received(&dir), ["04:06:07 a", "04:06:07 b", "04:06:07 c", "04:06:08 d"], "{flag}");
    }
}

#[test]
fn a_zone_after_the_time_counts_although_the_format_has_none() {
    let dir = TestDir::new();
    let log = "2026-03-04 05:06:07Z a\n2026-03-04 05:06:07.5+0300 b\n2026-03-04 05:06:07 UTC c\n2026-03-04 05:06:07 d\n";
    fs::write(dir.path("app.log"), log).unwrap();
    assert_eq!(spawn_with_event_time(&dir, "send app app.log", FORMAT).wait().success().stderr, "");
    assert_eq!(received(&dir), ["05:06:07 a", "02:06:07 b", "05:06:07 c", "04:06:07 d"]);
}

#[test]
fn a_format_that_ends_to_match_is_reported_with_the_line_and_the_number_of_lines() {
    let dir = TestDir::new();
    let path = dir.path("app.log");
    fs::write(
        &path,
        "2026-03-04 05:06:07 a\n2026-03-04 05:06:08 b\n04/03/2026 05:06:09 c\n04/03/2026 05:06:10 d\n",
    )
    .unwrap();
    let done = spawn_with_event_time(&dir, "send app app.log", FORMAT).wait().success();
    assert_eq!(done.stderr.matches("no time in the format").count(), 1, "{}", done.stderr);
    assert!(done.stderr.contains("app.log, line 3: no time in the format '%Y-%m-%d"), "{}", done.stderr);
    assert!(
        done.stderr.contains("2 lines without a valid time got that of an earlier line"),
        "{}",
        done.stderr
    );
    let mut follower = spawn_with_event_time(&dir, "send b --follow app.log --acks --listen none", FORMAT);
    follower.wait_for_stdout(2);
    follower.wait_for_line("line 3: no time");
    follower.signal("TERM");
    let done = follower.wait().code(143);
    assert!(done.stderr.contains("2 lines without a valid time"), "{}", done.stderr);
}

#[test]
fn times_are_read_from_utf_16() {
    let dir = TestDir::new();
    let text = "2026-03-04 05:06:07 a\n2026-03-04 05:06:08 b\n";
    let bytes: Vec<u8> =
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    fs::write(dir.path("app.log"), bytes).unwrap();
    assert_eq!(spawn_with_event_time(&dir, "send app app.log", FORMAT).wait().success().stderr, "");
    assert_eq!(received(&dir), ["04:06:07 a", "04:06:08 b"]);
    for flag in ["--follow", "--resume"] {
        let done = spawn_with_event_time(&dir, &format!("send x app.log {flag} --listen none"), FORMAT)
            .wait()
            .code(1);
        assert!(done.stderr.contains("is UTF-16; to send its text, convert it"), "{}", done.stderr);
    }
}

#[test]
fn a_start_in_the_future_is_told_because_event_times_may_be_later() {
    let dir = TestDir::new();
    dir.run_with_stdin("send plans --event-time 2200-01-01T00:00:00Z", b"early\n").success();
    dir.run_with_stdin("send plans", b"sent at the time of the event\n").success();
    let recv = "recv plans --by event-time --since 2100-01-01";
    let done = dir.run(&format!("{recv} --no-follow")).success();
    assert_eq!(done.lines(), ["early"]);
    assert!(done.stderr.contains("--since 2100-01-01 "), "{}", done.stderr);
    assert!(done.stderr.contains("is in the future"), "{}", done.stderr);
    let mut running = dir.spawn(recv);
    running.wait_for_line("is in the future: waiting for records with such event times");
    dir.run_with_stdin("send plans --event-time 2201-01-01T00:00:00Z", b"late\n").success();
    assert_eq!(running.wait_for_stdout(11), b"early\nlate\n");
}

#[test]
fn the_last_records_of_a_range_of_event_times_are_received() {
    let dir = TestDir::new();
    for (day, payload) in [(1, "a\n"), (3, "b\n"), (2, "c\n"), (4, "d\n")] {
        dir.run_with_stdin(&format!("send x --event-time 2026-01-0{day}"), payload.as_bytes()).success();
    }
    let recv = |words: &str| dir.run(&format!("recv x --no-follow --by event-time {words}"));
    assert_eq!(recv("--last 2 --until 2026-01-04").success().lines(), ["b", "c"]);
    assert_eq!(recv("--last 1 --since 2026-01-02").success().lines(), ["d"]);
    let refused = recv("--last 2").code(2).stderr;
    assert!(refused.contains("leave out --by"), "{refused}");
}

#[test]
fn a_leap_second_and_ten_decimal_places_are_read_in_lines_as_everywhere() {
    let dir = TestDir::new();
    let lines = b"2016-12-31T23:59:60Z leap\n2020-01-01T00:00:00.0123456789Z too precise\n";
    let sent = dir.run_with_stdin("send x --event-time %Y-%m-%dT%H:%M:%S --listen none", lines).success();
    assert!(sent.stderr.contains("line 2: no time"), "{}", sent.stderr);
    let times = dir.run("recv x --from earliest --count 1 --format %e").success().lines();
    assert_eq!(times, ["2017-01-01T00:00:00.000000000Z"]);
}

#[test]
fn a_range_without_records_is_said_to_go_by_the_time_of_sending_if_they_have_event_times() {
    let dir = TestDir::new();
    dir.run_with_stdin("send with --listen none", b"a\n").success();
    dir.run_with_stdin("send without --listen none", b"a\n").success();
    let between = jiff::Timestamp::now().as_millisecond() + 1;
    dir.run_with_stdin(&format!("send with --event-time {between} --listen none"), b"b\n").success();
    for (channel, has_advice) in [("with", true), ("without", false)] {
        let done = dir.run(&format!("recv {channel} --since {between} --until {}", between + 1)).success();
        assert_eq!(done.stderr.contains("--by event-time"), has_advice, "{}", done.stderr);
    }
}

#[test]
fn a_line_with_a_garbled_time_is_sent_if_that_is_allowed() {
    let (dir, lines) = (TestDir::new(), b"{\"t\":1767690000}\n{\"t\":\"garb\"}\n");
    let refused = dir.run_with_stdin("send y --event-time t", lines).code(1).stderr;
    assert!(refused.contains("--allow-bad-time"), "{refused}");
    let said = dir.run_with_stdin("send x --event-time t --allow-bad-time", lines).success().stderr;
    assert!(said.contains("line 2") && said.contains("garb"), "{said}");
    let times = dir.run("recv x --from earliest --no-follow --format %e{s}").success();
    assert_eq!(times.lines(), ["1767690000"; 2]);
}

#[test]
fn a_time_that_a_stack_trace_quotes_is_not_that_of_its_line() {
    let dir = TestDir::new();
    let lines =
        b"2026-01-05T10:00:00Z failed\n  where day > 2019-01-01T00:00:00Z\n\texpires 2199-01-01T00:00:00Z\n\
                  worker 2026-01-05T10:00:07Z ok\n2020-01-01T00:00:00Z clock reset\n";
    let said = dir.run_with_stdin("send x --event-time %Y-%m-%dT%H:%M:%S", lines).success().stderr;
    assert!(said.contains("line 5: the event time goes back to 2020") && !said.contains("2019"), "{said}");
    let times = dir.run("recv x --from earliest --no-follow --format %e{s}").success();
    assert_eq!(times.lines(), ["1767607200", "1767607200", "1767607200", "1767607207", "1577836800"]);
    let range = "recv x --since 1h --until now --no-follow";
    let found = dir.run(range).success();
    assert!(found.lines().len() == 5 && found.stderr.contains("--by event-time"), "{}", found.stderr);
    assert_eq!(dir.run(&format!("{range} --by time")).success().stderr, "");
}

#[test]
fn an_empty_reading_is_sent_if_garbled_times_are() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time t --allow-bad-time", b"{\"t\":1700000000}\n\n").success();
    let said = dir.run("recv x --from earliest --no-follow --format %e{s},%S").success();
    assert_eq!(said.lines(), ["1700000000,16", "1700000000,0"]);
}

#[test]
fn the_column_of_the_time_is_found_in_any_case() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --csv --event-time updated", b"id,Updated\n1,1700000000\n").success();
    assert_eq!(
        dir.run("recv x --from earliest --no-follow --format %e{s}").success().lines(),
        ["1700000000"]
    );
}
