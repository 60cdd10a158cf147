//! A round: small commits of many logs that share one sync of the [journal](crate::journal).
//!
//! It takes only the plain case, in which a commit is one write. A log with anything else to do commits by itself afterwards.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use netchan_proto::batch::BatchBuilder;
use netchan_proto::{Durability, Epoch, Timestamp};

use super::committer::Effort;
use super::handle::LogCore;
use super::writer::{Encoded, Writer};
use crate::journal::{Committed, Entry};
use crate::sync::{MutexGuard, locked};
use crate::table_sizes::MAX_SHARED_COMMIT;

/// Batches that are in their segment, and not yet durable.
struct Written {
    encoded: Encoded,
    /// The byte at which the first begins.
    pos: u64,
    epoch: Epoch,
}

/// A log that takes part in a round.
struct Member<'a> {
    /// Its place among the logs that were asked.
    index: usize,
    /// It stays locked until the round ends. A second commit could otherwise acknowledge records that come after unsynced ones.
    writer: MutexGuard<'a, Writer>,
    written: Written,
}

/// Commits logs that are marked as scheduled. Returns what each has to be scheduled again for.
pub(super) fn commit(logs: &[Arc<LogCore>], now: Timestamp) -> Vec<Option<Effort>> {
    let mut left = vec![Some(Effort::Disk); logs.len()];
    let Some(env) = logs.first().map(|log| &log.env) else { return left };
    let prepared = env.journal.prepare(now);
    env.committer.checkpoint_in(now, prepared.maintain_in());
    if !prepared.takes_round() {
        return left;
    }

    // The segments come first: readers get records from there, and a write that lacks space must fail before anything is acknowledged.
    let mut members = Vec::with_capacity(logs.len());
    let mut entries = Vec::with_capacity(logs.len());
    for (index, log) in logs.iter().enumerate() {
        // Waiting for one writer would hold up all others, and two rounds could wait for each other.
        let Ok(mut writer) = log.writer.try_lock() else { continue };
        let Some(written) = writer.write_for_round(log, now) else { continue };
        let mut pos = written.pos;
        for batch in &written.encoded.batches {
            entries.push((log.id, Entry { segment: writer.segment.base, pos, batch: batch.bytes.clone() }));
            pos += batch.bytes.len() as u64;
        }
        members.push(Member { index, writer, written });
    }
    if members.is_empty() {
        return left;
    }

    let committed = env.journal.commit(entries, now);
    env.committer.checkpoint_in(now, committed.maintain_in());

    for Member { index, mut writer, written } in members {
        let log = &logs[index];
        // This runs the wakers of a program. If one panics, the other logs must still be told.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            writer.finish_round(log, written, committed, now);
            left[index] = log.next_effort(&writer);
        }));
    }
    env.cache.shrink();
    left
}

impl Writer {
    /// Writes the whole queue without a sync. `None` if the log has to commit by itself, which also deals with failures.
    fn write_for_round(&mut self, log: &LogCore, now: Timestamp) -> Option<Written> {
        let mut state = locked(&log.state);
        // The journal covers only this round, so all earlier records must be durable already.
        let is_plain = self.options.durability == Durability::Sync
            && self.has_nothing_to_mend(&state)
            && self.unsynced_since.is_none()
            && self.unwritten.is_empty();
        if !is_plain || !(1..=MAX_SHARED_COMMIT).contains(&state.queue.byte_len()) {
            return None;
        }
        let mut group = Vec::new();
        state.queue.take_group(usize::MAX, &mut group);
        let epoch = state.epochs.last();
        drop(state);

        log.usage.touch();
        if !self.make_room_in_round(log, &group) {
            locked(&log.state).put_back(group.into_iter());
            return None;
        }
        let pos = self.pos;
        let encoded = self.encode_all(log, group.into_iter(), epoch);
        match self.write_batches(log, &encoded.batches, false, now) {
            Ok(()) => return Some(Written { encoded, pos, epoch }),
            Err(failure) if failure.may_retry => self.unwritten = encoded,
            Err(failure) => self.poison(log, &failure),
        }
        None
    }

    /// Returns true if the newest segment can take the whole group. Beginning another one takes syncs of its own.
    fn make_room_in_round(&mut self, log: &LogCore, group: &[BatchBuilder]) -> bool {
        let fitting = self.fitting(group);
        fitting.batches == group.len()
            && !self.must_give_way(log, fitting.bytes)
            && self.reserve_in_round(log, self.pos + fitting.bytes).is_ok()
    }

    /// Acknowledges the batches, once the journal or the log's own file has them durably.
    fn finish_round(&mut self, log: &LogCore, written: Written, committed: Committed, now: Timestamp) {
        let Written { mut encoded, epoch, .. } = written;
        debug_assert!(
            encoded.batches.first().is_some_and(|first| first.header.base_offset == self.durable),
            "the journal would have to cover records from before the round"
        );
        if matches!(committed, Committed::Durable { .. }) {
            self.unsynced_since = None;
            self.note_synced(log);
            self.synced_epoch = self.synced_epoch.max(epoch);
        } else if let Err(failure) = self.sync(log) {
            return self.fail(log, &failure, now);
        }
        self.publish(log, &mut encoded.batches);
        self.release(log, encoded.queued_bytes);
        self.trim_if_too_many(log, now);
    }
}
