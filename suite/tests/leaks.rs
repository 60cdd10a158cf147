//! Shuts down and drops nodes while records are sent in all directions. No step hangs, and no threads, tasks
//! or file descriptors remain.
//!
//! `NETCHAN_SHUTDOWNS` is the number of rounds for each runtime, in which no step may take longer than 5 s.
//! Without it, there are few rounds with a longer limit, for slow and busy machines.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use netchan_node::api::prelude::{Durability, ErrorKind, NewRecord, Start};
use netchan_node::{Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, payload, report_of};
use netchan_tokio::Tokio;

/// The default number of rounds.
const SLICE: u64 = 12;
/// The number of rounds after which threads that a runtime keeps for a while must have ended.
const FEW: u64 = 50;
/// Limit for closing connections. If it takes longer, it is considered to hang.
const LONG: Duration = Duration::from_secs(60);
/// Tasks of an idle node that listens on its socket and on a port.
const IDLE_TASKS: usize = 2;
/// Set in the process that runs the test, to the address on which its nodes listen.
const ALONE: &str = "NETCHAN_SHUTDOWNS_ALONE";

#[test]
fn nodes_on_tokio_leave_nothing_behind() {
    alone("nodes_on_tokio_leave_nothing_behind", rounds::<Tokio>);
}

#[test]
fn nodes_on_smol_leave_nothing_behind() {
    alone("nodes_on_smol_leave_nothing_behind", rounds::<Smol>);
}

#[test]
fn nodes_on_plain_threads_leave_nothing_behind() {
    alone("nodes_on_plain_threads_leave_nothing_behind", rounds::<Std>);
}

/// Runs this test in a process of its own, because the counts are those of the process.
fn alone(name: &str, test: fn()) {
    if std::env::var_os(ALONE).is_some() {
        return test();
    }
    // On a shared address, a node of another process could get a port that was just freed, and receive the records.
    static HOST: AtomicU64 = AtomicU64::new(2);
    let listen = format!("127.0.0.{}:0", HOST.fetch_add(1, Ordering::Relaxed));
    let status = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture"])
        .env(ALONE, listen)
        .status()
        .unwrap();
    assert!(status.success(), "{status}");
}

fn rounds<A: TestRuntime>() {
    let asked = std::env::var("NETCHAN_SHUTDOWNS").ok().map(|rounds| rounds.parse().unwrap());
    let rounds: u64 = asked.unwrap_or(SLICE);
    let limit = Duration::from_secs(if asked.is_some() { 5 } else { 60 });
    let (steps, at) = mpsc::channel();
    let worker = thread::spawn(move || {
        let mut before = Resources::now::<A>();
        for round in 0..rounds + 2 {
            let step = Step { round, steps: &steps };
            one_round::<A>(&step);
            step.take("what is left");
            match round {
                // Resources that a runtime and a thread allocate once.
                0 => {}
                1 => before = Resources::settled::<A>(limit),
                _ => Resources::is_within::<A>(&before, limit, round % FEW == 0 || round == rounds + 1),
            }
        }
        println!("{rounds} rounds; resources before and after: {before:?}");
    });
    let mut last = (0, "the beginning");
    loop {
        // Wait for remaining resources as long as for a step, then report them.
        match at.recv_timeout(2 * limit) {
            Ok(step) => last = step,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => panic!("round {} hangs: {}", last.0, last.1),
        }
    }
    if let Err(panicked) = worker.join() {
        eprintln!("this was round {}: {}", last.0, last.1);
        std::panic::resume_unwind(panicked);
    }
}

/// The current step, reported to the watching thread.
struct Step<'a> {
    round: u64,
    steps: &'a Sender<(u64, &'static str)>,
}

impl Step<'_> {
    fn take(&self, what: &'static str) {
        self.steps.send((self.round, what)).unwrap();
    }
}

/// Two nodes with four senders and four receivers, which end in one of several ways.
fn one_round<A: TestRuntime>(step: &Step<'_>) {
    let mut rng = fastrand::Rng::with_seed(step.round);
    step.take("starting");
    let (dir, listen) = (tempfile::tempdir().unwrap(), std::env::var(ALONE).unwrap());
    let server = A::wait(|| Node::<A>::builder().data_dir(dir.path()).listen(listen).start()).unwrap();
    let client = A::wait(|| Node::<A>::builder().start()).unwrap();
    let address = server.local_addr().unwrap();
    let remote = format!("{address}/load");
    let durability = if rng.bool() { Durability::Os } else { Durability::Sync };
    let local_sender = A::wait(|| server.sender("load").durability(durability).open()).unwrap();
    let remote_sender = A::wait(|| client.sender(&remote).open()).unwrap();
    let (is_over, sent_locally, sent_remotely) =
        (AtomicBool::new(false), AtomicU64::new(0), AtomicU64::new(0));
    let from_here = || A::wait(|| server.receiver("load").from(Start::Earliest).open()).unwrap();
    let from_there = || A::wait(|| client.receiver(&remote).from(Start::Earliest).open()).unwrap();
    let receivers = [from_there(), from_there(), from_there(), from_here()];
    let end = rng.u8(..4);
    let is_dropped = end == 3;
    let senders =
        [0, 1].map(|_| [(local_sender.clone(), &sent_locally), (remote_sender.clone(), &sent_remotely)]);
    thread::scope(|scope| {
        for (sender, sent) in senders.into_iter().flatten() {
            let is_over = &is_over;
            scope.spawn(move || send::<A>(&sender, is_over, sent));
        }
        for receiver in receivers {
            let is_over = &is_over;
            scope.spawn(move || receive::<A>(receiver, is_over));
        }
        step.take("working");
        thread::sleep(Duration::from_millis(rng.u64(..15)));
        let deadline = Duration::from_millis(rng.u64(..30));
        match end {
            // One after the other, while the senders continue.
            0 => {
                step.take("shutting down there");
                let left = report_of(A::wait(|| client.shutdown(deadline)));
                step.take("shutting down here");
                A::wait(|| server.shutdown(deadline)).unwrap();
                step.take("looking what is there");
                is_over.store(true, Ordering::Relaxed);
                drop((server, client, local_sender, remote_sender));
                let again = reopened::<A>(|| Node::builder().data_dir(dir.path()));
                let next = A::wait(|| again.info("load")).unwrap().next.0;
                let (local, remote) =
                    (sent_locally.load(Ordering::Relaxed), sent_remotely.load(Ordering::Relaxed));
                assert!(
                    next >= local + remote.saturating_sub(left.records),
                    "{next} of {local} and {remote}, {left:?}"
                );
                A::wait(|| again.shutdown(deadline)).unwrap();
            }
            1 => {
                step.take("shutting down here");
                A::wait(|| server.shutdown(deadline)).unwrap();
                step.take("shutting down there");
                let _ = report_of(A::wait(|| client.shutdown(deadline)));
                is_over.store(true, Ordering::Relaxed);
            }
            // Both at the same time, and one of them twice.
            2 => {
                step.take("shutting down everywhere");
                let shut = |node: &Node<A>| {
                    let node = node.clone();
                    scope.spawn(move || report_of(A::wait(|| node.shutdown(deadline))))
                };
                for shutting in [shut(&server), shut(&client), shut(&server)] {
                    shutting.join().unwrap();
                }
                is_over.store(true, Ordering::Relaxed);
            }
            // Handles are dropped in any order, with the threads that use them.
            _ => {
                step.take("dropping");
                match rng.bool() {
                    true => drop((server, local_sender, client, remote_sender)),
                    false => drop((remote_sender, client, local_sender, server)),
                }
                is_over.store(true, Ordering::Relaxed);
            }
        }
        step.take("ending");
    });
    step.take("opening again");
    let again = reopened::<A>(|| Node::builder().data_dir(dir.path()).listen(address.to_string()));
    if is_dropped {
        step.take("what was sent comes");
        let sent = sent_locally.into_inner() + sent_remotely.into_inner();
        let next = || A::wait(|| again.info("load")).unwrap().next.0;
        while next() < sent {
            thread::sleep(Duration::from_millis(1));
        }
        assert_eq!(next(), sent);
        // The peer may not know it yet and connect again.
        while A::tasks().is_some_and(|tasks| tasks > IDLE_TASKS) {
            thread::sleep(Duration::from_millis(1));
        }
    }
    step.take("shutting down again");
    A::wait(|| again.shutdown(LONG)).unwrap();
}

/// Sends as many records as are accepted until the end.
fn send<A: TestRuntime>(sender: &A::Sender, is_over: &AtomicBool, sent: &AtomicU64) {
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            return;
        }
        match A::try_send(sender, NewRecord::new(payload(number))) {
            Ok(_) => drop(sent.fetch_add(1, Ordering::Relaxed)),
            Err(error) if error.kind() == ErrorKind::Full => thread::yield_now(),
            Err(error) => return assert_eq!(error.kind(), ErrorKind::Closed, "{error}"),
        }
    }
}

fn receive<A: TestRuntime>(mut receiver: A::Receiver, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        match A::recv_for(&mut receiver, Duration::from_millis(1)) {
            None | Some(Ok(Some(_))) => {}
            Some(Err(error)) if error.kind() == ErrorKind::Closed => return,
            Some(ended) => panic!("{ended:?}"),
        }
    }
}

/// A dropped node may still be closing, and another process may briefly use its port.
fn reopened<A: TestRuntime>(builder: impl Fn() -> NodeBuilder<A>) -> Node<A> {
    loop {
        match A::wait(|| builder().start()) {
            Err(error) if [ErrorKind::Locked, ErrorKind::Unreachable].contains(&error.kind()) => {
                thread::sleep(Duration::from_millis(1));
            }
            node => return node.unwrap(),
        }
    }
}

/// Resources of the process.
#[derive(Debug)]
struct Resources {
    /// The number of threads with each name.
    threads: BTreeMap<String, usize>,
    descriptors: Vec<String>,
    /// The tasks of the runtime, if known.
    tasks: Option<usize>,
}

impl Resources {
    fn now<A: TestRuntime>() -> Resources {
        let mut threads = BTreeMap::new();
        for task in fs::read_dir("/proc/self/task").unwrap() {
            // Threads that end in the meantime are ignored.
            if let Ok(name) = fs::read_to_string(task.unwrap().path().join("comm")) {
                *threads.entry(name.trim().to_owned()).or_default() += 1;
            }
        }
        let descriptors = fs::read_dir("/proc/self/fd").unwrap();
        let descriptors = descriptors.filter_map(|entry| fs::read_link(entry.unwrap().path()).ok());
        let mut descriptors: Vec<String> = descriptors.map(|path| path.display().to_string()).collect();
        descriptors.sort();
        Resources { threads, descriptors, tasks: A::tasks() }
    }

    fn is_more_than(&self, before: &Resources, counts_all_threads: bool) -> bool {
        let counts = |resources: &Resources| -> usize {
            // Smol keeps up to 500 threads for blocking calls.
            let is_counted = |name: &str| {
                name.starts_with("netchan") || counts_all_threads && !name.starts_with("blocking-")
            };
            resources.threads.iter().filter(|(name, _)| is_counted(name)).map(|(_, count)| count).sum()
        };
        counts(self) > counts(before)
            || self.descriptors.len() > before.descriptors.len()
            || self.tasks > before.tasks
    }

    /// Fails if there are permanently more resources than `before`.
    fn is_within<A: TestRuntime>(before: &Resources, limit: Duration, counts_all_threads: bool) {
        let began = Instant::now();
        loop {
            let now = Resources::now::<A>();
            if !now.is_more_than(before, counts_all_threads) {
                return;
            }
            assert!(began.elapsed() < limit, "left behind: {now:#?}\nbefore: {before:#?}");
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// What remains when nothing changes any more.
    fn settled<A: TestRuntime>(limit: Duration) -> Resources {
        let (began, mut last, mut since) = (Instant::now(), Resources::now::<A>(), Instant::now());
        while since.elapsed() < Duration::from_secs(2) {
            thread::sleep(Duration::from_millis(10));
            let now = Resources::now::<A>();
            if now.is_more_than(&last, true) || last.is_more_than(&now, true) {
                since = Instant::now();
            }
            last = now;
            assert!(began.elapsed() < limit, "this does not settle: {last:#?}");
        }
        last
    }
}
