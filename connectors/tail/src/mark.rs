//! Hashes that identify the beginning of a file, whatever its name, inode and time.

use netchan_formats::Split;
use netchan_proto::crc::crc32c;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Bytes at each end that a [`Mark`] covers.
pub(crate) const WINDOW: usize = 4 << 10;

/// A longer file has no [`Checksum`]: each comparison reads all of it.
pub(crate) const MAX_CHECKED: u64 = 64 << 20;

/// Returns the first 16 bytes of the SHA-256 of all parts.
pub(crate) fn long_hash(parts: &[&[u8]]) -> u128 {
    let digest = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize();
    u128::from_be_bytes(std::array::from_fn(|at| digest[at]))
}

/// Returns the first 8 bytes of a SHA-256.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    (long_hash(&[bytes]) >> 64) as u64
}

pub(crate) fn hash_of_split(split: &Split) -> u64 {
    match split {
        Split::At(delimiter) => hash(&[b"at", &delimiter[..]].concat()),
        Split::Before(first) => hash(&[b"before", first.as_str().as_bytes()].concat()),
        Split::Rows(_) => hash(b"rows"),
        _ => hash(b"whole"),
    }
}

/// Returns checksums of the first 1, 2, 4, ... bytes of `head`. They identify a shorter copy.
pub(crate) fn prefixes(head: &[u8]) -> Vec<u32> {
    (0..=WINDOW.ilog2()).map_while(|power| head.get(..1 << power)).map(crc32c).collect()
}

/// The first `len` bytes of a file, by hashes of their two ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) len: u64,
    pub(crate) head_len: u64,
    pub(crate) head: u64,
    pub(crate) tail: u64,
}

impl Mark {
    pub(crate) fn new(len: u64, head: u64, tail: u64) -> Mark {
        Mark { len, head_len: len.min(WINDOW as u64), head, tail }
    }

    /// Returns true if a file with these first bytes may have the mark.
    pub(crate) fn begins_like(&self, head: &[u8]) -> bool {
        usize::try_from(self.head_len)
            .ok()
            .and_then(|len| head.get(..len))
            .is_some_and(|head| hash(head) == self.head)
    }
}

impl Default for Mark {
    fn default() -> Mark {
        Ends::default().mark()
    }
}

/// The CRC-32C of a file's first `len` bytes. It finds an edit between the ends of a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checksum {
    pub(crate) len: u64,
    pub(crate) crc: u32,
}

/// The bytes that a mark is made of.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ends {
    pub(crate) len: u64,
    pub(crate) head: Vec<u8>,
    pub(crate) tail: Vec<u8>,
}

impl Ends {
    pub(crate) fn of(bytes: &[u8]) -> Ends {
        let mut ends = Ends::default();
        ends.push(bytes);
        ends
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.len += bytes.len() as u64;
        self.head.extend_from_slice(&bytes[..bytes.len().min(WINDOW - self.head.len())]);
        self.tail.extend_from_slice(&bytes[bytes.len().saturating_sub(WINDOW)..]);
        self.tail.drain(..self.tail.len().saturating_sub(WINDOW));
    }

    pub(crate) fn mark(&self) -> Mark {
        Mark::new(self.len, hash(&self.head), hash(&self.tail))
    }
}
