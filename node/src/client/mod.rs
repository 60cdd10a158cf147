//! The side that connects to another node: receives channels, publishes to them, and sends requests about them.
//!
//! Owns reconnecting and resuming. All of it is driven as a [`Machine`](crate::Machine), without a runtime.

pub mod jobs;
pub mod pattern;
pub mod publisher;
pub mod receiver;
pub(crate) mod reconnect;
pub mod request;

pub use self::reconnect::GiveUp;

/// Warns that a receiver by pattern leaves its position in a log that is gone.
fn warn_of_new_log(channel: &netchan_proto::ChannelName) {
    tracing::warn!(%channel, "the channel was created again: receiving it from its first record; any unread records of the old one are gone");
}
