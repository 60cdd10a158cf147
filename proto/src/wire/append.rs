//! The frames of an atomic append (spec/29-append.md).

use std::ops::Range;

use nom::number::complete::{le_u8, le_u32, le_u64};

use super::params::{append_params, put_append_params};
use super::parse::{Parsed, Put, invalid, maybe_offset, zeros};
use super::publish::Note;
use crate::limits::MAX_BATCH_RECORDS;
use crate::types::{Offset, Position};

/// The flag that says that the append has a note, which may be empty.
const FLAG_NOTE: u8 = 1;

/// APPEND: the next published batch is stored whole or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Append {
    /// The sequence number of its first record.
    pub first_sequence: u64,
    /// The number of its records. With 0 no batch follows, and the append has a note and no condition.
    pub count: u32,
    /// The offset that the first record must get.
    pub if_next: Option<Offset>,
    /// The producer's note once the records are stored.
    pub note: Option<Note>,
    /// Unless it is empty: the log must have these positions, and no record with one of the append's keys at or after any of them.
    pub keys_unchanged: Vec<Position>,
}

impl Append {
    /// An append of `count` records.
    pub fn new(first_sequence: u64, count: u32, if_next: Option<Offset>, note: Option<Note>) -> Append {
        // On the wire `NONE` means no condition, but this is one that never holds.
        let if_next = if_next.map(|offset| offset.min(Offset(Offset::NONE.0 - 1)));
        Append { first_sequence, count, if_next, note, keys_unchanged: Vec::new() }
    }

    /// Returns true if the append may have a conflict.
    #[must_use]
    pub fn has_condition(&self) -> bool {
        self.if_next.is_some() || !self.keys_unchanged.is_empty()
    }

    /// The sequence numbers of its records.
    pub fn sequences(&self) -> Range<u64> {
        self.first_sequence..self.first_sequence.saturating_add(self.count.into())
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Append> {
        let (input, flags) = le_u8(input)?;
        let (input, ()) = zeros::<3>(input)?;
        let (input, count) = le_u32(input)?;
        let (input, first_sequence) = le_u64(input)?;
        let (input, if_next) = maybe_offset(input)?;
        let (input, note) = Note::parse(input)?;
        let note = match flags {
            FLAG_NOTE => Some(note),
            0 if note.bytes().is_empty() => None,
            _ => return invalid("flags"),
        };
        let (input, keys_unchanged) = append_params(input)?;
        let append = Append { first_sequence, count, if_next, note, keys_unchanged };
        let may_be_empty = append.note.is_some() && !append.has_condition();
        if count == 0 && !may_be_empty
            || count as usize > MAX_BATCH_RECORDS
            || first_sequence.checked_add(count.into()).is_none()
        {
            return invalid("count");
        }
        Ok((input, append))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(if self.note.is_some() { FLAG_NOTE } else { 0 });
        out.zeros::<3>();
        out.u32(self.count);
        out.u64(self.first_sequence);
        out.offset(self.if_next.unwrap_or(Offset::NONE));
        out.bytes16(self.note.as_ref().map_or(&[], |note| note.bytes()));
        put_append_params(&self.keys_unchanged, out);
    }
}
