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

// The rest of the suite would bring in every runtime.
#[allow(unreachable_pub, clippy::unwrap_used, reason = "the file is part of a library for tests")]
#[path = "../../../suite/src/ports.rs"]
mod ports;
