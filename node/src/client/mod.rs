//! The side that connects to another node: receives channels, publishes to them, and sends requests about them.
//!
//! [`netchan_proto::client`] reconnects, resumes and resends. This adds cursors, patterns, jobs, and the sharing between tasks.
//! All of it is driven as a [`Machine`](crate::Machine), without a runtime.

pub(crate) mod chosen_log;
pub(crate) mod deletion;
mod failure;
pub mod holders;
pub mod jobs;
pub(crate) mod locate;
pub(crate) mod lookups;
pub mod pattern;
pub(crate) mod payloads;
pub mod publisher;
pub mod receiver;
pub(crate) mod reconnect;
pub mod request;

pub use self::reconnect::GiveUp;
