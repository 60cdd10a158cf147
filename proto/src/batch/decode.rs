//! Decoding of batches: verification of checksums and iteration over records.

use bytes::Bytes;

use super::borrowed::{RecordBatch, Run};
use super::compression::Compression;
use super::header::{BatchError, BatchHeader, HEADER_LEN, PRODUCER_PREFIX, RAW_PREFIX, RECORD_PREFIX};
use super::record::{NO_KEY, Record, TAG_PREFIX, TAGGED, Tags, take_word};
use crate::crc::crc32c;
use crate::limits::MAX_BODY;
use crate::types::{ChannelName, Offset, Position, ProducerId, Timestamp};

/// A batch whose checksums have been verified. Cheap to clone.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    #[debug("{} bytes", stored.len())]
    stored: Bytes,
}

impl Batch {
    /// Verifies `stored`, which must contain exactly one batch with its padding.
    ///
    /// # Errors
    /// [`BatchError`] tells which check failed.
    pub fn verify(stored: Bytes, seed: &[u8; 16]) -> Result<Batch, BatchError> {
        let header = BatchHeader::decode(stored.first_chunk().ok_or(BatchError::Short)?, seed)?;
        Batch::verify_body(header, stored)
    }

    /// Like [`Batch::verify`], for a `header` that was already decoded from the same bytes.
    ///
    /// # Errors
    /// [`BatchError::Short`] or [`BatchError::BodyCrc`].
    pub fn verify_body(header: BatchHeader, stored: Bytes) -> Result<Batch, BatchError> {
        if stored.len() != header.stored_len() {
            return Err(BatchError::Short);
        }
        let body = &stored[HEADER_LEN..HEADER_LEN + header.body_len as usize];
        if crc32c(body) != header.body_crc {
            return Err(BatchError::BodyCrc);
        }
        if header.has_producer && body.len() < PRODUCER_PREFIX {
            return Err(BatchError::Record);
        }
        Ok(Batch { header, stored })
    }

    /// The decoded header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The batch in its stored form.
    pub fn stored(&self) -> &Bytes {
        &self.stored
    }

    /// The id of the producer, and the sequence number of the first record.
    pub fn producer(&self) -> Option<(ProducerId, u64)> {
        if !self.header.has_producer {
            return None;
        }
        let prefix = self.stored.get(HEADER_LEN..HEADER_LEN + PRODUCER_PREFIX)?;
        let (id, sequence) = prefix.split_first_chunk::<16>()?;
        Some((ProducerId(*id), u64::from_le_bytes(sequence.try_into().ok()?)))
    }

    /// Iterates over the records. Their payloads are slices of the batch's bytes, or of the decompressed
    /// body. If decompression fails, the iterator returns that error and ends.
    pub fn records(&self) -> Records {
        Records::of(self.header, &self.stored)
    }
}

/// The encoded records of the batch at the beginning of `stored`: a slice of it, or the decompressed bytes.
pub(crate) fn records_of(header: &BatchHeader, stored: &Bytes) -> Result<Bytes, BatchError> {
    let (begin, end) = (HEADER_LEN + header.prefix_len(), HEADER_LEN + header.body_len as usize);
    if begin > end || end > stored.len() {
        return Err(BatchError::Short);
    }
    let body = stored.slice(begin..end);
    if header.compression == Compression::None {
        return Ok(body);
    }
    let raw_len = stored.get(begin - RAW_PREFIX..begin).and_then(|len| len.try_into().ok());
    let raw_len = raw_len.map_or(usize::MAX, |len| u32::from_le_bytes(len) as usize);
    if (header.record_count as usize).saturating_mul(RECORD_PREFIX) > raw_len {
        return Err(BatchError::Record);
    }
    Ok(header.compression.decompress(&body, raw_len, MAX_BODY)?.into())
}

/// Iterator over a batch's records. It ends after an error.
#[derive(Clone, derive_more::Debug)]
pub struct Records {
    header: BatchHeader,
    #[debug("{} bytes", body.len())]
    body: Bytes,
    failed: Option<BatchError>,
    at: usize,
    index: u32,
    /// The lowest deltas that the next record may have.
    min_time: u64,
    min_offset: u32,
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done() {
            return None;
        }
        if let Some(record) = self.next_if(|_, _| true) {
            return Some(Ok(record.to_record()));
        }
        self.index = self.header.record_count;
        Some(Err(self.failed.take().unwrap_or(BatchError::Record)))
    }
}

impl Records {
    /// The records of the batch at the beginning of `stored`, whose checksums the caller has verified.
    #[doc(hidden)]
    pub fn of(header: BatchHeader, stored: &Bytes) -> Records {
        let (body, failed) = match records_of(&header, stored) {
            Ok(body) => (body, None),
            Err(error) => (Bytes::new(), Some(error)),
        };
        Records { header, body, failed, at: 0, index: 0, min_time: 0, min_offset: 0 }
    }

    /// Takes up to `most` records that are not before `from`. Returns them with the position after them.
    #[doc(hidden)]
    pub fn take_batch(
        &mut self,
        channel: &ChannelName,
        from: Position,
        most: usize,
    ) -> Result<Option<(RecordBatch, Position)>, BatchError> {
        while self.next_if(|offset, _| offset < from.offset).is_some() {}
        let Some(first) = self.next().transpose()? else { return Ok(None) };
        let (mut last, mut batch) = (first.offset, RecordBatch::new(channel.clone(), first));
        if let Some(run) = self.take_run(most.saturating_sub(1), |_, _| true) {
            (batch.rest, last) = run;
        }
        Ok(Some((batch, Position { epoch: self.header.epoch, offset: last.plus(1), ..from })))
    }

    /// Whether all records have been returned.
    #[must_use]
    #[inline]
    pub fn is_done(&self) -> bool {
        self.index == self.header.record_count
    }

    /// Takes the next record if it is valid and `is_wanted` accepts its offset and time. Otherwise nothing changes, and
    /// [`next`](Self::next) returns that record or the error.
    #[inline(always)]
    pub fn next_if(&mut self, is_wanted: impl FnOnce(Offset, Timestamp) -> bool) -> Option<RecordView<'_>> {
        if self.is_done() {
            return None;
        }
        let header = &self.header;
        let mut rest = self.body.get(self.at..)?;
        let (length, time_delta) = (take_word(&mut rest)?, take_word(&mut rest)?);
        let offset_delta = if header.sparse { take_word(&mut rest)? } else { self.index };
        let is_last = self.index + 1 == header.record_count;
        let time_holds = u64::from(time_delta) >= self.min_time
            && (self.index > 0 || time_delta == 0 || header.sparse)
            && (!is_last || header.sparse || time_delta == header.last_time_delta);
        let offset_holds = (self.min_offset..header.offset_span).contains(&offset_delta);
        let (record, after) = rest.split_at_checked((length & !TAGGED) as usize)?;
        if !(time_holds && offset_holds) || (is_last && !after.is_empty()) {
            return None;
        }
        let (key_len, tags_len) = if length & TAGGED == 0 { (NO_KEY, 0) } else { tag_lengths(record)? };
        let offset = header.base_offset.plus(u64::from(offset_delta));
        let timestamp = header.base_time.plus_nanos(i64::from(time_delta));
        if !is_wanted(offset, timestamp) {
            return None;
        }
        let (start, end) = (self.body.len() - rest.len(), self.body.len() - after.len());
        self.at = end;
        self.index += 1;
        (self.min_time, self.min_offset) = (u64::from(time_delta) + 1, offset_delta + 1);
        Some(RecordView { offset, timestamp, body: &self.body, start, end, key_len, tags_len })
    }

    /// Takes up to `most` records as [`next_if`](Self::next_if) does. Returns them with the offset of the last one.
    #[inline]
    pub(crate) fn take_run(
        &mut self,
        most: usize,
        is_wanted: impl Fn(Offset, Timestamp) -> bool,
    ) -> Option<(Run, Offset)> {
        let (start, index) = (self.at, self.index);
        let last = (0..most).map_while(|_| self.next_if(&is_wanted).map(|view| view.offset)).last()?;
        Some((Run::new(self.body.slice(start..self.at), &self.header, index..self.index), last))
    }
}

/// The length of a tagged record's key, and of all that precedes its payload.
#[inline]
fn tag_lengths(mut record: &[u8]) -> Option<(u32, usize)> {
    let (key_len, headers_len) = (take_word(&mut record)?, take_word(&mut record)?);
    let key_bytes = if key_len == NO_KEY { 0 } else { key_len as usize };
    let len = key_bytes.checked_add(headers_len as usize).filter(|len| *len <= record.len())?;
    Some((key_len, TAG_PREFIX + len))
}

/// A valid record in its batch.
///
/// It stays in registers, whereas each function that passes a [`Record`] on copies it, which takes longer than decoding it.
/// So the outermost function should call [`to_record`](Self::to_record).
#[derive(Clone, Copy, derive_more::Debug)]
pub struct RecordView<'a> {
    /// The record's offset in the channel.
    pub offset: Offset,
    timestamp: Timestamp,
    #[debug(skip)]
    body: &'a Bytes,
    start: usize,
    end: usize,
    key_len: u32,
    /// Bytes before the payload; 0 without key and headers.
    tags_len: usize,
}

impl<'a> RecordView<'a> {
    /// The record's key.
    #[must_use]
    #[inline]
    pub fn key(&self) -> Option<&'a [u8]> {
        let at = self.start + TAG_PREFIX;
        (self.key_len != NO_KEY).then(|| &self.body[at..at + self.key_len as usize])
    }

    /// The record, which shares the batch's memory.
    #[must_use]
    #[inline(always)]
    pub fn to_record(self) -> Record {
        let RecordView { offset, timestamp, body, start, end, key_len, tags_len } = self;
        let (mut key, mut tags, payload) = (None, None, start + tags_len);
        if tags_len > 0 {
            let mut at = start + TAG_PREFIX;
            if key_len != NO_KEY {
                key = Some(body.slice(at..at + key_len as usize));
                at += key_len as usize;
            }
            tags = (at < payload).then(|| Tags::of(body.slice(at..payload)));
        }
        Record { offset, timestamp, payload: body.slice(payload..end), key, tags }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::digest::Digest;
    use crate::batch::record::{AsRecord, NewRecord};
    use crate::batch::{BatchBuilder, BatchKind, Stamp, seal_batch};
    use crate::types::Epoch;

    const SEED: [u8; 16] = [7; 16];

    fn stamp() -> Stamp<'static> {
        Stamp { seed: &SEED, epoch: Epoch(3), durable_offset: Offset(9), previous_crc: 11 }
    }

    fn build(records: &[NewRecord]) -> Bytes {
        let mut builder = BatchBuilder::new(Offset(10), None);
        for (index, record) in records.iter().enumerate() {
            builder.push(Timestamp(1000 + index as i64 * 5), &record.as_record());
        }
        builder.finish(stamp()).1
    }

    /// The valid records, read through borrowed batches of up to seven.
    fn borrowed(batch: &Batch) -> Vec<Record> {
        let (mut records, mut all) = (batch.records(), Vec::new());
        while let Some(Ok(first)) = records.next() {
            let mut batch = crate::RecordBatch::new(crate::ChannelName::new("x").unwrap(), first);
            if let Some((run, _)) = records.take_run(6, |_, _| true) {
                batch.rest = run;
            }
            assert_eq!(batch.iter().count(), batch.len());
            all.extend(batch.iter().map(|record| record.to_record()));
        }
        all
    }

    #[test]
    fn a_plain_record_has_eight_bytes_of_overhead() {
        let stored = build(&[NewRecord::new("12345678"), NewRecord::new("")]);
        assert_eq!(stored.len(), HEADER_LEN + 8 + 8 + 8);
    }

    #[test]
    fn the_body_begins_with_producer_and_sequence() {
        let mut builder = BatchBuilder::new(Offset(0), Some((ProducerId([5; 16]), 77)));
        builder.push(Timestamp(1), &"x".as_record());
        let batch = Batch::verify(builder.finish(stamp()).1, &SEED).unwrap();
        assert_eq!(batch.producer(), Some((ProducerId([5; 16]), 77)));
        assert_eq!(batch.records().next().unwrap().unwrap().payload, "x");
    }

    #[test]
    fn a_record_that_is_not_wanted_stays_the_next() {
        let stored = build(&[NewRecord::new("a").key("k"), NewRecord::new("b")]);
        let batch = Batch::verify(stored, &SEED).unwrap();
        let (mut records, all) = (batch.records(), batch.records().map(Result::unwrap));
        for record in all {
            assert!(records.next_if(|_, _| false).is_none());
            let view = records.next_if(|offset, time| (offset, time) == (record.offset, record.timestamp));
            assert_eq!(view.unwrap().to_record(), record);
        }
        assert!(records.next_if(|_, _| true).is_none() && records.next().is_none());
    }

    // NC-BAT-027
    #[test]
    fn a_seal_contains_no_records_but_the_digest() {
        for (digest, len) in [(None, HEADER_LEN), (Some(Digest::START), HEADER_LEN + 8)] {
            let stored = seal_batch(Offset(5), Timestamp(6), digest, stamp()).1;
            assert_eq!(stored.len(), len);
            let batch = Batch::verify(stored, &SEED).unwrap();
            assert_eq!(batch.header().kind, BatchKind::Seal);
            assert_eq!(batch.header().next_offset(), Offset(5));
            assert_eq!(batch.records().count(), 0);
            assert_eq!(Digest::of_seal(batch.header(), batch.stored()), digest);
        }
    }

    #[test]
    fn a_batch_of_another_log_is_rejected() {
        assert_eq!(Batch::verify(build(&[NewRecord::new("x")]), &[8; 16]), Err(BatchError::HeaderCrc));
    }

    #[test]
    fn every_flipped_bit_is_detected_or_harmless() {
        let good = build(&[NewRecord::new("abc").key("k").header("h", "v"), NewRecord::new("def")]);
        let expected: Vec<_> = Batch::verify(good.clone(), &SEED).unwrap().records().collect();
        for bit in 0..good.len() * 8 {
            let mut bad = good.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            if let Ok(batch) = Batch::verify(bad.into(), &SEED) {
                assert_eq!(batch.records().collect::<Vec<_>>(), expected, "bit {bit}"); // padding
            }
        }
    }

    proptest! {
        #[test]
        fn built_batches_can_be_decoded(parts in prop::collection::vec(
            (prop::collection::vec(any::<u8>(), 0..200), prop::option::of(prop::collection::vec(any::<u8>(), 0..20)), any::<bool>()), 1..50)) {
            let records: Vec<_> = parts.iter().map(|(payload, key, header)| {
                let mut record = NewRecord::new(payload.clone());
                if let Some(key) = key { record = record.key(key.clone()); }
                if *header { record = record.header("name", "value"); }
                record
            }).collect();
            let batch = Batch::verify(build(&records), &SEED).unwrap();
            let read: Vec<_> = batch.records().map(Result::unwrap).collect();
            prop_assert_eq!(read.len(), records.len());
            prop_assert_eq!(&borrowed(&batch), &read);
            for (index, (read, (payload, key, header))) in read.iter().zip(&parts).enumerate() {
                prop_assert_eq!(read.offset, Offset(10 + index as u64));
                prop_assert_eq!(read.timestamp, Timestamp(1000 + index as i64 * 5));
                prop_assert_eq!(&read.payload[..], &payload[..]);
                prop_assert_eq!(read.key().map(|k| k.to_vec()), key.clone());
                prop_assert_eq!(read.headers().get("name").is_some(), *header);
            }
        }

        #[test]
        fn random_bytes_with_valid_checksums_never_panic(body in prop::collection::vec(any::<u8>(), 0..300), count in 0u32..20, attributes in 0u16..4) {
            let header = BatchHeader {
                body_len: body.len() as u32, body_crc: crc32c(&body), offset_span: count.max(1), record_count: count,
                has_producer: attributes & 1 != 0, sparse: attributes & 2 != 0, ..BatchHeader::default()
            };
            let mut stored = header.encode(&SEED).to_vec();
            stored.extend_from_slice(&body);
            stored.resize(header.stored_len(), 0);
            if let Ok(batch) = Batch::verify(stored.into(), &SEED) {
                prop_assert!(batch.records().count() <= count as usize);
                prop_assert_eq!(borrowed(&batch), batch.records().flatten().collect::<Vec<_>>());
            }
        }
    }
}
