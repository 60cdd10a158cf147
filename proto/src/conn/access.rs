//! Decides what a peer may do and see, by the rights of its token (spec/19-administration.md).
//!
//! Each frame that opens a stream passes [`Rights::refusal`]. Lists have only channels that the peer [sees](Rights::sees).

use super::Event;
use crate::error_code::ErrorCode;
use crate::pattern::Pattern;
use crate::permissions::Permissions;
use crate::rights::Rights;
use crate::types::ChannelName;
use crate::wire::{Access, ErrorFrame, FrameType, StreamId};

/// A frame that opens a stream.
#[derive(Debug)]
#[non_exhaustive]
pub struct Opening<'a> {
    /// The stream that it opens.
    pub stream: StreamId,
    /// What the peer needs for it.
    pub access: Access,
    /// The channel for which it needs the right. `None`: the right for any channel will do.
    pub channel: Option<&'a ChannelName>,
}

impl Event {
    /// The stream that this event opens. `None` for other events.
    pub fn opening(&self) -> Option<Opening<'_>> {
        let (id, kind, channel) = match self {
            Event::OpenRequest(id, open) => (id, FrameType::OPEN, Some(&open.name)),
            Event::PublishRequest(id, open) => (id, FrameType::PUBLISH_OPEN, Some(&open.name)),
            Event::WatchRequest(id, _) => (id, FrameType::WATCH, None),
            Event::WatchEndsRequest(id, _) => (id, FrameType::WATCH_ENDS, None),
            Event::WorkRequest(id, work) => (id, FrameType::WORK, Some(&work.name)),
            Event::CallRequest(id, call) => (id, FrameType::CALL, Some(&call.name)),
            Event::Request(id, request) => (id, request.kind(), request.channel()),
            _ => return None,
        };
        Some(Opening { stream: *id, access: kind.access()?, channel })
    }
}

impl Rights {
    /// The error for a peer whose token lacks the right `needed`. It is the same whether the channel exists or not.
    pub fn refusal(&self, needed: Permissions, channel: Option<&ChannelName>) -> Option<ErrorFrame> {
        let may = channel.map_or_else(|| self.anywhere(), |channel| self.on(channel));
        if may.has(needed) {
            return None;
        }
        let lacking = may.lacking(needed);
        let elsewhere = if self.anywhere().has(lacking) { " for this channel" } else { "" };
        let text = format!("the token lacks the right `{lacking}`{elsewhere}");
        Some(ErrorFrame::new(ErrorCode::PERMISSION, text))
    }

    /// Whether a list that takes the right `needed` shows a channel to the peer.
    pub fn sees(&self, needed: Permissions, channel: &ChannelName) -> bool {
        self.shows(needed, self.on(channel))
    }

    /// Whether the peer sees all channels in a list that takes the right `needed`, also those that don't exist yet.
    pub fn sees_all(&self, needed: Permissions) -> bool {
        self.shows(needed, self.everywhere())
    }

    /// Like [`sees_all`](Self::sees_all), for the channels that match `pattern`. It is false unless one rule covers them all.
    pub fn sees_all_of(&self, needed: Permissions, pattern: &Pattern) -> bool {
        self.shows(needed, self.on_all(pattern))
    }

    /// A peer that may read some channels only sees no others, whatever else it may do.
    fn shows(&self, needed: Permissions, may: Permissions) -> bool {
        may.has(needed) && (may.has(Permissions::READ) || !self.anywhere().has(Permissions::READ))
    }
}
