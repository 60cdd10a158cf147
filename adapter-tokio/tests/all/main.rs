//! The tests of the adapter for tokio, in one binary.

mod channels;
mod delivery;
mod distance;
mod handles;
mod in_memory;
mod limits;
mod remote;
mod runtimes;
mod shared;
mod shared_streams;
mod shutdown;
mod silence;
mod status;
mod streams;
