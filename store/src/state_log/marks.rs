//! Keeps the sequences of named and connected producers, which short senders would push out of a log's table (spec/08-disk.md).
//!
//! A *checkpoint* stores a *mark* for each of them, and then the log's end as the *horizon*. So a mark is exact unless its producer has a
//! record after the horizon, and then the table has it. That fails only if the table has dropped such a producer, as under an earlier
//! release, or if the log was rolled back. Both show in the horizon, and void all marks.
//!
//! The keys share the prefix of notes, so that every release deletes and renames them with their log.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use netchan_proto::{Epoch, Offset, ProducerId};

use super::{Change, NOTE, StateLog, Values};
use crate::error::store_error;
use crate::log::claims::{Snapshot, Standing};
use crate::log::{Claim, Log};
use crate::table_sizes::table_sizes;
use crate::{LogError, StoreError};

/// Ends the key of a mark, and that of the horizon.
const SUFFIX: &[u8] = b"=";

#[derive(Clone, Copy, PartialEq, Eq)]
struct Mark {
    standing: Standing,
    /// For a producer without a note, the first horizon after its connection. It is `NONE` until then, so that idle marks stay as they are.
    seen: Offset,
}

impl Mark {
    fn encode(self) -> Vec<u8> {
        let (next, silent_from) = match self.standing {
            Standing::At(next) => (next, 0),
            Standing::SilentFrom(offset) => (0, offset.0),
        };
        [next, silent_from, self.seen.0].map(u64::to_le_bytes).concat()
    }

    fn decode(value: &[u8]) -> Option<Mark> {
        let [next, silent_from, seen] = value.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        let standing = if next > 0 { Standing::At(next) } else { Standing::SilentFrom(Offset(silent_from)) };
        Some(Mark { standing, seen: Offset(seen) })
    }
}

fn mark_key(log: &Log, producer: ProducerId) -> Vec<u8> {
    [NOTE, &log.id().0, &producer.0, SUFFIX].concat()
}

pub(super) fn is_mark_key(key: &[u8]) -> bool {
    key.strip_prefix(NOTE).and_then(|ids| ids.get(32..)) == Some(SUFFIX)
}

fn horizon_key(log: &Log) -> Vec<u8> {
    [NOTE, &log.id().0, SUFFIX].concat()
}

/// The stored horizon, if the log still has the same records before it.
fn decode_horizon(log: &Log, value: &[u8]) -> Option<Offset> {
    let (end, epoch) = value.split_first_chunk()?;
    let (end, epoch) = (Offset(u64::from_le_bytes(*end)), Epoch(u32::from_le_bytes(*epoch.first_chunk()?)));
    log.epoch_end(epoch).is_none_or(|epoch_end| end <= epoch_end).then_some(end)
}

impl StateLog {
    /// Completes a new claim with what is saved of its producer, if the log does not know that. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn recall_producer(&self, log: &Log, claim: &mut Claim) -> Result<(), StoreError> {
        // This removes void marks.
        self.save_producers(log)?;
        let mark = self.get(&mark_key(log, claim.producer)).and_then(|value| Mark::decode(&value));
        if let Some(mark) = mark.filter(|_| !claim.is_known) {
            log.recall(claim, mark.standing);
        }
        Ok(())
    }

    /// Saves the sequences of the producers that have a note or a claim, if that [is due](Log::has_unsaved_producers). Without it they
    /// are forgotten like any others. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn save_producers(&self, log: &Log) -> Result<(), StoreError> {
        let key = horizon_key(log);
        loop {
            let stored = self.get(&key);
            let horizon = stored.as_ref().map_or(Some(Offset::ZERO), |value| decode_horizon(log, value));
            if horizon.is_some_and(|end| log.set_producers_saved(end)) && !log.has_unsaved_producers() {
                return Ok(());
            }
            // A mark must not promise records that a power cut can take.
            let snapshot = log.producers();
            match log.sync() {
                Ok(_) | Err(LogError::Sealed { .. }) => {}
                Err(error) => return Err(store_error(&log.0.dir)(error)),
            }
            let is_saved = self.change(|values| {
                // Another thread was quicker, perhaps with a later snapshot.
                if values.get(&key) != stored.as_ref() {
                    return Ok::<_, StoreError>((false, Vec::new()));
                }
                let are_valid = horizon.is_some_and(|end| snapshot.known_from <= end);
                let mut changes = changed_marks(values, log, &snapshot, are_valid);
                // It comes last, since a power cut can keep the first changes without the others.
                let epoch = log.epoch_before(snapshot.end).0.to_le_bytes();
                changes.push((key.clone(), Some([&snapshot.end.0.to_le_bytes()[..], &epoch].concat())));
                Ok((true, changes))
            })?;
            if is_saved {
                log.set_producers_saved(snapshot.end);
                return Ok(());
            }
        }
    }
}

/// The mark that goes before a producer's note for `sequence`. The next checkpoint could not tell a producer without records from a
/// forgotten one. Before the first checkpoint, none is forgotten.
pub(super) fn mark_for_note(values: &Values<'_>, log: &Log, claim: &Claim, sequence: u64) -> Option<Change> {
    values.get(&horizon_key(log))?;
    let key = mark_key(log, claim.producer);
    let standing = match (log.next_sequence(claim.producer), sequence) {
        (0, 0) => Standing::SilentFrom(Offset::ZERO),
        (0, _) => Standing::SilentFrom(claim.known_from),
        (next, _) => Standing::At(next),
    };
    let old = values.get(&key).and_then(|value| Mark::decode(value)).map(|mark| mark.standing);
    let is_news = match old {
        Some(Standing::At(_)) => false,
        old => old != Some(standing) && (old.is_none() || sequence == 0),
    };
    is_news.then(|| (key, Some(Mark { standing, seen: Offset::ZERO }.encode())))
}

/// The changes that bring a log's marks up to `snapshot`.
fn changed_marks(values: &Values<'_>, log: &Log, snapshot: &Snapshot, are_valid: bool) -> Vec<Change> {
    #[derive(Default)]
    struct Stored {
        has_note: bool,
        mark: Option<Mark>,
    }
    let prefix = [NOTE, &log.id().0].concat();
    let mut all: BTreeMap<_, _> = snapshot.lasting.iter().map(|id| (*id, Stored::default())).collect();
    for (key, value) in values.scan(&prefix) {
        match key[prefix.len()..].split_first_chunk() {
            Some((id, [])) => all.entry(ProducerId(*id)).or_default().has_note = true,
            Some((id, SUFFIX)) => all.entry(ProducerId(*id)).or_default().mark = Mark::decode(value),
            _ => {}
        }
    }

    let (mut changes, mut absent) = (Vec::new(), Vec::new());
    for (id, Stored { has_note, mark: old }) in all {
        let standing = match (snapshot.standings.get(&id), old.filter(|_| are_valid)) {
            (Some(&at @ Standing::At(_)), _) => at,
            (_, Some(old)) => old.standing,
            (silent, None) => silent.copied().unwrap_or(Standing::SilentFrom(snapshot.known_from)),
        };
        let mut mark = Mark { standing, seen: old.map_or(Offset::ZERO, |old| old.seen) };
        match (has_note, snapshot.lasting.contains(&id)) {
            (true, _) => {}
            (false, true) => mark.seen = Offset::NONE,
            (false, false) => {
                mark.seen = mark.seen.min(snapshot.end);
                absent.push((Reverse(mark.seen), id));
            }
        }
        if old != Some(mark) {
            changes.push((mark_key(log, id), Some(mark.encode())));
        }
    }
    // A producer without a note may be between two connections, or gone for good.
    absent.sort_unstable();
    changes.extend(absent.into_iter().skip(table_sizes().producers).map(|(_, id)| (mark_key(log, id), None)));
    changes
}
