//! Reading batches: from memory at the tail, else many at once from disk.
//!
//! Where a batch should begin and no intact header is found, records are damaged. The error gives the offset at which the next
//! intact batch begins, and the segment's index remembers it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::batch::{BatchHeader, BatchKind, HEADER_LEN};
use netchan_proto::crc::{RunningCrc, crc32c};
use netchan_proto::{Offset, Timestamp};

use super::buffers::Buffer;
use super::handle::{Log, LogCore};
use super::results::{Batches, Part, TailRead};
use super::scan::{Location, Window, search};
use super::segment::Segment;
use crate::LogError;
use crate::disk::DiskFile;
use crate::disk::read::read_into;
use crate::sync::locked;

/// Closed segments of one log that are kept open for readers.
const MAX_OPEN_SEGMENTS: usize = 4;
/// Bytes read at a time where only headers are needed.
const HEADER_CHUNK: usize = 8 << 10;
/// Bytes read at a time where a batch is only verified.
const VERIFY_CHUNK: usize = 64 << 10;

/// The part of a segment that readers may see.
pub(super) struct Extent {
    pub(super) segment: Arc<Segment>,
    /// The end of its records.
    pub(super) end: Offset,
    /// The end of its bytes; `u64::MAX` for a closed segment, which ends with its file.
    pub(super) end_pos: u64,
}

impl Extent {
    /// The bytes from `pos` to the end.
    fn bytes_from(&self, pos: u64) -> usize {
        usize::try_from(self.end_pos.saturating_sub(pos)).unwrap_or(usize::MAX)
    }
}

impl Log {
    /// The batch at `from`, if it is in memory. The first call makes the log keep its newest batches, until it is idle. Never
    /// blocks on the disk.
    pub fn read_tail(&self, from: Offset) -> TailRead {
        let mut state = locked(&self.0.state);
        state.tail.note_read();
        let visible = state.visible();
        if from >= visible {
            return match state.sealed_at {
                _ if from > visible => TailRead::Beyond,
                Some(at) => TailRead::Sealed(at),
                None => TailRead::End,
            };
        }
        if from < state.first() {
            return TailRead::Gap { to: state.first() };
        }
        match state.tail.get(from) {
            Some(batch) => TailRead::Batch(batch.bytes.clone(), batch.header),
            None => TailRead::NotCached,
        }
    }

    /// Reads whole batches from disk, and verifies their checksums. The first contains `from`, and none goes beyond the visible end
    /// or the end of a segment. Returns up to `max` bytes, but at least one batch; nothing at the visible end. Blocks on the disk.
    ///
    /// # Errors
    /// [`LogError::Trimmed`] and [`LogError::Damaged`] give the offset to continue at.
    pub fn read(&self, from: Offset, max: usize) -> Result<Batches, LogError> {
        match self.0.read_into(from, Buffer::new(max), None)? {
            Part::Batches(batches) => Ok(batches),
            Part::OfBatch { bytes, next, .. } => Ok(Batches { bytes, first: from, next }), // only with a `skip`
        }
    }

    /// As [`read`](Self::read), but never more than fits `into` (or a header). Of a larger batch it returns the part after the
    /// first `skip` bytes. Blocks on the disk.
    ///
    /// # Errors
    /// [`LogError::Trimmed`] and [`LogError::Damaged`] give the offset to continue at.
    pub fn read_part(&self, from: Offset, skip: usize, into: Buffer) -> Result<Part, LogError> {
        self.0.read_into(from, into, Some(skip))
    }

    /// As [`read`](Self::read), as much as fits `into`, if that does not block: the log knows where the batches are, and the system
    /// has them in memory. `None` says nothing about the records.
    #[must_use]
    pub fn try_read(&self, from: Offset, mut into: Buffer) -> Option<Batches> {
        let extent = self.0.extent(from).ok()?;
        let file = extent.segment.open_file()?;
        let at = {
            let index = extent.segment.index();
            let known = index.known();
            if from == extent.end || from > known.offset || known.pos == 0 || index.damage_at(from).is_some()
            {
                return None;
            }
            index.before(from)
        };
        let len = into.size().min(extent.bytes_from(at.pos));
        // A reused buffer was filled before: mostly this writes nothing.
        into.bytes().resize(len, 0);
        let mut filled = 0;
        while filled < len {
            match file.try_read_at(&mut into.bytes()[filled..], at.pos + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                // Return what is there. A blocking read gets the rest.
                Err(_) if filled > 0 => break,
                Err(_) => return None,
            }
        }
        match self.0.parse(&extent, at, from, &into.as_ref()[..filled]) {
            Parsed::Batches { start, end, first, next } => {
                self.0.usage.touch();
                Some(Batches { bytes: Bytes::from_owner(into).slice(start..end), first, next })
            }
            // A blocking read returns the error.
            _ => None,
        }
    }

    /// The end of the records that a repair has declared lost, if the one at `at` is among them. Blocks on the disk.
    ///
    /// # Errors
    /// [`LogError::Io`].
    #[doc(hidden)]
    pub fn declared_loss(&self, at: Offset) -> Result<Option<Offset>, LogError> {
        let Ok(Extent { segment, .. }) = self.0.extent(at) else { return Ok(None) };
        let head = segment.head(&*self.0.env.disk).map_err(|error| self.0.read_error(&segment, error))?;
        Ok(head.and_then(|head| head.lost_to).filter(|to| at < *to))
    }
}

impl LogCore {
    /// The extent that contains `offset`, which is visible or the visible end.
    pub(super) fn extent(&self, offset: Offset) -> Result<Extent, LogError> {
        let state = locked(&self.state);
        let visible = state.visible();
        let first = state.first();
        if offset > visible {
            return Err(LogError::BeyondEnd { asked: offset, end: visible });
        }
        if offset < first {
            return Err(LogError::Trimmed { from: offset, to: first });
        }
        let index = state.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1);
        let segment = Arc::clone(&state.segments[index]);
        Ok(match state.segments.get(index + 1) {
            Some(next) => Extent { segment, end: next.base, end_pos: u64::MAX },
            None => Extent { segment, end: visible, end_pos: state.visible_pos },
        })
    }

    /// Opens a segment for reading, unless it is open.
    pub(super) fn open_segment(&self, segment: &Arc<Segment>) -> Result<Arc<dyn DiskFile>, LogError> {
        self.usage.touch();
        match segment.open(&*self.env.disk) {
            Ok((file, was_opened)) => {
                if was_opened {
                    self.keep_open(segment);
                    self.enter_cache();
                }
                Ok(self.env.journal.readable(self.id, segment.base, file))
            }
            Err(error) => Err(self.read_error(segment, error)),
        }
    }

    /// The error for a segment that could not be read. It may have been trimmed or deleted in the meantime.
    pub(super) fn read_error(&self, segment: &Segment, error: io::Error) -> LogError {
        let state = locked(&self.state);
        match state.failure() {
            Some(deleted @ LogError::Deleted) => return deleted,
            // The store opened the log again, and that one trimmed the segment.
            Some(poisoned @ LogError::Poisoned { .. }) if error.kind() == io::ErrorKind::NotFound => {
                return poisoned;
            }
            _ => {}
        }
        let first = state.first();
        // A segment that is truncated in part still has records to read.
        let is_trimmed = state.segments.first().is_some_and(|oldest| segment.base < oldest.base);
        drop(state);
        if is_trimmed {
            return LogError::Trimmed { from: segment.base, to: first };
        }
        // Readers try again while the bucket is away, which is logged once.
        if error.kind() != io::ErrorKind::TimedOut {
            tracing::error!(channel = %self.name, path = segment.path, %error, "reading failed");
        }
        LogError::Io { path: segment.path.clone(), source: Arc::new(error) }
    }

    /// Keeps a segment's file open, and closes the one that was opened first if there are too many.
    pub(super) fn keep_open(&self, segment: &Arc<Segment>) {
        let mut open = locked(&self.open_segments);
        if !open.iter().any(|known| Arc::ptr_eq(known, segment)) {
            open.push_back(Arc::clone(segment));
        }
        // An open file would keep its space on the volume after its eviction.
        let most = if self.env.local_size().is_some() { 0 } else { MAX_OPEN_SEGMENTS };
        if open.len() > most
            && let Some(oldest) = open.pop_front()
        {
            oldest.set_open_file(None);
        }
    }

    /// Closes a segment's file. Current reads have their own handle.
    pub(super) fn close_segment(&self, segment: &Arc<Segment>) {
        locked(&self.open_segments).retain(|known| !Arc::ptr_eq(known, segment));
        segment.set_open_file(None);
    }

    /// Reads whole batches. With a `skip`, reads a part of the first one if it is larger than `into`.
    fn read_into(&self, from: Offset, mut into: Buffer, skip: Option<usize>) -> Result<Part, LogError> {
        let max = into.size();
        let extent = self.extent(from)?;
        if from == extent.end {
            return Ok(Part::Batches(Batches { bytes: Bytes::new(), first: from, next: from }));
        }
        let file = self.open_segment(&extent.segment)?;
        let mut at = self.locate(&extent, &*file, from)?;
        let mut len = max.max(HEADER_LEN);
        loop {
            self.fill(&mut into, &extent, &*file, at.pos, len.min(extent.bytes_from(at.pos)))?;
            match self.parse(&extent, at, from, into.as_ref()) {
                Parsed::Batches { start, end, first, next } => {
                    let bytes = Bytes::from_owner(into).slice(start..end);
                    return Ok(Part::Batches(Batches { bytes, first, next }));
                }
                Parsed::Incomplete { at, needed } if needed > max.max(HEADER_LEN) && skip.is_some() => {
                    return self.part_of_batch(&extent, &*file, (at, from), skip.unwrap_or(0), into, max);
                }
                // The batch is larger than the bytes read, or begins too near their end.
                Parsed::Incomplete { at: next, needed } if next.pos > at.pos || needed > len => {
                    len = needed.max(max);
                    at = next;
                }
                Parsed::DamagedBody { at, header } => {
                    return Err(self.damaged_body(&extent, at, from, &header));
                }
                Parsed::Incomplete { at: damaged, .. } | Parsed::NoHeader { at: damaged } => {
                    let error = self.damaged(&extent, &*file, damaged, from);
                    if !matches!(error, LogError::Damaged { to, .. } if to <= from) {
                        return Err(error);
                    }
                    // All of the damage is before `from`, and the index now knows where reading continues after it.
                    let next = self.locate(&extent, &*file, from)?;
                    if next.offset <= damaged.offset {
                        return Err(error);
                    }
                    (at, len) = (next, max.max(HEADER_LEN));
                }
            }
        }
    }

    /// Reads `len` bytes, fewer only where the file ends. Replaces `into` by a buffer of that size, because a read fills it.
    fn fill(
        &self,
        into: &mut Buffer,
        extent: &Extent,
        file: &dyn DiskFile,
        pos: u64,
        len: usize,
    ) -> Result<(), LogError> {
        if into.size() != len {
            *into = Buffer::new(len);
        }
        read_into(file, pos, len, into.bytes()).map_err(|error| self.read_error(&extent.segment, error))
    }

    /// Reads the batch at `at` after its first `skip` bytes. Verifies the whole batch if `skip` is 0.
    fn part_of_batch(
        &self,
        extent: &Extent,
        file: &dyn DiskFile,
        (at, from): (Location, Offset),
        skip: usize,
        mut into: Buffer,
        max: usize,
    ) -> Result<Part, LogError> {
        let read = |pos, len, bytes: &mut Vec<u8>| {
            read_into(file, pos, len, bytes).map_err(|error| self.read_error(&extent.segment, error))
        };
        let mut bytes = Vec::new();
        read(at.pos, HEADER_LEN, &mut bytes)?;
        let Some(header) = bytes.first_chunk().and_then(|bytes| self.header_at(bytes, at.offset)) else {
            return Err(self.damaged(extent, file, at, from));
        };
        let (len, body) = (header.stored_len(), header.body_len as usize);
        if skip == 0 {
            let mut crc = RunningCrc::default();
            for done in (0..body).step_by(VERIFY_CHUNK) {
                let chunk = VERIFY_CHUNK.min(body - done);
                read(at.pos + (HEADER_LEN + done) as u64, chunk, &mut bytes)?;
                if bytes.len() < chunk {
                    return Err(self.damaged(extent, file, at, from));
                }
                crc.update(&bytes);
            }
            if crc.finish() != header.body_crc {
                return Err(self.damaged_body(extent, at, from, &header));
            }
            extent.segment.index().note(&header, at.pos);
        }
        let skip = skip.min(len);
        self.fill(&mut into, extent, file, at.pos + skip as u64, max.min(len - skip))?;
        let (records, next) = (header.record_count, header.next_offset());
        Ok(Part::OfBatch { bytes: Bytes::from_owner(into), at: skip, len, records, next })
    }

    /// A location shortly before `from`. Extends the index up to there if needed.
    fn locate(&self, extent: &Extent, file: &dyn DiskFile, from: Offset) -> Result<Location, LogError> {
        self.index_start(extent, file)?;
        let known = {
            let index = extent.segment.index();
            if let Some(damage) = index.damage_at(from) {
                return Err(self.damage_error(extent, from, damage.to));
            }
            index.known()
        };
        if from > known.offset {
            loop {
                let known = extent.segment.index().known();
                match self.find_header(extent, file, known, |header| header.next_offset() > from) {
                    Err(LogError::Damaged { to, .. }) if to <= from => {}
                    Err(LogError::Damaged { to, .. }) => return Err(self.damage_error(extent, from, to)),
                    Err(error) => return Err(error),
                    Ok(_) => break,
                }
            }
        }
        let index = extent.segment.index();
        Ok(index.before(from))
    }

    /// Makes the segment's index know where the first batch begins.
    pub(super) fn index_start(&self, extent: &Extent, file: &dyn DiskFile) -> Result<(), LogError> {
        if extent.segment.index().known().pos > 0 {
            return Ok(());
        }
        let head =
            extent.segment.head(&*self.env.disk).map_err(|error| self.read_error(&extent.segment, error))?;
        let start = Location { offset: extent.segment.base, pos: 0 };
        match head {
            // A repair has declared the records lost.
            Some(head) if head.lost_to.is_some() => {
                let next = Location { offset: extent.end, pos: extent.end_pos };
                extent.segment.index().note_damage(start, next, None);
            }
            Some(head) => extent.segment.index().start_at(head.data_start),
            None => {
                // A damaged head damages no batch: the first one is found by its own header.
                let next = self
                    .next_intact(file, extent, start)
                    .map_err(|error| self.read_error(&extent.segment, error))?;
                match next {
                    Some((next, header)) if header.base_offset == start.offset => {
                        extent.segment.index().start_at(next.pos);
                    }
                    next => {
                        let (next, time) = after_damage(extent, next);
                        extent.segment.index().note_damage(start, next, time);
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads headers from the one at `at` on, and returns the first that is `wanted`; `None` at the end of the extent.
    pub(super) fn find_header(
        &self,
        extent: &Extent,
        file: &dyn DiskFile,
        mut at: Location,
        mut wanted: impl FnMut(&BatchHeader) -> bool,
    ) -> Result<Option<(Location, BatchHeader)>, LogError> {
        let mut window = Window::new(file, HEADER_CHUNK);
        while at.offset < extent.end {
            let bytes =
                window.get(at.pos, HEADER_LEN).map_err(|error| self.read_error(&extent.segment, error))?;
            let Some(header) = bytes.first_chunk().and_then(|bytes| self.header_at(bytes, at.offset)) else {
                return Err(self.damaged(extent, file, at, at.offset));
            };
            extent.segment.index().note(&header, at.pos);
            if wanted(&header) {
                return Ok(Some((at, header)));
            }
            at = at.after(&header);
        }
        Ok(None)
    }

    /// Decodes a header, if it belongs to the batch that begins with `offset`.
    fn header_at(&self, bytes: &[u8; HEADER_LEN], offset: Offset) -> Option<BatchHeader> {
        BatchHeader::decode(bytes, &self.id.0)
            .ok()
            .filter(|header| header.base_offset == offset && header.kind == BatchKind::Data)
    }

    /// Finds the whole batches, from the one that contains `from` on, in bytes that were read at `start`.
    fn parse(&self, extent: &Extent, start: Location, from: Offset, bytes: &[u8]) -> Parsed {
        let mut at = start;
        // Where the batches to return begin in `bytes`, and their first offset.
        let mut begin: Option<(usize, Offset)> = None;
        let position = |at: Location| (at.pos - start.pos) as usize;
        // A batch known to be damaged may have an intact header.
        let intact_end = extent.segment.index().intact_until(start.offset, extent.end);
        while at.offset < intact_end {
            let rest = &bytes[position(at)..];
            let header = match rest.first_chunk() {
                Some(chunk) => self.header_at(chunk, at.offset),
                None if begin.is_some() => break,
                None => return Parsed::Incomplete { at, needed: HEADER_LEN },
            };
            let Some(header) = header else {
                if begin.is_some() {
                    break; // the next read reports it
                }
                return Parsed::NoHeader { at };
            };
            let stored = header.stored_len();
            if stored > rest.len() {
                if begin.is_some() {
                    break;
                }
                if header.next_offset() > from {
                    return Parsed::Incomplete { at, needed: stored };
                }
                // The batch is not needed, and the next header is beyond the bytes read.
                return Parsed::Incomplete { at: at.after(&header), needed: HEADER_LEN };
            }
            extent.segment.index().note(&header, at.pos);
            if header.next_offset() > from {
                let body = &rest[HEADER_LEN..HEADER_LEN + header.body_len as usize];
                if crc32c(body) != header.body_crc {
                    if begin.is_some() {
                        break; // the next read reports it
                    }
                    return Parsed::DamagedBody { at, header };
                }
                begin = begin.or(Some((position(at), header.base_offset)));
            }
            at = at.after(&header);
        }
        match begin {
            Some((begin, first)) => {
                extent.segment.index().note_end(at);
                Parsed::Batches { start: begin, end: position(at), first, next: at.offset }
            }
            None => Parsed::NoHeader { at },
        }
    }

    /// Finds out how far the damage at `at` reaches, and returns the error for a read from `from`.
    fn damaged(&self, extent: &Extent, file: &dyn DiskFile, at: Location, from: Offset) -> LogError {
        let next = match self.next_intact(file, extent, at) {
            Ok(next) => next,
            Err(error) => return self.read_error(&extent.segment, error),
        };
        let (next, time) = after_damage(extent, next);
        self.log_damage(extent, at, next);
        extent.segment.index().note_damage(at, next, time);
        if from < next.offset {
            self.damage_error(extent, at.offset.max(from), next.offset)
        } else {
            self.damage_error(extent, at.offset, next.offset)
        }
    }

    /// Notes and returns that the body of the batch at `at` is damaged. The whole batch is skipped: its body may look like it
    /// contained batches.
    fn damaged_body(&self, extent: &Extent, at: Location, from: Offset, header: &BatchHeader) -> LogError {
        let next = at.after(header);
        self.log_damage(extent, at, next);
        extent.segment.index().note_damage(at, next, Some(header.last_time().plus_nanos(1)));
        self.damage_error(extent, at.offset.max(from), next.offset)
    }

    fn log_damage(&self, extent: &Extent, at: Location, next: Location) {
        tracing::error!(
            channel = %self.name, path = extent.segment.path, pos = at.pos,
            from = at.offset.0, to = next.offset.0, "records are damaged on disk"
        );
    }

    fn damage_error(&self, extent: &Extent, from: Offset, to: Offset) -> LogError {
        LogError::Damaged { log: self.id, path: extent.segment.path.clone(), from, to }
    }

    /// The first batch after `at` with an intact header.
    pub(super) fn next_intact(
        &self,
        file: &dyn DiskFile,
        extent: &Extent,
        at: Location,
    ) -> io::Result<Option<(Location, BatchHeader)>> {
        let fits = |header: &BatchHeader| {
            (header.base_offset > at.offset || at.pos == 0)
                && header.base_offset >= at.offset
                && header.base_offset < extent.end
        };
        search(file, &self.id.0, at.pos + 8, extent.end_pos, fits)
    }
}

/// What [`LogCore::parse`] finds in bytes of a segment.
enum Parsed {
    /// Intact batches, from byte `start` to byte `end`.
    Batches { start: usize, end: usize, first: Offset, next: Offset },
    /// To go on, `needed` bytes must be read at `at`.
    Incomplete { at: Location, needed: usize },
    /// There is no intact header where a batch should begin.
    NoHeader { at: Location },
    /// The header is intact and the body is not.
    DamagedBody { at: Location, header: BatchHeader },
}

/// Where reading continues after damage, and the time there, if it is known.
pub(super) fn after_damage(
    extent: &Extent,
    next: Option<(Location, BatchHeader)>,
) -> (Location, Option<Timestamp>) {
    match next {
        Some((next, header)) => (next, Some(header.base_time)),
        None => (Location { offset: extent.end, pos: extent.end_pos }, None),
    }
}
