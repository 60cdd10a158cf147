//! Keeps the files of unsent generations open, and copies an export that waits, since the next one may overwrite it.

use std::io;

use super::{Context, Log};
use crate::disk::{MINUTE, Stat, between};
use crate::event::EventKind;
use crate::fs::content::Content;
use crate::fs::snapshot::{Held, Snapshot};
use crate::ledger::{Generation, Ledger, Location, State};
use crate::plan::Role;

/// Files of each log that are kept open whatever their size.
const ALWAYS_HELD: usize = 2;

/// Bytes of all further files and copies. Each counts as at least `MIN_BYTES`, which limits their descriptors to 128.
pub(crate) const MAX_HELD_BYTES: u64 = 256 << 20;
const MIN_BYTES: u64 = 2 << 20;

/// Bytes of the largest export that is copied.
const MAX_COPIED: u64 = 16 << 20;

impl Log {
    /// Returns its share of [`MAX_HELD_BYTES`].
    pub(crate) fn held_bytes(&self) -> u64 {
        let (copies, files) =
            (self.held.iter().filter(|it| it.is_copy), self.held.iter().filter(|it| !it.is_copy));
        let size = |held: &Held| {
            self.ledger.index(held.generation).map_or(0, |at| self.ledger.generations[at].version.size)
        };
        copies.chain(files.skip(ALWAYS_HELD)).map(|held| size(held).max(MIN_BYTES)).sum()
    }

    /// Closes the files of the generations that `is_over` selects.
    pub(super) fn release(&mut self, is_over: impl Fn(&Generation) -> bool) {
        for generation in self.ledger.generations.iter_mut().filter(|it| is_over(it)) {
            self.held.retain(|held| held.generation != generation.number);
            generation.has_file &= generation.location != Location::Held;
        }
        self.held.shrink_to_fit();
    }

    /// Fits the open files to an aligned ledger, whose generations are in these `files` of a snapshot.
    pub(super) fn realign_held(&mut self, ledger: &Ledger, snapshot: &Snapshot, files: &[Option<usize>]) {
        // An overwritten file is of no use any more beside its copy.
        for used in files.iter().flatten().filter_map(|file| snapshot.held.get(file)) {
            self.held.retain(|held| held.generation != used.generation || held.is_copy == used.is_copy);
        }
        // Nor is the backup that an editor has left.
        for (at, file) in snapshot.files.iter().enumerate() {
            if file.role == Role::Renamed && !files.contains(&Some(at)) {
                self.held.retain(|held| held.is_copy || held.stat.id != file.stat.id);
            }
        }
        // A log that was empty or is truncated may be another generation now.
        for held in self.held.iter_mut().filter(|held| !held.is_copy) {
            let owner =
                ledger.generations.iter().rfind(|it| it.is_in_place() && it.version.id == held.stat.id);
            held.generation = owner.map_or(held.generation, |it| it.number);
        }
    }

    /// Opens and closes files after a look, within the `room` that is left. A log that `is_stalled` gets no answers from the channel.
    pub(crate) fn hold(&mut self, cx: &mut Context, room: &mut u64, is_stalled: bool) {
        if self.sight.is_stale {
            return;
        }
        let (now, ledger) = (cx.disk.now(), &self.ledger);
        self.held.retain(|held| {
            let is_useful = |it: &Generation| {
                it.version.id == held.stat.id
                    && (!held.is_copy || it.unsent() > 0 || it.location == Location::Held)
            };
            ledger.index(held.generation).is_some_and(|at| is_useful(&ledger.generations[at]))
        });
        // A writer may add late lines to a deleted file. It is closed after a while, to free its space.
        let last_done = ledger.generations.iter().rfind(|it| it.state == State::Done).map(|it| it.number);
        let is_wanted = |it: &Generation| match it.state {
            State::Pending if it.unsent() > 0 || it.location != Location::Held => true,
            State::Done if Some(it.number) != last_done => false,
            state => state.is_followed() && between(now, it.quiet_since) < MINUTE,
        };
        self.release(|it| !it.has_file || !is_wanted(it));
        self.drop_unused_reader();
        for at in 0..self.ledger.generations.len() {
            let it = &self.ledger.generations[at];
            if it.state != State::Pending || !it.has_file {
                continue;
            }
            let is_open = self.held.iter().any(|held| held.generation == it.number);
            let is_free = self.held.iter().filter(|held| !held.is_copy).count() < ALWAYS_HELD;
            let cost = if is_free { 0 } else { it.version.size.max(MIN_BYTES) };
            // A file that cannot be opened or copied is reported if it is lost.
            if !is_open
                && cost <= *room
                && let Ok(Content { file, .. }) = self.content(cx, at)
                && let Ok(stat) = file.stat()
            {
                self.held.push(Held { generation: it.number, file, stat, is_copy: false });
                *room -= cost;
            }
            let waits = it.unsent() > 0 && (is_stalled || cx.options.is_complete && it.rest().is_some());
            match it.location {
                Location::Head if waits && cx.options.is_export(&self.ledger.path) => {
                    drop(self.copy(cx, at, room))
                }
                Location::Held if waits && is_stalled => self.report_once(cx, EventKind::Held),
                _ => {}
            }
        }
    }

    /// Copies what the follower's copy of a generation lacks. Like any file, the copy is used only if it has the generation's hashes.
    fn copy(&mut self, cx: &Context, at: usize, room: &mut u64) -> io::Result<()> {
        let (it, Some(store)) = (&self.ledger.generations[at], &cx.store) else { return Ok(()) };
        let (size, known) =
            (it.version.size, self.held.iter().position(|held| held.generation == it.number && held.is_copy));
        let start = known.map_or(0, |known| self.held[known].stat.size);
        let cost = size.max(MIN_BYTES).saturating_sub(known.map_or(0, |_| start.max(MIN_BYTES)));
        if size > MAX_COPIED || size <= start || cost > *room {
            return Ok(());
        }
        let original = Content { is_gzip: false, ..self.content(cx, at)? };
        let bytes = original.before(size, usize::try_from(size - start).unwrap_or_default())?;
        let stat = Stat { size, ..original.file.stat()? };
        let file =
            known.map_or_else(|| cx.disk.temporary(&store.root), |known| Ok(self.held.remove(known).file))?;
        file.write(start, &bytes)?;
        self.held.push(Held { generation: it.number, file, stat, is_copy: true });
        *room -= cost;
        Ok(())
    }
}
