//! `recv`: where it starts and ends.

use super::assert_says;
use crate::program::TestDir;

#[test]
fn a_sealed_channel_without_a_start_says_how_to_receive_its_records() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal --listen none", b"a\n").success();
    dir.run_with_stdin("send parts --partitions 2 --seal --listen none", b"a\n").success();
    dir.run("send empty --seal --listen none").success();
    let said = |words: &str| dir.run(&format!("recv {words}")).success().stderr;
    for words in ["x", "parts"] {
        assert_says(&said(words), &["the channel is sealed", "--from earliest"]);
    }
    for words in ["empty", "x --from latest", "x --position at", "x --cursor c"] {
        assert_eq!(said(words), "", "{words}");
    }
    assert_says(&said("empty -o beginning"), &["kcat's -o beginning is --from earliest"]);
}

#[test]
fn a_gap_names_its_first_and_last_offset() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"0\n1\n2\n3\n4\n5\n").success();
    dir.run("truncate x --before 5 --yes").success();
    assert_says(
        &dir.run("recv x --from 3 --no-follow").code(3).stderr,
        &["from offset 3 to 4 are gone", "continues at 5"],
    );
}

#[test]
fn since_says_that_earlier_records_were_deleted() {
    let dir = TestDir::new();
    dir.run_with_stdin("send logs/x --listen none", b"1\n2\n3\n").success();
    assert_eq!(dir.run("recv logs/x --since 10m --no-follow").success().stderr, "");
    dir.run("truncate logs/x --before 2 --yes").success();
    for target in ["logs/x", "logs/*"] {
        let done = dir.run(&format!("recv {target} --since 10m --no-follow")).code(3);
        assert_says(&done.stderr, &["logs/x", "from offset 0 to 1 are gone"]);
        assert_eq!(done.lines(), ["3"]);
        dir.run(&format!("recv {target} --since 10m --by event-time --no-follow --quiet")).code(3);
    }
    for (range, code) in [("--since 10m --by event-time", 3), ("--until now", 0)] {
        let done = dir.run(&format!("recv logs/x {range} --no-follow")).code(code);
        assert_says(&done.stderr, &["logs/x begins at", "earlier records were deleted"]);
    }
    dir.run("truncate logs/x --before now --yes").success();
    assert_says(&dir.run("recv logs/x --since 10m --no-follow").code(3).stderr, &["0 to 2 are gone"]);
    assert_eq!(dir.run("recv logs/x --since 0s --no-follow").success().stderr, "");
    dir.run("recv logs/x --since 0s --by event-time --no-follow").success();
}

#[test]
fn a_time_before_all_records_points_to_event_times() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00:00Z", b"1\n").success();
    let range = "recv x --since 2020-01-01T00:00:00Z --until 2020-01-02T00:00:00Z";
    assert_says(&dir.run(range).success().stderr, &["after --until; --by event-time"]);
    let found = dir.run(&format!("{range} --by event-time")).success();
    assert_eq!((found.lines().len(), found.stderr.as_str()), (1, ""));
}

#[test]
fn a_start_that_has_no_effect_is_explained() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n2\n").success();
    let recv = |words: &str| dir.run(&format!("recv x --no-follow {words}")).success().stderr;
    assert_eq!(recv("--from 1 --position at"), "");
    assert_says(&recv("--from 1 --position at"), &["overrides --from"]);
    dir.run("truncate x --before 2 --yes").success();
    assert_says(&recv("--last 1"), &["x is empty: its earlier records were deleted"]);
}

#[test]
fn one_date_as_both_ends_of_a_range_is_an_error() {
    let said = TestDir::new().run("recv x --since 2026-03-04 --until 2026-03-04").code(1).stderr;
    assert_says(&said, &["the start of that day"]);
}

#[test]
fn from_earliest_says_that_the_filter_has_changed() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"31\n").success();
    let recv = |limit| {
        dir.run(&format!("recv x --no-follow --position at --from earliest --filter payload>{limit}"))
            .success()
            .stderr
    };
    assert_eq!([recv(300), recv(300)], ["", ""]);
    assert_says(&recv(30), &["the last run had another filter", "delete at"]);
    let recv = |limit| {
        dir.run(&format!("recv x --no-follow --cursor c --from earliest --filter payload>{limit}"))
            .success()
            .stderr
    };
    assert_eq!(recv(300), "");
    assert_says(&recv(30), &["overrides --from", "cursor reset"]);
}

#[test]
fn the_other_clock_is_named_only_if_it_selects_other_records() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time now", b"{\"v\":1}\n").success();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00Z", b"{\"v\":2}\n").success();
    for (words, is_named) in [
        ("--since 1h", true),
        ("--since 1h -q", false),
        ("--since 1h --filter json.v<2", false),
        ("--since 1h --filter json.v>9", false),
        ("--since 1h --filter json.v>9 -q", false),
    ] {
        let said = dir.run(&format!("recv x --no-follow {words}")).success().stderr;
        assert!(if is_named { said.contains("--by event-time") } else { said.is_empty() }, "{words}: {said}");
    }
}

#[test]
fn a_position_that_a_mistyped_name_has_left_can_be_deleted() {
    for (wrong, right) in [("z/*", "s/*"), ("z/*", "s/a"), ("z/a", "s/*")] {
        let dir = TestDir::new();
        dir.run_with_stdin("send s/a", b"1\n").success();
        dir.run(&format!("recv {wrong} --position at --no-follow")).code(1);
        let said = dir.run(&format!("recv {right} --position at --no-follow")).code(1).stderr;
        assert_says(&said, &["delete the file if that name was a mistake"]);
    }
}

#[test]
fn a_corrected_filter_is_told_that_the_saved_position_overrides_since() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"ERROR\n").success();
    let search = |word| {
        dir.run(&format!("recv app --since 1h --no-follow --position at --filter payload=='{word}'"))
            .success()
            .stderr
    };
    search("EROR");
    dir.run_with_stdin("send app", b"fine\n").success();
    assert_says(&search("ERROR"), &["--since has no effect", "another filter"]);
    assert_eq!(search("ERROR"), "");
}

#[test]
fn an_empty_range_of_time_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let done =
        dir.run("recv x --since 2025-01-01T05:44:00Z --until 2025-01-01T05:44:00Z --no-follow").success();
    assert_says(&done.stderr, &["no record can match"]);
}
