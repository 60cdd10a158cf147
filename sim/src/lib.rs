//! Deterministic simulations of netchan, each in one thread.
//!
//! They run netchan's node, store and proto as they are, and simulate their environment: time, the network, the disk and threads.
//! A seed determines everything, so the same seed gives the same run, event for event.
//!
//! | module | contents |
//! |---|---|
//! | `life` | the main simulation: whole nodes, whose programs use the public API |
//! | `runtime` | the `Runtime` on which those nodes run |
//! | `members` | the protocol of members alone, with many more of them |
//! | `bucket` | stores alone that share a bucket, with its history and evictions |
//! | `network` | byte streams with delays and interruptions |
//! | `process_disk` | the disk of a process that can be killed, and its failures |
//! | `clock`, `rng` | time and random numbers |
//! | `trace` | the history of a run |
#![forbid(unsafe_code)]

mod audit;
pub mod bucket;
pub mod clock;
pub mod life;
pub mod members;
pub mod network;
pub mod process_disk;
pub mod rng;
pub mod runtime;
mod trace;
