//! The commit journal, with which many logs share one sync (spec/34-journal.md).
//!
//! A log is a series of files, its *segments*, and normally syncs the newest one before it acknowledges a batch of records. In a *round*,
//! each of many logs writes its batches to its segment and does not sync it. One write then adds all of them to the journal as *entries*,
//! and one sync makes them durable. A *checkpoint* later writes them to their segments again, and syncs those.
//!
//! **An acknowledged batch is always durable in its segment, or in a file of the journal.** Each step keeps that:
//!
//! | step | after a power cut before the next step |
//! |---|---|
//! | 1. The directory is marked, and both files are created. | Nothing depends on them yet. The next start removes them. |
//! | 2. The logs write to their segments. | Nothing is acknowledged. Recovery keeps the whole batches, and cuts a torn one. |
//! | 3. The round is written to the current file. | The same. A torn round fails its checksum, and is ignored. |
//! | 4. That file is synced, and the logs acknowledge. | The segments may have holes, which the next start fills from the entries. |
//! | 5. A checkpoint writes the entries to their segments, and syncs those. | The entries are still there, and are written once more. |
//! | 6. The file gets a new salt, which drops its rounds. | The segments have all its batches. |
//! | 7. Unused files are removed, and then the mark. | The next start removes what is left. |
//!
//! A log creates a segment durably before it writes a batch there. So an entry always finds its segment, unless that was removed on purpose.
//!
//! An entry only says which bytes belong where, and no place is used twice. So entries can be written again at any time and in any
//! order. What a start finds in the journal simply waits for the next checkpoint, and a log that is opened sooner [restores](Journal::restore)
//! its own entries.
//!
//! A checkpoint does not just sync the segments, because a log may have closed its file since, and the system then forgets that it failed
//! to write it. Where it may have failed, the log is [suspect](suspects), and its segments are first read from the disk again.
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the start, and rounds |
//! | `checkpoint` | checkpoints, and the end |
//! | `state` | which of the two files takes rounds, and what is due |
//! | `entries` | batches with their places, and writing them to their segments |
//! | `format` | the bytes of a journal's file |
//! | `files` | the two files, and the mark that keeps earlier releases out while they exist |
//! | `overlay` | reading segments together with their entries, without changing anything |
//! | `suspects` | the logs whose segments the system may have failed to write |
//!
//! Locks are taken in the order `checkpointing`, a channel's slot in the store, a log's writer, its turn among the suspects, `state`,
//! `pending`.

mod checkpoint;
mod entries;
mod files;
mod format;
mod overlay;
mod state;
mod suspects;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netchan_proto::{LogId, Offset, Timestamp};

pub(crate) use self::entries::Entry;
use self::entries::Pending;
pub use self::files::is_foreign;
pub(crate) use self::files::{Damage, Found, read, salvage};
use self::files::{JournalFile, Left};
pub(crate) use self::overlay::Overlay;
use self::state::{Files, MAX_AGE, PAUSE, QUIET, State};
use self::suspects::Suspects;
use crate::counters::Counters;
use crate::disk::{Disk, DiskFile};
use crate::meta::failed;
use crate::sync::{Mutex, locked};
use crate::table_sizes::table_sizes;
use crate::{StoreError, StoreOptions};

pub(crate) struct Journal {
    disk: Arc<dyn Disk>,
    options: StoreOptions,
    counters: Arc<Counters>,
    is_enabled: AtomicBool,
    /// A hint that the current file takes rounds.
    has_room: AtomicBool,
    /// Held for a whole checkpoint, while rounds go on in the other file.
    checkpointing: Mutex<()>,
    /// Held while a round is written and synced.
    state: Mutex<State>,
    pending: Mutex<Pending>,
    suspects: Suspects,
}

/// The result of [`Journal::prepare`].
#[derive(Clone, Copy)]
pub(crate) enum Prepared {
    /// A round is likely to succeed.
    Ready,
    /// The same, and the files were created for it.
    Created,
    /// The journal is off, full, or waits for its removal. Each log has to commit by itself.
    Unavailable,
    /// The same, because the files could not be created.
    Failed,
}

impl Prepared {
    pub(crate) fn takes_round(self) -> bool {
        matches!(self, Prepared::Ready | Prepared::Created)
    }

    /// The time until [`Journal::maintain`] is due, if that has changed.
    pub(crate) fn maintain_in(self) -> Option<Duration> {
        match self {
            Prepared::Ready | Prepared::Unavailable => None,
            Prepared::Created => Some(QUIET),
            Prepared::Failed => Some(PAUSE),
        }
    }
}

/// The result of [`Journal::commit`]. Unless it is `Durable`, each log has to sync its own file before it acknowledges anything.
#[derive(Clone, Copy)]
pub(crate) enum Committed {
    Durable {
        maintain_in: Option<Duration>,
    },
    /// Nothing was written, since no file takes rounds or it could not be opened.
    Unavailable,
    /// The write or the sync has failed.
    Failed,
}

impl Committed {
    /// The time until [`Journal::maintain`] is due, if that has changed.
    pub(crate) fn maintain_in(self) -> Option<Duration> {
        match self {
            Committed::Durable { maintain_in } => maintain_in,
            Committed::Unavailable => None,
            Committed::Failed => Some(PAUSE),
        }
    }
}

impl Journal {
    /// Takes over what an earlier process has left. Changes no segment, and [`maintain`](Self::maintain) is due if anything was left.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        found: Found,
        options: &StoreOptions,
        counters: Arc<Counters>,
    ) -> Result<Journal, StoreError> {
        // On a read-only disk, the store reads through an `Overlay` instead.
        let left = if disk.is_read_only() { Left::default() } else { files::take_over(&*disk, found)? };
        // The old files take no round, since their last one may be torn. So they stay as they are until all entries are written back.
        let files = if left.needs_removal { Files::Abandoned } else { Files::Absent };
        let salts = options.seed.map_or_else(fastrand::Rng::new, |seed| fastrand::Rng::with_seed(!seed));
        Ok(Journal {
            is_enabled: AtomicBool::new(!disk.is_read_only()),
            disk,
            options: options.clone(),
            counters,
            has_room: AtomicBool::new(false),
            checkpointing: Mutex::default(),
            state: Mutex::new(State { files, salts }),
            suspects: Suspects::new(left.entries.logs().collect()),
            pending: Mutex::new(Pending::with_earlier(left.entries)),
        })
    }

    /// Writes what an earlier process has left to the segments, and removes it. The caller has locked the directory.
    pub(crate) fn replay(disk: &dyn Disk, found: Found) -> Result<(), StoreError> {
        let Left { entries, needs_removal } = files::take_over(disk, found)?;
        let suspects = Suspects::new(entries.logs().collect());
        for log in entries.logs() {
            entries::restore(disk, log, entries.of(log), &suspects)?;
            entries::write_durably(disk, log, entries.of(log), &suspects)?;
        }
        // Only now do the segments have everything. After an error above, the files stay for the next attempt.
        if needs_removal {
            files::remove(disk)?;
        }
        Ok(())
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    pub(crate) fn disable(&self) {
        self.is_enabled.store(false, Ordering::Relaxed);
    }

    /// Returns true if the files or the mark may be on the disk.
    pub(crate) fn may_exist(&self) -> bool {
        !matches!(locked(&self.state).files, Files::Absent)
    }

    /// Returns true if the log has entries, so that its segments may lack something.
    pub(crate) fn has(&self, log: LogId) -> bool {
        locked(&self.pending).has(log)
    }

    /// Makes sure that reading the log's segments finds all its entries. Recovery would take a missing one for the end of the log.
    /// Nothing else may be written to the log meanwhile.
    pub(crate) fn restore(&self, log: LogId) -> Result<(), StoreError> {
        let entries = locked(&self.pending).of(log);
        entries::restore(&*self.disk, log, &entries, &self.suspects)
    }

    /// Returns the file from which readers get a segment. That of a suspect log may lack acknowledged records, for good if the disk has
    /// become read-only. They would be reported as damaged, and readers would go on without them.
    pub(crate) fn readable(&self, log: LogId, segment: Offset, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        if !self.suspects.contains(log) {
            return file;
        }
        let mut entries = locked(&self.pending).of(log);
        entries.retain(|entry| entry.segment == segment);
        overlay::patched(file, log, &entries)
    }

    /// Syncs a segment for its log. Fails also if a checkpoint was told of a failure instead.
    pub(crate) fn sync_segment(&self, log: LogId, file: &dyn DiskFile) -> io::Result<()> {
        // A checkpoint touches only the segments of logs with entries.
        if self.has(log) { self.suspects.turn(log).sync(file) } else { file.sync() }
    }

    /// Finds out whether a round can begin, and creates the files for the first one.
    pub(crate) fn prepare(&self, now: Timestamp) -> Prepared {
        if !self.is_enabled() {
            return Prepared::Unavailable;
        }
        // Another round may hold the lock for its sync, and this one is to write its segments meanwhile.
        if self.has_room.load(Ordering::Relaxed) {
            return Prepared::Ready;
        }
        let mut state = locked(&self.state);
        let prepared = match &state.files {
            Files::Absent if self.has_space_for_files() => self.create_files(&mut state, now),
            Files::InUse(pair) if !pair.current.is_full() => Prepared::Ready,
            _ => Prepared::Unavailable,
        };
        self.has_room.store(prepared.takes_round(), Ordering::Relaxed);
        prepared
    }

    fn create_files(&self, state: &mut State, now: Timestamp) -> Prepared {
        match files::create(&*self.disk, &mut state.salts) {
            Ok([current, spare]) => {
                state.files = Files::new(current, spare, now);
                Prepared::Created
            }
            Err(error) => {
                tracing::warn!(%error, "cannot create the commit journal: each channel syncs its own file for now");
                // The mark or one file may be there, and has to go before the next attempt.
                state.files = Files::Abandoned;
                Prepared::Failed
            }
        }
    }

    /// Makes the entries of a round durable. The logs have written the same batches to their segments.
    pub(crate) fn commit(&self, entries: Vec<(LogId, Entry)>, now: Timestamp) -> Committed {
        let mut state = locked(&self.state);
        let Files::InUse(pair) = &mut state.files else { return self.refuse_round() };
        let Ok(open) = pair.current.open(&*self.disk) else { return self.refuse_round() };
        let is_first = !pair.current.has_rounds();

        if let Err(error) = self.write_round(&mut pair.current, &*open, entries) {
            tracing::error!(%error, "the commit journal has failed: each channel syncs its own file for now");
            // A later sync of this file could succeed without writing what this one has lost.
            state.files.abandon();
            self.has_room.store(false, Ordering::Relaxed);
            return Committed::Failed;
        }
        self.counters.round_done();

        if is_first {
            pair.since = now;
        }
        let is_full = pair.current.is_full();
        self.has_room.store(!is_full, Ordering::Relaxed);
        if is_full {
            self.rotate(&mut state.files);
            return Committed::Durable { maintain_in: Some(Duration::ZERO) };
        }
        Committed::Durable { maintain_in: is_first.then_some(MAX_AGE) }
    }

    fn refuse_round(&self) -> Committed {
        self.has_room.store(false, Ordering::Relaxed);
        Committed::Unavailable
    }

    fn write_round(
        &self,
        file: &mut JournalFile,
        open: &dyn DiskFile,
        entries: Vec<(LogId, Entry)>,
    ) -> Result<(), StoreError> {
        debug_assert!(locked(&self.pending).precedes(&entries), "a place in a segment is used twice");
        let round = format::encode_round(file.salt(), entries);
        // Noted before the write, since even a failed one may reach the disk. A start would then find these entries, so their segments
        // have to agree with them.
        locked(&self.pending).add(round.entries);
        file.append(open, &round.bytes).map_err(failed("writing", file.path()))?;
        let synced = self.counters.time_sync(&*self.options.clock, || open.sync());
        synced.map_err(failed("writing", file.path()))
    }

    /// Lets the spare file take over, if there is one. The entries so far then wait for a checkpoint.
    fn rotate(&self, files: &mut Files) {
        if files.rotate() {
            let mut pending = locked(&self.pending);
            debug_assert!(
                pending.earlier.is_empty(),
                "a file is used again before its entries are written back"
            );
            pending.close_current();
        }
    }

    /// Returns true if both files can grow to their full size.
    fn has_space_for_files(&self) -> bool {
        let most = files::max_len();
        self.disk.max_file_len().is_none_or(|limit| limit >= most) && self.has_space(2 * most)
    }

    /// Returns true if these bytes leave the space that has to stay free.
    fn has_space(&self, bytes: u64) -> bool {
        self.disk.space().map_or(true, |space| space.free >= self.options.min_free(space.total) + bytes)
    }
}

/// The most logs of a round. Two rounds may run at a time, and each keeps all its files open.
pub(crate) fn round_limit(options: &StoreOptions) -> usize {
    (options.max_open_files / 4).min(table_sizes().round_logs)
}
