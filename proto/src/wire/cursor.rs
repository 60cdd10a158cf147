//! Requests about cursors, and their replies (spec/17-cursors.md).

use nom::number::complete::{le_u16, le_u64};

use super::parse::{Parsed, Put, bytes8, flag, invalid, maybe_name, name, position, text, timestamp};
use super::request::LogInfo;
use super::start::Start;
use crate::cursor::{CursorName, Positions};
use crate::limits::{MAX_CURSOR_POSITIONS, MAX_CURSORS};
use crate::types::{ChannelName, Offset, Position, Timestamp};

/// Identifies a cursor. Also the whole payload of CURSOR_DELETE.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CursorKey {
    /// The channel.
    pub channel: ChannelName,
    /// The cursor's name.
    pub cursor: CursorName,
}

impl CursorKey {
    /// The shortest encoding.
    const MIN_LEN: usize = 2 + 2;

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, CursorKey> {
        let (input, channel) = name(input)?;
        let (input, cursor) = cursor_name(input)?;
        Ok((input, CursorKey { channel, cursor }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.bytes8(self.channel.as_str().as_bytes());
        out.bytes8(self.cursor.as_str().as_bytes());
    }
}

pub(super) fn cursor_name(input: &[u8]) -> Parsed<'_, CursorName> {
    let (input, bytes) = bytes8(input)?;
    match CursorName::new(text(bytes, "cursor")?) {
        Ok(cursor) => Ok((input, cursor)),
        Err(_) => invalid("cursor"),
    }
}

/// The encoded length of a position.
const POSITION_LEN: usize = 16 + 4 + 8;

fn positions(input: &[u8]) -> Parsed<'_, Positions> {
    let (mut input, count) = le_u16(input)?;
    if usize::from(count) > MAX_CURSOR_POSITIONS {
        return invalid("count");
    }
    let room = usize::from(count).min(input.len() / POSITION_LEN);
    let mut positions: Vec<Position> = Vec::with_capacity(room);
    for _ in 0..count {
        let next;
        (input, next) = position(input)?;
        if positions.last().is_some_and(|before| before.log >= next.log) {
            return invalid("order");
        }
        positions.push(next);
    }
    match Positions::new(positions) {
        Ok(positions) => Ok((input, positions)),
        Err(_) => invalid("positions"),
    }
}

fn put_positions(positions: &Positions, out: &mut Vec<u8>) {
    out.u16(u16::try_from(positions.len()).unwrap_or(u16::MAX)); // there are at most MAX_CURSOR_POSITIONS
    positions.iter().for_each(|position| out.position(position));
}

/// Bit 0 of the flags of CURSOR_TAKE and CURSOR_SET: create the cursor.
const MAKE: u8 = 1;
/// Bit 1 of the flags of CURSOR_TAKE: also before the channel exists.
const WAIT: u8 = 2;

fn put_start(start: &Start, flags: u8, out: &mut Vec<u8>) {
    out.u8(start.code());
    out.u8(flags);
    out.zeros::<2>();
    start.put_rest(out);
}

/// Parses a start and its flags, of which only those in `known` are valid.
fn parse_start(input: &[u8], known: u8) -> Parsed<'_, (Start, u8)> {
    let (input, (start, flags)) = Start::parse(input)?;
    if flags & !known == 0 { Ok((input, (start, flags))) } else { invalid("flags") }
}

/// CURSOR_TAKE: takes over a cursor. Commits of its previous user are refused from then on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorTake {
    /// The cursor.
    pub key: CursorKey,
    /// The initial position if the cursor is created.
    pub start: Start,
    /// Whether to create the cursor if it does not exist.
    pub make: bool,
    /// Whether to create the cursor even if the channel does not exist yet.
    pub wait: bool,
    /// Only take over the cursor if it was last taken with this generation; 0 means in any case.
    pub mine: u64,
}

impl CursorTake {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, CursorTake> {
        let (input, (start, flags)) = parse_start(input, MAKE | WAIT)?;
        let (make, wait) = (flags & MAKE != 0, flags & WAIT != 0);
        let (input, mine) = le_u64(input)?;
        let (input, key) = CursorKey::parse(input)?;
        Ok((input, CursorTake { key, start, make, wait, mine }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let flags = (u8::from(self.make) * MAKE) | (u8::from(self.wait) * WAIT);
        put_start(&self.start, flags, out);
        out.u64(self.mine);
        self.key.put(out);
    }
}

/// CURSOR_COMMIT: all records before the position have been processed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorCommit {
    /// The cursor.
    pub key: CursorKey,
    /// The generation in the CURSOR_REPLY to CURSOR_TAKE.
    pub generation: u64,
    /// The first records that have not been processed.
    pub position: Positions,
}

impl CursorCommit {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, CursorCommit> {
        let (input, generation) = le_u64(input)?;
        let (input, key) = CursorKey::parse(input)?;
        let (input, position) = positions(input)?;
        if position.is_empty() {
            return invalid("count");
        }
        Ok((input, CursorCommit { key, generation, position }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u64(self.generation);
        self.key.put(out);
        put_positions(&self.position, out);
    }
}

/// CURSOR_SET: moves a cursor, whoever uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorSet {
    /// The cursor.
    pub key: CursorKey,
    /// The new position.
    pub start: Start,
    /// Whether to create the cursor if it does not exist.
    pub make: bool,
}

impl CursorSet {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, CursorSet> {
        let (input, (start, flags)) = parse_start(input, MAKE)?;
        let (input, key) = CursorKey::parse(input)?;
        Ok((input, CursorSet { key, start, make: flags & MAKE != 0 }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_start(&self.start, u8::from(self.make) * MAKE, out);
        self.key.put(out);
    }
}

/// CURSOR_REPLY: the state of a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorInfo {
    /// The cursor.
    pub key: CursorKey,
    /// Increases whenever the cursor is taken or set. Unique among all cursors of a node.
    pub generation: u64,
    /// The generation with which the cursor was last taken; 0 if it never was.
    pub taken: u64,
    /// When the cursor was created, by the node's clock.
    pub created: Timestamp,
    /// When its position last changed, by the node's clock.
    pub moved: Timestamp,
    /// The first records that have not been processed.
    pub position: Positions,
}

impl CursorInfo {
    /// The shortest encoding.
    const MIN_LEN: usize = CursorKey::MIN_LEN + 4 * 8 + 2;

    /// Records after the cursor that its receiver can still get. `None` if its position is in another log.
    #[must_use]
    pub fn behind(&self, channel: &LogInfo) -> Option<u64> {
        let next = self.next_in(channel)?.max(channel.first);
        Some(channel.next.0.saturating_sub(next.0))
    }

    /// Records that were deleted before the cursor had passed them.
    #[must_use]
    pub fn missed(&self, channel: &LogInfo) -> u64 {
        self.next_in(channel).map_or(0, |next| channel.first.0.saturating_sub(next.0))
    }

    fn next_in(&self, channel: &LogInfo) -> Option<Offset> {
        match self.position.only() {
            Some(position) => (position.log == channel.id).then_some(position.offset),
            None => self.position.is_empty().then_some(channel.first),
        }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, CursorInfo> {
        let (input, key) = CursorKey::parse(input)?;
        let (input, generation) = le_u64(input)?;
        let (input, taken) = le_u64(input)?;
        let (input, created) = timestamp(input)?;
        let (input, moved) = timestamp(input)?;
        let (input, position) = positions(input)?;
        Ok((input, CursorInfo { key, generation, taken, created, moved, position }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        self.key.put(out);
        out.u64(self.generation);
        out.u64(self.taken);
        out.timestamp(self.created);
        out.timestamp(self.moved);
        put_positions(&self.position, out);
    }
}

/// CURSORS: lists cursors, ordered by channel and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursors {
    /// Only cursors of this channel.
    pub channel: Option<ChannelName>,
    /// Only cursors after this one.
    pub after: Option<CursorKey>,
}

impl Cursors {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Cursors> {
        let (input, channel) = maybe_name(input)?;
        match input {
            [0, input @ ..] => Ok((input, Cursors { channel, after: None })),
            _ => {
                let (input, after) = CursorKey::parse(input)?;
                Ok((input, Cursors { channel, after: Some(after) }))
            }
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.maybe_name(self.channel.as_ref());
        match &self.after {
            Some(after) => after.put(out),
            None => out.u8(0),
        }
    }
}

/// CURSORS_REPLY: a page of cursors, ordered by channel and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CursorsReply {
    /// Whether there are more cursors after these.
    pub more: bool,
    /// At most 24 cursors in ascending order. Further ones are not sent.
    pub cursors: Vec<CursorInfo>,
}

impl CursorsReply {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, CursorsReply> {
        let (input, more) = flag(input, "more")?;
        let (mut input, count) = le_u16(input)?;
        let count = usize::from(count);
        if count > MAX_CURSORS || (more && count == 0) {
            return invalid("count");
        }
        let mut cursors: Vec<CursorInfo> = Vec::with_capacity(count.min(input.len() / CursorInfo::MIN_LEN));
        for _ in 0..count {
            let info;
            (input, info) = CursorInfo::parse(input)?;
            if cursors.last().is_some_and(|before| before.key >= info.key) {
                return invalid("order");
            }
            cursors.push(info);
        }
        Ok((input, CursorsReply { more, cursors }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let cursors = &self.cursors[..self.cursors.len().min(MAX_CURSORS)];
        out.u8((self.more || cursors.len() < self.cursors.len()).into());
        out.u16(u16::try_from(cursors.len()).unwrap_or(u16::MAX));
        cursors.iter().for_each(|info| info.put(out));
    }
}
