//! The additions of `--keys` to a life. The other seeds draw none of them, so they can change without moving them.
//!
//! ```text
//! searchers look keys up in all channels, whose indexes come and go
//! tellers -> accounts                 they make transfers on the condition that both accounts are unchanged
//! senders, one-off senders -> prices  it keeps the latest record of each key, and a receiver and a watcher keep maps of them
//! ```
//!
//! Each seed plays only one part of the system, such as the workers, the push or the tellers.
//!
//! | file | contents |
//! |---|---|
//! | `plan` | the further choices of a seed, and the keys of records |
//! | `index_files` | deletes, tears and replaces the files of indexes while no node runs |
//! | `audit` | the last step: compares the maps with lookups, and expects `prices` to shrink |
//!
//! The roles are in `roles/keys.rs`, and their oracles in `ledger/answers.rs`, `ledger/transfers.rs` and `ledger/cleaning.rs`.

mod audit;
mod index_files;
mod plan;

pub(super) use self::index_files::Archive;
pub(super) use self::plan::KeyPlan;
use super::{Outcome, Plan, live, report_of};
use crate::members::Report;

/// Runs a seed. With `prints`, its events are printed, and the report's trace has their hash.
pub fn run(seed: u64, prints: bool) -> Report {
    report_of(outcome(seed, prints), prints)
}

/// Like [`run`], with more details.
pub fn outcome(seed: u64, prints: bool) -> Outcome {
    live(Plan::with_keys(seed), seed, prints)
}
