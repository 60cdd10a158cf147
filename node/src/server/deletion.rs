//! Wakes a stream that waits for nothing else in its log when the channel is deleted.

use std::task::{Context, Waker};

use netchan_proto::wire::ErrorFrame;
use netchan_store::{Log, LogError};

use super::error_frame::error_frame;

/// Returns the error for a channel that was deleted. Otherwise the log wakes the stream when that happens.
pub(super) fn watch(log: &Log, context: &mut Context<'_>) -> Option<ErrorFrame> {
    log.poll_deleted(context).is_ready().then(|| error_frame(LogError::Deleted))
}

/// Takes back the waker of a stream that is gone.
pub(super) fn forget(log: &Log, waker: &Waker) {
    log.forget_deleted(waker);
}
