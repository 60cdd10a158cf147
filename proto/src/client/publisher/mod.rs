//! A publisher: `outbox` puts records into batches, and `publication` sends those until they are acknowledged.

pub(super) mod outbox;
pub(super) mod publication;
mod stored_notes;

use std::ops::Range;

use self::outbox::Outbox;
use self::publication::Publication;
use super::{ClientError, Reconnect};
use crate::batch::AtomicBatch;
use crate::batch::record::RecordTooLarge;
use crate::wire::{Note, PublishAck, PublishOpen, PublishOpened};
use crate::{AsRecord, ChannelName, Instant, Offset, ProducerId, Settings};

/// Sends records to a channel, and sends them again on each new connection until they are acknowledged. The node recognises
/// repeated records by their sequence numbers, so each is stored once. The connection needs the role
/// [`PUBLISHES`](crate::Roles::PUBLISHES).
///
/// ```
/// use netchan_proto::client::{Publisher, Reconnect};
/// use netchan_proto::{Instant, ProducerId};
///
/// # let (random_id, seed, now) = ([7; 16], 1, Instant(0));
/// let mut publisher = Publisher::new("orders".parse()?, ProducerId(random_id));
/// assert_eq!(publisher.send("one coffee")?, 0);
///
/// // The record waits for a connection.
/// let mut reconnect = Reconnect::new(seed);
/// assert!(publisher.poll(&mut reconnect, now)?.is_none());
/// assert!(reconnect.wants_connect(now));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Publisher {
    outbox: Outbox,
    publication: Publication,
    is_closing: bool,
}

/// News of a [`Publisher`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PublisherEvent {
    /// Publishing begins or resumes. The records before the node's next sequence are durable, and get no acknowledgement of
    /// their own.
    Opened {
        /// The node's answer, with the next sequence and the last note.
        opened: PublishOpened,
        /// The sequences that the node had acknowledged, and has lost in a power failure or a restore. They are not sent again.
        lost: Option<Range<u64>>,
    },
    /// Records are written, or durable.
    Acknowledged(PublishAck),
    /// The connection or the stream has failed. Publishing resumes on the next connection.
    Interrupted(ClientError),
    /// All records are acknowledged after [`close`](Publisher::close). Every later poll returns this too.
    Closed,
    /// The condition of an [append](Publisher::append) has failed. Nothing of it was stored, and its sequences are used again.
    Conflict {
        /// The channel's next offset.
        next: Offset,
    },
    /// The note of an append without records is durable.
    Noted {
        /// The channel's next offset.
        next: Offset,
    },
}

/// The reason why a record or note was not accepted. The publisher is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// Too many bytes are unacknowledged, or the next sequence is not known yet. Try again after the next event.
    #[error("the publisher has to wait for the node; nothing was sent")]
    Full,
    /// A part of the record exceeds its limit.
    #[error(transparent)]
    TooLarge(#[from] RecordTooLarge),
    /// The publisher was closed, or has failed.
    #[error("the publisher is closed; nothing was sent")]
    Closed,
    /// An append without records has a condition, or no note.
    #[error("an append without records needs a note, and cannot have a condition")]
    Empty,
}

impl Publisher {
    /// The default limit for unacknowledged bytes: 8 MiB.
    pub const MAX_UNACKNOWLEDGED: usize = 8 << 20;

    /// A publisher to the channel `name`, which is created if it does not exist. `producer` must be random and new.
    pub fn new(name: ChannelName, producer: ProducerId) -> Publisher {
        let open = PublishOpen {
            name,
            producer,
            create: true,
            durability: None,
            content: None,
            partitions: None,
            settings: Settings::default(),
            required: Settings::default(),
        };
        Publisher::with(open, false, Publisher::MAX_UNACKNOWLEDGED)
    }

    /// A publisher that opens its streams with `open`, and keeps `max_unacknowledged` bytes or one larger record.
    ///
    /// With `resume`, the producer may have published in an earlier run. Records are then accepted after
    /// [`PublisherEvent::Opened`], which says where to continue.
    pub fn with(open: PublishOpen, resume: bool, max_unacknowledged: usize) -> Publisher {
        Publisher {
            outbox: Outbox::new((!resume).then_some(0), max_unacknowledged),
            publication: Publication::new(open, resume),
            is_closing: false,
        }
    }

    /// Queues a record, and returns its sequence number. Records between two polls share batches.
    ///
    /// # Errors
    /// [`SendError`].
    #[inline]
    pub fn send(&mut self, record: impl AsRecord) -> Result<u64, SendError> {
        if self.is_closing {
            return Err(SendError::Closed);
        }
        let record = record.as_record();
        record.check()?;
        self.outbox.push(&record).ok_or(SendError::Full)
    }

    /// Queues a note, such as a position in the input. The node stores it between the last record and the next one, and returns
    /// it to a later run.
    ///
    /// # Errors
    /// [`SendError`].
    pub fn note(&mut self, note: Note) -> Result<(), SendError> {
        if self.is_closing {
            return Err(SendError::Closed);
        }
        if self.outbox.note(note) { Ok(()) } else { Err(SendError::Full) }
    }

    /// Takes the records out of `batch`, to be stored all or not at all, and returns their sequences. With `if_next`, the first must get
    /// that offset. The `note` is stored exactly if they are. With one of these two, nothing more is accepted until the records
    /// are durable, or [`PublisherEvent::Conflict`] or [`PublisherEvent::Noted`] has come.
    ///
    /// An older node ends the publisher with [`ClientError::NoAppends`].
    ///
    /// # Errors
    /// [`SendError`]; `batch` keeps its records.
    pub fn append(
        &mut self,
        batch: &mut AtomicBatch,
        if_next: Option<Offset>,
        note: Option<&Note>,
    ) -> Result<Range<u64>, SendError> {
        if self.is_closing {
            return Err(SendError::Closed);
        }
        if batch.is_empty() && (if_next.is_some() || !batch.keys_unchanged().is_empty() || note.is_none()) {
            return Err(SendError::Empty);
        }
        self.outbox.append(batch, if_next, note).ok_or(SendError::Full)
    }

    /// Accepts no more records. [`PublisherEvent::Closed`] follows when all are acknowledged, at the level that the channel's
    /// durability requires.
    pub fn close(&mut self) {
        self.is_closing = true;
    }

    /// The first sequence that is not known to be durable.
    pub fn durable_sequence(&self) -> u64 {
        self.publication.durable()
    }

    /// The next event. `None`: the connection has all the records that it can take; write, read or wait, then poll again.
    ///
    /// # Errors
    /// No other connection would help. Unacknowledged records may or may not be in the channel. Every later poll returns the
    /// same error.
    pub fn poll(
        &mut self,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<Option<PublisherEvent>, ClientError> {
        loop {
            if let Some(why) = reconnect.take_failure().inspect_err(|_| self.close())? {
                return Ok(Some(PublisherEvent::Interrupted(why)));
            }
            match self.step(reconnect, now) {
                Ok(event) => return Ok(event),
                Err(error) => reconnect.report(error, now),
            }
        }
    }

    fn step(
        &mut self,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<Option<PublisherEvent>, ClientError> {
        let Publisher { outbox, publication, is_closing } = self;
        if !reconnect.is_ready() {
            publication.forget_stream();
        }
        while let Some(frame) = reconnect.poll_event(now).transpose().map_err(ClientError::Connection)? {
            let event = publication.on_frame(frame, outbox.next_sequence(), reconnect, now)?;
            outbox.release(publication.take_freed());
            outbox.on_durable(publication.durable());
            match &event {
                Some(PublisherEvent::Conflict { .. } | PublisherEvent::Noted { .. }) => {
                    outbox.on_append_reply()
                }
                Some(PublisherEvent::Opened { opened, .. }) => outbox.begin(opened.next_sequence),
                // An END is no acknowledgement.
                Some(PublisherEvent::Closed) if publication.has_records() => {
                    return Err(ClientError::StreamClosed);
                }
                Some(PublisherEvent::Closed) => {
                    publication.clear();
                    break;
                }
                Some(_) => {}
                None => continue,
            }
            return Ok(event);
        }
        if let Some(connection) = reconnect.connection() {
            while let self::publication::Turn::Sent(_) =
                publication.step(connection, None, || outbox.take())?
            {}
        }
        if *is_closing && outbox.is_empty() {
            if publication.stream_id().is_none() && publication.is_empty() {
                reconnect.finish();
                return Ok(Some(PublisherEvent::Closed));
            }
            publication.close(reconnect);
        }
        Ok(None)
    }
}
