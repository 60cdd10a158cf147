//! A node, its clients and its typed channels, on simulated disks and in virtual time.
#![allow(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "a panic here is a failed test")]

mod client;
mod compression;
mod data_dir;
mod publishing;
mod scripted_node;
mod served_node;
mod server;
mod test_node;
mod typed;
mod wire;
