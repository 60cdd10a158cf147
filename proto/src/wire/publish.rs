//! The frames of a stream that publishes to a channel (spec/10-publish.md).

use bytes::Bytes;
use nom::number::complete::{le_u8, le_u64};

use super::params::{
    ChannelParams, KnownProducers, PublishParams, publish_open_params, publish_params, put_content,
    put_known_producers, put_partitions, put_publish_settings, put_rules,
};
use super::parse::{Parsed, Put, array, bytes16, durability, epoch, invalid, log, maybe_offset, name, zeros};
use crate::limits::MAX_NOTE;
use crate::partition::Partitions;
use crate::rules::Rules;
use crate::settings::Settings;
use crate::types::{ChannelName, Content, Durability, Epoch, LogId, Offset, ProducerId};

/// PUBLISH_OPEN: asks to publish to a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishOpen {
    /// The channel's name.
    pub name: ChannelName,
    /// Whether to create the channel if it does not exist.
    pub create: bool,
    /// The durability of a new channel; `None` leaves it to the node.
    pub durability: Option<Durability>,
    /// The producer's id.
    pub producer: ProducerId,
    /// The format of the payloads. The node refuses the stream if the channel has another one.
    pub content: Option<Content>,
    /// The number of the channel's partitions. Only valid if `name` is that of a partition.
    pub partitions: Option<Partitions>,
    /// Settings of a new channel; the node chooses the others. `durability` and `partitions` override theirs.
    pub settings: Settings,
    /// The node refuses the stream if the channel lacks the [protection](crate::settings::Protection) of these settings.
    pub required: Settings,
}

/// The flag that asks to create the channel.
const FLAG_CREATE: u8 = 1;
/// The durability "chosen by the node".
const NODE_DEFAULT: u8 = 255;

impl PublishOpen {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, PublishOpen> {
        let (input, flags) = le_u8(input)?;
        if flags & !FLAG_CREATE != 0 {
            return invalid("flags");
        }
        let (input, durability) = match le_u8(input)? {
            (input, NODE_DEFAULT) => (input, None),
            (input, code) => match Durability::from_code(code) {
                Some(durability) => (input, Some(durability)),
                None => return invalid("durability"),
            },
        };
        let (input, ()) = zeros::<2>(input)?;
        let (input, producer) = array(input)?;
        let (input, name) = name(input)?;
        let (input, params) = publish_open_params(input)?;
        let ChannelParams { content, partitions } = params.channel;
        let settings = params.settings.unwrap_or_default();
        let required = params.required.unwrap_or_default();
        if partitions.is_some() && name.partition().is_none() {
            return invalid("partitions");
        }
        let (create, producer) = (flags & FLAG_CREATE != 0, ProducerId(producer));
        Ok((
            input,
            PublishOpen { name, create, durability, producer, content, partitions, settings, required },
        ))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(if self.create { FLAG_CREATE } else { 0 });
        out.u8(self.durability.map_or(NODE_DEFAULT, Durability::code));
        out.zeros::<2>();
        out.all(&self.producer.0);
        out.bytes8(self.name.as_str().as_bytes());
        put_content(self.content.as_ref(), out);
        put_partitions(self.partitions, out);
        put_publish_settings(&self.settings, &self.required, out);
    }
}

/// Application data that is stored with a producer's sequence number: at most 256 bytes.
#[derive(Clone, derive_more::Debug, Default, PartialEq, Eq)]
pub struct Note(#[debug("{} bytes", _0.len())] Bytes);

impl Note {
    /// Validates `note`.
    ///
    /// # Errors
    /// [`NoteTooLong`] if `note` has more than 256 bytes.
    pub fn new(note: impl Into<Bytes>) -> Result<Note, NoteTooLong> {
        let note = note.into();
        if note.len() > MAX_NOTE { Err(NoteTooLong { len: note.len() }) } else { Ok(Note(note)) }
    }

    /// The note's bytes; empty if none has been stored.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Note> {
        let (input, note) = bytes16(input, MAX_NOTE, "note")?;
        Ok((input, Note(Bytes::copy_from_slice(note))))
    }
}

/// The note has too many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("producer note too long: {len} bytes, at most {MAX_NOTE} are allowed")]
pub struct NoteTooLong {
    /// Its length in bytes.
    pub len: usize,
}

/// PUBLISH_OPENED: the node accepts records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishOpened {
    /// The id of the channel's log.
    pub log: LogId,
    /// The log's epoch.
    pub epoch: Epoch,
    /// When the channel acknowledges records.
    pub durability: Durability,
    /// The first sequence number of this producer that is not in the log; 0 for a producer that is new or was
    /// forgotten.
    pub next_sequence: u64,
    /// Total number of bytes that the publisher may send in PUBLISH frames.
    pub credit: u64,
    /// The note that the producer stored last.
    pub note: Note,
    /// The number of the channel's partitions, if this is one.
    pub partitions: Option<Partitions>,
    /// Which producers the node still knows; `None` if it does not say so.
    pub known: Option<KnownProducers>,
    /// What the log demands of each record.
    pub rules: Rules,
}

impl PublishOpened {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, PublishOpened> {
        let (input, log) = log(input)?;
        let (input, epoch) = epoch(input)?;
        let (input, durability) = durability(input)?;
        let (input, ()) = zeros::<3>(input)?;
        let (input, next_sequence) = le_u64(input)?;
        let (input, credit) = le_u64(input)?;
        let (input, note) = Note::parse(input)?;
        let (input, PublishParams { partitions, known, rules }) = publish_params(input)?;
        let rules = rules.unwrap_or_default();
        Ok((
            input,
            PublishOpened { log, epoch, durability, next_sequence, credit, note, partitions, known, rules },
        ))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.all(&self.log.0);
        out.u32(self.epoch.0);
        out.u8(self.durability.code());
        out.zeros::<3>();
        out.u64(self.next_sequence);
        out.u64(self.credit);
        out.bytes16(&self.note.0);
        put_partitions(self.partitions, out);
        put_known_producers(self.known, out);
        put_rules(&self.rules, out);
    }
}

/// What acknowledged records survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum AckLevel {
    /// Written: they survive a crash of the process.
    Written,
    /// Durable: they survive a power failure.
    Durable,
}

/// PUBLISH_ACK: records of this producer are in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishAck {
    /// What the records survive.
    pub level: AckLevel,
    /// The log's epoch.
    pub epoch: Epoch,
    /// The sequence number of the first record.
    pub first_sequence: u64,
    /// The number of records.
    pub count: u64,
    /// The offset of the first record; `None` if all of them were in the log already.
    pub first_offset: Option<Offset>,
}

impl PublishAck {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, PublishAck> {
        let (input, level) = match le_u8(input)? {
            (input, 1) => (input, AckLevel::Written),
            (input, 2) => (input, AckLevel::Durable),
            _ => return invalid("level"),
        };
        let (input, ()) = zeros::<3>(input)?;
        let (input, epoch) = epoch(input)?;
        let (input, first_sequence) = le_u64(input)?;
        let (input, count) = le_u64(input)?;
        if count == 0 || first_sequence.checked_add(count).is_none() {
            return invalid("count");
        }
        let (input, first_offset) = maybe_offset(input)?;
        Ok((input, PublishAck { level, epoch, first_sequence, count, first_offset }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(match self.level {
            AckLevel::Written => 1,
            AckLevel::Durable => 2,
        });
        out.zeros::<3>();
        out.u32(self.epoch.0);
        out.u64(self.first_sequence);
        out.u64(self.count);
        out.offset(self.first_offset.unwrap_or(Offset::NONE));
    }
}

/// PUBLISH_NOTE: stores a note with the producer's sequence number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishNote {
    /// The sequence number of the next record.
    pub next_sequence: u64,
    /// The note.
    pub note: Note,
}

impl PublishNote {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, PublishNote> {
        let (input, next_sequence) = le_u64(input)?;
        let (input, note) = Note::parse(input)?;
        Ok((input, PublishNote { next_sequence, note }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u64(self.next_sequence);
        out.bytes16(&self.note.0);
    }
}
