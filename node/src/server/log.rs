//! What a served connection logs. At info: peers that connect and disconnect, and requests that change something. At debug: other
//! requests, and refusals. At warn: peers that break the protocol or have no valid token.
//!
//! A peer decides how often this is called: the program that writes the log must limit its rate. Names and texts come from the
//! peer, and must not be trusted.

use netchan_proto::conn::{ConnectionError, Event};
use netchan_proto::wire::{ErrorFrame, FrameType, StreamId};
use netchan_proto::{ErrorCode, NodeId, Permissions, Roles};

use crate::machine::DisconnectReason;

/// A peer sent something.
pub(super) fn event(peer: &str, event: &Event) {
    match event {
        Event::Ready(info) => {
            tracing::info!(peer, node = %info.node, roles = ?info.roles, "a peer connected")
        }
        Event::OpenRequest(stream, open) => {
            let wait = open.wait;
            tracing::debug!(peer, stream = stream.0, channel = %open.name, start = ?open.start, wait, "OPEN");
        }
        Event::SeekRequest(stream, seek) => {
            tracing::debug!(peer, stream = stream.0, start = ?seek.start, "SEEK");
        }
        Event::CloseRequest(stream) => tracing::debug!(peer, stream = stream.0, "CLOSE"),
        Event::PublishRequest(stream, open) => {
            let (channel, producer, create) = (&open.name, &open.producer, open.create);
            tracing::debug!(peer, stream = stream.0, %channel, %producer, create, "PUBLISH_OPEN");
        }
        Event::NoteRequest(stream, note) => {
            tracing::debug!(peer, stream = stream.0, next = note.next_sequence, "PUBLISH_NOTE");
        }
        Event::PublishCloseRequest(stream) => tracing::debug!(peer, stream = stream.0, "PUBLISH_CLOSE"),
        Event::Request(stream, request) => {
            let kind = request.kind();
            if changes_something(kind) {
                tracing::info!(peer, stream = stream.0, ?request, "{kind}");
            } else {
                tracing::debug!(peer, stream = stream.0, ?request, "{kind}");
            }
        }
        Event::WatchRequest(stream, watch) => {
            tracing::debug!(peer, stream = stream.0, pattern = %watch.pattern, "WATCH");
        }
        Event::WatchEndsRequest(stream, watch) => {
            tracing::debug!(peer, stream = stream.0, pattern = %watch.pattern, "WATCH_ENDS");
        }
        Event::WorkRequest(stream, work) => {
            let (channel, group, worker) = (&work.name, &work.group, &work.worker);
            tracing::debug!(peer, stream = stream.0, %channel, %group, worker, "WORK");
        }
        Event::CallRequest(stream, call) => {
            tracing::debug!(peer, stream = stream.0, channel = %call.name, group = %call.group, "CALL");
        }
        Event::PublishData(stream, range) => {
            tracing::trace!(peer, stream = stream.0, bytes = range.len(), "PUBLISH");
        }
        _ => {}
    }
}

/// Whether a request changes a channel, or a cursor that others use. Operators want to see each of those.
fn changes_something(kind: FrameType) -> bool {
    let reads = Permissions::READ.and(Permissions::STATUS);
    kind.access().is_some_and(|access| !reads.has(access.right) && access.role != Roles::RECEIVES)
}

/// A stream or a request was answered with an error.
pub(super) fn refused(peer: &str, stream: StreamId, error: &ErrorFrame) {
    tracing::debug!(peer, stream = stream.0, code = %error.code, text = error.text, "ERROR");
}

/// The connection has ended. `node` is the peer's, if its handshake was done.
pub(super) fn ended(peer: &str, node: Option<NodeId>, why: &DisconnectReason) {
    use ConnectionError::{Ours, Theirs};
    match (why, node) {
        (DisconnectReason::Connection(Ours { code: ErrorCode::NONE | ErrorCode::GOING_AWAY, .. }), _) => {
            tracing::debug!(peer, %why, "a connection was closed");
        }
        (DisconnectReason::Connection(Ours { code: ErrorCode::TIMEOUT, .. }), Some(node)) => {
            tracing::info!(peer, %node, "a peer was silent for too long");
        }
        (DisconnectReason::Connection(Ours { .. }), Some(node)) => {
            tracing::warn!(peer, %node, %why, "a peer broke the protocol; its connection was closed");
        }
        (_, Some(node)) => tracing::info!(peer, %node, %why, "a peer disconnected"),
        (
            DisconnectReason::Connection(
                Ours { code: ErrorCode::AUTH_FAILED | ErrorCode::AUTH_REQUIRED, .. }
                | Theirs { code: ErrorCode::AUTH_FAILED | ErrorCode::AUTH_REQUIRED, .. },
            ),
            None,
        ) => tracing::warn!(peer, %why, "rejected a connection without a valid token or certificate"),
        (DisconnectReason::Connection(Ours { code: ErrorCode::DENIED, .. }), None) => {
            tracing::warn!(peer, %why, "rejected a connection without TLS");
        }
        (DisconnectReason::Connection(Ours { code: ErrorCode::TIMEOUT, .. }), None) => {
            tracing::info!(peer, "rejected a connection whose handshake took too long");
        }
        (DisconnectReason::Connection(Ours { .. }), None) => {
            tracing::warn!(peer, %why, "rejected a connection that does not use this protocol");
        }
        (_, None) => tracing::debug!(peer, %why, "a connection was closed before its handshake was done"),
    }
}
