//! The commit journal, with which many logs share one sync (spec/34-journal.md).
//!
//! In a round, each log writes its batches to its segment and does not sync it. One write then adds all of them to the journal, and one
//! sync makes them durable. A checkpoint later writes them to their segments again and syncs those. Writing again is what lets a log
//! close a file that it has not synced: the system may forget that it failed to write such a file. Where it may have failed, the log is
//! [suspect](suspects), and its segments are first read from the disk again.
//!
//! An entry only says which bytes belong where, and no place is used twice. So entries can be written again at any time and in any
//! order. What a start finds in the journal simply waits for the next checkpoint, and a log that is opened sooner [restores](Journal::restore)
//! its own entries.
//!
//! ```text
//!            first round               full, old or failed              checkpoint
//! no files ---------------> current --------------------------> used ---------------> spare
//!     ^                        ^                                                        |
//!     |                        +--------------------------------------------------------+
//!     +------------------------------- a quiet minute, a failure, or closing
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `entries` | batches with their places, and writing them to their segments |
//! | `format` | the bytes of a journal's file |
//! | `files` | the two files, and the mark in `node` that keeps earlier releases out while they exist |
//! | `overlay` | a disk that reads segments together with their entries, and changes nothing |
//! | `suspects` | the logs whose segments the system may have failed to write |
//!
//! Locks are taken in the order `checkpointing`, a channel's slot, a log's writer, its turn, `files`, `pending`.

mod entries;
mod files;
mod format;
mod overlay;
mod suspects;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netchan_proto::{LogId, Offset, Timestamp};

use self::entries::Entries;
pub(crate) use self::entries::Entry;
use self::files::JournalFile;
pub use self::files::is_foreign;
pub(crate) use self::files::{Damage, Found, read, salvage};
pub(crate) use self::overlay::Overlay;
use self::suspects::Suspects;
use crate::counters::Counters;
use crate::disk::{Disk, DiskFile, Open};
use crate::meta::failed;
use crate::sync::{Mutex, locked};
use crate::table_sizes::table_sizes;
use crate::{StoreError, StoreOptions, parallel};

/// The longest time for which an entry waits for a checkpoint to begin.
const MAX_AGE: Duration = Duration::from_secs(30);
/// The files are removed after so long without a round.
const QUIET: Duration = Duration::from_secs(60);
/// The time without rounds after a failure.
const PAUSE: Duration = Duration::from_secs(10);
/// Nanoseconds by which a round may be later than the time with which a checkpoint began.
const SLACK: i64 = 60_000_000_000;

/// Calls [`Journal::restore`] for a log, and sees to it that nothing else is written to that meanwhile.
pub(crate) type Restore<'a> = &'a (dyn Fn(LogId) -> Result<(), StoreError> + Sync);

pub(crate) struct Journal {
    disk: Arc<dyn Disk>,
    options: StoreOptions,
    counters: Arc<Counters>,
    is_enabled: AtomicBool,
    /// A hint that the current file takes rounds.
    has_room: AtomicBool,
    checkpointing: Mutex<()>,
    files: Mutex<Files>,
    pending: Mutex<Pending>,
    suspects: Suspects,
}

#[derive(Default)]
struct Files {
    /// The file that takes rounds, and the other one if it has no entries.
    current: Option<JournalFile>,
    spare: Option<JournalFile>,
    /// The other one while it waits for its checkpoint.
    used: Option<JournalFile>,
    /// The files or the mark may be on the disk. Without a current file, no round begins until they are removed.
    may_exist: bool,
    /// The time of the current file's first round, or else of the last checkpoint.
    since: Timestamp,
    salts: fastrand::Rng,
}

/// The entries that may be nowhere else on the disk.
#[derive(Default)]
struct Pending {
    current: Entries,
    /// Those that the next checkpoint writes.
    earlier: Arc<Entries>,
}

impl Journal {
    /// Takes over what an earlier process has left. Changes no segment, and [`maintain`](Self::maintain) is due if anything was left.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        found: Found,
        options: &StoreOptions,
        counters: Arc<Counters>,
    ) -> Result<Journal, StoreError> {
        let (earlier, may_exist) = match disk.is_read_only() {
            true => (Entries::default(), false),
            false => files::take_over(&*disk, found)?,
        };
        let salts = options.seed.map_or_else(fastrand::Rng::new, |seed| fastrand::Rng::with_seed(!seed));
        Ok(Journal {
            is_enabled: AtomicBool::new(!disk.is_read_only()),
            disk,
            options: options.clone(),
            counters,
            has_room: AtomicBool::new(false),
            checkpointing: Mutex::default(),
            files: Mutex::new(Files { may_exist, salts, ..Files::default() }),
            suspects: Suspects::new(earlier.logs().collect()),
            pending: Mutex::new(Pending { earlier: Arc::new(earlier), ..Pending::default() }),
        })
    }

    /// Writes what an earlier process has left to the segments, and removes it. The caller has locked the directory.
    pub(crate) fn replay(disk: &dyn Disk, found: Found) -> Result<(), StoreError> {
        let (entries, may_exist) = files::take_over(disk, found)?;
        let suspects = Suspects::new(entries.logs().collect());
        for log in entries.logs() {
            entries::restore(disk, log, entries.of(log), &suspects)?;
            entries::write_durably(disk, log, entries.of(log), &suspects)?;
        }
        if may_exist { files::remove(disk) } else { Ok(()) }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    pub(crate) fn disable(&self) {
        self.is_enabled.store(false, Ordering::Relaxed);
    }

    pub(crate) fn may_exist(&self) -> bool {
        locked(&self.files).may_exist
    }

    /// Returns true if the log's segments may lack something.
    pub(crate) fn has(&self, log: LogId) -> bool {
        let pending = locked(&self.pending);
        pending.current.of(log).len() + pending.earlier.of(log).len() > 0
    }

    /// Makes sure that reading the log's segments finds all its entries. Recovery would take a missing one for the end of the log.
    /// Nothing else may be written to the log meanwhile.
    pub(crate) fn restore(&self, log: LogId) -> Result<(), StoreError> {
        entries::restore(&*self.disk, log, &self.entries_of(log), &self.suspects)
    }

    /// Returns the file from which readers get a segment. That of a suspect log may lack acknowledged records, for good if the disk has
    /// become read-only. They would be reported as damaged, and readers would go on without them.
    pub(crate) fn readable(&self, log: LogId, segment: Offset, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        if !self.suspects.contains(log) {
            return file;
        }
        let mut entries = self.entries_of(log);
        entries.retain(|entry| entry.segment == segment);
        overlay::patched(file, log, &entries)
    }

    fn entries_of(&self, log: LogId) -> Vec<Entry> {
        let pending = locked(&self.pending);
        [pending.earlier.of(log), pending.current.of(log)].concat()
    }

    /// Syncs a segment for its log. Fails also if a checkpoint was told of a failure instead.
    pub(crate) fn sync_segment(&self, log: LogId, file: &dyn DiskFile) -> io::Result<()> {
        if self.has(log) { self.suspects.turn(log).sync(file) } else { file.sync() }
    }

    /// Returns true if a round is likely to succeed, and creates the files for the first. Also returns the time until
    /// [`maintain`](Self::maintain) is due, if that has changed.
    pub(crate) fn prepare(&self, now: Timestamp) -> (bool, Option<Duration>) {
        if !self.is_enabled() {
            return (false, None);
        }
        // Another round may hold the files for its sync, and this one is to write its segments meanwhile.
        if self.has_room.load(Ordering::Relaxed) {
            return (true, None);
        }
        let mut files = locked(&self.files);
        let mut due_in = None;
        if !files.may_exist && self.can_begin() {
            (files.may_exist, files.since) = (true, now);
            match files::create(&*self.disk, &mut files.salts) {
                Ok(created) => ([files.current, files.spare], due_in) = (created.map(Some), Some(QUIET)),
                Err(error) => {
                    tracing::warn!(%error, "cannot create the commit journal: each channel syncs its own file for now");
                    due_in = Some(PAUSE);
                }
            }
        }
        let has_room = files.current.as_ref().is_some_and(|file| !file.is_full());
        self.has_room.store(has_room, Ordering::Relaxed);
        (has_room, due_in)
    }

    /// Makes the entries of a round durable. Returns as [`prepare`](Self::prepare) does. After a failure each log has to sync its own
    /// file. The entries may be on the disk all the same, so they stay pending.
    pub(crate) fn commit(&self, entries: Vec<(LogId, Entry)>, now: Timestamp) -> (bool, Option<Duration>) {
        let files = &mut *locked(&self.files);
        debug_assert!(files.is_consistent(), "the journal's files are in no state of the drawing");
        let open = files.current.as_mut().and_then(|file| Some((file.open(&*self.disk).ok()?, file)));
        let Some((open, file)) = open else {
            self.has_room.store(false, Ordering::Relaxed);
            return (false, None);
        };
        debug_assert!(locked(&self.pending).precedes(&entries), "a place in a segment is used twice");
        let is_first = !file.has_rounds();
        let (bytes, entries) = format::encode_round(file.salt(), entries);
        locked(&self.pending).current.extend(entries);
        let sync = |()| self.counters.time_sync(&*self.options.clock, || open.sync());
        let done = file.append(&*open, &bytes).and_then(sync).map_err(failed("writing", file.path()));
        let is_full = file.is_full();
        self.has_room.store(done.is_ok() && !is_full, Ordering::Relaxed);
        if let Err(error) = done {
            tracing::error!(%error, "the commit journal has failed: each channel syncs its own file for now");
            files.abandon();
            return (false, Some(PAUSE));
        }
        self.counters.round_done();
        if is_first {
            files.since = now;
        }
        if is_full {
            self.rotate(files);
            return (true, Some(Duration::ZERO));
        }
        (true, is_first.then_some(MAX_AGE))
    }

    /// Returns true if both files can grow to their full size.
    fn can_begin(&self) -> bool {
        let most = files::max_len();
        self.disk.max_file_len().is_none_or(|limit| limit >= most) && self.has_space(2 * most)
    }

    /// Returns true if these bytes leave the space that has to stay free.
    fn has_space(&self, bytes: u64) -> bool {
        self.disk.space().map_or(true, |space| space.free >= self.options.min_free(space.total) + bytes)
    }

    /// Lets the spare file take over, if there is one. The entries so far then wait for a checkpoint.
    fn rotate(&self, files: &mut Files) {
        if let Some(spare) = files.spare.take() {
            files.used = files.current.replace(spare);
            let mut pending = locked(&self.pending);
            debug_assert!(
                pending.earlier.is_empty(),
                "a file is used again before its entries are written back"
            );
            pending.close_current();
        }
    }

    /// Runs a checkpoint or removes the files, if that is due. Returns the time until it has to be called again.
    pub(crate) fn maintain(&self, now: Timestamp, restore: Restore<'_>) -> Option<Duration> {
        let due_in = self.do_due(now, restore);
        self.has_room.store(false, Ordering::Relaxed); // the next round looks again
        due_in
    }

    fn do_due(&self, now: Timestamp, restore: Restore<'_>) -> Option<Duration> {
        let _checkpointing = locked(&self.checkpointing);
        {
            let mut files = locked(&self.files);
            if files.used.is_none() && files.due_in(now)?.is_zero() {
                match files.current.as_ref().is_some_and(JournalFile::has_rounds) {
                    true => self.rotate(&mut files),
                    false => files.abandon(),
                }
            }
            if !self.has_space(0) {
                files.abandon();
            }
        }
        if let Err(error) = self.checkpoint(now, restore) {
            tracing::error!(%error, "cannot finish a checkpoint of the commit journal, which keeps its records; trying again");
            locked(&self.files).abandon();
            return Some(PAUSE);
        }
        locked(&self.files).due_in(now)
    }

    /// Writes all entries back and removes the files. No log may be written any more.
    pub(crate) fn close(&self) -> Result<(), StoreError> {
        let _checkpointing = locked(&self.checkpointing);
        self.disable();
        locked(&self.files).abandon();
        let checkpoint = || self.checkpoint(Timestamp::MIN, &|log| self.restore(log));
        // The first may be told of a failure that is long over. The second knows which logs are suspect.
        checkpoint().or_else(|error| if self.suspects.is_empty() { Err(error) } else { checkpoint() })
    }

    /// Writes the entries of the used file back and makes it the spare one, or those of abandoned files and removes them.
    fn checkpoint(&self, now: Timestamp, restore: Restore<'_>) -> Result<(), StoreError> {
        let (used, salt) = {
            let mut files = locked(&self.files);
            debug_assert!(files.is_consistent(), "the journal's files are in no state of the drawing");
            if !files.may_exist || files.spare.is_some() {
                return Ok(());
            }
            (files.used.take(), files.salts.u64(1..))
        };
        let entries = {
            let mut pending = locked(&self.pending);
            if used.is_none() {
                pending.close_current();
            }
            Arc::clone(&pending.earlier)
        };
        let write = |log, entries: &[Entry]| {
            if self.suspects.contains(log) {
                restore(log)?;
            }
            entries::write_durably(&*self.disk, log, entries, &self.suspects)
        };
        // Beside rounds, a checkpoint has time, and leaves most of the disk to them.
        let threads = match used {
            Some(_) => parallel::few_threads(self.options.commit, entries.logs().len()),
            None => parallel::many_threads(&self.options, entries.logs().len()),
        };
        let (left, written) = match entries.write_back(threads, write) {
            Ok(()) => (Entries::default(), Ok(())),
            Err((left, error)) => (left, Err(error)),
        };
        locked(&self.pending).earlier = Arc::new(left);
        written?;
        self.counters.checkpoint_done();
        let Some(mut file) = used else {
            debug_assert!(
                locked(&self.pending).current.is_empty(),
                "files are removed whose entries are nowhere else"
            );
            files::remove(&*self.disk)?;
            locked(&self.files).may_exist = false;
            return Ok(());
        };
        file.reset(&*self.disk, Open::Write, salt)?;
        let mut files = locked(&self.files);
        if let Some(has_rounds) = files.current.as_ref().map(JournalFile::has_rounds) {
            files.since = if has_rounds { files.since } else { now };
            files.spare = Some(file);
        }
        Ok(())
    }
}

impl Files {
    fn is_consistent(&self) -> bool {
        let others = usize::from(self.spare.is_some()) + usize::from(self.used.is_some());
        if self.current.is_some() { self.may_exist && others <= 1 } else { others == 0 }
    }

    /// Gives both files up. They are removed after the next checkpoint.
    fn abandon(&mut self) {
        (self.current, self.spare, self.used) = (None, None, None);
    }

    /// The time until a checkpoint or the removal of the files is due.
    fn due_in(&self, now: Timestamp) -> Option<Duration> {
        let limit = match &self.current {
            _ if !self.may_exist => return None,
            // A clock that was set back must not put a checkpoint off.
            Some(file) if self.used.is_none() && !file.is_full() && self.since <= now.plus_nanos(SLACK) => {
                if file.has_rounds() {
                    MAX_AGE
                } else {
                    QUIET
                }
            }
            _ => Duration::ZERO,
        };
        Some(limit.saturating_sub(now.since(self.since)))
    }
}

impl Pending {
    /// Returns true if each of these entries lies after all pending ones of its log.
    fn precedes(&self, entries: &[(LogId, Entry)]) -> bool {
        entries.iter().all(|(log, entry)| {
            let last = self.current.of(*log).last().or(self.earlier.of(*log).last());
            last.is_none_or(|last| (last.segment, last.end()) <= (entry.segment, entry.pos))
        })
    }

    fn close_current(&mut self) {
        let current = std::mem::take(&mut self.current);
        Arc::make_mut(&mut self.earlier).append(current);
    }
}

/// The most logs of a round. Two rounds may run at a time, and each keeps all its files open.
pub(crate) fn round_limit(options: &StoreOptions) -> usize {
    (options.max_open_files / 4).min(table_sizes().round_logs)
}
