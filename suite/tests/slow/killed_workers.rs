//! Workers, and the node that has their channel, are killed again and again, and every job is done all the same.
//!
//! A long run: `NETCHAN_KILLS=500 NETCHAN_JOBS=100000 cargo test --release -p netchan-suite --test slow killed_workers`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{self, JoinHandle};
use std::time::SystemTime;

use netchan_std::{ErrorKind, Node, Start};
use netchan_suite::wait_until;

/// For the child processes: what to be, and where. Without it, their test does nothing.
const ROLE: &str = "NETCHAN_TEST_WORKER";
const PORT: &str = "NETCHAN_TEST_PORT";
const DIR: &str = "NETCHAN_TEST_DIR";
/// Worker processes at the same time, and threads in each.
const WORKERS: usize = 4;
const THREADS: usize = 4;

/// What a worker has written about a job: when, which, and its attempt; 0 after the answer had taken effect.
type Entry = (u128, u64, u32);

fn now() -> u128 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_nanos()
}

/// A node, or a worker, until it is killed or everything is done.
#[test]
fn the_program_that_is_killed() {
    let Ok(role) = std::env::var(ROLE) else { return };
    let (port, dir) = (std::env::var(PORT).unwrap(), PathBuf::from(std::env::var(DIR).unwrap()));
    let address = format!("127.0.0.1:{port}");
    if role == "node" {
        let _node = Node::builder().data_dir(dir.join("data")).listen(&address).start().unwrap();
        loop {
            thread::park();
        }
    }
    let log = OpenOptions::new().append(true).create(true).open(dir.join(format!("log.{role}"))).unwrap();
    let node = Node::builder().start().unwrap();
    let worker = node.worker(format!("{address}/jobs")).attempts(0).open().unwrap();
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| work(&worker, &log));
        }
    });
}

fn work(worker: &netchan_std::Worker, mut log: &File) {
    // One write for each line: a kill leaves whole lines.
    let mut write = |job: u64, attempt: u32| {
        log.write_all(format!("{} {job} {attempt}\n", now()).as_bytes()).unwrap();
    };
    while let Some(job) = worker.next().unwrap() {
        let number = job.offset.0;
        write(number, job.attempt());
        match job.done_with(format!("{number} done")) {
            Ok(()) => write(number, 0),
            Err(error) => assert_eq!(error.kind(), ErrorKind::JobLost, "{error}"),
        }
    }
}

struct Program(Child);

impl Program {
    fn start(role: &str, port: u16, dir: &Path) -> Program {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "killed_workers::the_program_that_is_killed", "--nocapture"]);
        command.env(ROLE, role).env(PORT, port.to_string()).env(DIR, dir);
        Program(command.stdout(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

/// NC-WRK-021, NC-WRK-032, NC-WRK-040
#[test]
fn every_job_is_done_and_none_is_handed_out_after_its_answer_counts() {
    let (kills, jobs) = (setting("NETCHAN_KILLS", 12), setting("NETCHAN_JOBS", 3000));
    let dir = tempfile::tempdir().unwrap();
    let port = netchan_suite::free_port();
    let mut programs = vec![Program::start("node", port, dir.path())];
    programs.extend((0..WORKERS).map(|number| Program::start(&number.to_string(), port, dir.path())));
    let node = Node::builder().start().unwrap();
    let sender = node.sender(format!("127.0.0.1:{port}/jobs")).open().unwrap();
    let logs: Vec<_> = (0..WORKERS).map(|number| dir.path().join(format!("log.{number}"))).collect();
    let logged = || -> u64 {
        let texts = logs.iter().map(|log| std::fs::read_to_string(log).unwrap_or_default());
        texts.map(|text| text.lines().count() as u64).sum()
    };
    let mut random = fastrand::Rng::with_seed(7);
    for kill in 0..kills {
        // Each round has jobs of its own, so that a fast machine has not finished before the last kill.
        let before = logged();
        let numbers = jobs * kill / kills..jobs * (kill + 1) / kills;
        let count = random.u64(..=(numbers.end - numbers.start) / 2);
        for number in numbers {
            sender.send(number.to_string()).unwrap();
        }
        wait_until(|| logged() >= before + count);
        let index = if random.u8(..5) == 0 { 0 } else { random.usize(1..=WORKERS) };
        let role = if index == 0 { "node".to_owned() } else { (index - 1).to_string() };
        drop(programs.remove(index));
        programs.insert(index, Program::start(&role, port, dir.path()));
    }
    sender.seal().unwrap();
    for worker in programs.drain(1..) {
        let mut worker = worker;
        assert!(worker.0.wait().unwrap().success());
    }
    let results =
        node.receiver(format!("127.0.0.1:{port}/jobs.results")).from(Start::Earliest).open().unwrap();
    let done: BTreeSet<u64> = results
        .map(|record| {
            std::str::from_utf8(record.unwrap().headers().get("job").unwrap()).unwrap().parse().unwrap()
        })
        .collect();
    assert_eq!(done, (0..jobs).collect(), "each job's result at least once");
    check(&logs.iter().flat_map(|log| entries(log)).collect::<Vec<_>>());
}

fn entries(log: &Path) -> Vec<Entry> {
    let text = std::fs::read_to_string(log).unwrap();
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let mut word = || words.next().unwrap();
        (word().parse().unwrap(), word().parse().unwrap(), word().parse().unwrap())
    };
    text.lines().map(entry).collect()
}

fn check(entries: &[Entry]) {
    let mut jobs: BTreeMap<u64, Vec<(u128, u32)>> = BTreeMap::new();
    for (time, job, attempt) in entries {
        jobs.entry(*job).or_default().push((*time, *attempt));
    }
    for (job, mut events) in jobs {
        events.sort_unstable();
        let done = events.iter().position(|(_, attempt)| *attempt == 0).unwrap_or(events.len());
        assert!(events.len() <= done + 1, "job {job} was handed out after its answer counted: {events:?}");
        let attempts: Vec<u32> = events[..done].iter().map(|(_, attempt)| *attempt).collect();
        assert!(attempts.windows(2).all(|pair| pair[0] < pair[1]), "job {job}: attempts {attempts:?}");
    }
}

/// NC-WRK-056: the worker and the caller come back by themselves.
#[test]
fn calls_get_their_results_although_the_node_is_killed_and_none_is_sent_twice() {
    let (kills, calls) = (setting("NETCHAN_KILLS", 12) / 2, setting("NETCHAN_JOBS", 3000) / 5);
    let dir = tempfile::tempdir().unwrap();
    let port = netchan_suite::free_port();
    let mut program = Program::start("node", port, dir.path());
    let node = Node::builder().start().unwrap();
    let target = format!("127.0.0.1:{port}/sums");
    let sender = node.sender(&target).open().unwrap();
    sender.send("0").unwrap();
    sender.flush().unwrap();
    let worker = node.worker(&target).attempts(0).open().unwrap();
    let working = thread::spawn(move || {
        worker.run(8, |job| async move {
            let number: u64 = std::str::from_utf8(&job.payload)?.parse()?;
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>((number + 1).to_string())
        })
    });
    // The callers go on until the kills are over, and draw their numbers from one counter.
    let begun = Arc::new(AtomicU64::new(0));
    let is_over = Arc::new(AtomicBool::new(false));
    let calling: Vec<_> = (0..8)
        .map(|_| {
            let sender = sender.clone();
            let begun = Arc::clone(&begun);
            let is_over = Arc::clone(&is_over);
            thread::spawn(move || {
                while !is_over.load(Relaxed) {
                    let number = begun.fetch_add(1, Relaxed);
                    let answer = sender.call(number.to_string()).wait().unwrap();
                    assert_eq!(answer.payload, (number + 1).to_string());
                }
            })
        })
        .collect();
    let mut random = fastrand::Rng::with_seed(8);
    for _ in 0..kills {
        let count = begun.load(Relaxed) + random.u64(1..100);
        wait_until(|| begun.load(Relaxed) >= count || calling.iter().any(JoinHandle::is_finished));
        drop(program);
        program = Program::start("node", port, dir.path());
    }
    let count = calls.max(begun.load(Relaxed) + 100);
    wait_until(|| begun.load(Relaxed) >= count || calling.iter().any(JoinHandle::is_finished));
    is_over.store(true, Relaxed);
    calling.into_iter().for_each(|caller| caller.join().unwrap());
    assert_eq!(sender.seal().unwrap().0, begun.load(Relaxed) + 1);
    working.join().unwrap().unwrap();
}
