//! Repairs the segments of a log that no store has open: sets damaged bytes aside, keeps intact batches, and declares the rest lost.
//!
//! A damaged segment is copied to a `.bad` file and then replaced. Runs of intact batches become segments of their own, and so does
//! each range of lost records, as a head without batches that says where the range ends. The new segments are put in place from the
//! last to the first, one durable rename at a time. A segment is read only up to where the next one begins, so after a power cut at
//! any moment the log reads as before the repair or as after it.

use std::io::{self, IoSlice};
use std::sync::Arc;

use netchan_proto::batch::{BatchHeader, HEADER_LEN, PRODUCER_PREFIX, Stamp, seal_batch};
use netchan_proto::{Offset, Timestamp};

use super::repair_log::{Repair, RepairStep};
use super::segment_scan::{History, MAX_PIECES, Piece, Pieces, SegmentScan, is_zero_from};
use crate::StoreError;
use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open};
use crate::link::repaired;
use crate::log::CloseNote;
use crate::log::scan::{Location, Window, search};
use crate::log::segment::{HEAD_LEN, NewHead, Segment, SegmentHead, base_of, file_name};
use crate::log::torn_tail::{TornTail, copy};
use crate::meta::{Meta, failed, join};
use crate::quarantine;

/// Bytes copied at a time.
const CHUNK: usize = 1 << 20;

/// A segment that is open for its repair.
struct OpenSegment {
    base: Offset,
    path: String,
    file: Arc<dyn DiskFile>,
    /// The head, if it is intact and that of this segment.
    head: Option<SegmentHead>,
    /// The head is that of another log, and there is no batch of this one.
    is_foreign: bool,
}

impl OpenSegment {
    /// Where the first batch begins; 0 if the head is damaged.
    fn data_start(&self) -> u64 {
        self.head.as_ref().map_or(0, |head| head.data_start)
    }

    /// The end of the records that the segment declares lost.
    fn declared(&self) -> Option<Offset> {
        self.head.as_ref().and_then(|head| head.lost_to)
    }
}

/// What the scan of a segment found.
struct Findings {
    pieces: Pieces,
    /// The head with its table of producers.
    is_head_intact: bool,
    /// The log was sealed, and this newest segment has no intact seal.
    is_seal_lost: bool,
}

/// The repair of one log's segments.
pub(super) struct LogRepair<'a, 'r> {
    pub(super) disk: &'a dyn Disk,
    pub(super) dir: &'a str,
    /// The log's meta, which is intact.
    pub(super) meta: &'a Meta,
    /// How the log ended when it was closed, according to the state log.
    pub(super) closed: CloseNote,
    pub(super) repair: &'a mut Repair<'r>,
}

impl LogRepair<'_, '_> {
    pub(super) fn run(mut self) -> Result<(), StoreError> {
        if self.repair.is_dry_run {
            return self.repair_all();
        }
        self.remove_temporary_files()?;
        let done = self.repair_all();
        if done.is_err() {
            // The disk may be full, and they need space.
            let _ = self.remove_temporary_files();
        }
        done
    }

    fn repair_all(&mut self) -> Result<(), StoreError> {
        let mut bases = self.bases()?;
        self.set_stray_segments_aside(&mut bases)?;
        let first = bases.first().copied().unwrap_or(self.meta.start);
        let mut history = History::start(first, self.meta.created);
        for (index, base) in bases.iter().enumerate() {
            let end = bases.get(index + 1).copied();
            self.repair_segment(&self.open(*base)?, end, &mut history)?;
        }
        if bases.is_empty() { self.replace_missing_segments(history) } else { Ok(()) }
    }

    fn path(&self, base: Offset) -> String {
        Segment::path_of(self.dir, base)
    }

    fn temporary_path(&self, base: Offset) -> String {
        format!("{}.tmp", self.path(base))
    }

    /// Removes what an interrupted repair has left.
    fn remove_temporary_files(&self) -> Result<(), StoreError> {
        for name in self.disk.list(self.dir).map_err(failed("listing", self.dir))? {
            if name.strip_suffix(".tmp").is_some_and(|name| base_of(name).is_some()) {
                let path = join(self.dir, &name);
                self.disk.remove_file(&path).map_err(failed("removing", &path))?;
            }
        }
        Ok(())
    }

    fn bases(&self) -> Result<Vec<Offset>, StoreError> {
        let names = self.disk.list(self.dir).map_err(failed("listing", self.dir))?;
        let mut bases: Vec<Offset> = names.iter().filter_map(|name| base_of(name)).collect();
        bases.sort_unstable();
        Ok(bases)
    }

    fn open(&self, base: Offset) -> Result<OpenSegment, StoreError> {
        let path = self.path(base);
        let file = self.disk.open(&path, Open::Read).map_err(failed("opening", &path))?;
        let (head, is_foreign) = self.read_head(&*file, base).map_err(failed("reading", &path))?;
        Ok(OpenSegment { base, path, file, head, is_foreign })
    }

    /// The head, if it is that of this segment, and whether the segment belongs to another log.
    fn read_head(&self, file: &dyn DiskFile, base: Offset) -> io::Result<(Option<SegmentHead>, bool)> {
        let head = SegmentHead::decode(&read_exactly(file, 0, HEAD_LEN)?);
        match head {
            Some(head) if head.log != self.meta.id => Ok((None, !self.has_batches(file, base)?)),
            head => Ok((head.filter(|head| head.base == base), false)),
        }
    }

    /// Whether there is a batch of this log.
    fn has_batches(&self, file: &dyn DiskFile, base: Offset) -> io::Result<bool> {
        let own = search(file, &self.meta.id.0, 0, u64::MAX, |header| header.base_offset >= base)?;
        Ok(own.is_some())
    }

    /// Sets aside segments that never had a record of this log.
    fn set_stray_segments_aside(&mut self, bases: &mut Vec<Offset>) -> Result<(), StoreError> {
        for index in (0..bases.len()).rev() {
            let segment = self.open(bases[index])?;
            let is_newest = index + 1 == bases.len();
            if !self.is_stray(&segment, index == 0, is_newest).map_err(failed("reading", &segment.path))? {
                continue;
            }
            let (name, _) = self.add_set_aside(&segment)?;
            if !self.repair.is_dry_run {
                quarantine::set_aside(self.disk, self.dir, &name)
                    .map_err(failed("setting aside", &segment.path))?;
            }
            bases.remove(index);
        }
        Ok(())
    }

    fn is_stray(&self, segment: &OpenSegment, is_first: bool, is_newest: bool) -> io::Result<bool> {
        let had_no_records = is_newest && self.closed.durable <= segment.base;
        if segment.is_foreign {
            // Not the first of several: its name says which records are lost.
            return Ok(if is_newest { had_no_records } else { !is_first });
        }
        Ok(had_no_records && segment.head.is_none() && !self.has_batches(&*segment.file, segment.base)?)
    }

    /// Adds the step that sets a segment aside. Returns the file's name and its size.
    fn add_set_aside(&mut self, segment: &OpenSegment) -> Result<(String, u64), StoreError> {
        let name = file_name(segment.base);
        let to = quarantine::free_path(self.disk, self.dir, &name).map_err(failed("listing", self.dir))?;
        let bytes = segment.file.size().map_err(failed("reading", &segment.path))?;
        self.repair.add_step(RepairStep::SetAside { path: segment.path.clone(), to, bytes });
        Ok((name, bytes))
    }

    /// Creates the segments of a log that has none, if it was closed with records or sealed.
    fn replace_missing_segments(&mut self, mut history: History) -> Result<(), StoreError> {
        let (first, end) = (self.meta.start, self.closed.durable.max(self.meta.start));
        if first == end && !self.closed.is_sealed {
            return Ok(());
        }
        let mut created = Vec::new();
        if first < end {
            history.digest = None;
            self.repair.add_step(RepairStep::Declared { path: self.path(first), from: first, to: end });
            created.push((first, Some(end), None));
        }
        self.repair.add_step(RepairStep::Begun { path: self.path(end) });
        created.push((end, None, self.seal(&history, end)));
        if self.repair.is_dry_run {
            return Ok(());
        }
        for (base, lost_to, seal) in &created {
            let head = self.encode_head(&history, *base, 0, *lost_to);
            let file = self.create_temporary(*base, &head)?;
            let done = finish(&*file, head.len() as u64, seal.as_deref());
            done.map_err(failed("writing", &self.temporary_path(*base)))?;
        }
        self.put_in_place(created.iter().map(|(base, ..)| *base))
    }

    fn repair_segment(
        &mut self,
        segment: &OpenSegment,
        end: Option<Offset>,
        history: &mut History,
    ) -> Result<(), StoreError> {
        let reading = || failed("reading", &segment.path);
        let mut is_head_intact = false;
        if let Some(head) = &segment.head {
            let producers = head.producers(&*segment.file).map_err(reading())?;
            is_head_intact = producers.is_some();
            history.read_head(head, producers);
        }
        let before = history.clone();
        let scan = SegmentScan {
            file: &*segment.file,
            id: self.meta.id,
            base: segment.base,
            data_start: segment.head.as_ref().map(|head| head.data_start),
            end,
            durable: self.closed.durable.max(segment.declared().unwrap_or_default()),
        };
        let pieces = scan.run(history, &mut *self.repair.progress).map_err(reading())?;
        if let Some(batch) = pieces.overlap {
            let what = format!(
                "the batch at byte {} reaches into the next segment; one of the two segments does not belong to this log: move it \
                 away, and repair again",
                batch.pos
            );
            self.repair.leave(&segment.path, what);
            return Ok(());
        }
        if pieces.are_too_many {
            let what = format!(
                "it is in more than {MAX_PIECES} pieces: receive what can be read, and send it to a channel of another name"
            );
            self.repair.leave(&segment.path, what);
            return Ok(());
        }
        let is_seal_lost = end.is_none() && self.closed.is_sealed && !pieces.has_seal;
        let findings = Findings { pieces, is_head_intact, is_seal_lost };
        if is_intact(segment, &findings, end).map_err(reading())? {
            return Ok(());
        }
        self.replace_segment(segment, findings, before, history)
    }

    /// Replaces a damaged segment by one for each of its pieces. `history` is that before the segment, `end` that after it.
    fn replace_segment(
        &mut self,
        segment: &OpenSegment,
        findings: Findings,
        mut history: History,
        end: &History,
    ) -> Result<(), StoreError> {
        let Findings { pieces, is_head_intact, is_seal_lost } = findings;
        let mut pieces = pieces.list;
        if pieces.is_empty() {
            // A sealed log without a record in its newest segment.
            let at = Location { offset: segment.base, pos: segment.data_start() };
            pieces.push(Piece::Batches { from: at, to: at, previous_crc: history.previous_crc });
        }
        let keeps_file = is_head_intact
            && !(is_seal_lost && pieces.len() == 1 && matches!(pieces[0], Piece::Batches { .. }))
            && is_all_of(segment, &pieces[0]).map_err(failed("reading", &segment.path))?;
        if !keeps_file {
            let (name, bytes) = self.add_set_aside(segment)?;
            if !self.repair.is_dry_run {
                let copied = TornTail::whole(&name, bytes).copy_aside(self.disk, self.dir, &*segment.file);
                copied.map_err(failed("setting aside", &segment.path))?;
                repaired::add(self.disk, &segment.path).map_err(failed("marking", &segment.path))?;
            }
        }
        let mut created = Vec::new();
        for (index, piece) in pieces.iter().enumerate() {
            let is_kept = index == 0 && keeps_file;
            let (base, step) = self.step_for(piece);
            let was_declared =
                index == 0 && matches!(*piece, Piece::Lost { to, .. } if segment.declared() == Some(to));
            if !is_kept && !was_declared {
                self.repair.add_step(step);
            }
            if !is_kept {
                created.push(base);
            }
            let mut seal = None;
            if is_seal_lost && index + 1 == pieces.len() {
                seal = self.seal(end, piece.end());
                self.repair.add_step(RepairStep::Sealed { path: self.path(base), at: piece.end() });
            }
            if !self.repair.is_dry_run {
                self.write_piece(segment, piece, is_head_intact, is_kept, seal.as_deref(), &mut history)?;
            }
        }
        if self.repair.is_dry_run { Ok(()) } else { self.put_in_place(created.into_iter()) }
    }

    /// The first offset of a piece, and the step that gives it a segment.
    fn step_for(&self, piece: &Piece) -> (Offset, RepairStep) {
        match *piece {
            Piece::Batches { from, to, .. } if from == to => {
                (from.offset, RepairStep::Begun { path: self.path(from.offset) })
            }
            Piece::Batches { from, to, .. } => {
                let records = to.offset.0 - from.offset.0;
                (from.offset, RepairStep::Kept { path: self.path(from.offset), records })
            }
            Piece::Lost { from, to } => (from, RepairStep::Declared { path: self.path(from), from, to }),
        }
    }

    /// Writes a piece to a temporary file, unless it stays in the old one, and adds it to `history`.
    fn write_piece(
        &self,
        segment: &OpenSegment,
        piece: &Piece,
        is_head_intact: bool,
        is_kept: bool,
        seal: Option<&[u8]>,
        history: &mut History,
    ) -> Result<(), StoreError> {
        let io = |action| failed(action, &segment.path);
        let (base, head) = match *piece {
            Piece::Batches { from, .. } if is_head_intact && from.offset == segment.base => {
                let len = usize::try_from(from.pos).unwrap_or(HEAD_LEN);
                (from.offset, read_exactly(&*segment.file, 0, len).map_err(io("reading"))?)
            }
            Piece::Batches { from, previous_crc, .. } => {
                (from.offset, self.encode_head(history, from.offset, previous_crc, None))
            }
            Piece::Lost { from, to } => {
                (from, self.encode_head(history, from, history.previous_crc, Some(to)))
            }
        };
        let file = if is_kept { None } else { Some(self.create_temporary(base, &head)?) };
        let mut pos = head.len() as u64;
        if let Piece::Batches { from, to, .. } = *piece {
            add_batches(&*segment.file, &self.meta.id.0, from.pos..to.pos, history)
                .and_then(|()| match &file {
                    Some(file) => copy(&*segment.file, from.pos..to.pos, &**file, pos),
                    None => Ok(()),
                })
                .map_err(io("copying the batches of"))?;
            pos += to.pos - from.pos;
        } else {
            history.digest = None;
        }
        match file {
            Some(file) => finish(&*file, pos, seal).map_err(failed("writing", &self.temporary_path(base))),
            None => Ok(()),
        }
    }

    fn encode_head(
        &self,
        history: &History,
        base: Offset,
        previous_crc: u32,
        lost_to: Option<Offset>,
    ) -> Vec<u8> {
        let head = NewHead {
            log: self.meta.id,
            name: &self.meta.name,
            base,
            previous_crc,
            previous_time: history.time,
            created: history.created,
            epochs: &history.epochs,
            producers: &history.producers,
            digest: history.digest,
            lost_to,
        };
        head.encode()
    }

    /// The seal at `end`, if the log was sealed.
    fn seal(&self, history: &History, end: Offset) -> Option<Vec<u8>> {
        let stamp = Stamp {
            seed: &self.meta.id.0,
            epoch: history.epochs.last(),
            durable_offset: end,
            previous_crc: history.previous_crc,
        };
        let time = match history.time {
            Timestamp::MIN => history.created,
            last => last.plus_nanos(1),
        };
        self.closed.is_sealed.then(|| seal_batch(end, time, history.digest, stamp).1.to_vec())
    }

    fn create_temporary(&self, base: Offset, head: &[u8]) -> Result<Arc<dyn DiskFile>, StoreError> {
        let path = self.temporary_path(base);
        let file = self.disk.open(&path, Open::CreateNew).map_err(failed("creating", &path))?;
        file.write_all_at(&[IoSlice::new(head)], 0).map_err(failed("writing", &path))?;
        Ok(file)
    }

    /// Gives the temporary files their names, the last one first, each durably.
    fn put_in_place(&self, bases: impl DoubleEndedIterator<Item = Offset>) -> Result<(), StoreError> {
        for base in bases.rev() {
            let path = self.temporary_path(base);
            self.disk.rename(&path, &self.path(base)).map_err(failed("renaming", &path))?;
            self.disk.sync_dir(self.dir).map_err(failed("syncing", self.dir))?;
        }
        Ok(())
    }
}

/// Whether a segment needs no repair.
fn is_intact(segment: &OpenSegment, findings: &Findings, end: Option<Offset>) -> io::Result<bool> {
    if !findings.is_head_intact || findings.is_seal_lost {
        return Ok(false);
    }
    match &findings.pieces.list[..] {
        // What follows the end of the newest segment is a torn tail: opening the log cuts it.
        [] => Ok(true),
        [Piece::Batches { from, .. }] if end.is_none() => Ok(from.offset == segment.base),
        [piece] => Ok(end == Some(piece.end()) && is_all_of(segment, piece)?),
        _ => Ok(false),
    }
}

/// Whether a segment with an intact head consists of this piece alone. The zeros of reserved space do not count.
fn is_all_of(segment: &OpenSegment, piece: &Piece) -> io::Result<bool> {
    match *piece {
        Piece::Batches { from, to, .. } => {
            Ok(from.offset == segment.base && is_zero_from(&*segment.file, to.pos)?)
        }
        Piece::Lost { to, .. } => {
            Ok(segment.declared() == Some(to) && is_zero_from(&*segment.file, segment.data_start())?)
        }
    }
}

/// Writes the seal, if there is one, and makes the file durable.
fn finish(file: &dyn DiskFile, pos: u64, seal: Option<&[u8]>) -> io::Result<()> {
    if let Some(seal) = seal {
        file.write_all_at(&[IoSlice::new(seal)], pos)?;
    }
    file.sync()
}

/// Adds the batches in `range`, all of which are intact, to `history`.
fn add_batches(
    segment: &dyn DiskFile,
    seed: &[u8; 16],
    range: std::ops::Range<u64>,
    history: &mut History,
) -> io::Result<()> {
    let mut window = Window::new(segment, CHUNK);
    let mut pos = range.start;
    while pos < range.end {
        let bytes = window.get(pos, HEADER_LEN + PRODUCER_PREFIX)?;
        let header = bytes.first_chunk().and_then(|bytes| BatchHeader::decode(bytes, seed).ok());
        let header = header.ok_or_else(|| io::Error::other("the segment has changed during the repair"))?;
        history.add(&header, bytes);
        pos += header.stored_len() as u64;
    }
    Ok(())
}
