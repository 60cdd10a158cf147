//! Estimates how many bytes of a log are *live*: they belong to the newest record of a key that is not deleted.
//!
//! It looks at the records at evenly spaced bytes. A sample of keys would miss a few large values among many small ones, and the cleaner
//! would then move those for ever.
//!
//! The samples are kept from one estimate to the next, and only the index is asked about them again. So each part of the log is read once,
//! while it is new. Later only a bucket may have it.

use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::batch::{Batch, RECORD_PREFIX};
use netchan_proto::keys::index_hash;
use netchan_proto::{Offset, Record};

use super::run::Run;
use super::samples::Samples;
use super::search::{Search, Stop, View};
use super::table::Key;
use crate::log::read::Extent;

/// About the bytes of a record before compression.
pub(super) fn weight(record: &Record) -> usize {
    2 * RECORD_PREFIX + record.payload.len() + record.key().map_or(0, |key| key.len())
}

pub(super) struct Estimate {
    /// The bytes of all batches.
    pub(super) total: u64,
    /// About how many of them are live. A wrong figure costs space or work, and never a record.
    pub(super) live: u64,
}

impl Search<'_> {
    pub(super) fn estimate(&self, view: &View, samples: &mut Samples) -> Result<Estimate, Stop> {
        let runs = view.runs_from(view.first);
        let ends: Vec<_> = runs.iter().map(|run| run.lock().span.end).collect();
        // A run whose end is damaged has no known length.
        let len = |at: usize| if ends[at].pos == u64::MAX { 0 } else { ends[at].pos - runs[at].first.pos };
        let total: u64 = (0..runs.len()).map(len).sum();
        samples.records.retain(|record| record.offset >= view.first);
        samples.fit(total, index_hash(self.log.id, &view.end.offset.0.to_le_bytes()));
        for (at, run) in runs.iter().enumerate() {
            if run.first.offset < samples.run {
                continue;
            }
            if run.first.offset > samples.run {
                // If the run before is gone, the distance is no longer known, and any within a stride will do.
                let before = at.checked_sub(1).map_or(0, len);
                samples.next = samples.next.saturating_sub(before) % samples.stride;
                samples.run = run.first.offset;
            }
            let extent =
                Extent { segment: Arc::clone(&run.segment), end: ends[at].offset, end_pos: ends[at].pos };
            while samples.next < len(at) {
                samples.records.extend(self.record_at(run, &extent, run.first.pos + samples.next)?);
                samples.next += samples.stride;
            }
        }
        let mut live = samples.records.clone();
        self.retain_live(view, &mut live)?;
        let share = (u128::from(total) * live.len() as u128).checked_div(samples.records.len() as u128);
        Ok(Estimate { total, live: share.map_or(total, |live| live as u64) })
    }

    /// The record that has the byte at `pos`, without its payload. The bytes of each batch are shared among its records by their sizes.
    fn record_at(&self, run: &Arc<Run>, extent: &Extent, pos: u64) -> Result<Option<Record>, Stop> {
        let mut reader = self.segment(run)?;
        self.log.index_start(extent, reader.file())?;
        // A walk that begins before the run still extends the segment's index, so that no header is read twice.
        let start = run.segment.index().before_pos(pos).unwrap_or(run.first);
        let mut end = start.pos;
        let found = self.log.find_header(extent, reader.file(), start, |header| {
            end += header.stored_len() as u64;
            end > pos
        })?;
        let Some((at, header)) = found else { return Ok(None) };
        let stored = reader.get(at.pos, header.stored_len(), 0).map_err(|error| self.failed(run, error))?;
        let Ok(batch) = Batch::verify_body(header, stored) else { return Ok(None) };
        let records: Vec<Record> = batch.records().map_while(Result::ok).collect();
        let total: u64 = records.iter().map(|record| weight(record) as u64).sum();
        let wanted = total * pos.saturating_sub(at.pos) / header.stored_len() as u64;
        let mut passed = 0;
        for mut record in records {
            passed += weight(&record) as u64;
            if passed > wanted {
                record.payload = Bytes::new();
                return Ok(Some(record.detach()));
            }
        }
        Ok(None)
    }

    /// Drops the records that delete their key, or whose key has a newer record. Only an earlier release can have stored one without a
    /// key, and that stays.
    pub(super) fn retain_live(&self, view: &View, records: &mut Vec<Record>) -> Result<(), Stop> {
        records.retain(|record| !record.is_deletion());
        let keyed = records
            .iter()
            .enumerate()
            .filter_map(|(at, record)| Some((at, Key::new(self.log.id, record.key()?))));
        let mut keyed: Vec<_> = keyed.collect();
        // In the order of their hashes, each file of the index is read once from its start to its end.
        keyed.sort_unstable_by_key(|(_, key)| key.hash);
        let (numbers, keys): (Vec<usize>, Vec<Key<'_>>) = keyed.into_iter().unzip();
        let from = records.first().map_or(Offset::NONE, |record| record.offset);
        let mut is_live = vec![true; records.len()];
        for (at, newest) in numbers.into_iter().zip(self.newest(view, &keys, from)?) {
            is_live[at] = newest.is_none_or(|newest| newest.offset <= records[at].offset);
        }
        let mut is_live = is_live.into_iter();
        records.retain(|_| is_live.next().unwrap_or(true));
        Ok(())
    }
}
