//! The IDs of a bridge's messages, and the search for its last one in a stream.

use netchan::{Epoch, Offset, Position};
use serde_json::json;

use super::api::{Stored, Stream};
use super::config::Config;
use super::consumer::{Consumer, PULL};
use crate::bridge::identity;
use crate::error::Result;
use crate::message::{ID_PREFIX, MESSAGE_ID};

/// The sequence of the bridge's last message, and the position after its record.
pub(super) type Found = Option<(u64, Position)>;

/// The part of a stream that has the bridge's messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope<'a> {
    Subject(&'a str),
    /// The subjects depend on keys, or a mapping or transform rewrites them.
    Stream,
}

impl Scope<'_> {
    /// Returns the last sequence, and its message unless that was deleted.
    async fn last(self, stream: Stream<'_>) -> Result<(u64, Option<Stored>)> {
        if let Scope::Subject(subject) = self {
            let stored = stream.get(json!({ "last_by_subj": subject })).await?;
            return Ok((stored.as_ref().map_or(0, |stored| stored.seq), stored));
        }
        match stream.info().await?.state.last_seq {
            0 => Ok((0, None)),
            last => Ok((last, stream.get(json!({ "seq": last })).await?)),
        }
    }
}

pub(super) struct Ids {
    prefix: String,
    /// Any position in the channel's log.
    within: Position,
}

impl Ids {
    pub(super) fn new(within: Position, subject: &str) -> Ids {
        let id = identity(&[&within.log.to_string(), subject]) >> 64;
        Ids { prefix: format!("{ID_PREFIX}{id:016x}-"), within }
    }

    /// Returns the ID of the record that ends at this position.
    pub(super) fn id(&self, end: Position) -> String {
        format!("{}{}-{}", self.prefix, end.epoch.0, end.offset.0 - 1)
    }

    /// Returns the position after a message of this bridge.
    fn position(&self, headers: &[(String, String)]) -> Option<Position> {
        let (_, id) = headers.iter().find(|(name, _)| name == MESSAGE_ID)?;
        let (epoch, offset) = id.strip_prefix(&self.prefix)?.split_once('-')?;
        let (epoch, offset) =
            (Epoch(epoch.parse().ok()?), Offset(offset.parse::<u64>().ok()?.checked_add(1)?));
        Some(Position { epoch, offset, ..self.within })
    }

    /// Returns true if the stream ends with a message of the bridge that is outside the scope.
    pub(super) async fn end_outside(&self, stream: Stream<'_>, scope: Scope<'_>) -> Result<bool> {
        let Scope::Subject(subject) = scope else { return Ok(false) };
        let outside = Scope::Stream.last(stream).await?.1.filter(|stored| stored.subject != subject);
        Ok(outside.and_then(|stored| self.position(&stored.headers()?)).is_some())
    }

    /// Returns the scope's last sequence, and the bridge's last message in it.
    pub(super) async fn find(
        &self,
        stream: Stream<'_>,
        config: &Config,
        scope: Scope<'_>,
    ) -> Result<(u64, Found)> {
        let (last, stored) = scope.last(stream).await?;
        let pattern = if let Scope::Subject(subject) = scope { subject } else { ">" };
        let mut found = stored.and_then(|stored| self.position(&stored.headers()?)).map(|at| (last, at));
        // A consumer reads forwards, so the search goes back in growing steps. On a queue it would delete messages.
        let (mut end, mut step) = (last, 256_u64);
        while found.is_none() && end > config.base() && !config.is_queue() {
            let start = end.saturating_sub(step);
            let (mut consumer, mut seen) =
                (Consumer::after(stream, config, start, pattern, true).await?, start);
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
}
