//! The loop that takes the steps of a follower, for [`run`](super::run()) and for `netchan send`.
//!
//! Each log has a sender with a producer of its own, while it is open. A note is queued in order with the records, and the ledger moves
//! only when these are durable. So neither claims a line that the channel lacks.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use netchan::{ErrorKind, LogId, ProducerId, Sender};
use netchan_formats::InputError;
use netchan_tail::{Begin, Event, Records, Step};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::lines::Lines;
use super::reader::{Message, Reader, Request, Steps};
use crate::error::{Context, Error, Result};

/// The time in which the last acknowledgements reach the thread. It has a limit, since the answer for a log that was not begun may never come.
const LAST_ANSWERS: Duration = Duration::from_millis(250);

/// Sends the lines of logs, and decides about invalid ones. Each log has a number from 1, from `open` until `close`.
#[expect(async_fn_in_trait, reason = "only concrete sinks are spawned")]
pub trait Sink {
    /// Its errors.
    type Error;

    /// Converts an error of the loop.
    fn error(error: Error) -> Self::Error;

    /// Opens a sender with this producer.
    async fn open(&mut self, log: usize, producer: ProducerId) -> Result<Sender, Self::Error>;

    /// The place in an open log.
    fn lines(&mut self, log: usize) -> &mut Lines;

    /// The next lines are those of another file. The sink may change their [builder](Lines::builder).
    fn begin(&mut self, log: usize, begin: &Begin);

    /// Sends the [record](Lines::record) of each line.
    async fn send(&mut self, log: usize, records: &Records) -> Result<(), Self::Error>;

    /// Takes the next bytes of a line that is too long.
    fn excess(&mut self, log: usize, bytes: &[u8]) -> Result<(), Self::Error>;

    /// Takes the end of that line.
    async fn too_long(&mut self, log: usize, error: &InputError) -> Result<(), Self::Error>;

    /// Makes durable what it keeps of invalid lines. No run reads them again after the note that follows.
    fn sync(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Forgets a log.
    fn close(&mut self, log: usize);

    /// Sees an event about lines or a file that are not sent, in order with the records.
    async fn unsent(&mut self, event: Event) -> Result<(), Self::Error>;

    /// Is polled while no step is there, and is ready if the run is to fail. Must be cancel safe.
    async fn failed(&mut self) -> Self::Error {
        pending().await
    }
}

/// The logs that are being sent.
#[derive(Debug)]
pub struct Logs {
    reader: Reader,
    steps: Steps,
    channel: LogId,
    /// The number and the sender of each producer, and the last number that was given out.
    open: BTreeMap<ProducerId, (usize, Sender)>,
    last: usize,
    answers: Answers,
}

/// Tasks that wait for the channel and tell the thread, so that sending never pauses for a round trip.
#[derive(Debug, Default)]
struct Answers {
    /// Each returns true if its producer has records.
    tasks: JoinSet<Result<bool>>,
    has_records: bool,
}

impl Answers {
    /// Cancel safe.
    async fn wait(&mut self) -> Result<()> {
        while let Some(answer) = self.tasks.join_next().await {
            self.has_records |= answer.context("cannot wait for the channel")??;
        }
        Ok(())
    }
}

impl Logs {
    /// `channel` is the log that gets the records.
    pub fn new(reader: Reader, steps: Steps, channel: LogId) -> Logs {
        Logs { reader, steps, channel, open: BTreeMap::new(), last: 0, answers: Answers::default() }
    }

    /// Takes all steps.
    ///
    /// # Errors
    /// A file cannot be read, or the channel or the sink refuses a line. Those before it were given to their senders.
    ///
    /// # Cancel safety
    /// If it is dropped, the rest of a step is left to the next run. It must not be called again.
    pub async fn send_all<S: Sink>(&mut self, sink: &mut S) -> Result<(), S::Error> {
        loop {
            let message = tokio::select! {
                biased;
                // The thread would wait for ever for a log that the channel refuses.
                Err(error) = self.answers.wait() => return Err(S::error(error)),
                message = self.steps.0.recv() => message,
                error = sink.failed() => return Err(error),
            };
            self.reader.request(Request::Taken);
            match message {
                Some(Message::Step(producer, Step::Open)) => self.open(producer, sink).await?,
                Some(Message::Step(producer, step)) => self.take(producer, step, sink).await?,
                Some(Message::Unsent(event)) => sink.unsent(event).await?,
                Some(Message::Failed(error)) => return Err(S::error(Error::File(error))),
                None => return Ok(()),
            }
        }
    }

    /// Lets the ledgers learn the last acknowledgements, once all records are durable. Returns true if the channel had records of these
    /// logs from earlier runs.
    pub async fn settle(&mut self) -> bool {
        // Without them the next run only reads more again.
        let _ = timeout(LAST_ANSWERS, self.answers.wait()).await;
        self.answers.has_records
    }

    async fn open<S: Sink>(&mut self, producer: ProducerId, sink: &mut S) -> Result<(), S::Error> {
        self.last += 1;
        let log = self.open.get(&producer).map_or(self.last, |(log, _)| *log);
        let (sender, reader, channel) = (sink.open(log, producer).await?, self.reader.clone(), self.channel);
        self.open.insert(producer, (log, sender.clone()));
        self.answers.tasks.spawn(async move {
            let producer = sender.producer().await?;
            let has_records = producer.next_sequence > 0;
            reader.request(Request::Opened(producer, channel));
            Ok(has_records)
        });
        Ok(())
    }

    async fn take<S: Sink>(
        &mut self,
        producer: ProducerId,
        step: Step,
        sink: &mut S,
    ) -> Result<(), S::Error> {
        let Some(&(log, ref sender)) = self.open.get(&producer) else {
            debug_assert!(matches!(step, Step::Close), "a follower opens a log before it reads it");
            return Ok(());
        };
        match step {
            Step::Begin(begin) => {
                if sink.lines(log).log().is_none() {
                    let known = sender.producer().await.map_err(|error| S::error(error.into()))?;
                    sink.lines(log).sequence = known.next_sequence;
                }
                sink.begin(log, &begin);
                sink.lines(log).begin(*begin);
            }
            Step::Records(records) => {
                sink.lines(log).repeats_until = records.repeats_until;
                sink.send(log, &records).await?;
            }
            Step::Excess(bytes) => sink.excess(log, &bytes)?,
            Step::TooLong(error) => sink.too_long(log, &error).await?,
            Step::Checkpoint(checkpoint) => {
                sink.sync()?;
                let lines = sink.lines(log);
                let sequence = lines.pass_checkpoint(&checkpoint);
                lines.store_note(sender, checkpoint.note(sequence)).await.map_err(S::error)?;
                let (durable, reader) = (sender.flush(), self.reader.clone());
                self.answers.tasks.spawn(async move {
                    durable.await?;
                    reader.request(Request::Durable(checkpoint, sequence));
                    Ok(false)
                });
            }
            Step::Close => {
                let has_begun = sink.lines(log).log().is_some();
                sink.close(log);
                // A sender that was only asked has nothing to deliver, and may never be answered.
                if let Some((_, sender)) = self.open.remove(&producer).filter(|_| has_begun) {
                    close(&sender).await.map_err(S::error)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Waits for the last note too, which a flush does not. A sealed channel needs none.
pub(super) async fn close(sender: &Sender) -> Result<()> {
    match sender.close().await {
        Err(error) if error.kind() != ErrorKind::Sealed => Err(error.into()),
        _ => Ok(()),
    }
}
