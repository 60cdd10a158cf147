//! Several nodes have a channel of one name: a receiver or worker keeps to one log, and `work --all` takes them all.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde_json::Value;

use crate::program::{Process, TestDir, wait_until};

fn serve(dir: &TestDir, address: &str, seed: &str) -> Process {
    dir.serve(&format!("--listen {address} --join {seed}")).0
}

fn work(dir: &TestDir, args: &str, script: &str) -> Process {
    dir.spawn_with(&format!("work {args} -- sh -c"), script)
}

fn lines(dir: &TestDir, file: &str) -> Vec<String> {
    fs::read_to_string(dir.path(file)).unwrap_or_default().lines().map(String::from).collect()
}

/// Waits until a number of the channel's group has this value.
fn wait_for_group(dir: &TestDir, channel: &str, field: &str, value: usize) {
    wait_until(&format!("{channel} to have {field} {value}"), || {
        let info: Value = serde_json::from_slice(&dir.run(&format!("info {channel} --json")).stdout).ok()?;
        (info["groups"][0][field] == value).then_some(())
    });
}

fn wait_for_holders(dir: &TestDir, seed: &str, count: usize) {
    wait_until("the holders", || {
        (dir.run(&format!("find app --join {seed}")).lines().len() == count).then_some(())
    });
}

// NC-POS-030, NC-POS-033, NC-POS-034
#[test]
fn receivers_and_workers_keep_to_their_log_when_addresses_are_swapped() {
    let [first, a, b, here] = [(); 4].map(|()| TestDir::new());
    let [seed, x, y] = [(); 3].map(|()| netchan_suite::free_address().to_string());
    let _seed = serve(&first, &seed, &seed);
    a.send("app", "a1\n");
    let node_a = serve(&a, &x, &seed);
    let mut receiver = here.spawn(&format!("recv app --join {seed} --from earliest --cursor c"));
    let mut worker = work(&here, &format!("app --join {seed}"), "echo $(cat) >> done");
    wait_for_group(&a, "app", "done", 1);
    let by_address = work(&here, &format!("{x}/app --group fixed"), "echo $(cat) >> fixed");
    wait_until("a job", || lines(&here, "fixed").pop());
    receiver.wait_for_stdout(3);

    b.send("app", "b1\nb2\nb3\n");
    let node_b = serve(&b, &y, &seed);
    receiver.wait_for_line_with(&["--all", &y]);
    worker.wait_for_line_with(&["--all", &y]);
    drop((node_a, node_b));
    a.send("app", "a2\n");
    let _b = serve(&b, &x, &seed);
    assert!(by_address.wait().code(1).stderr.contains("another node has this address"));
    let _a = serve(&a, &y, &seed);
    assert_eq!(receiver.wait_for_stdout(6), b"a1\na2\n");
    wait_until("the next job", || (lines(&here, "done").len() > 1).then_some(()));
    assert_eq!([lines(&here, "done"), lines(&here, "fixed")].concat(), ["a1", "a2", "a1"]);
}

// NC-POS-031, NC-POS-032
#[test]
fn a_position_a_cursor_and_a_group_lead_to_their_own_log() {
    let [a, b, here] = [(); 3].map(|()| TestDir::new());
    let [seed, other] = [(); 2].map(|()| netchan_suite::free_address().to_string());
    let (_a, node_b) = (serve(&a, &seed, &seed), serve(&b, &other, &seed));
    let recv =
        |args: &str| here.run(&format!("recv {args} --from earliest -n 1 --join {seed}")).success().lines();
    // One of the two is not the first choice.
    let holders = [("a", &a, &seed), ("b", &b, &other)];
    for (name, dir, address) in holders {
        dir.send("app", &format!("{name}1\n"));
        recv(&format!("{address}/app --position {name}"));
        recv(&format!("{address}/app --cursor {name}"));
        here.run(&format!("work {address}/app --group g{name} --no-follow -- true")).success();
        dir.send("app", &format!("{name}2\n{name}3\n{name}4\n"));
    }
    wait_for_holders(&here, &seed, 2);
    for (name, ..) in holders {
        assert_eq!(recv(&format!("app --position {name}")), [format!("{name}2")]);
        assert_eq!(recv(&format!("app --cursor {name}")), [format!("{name}2")]);
        work(&here, &format!("app --group g{name} --no-follow --join {seed}"), "echo $(cat) >> done")
            .wait()
            .success();
    }
    assert_eq!(lines(&here, "done"), ["a2", "a3", "a4", "b2", "b3", "b4"]);

    node_b.signal("TERM");
    node_b.wait();
    wait_for_holders(&here, &seed, 1);
    let mut waiting = here.spawn(&format!("recv app --position b -n 1 --join {seed}"));
    waiting.wait_for_line(&other);
    let _b = serve(&b, &netchan_suite::free_address().to_string(), &seed);
    assert_eq!(waiting.wait().success().lines(), ["b3"]);
    here.send("app", "of this machine\n");
    assert_eq!(recv("app --position b"), ["b4"]);

    a.run("rm app --yes").success();
    a.send("app", "new\n");
    let failed = here.run(&format!("recv app --position a --join {seed}")).code(1).stderr;
    assert!(failed.contains("created again"), "{failed}");
}

// NC-WRK-073, NC-WRK-074
#[test]
fn three_senders_and_three_workers_by_key_survive_a_kill_of_each() {
    const JOBS: usize = 24;
    let (hosts, out) = ([(); 3].map(|()| TestDir::new()), TestDir::new());
    let addresses = [(); 3].map(|()| netchan_suite::free_address().to_string());
    let mut nodes: Vec<_> =
        hosts.iter().zip(&addresses).map(|(dir, at)| serve(dir, at, &addresses[0])).collect();
    let start_worker = |name: usize, seed: &str| {
        let script = format!(
            "mkdir $PPID.$NETCHAN_KEY || touch overlap; sleep 0.02; job=$(cat); \
             while [ \"$job\" = '1 0 22' ] && [ ! -e killed ] && touch held; do sleep 0.05; done; \
             echo $job $NETCHAN_KEY {name} $NETCHAN_NODE >> done; \
             rmdir $PPID.$NETCHAN_KEY"
        );
        work(
            &out,
            &format!("app --all --by-key -j 3 --name w{name} --data-dir w{name} --join {seed}"),
            &script,
        )
    };
    let send_round = |round: usize| {
        for (host, dir) in hosts.iter().enumerate() {
            let jobs = (0..JOBS).map(|job| format!("k{}:{round} {host} {job}\n", job % 12));
            dir.send("app --key-delimiter :", &jobs.collect::<String>());
        }
    };
    let wait_for_all = |field, value| hosts.iter().for_each(|dir| wait_for_group(dir, "app", field, value));
    hosts.iter().for_each(|dir| drop(dir.run("create app").success()));
    let mut workers: Vec<_> = (0..3).map(|name| start_worker(name, &addresses[0])).collect();
    wait_for_all("workers", 3);
    send_round(0);
    wait_for_all("done", JOBS);

    // The only node that the workers were told of returns at another address, with jobs for all of them.
    // A worker has one of its jobs when it is killed, and answers that after the restart.
    send_round(1);
    wait_until("a job to be held", || out.path("held").exists().then_some(()));
    nodes.remove(0).kill();
    fs::write(out.path("killed"), "").unwrap();
    send_round(2);
    hosts[1..].iter().for_each(|dir| wait_for_group(dir, "app", "done", 3 * JOBS));
    // One worker reaches it late.
    workers[2].signal("STOP");
    nodes.push(serve(&hosts[0], &netchan_suite::free_address().to_string(), &addresses[1]));
    wait_for_group(&hosts[0], "app", "workers", 2);
    std::thread::sleep(netchan_proto::limits::GATHER_TIME * 3 / 2);
    workers[2].signal("CONT");
    wait_for_all("done", 3 * JOBS);

    send_round(3);
    workers.remove(0).kill();
    wait_for_all("done", 4 * JOBS);
    wait_for_all("workers", 2);
    workers.push(start_worker(0, &addresses[2]));
    wait_for_all("workers", 3);
    send_round(4);
    wait_for_all("done", 5 * JOBS);

    let (done, mut jobs, mut owners, mut holders) =
        (lines(&out, "done"), BTreeSet::new(), BTreeMap::new(), BTreeSet::new());
    for line in &done {
        let [round, host, job, key, worker, node] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        jobs.insert((round, host, job));
        holders.insert((host, node));
        assert!(round == "3" || *owners.entry(key).or_insert(worker) == worker, "{line}: {owners:?}");
    }
    assert_eq!((jobs.len(), holders.len()), (5 * 3 * JOBS, 3));
    assert_eq!(owners.values().collect::<BTreeSet<_>>().len(), 3);
    assert!(!out.path("overlap").exists());
}

// NC-WRK-075
#[test]
fn a_job_that_waits_in_a_killed_worker_has_lost_no_attempt() {
    let (dir, address) = (TestDir::new(), netchan_suite::free_address().to_string());
    let _node = serve(&dir, &address, &address);
    ["jobs/a", "jobs/b", "jobs/c"].iter().for_each(|channel| dir.send(channel, "job\n"));
    let args = "jobs/* --in-turn --retries 0 --no-follow";
    work(&dir, args, "sleep 3; kill -9 $PPID").wait();
    work(&dir, args, "echo $NETCHAN_ATTEMPT >> done").wait().success();
    assert_eq!(lines(&dir, "done"), ["1", "1"]);
}

#[test]
fn no_follow_does_the_jobs_of_all_that_are_reached_and_names_the_others() {
    let [a, b, here] = [(); 3].map(|()| TestDir::new());
    let [seed, other] = [(); 2].map(|()| netchan_suite::free_address().to_string());
    let (_a, node_b) = (serve(&a, &seed, &seed), serve(&b, &other, &seed));
    let run = || {
        work(&here, &format!("app --all --no-follow --join {seed}"), "echo $NETCHAN_CHANNEL >> done").wait()
    };
    assert!(run().code(1).stderr.contains("no channel app"));
    a.send("app", "1\n");
    b.send("app --partitions 2", "2\n3\n");
    wait_for_holders(&here, &seed, 2);
    run().success();
    assert_eq!(BTreeSet::from_iter(lines(&here, "done")), ["app", "app@0", "app@1"].map(String::from).into());
    node_b.signal("TERM");
    node_b.wait();
    a.send("app", "4\n");
    assert!(run().code(1).stderr.contains(&other));
    assert_eq!(lines(&here, "done").len(), 4);
}

// NC-WRK-070
#[test]
fn a_worker_ends_after_more_partitions_than_one_connection_carries() {
    let dir = TestDir::new();
    dir.send("parts --partitions 130 --seal", &"job\n".repeat(130));
    work(&dir, "parts -j 4", "echo $NETCHAN_CHANNEL").wait().success();
    let results = dir.run("recv parts.results --from earliest").success().lines();
    assert_eq!((results.len(), BTreeSet::from_iter(&results).len()), (130, 130));
}
