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
//!
//! A full stream breaks the chain too. The bridge then offers one message, until the stream takes it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use netchan::{Epoch, Offset, Position, Timestamp};
use tokio::time::sleep;

use super::api::{Ack, Info, Stream};
use super::config::Config;
use super::search::{Found, Ids, Scope};
use crate::bridge::{Bridge, Event, Outage};
use crate::connection::Nats;
use crate::error::{Error, Result};
use crate::message::{MESSAGE_ID, Message};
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
/// Without a record to publish, no condition shows that the stream was created again. So an idle bridge asks this often.
const IDLE_CHECK: Duration = Duration::from_secs(10);

impl Bridge {
    /// Publishes the channel's records into a JetStream stream, each once and in order, until the channel is sealed. It continues
    /// after its last message in the stream, or at its [cursor](Self::cursor) if the stream has deleted that. It waits while
    /// the stream is full.
    ///
    /// # Errors
    /// The stream is missing, lacks the subject, or would keep no record; [`Error::Record`]; errors of the channel and the server.
    ///
    /// # Cancel safety
    /// The next run continues after the records that have reached the stream.
    pub async fn write_stream(self, nats: &Nats, stream: &str) -> Result<u64> {
        let pattern = Template::parse(&self.subject)?.pattern();
        let work = async {
            let check = |stream, info| check_writable(stream, info, &pattern);
            let Some(info) = self.open_stream(nats, stream, check).await? else { return Ok(()) };
            if info.config.republish.is_some() && !self.has_ids_only {
                self.report(Event::ConditionsCopied);
            }
            let Some(source) = Source::open(&self, stream).await? else { return Ok(()) };
            let mut writer = Writer {
                bridge: &self,
                ids: Ids::new(source.confirmed, &self.subject),
                scope: match source.template {
                    // Only a condition shows that a subject is mapped.
                    Template::Fixed(subject) if !self.has_ids_only => Scope::Subject(subject),
                    _ => Scope::Stream,
                },
                source,
                created: info.created(),
                config: info.config,
                domain: info.domain,
                unconfirmed: VecDeque::new(),
                bytes: 0,
                absent_at: Instant::now(),
                max_window: if self.has_ids_only { 1 } else { MAX_WINDOW },
                was_interrupted: false,
                has_answered: false,
                is_full: false,
                is_ready: false,
                outage: Outage::default(),
            };
            let result = writer.run(nats, stream).await;
            writer.source.close(result).await
        };
        self.finish(work).await.map(|_| self.passed())
    }
}

async fn check_writable(stream: Stream<'_>, info: Info, pattern: &str) -> Result<Info> {
    let config = &info.config;
    config.check_writable(pattern)?;
    if config.needs_consumer()
        && !stream.has_consumer(if config.has_transform() { ">" } else { pattern }).await?
    {
        return Err(config.refusal(format_args!(
            "has the retention policy `interest`, and would drop each record: create a consumer for {pattern} first"
        )));
    }
    Ok(info)
}

/// The end of a chain.
#[derive(PartialEq, Eq)]
enum End {
    Done,
    /// The first unconfirmed record was refused. The one before it has this sequence.
    Interrupted(u64),
    /// An unknown one was refused, or the stream was created again.
    Broken,
    /// The first message expected another sequence.
    Outrun,
    /// The stream has no room for the first message, because of this limit.
    Full(String),
}

struct Writer<'a> {
    bridge: &'a Bridge,
    source: Source<'a>,
    /// When the stream was created, as of the last check.
    created: Timestamp,
    config: Config,
    domain: String,
    ids: Ids,
    scope: Scope<'a>,
    /// The records after `source.confirmed`, and their size.
    unconfirmed: VecDeque<Outgoing>,
    bytes: usize,
    /// At this time the stream had none of them.
    absent_at: Instant,
    max_window: usize,
    /// The last answer was a refusal.
    was_interrupted: bool,
    /// A message of this run has reached the stream.
    has_answered: bool,
    /// The stream has taken no message since it was full.
    is_full: bool,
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
        let (stream, mut end, mut is_contended) =
            (Stream::new(self.bridge, nats, stream)?, End::Broken, false);
        self.config = stream.info().await?.config;
        let recent = Duration::from_nanos(self.config.duplicate_window / 2);
        let mut expected = None;
        loop {
            expected = match end {
                End::Done => return Ok(()),
                End::Interrupted(_) if is_contended && self.absent_at.elapsed() < recent => None,
                End::Interrupted(last) => Some(last),
                End::Full(_) if expected.is_some() || self.absent_at.elapsed() < recent => expected,
                End::Broken | End::Outrun | End::Full(_) => {
                    self.absent_at = Instant::now();
                    let (last, found) = self.resume(stream, expected.filter(|_| end == End::Outrun)).await?;
                    is_contended = end == End::Outrun && last != found.map_or(0, |(sequence, _)| sequence);
                    // Without a record at hand, this could be long ago by the time one comes.
                    (!is_contended || self.unconfirmed.is_empty()).then_some(last)
                }
            };
            end = self.publish_chain(stream, expected).await?;
            if let End::Full(limit) = &end {
                self.is_full = true;
                self.source.commit_if_due().await?;
                let error =
                    stream.session.unavailable(format!("the stream {} is full ({limit})", stream.name));
                // The same error ends `run` when the time is up.
                if !self.outage.retries(self.bridge, error).await? {
                    return Ok(());
                }
            }
        }
    }

    /// Moves to the first record that the stream lacks. Returns the scope's last sequence, and the bridge's last message.
    ///
    /// A client cannot ask for the server's mappings, so the scope widens at any sign that the subject is rewritten. One sign
    /// is that the stream has `refused` an expected sequence although that is the subject's last.
    async fn resume(&mut self, stream: Stream<'_>, refused: Option<u64>) -> Result<(u64, Found)> {
        if !self.is_ready && self.ids.end_outside(stream, self.scope).await? {
            self.scope = Scope::Stream;
        }
        let (mut last, mut found) = self.ids.find(stream, &self.config, self.scope).await?;
        let mut start = self.start(stream, found).await?;
        let (known, is_rewritten) = (self.source.confirmed, refused == Some(last));
        if self.scope != Scope::Stream && (is_rewritten || start.is_some_and(|at| is_before(at, known))) {
            let (end, anywhere) = self.ids.find(stream, &self.config, Scope::Stream).await?;
            if is_rewritten || anywhere.is_some_and(|own| Some(own) != found) {
                (self.scope, last, found) = (Scope::Stream, end, anywhere);
                start = self.start(stream, found).await?;
            }
        }
        match start {
            Some(at) if at == known => {}
            Some(at) if is_before(at, known) => {
                if found.is_some() {
                    self.bridge.report(Event::Republishing(at.offset));
                }
                self.seek(at);
            }
            Some(at) => match self.unconfirmed.iter().position(|record| record.end == at) {
                Some(index) => self.confirm(index + 1),
                None => self.seek(at),
            },
            None if self.is_ready => {}
            None => self.bridge.report(Event::FromCursor(known.offset)),
        }
        if !std::mem::replace(&mut self.is_ready, true) {
            self.bridge.report(Event::Ready);
        }
        Ok((last, found))
    }

    /// Returns the position of the first record that the stream lacks, or `None` if it may have deleted later ones. A lost
    /// record is published again, a deleted one is not.
    async fn start(&mut self, stream: Stream<'_>, found: Found) -> Result<Option<Position>> {
        let known = self.source.confirmed;
        if let Some((_, at)) = found.filter(|(_, at)| !is_before(*at, known)) {
            return Ok(Some(at));
        }
        let Info { config, state, .. } = stream.info().await?;
        let has_all = state.messages == state.last_seq.saturating_sub(config.base());
        Ok(match found {
            None if has_all && (state.messages == 0 || !config.is_queue()) => match known.offset {
                Offset::ZERO => Some(known),
                _ => Some(Position { epoch: Epoch(0), offset: Offset::ZERO, ..known }),
            },
            Some((sequence, at))
                if sequence == state.last_seq || (state.num_deleted == 0 && state.first_seq <= sequence) =>
            {
                Some(at)
            }
            _ => None,
        })
    }

    /// Returns the bytes that a chain may add. Server 2.9 takes a message that almost fits, and deletes the oldest one for it.
    async fn free_bytes(&mut self, stream: Stream<'_>) -> Result<u64> {
        if self.config.capacity().is_none() {
            return Ok(u64::MAX);
        }
        let Info { config, state, .. } = stream.info().await?;
        self.config = config;
        Ok(self.config.capacity().map_or(u64::MAX, |most| most.saturating_sub(state.bytes)))
    }

    /// Returns the error for a message without an answer. It is final if the stream is well, and no message has ever reached it.
    async fn unanswered(&mut self, stream: Stream<'_>) -> Result<End> {
        let (info, subject) = (stream.info().await?, &self.bridge.subject);
        info.config.check_writable(&self.source.template.pattern())?;
        let why = format!("the stream {} does not answer on {subject}", stream.name);
        if self.has_answered || self.bridge.passed() > 0 || !info.has_leader() {
            return Err(stream.session.unavailable(why));
        }
        Err(stream
            .session
            .refused(format!("{why}: check the subject mappings, and the permissions of leaf nodes")))
    }

    /// An error does not count: the stream may be missing for a moment, and the next record finds out more.
    async fn was_created_again(&mut self, stream: Stream<'_>) -> bool {
        let Ok(info) = stream.info().await else { return false };
        std::mem::replace(&mut self.created, info.created()) != info.created()
    }

    async fn publish_chain(&mut self, stream: Stream<'_>, mut last: Option<u64>) -> Result<End> {
        let (session, inbox) = (stream.session, stream.session.client.new_inbox());
        let mut acks = session.ask(session.client.subscribe(format!("{inbox}.*"))).await?;
        // On a queue, a search may not find what was stored, so only acknowledgements tell.
        let ack_every = if self.config.is_queue() { 1 } else { ACK_EVERY };
        // Both count from the start of the chain.
        let (mut sent, mut acked) = (0, 0);
        let mut idle_at = Instant::now();
        let mut free = self.free_bytes(stream).await?;
        loop {
            if sent == acked {
                idle_at = Instant::now();
            }
            let window = if self.is_full { 1 } else { (MIN_WINDOW + acked).min(self.max_window) };
            let mut messages = Vec::new();
            // Bursts need fewer acknowledgements, and other publishers get between their messages less often.
            let room = if sent - acked <= window / 2 { window } else { 0 };
            for index in sent - acked..self.unconfirmed.len().min(room) {
                match self.message(index, last, session.client.max_payload()) {
                    Ok(message) if self.config.stored_size(&message) <= free => {
                        free -= self.config.stored_size(&message);
                        messages.push(message);
                    }
                    Ok(_) if index == 0 && sent == 0 => {
                        return Ok(End::Full("maximum bytes exceeded".into()));
                    }
                    Ok(_) if index == 0 => return Ok(last.map_or(End::Broken, End::Interrupted)),
                    Err(error) if index == 0 => return Err(error),
                    // The records before it must be confirmed first.
                    _ => break,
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
                answer = session.next(&mut acks), if sent > acked => answer,
                error = session.ended() => return Err(error),
                batch = self.source.next(MAX_WINDOW / 4, MAX_BYTES), if has_room && !self.source.has_ended() => {
                    self.bytes += batch.iter().map(|record| record.message.size()).sum::<usize>();
                    self.unconfirmed.extend(batch);
                    continue;
                }
                () = sleep(IDLE_CHECK), if self.unconfirmed.is_empty() => {
                    if self.was_created_again(stream).await {
                        return Ok(End::Broken);
                    }
                    continue;
                }
            };
            let Some(answer) = answer.ok().filter(|answer| answer.status.is_none()) else {
                return self.unanswered(stream).await;
            };
            let number = answer.subject.rsplit('.').next().and_then(|number| number.parse().ok());
            let Some(number) = number.filter(|number| (acked..sent).contains(number)) else { continue };
            // A plain subscriber of the subject may answer too.
            let ack = serde_json::from_slice(&answer.payload)
                .ok()
                .filter(|ack: &Ack| ack.is_from(stream.name, &self.domain));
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
            (self.has_answered, self.was_interrupted) = (true, error.is_some());
            match error {
                None => self.confirm(number + 1 - acked),
                // The cause may lie in an earlier message, which then begins the next chain.
                Some(_) if number > acked => return Ok(End::Broken),
                Some(_) if number > 0 => return Ok(last.map_or(End::Broken, End::Interrupted)),
                Some(error) if error.is_conflict() => return Ok(End::Outrun),
                Some(error) if error.is_temporary() => return Err(session.unavailable(error.description)),
                Some(error) if error.is_full() => return Ok(End::Full(error.description)),
                Some(error) => {
                    let why = format!("stream {}: {}", stream.name, error.description);
                    let offset = self.unconfirmed[0].offset;
                    return Err(if error.is_too_large() {
                        Error::Record { offset, why }
                    } else {
                        session.refused(why)
                    });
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
        let message = record.message.clone().with_header(MESSAGE_ID, self.ids.id(record.end));
        let message = match (index, last, self.scope) {
            _ if self.bridge.has_ids_only => message,
            (0, None, _) => message,
            (0, Some(last), Scope::Subject(_)) => {
                message.with_header("Nats-Expected-Last-Subject-Sequence", last.to_string())
            }
            (0, Some(last), Scope::Stream) => {
                message.with_header("Nats-Expected-Last-Sequence", last.to_string())
            }
            _ => {
                message.with_header("Nats-Expected-Last-Msg-Id", self.ids.id(self.unconfirmed[index - 1].end))
            }
        };
        let checked = message.check(max_size).and_then(|()| self.config.check_message(&message));
        checked.map(|()| message).map_err(|why| Error::Record { offset: record.offset, why: why.to_string() })
    }

    fn confirm(&mut self, count: usize) {
        for record in self.unconfirmed.drain(..count) {
            self.bytes -= record.message.size();
            self.source.confirmed = record.end;
        }
        self.bridge.count(count);
        self.is_full = false;
        self.outage = Outage::default();
    }

    fn seek(&mut self, to: Position) {
        (self.unconfirmed, self.bytes) = (VecDeque::new(), 0);
        self.source.seek(to);
    }
}

fn is_before(one: Position, other: Position) -> bool {
    (one.epoch, one.offset) < (other.epoch, other.offset)
}
