//! Where `recv` starts: `--last` together with another start, and what it does without any.

use std::fs;
use std::io::Read;
use std::process::Stdio;

use crate::damage::{flip_bit, segment};
use crate::program::TestDir;

/// A channel with the records a to e.
fn letters() -> TestDir {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"a\nb\nc\nd\ne\n").success();
    dir
}

#[test]
fn last_counts_the_records_after_another_start() {
    let dir = letters();
    let times = dir.run("recv x --from earliest --no-follow --format %t").success().text();
    let times: Vec<_> = times.lines().collect();
    for (words, expected) in [
        ("--from earliest --last 2", "de"),
        ("--from 1 --last 2", "de"),
        ("--from 3 --last 9", "de"),
        ("--from latest --last 2", ""),
        ("--from 1 --last 0", ""),
        ("--since 1h --last 2", "de"),
        (&format!("--since {} --last 9", times[2]), "cde"),
        (&format!("--since {} --until {} --last 2", times[0], times[3]), "bc"),
        ("--from 1 --last 2 --filter payload<='c'", "bc"),
        ("--from 3 --last 2 --filter payload<='c'", ""),
    ] {
        for target in ["x", "x*"] {
            let found = dir.run(&format!("recv {target} --no-follow {words}")).success().text();
            assert_eq!(found.replace('\n', ""), expected, "{target} {words}");
        }
    }
}

#[test]
fn last_reports_the_records_after_its_start_that_are_gone_if_too_few_remain() {
    let dir = letters();
    dir.run("truncate x --before 3 --yes").success();
    for words in ["x --since 1h", "x* --since 1h", "x* --since 1h --each", "x --from 1"] {
        let last = |count| dir.run(&format!("recv {words} --no-follow --last {count}"));
        let enough = last(2).success();
        assert_eq!((enough.text().as_str(), enough.stderr.as_str()), ("d\ne\n", ""), "{words}");
        assert_eq!(last(3).code(3).text(), "d\ne\n", "{words}");
    }
    dir.run("truncate x --before 5 --yes").success();
    assert_eq!(dir.run("recv x --since 1h --last 1 --no-follow").code(3).text(), "");
}

// NC-POS-038
#[test]
fn a_time_at_a_damaged_header_is_a_gap_also_after_a_repair() {
    for damaged in 0..3 {
        let dir = TestDir::new();
        let lines = ["a", "b", "c", "d"];
        lines.iter().for_each(|line| dir.send("x", &format!("{line}\n")));
        let times = dir.run("recv x --from earliest --no-follow --format %t").success().lines();
        let bytes = fs::read(segment(&dir, "x")).unwrap();
        let mut headers = (0..bytes.len()).step_by(8).filter(|at| bytes[*at..].starts_with(b"NCB1"));
        flip_bit(&segment(&dir, "x"), headers.nth(damaged).unwrap() + 16);
        let since = |index: usize| dir.run(&format!("recv x --no-follow --since {}", times[index]));
        let check = || {
            assert_eq!(since(damaged).code(3).lines(), lines[damaged + 1..]);
            assert_eq!(since(damaged + 1).success().lines(), lines[damaged + 1..]);
        };
        check();
        dir.run("repair");
        dir.run("verify").success();
        check();
    }
}

#[test]
fn last_with_another_start_waits_for_a_channel_too() {
    let dir = TestDir::new();
    let mut receiver = dir.spawn("recv x --from earliest --last 2 --count 3 -v");
    receiver.wait_for_line("does not exist yet: waiting for it");
    dir.run_with_stdin("send x", b"a\nb\nc\n").success();
    assert_eq!(receiver.wait().success().stdout, b"a\nb\nc\n", "all of them came later");
}

#[test]
fn until_a_time_that_is_over_starts_with_the_first_record() {
    let dir = letters();
    for words in
        ["--until now", "--until now --no-follow", "--until now --last 9", "--until now --position at"]
    {
        assert_eq!(dir.run(&format!("recv x {words}")).success().text(), "a\nb\nc\nd\ne\n", "{words}");
    }
    assert_eq!(dir.run("recv x --until now --from latest").success().text(), "");
}

#[test]
fn no_follow_without_a_start_says_why_it_receives_nothing() {
    let dir = letters();
    for target in ["x", "x*"] {
        let done = dir.run(&format!("recv {target} --no-follow")).success();
        assert!(done.stdout.is_empty() && done.stderr.contains("--from earliest"), "{}", done.stderr);
    }
}

#[test]
fn a_new_position_file_or_cursor_begins_at_the_first_record_unless_told_otherwise() {
    for target in ["x", "x*"] {
        for place in ["--position at", "--cursor c", "--position at --cursor c"] {
            for (start, expected) in [("", "a\nb\nc\nd\ne\n"), ("--from latest", "")] {
                let dir = letters();
                let words = format!("recv {target} --no-follow {place} {start}");
                let first = dir.run(&words).success();
                assert_eq!((first.text().as_str(), first.stderr.as_str()), (expected, ""), "{words}");
                dir.run_with_stdin("send x --listen none", b"f\n").success();
                assert_eq!(dir.run(&words).success().stdout, b"f\n", "{words}");
            }
        }
    }
}

#[test]
fn a_job_whose_first_run_finds_no_node_gets_all_records_in_the_next() {
    let (dir, far) = (letters(), TestDir::new());
    let address = netchan_suite::free_address();
    let jobs = ["x --cursor one", "* --cursor many", "x --position one", "* --position many"]
        .map(|words| format!("recv {address}/{words} --no-follow"));
    for job in &jobs {
        far.run(job).code(1);
    }
    let _node = dir.serve(&format!("--listen {address}"));
    for job in &jobs {
        assert_eq!(far.run(job).success().text(), "a\nb\nc\nd\ne\n", "{job}");
    }
}

#[test]
fn records_that_the_reader_of_a_pipe_has_not_read_come_again() {
    for place in ["--position at", "--cursor c", "--position at --output /dev/stdout"] {
        let dir = letters();
        let run = |count: usize| {
            let mut command = dir.netchan(&format!("recv x --no-follow {place}"));
            let mut receiver = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
            let mut read = vec![0; count];
            receiver.stdout.take().unwrap().read_exact(&mut read).unwrap();
            assert!(receiver.wait().unwrap().success(), "{place}");
            read
        };
        assert_eq!(run(1), b"a", "{place}");
        assert_eq!(run(10), b"a\nb\nc\nd\ne\n", "{place}");
        dir.run_with_stdin("send x --listen none", b"f\n").success();
        assert_eq!(run(2), b"f\n", "{place}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn records_that_the_reader_of_a_socket_has_not_read_come_again() {
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    for place in ["--position at", "--cursor c"] {
        let dir = letters();
        let words = format!("recv x --no-follow {place}");
        let run = |count: usize| {
            let (mut reader, output) = UnixStream::pair().unwrap();
            let mut receiver =
                dir.netchan(&words).stdout(OwnedFd::from(output)).stderr(Stdio::null()).spawn().unwrap();
            let mut read = vec![0; count];
            reader.read_exact(&mut read).unwrap();
            drop(reader);
            assert!(receiver.wait().unwrap().success(), "{place}");
            read
        };
        assert_eq!(run(1), b"a", "{place}");
        assert_eq!(run(10), b"a\nb\nc\nd\ne\n", "{place}");

        // The reader ends while a write waits for room.
        let lines = (0..20_000).map(|number| format!("{number:099}\n")).collect::<Vec<_>>().concat();
        dir.run_with_stdin("send x --listen none", lines.as_bytes()).success();
        assert!(lines.as_bytes().starts_with(&run(1_000_000)), "{place}");
        let rest = dir.run(&words).success().text();
        assert!(lines.ends_with(&rest) && rest.len() >= 1_000_000, "{place}: {}", rest.len());
    }
}

#[test]
fn a_cursor_keeps_what_the_reader_of_a_pipe_has_read_of_a_backlog() {
    let dir = TestDir::new();
    let lines = (0..20_000).map(|number| format!("{number:099}\n")).collect::<Vec<_>>().concat();
    dir.run_with_stdin("send x --listen none", lines.as_bytes()).success();
    let words = "recv x --no-follow --cursor c --commit-every 1h";
    let mut receiver = dir.netchan(words).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    receiver.stdout.take().unwrap().read_exact(&mut vec![0; 1_000_000]).unwrap();
    assert!(receiver.wait().unwrap().success());
    let rest = dir.run(words).success().text();
    assert!(lines.ends_with(&rest) && (1_000_000..1_400_000).contains(&rest.len()), "{}", rest.len());
}

#[test]
fn a_position_that_cannot_be_saved_is_refused_before_any_record() {
    for output in ["", "--exec cat", "--output files/ --files"] {
        let dir = letters();
        let words = format!("recv x --no-follow --position at {output}");
        dir.run(&format!("{words} --from latest")).success();
        dir.run_with_stdin("send x --listen none", b"f\n").success();
        fs::create_dir(dir.path("at.next")).unwrap();
        let done = dir.run(&words).code(1);
        assert!(
            done.stdout.is_empty() && done.stderr.contains("cannot be saved"),
            "{words}: {}",
            done.stderr
        );
        assert_eq!(fs::read_dir(dir.path("files")).map_or(0, Iterator::count), 0);
    }
}

#[test]
fn a_place_in_a_channel_that_was_created_again_is_refused_with_one_advice() {
    let dir = letters();
    for place in ["--position at", "--cursor c"] {
        dir.run(&format!("recv x --from earliest --no-follow {place}")).success();
    }
    dir.run("rm x --yes").success();
    dir.run_with_stdin("send x --listen none", b"new\n").success();
    let (_node, _) = dir.serve("--listen none");
    let done = dir.run("recv x --no-follow --position at").code(1);
    assert_eq!(done.stderr.matches("the channel was created again").count(), 1, "{}", done.stderr);
    assert_eq!(done.stderr.matches("delete at").count(), 1, "{}", done.stderr);
}

/// NC-CUR-040
#[test]
fn a_cursor_is_told_that_its_channel_was_created_again_without_partitions() {
    let dir = TestDir::new();
    let recv = || dir.run("recv x --no-follow --cursor c --from latest");
    dir.run("create x --partitions 2").success();
    recv().success();
    dir.run("rm x --yes").success();
    dir.run_with_stdin("send x --listen none", b"new\n").success();
    let said = recv().code(1).stderr;
    assert!(said.contains("the channel was created again"), "{said}");
    dir.run("cursor reset x c --from earliest").success();
    assert_eq!(recv().success().lines(), ["new"]);
}

#[test]
fn a_quiet_run_of_a_pattern_reports_a_channel_that_was_created_again() {
    let dir = letters();
    let run = |place| dir.run(&format!("recv * --from earliest --no-follow --quiet {place}")).success();
    let places = ["--position at", "--cursor c"];
    assert_eq!(places.map(|place| run(place).stderr), ["", ""]);
    dir.run("rm x --yes").success();
    dir.run_with_stdin("send x --listen none", b"new\n").success();
    for done in places.map(run) {
        assert_eq!(done.lines(), ["new"]);
        assert_eq!(done.stderr.matches("x was deleted").count(), 1, "{}", done.stderr);
    }
}

#[test]
fn a_position_in_place_of_its_file_is_refused() {
    let said =
        letters().run(&format!("recv x --no-follow --position {}:1:2", "ab".repeat(16))).code(1).stderr;
    assert!(said.contains("use --from abab"), "{said}");
}

#[test]
fn each_key_gives_the_newest_record_of_each_key_and_filters_only_those() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/a -K :", b"t:21\nh:50\nt:35\nh:51\nt:20\nplain\n").success();
    dir.run_with_stdin("send s/b -K : --partitions 2", b"t:40\nh:1\nh:2\n").success();
    let current = |words: &str| {
        let mut lines =
            dir.run(&format!("recv {words} --current --each-key --no-follow -q -f %k=%s")).success().lines();
        lines.sort();
        lines
    };
    assert_eq!(current("s/a"), ["=plain", "h=51", "t=20"]);
    assert_eq!(current("s/a --filter payload>30"), ["h=51"]);
    assert_eq!(current("s/b"), ["h=2", "t=40"]);
    assert_eq!(current("s/a* --filter payload<30"), ["t=20"]);
    let said = dir.run("recv s/a --current --each-key --no-follow --filter payload>30 -q").success().stderr;
    assert!(said.contains("s/a, key \"\": the current value has no number"), "{said}");
    let following = dir.spawn("recv s/a --current --each-key --count 5");
    following.wait_for_stdout("plain\n51\n20\n".len());
    dir.run_with_stdin("send s/a -K :", b"t:1\nt:2\n").success();
    assert_eq!(following.wait().success().lines(), ["51", "20", "plain", "1", "2"]);
    assert_eq!(current("s/a"), ["h=51", "t=2"]);
}

#[test]
fn the_current_value_by_event_time_is_not_one_that_was_sent_late() {
    let dir = TestDir::new();
    let send = |readings: &[(&str, u32, u32)]| {
        let line = |(key, year, value): &(&str, u32, u32)| {
            format!("{{\"k\":\"{key}\",\"ts\":\"{year}-01-01T00:00:00Z\",\"v\":{value}}}\n")
        };
        let lines: String = readings.iter().map(line).collect();
        dir.run_with_stdin("send s/a --key-field k --event-time ts", lines.as_bytes()).success();
    };
    let current = |words: &str| {
        dir.run(&format!("recv {words} --current --by event-time --no-follow -f %j{{v}}")).success().lines()
    };
    send(&[("a", 2020, 1), ("b", 2021, 2), ("b", 2021, 3), ("a", 2019, 40)]);
    assert_eq!(current("s/a"), ["3"]);
    assert_eq!(current("s/*"), ["3"]);
    assert_eq!(current("s/a --each-key"), ["1", "3"]);
    assert_eq!(current("s/a --filter json.v>30"), [""; 0]);
    dir.run_with_stdin("send s/a --event-time ts", b"{\"ts\":1600000000,\"v\":\"n/a\"}\n").success();
    assert_eq!(current("s/a --filter json.v>30"), [""; 0], "a late record is not checked");
    dir.run("recv s/a --current --by event-time --no-follow --filter json.V>30").code(3);
    send(&[("a", 2099, 4)]);
    send(&[("a", 2098, 5)]);
    assert_eq!(current("s/a"), ["5"], "a clock that is ahead");
    send(&[("a", 2099, 6), ("a", 2022, 7), ("a", 2020, 8)]);
    assert_eq!(current("s/a"), ["7"], "it hides no later record");
    send(&[("a", 1970, 9)]);
    assert_eq!(current("s/a"), ["9"], "a clock that is not set");
    send(&[("a", 2020, 10)]);
    let passed = dir.run("recv s/a --current --by event-time --no-follow -f %j{v}").success();
    assert_eq!(passed.lines(), ["7"], "it was among old readings");
    assert!(passed.stderr.contains("is not the current value"), "{}", passed.stderr);
    let ahead = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    let lines = format!("{{\"ts\":{ahead},\"v\":11}}\n{{\"ts\":1600000000,\"v\":12}}\n");
    dir.run_with_stdin("send s/b --event-time ts", lines.as_bytes()).success();
    assert_eq!([current("s/b"), current("s/b --each-key")], [["11"]; 2], "a clock in another time zone");
    assert!(
        dir.run("recv s/a --current --by event-time --position p").code(2).stderr.contains("leave out --by")
    );
}

#[test]
fn a_search_by_event_time_names_new_records_that_have_inherited_an_old_time() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s --event-time ts --allow-bad-time", b"{\"ts\":1600000000}\n{\"ts\":\"?\"}\n")
        .success();
    let said = |since: &str| {
        dir.run(&format!("recv s --since {since} --by event-time --no-follow")).success().stderr
    };
    assert!(said("1h").contains("the first at offset 1"), "{}", said("1h"));
    assert!(!said("2020-01-01").contains("time-inherited"));
    let lines = b"{\"ts\":1700000000}\n{\"ts\":1600000000}\ngarbled\n";
    dir.run_with_stdin("send s --event-time ts --allow-bad-time", lines).success();
    assert_eq!(dir.run("recv s --current --by event-time --no-follow").success().lines(), ["garbled"]);
}

#[test]
fn each_key_says_when_it_leaves_out_records_without_a_key() {
    let dir = TestDir::new();
    let said = |lines: &[u8]| {
        dir.run_with_stdin("send s -K :", lines).success();
        dir.run("recv s --current --each-key --no-follow -q").success().stderr
    };
    assert!(said(b"40\n20\n").contains("no record has a key"));
    assert!(said(b"a:20\n40\nb:20\n").contains("offset 3 has no key"));
    assert_eq!(said(b"a:21\n"), "");
}
