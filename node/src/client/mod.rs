//! The side that connects to another node: receives channels, publishes to them, and sends requests about them.
//!
//! Owns reconnecting and resuming. All of it is driven as a [`Machine`](crate::Machine), without a runtime.

pub(crate) mod chosen_log;
pub mod holders;
pub mod jobs;
pub mod pattern;
pub mod publisher;
pub mod receiver;
pub(crate) mod reconnect;
pub mod request;

pub use self::reconnect::GiveUp;
