//! Applying a stream's filter, and telling the receiver which records it removed.
//!
//! Owns the filter, and the offset up to which the receiver knows what became of each record. Records after that which did not
//! pass are reported in time by an empty sparse batch, a skip. [`super::log_sender`] sends the batches;
//! [`netchan_proto::filter::apply`] applies the filter to them.

use bytes::{Buf, Bytes};
use netchan_proto::batch::compression::CompressionError;
use netchan_proto::batch::{BatchError, BatchHeader, BatchSpan};
use netchan_proto::filter::apply::{FilterBatchesError, Filtered, Skip, filter_batches};
use netchan_proto::limits::{FILTER_JOB, FILTER_TURN, PROGRESS_INTERVAL};
use netchan_proto::wire::{ErrorFrame, GapReason};
use netchan_proto::{ErrorCode, Filter, Instant, LogId, Offset};
use netchan_store::{Batches, Log, LogError, Part};

use super::error_frame::error_frame;
use super::run::BytePosition;
use crate::core::budget::{Budget, Reservation};
use crate::core::stats::SentBatches;

/// Log data that a stream can send.
#[derive(Debug)]
pub(super) enum Loaded {
    /// As it is in the log.
    Part(Part),
    /// The records that passed the filter.
    Filtered(Filtered),
    /// Nothing: all records of the batch at the log's tail pass, and it is sent from there.
    WholeTailBatch,
}

/// Why log data could not be loaded.
#[derive(Debug)]
pub(super) enum LoadError {
    Log(LogError),
    /// The filter takes too many steps for a record, or this build lacks the compression of a batch.
    Refused(ErrorFrame),
    /// The records of a batch cannot be read.
    Damaged {
        to: Offset,
    },
}

impl LoadError {
    /// The end and the reason of the gap with which reading continues.
    ///
    /// # Errors
    /// The frame that ends the stream, if reading cannot continue.
    pub(super) fn into_gap(self) -> Result<(Offset, GapReason), ErrorFrame> {
        match self {
            LoadError::Log(LogError::Trimmed { to, .. }) => Ok((to, GapReason::Retention)),
            LoadError::Log(LogError::Damaged { to, .. }) | LoadError::Damaged { to } => {
                Ok((to, GapReason::Damaged))
            }
            LoadError::Log(error) => Err(error_frame(error)),
            LoadError::Refused(error) => Err(error),
        }
    }
}

fn load_error(error: FilterBatchesError, from: Offset) -> LoadError {
    match error {
        FilterBatchesError::TooCostly { at } => {
            let frame = ErrorFrame::new(ErrorCode::FILTER, error.to_string());
            LoadError::Refused(ErrorFrame { at: Some(at), ..frame })
        }
        // The records are not damaged, and another node could filter them.
        FilterBatchesError::Damaged {
            error: error @ BatchError::Compression(CompressionError::Without(_)),
            ..
        } => {
            let text = format!("the receiver cannot get the records as they are stored: {error}");
            LoadError::Refused(ErrorFrame::new(ErrorCode::UNSUPPORTED, text))
        }
        // The store has checked headers, so they say where the batch ends.
        FilterBatchesError::Damaged { to, .. } => LoadError::Damaged { to: to.unwrap_or(from.plus(1)) },
        _ => LoadError::Damaged { to: from.plus(1) },
    }
}

/// Reads only the batches that have the key which the filter requires, if the log has an index. Blocks.
pub(super) fn read_by_key(filter: &Filter, log: &Log, from: Offset, max: usize) -> Option<Batches> {
    log.read_key(filter.required_key()?, from, max)
}

/// Applies a filter to what was read from the disk at `from`. Blocks.
pub(super) fn filter_part(
    filter: &Filter,
    log: &Log,
    from: BytePosition,
    part: Part,
    budget: &Budget,
) -> Result<Loaded, LoadError> {
    let apply = |bytes: &Bytes, max_steps| {
        filter_batches(filter, bytes, from.offset, &log.id().0, max_steps)
            .map_err(|error| load_error(error, from.offset))
    };
    match part {
        // The rest of a batch that passed whole, and was sent in part. The batches after it are filtered by the next read.
        Part::Batches(run) if from.skip > 0 => {
            let first = BatchSpan::at(&run.bytes);
            let next = first.next.unwrap_or(run.next);
            Ok(Loaded::Part(Part::Batches(Batches { bytes: run.bytes.slice(..first.len), next, ..run })))
        }
        Part::Batches(run) if run.bytes.is_empty() => Ok(Loaded::Part(Part::Batches(run))),
        Part::Batches(run) => apply(&run.bytes, FILTER_JOB).map(Loaded::Filtered),
        // A batch larger than a read: it is read whole only to be filtered. If all of it passes, it is sent in parts, as without
        // a filter.
        Part::OfBatch { at: 0, .. } => {
            let _only_one = budget.lock_large_filter();
            let whole = log.read(from.offset, 0).map_err(LoadError::Log)?;
            let filtered = apply(&whole.bytes, u64::MAX)?;
            Ok(if filtered.is_whole { Loaded::Part(part) } else { Loaded::Filtered(filtered) })
        }
        Part::OfBatch { .. } => Ok(Loaded::Part(part)),
    }
}

/// Applies a filter to one batch of the log's tail, of which records from `from` on are wanted. Also returns the number of steps
/// that it took.
pub(super) fn filter_tail_batch(
    filter: &Filter,
    log: LogId,
    from: Offset,
    stored: &Bytes,
) -> Result<(Loaded, u64), LoadError> {
    let filtered =
        filter_batches(filter, stored, from, &log.0, u64::MAX).map_err(|error| load_error(error, from))?;
    let steps = filtered.steps;
    Ok((if filtered.is_whole { Loaded::WholeTailBatch } else { Loaded::Filtered(filtered) }, steps))
}

/// The filter of one stream.
#[derive(Debug)]
pub(super) struct FilterState {
    filter: Filter,
    log: LogId,
    /// What was sent tells the receiver about all records before this.
    covered: Offset,
    /// The header of the last batch that was filtered.
    last_header: BatchHeader,
    /// The visible end that the receiver was told when the stream was opened. It may wait for that to end.
    opened_end: Offset,
    /// When the last skip was queued.
    last_skip: Option<Instant>,
    /// The batch at the log's tail that begins here passes whole.
    whole_tail_batch: Option<Offset>,
    /// Bytes to send before anything else: a skip, or the rest of a batch.
    urgent: Option<UrgentBytes>,
}

#[derive(derive_more::Debug)]
struct UrgentBytes {
    #[debug("{} bytes", bytes.len())]
    bytes: Bytes,
    /// The batches that are complete with them.
    done: SentBatches,
    _reservation: Option<Reservation>,
}

impl FilterState {
    pub(super) fn new(filter: Filter, log: LogId, start: Offset, opened_end: Offset) -> FilterState {
        FilterState {
            filter,
            log,
            covered: start,
            last_header: BatchHeader::default(),
            opened_end,
            last_skip: None,
            whole_tail_batch: None,
            urgent: None,
        }
    }

    pub(super) fn filter(&self) -> &Filter {
        &self.filter
    }

    /// Whether so many bytes are filtered fast enough to do it at once, while other streams wait.
    pub(super) fn is_fast(&self, bytes: usize) -> bool {
        self.filter.weight().saturating_mul(bytes as u64) <= FILTER_TURN
    }

    /// The receiver knows about all records before `covered`. `last_header` is that of the last batch that was filtered, if there
    /// is a new one.
    pub(super) fn set_covered(&mut self, covered: Offset, last_header: Option<BatchHeader>) {
        self.covered = covered;
        self.last_header = last_header.unwrap_or(self.last_header);
    }

    /// No record passed up to the end of the batch with this header.
    pub(super) fn set_last_header(&mut self, header: BatchHeader) {
        self.last_header = header;
    }

    /// Records that all records of the tail batch at `base` pass.
    pub(super) fn set_whole_tail_batch(&mut self, base: Offset) {
        self.whole_tail_batch = Some(base);
    }

    pub(super) fn is_whole_tail_batch(&self, base: Offset) -> bool {
        self.whole_tail_batch == Some(base)
    }

    /// Whether records before `next` were removed without the receiver knowing.
    pub(super) fn has_unreported(&self, next: Offset) -> bool {
        self.covered < next
    }

    /// Whether it is time to report them.
    pub(super) fn is_skip_due(&self, next: Offset, now: Instant) -> bool {
        self.has_unreported(next)
            && (self.last_skip.is_none_or(|last| now.since(last) >= PROGRESS_INTERVAL)
                || (self.covered < self.opened_end && self.opened_end <= next))
    }

    /// When it will be time, if nothing else is sent.
    pub(super) fn deadline(&self, next: Offset) -> Option<Instant> {
        let last = self.last_skip.filter(|_| self.has_unreported(next) && self.urgent.is_none());
        last.map(|last| last.plus(PROGRESS_INTERVAL))
    }

    /// Queues a skip: it tells the receiver that no record passes up to `next`.
    pub(super) fn queue_skip(&mut self, next: Offset, now: Instant) {
        let skip = Skip { from: self.covered, to: next, last: self.last_header };
        self.covered = next;
        self.last_skip = Some(now);
        let done = SentBatches { records: 0, next: Some(next) };
        self.send_first(skip.encode(&self.log.0).into(), done, None);
    }

    /// Has `bytes` sent before anything else. `done` are the batches that are complete with them.
    pub(super) fn send_first(&mut self, bytes: Bytes, done: SentBatches, reservation: Option<Reservation>) {
        self.urgent = Some(UrgentBytes { bytes, done, _reservation: reservation });
    }

    /// Whether there are bytes to send before anything else.
    pub(super) fn has_urgent(&self) -> bool {
        self.urgent.is_some()
    }

    /// Up to `max` of those bytes, and the batches that are complete with them.
    pub(super) fn take_urgent(&mut self, max: usize) -> Option<(Bytes, SentBatches)> {
        let urgent = self.urgent.as_mut()?;
        let bytes = urgent.bytes.copy_to_bytes(max.min(urgent.bytes.len()));
        if !urgent.bytes.is_empty() {
            return Some((bytes, SentBatches::default()));
        }
        let done = urgent.done;
        self.urgent = None;
        Some((bytes, done))
    }
}
