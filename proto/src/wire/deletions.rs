//! Pattern cursors, and the list of the logs that a node has deleted (spec/32-removal.md).

use nom::number::complete::{le_u16, le_u64};
use sha2::{Digest, Sha256};

use super::cursor::cursor_name;
use super::parse::{Parsed, Put, flag, invalid, log, maybe_offset, name, offset};
use super::watch::Watch;
use crate::cursor::CursorName;
use crate::limits::MAX_LIST;
use crate::pattern::Pattern;
use crate::types::{ChannelName, LogId, Offset, Timestamp};

/// The change that PATTERN_CURSOR makes to the pattern cursor's place in the list of deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionsPlace {
    /// It stays as it is.
    Keep,
    /// The cursor loses its place.
    Clear,
    /// The deletions up to this number are processed.
    After(u64),
}

/// PATTERN_CURSOR: says that a cursor is to read all channels that match a pattern, also those in which it does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PatternCursor {
    /// The pattern. Without `*` it stands for the partitions of its channel too.
    pub pattern: Pattern,
    /// The cursor's name.
    pub cursor: CursorName,
    /// Its place in the list of deletions.
    pub place: DeletionsPlace,
}

impl PatternCursor {
    /// Begins the pattern of each [stand-in](Self::stand_in).
    #[doc(hidden)]
    pub const STAND_IN_PREFIX: &str = "netchan.places/";

    /// A request with these fields.
    #[must_use]
    pub fn new(pattern: Pattern, cursor: CursorName, place: DeletionsPlace) -> PatternCursor {
        PatternCursor { pattern, cursor, place }
    }

    /// The pattern of a pattern cursor that only keeps a place. It matches no channel in use, and so holds none.
    #[doc(hidden)]
    #[must_use]
    pub fn stand_in(subjects: impl IntoIterator<Item: AsRef<str>>) -> Option<Pattern> {
        let mut hash = Sha256::new();
        for subject in subjects {
            hash.update(subject.as_ref());
            hash.update([0]);
        }
        let digest: [u8; 32] = hash.finalize().into();
        let id = u128::from_be_bytes(std::array::from_fn(|at| digest[at]));
        Pattern::new(&format!("{}{id:032x}", PatternCursor::STAND_IN_PREFIX)).ok()
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, PatternCursor> {
        let (input, Watch { pattern }) = Watch::parse(input)?;
        let (input, cursor) = cursor_name(input)?;
        let (input, place) = le_u64(input)?;
        let place = match place {
            0 => DeletionsPlace::Clear,
            u64::MAX => DeletionsPlace::Keep,
            number => DeletionsPlace::After(number),
        };
        Ok((input, PatternCursor { pattern, cursor, place }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.bytes8(self.pattern.as_str().as_bytes());
        out.bytes8(self.cursor.as_str().as_bytes());
        out.u64(match self.place {
            DeletionsPlace::Clear => 0,
            DeletionsPlace::Keep => u64::MAX,
            DeletionsPlace::After(number) => number,
        });
    }
}

/// DELETIONS: lists the deleted logs whose names match a pattern, in the order of their deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletions {
    /// The pattern. Without `*` it stands for the partitions of its channel too.
    pub pattern: Pattern,
    /// The cursor whose offsets are wanted.
    pub cursor: Option<CursorName>,
    /// Only deletions with a higher number. `None` stands for the place of the pattern cursor, or else the end of the list.
    pub after: Option<u64>,
}

impl Deletions {
    /// The place before all deletions.
    pub const BEGINNING: u64 = 1;

    /// In place of a cursor's name, this asks for the time of each log's last record (NC-REM-022).
    #[doc(hidden)]
    pub const LAST_TIME: &str = "netchan.last-time";

    /// The place before the deletions from this time on (NC-REM-013).
    #[doc(hidden)]
    #[must_use]
    pub fn place_at(time: Timestamp) -> u64 {
        u64::try_from(time.0 / 1_000 - 1).unwrap_or(0).max(Deletions::BEGINNING)
    }

    /// A request with these fields.
    #[must_use]
    pub fn new(pattern: Pattern, cursor: Option<CursorName>, after: Option<u64>) -> Deletions {
        Deletions { pattern, cursor, after }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Deletions> {
        let (input, Watch { pattern }) = Watch::parse(input)?;
        let (input, cursor) = match input {
            [0, input @ ..] => (input, None),
            _ => cursor_name(input).map(|(input, cursor)| (input, Some(cursor)))?,
        };
        let (input, after) = maybe_number(input)?;
        Ok((input, Deletions { pattern, cursor, after }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.bytes8(self.pattern.as_str().as_bytes());
        out.bytes8(self.cursor.as_ref().map_or("", CursorName::as_str).as_bytes());
        out.u64(self.after.unwrap_or(0));
    }
}

/// A log that was deleted, on request or by its expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletion {
    /// Its place in the node's list.
    pub number: u64,
    /// The channel's name.
    pub name: ChannelName,
    /// The log's id.
    pub log: LogId,
    /// The offset of its oldest record.
    pub first: Offset,
    /// The offset after its last record. `None` if the log could not be read.
    pub end: Option<Offset>,
    /// The offset of the cursor that was asked for, if that was in this log.
    pub cursor: Option<Offset>,
}

impl Deletion {
    /// The shortest encoding.
    const MIN_LEN: usize = 8 + 2 + 16 + 3 * 8;

    /// A deletion of which no offsets are known.
    #[must_use]
    pub fn new(number: u64, name: ChannelName, log: LogId) -> Deletion {
        Deletion { number, name, log, first: Offset::ZERO, end: None, cursor: None }
    }

    /// Returns true if the log may have had a record at `offset` or later.
    #[doc(hidden)]
    #[must_use]
    pub fn may_reach(&self, offset: Offset) -> bool {
        self.end.is_none_or(|end| offset < end)
    }

    fn parse(input: &[u8]) -> Parsed<'_, Deletion> {
        let (input, number) = le_u64(input)?;
        let (input, name) = name(input)?;
        let (input, log) = log(input)?;
        let (input, first) = offset(input)?;
        let (input, end) = maybe_offset(input)?;
        let (input, cursor) = maybe_offset(input)?;
        Ok((input, Deletion { number, name, log, first, end, cursor }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.u64(self.number);
        out.bytes8(self.name.as_str().as_bytes());
        out.all(&self.log.0);
        out.offset(self.first);
        out.offset(self.end.unwrap_or(Offset::NONE));
        out.offset(self.cursor.unwrap_or(Offset::NONE));
    }
}

/// DELETIONS_REPLY: a page of deletions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletionsReply {
    /// True if there may be more deletions after `next`.
    pub more: bool,
    /// The place at which the page begins. `None` if neither the request nor a pattern cursor had one.
    pub after: Option<u64>,
    /// The node has dropped the deletions up to this number, and some of them may have matched.
    pub missed: Option<u64>,
    /// The place at which the next page begins.
    pub next: u64,
    /// At most 128 deletions in ascending order. Further ones are not sent.
    pub deletions: Vec<Deletion>,
}

impl DeletionsReply {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, DeletionsReply> {
        let (input, more) = flag(input, "more")?;
        let (input, after) = maybe_number(input)?;
        let (input, missed) = maybe_number(input)?;
        let (input, next) = le_u64(input)?;
        // A page that does not move on would have the receiver ask for ever.
        if next == 0 || next == u64::MAX || (more && Some(next) <= after) {
            return invalid("next");
        }
        let (mut input, count) = le_u16(input)?;
        let count = usize::from(count);
        if count > MAX_LIST {
            return invalid("count");
        }
        let mut deletions: Vec<Deletion> = Vec::with_capacity(count.min(input.len() / Deletion::MIN_LEN));
        for _ in 0..count {
            let deletion;
            (input, deletion) = Deletion::parse(input)?;
            let before = deletions.last().map_or(after.unwrap_or(next), |before| before.number);
            if deletion.number <= before || deletion.number > next {
                return invalid("order");
            }
            deletions.push(deletion);
        }
        Ok((input, DeletionsReply { more, after, missed, next, deletions }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let deletions = &self.deletions[..self.deletions.len().min(MAX_LIST)];
        let last = deletions.last().filter(|_| deletions.len() < self.deletions.len());
        out.u8((self.more || last.is_some()).into());
        out.u64(self.after.unwrap_or(0));
        out.u64(self.missed.unwrap_or(0));
        out.u64(last.map_or(self.next, |last| last.number));
        out.u16(u16::try_from(deletions.len()).unwrap_or(u16::MAX));
        deletions.iter().for_each(|deletion| deletion.put(out));
    }
}

fn maybe_number(input: &[u8]) -> Parsed<'_, Option<u64>> {
    le_u64(input).map(|(input, number)| (input, (number != 0).then_some(number)))
}
