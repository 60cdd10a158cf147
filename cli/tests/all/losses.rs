//! Records that go before a command has a position in their channel are reported, and no others are.

use crate::program::{Output, TestDir};

#[track_caller]
fn assert_says(output: &Output, text: &str) {
    assert!(output.stderr.contains(text), "{}", output.stderr);
}

#[track_caller]
fn assert_silent(output: Output) {
    let output = output.success();
    assert_eq!((output.text().as_str(), output.stderr.as_str()), ("", ""));
}

fn send_and_delete(dir: &TestDir, channel: &str) {
    dir.send(channel, "a\nb\n");
    dir.run(&format!("rm {channel} --yes")).success();
}

#[test]
fn a_job_whose_first_run_finds_no_node_is_told_what_has_gone_before_the_next() {
    let (dir, far) = (TestDir::new(), TestDir::new());
    let address = netchan_suite::free_address();
    let run = |words: &str| far.run(&format!("recv {address}/{words} --no-follow"));
    let [pattern, name, latest] =
        ["l/* --position many", "l/cut --position one", "l/* --position new --from latest"];
    send_and_delete(&dir, "l/earlier");
    for words in [pattern, name, latest] {
        run(words).code(1);
    }
    dir.send("l/cut", "1\n2\n3\n");
    dir.run("truncate l/cut --before 2 --yes").success();
    send_and_delete(&dir, "l/brief");
    // A second failure keeps the time of the first.
    run(pattern).code(1);

    let _node = dir.serve(&format!("--listen {address}"));
    for words in [pattern, name, latest] {
        let done = run(words).code(3);
        assert_eq!(done.lines(), ["3"], "{words}");
        assert_says(&done, "l/cut: the records from offset 0 to 1 are gone");
        assert_eq!(done.stderr.contains("l/brief: the records from offset 0 to 1 are gone"), words != name);
        assert!(!done.stderr.contains("l/earlier"), "{}", done.stderr);
        assert_silent(run(words));
    }
}

// NC-CUR-046, NC-REM-023
#[test]
fn a_job_that_has_found_no_channel_does_not_pass_over_one_that_came_and_went() {
    let dir = TestDir::new();
    let run = |channel: &str, place: &str| dir.run(&format!("recv {channel} --no-follow {place}{channel}"));
    let places = ["--cursor ", "--position "];
    send_and_delete(&dir, "empty");
    for place in places {
        run("filled", place).code(1);
        run("empty", place).code(1);
    }
    send_and_delete(&dir, "filled");
    dir.run("create empty").success();
    dir.run("rm empty --yes").success();
    for place in places {
        run("empty", place).code(1);
    }
    dir.send("filled", "new\n");
    dir.send("empty", "new\n");
    for place in places {
        assert_eq!(run("empty", place).success().lines(), ["new"], "{place}");
        for _ in 0..2 {
            assert_says(&run("filled", place).code(1), "the channel was created again");
        }
    }
    dir.run("cursor reset filled filled --from earliest").success();
    assert_eq!(run("filled", places[0]).success().lines(), ["new"]);
}

#[test]
fn a_pattern_whose_channels_are_all_deleted_reports_its_gap_and_is_no_error() {
    for job in [
        "recv l/* --no-follow --cursor c",
        "recv l/* --no-follow --position at",
        "load l/* db --table t --key-field id",
        "copy l/* copies/",
        "copy l/* copies/ --cursor c",
    ] {
        let dir = TestDir::new();
        send_and_delete(&dir, "other");
        for _ in 0..2 {
            dir.run(job).code(1);
        }
        dir.send("l/a", "{\"id\":1}\n");
        dir.run(job).success();
        send_and_delete(&dir, "l/a");
        assert_says(&dir.run(job).code(3), "the records from offset 1 to 2 are gone");
        dir.run(job).success();
    }
}

#[test]
fn a_search_reports_only_the_removed_records_before_its_end() {
    let dir = TestDir::new();
    for line in ["a\n", "b\n", "c\n"] {
        dir.send("x", line);
    }
    let times = dir.run("recv x --from earliest --no-follow --format %t").success().lines();
    let after_first = times[0].parse::<jiff::Timestamp>().unwrap() + jiff::SignedDuration::from_nanos(1);
    dir.run("truncate x --before 2 --yes").success();
    for target in ["x", "x*"] {
        let search = |since: &str, until: &str| {
            dir.run(&format!("recv {target} --no-follow --since {since} --until {until}"))
        };
        search("2h", "1h").success();
        search(&after_first.to_string(), &times[1]).success();
        search(&after_first.to_string(), &times[2]).code(3);
        search("2h", &times[1]).code(3);
    }
}

// NC-REM-022
#[test]
fn a_search_by_pattern_reports_the_deleted_channels_with_records_since_its_start() {
    let dir = TestDir::new();
    dir.send("l/idle", "old\n");
    dir.send("l/stays", "1\n");
    let since = dir.run("recv l/stays --from earliest --no-follow --format %t").success().lines().remove(0);
    dir.run("rm l/idle --yes").success();
    let search = |words: &str| dir.run(&format!("recv l/* --no-follow --since {words}"));
    assert_eq!(search(&since).success().stderr, "");

    send_and_delete(&dir, "l/brief");
    for place in ["", "--position at", "--cursor c"] {
        let done = search(&format!("{since} {place}")).code(3);
        assert_eq!(done.lines(), ["1"]);
        assert_says(&done, "l/brief: the records from offset 0 to 1 are gone");
        assert!(!done.stderr.contains("l/idle"), "{}", done.stderr);
        if !place.is_empty() {
            assert_silent(search(&format!("{since} {place}")));
        }
    }
    dir.run("rm l/stays --yes").success();
    assert_says(&search("1h").code(3), "l/idle: the record at offset 0 is gone");
}

#[test]
fn a_push_of_a_channel_that_was_created_again_warns_of_no_repeats() {
    for cursor in ["", "--cursor c"] {
        let dir = TestDir::new();
        let push = || dir.run(&format!("copy l/* copies/ --append {cursor}")).success();
        for line in ["old\n", "new\n", "newer\n"] {
            dir.send("l/a", line);
            let said = push().stderr;
            assert!(!said.contains("twice"), "{said}");
            dir.run("rm l/a --yes").success();
        }
        assert_eq!(dir.received("copies/l/a").lines(), ["old", "new", "newer"]);

        dir.send("copies/l/b", "of another sender\n");
        dir.run("create l/b").success();
        dir.run("rm l/b --yes").success();
        dir.send("l/b", "own\n");
        assert_says(&push(), "some may be there twice");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_next_run_continues_at_the_first_record_that_the_reader_of_a_pipe_has_not_read() {
    use std::io::Read;
    use std::process::Stdio;

    let dir = TestDir::new();
    let lines = |letter: char| (0..20_000).map(|number| format!("{letter}{number:08}\n")).collect::<Vec<_>>();
    dir.send("x/a", &lines('a').concat());
    dir.send("x/b", &lines('b').concat());
    for words in ["x/a --position one", "x/a --cursor one", "x/* --position many", "x/* --cursor many"] {
        let words = format!("recv {words} --no-follow");
        let mut all = Vec::<u8>::new();
        for count in [1, 5_000, 10_000] {
            let mut receiver =
                dir.netchan(&words).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
            // The part of a further record does not count.
            let mut read = vec![0; 10 * count + 3];
            receiver.stdout.take().unwrap().read_exact(&mut read).unwrap();
            assert!(receiver.wait().unwrap().success(), "{words}");
            all.extend(&read[..10 * count]);
        }
        all.extend(dir.run(&words).success().stdout);
        let mut all: Vec<_> = str::from_utf8(&all).unwrap().split_inclusive('\n').collect();
        all.sort_by_key(|line| line.starts_with('b'));
        let others = if words.contains('*') { lines('b') } else { Vec::new() };
        assert!(all == [lines('a'), others].concat(), "{words}: {} lines", all.len());
    }
}

// NC-REM-024
#[test]
fn retire_waits_until_a_collector_is_told_of_its_unread_records_in_a_deleted_channel() {
    for job in [
        "recv l/* --no-follow --cursor c",
        "recv l/* --no-follow --cursor c --position at",
        "load l/* db --table t --key-field id --cursor c",
        "copy l/* copies/ --cursor c",
    ] {
        let dir = TestDir::new();
        let retire = || dir.run("retire l/** --cursor c --wait 0s");
        for channel in ["l/stays", "l/read", "l/grown"] {
            dir.send(channel, "{\"id\":1}\n");
        }
        dir.run(job).success();
        dir.run("rm l/read --yes").success();
        retire().success();
        for channel in ["l/grown", "l/unseen"] {
            send_and_delete(&dir, channel);
            assert_says(&retire().code(1), &format!("{channel}: it was deleted with unread records"));
            dir.run(job).code(3);
            retire().success();
        }
    }
}
