//! Appending: a record gets its offset and a place in the queue. The committer writes it.

use netchan_proto::batch::record::RecordTooLarge;
use netchan_proto::batch::{AtomicBatch, Batch, BatchKind};
use netchan_proto::rules::{BrokenRule, PayloadRule, Rules, Sends};
use netchan_proto::{Compression, Offset, Position, ProducerId, Record, RecordRef};

use super::claims::{Snapshot, Standing};
use super::committer::Effort;
use super::handle::{Log, LogCore};
use super::results::{Appended, Claim};
use super::state::State;
use crate::AppendError;
use crate::sync::locked;

/// Which thread writes what is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteBy {
    Committer,
    /// The appending thread for the first few records after a pause, else the committer.
    CallerIfIdle,
}

impl Log {
    /// What the log demands of each new record now.
    #[must_use]
    pub fn rules(&self) -> Rules {
        let of_keys = locked(&self.0.state).key_rules.unwrap_or_default();
        Rules { payload: PayloadRule::of(self.content()), ..of_keys }
    }

    /// Queues a record, which gets its offset and is neither written nor visible yet. Does not wait.
    ///
    /// # Errors
    /// [`AppendError`]: the record was not queued.
    #[inline]
    pub fn append(&self, record: &RecordRef<'_>) -> Result<Offset, AppendError> {
        self.0
            .append_if_scheduled(record)
            .map_or_else(|| self.0.append(record, Sends::Values, WriteBy::Committer), Ok)
    }

    /// As [`append`](Self::append), under the rules for [copies](Sends::Copies).
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn append_copy(&self, record: &RecordRef<'_>) -> Result<Offset, AppendError> {
        self.0.append(record, Sends::Copies, WriteBy::Committer)
    }

    /// As [`append`](Self::append), for threads that may block on a write. Such a thread writes the first four records after a
    /// pause of 50 us or more itself, if the durability asks for no sync and one write is all there is to do: passing them to
    /// another thread would take longer. All other records are left to the committer.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    #[inline]
    pub fn append_blocking(&self, record: &RecordRef<'_>) -> Result<Offset, AppendError> {
        self.0
            .append_if_scheduled(record)
            .map_or_else(|| self.0.append(record, Sends::Values, WriteBy::CallerIfIdle), Ok)
    }

    /// Queues all records of a published batch that are not in the log yet, or none. The batch's base offset is the producer's
    /// sequence; its times are ignored. Gaps in the sequences are accepted: the missing records may have been acknowledged as
    /// written and then lost in a power cut.
    ///
    /// # Errors
    /// [`AppendError`]: no record was queued.
    pub fn append_batch(&self, claim: &Claim, batch: &Batch) -> Result<Appended, AppendError> {
        let header = batch.header();
        let records = published_records(batch)?;
        for record in &records {
            self.0.check(&record.as_ref())?;
        }
        self.0.check_published(claim, header.base_offset.0, records.iter().map(|record| record.as_ref()))?;
        let bytes = batch.stored().len();
        self.0.enqueue(
            |state| {
                state.append_batch(claim, header.base_offset.0, &records, bytes, &*self.0.env.options.clock)
            },
            WriteBy::Committer,
        )
    }

    /// Takes the records out of `batch` and queues them as one batch, of which no crash leaves a part. Returns the offset of the first,
    /// which must be `if_next` if that is given. The batch may have a [condition](AtomicBatch::if_keys_unchanged) of its own.
    ///
    /// # Errors
    /// [`AppendError`]: `batch` keeps its records.
    pub fn append_atomic(
        &self,
        batch: &mut AtomicBatch,
        if_next: Option<Offset>,
    ) -> Result<Offset, AppendError> {
        self.0.check_file_limit(batch.byte_len())?;
        self.0.check_payloads(batch.records(), Sends::Values)?;
        self.0.enqueue(
            |state| state.append_atomic(batch, if_next, Sends::Values, &*self.0.env.options.clock),
            WriteBy::Committer,
        )
    }

    /// As [`append_atomic`](Self::append_atomic), for a [published batch](Self::append_batch). If the log has all its sequences, it is a
    /// duplicate whatever the condition.
    ///
    /// # Errors
    /// [`AppendError`]: no record was queued. [`AppendError::Superseded`] if the log has only some of the sequences.
    pub fn append_atomic_batch(
        &self,
        claim: &Claim,
        batch: &Batch,
        if_next: Option<Offset>,
    ) -> Result<Appended, AppendError> {
        self.append_published(claim, batch, if_next, &[])
    }

    /// As [`append_atomic_batch`](Self::append_atomic_batch), and only if its keys are [unchanged](AtomicBatch::if_keys_unchanged) since
    /// these positions.
    #[doc(hidden)]
    pub fn append_published(
        &self,
        claim: &Claim,
        batch: &Batch,
        if_next: Option<Offset>,
        keys_unchanged: &[Position],
    ) -> Result<Appended, AppendError> {
        let first = batch.header().base_offset.0;
        let mut atomic = AtomicBatch::of_producer(claim.producer, first);
        let too_large = |_| AppendError::NotPublishable { why: "it is too large for an append" };
        for record in published_records(batch)? {
            atomic.push(&record.as_ref()).map_err(too_large)?;
        }
        keys_unchanged
            .iter()
            .try_for_each(|position| atomic.if_keys_unchanged(*position))
            .map_err(too_large)?;
        self.append_claimed(claim, first, &mut atomic, if_next)
    }

    /// As [`append_atomic_batch`](Self::append_atomic_batch), for a batch of the claim's producer that begins with the sequence `first`.
    #[doc(hidden)]
    pub fn append_claimed(
        &self,
        claim: &Claim,
        first: u64,
        atomic: &mut AtomicBatch,
        if_next: Option<Offset>,
    ) -> Result<Appended, AppendError> {
        self.0.check_file_limit(atomic.byte_len())?;
        self.0.check_published(claim, first, atomic.records())?;
        self.0.enqueue(
            |state| state.append_atomic_batch(claim, first, atomic, if_next, &*self.0.env.options.clock),
            WriteBy::Committer,
        )
    }

    /// Takes over the right to append as `producer`. Earlier claims of it can append nothing more, so the returned claim's next
    /// sequence stays right until its owner appends. The claim lasts until it is [released](Self::release).
    pub fn claim(&self, producer: ProducerId) -> Claim {
        locked(&self.0.state).claim(producer)
    }

    /// Ends a claim, and frees its memory. A later claim of the same producer stays.
    pub fn release(&self, claim: &Claim) {
        locked(&self.0.state).claims.release(claim);
    }

    /// Returns true if [`StateLog::save_producers`](crate::StateLog::save_producers) has to be called before the next batch is appended.
    pub fn has_unsaved_producers(&self) -> bool {
        locked(&self.0.state).claims.needs_checkpoint()
    }

    /// See [`Claims::set_saved`](super::claims::Claims::set_saved).
    pub(crate) fn set_producers_saved(&self, end: Offset) -> bool {
        locked(&self.0.state).claims.set_saved(end)
    }

    pub(crate) fn producers(&self) -> Snapshot {
        let state = locked(&self.0.state);
        state.claims.snapshot(state.queued)
    }

    pub(crate) fn recall(&self, claim: &mut Claim, standing: Standing) {
        locked(&self.0.state).claims.recall(claim, standing);
    }

    /// Remembers the claim's producer as if it had appended a record just now, although it may have none.
    pub fn keep_producer(&self, claim: &Claim) {
        locked(&self.0.state).keep_producer(claim);
    }

    /// Returns true if the claim was not released, and its producer not claimed again.
    pub fn is_current(&self, claim: &Claim) -> bool {
        locked(&self.0.state).is_current(claim)
    }

    /// The first sequence of `producer` that is not in the log; 0 for an unknown producer.
    pub fn next_sequence(&self, producer: ProducerId) -> u64 {
        locked(&self.0.state).claims.get(producer).map_or(0, |entry| entry.next)
    }
}

impl LogCore {
    /// Queues a record if nothing else has to be done, as for nearly all of a stream. Its result stays in registers, whereas one
    /// with room for an error takes as long to return as the record does to copy.
    fn append_if_scheduled(&self, record: &RecordRef<'_>) -> Option<Offset> {
        self.check(record).ok()?;
        // The usual way checks the payload, which must not be parsed twice.
        if PayloadRule::of(self.content.get()).for_sender(Sends::Values) != PayloadRule::Any {
            return None;
        }
        let mut state = locked(&self.state);
        state.is_scheduled.then(|| state.append(record, Sends::Values, &*self.env.options.clock).ok())?
    }

    fn append(&self, record: &RecordRef<'_>, sends: Sends, by: WriteBy) -> Result<Offset, AppendError> {
        self.check(record)?;
        self.check_payloads([*record], sends)?;
        self.enqueue(|state| state.append(record, sends, &*self.env.options.clock), by)
    }

    #[inline]
    fn check_payloads<'a>(
        &self,
        records: impl IntoIterator<Item = RecordRef<'a>>,
        sends: Sends,
    ) -> Result<(), BrokenRule> {
        match PayloadRule::of(self.content.get()).for_sender(sends) {
            PayloadRule::Any => Ok(()),
            rule => records.into_iter().try_for_each(|record| rule.check(&record)),
        }
    }

    /// Checks the payloads of a producer's records, which begin with the sequence `first`. Those that the log has pass: an earlier
    /// release may have stored them.
    fn check_published<'a>(
        &self,
        claim: &Claim,
        first: u64,
        records: impl Iterator<Item = RecordRef<'a>>,
    ) -> Result<(), BrokenRule> {
        let known = usize::try_from(claim.next_sequence.saturating_sub(first)).unwrap_or(usize::MAX);
        self.check_payloads(records.skip(known), claim.sends())
    }

    /// Checks a record's lengths.
    #[inline]
    fn check(&self, record: &RecordRef<'_>) -> Result<(), AppendError> {
        record.check()?;
        self.check_file_limit(record.payload.len() + record.key.map_or(0, <[u8]>::len) + record.headers.len())
    }

    /// A batch that no file can hold would keep all later ones from being written.
    #[inline]
    fn check_file_limit(&self, len: usize) -> Result<(), AppendError> {
        if len > self.max_record {
            let part = "exceeds the limit of file sizes (ulimit -f) and is";
            return Err(RecordTooLarge { part, len, limit: self.max_record }.into());
        }
        Ok(())
    }

    #[inline]
    fn enqueue<T>(
        &self,
        mut append: impl FnMut(&mut State) -> Result<T, AppendError>,
        by: WriteBy,
    ) -> Result<T, AppendError> {
        let mut state = locked(&self.state);
        let before = state.queue.times.newest();
        let done = append(&mut state);
        let mut left = (done.is_ok() && state.must_schedule()).then(|| self.effort(&state));
        let by_caller = by == WriteBy::CallerIfIdle && left.is_some() && state.may_write_at_once(before);
        drop(state);
        if by_caller && !self.env.cache.is_over_budget() {
            left = self.commit_by_write(self.now());
        }
        if let Some(effort) = left {
            self.schedule(effort);
        }
        match done {
            Err(AppendError::NoSpace { .. } | AppendError::AtCeiling { .. }) if self.has_space_again() => {
                self.enqueue(append, by)
            }
            Err(error @ AppendError::NoSpace { .. }) => {
                self.tell_nearly_full("refusing records");
                Err(error)
            }
            done => done,
        }
    }

    /// Hands the log to the committer. The caller has marked it as scheduled.
    #[cold]
    pub(super) fn schedule(&self, effort: Effort) {
        if let Some(this) = self.this.upgrade() {
            self.env.committer.schedule(this, effort);
        }
    }
}

fn published_records(batch: &Batch) -> Result<Vec<Record>, AppendError> {
    let header = batch.header();
    if header.kind != BatchKind::Data || header.sparse || header.compression != Compression::None {
        return Err(AppendError::NotPublishable { why: "it is a seal, compressed or filtered" });
    }
    batch
        .records()
        .collect::<Result<_, _>>()
        .map_err(|_| AppendError::NotPublishable { why: "a record contradicts the header" })
}
