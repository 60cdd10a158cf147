//! Numbers records, and puts them into batches. A batch is closed when it is full or taken, so batches grow under load, without
//! a timer.

use std::collections::VecDeque;
use std::ops::Range;

use crate::batch::{AtomicBatch, BatchBuilder, RECORD_PREFIX};
use crate::rules::{BrokenRule, Rules};
use crate::wire::{Append, Note, PublishNote};
use crate::{Offset, RecordRef, Timestamp};

/// Something to send, in order.
#[derive(Debug)]
pub enum Queued {
    /// Records, whose offsets are their sequences.
    Batch(BatchBuilder),
    /// A note between two records.
    Note(PublishNote),
    /// An atomic append, and its records if it has any.
    Append(Append, Option<BatchBuilder>),
}

/// The records that [`Outbox::sift`] has taken out.
#[derive(Debug, Default)]
pub struct Sifted {
    /// Records, by the sequences that they had.
    pub refused: Vec<(u64, BrokenRule)>,
    /// Set if it has taken out the undecided append, whose sequences are then free again.
    pub undecided: Option<BrokenRule>,
}

/// Records and notes that were not sent yet. It is apart from the [`Publication`](super::Publication), so that a lock around it
/// is not held while checksums are computed.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The batch that is being filled, and the queue before it.
    open: Option<BatchBuilder>,
    closed: VecDeque<Queued>,
    next: Option<u64>,
    /// The sequences of an unanswered append with a condition or a note. Nothing is added behind it, since a conflict frees them.
    undecided: Option<Range<u64>>,
    bytes: usize,
    limit: usize,
}

impl Outbox {
    /// An outbox that begins with the sequence `next`, if that is known, and allows `limit` unacknowledged bytes.
    pub fn new(next: Option<u64>, limit: usize) -> Outbox {
        Outbox { next, limit, ..Outbox::default() }
    }

    /// Sets the first sequence, unless it is known.
    pub fn begin(&mut self, next: u64) {
        self.next.get_or_insert(next);
    }

    /// The sequence of the next record; `None` until the node has reported it.
    #[inline]
    pub fn next_sequence(&self) -> Option<u64> {
        self.next
    }

    /// The bytes of all batches that are not acknowledged, taken ones included.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the number of bytes that may be unacknowledged.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Adds a [checked](RecordRef::check) record, and returns its sequence. `None` if there is no room or no sequence yet.
    #[inline]
    pub fn push(&mut self, record: &RecordRef<'_>) -> Option<u64> {
        let sequence = self.sequence_for(max_cost(record))?;
        self.add(sequence, record);
        Some(sequence)
    }

    /// Takes the records out of `batch` as one append, and returns their sequences. `None` like [`push`](Self::push).
    pub fn append(
        &mut self,
        batch: &mut AtomicBatch,
        if_next: Option<Offset>,
        note: Option<&Note>,
    ) -> Option<Range<u64>> {
        let first = self.sequence_for(batch.byte_len())?;
        let mut append = Append::new(first, u32::try_from(batch.len()).ok()?, if_next, note.cloned());
        append.keys_unchanged = batch.keys_unchanged().to_vec();
        let is_undecided = append.has_condition() || note.is_some();
        let sequences = append.sequences();
        self.add_append(append, batch.take(Offset(first), Timestamp(0)), is_undecided);
        Some(sequences)
    }

    fn add_append(&mut self, append: Append, mut batch: Option<BatchBuilder>, is_undecided: bool) {
        self.close_batch();
        if let Some(batch) = &mut batch {
            batch.move_to(Offset(append.first_sequence), Timestamp(0));
            self.bytes += batch.byte_len();
        }
        self.next = Some(append.sequences().end);
        self.undecided = is_undecided.then(|| append.sequences());
        self.closed.push_back(Queued::Append(append, batch));
    }

    /// The sequences of the append whose answer all further records wait for.
    pub fn undecided(&self) -> Option<&Range<u64>> {
        self.undecided.as_ref()
    }

    /// The records before `end` are durable. Returns true if that decides the undecided append.
    pub fn on_durable(&mut self, end: u64) -> bool {
        self.undecided.take_if(|sequences| !sequences.is_empty() && sequences.end <= end).is_some()
    }

    /// The undecided append has stored no records, so its sequences are free again.
    pub fn on_append_reply(&mut self) {
        self.next = self.undecided.take().map(|sequences| sequences.start).or(self.next);
    }

    /// The next sequence, if this many bytes can be added now.
    #[inline]
    fn sequence_for(&self, bytes: usize) -> Option<u64> {
        let has_room = self.bytes == 0 || self.bytes + bytes <= self.limit;
        self.next.filter(|_| has_room && self.undecided.is_none())
    }

    /// Adds a note between the last record and the next one. Returns false if its sequence is not known yet.
    pub fn note(&mut self, note: Note) -> bool {
        let Some(next_sequence) = self.next.filter(|_| self.undecided.is_none()) else { return false };
        self.close_batch();
        if let Some(Queued::Note(_)) = self.closed.back() {
            self.closed.pop_back(); // replaced: no record came after it
        }
        self.closed.push_back(Queued::Note(PublishNote { next_sequence, note }));
        true
    }

    /// Takes the oldest batch or note.
    pub fn take(&mut self) -> Option<Queued> {
        self.closed.pop_front().or_else(|| self.open.take().map(Queued::Batch))
    }

    /// Takes the `earlier` items back, which must be all that are not acknowledged. Then drops the records that break the rules, from the
    /// sequence `from` on, and numbers the others without holes. An append goes as a whole.
    pub fn sift(&mut self, earlier: Vec<Queued>, from: u64, rules: &Rules) -> Sifted {
        self.close_batch();
        let items: Vec<Queued> = earlier.into_iter().chain(self.closed.drain(..)).collect();
        let mut sifted = Sifted::default();
        let undecided = self.undecided.take();
        self.bytes = 0;
        let check = |sequence: u64, record: &RecordRef<'_>| {
            if sequence < from { Ok(()) } else { rules.check(record) }
        };
        for item in items {
            let removed = sifted.refused.len() as u64;
            match item {
                Queued::Batch(batch) => {
                    for (record, sequence) in batch.records().zip(batch.base_offset().0..) {
                        match check(sequence, &record) {
                            Ok(()) => self.add(sequence - sifted.refused.len() as u64, &record),
                            Err(rule) => sifted.refused.push((sequence, rule)),
                        }
                    }
                    self.next = Some(batch.next_offset().0 - sifted.refused.len() as u64);
                }
                Queued::Note(mut note) => {
                    self.close_batch();
                    note.next_sequence -= removed;
                    self.closed.push_back(Queued::Note(note));
                }
                Queued::Append(mut append, batch) => {
                    let sequences = append.sequences();
                    let is_undecided = undecided.as_ref() == Some(&sequences);
                    let broken = batch
                        .iter()
                        .flat_map(BatchBuilder::records)
                        .find_map(|record| check(sequences.start, &record).err());
                    append.first_sequence -= removed;
                    self.next = Some(append.first_sequence);
                    match broken {
                        Some(rule) if is_undecided => sifted.undecided = Some(rule),
                        Some(rule) => sifted.refused.extend(sequences.map(|sequence| (sequence, rule))),
                        None => self.add_append(append, batch, is_undecided),
                    }
                }
            }
        }
        sifted
    }

    /// True if there is nothing to take.
    pub fn is_empty(&self) -> bool {
        self.closed.is_empty() && self.open.is_none()
    }

    /// Frees the room of acknowledged batches.
    pub fn release(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Drops all that was not taken. It still counts as unacknowledged.
    pub fn clear(&mut self) {
        self.open = None;
        self.closed.clear();
    }

    #[inline]
    fn add(&mut self, sequence: u64, record: &RecordRef<'_>) {
        // The log sets the times of records. In a published batch they only have to rise.
        let time = |open: &BatchBuilder| Timestamp(i64::try_from(open.len()).unwrap_or(i64::MAX));
        if self.open.as_ref().is_some_and(|open| !open.fits(time(open), record)) {
            self.close_batch();
        }
        let open = match &mut self.open {
            Some(open) => open,
            None => {
                let open = self.open.insert(BatchBuilder::new(Offset(sequence), None));
                self.bytes += open.byte_len();
                open
            }
        };
        let before = open.byte_len();
        open.push(time(open), record);
        self.bytes += open.byte_len() - before;
        self.next = Some(sequence.wrapping_add(1));
    }

    fn close_batch(&mut self) {
        if let Some(open) = self.open.take() {
            self.closed.push_back(Queued::Batch(open));
        }
    }
}

/// The most bytes that a record adds to a batch.
#[inline]
fn max_cost(record: &RecordRef<'_>) -> usize {
    2 * RECORD_PREFIX + record.payload.len() + record.key.map_or(0, <[u8]>::len) + record.headers.len()
}
