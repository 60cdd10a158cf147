//! Takes the steps of `--follow` and `--resume`. Each log has a sender with a producer of its own, while it is open.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use netchan::{ErrorKind, LogId, Note};
use netchan_formats::headers::MAY_REPEAT;
use netchan_proto::ProducerId;
use netchan_tail::{Begin, Checkpoint, Step};
use tokio::task::JoinSet;

use super::Sending;
use crate::commands::send::failures::with_advice;
use crate::commands::send::message::{Replies, Reply};
use crate::commands::send::sender::Channel;

pub(in crate::commands::send) struct Logs {
    replies: Replies,
    channel: LogId,
    /// The number of each producer's source, and the last one that was given out.
    numbers: BTreeMap<ProducerId, usize>,
    last: usize,
    /// Tasks that wait for the channel, and reply. Each returns true if its producer has records.
    answers: JoinSet<Result<bool>>,
    /// The channel has records of these logs from earlier runs.
    pub(super) has_records: bool,
}

impl Logs {
    pub(in crate::commands::send) fn new(replies: Replies, channel: LogId) -> Logs {
        Logs {
            replies,
            channel,
            numbers: BTreeMap::new(),
            last: 0,
            answers: JoinSet::new(),
            has_records: false,
        }
    }

    pub(in crate::commands::send) fn reply(&self, reply: Reply) {
        // The thread ends only with the command.
        let _ = self.replies.send(reply);
    }

    /// Waits until the reading thread has all answers. Cancel safe.
    pub(super) async fn answered(&mut self) -> Result<()> {
        while let Some(answer) = self.answers.join_next().await {
            self.has_records |= answer??;
        }
        Ok(())
    }
}

impl Sending {
    pub(super) async fn take_step(
        &mut self,
        producer: ProducerId,
        step: Step,
        channel: Channel<'_>,
    ) -> Result<()> {
        let logs = self.logs.as_mut().context("no file is followed")?;
        let at = *logs.numbers.entry(producer).or_insert_with(|| {
            logs.last += 1;
            logs.last
        });
        match step {
            Step::Open => {
                let (sender, replies, id) =
                    (channel.open(Some(producer)).await?, logs.replies.clone(), logs.channel);
                let asked = sender.clone();
                logs.answers.spawn(async move {
                    let producer = asked.producer().await.map_err(with_advice)?;
                    let has_records = producer.next_sequence > 0;
                    let _ = replies.send(Reply::Opened(producer, id));
                    Ok(has_records)
                });
                self.add(at, sender);
            }
            Step::Begin(begin) => self.begin(at, *begin).await?,
            Step::Records(records) => {
                self.sources[at].repeats_until = records.repeats_until;
                self.send_chunk(at, &records.chunk, Some(&records)).await?;
            }
            Step::Excess(bytes) => self.keep_excess(at, &bytes)?,
            Step::TooLong(error) => self.refuse_too_long(at, &error).await?,
            Step::Checkpoint(checkpoint) => self.checkpoint(at, checkpoint).await?,
            Step::Close => {
                logs.numbers.remove(&producer);
                let Some(source) = self.sources.remove(at).filter(|source| source.log.is_some()) else {
                    return Ok(());
                };
                self.times = super::sum(self.times, &source);
                // A flush waits for records alone, and this for the last note too.
                for sender in source.sender.logs() {
                    sender.close().await.or_else(|error| {
                        if error.kind() == ErrorKind::Sealed { Ok(()) } else { Err(with_advice(error)) }
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn begin(&mut self, at: usize, begin: Begin) -> Result<()> {
        let (source, log) = (&mut self.sources[at], begin.log.to_string_lossy().into_owned());
        if source.log.replace(begin.log).is_none() {
            source.sequence = source.sender.producer().await?.next_sequence;
        }
        if !begin.before.is_empty() {
            source.times.iter_mut().for_each(|times| times.begin(&begin.before));
        }
        source.skip = source.sequence.saturating_sub(begin.sequence);
        (source.is_after_loss, source.sent_until) =
            (begin.is_after_loss, begin.sent_until.or(source.sent_until));
        self.begin_file(at, begin.file.display().to_string(), &log);
        let source = &mut self.sources[at];
        source.repeating = source.builder.clone().header(MAY_REPEAT, &log);
        (source.lines, source.table) = (begin.line, begin.table);
        Ok(())
    }

    async fn checkpoint(&mut self, at: usize, checkpoint: Box<Checkpoint>) -> Result<()> {
        let source = &mut self.sources[at];
        let sequence = source.sequence - source.skip;
        if !source.is_after_loss {
            source.sent_until = checkpoint.written().or(source.sent_until);
        }
        self.store_note(at, checkpoint.note(sequence)).await?;
        if let Some((logs, durable)) = self.logs.as_mut().zip(self.sources[at].sender.durable()) {
            let replies = logs.replies.clone();
            logs.answers.spawn(async move {
                durable.await.map_err(with_advice)?;
                let _ = replies.send(Reply::Durable(checkpoint, sequence));
                Ok(false)
            });
        }
        Ok(())
    }

    /// Makes the invalid lines before a position durable, since no run reads them again, and stores its note.
    pub(super) async fn store_note(&mut self, at: usize, note: Option<String>) -> Result<()> {
        self.invalid.iter_mut().try_for_each(|invalid| invalid.sync())?;
        let source = &self.sources[at];
        if let Some(note) = note.filter(|_| source.skip == 0) {
            source.sender.note(source.sequence, Note::new(note)?).await.map_err(with_advice)?;
        }
        Ok(())
    }
}
