//! The tests of the adapter for tokio, in one binary.

mod channels;
mod delivery;
mod handles;
mod remote;
mod runtimes;
mod shared;
mod silence;
mod status;
mod streams;
