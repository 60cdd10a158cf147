//! The records of an atomic append. They are stored as one batch, which is whole or missing after any crash.

use super::builder::BatchBuilder;
use super::header::{PRODUCER_PREFIX, RECORD_PREFIX};
use super::known_headers::JOB_DELAY;
use super::record::{Headers, RecordRef, RecordTooLarge};
use crate::limits::{MAX_APPEND, MAX_BATCH_RECORDS, MAX_BODY, MAX_CONDITION_KEYS};
use crate::types::{Offset, Position, ProducerId, Timestamp};

const _: () = assert!(MAX_APPEND + PRODUCER_PREFIX == MAX_BODY);

/// Records that are stored together or not at all. They are encoded before their offsets and times are known.
#[derive(Debug, Default)]
pub struct AtomicBatch {
    /// `None` without records.
    builder: Option<BatchBuilder>,
    producer: Option<(ProducerId, u64)>,
    bytes: usize,
    has_delay: bool,
    keys_unchanged: Vec<Position>,
}

/// The reason why a record does not fit an [`AtomicBatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AppendTooLarge {
    /// A part of the record exceeds its limit.
    #[error(transparent)]
    Record(#[from] RecordTooLarge),
    /// The records together exceed a limit.
    #[error("an append has at most {MAX_BATCH_RECORDS} records and {MAX_APPEND} bytes; nothing was appended")]
    Batch,
    /// The append depends on too many keys or positions.
    #[error(
        "an append can depend on at most {MAX_CONDITION_KEYS} keys and as many positions; nothing was appended"
    )]
    Condition,
}

impl AtomicBatch {
    /// An empty batch for a log, which stores the producer and the sequence of the first record with it.
    #[doc(hidden)]
    pub fn of_producer(producer: ProducerId, sequence: u64) -> AtomicBatch {
        AtomicBatch { producer: Some((producer, sequence)), ..AtomicBatch::default() }
    }

    /// Adds a record.
    ///
    /// # Errors
    /// [`AppendTooLarge`]: the batch is unchanged.
    #[inline]
    pub fn push(&mut self, record: &RecordRef<'_>) -> Result<(), AppendTooLarge> {
        record.check()?;
        let (count, bytes) = (self.len(), self.bytes + RECORD_PREFIX + record.body_len());
        if count == MAX_BATCH_RECORDS || bytes > MAX_APPEND {
            return Err(AppendTooLarge::Batch);
        }
        let builder = self
            .builder
            .get_or_insert_with(|| BatchBuilder::reusing(Vec::new(), Offset::ZERO, self.producer));
        builder.push(Timestamp(i64::try_from(count).unwrap_or(i64::MAX)), record);
        self.bytes = bytes;
        self.has_delay |= Headers::decode(record.headers).has(JOB_DELAY);
        Ok(())
    }

    /// Has the records stored only if none of their keys has a record at or after this position. With several calls, that must hold for
    /// each position.
    ///
    /// # Errors
    /// [`AppendTooLarge::Condition`]: the batch is unchanged.
    pub fn if_keys_unchanged(&mut self, position: Position) -> Result<(), AppendTooLarge> {
        if self.keys_unchanged.contains(&position) {
            return Ok(());
        }
        if self.keys_unchanged.len() == MAX_CONDITION_KEYS {
            return Err(AppendTooLarge::Condition);
        }
        self.keys_unchanged.push(position);
        Ok(())
    }

    /// The positions of its [condition](Self::if_keys_unchanged).
    pub fn keys_unchanged(&self) -> &[Position] {
        &self.keys_unchanged
    }

    /// Replaces the positions of its condition by one that means the same.
    #[doc(hidden)]
    pub fn set_keys_unchanged(&mut self, position: Position) {
        self.keys_unchanged = vec![position];
    }

    /// The different keys of its records.
    ///
    /// # Errors
    /// [`AppendTooLarge::Condition`] if they are too many for a condition.
    pub fn condition_keys(&self) -> Result<Vec<&[u8]>, AppendTooLarge> {
        let mut keys = Vec::new();
        for key in self.records().filter_map(|record| record.key) {
            if !keys.contains(&key) {
                keys.push(key);
            }
            if keys.len() > MAX_CONDITION_KEYS {
                return Err(AppendTooLarge::Condition);
            }
        }
        Ok(keys)
    }

    /// Iterates over the records.
    pub fn records(&self) -> impl Iterator<Item = RecordRef<'_>> {
        self.builder.iter().flat_map(BatchBuilder::records)
    }

    /// The number of records.
    #[inline]
    pub fn len(&self) -> usize {
        self.builder.as_ref().map_or(0, BatchBuilder::len)
    }

    /// Returns true if there are no records.
    pub fn is_empty(&self) -> bool {
        self.builder.is_none()
    }

    /// Returns true if one of the records has the header of a delayed job.
    #[doc(hidden)]
    #[must_use]
    pub fn has_delay(&self) -> bool {
        self.has_delay
    }

    /// The bytes of the records, with their length fields.
    pub fn byte_len(&self) -> usize {
        self.bytes
    }

    /// Takes the records out, as a batch that begins at this offset and time. They are a nanosecond apart.
    pub fn take(&mut self, offset: Offset, time: Timestamp) -> Option<BatchBuilder> {
        let mut builder = std::mem::take(self).builder?;
        builder.move_to(offset, time);
        Some(builder)
    }
}
