//! Builds a published batch again: a part of it, or with another codec (spec/10-publish.md).

use bytes::Bytes;

use super::compression::Compression;
use super::header::{HEADER_LEN, RAW_PREFIX};
use super::{Batch, BatchBuilder, BatchError, Stamp};
use crate::batch::record::AsRecord;
use crate::limits::MAX_COMPRESSED;
use crate::types::{Epoch, Offset, ProducerId};

impl BatchBuilder {
    pub(crate) fn finish_published(self, producer: &ProducerId, compression: Compression) -> Bytes {
        let stamp =
            Stamp { seed: &producer.0, epoch: Epoch(0), durable_offset: Offset::ZERO, previous_crc: 0 };
        self.finish_as(stamp, compression).1
    }
}

impl Batch {
    /// Divides the records after the first one that reaches `bytes`. The second part may be empty.
    pub(crate) fn split(&self, bytes: usize) -> Result<[BatchBuilder; 2], BatchError> {
        let mut records = self.records();
        let mut part = |first: Offset, bytes: usize| {
            let mut part = BatchBuilder::reusing(Vec::new(), first, None);
            while (part.is_empty() || part.byte_len() < bytes)
                && let Some(record) = records.next().transpose()?
            {
                part.push(record.timestamp, &record.as_record());
            }
            Ok::<_, BatchError>(part)
        };
        let head = part(self.header().base_offset, bytes)?;
        let rest = part(head.next_offset(), usize::MAX)?;
        Ok([head, rest])
    }

    pub(crate) fn recoded(
        &self,
        producer: &ProducerId,
        compression: Compression,
    ) -> Result<Bytes, BatchError> {
        let [all, _] = self.split(usize::MAX)?;
        Ok(all.finish_published(producer, compression))
    }

    /// A published batch without its compression; `None` if it has none.
    ///
    /// # Errors
    /// Its records are invalid, or take more than [`MAX_COMPRESSED`] bytes.
    #[doc(hidden)]
    pub fn decompressed(&self, producer: &ProducerId) -> Result<Option<Batch>, BatchError> {
        let header = self.header();
        if header.compression == Compression::None {
            return Ok(None);
        }
        let len =
            self.stored().get(HEADER_LEN + header.prefix_len() - RAW_PREFIX..).and_then(<[u8]>::first_chunk);
        let fits = len.is_some_and(|len| u32::from_le_bytes(*len) as usize <= MAX_COMPRESSED);
        if !fits || header.sparse || header.record_count == 0 {
            return Err(BatchError::Record);
        }
        Batch::verify(self.recoded(producer, Compression::None)?, &producer.0).map(Some)
    }
}
