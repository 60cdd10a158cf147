//! Each kind of client across one takeover.

use std::io::Write;
use std::net::TcpListener;

use crate::program::{Process, TestDir, wait_until};

fn wait_for_lines(process: &mut Process, expected: &[&str]) {
    let mut lines: Vec<_> = wait_until(&format!("{expected:?}"), || {
        assert!(process.is_running(), "{}", process.stderr());
        let text = String::from_utf8(process.stdout()).unwrap();
        (text.matches('\n').count() >= expected.len()).then(|| text.lines().map(str::to_owned).collect())
    });
    lines.sort();
    assert_eq!(lines, expected, "{}", process.stderr());
}

// NC-TKO-004
#[test]
fn clients_leave_a_frozen_node_for_the_one_that_has_its_logs() {
    let dir = TestDir::new();
    let [a, b] = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).map(|it| it.local_addr().unwrap());
    let list = format!("{b},{a}");
    let owner = dir.spawn(&format!("serve --data-dir a --listen {a} --join {list}"));
    wait_until("the node", || dir.run(&format!("create {list}/log")).status.success().then_some(()));
    dir.run(&format!("create {list}/parts --partitions 2")).success();
    dir.run(&format!("create {list}/jobs")).success();
    let line = |command: &str| command.replace("LIST", &list).replacen(' ', " --peer-timeout 1h ", 1);
    let _workers = ["work LIST/jobs -- cat", "work jobs --join LIST --group named -- cat"]
        .map(|it| dir.spawn(&line(it)));
    let mut callers =
        ["call LIST/jobs", "call jobs --join LIST --group named"].map(|it| dir.spawn_piped(&line(it)));
    let mut senders = [
        "LIST/log",
        "log --in-cluster --join LIST",
        "LIST/parts --partitions 2",
        "parts --partitions 2 --in-cluster --join LIST",
    ]
    .map(|it| dir.spawn_piped(&line(&format!("send {it}"))));
    let mut receivers = ["LIST/log", "log --join LIST", "LIST/l*", "LIST/parts", "parts --join LIST"]
        .map(|it| dir.spawn(&line(&format!("recv {it} --from earliest"))));
    let mut round = |count: usize| {
        senders.iter_mut().chain(&mut callers).for_each(|(_, input)| writeln!(input, "{count}").unwrap());
        receivers.iter_mut().for_each(|it| wait_for_lines(it, &["1", "1", "2", "2"][..2 * count]));
        callers.iter_mut().for_each(|(it, _)| wait_for_lines(it, &["1", "2"][..count]));
    };
    round(1);
    owner.signal("STOP");
    assert!(dir.shell("mkdir b && cp -r a/channels a/state b").status().unwrap().success());
    let _successor = dir.spawn(&format!("serve --data-dir b --listen {b} --join {list}"));
    round(2);
}
