//! The bridges for JetStream, against a real `nats-server`.
#![cfg(test)]

mod back_pressure;
mod cluster;
mod fixture;
mod restores;
mod settings;
mod sites;

// The rest of the suite would bring in every runtime.
#[allow(dead_code, unreachable_pub, reason = "the file is part of a library")]
#[path = "../../../../suite/src/ports.rs"]
mod ports;
#[allow(dead_code, unreachable_pub, reason = "the file is part of a library")]
#[path = "../../../../suite/src/nats.rs"]
mod server;
#[allow(unreachable_pub, reason = "the file is part of a library")]
#[path = "../../../../suite/src/skip.rs"]
mod skip;
