//! The request that looks keys up, and its reply (spec/33-keys.md).

use bytes::Bytes;
use nom::number::complete::{le_u8, le_u16};

use super::parse::{
    Parsed, Put, bytes16, epoch, flag, invalid, maybe_content, maybe_offset, name, offset, position,
    timestamp,
};
use crate::batch::record::{Record, RecordRef};
use crate::limits::{LOOKUP_PAGE, MAX_LOOKUP_KEY, MAX_PARTITIONS};
use crate::types::{ChannelName, Content, Epoch, Offset, Position};

/// Bytes of a record in LOOKUP_REPLY besides its key, headers and payload.
const RECORD_FIELDS: usize = 27;
/// "The channel has no partitions" in LOOKUP_REPLY.
const NO_PARTITION: u16 = u16::MAX;

/// The records that a lookup wants.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Select {
    /// The newest record with this key.
    Newest(#[debug("{} bytes", _0.len())] Bytes),
    /// All records with this key.
    History(#[debug("{} bytes", _0.len())] Bytes),
    /// The newest record of each key, if there are at most [`MAX_LISTED_KEYS`](crate::limits::MAX_LISTED_KEYS) keys.
    EachKey,
}

impl Select {
    /// The one key that is wanted.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Select::Newest(key) | Select::History(key) => Some(key),
            Select::EachKey => None,
        }
    }
}

/// LOOKUP: returns records of a channel by their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lookup {
    /// The channel. With a key, the name of a channel with partitions stands for the partition of that key.
    pub name: ChannelName,
    /// The records that are wanted.
    pub select: Select,
    /// For a further page: the [`position`](LookupReply::position) and the [`next`](LookupReply::next) of the page before.
    pub after: Option<(Position, Offset)>,
}

impl Lookup {
    /// A request for the first page.
    #[must_use]
    pub fn new(name: ChannelName, select: Select) -> Lookup {
        Lookup { name, select, after: None }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Lookup> {
        let (input, kind) = le_u8(input)?;
        let (input, name) = name(input)?;
        let (input, key) = bytes16(input, MAX_LOOKUP_KEY, "key")?;
        let select = match kind {
            0 => Select::Newest(Bytes::copy_from_slice(key)),
            1 => Select::History(Bytes::copy_from_slice(key)),
            2 if key.is_empty() => Select::EachKey,
            _ => return invalid("kind"),
        };
        let (input, next) = maybe_offset(input)?;
        let Some(next) = next else { return Ok((input, Lookup::new(name, select))) };
        let (input, position) = position(input)?;
        Ok((input, Lookup { name, select, after: Some((position, next)) }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(match self.select {
            Select::Newest(_) => 0,
            Select::History(_) => 1,
            Select::EachKey => 2,
        });
        out.bytes8(self.name.as_str().as_bytes());
        out.bytes16(self.select.key().map_or(&[], |key| key));
        out.offset(self.after.map_or(Offset::NONE, |(_, next)| next));
        if let Some((position, _)) = self.after {
            out.position(position);
        }
    }
}

/// A record in a [`LookupReply`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundRecord {
    /// The record. Without `is_whole` it has only its offset and time.
    pub record: Record,
    /// The epoch of its batch.
    pub epoch: Epoch,
    /// False if the record is too large for a frame, and has to be received.
    pub is_whole: bool,
}

impl FoundRecord {
    /// A whole record.
    #[must_use]
    pub fn new(record: Record, epoch: Epoch) -> FoundRecord {
        FoundRecord { record, epoch, is_whole: true }
    }

    /// The bytes that it takes of a [page](LOOKUP_PAGE).
    #[must_use]
    pub fn byte_len(&self) -> usize {
        let RecordRef { payload, key, headers } = self.record.as_ref();
        RECORD_FIELDS + key.map_or(0, <[u8]>::len) + headers.len() + payload.len()
    }

    fn parse(input: &[u8]) -> Parsed<'_, FoundRecord> {
        let (input, offset) = offset(input)?;
        let (input, time) = timestamp(input)?;
        let (input, epoch) = epoch(input)?;
        let (input, is_whole) = flag(input, "whole")?;
        let (input, key) = bytes16(input, LOOKUP_PAGE, "key")?;
        let (input, headers) = bytes16(input, LOOKUP_PAGE, "headers")?;
        let (input, payload) = bytes16(input, LOOKUP_PAGE, "payload")?;
        if !is_whole && key.len() + headers.len() + payload.len() > 0 {
            return invalid("whole");
        }
        let record =
            Record::copied(offset, time, &RecordRef { payload, key: is_whole.then_some(key), headers });
        Ok((input, FoundRecord { record, epoch, is_whole }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        let is_whole = self.is_whole && self.byte_len() <= LOOKUP_PAGE;
        let RecordRef { payload, key, headers } =
            if is_whole { self.record.as_ref() } else { RecordRef::default() };
        out.offset(self.record.offset);
        out.timestamp(self.record.timestamp);
        out.u32(self.epoch.0);
        out.u8(is_whole.into());
        for part in [key.unwrap_or_default(), headers, payload] {
            out.bytes16(part);
        }
    }
}

/// LOOKUP_REPLY: a page of records, the oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LookupReply {
    /// The answer holds for the records before this position.
    pub position: Position,
    /// True for a first page. If a further one was asked for, the log has changed too much, and the earlier pages are void.
    pub is_first: bool,
    /// The offset at which the next page begins; `None` after the last page.
    pub next: Option<Offset>,
    /// The partition that has answered.
    pub partition: Option<u16>,
    /// The payload format, if a sender has declared one.
    pub content: Option<Content>,
    /// Records of at most [`LOOKUP_PAGE`] bytes together, or one larger record. That one is encoded without its bytes.
    pub records: Vec<FoundRecord>,
}

impl LookupReply {
    /// An only page without records.
    #[must_use]
    pub fn new(position: Position) -> LookupReply {
        LookupReply {
            position,
            is_first: true,
            next: None,
            partition: None,
            content: None,
            records: Vec::new(),
        }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, LookupReply> {
        let (input, position) = position(input)?;
        let (input, next) = maybe_offset(input)?;
        let (input, is_first) = flag(input, "first")?;
        let (input, partition) = match le_u16(input)? {
            (input, NO_PARTITION) => (input, None),
            (input, number) if number < MAX_PARTITIONS => (input, Some(number)),
            _ => return invalid("partition"),
        };
        let (input, content) = maybe_content(input)?;
        let (mut input, count) = le_u16(input)?;
        // A list that doubles could take ten times the bytes that have come.
        let room = usize::from(count).min(input.len() / RECORD_FIELDS);
        let mut records: Vec<FoundRecord> = Vec::with_capacity(room);
        for _ in 0..count {
            let found;
            (input, found) = FoundRecord::parse(input)?;
            let offset = found.record.offset;
            if offset >= position.offset || records.last().is_some_and(|last| offset <= last.record.offset) {
                return invalid("offset");
            }
            records.push(found);
        }
        // Otherwise a client could ask for pages for ever.
        let follows_records = |next| records.last().is_some_and(|last| last.record.offset < next);
        if next.is_some_and(|next| !follows_records(next) || next >= position.offset) {
            return invalid("next");
        }
        if records.iter().map(FoundRecord::byte_len).sum::<usize>() > LOOKUP_PAGE {
            return invalid("count");
        }
        Ok((input, LookupReply { position, is_first, next, partition, content, records }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.position(self.position);
        out.offset(self.next.unwrap_or(Offset::NONE));
        out.u8(self.is_first.into());
        out.u16(self.partition.unwrap_or(NO_PARTITION));
        out.bytes8(self.content.as_ref().map_or("", Content::as_str).as_bytes());
        out.u16(u16::try_from(self.records.len()).unwrap_or(u16::MAX));
        self.records.iter().for_each(|found| found.put(out));
    }
}
