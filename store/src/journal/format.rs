//! The bytes of a journal's file (spec/34-journal.md).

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
const ROUND_HEADER: usize = 16;
/// The bytes of an entry before its batch.
const PLACE_LEN: usize = 32;

/// Everything before the first round. Only rounds with this `salt` belong to the file, and no sender can know it.
pub(super) fn encode_heads(salt: u64) -> Vec<u8> {
    let mut page = seal([JOURNAL_MAGIC, salt.to_le_bytes()].concat());
    page.resize(PAGE, 0);
    page.repeat(2)
}

/// Also returns the entries with their batches in the round's buffer, so that they keep no larger one alive.
pub(super) fn encode_round(salt: u64, mut entries: Vec<(LogId, Entry)>) -> (Bytes, Vec<(LogId, Entry)>) {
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
    let crc = crc32c(&bytes[12..]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    let (bytes, mut end) = (Bytes::from(bytes), ROUND_HEADER);
    for (_, entry) in &mut entries {
        let start = end + PLACE_LEN;
        end = start + entry.batch.len();
        entry.batch = bytes.slice(start..end);
    }
    (bytes, entries)
}

#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) entries: Vec<(LogId, Entry)>,
    /// The first byte that is damaged although it was durable.
    pub(super) damaged_at: Option<u64>,
}

/// Finds all intact rounds. Only the last one can have been unsynced, so a gap before another is damage.
pub(super) fn decode(path: &str, bytes: &Bytes) -> Result<Contents, StoreError> {
    let heads = [0, PAGE].map(|at| bytes.get(at..at + HEAD_LEN).unwrap_or_default());
    heads.iter().try_for_each(|head| check_format(path, head))?;
    let Some(salt) = heads.iter().find_map(|head| unseal(head, JOURNAL_MAGIC)?.last_chunk::<8>()) else {
        // A file gets no round before its heads are durable.
        let has_rounds = bytes.iter().skip(ROUNDS_AT).any(|byte| *byte != 0);
        return Ok(Contents { entries: Vec::new(), damaged_at: has_rounds.then_some(0) });
    };
    let (mut contents, mut expected, mut pos) = (Contents::default(), ROUNDS_AT, ROUNDS_AT);
    while pos < bytes.len() {
        let Some((len, entries)) =
            bytes[pos..].starts_with(salt).then(|| round(bytes.slice(pos..))).flatten()
        else {
            pos += 8;
            continue;
        };
        contents.damaged_at = contents.damaged_at.or((pos != expected).then_some(expected as u64));
        contents.entries.extend(entries);
        pos += len;
        expected = pos;
    }
    Ok(contents)
}

/// The length and the entries of the round with which `bytes` begin, if it is intact.
fn round(bytes: Bytes) -> Option<(usize, Vec<(LogId, Entry)>)> {
    let [_, _, crc, len] = bytes.as_chunks().0.first_chunk()?.map(u32::from_le_bytes);
    let end = ROUND_HEADER.checked_add(len as usize)?;
    if crc32c(bytes.get(12..end)?) != crc {
        return None;
    }
    let (mut rest, mut entries) = (bytes.slice(ROUND_HEADER..end), Vec::new());
    while !rest.is_empty() {
        let (log, place) = rest.split_first_chunk()?;
        let [segment, pos] = place.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        let (log, header) = (LogId(*log), rest.get(PLACE_LEN..)?.first_chunk()?);
        let len = PLACE_LEN + BatchHeader::decode(header, &log.0).ok()?.stored_len();
        if len > rest.len() || log == LogId::NONE || !(PAGE as u64..=MAX_SEGMENT_BYTES).contains(&pos) {
            return None;
        }
        entries.push((
            log,
            Entry { segment: Offset(segment), pos, batch: rest.split_to(len).slice(PLACE_LEN..) },
        ));
    }
    Some((end, entries))
}
