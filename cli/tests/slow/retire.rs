//! Hosts that end for good: `netchan retire`, and the collectors that forget them.

use std::fs;
use std::io::{ErrorKind, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::program::{Output, Process, Random, TestDir, assert_same, has_line_with, wait_until};

const RECV: &str = "recv ** --all --from earliest --position at --cursor archive";

/// A permanent node, which hosts join.
struct Cluster {
    _seed: Process,
    dir: TestDir,
    ip: String,
    token: String,
    join: String,
}

struct Host {
    name: String,
    address: String,
    node: Process,
}

impl Cluster {
    fn new() -> Cluster {
        Cluster::at("127.0.0.1".to_owned())
    }

    fn at(ip: String) -> Cluster {
        let dir = TestDir::new();
        let token = format!("--token {}", dir.path("token").display());
        let (seed, address) = dir.serve(&format!("--data-dir seed --listen {ip}:0 {token}"));
        let join = format!("--join {address}");
        Cluster { _seed: seed, dir, ip, token, join }
    }

    fn spawn(&self, command: &str) -> Process {
        self.dir.spawn(&format!("{command} {} {}", self.join, self.token))
    }

    fn run(&self, command: &str) -> Output {
        self.spawn(command).wait()
    }

    fn start_at(&self, name: &str, port: u64) -> Host {
        let mut node =
            self.spawn(&format!("serve --data-dir {name} --name {name} --listen {}:{port}", self.ip));
        let address = node.wait_until_serving();
        Host { name: name.to_owned(), address, node }
    }

    /// Starts a host, whose channel `app` gets these lines.
    fn start(&self, name: &str, lines: &str) -> Host {
        let host = self.start_at(name, 0);
        self.send(name, lines);
        self.wait_for_member(name, true);
        host
    }

    fn stop(&self, host: Host) {
        host.node.signal("TERM");
        host.node.wait().success();
        self.wait_for_member(&host.name, false);
    }

    fn wait_for_member(&self, name: &str, is_member: bool) {
        wait_until(&format!("{name} to come or go"), || {
            let members = self.run("members --json").success().lines().join("\n");
            (has_line_with(&members, &[&format!("\"{name}\""), "\"member\""]) == is_member).then_some(())
        });
    }

    fn send(&self, name: &str, lines: &str) {
        // A pipe, because hosts send at the same time, and `TestDir::send` has one file for its input.
        let (sender, mut input) = self.dir.spawn_piped(&format!("send app --data-dir {name} --listen none"));
        input.write_all(lines.as_bytes()).unwrap();
        drop(input);
        sender.wait().success();
    }

    fn retire(&self, name: &str, wait: &str) -> Output {
        self.run(&format!("retire app --cursor archive --data-dir {name} --wait {wait}"))
    }

    fn collect(&self) -> Output {
        self.run(&format!("{RECV} --no-follow"))
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path(file)).unwrap_or_default()
    }
}

#[track_caller]
fn assert_says(done: &Output, words: &str) {
    assert!(done.stderr.contains(words), "{}", done.stderr);
}

// NC-HST-022, NC-HST-023
#[test]
fn a_host_retires_only_when_all_is_collected_and_is_then_forgotten() {
    let cluster = Cluster::new();
    let (host, other) = (cluster.start("web1", "a\n"), cluster.start("other", ""));
    assert_says(&cluster.retire("web1", "0s").code(1), "no collector has read it");
    assert_eq!(cluster.collect().success().lines(), ["a"]);
    assert_says(&cluster.run("retire ap --cursor archive --data-dir web1").code(1), "no channel matches");
    assert_says(&cluster.retire("web1", "0s --cursor second").code(1), "second");

    let (sender, mut input) = cluster.dir.spawn_piped("send app --data-dir web1 --listen none");
    writeln!(input, "b").unwrap();
    cluster.dir.run("recv app --data-dir web1 --from 1 --count 1").success();
    assert_says(&cluster.retire("web1", "0s").code(1), "a sender is still connected");
    drop(input);
    sender.wait().success();
    wait_until("the sender to be gone", || {
        cluster.retire("web1", "0s").code(1).stderr.find("at offset 1, and the channel ends at 2")
    });

    // It knows the node that this machine has joined.
    let retiring =
        cluster.dir.spawn(&format!("retire ** --cursor archive --data-dir web1 --wait 3m {}", cluster.token));
    assert_eq!(cluster.collect().success().lines(), ["b"]);
    retiring.wait().success();
    assert!(cluster.read("at").contains("web1"));
    cluster.stop(host);
    for _ in 0..2 {
        let collected = cluster.collect().success();
        assert!(collected.stdout.is_empty() && !cluster.read("at").contains("web1"));
    }
    // Any member leads to the notices.
    let through_other = format!("recv app --all --no-follow --join {} {}", other.address, cluster.token);
    wait_until("a run without a missing node", || {
        cluster.dir.run(&through_other).status.success().then_some(())
    });
}

// NC-HST-010
#[test]
fn the_position_file_decides_and_the_cursor_follows_it() {
    for target in ["app", "a*"] {
        let dir = TestDir::new();
        dir.run_with_stdin("send app --listen none", b"a\nb\nc\n").success();
        let recv = format!("recv {target} --from earliest --count 1 --position at --cursor archive");
        for (line, offset) in [("a", 1), ("b", 2)] {
            assert_eq!(dir.run(&recv).success().lines(), [line]);
            let cursors = dir.run("cursor ls --json").success().lines().concat();
            assert!(cursors.contains(&format!("\"offset\":{offset}")), "{cursors}");
            dir.run("cursor set app archive --from latest").success();
        }
        dir.run("retire app --cursor archive --wait 0s").success();
    }
}

#[test]
fn every_kind_of_collector_lets_a_host_retire_and_does_not_miss_it() {
    let cluster = Cluster::new();
    let host = cluster.start("web1", "{\"id\":1}\n");
    let (copy, load) = ("copy app all --all --cursor copy", "load app db --key-field id --all --cursor load");
    let recv = "recv app --all --from earliest --cursor archive";
    let work = |more| {
        cluster.dir.spawn(&format!("work app --all {} {} {more} -- true", cluster.join, cluster.token))
    };
    let mut collectors =
        [&format!("{copy} --follow"), &format!("{load} --follow"), recv].map(|it| cluster.spawn(it));
    let worker = work("");
    cluster.retire("web1", "3m --cursor copy --cursor load --cursor workers").success();
    cluster.stop(host);
    for collector in &mut collectors {
        collector.wait_for_line("has retired");
        assert!(!collector.stderr().contains("are lost"), "{}", collector.stderr());
    }
    drop((collectors, worker));
    for once in [copy, load, &format!("{recv} --no-follow")] {
        cluster.run(once).success();
    }
    assert_eq!(cluster.dir.run("recv all --from earliest --no-follow").success().lines(), ["{\"id\":1}"]);
    let database = rusqlite::Connection::open(cluster.dir.path("db")).unwrap();
    let rows =
        |table| database.query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get::<_, i64>(0));
    assert_eq!((rows("app").unwrap(), rows("netchan_positions").unwrap()), (1, 0));
    let _next = cluster.start("web2", "job\n");
    work("--no-follow").wait().success();
}

// NC-HST-022, NC-HST-023
#[test]
fn a_collector_says_once_what_it_has_lost() {
    let cluster = Cluster::new();
    let (vanishing, retiring) = (cluster.start("web1", "a\n"), cluster.start("web2", "b\n"));
    let slow = || cluster.run("recv app --all --from earliest --no-follow --position slow");
    slow().success();
    cluster.send("web2", "c\nd\n");
    cluster.collect().success();
    cluster.retire("web2", "3m").success();
    cluster.stop(retiring);
    assert_says(&slow().code(3), "the offsets 1 to 2 of app");
    slow().success();

    assert_says(&cluster.run("retire --gone web1").code(1), "is running");
    assert_says(&cluster.run("retire --gone web3").code(1), "no node web3");
    cluster.stop(vanishing);
    slow().code(1);
    let mut following = cluster.spawn(RECV);
    following.wait_for_line("retrying");
    cluster.run("retire --gone web1").success();
    following.wait_for_line_with(&["web1", "from offset 1 on"]);
    assert_says(&slow().code(3), "app from offset 1 on, whose end is unknown");
    slow().success();
}

// NC-HST-027
#[test]
fn records_that_are_sent_after_a_retirement_are_reported_but_a_deleted_channel_is_no_loss() {
    let cluster = Cluster::new();
    let host = cluster.start("web1", "a\n");
    cluster.dir.run_with_stdin("send scratch --data-dir web1 --listen none", b"x\n").success();
    cluster.collect().success();
    cluster.dir.run("rm scratch --data-dir web1 --yes").success();
    cluster.retire("web1", "3m").success();
    cluster.send("web1", "b\nc\n");
    cluster.stop(host);
    assert_says(&cluster.collect().code(3), "these are lost: the offsets 1 to 2 of app\n");
}

#[test]
fn a_channel_that_is_deleted_before_its_commit_does_not_end_the_collector() {
    let cluster = Cluster::new();
    let _host = cluster.start("web1", "a\n");
    let recv = format!("{RECV} --no-follow {} {} --exec", cluster.join, cluster.token);
    let delete = format!("{} rm app --data-dir web1 --yes", env!("CARGO_BIN_EXE_netchan"));
    cluster.dir.spawn_with(&recv, &delete).wait().success();
}

// NC-HST-024, NC-HST-025
#[test]
fn a_disk_that_returns_is_read_from_its_cursor_and_missed_again() {
    let cluster = Cluster::new();
    let host = cluster.start("web1", "a\n");
    cluster.collect().success();
    cluster.retire("web1", "3m").success();
    cluster.stop(host);
    cluster.collect().success();

    let host = cluster.start("web1", "b\n");
    assert_eq!(cluster.collect().success().lines(), ["b"]);
    let first_run = "recv app --all --from earliest --no-follow --position new --cursor archive";
    assert_eq!(cluster.run(first_run).success().lines(), ["a", "b"]);
    let notice = cluster.dir.run("recv netchan.retired --data-dir seed --from 1 --count 1").success();
    assert!(notice.stdout.starts_with(b"back1 "));
    cluster.stop(host);
    assert_says(&cluster.collect().code(1), "web1");
}

// NC-HST-025
#[test]
fn the_logs_of_a_retired_host_are_not_read_again_when_its_bucket_is_restored() {
    let cluster = Cluster::new();
    let bucket = format!("file://{}", cluster.dir.path("bucket").display());
    let mut node = cluster
        .spawn(&format!("serve --data-dir web1 --name web1 --listen {}:0 --bucket {bucket}", cluster.ip));
    let host = Host { name: "web1".to_owned(), address: node.wait_until_serving(), node };
    cluster.send("web1", "a\n");
    cluster.wait_for_member("web1", true);
    let _running = cluster.spawn("recv app --all --from earliest --position running --output all");
    wait_until("the first record", || (cluster.read("all") == "a\n").then_some(()));
    assert_eq!(cluster.collect().success().lines(), ["a"]);
    cluster.retire("web1", "3m").success();
    cluster.stop(host);
    cluster.collect().success();
    wait_until("the position to be dropped", || (!cluster.read("running").contains("web1")).then_some(()));

    cluster.dir.run(&format!("restore {bucket} --data-dir web2")).success();
    let _restored = cluster.start("web2", "b\n");
    // A restore tells each cursor of a roll-back.
    assert_eq!(cluster.collect().code(4).lines(), ["b"]);
    let all = wait_until("the next record", || Some(cluster.read("all")).filter(|all| all.contains('b')));
    assert_eq!(all, "a\nb\n");
}

/// `NETCHAN_HOSTS=300` runs the whole campaign.
#[test]
fn hosts_retire_and_lose_their_disks_while_the_collector_is_killed() {
    let count: u64 = std::env::var("NETCHAN_HOSTS").map_or(20, |count| count.parse().unwrap());
    // No other test dials this address.
    let cluster = Cluster::at(format!("127.65.{}.1", std::process::id() % 256));
    let _living = cluster.start("living", "living\n");
    let lines = |number| (0..50).map(|line| format!("{number} {line}\n")).collect::<String>();
    let (next, collect) = (AtomicU64::new(0), format!("{RECV} --output all"));
    let live = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|number| *number < count);
        let ended = numbers.map(|number| {
            let Host { name, address, node } = cluster.start_at(&format!("pod{number}"), 6500 + number);
            cluster.send(&name, &lines(number));
            cluster.retire(&name, "170s").success();
            node.signal("TERM");
            node.wait().success();
            fs::remove_dir_all(cluster.dir.path(&name)).unwrap();
            address
        });
        ended.collect::<Vec<_>>()
    };
    let (mut collector, mut random) = (cluster.spawn(&collect), Random(65));
    let addresses: Vec<String> = std::thread::scope(|scope| {
        let hosts: Vec<_> = (0..10).map(|_| scope.spawn(live)).collect();
        for kill in 1..=count / 10 {
            wait_until("ten more hosts", || (next.load(Ordering::Relaxed) >= 10 * kill).then_some(()));
            random.pause(Duration::from_secs(2));
            collector.child.kill().unwrap();
            collector.child.wait().unwrap();
            assert!(!collector.stderr().contains("are lost"), "{}", collector.stderr());
            collector = cluster.spawn(&collect);
        }
        hosts.into_iter().flat_map(|host| host.join().unwrap()).collect()
    });
    let is_tidy = |positions: String| positions.contains("living") && !positions.contains("pod");
    wait_until("all hosts to be forgotten", || is_tidy(cluster.read("at")).then_some(()));

    let listeners: Vec<_> = addresses.iter().map(|address| TcpListener::bind(address).unwrap()).collect();
    std::thread::sleep(Duration::from_millis(100 * count));
    drop(collector);
    cluster.run(&format!("{collect} --no-follow")).success();
    for listener in listeners {
        listener.set_nonblocking(true).unwrap();
        assert_eq!(listener.accept().map(drop).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    }
    let (all, expected) = (cluster.read("all"), (0..count).map(lines).collect::<String>() + "living\n");
    let sorted = |text: &str| {
        let mut lines: Vec<_> = text.split_inclusive('\n').collect();
        lines.sort_unstable();
        lines.concat().into_bytes()
    };
    assert_same(&sorted(&all), &sorted(&expected), "the collected lines");
    assert!(is_tidy(cluster.read("at")));
    println!(
        "{count} hosts, {} kills: {} lines, each once; no retired host was dialled",
        count / 10,
        all.lines().count()
    );
}
