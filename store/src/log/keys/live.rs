//! Estimates how many bytes of a log are *live*: they belong to the newest record of a key that is not deleted.
//!
//! It looks at the records at evenly spaced bytes. A sample of keys would miss a few large values among many small ones, and the cleaner
//! would then move those for ever.

use std::sync::Arc;

use netchan_proto::batch::{Batch, RECORD_PREFIX};
use netchan_proto::keys::index_hash;
use netchan_proto::{Offset, Record};

use super::run::Run;
use super::search::{Search, Stop, View};
use super::table::Key;
use crate::log::read::Extent;

/// With 64, an estimate is off by about 6 % of the log, and takes a millisecond or two.
const SAMPLES: u64 = 64;

/// About the bytes of a record before compression.
pub(super) fn weight(record: &Record) -> usize {
    2 * RECORD_PREFIX + record.payload.len() + record.key().map_or(0, |key| key.len())
}

impl Search<'_> {
    /// Returns the bytes of all batches, and about how many of them are live.
    pub(super) fn live_bytes(&self, view: &View) -> Result<(u64, u64), Stop> {
        let runs = view.runs_from(view.first);
        let ends: Vec<_> = runs.iter().map(|run| run.lock().span.end).collect();
        // A run whose end is damaged has no known length.
        let len = |at: usize| {
            Some(ends[at].pos - runs[at].first.pos).filter(|_| ends[at].pos < u64::MAX).unwrap_or(0)
        };
        let total: u64 = (0..runs.len()).map(len).sum();
        let stride = (total / SAMPLES).max(1);
        // The first sample moves from one estimate to the next, so that no pattern in the records misleads them all.
        let mut point = index_hash(self.log.id, &view.end.offset.0.to_le_bytes()) % stride;
        let mut samples = Vec::new();
        for (at, run) in runs.iter().enumerate() {
            let extent =
                Extent { segment: Arc::clone(&run.segment), end: ends[at].offset, end_pos: ends[at].pos };
            while point < len(at) {
                samples.extend(self.record_at(run, &extent, run.first.pos + point)?);
                point += stride;
            }
            point -= len(at);
        }
        let count = samples.len() as u128;
        self.retain_live(view, &mut samples)?;
        let live = (u128::from(total) * samples.len() as u128).checked_div(count).unwrap_or(total.into());
        Ok((total, live as u64))
    }

    /// The record that has the byte at `pos`, if the bytes of each batch are shared among its records by their sizes.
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
        let size = |record: &Record| weight(record) as u64;
        let mut left =
            records.iter().map(size).sum::<u64>() * pos.saturating_sub(at.pos) / header.stored_len() as u64;
        let has_byte = |record: &&Record| left.checked_sub(size(record)).map(|rest| left = rest).is_none();
        Ok(records.iter().find(has_byte).map(Record::detach))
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
