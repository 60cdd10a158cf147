//! Connections that a node serves, with a scripted peer.

mod admin;
mod appends;
mod connection;
mod cursors;
mod durability;
mod existing;
mod filters;
mod keys;
mod limits;
mod notes;
mod partitions;
mod publishing;
mod reading;
mod refused_batches;
mod rights;
mod seeks;
mod sharing;
mod status;
mod waiting;
mod watching;
mod workers;
