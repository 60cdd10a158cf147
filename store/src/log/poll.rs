//! Waiting for a log without blocking: for watermarks, for any change, for space in the queue.

use std::task::{Context, Poll, Waker};

use netchan_proto::{Durability, Offset};

use super::committer::Effort;
use super::handle::{Log, LogCore};
use super::results::{ChangeCount, Watermark};
use super::waiters::wake_all;
use crate::LogError;
use crate::sync::locked;

impl Log {
    /// Ready when `watermark` is at `offset` or beyond. Waiting for queued records to be [durable](Watermark::Durable) requests a
    /// sync, if the log's durability does not. Ready with an error once the watermark cannot get there: the log was sealed before
    /// `offset`, deleted, closed, or has failed.
    pub fn poll_reached(
        &self,
        watermark: Watermark,
        offset: Offset,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), LogError>> {
        let mut state = locked(&self.0.state);
        let at = match watermark {
            Watermark::Written => state.written,
            Watermark::Durable => state.durable,
            Watermark::Visible => state.visible(),
        };
        if at >= offset {
            return Poll::Ready(Ok(()));
        }
        let may_be_reached = state.is_closing && offset <= state.queued;
        if let Some(failure) = state.failure().filter(|_| !may_be_reached) {
            return Poll::Ready(Err(failure));
        }
        if let Some(at) = state.sealed_at.filter(|&at| offset > at) {
            return Poll::Ready(Err(LogError::Sealed { at }));
        }
        state.waiters_for(watermark).register(offset, cx.waker());
        let wants_sync = watermark == Watermark::Durable
            && state.durability != Durability::Sync
            && offset <= state.queued
            && offset > state.sync_wanted;
        if wants_sync {
            state.sync_wanted = offset;
        }
        let schedule = wants_sync && state.must_schedule();
        drop(state);
        if schedule {
            self.0.schedule(Effort::Disk);
        }
        Poll::Pending
    }

    /// Forgets a waker that was passed to [`poll_reached`](Self::poll_reached). Otherwise the log keeps it until the watermark is
    /// reached, or cannot be any more.
    pub fn forget(&self, watermark: Watermark, offset: Offset, waker: &Waker) {
        let forgotten = locked(&self.0.state).waiters_for(watermark).forget(offset, waker);
        drop(forgotten); // without the lock
    }

    /// Ready once the channel is deleted, also if it is sealed. [`forget_deleted`](Self::forget_deleted) takes the waker back.
    #[doc(hidden)]
    pub fn poll_deleted(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = locked(&self.0.state);
        if matches!(state.failure(), Some(LogError::Deleted)) {
            return Poll::Ready(());
        }
        // No append reaches the end of all offsets, and a deletion wakes all that wait.
        state.waiters_for(Watermark::Written).register(Offset::NONE, cx.waker());
        Poll::Pending
    }

    /// Forgets a waker that was passed to [`poll_deleted`](Self::poll_deleted). Otherwise the log keeps it until its deletion.
    #[doc(hidden)]
    pub fn forget_deleted(&self, waker: &Waker) {
        self.forget(Watermark::Written, Offset::NONE, waker);
    }

    /// The number of changes so far. Take it before reading, and pass it to [`poll_changed`](Self::poll_changed) afterwards.
    pub fn change_count(&self) -> ChangeCount {
        locked(&self.0.state).change_count()
    }

    /// Ready when the visible end moved since `seen`, or the log was sealed, trimmed, deleted, poisoned or closed.
    pub fn poll_changed(&self, seen: ChangeCount, cx: &mut Context<'_>) -> Poll<ChangeCount> {
        let mut state = locked(&self.0.state);
        if state.change_count() != seen {
            return Poll::Ready(state.change_count());
        }
        state.waiters.changed.register(cx.waker());
        Poll::Pending
    }

    /// Has the watchers of ends report this log again.
    #[doc(hidden)]
    pub fn wake_watchers(&self) {
        let mut wake = Vec::new();
        locked(&self.0.state).changed(&mut wake);
        wake_all(wake);
    }

    /// Ready when the queue has space again, or the log has failed; then the next append returns the error.
    pub fn poll_capacity(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = locked(&self.0.state);
        if !state.is_blocked() && (state.refusal.is_some() || state.queue.has_space_again()) {
            return Poll::Ready(());
        }
        state.waiters.capacity.register(cx.waker());
        Poll::Pending
    }
}

impl LogCore {
    pub(crate) fn wake_at_change(&self, waker: &Waker) {
        locked(&self.state).waiters.changed.register(waker);
    }
}
