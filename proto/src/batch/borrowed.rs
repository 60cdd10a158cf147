//! Records that are read where they arrived, with no allocation and no reference count for each.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use super::header::BatchHeader;
use super::record::{AsRecord, Headers, Record, RecordRef, take_parts, take_word};
use crate::holder::Holder;
use crate::types::{ChannelName, Offset, Timestamp};

/// One or more records of one channel, in order. Iterate over a reference to it.
///
/// It does not borrow its receiver, so it can go to another thread. It keeps the buffer alive that its records were read into.
#[derive(Clone, Debug)]
#[must_use = "the receiver has moved past these records"]
pub struct RecordBatch {
    channel: ChannelName,
    /// The receiver has waited for this one as for any record, so that gaps, ends and errors have a single path.
    first: Record,
    /// Those after it in the same stored batch.
    pub(crate) rest: Run,
}

impl RecordBatch {
    /// A batch of the record that a receiver has given out last.
    #[doc(hidden)]
    pub fn new(channel: ChannelName, first: Record) -> RecordBatch {
        RecordBatch { channel, first, rest: Run::new(Bytes::new(), &BatchHeader::default(), 0..0) }
    }

    /// The channel of the records.
    pub fn channel(&self) -> &ChannelName {
        &self.channel
    }

    /// The number of records.
    #[expect(clippy::len_without_is_empty, reason = "it is never empty")]
    pub fn len(&self) -> usize {
        1 + self.rest.numbering.indices.len()
    }

    /// The first record.
    #[inline]
    pub fn first(&self) -> BorrowedRecord<'_> {
        BorrowedRecord::from(&self.first)
    }

    /// Iterates over the records.
    #[inline]
    pub fn iter(&self) -> BorrowedRecords<'_> {
        let Run { bytes, numbering } = &self.rest;
        BorrowedRecords {
            first: Some(&self.first),
            holder: self.first.holder(),
            bytes,
            numbering: numbering.clone(),
        }
    }
}

impl<'a> IntoIterator for &'a RecordBatch {
    type Item = BorrowedRecord<'a>;
    type IntoIter = BorrowedRecords<'a>;

    #[inline]
    fn into_iter(self) -> BorrowedRecords<'a> {
        self.iter()
    }
}

/// Encoded records that were found valid.
#[derive(Clone, derive_more::Debug)]
pub(crate) struct Run {
    #[debug("{} bytes", bytes.len())]
    bytes: Bytes,
    numbering: Numbering,
}

impl Run {
    pub(super) fn new(bytes: Bytes, header: &BatchHeader, indices: Range<u32>) -> Run {
        let BatchHeader { base_offset, base_time, sparse, .. } = *header;
        Run { bytes, numbering: Numbering { base_offset, base_time, sparse, indices } }
    }
}

/// The part of a batch's header that gives records their offsets and times.
#[derive(Clone, Debug)]
struct Numbering {
    base_offset: Offset,
    base_time: Timestamp,
    sparse: bool,
    /// The places of the records in their stored batch.
    indices: Range<u32>,
}

/// Iterator over the records of a [`RecordBatch`].
#[derive(Clone, derive_more::Debug)]
pub struct BorrowedRecords<'a> {
    first: Option<&'a Record>,
    holder: Option<&'a Holder>,
    #[debug(skip)]
    bytes: &'a [u8],
    numbering: Numbering,
}

impl<'a> Iterator for BorrowedRecords<'a> {
    type Item = BorrowedRecord<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<BorrowedRecord<'a>> {
        if let Some(first) = self.first.take() {
            return Some(first.into());
        }
        let (index, bytes) = (self.numbering.indices.next()?, &mut self.bytes);
        let (length, time_delta) = (take_word(bytes)?, take_word(bytes)?);
        let offset_delta = if self.numbering.sparse { take_word(bytes)? } else { index };
        let RecordRef { payload, key, headers } = take_parts(bytes, length)?;
        let offset = self.numbering.base_offset.plus(offset_delta.into());
        let timestamp = self.numbering.base_time.plus_nanos(time_delta.into());
        Some(BorrowedRecord { offset, timestamp, payload, key, headers, holder: self.holder })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = usize::from(self.first.is_some()) + self.numbering.indices.len();
        (len, Some(len))
    }
}

impl ExactSizeIterator for BorrowedRecords<'_> {}

/// A view of a received record. It can be sent as it is. `Debug` shows what it does for a [`Record`].
#[derive(Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BorrowedRecord<'a> {
    /// The record's offset in the channel.
    pub offset: Offset,
    /// The time at which the log took the record.
    pub timestamp: Timestamp,
    /// The payload.
    pub payload: &'a [u8],
    key: Option<&'a [u8]>,
    headers: &'a [u8],
    holder: Option<&'a Holder>,
}

impl<'a> BorrowedRecord<'a> {
    /// The record's key.
    #[inline]
    pub fn key(&self) -> Option<&'a [u8]> {
        self.key
    }

    /// The record's headers, in the order in which they were added.
    #[inline]
    pub fn headers(&self) -> Headers<'a> {
        Headers::decode(self.headers)
    }

    /// Like [`Record::holder`].
    #[inline]
    pub fn holder(&self) -> Option<&'a Holder> {
        self.holder
    }

    /// Copies the record into its own memory.
    #[must_use]
    pub fn to_record(&self) -> Record {
        let mut record = Record::copied(self.offset, self.timestamp, &self.as_record());
        if let Some(holder) = self.holder {
            record.set_holder(holder.clone());
        }
        record
    }
}

impl<'a> From<&'a Record> for BorrowedRecord<'a> {
    #[inline]
    fn from(record: &'a Record) -> BorrowedRecord<'a> {
        let (RecordRef { payload, key, headers }, Record { offset, timestamp, .. }) =
            (record.as_ref(), record);
        BorrowedRecord {
            offset: *offset,
            timestamp: *timestamp,
            payload,
            key,
            headers,
            holder: record.holder(),
        }
    }
}

impl AsRecord for BorrowedRecord<'_> {
    #[inline]
    fn as_record(&self) -> RecordRef<'_> {
        RecordRef { payload: self.payload, key: self.key, headers: self.headers }
    }
}

impl fmt::Debug for BorrowedRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("BorrowedRecord");
        fields.field("offset", &self.offset.0).field("timestamp", &format_args!("{}", self.timestamp));
        self.as_record().outline(&mut fields).finish()
    }
}
