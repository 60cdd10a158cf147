//! The position at which a receiver starts (spec/09-position.md).

use std::time::Duration;

use nom::number::complete::{le_u8, le_u64};

use super::parse::{Parsed, Put, epoch, invalid, log};
use crate::types::{Epoch, LogId, Offset, Position, Timestamp};

/// The position at which a receiver starts. The node with the log resolves it to an offset, by its own clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Start {
    /// The oldest record.
    Earliest,
    /// The end: only records that are appended later.
    #[default]
    Latest,
    /// The record with this offset.
    Offset(Offset),
    /// The first record with this timestamp or a later one. If such records were deleted, a gap comes first.
    Time(Timestamp),
    /// The first record that is at most this old. Limited to 584 years.
    Ago(Duration),
    /// The given number of records before the end.
    Last(u64),
    /// The position that an earlier receiver of the same log had reached.
    Resume(Position),
}

impl Start {
    /// Offset 0, which the first record of every channel has. Unlike with [`Start::Earliest`], records that were deleted
    /// are reported as a gap.
    pub const ZERO: Start = Start::Offset(Offset::ZERO);

    /// The number of the kind of start, which is the first encoded byte. A flag byte and two zeros follow
    /// before [`Start::put_rest`].
    pub(super) fn code(&self) -> u8 {
        match self {
            Start::Earliest => 0,
            Start::Latest => 1,
            Start::Offset(_) => 2,
            Start::Time(_) => 3,
            Start::Ago(_) => 4,
            Start::Last(_) => 5,
            Start::Resume(_) => 6,
        }
    }

    /// Appends value, log and epoch. Those that the kind does not use are zero.
    pub(super) fn put_rest(&self, out: &mut Vec<u8>) {
        let (value, log, epoch) = match *self {
            Start::Earliest | Start::Latest => (0, LogId::NONE, Epoch(0)),
            Start::Offset(offset) => (offset.0, LogId::NONE, Epoch(0)),
            Start::Time(time) => (time.0.cast_unsigned(), LogId::NONE, Epoch(0)),
            Start::Ago(ago) => (u64::try_from(ago.as_nanos()).unwrap_or(u64::MAX), LogId::NONE, Epoch(0)),
            Start::Last(records) => (records, LogId::NONE, Epoch(0)),
            Start::Resume(position) => (position.offset.0, position.log, position.epoch),
        };
        out.u64(value);
        out.all(&log.0);
        out.u32(epoch.0);
    }

    /// Parses the kind, a byte of flags for the caller, two zeros, value, log and epoch.
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, (Start, u8)> {
        let (input, kind) = le_u8(input)?;
        let (input, flags) = le_u8(input)?;
        let (input, ()) = super::parse::zeros::<2>(input)?;
        let (input, value) = le_u64(input)?;
        let (input, log) = log(input)?;
        let (input, epoch) = epoch(input)?;
        let start = match kind {
            0 => Start::Earliest,
            1 => Start::Latest,
            2 => Start::Offset(Offset(value)),
            3 => Start::Time(Timestamp(value.cast_signed())),
            4 => Start::Ago(Duration::from_nanos(value)),
            5 => Start::Last(value),
            6 => Start::Resume(Position { log, epoch, offset: Offset(value) }),
            _ => return invalid("start"),
        };
        let value_unused = matches!(start, Start::Earliest | Start::Latest) && value != 0;
        let position_unused = !matches!(start, Start::Resume(_)) && (log != LogId::NONE || epoch != Epoch(0));
        if value_unused || position_unused {
            return invalid("start");
        }
        Ok((input, (start, flags)))
    }
}
