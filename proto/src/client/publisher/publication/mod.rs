//! Sends batches and notes, keeps them until they are acknowledged, and sends them again on the next connection.

mod frames;
mod sending;
mod written;

use std::collections::VecDeque;

use bytes::Bytes;

use self::sending::Flight;
pub use self::sending::{Share, Turn};
use self::written::Written;
use super::outbox::Queued;
use super::stored_notes::StoredNotes;
use crate::batch::{Batch, BatchBuilder};
use crate::client::Reconnect;
use crate::conn::Connection;
use crate::settings::Setting;
use crate::wire::{Append, FrameType, Note, PublishNote, PublishOpen, StreamId};
use crate::{AsRecord, Compression, Durability, LogId, Offset, ProducerId};

/// A batch that is not acknowledged.
#[derive(derive_more::Debug)]
struct UnackedBatch {
    /// The first sequence in it, and the first after it.
    first: u64,
    end: u64,
    /// Its size as the outbox has counted it.
    cost: usize,
    #[debug("{} bytes", bytes.len())]
    bytes: Bytes,
}

#[derive(Debug)]
enum Outgoing {
    Batch(UnackedBatch),
    Note(PublishNote),
    /// Its batch is the next item, if it has records.
    Append(Append),
}

impl Outgoing {
    fn batch(&self) -> Option<&UnackedBatch> {
        if let Outgoing::Batch(batch) = self { Some(batch) } else { None }
    }
}

/// The publisher's stream on the current connection.
#[derive(Clone, Copy, Debug)]
struct Stream {
    id: StreamId,
    is_opened: bool,
    /// PUBLISH_CLOSE was sent.
    is_closing: bool,
}

/// The channel according to PUBLISH_OPENED.
#[derive(Clone, Copy, Debug)]
struct OpenedChannel {
    log: LogId,
    durability: Durability,
    /// No record of this producer is before this offset.
    origin: Offset,
    /// If a record that was sent and is not acknowledged is in the log, then at or after this offset.
    unacked_from: Offset,
    /// The offset after the last acknowledged record, as far as it is known. It is `None` while there is none.
    acked_before: Option<Offset>,
}

/// The half of a publisher that faces the connection.
#[derive(Debug)]
pub struct Publication {
    open: PublishOpen,
    /// `None` until publishing has begun.
    channel: Option<OpenedChannel>,
    stream: Option<Stream>,
    /// Batches and notes that were taken from the outbox and are not acknowledged, in order.
    outgoing: VecDeque<Outgoing>,
    /// The number of those that were wholly sent on this stream.
    sent: usize,
    flight: Flight,
    compression: Compression,
    /// The first sequences that are not durable, not written, and never sent.
    durable: u64,
    written: u64,
    unsent: u64,
    /// The first unacknowledged sequence of a stream with appends that another one has superseded. That may have used the later ones.
    superseded_at: Option<u64>,
    /// Bytes of acknowledged batches that the outbox still counts.
    freed: usize,
    /// The node must store a note before the first record. By it, a later run can tell whether the node has forgotten this
    /// producer, or never knew it.
    needs_note: bool,
    notes: StoredNotes,
    /// A later run finds out where to continue, so that this one can end where records are missing.
    can_resume: bool,
    /// `None` if records are dropped once they are acknowledged.
    kept: Option<Written>,
}

impl Publication {
    /// A publication without a stream. With `resume`, the producer may have published before.
    pub fn new(open: PublishOpen, resume: bool) -> Publication {
        Publication {
            open,
            channel: None,
            stream: None,
            outgoing: VecDeque::new(),
            sent: 0,
            flight: Flight::default(),
            compression: Compression::None,
            durable: 0,
            written: 0,
            unsent: 0,
            superseded_at: None,
            freed: 0,
            needs_note: resume,
            notes: StoredNotes::default(),
            can_resume: resume,
            kept: None,
        }
    }

    /// Keeps up to 4 MiB of written records until they are durable, to send them again after a power failure. A producer that
    /// resumes leaves that to its next run.
    pub fn resend_written(&mut self) {
        self.kept = (!self.can_resume).then(Written::default);
    }

    /// The stream on the current connection.
    pub fn stream_id(&self) -> Option<StreamId> {
        self.stream.map(|stream| stream.id)
    }

    /// True while PUBLISH_OPEN is unanswered.
    pub fn is_opening(&self) -> bool {
        self.stream.is_some_and(|stream| !stream.is_opened)
    }

    /// The first sequence that is not known to be durable.
    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// The first sequence that cannot be in the log.
    pub fn unsent(&self) -> u64 {
        self.unsent
    }

    /// True if it keeps records or appends that are not acknowledged.
    pub fn has_records(&self) -> bool {
        self.outgoing.iter().any(|item| !matches!(item, Outgoing::Note(_)))
    }

    /// True if it keeps neither records nor notes.
    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty()
    }

    /// The bytes that were acknowledged since the last call, for the outbox to release.
    pub fn take_freed(&mut self) -> usize {
        std::mem::take(&mut self.freed)
    }

    /// Asks for a stream. Returns false if the connection has too many.
    pub fn open(&mut self, connection: &mut Connection) -> bool {
        let mut open = self.open.clone();
        // A node from before lookups refuses the setting, even for an existing channel. A mere default must not end the publisher.
        if !connection.peer_serves().types.contains(&FrameType::LOOKUP) {
            open.settings.remove_default(Setting::KEYS);
        }
        let id = connection.publish_open(&open).ok();
        self.stream = id.map(|id| Stream { id, is_opened: false, is_closing: false });
        id.is_some()
    }

    fn push(&mut self, queued: Queued) {
        let needs_note = std::mem::take(&mut self.needs_note);
        let (next_sequence, append, batch) = match queued {
            Queued::Note(note) => return self.push_note(note),
            Queued::Batch(batch) => (batch.base_offset().0, None, Some(batch)),
            Queued::Append(append, batch) => (append.first_sequence, Some(append), batch),
        };
        if needs_note {
            self.push_note(PublishNote { next_sequence, note: Note::default() });
        }
        // Like a note before the batch, the node has that of an append if it has one of the records.
        if let Some(note) = append.as_ref().and_then(|append| append.note.clone()) {
            self.notes.push(PublishNote { next_sequence, note }, self.written);
        }
        self.outgoing.extend(append.map(Outgoing::Append));
        self.outgoing
            .extend(batch.map(|batch| Outgoing::Batch(UnackedBatch::new(batch, &self.open.producer))));
    }

    /// Adds a note. It replaces the last one if there is no record between them.
    fn push_note(&mut self, note: PublishNote) {
        if let Some(Outgoing::Note(_)) = self.outgoing.back() {
            self.outgoing.pop_back();
            self.sent = self.sent.min(self.outgoing.len());
        }
        self.notes.push(note.clone(), self.written);
        self.outgoing.push_back(Outgoing::Note(note));
    }

    /// Closes the stream if it is open and everything was sent on it.
    pub fn close(&mut self, reconnect: &mut Reconnect) {
        if let Some(stream @ Stream { is_opened: true, is_closing: false, .. }) = &mut self.stream
            && self.sent == self.outgoing.len()
            && let Some(connection) = reconnect.connection()
        {
            stream.is_closing = true;
            connection.publish_close(stream.id);
        }
    }

    /// The stream is gone: all that was sent on it is sent again on the next one.
    pub fn forget_stream(&mut self) {
        self.stream = None;
        self.sent = 0;
        self.flight.on_lost();
    }

    /// Gives up all that is not acknowledged, for [`Outbox::sift`](super::outbox::Outbox::sift). Call it right after PUBLISH_OPENED, which has
    /// told that the log has none of it.
    pub fn take_back(&mut self) -> Vec<Queued> {
        let mut items = Vec::new();
        for item in std::mem::take(&mut self.outgoing) {
            match item {
                Outgoing::Note(note) => items.push(Queued::Note(note)),
                Outgoing::Append(append) => items.push(Queued::Append(append, None)),
                Outgoing::Batch(batch) => {
                    let records = batch.records_from(self.written, &self.open.producer);
                    match items.last_mut() {
                        Some(Queued::Append(append, own @ None)) if append.count > 0 => *own = Some(records),
                        _ => items.push(Queued::Batch(records)),
                    }
                }
            }
        }
        self.unsent = self.written;
        self.freed = 0;
        items
    }

    /// Drops all that is not acknowledged.
    pub fn clear(&mut self) {
        self.forget_stream();
        self.outgoing.clear();
    }
}

impl UnackedBatch {
    fn new(batch: BatchBuilder, producer: &ProducerId) -> UnackedBatch {
        let (first, end, cost) = (batch.base_offset().0, batch.next_offset().0, batch.byte_len());
        UnackedBatch { first, end, cost, bytes: batch.finish_published(producer, Compression::None) }
    }

    /// Its records from this sequence on.
    fn records_from(&self, sequence: u64, producer: &ProducerId) -> BatchBuilder {
        let mut rest = BatchBuilder::reusing(Vec::new(), Offset(self.first.max(sequence)), None);
        let batch =
            Batch::verify(self.bytes.clone(), &producer.0).expect("this publisher has built the batch");
        for record in batch.records().flatten().filter(|record| record.offset.0 >= sequence) {
            rest.push(record.timestamp, &record.as_record());
        }
        rest
    }
}
