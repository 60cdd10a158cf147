//! Connections that a node serves, with a scripted peer.

mod admin;
mod connection;
mod cursors;
mod existing;
mod filters;
mod limits;
mod partitions;
mod publishing;
mod reading;
mod refused_batches;
mod rights;
mod sharing;
mod status;
mod waiting;
mod watching;
mod workers;
