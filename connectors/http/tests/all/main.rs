//! Channels over HTTP, through the public API. The protocol's conformance suite covers what the protocol itself defines.
#![cfg(test)]

mod access;
mod arbitrary;
mod direct;
mod expiry;
mod fixture;
mod gaps;
#[cfg(unix)]
mod handover;
mod keys;
mod limits;
mod live;
mod notes;
mod reading;
mod server;
mod signed;
mod slow_clients;
mod text;
mod writing;
