//! `netchan recv` as jobs, services and other programs run it: again and again, with slow, rotated or missing outputs.

use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::program::{Output, TestDir, wait_until};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_setfl};

fn text(dir: &TestDir, name: &str) -> String {
    fs::read_to_string(dir.path(name)).unwrap_or_default()
}

#[test]
fn a_job_that_asks_again_gets_what_was_sent_since_though_there_was_nothing_at_first() {
    for (before, sent, target, place) in [
        (Some("x"), "x", "x", "--position at"),
        (Some("x"), "x", "x", "--cursor c"),
        (Some("x"), "x", "x", "--position at --output out"),
        (Some("x"), "x", "x*", "--position at"),
        (Some("x --partitions 3"), "x --partitions 3", "x", "--position at"),
        (None, "x", "x", "--position at"),
        (None, "x", "x", "--position at --output out"),
        (None, "x", "x*", "--position at"),
        (None, "x --partitions 3", "x", "--position at"),
        (None, "x --partitions 3", "x", "--position at --output out"),
    ] {
        let case = format!("{target} {place}, first {before:?}");
        let dir = TestDir::new();
        if let Some(before) = before {
            dir.send(before, "");
            dir.send(before, "old\n");
        }
        let job = format!("recv {target} {place} --from latest --no-follow");
        let first = dir.run(&job);
        assert_eq!(first.status.code(), Some(i32::from(before.is_none())), "{case}: {}", first.stderr);
        assert!(first.stdout.is_empty(), "{case}");
        dir.send(sent, "new\n");
        let second = dir.run(&job).success();
        let received = String::from_utf8(second.stdout).unwrap() + &text(&dir, "out");
        assert_eq!(received, "new\n", "{case}: {}", second.stderr);
        assert!(dir.run(&job).success().stdout.is_empty(), "{case}");
    }
}

#[test]
fn a_receiver_stopped_while_it_waited_for_a_channel_gets_all_of_it_later() {
    let dir = TestDir::new();
    let mut waiting = dir.spawn("recv x --from latest --position at -v");
    waiting.wait_for_line("does not exist yet");
    wait_until("the place to be saved", || dir.path("at").exists().then_some(()));
    waiting.kill();
    dir.send("x", "new\n");
    assert_eq!(dir.run("recv x --position at --no-follow").success().lines(), ["new"]);
}

#[test]
fn a_non_blocking_stdout_gets_all_records() {
    let dir = TestDir::new();
    let lines: String = (0..100_000).map(|number| format!("{number}\n")).collect();
    dir.send("x", &lines);
    let (mut reader, writer) = std::io::pipe().unwrap();
    fcntl_setfl(&writer, OFlags::NONBLOCK).unwrap();
    let mut command = dir.netchan("recv x --from earliest --no-follow");
    let mut child = command.stdout(writer.try_clone().unwrap()).spawn().unwrap();
    drop(command);
    wait_until("the pipe to be full", || {
        let ready = poll(&mut [PollFd::new(&writer, PollFlags::OUT)], Some(&Timespec::default())).unwrap();
        (ready == 0).then_some(())
    });
    drop(writer);
    let mut received = String::new();
    reader.read_to_string(&mut received).unwrap();
    assert!(received == lines, "{} of {} bytes", received.len(), lines.len());
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_stdout_that_others_redirect_to_dev_null_is_not_taken_for_closed() {
    let dir = TestDir::new();
    dir.send("x", "one\n");
    for words in ["recv x --from earliest --no-follow", "ls"] {
        let null = OpenOptions::new().read(true).write(true).open("/dev/null").unwrap();
        let status = dir.netchan(words).stdout(null).stderr(Stdio::inherit()).status().unwrap();
        assert!(status.success(), "{words}");
    }
    let null = OpenOptions::new().read(true).write(true).open("/dev/null").unwrap();
    let status = dir.netchan("send x").stdin(null).status().unwrap();
    assert!(status.success(), "as stdin");
}

#[test]
fn a_cursor_that_commits_each_write_does_so_at_once() {
    let dir = TestDir::new();
    dir.send("x", "1\n");
    let (_node, _) = dir.serve("--listen none");
    let receiver = dir.spawn("recv x --cursor c --from earliest --commit-every 0s");
    receiver.wait_for_stdout(2);
    let mut shortest = Duration::MAX;
    for number in 2..6 {
        dir.send("x", &format!("{number}\n"));
        receiver.wait_for_stdout(2 * number);
        let written = Instant::now();
        wait_until("the commit", || {
            let shown = dir.run("cursor show x c --json").success().stdout;
            String::from_utf8(shown).unwrap().contains(&format!("\"offset\":{number}")).then_some(())
        });
        shortest = shortest.min(written.elapsed());
    }
    // By default a second passes between two commits. A busy machine may delay one, and not all.
    assert!(shortest < Duration::from_millis(500), "{shortest:?}");
    receiver.kill();
    assert!(dir.run("recv x --cursor c --no-follow").success().stdout.is_empty(), "nothing comes again");
}

#[test]
fn an_output_that_was_renamed_is_opened_again_on_sighup() {
    for (output, file) in [("out", "out"), ("copy/", "copy/x.log")] {
        let dir = TestDir::new();
        dir.send("x", "one\n");
        let words = format!("recv x --from earliest --position at --output {output}");
        let receiver = dir.spawn(&words);
        wait_until("the first record", || (text(&dir, file) == "one\n").then_some(()));
        fs::rename(dir.path(file), dir.path("old")).unwrap();
        dir.send("x", "two\n");
        wait_until("the old file to get the next", || (text(&dir, "old") == "one\ntwo\n").then_some(()));
        receiver.signal("HUP");
        wait_until("a new file", || dir.path(file).exists().then_some(()));
        dir.send("x", "three\n");
        wait_until("it to get the next", || (text(&dir, file) == "three\n").then_some(()));
        receiver.signal("TERM");
        receiver.wait().code(143);
        dir.send("x", "four\n");
        dir.run(&format!("{words} --no-follow")).success();
        assert_eq!((text(&dir, "old"), text(&dir, file)), ("one\ntwo\n".into(), "three\nfour\n".into()));
    }
}

#[test]
fn a_kill_between_the_rename_of_an_output_and_sighup_repeats_nothing() {
    for (output, file, old) in [("out", "out", "out.1"), ("copy/", "copy/x.log", "copy/old")] {
        let dir = TestDir::new();
        if dir.path("").metadata().unwrap().created().is_err() {
            return netchan_suite::skip("a file system with creation times");
        }
        dir.send("x", "one\n");
        let words = format!("recv x --from earliest --position at --output {output}");
        let receiver = dir.spawn(&words);
        wait_until("the first record", || (text(&dir, file) == "one\n").then_some(()));
        fs::rename(dir.path(file), dir.path(old)).unwrap();
        dir.send("x", "two\n");
        wait_until("its position", || text(&dir, "at").contains("\"offset\":2").then_some(()));
        receiver.kill();
        // As if the kill had come after the write of the next record.
        dir.send("x", "three\n");
        fs::write(dir.path(old), "one\ntwo\nthree\n").unwrap();
        let backup = format!("{file}.0");
        fs::copy(dir.path(old), dir.path(&backup)).unwrap();
        let done = dir.run(&format!("{words} --no-follow")).success();
        assert!(done.stderr.contains(&format!("{old}: the last run was killed")), "{}", done.stderr);
        assert_eq!((text(&dir, old), text(&dir, file)), ("one\ntwo\n".into(), "three\n".into()));
        assert_eq!(text(&dir, &backup), "one\ntwo\nthree\n", "a copy is not the output");
    }
}

#[test]
fn a_copy_of_a_position_does_not_shorten_the_output_of_the_first_command() {
    let dir = TestDir::new();
    dir.send("x", "one\n");
    let receiver = dir.spawn("recv x --from earliest --position at --output out");
    wait_until("its position", || text(&dir, "at").contains("\"offset\":1").then_some(()));
    fs::copy(dir.path("at"), dir.path("copy")).unwrap();
    dir.send("x", "two\n");
    wait_until("the next record", || (text(&dir, "out") == "one\ntwo\n").then_some(()));
    receiver.kill();
    dir.run("recv x --position copy --output other --no-follow").success();
    assert_eq!((text(&dir, "out"), text(&dir, "other")), ("one\ntwo\n".into(), "two\n".into()));
}

#[test]
fn an_output_that_was_rotated_between_two_runs_continues_in_a_new_file() {
    for rotate in [
        |path| fs::remove_file(path).unwrap(),
        |path| drop(File::create::<std::path::PathBuf>(path).unwrap()),
    ] {
        let dir = TestDir::new();
        dir.send("x", "one\n");
        let words = "recv x --from earliest --no-follow --position at --output out";
        dir.run(words).success();
        rotate(dir.path("out"));
        dir.send("x", "two\n");
        let done = dir.run(words).success();
        assert_eq!(text(&dir, "out"), "two\n");
        assert!(!done.stderr.contains("was killed"), "the last run had written all to the old one");
        // A file that lost only a part is not what was written.
        fs::write(dir.path("out"), "t").unwrap();
        assert!(dir.run(words).code(1).stderr.contains("not the output that was written"));
    }
}

#[test]
fn an_output_that_is_deleted_meanwhile_is_created_again() {
    let dir = TestDir::new();
    dir.send("x", "one\n");
    let _receiver = dir.spawn("recv x --from earliest --output out");
    wait_until("the first record", || (text(&dir, "out") == "one\n").then_some(()));
    fs::remove_file(dir.path("out")).unwrap();
    dir.send("x", "two\n");
    wait_until("the next", || (text(&dir, "out") == "two\n").then_some(()));
}

#[test]
fn a_host_that_does_not_answer_is_reported_at_once_and_its_return_too() {
    let dir = TestDir::new();
    let port = netchan_suite::free_port();
    let mut receiver = dir.spawn(&format!("recv 127.0.0.1:{port}/x"));
    let line = receiver.wait_for_line("retrying");
    assert!(line.contains(&port.to_string()) && line.contains("refused"), "{line}");
    let _node = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
    dir.send("x", "");
    receiver.wait_for_line("connected");
    assert_eq!(receiver.kill().stderr.lines().count(), 2, "said once");
}

#[test]
fn a_range_in_which_no_record_can_be_is_an_error() {
    let dir = TestDir::new();
    dir.send("x", "one\n");
    let refused = |words: &str, expected: &str| {
        let done: Output = dir.run(&format!("recv x {words}")).code(1);
        assert!(done.stderr.contains(expected), "{words}: {}", done.stderr);
    };
    refused("--since 1m --until 1h --no-follow", "is later than --until");
    refused("--since 1m --until 1h", "is later than --until");
    refused("--since 2100-01-01 --no-follow", "in the future");
}

/// A record for each number, in one of three channels. A filter for `key == 'rare'` matches one of 400.
fn send_numbers(dir: &TestDir, count: u64) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let node = netchan::Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        let mut senders = Vec::new();
        for name in ["n/a", "n/b", "n/c"] {
            senders.push(node.sender(name).segment_bytes(64 << 10).open().await.unwrap());
        }
        for number in 0..count {
            let record = netchan::NewRecord::new(number.to_string());
            let record = if number % 400 == 7 { record.key("rare") } else { record };
            // Most are in the first channel.
            senders[if number % 50 == 7 { 1 + number as usize / 400 % 2 } else { 0 }]
                .send(record)
                .await
                .unwrap();
        }
        for sender in &senders {
            sender.flush().await.unwrap();
        }
        node.shutdown(Duration::from_secs(1)).await.unwrap();
    });
}

#[test]
fn the_last_records_are_counted_after_the_filter_and_over_all_channels() {
    let dir = TestDir::new();
    send_numbers(&dir, 20_000);
    let received = |target: &str, words: &str| -> Vec<u64> {
        let done = dir.run(&format!("recv {target} --no-follow {words}")).success();
        done.lines().iter().map(|line| line.parse().unwrap()).collect()
    };
    let rare = "--filter key=='rare'";
    let all = received("n/*", &format!("--from earliest --merge {rare}"));
    assert_eq!(all.len(), 50);
    let by_time = received("n/*", "--from earliest --merge");
    for count in [1, 5, 3_000] {
        assert_eq!(received("n/*", &format!("--last {count}")), by_time[by_time.len() - count..], "{count}");
    }
    assert_eq!(received("n/*", &format!("--last 3 {rare}")), all[all.len() - 3..]);
    assert_eq!(received("n/*", &format!("--last 1000 {rare}")), all);
    let own = received("n/b", &format!("--from earliest {rare}"));
    assert!(own.len() > 10);
    assert_eq!(received("n/b", &format!("--last 2 {rare}")), own[own.len() - 2..]);
    assert_eq!(received("n/b", "--last 3 --filter key=='none'"), [0_u64; 0]);

    let middle = dir.run("recv n/a --from 9000 --count 1 --format %t,%s").success().lines().remove(0);
    let (time, number) = middle.split_once(',').unwrap();
    let at = by_time.iter().position(|other| other.to_string() == number).unwrap();
    assert_eq!(received("n/*", &format!("--last 10 --until {time}")), by_time[at - 10..at]);
    let before: Vec<u64> = by_time[..at].iter().copied().filter(|number| all.contains(number)).collect();
    assert_eq!(received("n/*", &format!("--last 4 {rare} --until {time}")), before[before.len() - 4..]);

    // Trimmed records count as absent, and are no gap.
    dir.run("truncate n/b --before 100 --yes").success();
    let left = received("n/b", &format!("--from earliest {rare}"));
    assert!(!left.is_empty() && left.len() < own.len());
    assert_eq!(received("n/b", &format!("--last 1000 {rare}")), left);
    assert!(dir.run("recv n/* --last 1000001 --no-follow").code(1).stderr.contains("at most 1000000"));
}

#[test]
fn a_pattern_that_nothing_matches_is_waited_for_as_long_as_asked() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    for words in ["--no-follow", ""] {
        let started = Instant::now();
        let done = dir.run(&format!("recv new/* --wait 1s {words}")).code(1);
        assert!(started.elapsed() >= Duration::from_secs(1), "{words}: {}", done.stderr);
        assert!(done.stderr.contains("no channel matches; waited 1s"), "{words}: {}", done.stderr);
    }
    let mut waiting = dir.spawn("recv new/* --wait 3m --no-follow");
    waiting.wait_for_line("no channel matches; waiting for one");
    dir.send("new/a", "one\n");
    // It ends at the end of the new channel, whether or not the record is there yet.
    waiting.wait().success();
    assert!(
        dir.run("recv new/* --wait 30s --no-follow").success().stdout.is_empty(),
        "only what comes later"
    );
    assert!(dir.run("recv none --until 1h").code(1).stderr.contains("there is no channel none"));
}

#[test]
fn until_ends_when_its_time_is_over_and_everything_before_it_has_been_received() {
    let dir = TestDir::new();
    dir.send("x", "one\n");
    dir.send("y", "two\n");
    for target in ["x", "x*", "*"] {
        let done = dir.run(&format!("recv {target} --from earliest --until now")).success();
        assert_eq!(done.lines().len(), if target == "*" { 2 } else { 1 });
    }
    let (_node, _) = dir.serve("--listen none");
    let until = jiff::Timestamp::now() + Duration::from_secs(10);
    let receivers =
        ["x", "x*"].map(|target| dir.spawn(&format!("recv {target} --from earliest --until {until}")));
    dir.send("x", "three\n");
    for receiver in receivers {
        assert_eq!(receiver.wait().success().lines(), ["one", "three"]);
        assert!(jiff::Timestamp::now() >= until);
    }
}
