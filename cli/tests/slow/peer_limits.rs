//! Limits on the peers of `serve`, and commands that meet a node at its limit.

use netchan::{Node, Receiver, Start};

use crate::program::{Process, TestDir, wait_until};

/// A node with the channel `app`, and its address.
fn serve(dir: &TestDir, options: &str) -> (Process, String) {
    dir.send("app", "record\n");
    dir.serve(options)
}

/// Takes up one connection of the node.
async fn occupy(address: &str) -> Receiver {
    let node = Node::builder().start().await.unwrap();
    let mut receiver = node.receiver(format!("{address}/app")).from(Start::Earliest).open().await.unwrap();
    receiver.recv().await.unwrap();
    receiver
}

#[tokio::test]
async fn connections_beyond_the_limit_are_turned_away() {
    for options in ["--max-connections 1", "--max-per-address 1 --max-peer-memory 1M", "--config limits.toml"]
    {
        let dir = TestDir::new();
        std::fs::write(dir.path("limits.toml"), "[defaults]\nmax_connections = 1\n").unwrap();
        let (mut node, address) = serve(&dir, options);
        let receiver = occupy(&address).await;
        dir.run(&format!("ls {address}")).code(1);
        node.wait_for_line("turned away");
        drop(receiver);
        wait_until("a free connection", || dir.run(&format!("ls {address}")).lines().pop());
    }
}

#[test]
fn doctor_warns_before_the_cursors_are_used_up_and_a_deletion_frees_them() {
    let dir = TestDir::new();
    let (_node, _) = serve(&dir, "--max-cursors 5");
    let take =
        |channel: &str, number: usize| dir.run(&format!("recv {channel} --no-follow --cursor c{number}"));
    for (number, verdict) in [None, None, None, Some("warning"), Some("problem")].into_iter().enumerate() {
        take("app", number).success();
        let findings = dir.run("doctor --listen none").lines();
        let finding = findings.iter().find(|line| line.contains("--max-cursors"));
        assert_eq!(finding.and_then(|line| line.split(' ').next()), verdict, "{findings:?}");
    }
    dir.run_with_stdin("send other --listen none", b"record\n").success();
    let said = take("other", 0).code(1).stderr;
    assert!(said.contains("limit of 5 cursors"), "{said}");
    dir.run("rm app --yes").success();
    take("other", 0).success();
}

#[test]
fn unusable_limits_are_refused_by_name() {
    let dir = TestDir::new();
    for (option, value, expected) in [
        ("max-connections", "0", "at least 1"),
        ("max-per-address", "-1", "at least 1"),
        ("max-handshakes", "many", "whole number"),
        ("max-disk-jobs", "0", "at least 1"),
        ("max-cursors", "0", "at least 1"),
        ("max-peer-memory", "1023K", "at least 1M"),
    ] {
        let said = dir.run(&format!("serve --listen none --{option}={value}")).code(2).stderr;
        assert!(said.contains(option) && said.contains(expected), "{said}");
        let key = option.replace('-', "_");
        std::fs::write(dir.path("limits.toml"), format!("[defaults]\n{key} = {value:?}\n")).unwrap();
        let said = dir.run("serve --listen none --config limits.toml").stderr;
        assert!(said.contains(&key) && said.contains(expected), "{said}");
    }
}

#[tokio::test]
async fn a_call_does_not_pass_over_a_holder_that_may_have_its_group() {
    let [first, full, here] = [(); 3].map(|()| TestDir::new());
    let (_first, seed) = serve(&first, "");
    let (_full, address) = serve(&full, &format!("--join {seed} --max-connections 8"));
    let _worker = full.spawn("work app -- cat");
    full.run_with_stdin("call app", b"ready\n").success();
    wait_until("both holders", || {
        (here.run(&format!("find app --join {seed}")).lines().len() == 2).then_some(())
    });
    let mut receivers = Vec::new();
    for _ in 0..8 {
        receivers.push(occupy(&address).await);
    }
    here.run_with_stdin(&format!("call app --join {seed} --timeout 1s"), b"job\n").code(1);
    assert_eq!(first.run("recv app --from earliest --no-follow").success().lines(), ["record"]);
    drop(receivers);
    assert_eq!(here.run_with_stdin(&format!("call app --join {seed}"), b"job\n").success().lines(), ["job"]);
}
