//! POST: appends to a channel, closes it, or both.
//!
//! A request's records are one atomic append. Its note says what else the request does, so that a crash after the append is mended:
//! by the producer's retry, or else when the channel is loaded.

use std::sync::atomic::Ordering;

use hyper::StatusCode;
use hyper::header::IF_MATCH;
use hyper::http::request::Parts;
use netchan::{
    AsRecord, Error, ErrorKind, NewRecord, Offset, Permissions, Position, ProducerId, RecordRef, Sender,
};
use netchan_proto::rules::PayloadRule;

use super::channel::{Channel, Found, State};
use super::headers::{
    self, CLOSED, MediaType, NEXT_OFFSET, PRODUCER_EPOCH, PRODUCER_ID, PRODUCER_SEQ, STREAM_SEQ, StreamOffset,
};
use super::notes::{self, Progress};
use super::upload::{Payload, wrong_record};
use crate::lock::lock;
use crate::response::{Refusal, Response, WithHeaders, empty};

pub(super) struct Append {
    /// An invalid one matters only with a body.
    media_type: Result<Option<MediaType>, Refusal>,
    producer: Option<ProducerId>,
    pub(super) progress: Progress,
    /// Where the channel must end.
    if_match: Option<Position>,
}

/// The reason why a request was not stored.
enum Failure {
    Refused(Refusal),
    /// These two are answered with the channel's end.
    Closed,
    Moved,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error.kind() {
            ErrorKind::Sealed => Failure::Closed,
            ErrorKind::Conflict { .. } => Failure::Moved,
            _ => Failure::Refused(error.into()),
        }
    }
}

impl Append {
    pub(super) fn parse(request: &Parts) -> Result<Append, Refusal> {
        let id = headers::text(request, &PRODUCER_ID)?;
        let (epoch, sequence) = match (
            id,
            headers::number(request, &PRODUCER_EPOCH)?,
            headers::number(request, &PRODUCER_SEQ)?,
        ) {
            (Some(_), Some(epoch), Some(sequence)) => (epoch, sequence),
            (None, None, None) => (0, 0),
            _ => {
                return Err(Refusal::invalid(
                    "Producer-Id, Producer-Epoch and Producer-Seq must be given together",
                ));
            }
        };
        let stream_seq = headers::text(request, &STREAM_SEQ)?.unwrap_or_default().to_owned();
        let if_match = headers::text(request, &IF_MATCH)?.filter(|tag| *tag != "*").map(|tag| {
            StreamOffset::of_tag(tag)
                .ok_or_else(|| Refusal::invalid("If-Match must be a value of Stream-Next-Offset"))
        });
        Ok(Append {
            media_type: MediaType::of(request),
            producer: id.map(notes::producer),
            progress: Progress { epoch, sequence, stream_seq, closes: headers::closes(request) },
            if_match: if_match.transpose()?,
        })
    }

    /// The rights that it needs without a body.
    pub(super) fn needs(&self) -> Permissions {
        if self.progress.closes { Permissions::SEAL } else { Permissions::PUBLISH }
    }

    /// Returns true if no other request may write at the same time.
    fn is_ordered(&self) -> bool {
        self.progress.closes || !self.progress.stream_seq.is_empty()
    }

    /// Stores a request that has only records, through the sender of an earlier one. `None` if it needs [`run`](Self::run). Cancel safe.
    pub(super) async fn try_plain(
        &self,
        channel: &Channel,
        payload: &Payload,
    ) -> Result<Option<Response>, Refusal> {
        if self.is_ordered() || self.producer.is_some() || self.if_match.is_some() {
            return Ok(None);
        }
        let _shared = channel.turn.read().await;
        let Some(state) = channel.cached() else { return Ok(None) };
        let Some((sender, epoch)) = lock(&state.sender).clone() else { return Ok(None) };
        let Ok(records) = self.records(&state, payload) else { return Ok(None) };
        channel.touch();
        match send(&sender, &records).await {
            Ok(offset) => {
                let end = Position { log: state.log, epoch, offset };
                note_valid(&state, records.len(), end);
                Ok(Some(stored(end)))
            }
            Err(error) => {
                lock(&state.sender).take();
                if matches!(error.kind(), ErrorKind::Sealed | ErrorKind::Deleted) {
                    Ok(None)
                } else {
                    Err(error.into())
                }
            }
        }
    }

    pub(super) async fn run(self, channel: &Channel, payload: &Payload) -> Result<Response, Refusal> {
        let (alone, _shared, found);
        if self.is_ordered() {
            alone = channel.turn.write().await;
            found = channel.load(&alone).await?;
        } else {
            (_shared, found) = channel.share().await?;
        }
        channel.touch();
        let refusal = match self.store(channel, &found, payload).await {
            Ok(response) => return Ok(response),
            Err(Failure::Refused(refusal)) => return Err(refusal),
            Err(Failure::Closed) => {
                Refusal::new(StatusCode::CONFLICT, "closed", "the channel is closed").with(CLOSED, true)
            }
            Err(Failure::Moved) => Refusal::new(
                StatusCode::PRECONDITION_FAILED,
                "moved",
                "the channel does not end at the offset of If-Match",
            ),
        };
        Err(refusal.with(NEXT_OFFSET, StreamOffset(end(channel, &found.state, None).await?)))
    }

    async fn store(&self, channel: &Channel, found: &Found, payload: &Payload) -> Result<Response, Failure> {
        let Found { state, info } = found;
        let mut producer = None;
        if let Some(id) = self.producer {
            let writer = producer.insert(channel.writer(&state.writers, id).await?);
            if let Some(last) = repeated(&self.progress, writer.last.as_ref(), info.sealed)? {
                return self
                    .finish(StatusCode::NO_CONTENT, channel, found, last, None)
                    .await
                    .map_err(unfinished);
            }
        }
        if info.sealed && (producer.is_some() || !payload.is_empty() || !self.progress.closes) {
            return Err(Failure::Closed);
        }
        let records = self.records(state, payload)?;
        let if_next = self.check(channel, found, &records).await?;
        let is_data = producer.is_some() && !records.is_empty();
        if self.progress.closes {
            state.is_stale.store(true, Ordering::Relaxed);
        }
        let next = match producer {
            Some(writer) => writer.store(&records, if_next, Some(&self.progress)).await?,
            None if records.is_empty() => None,
            None if self.is_ordered() => match channel.writer(&state.writers, notes::sequencer()).await {
                // A request with a `Stream-Seq` was refused for that already. One that closes can do without a note.
                Err(error) if error.kind() == ErrorKind::Forgotten => {
                    Some(store_plain(channel, state, &records, if_next).await?.offset)
                }
                writer => writer?.store(&records, if_next, Some(&self.progress)).await?,
            },
            None => return Ok(stored(store_plain(channel, state, &records, if_next).await?)),
        };
        let status = if is_data { StatusCode::OK } else { StatusCode::NO_CONTENT };
        self.finish(status, channel, found, &self.progress, next).await.map_err(unfinished)
    }

    fn records<'a>(&self, state: &State, payload: &'a Payload) -> Result<Vec<RecordRef<'a>>, Refusal> {
        if payload.is_empty() {
            return if self.progress.closes {
                Ok(Vec::new())
            } else {
                Err(Refusal::invalid("the body is empty, or has no records"))
            };
        }
        if !payload.whole_records.is_empty() {
            return checked(&payload.whole_records, state);
        }
        state.accept_keyless()?;
        let own = &state.config.media_type;
        let records = match self.media_type.as_ref().map_err(Refusal::clone)? {
            None => return Err(Refusal::invalid(own.advice())),
            Some(given) if given == own => payload.records(own)?,
            Some(given) if given.is_json_lines() && own.is_json() => payload.json_lines()?,
            Some(_) => return Err(Refusal::conflict(own.advice())),
        };
        if records.is_empty() {
            return Err(Refusal::invalid("the body has no records"));
        }
        Ok(records.into_iter().map(|payload| RecordRef { payload, ..RecordRef::default() }).collect())
    }

    /// Checks the request's conditions. Returns the offset that its first record must get.
    async fn check(
        &self,
        channel: &Channel,
        Found { state, info }: &Found,
        records: &[RecordRef<'_>],
    ) -> Result<Option<Offset>, Failure> {
        if self.progress.closes && state.is_unsealable {
            return Err(Refusal::conflict("the channel can never be closed").into());
        }
        if !self.progress.stream_seq.is_empty() && !info.sealed {
            let last = channel.writer(&state.writers, notes::sequencer()).await?.last;
            if let Some(last) = last.filter(|last| last.stream_seq >= self.progress.stream_seq) {
                return Err(
                    Refusal::conflict(format!("Stream-Seq must sort after {:?}", last.stream_seq)).into()
                );
            }
        }
        match self.if_match {
            Some(_) if records.is_empty() => Err(Refusal::invalid("If-Match needs a body").into()),
            Some(expected) if expected != end(channel, state, None).await? => Err(Failure::Moved),
            expected => Ok(expected.map(|position| position.offset)),
        }
    }

    /// Does the rest of a request whose records are `stored`, by now or before a crash, and answers.
    async fn finish(
        &self,
        status: StatusCode,
        channel: &Channel,
        Found { state, info }: &Found,
        stored: &Progress,
        mut next: Option<Offset>,
    ) -> Result<Response, Error> {
        if stored.closes {
            next = Some(channel.node.seal(&channel.target).await?);
        } else if self.producer.is_some() && !stored.stream_seq.is_empty() && !info.sealed {
            let sequencer = channel.writer(&state.writers, notes::sequencer()).await?;
            if sequencer.last.as_ref().is_none_or(|last| last.stream_seq < stored.stream_seq) {
                sequencer.store(&[], None, Some(stored)).await?;
            }
        }
        let end = match stored.closes {
            true => end(channel, state, next).await?,
            false => end_of_stored(channel, state, next).await?,
        };
        let response = empty(status)
            .with(NEXT_OFFSET, StreamOffset(end))
            .with_flag(CLOSED, stored.closes || info.sealed);
        Ok(match self.producer {
            Some(_) => response.with(PRODUCER_EPOCH, stored.epoch).with(PRODUCER_SEQ, stored.sequence),
            None => response,
        })
    }
}

/// Names the record for which the log would refuse the whole append.
fn checked<'a>(records: &'a [NewRecord], state: &State) -> Result<Vec<RecordRef<'a>>, Refusal> {
    let rule = if state.config.media_type.is_json() { PayloadRule::Json } else { PayloadRule::Any };
    let check = |(index, record): (usize, &'a NewRecord)| {
        let record = record.as_record();
        record.check().map_err(|why| wrong_record(index, why))?;
        if record.key.is_none() {
            state.accept_keyless()?;
        }
        rule.check(&record).map_err(|why| wrong_record(index, format!("`payload`: {why}")))?;
        Ok(record)
    };
    records.iter().enumerate().map(check).collect()
}

/// The answer to a request without a note.
fn stored(end: Position) -> Response {
    empty(StatusCode::NO_CONTENT).with(NEXT_OFFSET, StreamOffset(end))
}

/// Spares readers the check of a request's `count` records, which must end exactly at `end`.
fn note_valid(state: &State, count: usize, end: Position) {
    if state.config.media_type.is_json() {
        lock(&state.valid_json).add(end.epoch, Offset(end.offset.0.saturating_sub(count as u64))..end.offset);
    }
}

/// A status below 500 would say that nothing was stored.
fn unfinished(error: Error) -> Failure {
    Refusal::unavailable(format!("any records are stored, but the rest of the request has failed: {error}"))
        .into()
}

/// Compares a producer's request with its last one. Returns that if the request was stored before, and `None` if it is the next.
fn repeated<'a>(
    request: &Progress,
    last: Option<&'a Progress>,
    is_sealed: bool,
) -> Result<Option<&'a Progress>, Failure> {
    let expected = match last {
        Some(last) if request.epoch < last.epoch => {
            let refusal = Refusal::new(
                StatusCode::FORBIDDEN,
                "stale_epoch",
                "a later epoch of this producer has taken over",
            );
            return Err(refusal.with(PRODUCER_EPOCH, last.epoch).into());
        }
        Some(last) if request.epoch == last.epoch && request.sequence <= last.sequence => {
            return Ok(Some(last));
        }
        _ if is_sealed => return Err(Failure::Closed),
        Some(last) if request.epoch == last.epoch => last.sequence + 1,
        Some(_) if request.sequence > 0 => {
            return Err(Refusal::invalid("a new epoch must begin with Producer-Seq 0").into());
        }
        _ => 0,
    };
    if request.sequence == expected {
        return Ok(None);
    }
    let refusal = Refusal::new(
        StatusCode::CONFLICT,
        "sequence_gap",
        format!("the producer's request {expected} is missing"),
    );
    Err(refusal
        .with("producer-expected-seq", expected)
        .with("producer-received-seq", request.sequence)
        .into())
}

/// Stores records without a note. A sender that needs no connection is kept for the next request.
async fn store_plain(
    channel: &Channel,
    state: &State,
    records: &[RecordRef<'_>],
    if_next: Option<Offset>,
) -> Result<Position, Error> {
    let (sender, next) = if channel.node.is_holder() {
        let sender = channel.sender().open().await?;
        let append = sender.append(records.iter().copied());
        let appended = if let Some(offset) = if_next { append.if_next(offset) } else { append }.await?;
        (Some(sender), appended.next)
    } else {
        let writer = channel.writer(&state.writers, notes::plain()).await?;
        (None, writer.store(records, if_next, None).await?)
    };
    let end = end_of_stored(channel, state, next).await?;
    // Otherwise the acknowledgement was lost, and the last records may be another sender's.
    if next.is_some() {
        note_valid(state, records.len(), end);
    }
    if let Some(sender) = sender {
        *lock(&state.sender) = Some((sender, end.epoch));
    }
    Ok(end)
}

/// Returns the offset after the records, once they are durable.
async fn send(sender: &Sender, records: &[RecordRef<'_>]) -> Result<Offset, Error> {
    let next = if let [record] = records {
        // Unlike an append, it shares its batch with other requests.
        let sent = sender.send(*record).await?;
        sent.durable().await?;
        sent.offset().map(|offset| offset.plus(1))
    } else {
        sender.append(records.iter().copied()).await?.next
    };
    next.ok_or_else(|| Error::new(ErrorKind::Busy, "the records are stored, but their offsets are not known"))
}

/// As [`end`], where `next` follows new records. Those have counted as a use of the channel, so no receiver has to.
async fn end_of_stored(channel: &Channel, state: &State, next: Option<Offset>) -> Result<Position, Error> {
    match next {
        Some(next) => channel.peek_position(state.log, next).await,
        None => end(channel, state, None).await,
    }
}

/// The position at `next`, or else at the channel's end.
async fn end(channel: &Channel, state: &State, next: Option<Offset>) -> Result<Position, Error> {
    let next = match next {
        Some(next) => next,
        None => channel.node.info(&channel.target).await?.next,
    };
    Box::pin(channel.position(state.log, next)).await
}
