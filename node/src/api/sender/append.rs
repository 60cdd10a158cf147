//! Atomic appends: records that are stored all or not at all, optionally on a condition and with a note.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use netchan_proto::batch::{AppendTooLarge, AtomicBatch};
use netchan_proto::wire::Note;
use netchan_proto::{AsRecord, LogId, NewRecord, Offset, Position, RecordRef};
use netchan_store::{AppendError, KeyCheck, Log, LogError, Watermark};

use super::jobs::Jobs;
use super::{AckFuture, Destination, Sender, no_producer};
use crate::driver::BoxFuture;
use crate::error::{Error, ErrorKind};

/// Records that are stored all or not at all. Made by [`Sender::append`]. Set its options, then await it.
///
/// # Cancel safety
/// If dropped after its first poll, all records and the note are stored, or nothing is. With a note, [`Sender::producer`] tells which.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::{ErrorKind, Offset};
///
/// let seats = node.sender("seats").open().await?;
/// seats.append(["ann takes 7A", "ann takes 7B"]).if_next(Offset(0)).await?;
///
/// // Bob has not seen these two, so he has to read them and decide again.
/// let refused = seats.append(["bob takes 7B"]).if_next(Offset(0)).await.unwrap_err();
/// assert_eq!(refused.kind(), ErrorKind::Conflict { next: Offset(2) });
/// # Ok(()) }
/// ```
#[must_use = "nothing is sent before it is awaited"]
pub struct Append {
    /// Taken by the first poll.
    records: Option<(Sender, Result<AtomicBatch, Error>)>,
    if_next: Option<Offset>,
    note: Option<Note>,
    running: Option<BoxFuture<Result<Appended, Error>>>,
}

impl Append {
    /// Appends only if the first record gets this offset, which means that nobody else has written since the program read up to there.
    /// Otherwise the append fails with [`ErrorKind::Conflict`], and the sender remains usable.
    pub fn if_next(self, offset: Offset) -> Self {
        Append { if_next: Some(offset), ..self }
    }

    /// Appends only if no key of these records has a newer record than this position, which a [lookup](crate::api::Lookup) or a receiver has
    /// returned. Otherwise the append fails with [`ErrorKind::Conflict`], and the sender remains usable. It also fails so if the node cannot
    /// tell, because later records were rolled back, removed or damaged. The position of another channel or partition could never hold, and
    /// gives [`ErrorKind::OtherLog`].
    ///
    /// Call it for each lookup that the decision rests on. Only the keys of the appended records are checked, at most 64 of them. So a key
    /// that only guards the decision, such as that of a leader, has to be written again in the same append. The channel needs an
    /// [index](netchan_proto::Settings::keys).
    pub fn if_keys_unchanged(mut self, position: Position) -> Self {
        if let Some((sender, batch)) = &mut self.records
            && let Ok(Err(error)) = batch.as_mut().map(|batch| batch.if_keys_unchanged(position))
        {
            *batch = Err(sender.too_large(error));
        }
        self
    }

    /// Stores this note exactly if the records are stored, for instance how far the input was read. [`Sender::producer`] returns it, also
    /// in a later run. It needs a [producer ID](crate::SenderBuilder::producer), and costs a second sync. There may be no records.
    pub fn note(self, note: Note) -> Self {
        Append { note: Some(note), ..self }
    }
}

impl Future for Append {
    type Output = Result<Appended, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some((sender, batch)) = self.records.take() {
            self.running = Some(Box::pin(sender.store(batch?, self.if_next, self.note.take())));
        }
        let Some(running) = &mut self.running else {
            return Poll::Ready(Err(Error::new(ErrorKind::Closed, "the result was returned before")));
        };
        let appended = ready!(running.as_mut().poll(cx));
        self.running = None;
        Poll::Ready(appended)
    }
}

impl fmt::Debug for Append {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Append").field("if_next", &self.if_next).finish_non_exhaustive()
    }
}

/// Where the records of an [`Append`] are.
///
/// With [`if_next`](Append::if_next) the offsets are always known. Otherwise they are `None` if the acknowledgement was lost
/// with a connection, and may be for an append without records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The offset of the first record.
    pub first: Option<Offset>,
    /// The offset after the last record.
    pub next: Option<Offset>,
}

/// Adds a record to an append.
type Push<'a> = &'a mut dyn FnMut(RecordRef<'_>) -> Result<(), Error>;

impl Sender {
    /// Stores all of these records at consecutive offsets, or none of them, whatever crashes. Ready when they are durable, whatever the
    /// channel's [`Durability`](netchan_proto::Durability). Receivers get them as ordinary records.
    ///
    /// While an append with a [condition](Append::if_next) or a [note](Append::note) waits for its answer, further records of this sender
    /// may have to wait too.
    ///
    /// # Errors
    /// After these nothing was stored: [`ErrorKind::Conflict`]; [`ErrorKind::OtherLog`]; [`ErrorKind::TooLarge`] for more than 65,536 records or about 16 MiB;
    /// [`ErrorKind::Unsupported`] if the channel's node is older than appends or their condition; [`ErrorKind::NoIndex`];
    /// [`ErrorKind::Config`] for a note without a producer ID, or a condition without records or keys.
    /// Otherwise like [`send`](Self::send) and [`flush`](Self::flush): all or nothing was stored. Once the
    /// channel's node has lost a record of this sender, each further append fails, and stores nothing.
    ///
    /// ```
    /// # async fn example(account: netchan_node::Sender) -> Result<(), netchan_node::Error> {
    /// # use netchan_proto::Offset;
    /// let appended = account.append(["opened", "deposited 10"]).if_next(Offset(0)).await?;
    /// assert_eq!(appended.next, Some(Offset(2)));
    /// # Ok(()) }
    /// ```
    pub fn append<R: AsRecord>(&self, records: impl IntoIterator<Item = R>) -> Append {
        self.append_by(|push| records.into_iter().try_for_each(|record| push(record.as_record())))
    }

    /// Appends a record that [deletes](NewRecord::deletion) a key. It has no value, so senders of typed and encrypted values can use it too.
    ///
    /// # Errors
    /// Like [`append`](Self::append).
    pub fn delete_key(&self, key: impl AsRef<[u8]>) -> Append {
        let plain = Sender { refuses_bytes: false, ..self.clone() };
        plain.append([NewRecord::deletion(Bytes::copy_from_slice(key.as_ref()))])
    }

    fn is_other_log(&self, other: LogId) -> bool {
        match self.destination() {
            Destination::Local { log, .. } => log.id() != other,
            Destination::Remote(publisher) => publisher.queue().log().is_some_and(|log| log != other),
        }
    }

    fn too_large(&self, error: AppendTooLarge) -> Error {
        Error::new(ErrorKind::TooLarge, error.to_string()).of(self.name())
    }

    /// An append of the records that `fill` pushes.
    pub(crate) fn append_by(&self, fill: impl FnOnce(Push<'_>) -> Result<(), Error>) -> Append {
        let mut batch = AtomicBatch::default();
        let filled = fill(&mut |record| {
            self.accept_bytes(&record)?;
            batch.push(&record).map_err(|error| self.too_large(error))
        });
        Append {
            records: Some((self.clone(), filled.map(|()| batch))),
            if_next: None,
            note: None,
            running: None,
        }
    }

    async fn store(
        self,
        mut batch: AtomicBatch,
        if_next: Option<Offset>,
        note: Option<Note>,
    ) -> Result<Appended, Error> {
        if batch.is_empty() && if_next.is_some() {
            return Err(Error::new(ErrorKind::Config, "an append with if_next needs at least one record")
                .of(self.name()));
        }
        let depends_on_keys = !batch.keys_unchanged().is_empty();
        if depends_on_keys && batch.condition_keys().map_err(|error| self.too_large(error))?.is_empty() {
            let text = "an append with if_keys_unchanged needs a record with a key";
            return Err(Error::new(ErrorKind::Config, text).of(self.name()));
        }
        if note.is_some() && !self.publisher().is_some_and(|publisher| publisher.queue().can_resume()) {
            return Err(no_producer(self.name()));
        }
        let count = batch.len() as u64;
        let logs_read: Vec<LogId> = batch.keys_unchanged().iter().map(|position| position.log).collect();
        let first = loop {
            match self.destination() {
                Destination::Local { log, jobs, .. } => {
                    match append_to_log(log, &mut batch, if_next).await? {
                        Ok(first) => break Ok(Some(first)),
                        Err(AppendError::Unchecked(check)) => {
                            check_keys(log, jobs, *check, &mut batch).await?
                        }
                        Err(AppendError::Closed) if self.moved().is_some() => {}
                        Err(error) => break Err(Error::from(error).of(log.name())),
                    }
                }
                Destination::Remote(publisher) => break publisher.queue().append(batch, if_next, note).await,
            }
        };
        let first = first.map_err(|error| match error.kind() {
            ErrorKind::Conflict { .. } if logs_read.iter().any(|log| self.is_other_log(*log)) => {
                let text = "the position of the condition is of another channel or partition, or of an earlier channel of this name; nothing was appended";
                Error::new(ErrorKind::OtherLog, text).of(self.name())
            }
            kind @ ErrorKind::Conflict { .. } if depends_on_keys && if_next.is_none() => {
                let text = "a key of the append may have changed since it was read; nothing was appended";
                Error::new(kind, text).of(self.name())
            }
            _ => error,
        });
        let first = first?.or(if_next);
        Ok(Appended { first, next: first.map(|first| first.plus(count)) })
    }
}

/// Has the index bring the condition of `batch` up to date.
async fn check_keys(log: &Log, jobs: &Jobs, check: KeyCheck, batch: &mut AtomicBatch) -> Result<(), Error> {
    let log = log.clone();
    let checked = jobs.run(move || match log.check_keys(&check) {
        // The next attempt finds that out too, and knows where the channel has gone.
        Err(LogError::Closed) => Ok(None),
        checked => checked.map(Some).map_err(|error| Error::from(error).of(log.name())),
    });
    checked.await?.into_iter().for_each(|position| batch.set_keys_unchanged(position));
    Ok(())
}

/// Returns the offset of the first record, or the reason why the log has taken none.
async fn append_to_log(
    log: &Log,
    batch: &mut AtomicBatch,
    if_next: Option<Offset>,
) -> Result<Result<Offset, AppendError>, Error> {
    let count = batch.len() as u64;
    let queued = poll_fn(|cx| {
        loop {
            match log.append_atomic(batch, if_next) {
                Err(AppendError::Full) => ready!(log.poll_capacity(cx)),
                queued => return Poll::Ready(queued),
            }
        }
    })
    .await;
    match queued {
        Ok(first) => AckFuture::local(log, Watermark::Durable, first.plus(count)).await?,
        // The program will want to read the records that were in its way.
        Err(AppendError::Conflict { next }) => AckFuture::local(log, Watermark::Durable, next).await?,
        Err(_) => {}
    }
    Ok(queued)
}
