//! Batches with their places, and writing them to their segments.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};

use bytes::Bytes;
use netchan_proto::batch::{BatchHeader, HEADER_LEN};
use netchan_proto::bucket::{FileKind, FileName};
use netchan_proto::{LogId, Offset};

use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open, if_found};
use crate::meta::{TRASH, failed};
use crate::{Commit, StoreError, parallel};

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

    /// Writes all entries to their segments, durably. The error has those of the logs for which that has failed.
    pub(super) fn write_back(&self, disk: &dyn Disk, commit: Commit) -> Result<(), (Entries, StoreError)> {
        let logs: Vec<_> = self.0.iter().collect();
        let results = parallel::map(commit, &logs, |(log, entries)| {
            by_segment(**log, entries)
                .try_for_each(|(file, entries)| write_durably(disk, file, entries))
                .err()
        });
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

/// Writes the entries that a log's segments lack, without a sync. A full disk may refuse to replace bytes, so the others are left alone.
pub(super) fn restore(disk: &dyn Disk, log: LogId, entries: &[Entry]) -> Result<(), StoreError> {
    for (name, entries) in by_segment(log, entries) {
        let path = name.to_string();
        let restored = disk.open(&path, Open::Write).and_then(|file| {
            let compared = compare(&*file, log, entries);
            if compared.is_complete { Ok(()) } else { write(&*file, compared.valid) }
        });
        if_found(restored).map_err(failed("writing records of the commit journal to", &path))?;
    }
    Ok(())
}

/// Never creates a segment: a missing one was removed with its records.
fn write_durably(disk: &dyn Disk, name: FileName, entries: &[Entry]) -> Result<(), StoreError> {
    let dir = name.dir();
    // A deletion that has failed may still be undone.
    for path in [name.to_string(), format!("{dir}{TRASH}/{}", name.kind)] {
        let written = disk.open(&path, Open::Write).and_then(|file| {
            let valid = compare(&*file, name.log, entries).valid;
            if valid.len() < entries.len() {
                tracing::error!(path, "leaving records of the commit journal out: an earlier release has written others in their place");
            }
            write(&*file, valid).and_then(|()| file.sync())
        });
        if if_found(written).map_err(failed("writing records of the commit journal to", &path))?.is_some() {
            return Ok(());
        }
    }
    // Otherwise a power cut could bring the segment back without its entries.
    match if_found(disk.sync_dir(&dir)).map_err(failed("syncing", &dir))? {
        Some(()) => Ok(()),
        None => disk.sync_dir("channels").map_err(failed("syncing", "channels")),
    }
}
