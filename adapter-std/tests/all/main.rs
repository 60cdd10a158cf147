//! The tests of the adapter for plain threads, in one binary.
#![allow(clippy::unwrap_used)]

mod receivers;
mod scripted;
mod waiting;

// Private modules of the crate, which `waiting` tests.
#[allow(dead_code, unreachable_pub, unused_imports)]
#[path = "../../src/os/mod.rs"]
mod os;
#[allow(dead_code, unreachable_pub)]
#[path = "../../src/threads.rs"]
mod threads;
#[allow(dead_code, unreachable_pub)]
#[path = "../../src/wait.rs"]
mod wait;
