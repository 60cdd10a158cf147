//! Reads consecutive, intact records straight from a log. Gaps, rollbacks and failures are left to an ordinary receiver.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use netchan_proto::batch::{BatchHeader, Records};
use netchan_proto::filter::apply::filter_batches;
use netchan_proto::limits::{FILTER_JOB, FILTER_TURN};
use netchan_proto::wire::ReaderKind;
use netchan_proto::{ChannelName, Compression, Filter, LogId, Offset, Position, RecordBatch, Start};
use netchan_store::{Buffer, ChannelUse, Log, LogError, Part, TailRead, Watermark};

use super::Gateway;
use crate::core::receivers::Registration;
use crate::core::stats::{ConnectionStats, ListedStream, SentBatches};
use crate::server::filtering::read_by_key;
use crate::server::job_result::Resolved;
use crate::server::read_stream::resolve;
use crate::wake::{DriverWaker, Ready};

/// The bytes of one read. It ends with a part of a batch, which the next one reads again.
const READ_SIZE: usize = 256 << 10;

/// The result of [`LogReader::poll`].
#[derive(Debug)]
pub enum Next {
    /// The reader's position is after them.
    Records(RecordBatch),
    /// Run this, and give its result to [`LogReader::resume`] before the next poll.
    Read(DiskRead),
    /// It is at the end of a sealed log.
    Sealed,
    /// A receiver has to continue at its position.
    Stuck,
}

/// A read, and the filtering of its records.
#[derive(Debug)]
pub struct DiskRead {
    gateway: Gateway,
    log: Log,
    from: Offset,
    filter: Option<Filter>,
    /// The batch, if the log has it in memory.
    tail: Option<Bytes>,
}

impl DiskRead {
    /// Returns true if it only filters, and cannot wait for a disk or a bucket.
    pub fn is_in_memory(&self) -> bool {
        self.tail.is_some()
    }

    /// Blocks. `None` means the same as [`Next::Stuck`].
    pub fn run(self) -> Option<Scanned> {
        let read = || match self.log.read_part(self.from, 0, self.gateway.buffer()).ok()? {
            Part::Batches(batches) => Some(batches.bytes),
            Part::OfBatch { .. } => Some(self.log.read(self.from, 0).ok()?.bytes),
        };
        let by_key = || Some(read_by_key(self.filter.as_ref()?, &self.log, self.from, READ_SIZE)?.bytes);
        Scanned::new(self.tail.or_else(by_key).or_else(read)?, self.filter.as_ref(), self.log.id(), self.from)
    }
}

/// Verified batches.
#[derive(derive_more::Debug, Default)]
pub struct Scanned {
    #[debug(skip)]
    bytes: Bytes,
    /// With a filter, the position after the last record that it has seen.
    end: Option<Position>,
}

impl Scanned {
    fn new(bytes: Bytes, filter: Option<&Filter>, log: LogId, from: Offset) -> Option<Scanned> {
        let Some(filter) = filter else { return Some(Scanned { bytes, end: None }) };
        let kept =
            filter_batches(filter, &bytes, from, &log.0, FILTER_JOB).ok().filter(|it| it.next > from)?;
        Some(Scanned {
            end: Some(Position { log, epoch: kept.last.epoch, offset: kept.next }),
            bytes: kept.bytes,
        })
    }
}

/// It counts as a receiver of its channel, and holds no buffer while it waits.
#[derive(Debug)]
pub struct LogReader {
    gateway: Gateway,
    name: ChannelName,
    log: Log,
    filter: Option<Filter>,
    position: Position,
    /// The rest of the current batch, and the batches after it.
    records: Option<Records>,
    unread: Scanned,
    /// The log gets a waker of this reader alone, since one task may have several readers.
    waker: Waker,
    task: Arc<DriverWaker>,
    stats: ConnectionStats,
    listed: ListedStream,
    registration: Registration,
    _in_use: Option<ChannelUse>,
}

impl Gateway {
    /// Opens a reader, which lists show as `peer`. `None` if the start needs a receiver. Blocks.
    pub fn reader(
        &self,
        name: ChannelName,
        start: Start,
        filter: Option<Filter>,
        peer: &str,
    ) -> Option<LogReader> {
        let (node, store) = (&self.0, self.store()?);
        let Resolved { log, opened, truncated: None, gap: None, next, .. } =
            resolve(store.open_existing(&name).ok()??, &start, node.clock()).ok()?
        else {
            return None;
        };
        if filter.is_some() && opened.content.is_some_and(|content| content.is_transformed()) {
            return None;
        }
        let stats = node.stats().connection();
        stats.handshake_done();
        let listed = stats.list_stream(ReaderKind::Reads, &name, (node.id(), &peer.into()), node.clock());
        listed.progress().start(&log, next);
        let task = Arc::default();
        Some(LogReader {
            gateway: self.clone(),
            position: Position { log: log.id(), epoch: opened.epoch, offset: next },
            records: None,
            unread: Scanned::default(),
            waker: Waker::from(Ready::new(&task)),
            task,
            // It confirms each position unasked.
            registration: node.receivers(log.id()).register(next, true, Waker::noop().clone()),
            _in_use: store.begin_use(&name),
            name,
            log,
            filter,
            stats,
            listed,
        })
    }

    fn buffer(&self) -> Buffer {
        self.0.budget().buffers().take(READ_SIZE)
    }
}

impl LogReader {
    /// The position after the records that it has returned or filtered out.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Frees the records after its position. The next poll reads them again.
    pub fn drop_buffers(&mut self) {
        (self.records, self.unread) = (None, Scanned::default());
    }

    /// Takes the result of a [`DiskRead`].
    pub fn resume(&mut self, scanned: Scanned) {
        self.unread = scanned;
    }

    /// Returns up to `most` records. Never blocks.
    pub fn poll(&mut self, cx: &mut Context<'_>, most: usize) -> Poll<Next> {
        self.advance(cx, most).unwrap_or(Poll::Ready(Next::Stuck))
    }

    fn advance(&mut self, cx: &mut Context<'_>, most: usize) -> Option<Poll<Next>> {
        let mut steps = 0;
        loop {
            if let Some(records) = &mut self.records
                && let Some((batch, after)) = records.take_batch(&self.name, self.position, most).ok()?
            {
                self.position = after;
                let sent = SentBatches { records: batch.len() as u64, next: Some(after.offset) };
                self.listed.progress().add_sent(&self.stats, 0, sent);
                return Some(Poll::Ready(Next::Records(batch)));
            }
            self.records = None;
            if !self.unread.bytes.is_empty() {
                self.begin_batch()?;
                continue;
            }
            self.position = std::mem::take(&mut self.unread).end.unwrap_or(self.position);
            let from = self.position.offset;
            self.listed.progress().set_offset(from);
            self.registration.confirm(from);
            self.gateway.store()?;
            let bytes = match self.log.read_tail(from) {
                TailRead::Batch(bytes, header) if self.is_quick(&header, &mut steps) => bytes,
                TailRead::Batch(bytes, _) => return Some(self.job(Some(bytes))),
                TailRead::NotCached if self.filter.is_some() => return Some(self.job(None)),
                TailRead::NotCached => match self.log.try_read(from, self.gateway.buffer()) {
                    Some(cached) => cached.bytes,
                    None => return Some(self.job(None)),
                },
                TailRead::Sealed(_) => return Some(Poll::Ready(Next::Sealed)),
                TailRead::End => match self.poll_record(cx) {
                    Poll::Pending => return Some(Poll::Pending),
                    Poll::Ready(Ok(()) | Err(LogError::Sealed { .. })) => continue,
                    Poll::Ready(Err(_)) => return None,
                },
                _ => return None,
            };
            self.unread = Scanned::new(bytes, self.filter.as_ref(), self.position.log, from)?;
        }
    }

    fn job(&self, tail: Option<Bytes>) -> Poll<Next> {
        let (gateway, log, filter) = (self.gateway.clone(), self.log.clone(), self.filter.clone());
        Poll::Ready(Next::Read(DiskRead { gateway, log, from: self.position.offset, filter, tail }))
    }

    fn begin_batch(&mut self) -> Option<()> {
        let bytes = &mut self.unread.bytes;
        let header = BatchHeader::decode(bytes.first_chunk()?, &self.position.log.0).ok()?;
        let stored = bytes.split_to(header.stored_len().min(bytes.len()));
        self.listed.progress().add_sent(&self.stats, stored.len(), SentBatches::default());
        self.records = Some(Records::of(header, &stored));
        Some(())
    }

    /// Adds the cost of filtering a batch to `steps`, and returns true if the polling thread may spend them.
    fn is_quick(&self, batch: &BatchHeader, steps: &mut u64) -> bool {
        self.filter.as_ref().is_none_or(|filter| {
            *steps = steps.saturating_add(filter.weight().max(1).saturating_mul(batch.stored_len() as u64));
            *steps <= FILTER_TURN && batch.compression == Compression::None
        })
    }

    fn poll_record(&self, cx: &Context<'_>) -> Poll<Result<(), LogError>> {
        self.task.set(cx.waker());
        self.log.poll_reached(
            Watermark::Visible,
            self.position.offset.plus(1),
            &mut Context::from_waker(&self.waker),
        )
    }
}

/// An idle log would otherwise keep the wakers of all readers that ever waited for it.
impl Drop for LogReader {
    fn drop(&mut self) {
        self.log.forget(Watermark::Visible, self.position.offset.plus(1), &self.waker);
    }
}
