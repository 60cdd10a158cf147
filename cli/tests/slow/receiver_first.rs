//! Receivers that are started before the node that they receive from.

use crate::program::{TestDir, assert_same};

#[test]
fn a_receiver_that_waits_for_a_node_gets_a_channel_that_is_sealed_at_once() {
    let address = netchan_suite::free_address();
    let (here, there) = (TestDir::new(), TestDir::new());
    let mut receivers = ["x", "x*"].map(|what| here.spawn(&format!("recv -v {address}/{what}")));
    for receiver in &mut receivers {
        receiver.wait_for_line("refused");
    }
    let lines: Vec<u8> = (0..20_000).flat_map(|number| format!("{number}\n").into_bytes()).collect();
    std::fs::write(there.path("in"), &lines).unwrap();
    let sender = there.spawn(&format!("send x in --serve --seal --listen {address}"));
    let [one, by_pattern] = receivers;
    assert_same(&one.wait().success().stdout, &lines, "by name");
    by_pattern.wait_for_stdout(lines.len());
    assert_same(&by_pattern.kill().stdout, &lines, "by pattern");
    sender.kill();
}

#[test]
fn the_end_of_an_outage_is_reported_while_a_backlog_keeps_the_receiver_busy() {
    let (dir, far) = (TestDir::new(), TestDir::new());
    dir.run_with_stdin("send x --listen none", "line\n".repeat(100_000).as_bytes()).success();
    let address = netchan_suite::free_address().to_string();
    let mut receiver = far.spawn_with(&format!("recv {address}/x --from earliest --exec"), "sleep 0.1");
    receiver.wait_for_line("retrying");
    let _node = dir.spawn(&format!("serve --listen {address}"));
    receiver.wait_for_line("x: connected");
}

#[test]
fn a_first_run_that_never_reaches_the_node_saves_when_it_began() {
    for words in
        ["x --position at --from latest", "* --position at --from latest", "x --position at --since 1ms"]
    {
        let (dir, far) = (TestDir::new(), TestDir::new());
        let address = netchan_suite::free_address().to_string();
        dir.run_with_stdin("send x --listen none", b"before\n").success();
        let mut receiver = far.spawn(&format!("recv {address}/{words}"));
        receiver.wait_for_line("retrying");
        receiver.kill();
        far.run(&format!("recv {address}/{words} --no-follow")).code(1);
        dir.run_with_stdin("send x --listen none", b"meanwhile\n").success();
        let _node = dir.spawn(&format!("serve --listen {address}"));
        let next = far.run(&format!("recv {address}/{words} --count 1"));
        assert_eq!(next.success().lines(), ["meanwhile"], "{words}");
    }
}

#[test]
fn a_receiver_that_waits_says_what_may_have_been_meant() {
    let dir = TestDir::new();
    dir.run_with_stdin("send a/b/c --listen none", b"1\n").success();
    let said = dir.spawn("recv a/*").wait_for_line("waiting for one");
    assert!(said.contains("HOST:PORT/a/*") && said.contains("'a/**' matches all levels"), "{said}");
}

#[test]
fn a_receiver_of_the_last_records_gets_all_that_is_sent_while_it_waits_for_the_node() {
    let (dir, far) = (TestDir::new(), TestDir::new());
    let address = netchan_suite::free_address().to_string();
    dir.run_with_stdin("send x --listen none", b"70\n71\n").success();
    let cases = [
        ("x --current --filter payload>30 --position at", "61 62 63"),
        ("* --current --format %s", "61 62 20 63"),
        ("x --last 1 --filter payload>30 --cursor c", "61 62 63"),
        ("x --last 4", "71 61 62 20 63"),
    ];
    let mut receivers = cases.map(|(words, _)| far.spawn(&format!("recv {address}/{words}")));
    receivers.iter_mut().for_each(|receiver| drop(receiver.wait_for_line("retrying")));
    // The wait is measured, and has to be one.
    std::thread::sleep(std::time::Duration::from_secs(1));
    dir.run_with_stdin("send x --listen none", b"61\n62\n20\n").success();
    let _node = dir.spawn(&format!("serve --listen {address}"));
    receivers.iter().for_each(|receiver| drop(receiver.wait_for_stdout(1)));
    dir.run_with_stdin("send x", b"63\n").success();
    for (receiver, (words, expected)) in receivers.into_iter().zip(cases) {
        receiver.wait_for_stdout(expected.len() + 1);
        assert_eq!(receiver.kill().lines().join(" "), expected, "{words}");
    }
}

#[test]
fn a_command_that_cannot_be_run_is_named_before_the_first_record() {
    let dir = TestDir::new();
    dir.run("create x").success();
    std::fs::write(dir.path("alert"), "").unwrap();
    for (command, expected) in [
        ("./alret now", "./alret cannot be run: No such file"),
        ("./alert", "Permission denied"),
        ("alert", "write ./alert"),
        ("if true; then cat; fi", ""),
        ("A=1 cat", ""),
        ("alert 2>/dev/null || cat", ""),
        ("cat", ""),
    ] {
        let said =
            dir.spawn_with("recv x --from earliest --no-follow --exec", command).wait().success().stderr;
        assert!(said.contains(expected) && said.is_empty() == expected.is_empty(), "{command}: {said}");
    }
}

#[test]
fn an_alert_that_is_stopped_before_it_reaches_the_node_misses_nothing() {
    for words in ["x --current", "* --current", "x --last 1"] {
        let (dir, far) = (TestDir::new(), TestDir::new());
        let address = netchan_suite::free_address().to_string();
        let alert = format!("recv {address}/{words} --position at --count 2");
        dir.run_with_stdin("send x --listen none", b"before\n").success();
        let mut receiver = far.spawn(&alert);
        receiver.wait_for_line("retrying");
        receiver.kill();
        dir.run_with_stdin("send x --listen none", b"70\n20\n").success();
        let (_node, _) = dir.serve(&format!("--listen {address}"));
        assert_eq!(far.run(&alert).success().lines(), ["70", "20"], "{words}");
    }
}
