//! The keys of a run on disk: a hash table that never changes (spec/33-keys.md).
//!
//! ```text
//! | head | Bloom filter | where each page begins | pages of keys, each with its newest record | lists of earlier records |
//! ```
//!
//! The file is never synced, so a crash may leave any of its sectors. Each part has a checksum that belongs to this run alone, and a file
//! with a wrong one is dropped.

use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use netchan_proto::crc::{crc32c, crc32c_seeded};
use netchan_proto::{LogId, Offset};

use super::bloom::{self, part_of};
use super::reader::Reader;
use super::table::{Key, Place, Table};
use crate::disk::DiskFile;
use crate::log::scan::Location;

const MAGIC: [u8; 8] = *b"NCKEYS01";
pub(super) const HEAD_LEN: usize = 88;
/// The average bytes of a page. A search reads and verifies a whole one, and each costs 8 bytes.
const PAGE: usize = 512;
/// The bit of a name's length that says that the key has earlier records.
const HAS_EARLIER: u16 = 1 << 15;
/// No run has a larger file, so that a wrong length cannot make a reader allocate more.
const MAX_LEN: usize = 128 << 20;

/// The name of the file of the run that begins at `first`.
pub(super) fn name(first: Offset) -> String {
    format!("{:020}.keys", first.0)
}

/// The first offset of the run whose file has this name.
pub(super) fn first_of(name: &str) -> Option<Offset> {
    name.strip_suffix(".keys").filter(|digits| digits.len() == 20)?.parse().ok().map(Offset)
}

/// The batches of a run. The checksum of the last header covers all batches before it, since each header has that of the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) first: Location,
    pub(super) end: Location,
    /// Where the last batch begins, and the checksum of its header.
    pub(super) last_pos: u64,
    pub(super) last_crc: u32,
}

/// The beginning of a file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    pub(super) span: Span,
    pages: usize,
    pub(super) filter_len: usize,
    filter_crc: u32,
    len: usize,
}

impl Head {
    /// `None` unless the bytes are the intact head of a file with `len` bytes, of the run of `log` that begins at `first`.
    pub(super) fn decode(bytes: &[u8], len: u64, log: LogId, first: Location) -> Option<Head> {
        let (fields, crc) = bytes.first_chunk::<HEAD_LEN>()?.split_last_chunk()?;
        let mut rest = fields.strip_prefix(&MAGIC)?.strip_prefix(&log.0)?;
        let mut location = || Location { offset: Offset(rest.get_u64_le()), pos: rest.get_u64_le() };
        let own_first = location();
        let end = location();
        let span = Span { first: own_first, end, last_pos: rest.get_u64_le(), last_crc: rest.get_u32_le() };
        let [pages, filter_len, filter_crc, own_len] = std::array::from_fn(|_| rest.get_u32_le());
        let head = Head {
            span,
            pages: pages as usize,
            filter_len: filter_len as usize,
            filter_crc,
            len: own_len as usize,
        };
        let is_sound = crc32c(fields) == u32::from_le_bytes(*crc)
            && own_first == first
            && first.offset < end.offset
            && (first.pos..end.pos).contains(&span.last_pos)
            && u64::from(own_len) == len
            && [head.len, head.pages, head.filter_len].iter().all(|size| (1..=MAX_LEN).contains(size))
            && head.filter_len.is_multiple_of(bloom::BLOCK)
            && head.pages_at() <= head.len;
        is_sound.then_some(head)
    }

    fn encode(&self, log: LogId) -> Vec<u8> {
        let Span { first, end, last_pos, last_crc } = self.span;
        let longs = [first.offset.0, first.pos, end.offset.0, end.pos, last_pos].map(u64::to_le_bytes);
        let words = [last_crc, self.pages as u32, self.filter_len as u32, self.filter_crc, self.len as u32];
        let mut bytes =
            [&MAGIC[..], &log.0, longs.as_flattened(), words.map(u32::to_le_bytes).as_flattened()].concat();
        bytes.extend_from_slice(&crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn directory_at(&self) -> usize {
        HEAD_LEN + self.filter_len
    }

    fn pages_at(&self) -> usize {
        self.directory_at() + 4 * (self.pages + 1)
    }

    /// The checksum of a page covers its number, so the directory needs none.
    fn page_crc(&self, number: usize, bytes: &[u8]) -> u32 {
        let seed = u128::from(self.span.first.offset.0)
            | (u128::from(self.span.last_crc) << 64)
            | ((number as u128) << 96);
        crc32c_seeded(&seed.to_le_bytes(), bytes)
    }

    /// Reads the Bloom filter.
    pub(super) fn filter(&self, reader: &mut Reader) -> io::Result<Bytes> {
        let bytes = reader.get(HEAD_LEN as u64, self.filter_len, 0)?;
        if bytes.len() == self.filter_len && crc32c(&bytes) == self.filter_crc {
            Ok(bytes)
        } else {
            Err(damaged())
        }
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a checksum or a length is wrong")
}

/// The file of a run.
pub(super) fn encode(log: LogId, span: Span, table: &Table) -> (Head, Vec<u8>) {
    let entries = table.entries();
    let has_earlier = |number| table.packed(number).nth(1).is_some();
    let entry_len = |number| 2 + table.name(number).len() + 8 + if has_earlier(number) { 12 } else { 0 };
    let pages = (0..entries.len()).map(entry_len).sum::<usize>().div_ceil(PAGE).max(1);
    let mut head = Head { span, pages, filter_len: bloom::len_for(entries.len()), filter_crc: 0, len: 0 };

    // First the size of each page with its checksum, then the place of its next entry.
    let mut next = vec![4; pages];
    for (number, entry) in entries.iter().enumerate() {
        next[part_of(entry.hash, pages)] += entry_len(number);
    }
    let mut starts = vec![head.pages_at()];
    for page in 0..pages {
        let size = std::mem::replace(&mut next[page], starts[page]);
        starts.push(starts[page] + size);
    }
    let mut bytes = vec![0; starts[pages]];
    for (number, entry) in entries.iter().enumerate() {
        bloom::insert(&mut bytes[HEAD_LEN..head.directory_at()], entry.hash);
        let name = table.name(number);
        let lists_end = bytes.len();
        let mut places = table.packed(number).map(u64::to_le_bytes);
        let newest = places.next().unwrap_or_default();
        places.for_each(|earlier| bytes.extend_from_slice(&earlier));
        let list = (bytes.len() > lists_end)
            .then(|| [lists_end as u32, (bytes.len() - lists_end) as u32, crc32c(&bytes[lists_end..])]);
        let name_len = name.len() as u16 | if list.is_some() { HAS_EARLIER } else { 0 };
        let at = &mut next[part_of(entry.hash, pages)];
        put(&mut bytes, at, &name_len.to_le_bytes());
        put(&mut bytes, at, name);
        put(&mut bytes, at, &newest);
        list.into_iter().flatten().for_each(|word| put(&mut bytes, at, &word.to_le_bytes()));
    }
    for (page, at) in next.iter_mut().enumerate() {
        let crc = head.page_crc(page, &bytes[starts[page]..*at]);
        put(&mut bytes, at, &crc.to_le_bytes());
    }
    let mut at = head.directory_at();
    starts.iter().for_each(|start| put(&mut bytes, &mut at, &(*start as u32).to_le_bytes()));
    head.filter_crc = crc32c(&bytes[HEAD_LEN..head.directory_at()]);
    head.len = bytes.len();
    put(&mut bytes, &mut 0, &head.encode(log));
    (head, bytes)
}

#[inline]
fn put(bytes: &mut [u8], at: &mut usize, field: &[u8]) {
    bytes[*at..*at + field.len()].copy_from_slice(field);
    *at += field.len();
}

/// The records of one key in a page.
#[derive(Clone, Copy)]
pub(super) struct Stored {
    pub(super) newest: Place,
    /// The position, length and checksum of the list of earlier records.
    earlier: Option<[u32; 3]>,
}

/// Takes the next key off the bytes of a page.
#[inline]
fn take_entry<'a>(rest: &mut &'a [u8], first: Location) -> Option<(&'a [u8], Stored)> {
    let name_len = rest.try_get_u16_le().ok()?;
    let name = rest.split_off(..usize::from(name_len & !HAS_EARLIER))?;
    let newest = Place::unpack(rest.try_get_u64_le().ok()?, first);
    let mut word = || rest.try_get_u32_le().ok();
    let earlier = if name_len & HAS_EARLIER == 0 { None } else { Some([word()?, word()?, word()?]) };
    Some((name, Stored { newest, earlier }))
}

/// Reads the pages of a file.
pub(super) struct Pages {
    head: Head,
    directory: Reader,
    pages: Reader,
    /// The bytes that a read takes at least, for a search that goes through many pages in order.
    ahead: usize,
    /// The page that was verified last.
    current: Option<(usize, Bytes)>,
}

impl Pages {
    pub(super) fn new(head: Head, file: Arc<dyn DiskFile>, may_block: bool, ahead: usize) -> Pages {
        let directory = Reader::new(Arc::clone(&file), may_block);
        let pages = Reader::new(file, may_block);
        Pages { head, directory, pages, ahead, current: None }
    }

    fn page(&mut self, number: usize) -> io::Result<&[u8]> {
        if self.current.as_ref().is_none_or(|(current, _)| *current != number) {
            let mut ends =
                self.directory.get((self.head.directory_at() + 4 * number) as u64, 8, self.ahead)?;
            let mut word = || ends.try_get_u32_le().map_err(|_| damaged());
            let start = word()?;
            let end = word()?;
            let len = end.checked_sub(start).filter(|len| *len >= 4).ok_or_else(damaged)?;
            let mut page = self.read(start, len)?;
            let crc = page.split_off(page.len() - 4).get_u32_le();
            if crc != self.head.page_crc(number, &page) {
                return Err(damaged());
            }
            self.current = Some((number, page));
        }
        Ok(self.current.as_ref().map_or(&[], |(_, page)| page))
    }

    fn read(&mut self, at: u32, len: u32) -> io::Result<Bytes> {
        if u64::from(at) + u64::from(len) > self.head.len as u64 {
            return Err(damaged());
        }
        let bytes = self.pages.get(at.into(), len as usize, self.ahead)?;
        if bytes.len() == len as usize { Ok(bytes) } else { Err(damaged()) }
    }

    pub(super) fn find(&mut self, key: &Key<'_>) -> io::Result<Option<Stored>> {
        let first = self.head.span.first;
        let mut rest = self.page(part_of(key.hash, self.head.pages))?;
        while !rest.is_empty() {
            let (name, stored) = take_entry(&mut rest, first).ok_or_else(damaged)?;
            if name == &*key.name {
                return Ok(Some(stored));
            }
        }
        Ok(None)
    }

    /// The keys of all pages, but no further page once there are more than `most`.
    pub(super) fn all(&mut self, most: usize) -> io::Result<Vec<(Vec<u8>, Stored)>> {
        let first = self.head.span.first;
        let mut all = Vec::new();
        for number in 0..self.head.pages {
            let mut rest = self.page(number)?;
            while !rest.is_empty() {
                let (name, stored) = take_entry(&mut rest, first).ok_or_else(damaged)?;
                all.push((name.to_vec(), stored));
            }
            if all.len() > most {
                break;
            }
        }
        Ok(all)
    }

    /// The places of a key's records, the newest first.
    pub(super) fn places(&mut self, stored: Stored) -> io::Result<Vec<Place>> {
        let Some([at, len, crc]) = stored.earlier else { return Ok(vec![stored.newest]) };
        let list = self.read(at, len)?;
        if crc32c(&list) != crc {
            return Err(damaged());
        }
        let unpack = |packed: &[u8; 8]| Place::unpack(u64::from_le_bytes(*packed), self.head.span.first);
        Ok(std::iter::once(stored.newest).chain(list.as_chunks().0.iter().map(unpack)).collect())
    }

    /// The newest of a key's records before `end`.
    pub(super) fn newest(&mut self, stored: Stored, end: Offset) -> io::Result<Option<Place>> {
        if stored.newest.offset < end {
            return Ok(Some(stored.newest));
        }
        Ok(self.places(stored)?.into_iter().find(|place| place.offset < end))
    }
}
