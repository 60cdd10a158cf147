//! What `send --follow` makes of files that were emptied, are missing, are full of junk, or do not fit into the channel.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::time::Duration;

use crate::follow::{after_losses, ask_until, wait_until_saved};
use crate::program::{Output, Process, TestDir, has_line_with};

fn follow(dir: &TestDir, words: &str) -> Process {
    dir.spawn(&format!("send x --follow {words} --acks --listen none"))
}

fn stop(sender: Process) -> Output {
    sender.signal("TERM");
    sender.wait().code(143)
}

fn append(dir: &TestDir, name: &str, text: &[u8]) {
    OpenOptions::new().append(true).create(true).open(dir.path(name)).unwrap().write_all(text).unwrap();
}

#[test]
fn a_log_that_is_emptied_after_it_was_sent_is_no_loss() {
    let dir = TestDir::new();
    append(&dir, "app.log", b"1\n2\n");
    let sender = follow(&dir, "app.log");
    sender.wait_for_stdout(2);
    fs::write(dir.path("app.log"), "").unwrap();
    // Longer than a look at the file takes, which must not find the new line in place of the old ones.
    std::thread::sleep(Duration::from_millis(300));
    append(&dir, "app.log", b"3\n");
    sender.wait_for_stdout(4);
    let done = stop(sender);
    assert!(done.stderr.contains(" 3 lines"), "{}", done.stderr);

    // While nothing runs.
    fs::write(dir.path("app.log"), "").unwrap();
    let sender = follow(&dir, "app.log");
    append(&dir, "app.log", b"4\n");
    sender.wait_for_stdout(2);
    let done = stop(sender);
    assert!(has_line_with(&done.stderr, &["app.log", " 1 "]), "{}", done.stderr);
    assert!(after_losses(&dir, "x").is_empty());
    assert_eq!(dir.received("x").text(), "1\n2\n3\n4\n");

    fs::write(dir.path("app.log"), "").unwrap();
    let sender = follow(&dir, "app.log -q");
    append(&dir, "app.log", b"5\n");
    sender.wait_for_stdout(2);
    assert!(
        stop(sender).stderr.contains("app.log"),
        "a copy may have been moved away, so --quiet says it too"
    );
}

#[test]
fn a_missing_file_or_directory_is_waited_for() {
    let dir = TestDir::new();
    for name in ["new.log", "new/logs/app.log"] {
        let mut sender = follow(&dir, name);
        sender.wait_for_line(name);
        fs::create_dir_all(dir.path(name).parent().unwrap()).unwrap();
        append(&dir, name, b"1\n");
        sender.wait_for_stdout(2);
        stop(sender);
        let sender = follow(&dir, name);
        append(&dir, name, b"2\n");
        sender.wait_for_stdout(2);
        stop(sender);
    }
    assert_eq!(dir.received("x").text(), "1\n2\n1\n2\n", "each once");
}

#[test]
fn a_line_above_the_limit_is_named_and_can_be_skipped_once() {
    let dir = TestDir::new();
    let long = [vec![b'x'; (16 << 20) + 1], b"\n".to_vec()].concat();
    append(&dir, "app.log", &[b"1\n", &long[..], b"2\n"].concat());
    for _ in 0..2 {
        let done = follow(&dir, "app.log").wait().code(1);
        assert!(has_line_with(&done.stderr, &["app.log", "line 2", "16777217"]), "{}", done.stderr);
        assert!(done.stderr.contains("--skip-invalid"), "{}", done.stderr);
    }
    let sender = follow(&dir, "app.log --skip-invalid=bad");
    sender.wait_for_stdout(2);
    sender.kill();
    append(&dir, "app.log", b"3\n");
    let sender = follow(&dir, "app.log --skip-invalid=bad");
    sender.wait_for_stdout(2);
    append(&dir, "app.log", &long);
    append(&dir, "app.log", b"4\n");
    sender.wait_for_stdout(4);
    let done = stop(sender);
    assert_eq!(done.stderr.matches("app.log").count(), 1, "{}", done.stderr);
    assert!(has_line_with(&done.stderr, &["app.log", "line 5"]), "{}", done.stderr);
    assert_eq!(dir.received("x").text(), "1\n2\n3\n4\n");
    assert!(fs::read(dir.path("bad")).unwrap() == [&long[..], &long].concat(), "each is kept once");
}

#[test]
fn rotated_files_are_not_followed_beside_their_log() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("logs")).unwrap();
    append(&dir, "logs/app.log.1", b"old\n");
    append(&dir, "logs/app.log", b"1\n");
    let sender = follow(&dir, "logs");
    sender.wait_for_stdout(2);
    fs::rename(dir.path("logs/app.log.1"), dir.path("logs/app.log.2")).unwrap();
    fs::rename(dir.path("logs/app.log"), dir.path("logs/app.log.1")).unwrap();
    append(&dir, "logs/app.log", b"2\n");
    sender.wait_for_stdout(4);
    let done = stop(sender);
    assert!(done.stderr.contains("app.log.1"), "{}", done.stderr);
    assert_eq!(dir.received("x").text(), "1\n2\n");
}

#[test]
fn a_full_channel_is_waited_for_unless_it_is_to_fail() {
    let dir = TestDir::new();
    let lines: String = (0..40_000).map(|number| format!("{number:>100}\n")).collect();
    fs::write(dir.path("app.log"), &lines).unwrap();
    let mut sender = follow(&dir, "app.log --ceiling 2M");
    sender.wait_for_line("retrying");
    // Several attempts later.
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(sender.stderr().matches("retrying").count(), 1, "{}", sender.stderr());
    dir.run("set x --ceiling none").success();
    let all = dir.run("recv x --from earliest --count 40000").success().stdout;
    assert_eq!(all.len(), lines.len());
    stop(sender);

    let failed =
        dir.spawn("send y --follow app.log --ceiling 2M --when-full fail --listen none").wait().code(1);
    assert!(failed.stderr.contains("DISK_FULL"), "{}", failed.stderr);
}

#[test]
fn a_sender_with_a_time_to_wait_waits_for_space_in_its_own_data_directory() {
    let dir = TestDir::new();
    let lines: String = (0..40_000).map(|number| format!("{number:>100}\n")).collect();
    fs::write(dir.path("app.log"), &lines).unwrap();
    let mut sender = dir.spawn("send x app.log --ceiling 2M --wait 50s --listen none");
    sender.wait_for_line("--ceiling");
    dir.run("set x --ceiling none").success();
    sender.wait().success();
    assert_eq!(dir.received("x").text(), lines);

    let refused = dir.run("send y app.log --ceiling 2M --wait 1s --listen none").code(1);
    assert!(refused.stderr.contains(" 1s"), "{}", refused.stderr);
    let refused = dir.run("send z app.log --ceiling 2M --listen none").code(1);
    assert!(refused.stderr.contains("--wait"), "{}", refused.stderr);
}

#[test]
fn a_signal_asks_how_far_the_channel_is_behind_the_files() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    append(&dir, "app.log", b"one\n");
    let mut sender = dir.spawn(&format!("send {address}/x --follow app.log --acks"));
    sender.wait_for_line("retrying");
    sender.signal("USR1");
    sender.wait_for_line_with(&["app.log", " 4 B"]);
    let _node = {
        let (node, _) = dir.serve(&format!("--listen {address}"));
        node
    };
    sender.wait_for_stdout(2);
    fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
    append(&dir, "app.log", b"two\nthr");
    sender.wait_for_stdout(4);
    ask_until(&sender, &["app.log", " 3 B"]);
    append(&dir, "app.log", b"ee\n");
    sender.wait_for_stdout(6);
    ask_until(&sender, &["app.log", " all "]);
    stop(sender);
}

#[test]
fn numbered_logs_that_are_named_are_followed_beside_the_one_without_a_number() {
    let dir = TestDir::new();
    append(&dir, "worker.log", b"a1\n");
    append(&dir, "worker-1.log", b"b1\n");
    append(&dir, "worker.log.1", b"old\n");
    let words = "worker.log worker-1.log worker.log.1";
    let sender = follow(&dir, words);
    sender.wait_for_stdout(4);
    fs::rename(dir.path("worker.log"), dir.path("worker.log.1")).unwrap();
    append(&dir, "worker.log.1", b"a2\n");
    append(&dir, "worker.log", b"a3\n");
    append(&dir, "worker-1.log", b"b2\n");
    sender.wait_for_stdout(10);
    let done = stop(sender);
    assert_eq!(done.stderr.matches("worker.log.1").count(), 1, "{}", done.stderr);
    assert!(!done.stderr.contains("worker-1.log"), "{}", done.stderr);
    append(&dir, "worker-1.log", b"b3\n");
    let sender = follow(&dir, words);
    sender.wait_for_stdout(2);
    stop(sender);
    let mut lines: Vec<_> = dir.received("x").text().lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["a1", "a2", "a3", "b1", "b2", "b3"]);
}

#[test]
fn a_numbered_log_that_another_command_follows_is_not_taken_for_a_rotated_one() {
    let dir = TestDir::new();
    append(&dir, "worker.log", b"a1\n");
    append(&dir, "worker-1.log", b"b1\n");
    let sender = follow(&dir, "worker.log");
    sender.wait_for_stdout(2);
    fs::rename(dir.path("worker.log"), dir.path("worker.log.1")).unwrap();
    append(&dir, "worker-1.log", b"b2\n");
    append(&dir, "worker.log", b"a2\n");
    sender.wait_for_stdout(4);
    stop(sender);
    assert_eq!(dir.received("x").text(), "a1\na2\n");
}

#[test]
fn a_line_that_grows_is_read_only_where_it_has_grown() {
    const LONG: usize = 20 << 20;
    let dir = TestDir::new();
    append(&dir, "app.log", &[b"1\n", &vec![b'x'; LONG][..]].concat());
    let sender = follow(&dir, "app.log --skip-invalid=bad");
    sender.wait_for_stdout(2);
    let read = || {
        let io = fs::read_to_string(format!("/proc/{}/io", sender.child.id())).unwrap();
        io.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse::<usize>().unwrap()
    };
    let first =
        crate::program::wait_until("the long line to be read", || Some(read()).filter(|read| *read > LONG));
    for _ in 0..10 {
        append(&dir, "app.log", b"more");
        std::thread::sleep(Duration::from_millis(150));
    }
    let more = read() - first;
    assert!(more < 2 * LONG, "{more} bytes were read for 40");
    append(&dir, "app.log", b"\n2\n");
    sender.wait_for_stdout(4);
    let done = stop(sender);
    assert!(has_line_with(&done.stderr, &["app.log", "line 2", "20971560"]), "{}", done.stderr);
    assert_eq!(dir.received("x").text(), "1\n2\n");
    assert_eq!(fs::metadata(dir.path("bad")).unwrap().len(), LONG as u64 + 41);
}

#[test]
fn a_header_names_the_log_of_each_line_also_after_a_rotation() {
    let dir = TestDir::new();
    let send = "send x --resume app.log web.log --file-header file --listen none";
    append(&dir, "app.log", b"1\n");
    append(&dir, "web.log", b"2\n");
    dir.run(send).success();
    append(&dir, "app.log", b"3\n");
    fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
    append(&dir, "app.log", b"4\n");
    dir.run(&format!("{send} --event-time now")).success();
    let lines = dir.run("recv x --from earliest --no-follow --format %h{file}:%s").success().lines();
    let root = dir.path("").canonicalize().unwrap();
    let expected = ["app.log:1", "web.log:2", "app.log:3", "app.log:4"];
    assert_eq!(lines, expected.map(|line| root.join(line).display().to_string()));
}

const RESUME: &str = "send x --resume app.log --listen none";

#[test]
fn a_log_without_a_whole_line_at_the_first_resume_may_be_rotated_or_written_anew() {
    for (first, is_rotated) in [("", true), ("0", true), ("0", false)] {
        let dir = TestDir::new();
        append(&dir, "app.log", first.as_bytes());
        dir.run(RESUME).success();
        append(&dir, "app.log", b"1\n");
        if is_rotated {
            fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
        }
        fs::write(dir.path("app.log"), "2\n").unwrap();
        dir.run(RESUME).success();
        assert_eq!(
            dir.received("x").text(),
            if is_rotated { format!("{first}1\n2\n") } else { "2\n".into() }
        );
    }
}

/// A directory with these rotated files, the oldest first, after a run that found the log empty.
fn resumed_empty(rotated: &[&str]) -> TestDir {
    let dir = TestDir::new();
    for (seconds, name) in (1..).zip(rotated) {
        // One line alone might be the header of a later file too.
        append(&dir, name, format!("{name}\nend\n").as_bytes());
        let time = std::time::UNIX_EPOCH + Duration::from_secs(seconds);
        fs::File::open(dir.path(name)).unwrap().set_modified(time).unwrap();
    }
    append(&dir, "app.log", b"");
    dir.run(RESUME).success();
    dir
}

#[test]
fn older_files_of_a_log_that_was_empty_are_not_sent_after_a_restore_without_times() {
    for rotated in [
        &["app.log.1"][..],
        &["app.log.old"],
        &["app.log-20261201", "app.log-20261202"],
        &["app.log.3", "app.log.2", "app.log.1"],
    ] {
        let dir = resumed_empty(rotated);
        append(&dir, "app.log", b"1\n");
        for name in rotated.iter().chain(&["app.log"]).rev() {
            fs::write(dir.path("copy"), fs::read(dir.path(name)).unwrap()).unwrap();
            fs::rename(dir.path("copy"), dir.path(name)).unwrap();
        }
        let said = dir.run(RESUME).success().stderr;
        assert_eq!(said, "");
        assert_eq!(dir.run(RESUME).success().stderr, "");
        assert_eq!(dir.received("x").text(), "1\n", "{rotated:?}");
    }
}

#[test]
fn a_log_that_was_empty_may_be_rotated_to_the_next_higher_number() {
    for rotated in [&["app.log.2"][..], &["app.log.1", "app.log.2"]] {
        let dir = resumed_empty(rotated);
        append(&dir, "app.log", b"1\n");
        fs::rename(dir.path("app.log"), dir.path("app.log.3")).unwrap();
        append(&dir, "app.log", b"2\n");
        assert_eq!(dir.run(RESUME).success().stderr, "");
        assert_eq!(dir.received("x").text(), "1\n2\n", "{rotated:?}");
    }
}

/// Points `app.log` to a new file.
fn link(dir: &TestDir, target: &str, text: &[u8]) {
    append(dir, target, text);
    let _ = fs::remove_file(dir.path("app.log"));
    std::os::unix::fs::symlink(target, dir.path("app.log")).unwrap();
}

#[test]
fn all_dated_files_that_a_link_pointed_to_are_sent() {
    for name in ["app-2026120N.log", "days/app.log.2026-12-0N"] {
        let (dir, day) = (TestDir::new(), |day: u8| name.replace('N', &day.to_string()));
        fs::create_dir(dir.path("days")).unwrap();
        append(&dir, &day(1), b"before the first run\n");
        link(&dir, &day(2), b"1\n");
        dir.run(RESUME).success();
        append(&dir, "app.log", b"2\n");
        link(&dir, &day(3), b"3\n");
        link(&dir, &day(4), b"4\n");
        append(&dir, &day(5), b"5\n");
        assert_eq!(dir.run(RESUME).success().stderr, "");
        assert_eq!(dir.received("x").text(), "1\n2\n3\n4\n");
        append(&dir, &day(3), b"late\n");
        dir.run(RESUME).success();
        assert_eq!(dir.received("x").text(), "1\n2\n3\n4\nlate\n");
    }
}

#[test]
fn a_file_has_one_place_by_its_own_name_and_by_a_link() {
    let dir = TestDir::new();
    link(&dir, "app-20261201.log", b"1\n");
    dir.run(RESUME).success();
    append(&dir, "app.log", b"2\n");
    link(&dir, "app-20261202.log", b"3\n");
    for files in ["app-20261201.log", "app-20261201.log app.log", "app-20261202.log", "app.log"] {
        dir.run(&RESUME.replace("app.log", files)).success();
    }
    assert_eq!(dir.received("x").text(), "1\n2\n3\n");
}

#[test]
fn a_link_is_resumed_though_its_previous_target_is_deleted_changed_or_elsewhere() {
    let dir = TestDir::new();
    link(&dir, "app-20261128.log", b"1\n");
    dir.run(RESUME).success();
    fs::remove_file(dir.path("app-20261128.log")).unwrap();
    link(&dir, "app-20261129.log", b"2\n");
    dir.run(RESUME).success();
    fs::write(dir.path("app.log"), "edited\n").unwrap();
    link(&dir, "app-20261130.log", b"3\n");
    assert!(dir.run(RESUME).code(3).stderr.contains("app-20261129.log"));
    assert_eq!(dir.run(RESUME).success().stderr, "", "the loss is reported once");
    fs::create_dir(dir.path("12")).unwrap();
    link(&dir, "12/app-20261201.log", b"4\n");
    dir.run(RESUME).success();
    assert_eq!(dir.received("x").text(), "1\n2\n3\n4\n");
}

#[test]
fn a_followed_link_sends_the_targets_in_between_but_no_earlier_one_with_a_new_time() {
    let dir = TestDir::new();
    let follow_until = |count: u8| {
        let sender = follow(&dir, "app.log");
        sender.wait_for_stdout(2);
        dir.run(&format!("recv x --from earliest -n {count}")).success();
        stop(sender);
    };
    link(&dir, "app-20261202.log", b"1\n");
    follow_until(1);
    append(&dir, "app-20261201.log", b"restored\n");
    append(&dir, "app.log", b"2\n");
    fs::copy(dir.path("app.log"), dir.path("app-20261202.log.1")).unwrap();
    fs::write(dir.path("app.log"), "3\n").unwrap();
    follow_until(3);
    link(&dir, "app-20261203.log", b"4\n");
    link(&dir, "app-20261204.log", b"5\n");
    follow_until(5);
    assert_eq!(dir.received("x").text(), "1\n2\n3\n4\n5\n");
}

#[test]
fn a_link_whose_targets_cannot_be_found_by_name_gets_a_warning() {
    let dir = TestDir::new();
    link(&dir, "monday", b"1\n");
    let sender = follow(&dir, "app.log");
    sender.wait_for_stdout(2);
    stop(sender);
    link(&dir, "friday", b"2\n");
    follow(&dir, "app.log").wait_for_line_with(&["app.log", "monday"]);
}

#[test]
fn a_rotation_into_another_directory_gives_a_warning() {
    let dir = TestDir::new();
    append(&dir, "app.log", b"1\n");
    let mut sender = follow(&dir, "app.log");
    sender.wait_for_stdout(2);
    fs::create_dir(dir.path("old")).unwrap();
    fs::rename(dir.path("app.log"), dir.path("old/app.log.1")).unwrap();
    append(&dir, "app.log", b"2\n");
    sender.wait_for_line("app.log");
}

#[test]
fn the_lag_includes_lines_that_only_the_sender_still_has() {
    let dir = TestDir::new();
    let (node, address) = dir.serve("");
    append(&dir, "app.log", b"1\n");
    let mut sender = dir.spawn(&format!("send {address}/x --follow app.log --acks"));
    sender.wait_for_stdout(2);
    node.kill();
    append(&dir, "app.log", b"lines of a file that is rotated away\n");
    fs::create_dir(dir.path("old")).unwrap();
    fs::rename(dir.path("app.log"), dir.path("old/app.log")).unwrap();
    append(&dir, "app.log", b"3\n");
    sender.wait_for_line("app.log");
    sender.signal("USR1");
    sender.wait_for_line_with(&["app.log", " B ", "lost"]);
}

#[test]
fn a_full_channel_is_reported_whichever_file_or_partition_meets_it() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    let (_node, _) = dir.serve(&format!("--listen {address} --data-dir node --ceiling 1M"));
    append(&dir, "small.log", b"1\n");
    append(&dir, "large.log", format!("{:>100}\n", 0).repeat(40_000).as_bytes());
    for words in ["a small.log large.log --resume", "b large.log --partitions 4 --key a"] {
        let stderr = dir.run(&format!("send {address}/{words}")).code(1).stderr;
        assert!(stderr.contains("DISK_FULL") && stderr.contains("--wait"), "{words}: {stderr}");
    }
    dir.spawn(&format!("send {address}/c --follow small.log large.log")).wait_for_line("DISK_FULL");
}

#[test]
fn the_lag_of_a_file_does_not_count_skipped_lines_as_sent() {
    let dir = TestDir::new();
    append(&dir, "app.log", b"broken\n{\"id\":1}\n");
    let sender = dir.spawn("send app --follow app.log --key-field id --skip-invalid --acks");
    sender.wait_for_stdout(2);
    ask_until(&sender, &["app.log", " 1 invalid"]);
    stop(sender);
}

#[test]
fn a_run_without_an_option_of_the_last_one_says_so() {
    let dir = TestDir::new();
    fs::write(dir.path("a.log"), "1\n").unwrap();
    let said = |options| dir.run(&format!("send x a.log --resume --listen none {options}")).success().stderr;
    assert_eq!(said("--file-header file --event-time now"), "");
    assert!(said("--file-header file").contains("--event-time"));
    fs::write(dir.path("a.log"), "1\n2\n").unwrap();
    assert!(said("--file-header file").contains("--event-time"), "the run before sent nothing");
    assert_eq!(said("--file-header file"), "");
    dir.run("rm x --yes").success();
    assert!(!said("").contains("--file-header"), "no record has the option now");
}

#[test]
fn rotated_files_are_refused_once_without_an_option_that_their_log_is_followed_with() {
    let dir = TestDir::new();
    append(&dir, "a.log.1", b"1\n");
    append(&dir, "a.log", b"2\n");
    let sender = dir.spawn("send x --follow a.log --file-header file --acks");
    sender.wait_for_stdout(2);
    let resume = || dir.run("send x --resume a.log a.log.1");
    assert!(has_line_with(&resume().code(1).stderr, &["a.log", "--file-header"]));
    resume().success();
    stop(sender);
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["2", "1"]);
    dir.run("send x --resume a.log --file-header file").success();
    assert!(has_line_with(&resume().code(1).stderr, &["a.log", "--file-header"]));
}

#[test]
fn a_long_file_that_an_editor_has_saved_anew_is_mentioned() {
    let dir = TestDir::new();
    let lines: String = (0..3000).map(|id| format!("{{\"id\":{id}}}\n")).collect();
    fs::write(dir.path("o.jsonl"), &lines).unwrap();
    dir.run("send x o.jsonl --resume --listen none").success();
    fs::write(dir.path("new"), lines.replace(":1500}", ":9500}") + "{}\n").unwrap();
    fs::rename(dir.path("new"), dir.path("o.jsonl")).unwrap();
    dir.spawn("send x --follow o.jsonl --listen none").wait_for_line_with(&["o.jsonl", "3000"]);
}

#[test]
fn a_stack_trace_is_sent_without_the_line_that_its_writer_never_finishes() {
    let dir = TestDir::new();
    append(&dir, "a.log", b"E crash\n at x\nMemo");
    let sender = dir.spawn("send x --follow a.log --multiline ^E --acks");
    sender.wait_for_stdout(2);
    sender.kill();
    append(&dir, "a.log", b"ry\nE next\n");
    dir.run("send x a.log --resume --multiline ^E").success();
    let records = dir.run("recv x --from earliest --no-follow --format [%s]").success().stdout;
    assert_eq!(String::from_utf8_lossy(&records), "[E crash\n at x]\n[Memory]\n[E next]\n");
}

#[test]
fn a_file_in_the_place_of_the_channel_gets_a_warning_beside_an_absolute_path() {
    let dir = TestDir::new();
    append(&dir, "a.log", b"1\n");
    append(&dir, "b.log", b"2\n");
    let done = dir.run(&format!("send a.log {}", dir.path("b.log").display())).success();
    assert!(done.stderr.contains("a.log"), "{}", done.stderr);
}

#[test]
fn an_edit_in_the_middle_of_json_lines_is_sent_also_if_the_file_grows_and_over_a_restart() {
    let dir = TestDir::new();
    let lines: String = (1000..4000).map(|id| format!("{{\"id\":{id}}}\n")).collect();
    append(&dir, "o.jsonl", lines.as_bytes());
    let edit = |id: &str| {
        let file = fs::File::options().write(true).open(dir.path("o.jsonl")).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, id.as_bytes(), 12 * 1500 + 6).unwrap();
        append(&dir, "o.jsonl", b"{}\n");
    };
    let wait_for =
        |id: &str| dir.run(&format!("recv x --from earliest --count 1 --filter json.id=={id}")).success();
    let _node = dir.spawn("serve --listen none");
    let sender = dir.spawn("send x --follow o.jsonl");
    wait_for("3999");
    edit("8888");
    dir.run("recv x --from earliest --count 6001").success();
    wait_for("8888");
    wait_until_saved(&dir, "o.jsonl", 6001);
    stop(sender);
    edit("9999");
    let _sender = dir.spawn("send x --follow o.jsonl");
    wait_for("9999");
}

#[test]
fn an_unfinished_line_still_waits_after_an_editor_has_saved_its_file() {
    let dir = TestDir::new();
    append(&dir, "o.jsonl", b"1\n2\nhalf");
    let sender = dir.spawn("send x --follow o.jsonl --acks");
    sender.wait_for_stdout(2);
    append(&dir, "new", b"1\n33\nhalf");
    fs::rename(dir.path("new"), dir.path("o.jsonl")).unwrap();
    assert_eq!(dir.run("recv x --from earliest --count 4").success().lines(), ["1", "2", "1", "33"]);
    append(&dir, "new", b"1\na half\n");
    fs::rename(dir.path("new"), dir.path("o.jsonl")).unwrap();
    assert_eq!(dir.run("recv x --from 4 --count 3").success().lines(), ["half", "1", "a half"]);
}

#[test]
fn a_run_that_lacks_csv_is_refused_and_passes_over_no_row() {
    let dir = TestDir::new();
    let send = "send x a.csv --resume --key-field id --skip-invalid";
    append(&dir, "a.csv", b"id\n1\n");
    dir.run(&format!("{send} --csv")).success();
    append(&dir, "a.csv", b"2\n");
    for _ in 0..2 {
        assert!(dir.run(send).code(1).stderr.contains("--csv"));
    }
    dir.run(&format!("{send} --csv")).success();
    assert_eq!(dir.run("recv x --from earliest --no-follow --format %k").success().lines(), ["1", "2"]);
}

#[test]
fn json_lines_that_were_edited_between_two_runs_are_not_reported_as_lost() {
    let dir = TestDir::new();
    append(&dir, "o.jsonl", b"1\n2\n3\n");
    let sender = follow(&dir, "o.jsonl");
    sender.wait_for_stdout(2);
    wait_until_saved(&dir, "o.jsonl", 3);
    stop(sender);
    append(&dir, "new", b"1\n22\n3\n");
    fs::rename(dir.path("new"), dir.path("o.jsonl")).unwrap();
    let mut sender = follow(&dir, "o.jsonl");
    sender.wait_for_line("o.jsonl");
    assert_eq!(dir.run("recv x --from 3 --count 3").success().lines(), ["1", "22", "3"]);
    assert!(after_losses(&dir, "x").is_empty());
}

#[test]
fn a_followed_file_is_not_sent_a_second_time_by_mistake() {
    let dir = TestDir::new();
    append(&dir, "a.log", b"1\n");
    let sender = dir.spawn("send x --follow a.log --acks");
    sender.wait_for_stdout(2);
    assert!(dir.run("send x a.log").code(1).stderr.contains("a.log"));
    stop(sender);
    assert!(dir.run("send x a.log").code(1).stderr.contains("a.log"));
    dir.run("send y a.log --resume").success();
    fs::rename(dir.path("a.log"), dir.path("a.log.1")).unwrap();
    append(&dir, "a.log", b"2\n");
    assert!(dir.run("send x a.log.1").code(1).stderr.contains("a.log.1"));
    dir.run("send x a.log.1 --multiline ^1").code(1);
    dir.run("send x a.log").success();
    dir.run("rm x --yes").success();
    dir.run("send x a.log.1").success();
}

#[test]
fn a_skipped_last_line_is_not_taken_for_an_edit() {
    let dir = TestDir::new();
    append(&dir, "a.log", b"1\n");
    let mut sender = dir.spawn("send x --follow a.log --skip-invalid --acks --listen none");
    sender.wait_for_stdout(2);
    append(&dir, "a.log", &[vec![b'x'; 17_000_000], vec![b'\n']].concat());
    sender.wait_for_line("a.log");
    stop(sender);
    let said = dir.run("send x --resume a.log --skip-invalid --listen none").success().stderr;
    assert!(!said.contains("--from-start"), "{said}");
}

#[test]
fn a_stop_sends_the_last_lines_and_names_an_unfinished_one() {
    for rest in ["", "half"] {
        let dir = TestDir::new();
        append(&dir, "app.log", b"started\n");
        let sender = follow(&dir, "app.log -q");
        sender.wait_for_stdout(2);
        let lines = "line\n".repeat(100);
        append(&dir, "app.log", format!("{lines}{rest}").as_bytes());
        let said = stop(sender).stderr;
        assert_eq!(dir.received("x").text(), format!("started\n{lines}"), "{said}");
        assert_eq!(has_line_with(&said, &["app.log", "unsent"]), !rest.is_empty(), "{said}");
    }
}
