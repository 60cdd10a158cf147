//! `send --follow` of directories and patterns, in which logs appear while it runs.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::time::{Duration, Instant, SystemTime};

use netchan_suite::free_port;

use crate::disks::shell;
use crate::follow::{after_losses, wait_until_saved, wait_until_seen};
use crate::program::{Process, TestDir, has_line_with, wait_until};

fn with_directory() -> TestDir {
    let dir = TestDir::new();
    fs::create_dir(dir.path("logs")).unwrap();
    dir
}

fn append(dir: &TestDir, name: &str, text: &str) {
    let file = OpenOptions::new().append(true).create(true).open(dir.path("logs").join(name));
    file.unwrap().write_all(text.as_bytes()).unwrap();
}

fn rename(dir: &TestDir, from: &str, to: &str) {
    fs::rename(dir.path("logs").join(from), dir.path("logs").join(to)).unwrap();
}

/// Waits for as many lines as are expected, which are sorted.
#[track_caller]
fn wait_for(dir: &TestDir, channel: &str, expected: &str) {
    let count = expected.split(' ').count();
    let mut lines = dir.run(&format!("recv {channel} --from earliest --count {count}")).success().lines();
    lines.sort();
    assert_eq!(lines.join(" "), expected);
}

fn follow(dir: &TestDir, what: &str) -> Process {
    dir.spawn(&format!("send x --follow {what} --listen none"))
}

/// Kills the sender, and returns what it has said, except about waiting for the node. A `recv` may have the data directory first, and on a
/// busy machine it is slow to answer and to hand it over.
fn notices(sender: Process) -> String {
    let is_of_node =
        |line: &str| ["does not answer", "retrying", "x: connected"].iter().any(|text| line.contains(text));
    sender.kill().stderr.split_inclusive('\n').filter(|line| !is_of_node(line)).collect()
}

#[test]
fn logs_that_appear_in_a_directory_are_sent_once_over_rotations_and_restarts() {
    let dir = with_directory();
    let mut sender = follow(&dir, "logs");
    sender.wait_for_line("logs");
    append(&dir, "a.log", "a1\n");
    append(&dir, "b.csv.part", "b1\n");
    wait_for(&dir, "x", "a1");
    append(&dir, "a.log", "a2\n");
    rename(&dir, "a.log", "a.log.1");
    append(&dir, "a.log", "a3\n");
    rename(&dir, "b.csv.part", "b.csv");
    wait_for(&dir, "x", "a1 a2 a3 b1");
    assert_eq!(notices(sender).lines().count(), 3);
    // The next run finds rotated files without their log.
    append(&dir, "a.log", "a4\n");
    rename(&dir, "a.log.1", "a.log.2");
    rename(&dir, "a.log", "a.log.1");
    let sender = follow(&dir, "logs");
    wait_for(&dir, "x", "a1 a2 a3 a4 b1");
    append(&dir, "a.log", "a5\n");
    append(&dir, "c.log", "c1\n");
    wait_for(&dir, "x", "a1 a2 a3 a4 a5 b1 c1");
    assert!(notices(sender).lines().all(|line| line.contains("c.log")));
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines().len(), 7);
}

#[test]
fn a_pattern_selects_the_logs_and_each_names_its_lines() {
    let dir = with_directory();
    append(&dir, "worker.log", "a\n");
    let mut sender = follow(&dir, "logs/*.log --file-header file");
    wait_for(&dir, "x", "a");
    append(&dir, "other.txt", "no\n");
    append(&dir, "worker-1.log", "b\n");
    wait_for(&dir, "x", "a b");
    let files = dir.run("recv x --from earliest --no-follow --format %h{file}").success().lines();
    assert!(files.len() == 2 && files[1].ends_with("/logs/worker-1.log"), "{files:?}");
    sender.signal("USR1");
    sender.wait_for_line("worker-1.log: ");
    assert!(dir.run("send x --follow logs/**/a.log").code(1).stderr.contains("logs/**/a.log"));
}

#[test]
fn a_log_that_appears_and_is_rotated_while_the_node_is_down_is_sent_whole() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let mut sender = dir.spawn(&format!("send {address}/x --follow logs"));
    sender.wait_for_line("retrying");
    append(&dir, "a.log", "1\n");
    rename(&dir, "a.log", "a.log.1");
    append(&dir, "a.log", "2\n");
    let _node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
    wait_for(&dir, &format!("{address}/x"), "1 2");
}

#[test]
fn a_log_that_appears_and_is_rotated_between_two_runs_is_sent_whole_and_older_files_are_named() {
    let dir = with_directory();
    fs::create_dir(dir.path("logs/a")).unwrap();
    append(&dir, "a/a.log.1", "old\n");
    append(&dir, "a/a.log", "a1\n");
    dir.spawn("send y --follow logs --listen none").wait_for_line("logs/*/*");
    let sender = follow(&dir, "logs/*/*.log");
    wait_for(&dir, "x", "a1");
    assert!(sender.kill().stderr.contains("a.log.1"));
    fs::create_dir(dir.path("logs/b")).unwrap();
    append(&dir, "b/b.log.1", "b1\n");
    append(&dir, "b/b.log", "b2\n");
    let sender = follow(&dir, "logs/*/*.log");
    wait_for(&dir, "x", "a1 b1 b2");
    fs::create_dir(dir.path("logs/c")).unwrap();
    append(&dir, "c/c.log", "c1\n");
    wait_for(&dir, "x", "a1 b1 b2 c1");
    assert!(notices(sender).lines().all(|line| line.contains("b/b.log") || line.contains("c/c.log")));
}

#[test]
fn a_last_line_without_a_newline_is_named_or_sent_when_its_file_is_quiet() {
    let dir = with_directory();
    append(&dir, "a.csv", "1\n2");
    let file = OpenOptions::new().append(true).open(dir.path("logs/a.csv")).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(60)).unwrap();
    let mut sender = follow(&dir, "logs");
    sender.wait_for_line_with(&["a.csv", "--complete"]);
    wait_for(&dir, "x", "1");
    sender.kill();
    let sender = follow(&dir, "logs --complete");
    wait_for(&dir, "x", "1 2");
    sender.kill();
    let _sender = follow(&dir, "logs --complete");
    append(&dir, "b.csv", "3\n");
    wait_for(&dir, "x", "1 2 3");
}

#[test]
fn the_logs_of_a_renamed_directory_go_on_where_they_were() {
    let dir = with_directory();
    fs::create_dir(dir.path("logs/a")).unwrap();
    append(&dir, "a/x.log", "1\n");
    let sender = follow(&dir, "logs/*/*.log --file-header file");
    wait_for(&dir, "x", "1");
    rename(&dir, "a", "b");
    append(&dir, "b/x.log", "2\n");
    rename(&dir, "b/x.log", "b/x.1.log");
    append(&dir, "b/x.log", "3\n");
    wait_for(&dir, "x", "1 2 3");
    assert_eq!(notices(sender), "");
    rename(&dir, "b", "c");
    append(&dir, "c/x.log", "4\n");
    let sender = follow(&dir, "logs/*/*.log --file-header file");
    wait_for(&dir, "x", "1 2 3 4");
    assert_eq!(notices(sender), "");
}

#[test]
fn logs_that_come_move_and_go_while_the_node_is_down_are_sent_once() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let channel = format!("{address}/x");
    let serve = || dir.spawn(&format!("serve --listen {address} --data-dir node"));
    let node = serve();
    append(&dir, "n.log", "n1\n");
    let mut sender = dir.spawn(&format!("-v send {channel} --follow logs"));
    wait_for(&dir, &channel, "n1");
    node.kill();
    append(&dir, "k.log", "k1\n");
    append(&dir, "m.log", "m1\n");
    wait_until_seen(&dir, "m.log", 3);
    sender.signal("USR1");
    sender.wait_for_line_with(&["m.log", " 3 B"]);
    rename(&dir, "n.log", "o.log");
    wait_until_seen(&dir, "o.log", 3);
    fs::remove_file(dir.path("logs/m.log")).unwrap();
    append(&dir, "o.log", "n2\n");
    append(&dir, "n.log", "q1\n");
    let _node = serve();
    wait_for(&dir, &channel, "k1 m1 n1 n2 q1");
    append(&dir, "n.log", "q2\n");
    wait_for(&dir, &channel, "k1 m1 n1 n2 q1 q2");
}

#[test]
fn logs_of_a_pattern_that_are_compressed_between_two_runs_are_finished() {
    let dir = with_directory();
    let gzip = |name: &str| {
        assert!(
            std::process::Command::new("gzip").arg(dir.path("logs").join(name)).status().unwrap().success()
        )
    };
    append(&dir, "a-2026-12-23.log", "old\n");
    gzip("a-2026-12-23.log");
    append(&dir, "a-2026-12-24.log", "1\n");
    let sender = follow(&dir, "logs/*.log");
    wait_for(&dir, "x", "1");
    sender.kill();
    for (day, line) in [("24", "2\n"), ("25", "3\n")] {
        append(&dir, &format!("a-2026-12-{day}.log"), line);
        gzip(&format!("a-2026-12-{day}.log"));
    }
    for (line, expected) in [("4\n", "1 2 3 4"), ("5\n", "1 2 3 4 5")] {
        append(&dir, "a-2026-12-26.log", line);
        let _sender = follow(&dir, "logs/*.log");
        wait_for(&dir, "x", expected);
    }
}

#[test]
fn a_dated_export_is_a_file_of_its_own_unless_it_was_copied_from_the_one_without_a_date() {
    let dir = with_directory();
    append(&dir, "orders.csv", "id\n1\n");
    let mut sender = follow(&dir, "logs");
    wait_for(&dir, "x", "1 id");
    append(&dir, "orders-2026-12-24.csv", "id\n2\n");
    wait_for(&dir, "x", "1 2 id id");
    assert!(!sender.kill().stderr.contains("orders.csv"));
    append(&dir, "orders.csv", "3\n");
    fs::copy(dir.path("logs/orders.csv"), dir.path("logs/orders-2026-12-25.csv")).unwrap();
    fs::write(dir.path("logs/orders.csv"), "id\n4\n").unwrap();
    sender = follow(&dir, "logs");
    wait_for(&dir, "x", "1 2 3 4 id id id");
    append(&dir, "last.csv", "5\n");
    wait_for(&dir, "x", "1 2 3 4 5 id id id");
    sender.kill();
}

#[test]
fn what_appears_in_a_directory_and_is_not_sent_once_is_named() {
    let dir = with_directory();
    append(&dir, "orders.csv", "id\n1\n");
    let mut sender = follow(&dir, "logs");
    wait_for(&dir, "x", "1 id");
    fs::copy(dir.path("logs/orders.csv"), dir.path("logs/orders.csv.bak")).unwrap();
    sender.wait_for_line("orders.csv.bak");
    fs::create_dir(dir.path("logs/2027")).unwrap();
    sender.wait_for_line("logs/2027");
    // As wget names a second download. File times move in steps.
    std::thread::sleep(Duration::from_millis(20));
    append(&dir, "download.tmp", "id\n2\n");
    rename(&dir, "download.tmp", "orders.csv.1");
    sender.wait_for_line("orders.csv.1");
    fs::copy(dir.path("logs/orders.csv"), dir.path("logs/copy.csv")).unwrap();
    sender.wait_for_line_with(&["copy.csv", "orders.csv"]);
    wait_for(&dir, "x", "1 1 id id");
    assert_eq!(notices(sender).lines().count(), 5);
    assert!(dir.run("send y logs").success().stderr.contains("orders.csv.bak"));
}

#[test]
fn rotations_that_resume_has_sent_are_not_called_missing() {
    let dir = with_directory();
    append(&dir, "a.log.1", "a1\n");
    append(&dir, "a.log", "a2\n");
    dir.run("send x logs/a.log logs/a.log.1 --resume").success();
    let sender = follow(&dir, "logs");
    append(&dir, "a.log", "a3\n");
    wait_for(&dir, "x", "a1 a2 a3");
    assert_eq!(notices(sender), "");
}

#[test]
fn an_export_with_the_same_header_is_not_called_a_repetition() {
    let dir = with_directory();
    append(&dir, "today.csv", "id\n1\n");
    let mut sender = follow(&dir, "logs");
    wait_for(&dir, "x", "1 id");
    append(&dir, "new.tmp", "id\n2\n3\n");
    rename(&dir, "new.tmp", "today.csv");
    wait_for(&dir, "x", "1 2 3 id id");
    let said = sender.stderr();
    assert!(said.contains("today.csv") && !said.contains("twice"), "{said}");
    append(&dir, "new.tmp", "id\n2\n4\n");
    rename(&dir, "new.tmp", "today.csv");
    sender.wait_for_line_with(&["today.csv", "twice"]);
}

#[test]
fn resume_and_follow_both_know_a_file_that_was_renamed_or_copied() {
    let dir = with_directory();
    let resume = || dir.run("send x logs --resume").success();
    append(&dir, "a.csv", "1\n");
    resume();
    rename(&dir, "a.csv", "done.csv");
    append(&dir, "done.csv", "2\n");
    assert_eq!(resume().stderr, "");
    append(&dir, "a.csv", "3\n");
    fs::copy(dir.path("logs/a.csv"), dir.path("logs/a (1).csv")).unwrap();
    assert!(resume().stderr.contains("a (1).csv"));
    fs::copy(dir.path("logs/a.csv"), dir.path("logs/Copy of a.csv")).unwrap();
    assert!(resume().stderr.contains("Copy of a.csv"));
    fs::remove_file(dir.path("logs/Copy of a.csv")).unwrap();
    rename(&dir, "a.csv", "b.csv");
    rename(&dir, "a (1).csv", "b - Copy.csv");
    append(&dir, "done.csv", "4\n");
    let mut sender = follow(&dir, "logs");
    sender.wait_for_line_with(&["b - Copy.csv", "b.csv"]);
    wait_for(&dir, "x", "1 2 3 4");
    sender.kill();
    rename(&dir, "done.csv", "old.csv");
    resume();
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["1", "2", "3", "4"]);
}

#[test]
fn another_command_with_the_same_source_and_pattern_does_not_wait() {
    let dir = with_directory();
    fs::create_dir(dir.path("logs/sub")).unwrap();
    append(&dir, "a.log", "1\n");
    append(&dir, "sub/b.log", "2\n");
    let _senders = ["logs/*.log", "logs/sub/*.log"].map(|files| follow(&dir, &format!("{files} --source s")));
    wait_for(&dir, "x", "1 2");
}

#[test]
fn a_log_that_is_deleted_just_after_a_rotation_is_sent() {
    let dir = with_directory();
    append(&dir, "a.log", "1\n");
    let sender = follow(&dir, "logs");
    wait_for(&dir, "x", "1");
    rename(&dir, "a.log", "a.log.1");
    append(&dir, "a.log", "2\n");
    // The new file is opened at once, but read only a second later.
    let is_open = |file: fs::DirEntry| fs::read_link(file.path()).is_ok_and(|file| file.ends_with("a.log"));
    let has_open = || fs::read_dir(format!("/proc/{}/fd", sender.child.id())).unwrap().flatten().any(is_open);
    // Other threads open it too, but only for a moment.
    let mut closed = Instant::now();
    wait_until("the new log to stay open", || {
        if !has_open() {
            closed = Instant::now();
        }
        (closed.elapsed() >= Duration::from_millis(200) && has_open()).then_some(())
    });
    fs::remove_file(dir.path("logs/a.log")).unwrap();
    append(&dir, "a.log", "3\n");
    dir.run("recv x --from earliest --count 1 --filter payload>2").success();
    sender.kill();
    assert!(after_losses(&dir, "x").is_empty());
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["1", "2", "3"]);
}

#[test]
fn a_copy_that_was_left_out_is_not_sent_when_it_is_rotated() {
    let dir = with_directory();
    append(&dir, "a.log", "1\n");
    let mut sender = follow(&dir, "logs/*.log");
    wait_for(&dir, "x", "1");
    append(&dir, "a-copy.log", "1\n");
    sender.wait_for_line_with(&["a-copy.log", "a.log"]);
    sender.kill();
    fs::remove_file(dir.path("logs/a.log")).unwrap();
    let mut sender = follow(&dir, "logs/*.log");
    sender.wait_for_line_with(&["a-copy.log", "a.log"]);
    append(&dir, "new", "2\n");
    fs::hard_link(dir.path("logs/a-copy.log"), dir.path("logs/a-copy.log.1")).unwrap();
    rename(&dir, "new", "a-copy.log");
    wait_for(&dir, "x", "1 2");
}

#[test]
fn an_edit_in_the_middle_of_a_followed_text_is_named() {
    let dir = with_directory();
    let rows: String = (10_000..14_000).map(|row| format!("{row}\n")).collect();
    append(&dir, "a.txt", &rows);
    let mut sender = follow(&dir, "logs");
    dir.run("recv x --from earliest --count 4000").success();
    append(&dir, "new.tmp", &rows.replace("12000", "88888"));
    rename(&dir, "new.tmp", "a.txt");
    sender.wait_for_line("a.txt");
}

#[test]
fn files_that_wait_at_the_start_are_sent_in_the_order_of_their_names() {
    let (dir, mut expected) = (with_directory(), String::new());
    for day in 10..30 {
        let lines = format!("{day}\n").repeat(if day % 2 == 0 { 5_000 } else { 1 });
        append(&dir, &format!("day{day}.csv"), &lines);
        expected += &lines;
    }
    let _sender = follow(&dir, "logs");
    let received = dir.run(&format!("recv x --from earliest --count {}", expected.lines().count())).success();
    crate::program::assert_same(&received.stdout, expected.as_bytes(), "the channel");
}

#[test]
fn a_later_run_sends_the_files_in_the_order_in_which_they_were_written() {
    let dir = with_directory();
    append(&dir, "empty.csv", "");
    append(&dir, "z.csv", "1\n");
    let sender = follow(&dir, "logs");
    wait_for(&dir, "x", "1");
    wait_until_saved(&dir, "z.csv", 1);
    sender.kill();
    shell(&dir, "cd logs; echo 2 >a.csv; touch -d '9 seconds ago' a.csv; echo 3 >a-fixed.csv; touch -d '5 seconds ago' a-fixed.csv; echo 4 >>z.csv")
        .success();
    let sender = follow(&dir, "logs");
    assert_eq!(dir.run("recv x --from earliest --count 4").success().lines(), ["1", "4", "2", "3"]);
    let said = sender.kill().stderr;
    assert!(!said.contains("z.csv") && !said.contains("empty.csv"), "{said}");
}

#[test]
fn an_export_that_is_written_over_a_renamed_one_is_sent() {
    for is_running in [true, false] {
        let dir = with_directory();
        append(&dir, "today.csv", "id\n1\n");
        let mut sender = follow(&dir, "logs --csv --key-field id");
        let keys = |count| dir.run(&format!("recv x --from earliest --count {count} --format %k")).success();
        keys(1);
        shell(&dir, "cd logs; printf 'id\\n2\\n' >new.tmp; ln today.csv old.tmp; mv new.tmp today.csv; mv old.tmp yesterday.csv").success();
        sender.wait_for_line_with(&["today.csv", "yesterday.csv"]);
        keys(2);
        let mut sender = Some(sender);
        if let Some(sender) = sender.take_if(|_| !is_running) {
            sender.signal("TERM");
            sender.wait().code(143);
        }
        fs::write(dir.path("logs/yesterday.csv"), "id\n3\n").unwrap();
        let _sender = sender.unwrap_or_else(|| follow(&dir, "logs --csv --key-field id"));
        assert_eq!(keys(3).lines(), ["1", "2", "3"]);
        append(&dir, "today.csv", "4\n");
        assert_eq!(keys(4).lines(), ["1", "2", "3", "4"]);
    }
}

#[test]
fn the_next_run_names_the_files_that_were_removed_before_they_were_sent() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let (serve, send) =
        (format!("serve --listen {address} --data-dir node"), format!("send {address}/x --follow logs"));
    append(&dir, "sent.log", "1\n");
    append(&dir, "grown.log", "2\n");
    let (node, sender) = (dir.spawn(&serve), dir.spawn(&send));
    wait_for(&dir, &format!("{address}/x"), "1 2");
    wait_until_saved(&dir, "sent.log", 1);
    wait_until_saved(&dir, "grown.log", 1);
    node.kill();
    append(&dir, "grown.log", "3\n4\n");
    append(&dir, "new.log", "5\n");
    wait_until_seen(&dir, "grown.log", 6);
    wait_until_seen(&dir, "new.log", 2);
    sender.kill();
    for name in ["sent.log", "grown.log", "new.log"] {
        fs::remove_file(dir.path("logs").join(name)).unwrap();
    }
    append(&dir, "empty.log", "");
    // A run that does not reach the node forgets nothing.
    dir.spawn(&send).wait_for_line("retrying");
    let (_node, mut sender) = (dir.spawn(&serve), dir.spawn(&send));
    sender.wait_for_line("grown.log");
    sender.wait_for_line("new.log");
    let told = sender.kill().stderr;
    assert!(has_line_with(&told, &["grown.log", " 4 B"]), "{told}");
    assert!(told.contains("new.log"), "{told}");
    assert!(!told.contains("sent.log"), "{told}");
}

#[test]
fn a_log_that_was_not_sent_is_continued_when_its_volume_is_mounted_late() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let send = format!("send {address}/x --follow logs");
    append(&dir, "a.log", "1\n");
    dir.spawn(&send).wait_for_line("retrying");
    rename(&dir, "a.log", "a.log.1");
    append(&dir, "a.log", "2\n");
    fs::rename(dir.path("logs"), dir.path("volume")).unwrap();
    fs::create_dir(dir.path("logs")).unwrap();
    let _node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
    let mut sender = dir.spawn(&send);
    sender.wait_for_line("a.log");
    fs::rename(dir.path("volume"), dir.path("logs")).unwrap();
    wait_for(&dir, &format!("{address}/x"), "1 2");
}

#[test]
fn the_next_run_reports_the_rows_of_a_replaced_export_that_were_not_sent() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let (serve, send) = (
        format!("serve --listen {address} --data-dir node"),
        format!("send {address}/x --follow logs --csv"),
    );
    let replace = |rows: &str| {
        append(&dir, "a.tmp", &format!("id,item\n{rows}"));
        rename(&dir, "a.tmp", "a.csv");
    };
    replace("1,a\n");
    let (node, sender) = (dir.spawn(&serve), dir.spawn(&send));
    dir.run(&format!("recv {address}/x --from earliest --count 1")).success();
    wait_until_saved(&dir, "a.csv", 1);
    node.kill();
    replace("2,b\n3,c\n");
    wait_until_seen(&dir, "a.csv", 16);
    sender.kill();
    replace("4,d\n");
    let _node = dir.spawn(&serve);
    dir.spawn(&send).wait_for_line_with(&["a.csv", "may be lost"]);
}

#[test]
#[cfg(target_os = "linux")]
fn each_version_of_an_export_that_appears_during_an_outage_is_sent() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let mut sender = dir.spawn(&format!("send {address}/x --follow logs --csv"));
    sender.wait_for_line("retrying");
    for (rows, is_renamed) in
        [("1\n", false), ("2\n", false), ("3\n", true), ("3\n4\n", true), ("5\n", false)]
    {
        let text = format!("id\n{rows}");
        fs::write(dir.path(if is_renamed { "logs/a.tmp" } else { "logs/a.csv" }), &text).unwrap();
        if is_renamed {
            rename(&dir, "a.tmp", "a.csv");
        }
        wait_for_copy(&sender, &text);
    }
    let _node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
    let ids = dir.run(&format!("recv {address}/x --from earliest --count 5 --format %j{{id}}")).success();
    assert_eq!(ids.lines(), ["1", "2", "3", "4", "5"]);
    let said = sender.kill().stderr;
    assert_eq!(said.matches("a.csv was replaced:").count(), 3, "{said}");
    assert!(after_losses(&dir, &format!("{address}/x")).is_empty(), "{said}");
}

#[test]
#[cfg(target_os = "linux")]
fn the_versions_of_an_export_that_is_gone_after_an_outage_keep_their_order() {
    for is_renamed in [true, false] {
        let dir = with_directory();
        let address = format!("127.0.0.1:{}", free_port());
        let mut sender = dir.spawn(&format!("send {address}/x --follow logs --csv"));
        sender.wait_for_line("retrying");
        for text in ["id\n1\n", "id\n2\n", "id\n3\n"] {
            fs::write(dir.path(if is_renamed { "logs/a.tmp" } else { "logs/a.csv" }), text).unwrap();
            if is_renamed {
                rename(&dir, "a.tmp", "a.csv");
            }
            wait_for_copy(&sender, text);
        }
        fs::remove_file(dir.path("logs/a.csv")).unwrap();
        let _node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
        let ids = dir.run(&format!("recv {address}/x --from earliest --count 3 --format %j{{id}}")).success();
        assert_eq!(ids.lines(), ["1", "2", "3"]);
        append(&dir, "a.csv", "id\n4\n");
        let ids = dir.run(&format!("recv {address}/x --from 3 --count 1 --format %j{{id}}")).success();
        assert_eq!(ids.lines(), ["4"]);
        let said = sender.kill().stderr;
        assert!(after_losses(&dir, &format!("{address}/x")).is_empty(), "{said}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_copy_of_an_export_is_sent_after_the_rows_that_the_channel_has() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let serve = format!("serve --listen {address} --data-dir node");
    append(&dir, "a.csv", "id\n1\n");
    let node = dir.spawn(&serve);
    dir.run(&format!("send {address}/x logs/a.csv --csv")).success();
    node.kill();
    let sender = dir.spawn(&format!("send {address}/x --follow logs --csv"));
    for text in ["id\n1\n", "id\n1\n2\n", "id\n3\n"] {
        fs::write(dir.path("logs/a.csv"), text).unwrap();
        wait_for_copy(&sender, text);
    }
    let _node = dir.spawn(&serve);
    let ids = dir.run(&format!("recv {address}/x --from earliest --count 3 --format %j{{id}}")).success();
    assert_eq!(ids.lines(), ["1", "2", "3"]);
}

/// Waits until the sender has an unnamed file with this text.
#[cfg(target_os = "linux")]
fn wait_for_copy(sender: &Process, text: &str) {
    wait_until("a copy", || {
        let mut open =
            fs::read_dir(format!("/proc/{}/fd", sender.child.id())).ok()?.flatten().map(|fd| fd.path());
        open.find(|fd| {
            fs::read_link(fd).is_ok_and(|to| to.to_string_lossy().contains("/followed/"))
                && fs::read_to_string(fd).is_ok_and(|copy| copy == text)
        })
    });
}

#[test]
fn logs_behind_a_link_are_followed_when_it_points_to_the_next_release() {
    for given in ["live/app.log", "live/*.log", "live/"] {
        let dir = TestDir::new();
        let deploy = |to: u32| {
            shell(&dir, &format!("mkdir r{to}; echo new{to} >r{to}/app.log; echo last{to} >>live/app.log; ln -sfn r{to} live")).success();
        };
        shell(&dir, "mkdir r1; ln -s r1 live; echo first >live/app.log").success();
        let sender = follow(&dir, given);
        wait_for(&dir, "x", "first");
        deploy(2);
        wait_for(&dir, "x", "first last2 new2");
        sender.kill();
        deploy(3);
        let _sender = follow(&dir, given);
        wait_for(&dir, "x", "first last2 last3 new2 new3");
    }
}

#[test]
fn a_log_that_two_releases_share_is_sent_once() {
    let dir = TestDir::new();
    let files = "mkdir r1 r2; echo 1 >app.log; ln -s ../app.log r1/; ln -s ../app.log r2/; ln -s r1 live";
    shell(&dir, files).success();
    let sender = follow(&dir, "live/app.log live/other.log");
    wait_for(&dir, "x", "1");
    shell(&dir, "ln -sfn r2 live; echo 2 >>app.log; echo 3 >live/other.log").success();
    wait_for(&dir, "x", "1 2 3");
    sender.signal("TERM");
    assert!(sender.wait().code(143).stderr.contains(" 3 lines"));
    shell(&dir, "echo 4 >>app.log").success();
    let sender = follow(&dir, "live/app.log live/other.log");
    wait_for(&dir, "x", "1 2 3 4");
    shell(&dir, "echo 5 >>live/other.log").success();
    wait_for(&dir, "x", "1 2 3 4 5");
    shell(&dir, "mkdir r3; mv r2/app.log r3/; ln -sfn r3 live").success();
    shell(&dir, "echo 6 >>app.log; echo 7 >live/other.log").success();
    wait_for(&dir, "x", "1 2 3 4 5 6 7");
    shell(&dir, "mv app.log app.log.1; echo 8 >app.log").success();
    wait_for(&dir, "x", "1 2 3 4 5 6 7 8");
    sender.kill();
}

#[test]
fn a_stop_names_a_file_that_is_gone_and_was_not_sent() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
    append(&dir, "a.log", "1\n");
    let mut sender = dir.spawn(&format!("send {address}/x --follow logs --acks"));
    sender.wait_for_stdout(2);
    node.kill();
    append(&dir, "b.log", "2\n");
    wait_until_seen(&dir, "b.log", 2);
    fs::remove_file(dir.path("logs/b.log")).unwrap();
    sender.wait_for_line_with(&["b.log", "lost"]);
    sender.signal("TERM");
    sender.wait_for_line_with(&["b.log", "gone"]);
}

#[test]
fn several_exports_are_read_on_during_an_outage_and_the_risk_is_named() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let serve = format!("serve --listen {address} --data-dir node");
    let replace = |name: &str, id: u32| {
        append(&dir, "new.tmp", &format!("id\n{id}\n"));
        rename(&dir, "new.tmp", name);
    };
    replace("a.csv", 1);
    replace("b.csv", 2);
    let (node, mut sender) = (dir.spawn(&serve), dir.spawn(&format!("send {address}/x --follow logs --csv")));
    dir.run(&format!("recv {address}/x --from earliest --count 2")).success();
    node.kill();
    for (name, id, len) in [("a.csv", 33, 6), ("b.csv", 44, 6), ("a.csv", 555, 7)] {
        replace(name, id);
        wait_until_seen(&dir, name, len);
    }
    sender.wait_for_line_with(&["a.csv", "kept"]);
    let _node = dir.spawn(&serve);
    let mut ids =
        dir.run(&format!("recv {address}/x --from earliest --count 5 --format %j{{id}}")).success().lines();
    ids.sort();
    assert_eq!(ids, ["1", "2", "33", "44", "555"]);
}

#[test]
fn an_export_that_is_taken_away_is_complete_at_once() {
    let dir = with_directory();
    append(&dir, "a.csv", "id,item\n1,a\n2,\"open\n3,b");
    let sender = follow(&dir, "logs --csv --complete --skip-invalid");
    dir.run("recv x --from earliest --count 1").success();
    fs::rename(dir.path("logs/a.csv"), dir.path("done")).unwrap();
    // The open quote would wait for a minute.
    let until = jiff::Timestamp::now() + Duration::from_secs(40);
    let ids =
        dir.run(&format!("recv x --from earliest --count 2 --format %j{{id}} --until {until}")).success();
    assert_eq!(ids.lines(), ["1", "3"]);
    assert!(has_line_with(&sender.kill().stderr, &["a.csv", "row 3"]));
}

#[test]
fn a_run_that_never_reaches_the_node_names_a_file_that_is_gone() {
    let dir = with_directory();
    append(&dir, "a.log", "1\n");
    let mut sender = dir.spawn(&format!("send 127.0.0.1:{}/x --follow logs", free_port()));
    sender.wait_for_line("retrying");
    fs::remove_file(dir.path("logs/a.log")).unwrap();
    sender.signal("TERM");
    sender.wait_for_line_with(&["a.log", "gone"]);
}

#[test]
fn a_command_that_ends_names_an_export_whose_earlier_versions_it_still_holds() {
    let dir = with_directory();
    let address = format!("127.0.0.1:{}", free_port());
    let node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
    append(&dir, "a.csv", "id\n1\n");
    let mut sender = dir.spawn(&format!("send {address}/x --follow logs --csv --acks"));
    sender.wait_for_stdout(2);
    node.kill();
    for id in ["22", "333", "4444"] {
        append(&dir, "new.tmp", &format!("id\n{id}\n"));
        rename(&dir, "new.tmp", "a.csv");
        wait_until_seen(&dir, "a.csv", 4 + id.len());
    }
    sender.signal("TERM");
    sender.wait_for_line_with(&["a.csv", "lost"]);
}

#[test]
fn a_compressed_export_that_is_overwritten_is_replaced_without_a_loss() {
    let dir = with_directory();
    let write = |id: u32| {
        shell(&dir, &format!("printf 'id\\n{id}\\n' | gzip >new; cat new >logs/a.csv.gz")).success()
    };
    write(1);
    let mut sender = follow(&dir, "logs --csv");
    wait_until_saved(&dir, "a.csv.gz", 1);
    write(2);
    sender.wait_for_line("a.csv.gz");
    wait_for(&dir, "x", r#"{"id":"1"} {"id":"2"}"#);
    assert!(after_losses(&dir, "x").is_empty());
}

#[test]
fn a_wildcard_that_patterns_do_not_have_is_named() {
    follow(&with_directory(), "logs/a[pc]*.log").wait_for_line_with(&["a[pc]*.log", "wildcard"]);
}

#[test]
fn the_last_row_of_an_old_export_comes_before_the_next_export() {
    let dir = with_directory();
    shell(&dir, "cd logs; printf 'id\\n1\\n2' >a.csv; printf 'id\\n3\\n' >b.csv; touch -d '1 hour ago' *")
        .success();
    let _sender = follow(&dir, "logs --csv --key-field id --complete");
    assert_eq!(dir.run("recv x --from earliest --count 3 --format %k").success().lines(), ["1", "2", "3"]);
}

#[test]
fn a_run_that_never_reaches_the_node_names_the_versions_that_only_it_has() {
    let dir = with_directory();
    let mut sender = dir.spawn(&format!("send 127.0.0.1:{}/x --follow logs", free_port()));
    sender.wait_for_line("retrying");
    let mut row = 0;
    wait_until("two versions are kept", || {
        row += 1;
        fs::write(dir.path("logs/a.csv"), format!("id\n{row}\n")).unwrap();
        std::thread::sleep(Duration::from_millis(500));
        has_line_with(&sender.stderr(), &["a.csv", "kept"]).then_some(())
    });
    sender.signal("TERM");
    sender.wait_for_line_with(&["a.csv", "lost"]);
}

#[test]
fn a_first_run_takes_a_later_file_last_unless_names_are_numbered() {
    for (old, new, expected) in [("orders", "fixes", ["old", "new"]), ("day2", "day1", ["new", "old"])] {
        let dir = with_directory();
        shell(&dir, &format!("cd logs; echo old >{old}; touch -d @1000 {old}; echo new >{new}")).success();
        let sender = follow(&dir, "logs");
        assert_eq!(dir.run("recv x --from earliest --count 2").success().lines(), expected);
        sender.kill();
    }
}

#[test]
fn rotated_files_can_be_added_to_a_channel_that_was_deleted() {
    let dir = with_directory();
    append(&dir, "a.log", "1\n");
    let sender = follow(&dir, "logs/*.log");
    wait_for(&dir, "x", "1");
    rename(&dir, "a.log", "a.log.1");
    append(&dir, "a.log", "2\n");
    wait_for(&dir, "x", "1 2");
    sender.kill();
    dir.run("rm x --yes").success();
    let mut sender = follow(&dir, "logs/*.log");
    sender.wait_for_line("a.log.1");
    dir.run("send x --resume logs/a.log logs/a.log.1").success();
    wait_for(&dir, "x", "1 2");
}

#[test]
fn an_export_that_is_changed_after_it_was_renamed_is_followed_under_its_new_name() {
    let long = format!("{}\n", "x".repeat(5000));
    for (name, restarts) in [("day-2026-01-05.csv", false), ("monday.csv", true)] {
        let dir = with_directory();
        let rows = || dir.run("recv x --from earliest --no-follow --wait 10s").success().lines();
        let wait_for_rows = |expected: &str| {
            let short = || rows().into_iter().filter(|row| row.len() < 9).collect::<Vec<_>>().join(" ");
            wait_until(expected, || (short() == expected).then_some(()));
        };
        append(&dir, "day.csv", &format!("{long}a1\n{long}"));
        let mut sender = follow(&dir, "logs");
        wait_for_rows("a1");
        rename(&dir, "day.csv", name);
        append(&dir, "day.csv", "b1\n");
        wait_for_rows("a1 b1");
        rename(&dir, "day.csv", "tuesday.csv");
        append(&dir, "day.csv", "c1\n");
        wait_for_rows("a1 b1 c1");
        if restarts {
            sender.signal("TERM");
            sender.wait();
            sender = follow(&dir, "logs");
        }
        append(&dir, "tuesday.csv", "b2\n");
        wait_for_rows("a1 b1 c1 b2");
        fs::write(dir.path("logs").join(name), format!("{long}a2\n{long}")).unwrap();
        wait_for_rows("a1 b1 c1 b2 a2");
        append(&dir, name, "a3\n");
        wait_for_rows("a1 b1 c1 b2 a2 a3");
        sender.signal("TERM");
        sender.wait();
        let _sender = follow(&dir, "logs");
        rename(&dir, "day.csv", "day-2026-01-07.csv");
        append(&dir, "day.csv", "d1\n");
        wait_for_rows("a1 b1 c1 b2 a2 a3 d1");
    }
}

#[test]
fn a_temporary_file_that_its_writer_has_left_is_named() {
    let dir = with_directory();
    shell(&dir, "echo 1 >logs/a.csv.part; touch -d @1000 logs/a.csv.part").success();
    follow(&dir, "logs").wait_for_line("a.csv.part");
}

#[test]
fn a_followed_export_that_turns_into_utf_16_holds_up_no_other() {
    for write in ["cat >logs/a.csv", "cat >new; mv new logs/a.csv"] {
        let dir = with_directory();
        append(&dir, "a.csv", "id\n1\n");
        let mut sender = follow(&dir, "logs --csv --key-field id --mark-invalid");
        let keys = |count: usize| {
            dir.run(&format!("recv x --from earliest --count {count} -f %k,")).success().lines().concat()
        };
        assert_eq!(keys(1), "1,");
        shell(&dir, &format!("printf '\\377\\376i\\0d\\0\\n\\0' | {write}")).success();
        sender.wait_for_line_with(&["a.csv", "UTF-16"]);
        append(&dir, "b.csv", "id\n2\n");
        assert_eq!(keys(3), "1,,2,", "{write}");
        shell(&dir, &format!("printf 'id\\n3\\n' | {write}")).success();
        assert_eq!(keys(4), "1,,2,3,", "{write}");
    }
}
