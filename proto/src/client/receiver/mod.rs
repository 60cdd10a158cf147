//! A receiver of one channel: its stream on the current connection, its position, and its credit.
//!
//! A record's path: `frames` takes DATA in, [`Subscription`] checks order and credit, `records` opens the batch and gives out
//! its records.

mod frames;
mod late_start;
mod poll;
pub(super) mod records;

use std::time::Duration;

pub use self::poll::ReceiverEvent;
use self::records::OpenBatch;
use super::Reconnect;
use crate::conn::Window;
use crate::limits::{CREDIT_WINDOW, MAX_DATA};
use crate::subscription::awaited::Awaited;
use crate::subscription::{EndTime, Subscription};
use crate::wire::{Seek, StreamId};
use crate::{ChannelName, Content, Epoch, Instant, LogId, Offset, Partitions, Position, Start, Timestamp};

/// The knowledge about a rollback of records that were read before. OPENED does not report one: TRUNCATED follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rollback {
    No,
    /// The channel ends where reading resumed, and what follows OPENED has not arrived.
    Possible,
    /// TRUNCATED has arrived, and is to be given out.
    Reported,
}

/// The receiver's stream on the current connection.
#[derive(Clone, Copy, Debug)]
struct Stream {
    id: StreamId,
    is_opened: bool,
}

/// Receives the records of one channel in order, each once, and resumes on each new connection. The connection needs the role
/// [`RECEIVES`](crate::Roles::RECEIVES).
///
/// The [front page](crate) has an example.
#[derive(Debug)]
pub struct Receiver {
    /// Order, position and credit of what the sender has sent.
    incoming: Subscription,
    stream: Option<Stream>,
    batch: Option<OpenBatch>,
    /// The content that the payloads must have.
    content: Option<Content>,
    /// True if a channel that declares no content is accepted too.
    accepts_undeclared: bool,
    /// True if the payloads are known to be that, or may be anything.
    is_content_known: bool,
    /// A batch that came before that was known. It is given out once the sender has confirmed the content.
    unconfirmed: Option<OpenBatch>,
    is_over: bool,
    /// After the last record that was given out.
    position: Position,
    /// False until the first OPENED, unless the start was a position.
    has_position: bool,
    /// The stream broke a rule: nothing more that came on it is given out.
    is_rejected: bool,
    rollback: Rollback,
    is_settled: bool,
    /// It ended at a seal.
    is_sealed: bool,
    /// The id of the SEEK that has no reply yet.
    pending_seek: Option<u32>,
    /// Offsets that the sender wants confirmed once all before them is received, and the first of them.
    awaited: Awaited,
    next_awaited: Offset,
    /// A RECEIVED frame may still be unwritten.
    has_confirmed: bool,
    follow: bool,
    /// The time to begin at. The sender may include earlier records that were unacknowledged when it searched.
    start_time: Timestamp,
    /// The time by which reading begins before the wait for the sender. `None` if there was no wait, or the start does not
    /// depend on it.
    before_wait: Option<Duration>,
    /// The first offset and the first time that are not wanted.
    end_offset: Offset,
    end_time: EndTime,
    /// The channel's end when the sender answered the first OPEN, or the last seek.
    first_end: Offset,
    /// The log's first offset when it had that end.
    oldest: Offset,
    /// True to grant credit for a batch that is larger than the window.
    allows_large_batch: bool,
    window_grows: bool,
    /// The number of partitions of the channel of which this is one, once the sender has told.
    partitions: Option<Partitions>,
}

impl Receiver {
    /// A receiver of all records of the channel `name` from `start` on. It waits for a channel that does not exist yet.
    /// Its window grows from 1 to 32 MiB if the round trip needs that.
    pub fn new(name: ChannelName, start: Start) -> Receiver {
        Receiver { window_grows: true, ..Receiver::with(Subscription::new(name, start, CREDIT_WINDOW, true)) }
    }

    /// A receiver with the start, filter and fixed window of a new `subscription`. The window is raised to 64 KiB if it is less.
    pub fn with(mut subscription: Subscription) -> Receiver {
        subscription.window = Window::new(subscription.window.initial().max(MAX_DATA as u64));
        let start = subscription.start;
        let (position, has_position) = position_of(&start);
        Receiver {
            incoming: subscription,
            stream: None,
            batch: None,
            is_content_known: true,
            content: None,
            accepts_undeclared: false,
            unconfirmed: None,
            is_over: false,
            position,
            has_position,
            is_rejected: false,
            rollback: Rollback::No,
            is_settled: false,
            is_sealed: false,
            pending_seek: None,
            awaited: Awaited::default(),
            next_awaited: Offset::NONE,
            has_confirmed: false,
            follow: true,
            start_time: time_of(&start),
            before_wait: None,
            end_offset: Offset::NONE,
            end_time: EndTime::new(None),
            first_end: Offset::NONE,
            oldest: Offset::ZERO,
            allows_large_batch: true,
            window_grows: false,
            partitions: None,
        }
    }

    /// With `false`, ends after the records that exist at the first connection. By default only a seal ends the receiver.
    #[must_use]
    pub fn follow(self, follow: bool) -> Receiver {
        Receiver { follow, ..self }
    }

    /// Fails with [`ClientError::Content`](super::ClientError::Content) unless the channel's payloads are `content`, or it
    /// declares none and `accepts_undeclared` is set.
    #[must_use]
    pub fn content(self, content: Content, accepts_undeclared: bool) -> Receiver {
        Receiver { content: Some(content), accepts_undeclared, is_content_known: false, ..self }
    }

    /// Ends before the first record at or after `time`. The owner has to call [`check_end_time`](Self::check_end_time).
    #[must_use]
    #[doc(hidden)]
    pub fn until(self, time: Option<Timestamp>) -> Receiver {
        Receiver { end_time: EndTime::new(time), ..self }
    }

    /// The channel.
    #[inline]
    pub fn name(&self) -> &ChannelName {
        self.incoming.name()
    }

    /// The position after the last record that was given out, for [`Start::Resume`] in a later run. `None` until it
    /// is known where reading begins.
    #[inline]
    pub fn position(&self) -> Option<Position> {
        self.has_position.then_some(self.position)
    }

    /// The channel's visible end, as the sender last reported it.
    #[inline]
    pub fn tail(&self) -> Offset {
        self.incoming.tail()
    }

    /// True if all records were given out that the channel had when reading began, or at the last seek.
    #[doc(hidden)]
    pub fn has_caught_up(&self) -> bool {
        self.rollback == Rollback::No && self.position.offset >= self.first_end
    }

    /// The offset of the log's oldest record when the receiver was opened, or at its last seek.
    #[doc(hidden)]
    pub fn oldest(&self) -> Offset {
        self.oldest
    }

    /// True if the receiver has ended at the channel's seal.
    pub fn is_sealed(&self) -> bool {
        self.is_sealed
    }

    /// The number of partitions of the channel of which this is one, once the sender has told.
    #[inline]
    #[doc(hidden)]
    pub fn partitions(&self) -> Option<Partitions> {
        self.partitions
    }

    /// The receiver's stream on the current connection.
    #[inline]
    #[doc(hidden)]
    pub fn stream_id(&self) -> Option<StreamId> {
        self.stream.map(|stream| stream.id)
    }

    /// Bytes received on the current stream.
    #[inline]
    #[doc(hidden)]
    pub fn received_bytes(&self) -> u64 {
        self.incoming.received()
    }

    /// Bytes of the current stream up to the end of the batch whose records are being given out.
    #[inline]
    #[doc(hidden)]
    pub fn given_bytes(&self) -> u64 {
        let batch = self.batch.as_ref().map_or(0, |batch| batch.bytes);
        self.incoming.consumed_total() + batch as u64
    }

    /// True if a batch has begun to arrive that is larger than the window.
    #[inline]
    #[doc(hidden)]
    pub fn has_large_batch(&self) -> bool {
        self.incoming.is_large()
    }

    /// True to grant credit for a batch that is larger than the window. Default: yes.
    #[inline]
    #[doc(hidden)]
    pub fn set_allows_large_batch(&mut self, allows: bool) {
        self.allows_large_batch = allows;
    }

    /// Lets the window grow with the round trip, up to the connection's [limit](crate::conn::Connection::set_max_window). Call it before a stream is opened.
    pub fn set_window_grows(&mut self, grows: bool) {
        self.window_grows = grows;
    }

    /// True if the sender has accepted a stream, or the receiver has ended.
    #[inline]
    #[doc(hidden)]
    pub fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// True if nothing more will be given out.
    #[inline]
    #[doc(hidden)]
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// When to call [`check_end_time`](Self::check_end_time).
    #[inline]
    #[doc(hidden)]
    pub fn end_check_at(&self) -> Option<Instant> {
        self.end_time.ask_at().filter(|_| !self.is_over)
    }

    /// Asks the sender whether the time is over at which reading ends, if it may be.
    #[doc(hidden)]
    pub fn check_end_time(&mut self, reconnect: &mut Reconnect, now: Instant) {
        if self.end_check_at().is_none_or(|at| now < at) {
            return;
        }
        self.end_time.ask_later(now);
        // A seek would discard what is on its way, and records that are still to come may answer the question.
        if self.incoming.position().is_some_and(|position| position.offset >= self.tail()) {
            self.request_opened(reconnect);
        }
    }

    /// True if nothing follows because the time is over at which reading ends.
    #[inline]
    #[doc(hidden)]
    pub fn is_end_time_over(&self) -> bool {
        self.end_time.is_over()
    }

    /// Nothing more will be given out.
    #[cold]
    #[doc(hidden)]
    pub fn finish(&mut self, reconnect: &mut Reconnect) {
        self.is_over = true;
        self.is_settled = true;
        self.discard_batches();
        self.close_stream(reconnect);
    }

    /// Continues from `start`, also after the end or an error. What was not given out yet is discarded.
    pub fn seek(&mut self, start: Start, reconnect: &mut Reconnect) {
        reconnect.wake_up();
        reconnect.begin_again();
        self.reopen();
        self.reset_to(start);
        self.send_seek(start, reconnect);
    }

    /// Lets a receiver that is over read again.
    #[doc(hidden)]
    pub fn reopen(&mut self) {
        self.is_over = false;
    }

    /// Asks the sender for the `start` of the last [`reset_to`](Self::reset_to).
    #[doc(hidden)]
    pub fn send_seek(&mut self, start: Start, reconnect: &mut Reconnect) {
        let Some(connection) = reconnect.ready_connection() else {
            return;
        };
        if let (Some(Stream { id, is_opened: true }), Some(seek_id)) = (self.stream, self.pending_seek) {
            return connection.seek(id, &Seek { seek_id, start });
        }
        // SEEK is not allowed before OPENED: use another stream.
        if let Some(stream) = self.stream {
            connection.close_stream(stream.id);
        }
        self.open_stream(reconnect);
    }

    /// Reads from `start` on, on the current stream or the next one.
    #[doc(hidden)]
    pub fn reset_to(&mut self, start: Start) {
        (self.position, self.has_position) = position_of(&start);
        (self.start_time, self.before_wait) = (time_of(&start), None);
        self.discard_batches();
        self.clear_awaited();
        (self.end_offset, self.is_sealed) = (Offset::NONE, false);
        self.first_end = Offset::NONE;
        self.pending_seek = self.incoming.seek(start);
    }

    /// Discards all that follows the position. A start at a time that has not come yet still holds.
    #[doc(hidden)]
    pub fn reset_to_position(&mut self) {
        if let (Some(position), start_time) = (self.position(), self.start_time) {
            self.reset_to(Start::Resume(position));
            self.start_time = start_time;
        }
    }

    /// Closes the stream, and discards what came on it.
    #[doc(hidden)]
    pub fn discard_unread(&mut self, reconnect: &mut Reconnect) {
        self.close_stream(reconnect);
        self.discard_batches();
        self.is_rejected = true;
    }

    /// Forgets the position, until [`reset_to`](Self::reset_to) gives another.
    #[doc(hidden)]
    pub fn forget_position(&mut self) {
        self.has_position = false;
    }

    fn discard_batches(&mut self) {
        (self.batch, self.unconfirmed) = (None, None);
    }

    /// Opens a stream at the position. There is none after this if the connection has as many as it may.
    #[doc(hidden)]
    pub fn open_stream(&mut self, reconnect: &mut Reconnect) {
        self.is_rejected = false;
        self.pending_seek = None;
        self.clear_awaited();
        let mut open = self.incoming.request();
        if self.has_position && !matches!(open.start, Start::Resume(_)) {
            // An earlier stream said where reading begins, and was lost before its OPENED was taken in.
            self.incoming.seek(Start::Resume(self.position));
            open = self.incoming.request();
        }
        self.note_wait(open.start, reconnect);
        if let Some(connection) = reconnect.connection().filter(|_| self.window_grows) {
            connection.measure_round_trip();
        }
        let id = reconnect.connection().and_then(|connection| connection.open(&open).ok());
        tracing::debug!(channel = %open.name, start = ?open.start, wait = open.wait, is_sent = id.is_some(), "OPEN");
        self.stream = id.map(|id| Stream { id, is_opened: false });
    }

    /// Closes the stream, if there is one.
    #[doc(hidden)]
    pub fn close_stream(&mut self, reconnect: &mut Reconnect) {
        if let (Some(stream), Some(connection)) = (self.stream, reconnect.connection()) {
            connection.close_stream(stream.id);
        }
        (self.stream, self.pending_seek) = (None, None);
        self.clear_awaited();
        self.incoming.on_lost();
    }

    /// The stream is gone. What was received whole is still given out.
    #[doc(hidden)]
    pub fn forget_stream(&mut self) {
        (self.stream, self.pending_seek) = (None, None);
        self.clear_awaited();
        self.incoming.on_lost();
        for batch in [&mut self.batch, &mut self.unconfirmed].into_iter().flatten() {
            batch.bytes = 0;
        }
    }

    /// Sends the credit that is due.
    #[doc(hidden)]
    pub fn grant(&mut self, reconnect: &mut Reconnect) {
        if self.has_large_batch() && !self.allows_large_batch {
            return;
        }
        let (Some(stream), Some(connection)) = (self.stream, reconnect.connection()) else { return };
        if self.window_grows {
            let consumed = self.incoming.consumed_total();
            self.incoming.window.adapt(consumed, u64::MAX, connection);
        }
        if let Some(total) = self.incoming.credit_due() {
            connection.grant(stream.id, total);
        }
    }

    fn clear_awaited(&mut self) {
        self.awaited.clear();
        self.next_awaited = Offset::NONE;
    }
}

/// The position that `start` names, and whether it names one: else the sender says where reading begins.
fn position_of(start: &Start) -> (Position, bool) {
    match start {
        Start::Resume(position) => (*position, true),
        _ => (Position { log: LogId::NONE, epoch: Epoch(0), offset: Offset::ZERO }, false),
    }
}

/// The time before which no record is wanted. A duration is measured by the sender's clock, which may be set back, so only
/// the sender applies it.
fn time_of(start: &Start) -> Timestamp {
    match start {
        Start::Time(time) => *time,
        _ => Timestamp::MIN,
    }
}
