//! `netchan recv --filter`, its errors for an invalid filter, and `--by event-time`, which is a filter too.

use crate::program::{TestDir, wait_until};

fn json_channel() -> TestDir {
    let dir = TestDir::new();
    let lines: String = (0..300)
        .map(|n| {
            let level = if n % 50 == 7 { "error" } else { "info" };
            format!("{{\"key\": \"user.{}\", \"payload\": \"{{\\\"level\\\": \\\"{level}\\\", \\\"n\\\": {n}}}\"}}\n", n % 3)
        })
        .collect();
    dir.run_with_stdin("send app --json", lines.as_bytes()).success();
    dir
}

#[test]
fn only_matching_records_are_written() {
    let dir = json_channel();
    for (filter, expected) in [
        ("json.level == 'error'", "7 57 107 157 207 257"),
        ("key == 'user.2' and json.n < 10", "2 5 8"),
        ("json.n in (299, 3) or offset == 4", "3 4 299"),
        ("not key exists", ""),
    ] {
        let running = dir.spawn_with("recv app --from earliest --no-follow --format %o --filter", filter);
        assert_eq!(running.wait().success().lines().join(" "), expected, "{filter}");
    }
    let running =
        dir.spawn_with("recv app --from earliest --count 2 --format %o --filter", "value *= '\"error\"'");
    assert_eq!(running.wait().success().lines(), ["7", "57"]);
}

#[test]
fn a_saved_position_continues_with_a_filter() {
    let dir = json_channel();
    let words = "recv app --from earliest --no-follow --position at --format %o --filter";
    assert_eq!(dir.spawn_with(words, "json.level == 'error'").wait().success().lines().len(), 6);
    assert_eq!(dir.spawn_with(words, "json.level == 'error'").wait().success().lines().len(), 0);
    dir.run_with_stdin("send app", b"{\"level\": \"error\"}\n").success();
    assert_eq!(dir.spawn_with(words, "json.level == 'error'").wait().success().lines(), ["300"]);
}

#[test]
fn an_invalid_filter_is_reported_with_the_place_of_the_error() {
    let dir = TestDir::new();
    for (filter, expected) in [
        (
            "key = 'a'",
            "line 1, column 5: expected an operator (== != < <= > >= ^= $= ~ contains icontains matches imatches in exists)\n\n  key = 'a'\n      ^",
        ),
        (
            "key == 'é日' und",
            "line 1, column 13: expected 'and', 'or' or the end\n\n  key == 'é日' und\n               ^",
        ),
        ("key exists\n  and jsn.a == 1", "line 2, column 7: expected a field"),
        ("", "the filter is empty"),
    ] {
        let done = dir.spawn_with("recv app --filter", filter).wait().code(2);
        assert!(done.stderr.contains(expected), "{filter}:\n{}", done.stderr);
    }
}

#[test]
fn a_filter_takes_times_as_people_type_them() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"a\nb\n").success();
    let received = |filter: &str| {
        dir.spawn_with("recv app --from earliest --no-follow --filter", filter)
            .wait()
            .success()
            .lines()
            .join("")
    };
    for (filter, expected) in [
        ("time > yesterday and time < 2126-03-04 05:06", "ab"),
        ("time > 1h and payload == 'b'", "b"),
        ("time < 10m or time > 2126-03-04 05:06:07+0100", ""),
        ("time > now - 10m and not (time < today - 1d)", "ab"),
    ] {
        assert_eq!(received(filter), expected, "{filter}");
    }
    let time =
        dir.run("recv app --last 1 --no-follow --format %t{%Y-%m-%dT%H:%M:%S.%N}").success().lines().join("");
    let local = time.replace('T', " ");
    assert_eq!(received(&format!("time >= {local}")), "b", "local time, as for --since");
    assert_eq!(dir.run(&format!("recv app --since {time} --no-follow")).success().lines(), ["b"]);
    let done = dir.spawn_with("recv app --filter", "time > yesterday and time < soon").wait().code(2);
    let expected = "\n  time > yesterday and time < soon\n                              ^";
    assert!(
        done.stderr.contains("line 1, column 29: expected a duration") && done.stderr.contains(expected),
        "{}",
        done.stderr
    );
}

#[test]
fn a_pattern_that_matches_no_whole_payload_is_explained() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"an error\nall is well\n").success();
    let stderr = |words: &str, filter: &str| dir.spawn_with(words, filter).wait().success().stderr;
    let all = "recv app --from earliest --no-follow --filter";
    let explained = stderr(all, "payload ~ 'err*'");
    assert!(explained.contains("write payload contains 'err'"), "{explained}");
    assert_eq!(dir.spawn_with(all, "payload contains 'err'").wait().success().lines(), ["an error"]);
    for (words, filter, why) in [
        (all, "payload ~ 'an*'", "something matched"),
        (all, "payload ~ '*err*' and size > 100", "the pattern matches anywhere"),
        (all, "payload icontains 'x'", "there is no pattern"),
        ("recv app --from latest --no-follow --filter", "payload ~ 'err*'", "no record was compared"),
    ] {
        assert_eq!(stderr(words, filter), "", "{why}");
    }
    // Also when it is stopped.
    let running = dir.spawn_with("recv app --from earliest --position at --filter", "payload ~ 'err*'");
    wait_until("both records to be compared", || {
        let saved = std::fs::read_to_string(dir.path("at")).ok()?;
        saved.contains("\"offset\":2").then_some(())
    });
    running.signal("INT");
    let stopped = running.wait().code(130).stderr;
    assert!(stopped.contains("write payload contains 'err'"), "{stopped}");
}

/// Sends records whose event times are in the payload, in this order; `-` has none.
fn event_channel(events: &[&str]) -> TestDir {
    let dir = TestDir::new();
    let line = |event: &&str| match *event {
        "-" => "{\"payload\":\"-\"}\n".to_owned(),
        event => format!("{{\"payload\":\"{event}\",\"event_time\":\"{event}T12:00:00Z\"}}\n"),
    };
    dir.run_with_stdin("send app --json", events.iter().map(line).collect::<String>().as_bytes()).success();
    dir
}

#[test]
fn since_and_until_go_by_event_time_if_that_is_asked_for() {
    let dir = event_channel(&["2026-01-03", "2026-01-01", "-", "2026-01-02", "2126-01-01"]);
    for (words, expected) in [
        ("--since 2026-01-02 --until 2026-01-03", "2026-01-02"),
        ("--since 2026-01-02 --no-follow", "2026-01-03 - 2026-01-02 2126-01-01"),
        ("--since 2026-01-02 --from 1 --no-follow", "- 2026-01-02 2126-01-01"),
        ("--from earliest --until 2026-01-03", "2026-01-01 2026-01-02"),
        ("--until 2026-01-03", "2026-01-01 2026-01-02"),
        // Records without an event time count by their own.
        ("--since 1h --until now", "-"),
        ("--since 2100-01-01 --no-follow", "2126-01-01"),
        ("--since 2026-01-02 --until 2026-01-04 --count 1", "2026-01-03"),
    ] {
        let done = dir.run(&format!("recv app --by event-time {words}")).success();
        assert_eq!(done.lines().join(" "), expected, "{words}");
    }
    let filter = "payload == '2026-01-02' or payload == '2026-01-03'";
    let done =
        dir.spawn_with("recv app* --by event-time --since 2026-01-01 --until 2026-01-03 --filter", filter);
    assert_eq!(done.wait().success().lines(), ["2026-01-02"], "the filter is a condition of its own");
}

#[test]
fn event_times_of_new_records_count_until_the_time_is_over() {
    let dir = event_channel(&["2026-01-01"]);
    let until = netchan::Timestamp(netchan::Timestamp::from(std::time::SystemTime::now()).0 + 3_000_000_000);
    let running = dir.spawn(&format!("recv app --by event-time --since 2026-01-01 --until {until}"));
    dir.run_with_stdin("send app", b"new\n").success();
    dir.run_with_stdin("send app --event-time 2126-01-01", b"later\n").success();
    assert_eq!(running.wait().success().lines(), ["2026-01-01", "new"]);
}

#[test]
fn what_event_times_cannot_do_is_refused_with_an_advice() {
    let dir = event_channel(&["2026-01-01"]);
    for (words, advice) in [
        ("--by event-time", "add one of them"),
        ("--by event-time --last 3", "--last counts records in the order in which they were sent"),
        ("--by event-time --since 1h --merge", "--merge orders records by the time at which they were sent"),
        ("--by event-time --since 1h --position at", "cannot be used with --position"),
        ("--by event-time --since 1h --cursor c", "cannot be used with --cursor"),
        ("--by event-time --since 1h --until 2h", "is later than --until"),
        ("--from earliest --since 1h", "use one of them"),
    ] {
        let done = dir.run(&format!("recv app {words}")).code(2);
        assert!(done.stderr.contains(advice), "{words}: {}", done.stderr);
        assert!(done.stdout.is_empty(), "{words}");
    }
    assert!(!dir.path("at").exists());
}

#[test]
fn a_selected_line_ends_with_a_newline_even_if_it_was_sent_without_one() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"whole\nhalf").success();
    let receive = "recv x --from earliest --no-follow";
    assert_eq!(dir.run(receive).success().stdout, b"whole\nhalf");
    assert_eq!(dir.run(&format!("{receive} --filter size==4")).success().stdout, b"half\n");
    dir.run(&format!("{receive} --filter size==4 --output found")).success();
    assert_eq!(std::fs::read(dir.path("found")).unwrap(), b"half\n");
}

#[test]
fn a_record_must_match_each_of_several_filters() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"1\n2\n3\n4\n").success();
    let receiver = dir.spawn_with(
        "recv x --from earliest --no-follow --filter payload>1 --filter",
        "payload == 1 or payload == 3",
    );
    assert_eq!(receiver.wait().success().lines(), ["3"]);
}
