//! Batches with their places, and writing them to their segments.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};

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
    /// The first offset of the segment.
    pub(crate) segment: Offset,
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

    pub(super) fn append(&mut self, later: Entries) {
        if self.is_empty() {
            *self = later;
        } else {
            later.0.into_iter().for_each(|(log, entries)| self.0.entry(log).or_default().extend(entries));
        }
    }

    pub(super) fn sort(&mut self) {
        self.0.values_mut().for_each(|entries| entries.sort_by_key(|entry| (entry.segment, entry.pos)));
    }

    /// Calls `write` with the entries of each log, in so many threads. The error has those of the logs for which that has failed.
    pub(super) fn write_back(
        &self,
        threads: usize,
        write: impl Fn(LogId, &[Entry]) -> Result<(), StoreError> + Sync,
    ) -> Result<(), (Entries, StoreError)> {
        let logs: Vec<_> = self.0.iter().collect();
        let results = parallel::map(threads, &logs, |(log, entries)| write(**log, entries).err());
        let (mut left, mut first) = (Entries::default(), None);
        for ((log, entries), error) in logs.into_iter().zip(results).filter(|(_, error)| error.is_some()) {
            left.0.insert(*log, entries.clone());
            first = first.or(error);
        }
        first.map_or(Ok(()), |error| Err((left, error)))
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
    is_complete: bool,
}

pub(super) fn compare<'a>(file: &dyn DiskFile, log: LogId, entries: &'a [Entry]) -> Compared<'a> {
    let (mut count, mut is_complete) = (0, true);
    for run in runs(entries) {
        // Writing a sector that cannot be read mends it.
        let len = run.iter().map(|entry| entry.batch.len()).sum();
        let bytes = read_exactly(file, run[0].pos, len).unwrap_or_default();
        let mut rest = &bytes[..];
        for entry in run {
            if !rest.starts_with(&entry.batch) {
                let header =
                    rest.first_chunk::<HEADER_LEN>().filter(|found| !entry.batch.starts_with(*found));
                if header.is_some_and(|header| BatchHeader::decode(header, &log.0).is_ok()) {
                    return Compared { valid: &entries[..count], is_complete };
                }
                is_complete = false;
            }
            rest = rest.get(entry.batch.len()..).unwrap_or_default();
            count += 1;
        }
    }
    Compared { valid: entries, is_complete }
}

fn write(file: &dyn DiskFile, entries: &[Entry]) -> io::Result<()> {
    runs(entries).try_for_each(|run| {
        let parts: Vec<_> = run.iter().map(|entry| IoSlice::new(&entry.batch)).collect();
        file.write_all_at(&parts, run[0].pos)
    })
}

/// Runs `change` on a segment, and returns false if that is missing. It is never created: it was removed with its records.
fn change_segment(
    disk: &dyn Disk,
    name: FileName,
    change: impl Fn(&dyn DiskFile) -> io::Result<()>,
) -> Result<bool, StoreError> {
    // A deletion that has failed may still be undone.
    for path in [name.to_string(), format!("{}{TRASH}/{}", name.dir(), name.kind)] {
        let changed = disk.open(&path, Open::Write).and_then(|file| change(&*file));
        if if_found(changed).map_err(failed("writing records of the commit journal to", &path))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Writes the entries that a log's segments lack, and does not make them durable. A full disk may refuse to replace bytes, so the others
/// are left alone. A suspect log is reloaded first. Nobody else may write to the log meanwhile.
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
                // Its error says nothing that the reload does not find.
                let _ = file.sync();
                reload(file, entries[0].pos)?;
            }
            let compared = compare(file, log, entries);
            if compared.is_complete { Ok(()) } else { write(file, compared.valid) }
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
        let exists = change_segment(disk, name, |file| {
            let turn = suspects.turn(log);
            let valid = compare(file, log, entries).valid;
            if valid.len() < entries.len() {
                tracing::error!(path = %name, "leaving records of the commit journal out: an earlier release has written others in their place");
            }
            write(file, valid)?;
            turn.sync(file)
        })?;
        if !exists {
            // Otherwise a power cut could bring the segment back without its entries.
            sync_removal(disk, &name.dir())?;
        }
    }
    Ok(())
}

fn sync_removal(disk: &dyn Disk, dir: &str) -> Result<(), StoreError> {
    match if_found(disk.sync_dir(dir)).map_err(failed("syncing", dir))? {
        Some(()) => Ok(()),
        None => disk.sync_dir("channels").map_err(failed("syncing", "channels")),
    }
}
