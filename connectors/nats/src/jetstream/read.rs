//! A stream into a channel, each message once.

use netchan::{AsRecord, NewRecord, ProducerId, Sender, Timestamp};

use super::api::{Info, Stream};
use super::checkpoint::Checkpoint;
use super::consumer::{Consumer, Delivery, PULL};
use super::history::{self, History};
use crate::bridge::{Bridge, Event, Outage};
use crate::connection::Nats;
use crate::error::{Error, Result};
use crate::subject;

impl Bridge {
    /// Sends the subject's messages from a JetStream stream into the channel, each once and in order. The first run begins with
    /// the oldest one. The channel keeps the position, by the names of the stream, the subject and the [site](Self::site).
    ///
    /// # Errors
    /// The stream is missing, lacks the subject, or has another retention policy than `limits`; [`Error::Message`];
    /// [`Error::OtherStream`]; errors of the channel and the server.
    ///
    /// # Cancel safety
    /// The next run continues after the records that have reached the channel.
    pub async fn read_stream(self, nats: &Nats, stream: &str) -> Result<u64> {
        subject::check_pattern(&self.subject)?;
        let work = async {
            let check = |stream, info| check_readable(stream, info, &self.subject);
            let Some(info) = self.open_stream(nats, stream, check).await? else { return Ok(()) };
            let sender = self.sender(Some(ProducerId(self.position_id(stream).to_be_bytes()))).await?;
            let reading = async { Reader::resume(&self, &sender, &info).await?.run(nats, stream).await };
            self.sending(&sender, reading).await
        };
        self.finish(work).await.map(|_| self.passed())
    }
}

async fn check_readable(stream: Stream<'_>, info: Info, pattern: &str) -> Result<Info> {
    info.config.check_readable()?;
    // The stream may have messages from before its settings were changed.
    if !info.config.is_covered_by(pattern)
        && let Err(error) = info.config.check_stores(pattern)
        && stream.next(0, pattern).await?.is_none()
    {
        return Err(error);
    }
    Ok(info)
}

struct Reader<'a> {
    bridge: &'a Bridge,
    sender: &'a Sender,
    /// The server delivers these subjects: all if possible, so that each deletion shows.
    filter: &'a str,
    /// These of them are stored. A stream can have other subjects than its settings had at the start.
    wanted: &'a str,
    is_ready: bool,
    at: Checkpoint,
    /// The last sequence to read.
    end: u64,
    /// A hole after this sequence is a loss. Other holes are other subjects, or older than the first run.
    dense_after: u64,
    outage: Outage,
}

impl<'a> Reader<'a> {
    async fn resume(bridge: &'a Bridge, sender: &'a Sender, info: &Info) -> Result<Reader<'a>> {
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
        let filter = if info.config.is_covered_by(&bridge.subject) { ">" } else { &bridge.subject };
        let wanted = if info.config.has_transform() { filter } else { &bridge.subject };
        let dense_after = match filter {
            _ if info.config.skips_sequences() => u64::MAX,
            ">" if is_new && state.num_deleted > 0 => state.last_seq,
            ">" => 0,
            _ => u64::MAX,
        };
        let end = if bridge.follows { u64::MAX } else { state.last_seq };
        Ok(Reader {
            bridge,
            sender,
            filter,
            wanted,
            is_ready: false,
            at,
            end,
            dense_after,
            outage: Outage::default(),
        })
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
        let stream = Stream::new(self.bridge, nats, stream)?;
        let info = stream.info().await?;
        self.check_history(stream, &info).await?;
        if !self.is_ready {
            if self.at.count == 0 && info.state.messages > 0 && stream.next(0, self.filter).await?.is_none() {
                self.bridge.report(Event::NoMatch);
            }
            self.is_ready = true;
            self.bridge.report(Event::Ready);
        }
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
        let mut consumer = Consumer::after(stream, &info.config, self.at.after, self.filter, false).await?;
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

    /// Moves back if the stream has lost its newest messages or was created again, and refuses that of another site.
    async fn check_history(&mut self, stream: Stream<'_>, info: &Info) -> Result<()> {
        self.end = if self.bridge.follows { self.end } else { self.end.min(info.state.last_seq) };
        let mut at = Checkpoint { origin: Some(history::origin(stream, info, self.at.origin)), ..self.at };
        match history::compare(stream, info, self.at, self.filter).await? {
            History::Intact => {}
            History::RolledBack(kept) => {
                at.after = kept.max(info.config.base());
                at.witness = history::time_of(stream, kept).await?.map(|time| (kept, time));
                self.bridge.report(Event::StreamRolledBack(at.after.saturating_add(1)));
            }
            History::Foreign => {
                let (channel, name, server) = (&self.bridge.channel, stream.name, stream.session.server());
                return Err(Error::OtherStream(format!(
                    "{channel} has the position of another stream {name} than the one at {server}"
                )));
            }
        }
        // A new bridge must notice later deletions, even if it gets no message now.
        if std::mem::replace(&mut self.at, at) != at || !self.is_ready {
            self.move_to(at.after).await?;
        }
        Ok(())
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
            if subject::covers(self.wanted, &message.subject) && !self.bridge.skipped.contains(&sequence) {
                let record = message.to_record(&self.bridge.subject);
                if let Err(why) = self.sender.check(&record.as_record()) {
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
            Err(Error::Unavailable(_)) => stream.successor().info().await,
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
