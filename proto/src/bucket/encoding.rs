//! Entries and checkpoints as bytes. Both are a header, changes, and a CRC.

use std::time::Duration;

use bytes::{BufMut, Bytes};

use super::entry::{Change, Entry, EntryKind, Extent};
use super::manifest::Manifest;
use super::names::{FileKind, FileName, Object};
use crate::crc::crc32c;
use crate::limits::{MAX_DATA_OBJECT, MAX_EXTENT};
use crate::types::{LogId, Offset};

const ENTRY: &[u8; 8] = b"NCENTRY1";
const CHECKPOINT: &[u8; 8] = b"NCCHECK1";
const MALFORMED: &str = "it is malformed";

impl Entry {
    /// The entry as it is stored.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = ENTRY.to_vec();
        out.put_u64_le(self.number);
        out.put_slice(&self.chain);
        out.put_slice(&self.writer);
        out.put_slice(&self.previous);
        put_owner(&mut out, self.kind, self.takeover);
        put_bytes(&mut out, &self.data);
        self.changes.iter().for_each(|change| put_change(&mut out, change));
        with_crc(out)
    }

    /// Reads a stored entry.
    ///
    /// # Errors
    /// Says what is wrong with the bytes.
    pub fn decode(bytes: &[u8]) -> Result<Entry, &'static str> {
        Reader::checked(bytes, ENTRY)?.entry().ok_or(MALFORMED)
    }
}

impl Manifest {
    /// The bytes of a checkpoint that have the SHA-256 of its entry.
    pub(super) const HASH_RANGE: std::ops::Range<u64> = 32..64;

    /// The checkpoint of this manifest.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = CHECKPOINT.to_vec();
        out.put_u64_le(self.number);
        out.put_slice(&self.chain);
        out.put_slice(&self.hash);
        put_owner(&mut out, self.kind, self.takeover);
        for number in [self.changed, self.next_data, self.claims.len() as u64].iter().chain(&self.claims) {
            out.put_u64_le(*number);
        }
        for (file, bytes) in &self.small {
            put_change(&mut out, &Change::Replace(*file, bytes.clone()));
        }
        for (file, extents) in &self.segments {
            extents.iter().for_each(|extent| put_change(&mut out, &Change::Append(*file, *extent)));
        }
        with_crc(out)
    }

    /// Reads a checkpoint.
    ///
    /// # Errors
    /// Says what is wrong with the bytes.
    pub fn decode(bytes: &[u8]) -> Result<Manifest, &'static str> {
        let mut reader = Reader::checked(bytes, CHECKPOINT)?;
        let mut manifest = reader.checkpoint_header().ok_or(MALFORMED)?;
        while !reader.0.is_empty() {
            manifest.change(reader.change().ok_or(MALFORMED)?)?;
        }
        Ok(manifest)
    }
}

fn with_crc(mut out: Vec<u8>) -> Bytes {
    out.put_u32_le(crc32c(&out));
    out.into()
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32_le(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}

fn put_owner(out: &mut Vec<u8>, kind: EntryKind, takeover: Option<Duration>) {
    out.put_u8(match kind {
        EntryKind::Claim => 1,
        EntryKind::Changes => 2,
        EntryKind::Release => 3,
    });
    out.put_u32_le(takeover.map_or(0, |time| u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)));
}

fn put_change(out: &mut Vec<u8>, change: &Change) {
    let (code, file) = match change {
        Change::Replace(file, _) => (1, file),
        Change::Append(file, _) => (2, file),
        Change::Move(file, _) => (3, file),
        Change::Remove(file) => (4, file),
    };
    out.put_u8(code);
    out.put_slice(&file.log.0);
    match file.kind {
        FileKind::Meta => out.put_u8(1),
        FileKind::Clock => out.put_u8(2),
        FileKind::Segment(base) => {
            out.put_u8(3);
            out.put_u64_le(base.0);
        }
    }
    match change {
        Change::Replace(_, bytes) => put_bytes(out, bytes),
        Change::Append(_, extent) | Change::Move(_, extent) => {
            let (term, number) = match extent.object {
                Object::Data { term, number } => (term, number),
                Object::Entry(number) | Object::Checkpoint(number) => (0, number),
            };
            for field in [extent.pos, term, number, extent.hash] {
                out.put_u64_le(field);
            }
            for field in [extent.offset, extent.len, extent.object_len] {
                out.put_u32_le(field);
            }
        }
        Change::Remove(_) => {}
    }
}

/// The bytes that are left to read. `None` from a method means that they are malformed.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn checked(bytes: &'a [u8], magic: &[u8; 8]) -> Result<Reader<'a>, &'static str> {
        let intact = bytes.split_last_chunk().filter(|(body, crc)| crc32c(body).to_le_bytes() == **crc);
        let (body, _) = intact.ok_or("its checksum is wrong")?;
        body.strip_prefix(magic).map(Reader).ok_or("its format is unknown to this version of netchan")
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    /// A number below 2^63, so that sums do not overflow.
    fn number(&mut self) -> Option<u64> {
        u64::try_from(i64::from_le_bytes(self.array()?)).ok()
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.u32()? as usize;
        self.0.split_off(..len).map(Bytes::copy_from_slice)
    }

    fn kind(&mut self) -> Option<EntryKind> {
        match self.array()? {
            [1] => Some(EntryKind::Claim),
            [2] => Some(EntryKind::Changes),
            [3] => Some(EntryKind::Release),
            _ => None,
        }
    }

    fn takeover(&mut self) -> Option<Option<Duration>> {
        self.u32().map(|millis| (millis > 0).then(|| Duration::from_millis(millis.into())))
    }

    fn entry(&mut self) -> Option<Entry> {
        let mut entry = Entry {
            number: self.number()?,
            chain: self.array()?,
            writer: self.array()?,
            previous: self.array()?,
            kind: self.kind()?,
            takeover: self.takeover()?,
            data: self.bytes()?,
            changes: Vec::new(),
        };
        while !self.0.is_empty() {
            entry.changes.push(self.change()?);
        }
        Some(entry)
    }

    fn checkpoint_header(&mut self) -> Option<Manifest> {
        Some(Manifest {
            number: self.number()?,
            chain: self.array()?,
            hash: self.array()?,
            kind: self.kind()?,
            takeover: self.takeover()?,
            changed: self.number()?,
            next_data: self.number()?,
            claims: (0..self.number()?).map(|_| self.number()).collect::<Option<_>>()?,
            ..Manifest::default()
        })
    }

    fn change(&mut self) -> Option<Change> {
        let ([code], log) = (self.array()?, LogId(self.array()?));
        let kind = match self.array()? {
            [1] => FileKind::Meta,
            [2] => FileKind::Clock,
            [3] => FileKind::Segment(Offset(u64::from_le_bytes(self.array()?))),
            _ => return None,
        };
        let file = FileName { log, kind };
        match (code, file.is_segment()) {
            (1, false) => Some(Change::Replace(file, self.bytes()?)),
            (2, true) => Some(Change::Append(file, self.extent()?)),
            (3, true) => Some(Change::Move(file, self.extent()?)),
            (4, _) => Some(Change::Remove(file)),
            _ => None,
        }
    }

    fn extent(&mut self) -> Option<Extent> {
        let (pos, term, number) = (self.number()?, self.number()?, self.number()?);
        let hash = u64::from_le_bytes(self.array()?);
        let (offset, len, object_len) = (self.u32()?, self.u32()?, self.u32()?);
        let object = if term == 0 { Object::Entry(number) } else { Object::Data { term, number } };
        let fits = (1..=MAX_EXTENT).contains(&len)
            && (offset.checked_add(len)?..=MAX_DATA_OBJECT).contains(&object_len);
        fits.then_some(Extent { pos, len, hash, object, offset, object_len })
    }
}
