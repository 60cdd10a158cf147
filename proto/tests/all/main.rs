//! Tests of the protocol through its public API, one module for each behaviour.

#![allow(clippy::unwrap_used)] // a panic is a failed test
#![allow(clippy::disallowed_methods)] // pages of the spec are read from the disk; proto itself does no IO

mod batch_format;
mod client;
mod connection;
mod filter;
mod jobs;
mod members;
mod memory;
mod pair;
mod partitions;
mod pattern;
mod peer_faults;
mod retirement;
mod spec;
mod subscription;
mod transport;
mod wire;
