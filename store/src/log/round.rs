//! A round: small commits of many logs that share one sync of the [journal](crate::journal).
//!
//! It takes only the plain case, in which a commit is one write. A log with anything else to do commits by itself afterwards.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use netchan_proto::{Durability, Epoch, Timestamp};

use super::committer::Effort;
use super::handle::LogCore;
use super::tail::StoredBatch;
use super::writer::Writer;
use crate::journal::Entry;
use crate::sync::locked;
use crate::table_sizes::MAX_SHARED_COMMIT;

/// Batches that are in their segment, and not yet durable.
struct Written {
    batches: Vec<StoredBatch>,
    /// The byte at which the first begins.
    pos: u64,
    epoch: Epoch,
    /// The bytes that they take in the queue.
    queued_bytes: usize,
}

/// Commits logs that are marked as scheduled. Returns what each has to be scheduled again for.
pub(super) fn commit(logs: &[Arc<LogCore>], now: Timestamp) -> Vec<Option<Effort>> {
    let mut left = vec![Some(Effort::Disk); logs.len()];
    let Some(env) = logs.first().map(|log| &log.env) else { return left };
    let (has_room, due_in) = env.journal.prepare(now);
    env.committer.checkpoint_in(now, due_in);
    if !has_room {
        return left;
    }
    let (mut members, mut entries) = (Vec::with_capacity(logs.len()), Vec::with_capacity(logs.len()));
    for (log, left) in logs.iter().zip(&mut left) {
        let Ok(mut writer) = log.writer.try_lock() else { continue };
        let Some(written) = writer.write_for_round(log, now) else { continue };
        let mut pos = written.pos;
        for batch in &written.batches {
            entries.push((log.id, Entry { segment: writer.segment.base, pos, batch: batch.bytes.clone() }));
            pos += batch.bytes.len() as u64;
        }
        members.push((log, writer, written, left));
    }
    if members.is_empty() {
        return left;
    }
    let (is_durable, due_in) = env.journal.commit(entries, now);
    env.committer.checkpoint_in(now, due_in);
    for (log, mut writer, written, left) in members {
        // This runs the wakers of a program. If one panics, the other logs must still be told.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            writer.finish_round(log, written, is_durable, now);
            *left = log.next_effort(&writer);
        }));
    }
    env.cache.shrink();
    left
}

impl Writer {
    /// Writes the whole queue without a sync. `None` if the log has to commit by itself, which also deals with failures.
    fn write_for_round(&mut self, log: &LogCore, now: Timestamp) -> Option<Written> {
        let mut group = Vec::new();
        let epoch = {
            let mut state = locked(&log.state);
            let is_plain = self.options.durability == Durability::Sync
                && self.has_nothing_to_mend(&state)
                && self.unsynced_since.is_none()
                && self.unwritten.0.is_empty();
            if !is_plain || !(1..=MAX_SHARED_COMMIT).contains(&state.queue.byte_len()) {
                return None;
            }
            state.queue.take_group(usize::MAX, &mut group);
            state.epochs.last()
        };
        log.usage.touch();
        let (count, len) = self.fitting(&group);
        if count < group.len()
            || self.must_give_way(log, len)
            || self.reserve_in_round(log, self.pos + len).is_err()
        {
            locked(&log.state).put_back(group.into_iter());
            return None;
        }
        let (pos, queued_bytes) = (self.pos, group.iter().map(|batch| batch.byte_len()).sum());
        let batches: Vec<_> = group.into_iter().map(|batch| self.encode(log, batch, epoch)).collect();
        match self.write_batches(log, &batches, false, now) {
            Ok(()) => return Some(Written { batches, pos, epoch, queued_bytes }),
            Err(failure) if failure.may_retry => self.unwritten = (batches, queued_bytes),
            Err(failure) => self.poison(log, &failure),
        }
        None
    }

    /// Acknowledges the batches. If the journal has failed, syncs the log's own file first.
    fn finish_round(&mut self, log: &LogCore, mut written: Written, is_durable: bool, now: Timestamp) {
        debug_assert!(
            written.batches.first().is_some_and(|first| first.header.base_offset == self.durable),
            "the journal would have to cover records from before the round"
        );
        if is_durable {
            self.unsynced_since = None;
            self.note_synced(log);
            self.synced_epoch = self.synced_epoch.max(written.epoch);
        } else if let Err(failure) = self.sync(log) {
            return self.fail(log, &failure, now);
        }
        self.publish(log, &mut written.batches);
        self.release(log, written.queued_bytes);
        self.trim_if_too_many(log, now);
    }
}
