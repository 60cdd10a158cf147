//! The note that the channel stores with a log's producer: the position of the record with a sequence number.

use std::fmt;

use super::generation::Position;
use crate::mark::Mark;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Note {
    pub(crate) sequence: u64,
    pub(crate) id: u64,
    pub(crate) position: Position,
    /// The position's mark, or a longer one if that is within the first 4 KiB.
    pub(crate) seen: Mark,
    /// Bytes of the next record, if more may belong to it when the file is read again.
    pub(crate) record_len: Option<u64>,
    pub(crate) neighbour: Option<Neighbour>,
}

/// A position in another generation, for a run that has no ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Neighbour {
    pub(crate) relation: Relation,
    pub(crate) id: u64,
    pub(crate) mark: Mark,
    pub(crate) line: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Relation {
    Older = b'o',
    Newer = b'n',
    /// The next record ends there.
    Joined = b'j',
}

/// Parses a length or a count. No file reaches 2^63 bytes, so sums of two do not overflow.
fn count(text: &str, radix: u32) -> Option<u64> {
    i64::from_str_radix(text, radix).ok()?.try_into().ok()
}

fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

impl Note {
    pub(crate) fn parse(text: &str) -> Option<Note> {
        let words: Vec<&str> = text.split(' ').collect();
        let [form, sequence, id, written, len, line, head_len, head, tail, split, ref rest @ ..] = words[..]
        else {
            return None;
        };
        let (radix, written, record_len, rest) = match (form, rest) {
            ("place1", rest) => (10, written.parse().ok()?, None, rest),
            ("place2", [len, rest @ ..]) => (16, hex(written)?.cast_signed(), Some(count(len, 16)?), rest),
            _ => return None,
        };
        let both = Mark {
            len: count(len, radix)?,
            head_len: count(head_len, radix)?,
            head: hex(head)?,
            tail: hex(tail)?,
        };
        let (mark, seen) = match both.head_len > both.len {
            true => {
                (Mark::new(both.len, both.tail, both.tail), Mark::new(both.head_len, both.head, both.head))
            }
            false => (both, both),
        };
        Some(Note {
            sequence: count(sequence, radix)?,
            id: u64::from_str_radix(id, radix).ok()?,
            position: Position {
                mark,
                line: count(line, radix)?,
                written,
                split: hex(split)?,
                is_adopted: false,
            },
            seen,
            record_len,
            neighbour: if rest.is_empty() { None } else { Some(Neighbour::parse(rest)?) },
        })
    }
}

impl Neighbour {
    fn parse(words: &[&str]) -> Option<Neighbour> {
        let [relation, id, len, line, head, tail] = words else { return None };
        let mut relations = [Relation::Older, Relation::Newer, Relation::Joined].into_iter();
        Some(Neighbour {
            relation: relations.find(|it| [*it as u8] == relation.as_bytes())?,
            id: hex(id)?,
            mark: Mark::new(count(len, 16)?, hex(head)?, hex(tail)?),
            line: count(line, 16)?,
        })
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Note { sequence, id, position, seen: Mark { head_len, head, .. }, record_len, neighbour } = *self;
        let Position { mark: Mark { len, tail, .. }, line, written, split, .. } = position;
        let hashes = format!("{head:016x} {tail:016x} {split:016x}");
        // Hexadecimal numbers keep the longer forms within the limit of a note.
        match record_len {
            None => write!(f, "place1 {sequence} {id} {written} {len} {line} {head_len} {hashes}")?,
            Some(next) => write!(
                f,
                "place2 {sequence:x} {id:x} {written:x} {len:x} {line:x} {head_len:x} {hashes} {next:x}"
            )?,
        }
        let Some(Neighbour { relation, id, mark: Mark { len, head, tail, .. }, line }) = neighbour else {
            return Ok(());
        };
        write!(f, " {} {id:x} {len:x} {line:x} {head:016x} {tail:016x}", char::from(relation as u8))
    }
}

/// The note of the first release: a file was to be sent up to `len` bytes, which are so many `records`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FirstNote<'a> {
    pub(crate) records: u64,
    pub(crate) len: u64,
    pub(crate) sha256: &'a str,
    pub(crate) split: u64,
}

impl FirstNote<'_> {
    pub(crate) fn parse(text: &str) -> Option<FirstNote<'_>> {
        let ["file1", records, len, sha256, "open" | "whole", split] =
            text.split(' ').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        Some(FirstNote { records: count(records, 10)?, len: count(len, 10)?, sha256, split: hex(split)? })
    }
}
