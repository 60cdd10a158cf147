//! The bytes of a journal's file (spec/34-journal.md).
//!
//! ```text
//! file   | head | head | round | round | ... | zeros, or rounds with an earlier salt |
//! head   | magic | salt | checksum |
//! round  | salt | checksum | length | entry | entry | ... |
//! entry  | log | segment | position | batch |
//! ```

use std::ops::Range;

use bytes::{BufMut, Bytes};
use netchan_proto::batch::BatchHeader;
use netchan_proto::crc::crc32c;
use netchan_proto::{LogId, Offset};

use super::entries::Entry;
use crate::meta::{JOURNAL_MAGIC, check_format, seal, unseal};
use crate::{MAX_SEGMENT_BYTES, StoreError};

/// The head is there twice, each copy in a page of its own.
pub(super) const PAGE: usize = 4096;
const HEAD_LEN: usize = 20;
/// The byte at which the first round begins.
pub(super) const ROUNDS_AT: usize = 2 * PAGE;
/// The bytes of a round's header that have its checksum. That covers all bytes after them.
const ROUND_CRC: Range<usize> = 8..12;
const ROUND_HEADER: usize = 16;
/// The bytes of an entry before its batch.
const PLACE_LEN: usize = 32;

/// Everything before the first round. Only rounds with this `salt` belong to the file, and no sender can know it.
pub(super) fn encode_heads(salt: u64) -> Vec<u8> {
    let mut page = seal([JOURNAL_MAGIC, salt.to_le_bytes()].concat());
    page.resize(PAGE, 0);
    page.repeat(2)
}

pub(super) struct Round {
    pub(super) bytes: Bytes,
    /// Their batches are parts of `bytes`, so that they keep no larger buffer alive.
    pub(super) entries: Vec<(LogId, Entry)>,
}

pub(super) fn encode_round(salt: u64, mut entries: Vec<(LogId, Entry)>) -> Round {
    let len: usize = entries.iter().map(|(_, entry)| PLACE_LEN + entry.batch.len()).sum();
    let mut bytes = Vec::with_capacity(ROUND_HEADER + len);
    bytes.put_u64_le(salt);
    bytes.put_u32_le(0);
    bytes.put_u32_le(u32::try_from(len).unwrap_or(u32::MAX));
    for (log, entry) in &entries {
        bytes.put_slice(&log.0);
        bytes.put_u64_le(entry.segment.0);
        bytes.put_u64_le(entry.pos);
        bytes.put_slice(&entry.batch);
    }
    let crc = crc32c(&bytes[ROUND_CRC.end..]);
    bytes[ROUND_CRC].copy_from_slice(&crc.to_le_bytes());

    let bytes = Bytes::from(bytes);
    let mut end = ROUND_HEADER;
    for (_, entry) in &mut entries {
        let start = end + PLACE_LEN;
        end = start + entry.batch.len();
        entry.batch = bytes.slice(start..end);
    }
    Round { bytes, entries }
}

#[derive(Debug, Default)]
pub(super) struct Decoded {
    pub(super) entries: Vec<(LogId, Entry)>,
    /// The first byte that is damaged although it was durable.
    pub(super) damaged_at: Option<u64>,
}

/// Finds all intact rounds.
pub(super) fn decode(path: &str, bytes: &Bytes) -> Result<Decoded, StoreError> {
    let heads = [0, PAGE].map(|at| bytes.get(at..at + HEAD_LEN).unwrap_or_default());
    heads.iter().try_for_each(|head| check_format(path, head))?;
    let Some(salt) = heads.iter().find_map(|head| unseal(head, JOURNAL_MAGIC)?.last_chunk::<8>()) else {
        // A file gets no round before its heads are durable. So without one it is either unfinished, or damaged.
        let has_rounds = bytes.iter().skip(ROUNDS_AT).any(|byte| *byte != 0);
        return Ok(Decoded { entries: Vec::new(), damaged_at: has_rounds.then_some(0) });
    };
    let mut decoded = Decoded::default();
    let mut last_end = ROUNDS_AT;
    let mut pos = ROUNDS_AT;
    while pos < bytes.len() {
        let round = if bytes[pos..].starts_with(salt) { decode_round(&bytes.slice(pos..)) } else { None };
        let Some(round) = round else {
            // Rounds begin at multiples of 8, and intact ones may follow damage.
            pos += 8;
            continue;
        };
        // Each round is synced before the next is written. So a power cut can tear only the last, and a gap before another is damage.
        if pos != last_end {
            decoded.damaged_at.get_or_insert(last_end as u64);
        }
        decoded.entries.extend(round.entries);
        pos += round.bytes.len();
        last_end = pos;
    }
    Ok(decoded)
}

/// The round with which `bytes` begin, if it is intact.
fn decode_round(bytes: &Bytes) -> Option<Round> {
    let (words, _) = bytes.get(ROUND_CRC.start..)?.as_chunks();
    let [crc, len] = words.first_chunk()?.map(u32::from_le_bytes);
    let end = ROUND_HEADER.checked_add(len as usize)?;
    if crc32c(bytes.get(ROUND_CRC.end..end)?) != crc {
        return None;
    }
    let mut rest = bytes.slice(ROUND_HEADER..end);
    let mut entries = Vec::new();
    while !rest.is_empty() {
        entries.push(take_entry(&mut rest)?);
    }
    Some(Round { bytes: bytes.slice(..end), entries })
}

fn take_entry(rest: &mut Bytes) -> Option<(LogId, Entry)> {
    let (log, place) = rest.split_first_chunk()?;
    let log = LogId(*log);
    let [segment, pos] = place.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
    let header = BatchHeader::decode(rest.get(PLACE_LEN..)?.first_chunk()?, &log.0).ok()?;
    let len = PLACE_LEN + header.stored_len();
    // No batch begins in the first page of a segment, or beyond its largest size.
    let is_in_segment = (PAGE as u64..=MAX_SEGMENT_BYTES).contains(&pos);
    if len > rest.len() || log == LogId::NONE || !is_in_segment {
        return None;
    }
    let batch = rest.split_to(len).slice(PLACE_LEN..);
    Some((log, Entry { segment: Offset(segment), pos, batch }))
}
