//! The promises of the guide, tried as programs that embed netchan would: with other processes, which are killed.
#![cfg(unix)] // its nodes are also reached through a shared directory and a Unix socket
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod appends;
mod builders;
mod handle;
mod keys;
mod kills;
mod maps;
mod place;
mod process;
mod promises;
mod queues;
mod rules;
mod values;
