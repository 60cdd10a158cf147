//! Each kind of client, with a bucket in a local folder.

use std::io::Write;
use std::time::Duration;

use netchan::{ErrorKind, Node};

use super::{Pair, assert_running, lines};
use crate::program::{Process, TestDir, wait_until};

fn pair(takeover: &str) -> Pair {
    let dir = TestDir::new();
    std::fs::create_dir(dir.path("bucket")).unwrap();
    let options = format!("--bucket file://{} --takeover-after {takeover}", dir.path("bucket").display());
    let pair = Pair::new(dir, options, Default::default());
    for address in pair.addresses {
        let members = format!("members --json --join {address}");
        let count = || String::from_utf8_lossy(&pair.run(&members).stdout).matches("\"member\"").count();
        wait_until("the nodes to meet", || (count() >= 2).then_some(()));
    }
    pair.run("create LIST/log").success();
    pair
}

fn wait_for_lines(process: &mut Process, command: &str, expected: &[&str]) {
    let mut found = wait_until(&format!("{expected:?} from {command}"), || {
        assert_running(process);
        Some(lines(&process.stdout())).filter(|found| found.len() >= expected.len())
    });
    found.sort();
    assert_eq!(found, expected, "{command}: {}", process.stderr());
}

// NC-TKO-004, NC-TKO-007
#[test]
fn clients_leave_a_frozen_owner_and_then_a_killed_one() {
    let mut pair = pair("5s");
    pair.run("create LIST/parts --partitions 2").success();
    pair.run("create LIST/jobs").success();
    // Only a client of all holders has to wait for its timeout.
    let line = |command: &str, target: &str| {
        format!("{command} {target} --peer-timeout {}", if target.contains("--all") { "6s" } else { "1h" })
    };
    let groups = [
        "LIST/jobs",
        "jobs --join LIST --group named",
        "jobs --data-dir 1 --group beside",
        "LIST/jobs --group all",
    ];
    let _workers =
        groups.map(|it| pair.spawn(&(line("work", &it.replace(" all", " all --all")) + " -- cat")));
    let mut callers = groups.map(|it| (it, pair.spawn_piped(&line("call", it))));
    let mut senders = [
        "LIST/log",
        "log --in-cluster --data-dir 1",
        "LIST/parts --partitions 2",
        "parts --partitions 2 --in-cluster --join LIST",
    ]
    .map(|it| pair.spawn_piped(&line("send", it)));
    let mut receivers = [
        "LIST/log",
        "LIST/log --cursor listed",
        "LIST/l*",
        "LIST/parts",
        "log --join LIST",
        "log --data-dir 0",
        "log --data-dir 1 --cursor beside",
        "parts --join LIST",
        "l* --all --join LIST --cursor all",
    ]
    .map(|it| (it, pair.spawn(&line("recv --from earliest", it))));
    let mut round = |count: usize| {
        for (process, input) in senders.iter_mut().chain(callers.iter_mut().map(|(_, it)| it)) {
            assert_running(process);
            writeln!(input, "{count}").unwrap();
        }
        for (command, receiver) in &mut receivers {
            wait_for_lines(receiver, command, &["1", "1", "2", "2", "3", "3"][..2 * count]);
        }
        for (command, (caller, _)) in &mut callers {
            wait_for_lines(caller, command, &["1", "2", "3"][..count]);
        }
    };
    round(1);
    let owner = pair.owner();
    pair.signal(owner, "STOP");
    round(2);
    pair.run("info LIST/log").success();
    pair.signal(owner, "CONT");
    let owner = pair.owner();
    pair.signal(owner, "KILL");
    round(3);
}

#[test]
fn a_sender_by_name_finds_the_new_owner_although_its_own_node_is_gone() {
    let mut pair = pair("2s");
    let (sender, mut input) = pair.spawn_piped("send log --in-cluster --data-dir 1");
    let mut receiver = pair.spawn("recv LIST/log --from earliest");
    writeln!(input, "1").unwrap();
    wait_for_lines(&mut receiver, "recv", &["1"]);
    pair.nodes = [None, None];
    let (address, options) = (pair.addresses[1], &pair.options);
    let _third = pair
        .spawn(&format!("serve --data-dir 2 --listen {address} --join LIST --bucket-mode safe {options}"));
    writeln!(input, "2").unwrap();
    drop(input);
    sender.wait().success();
    wait_for_lines(&mut receiver, "recv", &["1", "2"]);
}

// NC-TKO-006
#[test]
fn clients_that_start_during_a_takeover_wait_for_the_channel() {
    let mut pair = pair("5s");
    pair.nodes[0] = None;
    let _worker = pair.spawn("work log --join LIST -- cat");
    let clients = ["call log --data-dir caller", "send log --in-cluster --data-dir sender"].map(|command| {
        let (client, mut input) = pair.spawn_piped(&format!("{command} --join LIST"));
        writeln!(input, "job").unwrap();
        client
    });
    assert_eq!(clients.map(|client| client.wait().success().lines()).concat(), ["job"]);
    pair.run("info log --data-dir caller").code(1);
    assert_eq!(pair.run("recv LIST/log --from earliest --no-follow").success().lines(), ["job", "job"]);
}

// NC-TKO-006, NC-TKO-007
#[test]
fn a_follower_is_not_missed() {
    let pair = pair("1h");
    pair.dir.run_with_stdin(&pair.line("send LIST/log"), b"old\n").success();
    for (start, expected) in
        [("--from earliest", &["old"][..]), ("--last 1", &["old"]), ("--cursor new --from latest", &[])]
    {
        let received = pair.run(&format!("recv log --all --join LIST --no-follow {start}"));
        assert_eq!(received.success().lines(), expected, "{start}");
    }
    pair.run("work log --all --join LIST --no-follow -- true").success();
    pair.dir.run_with_stdin(&pair.line("send new --in-cluster --join LIST"), b"record\n").code(1);
    pair.run("call new --join LIST").success();
    pair.run("info new").success();
}

#[test]
fn a_token_that_may_only_publish_finds_the_owner() {
    let dir = TestDir::new();
    std::fs::create_dir(dir.path("bucket")).unwrap();
    std::fs::write(dir.path("grant"), "limited").unwrap();
    let options =
        format!("--bucket file://{} --token main --grant publish=grant", dir.path("bucket").display());
    let pair = Pair::new(dir, options, Default::default());
    pair.run("create LIST/log --token main").success();
    for (token, code) in [("limited", 0), ("wrong", 1)] {
        let send = pair.line(&format!("send LIST/log --tls always --token {token}"));
        pair.dir.run_with_stdin(&send, b"record\n").code(code);
    }
}

// NC-TKO-005
#[tokio::test]
async fn clients_give_up_if_only_a_follower_is_left() {
    let mut pair = pair("1h");
    pair.nodes[0] = None;
    for command in ["info LIST/log", "recv LIST/log --no-follow", "recv LIST/log --wait 1s"] {
        let said = pair.run(command).code(1).stderr;
        assert!(said.contains("follower") && said.contains("refused"), "{said}");
    }
    let node = Node::builder().start().await.unwrap();
    // Longer than any back-off.
    let receiver = node.receiver(format!("{}/log", pair.addresses[1])).give_up_after(Duration::from_secs(6));
    assert_eq!(receiver.open().await.unwrap().recv().await.unwrap_err().kind(), ErrorKind::Unreachable);
}

// NC-WRK-063
#[test]
fn a_worker_keeps_its_job_when_the_owner_freezes() {
    let mut pair = pair("5s");
    let script = "cat >> runs; echo >> runs; while [ $NETCHAN_OFFSET = 0 -a -e hold ]; do sleep 0.1; done";
    std::fs::write(pair.dir.path("hold"), "").unwrap();
    let workers = [(); 2].map(|()| pair.dir.spawn_with(&pair.line("work LIST/log -- sh -c"), script));
    let path = pair.dir.path("runs");
    let runs = |job: &str| std::fs::read_to_string(&path).unwrap_or_default().matches(job).count();
    pair.dir.run_with_stdin(&pair.line("send LIST/log"), b"long\n").success();
    wait_until("the job to begin", || (runs("long") > 0).then_some(()));
    let owner = pair.owner();
    pair.signal(owner, "STOP");
    pair.dir.run_with_stdin(&pair.line("send LIST/log --seal"), b"short\n").success();
    wait_until("the other worker", || (runs("short") > 0).then_some(()));
    std::fs::remove_file(pair.dir.path("hold")).unwrap();
    for worker in workers {
        worker.wait().success();
    }
    assert_eq!([runs("long"), runs("short")], [1, 1]);
}
