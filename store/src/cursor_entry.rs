//! How the state log stores a cursor: its key and its value (spec/08-disk.md).

use netchan_proto::limits::MAX_CURSOR_POSITIONS;
use netchan_proto::wire::{CursorInfo, CursorKey};
use netchan_proto::{ChannelName, CursorName, Epoch, LogId, Offset, Position, Positions, Timestamp};

/// A cursor as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredCursor {
    pub(crate) info: CursorInfo,
    /// The generation with which its receiver took it again, or 0. The receiver repeats that if it got no reply. It is the
    /// cursor's own generation after a receiver has [trailed](crate::Cursors::trail) it.
    pub(crate) previous: u64,
    /// The state of its group of workers, if it has one (spec/08-disk.md).
    pub(crate) group: Vec<u8>,
}

impl StoredCursor {
    pub(crate) fn is_group(&self) -> bool {
        !self.group.is_empty()
    }

    /// Returns true if a receiver has used it since an operator has last set it.
    pub(crate) fn is_receivers(&self) -> bool {
        !self.is_group() && [self.info.taken, self.previous].contains(&self.info.generation)
    }
}

/// The prefix of all cursors' keys.
pub(crate) const PREFIX: &[u8] = b"cursor/";

/// The prefix of the keys of a channel's cursors.
pub(crate) fn prefix_of(channel: &ChannelName) -> Vec<u8> {
    [PREFIX, channel.as_str().as_bytes(), &[0]].concat()
}

/// Whether a key of the state log belongs to a cursor.
pub(crate) fn is_key(key: &[u8]) -> bool {
    key.starts_with(PREFIX)
}

/// The channel of the cursor with this key.
pub(crate) fn channel_of(key: &[u8]) -> Option<ChannelName> {
    Some(parse_key(key)?.channel)
}

/// The key of a cursor.
pub(crate) fn key_of(key: &CursorKey) -> Vec<u8> {
    [&prefix_of(&key.channel), key.cursor.as_str().as_bytes()].concat()
}

/// The cursor with this key.
pub(crate) fn parse_key(key: &[u8]) -> Option<CursorKey> {
    let text = std::str::from_utf8(key.strip_prefix(PREFIX)?).ok()?;
    let (channel, cursor) = text.split_once('\0')?;
    Some(CursorKey { channel: ChannelName::new(channel).ok()?, cursor: CursorName::new(cursor).ok()? })
}

/// The value of a cursor.
pub(crate) fn encode(StoredCursor { info, previous, group }: &StoredCursor) -> Vec<u8> {
    let numbers = [
        info.generation,
        info.taken,
        info.created.0.cast_unsigned(),
        info.moved.0.cast_unsigned(),
        info.position.len() as u64,
    ];
    let mut value: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    for position in info.position.iter() {
        value.extend_from_slice(&position.log.0);
        value.extend_from_slice(&position.epoch.0.to_le_bytes());
        value.extend_from_slice(&position.offset.0.to_le_bytes());
    }
    value.extend_from_slice(&previous.to_le_bytes());
    value.extend_from_slice(group);
    value
}

/// The cursor in a value; `None` if this version cannot read it, which counts as no cursor.
pub(crate) fn decode(key: CursorKey, value: &[u8]) -> Option<StoredCursor> {
    let mut rest = value;
    let generation = number(&mut rest)?;
    let taken = number(&mut rest)?;
    let created = Timestamp(number(&mut rest)?.cast_signed());
    let moved = Timestamp(number(&mut rest)?.cast_signed());
    let count = usize::try_from(number(&mut rest)?).ok().filter(|count| *count <= MAX_CURSOR_POSITIONS)?;
    let mut positions = Vec::with_capacity(count);
    for _ in 0..count {
        let log = LogId(*take_bytes(&mut rest)?);
        let epoch = Epoch(u32::from_le_bytes(*take_bytes(&mut rest)?));
        positions.push(Position { log, epoch, offset: Offset(number(&mut rest)?) });
    }
    let position = Positions::new(positions).ok()?;
    // Earlier versions did not write it.
    let previous = number(&mut rest).unwrap_or(0);
    let info = CursorInfo { key, generation, taken, created, moved, position };
    Some(StoredCursor { info, previous, group: rest.to_vec() })
}

/// The cursor in an entry of the state log, if it is one.
pub(crate) fn decode_cursor(key: &[u8], value: &[u8]) -> Option<StoredCursor> {
    decode(parse_key(key)?, value)
}

fn number(rest: &mut &[u8]) -> Option<u64> {
    take_bytes(rest).map(|bytes| u64::from_le_bytes(*bytes))
}

fn take_bytes<'a, const N: usize>(rest: &mut &'a [u8]) -> Option<&'a [u8; N]> {
    let (chunk, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(chunk)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_decoded_as_it_was_encoded_and_truncated_values_are_rejected() {
        let key = CursorKey {
            channel: ChannelName::new("a/b").unwrap(),
            cursor: CursorName::new("worker").unwrap(),
        };
        assert_eq!(parse_key(&key_of(&key)).as_ref(), Some(&key));
        let at = |log| Position { log: LogId([log; 16]), epoch: Epoch(3), offset: Offset(4) };
        for position in [Positions::default(), Positions::new([at(1), at(2)]).unwrap()] {
            let (created, moved) = (Timestamp(-5), Timestamp(6));
            let info = CursorInfo { key: key.clone(), generation: 9, taken: 8, created, moved, position };
            let stored = StoredCursor { info, previous: 7, group: vec![1, 2, 3] };
            let length = |bytes| encode(&stored).len() - bytes;
            let (value, earlier) = (encode(&stored), length(8 + 3));
            let without_group = StoredCursor { group: Vec::new(), ..stored.clone() };
            assert_eq!(decode(key.clone(), &value[..length(3)]), Some(without_group.clone()));
            assert_eq!(
                decode(key.clone(), &value[..earlier]),
                Some(StoredCursor { previous: 0, ..without_group })
            );
            assert_eq!(decode(key.clone(), &value), Some(stored));
            for cut in 0..earlier {
                assert_eq!(decode(key.clone(), &value[..cut]), None, "{cut} bytes");
            }
        }
    }
}
