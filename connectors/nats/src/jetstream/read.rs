//! A stream into a channel, each message once.

use netchan::{AsRecord, NewRecord, ProducerId, Sender, Timestamp};
use serde_json::json;

use super::api::{Info, Stream};
use super::checkpoint::Checkpoint;
use super::consumer::{Consumer, Delivery, PULL};
use crate::bridge::{Bridge, Event, Outage, identity};
use crate::connection::Nats;
use crate::error::{Error, Result};
use crate::subject;

impl Bridge {
    /// Sends the subject's messages from a JetStream stream into the channel, each once and in order. The first run begins with
    /// the oldest one. The channel keeps the position, by the names of the stream and the subject.
    ///
    /// # Errors
    /// The stream is missing, lacks the subject, or has another retention policy than `limits`; [`Error::Message`]; errors of
    /// the channel and the server.
    ///
    /// # Cancel safety
    /// The next run continues after the records that have reached the channel.
    pub async fn read_stream(self, nats: &Nats, stream: &str) -> Result<u64> {
        subject::check_pattern(&self.subject)?;
        let work = async {
            let Some(info) = self.stream_info(nats, stream).await? else { return Ok(()) };
            let config = &info.config;
            if config.is_queue() {
                let why = "deletes messages that are read; a bridge needs the retention policy `limits`";
                return Err(Error::Invalid(format!("the stream {stream} {why}")));
            }
            let knows_subjects = config.sources.is_empty() && !config.subjects.is_empty();
            if knows_subjects {
                config.require_subject(&self.subject)?;
            }
            let reads_all =
                knows_subjects && config.subjects.iter().all(|own| subject::covers(&self.subject, own));
            let filter = if reads_all { ">" } else { &self.subject };
            let sender =
                self.sender(Some(ProducerId(identity(&[stream, &self.subject]).to_be_bytes()))).await?;
            let reading =
                async { Reader::resume(&self, &sender, filter, &info).await?.run(nats, stream).await };
            self.sending(&sender, reading).await
        };
        self.finish(work).await.map(|_| self.passed())
    }
}

struct Reader<'a> {
    bridge: &'a Bridge,
    sender: &'a Sender,
    filter: &'a str,
    at: Checkpoint,
    /// The last sequence to read.
    end: u64,
    /// A hole after this sequence is a loss. Other holes are other subjects, or older than the first run.
    dense_after: u64,
    outage: Outage,
}

impl<'a> Reader<'a> {
    async fn resume(
        bridge: &'a Bridge,
        sender: &'a Sender,
        filter: &'a str,
        info: &Info,
    ) -> Result<Reader<'a>> {
        let (producer, state) = (sender.producer().await?, &info.state);
        let (is_new, count) = (producer.note.bytes().is_empty(), producer.next_sequence);
        let at = match is_new && count == 0 {
            true => Checkpoint { after: state.first_seq.saturating_sub(1), ..Checkpoint::default() },
            false => Checkpoint::restore(producer.note.bytes(), count).ok_or_else(|| {
                Error::Invalid(format!(
                    "{}: the bridge's position does not fit the records; use a new channel",
                    bridge.channel
                ))
            })?,
        };
        let dense_after = match filter {
            ">" if is_new && state.num_deleted > 0 => state.last_seq,
            ">" => 0,
            _ => u64::MAX,
        };
        let end = if bridge.follows { u64::MAX } else { state.last_seq };
        let mut reader = Reader { bridge, sender, filter, at, end, dense_after, outage: Outage::default() };
        // A new bridge must notice later deletions, even if it gets no message now.
        reader.move_to(at.after).await?;
        bridge.report(Event::Ready);
        Ok(reader)
    }

    async fn run(mut self, nats: &Nats, stream: &str) -> Result<()> {
        let result = loop {
            let Err(error) = self.read(nats, stream).await else { break Ok(()) };
            match self.outage.retries(self.bridge, error).await {
                Ok(true) => {}
                end => break end.map(drop),
            }
        };
        // A flush does not wait for a note after the last record.
        let closed = self.sender.flush().await.and(self.sender.close().await);
        result.and(closed.map_err(Error::from))
    }

    /// Reads up to the end, a stop or an outage.
    async fn read(&mut self, nats: &Nats, stream: &str) -> Result<()> {
        let stream = Stream::new(nats, stream)?;
        self.check_history(stream).await?;
        while let Some(next) = stream.next(self.at.after, self.filter).await?
            && next.headers().is_none()
            && next.seq > self.at.after
            && next.seq <= self.end
        {
            if !self.bridge.skipped.contains(&next.seq) {
                return Err(Error::Message {
                    sequence: next.seq,
                    why: "its headers are malformed or not UTF-8".into(),
                });
            }
            self.report_hole(self.at.after, next.seq - 1, stream.info().await?.state.first_seq);
            self.move_to(next.seq).await?;
        }
        let mut consumer = Consumer::after(stream, self.at.after, self.filter, false).await?;
        while self.at.after < self.end {
            let batch = tokio::select! {
                biased;
                () = self.bridge.stopped() => break,
                batch = consumer.next(PULL, self.bridge.follows) => batch?,
            };
            match batch.is_empty() {
                true => self.pass_other_subjects(stream).await?,
                false => self.store(stream, &batch).await?,
            }
            self.outage = Outage::default();
        }
        Ok(())
    }

    /// Moves back if the stream has lost its newest messages, or is another one of that name. The stream's creation time cannot
    /// tell: some servers change it at a restart.
    async fn check_history(&mut self, stream: Stream<'_>) -> Result<()> {
        let last = stream.info().await?.state.last_seq;
        self.end = if self.bridge.follows { self.end } else { self.end.min(last) };
        let mut kept = None;
        if let Some((sequence, time)) = self.at.witness {
            let stored = stream.get(json!({ "seq": sequence })).await?;
            if last < sequence.max(self.at.after)
                || stored.is_some_and(|stored| stored.time.parse() != Ok(time))
            {
                kept = Some(Consumer::after_time(stream, time).await?.start.min(self.at.after));
            }
        } else if last < self.at.after {
            kept = Some(0);
        }
        let Some(kept) = kept else { return Ok(()) };
        // Sequence 0 has no message, and a server refuses the question.
        let stored = if kept > 0 { stream.get(json!({ "seq": kept })).await? } else { None };
        self.at.witness = stored.and_then(|stored| Some((kept, stored.time.parse().ok()?)));
        self.bridge.report(Event::StreamRolledBack(kept.saturating_add(1)));
        self.move_to(kept).await
    }

    /// Moves to the stream's end if no message is left to read, so that retention of other subjects is not taken for a loss.
    async fn pass_other_subjects(&mut self, stream: Stream<'_>) -> Result<()> {
        let last = stream.info().await?.state.last_seq;
        if last > self.at.after && stream.next(self.at.after, self.filter).await?.is_none() {
            self.report_hole(self.at.after, last, stream.info().await?.state.first_seq);
            self.move_to(last).await?;
        }
        Ok(())
    }

    async fn store(&mut self, stream: Stream<'_>, batch: &[Delivery]) -> Result<()> {
        let (mut after, mut result) = (self.at.after, Ok(()));
        let is_dense =
            batch.last().is_some_and(|last| last.sequence.checked_sub(after) == Some(batch.len() as u64));
        // An outage must not discard the batch, since a malformed message after it causes one each time.
        let first_kept = if is_dense { 0 } else { self.first_kept(stream).await? };
        let (mut records, mut messages) = (Vec::new(), Vec::new());
        for &Delivery { ref message, sequence, time } in batch {
            if sequence <= after {
                continue;
            }
            self.report_hole(after, sequence - 1, first_kept);
            after = sequence - 1;
            if sequence > self.end {
                break;
            }
            if !self.bridge.skipped.contains(&sequence) {
                let record = message.to_record(&self.bridge.subject);
                if let Err(why) = record.as_record().check() {
                    result = Err(Error::Message { sequence, why: why.to_string() });
                    break;
                }
                records.push(record);
                messages.push((sequence, time));
            }
            after = sequence;
        }
        let mut sent = 0;
        while sent < records.len() {
            sent += self.send(&records[sent..], &messages[sent..]).await?;
        }
        if after > self.at.after {
            self.move_to(after).await?;
        }
        result
    }

    /// Returns the stream's first sequence. It waits a little for the next connection, if there is none.
    async fn first_kept(&self, stream: Stream<'_>) -> Result<u64> {
        let info = match stream.info().await {
            Err(Error::Unavailable(_)) => {
                Stream { session: stream.session.successor(), ..stream }.info().await
            }
            info => info,
        };
        Ok(info?.state.first_seq)
    }

    /// Reports the losses among the sequences in `after + 1..=last`, none of which was delivered.
    fn report_hole(&self, after: u64, last: u64, first_kept: u64) {
        let last = if after >= self.dense_after { last } else { last.min(first_kept.saturating_sub(1)) };
        if after < last {
            self.bridge.report(Event::Deleted(after + 1..=last));
        }
    }

    async fn move_to(&mut self, sequence: u64) -> Result<()> {
        self.at.after = sequence;
        self.send(&[], &[]).await.map(drop)
    }

    /// Sends a note, and the records that it lists. Returns their number.
    async fn send(&mut self, records: &[NewRecord], messages: &[(u64, Timestamp)]) -> Result<usize> {
        // Meanwhile the next batch grows, so that notes are few.
        self.sender.flush().await?;
        let count = self.at.count;
        let (note, taken) = self.at.advance(messages)?;
        self.sender.note(count, note).await?;
        self.sender.send_batch(&records[..taken]).await?;
        self.bridge.count(taken);
        Ok(taken)
    }
}
