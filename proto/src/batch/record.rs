//! Records: payload, optional key, headers, and the offset and timestamp that the log adds.
//!
//! The encoding of a record is part of that of a batch (spec/07-batch.md).

use std::fmt;

use bytes::Bytes;

use crate::holder::Holder;
use crate::limits::{MAX_HEADERS, MAX_KEY, MAX_PAYLOAD};
use crate::types::{Offset, Timestamp};

/// The top bit of a record's length field: key and headers precede the payload.
pub(crate) const TAGGED: u32 = 1 << 31;
/// The key length that means "no key". An empty key is a key.
pub(crate) const NO_KEY: u32 = u32::MAX;
/// Bytes for the lengths of key and headers.
pub(crate) const TAG_PREFIX: usize = 8;

/// Takes one of the 32-bit fields before a record's bytes.
#[inline]
pub(super) fn take_word(bytes: &mut &[u8]) -> Option<u32> {
    let (word, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_le_bytes(*word))
}

/// Takes the key, headers and payload of a record whose length field is `length`.
#[inline(always)]
pub(super) fn take_parts<'a>(bytes: &mut &'a [u8], length: u32) -> Option<RecordRef<'a>> {
    let mut payload = bytes.split_off(..(length & !TAGGED) as usize)?;
    let (mut key, mut headers) = (None, &[][..]);
    if length & TAGGED != 0 {
        let (key_len, headers_len) = (take_word(&mut payload)?, take_word(&mut payload)?);
        if key_len != NO_KEY {
            key = payload.split_off(..key_len as usize);
        }
        headers = payload.split_off(..headers_len as usize)?;
    }
    Some(RecordRef { payload, key, headers })
}

/// A record that was read from a channel. Payload, key and headers are slices of the buffer that was read.
///
/// `Debug` shows the lengths of payload and key and the names of the headers, never their content, which may be secret.
/// Print [`payload`](Self::payload) to see it.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    /// The record's offset in the channel.
    pub offset: Offset,
    /// When the log took the record. Strictly increasing within a channel.
    pub timestamp: Timestamp,
    /// The payload.
    pub payload: Bytes,
    pub(crate) key: Option<Bytes>,
    /// Boxed to keep `Record` small. `None` if there are neither headers nor a holder.
    pub(crate) tags: Option<Box<Tags>>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Tags {
    headers: Bytes,
    holder: Option<Holder>,
}

impl Tags {
    pub(crate) fn of(headers: Bytes) -> Box<Tags> {
        Box::new(Tags { headers, holder: None })
    }
}

impl Record {
    /// A record without key and headers.
    #[must_use]
    pub fn new(offset: Offset, timestamp: Timestamp, payload: Bytes) -> Record {
        Record { offset, timestamp, payload, key: None, tags: None }
    }

    /// A record with a copy of the payload, key and headers of `record`.
    #[must_use]
    pub fn copied(offset: Offset, timestamp: Timestamp, record: &RecordRef<'_>) -> Record {
        let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        let tags = (!record.headers.is_empty()).then(|| Tags::of(copy(record.headers)));
        Record { offset, timestamp, payload: copy(record.payload), key: record.key.map(copy), tags }
    }

    /// The record's key.
    #[inline]
    pub fn key(&self) -> Option<&Bytes> {
        self.key.as_ref()
    }

    /// The record's headers, in the order in which they were added.
    pub fn headers(&self) -> Headers<'_> {
        Headers { rest: self.tags.as_ref().map_or(&[][..], |tags| &tags.headers) }
    }

    /// The node that it has come from, if it was received from all holders of its channel. This is not stored with a record, nor sent.
    pub fn holder(&self) -> Option<&Holder> {
        self.tags.as_ref()?.holder.as_ref()
    }

    /// Sets the [`holder`](Self::holder).
    pub fn set_holder(&mut self, holder: Holder) {
        self.tags.get_or_insert_default().holder = Some(holder);
    }

    /// Copies the record into its own memory. Use this to keep a record for long, because a slice keeps its
    /// whole read buffer alive.
    #[must_use]
    pub fn detach(&self) -> Record {
        let own = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            payload: own(&self.payload),
            key: self.key.as_ref().map(own),
            tags: self
                .tags
                .as_ref()
                .map(|tags| Box::new(Tags { headers: own(&tags.headers), holder: tags.holder.clone() })),
        }
    }

    /// A borrowed form of the record, for sending it again.
    #[inline]
    pub fn as_ref(&self) -> RecordRef<'_> {
        let headers = self.tags.as_ref().map_or(&[][..], |tags| &tags.headers);
        RecordRef { payload: &self.payload, key: self.key.as_deref(), headers }
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Record");
        fields.field("offset", &self.offset.0).field("timestamp", &format_args!("{}", self.timestamp));
        self.as_ref().outline(&mut fields).finish()
    }
}

/// Iterator over the names and values of a record's headers. `Debug` shows only the names.
#[derive(Clone)]
pub struct Headers<'a> {
    rest: &'a [u8],
}

impl<'a> Headers<'a> {
    /// Iterates over encoded headers. Stops at the first one that is incomplete.
    #[inline]
    pub fn decode(encoded: &'a [u8]) -> Headers<'a> {
        Headers { rest: encoded }
    }

    /// The value of the first header with the name `name`.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&'a [u8]> {
        self.clone().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    /// Returns true if a header has this name. It decodes no name, since a log asks this for each record.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        let mut rest = self.clone();
        std::iter::from_fn(|| rest.next_bytes()).any(|(found, _)| found == name.as_bytes())
    }

    #[inline]
    fn next_bytes(&mut self) -> Option<(&'a [u8], &'a [u8])> {
        let (name_len, rest) = self.rest.split_first_chunk::<2>()?;
        let (value_len, rest) = rest.split_first_chunk::<4>()?;
        let name_len = usize::from(u16::from_le_bytes(*name_len));
        let value_len = usize::try_from(u32::from_le_bytes(*value_len)).ok()?;
        let (name, rest) = rest.split_at_checked(name_len)?;
        let (value, rest) = rest.split_at_checked(value_len)?;
        self.rest = rest;
        Some((name, value))
    }
}

impl fmt::Debug for Headers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.clone().map(|(name, _)| name)).finish()
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a str, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.next_bytes()?;
        Some((std::str::from_utf8(name).ok()?, value))
    }
}

/// A borrowed record to send. `Debug` shows what it does for a [`Record`].
#[derive(Clone, Copy, Default)]
pub struct RecordRef<'a> {
    /// The payload.
    pub payload: &'a [u8],
    /// The key, if the record has one.
    pub key: Option<&'a [u8]>,
    /// The headers as encoded by [`NewRecord`]; empty if there are none.
    pub headers: &'a [u8],
}

impl fmt::Debug for RecordRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.outline(&mut f.debug_struct("RecordRef")).finish()
    }
}

impl RecordRef<'_> {
    /// Adds the lengths of payload and key and the names of the headers.
    pub(super) fn outline<'f, 'a, 'b>(
        &self,
        fields: &'f mut fmt::DebugStruct<'a, 'b>,
    ) -> &'f mut fmt::DebugStruct<'a, 'b> {
        fields.field("payload", &format_args!("{} bytes", self.payload.len()));
        if let Some(key) = self.key {
            fields.field("key", &format_args!("{} bytes", key.len()));
        }
        if !self.headers.is_empty() {
            fields.field("headers", &Headers::decode(self.headers));
        }
        fields
    }

    /// Checks the lengths of payload, key and headers.
    ///
    /// # Errors
    /// [`RecordTooLarge`] tells which part is too long.
    #[inline]
    pub fn check(&self) -> Result<(), RecordTooLarge> {
        let within = |part, len, limit| {
            if len > limit { Err(RecordTooLarge { part, len, limit }) } else { Ok(()) }
        };
        within("payload", self.payload.len(), MAX_PAYLOAD)?;
        within("key", self.key.map_or(0, <[u8]>::len), MAX_KEY)?;
        within("headers", self.headers.len(), MAX_HEADERS)
    }

    #[inline]
    pub(crate) fn is_tagged(&self) -> bool {
        self.key.is_some() || !self.headers.is_empty()
    }

    /// Length of the record after its prefix: lengths, key, headers and payload.
    #[inline]
    pub(crate) fn body_len(&self) -> usize {
        let tags = if self.is_tagged() {
            TAG_PREFIX + self.key.map_or(0, <[u8]>::len) + self.headers.len()
        } else {
            0
        };
        tags + self.payload.len()
    }
}

/// A part of a record exceeds its limit. Nothing was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {part} too large: {len} bytes, at most {limit} are allowed")]
pub struct RecordTooLarge {
    /// `payload`, `key` or `headers`.
    pub part: &'static str,
    /// Its length in bytes.
    pub len: usize,
    /// The limit in bytes.
    pub limit: usize,
}

/// Types that can be sent as a record: bytes and strings, and [`NewRecord`] for records with key and headers.
pub trait AsRecord {
    /// Borrows the value as a record.
    fn as_record(&self) -> RecordRef<'_>;
}

macro_rules! bytes_are_records {
    ($($ty:ty),*) => {$(
        impl AsRecord for $ty {
            #[inline]
            fn as_record(&self) -> RecordRef<'_> {
                RecordRef { payload: self.as_ref(), ..RecordRef::default() }
            }
        }
    )*};
}
bytes_are_records!(str, String, [u8], Vec<u8>, Bytes);

impl<const N: usize> AsRecord for [u8; N] {
    fn as_record(&self) -> RecordRef<'_> {
        RecordRef { payload: self, ..RecordRef::default() }
    }
}

impl AsRecord for RecordRef<'_> {
    #[inline]
    fn as_record(&self) -> RecordRef<'_> {
        *self
    }
}

impl AsRecord for Record {
    fn as_record(&self) -> RecordRef<'_> {
        self.as_ref()
    }
}

impl<T: AsRecord + ?Sized> AsRecord for &T {
    fn as_record(&self) -> RecordRef<'_> {
        (**self).as_record()
    }
}

/// A record to send, with optional key and headers.
///
/// ```
/// use netchan_proto::{AsRecord, NewRecord};
/// let record = NewRecord::new("42 EUR").key("order-7").header("kind", "paid");
/// assert_eq!(record.as_record().key, Some(&b"order-7"[..]));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct NewRecord {
    payload: Bytes,
    key: Option<Bytes>,
    headers: Vec<u8>,
}

impl NewRecord {
    /// A record with only a payload.
    pub fn new(payload: impl Into<Bytes>) -> NewRecord {
        NewRecord { payload: payload.into(), ..NewRecord::default() }
    }

    /// The headers that have been added, in order.
    pub fn headers(&self) -> Headers<'_> {
        Headers { rest: &self.headers }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> NewRecord {
        self.key = Some(key.into());
        self
    }

    /// Adds a header. If its name or value is too long for its length field, sending the record fails with
    /// [`RecordTooLarge`].
    #[must_use]
    pub fn header(mut self, name: &str, value: impl AsRef<[u8]>) -> NewRecord {
        let value = value.as_ref();
        match (u16::try_from(name.len()), u32::try_from(value.len())) {
            (Ok(name_len), Ok(value_len)) => {
                self.headers.extend_from_slice(&name_len.to_le_bytes());
                self.headers.extend_from_slice(&value_len.to_le_bytes());
                self.headers.extend_from_slice(name.as_bytes());
                self.headers.extend_from_slice(value);
            }
            _ => self.headers.resize(MAX_HEADERS + 1, 0),
        }
        self
    }

    /// Adds a header before all others.
    pub(super) fn first_header(mut self, name: &str, value: impl AsRef<[u8]>) -> NewRecord {
        let others = std::mem::take(&mut self.headers);
        let mut record = self.header(name, value);
        record.headers.extend(others);
        record
    }
}

impl fmt::Debug for NewRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_record().outline(&mut f.debug_struct("NewRecord")).finish()
    }
}

impl AsRecord for NewRecord {
    fn as_record(&self) -> RecordRef<'_> {
        RecordRef { payload: &self.payload, key: self.key.as_deref(), headers: &self.headers }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_returned_in_order() {
        let record = NewRecord::new("p").header("a", "1").header("b", [2u8]).header("a", "3");
        let headers = Headers::decode(&record.headers);
        assert_eq!(headers.clone().collect::<Vec<_>>(), [("a", &b"1"[..]), ("b", &[2]), ("a", b"3")]);
        assert_eq!(headers.get("a"), Some(&b"1"[..]));
        assert_eq!(headers.get("c"), None);
    }

    #[test]
    fn debug_output_has_lengths_and_header_names_but_no_content() {
        let new = NewRecord::new("one coffee").key("table-7").header("waiter", "ann");
        assert_eq!(
            format!("{new:?}"),
            r#"NewRecord { payload: 10 bytes, key: 7 bytes, headers: ["waiter"] }"#
        );
        let record = Record {
            offset: Offset(3),
            timestamp: Timestamp(0),
            payload: Bytes::from("tea"),
            key: None,
            tags: None,
        };
        let text = "Record { offset: 3, timestamp: 1970-01-01T00:00:00.000000000Z, payload: 3 bytes }";
        assert_eq!(format!("{record:?}"), text);
    }

    #[test]
    fn each_part_of_a_record_has_a_limit() {
        let over = vec![0; MAX_PAYLOAD + 1];
        assert_eq!(over.as_record().check().unwrap_err().part, "payload");
        assert_eq!(NewRecord::new("").key(vec![0; MAX_KEY + 1]).as_record().check().unwrap_err().part, "key");
        let long = NewRecord::new("").header(&"n".repeat(70_000), "v");
        assert_eq!(long.as_record().check().unwrap_err().part, "headers");
    }
}
