//! Announcements of where channels end, so that a receiver needs no stream for an idle one (spec/18-patterns.md).

use nom::number::complete::le_u16;

use super::parse::{Parsed, Put, epoch, flag, invalid, log, maybe_offset, name};
use crate::limits::MAX_LIST;
use crate::types::{ChannelName, Epoch, LogId, Offset, Position};

/// The visible end of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelEnd {
    /// The channel's name.
    pub name: ChannelName,
    /// The id of its log; [`LogId::NONE`] if the channel is deleted.
    pub log: LogId,
    /// The epoch of its last record, or a later one.
    pub epoch: Epoch,
    /// The offset after its last record. `None` asks receivers to open the channel.
    pub next: Option<Offset>,
    /// True if the channel is sealed.
    pub sealed: bool,
}

impl ChannelEnd {
    /// The shortest encoding.
    const MIN_LEN: usize = 2 + 16 + 4 + 8 + 1;

    /// A channel whose end is not given.
    #[must_use]
    pub fn new(name: ChannelName, log: LogId) -> ChannelEnd {
        ChannelEnd { name, log, epoch: Epoch(0), next: None, sealed: false }
    }

    /// The position of a receiver that has all records.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        Some(Position { log: self.log, epoch: self.epoch, offset: self.next? })
    }

    fn parse(input: &[u8]) -> Parsed<'_, ChannelEnd> {
        let (input, name) = name(input)?;
        let (input, log) = log(input)?;
        let (input, epoch) = epoch(input)?;
        let (input, next) = maybe_offset(input)?;
        let (input, sealed) = flag(input, "sealed")?;
        Ok((input, ChannelEnd { name, log, epoch, next, sealed }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.bytes8(self.name.as_str().as_bytes());
        out.all(&self.log.0);
        out.u32(self.epoch.0);
        out.offset(self.next.unwrap_or(Offset::NONE));
        out.u8(self.sealed.into());
    }
}

/// ENDS: announces the channels that exist, and later those that have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ends {
    /// True if this frame completes the channels that existed before the WATCH_ENDS.
    pub complete: bool,
    /// At most 128 channels. Further ones are not sent.
    pub channels: Vec<ChannelEnd>,
}

impl Ends {
    /// An announcement of these channels.
    #[must_use]
    pub fn new(complete: bool, channels: Vec<ChannelEnd>) -> Ends {
        Ends { complete, channels }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Ends> {
        let (input, complete) = flag(input, "complete")?;
        let (mut input, count) = le_u16(input)?;
        let count = usize::from(count);
        if count > MAX_LIST {
            return invalid("count");
        }
        let mut channels = Vec::with_capacity(count.min(input.len() / ChannelEnd::MIN_LEN));
        for _ in 0..count {
            let channel;
            (input, channel) = ChannelEnd::parse(input)?;
            channels.push(channel);
        }
        Ok((input, Ends { complete, channels }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let channels = &self.channels[..self.channels.len().min(MAX_LIST)];
        out.u8(self.complete.into());
        out.u16(u16::try_from(channels.len()).unwrap_or(u16::MAX));
        channels.iter().for_each(|channel| channel.put(out));
    }
}
