//! A channel into a stream, each record once.
//!
//! A message's ID is its position in the channel, so the bridge's last message in the stream says where to continue. From there
//! the bridge publishes a *chain*, without waiting in between:
//!
//! - The first message expects the last sequence that the bridge has seen. This excludes the late messages of a killed bridge.
//! - Each other one expects the ID of the one before it. So nothing is stored after a message that was lost or refused, and one
//!   acknowledgement stands for all before it. Sequences would not do: another publisher's message can take a missing one's place.
//!
//! Another publisher breaks the chain, and the next one begins at the break. If that publisher also keeps moving the sequence to
//! expect, chains begin without a condition. A repeat could then only be of a message so recent that the server knows its ID.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use netchan::{Epoch, Offset, Position};
use serde_json::json;

use super::api::{Ack, Config, Stream};
use super::consumer::{Consumer, PULL};
use crate::bridge::{Bridge, Event, Outage, identity};
use crate::connection::Nats;
use crate::error::{Error, Result};
use crate::message::{ID_PREFIX, MESSAGE_ID, Message};
use crate::source::{Outgoing, Source};
use crate::subject::Template;

/// Messages in flight. A chain begins with few, because those after a break are wasted.
const MIN_WINDOW: usize = 32;
const MAX_WINDOW: usize = 4096;
/// No more records are read while so many bytes are unconfirmed.
const MAX_BYTES: usize = 8 << 20;
/// Each of a chain's first messages is acknowledged, which locates a break. Later, few are, which is faster.
const ACK_FIRST: usize = 1024;
const ACK_EVERY: usize = 256;

impl Bridge {
    /// Publishes the channel's records into a JetStream stream, each once and in order, until the channel is sealed. It continues
    /// after its last message in the stream, or at its [cursor](Self::cursor) if the stream has deleted that.
    ///
    /// # Errors
    /// The stream is missing or lacks the subject; [`Error::Record`], also for a full stream; errors of the channel and the server.
    ///
    /// # Cancel safety
    /// The next run continues after the records that have reached the stream.
    pub async fn write_stream(self, nats: &Nats, stream: &str) -> Result<u64> {
        let pattern = Template::parse(&self.subject)?.pattern();
        let work = async {
            let Some(info) = self.stream_info(nats, stream).await? else { return Ok(()) };
            info.config.require_subject(&pattern)?;
            if info.config.no_ack {
                return Err(Error::Invalid(format!(
                    "the stream {stream} sends no acknowledgements: turn off its no_ack"
                )));
            }
            let Some(source) = Source::open(&self, stream).await? else { return Ok(()) };
            let id = identity(&[&source.confirmed.log.to_string(), &self.subject]) >> 64;
            let mut writer = Writer {
                bridge: &self,
                source,
                config: info.config,
                id_prefix: format!("{ID_PREFIX}{id:016x}-"),
                unconfirmed: VecDeque::new(),
                bytes: 0,
                absent_at: Instant::now(),
                max_window: MAX_WINDOW,
                was_interrupted: false,
                is_ready: false,
                outage: Outage::default(),
            };
            let result = writer.run(nats, stream).await;
            writer.source.close(result).await
        };
        self.finish(work).await.map(|_| self.passed())
    }
}

/// The end of a chain.
#[derive(PartialEq, Eq)]
enum End {
    Done,
    /// The first unconfirmed record was refused. The one before it has this sequence.
    Interrupted(u64),
    /// An unknown one was refused.
    Broken,
    /// The first message expected another sequence.
    Outrun,
}

struct Writer<'a> {
    bridge: &'a Bridge,
    source: Source<'a>,
    config: Config,
    id_prefix: String,
    /// The records after `source.confirmed`, and their size.
    unconfirmed: VecDeque<Outgoing>,
    bytes: usize,
    /// At this time the stream had none of them.
    absent_at: Instant,
    max_window: usize,
    /// The last answer was a refusal.
    was_interrupted: bool,
    is_ready: bool,
    outage: Outage,
}

impl Writer<'_> {
    async fn run(&mut self, nats: &Nats, stream: &str) -> Result<()> {
        while let Err(error) = self.write(nats, stream).await {
            if !self.outage.retries(self.bridge, error).await? {
                break;
            }
        }
        Ok(())
    }

    /// Publishes chains up to the end, a stop or an outage.
    async fn write(&mut self, nats: &Nats, stream: &str) -> Result<()> {
        let (stream, mut end, mut is_contended) = (Stream::new(nats, stream)?, End::Broken, false);
        let recent = Duration::from_nanos(self.config.duplicate_window / 2);
        loop {
            let expected = match end {
                End::Done => return Ok(()),
                End::Interrupted(_) if is_contended && self.absent_at.elapsed() < recent => None,
                End::Interrupted(last) => Some(last),
                End::Broken | End::Outrun => {
                    self.absent_at = Instant::now();
                    let (last, found) = self.find_own(stream).await?;
                    self.resume(stream, found).await?;
                    is_contended = end == End::Outrun && last != found.map_or(0, |(sequence, _)| sequence);
                    // Without a record at hand, this could be long ago by the time one comes.
                    (!is_contended || self.unconfirmed.is_empty()).then_some(last)
                }
            };
            end = self.publish_chain(stream, expected).await?;
        }
    }

    /// Moves to the first record that the stream lacks.
    async fn resume(&mut self, stream: Stream<'_>, found: Option<(u64, Position)>) -> Result<()> {
        let known = self.source.confirmed;
        match found {
            Some((_, at)) if at == known => {}
            Some((_, at)) if (at.epoch, at.offset) > (known.epoch, known.offset) => {
                match self.unconfirmed.iter().position(|record| record.end == at) {
                    Some(index) => self.confirm(index + 1),
                    None => self.seek(at),
                }
            }
            _ => self.go_back_if_lost(stream, found).await?,
        }
        if !std::mem::replace(&mut self.is_ready, true) {
            self.bridge.report(Event::Ready);
        }
        Ok(())
    }

    /// Handles a stream without the last confirmed record. A lost record is published again, a deleted one is not.
    async fn go_back_if_lost(&mut self, stream: Stream<'_>, found: Option<(u64, Position)>) -> Result<()> {
        let (state, known) = (stream.info().await?.state, self.source.confirmed);
        match found {
            None if state.messages == state.last_seq && (state.messages == 0 || !self.config.is_queue()) => {
                if known.offset > Offset::ZERO {
                    self.seek(Position { epoch: Epoch(0), offset: Offset::ZERO, ..known });
                }
            }
            Some((sequence, at))
                if sequence == state.last_seq || (state.num_deleted == 0 && state.first_seq <= sequence) =>
            {
                self.bridge.report(Event::Republishing(at.offset));
                self.seek(at);
            }
            _ if self.is_ready => {}
            _ => self.bridge.report(Event::FromCursor(known.offset)),
        }
        Ok(())
    }

    /// Returns the last sequence of the subject (with keys: of the stream), and the sequence and position of the bridge's last message.
    async fn find_own(&self, stream: Stream<'_>) -> Result<(u64, Option<(u64, Position)>)> {
        let (last, stored, pattern) = match self.source.template {
            Template::Fixed(subject) => {
                let stored = stream.get(json!({ "last_by_subj": subject })).await?;
                (stored.as_ref().map_or(0, |stored| stored.seq), stored, subject)
            }
            Template::Keyed(_) => match stream.info().await?.state.last_seq {
                0 => return Ok((0, None)),
                last => (last, stream.get(json!({ "seq": last })).await?, ">"),
            },
        };
        let headers = stored.and_then(|stored| stored.headers()).unwrap_or_default();
        let mut found = self.position(&headers).map(|at| (last, at));
        // A consumer reads forwards, so the search goes back in growing steps. On a queue it would delete messages.
        let (mut end, mut step) = (last, 256_u64);
        while found.is_none() && end > 0 && !self.config.is_queue() {
            let start = end.saturating_sub(step);
            let (mut consumer, mut seen) = (Consumer::after(stream, start, pattern, true).await?, start);
            while seen < end {
                let batch = consumer.next((end - seen).min(PULL), false).await?;
                if batch.is_empty() && stream.next(seen, pattern).await?.is_none() {
                    break;
                }
                for delivery in batch {
                    seen = delivery.sequence;
                    found = self.position(&delivery.message.headers).map(|at| (seen, at)).or(found);
                }
            }
            (end, step) = (start, step.saturating_mul(4));
        }
        Ok((last, found))
    }

    async fn publish_chain(&mut self, stream: Stream<'_>, mut last: Option<u64>) -> Result<End> {
        let (session, inbox) = (stream.session, stream.session.client.new_inbox());
        let mut acks = session.ask(session.client.subscribe(format!("{inbox}.*"))).await?;
        // On a queue, a search may not find what was stored, so only acknowledgements tell.
        let ack_every = if self.config.is_queue() { 1 } else { ACK_EVERY };
        // Both count from the start of the chain.
        let (mut sent, mut acked) = (0, 0);
        let mut idle_at = Instant::now();
        loop {
            if sent == acked {
                idle_at = Instant::now();
            }
            let (mut messages, window) = (Vec::new(), (MIN_WINDOW + acked).min(self.max_window));
            // Bursts need fewer acknowledgements, and other publishers get between their messages less often.
            let room = if sent - acked <= window / 2 { window } else { 0 };
            for index in sent - acked..self.unconfirmed.len().min(room) {
                match self.message(index, last, session.client.max_payload()) {
                    Ok(message) => messages.push(message),
                    Err(error) if index == 0 => return Err(error),
                    // The records before it must be confirmed first.
                    Err(_) => break,
                }
            }
            let end = sent + messages.len();
            for mut message in messages {
                if sent < ACK_FIRST || sent % ack_every == 0 || sent + 1 == end {
                    message.reply = Some(format!("{inbox}.{sent}"));
                }
                session.send(message).await?;
                sent += 1;
            }
            if self.unconfirmed.is_empty() && self.source.has_ended() {
                return Ok(End::Done);
            }
            self.source.commit_if_due().await?;
            let has_room = self.unconfirmed.len() < MAX_WINDOW && self.bytes < MAX_BYTES;
            if self.unconfirmed.is_empty() {
                self.outage = Outage::default();
            }
            let answer = tokio::select! {
                biased;
                answer = session.next(&mut acks), if sent > acked => answer?,
                error = session.ended() => return Err(error),
                batch = self.source.next(MAX_WINDOW / 4), if has_room && !self.source.has_ended() => {
                    self.bytes += batch.iter().map(|record| record.message.size()).sum::<usize>();
                    self.unconfirmed.extend(batch);
                    continue;
                }
            };
            if answer.status.is_some() {
                return Err(session.unavailable(format!("the stream {} does not answer", stream.name)));
            }
            let number = answer.subject.rsplit('.').next().and_then(|number| number.parse().ok());
            let Some(number) = number.filter(|number| (acked..sent).contains(number)) else { continue };
            // A plain subscriber of the subject may answer too.
            let ack =
                serde_json::from_slice(&answer.payload).ok().filter(|ack: &Ack| ack.stream == stream.name);
            if ack.as_ref().is_some_and(Ack::is_id_reserved) {
                // Replicated streams of newer servers keep the IDs after a break for the duplicate window. Single messages avoid that.
                if self.was_interrupted {
                    self.max_window = 1;
                }
                return Err(session.unavailable(
                    "the stream has reserved the next message's ID, at most for its duplicate window",
                ));
            }
            let Some(Ack { error, seq, duplicate, .. }) = ack else { continue };
            self.was_interrupted = error.is_some();
            match error {
                None => self.confirm(number + 1 - acked),
                // The cause may lie in an earlier message, which then begins the next chain.
                Some(_) if number > acked => return Ok(End::Broken),
                Some(_) if number > 0 => return Ok(last.map_or(End::Broken, End::Interrupted)),
                Some(error) if error.is_conflict() => return Ok(End::Outrun),
                Some(error) if error.is_temporary() => return Err(session.unavailable(error.description)),
                Some(error) => {
                    let why = format!("stream {}: {}", stream.name, error.description);
                    return Err(Error::Record { offset: self.unconfirmed[0].offset, why });
                }
            }
            (acked, last) = (number + 1, Some(seq));
            if !duplicate {
                self.absent_at = idle_at;
            }
        }
    }

    /// Returns the message of an unconfirmed record, with its ID and condition.
    fn message(&self, index: usize, last: Option<u64>, max_size: usize) -> Result<Message> {
        let record = &self.unconfirmed[index];
        let message = record.message.clone().with_header(MESSAGE_ID, self.id(record.end));
        let message = match (index, last, self.source.template) {
            (0, None, _) => message,
            (0, Some(last), Template::Fixed(_)) => {
                message.with_header("Nats-Expected-Last-Subject-Sequence", last.to_string())
            }
            (0, Some(last), Template::Keyed(_)) => {
                message.with_header("Nats-Expected-Last-Sequence", last.to_string())
            }
            _ => message.with_header("Nats-Expected-Last-Msg-Id", self.id(self.unconfirmed[index - 1].end)),
        };
        let checked = message.check(max_size).and_then(|()| self.config.require_subject(&message.subject));
        checked.map(|()| message).map_err(|why| Error::Record { offset: record.offset, why: why.to_string() })
    }

    fn id(&self, end: Position) -> String {
        format!("{}{}-{}", self.id_prefix, end.epoch.0, end.offset.0 - 1)
    }

    /// Returns the position after a message of this bridge.
    fn position(&self, headers: &[(String, String)]) -> Option<Position> {
        let (_, id) = headers.iter().find(|(name, _)| name == MESSAGE_ID)?;
        let (epoch, offset) = id.strip_prefix(&self.id_prefix)?.split_once('-')?;
        let (epoch, offset) =
            (Epoch(epoch.parse().ok()?), Offset(offset.parse::<u64>().ok()?.checked_add(1)?));
        Some(Position { epoch, offset, ..self.source.confirmed })
    }

    fn confirm(&mut self, count: usize) {
        for record in self.unconfirmed.drain(..count) {
            self.bytes -= record.message.size();
            self.source.confirmed = record.end;
        }
        self.bridge.count(count);
        self.outage = Outage::default();
    }

    fn seek(&mut self, to: Position) {
        (self.unconfirmed, self.bytes) = (VecDeque::new(), 0);
        self.source.seek(to);
    }
}
