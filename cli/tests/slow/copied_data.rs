//! Data directories that are copied: a backup that is restored, and a copy that goes on elsewhere.

use std::io::Write;
use std::process::Command;

use crate::program::{Process, TestDir, assert_same, wait_until};

fn lines(numbers: std::ops::Range<u32>) -> Vec<u8> {
    numbers.flat_map(|number| format!("{number}\n").into_bytes()).collect()
}

fn copy(dir: &TestDir, from: &str, to: &str) {
    let _ = std::fs::remove_dir_all(dir.path(to));
    let done = Command::new("cp").arg("-a").arg(dir.path(from)).arg(dir.path(to)).status().unwrap();
    assert!(done.success());
}

#[test]
fn what_is_sent_after_a_backup_was_restored_is_received() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x -q", &lines(0..100)).success();
    copy(&dir, "data", "backup");
    dir.run_with_stdin("send x -q", &lines(100..150)).success();
    dir.run("recv x --from earliest --no-follow --position at").success();
    copy(&dir, "backup", "data");
    // Nothing was sent yet: the receiver is told all the same, once.
    copy(&dir, "at", "at.early");
    let done = dir.run("recv x --no-follow --position at.early").code(4);
    assert!(done.stdout.is_empty() && done.stderr.contains("100"), "{}", done.stderr);
    dir.run_with_stdin("send x -q", &lines(9000..9080)).success();
    for position in ["at", "at.early"] {
        let done = dir.run(&format!("recv x --no-follow --position {position}"));
        let done = if position == "at" { done.code(4) } else { done.success() };
        assert_same(&done.stdout, &lines(9000..9080), position);
        let done = dir.run(&format!("recv x --no-follow --position {position}")).success();
        assert_same(&done.stdout, b"", "a second time");
    }
}

#[test]
fn a_position_of_one_copy_is_no_position_in_another_one_that_went_on_too() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x -q", &lines(0..100)).success();
    copy(&dir, "data", "other");
    dir.run_with_stdin("send x -q --data-dir other", &lines(1000..1050)).success();
    dir.run_with_stdin("send x -q", &lines(100..150)).success();
    dir.run("recv x --from earliest --no-follow --position at --data-dir other").success();
    let done = dir.run("recv x --no-follow --position at");
    assert_ne!(done.status.code(), Some(0), "{}", done.stderr);
}

#[test]
fn a_position_from_the_output_continues_after_its_record_and_notices_a_restored_backup() {
    let dir = TestDir::new();
    let from_last = |records: &[String]| {
        let record: serde_json::Value = serde_json::from_str(records.last().unwrap()).unwrap();
        format!("recv x --no-follow --json --epoch --from {}", record["position"].as_str().unwrap())
    };
    dir.run_with_stdin("send x -q", &lines(0..100)).success();
    copy(&dir, "data", "backup");
    dir.run_with_stdin("send x -q", &lines(100..120)).success();
    dir.run_with_stdin("send x -q", &lines(120..150)).success();
    let first = dir.run("recv x --from earliest --count 130 --json --epoch").success().lines();
    let rest = dir.run(&from_last(&first)).success().lines();
    assert_eq!(rest.len(), 20);
    assert!(rest[0].contains(r#""payload":"130""#), "{}", rest[0]);

    copy(&dir, "backup", "data");
    dir.run_with_stdin("send x -q", &lines(9000..9200)).success();
    let done = dir.run(&from_last(&first)).code(4);
    assert!(done.stderr.contains("has lost 30 of the records"), "{}", done.stderr);
    assert_eq!(done.lines().len(), 200);

    dir.run("rm x --yes").success();
    dir.run_with_stdin("send x -q", &lines(0..200)).success();
    let done = dir.run(&from_last(&first)).code(1);
    assert!(done.stdout.is_empty() && done.stderr.contains("--from"), "{}", done.stderr);
    let done = dir.run(&from_last(&first).replace("recv x", "recv x*")).code(1);
    assert!(done.stderr.contains("one channel"), "{}", done.stderr);
}

#[test]
fn a_sender_whose_node_was_restored_says_so_and_its_next_run_fills_the_hole() {
    let dir = TestDir::new();
    let (node, address) = dir.serve("--data-dir node");
    let received = || dir.run(&format!("recv {address}/x --from earliest --no-follow")).stdout;
    let resume = format!("send {address}/x --resume app.log");
    let mut log = std::fs::File::create(dir.path("app.log")).unwrap();
    log.write_all(b"0\n").unwrap();
    dir.run(&resume).success();
    let restart = |node: Process, from, to| {
        node.kill();
        copy(&dir, from, to);
        dir.spawn(&format!("serve --data-dir node --listen {address}"))
    };
    let node = restart(node, "node", "backup");
    // After this run the backup has a note that the next sender has never seen.
    log.write_all(b"1\n").unwrap();
    dir.run(&resume).success();
    log.write_all(b"2\n").unwrap();
    let sender = dir.spawn(&resume.replace("--resume", "--acks --follow"));
    // A line without its acknowledgement would just be sent again.
    sender.wait_for_stdout(2);
    let _node = restart(node, "backup", "node");
    // It needs no new line to notice.
    let said = sender.wait().code(1).stderr;
    log.write_all(b"3\n").unwrap();
    assert!(said.contains("a backup was restored") && !said.contains("another program"), "{said}");
    dir.run(&resume).success();
    assert_eq!(received(), lines(0..4));
}

#[test]
fn a_follower_sends_again_what_its_node_has_lost_by_a_restore_or_with_its_directory() {
    let dir = TestDir::new();
    let (mut node, address) = dir.serve("--data-dir node");
    let wait_for = |count| {
        let received = || dir.run(&format!("recv {address}/x --from earliest --no-follow")).stdout;
        wait_until("the lines", || (received() == lines(0..count)).then_some(()));
    };
    let serve = |data| dir.spawn(&format!("serve --data-dir {data} --listen {address}"));
    let mut log = std::fs::File::create(dir.path("app.log")).unwrap();
    log.write_all(b"0\n").unwrap();
    let mut sender = dir.spawn(&format!("send {address}/x --follow app.log"));
    wait_for(1);
    node.kill();
    copy(&dir, "node", "backup");
    node = serve("node");
    log.write_all(b"1\n").unwrap();
    wait_for(2);
    for data in ["backup", "empty"] {
        // A node that stops acknowledges what it has.
        node.signal("TERM");
        node.wait();
        node = serve(data);
        wait_for(2);
    }
    sender.wait_for_line("Sending the files again, but not their rotations");
    log.write_all(b"2\n").unwrap();
    wait_for(3);
}

#[test]
fn running_receivers_with_cursors_are_told_of_a_restored_backup_and_skip_nothing() {
    // Before and beyond the offset that the receivers had reached.
    for end in [11, 15] {
        let dir = TestDir::new();
        let send = |to: &str, numbers| dir.run_with_stdin(&format!("send {to}"), &lines(numbers)).success();
        let serve = |address: &str| {
            let (node, address) = dir.serve(&format!("--data-dir node --listen {address}"));
            (node, address)
        };
        let (node, at) = serve("127.0.0.1:0");
        let channel = format!("{at}/r/a");
        send(&channel, 0..3);
        let start = |cursor: &str| {
            [("r/a", "one"), ("r/*", "all"), ("r/a --exec sort", "exec")].map(|(what, name)| {
                let command = format!("recv {at}/{what} --cursor {cursor}-{name} --from earliest");
                (dir.spawn(&format!("{command} --commit-every 100ms")), command)
            })
        };
        let (kept, stopped) = (start("kept"), start("again"));
        for (receiver, _) in kept.iter().chain(&stopped) {
            receiver.wait_for_stdout(6);
        }
        drop(stopped);
        node.kill();
        copy(&dir, "node", "backup");
        let (node, _) = serve(&at);
        let mut receivers: Vec<_> = [kept, start("again"), start("new")].into_iter().flatten().collect();
        send(&channel, 3..6);
        for (receiver, command) in &receivers {
            wait_until(command, || receiver.stdout().ends_with(b"5\n").then_some(()));
        }
        node.kill();
        for (receiver, _) in &mut receivers {
            receiver.wait_for_line("does not answer"); // a commit of lost records is under way
        }
        copy(&dir, "backup", "node");
        send("r/a --data-dir node --listen none", 10..end);
        let _node = serve(&at);
        let expected = [lines(3..6), lines(10..end)].concat();
        for (mut receiver, command) in receivers {
            receiver.wait_for_line("the channel was rolled back to offset 3");
            wait_until(&command, || receiver.stdout().ends_with(&expected).then_some(()));
            receiver.signal("TERM");
            receiver.wait().code(143);
            let again = dir.run(&format!("{command} --no-follow")).success().stdout;
            // The signal may have ended the last command.
            assert!(
                again.is_empty() || command.contains("exec") && again == lines(end - 1..end),
                "{command}"
            );
        }
    }
}

#[test]
fn an_idle_copy_ends_when_its_destination_takes_no_more_records() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    dir.run_with_stdin("send x", b"0\n").success();
    let copying = dir.spawn("copy x y --follow");
    dir.run("recv y --from earliest --count 1").success();
    dir.run("rm y --yes").success();
    let said = copying.wait().code(1).stderr;
    assert!(said.contains("deleted"), "{said}");
}

/// NC-PAT-019
#[test]
fn a_running_pattern_receiver_gets_a_channel_that_was_restored_to_before_its_seal() {
    for words in ["", "--cursor c"] {
        let dir = TestDir::new();
        dir.run_with_stdin("send s/x -q", b"1\n").success();
        let address = netchan_suite::free_address().to_string();
        let serve = || {
            let (node, _) = dir.serve(&format!("--listen {address}"));
            node
        };
        dir.run(&format!("recv s/* --from earliest --count 0 {words}")).success();
        copy(&dir, "data", "backup");
        let node = serve();
        let mut receiver = dir.spawn(&format!("recv {address}/s/* --from earliest -v {words}"));
        receiver.wait_for_stdout(2);
        dir.run("seal s/x").success();
        receiver.wait_for_line("receiving from s/x ended");
        node.kill();
        copy(&dir, "backup", "data");
        let _node = serve();
        dir.run_with_stdin("send s/x -q", b"2\n").success();
        wait_until("the record after the restore", || receiver.stdout().ends_with(b"2\n").then_some(()));
    }
}
