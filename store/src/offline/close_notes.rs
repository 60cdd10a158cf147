//! Reads the state log's files without opening it, above all for how the other logs ended when they were closed.

use std::collections::BTreeMap;
use std::io;

use netchan_proto::batch::BatchHeader;
use netchan_proto::wire::PatternCursor;

use super::files::{read_decoded, segments};
use super::verify_segment::{CHUNK, FoundBatch, batch_at};
use crate::StateLog;
use crate::cursors::restored;
use crate::disk::read::read_exactly;
use crate::disk::{Disk, Open};
use crate::log::CloseNote;
use crate::log::scan::{Location, Window, search};
use crate::log::segment::{HEAD_LEN, SegmentHead};
use crate::meta::{Meta, join};
use crate::pattern_entry::StoredPattern;
use crate::store::DURABLE_KEY;

/// How each log ended when it was closed, by its directory. Records that are missing before that end are damage, not a torn tail.
/// A damaged state log has fewer notes; verifying the state log itself reports that.
pub(super) fn close_notes(disk: &dyn Disk) -> io::Result<BTreeMap<String, CloseNote>> {
    let mut notes = BTreeMap::new();
    state_changes(disk, |key, value| {
        let Some(log) = std::str::from_utf8(key).ok().and_then(|key| key.strip_prefix(DURABLE_KEY)) else {
            return;
        };
        let dir = join("channels", log);
        match value.and_then(CloseNote::decode) {
            Some(note) => notes.insert(dir, note),
            None => notes.remove(&dir),
        };
    })?;
    Ok(notes)
}

/// True if the state log has changes beyond the `known_len` of each of its segments, other than those that mere reading leaves:
/// close notes, the marks of restored cursors, and places among the deletions that hold no channel.
pub(crate) fn has_more_than_close_notes(
    disk: &dyn Disk,
    known_len: impl Fn(&str) -> u64,
) -> io::Result<bool> {
    let mut has_more = false;
    changes_after(disk, known_len, |key, value| {
        let is_mark = key.starts_with(restored::MARK) && value.is_some();
        let is_place = value
            .and_then(|value| StoredPattern::decode(key, value))
            .is_some_and(|stored| stored.pattern.as_str().starts_with(PatternCursor::STAND_IN_PREFIX));
        has_more |= !is_mark && !is_place && !key.starts_with(DURABLE_KEY.as_bytes());
    })?;
    Ok(has_more)
}

/// Passes each change in the state log to `see`, oldest first: its key, and its value unless it removes the key.
pub(crate) fn state_changes(disk: &dyn Disk, see: impl FnMut(&[u8], Option<&[u8]>)) -> io::Result<()> {
    changes_after(disk, |_| 0, see)
}

fn changes_after(
    disk: &dyn Disk,
    known_len: impl Fn(&str) -> u64,
    mut see: impl FnMut(&[u8], Option<&[u8]>),
) -> io::Result<()> {
    let id = read_decoded(disk, "state/meta", Meta::decode)?.map(|meta| meta.id);
    for (path, base) in segments(disk, "state")? {
        let Ok(file) = disk.open(&path, Open::Read) else { continue };
        let head = SegmentHead::decode(&read_exactly(&*file, 0, HEAD_LEN)?);
        // As the store does, which creates a damaged meta file again from a head.
        let Some(id) = id.or(head.as_ref().map(|head| head.log)) else { continue };
        let known = known_len(&path);
        let mut window = Window::new(&*file, CHUNK);
        let mut at = Location { offset: base, pos: head.map_or(0, |head| head.data_start) };
        loop {
            let FoundBatch::Intact(header, _, batch) = batch_at(&mut window, &id, at)? else {
                // Read on after damage.
                let fits = |header: &BatchHeader| {
                    header.base_offset >= at.offset && (at.pos == 0 || header.base_offset > at.offset)
                };
                match search(&*file, &id.0, at.pos + 8, u64::MAX, fits)? {
                    Some((next, _)) => at = next,
                    None => break,
                }
                continue;
            };
            if at.pos >= known {
                for record in batch.records().map_while(Result::ok) {
                    record.key().into_iter().for_each(|key| see(key, StateLog::value(&record.payload)));
                }
            }
            at = at.after(&header);
        }
    }
    Ok(())
}
