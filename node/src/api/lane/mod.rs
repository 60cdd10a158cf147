//! Copies one log into a channel, each record once (spec/30-fleets.md). This is no public API.
//!
//! A push, and the `Copier` and `Collector` of netchan-pipeline, choose the logs and report what happens. A [`Lane`] does the copying.
//!
//! Only the destination stores how far a copy is: it counts the records of the lane's producer, and keeps a note that maps this count
//! to a position in the source. So no crash can separate the position from the records.
//!
//! A lane counts a record before its sender has taken it. After an error of the destination, or a future that was dropped, drop the lane
//! too, and resume with a new sender.

mod content;
mod trail;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use netchan_proto::batch::AtomicBatch;
use netchan_proto::copy::{Progress, producer_id};
use netchan_proto::rules::{PayloadRule, Rules, Sends};
use netchan_proto::settings::Setting;
use netchan_proto::wire::{Description, Note};
use netchan_proto::{AsRecord, Content, LogId, Offset, Partitions, Position, RecordBatch, RecordRef};

pub use self::content::{common_content, content_in, content_of, declare};
pub(crate) use self::trail::Trail;
use crate::api::sender::Sender;
use crate::api::{Receiver, SenderBuilder};
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::event::Event;

/// The bytes of an append that spans epochs. A probe or a cut wastes all of it.
const SPAN_BYTES: usize = 32 << 10;

/// The next records of a source, or none at its end.
pub type Records = Result<Option<RecordBatch>, Error>;

/// An event or a batch from the source.
#[derive(Debug)]
pub enum Arrival {
    /// An event of its connection.
    Event(Event),
    /// So many records, or 0 at its end.
    Records(usize),
}

/// Why the source has stopped [`Lane::copy`].
#[derive(Debug)]
pub enum Stop {
    /// It has no more records.
    End,
    /// It has a gap, or was rolled back. The next call continues after that.
    Loss(Error),
    /// It cannot be read any more.
    Failed(Error),
}

/// The copy of one log: a producer in the destination, and how far it is.
#[derive(Debug)]
pub struct Lane {
    log: LogId,
    sender: Sender,
    progress: Progress,
    trail: Option<Arc<Trail>>,
    /// Records that share one note, which is the last that any of them needs.
    span: Option<(AtomicBatch, Note)>,
    /// This run has stored a note already.
    has_noted: bool,
    /// The caller was told of a loss, which the destination does not know yet.
    has_loss: bool,
}

impl Lane {
    /// Opens the sender for a copy of `log`. All runs have the same producer ID, so each supersedes the one before.
    ///
    /// It does not wait for an answer, so that the round trips of many lanes can overlap.
    pub async fn open_sender<Rt: Runtime>(to: SenderBuilder<Rt>, log: LogId) -> Result<Sender, Error> {
        let producer = producer_id(&to.target.clone()?.name, log);
        to.producer(producer).copying().opened().await
    }

    /// Asks the destination how far that sender has copied `log`. `unusable` makes the error for a note that no copy has written.
    pub async fn resume<E: From<Error>>(
        sender: Sender,
        log: LogId,
        unusable: impl FnOnce(String) -> E,
    ) -> Result<Lane, E> {
        let earlier = sender.producer().await?;
        let progress = Progress::resume(log, earlier.next_sequence, &earlier.note);
        let progress = progress.map_err(|error| unusable(error.to_string()))?;
        let trail =
            sender.publisher().map(|it| Arc::new(Trail::new(Arc::clone(it.queue()), progress.position())));
        Ok(Lane { log, sender, progress, trail, span: None, has_noted: false, has_loss: false })
    }

    /// Has the records checked like any sender's, as far as the source is not of the destination's kind. Otherwise they pass as they are
    /// stored. A source without a description counts as no partition.
    pub async fn compare(
        &self,
        content: impl Future<Output = Result<Option<Content>, Error>>,
        source: Option<&Description>,
    ) -> Result<(), Error> {
        let Some(queue) = self.sender.publisher().map(|publisher| publisher.queue()) else { return Ok(()) };
        let Rules { payload, partition, .. } = queue.announced();
        if payload != PayloadRule::Any && payload != PayloadRule::of(content.await?.as_ref()) {
            queue.set_sends(Sends::Bytes);
        } else if partition != source.and_then(partition_of) {
            queue.set_sends(Sends::UnsortedCopies);
        }
        Ok(())
    }

    pub(crate) fn trail(&self) -> Option<Arc<Trail>> {
        self.trail.clone()
    }

    /// Returns true if the copy is new, and the destination had records before.
    pub(crate) fn follows_others(&self) -> bool {
        let end = self.sender.publisher().and_then(|publisher| publisher.queue().first_end());
        self.position().is_none() && end > Some(Offset::ZERO)
    }

    /// Returns the position in the source after the last record that any run has copied, or `None` for a new copy.
    pub fn position(&self) -> Option<Position> {
        self.progress.position()
    }

    /// Returns the number of records that this run has sent.
    pub fn copied(&self) -> u64 {
        self.progress.copied()
    }

    /// Returns the sender, to flush it. A record that is sent through it would count as a copied one.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }

    /// Sends the record that the source has `at` this position.
    #[inline]
    pub async fn send(&mut self, record: impl AsRecord, at: Position) -> Result<(), Error> {
        // The note goes first. A run that found the record without it would count from the note before, and resume in the wrong place.
        if let Some((sequence, note)) = self.advance(at) {
            self.sender.note(sequence, note).await?;
        }
        self.sender.send(record).await.map(drop)
    }

    #[inline]
    fn advance(&mut self, at: Position) -> Option<(u64, Note)> {
        let (sequence, note) = self.progress.advance(at)?;
        self.trail.iter().for_each(|trail| trail.jump(sequence, at));
        self.has_noted = true;
        Some((sequence, note))
    }

    fn can_append(&self) -> bool {
        self.sender.publisher().is_some_and(|publisher| publisher.queue().serves_appends())
    }

    /// Like [`send`](Self::send), but gathers small records in one append. Each run of a sender begins an epoch, and the destination
    /// would wait for its disk or its bucket at the note of each.
    async fn gather(&mut self, record: RecordRef<'_>, at: Position) -> Result<(), Error> {
        let len = record.payload.len() + record.key.map_or(0, <[u8]>::len) + record.headers.len();
        if self.span.as_ref().is_some_and(|(batch, _)| batch.byte_len() + len > SPAN_BYTES) {
            self.end_span().await?;
        }
        let begins = self.position() != Some(at) && self.has_noted && len <= SPAN_BYTES;
        if self.span.is_none() && !(begins && self.can_append()) {
            return self.send(record, at).await;
        }
        let jump = self.advance(at);
        let (batch, last) = self.span.get_or_insert_default();
        if let Some((_, note)) = jump {
            *last = note;
        }
        batch.push(&record).map_err(|error| Error::new(ErrorKind::TooLarge, error.to_string()))
    }

    async fn end_span(&mut self) -> Result<(), Error> {
        let Some(((batch, note), publisher)) = self.span.take().zip(self.sender.publisher()) else {
            return Ok(());
        };
        publisher.queue().append(batch, None, Some(note)).await.map(drop)
    }

    /// The source has no more records for now, and goes on `at` this position. After a loss that is stored, or each run would report it again.
    async fn settle(&mut self, at: Option<Position>) -> Result<(), Error> {
        self.end_span().await?;
        let Some(at) = at.filter(|at| at.log == self.log && std::mem::take(&mut self.has_loss)) else {
            return Ok(());
        };
        let Some((sequence, note)) = self.progress.skip_to(at) else { return Ok(()) };
        self.trail.iter().for_each(|trail| trail.jump(sequence, at));
        if !self.can_append() {
            return self.sender.note(sequence, note).await;
        }
        // Unlike a note, an append is answered.
        self.span = Some((AtomicBatch::default(), note));
        self.end_span().await?;
        self.trail.iter().for_each(|trail| trail.confirm());
        Ok(())
    }

    /// Waits for the next batch. Nothing is held back while the source is quiet.
    async fn next<Rt: Runtime>(
        &mut self,
        receiver: &mut Receiver<Rt>,
        mut on_arrival: impl FnMut(Arrival),
    ) -> Result<Records, Error> {
        if self.span.is_some() || self.has_loss {
            // A position that the receiver reaches later may be beyond a loss that nobody was told of.
            let at = receiver.position();
            let polled = poll_fn(|cx| Poll::Ready(pin!(read(receiver, &mut on_arrival)).poll(cx))).await;
            if !matches!(polled, Poll::Ready(Ok(Some(_)))) {
                self.settle(at).await?;
            }
            if let Poll::Ready(records) = polled {
                return Ok(records);
            }
        }
        Ok(read(receiver, on_arrival).await)
    }

    /// Sends the records of `receiver` until that stops. `first` is what the caller has [`read`] from it already.
    ///
    /// Only errors of the destination are an `Err`, because a kind such as [`ErrorKind::Deleted`] can come from either side.
    pub async fn copy<Rt: Runtime>(
        &mut self,
        receiver: &mut Receiver<Rt>,
        mut first: Option<Records>,
        mut on_arrival: impl FnMut(Arrival),
    ) -> Result<Stop, Error> {
        let sender = self.sender.clone();
        let copying = async {
            loop {
                // This does not wait for a record, which such a log may never get.
                if is_in_other_log(receiver, self.log) {
                    return self.stop_at_other_log(receiver).await;
                }
                let records = match first.take() {
                    Some(first) => first,
                    None => self.next(receiver, &mut on_arrival).await?,
                };
                let records = match records {
                    Ok(Some(records)) => records,
                    Ok(None) => return Ok(Stop::End),
                    Err(error) if error.kind().is_loss() && is_in_other_log(receiver, self.log) => {
                        return self.stop_at_other_log(receiver).await;
                    }
                    Err(error) if error.kind().is_loss() => {
                        self.has_loss = true;
                        return Ok(Stop::Loss(error));
                    }
                    Err(error) => return Ok(Stop::Failed(error)),
                };
                let Some(after) = receiver.position().filter(|after| after.log == self.log) else {
                    return self.stop_at_other_log(receiver).await;
                };
                // A batch has one epoch, so one look at the position serves all its records.
                for record in &records {
                    let at = Position { offset: record.offset, ..after };
                    if self.span.is_none() && self.position() == Some(at) {
                        self.send(&record, at).await?;
                    } else {
                        self.gather(record.as_record(), at).await?;
                    }
                }
            }
        };
        watch(&sender, copying).await
    }

    /// A new copy opens its source by name, and that may be another log by now, with a producer of its own.
    async fn stop_at_other_log<Rt: Runtime>(&mut self, receiver: &mut Receiver<Rt>) -> Result<Stop, Error> {
        self.end_span().await?;
        let error = Error::new(ErrorKind::OtherLog, "it was deleted and created again");
        Ok(Stop::Failed(error.of(receiver.name())))
    }

    /// Returns the error that [`watch`] would return now, for a caller with too many lanes to wait for each.
    pub fn failure(&self) -> Option<Error> {
        self.sender.publisher()?.queue().failure()
    }
}

/// The number of a partition, and how many its channel has.
fn partition_of(log: &Description) -> Option<(u16, Partitions)> {
    let count = u16::try_from(log.settings.get(Setting::PARTITIONS)?).ok()?;
    log.name.partition().zip(Partitions::new(count).ok())
}

fn is_in_other_log<Rt: Runtime>(receiver: &Receiver<Rt>, log: LogId) -> bool {
    receiver.position().is_some_and(|at| at.log != log && at.log != LogId::NONE)
}

/// Waits for the next batch of a source.
pub async fn read<Rt: Runtime>(receiver: &mut Receiver<Rt>, mut on_arrival: impl FnMut(Arrival)) -> Records {
    let records = poll_fn(|cx| {
        let records = receiver.poll_recv_borrowed(cx, usize::MAX);
        // Events wait while records flow, because a batch may be a single record, and the queue of events has a lock.
        if !matches!(records, Poll::Ready(Ok(Some(_)))) {
            while let Some(event) = receiver.queued_event() {
                on_arrival(Arrival::Event(event));
            }
        }
        records
    })
    .await?;
    on_arrival(Arrival::Records(records.as_ref().map_or(0, RecordBatch::len)));
    Ok(records)
}

/// Runs `copying` until `sender` ends or its node loses records. A copy that waits for its source would notice neither.
///
/// The events of the sender are left to the program.
pub async fn watch<T, E: From<Error>>(
    sender: &Sender,
    copying: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let failed = async {
        let Some(publisher) = sender.publisher() else { return pending().await };
        let error = publisher.failed().await;
        // The error of a flush also says which records are affected.
        sender.flush().await.err().unwrap_or(error)
    };
    let (mut copying, mut failed) = (pin!(copying), pin!(failed));
    // The copy goes first: one that is complete has succeeded, and one that is busy pays nothing for the watch.
    poll_fn(|cx| match copying.as_mut().poll(cx) {
        Poll::Pending => failed.as_mut().poll(cx).map(|error| Err(error.into())),
        copied => copied,
    })
    .await
}

/// Returns whether anything was ever sent to the channel. The token needs the right to read.
pub async fn has_records(sender: &Sender) -> Result<bool, Error> {
    Ok(sender.info().await?.next > Offset::ZERO)
}
