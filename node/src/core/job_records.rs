//! Reads the records of a group's jobs, and keeps those that were read last for all its workers.
//!
//! By key, a worker gets jobs from all over the part of the log that the group has looked at; without this it would read and
//! decode a whole batch for each of them.

use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::batch::{Batch, BatchHeader};
use netchan_proto::limits::BATCH_TARGET;
use netchan_proto::{Offset, Record, RecordRef};
use netchan_store::{Log, LogError, TailRead};

use crate::sync::Mutex;
use crate::wake::lock;

/// Bytes that are kept,
const MAX_KEPT: usize = 2 << 20;
/// and parts of the log.
const MAX_PARTS: usize = 32;

/// The header of a result or a dead job that has the job's offset.
pub(crate) const JOB: &str = "job";
/// The further headers of a job that has failed too often.
pub(crate) const REASON: &str = "reason";
pub(crate) const ATTEMPTS: &str = "attempts";

/// A part of the log, read and decoded at once.
#[derive(derive_more::Debug)]
pub(crate) struct LogPart {
    #[debug("{} records", records.len())]
    records: Vec<Record>,
    /// The offsets that they are in.
    from: Offset,
    end: Offset,
    /// Memory in use.
    size: usize,
}

/// The parts that were used last, the newest at the end.
#[derive(Debug, Default)]
pub(crate) struct JobRecords(Mutex<Vec<Arc<LogPart>>>);

impl JobRecords {
    /// The record at `offset`. If it is missing: the offset of the next one, or after the part of the log in which it would be.
    /// `last` keeps the record's part for the next call. Blocks.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) fn read<'a>(
        &self,
        log: &Log,
        offset: Offset,
        last: &'a mut Option<Arc<LogPart>>,
    ) -> Result<Result<&'a Record, Offset>, LogError> {
        let part = match last.take().filter(|part| part.covers(offset)) {
            Some(part) => last.insert(part),
            None => last.insert(self.part(log, offset)?),
        };
        Ok(match part.from(offset).first() {
            Some(record) if record.offset == offset => Ok(record),
            next => Err(next.map_or(part.end, |record| record.offset)),
        })
    }

    /// The part of the log with the record at `offset`. Blocks.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) fn part(&self, log: &Log, offset: Offset) -> Result<Arc<LogPart>, LogError> {
        let mut parts = lock(&self.0);
        if let Some(index) = parts.iter().rposition(|part| part.covers(offset)) {
            parts[index..].rotate_left(1);
            return Ok(Arc::clone(&parts[parts.len() - 1]));
        }
        drop(parts);
        let part = Arc::new(LogPart::read(log, offset)?.cut_at(offset));
        let mut parts = lock(&self.0);
        parts.push(Arc::clone(&part));
        let mut size = 0;
        let kept = parts.iter().rev().take(MAX_PARTS).take_while(|part| {
            size += part.size;
            size <= MAX_KEPT
        });
        let gone = parts.len() - kept.count().max(1);
        parts.drain(..gone);
        Ok(part)
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Frees a part that is too large to be kept for workers that may be slow.
    pub(crate) fn shrink(&self) {
        lock(&self.0).retain(|part| part.size <= MAX_KEPT);
    }
}

impl LogPart {
    /// Reads the part of the log with the record at `offset`. Blocks.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) fn read(log: &Log, offset: Offset) -> Result<LogPart, LogError> {
        let (mut rest, end) = match log.read_tail(offset) {
            TailRead::Batch(batch, header) => (batch, header.next_offset()),
            _ => log.read(offset, BATCH_TARGET).map(|batches| (batches.bytes, batches.next))?,
        };
        let mut part = LogPart { records: Vec::new(), from: offset, end: offset, size: rest.len() };
        while let Some(batch) = next_batch(log, &mut rest) {
            let header = batch.header();
            part.from = part.from.min(header.base_offset);
            part.end = header.next_offset();
            part.records.extend(batch.records().map_while(Result::ok));
        }
        // A batch can begin with records that are truncated, and the cache must not serve those.
        part.from = part.from.max(log.first().min(offset));
        part.records.retain(|record| record.offset >= part.from);
        part.end = if part.end > offset { part.end } else { end };
        part.size += part.records.capacity() * size_of::<Record>();
        Ok(part)
    }

    /// A piece that begins at `offset`, if the whole is too large to be kept. Otherwise a large atomic append would be decoded again
    /// for each of its jobs.
    fn cut_at(self, offset: Offset) -> LogPart {
        if self.size <= MAX_KEPT || self.records.len() <= 1 {
            return self;
        }
        let mut piece = LogPart { records: Vec::new(), from: offset, end: self.end, size: 0 };
        for record in self.from(offset) {
            if piece.size >= MAX_KEPT / 4 {
                piece.end = record.offset;
                break;
            }
            let RecordRef { payload, key, headers } = record.as_ref();
            piece.size += size_of::<Record>() + payload.len() + key.map_or(0, <[u8]>::len) + headers.len();
            piece.records.push(record.detach());
        }
        piece
    }

    fn covers(&self, offset: Offset) -> bool {
        (self.from..self.end).contains(&offset)
    }

    /// The records from `offset` on.
    pub(crate) fn from(&self, offset: Offset) -> &[Record] {
        // A search is needed only where records are missing.
        let index = usize::try_from(offset.0.saturating_sub(self.from.0)).unwrap_or(usize::MAX);
        match self.records.get(index) {
            Some(record) if record.offset == offset => &self.records[index..],
            _ => &self.records[self.records.partition_point(|record| record.offset < offset)..],
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// The offset after it.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }
}

fn next_batch(log: &Log, rest: &mut Bytes) -> Option<Batch> {
    let header = BatchHeader::decode(rest.first_chunk()?, &log.id().0).ok()?;
    let len = header.stored_len();
    let stored = (len <= rest.len()).then(|| rest.split_to(len))?;
    Batch::verify_body(header, stored).ok()
}
