//! Sends the batches of a log on one stream.
//!
//! Owns the position in the log to the byte, so that data can be released when it is half sent, and read again later. There are
//! two sources:
//!
//! - at the log's tail, batches in the log's memory: one at a time, none is kept here;
//! - before that, reads of many batches: up to 256 KiB at a time if they are in the page cache, else by a job, up to 1 MiB, with
//!   the next read made ahead.
//!
//! DATA frames end where batches end as far as credit allows: a receiver need not copy a batch that comes in one frame.

mod decompressing;
mod newest;
mod waiting;

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use netchan_proto::batch::compression::Readable;
use netchan_proto::batch::{BatchHeader, BatchSpan};
use netchan_proto::conn::Connection;
use netchan_proto::filter::apply::Filtered;
use netchan_proto::limits::{FILTER_TURN, MAX_DATA, MAX_OUTBOUND_BYTES, PROGRESS_INTERVAL};
use netchan_proto::wire::{End, ErrorFrame, Gap, GapReason, Progress, StreamId};
use netchan_proto::{Compression, ErrorCode, Instant, Offset};
use netchan_store::{Log, LogError, Part, Pass, TailRead, Watermark};

pub(super) use self::waiting::Wait;
use super::confirmations::Confirmations;
use super::error_frame::error_frame;
use super::filtering::{FilterState, LoadError, Loaded, filter_part, filter_tail_batch, read_by_key};
use super::job_result::JobResult;
use super::read_memory::ReadPermit;
use super::run::{BytePosition, Room, Run};
use super::shared::{Shared, Step};
use crate::core::stats::{SentBatches, StreamProgress};

/// Bytes that a stream sends before the next one has its turn.
const TURN_BYTES: usize = MAX_DATA;
/// Steps of one turn.
const TURN_STEPS: usize = 1024;

/// Sends a log's batches on one stream.
#[derive(Debug)]
pub(super) struct LogSender {
    stream: StreamId,
    log: Log,
    /// What to send next.
    next: BytePosition,
    run: Option<Run>,
    /// What was read ahead, to be sent after the run.
    ahead: Option<(Option<ReadPermit>, Loaded)>,
    /// A job reads the log from there on.
    loading: Option<BytePosition>,
    /// The last read was not in memory, so the next one is made ahead.
    reads_ahead: bool,
    /// The most credit at any read, and the length of the last batch that was read and begun.
    most_credit: usize,
    batch_len: usize,
    /// Everything was sent; the stream is woken when there is more.
    at_tail: bool,
    /// Bytes of the log that it may still begin with while other streams wait.
    allowance: usize,
    /// The last turn ended before a batch that it was not allowed to begin.
    is_held_back: bool,
    /// Which records to send, if not all.
    filter: Option<FilterState>,
    /// The compressions that the receiver can read, and the offset at which it has begun.
    readable: Readable,
    first: Offset,
    /// Where to continue after a gap that is not reported yet, and why.
    pending_gap: Option<(Offset, GapReason)>,
    /// Holds the cleaning of a map until the receiver has reached the end that the log had at its start, or at its last gap.
    pass: Option<Pass>,
    last_progress: Option<Instant>,
    waker: Waker,
    progress: Arc<StreamProgress>,
}

/// The result of filtering a batch of the log's tail.
#[derive(Clone, Copy, Debug)]
enum TailFilter {
    /// The batch is to be sent as it is.
    Whole,
    /// The batch is dealt with, in so many steps.
    Done(u64),
    /// A job filters it.
    Queued,
}

/// The state of one turn.
struct Turn<'a> {
    shared: &'a mut Shared,
    confirmations: &'a mut Confirmations,
    /// Bytes that may still be sent in this turn.
    bytes_left: usize,
    filter_steps: u64,
    has_moved: bool,
}

/// How a turn goes on after one step.
#[derive(Clone, Copy, Debug)]
enum Flow {
    /// There may be more to do.
    Continue,
    /// Nothing more can be done now.
    Pause,
    /// There is more to do, but other streams go first.
    Yield,
    /// END was sent.
    End,
}

impl Turn<'_> {
    fn room(&mut self, stream: StreamId) -> Room {
        let connection = &mut self.shared.connection;
        let (room, space) = (connection.room(stream), connection.space());
        Room {
            bytes: room.min(self.bytes_left),
            by_credit: room < space && room < self.bytes_left,
            may_wait: connection.has_outbound() && (self.shared.readers == 1 || self.bytes_left <= room),
        }
    }

    /// The connection, for DATA that was read from the log. The AWAIT frames for those records are queued before it.
    fn connection_for_data(&mut self) -> &mut Connection {
        self.confirmations.request(self.shared);
        &mut self.shared.connection
    }

    fn count_sent(&mut self, bytes: usize, done: SentBatches, progress: &StreamProgress) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        progress.add_sent(&self.shared.stats, bytes, done);
        self.has_moved = true;
    }
}

impl LogSender {
    /// Sends the records from `next` on. `waker` is woken when there are more.
    pub(super) fn new(
        stream: StreamId,
        log: Log,
        next: Offset,
        waker: Waker,
        progress: Arc<StreamProgress>,
        filter: Option<FilterState>,
        readable: Readable,
    ) -> LogSender {
        LogSender {
            stream,
            pass: log.begin_pass(next),
            log,
            next: BytePosition::start_of(next),
            run: None,
            ahead: None,
            loading: None,
            reads_ahead: false,
            most_credit: 0,
            batch_len: 0,
            at_tail: false,
            allowance: 0,
            is_held_back: false,
            filter,
            readable,
            first: next,
            pending_gap: None,
            last_progress: None,
            waker,
            progress,
        }
    }

    /// Sends what it can, up to the limits of a turn.
    ///
    /// # Errors
    /// The frame that ends the stream.
    pub(super) fn turn(
        &mut self,
        is_woken: bool,
        confirmations: &mut Confirmations,
        shared: &mut Shared,
    ) -> Result<Step, ErrorFrame> {
        if self.at_tail && !is_woken && !self.is_skip_due(shared.now) {
            return Ok(Step::Idle);
        }
        (self.at_tail, self.is_held_back) = (false, false);
        let mut turn =
            Turn { shared, confirmations, bytes_left: TURN_BYTES, filter_steps: 0, has_moved: false };
        for _ in 0..TURN_STEPS {
            match self.step(&mut turn)? {
                Flow::Continue => {}
                Flow::Pause => return Ok(if turn.has_moved { Step::Moved } else { Step::Idle }),
                Flow::Yield => return Ok(Step::Idle),
                Flow::End => return Ok(Step::Over),
            }
        }
        Ok(Step::Moved)
    }

    /// One step of a turn: sends one frame, or finds out what to send next.
    fn step(&mut self, turn: &mut Turn<'_>) -> Result<Flow, ErrorFrame> {
        self.pass.take_if(|pass| !pass.advance(self.next.offset));
        let room = turn.room(self.stream);
        if let Some(flow) = self.report_filtered(room, turn) {
            return Ok(flow);
        }
        if let Some((to, why)) = self.pending_gap.take() {
            self.skip_gap(to, why, turn.shared)?;
            turn.has_moved = true;
            return Ok(Flow::Continue);
        }
        if self.run.is_some() {
            return Ok(self.send_run(room, turn));
        }
        if self.loading == Some(self.next) {
            return Ok(Flow::Pause);
        }
        match self.log.read_tail(self.next.offset) {
            TailRead::Batch(..) | TailRead::NotCached
                if self.next.skip == 0 && !self.may_begin(turn.shared) =>
            {
                self.is_held_back = true;
                Ok(Flow::Pause)
            }
            TailRead::Batch(bytes, header) => {
                let flow = self.send_tail_batch(&bytes, &header, room, turn)?;
                if !matches!(flow, Flow::Pause) || self.loading.is_some() {
                    self.allowance = self.allowance.saturating_sub(bytes.len());
                }
                Ok(flow)
            }
            TailRead::End => self.wait_for_records(turn.shared),
            TailRead::Sealed(_) | TailRead::Gap { .. } if self.has_unreported() => {
                self.queue_skip(turn.shared.now);
                Ok(Flow::Continue)
            }
            TailRead::Sealed(final_offset) => Ok(self.send_end(final_offset, turn)),
            // Without credit, the receiver is told of the gap together with the next records: sending does not wake a stream that
            // waits for credit.
            TailRead::Gap { .. } if room.bytes == 0 && room.by_credit => Ok(Flow::Pause),
            TailRead::Gap { to } => {
                self.skip_gap(to, GapReason::Retention, turn.shared)?;
                turn.has_moved = true;
                Ok(Flow::Continue)
            }
            TailRead::NotCached => Ok(self.read(room, turn)),
            _ => {
                let text = format!("offset {} is beyond the channel's end", self.next.offset);
                let at = Some(self.log.visible());
                Err(ErrorFrame { at, ..ErrorFrame::new(ErrorCode::OFFSET_BEYOND_END, text) })
            }
        }
    }

    /// Sends what the filter has to say before the next records. `None`: nothing.
    fn report_filtered(&mut self, room: Room, turn: &mut Turn<'_>) -> Option<Flow> {
        let filter = self.filter.as_mut()?;
        if filter.has_urgent() {
            if room.bytes == 0 {
                return Some(Flow::Pause);
            }
            if let Some((bytes, done)) = filter.take_urgent(room.bytes) {
                turn.count_sent(bytes.len(), done, &self.progress);
                turn.connection_for_data().data(self.stream, bytes);
            }
            return Some(Flow::Continue);
        }
        // Before the next records, and before a gap, the receiver must know which records were filtered out.
        let must_report = self.run.as_ref().is_some_and(|run| run.sent == 0) || self.pending_gap.is_some();
        let next = self.next.offset;
        let is_due =
            filter.is_skip_due(next, turn.shared.now) || (must_report && filter.has_unreported(next));
        is_due.then(|| {
            filter.queue_skip(next, turn.shared.now);
            Flow::Continue
        })
    }

    /// Sends batches that were read.
    fn send_run(&mut self, room: Room, turn: &mut Turn<'_>) -> Flow {
        let Some(run) = &mut self.run else { return Flow::Continue };
        let (sent, done) = run.send(self.stream, room, turn.connection_for_data());
        self.batch_len = run.batch.len;
        if sent == 0 {
            let is_stalled = turn.shared.budget.is_stalled(turn.shared.now);
            if is_stalled || (room.by_credit && self.keeps_to_credit(turn.shared)) {
                self.release_run(turn.shared);
                turn.has_moved = true;
            }
            return Flow::Pause;
        }
        turn.count_sent(sent, done, &self.progress);
        self.finish_run(turn.shared);
        Flow::Continue
    }

    /// Sends a batch of the log's tail, or a part of it.
    fn send_tail_batch(
        &mut self,
        bytes: &Bytes,
        header: &BatchHeader,
        room: Room,
        turn: &mut Turn<'_>,
    ) -> Result<Flow, ErrorFrame> {
        match self.filter_tail_batch(bytes, header, turn.shared)? {
            TailFilter::Whole => {}
            TailFilter::Done(steps) => {
                turn.filter_steps += steps;
                if turn.filter_steps <= FILTER_TURN {
                    return Ok(Flow::Continue);
                }
                self.at_tail = true;
                self.waker.wake_by_ref();
                return Ok(Flow::Yield);
            }
            TailFilter::Queued => return Ok(Flow::Pause),
        }
        let skip = self.next.skip;
        let Some(left) = bytes.len().checked_sub(skip).filter(|left| *left > 0) else {
            self.next = BytePosition { offset: header.next_offset(), skip: skip - bytes.len() };
            return Ok(Flow::Continue);
        };
        let sent = room.cut(left);
        if sent == 0 {
            return Ok(Flow::Pause);
        }
        let range = bytes.slice(skip..skip + sent);
        // A slice would keep all of a large batch in memory for as long as the peer takes to read it.
        let is_large = bytes.len() > MAX_OUTBOUND_BYTES;
        let range = if is_large { Bytes::copy_from_slice(&range) } else { range };
        turn.connection_for_data().data(self.stream, range);
        self.next.skip += sent;
        let mut done = SentBatches::default();
        if sent == left {
            self.next = BytePosition::start_of(header.next_offset());
            if let Some(filter) = &mut self.filter {
                filter.set_covered(self.next.offset, None);
            }
            done = SentBatches { records: header.record_count.into(), next: Some(self.next.offset) };
        }
        turn.count_sent(sent, done, &self.progress);
        Ok(Flow::Continue)
    }

    /// Applies the filter to a batch of the log's tail, at once if that is fast, else by a job.
    fn filter_tail_batch(
        &mut self,
        bytes: &Bytes,
        header: &BatchHeader,
        shared: &mut Shared,
    ) -> Result<TailFilter, ErrorFrame> {
        let from = self.next;
        if !self.readable.has(header.compression) {
            self.begin_decompressing();
        }
        let Some(filter) = &mut self.filter else { return Ok(TailFilter::Whole) };
        if from.skip > 0 {
            return Ok(TailFilter::Whole); // the rest of a batch that passed
        }
        if filter.is_whole_tail_batch(header.base_offset) {
            if filter.has_unreported(from.offset) {
                filter.queue_skip(from.offset, shared.now);
                return Ok(TailFilter::Done(0));
            }
            return Ok(TailFilter::Whole);
        }
        let log = self.log.id();
        // The size of compressed records is not known beforehand.
        if header.compression != Compression::None || !filter.is_fast(bytes.len()) {
            let (filter, bytes) = (filter.filter().clone(), bytes.clone());
            self.loading = Some(from);
            shared.jobs.push_filtering(self.stream, move || {
                let loaded = filter_tail_batch(&filter, log, from.offset, &bytes).map(|(loaded, _)| loaded);
                JobResult::Loaded { from, permit: None, loaded }
            });
            return Ok(TailFilter::Queued);
        }
        match filter_tail_batch(filter.filter(), log, from.offset, bytes) {
            Ok((loaded, steps)) => {
                self.start(None, loaded, shared);
                Ok(TailFilter::Done(steps))
            }
            Err(error) => {
                self.pending_gap = Some(error.into_gap()?);
                Ok(TailFilter::Done(0))
            }
        }
    }

    /// Everything is sent: waits for more records, and tells the receiver how far it is.
    fn wait_for_records(&mut self, shared: &mut Shared) -> Result<Flow, ErrorFrame> {
        let next = self.next.offset.plus(1);
        match self.log.poll_reached(Watermark::Visible, next, &mut Context::from_waker(&self.waker)) {
            Poll::Pending => {
                self.at_tail = true;
                self.send_progress(shared);
                Ok(Flow::Pause)
            }
            Poll::Ready(Ok(()) | Err(LogError::Sealed { .. })) => Ok(Flow::Continue),
            Poll::Ready(Err(error)) => Err(error_frame(error)),
        }
    }

    fn send_progress(&mut self, shared: &mut Shared) {
        if self.last_progress.is_some_and(|last| shared.now.since(last) < PROGRESS_INTERVAL) {
            return;
        }
        self.last_progress = Some(shared.now);
        // Read before the visible end: what becomes visible in between is before both.
        let clock = self.log.complete_to(shared.node.clock());
        let progress = Progress { scanned: self.next.offset, next: self.log.visible(), clock };
        shared.connection.progress(self.stream, &progress);
    }

    /// Ends the stream of a sealed log.
    fn send_end(&mut self, final_offset: Offset, turn: &mut Turn<'_>) -> Flow {
        if turn.confirmations.hold_back_end(turn.shared) {
            self.at_tail = true;
            return Flow::Pause;
        }
        // Of decompressed batches, the receiver would compute another one.
        if let Some(digest) = self.log.digest().filter(|_| !self.may_have_decompressed()) {
            turn.shared.connection.digest(self.stream, digest);
        }
        turn.shared.connection.end(self.stream, End::Sealed { final_offset });
        Flow::End
    }

    /// Reads what is not in the log's memory, from the page cache or by a job.
    fn read(&mut self, room: Room, turn: &mut Turn<'_>) -> Flow {
        // Nothing is read that cannot be sent.
        if room.bytes == 0 || turn.shared.budget.is_stalled(turn.shared.now) {
            return Flow::Pause;
        }
        let was_queued = turn.shared.read_memory.is_queued(self.stream);
        let wanted = self.wanted(turn.shared);
        let Some(permit) = turn.shared.read_memory.take(self.stream, turn.shared.readers, wanted) else {
            // A stream that is newly queued makes the others check whether to release theirs.
            turn.has_moved |= !was_queued;
            return Flow::Pause;
        };
        turn.has_moved = true;
        self.allowance = 0;
        match self.read_cached(permit, turn.shared) {
            None => Flow::Continue,
            Some(permit) => {
                self.load(self.next, permit, turn.shared);
                Flow::Pause
            }
        }
    }

    /// Reads from the page cache, unless a filter has to be applied: queueing a job would take longer. Returns the permit if the
    /// data is not there.
    fn read_cached(&mut self, mut permit: ReadPermit, shared: &mut Shared) -> Option<ReadPermit> {
        let run = match self.filter {
            None => self.log.try_read(self.next.offset, permit.buffer()),
            Some(_) => None,
        };
        // A short run ends where the cached data ends, or a segment.
        self.reads_ahead = run.as_ref().is_none_or(|run| run.bytes.len() < permit.size() / 2);
        let Some(run) = run else { return Some(permit) };
        let part = permit.keep_part(Part::Batches(run));
        self.start_part(Some(permit), part, shared);
        None
    }

    /// Has a job read the log from `from` on.
    fn load(&mut self, from: BytePosition, mut permit: ReadPermit, shared: &mut Shared) {
        self.loading = Some(from);
        let log = self.log.clone();
        // Allocated on this thread: some allocators keep memory for each thread that has allocated, so all threads that run jobs
        // would keep some.
        let buffer = permit.buffer();
        let Some(filter) = &self.filter else {
            return shared.jobs.push(self.stream, move || {
                let part = log.read_part(from.offset, from.skip, buffer);
                let loaded = part.map(|part| Loaded::Part(permit.keep_part(part))).map_err(LoadError::Log);
                JobResult::Loaded { from, permit: Some(permit), loaded }
            });
        };
        let (filter, budget) = (filter.filter().clone(), shared.budget.node().clone());
        shared.jobs.push_filtering(self.stream, move || {
            let by_key =
                (from.skip == 0).then(|| read_by_key(&filter, &log, from.offset, permit.size())).flatten();
            let part = match by_key {
                Some(batches) => Ok(Part::Batches(batches)),
                None => log.read_part(from.offset, from.skip, buffer).map_err(LoadError::Log),
            };
            let loaded = part.and_then(|part| filter_part(&filter, &log, from, part, &budget));
            let loaded = loaded.map(|loaded| match loaded {
                Loaded::Part(part) => Loaded::Part(permit.keep_part(part)),
                Loaded::Filtered(filtered) => {
                    Loaded::Filtered(Filtered { bytes: permit.keep(filtered.bytes), ..filtered })
                }
                Loaded::WholeTailBatch => Loaded::WholeTailBatch,
            });
            JobResult::Loaded { from, permit: Some(permit), loaded }
        });
    }

    /// A job has read the log, or filtered a batch of its tail.
    ///
    /// # Errors
    /// The frame that ends the stream.
    pub(super) fn on_loaded(
        &mut self,
        from: BytePosition,
        permit: Option<ReadPermit>,
        loaded: Result<Loaded, LoadError>,
        shared: &mut Shared,
    ) -> Result<(), ErrorFrame> {
        if self.loading != Some(from) {
            return Ok(());
        }
        self.loading = None;
        if let Some(run) = &self.run {
            // It was read ahead. An error is ignored: the read is repeated when its data is needed.
            if run.next == from {
                self.ahead = loaded.ok().map(|loaded| (permit, loaded));
            }
            return Ok(());
        }
        if from != self.next {
            return Ok(());
        }
        match loaded {
            Ok(loaded) => self.start(permit, loaded, shared),
            Err(error) => self.pending_gap = Some(error.into_gap()?),
        }
        Ok(())
    }

    /// Begins to send what was loaded.
    fn start(&mut self, permit: Option<ReadPermit>, loaded: Loaded, shared: &mut Shared) {
        match loaded {
            Loaded::Part(part) => self.start_part(permit, part, shared),
            Loaded::Filtered(filtered) => {
                // It may be of a job from before a seek, when the stream was decompressing already.
                self.begin_decompressing();
                self.start_filtered(permit, filtered, shared);
            }
            Loaded::WholeTailBatch => {
                if let (Some(filter), TailRead::Batch(_, header)) =
                    (&mut self.filter, self.log.read_tail(self.next.offset))
                {
                    filter.set_whole_tail_batch(header.base_offset);
                }
            }
        }
    }

    /// Begins to send batches as they are in the log, and reads ahead.
    fn start_part(&mut self, permit: Option<ReadPermit>, part: Part, shared: &mut Shared) {
        let Some(part) = self.readable_beginning(part) else { return self.begin_decompressing() };
        let run = match part {
            Part::Batches(batches) => {
                let next = BytePosition::start_of(batches.next);
                let mut run = Run::new(permit, batches.bytes, next);
                // Whole batches that were sent before are counted already.
                let _ = run.advance(self.next.skip.min(run.bytes.len()));
                run
            }
            Part::OfBatch { bytes, at, len, records, next } => {
                let (batch_left, end) = (bytes.len(), at + bytes.len());
                let (batch, next) = if end < len {
                    (BatchSpan::default(), BytePosition { offset: self.next.offset, skip: end })
                } else {
                    let batch = BatchSpan::new(batch_left, records.into(), next);
                    (batch, BytePosition::start_of(next))
                };
                Run { sent: at, batch_left, batch, ..Run::new(permit, bytes, next) }
            }
        };
        let next = run.next;
        if run.bytes.is_empty() {
            self.next = BytePosition { skip: next.skip + self.next.skip.saturating_sub(run.sent), ..next };
            return;
        }
        self.run = Some(run);
        self.read_ahead(next, shared);
    }

    /// Begins to send the records that passed the filter, and reads ahead.
    fn start_filtered(&mut self, permit: Option<ReadPermit>, filtered: Filtered, shared: &mut Shared) {
        let Filtered { bytes, covered, next, last, .. } = filtered;
        let next = BytePosition::start_of(next);
        if bytes.is_empty() {
            if let Some(filter) = &mut self.filter {
                filter.set_last_header(last);
            }
            self.next = next;
            self.progress.set_offset(next.offset);
            return;
        }
        let reservation = permit.is_none().then(|| shared.budget.node().reserve(bytes.len()));
        let run = Run::new(permit, bytes, next);
        self.run = Some(Run { _reservation: reservation, filtered: Some((covered, last)), ..run });
        self.read_ahead(next, shared);
    }

    /// Has a job read what follows the run, if the data is not in memory and there is memory to spare.
    fn read_ahead(&mut self, next: BytePosition, shared: &mut Shared) {
        if self.reads_ahead
            && self.may_begin(shared)
            && self.ahead.is_none()
            && self.loading.is_none()
            && matches!(self.log.read_tail(next.offset), TailRead::NotCached)
            && let Some(permit) = shared.read_memory.take_spare(shared.readers)
        {
            self.load(next, permit, shared);
        }
    }

    /// If all of the run is sent: continues with what was read ahead.
    fn finish_run(&mut self, shared: &mut Shared) {
        let Some(run) = self.run.take_if(|run| run.bytes.is_empty()) else { return };
        self.next = run.next;
        if let Some(filter) = &mut self.filter {
            match run.filtered {
                Some((covered, last)) => filter.set_covered(covered, Some(last)),
                // The last part of a batch that passed whole.
                None if self.next.skip == 0 => filter.set_covered(self.next.offset, None),
                None => {}
            }
        }
        if let Some((permit, loaded)) = self.ahead.take() {
            self.start(permit, loaded, shared);
        }
    }

    /// Reports a gap up to `to`, and continues there.
    fn skip_gap(&mut self, to: Offset, why: GapReason, shared: &mut Shared) -> Result<(), ErrorFrame> {
        let BytePosition { offset: from, skip } = self.next;
        if skip > 0 || to <= from {
            let text =
                format!("the batch at offset {from} was lost while it was being sent; open the stream again");
            return Err(ErrorFrame { at: Some(from), ..ErrorFrame::new(ErrorCode::INTERNAL, text) });
        }
        shared.send_gap(self.stream, &Gap { from, to, why, epoch: self.log.epoch_before(to) });
        self.next = BytePosition::start_of(to);
        self.pass = self.log.begin_pass(to);
        if let Some(filter) = &mut self.filter {
            filter.set_covered(to, None);
        }
        self.progress.set_offset(to);
        Ok(())
    }

    /// Whether records were filtered out without the receiver knowing.
    fn has_unreported(&self) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.has_unreported(self.next.offset))
    }

    fn is_skip_due(&self, now: Instant) -> bool {
        let is_due = |filter: &FilterState| filter.has_urgent() || filter.is_skip_due(self.next.offset, now);
        self.filter.as_ref().is_some_and(is_due)
    }

    fn queue_skip(&mut self, now: Instant) {
        if let Some(filter) = &mut self.filter {
            filter.queue_skip(self.next.offset, now);
        }
    }

    pub(super) fn take_pass(&mut self) -> Option<Pass> {
        self.pass.take()
    }

    /// Whether all records in the log were sent, including those that are not visible yet.
    pub(super) fn is_drained(&self) -> bool {
        self.at_tail && self.log.queued() <= self.next.offset
    }
}

/// An idle log would otherwise keep the wakers of all streams that ever waited for it.
impl Drop for LogSender {
    fn drop(&mut self) {
        self.log.forget(Watermark::Visible, self.next.offset.plus(1), &self.waker);
    }
}
