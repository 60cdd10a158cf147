//! Decides what a publication sends next, and how much of it.
//!
//! A node that has refused records, or a link that keeps breaking, would waste a whole window at each attempt. So the next
//! attempt is a probe: it begins with one record, and sends twice as much with each round trip.

use bytes::Bytes;

use super::{Outgoing, Publication, Queued, Stream, UnackedBatch};
use crate::Compression;
use crate::batch::Batch;
use crate::client::ClientError;
use crate::conn::Connection;
use crate::limits::{MAX_COMPRESSED, MAX_DATA};

/// Notes that the node may not have stored yet. It syncs its log for each, and may refuse the 64th (spec NC-PUB-031).
const MAX_NOTES: usize = 32;
/// A probe follows after this many streams in a row have ended without an acknowledgement.
const MAX_FRUITLESS: u8 = 3;
/// The window at which a probe is over.
const PROBED: usize = 1 << 20;

/// The limits of a stream that shares its connection. It sends one frame a step.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    /// It begins no batch while this many bytes are unacknowledged.
    pub window: usize,
    /// The peer's limit on control frames allows a note.
    pub may_note: bool,
    /// It may begin a batch of several frames.
    pub may_be_large: bool,
}

/// The outcome of [`Publication::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// It has sent a frame, with this many bytes of a batch.
    Sent(usize),
    /// It waits for a record, or for a frame.
    Idle,
    /// It has more to send than its window or credit allows.
    Blocked,
    /// Its [`Share`] forbids the next item for now.
    Held,
}

/// The data that is on its way on the current stream.
#[derive(derive_more::Debug, Default)]
pub(super) struct Flight {
    /// The bytes of the batches that were begun and are not acknowledged, without compression.
    bytes: usize,
    /// The unsent part of the last one.
    #[debug("{} bytes", rest.len())]
    rest: Bytes,
    /// The window of a probe.
    probe: Option<usize>,
    fruitless: u8,
}

impl Flight {
    pub(super) fn on_acknowledged(&mut self, bytes: usize) {
        self.probe =
            self.probe.map(|window| window + bytes.min(self.bytes)).filter(|window| *window < PROBED);
        (self.bytes, self.fruitless) = (self.bytes.saturating_sub(bytes), 0);
    }

    pub(super) fn on_refused(&mut self) {
        self.probe = Some(0);
    }

    pub(super) fn on_lost(&mut self) {
        self.rest = Bytes::new();
        if std::mem::take(&mut self.bytes) > 0 {
            self.fruitless = self.fruitless.saturating_add(1);
            self.probe =
                self.probe.map(|window| window / 4).or((self.fruitless >= MAX_FRUITLESS).then_some(0));
        }
    }
}

impl Publication {
    /// Compresses batches on their way to a node that accepts that. One that lacks this codec gets another.
    pub fn compress(&mut self, compression: Compression) {
        self.compression = compression;
    }

    /// The bytes of the batches that were begun on the last stream, and are not acknowledged.
    pub fn in_flight(&self) -> usize {
        self.flight.bytes
    }

    /// True if a batch of several frames is partly sent.
    pub fn is_within_large(&self) -> bool {
        !self.flight.rest.is_empty() && self.len_at(self.sent) > MAX_DATA
    }

    /// True if the stream waits for no answer, so that another one can take its place.
    pub fn is_at_rest(&self) -> bool {
        self.stream.is_none_or(|stream| stream.is_opened && !stream.is_closing)
            && self.flight.bytes == 0
            && self.sent_notes() == self.sent
    }

    /// Sends the next note, append or part of a batch.
    ///
    /// # Errors
    /// An append is next, and the node does not serve them.
    pub fn step(
        &mut self,
        connection: &mut Connection,
        share: Option<Share>,
        take: impl FnOnce() -> Option<Queued>,
    ) -> Result<Turn, ClientError> {
        let Some(Stream { id, is_opened: true, is_closing: false }) = self.stream else {
            return Ok(Turn::Idle);
        };
        let room = connection.room(id);
        if room == 0 {
            return Ok(Turn::Blocked);
        }
        if self.sent == self.outgoing.len() {
            take().into_iter().for_each(|queued| self.push(queued));
        }
        if self.flight.rest.is_empty() {
            if let Some(turn) = self.hindrance(share, room) {
                return Ok(turn);
            }
            self.cut_probe();
            match &self.outgoing[self.sent] {
                Outgoing::Note(note) => connection.publish_note(id, note),
                Outgoing::Append(append)
                    if !append.keys_unchanged.is_empty() && !connection.peer_serves().key_conditions =>
                {
                    return Err(ClientError::NoKeyConditions);
                }
                Outgoing::Append(append) if connection.peer_serves().appends => connection.append(id, append),
                Outgoing::Append(_) => return Err(ClientError::NoAppends),
                Outgoing::Batch(batch) => {
                    self.flight.rest =
                        self.compressed(batch, connection).unwrap_or_else(|| batch.bytes.clone());
                    self.flight.bytes += batch.bytes.len();
                    self.unsent = self.unsent.max(batch.end);
                }
            }
        }
        let len = self.flight.rest.len().min(room).min(share.map_or(usize::MAX, |_| MAX_DATA));
        if len > 0 {
            connection.publish(id, self.flight.rest.split_to(len));
        }
        self.sent += usize::from(self.flight.rest.is_empty());
        Ok(Turn::Sent(len))
    }

    /// The reason why the next item cannot begin now.
    fn hindrance(&self, share: Option<Share>, room: usize) -> Option<Turn> {
        let len = match self.outgoing.get(self.sent) {
            None => return Some(Turn::Idle),
            Some(Outgoing::Note(_)) if self.sent_notes() >= MAX_NOTES => return Some(Turn::Idle),
            Some(Outgoing::Note(_)) => return (!share?.may_note).then_some(Turn::Held),
            Some(Outgoing::Append(_)) => self.len_at(self.sent + 1),
            Some(Outgoing::Batch(batch)) => batch.bytes.len(),
        };
        let in_flight = self.flight.bytes;
        if len > MAX_DATA && share.is_some_and(|share| !share.may_be_large) {
            Some(Turn::Held)
        } else if self.is_within_append() {
            None
        } else if in_flight > 0 && self.flight.probe.is_some_and(|window| in_flight + len > window) {
            Some(Turn::Idle)
        } else {
            // Batches go whole, so that a cut wastes one, and not a part of one for each stream.
            let lacks_credit = in_flight > 0 && room < len.min(MAX_DATA);
            (in_flight >= share?.window || lacks_credit).then_some(Turn::Blocked)
        }
    }

    /// Divides the next batch if it is larger than the window of a probe. An append stays whole.
    fn cut_probe(&mut self) -> Option<()> {
        let window = self.flight.probe.filter(|_| !self.is_within_append())?;
        let whole =
            self.outgoing[self.sent].batch().filter(|it| it.bytes.len() > window && it.end - it.first > 1)?;
        let producer = &self.open.producer;
        let [head, rest] = Batch::verify(whole.bytes.clone(), &producer.0).ok()?.split(window).ok()?;
        if !rest.is_empty() {
            self.outgoing[self.sent] =
                Outgoing::Batch(UnackedBatch { cost: whole.cost, ..UnackedBatch::new(rest, producer) });
            self.outgoing.insert(
                self.sent,
                Outgoing::Batch(UnackedBatch { cost: 0, ..UnackedBatch::new(head, producer) }),
            );
        }
        Some(())
    }

    /// Batches are kept without compression, since the next node may be older.
    fn compressed(&self, batch: &UnackedBatch, connection: &Connection) -> Option<Bytes> {
        if self.compression == Compression::None || batch.bytes.len() > MAX_COMPRESSED {
            return None;
        }
        let is_accepted =
            |codec: &Compression| codec.is_known() && connection.peer_serves().codecs.contains(codec);
        let codec = [self.compression, Compression::Lz4].into_iter().find(is_accepted)?;
        Batch::verify(batch.bytes.clone(), &self.open.producer.0)
            .ok()?
            .recoded(&self.open.producer, codec)
            .ok()
    }

    fn is_within_append(&self) -> bool {
        matches!(self.sent.checked_sub(1).and_then(|last| self.outgoing.get(last)), Some(Outgoing::Append(_)))
    }

    fn len_at(&self, index: usize) -> usize {
        self.outgoing.get(index).and_then(Outgoing::batch).map_or(0, |batch| batch.bytes.len())
    }

    /// The notes that the node may not have stored yet. An acknowledged record removes all notes before it.
    fn sent_notes(&self) -> usize {
        self.outgoing.iter().take(self.sent).filter(|item| matches!(item, Outgoing::Note(_))).count()
    }
}
