//! Tests that run on every runtime: scenarios that are written once and run with each adapter, through the
//! public handles and real sockets.
//!
//! To test another runtime, implement [`TestRuntime`] for its adapter (with [`async_handles!`] if its handles
//! are async) and add it to [`scenarios!`], as `src/runtimes.rs` and `tests/all/scenarios.rs` do for the
//! runtimes in this repository.
//!
//! Scenarios block. Concurrent steps run in threads, and time is only measured in tests of timeouts.
//!
//! | module | contents |
//! |---|---|
//! | `runtime` | the trait through which scenarios use the handles of any runtime |
//! | `pair` | two connected nodes, each on its runtime, and helpers to send and receive |
//! | `scenarios` | the tests, and the table of those that run between two runtimes |
//! | `network` | a network namespace for a test that listens beyond loopback |
//! | `minio`, `nats` | an S3 server and a NATS server on loopback |
//! | `ports` | free ports that no other test gets |
//! | `token` | a token for each test that forms a cluster |
//! | `os` | socket pairs on each platform |
//! | `skip` | reports tests that cannot run on this machine |
//! | `proxy` | a TCP proxy that cuts and slows connections |
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

mod minio;
mod nats;
mod network;
mod os;
mod pair;
mod ports;
mod proxy;
mod runtime;
mod runtimes;
pub mod scenarios;
mod skip;
mod token;

pub use minio::{Minio, s3_env};
pub use nats::NatsServer;
pub use network::is_in_own_network;
pub use os::{LocalStream, socket_pair};
pub use pair::{Pair, payload, report_of};
pub use ports::{free_address, free_port};
pub use runtime::{Output, TestRuntime};
pub use skip::{skip, tool};
pub use token::cluster_token;

/// Longer than a scenario takes on a slow and busy machine.
const LIMIT: Duration = Duration::from_secs(240);

/// Runs a scenario, and fails if it takes longer than `NETCHAN_SUITE_LIMIT` seconds (240).
///
/// Panics if the scenario panics or takes too long. Its threads then continue until the process ends.
pub fn with_time_limit(scenario: fn()) {
    let limit = std::env::var("NETCHAN_SUITE_LIMIT").ok();
    let limit = limit.map_or(LIMIT, |seconds| Duration::from_secs(seconds.parse().unwrap()));
    let (done, is_done) = mpsc::channel();
    let name = thread::current().name().unwrap_or("a scenario").to_owned();
    let running = thread::Builder::new().name(name).spawn(move || {
        // Also dropped by a panic.
        let _done: mpsc::Sender<()> = done;
        scenario();
    });
    match is_done.recv_timeout(limit) {
        Err(RecvTimeoutError::Timeout) => panic!("the scenario hangs: it is still running after {limit:?}"),
        _ => running.unwrap().join().unwrap_or_else(|panicked| std::panic::resume_unwind(panicked)),
    }
}

/// Polls a condition until it holds.
///
/// # Panics
/// Panics if that takes longer than a scenario may.
#[track_caller]
pub fn wait_until(mut is_met: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_met() {
        assert!(began.elapsed() < LIMIT, "the condition was not met within {LIMIT:?}");
        thread::sleep(Duration::from_millis(5));
    }
}

/// Prints the number of scenarios, even if the output of tests is captured.
///
/// # Panics
/// Panics if there are none.
pub fn print_run_count(one_runtime: usize, two_runtimes: usize) {
    let runs = scenarios::ALL.len() * one_runtime + scenarios::TWO_RUNTIMES.len() * two_runtimes;
    assert!(runs > 0);
    let _ = writeln!(std::io::stdout(), "{} scenarios, {runs} runs", scenarios::ALL.len());
}

/// Creates a module of tests for each pair of runtimes: all scenarios for pairs in `one_runtime`, those in
/// [`scenarios::TWO_RUNTIMES`] for the others.
///
/// ```ignore
/// netchan_suite::scenarios! {
///     one_runtime { tokio_to_tokio: Tokio => Tokio }
///     two_runtimes { tokio_to_std: Tokio => Std, std_to_tokio: Std => Tokio }
/// }
/// ```
#[macro_export]
macro_rules! scenarios {
    (
        one_runtime { $($one:ident: $one_from:ty => $one_to:ty),+ $(,)? }
        two_runtimes { $($two:ident: $two_from:ty => $two_to:ty),* $(,)? }
    ) => {
        $(
            mod $one {
                use super::*;
                $crate::each_scenario!($one_from, $one_to);
            }
        )+
        $(
            mod $two {
                use super::*;
                $crate::each_scenario_of_two_runtimes!($two_from, $two_to);
            }
        )*

        #[test]
        fn scenarios_run_on_each_pair_of_runtimes() {
            let (one, two): (&[&str], &[&str]) = (&[$(stringify!($one)),+], &[$(stringify!($two)),*]);
            $crate::print_run_count(one.len(), two.len());
        }
    };
}
