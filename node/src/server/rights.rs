//! Decides what a peer may do and see, by the rights of its token (spec/19-administration.md).
//!
//! Each frame that opens a stream passes [`refusal`]. Lists have only channels that the peer [`sees`].

use netchan_proto::conn::Event;
use netchan_proto::wire::{Access, ErrorFrame, FrameType, StreamId};
use netchan_proto::{ChannelName, ErrorCode, Permissions, Rights};

/// A frame that opens a stream.
pub(super) struct Opening<'a> {
    pub(super) stream: StreamId,
    /// What the peer needs for it.
    pub(super) access: Access,
    /// The channel for which it needs the right. `None`: the right for any channel will do.
    pub(super) channel: Option<&'a ChannelName>,
}

/// The stream that an event opens. `None` for other events.
pub(super) fn opening(event: &Event) -> Option<Opening<'_>> {
    let (id, kind, channel) = match event {
        Event::OpenRequest(id, open) => (id, FrameType::OPEN, Some(&open.name)),
        Event::PublishRequest(id, open) => (id, FrameType::PUBLISH_OPEN, Some(&open.name)),
        Event::WatchRequest(id, _) => (id, FrameType::WATCH, None),
        Event::WorkRequest(id, work) => (id, FrameType::WORK, Some(&work.name)),
        Event::CallRequest(id, call) => (id, FrameType::CALL, Some(&call.name)),
        Event::Request(id, request) => (id, request.kind(), request.channel()),
        _ => return None,
    };
    Some(Opening { stream: *id, access: kind.access()?, channel })
}

/// The error for a peer whose token lacks the right `needed`. It is the same whether the channel exists or not.
pub(super) fn refusal(
    rights: &Rights,
    needed: Permissions,
    channel: Option<&ChannelName>,
) -> Option<ErrorFrame> {
    let may = channel.map_or_else(|| rights.anywhere(), |channel| rights.on(channel));
    if may.has(needed) {
        return None;
    }
    let lacking = may.lacking(needed);
    let elsewhere = if rights.anywhere().has(lacking) { " for this channel" } else { "" };
    let text = format!("the token lacks the right `{lacking}`{elsewhere}");
    Some(ErrorFrame::new(ErrorCode::PERMISSION, text))
}

/// Whether a list that takes the right `needed` shows a channel to the peer.
pub(super) fn sees(rights: &Rights, needed: Permissions, channel: &ChannelName) -> bool {
    shows(rights, needed, rights.on(channel))
}

/// Whether the peer sees all channels in a list that takes the right `needed`, also those that don't exist yet.
pub(super) fn sees_all(rights: &Rights, needed: Permissions) -> bool {
    shows(rights, needed, rights.everywhere())
}

/// A peer that may read some channels only sees no others, whatever else it may do.
fn shows(rights: &Rights, needed: Permissions, may: Permissions) -> bool {
    may.has(needed) && (may.has(Permissions::READ) || !rights.anywhere().has(Permissions::READ))
}
