//! Channels over HTTP, through the public API. The protocol's conformance suite covers what the protocol itself defines.
#![cfg(test)]

mod access;
mod arbitrary;
mod cursors;
mod direct;
mod expiry;
mod fixture;
mod gaps;
#[cfg(unix)]
mod handover;
mod jobs;
mod keys;
mod limits;
mod live;
mod notes;
mod public;
mod reading;
mod records;
mod server;
mod signed;
mod slow_clients;
mod text;
mod writing;
