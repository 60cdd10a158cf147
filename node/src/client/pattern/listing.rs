//! How far the node has listed the matching channels, on the stream that also reports new ones (WATCH, WATCH_ENDS).
//!
//! ```text
//! Off --asked--> Listing --complete--> Watching
//!                 |   ^                   |
//!       no stream |   +---asked again-----+
//!                 v   |
//!                  Due
//! ```

use netchan_proto::wire::StreamId;

#[derive(Debug, Default)]
pub(super) struct Listing {
    state: State,
    /// The node also reports where channels end, and their deletion.
    has_ends: bool,
    /// All channels that existed at the start were listed.
    was_complete: bool,
    /// No channel has matched, and the receiver does not wait for one. That is an error, which follows the reports of deletions.
    is_unmatched: bool,
    /// The list that is under way has more channels than can be remembered.
    has_overflowed: bool,
    has_reported_overflow: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Off,
    /// A list is wanted, but the connection had no stream left for it.
    Due,
    Listing(StreamId),
    Watching(StreamId),
}

/// What to do about channels for which a list had no room.
pub(super) enum Overflow {
    /// There were none, or the program knows of them.
    Ignore,
    /// Deleted channels have made room for them.
    ListAgain,
    Report,
}

impl Listing {
    /// The node was asked for a list. Without a `stream`, it has to be asked again.
    pub(super) fn begin(&mut self, stream: Option<StreamId>) {
        self.state = stream.map_or(State::Due, State::Listing);
    }

    pub(super) fn set_has_ends(&mut self, has_ends: bool) {
        self.has_ends = has_ends;
    }

    /// The node has listed all channels. Returns true if a list was under way.
    pub(super) fn complete(&mut self) -> bool {
        self.state = match self.state {
            State::Listing(stream) => State::Watching(stream),
            State::Due => State::Off,
            State::Off | State::Watching(_) => return false,
        };
        true
    }

    /// The first list since the start, or since a seek, is complete.
    pub(super) fn complete_first(&mut self, is_unmatched: bool) {
        self.was_complete = true;
        self.is_unmatched = is_unmatched;
    }

    /// After a seek, the next list counts as the first.
    pub(super) fn restart(&mut self) {
        self.was_complete = false;
        self.is_unmatched = false;
        self.has_overflowed = false;
    }

    /// Gives up the stream, which has ended or is to be closed. A list that was under way is still wanted.
    pub(super) fn take_stream(&mut self) -> Option<StreamId> {
        let (stream, state) = match self.state {
            State::Listing(stream) => (stream, State::Due),
            State::Watching(stream) => (stream, State::Off),
            State::Off | State::Due => return None,
        };
        self.state = state;
        Some(stream)
    }

    /// The connection is gone. The next one begins with a list of its own.
    pub(super) fn forget_stream(&mut self) {
        self.state = State::Off;
    }

    /// A new channel could not be remembered. Returns true if another list may make room for it: the node does not report that a
    /// channel is deleted whose stream has ended.
    pub(super) fn on_no_room(&mut self) -> bool {
        if self.is_under_way() {
            self.has_overflowed = true;
            return false;
        }
        !self.has_reported_overflow
    }

    /// After a complete list. `has_room` is true if that has shown channels to be deleted.
    pub(super) fn take_overflow(&mut self, has_room: bool) -> Overflow {
        if !std::mem::take(&mut self.has_overflowed) {
            if has_room {
                self.has_reported_overflow = false;
            }
            return Overflow::Ignore;
        }
        if has_room {
            return Overflow::ListAgain;
        }
        if self.has_reported_overflow {
            return Overflow::Ignore;
        }
        self.has_reported_overflow = true;
        Overflow::Report
    }

    pub(super) fn is_stream(&self, id: StreamId) -> bool {
        matches!(self.state, State::Listing(stream) | State::Watching(stream) if stream == id)
    }

    /// Returns true if a list is wanted or has begun, and is not complete.
    pub(super) fn is_under_way(&self) -> bool {
        matches!(self.state, State::Due | State::Listing(_))
    }

    pub(super) fn is_due(&self) -> bool {
        matches!(self.state, State::Due)
    }

    pub(super) fn has_ends(&self) -> bool {
        self.has_ends
    }

    pub(super) fn was_complete(&self) -> bool {
        self.was_complete
    }

    pub(super) fn is_unmatched(&self) -> bool {
        self.is_unmatched
    }
}
