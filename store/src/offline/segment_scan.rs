//! Finds out which parts of a segment are intact: runs of consecutive batches, and between them ranges of lost offsets.
//!
//! The rules are those of opening and reading a log. In a closed segment each batch counts by itself, up to where the next segment
//! begins. In the newest one a batch must also continue the chain of header CRCs and the epochs, and the end of the log is decided by
//! what is known to have been durable.

use std::io;

use netchan_proto::batch::{BatchHeader, BatchKind, HEADER_LEN, PRODUCER_PREFIX, header_crc};
use netchan_proto::{Digest, LogId, Offset, Timestamp};

use crate::disk::DiskFile;
use crate::disk::read::read_exactly;
use crate::log::epochs::Epochs;
use crate::log::producers::Producers;
use crate::log::scan::{Checked, Location, Window, check, search};
use crate::log::segment::SegmentHead;

/// Bytes read at a time.
const CHUNK: usize = 1 << 20;
/// Pieces of one segment. A segment with more is not repaired.
pub(super) const MAX_PIECES: usize = 256;

/// What is known of all batches before a location: what the head of a segment that begins there says.
#[derive(Clone, Debug)]
pub(super) struct History {
    pub(super) previous_crc: u32,
    pub(super) time: Timestamp,
    /// When the newest segment with an intact head was created.
    pub(super) created: Timestamp,
    pub(super) epochs: Epochs,
    pub(super) producers: Producers,
    pub(super) digest: Option<Digest>,
}

impl History {
    /// Before the first segment.
    pub(super) fn start(first: Offset, created: Timestamp) -> History {
        History {
            previous_crc: 0,
            time: Timestamp::MIN,
            created,
            epochs: Epochs::default(),
            producers: Producers::default(),
            digest: (first == Offset::ZERO).then_some(Digest::START),
        }
    }

    /// Takes over what an intact head says: it knows more than the batches that could be read before it.
    pub(super) fn read_head(&mut self, head: &SegmentHead, producers: Option<Producers>) {
        self.previous_crc = head.previous_crc;
        self.time = head.previous_time;
        self.created = head.created;
        self.epochs = head.epochs.clone();
        self.digest = head.digest;
        if let Some(producers) = producers {
            self.producers = producers;
        }
    }

    /// Adds a batch, of which `stored` has at least the header and the producer prefix.
    pub(super) fn add(&mut self, header: &BatchHeader, stored: &[u8]) {
        self.previous_crc = header_crc(stored);
        self.producers.note_batch(header, stored);
        self.epochs.note(header.epoch, header.base_offset);
        if header.kind == BatchKind::Data {
            self.time = self.time.max(header.last_time());
            self.digest = self.digest.map(|digest| digest.with(header, stored));
        }
    }
}

/// A part of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Piece {
    /// Consecutive batches; `previous_crc` is in the header of the first one. Without any batch, the place for the next one.
    Batches { from: Location, to: Location, previous_crc: u32 },
    /// Lost records.
    Lost { from: Offset, to: Offset },
}

impl Piece {
    /// The offset after its last record.
    pub(super) fn end(&self) -> Offset {
        match self {
            Piece::Batches { to, .. } => to.offset,
            Piece::Lost { to, .. } => *to,
        }
    }
}

/// The parts of a segment.
#[derive(Debug, Default)]
pub(super) struct Pieces {
    /// In the order of offsets. The first begins at the segment's base, and each other where the one before it ends.
    pub(super) list: Vec<Piece>,
    pub(super) has_seal: bool,
    /// Where a batch begins that has records of the next segment.
    pub(super) overlap: Option<Location>,
    /// There are more than [`MAX_PIECES`], and the list is not complete.
    pub(super) are_too_many: bool,
}

impl Pieces {
    fn add_loss(&mut self, from: Offset, to: Offset) {
        match self.list.last_mut() {
            _ if to <= from => {}
            Some(Piece::Lost { to: end, .. }) => *end = to,
            _ => self.list.push(Piece::Lost { from, to }),
        }
    }

    fn add_batch(&mut self, at: Location, header: &BatchHeader) {
        match self.list.last_mut() {
            Some(Piece::Batches { to, .. }) if *to == at => *to = at.after(header),
            _ => {
                let previous_crc = header.previous_crc;
                self.list.push(Piece::Batches { from: at, to: at.after(header), previous_crc });
            }
        }
    }
}

/// A segment to scan.
pub(super) struct SegmentScan<'a> {
    pub(super) file: &'a dyn DiskFile,
    pub(super) id: LogId,
    pub(super) base: Offset,
    /// Where the first batch begins, if the head is intact.
    pub(super) data_start: Option<u64>,
    /// Where the next segment begins; `None` for the newest.
    pub(super) end: Option<Offset>,
    /// The end of the records that are known to have been durable, for the newest segment.
    pub(super) durable: Offset,
}

impl SegmentScan<'_> {
    /// Reads the segment, and adds its batches to `history`. Calls `progress` with the number of bytes read since the last call.
    pub(super) fn run(mut self, history: &mut History, progress: &mut dyn FnMut(u64)) -> io::Result<Pieces> {
        let SegmentScan { file, id, base, end, .. } = self;
        let mut pieces = Pieces::default();
        let mut at = Location { offset: base, pos: self.data_start.unwrap_or(0) };
        let mut window = Window::new(file, CHUNK);
        // The first batch after damage need not continue the chain of header CRCs.
        let mut is_chained = at.pos > 0;
        let mut reported = 0;
        while end != Some(at.offset) && !pieces.are_too_many {
            if at.pos - reported >= CHUNK as u64 {
                progress(at.pos - reported);
                reported = at.pos;
            }
            let checked = check(&mut window, &id.0, at)?;
            if let Checked::Whole(header, _) = checked {
                if self.accepts(&header, &pieces, history, is_chained) {
                    self.durable = self.durable.max(header.durable_offset);
                    history.add(&header, window.get(at.pos, HEADER_LEN + PRODUCER_PREFIX)?);
                    pieces.add_batch(at, &header);
                    pieces.has_seal = header.kind == BatchKind::Seal;
                    at = at.after(&header);
                    is_chained = true;
                    continue;
                }
                if end.is_some_and(|end| header.next_offset() > end) {
                    pieces.overlap = Some(at);
                    break;
                }
            }
            let next = self.next_intact(at, &checked)?;
            if end.is_none() && self.durable <= at.offset && (at.pos > 0 || next.is_none()) {
                break; // a torn tail, or nothing at all
            }
            let to = next.map(|next| next.offset).or(end).unwrap_or(self.durable);
            pieces.add_loss(at.offset, to);
            if to > at.offset {
                history.digest = None;
            }
            let Some(next) = next else {
                at.offset = to;
                break;
            };
            (at, is_chained) = (next, false);
            pieces.are_too_many = pieces.list.len() > MAX_PIECES;
        }
        // The newest segment ends with the place for the next batch.
        if end.is_none() && matches!(pieces.list.last(), Some(Piece::Lost { .. })) {
            pieces.list.push(Piece::Batches { from: at, to: at, previous_crc: history.previous_crc });
        }
        progress(file.size()?.saturating_sub(reported));
        Ok(pieces)
    }

    /// Whether an intact batch belongs here.
    fn accepts(&self, header: &BatchHeader, pieces: &Pieces, history: &History, is_chained: bool) -> bool {
        match self.end {
            Some(end) => header.kind == BatchKind::Data && header.next_offset() <= end,
            None => {
                !pieces.has_seal
                    && (!is_chained || header.previous_crc == history.previous_crc)
                    && header.epoch >= history.epochs.last()
            }
        }
    }

    /// Where the next batch after damage at `at` begins. In the newest segment, later batches say what was durable.
    fn next_intact(&mut self, at: Location, damage: &Checked) -> io::Result<Option<Location>> {
        let (seed, end) = (&self.id.0, self.end);
        // A damaged body is not searched for batches: it may contain bytes that look like some.
        let from = match damage {
            Checked::Header(header) | Checked::Whole(header, _) => at.after(header).pos,
            Checked::Nothing => at.pos + 8,
        };
        let fits = |header: &BatchHeader| {
            header.base_offset >= at.offset
                && (header.base_offset > at.offset || at.pos == 0)
                && end.is_none_or(|end| header.base_offset < end && header.kind == BatchKind::Data)
        };
        let next = search(self.file, seed, from, u64::MAX, fits)?;
        let mut later = next.filter(|_| end.is_none());
        while let Some((location, header)) = later {
            self.durable = self.durable.max(header.durable_offset);
            later = search(self.file, seed, location.after(&header).pos, u64::MAX, fits)?;
        }
        Ok(next.map(|(location, _)| location))
    }
}

/// Whether all bytes from `pos` on are zero.
pub(super) fn is_zero_from(file: &dyn DiskFile, mut pos: u64) -> io::Result<bool> {
    loop {
        let bytes = read_exactly(file, pos, CHUNK)?;
        if bytes.iter().any(|&byte| byte != 0) {
            return Ok(false);
        }
        if bytes.len() < CHUNK {
            return Ok(true);
        }
        pos += CHUNK as u64;
    }
}
