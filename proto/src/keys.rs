//! State by key: what a channel knows about the keys of its records (spec/33-keys.md).

use std::borrow::Cow;
use std::fmt;

use sha2::{Digest, Sha256};
use twox_hash::XxHash64;

use crate::limits::MAX_INDEXED_KEY;
use crate::types::LogId;

/// The key mode of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Keys {
    /// It only stores them.
    #[default]
    None,
    /// It has an index, so that keys can be looked up and appends can depend on them.
    Indexed,
    /// It has the index, and keeps only the newest record of each key. This is fixed when the channel is created.
    Latest,
}

impl Keys {
    /// The number of this value in frames.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Keys::None => 0,
            Keys::Indexed => 1,
            Keys::Latest => 2,
        }
    }

    /// The value with the number `code`.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Keys> {
        [Keys::None, Keys::Indexed, Keys::Latest].into_iter().find(|keys| keys.code() == code)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Keys::None => "none",
            Keys::Indexed => "indexed",
            Keys::Latest => "latest",
        })
    }
}

/// The hash by which the index of a log finds a key.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn index_hash(log: LogId, key: &[u8]) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = log.0;
    XxHash64::oneshot(u64::from_le_bytes([a, b, c, d, e, f, g, h]), key)
}

/// The bytes that stand for a key in an index. Those of a long key end with its SHA-256, and are one more than any short key has. So
/// equal names mean equal keys, and nobody has to read a record to be sure.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn index_name(key: &[u8]) -> Cow<'_, [u8]> {
    if key.len() <= MAX_INDEXED_KEY {
        return Cow::Borrowed(key);
    }
    let digest: [u8; 32] = Sha256::digest(key).into();
    Cow::Owned([&key[..MAX_INDEXED_KEY + 1 - digest.len()], &digest].concat())
}
