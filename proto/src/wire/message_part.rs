//! MESSAGE_PART (spec/22-members.md).

use bytes::Bytes;
use nom::number::complete::{le_u32, le_u64};

use super::parse::{Parsed, Put, array, bytes16, invalid};
use crate::limits::{MAX_LONG_MESSAGE, MAX_MESSAGE_PART};
use crate::types::SessionId;

/// MESSAGE_PART: a part of a message between members that is too long for a datagram.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessagePart {
    #[debug("{from}")]
    pub(crate) from: SessionId,
    #[debug("{to}")]
    pub(crate) to: SessionId,
    pub(crate) id: u64,
    /// The length of the whole message, and where `bytes` begin in it. They end within it.
    pub(crate) len: u32,
    pub(crate) at: u32,
    #[debug("{}", bytes.len())]
    pub(crate) bytes: Bytes,
}

impl MessagePart {
    /// The parts of a message from one run of a member to another, in order. `id` is higher for each message of the sender. There are
    /// none if it has more than [`MAX_LONG_MESSAGE`] bytes.
    #[must_use]
    pub fn split(from: SessionId, to: SessionId, id: u64, message: &Bytes) -> Vec<MessagePart> {
        let len =
            u32::try_from(message.len()).ok().filter(|_| message.len() <= MAX_LONG_MESSAGE).unwrap_or(0);
        let parts = (0..len).step_by(MAX_MESSAGE_PART).zip(message.chunks(MAX_MESSAGE_PART));
        parts
            .map(|(at, bytes)| MessagePart { from, to, id, len, at, bytes: message.slice_ref(bytes) })
            .collect()
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, MessagePart> {
        let (input, from) = array(input)?;
        let (input, to) = array(input)?;
        let (input, id) = le_u64(input)?;
        let (input, len) = le_u32(input)?;
        let (input, at) = le_u32(input)?;
        let (input, bytes) = bytes16(input, MAX_MESSAGE_PART, "part")?;
        if len as usize > MAX_LONG_MESSAGE || !(1..=len.saturating_sub(at) as usize).contains(&bytes.len()) {
            return invalid("length");
        }
        let bytes = Bytes::copy_from_slice(bytes);
        Ok((input, MessagePart { from: SessionId(from), to: SessionId(to), id, len, at, bytes }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.all(&self.from.0);
        out.all(&self.to.0);
        out.u64(self.id);
        out.u32(self.len);
        out.u32(self.at);
        out.u16(u16::try_from(self.bytes.len()).unwrap_or(u16::MAX));
        out.all(&self.bytes);
    }
}
