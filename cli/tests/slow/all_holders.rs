//! `--all`: one name or pattern on all nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::program::{Output, Process, Random, TestDir, wait_until};

/// A seed without channels, and the nodes `a` and `b` with two records in `app`.
struct Fleet {
    dir: TestDir,
    token: String,
    join: String,
    nodes: BTreeMap<&'static str, (Process, String)>,
}

impl Fleet {
    fn new() -> Fleet {
        let dir = TestDir::new();
        // Another test may get the port of a node that is killed.
        let token = format!("--token {}", dir.path("token").display());
        let mut fleet = Fleet { dir, token, join: String::new(), nodes: BTreeMap::new() };
        fleet.start("seed");
        for (node, line) in [("a", "a1"), ("b", "b1"), ("b", "b2"), ("a", "a2")] {
            fleet.send(node, "app", line);
        }
        fleet.start("a");
        fleet.start("b");
        fleet
    }

    fn start(&mut self, name: &'static str) {
        let mut node = self.spawn(&format!("serve --data-dir {name} --listen 127.0.0.1:0"));
        let address = node.wait_until_serving();
        if self.join.is_empty() {
            self.join = format!("--join {address}");
        }
        wait_until("the node to join", || {
            self.run("members").lines().into_iter().find(|line| line.contains(&address))
        });
        self.nodes.insert(name, (node, address));
    }

    /// Returns the address that it had.
    fn kill(&mut self, name: &str) -> String {
        self.nodes.remove(name).unwrap().1
    }

    fn send(&self, node: &str, channel: &str, line: &str) {
        self.dir.send_lines(&format!("{channel} --data-dir {node}"), &[line]);
    }

    fn spawn(&self, command: &str) -> Process {
        self.dir.spawn(&format!("{command} {} {}", self.join, self.token))
    }

    fn run(&self, command: &str) -> Output {
        self.spawn(command).wait()
    }

    #[track_caller]
    fn recv(&self, options: &str) -> Vec<String> {
        self.run(&format!("recv app --all --no-follow --merge {options}")).success().lines()
    }
}

fn sorted(bytes: &[u8]) -> Vec<String> {
    let mut lines: Vec<_> = String::from_utf8_lossy(bytes).lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

// NC-ALL-001, NC-ALL-004, NC-ALL-009
#[test]
fn each_record_says_its_node_and_all_starts_count_over_the_cluster() {
    let mut fleet = Fleet::new();
    fleet.send("a", "apple", "not meant");
    assert_eq!(fleet.recv("--from earliest"), ["a1", "b1", "b2", "a2"]);
    assert_eq!(fleet.recv("--last 3"), ["b1", "b2", "a2"]);
    for newest in ["--last 1 --each", "--current", "--current --each-key", "--last 2 --filter size==2"] {
        assert_eq!(fleet.recv(newest), ["b2", "a2"], "{newest}");
    }
    assert_eq!(fleet.run("recv app --all --merge --until now").success().lines(), ["a1", "b1", "b2", "a2"]);

    let json = |line: &String| serde_json::from_str::<Value>(line).unwrap();
    let found = json(&fleet.run("find appl* --json").success().lines()[0]);
    assert_eq!(found["channel"], "apple");
    assert_eq!(fleet.run("find ap*").success().lines().len(), 3);
    let line = &fleet.recv("--last 1 --json")[0];
    assert_eq!((&json(line)["node"], &json(line)["node_name"]), (&found["node"], &found["name"]));
    let (id, name) = (found["node"].as_str().unwrap(), found["name"].as_str().unwrap());
    assert_eq!(fleet.recv("--last 1 --format %N/%n"), [format!("{id}/{name}")]);
    assert!(fleet.recv("--last 1 --exec env").contains(&format!("NETCHAN_NODE={id}")));
    fleet.send("b", "again --json", line);
    fleet.run("recv app --format %n").code(2);
    fleet.run("recv missing --all --no-follow").code(1);

    fleet.send("c", "app --partitions 2 --key k", "c1");
    fleet.start("c");
    fleet.send("data", "app", "of this machine");
    assert_eq!(fleet.recv("--last 2"), ["c1", "of this machine"]);
    let by_address = format!("recv {}/app --all --no-follow --last 1", fleet.nodes["a"].1);
    wait_until("a to know c", || (fleet.run(&by_address).stdout == b"c1\n").then_some(()));
}

// NC-ALL-006, NC-ALL-007, NC-ALL-008
#[test]
fn a_position_or_cursor_outlasts_a_node_that_is_down_and_reads_a_new_one_whole() {
    for saved in ["--position at", "--cursor k"] {
        let mut fleet = Fleet::new();
        assert_eq!(fleet.recv(saved), ["a1", "b1", "b2", "a2"]);
        for node in ["a", "b", "c"] {
            fleet.send(node, "app", &format!("{node}3"));
        }
        fleet.start("c");
        let address = fleet.kill("b");
        let partial = fleet.run(&format!("recv app --all --no-follow {saved}")).code(1);
        assert_eq!(sorted(&partial.stdout), ["a3", "c3"], "{saved}");
        assert!(partial.stderr.contains(&address), "{}", partial.stderr);
        fleet.start("b");
        assert_eq!(fleet.recv(saved), ["b3"]);
        assert!(fleet.recv(saved).is_empty());

        let absent = format!("recv later --all --no-follow {saved}2");
        fleet.run(&absent).code(1);
        fleet.send("a", "later", "first");
        assert_eq!(fleet.run(&absent).success().lines(), ["first"], "{saved}");
    }
}

// NC-ALL-010
#[test]
fn a_collector_with_a_cursor_goes_on_without_its_seed_and_without_a_holder() {
    let mut fleet = Fleet::new();
    let mut collector = fleet.spawn("recv app --all --from earliest --cursor k --commit-every 2s");
    collector.wait_for_stdout(12);
    fleet.kill("b");
    collector.wait_for_line("retrying");
    fleet.kill("seed");
    fleet.join = format!("--join {}", fleet.nodes["a"].1);
    fleet.send("a", "app", "a3");
    let cursors = || fleet.dir.run("cursor ls --json --data-dir a").success().lines().concat();
    wait_until("a commit", || cursors().contains(r#""offset":3"#).then_some(()));
    fleet.send("b", "app", "b3");
    fleet.start("b");
    assert_eq!(sorted(&collector.wait_for_stdout(18)), ["a1", "a2", "a3", "b1", "b2", "b3"]);
    collector.signal("TERM");
    collector.wait().code(143);
    assert!(fleet.run("recv app --all --no-follow --cursor k").stdout.is_empty());
}

#[test]
fn the_position_file_of_one_node_carries_over_to_all_but_not_back() {
    let fleet = Fleet::new();
    let one =
        format!("recv {}/app --from earliest --no-follow --position at --output out/", fleet.nodes["a"].1);
    fleet.run(&one).success();
    fleet.send("a", "app", "a3");
    for _ in 0..2 {
        fleet.recv("--position at --output out/");
        assert_eq!(fs::read_to_string(fleet.dir.path("out/app.log")).unwrap(), "a1\na2\nb1\nb2\na3\n");
    }
    assert!(fleet.run(&one).code(1).stderr.contains("--all"));
    fleet.run("recv other --all --no-follow --position at --output out/").code(1);

    // The holders are known from the file alone.
    fleet.send("data", "app", "here");
    let alone = fleet.dir.run("recv app --all --no-follow --position at --output out/").code(1);
    assert_eq!(alone.stderr.matches("not in the cluster").count(), 2, "{}", alone.stderr);
}

#[test]
fn without_all_a_cursor_or_a_position_in_partitions_leads_to_its_own_holder() {
    let fleet = Fleet::new();
    for node in ["a", "b"] {
        for number in 1..=2 {
            fleet.send(node, "parts --partitions 2 --key k", &format!("{node}{number}"));
        }
    }
    for (channel, option) in [("app", "--cursor"), ("parts", "--position")] {
        for node in ["a", "b"] {
            let next = |at: &str| {
                fleet.run(&format!("recv {at}{channel} {option} of-{node} --from earliest --no-follow -n 1"))
            };
            next(&format!("{}/", fleet.nodes[node].1)).success();
            assert_eq!(next("").success().lines(), [format!("{node}2")], "{option}");
        }
    }
}

#[test]
fn a_machine_whose_own_member_is_down_reads_those_that_it_remembers() {
    let mut fleet = Fleet::new();
    let knows_b = |text: &String| text.contains(&fleet.nodes["b"].1);
    wait_until("a to remember b", || fs::read_to_string(fleet.dir.path("a/members")).ok().filter(knows_b));
    fleet.kill("a");
    fleet.join.clear();
    assert_eq!(fleet.recv("--from earliest --data-dir a"), ["a1", "b1", "b2", "a2"]);
}

#[test]
fn a_collector_that_waits_for_its_seed_gets_what_was_sent_meanwhile_and_no_more() {
    let mut fleet = Fleet::new();
    let address = netchan_suite::free_address().to_string();
    fleet.join = format!("--join {address}");
    fleet.send("c", "app", "old");
    fleet.send("data", "other", "x");
    let mut collector = fleet.spawn("recv app --all -n 1");
    collector.wait_for_line("retrying");
    fleet.send("c", "app", "new");
    let _seed = fleet.spawn(&format!("serve --data-dir c --listen {address}"));
    assert_eq!(collector.wait().success().lines(), ["new"]);
}

#[test]
fn a_batch_that_fails_comes_again_from_every_node() {
    let fleet = Fleet::new();
    let batch = "--from earliest --position at --batch 10 --exec";
    fleet.run(&format!("recv app --all --no-follow --merge {batch} false")).code(5);
    assert_eq!(fleet.recv(&format!("{batch} cat")), ["a1", "b1", "b2", "a2"]);
}

#[test]
fn copy_collects_each_record_once_also_into_a_channel_of_the_same_name() {
    let mut fleet = Fleet::new();
    let copied = |fleet: &Fleet, format: &str| {
        sorted(&fleet.dir.run(&format!("recv app --from earliest --no-follow --format {format}")).stdout)
    };
    fleet.run("copy app app --all").success();
    fleet.kill("b");
    fleet.send("a", "app", "a3");
    fleet.send("b", "app", "b3");
    fleet.run("copy app app --all").code(1);
    assert_eq!(copied(&fleet, "%s"), ["a1", "a2", "a3", "b1", "b2"]);
    let mut following = fleet.spawn("copy ap* app --all --follow");
    following.wait_for_line("retrying");
    fleet.start("b");
    wait_until("the copy", || copied(&fleet, "%s").contains(&"b3".into()).then_some(()));
    following.kill();
    fleet.run("copy app app --all").success();
    assert_eq!(copied(&fleet, "%s"), ["a1", "a2", "a3", "b1", "b2", "b3"]);
    assert_eq!(BTreeSet::from_iter(copied(&fleet, "%h{from-node}")).len(), 2);

    fleet.send("data", "used", "x");
    assert!(fleet.run("copy app used --all").code(1).stderr.contains("--append"));
}

#[test]
fn load_keeps_a_position_for_each_log() {
    let mut fleet = Fleet::new();
    let load = "load orders shop.db --key-field id --all";
    let query = |fleet: &Fleet, query: &str| -> String {
        let database = rusqlite::Connection::open(fleet.dir.path("shop.db")).unwrap();
        database.query_row(query, [], |row| row.get(0)).unwrap()
    };
    let rows = "SELECT group_concat(id || (body ->> 'by') ORDER BY id) FROM orders";
    let send =
        |fleet: &Fleet, node, id| fleet.send(node, "orders", &format!(r#"{{"id":{id},"by":"{node}"}}"#));
    send(&fleet, "a", 1);
    send(&fleet, "b", 2);
    fleet.run(load).success();
    fleet.kill("b");
    for (node, id) in [("b", 3), ("b", 4), ("a", 3)] {
        send(&fleet, node, id);
    }
    fleet.run(load).code(1);
    assert_eq!(query(&fleet, rows), "1a,2b,3a");
    fleet.start("b");
    fleet.run(load).success();
    assert_eq!(query(&fleet, rows), "1a,2b,3a,4b");
    let offsets = "SELECT group_concat(substr(position, -1) ORDER BY rowid) FROM netchan_positions";
    assert_eq!(query(&fleet, offsets), "2,3");
}

#[test]
fn twenty_nodes_are_collected_exactly_through_200_kills_joins_and_swaps() {
    const NODES: usize = 20;
    let (dir, mut random) = (TestDir::new(), Random(48));
    // An address of loopback that no other test has, with ports that the system does not hand out.
    let [.., high, low] = std::process::id().to_be_bytes();
    let mut addresses: Vec<_> = (0..NODES).map(|at| format!("127.48.{high}.{low}:{}", 4800 + at)).collect();
    let join = format!("--join {} --token secret", addresses[..4].join(","));
    let start = |node: usize, address: &str| {
        let channel = ["logs/app", "logs/web/access"][node % 2];
        Some(dir.spawn(&format!(
            "send {channel} --follow n{node}.txt --data-dir d{node} --listen {address} {join}"
        )))
    };
    let collect = || dir.spawn(&format!("recv logs/** --all --from earliest --position P --output F {join}"));
    let mut files: Vec<_> =
        (0..NODES).map(|node| File::create(dir.path(&format!("n{node}.txt"))).unwrap()).collect();
    let mut nodes: Vec<_> =
        (0..NODES).map(|node| (node < NODES / 2).then(|| start(node, &addresses[node]))?).collect();
    let (mut collector, mut sent, mut faults) = (collect(), 0, BTreeMap::<_, u32>::new());
    let length = || fs::metadata(dir.path("F")).map_or(0, |file| file.len());
    for _ in 0..200 {
        for (node, file) in files.iter_mut().enumerate() {
            let lines: Vec<_> = (sent..sent + 10).map(|number| format!("{node} {number}\n")).collect();
            file.write_all(lines.concat().as_bytes()).unwrap();
        }
        sent += 10;
        random.pause(Duration::from_millis(200));
        let [a, b] = [(); 2].map(|()| random.below(NODES as u64) as usize);
        let fault = match random.below(4) {
            _ if nodes[a].is_none() => {
                nodes[a] = start(a, &addresses[a]);
                "joins"
            }
            0 => {
                // Most kills are to hit it at work, also on a busy machine.
                let (before, since) = (length(), Instant::now());
                wait_until("output", || (length() > before || since.elapsed().as_secs() > 1).then_some(()));
                assert!(collector.is_running(), "{}", collector.stderr());
                collector.kill();
                collector = collect();
                "kills of the collector"
            }
            1 if a != b => {
                (nodes[a], nodes[b]) = (None, None);
                addresses.swap(a, b);
                (nodes[a], nodes[b]) = (start(a, &addresses[a]), start(b, &addresses[b]));
                "swaps"
            }
            _ => {
                nodes[a] = None;
                "kills"
            }
        };
        *faults.entry(fault).or_default() += 1;
    }
    let (early, whole) = (length(), files.iter().map(|file| file.metadata().unwrap().len()).sum::<u64>());
    for (node, process) in nodes.iter_mut().enumerate().filter(|(_, process)| process.is_none()) {
        *process = start(node, &addresses[node]);
    }
    wait_until("all records", || {
        for process in nodes.iter_mut().flatten().chain([&mut collector]) {
            assert!(process.is_running(), "{}", process.stderr());
        }
        (length() >= whole).then_some(())
    });
    let mut received = [0; NODES];
    for line in fs::read_to_string(dir.path("F")).unwrap().lines() {
        let node: usize = line.split(' ').next().unwrap().parse().unwrap();
        assert_eq!(line, format!("{node} {}", received[node]));
        received[node] += 1;
    }
    assert_eq!(received, [sent; NODES]);
    println!("{} records, {} % of them during {faults:?}", sent * NODES, 100 * early / whole);
}
