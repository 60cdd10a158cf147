//! The frames of a stream that receives a channel (spec/05-streams.md).

use std::fmt;

use bytes::Bytes;
use nom::bytes::complete::take;
use nom::number::complete::{le_u8, le_u16, le_u32, le_u64};

use super::params::{ChannelParams, params, params_with_content, put_content, put_partitions};
use super::parse::{
    FieldError, Parsed, Put, durability, epoch, fail, flag, invalid, log, name, offset, timestamp, zeros,
};
use super::start::Start;
use crate::filter::Filter;
use crate::partition::Partitions;
use crate::types::{ChannelName, Content, Durability, Epoch, LogId, Offset, Timestamp};

/// OPEN: asks to receive a channel.
#[derive(Clone, PartialEq, Eq)]
pub struct Open {
    /// The channel's name.
    pub name: ChannelName,
    /// The position to start from.
    pub start: Start,
    /// Whether to wait for the channel if it does not exist.
    pub wait: bool,
    /// Total number of bytes that the sender may send in DATA frames.
    pub credit: u64,
    /// Only records that match this filter.
    pub filter: Option<Filter>,
}

impl fmt::Debug for Open {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Open { name, start, wait, credit, filter } = self;
        let mut open = f.debug_struct("Open");
        open.field("name", name).field("start", start).field("wait", wait).field("credit", credit);
        if let Some(filter) = filter {
            open.field("filter", &filter.text());
        }
        open.finish()
    }
}

/// The flag that asks to wait for the channel.
const FLAG_WAIT: u8 = 1;

impl Open {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Open> {
        let (input, (start, flags)) = Start::parse(input)?;
        if flags & !FLAG_WAIT != 0 {
            return invalid("flags");
        }
        let (input, credit) = le_u64(input)?;
        let (input, name) = name(input)?;
        let (input, filter_len) = le_u16(input)?;
        let (input, filter) = take(filter_len)(input)?;
        let filter = match filter {
            [] => None,
            text => match Filter::from_bytes(text) {
                Ok(filter) => Some(filter),
                Err(error) => return fail(FieldError::Filter(error)),
            },
        };
        let (input, ()) = params(input)?;
        Ok((input, Open { name, start, wait: flags & FLAG_WAIT != 0, credit, filter }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(self.start.code());
        out.u8(if self.wait { FLAG_WAIT } else { 0 });
        out.zeros::<2>();
        self.start.put_rest(out);
        out.u64(self.credit);
        out.bytes8(self.name.as_str().as_bytes());
        out.bytes16(self.filter.as_ref().map_or("", Filter::text).as_bytes());
    }
}

/// OPENED: the sender starts to send batches. Also part of SEEKED.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The id of the channel's log, which batch headers are checked with.
    pub log: LogId,
    /// The log's epoch.
    pub epoch: Epoch,
    /// When the channel acknowledges records, which is also when they become visible.
    pub durability: Durability,
    /// Whether the channel is sealed.
    pub sealed: bool,
    /// The offset of the oldest record.
    pub first: Offset,
    /// The offset after the last visible record.
    pub next: Offset,
    /// The offset that the start was resolved to. The receiver skips earlier records.
    pub start: Offset,
    /// The current time, by the sender's clock.
    pub clock: Timestamp,
    /// The payload format, if a sender of records has declared one.
    pub content: Option<Content>,
    /// The number of the channel's partitions, if this is one.
    pub partitions: Option<Partitions>,
}

impl Opened {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Opened> {
        let (input, log) = log(input)?;
        let (input, epoch) = epoch(input)?;
        let (input, durability) = durability(input)?;
        let (input, sealed) = flag(input, "sealed")?;
        let (input, ()) = zeros::<2>(input)?;
        let (input, first) = offset(input)?;
        let (input, next) = offset(input)?;
        let (input, start) = offset(input)?;
        let (input, clock) = timestamp(input)?;
        let (input, ChannelParams { content, partitions }) = params_with_content(input)?;
        Ok((input, Opened { log, epoch, durability, sealed, first, next, start, clock, content, partitions }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.all(&self.log.0);
        out.u32(self.epoch.0);
        out.u8(self.durability.code());
        out.u8(self.sealed.into());
        out.zeros::<2>();
        out.offset(self.first);
        out.offset(self.next);
        out.offset(self.start);
        out.timestamp(self.clock);
        put_content(self.content.as_ref(), out);
        put_partitions(self.partitions, out);
    }
}

/// SEEK: continue from another position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seek {
    /// A number that SEEKED repeats, so that the receiver can match it to its SEEK.
    pub seek_id: u32,
    /// The position to continue from.
    pub start: Start,
}

impl Seek {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Seek> {
        let (input, seek_id) = le_u32(input)?;
        let (input, (start, flags)) = Start::parse(input)?;
        if flags != 0 {
            return invalid("reserved");
        }
        Ok((input, Seek { seek_id, start }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u32(self.seek_id);
        out.u8(self.start.code());
        out.zeros::<3>();
        self.start.put_rest(out);
    }
}

/// SEEKED: the following batches are from the new position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seeked {
    /// The number in the SEEK.
    pub seek_id: u32,
    /// The same information as at the beginning.
    pub opened: Opened,
}

impl Seeked {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Seeked> {
        let (input, seek_id) = le_u32(input)?;
        let (input, ()) = zeros::<4>(input)?;
        let (input, opened) = Opened::parse(input)?;
        Ok((input, Seeked { seek_id, opened }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u32(self.seek_id);
        out.zeros::<4>();
        self.opened.put(out);
    }
}

/// DATA and PUBLISH: a range of the stream of batches, split at arbitrary positions.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
pub struct Range {
    /// The number of bytes before this range.
    pub at: u64,
    /// 1 to 65,536 bytes.
    #[debug("{} bytes", bytes.len())]
    pub bytes: Bytes,
}

/// PROGRESS: how far the sender has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// All wanted records before this offset have been sent.
    pub scanned: Offset,
    /// The offset after the last visible record.
    pub next: Offset,
    /// The current time, by the sender's clock.
    pub clock: Timestamp,
}

impl Progress {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Progress> {
        let (input, scanned) = offset(input)?;
        let (input, next) = offset(input)?;
        let (input, clock) = timestamp(input)?;
        Ok((input, Progress { scanned, next, clock }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.offset(self.scanned);
        out.offset(self.next);
        out.timestamp(self.clock);
    }
}

/// Why records are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GapReason {
    /// They were deleted because of the channel's retention settings, truncated, or deleted with their channel.
    Retention,
    /// They cannot be read because the log is damaged.
    Damaged,
}

/// GAP: wanted records that no longer exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The first missing offset.
    pub from: Offset,
    /// The offset after the last missing record, where the stream continues. Greater than `from`.
    pub to: Offset,
    /// Why the records are missing.
    pub why: GapReason,
    /// The epoch of the record before `to`, for the receiver's next position.
    pub epoch: Epoch,
}

impl Gap {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Gap> {
        let (input, from) = offset(input)?;
        let (input, to) = offset(input)?;
        if from >= to {
            return invalid("to");
        }
        let (input, why) = match le_u8(input)? {
            (input, 1) => (input, GapReason::Retention),
            (input, 2) => (input, GapReason::Damaged),
            _ => return invalid("why"),
        };
        let (input, ()) = zeros::<3>(input)?;
        let (input, epoch) = epoch(input)?;
        Ok((input, Gap { from, to, why, epoch }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.offset(self.from);
        out.offset(self.to);
        out.u8(match self.why {
            GapReason::Retention => 1,
            GapReason::Damaged => 2,
        });
        out.zeros::<3>();
        out.u32(self.epoch.0);
    }
}

/// TRUNCATED: the log was rolled back below the receiver's position. Records that it has read past `end` are
/// no longer in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncated {
    /// The epoch of the receiver's position.
    pub epoch: Epoch,
    /// The current epoch of the log.
    pub log_epoch: Epoch,
    /// Where the position's epoch ends. The stream continues there.
    pub end: Offset,
}

impl Truncated {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Truncated> {
        let (input, position) = epoch(input)?;
        let (input, log_epoch) = epoch(input)?;
        let (input, end) = offset(input)?;
        Ok((input, Truncated { epoch: position, log_epoch, end }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u32(self.epoch.0);
        out.u32(self.log_epoch.0);
        out.offset(self.end);
    }
}

/// END: the last frame of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum End {
    /// The channel is sealed, and all of it was sent.
    Sealed {
        /// The offset after the channel's last record.
        final_offset: Offset,
    },
    /// The peer has asked for it with CLOSE or PUBLISH_CLOSE.
    Closed,
}

impl End {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, End> {
        let (input, why) = le_u8(input)?;
        let (input, ()) = zeros::<7>(input)?;
        let (input, final_offset) = offset(input)?;
        match (why, final_offset) {
            (1, Offset::NONE) => invalid("final offset"),
            (1, _) => Ok((input, End::Sealed { final_offset })),
            (2, Offset::NONE) => Ok((input, End::Closed)),
            (2, _) => invalid("final offset"),
            _ => invalid("why"),
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let (why, final_offset) = match *self {
            End::Sealed { final_offset } => (1, final_offset),
            End::Closed => (2, Offset::NONE),
        };
        out.u8(why);
        out.zeros::<7>();
        out.offset(final_offset);
    }
}
