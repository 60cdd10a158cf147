//! `send --follow` through rotations that come at a bad time, and beside senders that it takes for itself.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use netchan_suite::free_port;

use crate::disks::shell;
use crate::follow::after_losses;
use crate::program::{Output, Process, TestDir, has_line_with, wait_until};

fn append(dir: &TestDir, name: &str, text: &str) {
    let mut file = OpenOptions::new().append(true).create(true).open(dir.path(name)).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

fn rename(dir: &TestDir, from: &str, to: &str) {
    fs::rename(dir.path(from), dir.path(to)).unwrap();
}

fn serve(dir: &TestDir, address: &str) -> Process {
    dir.serve(&format!("--listen {address} --data-dir other")).0
}

fn wait_for(dir: &TestDir, channel: &str, expected: &str) {
    let lines = expected.split(' ').count();
    let found = dir.run(&format!("recv {channel} --from earliest --count {lines}")).success().lines();
    assert_eq!(found.join(" "), expected);
}

#[test]
fn a_log_that_is_rotated_before_the_node_answers_is_sent_whole() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    append(&dir, "r.log", "1\n2\n");
    let mut sender = dir.spawn(&format!("send {address}/r --follow r.log"));
    sender.wait_for_line("retrying");
    rename(&dir, "r.log", "r.log.1");
    append(&dir, "r.log", "3\n");
    let _node = serve(&dir, &address);
    wait_for(&dir, &format!("{address}/r"), "1 2 3");
    assert!(!sender.kill().stderr.contains("r.log"));
}

#[test]
fn rotated_files_that_get_a_new_time_are_not_sent_again() {
    let dir = TestDir::new();
    append(&dir, "s.log", "a\n");
    let sender = dir.spawn("send s --follow s.log --listen none");
    wait_for(&dir, "s", "a");
    rename(&dir, "s.log", "s.log.1");
    append(&dir, "s.log", "b\n");
    wait_for(&dir, "s", "a b");
    rename(&dir, "s.log.1", "s.log.2");
    // Compressed without keeping the time.
    let packed = Command::new("gzip").arg("-c").arg(dir.path("s.log.2")).output().unwrap().stdout;
    fs::write(dir.path("s.log.2.gz"), packed).unwrap();
    fs::remove_file(dir.path("s.log.2")).unwrap();
    rename(&dir, "s.log", "s.log.1");
    append(&dir, "s.log", "c\n");
    wait_for(&dir, "s", "a b c");
    sender.kill();
    assert_eq!(dir.received("s").lines(), ["a", "b", "c"]);
}

#[test]
fn a_file_that_is_compressed_with_a_new_time_while_the_sender_is_down_is_sent_once() {
    let dir = TestDir::new();
    let run = |expected: &str| {
        let sender = dir.spawn("send s --follow s.log --listen none");
        wait_for(&dir, "s", expected);
        sender.kill();
    };
    append(&dir, "s.log", "a\n");
    run("a");
    append(&dir, "s.log", "b\n");
    rename(&dir, "s.log", "s.log.2");
    append(&dir, "s.log.1", "c\n");
    append(&dir, "s.log", "d\n");
    let packed = Command::new("gzip").arg("-c").arg(dir.path("s.log.2")).output().unwrap().stdout;
    fs::write(dir.path("s.log.2.gz"), packed).unwrap();
    fs::remove_file(dir.path("s.log.2")).unwrap();
    run("a b c d");
    fs::write(dir.path("s.log.1"), "c\n").unwrap();
    append(&dir, "s.log", "e\n");
    run("a b c d e");
    assert_eq!(dir.received("s").lines(), ["a", "b", "c", "d", "e"]);
}

#[test]
fn a_sender_that_was_killed_before_it_reached_the_node_goes_on_where_it_began() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    for name in ["r.log", "later.log"] {
        append(&dir, "r.log.1", "old\n");
        if name == "r.log" {
            append(&dir, name, "1\n");
        }
        let follow = || dir.spawn(&format!("send {address}/{name} --follow {name}"));
        let mut sender = follow();
        sender.wait_for_line("retrying");
        sender.kill();
        append(&dir, name, "2\n");
        rename(&dir, name, &format!("{name}.1"));
        append(&dir, name, "3\n");
        let mut sender = follow();
        sender.wait_for_line("retrying");
        sender.signal("USR1");
        let left = if name == "r.log" { 6 } else { 4 };
        sender.wait_for_line_with(&[name, &format!(" {left} B")]);
        let node = serve(&dir, &address);
        wait_for(&dir, &format!("{address}/{name}"), if name == "r.log" { "1 2 3" } else { "2 3" });
        sender.kill();
        assert!(after_losses(&dir, &format!("{address}/{name}")).is_empty());
        node.kill();
    }
}

#[test]
fn a_restarted_sender_says_how_far_it_is_behind_before_the_node_answers() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let node = serve(&dir, &address);
    append(&dir, "a.log", "1\n");
    let follow = || dir.spawn(&format!("send {address}/a --follow a.log"));
    let sender = follow();
    wait_for(&dir, &format!("{address}/a"), "1");
    sender.signal("TERM");
    sender.wait().code(143);
    node.kill();
    append(&dir, "a.log", "22\n");
    rename(&dir, "a.log", "a.log.1");
    append(&dir, "a.log", "333\n");
    let mut sender = follow();
    sender.wait_for_line("retrying");
    sender.signal("USR1");
    // The place may be the one before the last line.
    let answer = sender.wait_for_line_with(&["a.log", " B "]);
    assert!(answer.contains(" 7 B") || answer.contains(" 9 B"), "{answer}");
}

#[test]
fn a_file_keeps_its_place_under_another_path_if_its_source_is_named() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let _node = serve(&dir, &address);
    for name in ["d1", "d2"] {
        fs::create_dir(dir.path(name)).unwrap();
    }
    append(&dir, "d1/z", "1\n2\n");
    dir.run(&format!("send {address}/z d1/z --resume --source web")).success();
    rename(&dir, "d1/z", "d2/z");
    append(&dir, "d2/z", "3\n");
    dir.run(&format!("send {address}/z d2/z --resume --source web")).success();
    // By the channel's name alone.
    append(&dir, "d2/z", "4\n");
    dir.run("send z d2/z --resume --source web --data-dir other").success();
    assert_eq!(dir.received(&format!("{address}/z")).lines(), ["1", "2", "3", "4"]);
    append(&dir, "d1/z", "1\n");
    let refused = dir.run("send z d1/z d2/z --resume --source web").code(1);
    assert!(has_line_with(&refused.stderr, &["d1/z", "d2/z", "--source"]), "{}", refused.stderr);
    let alone = dir.run("send z d1/z --source web").code(2);
    assert!(has_line_with(&alone.stderr, &["--follow", "--resume"]), "{}", alone.stderr);
}

#[test]
fn lines_that_a_writer_appends_after_the_rotation_are_sent_also_after_a_restart() {
    let dir = TestDir::new();
    append(&dir, "s.log", "a\n");
    let start = || dir.spawn("send s --follow s.log --listen none");
    let sender = start();
    wait_for(&dir, "s", "a");
    rename(&dir, "s.log", "s.log.1");
    append(&dir, "s.log", "b\n");
    wait_for(&dir, "s", "a b");
    append(&dir, "s.log.1", "late\n");
    wait_for(&dir, "s", "a b late");
    append(&dir, "s.log", "c\n");
    wait_for(&dir, "s", "a b late c");
    sender.kill();
    append(&dir, "s.log.1", "later\n");
    append(&dir, "s.log", "d\n");
    let sender = start();
    wait_until("the last lines", || (dir.received("s").lines().len() == 6).then_some(()));
    sender.kill();
    let mut last = dir.received("s").lines().split_off(4);
    last.sort();
    assert_eq!(last, ["d", "later"]);
}

#[test]
fn a_sender_that_runs_reports_files_that_were_deleted_while_the_node_was_away() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let node = serve(&dir, &address);
    let log = |round: usize| (0..400_000).map(|line| format!("{round}{line:08}\n")).collect::<String>();
    append(&dir, "a.log", "first\n");
    let mut sender = dir.spawn(&format!("send {address}/a --follow a.log"));
    wait_for(&dir, &format!("{address}/a"), "first");
    node.kill();
    for round in 1..=9 {
        rename(&dir, "a.log", "a.log.1");
        append(&dir, "a.log", &log(round));
        std::thread::sleep(Duration::from_millis(600));
    }
    let _node = serve(&dir, &address);
    sender.wait_for_line_with(&["a.log", "lost"]);
    sender.kill();
}

#[test]
fn a_sender_goes_on_after_its_records_were_truncated_and_says_so_if_the_channel_is_deleted() {
    let dir = TestDir::new();
    append(&dir, "s.log", "a\n");
    let sender = dir.spawn("send s --follow s.log --listen none");
    // If a receiver took the directory first, the sender might be between two connections at the deletion, and would begin again.
    wait_until("the sender to open the directory", || dir.path("data/socket").exists().then_some(()));
    wait_for(&dir, "s", "a");
    dir.run("truncate s --before now --yes").success();
    append(&dir, "s.log", "b\n");
    wait_until("the next line", || dir.received("s").lines().contains(&"b".to_owned()).then_some(()));
    assert_eq!(dir.received("s").lines().last().unwrap(), "b");
    dir.run("rm s --yes").success();
    append(&dir, "s.log", "c\n");
    let ended = sender.wait().code(1);
    assert!(ended.stderr.contains("netchan truncate"), "{}", ended.stderr);
}

/// Starts a sender that has `place` mounted where the other one has another directory, as two containers may.
fn follow_in(dir: &TestDir, place: &str, words: &str) -> Process {
    let sender = dir.netchan(words);
    let mut command = Command::new("unshare");
    command.args(["-rm", "sh", "-c", "mount --bind \"$0\" logs && exec \"$@\"", place]);
    command.arg(sender.get_program()).args(sender.get_args());
    command.envs(sender.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(here) = sender.get_current_dir() {
        command.current_dir(here);
    }
    dir.spawn_command(command)
}

#[test]
fn two_machines_that_pass_for_one_are_told_before_a_line_is_lost() {
    let can_mount = Command::new("unshare").args(["-rm", "true"]).stderr(Stdio::null()).status();
    if !can_mount.is_ok_and(|status| status.success()) {
        return netchan_suite::skip("user namespaces that can mount");
    }
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let _node = serve(&dir, &address);
    for name in ["a", "b", "logs"] {
        fs::create_dir(dir.path(name)).unwrap();
    }
    append(&dir, "a/l", "");
    append(&dir, "b/l", "");
    let words = |place| format!("send {address}/m --follow logs/l --acks --data-dir data-{place}");
    let mut senders = ["a", "b"].map(|place| Some(follow_in(&dir, place, &words(place))));
    let mut ended: Option<(usize, Output)> = None;
    let mut lines = 0;
    wait_until("one of the senders to end", || {
        lines += 1;
        append(&dir, "a/l", &format!("a{lines}\n"));
        append(&dir, "b/l", &format!("b{lines}\n"));
        std::thread::sleep(Duration::from_millis(50));
        for (at, sender) in senders.iter_mut().enumerate() {
            if sender.as_mut().is_some_and(|sender| !sender.is_running()) {
                ended = sender.take().map(|sender| (at, sender.wait().code(1)));
                return Some(());
            }
        }
        None
    });
    let (at, output) = ended.unwrap();
    assert!(output.stderr.contains("--source"), "{}", output.stderr);
    let other = ["b", "a"][at];
    wait_until("all lines of the other", || {
        let found = dir.received(&format!("{address}/m")).lines();
        (found.iter().filter(|line| line.starts_with(other)).count() == lines).then_some(())
    });
    senders.into_iter().flatten().for_each(|sender| drop(sender.kill()));
}

#[test]
fn a_line_that_is_finished_after_the_rotation_is_one_record() {
    let dir = TestDir::new();
    append(&dir, "t.log", "one\nworking... ");
    let sender = dir.spawn("send t --follow t.log --listen none");
    wait_for(&dir, "t", "one");
    rename(&dir, "t.log", "t.log.1");
    append(&dir, "t.log", "other\n");
    std::thread::sleep(Duration::from_millis(700));
    append(&dir, "t.log.1", "done\n");
    let lines = || Some(dir.received("t").lines()).filter(|lines| lines.len() == 3);
    assert_eq!(wait_until("three lines", lines), ["one", "working... done", "other"]);
    sender.kill();
}

#[test]
fn lines_that_are_the_same_after_each_rotation_arrive_each_time() {
    let dir = TestDir::new();
    let night = |number: usize| {
        append(&dir, "job.log", "backup started\nbackup ok\n");
        dir.run(&format!("recv job --from earliest --count {}", 2 * number)).success();
    };
    let start = || dir.spawn("send job --follow job.log --listen none");
    let truncate = |copy: &str| {
        fs::copy(dir.path("job.log"), dir.path(copy)).unwrap();
        fs::write(dir.path("job.log"), "").unwrap();
    };
    let sender = start();
    night(1);
    truncate("job.log.1");
    night(2);
    truncate("job.log.2");
    sender.kill();
    let sender = start();
    night(3);
    sender.kill();
    // While nothing runs: a truncated copy, and a compressed file.
    truncate("job.log.3");
    append(&dir, "job.log", "backup started\nbackup ok\n");
    rename(&dir, "job.log", "job.log.4");
    assert!(Command::new("gzip").arg(dir.path("job.log.4")).status().unwrap().success());
    let sender = start();
    night(5);
    assert_eq!(sender.kill().stderr, "");
    assert_eq!(dir.received("job").lines(), ["backup started", "backup ok"].repeat(5));
}

#[test]
fn a_log_of_which_each_line_was_edited_is_named_too() {
    let dir = TestDir::new();
    append(&dir, "app.log", "one\ntwo\n");
    let mut sender = dir.spawn("send x --follow app.log --listen none");
    wait_for(&dir, "x", "one two");
    append(&dir, "edited", "ONE\nTWO\n");
    rename(&dir, "edited", "app.log");
    sender.wait_for_line("app.log");
    wait_for(&dir, "x", "one two ONE TWO");
}

#[test]
fn an_edited_log_is_sent_again_with_a_warning() {
    let dir = TestDir::new();
    append(&dir, "app.log", "one\ntwo\nthree\n");
    let mut sender = dir.spawn("send x --follow app.log --listen none");
    wait_for(&dir, "x", "one two three");
    // As `sed -i` does.
    append(&dir, "edited", "one\nTWO\nthree\n");
    rename(&dir, "edited", "app.log");
    sender.wait_for_line("app.log");
    wait_for(&dir, "x", "one two three one TWO three");
    // In place.
    fs::write(dir.path("app.log"), "one\n").unwrap();
    wait_for(&dir, "x", "one two three one TWO three one");
    assert_eq!(sender.kill().stderr.lines().filter(|line| line.contains("app.log")).count(), 2);
}

#[test]
fn of_two_other_commands_for_one_file_one_ends() {
    let dir = TestDir::new();
    append(&dir, "app.log", "0\n");
    let mut senders =
        ["", "a.log"].map(|more| dir.spawn(&format!("send x --follow app.log {more} --listen none")));
    let mut lines = 1;
    let ended = wait_until("one of the senders to end", || {
        append(&dir, "app.log", &format!("{lines}\n"));
        lines += 1;
        senders.iter_mut().position(|sender| !sender.is_running())
    });
    let [first, second] = senders;
    let (ended, other) = if ended == 0 { (first, second) } else { (second, first) };
    let stderr = ended.wait().code(1).stderr;
    assert!(stderr.contains("--source"), "{stderr}");
    wait_until("all lines", || (dir.received("x").lines().len() >= lines).then_some(()));
    other.kill();
    assert_eq!(dir.received("x").lines().len(), lines, "each once");
}

/// logrotate's `extension .log` with `delaycompress`.
#[test]
fn a_number_before_the_extension_is_a_rotation_also_beside_compressed_ones() {
    let dir = TestDir::new();
    append(&dir, "a.log", "1\n");
    dir.run("send a a.log --resume --listen none").success();
    for line in ["2\n", "3\n"] {
        if dir.path("a.1.log").exists() {
            rename(&dir, "a.1.log", "a.2.log");
            assert!(Command::new("gzip").arg(dir.path("a.2.log")).status().unwrap().success());
        }
        rename(&dir, "a.log", "a.1.log");
        append(&dir, "a.log", line);
    }
    dir.run("send a a.log --resume --listen none").success();
    assert_eq!(dir.received("a").lines(), ["1", "2", "3"]);
    // If it is named, it is a log of its own, which takes the next rotation over.
    let _sender = dir.spawn("send b --follow a.log a.1.log --listen none");
    wait_for(&dir, "b", "3 2");
    rename(&dir, "a.log", "a.1.log");
    append(&dir, "a.1.log", "4\n");
    wait_for(&dir, "b", "3 2 4");
}

#[test]
fn a_sender_that_is_stopped_during_an_outage_does_not_connect_again() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let node = serve(&dir, &address);
    append(&dir, "a.log", "1\n");
    let mut sender = dir.spawn(&format!("send {address}/a --follow a.log"));
    wait_for(&dir, &format!("{address}/a"), "1");
    node.kill();
    append(&dir, "a.log", "2\n");
    sender.wait_for_line("retrying");
    sender.signal("TERM");
    let _node = serve(&dir, &address);
    let stderr = sender.wait().code(143).stderr;
    assert!(stderr.contains("unsent"), "{stderr}");
}

#[test]
fn an_export_that_is_replaced_by_a_later_version_is_continued() {
    let dir = TestDir::new();
    append(&dir, "orders", "1\n");
    let start = || dir.spawn("send x --follow orders --listen none");
    let export = |lines: &str| {
        append(&dir, "new", lines);
        rename(&dir, "new", "orders");
        wait_for(&dir, "x", &lines.split_whitespace().collect::<Vec<_>>().join(" "));
    };
    let sender = start();
    wait_for(&dir, "x", "1");
    export("1\n2\n");
    export("1\n2\n3\n");
    assert_eq!(sender.kill().stderr, "");
    let sender = start();
    export("1\n2\n3\n4\n");
    assert_eq!(sender.kill().stderr, "");
}

#[test]
fn a_first_run_marks_no_row_as_repeated_for_a_rotation_that_it_leaves_out() {
    let dir = TestDir::new();
    append(&dir, "orders.csv.1", "id\n1\n");
    append(&dir, "orders.csv", "id\n2\n");
    dir.run("send x orders.csv --resume --csv --listen none").success();
    let records = dir.run("recv x --from earliest --no-follow --json").success().lines();
    assert!(records.len() == 1 && !records[0].contains("may-repeat"), "{records:?}");
}

#[test]
fn the_same_command_waits_until_the_first_one_ends() {
    let dir = TestDir::new();
    append(&dir, "a.log", "1\n");
    let start = || dir.spawn("send x --follow a.log --listen none");
    let first = start();
    wait_until("the sender to open the directory", || dir.path("data/socket").exists().then_some(()));
    wait_for(&dir, "x", "1");
    let mut second = start();
    second.wait_for_line(&first.child.id().to_string());
    append(&dir, "a.log", "2\n");
    wait_for(&dir, "x", "1 2");
    assert_eq!(first.kill().stderr, "");
    append(&dir, "a.log", "3\n");
    wait_for(&dir, "x", "1 2 3");
    assert_eq!(second.kill().stderr.lines().count(), 1);
}

#[test]
fn resume_refuses_a_rotation_in_xz_that_follow_has_left_out() {
    let dir = TestDir::new();
    std::fs::write(dir.path("app.log.1.xz"), b"\xfd7zXZ\0\0\x04\njunk\n").unwrap();
    std::fs::write(dir.path("app.log"), "1\n").unwrap();
    let sender = dir.spawn("send x --follow app.log --acks --listen none");
    sender.wait_for_stdout(2);
    sender.signal("TERM");
    sender.wait();
    for files in ["app.log app.log.1.xz", "app.log.1.xz"] {
        let refused = dir.run(&format!("send x {files} --resume --listen none")).code(1).stderr;
        assert!(refused.contains("xz -d"), "{refused}");
    }
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["1"]);
}

#[test]
fn a_short_file_that_gets_late_lines_and_is_compressed_is_not_sent_again() {
    let dir = TestDir::new();
    let send = "$NC send x app.log --resume --listen none";
    let runs = format!(
        "echo 1 >app.log; {send}; mv app.log app.log.1; echo 2 >app.log; {send}; sleep 0.1; echo late >>app.log.1; \
         mv app.log.1 app.log.2; gzip app.log.2; mv app.log app.log.1; echo 3 >app.log; {send}; {send}"
    );
    shell(&dir, &runs).success();
    let mut lines = dir.run("recv x --from earliest --no-follow").success().lines();
    lines.sort();
    assert_eq!(lines, ["1", "2", "3", "late"]);
}

#[test]
fn resume_knows_rotated_files_of_a_plain_send_after_the_next_rotation() {
    let dir = TestDir::new();
    let script = "rotate() { for n in 3 2; do mv app.log.$n.gz app.log.$((n + 1)).gz; done; mv app.log.1 app.log.2; gzip app.log.2; \
                  mv app.log app.log.1; sleep 0.1; echo $1 >app.log; }; send() { $NC send $@ --listen none; }; set +e; \
                  echo 1 >app.log; rotate 2; rotate 3; rotate 4; send all app.log*; send other app.log* --resume; rotate 5; \
                  send one app.log.1; send all app.log* --resume && send one app.log* --resume";
    shell(&dir, script).success();
    for channel in ["all", "one"] {
        let mut lines = dir.run(&format!("recv {channel} --from earliest --no-follow")).success().lines();
        lines.sort();
        assert_eq!(lines, ["1", "2", "3", "4", "5"], "{channel}");
    }
}

#[test]
fn a_plain_send_names_its_order_and_its_files_are_not_called_left_out() {
    let dir = TestDir::new();
    let sent =
        shell(&dir, "echo 1 >app.log.1; sleep 0.1; echo 2 >app.log; $NC send x app.log* --listen none");
    assert!(sent.stderr.contains("app.log.1"), "{}", sent.stderr);
    let resumed = dir.run("send x app.log --resume --listen none").success().stderr;
    assert!(resumed.contains("--from-start") && !resumed.contains("app.log.1"), "{resumed}");
}

#[test]
fn resume_continues_a_compressed_rotation_in_another_directory_that_was_sent_in_part() {
    let dir = TestDir::new();
    let files = "seq 2 >app.log; $NC send x app.log --resume --listen none; echo 3 >>app.log; mkdir old; mv app.log old/app.log.1; \
                 gzip old/app.log.1; echo 4 >app.log";
    shell(&dir, files).success();
    dir.run("send x old/app.log.1.gz --resume --listen none").success();
    assert_eq!(dir.received("x").lines(), ["1", "2", "3"]);
}
