//! Checks one segment: its head, each batch, and that each continues what came before it.

use std::io;
use std::ops::ControlFlow;

use netchan_proto::batch::compression::CompressionError;
use netchan_proto::batch::{Batch, BatchError, BatchHeader, BatchKind, HEADER_LEN, header_crc};
use netchan_proto::limits::MAX_BATCH;
use netchan_proto::{Digest, Epoch, LogId, Offset, Timestamp};

use super::verify_report::VerifyReport;
use crate::disk::DiskFile;
use crate::disk::read::read_exactly;
use crate::log::scan::{Location, Window, search};
use crate::log::segment::{HEAD_LEN, SegmentHead};

/// Bytes read at a time.
pub(super) const CHUNK: usize = 1 << 20;

/// What the next batch of a log has to continue.
#[derive(Default)]
pub(super) struct Chain {
    id: Option<LogId>,
    next: Option<Offset>,
    /// The header CRC of the batch before. `None` after damage, because the next batch need not continue what is damaged.
    crc: Option<u32>,
    time: Option<Timestamp>,
    epoch: Epoch,
    /// The end of the records that are known to have been durable.
    durable: Offset,
    /// The digest of all batches, if it is known.
    digest: Option<Digest>,
}

impl Chain {
    /// Before the first segment. `durable` is the end of the records that are known to have been durable.
    pub(super) fn new(id: Option<LogId>, durable: Offset) -> Chain {
        Chain { id, durable, ..Chain::default() }
    }

    /// Forgets what the next segment has to continue, because the one before it is gone.
    pub(super) fn forget(&mut self) {
        *self = Chain::new(self.id, self.durable);
    }

    fn break_off(&mut self) {
        (self.crc, self.digest) = (None, None);
    }
}

/// One segment, while it is checked.
pub(super) struct SegmentCheck<'a> {
    pub(super) file: &'a dyn DiskFile,
    pub(super) path: &'a str,
    pub(super) base: Offset,
    /// Where the next segment begins; `None` for the newest.
    pub(super) end: Option<Offset>,
    pub(super) chain: &'a mut Chain,
    pub(super) report: &'a mut VerifyReport,
    /// Called with the number of bytes read since the last call.
    pub(super) progress: &'a mut dyn FnMut(u64),
}

impl SegmentCheck<'_> {
    pub(super) fn run(mut self) -> io::Result<()> {
        let mut head = self.read_head()?;
        if head.is_none() && self.end.is_none() && self.chain.durable <= self.base {
            if len_without_zeros(self.file, 0)? == 0 {
                // The segment is being created, or was when the power failed. No record in it was acknowledged.
                return Ok(());
            }
            head = self.read_head()?; // it may have been written in the meantime
        }
        let pos = match &head {
            Some(head) => self.check_head(head)?,
            None => self.find_first_batch()?,
        };
        self.check_base();
        let own_head = head.filter(|head| head.base == self.base);
        if let Some(to) = own_head.and_then(|head| head.lost_to) {
            (self.progress)(self.file.size()?);
            return self.note_declared_loss(to, pos);
        }
        match self.chain.id {
            Some(id) => self.check_batches(&id, Location { offset: self.base, pos }),
            None => Ok(()),
        }
    }

    fn problem(&mut self, byte: u64, what: impl Into<String>) {
        self.report.add_problem(self.path, byte, None, what);
    }

    fn read_head(&self) -> io::Result<Option<SegmentHead>> {
        let head = read_exactly(self.file, 0, HEAD_LEN)?;
        crate::meta::check_format(self.path, &head).map_err(io::Error::other)?;
        Ok(SegmentHead::decode(&head))
    }

    /// Checks an intact head against the file and the segment before. Returns where the first batch begins.
    fn check_head(&mut self, head: &SegmentHead) -> io::Result<u64> {
        if head.base != self.base {
            self.problem(32, "the head is that of another segment than the file's name says");
        }
        if self.chain.id.is_some_and(|id| id != head.log) {
            self.problem(16, "the segment belongs to another log");
        }
        if head.producers(self.file)?.is_none() {
            self.problem(HEAD_LEN as u64, "the table of producers is damaged");
        }
        if self.chain.crc.is_some_and(|crc| crc != head.previous_crc) {
            self.problem(12, "the segment does not continue the one before it");
        }
        if let (Some(computed), Some(stored)) = (self.chain.digest, head.digest)
            && computed != stored
        {
            let what = format!(
                "the records before the segment have the digest {computed}, but its head says {stored}"
            );
            self.problem(4072, what);
        }
        self.chain.digest = head.digest;
        self.chain.id = self.chain.id.or(Some(head.log));
        self.chain.crc = Some(head.previous_crc);
        Ok(head.data_start)
    }

    /// Where the first batch begins in a segment whose head is damaged.
    fn find_first_batch(&mut self) -> io::Result<u64> {
        self.problem(0, "the segment's head is damaged");
        self.chain.break_off();
        let Some(id) = self.chain.id else { return Ok(HEAD_LEN as u64) };
        let first = search(self.file, &id.0, 0, u64::MAX, |header| header.base_offset >= self.base)?;
        Ok(first.map_or(HEAD_LEN as u64, |(first, _)| first.pos))
    }

    /// Checks that the segment begins where the one before it ended.
    fn check_base(&mut self) {
        let Some(from) = self.chain.next.filter(|from| *from != self.base) else { return };
        if from < self.base {
            let what = "offsets are missing before this segment";
            self.report.add_problem(self.path, 0, Some((from, self.base)), what);
        } else {
            self.problem(0, "the segment begins within a batch of the one before it");
        }
    }

    /// Notes the records that a repair has declared lost, up to `to`. The segment has no batch.
    fn note_declared_loss(&mut self, to: Offset, pos: u64) -> io::Result<()> {
        if len_without_zeros(self.file, pos)? > 0 {
            self.problem(pos, "the segment declares its records lost, but has something in it");
        }
        match self.report.declared.last_mut() {
            Some((_, end)) if *end == self.base => *end = to,
            _ => self.report.declared.push((self.base, to)),
        }
        let (first, _) = *self.report.offsets.get_or_insert((self.base, self.base));
        self.report.offsets = Some((first, to));
        self.chain.break_off();
        self.chain.next = Some(to);
        Ok(())
    }

    fn check_batches(&mut self, id: &LogId, mut at: Location) -> io::Result<()> {
        let (first, _) = *self.report.offsets.get_or_insert((self.base, self.base));
        self.report.offsets = Some((first, self.base));
        let mut window = Window::new(self.file, CHUNK);
        let mut reported = 0;
        loop {
            if at.pos - reported >= CHUNK as u64 {
                (self.progress)(at.pos - reported);
                reported = at.pos;
            }
            if self.end == Some(at.offset) {
                // A sealed log was about to remove this segment, and the next one has the seal again.
                if let FoundBatch::Intact(header, crc, _) = batch_at(&mut window, id, at)?
                    && header.kind == BatchKind::Seal
                {
                    self.chain.crc = Some(crc);
                    at = at.after(&header);
                }
                // Zeros are reserved space that a power cut has brought back.
                if len_without_zeros(self.file, at.pos)? > 0 {
                    self.problem(at.pos, "the segment goes on after the offset at which the next one begins");
                }
                break;
            }
            let mut found = batch_at(&mut window, id, at)?;
            if !matches!(found, FoundBatch::Intact(..)) {
                // The batch may have been written since the window was read.
                window = Window::new(self.file, CHUNK);
                found = batch_at(&mut window, id, at)?;
            }
            match found {
                FoundBatch::Intact(header, crc, batch) => {
                    self.check_batch(at.pos, &header, crc, &batch);
                    at = at.after(&header);
                    self.report.offsets = Some((first, at.offset));
                }
                FoundBatch::EndOfFile if !self.is_missing_after(at.offset) => break,
                damage => match self.skip_damage(id, at, &damage)? {
                    ControlFlow::Continue(next) => at = next,
                    ControlFlow::Break(end) => {
                        at.offset = end;
                        break;
                    }
                },
            }
        }
        self.chain.next = Some(at.offset);
        (self.progress)(self.file.size()?.saturating_sub(reported));
        Ok(())
    }

    /// Whether records from `offset` on should be in this segment.
    fn is_missing_after(&self, offset: Offset) -> bool {
        self.end.map_or(self.chain.durable > offset, |end| end >= offset)
    }

    /// Finds the next intact batch after `at`, where none is, and reports the records before it as lost. Breaks with the offset at
    /// which the segment ends, if there is no such batch.
    fn skip_damage(
        &mut self,
        id: &LogId,
        at: Location,
        damage: &FoundBatch,
    ) -> io::Result<ControlFlow<Offset, Location>> {
        let is_newest = self.end.is_none();
        let (skip, what) = match damage {
            // A damaged body is not searched for batches: it may contain bytes that look like some.
            FoundBatch::Header(header) => {
                (header.stored_len() as u64, "a batch's body does not match its checksum")
            }
            FoundBatch::EndOfFile if is_newest => (8, "the file ends before records that were durable"),
            FoundBatch::EndOfFile => (8, "the segment ends before the next one begins"),
            _ => (8, "there is no intact batch where one should begin"),
        };
        let end = self.end;
        let fits = |header: &BatchHeader| {
            header.base_offset > at.offset && end.is_none_or(|end| header.base_offset < end)
        };
        let next = search(self.file, &id.0, at.pos + skip, u64::MAX, fits)?;
        // The batch at `at` may have been written during the search, and others after it.
        let mut window = Window::new(self.file, CHUNK);
        if next.is_some() && matches!(batch_at(&mut window, id, at)?, FoundBatch::Intact(..)) {
            return Ok(ControlFlow::Continue(at));
        }
        // Later batches say what was durable when they were written.
        let mut later = next;
        while let Some((location, header)) = later.filter(|_| is_newest && self.chain.durable <= at.offset) {
            self.chain.durable = self.chain.durable.max(header.durable_offset);
            later = search(self.file, &id.0, location.after(&header).pos, u64::MAX, fits)?;
        }
        if is_newest && self.chain.durable <= at.offset {
            // Not damage: nothing from here on was acknowledged.
            self.report.unfinished += len_without_zeros(self.file, at.pos)?;
            return Ok(ControlFlow::Break(at.offset));
        }
        let to = next.map(|(next, _)| next.offset).or(end).unwrap_or(self.chain.durable).max(at.offset);
        self.report.add_problem(self.path, at.pos, (at.offset < to).then_some((at.offset, to)), what);
        self.chain.break_off();
        Ok(match next {
            Some((next, _)) => ControlFlow::Continue(next),
            None => ControlFlow::Break(to),
        })
    }

    /// Checks an intact batch against what came before it, and counts it.
    fn check_batch(&mut self, pos: u64, header: &BatchHeader, crc: u32, batch: &Batch) {
        if self.chain.crc.is_some_and(|before| before != header.previous_crc) {
            self.problem(pos, "the batch does not continue the one before it");
        }
        if self.report.sealed {
            self.problem(pos, "the batch comes after the seal");
        }
        if header.epoch < self.chain.epoch {
            self.problem(pos, "the batch is of an older epoch than the one before it");
        }
        if header.kind == BatchKind::Data {
            self.check_records(pos, header, batch);
            self.chain.digest = self.chain.digest.map(|digest| digest.with(header, batch.stored()));
        } else {
            self.check_seal(pos, header, batch);
        }
        self.chain.time = self.chain.time.max(Some(header.last_time()));
        self.chain.crc = Some(crc);
        self.chain.epoch = self.chain.epoch.max(header.epoch);
        self.chain.durable = self.chain.durable.max(header.durable_offset);
        self.report.batches += 1;
        self.report.records += u64::from(header.record_count);
        self.report.bytes += header.stored_len() as u64;
    }

    /// Checks that the records can be read and that their times increase.
    fn check_records(&mut self, pos: u64, header: &BatchHeader, batch: &Batch) {
        let mut time = self.chain.time;
        for record in batch.records() {
            let record = match record {
                Ok(record) => record,
                // This build cannot decompress the batch, whose checksums are right.
                Err(BatchError::Compression(CompressionError::Without(_))) => return,
                Err(error) => {
                    let lost = Some((header.base_offset, header.next_offset()));
                    return self.report.add_problem(self.path, pos, lost, error.to_string());
                }
            };
            if time.is_some_and(|time| record.timestamp <= time) {
                let offset = record.offset;
                return self
                    .problem(pos, format!("the time of offset {offset} is not later than the one before"));
            }
            time = Some(record.timestamp);
        }
    }

    fn check_seal(&mut self, pos: u64, header: &BatchHeader, batch: &Batch) {
        self.report.sealed = true;
        self.report.digest = Digest::of_seal(header, batch.stored());
        if let (Some(computed), Some(sealed)) = (self.chain.digest, self.report.digest)
            && computed != sealed
        {
            self.problem(
                pos,
                format!("the log's records have the digest {computed}, but its seal says {sealed}"),
            );
        }
    }
}

/// What is at a place where a batch should begin.
pub(super) enum FoundBatch {
    /// An intact batch, with its header's CRC.
    Intact(BatchHeader, u32, Batch),
    /// A batch of which only the header is intact.
    Header(BatchHeader),
    Nothing,
    EndOfFile,
}

pub(super) fn batch_at(window: &mut Window<'_>, id: &LogId, at: Location) -> io::Result<FoundBatch> {
    let bytes = window.get(at.pos, HEADER_LEN)?;
    if bytes.is_empty() {
        return Ok(FoundBatch::EndOfFile);
    }
    let Some(chunk) = bytes.first_chunk::<HEADER_LEN>() else { return Ok(FoundBatch::Nothing) };
    let crc = header_crc(chunk);
    let header = match BatchHeader::decode(chunk, &id.0) {
        Ok(header)
            if header.base_offset == at.offset && !header.sparse && header.stored_len() <= MAX_BATCH =>
        {
            header
        }
        _ => return Ok(FoundBatch::Nothing),
    };
    let stored = window.get(at.pos, header.stored_len())?;
    if stored.len() < header.stored_len() {
        return Ok(FoundBatch::Header(header));
    }
    Ok(match Batch::verify_body(header, bytes::Bytes::copy_from_slice(stored)) {
        Ok(batch) => FoundBatch::Intact(header, crc, batch),
        Err(_) => FoundBatch::Header(header),
    })
}

/// The number of bytes from `pos` to the last one that is not zero.
pub(super) fn len_without_zeros(file: &dyn DiskFile, pos: u64) -> io::Result<u64> {
    let (mut at, mut end) = (pos, pos);
    loop {
        let bytes = read_exactly(file, at, CHUNK)?;
        if let Some(last) = bytes.iter().rposition(|&byte| byte != 0) {
            end = at + last as u64 + 1;
        }
        if bytes.len() < CHUNK {
            return Ok(end - pos);
        }
        at += CHUNK as u64;
    }
}
