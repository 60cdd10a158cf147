//! Tests that start processes or count this process's threads, which tests beside them would disturb: a child that has not
//! yet run its program holds a copy of every descriptor, and with it the lock of every open data directory. They run one after
//! the other.

#![allow(clippy::unwrap_used)] // a panic is a failed test

mod committer_threads;
mod lock;
#[allow(dead_code, unused_imports)] // of the helpers of `tests/all`, some are for tests there only
#[path = "../all/rig/mod.rs"]
mod rig;
#[allow(dead_code, unreachable_pub)] // as a dependency, the suite would bring all other crates
#[path = "../../../suite/src/skip.rs"]
mod skip;
#[cfg(target_os = "linux")]
mod tmpfs;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Held by each test while it runs.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}
