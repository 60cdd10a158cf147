//! Wakes a stream that waits for nothing else in its log when the channel is deleted.

use std::task::{Context, Poll, Waker};

use netchan_proto::Offset;
use netchan_proto::wire::ErrorFrame;
use netchan_store::{Log, LogError, Watermark};

use super::error_frame::error_frame;

/// Returns the error for a channel that was deleted. Otherwise the log wakes the stream when that happens: the end of all offsets is
/// never reached.
pub(super) fn watch(log: &Log, context: &mut Context<'_>) -> Option<ErrorFrame> {
    match log.poll_reached(Watermark::Written, Offset::NONE, context) {
        Poll::Ready(Err(error @ LogError::Deleted)) => Some(error_frame(error)),
        _ => None,
    }
}

/// Takes back the waker of a stream that is gone. The log would keep it until its deletion.
pub(super) fn forget(log: &Log, waker: &Waker) {
    log.forget(Watermark::Written, Offset::NONE, waker);
}
