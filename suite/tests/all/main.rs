//! Tests of netchan in programs: on each runtime and between two of them, over real sockets.
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

#[cfg(unix)]
mod borrowing;
mod builders;
mod clean_stops;
#[cfg(unix)]
mod copies;
mod endings;
mod given_listener;
mod in_memory;
mod moved_values;
mod scenarios;
mod sinks;
#[cfg(windows)]
mod windows;
mod workers;
