//! What a program that uses the crate `netchan` can rely on.
#![cfg(all(feature = "tokio", feature = "postcard", feature = "encryption"))]
#![allow(clippy::unwrap_used)]

mod borrowed;
mod clocks;
mod debug_output;
mod defaults;
mod deletions;
mod embedding;
mod error_facts;
mod failures;
mod fleets;
mod looking;
mod many_channels;
mod recipes;
mod restarts;
mod services;
mod settings;
mod stored_positions;
mod token_files;
mod without_waiting;
mod workers;
