//! Adds a log's visible records to its runs, and writes the files of closed runs.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use netchan_proto::Offset;
use netchan_proto::batch::compression::CompressionError;
use netchan_proto::batch::{Batch, BatchError, BatchHeader, BatchKind, HEADER_LEN, header_crc};

use super::file::{self, HEAD_LEN, Head};
use super::reader::Reader;
use super::run::{Hole, Run, RunState};
use super::search::{Search, Stop};
use super::state::Saving;
use super::table::{Key, Place, Table};
use crate::disk::{Open, if_found};
use crate::log::read::{Extent, after_damage};
use crate::log::scan::Location;
use crate::sync::locked;

/// Bytes that are read at once. Between two pieces, other searches have their turn.
const PIECE: u64 = 1 << 20;
/// Bytes after which a search stops building, so that a large log does not keep a thread for minutes.
const STEP: u64 = 64 << 20;
/// The most bytes that a search adds without blocking: about 100 microseconds of work.
const MAX_AT_ONCE: u64 = 128 << 10;

/// The contents of the place where a batch should begin.
enum Found {
    Batch(Batch),
    /// The next intact batch begins here.
    Damage(Location),
}

impl Search<'_> {
    /// Adds records until the index has those before `target`.
    pub(super) fn catch_up(&self, target: Offset) -> Result<(), Stop> {
        let index = &self.log.keys;
        let mut bytes = 0;
        while index.end() < target {
            if bytes >= STEP {
                return Err(Stop::Later);
            }
            let building = match self.may_block {
                true => locked(&index.building),
                false => index.building.try_lock().map_err(|_| Stop::Later)?,
            };
            if !index.is_on() {
                return Err(Stop::Later);
            }
            // Another search may have added them while this one waited for the lock.
            if index.end() < target {
                let read = self.advance()?;
                let _ = index
                    .backlog
                    .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| Some(left.saturating_sub(read)));
                bytes += read;
            }
            drop(building);
            if self.may_block && bytes > 0 {
                self.save_runs();
            }
        }
        Ok(())
    }

    /// Begins a run, or adds a piece to the last one. Returns the bytes that were read.
    fn advance(&self) -> Result<u64, Stop> {
        let index = &self.log.keys;
        let first = locked(&self.log.state).first();
        let extent = self.log.extent(index.end().max(first))?;
        let last = index.runs().last().cloned();
        let mut start = None;
        if let Some(run) = last {
            let mut state = run.lock();
            let is_of_segment = Arc::ptr_eq(&run.segment, &extent.segment);
            if is_of_segment && !state.is_closed {
                drop(state);
                return self.extend(&run, &extent);
            }
            state.is_closed = true;
            start = is_of_segment.then_some(state.span.end);
        }
        self.block()?;
        self.begin_run(&extent, start).map(|()| 0)
    }

    /// Adds a run that begins at `start`, or with its segment.
    fn begin_run(&self, extent: &Extent, start: Option<Location>) -> Result<(), Stop> {
        let log = self.log;
        let segment = &extent.segment;
        let head = segment.head(&*log.env.disk).map_err(|error| log.read_error(segment, error))?;
        // Without a head, the bytes at the beginning look like damage, and the first batch is found behind it.
        let first =
            start.unwrap_or(Location { offset: segment.base, pos: head.map_or(0, |head| head.data_start) });
        let run = Run::new(Arc::clone(segment), first, Arc::clone(&log.env.key_memory));
        let is_lost = head.is_some_and(|head| head.lost_to.is_some());
        let saved = if is_lost { None } else { self.saved_head(&run, extent)? };
        let mut state = run.lock();
        if let Some(saved) = saved {
            state.span = saved.span;
            state.head = Some(saved);
            state.is_closed = true;
        } else {
            state.table = Some(Arc::new(Table::new(first)));
        }
        if is_lost {
            state.hole = Some(Hole { from: first.offset, to: extent.end });
            state.span.end.offset = extent.end;
            state.is_closed = true;
        }
        let end = state.span.end.offset;
        drop(state);
        let mut runs = locked(&log.keys.runs);
        let is_first = runs.is_empty();
        *runs = runs.iter().cloned().chain([run]).collect();
        drop(runs);
        // This comes after the run is in the list, since a search that sees the new end relies on finding it there.
        log.keys.end.store(end.0, Ordering::Release);
        if let Ok(mut saving) = log.keys.saving.try_lock() {
            *saving = Saving::On;
        }
        if is_first {
            // An earlier release removes segments without these files.
            log.remove_key_files(segment.base);
        }
        Ok(())
    }

    /// The head of the run's file, if the segment still has the batches for which it was written. A power cut may have taken those
    /// and left the file, and other records may have their offsets now.
    fn saved_head(&self, run: &Arc<Run>, extent: &Extent) -> Result<Option<Head>, Stop> {
        let read = || -> io::Result<Option<Head>> {
            let file = self.log.env.disk.open(&self.key_path(run), Open::Read)?;
            let len = file.size()?;
            let bytes = Reader::new(file, true).get(0, HEAD_LEN, 0)?;
            Ok(Head::decode(&bytes, len, self.log.id, run.first))
        };
        let Some(head) = read().ok().flatten().filter(|head| head.span.end.offset <= extent.end) else {
            return Ok(None);
        };
        let span = head.span;
        let bytes =
            self.segment(run)?.get(span.last_pos, HEADER_LEN, 0).map_err(|error| self.failed(run, error))?;
        let is_last = |header: BatchHeader| {
            Location { offset: header.base_offset, pos: span.last_pos }.after(&header) == span.end
                && header_crc(&bytes) == span.last_crc
        };
        Ok(self.header(&bytes).is_some_and(is_last).then_some(head))
    }

    /// Adds the next piece of the segment to a run, and returns its length.
    fn extend(&self, run: &Arc<Run>, extent: &Extent) -> Result<u64, Stop> {
        let start = run.lock().span.end;
        let left = extent.end_pos.saturating_sub(start.pos);
        if left > MAX_AT_ONCE {
            self.block()?;
        }
        let mut reader = self.segment(run)?;
        let ahead = left.min(PIECE) as usize;
        let mut at = start;
        while at.offset < extent.end && at.pos - start.pos < PIECE {
            let found = self.next(run, &mut reader, extent, at, ahead)?;
            let mut state = run.lock();
            // The budget may have taken the table. The run grows all the same, and the next search builds all of it.
            let RunState { table, hole, span, .. } = &mut *state;
            let added = self.add(table.as_mut().map(Arc::make_mut), hole, at, &found);
            let next = match added {
                Ok(next) => next,
                Err(error) => {
                    drop(state);
                    return Err(self.failed(run, error));
                }
            };
            if let Found::Batch(batch) = &found {
                span.last_pos = at.pos;
                span.last_crc = header_crc(batch.stored());
            }
            at = next;
            span.end = at;
            let ends_closed_segment = extent.end_pos == u64::MAX && at.offset >= extent.end;
            state.is_closed = state.is_full() || ends_closed_segment;
            run.charge(&mut state);
            self.log.keys.end.store(at.offset.0, Ordering::Release);
            if state.is_closed {
                break;
            }
        }
        run.touch(self.now);
        self.log.env.key_memory.shrink(&**run, self.now);
        Ok((at.pos - start.pos).min(STEP))
    }

    /// Reads the records of a run that has neither a table nor a file.
    pub(super) fn rebuild(&self, run: &Arc<Run>) -> Result<Arc<Table>, Stop> {
        self.block()?;
        let building = locked(&self.log.keys.building);
        let end = run.lock().span.end;
        let extent = Extent { segment: Arc::clone(&run.segment), end: end.offset, end_pos: end.pos };
        let mut table = Table::new(run.first);
        let mut hole = None;
        let mut at = run.first;
        let mut reader = self.segment(run)?;
        while at.offset < end.offset && at.pos < end.pos {
            let found = self.next(run, &mut reader, &extent, at, (end.pos - at.pos).min(PIECE) as usize)?;
            at =
                self.add(Some(&mut table), &mut hole, at, &found).map_err(|error| self.failed(run, error))?;
        }
        let table = Arc::new(table);
        let mut state = run.lock();
        state.table = Some(Arc::clone(&table));
        state.hole = hole.or(state.hole);
        run.charge(&mut state);
        drop(state);
        drop(building);
        self.log.env.key_memory.shrink(&**run, self.now);
        Ok(table)
    }

    fn next(
        &self,
        run: &Run,
        reader: &mut Reader,
        extent: &Extent,
        at: Location,
        ahead: usize,
    ) -> Result<Found, Stop> {
        let failed = |error| self.failed(run, error);
        let bytes = reader.get(at.pos, HEADER_LEN, ahead).map_err(failed)?;
        let Some(header) = self.header(&bytes).filter(|header| header.base_offset == at.offset) else {
            self.block()?;
            let next = self.log.next_intact(reader.file(), extent, at).map_err(failed)?;
            return Ok(Found::Damage(after_damage(extent, next).0));
        };
        let stored = reader.get(at.pos, header.stored_len(), ahead).map_err(failed)?;
        Ok(Batch::verify_body(header, stored).map_or(Found::Damage(at.after(&header)), Found::Batch))
    }

    pub(super) fn header(&self, bytes: &Bytes) -> Option<BatchHeader> {
        let header = BatchHeader::decode(bytes.first_chunk()?, &self.log.id.0).ok()?;
        (header.kind == BatchKind::Data && !header.sparse).then_some(header)
    }

    /// Adds what was found `at` a location to a table or to a hole, and returns the next location.
    fn add(
        &self,
        table: Option<&mut Table>,
        hole: &mut Option<Hole>,
        at: Location,
        found: &Found,
    ) -> io::Result<Location> {
        let next = match found {
            Found::Batch(batch) => at.after(batch.header()),
            Found::Damage(next) => *next,
        };
        let is_intact = match (found, table) {
            // A damaged head of a segment hides no record.
            (Found::Damage(_), _) => next.offset == at.offset,
            (Found::Batch(batch), Some(table)) => self.add_keys(table, at, batch)?,
            (Found::Batch(_), None) => true,
        };
        if !is_intact {
            let from = hole.map_or(at.offset, |hole| hole.from);
            *hole = Some(Hole { from, to: next.offset });
        }
        Ok(next)
    }

    /// Returns false if some of the batch's records cannot be decoded.
    fn add_keys(&self, table: &mut Table, at: Location, batch: &Batch) -> io::Result<bool> {
        let len = batch.stored().len();
        let mut records = batch.records();
        while let Some(record) = records.next_if(|_, _| true) {
            if let Some(key) = record.key() {
                table.add(&Key::new(self.log.id, key), Place { offset: record.offset, pos: at.pos, len });
            }
        }
        let Some(Err(error)) = records.next() else { return Ok(true) };
        check_codec(error)?;
        Ok(false)
    }

    /// Drops the runs of removed segments, and moves the tables of closed runs into files.
    pub(super) fn save_runs(&self) {
        let index = &self.log.keys;
        let Ok(mut saving) = index.saving.try_lock() else { return };
        let state = locked(&self.log.state);
        let oldest = state.segments[0].base;
        let may_write = state.check_index().is_ok() && !self.log.env.is_read_only;
        drop(state);
        let runs = {
            let mut runs = locked(&index.runs);
            if runs.first().is_some_and(|run| run.segment.base < oldest) {
                *runs = runs.iter().filter(|run| run.segment.base >= oldest).cloned().collect();
            }
            Arc::clone(&runs)
        };
        if !may_write || *saving == Saving::Failed {
            return;
        }
        for run in runs.iter() {
            if let Err(error) = self.save(run) {
                tracing::debug!(channel = %self.log.name, %error, "cannot write a file of the index; keeping it in memory");
                let _ = self.log.env.disk.remove_file(&self.key_path(run));
                *saving = Saving::Failed;
                return;
            }
        }
    }

    fn save(&self, run: &Arc<Run>) -> io::Result<()> {
        let state = run.lock();
        let RunState { is_closed: true, hole: None, head: None, table: Some(table), .. } = &*state else {
            return Ok(());
        };
        let table = Arc::clone(table);
        let span = state.span;
        drop(state);
        let (head, bytes) = file::encode(self.log.id, span, &table);
        // Records need the last space of the volume more than a cache does. These files stay when their segments are evicted.
        let for_segments = self.log.env.local_size().unwrap_or(0).saturating_mul(2);
        if self.log.env.volume_shortfall(for_segments.saturating_add(bytes.len() as u64)) > 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let disk = &*self.log.env.disk;
        let path = self.key_path(run);
        if_found(disk.remove_file(&path))?;
        // It is not synced. What a power cut leaves of it fails its checksums, and the records are then read again.
        disk.open(&path, Open::CreateNew)?.write_all_at(&[IoSlice::new(&bytes)], 0)?;
        let mut state = run.lock();
        state.head = Some(head);
        state.table = None;
        run.charge(&mut state);
        Ok(())
    }
}

/// Fails if the records of a batch are intact, and this build lacks their compression.
pub(super) fn check_codec(error: BatchError) -> io::Result<()> {
    match error {
        BatchError::Compression(CompressionError::Without(_)) => {
            Err(io::Error::new(io::ErrorKind::Unsupported, error))
        }
        _ => Ok(()),
    }
}
