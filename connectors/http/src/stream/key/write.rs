//! PUT and DELETE of a key. Each is an append of one record.

use hyper::StatusCode;
use hyper::header::ETAG;
use netchan::{Error, ErrorKind, Note, Offset, Position, RecordRef, Sender};

use super::request::{Condition, tag};
use super::{Failure, Key};
use crate::lock::lock;
use crate::response::{Refusal, Response, WithHeaders, empty};
use crate::stream::headers::MediaType;
use crate::stream::notes;
use crate::stream::upload::Payload;
use crate::stream::writer::Producer;

/// How often a condition with `*` looks its key up, while other writers come between the lookup and the append.
const MAX_ATTEMPTS: usize = 16;

impl Key<'_> {
    /// The value in the body of a PUT.
    pub(super) fn value<'a>(
        &self,
        given: Option<&MediaType>,
        body: &'a Payload,
    ) -> Result<&'a [u8], Refusal> {
        let own = &self.state.config.media_type;
        match given {
            Some(given) if given != own => Err(Refusal::conflict(own.advice())),
            None if !body.is_empty() => Err(Refusal::invalid(own.advice())),
            _ => body.value(own),
        }
    }

    /// Stores a value, or without one deletes the key.
    pub(super) async fn write(
        &self,
        value: Option<&[u8]>,
        condition: Condition,
    ) -> Result<Response, Failure> {
        let failed = |code, message| Err(Refusal::new(StatusCode::PRECONDITION_FAILED, code, message).into());
        if matches!(condition, Condition::Unchanged(position) if position.log != self.state.log) {
            let message =
                "If-Match is of another channel or partition, or of an earlier channel of this name";
            return Err(Failure::Doubtful(Refusal::new(StatusCode::PRECONDITION_FAILED, "changed", message)));
        }
        for _ in 0..MAX_ATTEMPTS {
            let since = match condition {
                Condition::None => None,
                Condition::Unchanged(position) => Some(position),
                Condition::Exists(wanted) => match self.exists().await? {
                    (exists, position) if exists == wanted => Some(position),
                    (true, _) => return failed("exists", "the key has a value"),
                    (false, _) => return failed("no_key", "the channel has no value for this key"),
                },
            };
            match self.store(value, since).await {
                Err(error) if is_conflict(&error) && matches!(condition, Condition::Exists(_)) => {}
                Err(error) if is_conflict(&error) => {
                    return failed("changed", "the key may have changed since If-Match; read it again");
                }
                stored => {
                    let (after, response) = (stored?, empty(StatusCode::NO_CONTENT));
                    return Ok(if let Some(after) = after {
                        response.with(ETAG, tag(after))
                    } else {
                        response
                    });
                }
            }
        }
        Err(Refusal::busy("other writers keep changing the key, and nothing was stored; try again").into())
    }

    async fn exists(&self) -> Result<(bool, Position), Error> {
        let (lookup, _turn) = self.channel.lookup(self.state).await?;
        let newest = lookup.get(self.key).await?;
        Ok((newest.record.is_some(), self.in_own_log(newest.position)?))
    }

    /// Returns the position right after the record, if that is known. The channel's end would hide a write that came in between.
    async fn store(&self, value: Option<&[u8]>, since: Option<Position>) -> Result<Option<Position>, Error> {
        let is_holder = self.channel.node.is_holder();
        let kept = lock(&self.state.sender).clone().filter(|_| is_holder);
        if let Some((sender, _)) = kept {
            let next = self.append(&sender, value, since).await.inspect_err(|error| {
                lock(&self.state.sender).take_if(|_| !is_conflict(error));
            })?;
            return Ok(self.position(next).await);
        }
        if is_holder {
            let sender = self.channel.sender().open().await?;
            self.channel.confirm(self.state).await?;
            let after = self.position(self.append(&sender, value, since).await?).await;
            *lock(&self.state.sender) = after.map(|after| (sender, after.epoch));
            return Ok(after);
        }
        let open = || async {
            let sender = self.channel.sender().producer(notes::keys()).open().await?;
            self.channel.confirm(self.state).await?;
            Ok((Producer::Sender(sender), Note::default()))
        };
        let writer = self.state.writers.lock(notes::keys(), || Box::pin(open())).await?;
        let sender =
            writer.sender().ok_or_else(|| Error::new(ErrorKind::Closed, "the writer has no sender"))?;
        let next = self.append(sender, value, since).await;
        if next.as_ref().err().is_none_or(is_conflict) {
            writer.keep();
        }
        Ok(self.position(next?).await)
    }

    async fn append(
        &self,
        sender: &Sender,
        value: Option<&[u8]>,
        since: Option<Position>,
    ) -> Result<Option<Offset>, Error> {
        let append = match value {
            Some(payload) => sender.append([RecordRef { payload, key: Some(self.key), headers: &[] }]),
            None => sender.delete_key(self.key),
        };
        Ok(if let Some(position) = since { append.if_keys_unchanged(position) } else { append }.await?.next)
    }

    /// The record is stored by now, so a failure only costs the response its `ETag`.
    async fn position(&self, next: Option<Offset>) -> Option<Position> {
        let offset = next?;
        // Any lookup tells the present epoch without a new connection. If one has just begun, the position can only cause a conflict.
        if !self.channel.node.is_holder()
            && let Ok((lookup, _turn)) = self.channel.lookup(self.state).await
            && let Ok(end) = lookup.get("").await.and_then(|newest| self.in_own_log(newest.position))
        {
            return Some(Position { offset, ..end });
        }
        self.channel.peek_position(self.state.log, offset).await.ok()
    }
}

fn is_conflict(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Conflict { .. })
}
