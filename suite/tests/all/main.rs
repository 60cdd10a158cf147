//! Tests of netchan in programs: on each runtime and between two of them, over real sockets.
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod all_holders;
mod bucket_nodes;
mod builders;
mod cancel_safety;
mod clean_stops;
mod conformance;
mod in_memory;
mod killed_receiver;
mod killed_workers;
mod large_records;
mod locate;
mod many_logs;
mod member_messages;
mod members;
mod moved_values;
mod object_bucket;
mod object_bucket_s3;
#[cfg(unix)] // it copies with netchan-pipeline
mod pairs;
mod scenarios;
mod sinks;
mod skips;
#[cfg(windows)]
mod windows;
mod workers;
