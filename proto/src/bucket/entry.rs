//! An entry of the chain: changes to files, which count together or not at all.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use twox_hash::XxHash64;

use super::names::{FileName, Object};

/// Bytes of a segment, and where the bucket has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Their start in the segment.
    pub pos: u64,
    /// Their number.
    pub len: u32,
    /// Their [hash](Self::hash_of).
    pub hash: u64,
    /// A data object, or an entry.
    pub object: Object,
    /// Their start in the object's bytes of segments.
    pub offset: u32,
    /// The number of bytes of segments in the object.
    pub object_len: u32,
}

impl Extent {
    /// The XXH64 of `bytes`. A CRC-32C would be the same for all heads of segments, since they end in their own.
    #[must_use]
    pub fn hash_of(bytes: &[u8]) -> u64 {
        XxHash64::oneshot(0, bytes)
    }

    /// The end of the bytes in the segment.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.pos + u64::from(self.len)
    }

    /// Their range in the object.
    #[must_use]
    pub fn range(&self) -> Range<u64> {
        let header = if matches!(self.object, Object::Entry(_)) { Entry::HEADER_LEN } else { 0 };
        let start = header + u64::from(self.offset);
        start..start + u64::from(self.len)
    }

    /// True if these are the bytes.
    #[must_use]
    pub fn matches(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.len as usize && Extent::hash_of(bytes) == self.hash
    }
}

/// A change to one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A small file has these contents.
    Replace(FileName, Bytes),
    /// A segment begins or grows.
    Append(FileName, Extent),
    /// Consecutive extents of a segment become one, in another object. The bytes stay the same.
    Move(FileName, Extent),
    /// A file is gone, and with a meta file its whole log.
    Remove(FileName),
}

/// The state of an entry's writer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EntryKind {
    /// It is the owner from now on.
    Claim,
    /// It is still the owner.
    #[default]
    Changes,
    /// It has stopped.
    Release,
}

/// An entry of the chain.
#[derive(Clone, derive_more::Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Its place in the chain, from 1.
    pub number: u64,
    /// The identity of the chain.
    pub chain: [u8; 16],
    /// Random for each start of a node, so that no two nodes write the same bytes.
    pub writer: [u8; 16],
    /// The SHA-256 of the entry before it.
    pub previous: [u8; 32],
    /// The state of its writer.
    pub kind: EntryKind,
    /// The time that followers wait for the next entry. `None` if they must not take over, because the bucket may lack acknowledged records.
    pub takeover: Option<Duration>,
    /// Bytes of segments that are too few for a data object.
    #[debug("{} bytes", data.len())]
    pub data: Bytes,
    /// In the order in which they apply.
    pub changes: Vec<Change>,
}

impl Entry {
    /// Bytes before [`data`](Self::data).
    pub(super) const HEADER_LEN: u64 = 89;
}
