//! Tests of netchan in programs that take long, or need Linux or other programs.
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod all_holders;
mod bucket_nodes;
mod cancel_safety;
mod conformance;
mod killed_receiver;
mod killed_workers;
mod large_records;
mod locate;
mod many_logs;
mod member_messages;
mod members;
mod object_bucket;
mod object_bucket_s3;
#[cfg(unix)] // it copies with netchan-pipeline
mod pairs;
mod scenarios;
mod skips;
