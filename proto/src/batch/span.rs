//! The extent of a batch in a run of batches: the bytes of a log as they are stored, one batch after the other.

use super::HEADER_LEN;
use super::compression::Compression;
use crate::types::Offset;

/// The extent of one batch in a run of stored batches.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct BatchSpan {
    /// Length in bytes: at least one, and no more than the run has.
    pub len: usize,
    /// Number of records.
    pub records: u64,
    /// The offset after the batch; `None` for a part of a batch that does not end it.
    pub next: Option<Offset>,
}

impl BatchSpan {
    /// The last `len` bytes of a batch of `records` records that ends before the offset `next`.
    pub fn new(len: usize, records: u64, next: Offset) -> BatchSpan {
        BatchSpan { len, records, next: Some(next) }
    }

    /// The batch that begins at the start of `bytes`. Reads only a few fields of its header, and no CRC: the caller must
    /// have checked the batch.
    #[inline]
    pub fn at(bytes: &[u8]) -> BatchSpan {
        let word = |at: usize| {
            let field = bytes.get(at..at + 4).and_then(|field| <[u8; 4]>::try_from(field).ok());
            field.map_or(0, u32::from_le_bytes)
        };
        let base = u64::from(word(16)) | u64::from(word(20)) << 32;
        BatchSpan {
            len: (HEADER_LEN + (word(8) as usize).next_multiple_of(8)).min(bytes.len()),
            records: word(40).into(),
            next: Some(Offset(base).plus(word(36).into())),
        }
    }

    /// The compression of the batch that begins at the start of `bytes`, which the caller must have checked.
    #[inline]
    pub fn compression_at(bytes: &[u8]) -> Compression {
        bytes.get(61).and_then(|code| Compression::from_code(*code)).unwrap_or(Compression::None)
    }
}
