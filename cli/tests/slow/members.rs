//! Nodes that form a cluster, and channels that are found by their names.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use netchan_suite::cluster_token;
use serde_json::Value;

use crate::program::{Process, TestDir, wait_until};

/// A node of a cluster, and the address that it listens on.
fn serve(dir: &TestDir, more: &str) -> (Process, String) {
    let token = cluster_token();
    dir.serve(&format!("--token {token} {more}"))
}

fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    reply
}

#[test]
fn channels_are_received_by_name_alone_whichever_side_starts_first() {
    let token = cluster_token();
    let [first, second, elsewhere] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let (_second, _) = serve(&second, &format!("--join {seed}"));
    // Through this machine's node, which is a member; and through a member of another machine.
    let mut early = second.spawn(&format!("recv my_log -n 1 --from earliest --token {token}"));
    let mut away =
        elsewhere.spawn(&format!("recv my_log -n 1 --from earliest --join {seed} --token {token}"));
    early.wait_for_line("waiting for one");
    away.wait_for_line("waiting for one");
    first.run_with_stdin("send my_log", b"hello\n").success();
    assert_eq!(early.wait().success().stdout, b"hello\n");
    assert_eq!(away.wait().success().stdout, b"hello\n");
    assert_eq!(
        second.run(&format!("recv my_log --from earliest --no-follow --token {token}")).success().stdout,
        b"hello\n"
    );

    // This machine's channel comes first.
    second.run_with_stdin("send my_log", b"of this machine\n").success();
    let here = second.run(&format!("recv my_log --from earliest --no-follow --token {token}")).success();
    assert_eq!(here.stdout, b"of this machine\n");
}

#[test]
fn a_cursor_is_stored_with_its_channel_whichever_side_starts_first() {
    let token = cluster_token();
    let [first, second, elsewhere] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let (_second, _) = serve(&second, &format!("--join {seed}"));
    first.run_with_stdin("send known", b"1\n2\n3\n4\n5\n").success();
    let away = format!("--join {seed} --token {token}");
    let next = |dir: &TestDir, channel: &str, more: &str| {
        let recv = format!("recv {channel} --cursor k --from earliest --count 1 {more}");
        let done = dir.run(&recv).success();
        assert_eq!(done.stderr, "", "{recv}");
        done.lines()
    };
    for (dir, more, expected) in [
        (&elsewhere, &*away, "1"),
        (&second, &format!("--token {token}"), "2"),
        (&first, "", "3"),
        (&elsewhere, &away, "4"),
        (&second, &format!("--token {token}"), "5"),
    ] {
        assert_eq!(next(dir, "known", more), [expected]);
    }

    // The cursor is taken on the waiting machine first, which has no such channel.
    let recv = "recv late --cursor k --from earliest --count 1";
    let mut early = second.spawn(&format!("{recv} --token {token}"));
    early.wait_for_line("there is no such channel; waiting for one");
    first.run_with_stdin("send late", b"1\n2\n3\n").success();
    assert_eq!(early.wait().success().stdout, b"1\n");
    assert_eq!(next(&elsewhere, "late", &away), ["2"]);
    assert_eq!(next(&first, "late", ""), ["3"]);
}

#[test]
fn a_member_that_is_gone_is_named_and_not_taken_for_a_program_of_this_machine() {
    let token = cluster_token();
    let [first, second, here] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let (holder, address) = serve(&second, &format!("--join {seed}"));
    second.run_with_stdin("send my_log", b"hello\n").success();
    let away = format!("--join {seed} --token {token}");
    let receiver = here.spawn(&format!("recv my_log --from earliest {away}"));
    receiver.wait_for_stdout(6);
    holder.kill();
    let failed = here.run(&format!("recv my_log --last 1 --no-follow {away}")).code(1).stderr;
    assert!(failed.contains(&format!("{address} has the channel and cannot be reached")), "{failed}");
    assert!(!failed.contains("data directory"), "{failed}");
}

#[test]
fn a_cluster_that_cannot_be_asked_is_not_one_without_the_channel() {
    let token = cluster_token();
    let [first, here] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    first.run_with_stdin("send my_log", b"hello\n").success();
    here.run_with_stdin("send other", b"x\n").success();
    let recv = |more: &str| here.run(&format!("recv my_log --last 1 --no-follow -q {more}")).code(1).stderr;
    let refused = recv(&format!("--join {seed} --token wrong"));
    assert!(refused.contains("AUTH_FAILED") && !refused.contains("there is no channel"), "{refused}");
    let unreachable = recv(&format!("--join 127.0.0.1:1 --token {token}"));
    assert!(unreachable.contains("127.0.0.1:1: "), "{unreachable}");
    assert!(recv("").contains("there is no channel my_log"));
}

#[test]
fn a_killed_program_s_list_of_the_cluster_s_nodes_is_not_used_for_long() {
    let dir = TestDir::new();
    dir.run_with_stdin("send other", b"x\n").success();
    let list = dir.path("data/seeds");
    std::fs::write(&list, "127.0.0.1:1\n").unwrap();
    let recv = || dir.run("recv my_log --no-follow -q").code(1).stderr;
    assert!(recv().contains("127.0.0.1:1: "));
    let long_ago = SystemTime::now() - Duration::from_secs(121);
    std::fs::File::options().write(true).open(&list).unwrap().set_modified(long_ago).unwrap();
    let missing = recv();
    assert!(missing.contains("there is no channel my_log"), "{missing}");
}

// NC-MEM-083
#[test]
fn a_node_whose_token_has_some_rights_only_is_told_why_it_cannot_join() {
    let [first, second] = [TestDir::new(), TestDir::new()];
    std::fs::write(first.path("reader"), "the token of a reader").unwrap();
    let (_first, seed) = serve(&first, "--grant read=reader");
    let join =
        format!("serve --listen 127.0.0.1:0 --join {seed} --token-file {}", first.path("reader").display());
    let warning = second.spawn(&join).wait_for_line("cannot join the cluster");
    assert!(warning.contains("lacks the right to join the cluster"), "{warning}");
}

#[test]
fn a_node_that_no_other_member_answers_says_what_to_check() {
    let token = cluster_token();
    let dir = TestDir::new();
    // It accepts no connections, so nothing but datagrams could reach it.
    let (mut node, _input) =
        dir.spawn_piped(&format!("send my_log --listen none --token {token} --join 127.0.0.1:1"));
    let warning = node.wait_for_line("no other member of the cluster has answered");
    assert!(warning.contains("same token") && warning.contains("UDP"), "{warning}");
}

#[test]
fn a_new_channel_is_found_once_though_a_program_runs_beside_its_holder() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    // This program has the data directory open, and is in no cluster.
    let _holder = second.spawn(&format!("recv other --token {token}"));
    wait_until("the receiver to open the directory", || second.path("data/socket").exists().then_some(()));
    let mut beside = second.spawn(&format!("serve --listen 127.0.0.1:0 --token {token} --join {seed}"));
    beside.wait_for_line("through it");
    let sent =
        second.run_with_stdin(&format!("send my_log --join {seed} --token {token}"), b"hello\n").success();
    // On a busy machine the sender meets the moment at which the receiver hands the directory over.
    let is_of_handover =
        |line: &str| ["waiting for it", "retrying", "connected"].iter().any(|end| line.ends_with(end));
    assert!(sent.stderr.lines().all(is_of_handover), "{}", sent.stderr);
    let found = second.run(&format!("find my_log --join {seed} --token {token}")).success().stdout;
    assert_eq!(found.iter().filter(|byte| **byte == b'\n').count(), 1, "the other program answers");
}

/// NC-MEM-085: the program that gets the connections is in no cluster; the one that accepts them is.
#[test]
fn a_member_beside_the_holder_of_its_directory_answers_for_the_cluster() {
    let token = cluster_token();
    let [first, second, away] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let _holder = crate::listening::keeper(&second, "my_log", b"hello\n");
    let mut beside = second.spawn(&format!("serve --listen 127.0.0.1:0 --token {token} --join {seed}"));
    let line = beside.wait_for_line("through it");
    let address = line.split([' ', ';']).find(|word| word.starts_with("127.0.0.1:")).unwrap();
    let join = format!("--join {address} --token {token}");
    wait_until("both members", || {
        let listed = away.run(&format!("members --json {join}")).success().lines();
        (listed.len() == 2).then_some(())
    });
    let found = away.run(&format!("find my_log {join}")).success().lines();
    assert_eq!(found, [format!("{address}/my_log")]);
    assert_eq!(away.run(&format!("recv my_log --last 1 --no-follow {join}")).success().lines(), ["hello"]);
}

#[test]
fn a_pattern_that_matches_nothing_here_says_how_to_receive_from_other_members() {
    let token = cluster_token();
    let [first, here] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    first.run_with_stdin("send logs/web", b"hello\n").success();
    let away = format!("--join {seed} --token {token}");
    let mut waiting = here.spawn(&format!("recv logs/* {away}"));
    let said = waiting.wait_for_line("no channel matches; waiting for one");
    assert!(said.contains("netchan ls --all") && said.contains("--all receives"), "{said}");
    let done = here.run(&format!("recv logs/* --from earliest --no-follow {away}")).code(1);
    assert!(done.stderr.contains("--all receives"), "{}", done.stderr);
    let there = here.run(&format!("recv {seed}/logs/* --from earliest --no-follow {away}")).success();
    assert_eq!((there.stdout, there.stderr), (b"hello\n".to_vec(), String::new()));
}

#[test]
fn a_network_without_multicast_is_reported() {
    let isolated = |command: &str| {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--net", "sh", "-c", command]);
        unshare
    };
    if !isolated("ip link set lo up").stderr(Stdio::null()).status().is_ok_and(|status| status.success()) {
        return netchan_suite::skip("network namespaces and the program ip");
    }
    let dir = TestDir::new();
    let mut command =
        isolated("ip link set lo up; exec \"$0\" serve --lan --listen 127.0.0.1:0 --token secret");
    command.arg(env!("CARGO_BIN_EXE_netchan")).current_dir(dir.path("")).env("NETCHAN_CONFIG", "none");
    command.env("NETCHAN_DATA_DIR", dir.path("data"));
    dir.spawn_command(command).wait_for_line("no network interface can be used for multicast DNS");
}

#[test]
fn members_and_the_places_of_a_channel_are_listed() {
    let token = cluster_token();
    let [first, second, alone] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (node, seed) = serve(&first, "--metrics 127.0.0.1:0");
    let metrics = node.stderr();
    let metrics = metrics.split("http://").nth(1).unwrap().split('/').next().unwrap().to_owned();
    let (leaving, address) = serve(&second, &format!("--join {seed}"));
    second.run_with_stdin("send logs/web", b"x\n").success();

    let states = || {
        let listed = first.run("members --json").success().stdout;
        let members = listed.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let members = members.map(|line| serde_json::from_slice::<Value>(line).unwrap());
        let mut states: Vec<_> = members
            .map(|member| format!("{} {}", member["addresses"][0].as_str().unwrap_or("-"), member["state"]))
            .collect();
        states.sort();
        states
    };
    wait_until("two members", || (states().len() == 2).then_some(()));
    assert!(states().contains(&format!("{address} \"member\"")), "{:?}", states());

    let target = format!("{address}/logs/web");
    assert_eq!(first.run("find logs/web").success().stdout, format!("{target}\n").into_bytes());
    let away = format!("--join {seed} --token {token}");
    assert_eq!(
        alone.run(&format!("find logs/web {away}")).success().stdout,
        format!("{target}\n").into_bytes()
    );
    let info = alone.run(&format!("info logs/web {away}")).success().stdout;
    assert!(String::from_utf8(info).unwrap().contains(&target));
    alone.run(&format!("recv logs/web --from earliest --no-follow {away}")).success();
    let nowhere = alone.run(&format!("recv nowhere --no-follow {away}")).code(1);
    assert!(nowhere.stderr.contains("there is no channel nowhere"), "{}", nowhere.stderr);
    assert!(!alone.path("data").exists(), "commands that only look create none");
    let info = first.run(&format!("info logs/web --token {token}")).success().stdout;
    assert!(String::from_utf8(info).unwrap().contains(&target));
    assert!(
        String::from_utf8(first.run(&format!("ls --all --token {token}")).success().stdout)
            .unwrap()
            .contains(&target)
    );
    let found = get(&metrics, "/channels/logs/web");
    assert!(found.starts_with("HTTP/1.1 200") && found.contains(&address), "{found}");
    assert!(get(&metrics, "/channels/nowhere").starts_with("HTTP/1.1 404"));
    assert!(
        first.run("find nowhere").code(1).stderr.contains("no node of the cluster has a channel nowhere")
    );

    leaving.signal("TERM");
    leaving.wait().success();
    wait_until("one to have left", || states().contains(&format!("{address} \"left\"")).then_some(()));
    assert!(alone.run("members").code(1).stderr.contains("--join"));
}

#[test]
fn all_nodes_with_a_channel_are_found_at_the_first_question() {
    let token = cluster_token();
    let [first, second, alone] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let (_second, other) = serve(&second, &format!("--join {seed}"));
    let away = format!("--join {seed} --token {token}");
    wait_until("two members", || {
        (alone.run(&format!("members {away}")).success().lines().len() == 3).then_some(())
    });
    for name in ["found", "received", "read"] {
        first.run_with_stdin(&format!("send {name}"), format!("{seed}/{name}\n").as_bytes()).success();
        second.run_with_stdin(&format!("send {name}"), format!("{other}/{name}\n").as_bytes()).success();
    }
    let find = |name: &str| alone.run(&format!("find {name} {away}")).success().lines();
    let found = find("found");
    assert!(found.len() == 2 && found.contains(&format!("{other}/found")), "{found:?}");

    // Each time from the same node, which `find` prints first.
    for name in ["received", "read"] {
        let recv = || alone.run(&format!("recv {name} --from earliest -n 1 {away}")).success().lines();
        let received = [recv(), recv()].concat();
        assert_eq!(received, vec![find(name)[0].clone(); 2]);
    }
}

#[test]
fn a_node_that_starts_beside_another_program_joins_its_machine_too() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    // This program has the data directory open, and is in no cluster.
    let early = second.spawn(&format!("recv my_log -n 1 --from earliest --token {token}"));
    wait_until("the receiver to open the directory", || second.path("data/socket").exists().then_some(()));
    let mut beside = second.spawn(&format!("serve --listen 127.0.0.1:0 --token {token} --join {seed}"));
    beside.wait_for_line("through it");
    first.run_with_stdin("send my_log", b"hello\n").success();
    assert_eq!(
        second.run(&format!("find my_log --token {token}")).success().stdout,
        format!("{seed}/my_log\n").into_bytes()
    );
    assert_eq!(early.wait().success().stdout, b"hello\n");
}

#[test]
fn a_program_beside_the_first_node_of_a_cluster_finds_the_channels_of_later_ones() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let [first, second] = [TestDir::new(), TestDir::new()];
    let token = "--token a-token-that-nobody-guesses";
    // This program has the data directory open, and is in no cluster.
    let early = first.spawn(&format!("recv my_log -n 1 --from earliest {token}"));
    wait_until("the receiver to open the directory", || first.path("data/socket").exists().then_some(()));
    let mut beside = first.spawn(&format!("serve --listen 0.0.0.0:0 {token}"));
    let line = beside.wait_for_line("through it");
    let address = line.split([' ', ';']).find(|word| word.starts_with("0.0.0.0:")).unwrap();
    let seed = address.replace("0.0.0.0", "127.0.0.1");
    let (_joined, _) = second.serve(&format!("--join {seed} {token}"));
    wait_until("both members", || {
        // The receiver hands the directory over, and the node's earlier ID is listed as one that has left.
        let listed = first.run(&format!("members --json {token}")).lines();
        (listed.iter().filter(|member| !member.contains(r#""state":"left""#)).count() == 2).then_some(())
    });
    second.run_with_stdin("send my_log", b"hello\n").success();
    assert_eq!(early.wait().success().stdout, b"hello\n");
}

#[test]
fn a_channel_is_received_from_the_cluster_that_the_command_names() {
    let token = cluster_token();
    let [first, second, here] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let [(_first, seed), (_second, other)] = [serve(&first, ""), serve(&second, "")];
    let (_here, _) = serve(&here, &format!("--join {seed}"));
    first.run_with_stdin("send my_log", b"of this cluster\n").success();
    second.run_with_stdin("send my_log", b"of the other\n").success();
    wait_until("this machine's node to find one", || {
        (here.run(&format!("find my_log --token {token}")).lines().len() == 1).then_some(())
    });
    let recv = |join: &str| {
        let recv = format!("recv my_log --from earliest --no-follow --token {token} --join {join}");
        here.run(&recv).success().stdout
    };
    assert_eq!(recv(&other), b"of the other\n");
    assert_eq!(recv(&seed), b"of this cluster\n");
}

#[test]
fn all_partitions_are_received_by_the_name_of_their_channel() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let (_second, _) = serve(&second, &format!("--join {seed}"));
    first.run_with_stdin("send parts --partitions 2", b"1\n2\n3\n").success();
    let mut lines =
        second.run(&format!("recv parts --from earliest --no-follow --token {token}")).success().lines();
    lines.sort();
    assert_eq!(lines, ["1", "2", "3"]);
}

#[test]
fn partitions_are_found_by_pattern_number_and_position() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_second, seed) = serve(&second, "");
    let (holder, _) = serve(&first, &format!("--join {seed}"));
    let send = || first.run_with_stdin("send parts --partitions 2", b"1\n2\n3\n4\n").success();
    send();
    wait_until("the holder", || second.run(&format!("find parts --token {token}")).lines().pop());
    let recv = |args: &str| second.run(&format!("recv {args} --no-follow --token {token}"));
    for (args, count) in [
        ("parts@* --from earliest", 4),
        ("parts@* --last 3", 3),
        ("parts@1 --from earliest", 2),
        ("parts --partition 1 --from earliest", 2),
        ("parts --position at --from earliest", 4),
        ("parts --position at", 0),
    ] {
        assert_eq!(recv(args).success().lines().len(), count, "{args}");
    }
    send();
    holder.signal("TERM");
    holder.wait();
    recv("parts --position at").code(1);
    let _holder = serve(&first, &format!("--join {seed}"));
    wait_until("the holder", || second.run(&format!("find parts --token {token}")).lines().pop());
    assert_eq!(recv("parts --position at").success().lines().len(), 4);
}

#[test]
fn a_receiver_stays_with_its_node_though_another_has_the_same_name() {
    let token = cluster_token();
    let hosts = [TestDir::new(), TestDir::new(), TestDir::new()];
    let (seed_node, seed) = serve(&hosts[0], "");
    let (other_node, other) = serve(&hosts[1], &format!("--join {seed}"));
    let (_here, _) = serve(&hosts[2], &format!("--join {seed}"));
    for (host, line) in hosts.iter().zip(["0\n", "1\n"]) {
        host.run_with_stdin("send temp", line.as_bytes()).success();
    }
    let mut receiver = hosts[2].spawn(&format!("recv temp --from earliest --token {token}"));
    receiver.wait_for_stdout(2);
    let used = usize::from(receiver.stdout() == b"1\n");
    let (nodes, addresses) = ([Some(seed_node), Some(other_node)], [seed, other]);
    let [mut first, mut second] = nodes;
    [&mut first, &mut second][used].take().unwrap().kill();
    // It says so only after several attempts, in which it could have turned to the other node.
    receiver.wait_for_line("retrying");
    let (_again, _) = hosts[used].serve(&format!("--token {token} --listen {}", addresses[used]));
    hosts[used].run_with_stdin("send temp", b"more\n").success();
    receiver.wait_for_stdout(7);
    assert!(receiver.kill().stdout.ends_with(b"\nmore\n"));
}

#[test]
fn callers_and_workers_find_a_channel_by_its_name() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let (_second, _) = serve(&second, &format!("--join {seed}"));
    first.run("create jobs").success();
    let mut worker = second.spawn(&format!("-v work jobs --token {token} -- cat"));
    worker.wait_for_line("working");
    let called = second.run_with_stdin(&format!("call jobs --token {token}"), b"one\n").success();
    assert_eq!(called.stdout, b"one\n");
    assert!(second.run("ls").success().stdout.is_empty(), "no second channel of the name was created");
    second.run(&format!("work jobs --group all --no-follow --token {token} -- touch ran")).success();
    assert!(second.path("ran").exists());
    // What is nowhere is created here.
    second.run_with_stdin(&format!("call new --token {token} --timeout 1s"), b"one\n").code(5);
    second.run("info new").success();
}

#[test]
fn a_node_that_takes_a_senders_place_in_the_cluster_is_found_at_its_port() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let address = netchan_suite::free_address();
    let options = format!("--listen {address} --join {seed} --token {token}");
    let (mut sender, stdin) = second.spawn_piped(&format!("-v send my_log {options}"));
    (&stdin).write_all(b"one\n").unwrap();
    sender.wait_for_line("sending to my_log");
    let mut node = second.spawn(&format!("serve {options}"));
    node.wait_for_line("another program");
    drop(stdin);
    sender.wait().success();
    // This line has no address if the node got the directory before the sender had left the port.
    node.wait_for_line("serving");
    let find = || first.run("find my_log").stdout == format!("{address}/my_log\n").into_bytes();
    wait_until("the node to be found", || find().then_some(()));
    let listed = first.run(&format!("ls --all --token {token}")).success();
    assert_eq!(listed.stderr, "", "no other node is gone");
}

#[test]
fn commands_say_which_channels_of_the_cluster_they_leave_out() {
    let token = cluster_token();
    let [first, second, third] = [TestDir::new(), TestDir::new(), TestDir::new()];
    let says = |dir: &TestDir, args: &str, text: &str| {
        let says = || dir.run(&format!("{args} --token {token}")).stderr.contains(text);
        wait_until(&format!("{args} to say {text:?}"), || says().then_some(()));
    };
    let (_first, seed) = serve(&first, "");
    says(&first, "ls --all", "knows no other member");
    let (node, _) = serve(&second, &format!("--join {seed}"));
    let (_third, _) = serve(&third, &format!("--join {seed}"));
    first.run("create twice").success();
    wait_until("the channel to be found", || second.run("find twice").status.success().then_some(()));
    second.run(&format!("send twice --listen none --token {token}")).success();
    for args in [
        "recv twice --no-follow",
        "info twice",
        "call twice",
        &format!("work twice --no-follow --token {token} -- true"),
    ] {
        says(&third, args, "several nodes have a channel twice");
    }
    says(&first, "-v recv t* --no-follow", "A pattern selects channels of one node");
    says(
        &TestDir::new(),
        &format!("recv t* --no-follow --join {seed}"),
        "A pattern selects channels of one node",
    );
    node.signal("TERM");
    says(&third, "find other", "it may be on one that is gone");
}

#[test]
fn a_node_whose_address_a_sender_has_says_that_it_does_not_join_yet() {
    let token = cluster_token();
    let [first, second] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let options = format!("--listen {} --token {token}", netchan_suite::free_address());
    let (mut sender, _stdin) = second.spawn_piped(&format!("-v send my_log {options}"));
    sender.wait_for_line("sending to my_log");
    // A sender that runs may return the directory at once, and then the node has nothing to say.
    sender.signal("STOP");
    second.spawn(&format!("serve {options} --join {seed}")).wait_for_line("joins no cluster");
}

#[test]
fn commands_that_name_a_cluster_say_when_they_use_this_machine_alone() {
    let token = cluster_token();
    let [first, here] = [TestDir::new(), TestDir::new()];
    let (_first, seed) = serve(&first, "");
    let said = |args: &str| here.run(&format!("{args} --join {seed} --token {token}")).success().stderr;
    let all = format!("netchan ls --all --join {seed}");
    let send = "send logs/web --listen 127.0.0.1:0";
    for (args, advice) in [
        ("ls", &*all),
        (send, &format!("netchan serve --join {seed}")),
        ("ls logs/", &all),
        ("info logs/*", &all),
        ("recv logs/* --from earliest --no-follow", "--all receives"),
    ] {
        let text = said(args);
        assert_eq!(text.matches(advice).count(), 1, "{args}: {text}");
        assert_eq!(said(&format!("{args} -q")), "");
    }
    assert_eq!(said(&format!("ls {seed}")), "");
    assert_eq!(said(&format!("send {seed}/x")), "");
    let _here = serve(&here, &format!("--join {seed}"));
    assert_eq!(said(send), "");
}

#[test]
fn clusters_with_one_token_become_one_when_an_address_passes_from_one_to_the_other() {
    let [first, second, failing, heir] = [(); 4].map(|()| TestDir::new());
    let first_knows = |name: &str| {
        let listed = first.run("members").success().lines();
        listed.iter().any(|line| line.starts_with(name)).then_some(())
    };
    let address = netchan_suite::free_address();
    let (_first, seed) = serve(&first, "--name first");
    let (failing_node, _) = serve(&failing, &format!("--name failing --listen {address} --join {seed}"));
    wait_until("the first cluster", || first_knows("failing"));
    drop(failing_node);

    let (_second, seed) = serve(&second, "--name second");
    let _heir = serve(&heir, &format!("--name heir --listen {address} --join {seed}"));
    wait_until("the clusters to become one", || first_knows("second"));
}
