//! A sender that cannot continue: what it waits for, and the memory that it gives up meanwhile.

use bytes::Bytes;
use netchan_proto::Instant;
use netchan_proto::limits::BATCH_TARGET;

use super::{LogSender, TURN_BYTES};
use crate::core::stats::SentBatches;
use crate::server::run::BytePosition;
use crate::server::shared::Shared;

/// The batch in which the credit ends is read twice, which would be too often with a window of fewer batches.
const MIN_WINDOW_BATCHES: usize = 4;

/// What a stream waits for.
#[derive(Clone, Copy, Debug)]
pub(in crate::server) enum Wait {
    /// The next round: nothing wakes it when there is memory, or room in the output buffer.
    Round,
    /// Shared credit, and the streams that have waited longer.
    Others,
    /// Its waker, a frame, the result of a job, or this time.
    Wake(Option<Instant>),
}

impl LogSender {
    pub(in crate::server) fn set_may_begin(&mut self, may_begin: bool) {
        self.allowance = if may_begin { TURN_BYTES } else { 0 };
    }

    pub(super) fn may_begin(&self, shared: &Shared) -> bool {
        shared.connection.has_shared_credit() && (self.allowance > 0 || !shared.has_queued_readers)
    }

    /// What it waits for, after a turn in which it did nothing. It keeps no log data outside the round.
    pub(in crate::server) fn wait(&mut self, shared: &Shared) -> Wait {
        if self.at_tail {
            // The receiver is told about records that were filtered out, even if nothing else is sent.
            Wait::Wake(self.filter.as_ref().and_then(|filter| filter.deadline(self.next.offset)))
        } else if self.is_held_back {
            Wait::Others
        } else if shared.has_queued_readers && shared.connection.credit(self.stream) == 0 {
            self.release_run(shared);
            Wait::Wake(None)
        } else {
            Wait::Round
        }
    }

    /// Returns true if it neither reads nor keeps log data beyond its credit.
    pub(super) fn keeps_to_credit(&self, shared: &Shared) -> bool {
        let is_cheap = self.filter.is_none()
            && !self.reads_ahead
            && self.most_credit >= MIN_WINDOW_BATCHES * self.batch_len.max(BATCH_TARGET);
        shared.read_memory.is_wanted_by_others(is_cheap)
    }

    /// The most bytes that are worth reading now.
    pub(super) fn wanted(&mut self, shared: &Shared) -> usize {
        let credit = usize::try_from(shared.connection.credit(self.stream)).unwrap_or(usize::MAX);
        self.most_credit = self.most_credit.max(credit);
        if self.keeps_to_credit(shared) {
            credit.saturating_add(self.next.skip).max(self.batch_len)
        } else {
            usize::MAX
        }
    }

    /// Releases the memory of what was read. What was sent of it is remembered, and not sent again.
    pub(super) fn release_run(&mut self, shared: &Shared) {
        self.ahead = None;
        self.loading = None;
        let Some(run) = self.run.take() else { return };
        let Some((filter, _)) = self.filter.as_mut().zip(run.filtered) else {
            self.next = run.unsent(self.next.offset);
            return;
        };
        // Filtering again from another offset would write other bytes, so the rest of a batch that was begun is kept.
        let mut sent_to = run.sent_to;
        if run.batch_left > 0 {
            let rest = Bytes::copy_from_slice(&run.bytes[..run.batch_left]);
            let reservation = shared.budget.node().reserve(rest.len());
            sent_to = run.batch.next.or(sent_to);
            let done = SentBatches { records: run.batch.records, next: sent_to };
            filter.send_first(rest, done, Some(reservation));
        }
        if let Some(sent_to) = sent_to {
            filter.set_covered(sent_to, None);
            self.next = BytePosition::start_of(sent_to);
        }
    }
}
