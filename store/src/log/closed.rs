//! Describes a log without opening it, if it was closed cleanly and not written since.
//!
//! Closing a log notes where its last batch is ([`CloseNote`]). That is only a hint where to look: everything returned comes from
//! heads and headers on disk. If anything differs from the note, nothing is returned, and the log has to be opened.

use std::io;

use netchan_proto::batch::{BatchHeader, BatchKind, HEADER_LEN};
use netchan_proto::{Digest, LogId, LogInfo, Offset, Timestamp};

use super::scan::{Checked, Window, check, search};
use super::segment::{HEAD_LEN, Segment, SegmentHead, base_of};
use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open};
use crate::meta::Meta;

/// Bytes read at a time from the end of a file.
const CHUNK: u64 = 64 << 10;

/// How a log ended when it was closed. Stored in the state log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CloseNote {
    /// The end of the durable records.
    pub(crate) durable: Offset,
    /// Where in the newest segment the last batch of records begins; 0 without one.
    pub(crate) last_batch: u64,
    /// Whether the log was sealed. The seal comes after all records, so no later batch confirms it: this does.
    pub(crate) is_sealed: bool,
}

impl CloseNote {
    pub(crate) fn encode(self) -> [u8; 17] {
        let mut bytes = [0; 17];
        bytes[..8].copy_from_slice(&self.durable.0.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.last_batch.to_le_bytes());
        bytes[16] = u8::from(self.is_sealed);
        bytes
    }

    /// Reads what [`CloseNote::encode`] wrote.
    pub(crate) fn decode(bytes: &[u8]) -> Option<CloseNote> {
        let (durable, bytes) = bytes.split_first_chunk::<8>()?;
        let (last_batch, is_sealed) = bytes.split_first_chunk::<8>()?;
        let is_sealed = match is_sealed {
            [] | [0] => false,
            [1] => true,
            _ => return None,
        };
        let (durable, last_batch) = (Offset(u64::from_le_bytes(*durable)), u64::from_le_bytes(*last_batch));
        Some(CloseNote { durable, last_batch, is_sealed })
    }
}

/// Describes the log in `dir`, which is not open. `None` if it has to be opened for that.
pub(crate) fn info_without_opening(
    disk: &dyn Disk,
    dir: &str,
    meta: &Meta,
    closed: CloseNote,
) -> io::Result<Option<LogInfo>> {
    let mut bases: Vec<Offset> = disk.list(dir)?.iter().filter_map(|name| base_of(name)).collect();
    bases.sort_unstable();
    let (Some(&first), Some(&newest)) = (bases.first(), bases.last()) else { return Ok(None) };
    if meta.start > first {
        return Ok(None); // the log begins within a segment
    }
    let file = disk.open(&Segment::path_of(dir, newest), Open::Read)?;
    let size = file.size()?;
    let Some(head) = head_of(&*file, meta, newest)? else { return Ok(None) };
    let (mut epoch, mut last_time) = (head.epochs.last(), head.previous_time);
    let (mut end, mut pos) = (newest, head.data_start);
    if closed.last_batch > 0 {
        match header_at(&*file, meta, closed.last_batch)? {
            Some(header) if header.kind == BatchKind::Data && header.base_offset >= newest => {
                (epoch, last_time) = (epoch.max(header.epoch), header.last_time());
                (end, pos) = (header.next_offset(), closed.last_batch + header.stored_len() as u64);
            }
            _ => return Ok(None),
        }
    }
    let mut is_sealed = false;
    if pos < size
        && let Some(header) = header_at(&*file, meta, pos)?
        && header.kind == BatchKind::Seal
        && header.base_offset == end
    {
        (is_sealed, pos) = (true, pos + header.stored_len() as u64);
        epoch = epoch.max(header.epoch);
    }
    if pos != size || end != closed.durable || is_sealed != closed.is_sealed {
        return Ok(None);
    }
    let mut bytes = size;
    for base in bases.iter().filter(|base| **base != newest) {
        bytes += disk.size(&Segment::path_of(dir, *base))?;
    }
    Ok(Some(LogInfo {
        name: meta.name.clone(),
        id: meta.id,
        epoch,
        durability: meta.options.durability,
        sealed: is_sealed,
        first,
        next: end,
        durable: end,
        first_time: if end > first { first_time(disk, dir, meta, first)? } else { Timestamp::MIN },
        last_time: if end > first { last_time } else { Timestamp::MIN },
        created: meta.created,
        bytes,
        segments: bases.len() as u64,
    }))
}

/// The digest in a log's seal, which is at the end of its newest segment. `None` without an intact seal, or if the seal has no
/// digest. Changes nothing, and may run beside the process that writes the log.
pub(crate) fn sealed_digest(disk: &dyn Disk, dir: &str, id: LogId) -> io::Result<Option<Digest>> {
    let Some(newest) = disk.list(dir)?.iter().filter_map(|name| base_of(name)).max() else { return Ok(None) };
    let file = disk.open(&Segment::path_of(dir, newest), Open::Read)?;
    // Only the zeros of reserved space may follow the seal.
    let mut end = file.size()?;
    let last = loop {
        let begin = end.saturating_sub(CHUNK);
        let bytes = read_exactly(&*file, begin, usize::try_from(end - begin).unwrap_or(0))?;
        match bytes.iter().rposition(|&byte| byte != 0) {
            Some(last) => break begin + last as u64,
            None if begin == 0 => return Ok(None),
            None => end = begin,
        }
    };
    let is_seal = |header: &BatchHeader| header.kind == BatchKind::Seal;
    let from = last.saturating_sub(HEADER_LEN as u64 + 8);
    let Some((at, _)) = search(&*file, &id.0, from, last, is_seal)? else { return Ok(None) };
    let mut window = Window::new(&*file, HEADER_LEN + 8);
    Ok(match check(&mut window, &id.0, at)? {
        Checked::Whole(header, _) => Digest::of_seal(&header, window.get(at.pos, header.stored_len())?),
        _ => None,
    })
}

fn head_of(file: &dyn DiskFile, meta: &Meta, base: Offset) -> io::Result<Option<SegmentHead>> {
    let head = SegmentHead::decode(&read_exactly(file, 0, HEAD_LEN)?);
    Ok(head.filter(|head| head.base == base && head.log == meta.id))
}

fn header_at(file: &dyn DiskFile, meta: &Meta, pos: u64) -> io::Result<Option<BatchHeader>> {
    let bytes = read_exactly(file, pos, HEADER_LEN)?;
    Ok(bytes.first_chunk().and_then(|bytes| BatchHeader::decode(bytes, &meta.id.0).ok()))
}

/// The time of the first record; `Timestamp::MIN` if it cannot be read.
fn first_time(disk: &dyn Disk, dir: &str, meta: &Meta, first: Offset) -> io::Result<Timestamp> {
    let file = disk.open(&Segment::path_of(dir, first), Open::Read)?;
    let Some(head) = head_of(&*file, meta, first)? else { return Ok(Timestamp::MIN) };
    let header = header_at(&*file, meta, head.data_start)?.filter(|header| header.base_offset == first);
    Ok(header.map_or(Timestamp::MIN, |header| header.base_time))
}
