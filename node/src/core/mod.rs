//! A node's shared state: its settings, its store, its counters, its limits, and the receivers of each channel.
//!
//! Knows no connection: the [`server`](crate::server) and the [`client`](crate::client) use a node, not the other way round.

pub(crate) mod budget;
pub(crate) mod channels;
pub(crate) mod cluster;
pub mod config;
pub(crate) mod custody;
pub(crate) mod defaults;
pub(crate) mod directory;
pub(crate) mod groups;
pub(crate) mod held;
pub(crate) mod holds;
pub(crate) mod job_clock;
pub(crate) mod job_records;
pub mod location;
mod lookups;
pub mod node;
pub(crate) mod options;
mod random;
pub(crate) mod receivers;
pub(crate) mod spare_port;
pub(crate) mod stats;
pub(crate) mod tally;
pub(crate) mod tokens;
