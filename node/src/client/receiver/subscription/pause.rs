//! Subscriptions without a stream, whose cursor can still be moved.
//!
//! A pattern receiver reads only some of its channels at a time. The others keep their subscription if it has a cursor, because
//! records that were given out may not be committed yet.

use netchan_proto::{Position, Start};

use super::ChannelSubscription;
use crate::client::reconnect::Reconnect;

impl ChannelSubscription {
    /// Closes the stream, and discards what was not given out yet. Reading continues there after [`resume`](Self::resume).
    pub(crate) fn pause(&mut self, reconnect: &mut Reconnect) {
        self.is_paused = true;
        // Nobody else takes them, and each reopening would add one.
        while self.events.try_next().is_some() {}
        self.receiver.close_stream(reconnect);
        if self.is_reading() {
            self.receiver.reset_to_position();
        }
    }

    /// Has a paused subscription that is over read on from `position`, without moving its cursor.
    pub(crate) fn reopen(&mut self, position: Position) {
        self.read_again();
        self.receiver.reset_to(Start::Resume(position));
    }

    /// Lets [`begin`](Self::begin) open a stream again.
    pub(crate) fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Whether a stream is open, or the request for the cursor is under way that comes before it.
    pub(crate) fn has_begun(&self) -> bool {
        self.receiver.stream_id().is_some() || self.is_taking_cursor()
    }

    /// Whether the cursor is known to be at `position`.
    pub(crate) fn is_committed(&self, position: Position) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.position == Some(position))
    }
}
