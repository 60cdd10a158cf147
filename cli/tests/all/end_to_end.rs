//! Several programs at once: senders, receivers and nodes that start and stop in any order.

use std::io::Write;
use std::time::Duration;

use crate::program::{TestDir, assert_same, wait_until, write_real_lines};

#[test]
fn a_receiver_may_start_before_the_channel_the_node_and_the_directory_exist() {
    let dir = TestDir::new();
    let port = netchan_suite::free_port();
    let by_name = dir.spawn("recv x --from earliest");
    let by_port = dir.spawn(&format!("recv 127.0.0.1:{port}/x --from earliest -v"));
    let mut sender = dir.netchan(&format!("send x --seal --serve --listen 127.0.0.1:{port} -v"));
    std::fs::write(dir.path("input"), "one\ntwo\n").unwrap();
    sender.arg("-").stdin(std::fs::File::open(dir.path("input")).unwrap());
    let sender = dir.spawn_command(sender);
    assert_same(&by_name.wait().success().stdout, b"one\ntwo\n", "by name");
    // The receiver by name started first, so it was the node. Now the sender is the node and opens its port.
    assert_same(&by_port.wait().success().stdout, b"one\ntwo\n", "by port");
    sender.signal("TERM");
    sender.wait().success();
}

#[test]
fn serve_delivers_records_after_their_sender_has_ended() {
    let dir = TestDir::new();
    let content = write_real_lines(&dir.path("input"), 20_000);
    dir.run("send x input --seal --listen none").success();
    let (node, addr) = dir.serve("");
    assert_same(&dir.run(&format!("recv {addr}/x --from earliest")).success().stdout, &content, "from serve");
    assert_same(&dir.run("recv x --from earliest").success().stdout, &content, "through serve's socket");
    node.signal("INT");
    node.wait().success();
}

#[test]
fn ten_receivers_at_once_each_get_all_records() {
    let dir = TestDir::new();
    let content = write_real_lines(&dir.path("input"), 100_000);
    let (_node, addr) = dir.serve("");
    let receivers: Vec<_> = (0..10).map(|_| dir.spawn(&format!("recv {addr}/x --from earliest"))).collect();
    dir.run("send x input --seal").success();
    for receiver in receivers {
        assert_same(&receiver.wait().success().stdout, &content, "one of ten");
    }
}

#[test]
fn records_of_two_senders_at_once_are_each_in_order() {
    let dir = TestDir::new();
    let inputs = ["a", "b"].map(|name| {
        let content: String = (0..50_000).map(|line| format!("{name}{line}\n")).collect();
        std::fs::write(dir.path(name), &content).unwrap();
        content
    });
    let senders = ["a", "b"].map(|name| dir.spawn(&format!("send x {name} --listen none --rate 100000")));
    for sender in senders {
        sender.wait().success();
    }
    let log = String::from_utf8(dir.run("recv x --from earliest --no-follow").success().stdout).unwrap();
    for (name, input) in ["a", "b"].iter().zip(&inputs) {
        let own: String = log.split_inclusive('\n').filter(|line| line.starts_with(name)).collect();
        assert_same(own.as_bytes(), input.as_bytes(), name);
    }
    assert_eq!(log.len(), inputs[0].len() + inputs[1].len());
}

#[test]
fn a_sealed_channel_refuses_records_and_ends_its_receivers() {
    let dir = TestDir::new();
    let receiver = dir.spawn("recv x --from earliest");
    dir.run_with_stdin("send x", b"one\n").success();
    dir.run("seal x").success();
    assert_same(&receiver.wait().success().stdout, b"one\n", "until the seal");
    let done = dir.run_with_stdin("send x", b"two\n").code(1);
    assert!(done.stderr.contains("sealed"), "{}", done.stderr);
    let info = dir.run("info x").success();
    assert!(info.lines()[1].contains("sealed"), "{:?}", info.lines());
}

#[test]
fn channels_are_listed_described_and_deleted() {
    let dir = TestDir::new();
    assert!(dir.run("ls").success().stdout.is_empty());
    for name in ["b", "a/1", "a/2"] {
        dir.run_with_stdin(&format!("send {name}"), b"one\ntwo\n").success();
    }
    let (_node, addr) = dir.serve("");
    for ls in ["ls".to_owned(), format!("ls {addr}")] {
        let lines = dir.run(&ls).success().lines();
        let names: Vec<_> = lines.iter().map(|line| line.split(' ').next().unwrap()).collect();
        assert_eq!(names, ["NAME", "a/1", "a/2", "b"], "{ls}");
    }
    assert_eq!(dir.run("ls a/ --json").success().lines().len(), 2);
    let info = dir.run(&format!("info {addr}/b --json")).success();
    assert!(info.lines()[0].contains(r#""next":2"#), "{:?}", info.lines());

    let done = dir.run("rm b").code(1);
    assert!(done.stderr.contains("--yes"), "{}", done.stderr);
    dir.run("rm b --yes").success();
    dir.run(&format!("rm {addr}/a/1 --yes")).success();
    assert_eq!(dir.run("ls --json").success().lines().len(), 1);
    for gone in ["info b", "rm b --yes", "seal b"] {
        dir.run(gone).code(1);
    }
}

#[test]
fn a_token_is_checked_and_is_required_beyond_loopback() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal", b"one\n").success();
    std::fs::write(dir.path("token"), "secret\n").unwrap();
    let done = dir.run("serve --listen 0.0.0.0:0").code(1);
    assert!(done.stderr.contains("token"), "{}", done.stderr);
    let (_node, addr) = dir.serve("--token-file token");
    let done = dir.run(&format!("recv {addr}/x --from earliest")).code(1);
    assert!(done.stderr.contains("token"), "{}", done.stderr);
    dir.run(&format!("recv {addr}/x --from earliest --token wrong")).code(1);
    let done = dir.run(&format!("recv {addr}/x --from earliest --token secret")).success();
    assert_same(&done.stdout, b"one\n", "with the token");
    assert_same(
        &dir.run("recv x --from earliest").success().stdout,
        b"one\n",
        "on this machine no token is needed",
    );
}

#[test]
fn send_and_recv_work_through_a_command() {
    let dir = TestDir::new();
    let away = TestDir::new();
    let via =
        format!("{} serve --stdio --data-dir {}", env!("CARGO_BIN_EXE_netchan"), away.path("data").display());
    let content = write_real_lines(&dir.path("input"), 10_000);
    for round in 0..2 {
        // First without a node, then through one that has the directory open.
        let _node = (round == 1).then(|| away.serve(""));
        let mut send = dir.netchan(&format!("send x{round} input --seal --via"));
        send.arg(&via);
        dir.spawn_command(send).wait().success();
        let mut recv = dir.netchan(&format!("recv x{round} --from earliest --via"));
        recv.arg(&via);
        assert_same(&dir.spawn_command(recv).wait().success().stdout, &content, "through pipes");
    }
    assert!(!dir.path("data").exists(), "no local data directory");
}

#[test]
fn recv_ends_when_the_reader_of_its_output_closes_the_pipe() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\n").success();
    let mut command = dir.netchan("recv x --from earliest");
    command.stdout(std::process::Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut one = [0; 4];
    let mut out = child.stdout.take().unwrap();
    std::io::Read::read_exact(&mut out, &mut one).unwrap();
    drop(out);
    // It ends although no other record arrives.
    let status = wait_until("recv to end", || child.try_wait().unwrap());
    assert_eq!(status.code(), Some(0));
}

#[test]
fn ctrl_c_stops_cleanly_and_reports_where_to_continue() {
    let dir = TestDir::new();
    let (mut sender, mut stdin) = dir.spawn_piped("send x -v");
    let receiver = dir.spawn("recv x --from earliest -v");
    stdin.write_all(b"one\ntwo\n").unwrap();
    receiver.wait_for_stdout(8);
    receiver.signal("INT");
    let done = receiver.wait().code(130);
    assert!(done.stderr.contains("--from 2"), "{}", done.stderr);
    assert!(sender.is_running());
    sender.signal("TERM");
    let done = sender.wait().code(143);
    assert!(done.stderr.contains("after 2 lines, all safely"), "{}", done.stderr);
}

#[test]
fn a_saved_position_continues_in_the_next_run_and_belongs_to_one_channel() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\nthree").success();
    let words = "recv x --from earliest --no-follow --position at";
    assert_same(&dir.run(&format!("{words} --count 1")).success().stdout, b"one\n", "first run");
    assert_same(&dir.run(&format!("{words} --count 2")).success().stdout, b"two\nthree", "second run");
    assert_same(&dir.run(words).success().stdout, b"", "third run");
    dir.run_with_stdin("send x", b"four\n").success();
    assert_same(
        &dir.run(words).success().stdout,
        b"\nfour\n",
        "the missing newline is written once another record follows",
    );
    dir.run_with_stdin("send y", b"other\n").success();
    let done = dir.run("recv y --no-follow --position at").code(1);
    assert!(done.stderr.contains("channel x"), "{}", done.stderr);
}

#[test]
fn a_changed_file_is_not_resumed() {
    let dir = TestDir::new();
    std::fs::write(dir.path("input"), "one\ntwo\n").unwrap();
    dir.run("send x input --resume").success();
    std::fs::write(dir.path("input"), "one\nTWO\nthree\n").unwrap();
    let done = dir.run("send x input --resume").code(1);
    assert!(done.stderr.contains("has changed since it was sent"), "{}", done.stderr);
    std::fs::write(dir.path("input"), "one\ntwo\nthree\n").unwrap();
    dir.run("send x input --resume").success();
    assert_same(
        &dir.run("recv x --from earliest --no-follow").success().stdout,
        b"one\ntwo\nthree\n",
        "the log",
    );
    let (_node, addr) = dir.serve("");
    dir.run(&format!("send {addr}/y input --resume")).success();
    dir.run(&format!("send {addr}/y input --resume")).success();
    assert_same(
        &dir.run("recv y --from earliest --no-follow").success().stdout,
        b"one\ntwo\nthree\n",
        "of another node",
    );
}

#[test]
fn a_stopped_receiver_does_not_delay_others() {
    let dir = TestDir::new();
    let content = write_real_lines(&dir.path("input"), 100_000);
    let (_node, addr) = dir.serve("");
    let stopped = dir.spawn(&format!("recv {addr}/x --from earliest"));
    let other = dir.spawn(&format!("recv {addr}/x --from earliest"));
    dir.run_with_stdin("send x", b"first\n").success();
    stopped.wait_for_stdout(6);
    stopped.signal("STOP");
    dir.run("send x input --seal").success();
    let all = [b"first\n", &content[..]].concat();
    assert_same(&other.wait().success().stdout, &all, "the other receiver");
    stopped.signal("CONT");
    assert_same(&stopped.wait().success().stdout, &all, "the stopped one, later");
}

#[test]
fn ranges_select_records_and_no_follow_ends_after_the_last_one() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\nb\nc\n").success();
    for (words, expected) in [
        ("--from earliest --no-follow", "a\nb\nc\n"),
        ("--from earliest --count 2", "a\nb\n"),
        ("--from 1 --no-follow", "b\nc\n"),
        ("--from 3 --no-follow", ""),
        ("--last 2 --no-follow", "b\nc\n"),
        ("--last 9 --no-follow", "a\nb\nc\n"),
        ("--last 0 --no-follow", ""),
        ("--no-follow", ""),
        ("--from earliest --count 0", ""),
        ("--since 1h --until now --no-follow", "a\nb\nc\n"),
        ("--since 1h --until 1m", ""),
        ("--since 0s --no-follow", ""),
    ] {
        let done = dir.run(&format!("recv x {words}")).success();
        assert_eq!(String::from_utf8(done.stdout).unwrap(), expected, "{words}");
    }
    let done = dir.run("recv x --from 7 --no-follow").code(1);
    assert!(done.stderr.contains('7'), "{}", done.stderr);
    let mut later = dir.spawn("recv x --until 2100-01-01 --from latest");
    // Nothing shows when it has found the end, so records are sent until one is behind that.
    wait_until("a record that was sent after the start", || {
        assert!(later.is_running(), "{}", later.stderr());
        dir.send("x", "later\n");
        (!later.stdout().is_empty()).then_some(())
    });
    // One that does not follow could have printed a record too, but then it would have ended.
    dir.send("x", "marker\n");
    wait_until("the marker", || {
        assert!(later.is_running(), "{}", later.stderr());
        later.stdout().ends_with(b"later\nmarker\n").then_some(())
    });
}

#[test]
fn a_gap_is_reported_and_has_an_exit_code_of_its_own() {
    let dir = TestDir::new();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let node = netchan::Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        let retention = netchan::Retention { max_bytes: Some(64 << 10), ..Default::default() };
        let sender = node.sender("x").segment_bytes(16 << 10).retention(retention).open().await.unwrap();
        for line in 0..10_000 {
            sender.send(format!("line {line:>60}")).await.unwrap();
        }
        sender.seal().await.unwrap();
        node.shutdown(Duration::from_secs(1)).await.unwrap();
    });
    let done = dir.run("recv x --from 0").code(3);
    let lines = done.lines();
    assert!(!lines.is_empty() && lines.len() < 10_000, "{} lines", lines.len());
    assert_eq!(lines.last().unwrap(), &format!("line {:>60}", 9_999));
    let missing = format!("{}", 10_000 - lines.len());
    assert!(done.stderr.contains(&missing), "the message has the end of the gap: {}", done.stderr);
    dir.run("recv x --from earliest").success();
}

#[test]
fn a_roll_back_is_reported_and_has_an_exit_code_of_its_own() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\nthree\n").success();
    dir.run_with_stdin("send x --seal", b"four\nfive\nsix\n").success();
    dir.run("recv x --from earliest --count 1 --position at").success();
    // The position of a receiver that had five records of the first epoch, before a power cut lost the last two.
    let kept = std::fs::read_to_string(dir.path("at")).unwrap();
    assert!(kept.contains("\"epoch\":1") && kept.contains("\"offset\":1"), "{kept}");
    std::fs::write(dir.path("at"), kept.replace("\"offset\":1", "\"offset\":5")).unwrap();
    let done = dir.run("recv x --position at").code(4);
    assert_same(&done.stdout, b"four\nfive\nsix\n", "from where the first epoch ended");
    assert!(done.stderr.contains('3'), "{}", done.stderr);
}
