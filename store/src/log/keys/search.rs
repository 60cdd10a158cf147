//! Searches the runs of a log for the places of records. Each run answers from its table, from its file, or from a table that is built
//! again, so a missing or damaged file costs only time.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::limits::MAX_LISTED_KEYS;
use netchan_proto::{Offset, Position, Timestamp};

use super::bloom;
use super::file::{self, Head, Pages};
use super::reader::Reader;
use super::run::{Hole, Run, RunState};
use super::table::{Key, Place, Table};
use crate::LogError;
use crate::disk::{DiskFile, Open};
use crate::error::is_short_of_files;
use crate::log::handle::LogCore;
use crate::sync::locked;

/// Runs of one log that keep their two files open. Opening a file may block, so a lookup in any other run takes a thread.
const MAX_OPEN_RUNS: usize = 64;
/// A search for more keys than this reads [`READ_AHEAD`] bytes of a file at a time.
const FEW_KEYS: usize = 64;
const READ_AHEAD: usize = 32 << 10;

/// Why a search has no answer.
pub(super) enum Stop {
    /// It would have to block, has done its share of the work, or was overtaken by a removal. The next attempt gets further.
    Later,
    Failed(LogError),
}

impl From<LogError> for Stop {
    fn from(error: LogError) -> Stop {
        if matches!(error, LogError::Trimmed { .. }) { Stop::Later } else { Stop::Failed(error) }
    }
}

/// The records that a search answers for, and the runs that have them all.
pub(super) struct View {
    pub(super) first: Offset,
    pub(super) end: Position,
    pub(super) runs: Arc<[Arc<Run>]>,
}

impl View {
    /// The runs that may have records from `from` to the end.
    pub(super) fn runs_from(&self, from: Offset) -> &[Arc<Run>] {
        let end = self.runs.partition_point(|run| run.first.offset < self.end.offset);
        let start = self.runs.partition_point(|run| run.first.offset <= from).saturating_sub(1);
        if from < self.end.offset { &self.runs[start.min(end)..end] } else { &[] }
    }

    /// A hole of the run between `from` and the end. Ask after the run was searched, since building its table finds them.
    pub(super) fn hole(&self, run: &Run, from: Offset) -> Option<Hole> {
        run.lock().hole.filter(|hole| hole.to > from && hole.from < self.end.offset)
    }
}

/// One attempt to use a log's index.
pub(super) struct Search<'a> {
    pub(super) log: &'a LogCore,
    pub(super) may_block: bool,
    pub(super) now: Timestamp,
}

/// The keys of a run.
enum Source<'a> {
    Table(&'a Table),
    File(&'a mut FileSource<'a>),
}

/// A run's file, which is not opened while its filter has the answers.
struct FileSource<'a> {
    search: &'a Search<'a>,
    run: &'a Arc<Run>,
    head: Head,
    filter: Option<Bytes>,
    ahead: usize,
    pages: Option<Pages>,
}

impl FileSource<'_> {
    fn pages(&mut self) -> io::Result<&mut Pages> {
        let pages = match self.pages.take() {
            Some(pages) => pages,
            None => Pages::new(self.head, self.search.key_file(self.run)?, self.search.may_block, self.ahead),
        };
        Ok(self.pages.insert(pages))
    }

    #[inline]
    fn find(&mut self, key: &Key<'_>) -> io::Result<Option<file::Stored>> {
        match &self.filter {
            Some(filter) if !bloom::may_have(filter, key.hash) => Ok(None),
            _ => self.pages()?.find(key),
        }
    }
}

impl Source<'_> {
    #[inline]
    fn newest(&mut self, key: &Key<'_>, end: Offset) -> io::Result<Option<Place>> {
        match self {
            Source::Table(table) => Ok(table.places(key).find(|place| place.offset < end)),
            Source::File(file) => {
                file.find(key)?.map_or(Ok(None), |stored| file.pages()?.newest(stored, end))
            }
        }
    }

    /// The newest comes first.
    fn places(&mut self, key: &Key<'_>) -> io::Result<Vec<Place>> {
        match self {
            Source::Table(table) => Ok(table.places(key).collect()),
            Source::File(file) => {
                file.find(key)?.map_or(Ok(Vec::new()), |stored| file.pages()?.places(stored))
            }
        }
    }

    /// The name of each key with its newest record before `end`. It may stop after more than `most` keys.
    fn each_key(&mut self, end: Offset, most: usize) -> io::Result<Vec<(Vec<u8>, Option<Place>)>> {
        match self {
            Source::Table(table) => {
                let newest = |number| table.places_at(number).find(|place| place.offset < end);
                let numbers = (0..table.entries().len()).take(most + 1);
                Ok(numbers.map(|number| (table.name(number).to_vec(), newest(number))).collect())
            }
            Source::File(file) => {
                let pages = file.pages()?;
                pages
                    .all(most)?
                    .into_iter()
                    .map(|(name, stored)| Ok((name, pages.newest(stored, end)?)))
                    .collect()
            }
        }
    }
}

impl<'a> Search<'a> {
    pub(super) fn new(log: &'a LogCore, may_block: bool) -> Search<'a> {
        log.usage.touch();
        Search { log, may_block, now: log.now() }
    }

    /// Passes only if the search may block.
    pub(super) fn block(&self) -> Result<(), Stop> {
        if self.may_block { Ok(()) } else { Err(Stop::Later) }
    }

    /// Brings the index up to the visible end. An answer from less would take a key for absent.
    pub(super) fn view(&self) -> Result<View, Stop> {
        let state = locked(&self.log.state);
        state.check_index()?;
        let first = state.first();
        let offset = state.visible();
        let end = Position { log: self.log.id, epoch: state.epochs.before(offset), offset };
        drop(state);
        self.catch_up(end.offset)?;
        let runs = self.log.keys.runs();
        // The cleaner may have moved a record beyond the end, and removed its run.
        let is_kept = locked(&self.log.state).segments[0].base <= first;
        // Or the index was turned off meanwhile.
        let reaches_end = runs.last().is_some_and(|run| run.lock().span.end.offset >= end.offset);
        if is_kept && (reaches_end || first == end.offset) {
            Ok(View { first, end, runs })
        } else {
            Err(Stop::Later)
        }
    }

    /// The newest record of each key, if that is at or after `from`. Many keys should be sorted by their hashes.
    pub(super) fn newest(
        &self,
        view: &View,
        keys: &[Key<'_>],
        from: Offset,
    ) -> Result<Vec<Option<Place>>, Stop> {
        let mut places = vec![None; keys.len()];
        let mut missing: Vec<usize> = (0..keys.len()).collect();
        for run in view.runs_from(from).iter().rev() {
            if missing.is_empty() {
                break;
            }
            let ((), hole) = self.read(run, missing.len() > FEW_KEYS, |mut source| {
                for at in &missing {
                    places[*at] = source.newest(&keys[*at], view.end.offset)?;
                }
                Ok(())
            })?;
            // Damage matters only after the record that was found for a key, since it may hide a newer one.
            let oldest = missing
                .iter()
                .map(|at| places[*at].map_or(from, |place: Place| place.offset.max(from)))
                .min();
            self.check_hole(view, run, hole, oldest.unwrap_or(from))?;
            missing.retain(|at| places[*at].is_none());
        }
        Ok(places.into_iter().map(|place| place.filter(|place| place.offset >= from)).collect())
    }

    /// The records of a key in one run from `from` on, the oldest first.
    pub(super) fn places(
        &self,
        view: &View,
        run: &Arc<Run>,
        key: &Key<'_>,
        from: Offset,
    ) -> Result<Vec<Place>, Stop> {
        let (mut places, hole) = self.read(run, false, |mut source| source.places(key))?;
        self.check_hole(view, run, hole, from)?;
        places.retain(|place| (from..view.end.offset).contains(&place.offset));
        places.reverse();
        Ok(places)
    }

    /// The newest record of each key, the oldest first.
    pub(super) fn each_key(&self, view: &View) -> Result<Vec<Place>, Stop> {
        let mut newest: HashMap<Vec<u8>, Option<Place>> = HashMap::new();
        for run in view.runs_from(view.first).iter().rev() {
            let (keys, hole) =
                self.read(run, true, |mut source| source.each_key(view.end.offset, MAX_LISTED_KEYS))?;
            self.check_hole(view, run, hole, view.first)?;
            for (name, place) in keys {
                let known = newest.entry(name).or_default();
                *known = known.or(place);
            }
            if newest.len() > MAX_LISTED_KEYS {
                return Err(LogError::TooManyKeys.into());
            }
        }
        let mut places: Vec<Place> =
            newest.into_values().flatten().filter(|place| place.offset >= view.first).collect();
        places.sort_unstable_by_key(|place| place.offset);
        Ok(places)
    }

    /// Fails if damage may hide a record from `from` on.
    fn check_hole(&self, view: &View, run: &Run, hole: Option<Hole>, from: Offset) -> Result<(), Stop> {
        match hole.filter(|hole| hole.to > from && hole.from < view.end.offset) {
            Some(Hole { from, to }) => {
                Err(LogError::Damaged { log: self.log.id, path: run.segment.path.clone(), from, to }.into())
            }
            None => Ok(()),
        }
    }

    /// Has `look` read the keys of a run, and returns its result with the run's hole. It is called again if the file fails.
    fn read<T>(
        &self,
        run: &Arc<Run>,
        is_thorough: bool,
        mut look: impl FnMut(Source<'_>) -> io::Result<T>,
    ) -> Result<(T, Option<Hole>), Stop> {
        run.touch(self.now);
        let mut state = run.lock();
        if let (None, Some(head)) = (&state.table, state.head) {
            let filter = state.filter.clone();
            let hole = state.hole;
            drop(state);
            let ahead = if is_thorough { READ_AHEAD } else { 0 };
            let found = self.filter(run, head, filter).and_then(|filter| {
                look(Source::File(&mut FileSource { search: self, run, head, filter, ahead, pages: None }))
            });
            match found {
                Ok(found) => return Ok((found, hole)),
                Err(error) => self.drop_file(run, error)?,
            }
            state = run.lock();
        }
        let table = match &state.table {
            Some(table) => table,
            None => {
                drop(state);
                let table = self.rebuild(run)?;
                let found = look(Source::Table(&table)).map_err(|error| self.failed(run, error))?;
                return Ok((found, run.lock().hole));
            }
        };
        let found = look(Source::Table(table));
        let hole = state.hole;
        drop(state);
        Ok((found.map_err(|error| self.failed(run, error))?, hole))
    }

    /// The run's Bloom filter, if it is `known` or the budget has room for it.
    fn filter(&self, run: &Arc<Run>, head: Head, known: Option<Bytes>) -> io::Result<Option<Bytes>> {
        if known.is_some() || !self.log.env.key_memory.make_room(head.filter_len, self.now) {
            return Ok(known);
        }
        let filter = head.filter(&mut Reader::new(self.key_file(run)?, self.may_block))?;
        let mut state = run.lock();
        state.filter = Some(filter.clone());
        run.charge(&mut state);
        Ok(Some(filter))
    }

    /// Gives up a file that cannot be read, unless it may be intact.
    fn drop_file(&self, run: &Arc<Run>, error: io::Error) -> Result<(), Stop> {
        self.block()?;
        if is_short_of_files(&error) {
            return Err(self.failed(run, error));
        }
        let file = file::name(run.first.offset);
        tracing::info!(channel = %self.log.name, file, %error, "cannot use a file of the index; reading its records again");
        let mut state = run.lock();
        state.head = None;
        state.filter = None;
        state.key_file = None;
        run.charge(&mut state);
        Ok(())
    }

    pub(super) fn failed(&self, run: &Run, error: io::Error) -> Stop {
        if self.may_block { self.log.read_error(&run.segment, error).into() } else { Stop::Later }
    }

    pub(super) fn key_path(&self, run: &Run) -> String {
        format!("{}/{}", self.log.dir, file::name(run.first.offset))
    }

    fn key_file(&self, run: &Arc<Run>) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = &run.lock().key_file {
            return Ok(Arc::clone(file));
        }
        if !self.may_block {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let file = self.log.env.disk.open(&self.key_path(run), Open::Read)?;
        self.keep_open(run, |state| state.key_file = Some(Arc::clone(&file)));
        Ok(file)
    }

    /// A reader of the run's segment.
    pub(super) fn segment(&self, run: &Arc<Run>) -> Result<Reader, Stop> {
        let open = run.lock().segment_file.clone();
        if let Some(file) = open.or_else(|| run.segment.open_file()) {
            return Ok(Reader::new(file, self.may_block));
        }
        self.block()?;
        let file = self.log.open_segment(&run.segment)?;
        // An open file would keep its space on the volume after its eviction.
        if self.log.env.local_size().is_none() {
            self.keep_open(run, |state| state.segment_file = Some(Arc::clone(&file)));
        }
        Ok(Reader::new(file, true))
    }

    /// Has `keep` store a file in the run, and closes those of another run if the log has too many.
    fn keep_open(&self, run: &Arc<Run>, keep: impl FnOnce(&mut RunState)) {
        keep(&mut run.lock());
        let most = (self.log.env.options.max_open_files / 8).min(MAX_OPEN_RUNS);
        let mut open = locked(&self.log.keys.open_runs);
        open.retain(|known| known.strong_count() > 0 && !std::ptr::eq(known.as_ptr(), &raw const **run));
        open.push_back(Arc::downgrade(run));
        let oldest = if open.len() > most { open.pop_front() } else { None };
        drop(open);
        if let Some(oldest) = oldest.and_then(|oldest| oldest.upgrade()) {
            oldest.close_files();
        }
        self.log.enter_cache();
    }
}
