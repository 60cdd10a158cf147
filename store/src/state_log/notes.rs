//! The notes of producers (spec/08-disk.md).
//!
//! The note of an atomic append must be stored exactly if its records are, but they go to another log. So it is stored first, as
//! *pending*, with the sequence at which the records end. It counts once the channel's log has that sequence.
//!
//! Every change checks its claim under the lock of the state log, and a new claim reads under that lock. No older publisher can
//! therefore change a note that a newer one has read.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use netchan_proto::wire::Note;
use netchan_proto::{LogId, Offset, ProducerId};

use super::marks::mark_for_note;
use super::{Change, NOTE, StateLog, Values};
use crate::StoreError;
use crate::log::{Claim, Log};

/// Follows the key of a producer's note in that of its pending note.
const PENDING: &[u8] = b"+";

/// A note, and the sequence that it belongs to.
type Entry = (u64, Note);

/// The stored notes of one producer.
#[derive(Clone)]
struct Notes {
    current: Option<Entry>,
    pending: Option<Entry>,
}

impl Notes {
    /// The log has the producer's sequences before `next`. The pending note becomes the current one, or is discarded.
    fn settle(&mut self, next: u64) {
        // A release that knows no pending notes may have stored a later note since.
        let is_newest = |end| self.current.as_ref().is_none_or(|(sequence, _)| *sequence < end);
        if let Some(pending) = self.pending.take().filter(|(end, _)| *end <= next && is_newest(*end)) {
            self.current = Some(pending);
        }
    }
}

pub(crate) fn prefix(log: LogId) -> Vec<u8> {
    [NOTE, &log.0[..]].concat()
}

fn key(log: &Log, claim: &Claim) -> Vec<u8> {
    [&prefix(log.id()), &claim.producer.0[..]].concat()
}

fn read(values: &Values<'_>, key: &[u8]) -> Option<Entry> {
    decode(values.get(key)?)
}

fn decode(value: &Bytes) -> Option<Entry> {
    Some((u64::from_le_bytes(*value.first_chunk()?), Note::new(value.slice(8..)).ok()?))
}

fn change(key: Vec<u8>, old: &Option<Entry>, new: &Option<Entry>) -> Option<Change> {
    let encode = |(sequence, note): &Entry| [&sequence.to_le_bytes(), &note.bytes()[..]].concat();
    (old != new).then(|| (key, new.as_ref().map(encode)))
}

impl StateLog {
    /// Returns the note of a producer that was just claimed, and whose records are durable. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn claim_note(&self, log: &Log, claim: &Claim) -> Result<Option<Note>, StoreError> {
        if self.get(&key(log, claim)).is_none() {
            return Ok(None);
        }
        let (notes, _) = self.change_notes(log, claim, None, |notes| {
            // If the log may have forgotten the producer, nothing tells whether its last append was stored.
            if claim.is_known || claim.known_from == Offset::ZERO {
                notes.settle(claim.next_sequence);
            }
        })?;
        Ok(notes.current.map(|(_, note)| note))
    }

    /// Returns true if the note of the producer's last append is undecided. After [`claim_note`](Self::claim_note) that means that the log may
    /// have forgotten the producer, and that the returned note may be outdated.
    pub fn has_pending_note(&self, log: &Log, claim: &Claim) -> bool {
        self.get(&[&key(log, claim), PENDING].concat()).is_some()
    }

    /// Durably stores a note that counts once the log has these `sequences`, or at once if there are none. The producer's earlier records
    /// must be durable. Without a note, it withdraws the one that waits for these sequences. Blocks on the disk.
    ///
    /// Returns false, and changes nothing, if the claim is not current.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn put_note(
        &self,
        log: &Log,
        claim: &Claim,
        sequences: Range<u64>,
        note: Option<Note>,
    ) -> Result<bool, StoreError> {
        let (_, is_current) = self.change_notes(log, claim, Some(sequences.start), |notes| {
            notes.settle(sequences.start);
            let earlier = notes.current.take().map(|(_, note)| note).unwrap_or_default();
            match note {
                Some(note) if sequences.is_empty() => notes.current = Some((sequences.start, note)),
                note => {
                    notes.current = Some((sequences.start, earlier));
                    notes.pending = note.map(|note| (sequences.end, note));
                }
            }
        })?;
        Ok(is_current)
    }

    /// Lets the notes that `put` stores share one sync. They are durable only when this returns.
    #[doc(hidden)]
    pub fn with_one_sync<T>(&self, put: impl FnOnce(&StateLog) -> T) -> Result<T, StoreError> {
        let result = put(&self.deferring_sync());
        self.sync().map(|()| result)
    }

    /// The notes of a producer in all logs, without pending ones.
    pub fn notes_of(&self, producer: ProducerId) -> BTreeMap<LogId, Note> {
        let notes = self.scan(NOTE).into_iter().filter_map(|(key, value)| {
            let log = key.strip_prefix(NOTE)?.strip_suffix(&producer.0)?.try_into().ok()?;
            Some((LogId(log), decode(&value)?.1))
        });
        notes.collect()
    }

    /// Removes the notes of all producers of a log. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn remove_notes(&self, log: LogId) -> Result<(), StoreError> {
        let notes = self.scan(&prefix(log));
        if notes.is_empty() { Ok(()) } else { self.put_all(notes.iter().map(|(key, _)| (&key[..], None))) }
    }

    /// Returns the notes after `edit`, and whether the claim is current. Only then are they stored. `sequence` is that of a new note.
    fn change_notes(
        &self,
        log: &Log,
        claim: &Claim,
        sequence: Option<u64>,
        edit: impl FnOnce(&mut Notes),
    ) -> Result<(Notes, bool), StoreError> {
        let key = key(log, claim);
        let pending_key = [&key, PENDING].concat();
        self.change(|values| {
            let old = Notes { current: read(values, &key), pending: read(values, &pending_key) };
            let mut new = old.clone();
            edit(&mut new);
            // A log that has failed is opened again, with claims of its own.
            let is_current = log.is_current(claim) && log.poisoned().is_none();
            let mark = sequence.and_then(|sequence| mark_for_note(values, log, claim, sequence));
            // In this order, a power cut between them loses no note that counts.
            let changes = [
                mark,
                change(key, &old.current, &new.current),
                change(pending_key, &old.pending, &new.pending),
            ];
            Ok(((new, is_current), changes.into_iter().flatten().filter(|_| is_current).collect()))
        })
    }
}
