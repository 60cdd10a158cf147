//! Cancel safety: the future of each function of the handles is dropped at each of its await points, in
//! random schedules over real sockets. The received records must then be those that were sent, as documented.
//!
//! `NETCHAN_CANCELS` is the number of schedules, `NETCHAN_CANCELS_FROM` the seed of the first one.

mod appends;
mod async_runtime;
mod channel;
mod coverage;
mod cursors;
mod dropping;
mod keys;
mod members;
mod nodes;
mod partitions;
mod patterns;
mod settings;
mod typed;
mod workers;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use netchan_node::api::prelude::{Durability, ErrorKind, Offset, Start};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{Pair, payload};
use netchan_tokio::Tokio;

use async_runtime::AsyncRuntime;
use channel::Fixture;
use dropping::DropCounts;

/// The default number of schedules.
const SLICE: u64 = 60;
/// With this many schedules, each function is also dropped while it waits.
const MANY: u64 = 2000;
/// The number of concurrent schedules.
const AT_A_TIME: u64 = 3;
/// One in this many schedules is about starting and stopping a node, one about values, one about patterns,
/// one about partitions, one about settings, one about clusters, one about appends, one about keys, and three about
/// workers.
const LIVES: u64 = 14;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|number| number.parse().unwrap())
}

fn run<A: AsyncRuntime>() {
    let schedules = number("NETCHAN_CANCELS").unwrap_or(SLICE);
    let first = number("NETCHAN_CANCELS_FROM").unwrap_or(0);
    let (counts, mut functions) = (DropCounts::default(), coverage::dropped());
    // Its schedule shares a data directory.
    functions.retain(|name| cfg!(unix) || name != "Node::wait_until_owner");
    // A rare call may need some more schedules.
    let is_enough = |seed| {
        let called = counts.by_name();
        seed >= first + schedules
            && (schedules < SLICE
                || seed >= first + schedules.max(MANY)
                || functions.iter().all(|name| called.contains_key(&**name)))
    };
    thread::scope(|scope| {
        for worker in 0..AT_A_TIME {
            let (counts, is_enough) = (&counts, &is_enough);
            scope.spawn(move || {
                let fixture = Fixture::<A>::new(counts);
                let seeds = (first..).filter(|seed| seed % AT_A_TIME == worker);
                for seed in seeds.take_while(|seed| !is_enough(*seed)) {
                    let _told = PrintSeed(seed);
                    match seed % LIVES {
                        0 => A::block_on(nodes::live(&fixture, seed)),
                        1 => A::block_on(typed::exchange(&fixture, seed)),
                        2 => A::block_on(patterns::gather(&fixture, seed)),
                        3 => A::block_on(partitions::split(&fixture, seed)),
                        4 => A::block_on(settings::keep(&fixture, seed)),
                        5 => A::block_on(members::talk(&fixture, seed)),
                        6 => A::block_on(workers::share(&fixture, seed)),
                        7 => A::block_on(workers::call(&fixture, seed)),
                        8 => A::block_on(workers::exchange(&fixture, seed)),
                        9 => A::block_on(appends::append(&fixture, seed)),
                        10 => A::block_on(keys::look_up(&fixture, seed)),
                        _ => A::block_on(channel::run(&fixture, seed)),
                    }
                }
            });
        }
    });
    println!("at least {schedules} schedules; dropped after so many polls:");
    let counts = counts.by_name();
    for (name, count) in &counts {
        let dropped: u64 = count.dropped.values().sum();
        let few: Vec<String> =
            count.dropped.iter().take(8).map(|(polls, count)| format!("{polls}: {count}")).collect();
        let most = count.dropped.keys().next_back().unwrap_or(&0);
        println!("{name:22} ready {:7}, dropped {dropped:7} ({}, .. {most})", count.ready, few.join(", "));
    }
    if schedules < SLICE {
        return;
    }
    for name in functions {
        let count = counts.get(&*name).unwrap_or_else(|| panic!("{name} was never called"));
        // A future that is ready when first polled can only be dropped before. With few schedules, some cases
        // may not occur.
        let is_dropped = count.dropped.keys().any(|polls| *polls > 0 || name == "Sender::note");
        assert!(is_dropped || schedules < MANY, "{name} was never dropped while it waited");
    }
}

/// Prints the seed of a schedule that fails.
struct PrintSeed(u64);

impl Drop for PrintSeed {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("this was schedule {}: NETCHAN_CANCELS=1 NETCHAN_CANCELS_FROM={}", self.0, self.0);
        }
    }
}

#[test]
fn dropped_futures_on_tokio_lose_and_repeat_nothing() {
    run::<Tokio>();
}

#[test]
fn dropped_futures_on_smol_lose_and_repeat_nothing() {
    run::<Smol>();
}

/// Plain threads have no futures to drop. Instead, their calls time out.
#[test]
fn timeouts_on_plain_threads_lose_and_repeat_nothing() {
    let give_ups = number("NETCHAN_CANCELS").unwrap_or(SLICE) * 10;
    let pair = Pair::<Std, Std>::start();
    let sender = pair.server.sender("ticks").durability(Durability::Os).open().unwrap();
    let target = pair.target("ticks");
    let mut receiver = pair.client.receiver(target).from(Start::Earliest).window(64 << 10).open().unwrap();
    let is_enough = AtomicBool::new(false);
    thread::scope(|scope| {
        let sending = scope.spawn(|| {
            let mut sent = 0u64;
            while !is_enough.load(Ordering::Relaxed) {
                for _ in 0..3 {
                    sender.send(payload(sent)).unwrap();
                    sent += 1;
                }
                thread::yield_now();
            }
            sender.seal().unwrap();
            sent
        });
        let (mut rng, mut given_up, mut received) = (fastrand::Rng::with_seed(1), 0, 0);
        loop {
            let got = match rng.u8(..3) {
                0 => receiver.try_recv(),
                _ => receiver.recv_timeout(Duration::from_micros(rng.u64(..100))),
            };
            match got {
                Ok(Some(record)) => {
                    assert_eq!(record.offset, Offset(received));
                    assert!(record.payload == payload(received));
                    received += 1;
                }
                Ok(None) => break,
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
                    given_up += 1;
                }
            }
            is_enough.fetch_or(given_up >= give_ups, Ordering::Relaxed);
        }
        assert_eq!(sending.join().unwrap(), received);
    });
}

#[test]
fn pending_futures_can_be_dropped_outside_of_a_runtime() {
    nodes::dropped_elsewhere::<Tokio>();
    nodes::dropped_elsewhere::<Smol>();
}

#[test]
fn every_function_with_a_future_is_dropped_and_documents_it() {
    coverage::hold_to(&coverage::dropped());
}
