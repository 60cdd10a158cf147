//! Batches with their places, and writing them to their segments.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::batch::{BatchHeader, HEADER_LEN};
use netchan_proto::bucket::{FileKind, FileName};
use netchan_proto::{LogId, Offset};

use super::suspects::Suspects;
use crate::disk::read::read_exactly;
use crate::disk::reload::reload;
use crate::disk::{Disk, DiskFile, Open, if_found};
use crate::meta::{TRASH, failed};
use crate::{StoreError, parallel};

/// A batch, and its place in its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The first offset of the segment, which names its file.
    pub(crate) segment: Offset,
    /// The byte of the segment at which the batch begins.
    pub(crate) pos: u64,
    pub(crate) batch: Bytes,
}

impl Entry {
    pub(super) fn end(&self) -> u64 {
        self.pos + self.batch.len() as u64
    }
}

/// The entries of each log, in the order of their places.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entries(BTreeMap<LogId, Vec<Entry>>);

impl Entries {
    pub(super) fn of(&self, log: LogId) -> &[Entry] {
        self.0.get(&log).map_or(&[], Vec::as_slice)
    }

    pub(super) fn logs(&self) -> impl ExactSizeIterator<Item = LogId> {
        self.0.keys().copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds entries that come after the known ones of their logs.
    pub(super) fn extend(&mut self, entries: impl IntoIterator<Item = (LogId, Entry)>) {
        for (log, entry) in entries {
            self.0.entry(log).or_default().push(entry);
        }
    }

    fn append(&mut self, later: Entries) {
        if self.is_empty() {
            *self = later;
            return;
        }
        for (log, entries) in later.0 {
            self.0.entry(log).or_default().extend(entries);
        }
    }

    pub(super) fn sort(&mut self) {
        for entries in self.0.values_mut() {
            entries.sort_by_key(|entry| (entry.segment, entry.pos));
        }
    }

    /// Calls `write` with the entries of each log, in so many threads. One log that fails does not keep the others from being written.
    pub(super) fn write_back(
        &self,
        threads: usize,
        write: impl Fn(LogId, &[Entry]) -> Result<(), StoreError> + Sync,
    ) -> Result<(), Unwritten> {
        let logs: Vec<_> = self.0.iter().collect();
        let results = parallel::map(threads, &logs, |(log, entries)| write(**log, entries));
        let mut unwritten = None;
        for ((log, entries), result) in logs.into_iter().zip(results) {
            if let Err(error) = result {
                let unwritten = unwritten.get_or_insert(Unwritten { entries: Entries::default(), error });
                unwritten.entries.0.insert(*log, entries.clone());
            }
        }
        unwritten.map_or(Ok(()), Err)
    }
}

/// The entries of the logs that could not be written back, and the first error.
pub(super) struct Unwritten {
    pub(super) entries: Entries,
    pub(super) error: StoreError,
}

/// The entries that may be nowhere else on the disk. They are kept in memory, so that a running store never reads its journal.
pub(super) struct Pending {
    /// Those of the file that takes rounds.
    current: Entries,
    /// Those that the next checkpoint writes.
    pub(super) earlier: Arc<Entries>,
}

impl Pending {
    pub(super) fn with_earlier(earlier: Entries) -> Pending {
        Pending { current: Entries::default(), earlier: Arc::new(earlier) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.current.is_empty() && self.earlier.is_empty()
    }

    pub(super) fn has(&self, log: LogId) -> bool {
        !self.current.of(log).is_empty() || !self.earlier.of(log).is_empty()
    }

    /// A copy of the log's entries, in the order of their places.
    pub(super) fn of(&self, log: LogId) -> Vec<Entry> {
        [self.earlier.of(log), self.current.of(log)].concat()
    }

    pub(super) fn add(&mut self, entries: Vec<(LogId, Entry)>) {
        self.current.extend(entries);
    }

    /// Returns true if each of these entries lies after all pending ones of its log.
    pub(super) fn precedes(&self, entries: &[(LogId, Entry)]) -> bool {
        entries.iter().all(|(log, entry)| {
            let last = self.current.of(*log).last().or(self.earlier.of(*log).last());
            last.is_none_or(|last| (last.segment, last.end()) <= (entry.segment, entry.pos))
        })
    }

    /// Leaves all entries to the next checkpoint.
    pub(super) fn close_current(&mut self) {
        let current = std::mem::take(&mut self.current);
        Arc::make_mut(&mut self.earlier).append(current);
    }
}

pub(super) fn by_segment(log: LogId, entries: &[Entry]) -> impl Iterator<Item = (FileName, &[Entry])> {
    let segments = entries.chunk_by(|a, b| a.segment == b.segment);
    segments.map(move |entries| (FileName { log, kind: FileKind::Segment(entries[0].segment) }, entries))
}

/// Entries without a gap between them.
fn runs(entries: &[Entry]) -> impl Iterator<Item = &[Entry]> {
    entries.chunk_by(|a, b| a.end() == b.pos)
}

/// How a segment relates to its entries.
pub(super) struct Compared<'a> {
    /// All of them, unless the segment has another batch in the place of one. That and the later ones are then out of date: an earlier
    /// release has continued the log without them.
    pub(super) valid: &'a [Entry],
    /// The segment shows the bytes of all valid entries.
    is_complete: bool,
}

pub(super) fn compare<'a>(file: &dyn DiskFile, log: LogId, entries: &'a [Entry]) -> Compared<'a> {
    let mut valid = 0;
    let mut is_complete = true;
    for run in runs(entries) {
        let len = run.iter().map(|entry| entry.batch.len()).sum();
        // Bytes that cannot be read count as missing, because writing such a sector mends it.
        let bytes = read_exactly(file, run[0].pos, len).unwrap_or_default();
        let mut found = &bytes[..];
        for entry in run {
            if !found.starts_with(&entry.batch) {
                if has_other_batch(found, log, entry) {
                    return Compared { valid: &entries[..valid], is_complete };
                }
                is_complete = false;
            }
            found = found.get(entry.batch.len()..).unwrap_or_default();
            valid += 1;
        }
    }
    Compared { valid: entries, is_complete }
}

/// Returns true if the bytes `found` in the entry's place begin with the intact header of another batch. A power cut leaves either the
/// entry's own header there, or none.
fn has_other_batch(found: &[u8], log: LogId, entry: &Entry) -> bool {
    let Some(header) = found.first_chunk::<HEADER_LEN>() else { return false };
    !entry.batch.starts_with(header) && BatchHeader::decode(header, &log.0).is_ok()
}

fn write(file: &dyn DiskFile, entries: &[Entry]) -> io::Result<()> {
    runs(entries).try_for_each(|run| {
        let parts: Vec<_> = run.iter().map(|entry| IoSlice::new(&entry.batch)).collect();
        file.write_all_at(&parts, run[0].pos)
    })
}

#[derive(PartialEq, Eq)]
enum Segment {
    Changed,
    /// Retention or a deletion has removed it with its records.
    Missing,
}

/// Runs `change` on a segment. A missing one is never created, since that would bring removed records back.
fn change_segment(
    disk: &dyn Disk,
    name: FileName,
    change: impl Fn(&dyn DiskFile) -> io::Result<()>,
) -> Result<Segment, StoreError> {
    // A deletion first renames the log's directory. If that could not be synced, a power cut may undo it, and the records count again.
    let in_trash = format!("{}{TRASH}/{}", name.dir(), name.kind);
    for path in [name.to_string(), in_trash] {
        let changed = disk.open(&path, Open::Write).and_then(|file| change(&*file));
        let changed = if_found(changed).map_err(failed("writing records of the commit journal to", &path))?;
        if changed.is_some() {
            return Ok(Segment::Changed);
        }
    }
    Ok(Segment::Missing)
}

/// Makes the entries readable in a log's segments. They need not be durable there, since the journal keeps them until its checkpoint.
/// Nobody else may write to the log meanwhile.
pub(super) fn restore(
    disk: &dyn Disk,
    log: LogId,
    entries: &[Entry],
    suspects: &Suspects,
) -> Result<(), StoreError> {
    let is_suspect = suspects.contains(log);
    for (name, entries) in by_segment(log, entries) {
        change_segment(disk, name, |file| {
            if is_suspect {
                let _turn = suspects.turn(log);
                // The system drops no page that waits to be written. An error says nothing that the reload does not find.
                let _ = file.sync();
                // The cache may show bytes that the disk lacks. This drops them from the cache, and writes them again.
                reload(file, entries[0].pos)?;
            }
            let compared = compare(file, log, entries);
            // A full disk may refuse even to replace bytes, and the log is to be readable there.
            if compared.is_complete {
                return Ok(());
            }
            write(file, compared.valid)
        })?;
    }
    // A log that has become suspect meanwhile was not reloaded, and stays so.
    if is_suspect {
        suspects.clear(log);
    }
    Ok(())
}

/// Writes all entries of a log to its segments, and syncs those.
pub(super) fn write_durably(
    disk: &dyn Disk,
    log: LogId,
    entries: &[Entry],
    suspects: &Suspects,
) -> Result<(), StoreError> {
    for (name, entries) in by_segment(log, entries) {
        let segment = change_segment(disk, name, |file| {
            let turn = suspects.turn(log);
            let valid = compare(file, log, entries).valid;
            if valid.len() < entries.len() {
                tracing::error!(path = %name, "leaving records of the commit journal out: an earlier release has written others in their place");
            }
            // Also if the segment shows them: its cache may have pages that count as written and are not, and a sync would skip those.
            write(file, valid)?;
            turn.sync(file)
        })?;
        if segment == Segment::Missing {
            // Its removal must be durable before its entries go. Otherwise a power cut could bring it back with holes.
            sync_removal(disk, &name.dir())?;
        }
    }
    Ok(())
}

fn sync_removal(disk: &dyn Disk, dir: &str) -> Result<(), StoreError> {
    match if_found(disk.sync_dir(dir)).map_err(failed("syncing", dir))? {
        Some(()) => Ok(()),
        // The log's whole directory is gone.
        None => disk.sync_dir("channels").map_err(failed("syncing", "channels")),
    }
}
