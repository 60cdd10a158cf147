//! Checks that a stream is the one in which a checkpoint is a position.
//!
//! NATS gives a stream no identity. An address is none, since servers move and each site has its `localhost`. Equal creation
//! times prove that two streams are one, but some servers move that time forward at a restart. So a position is stored under
//! names that the user chooses, and a stream that contradicts it is refused.

use netchan::Timestamp;
use serde_json::json;

use super::api::{Info, Stream};
use super::checkpoint::{Checkpoint, Origin};
use super::consumer::Consumer;
use crate::bridge::identity;
use crate::error::Result;

pub(super) enum History {
    Intact,
    /// The stream has lost the messages after this sequence, or has taken the place of a deleted one.
    RolledBack(u64),
    /// The stream only has the same name.
    Foreign,
}

/// Returns the origin to store for a stream that is not foreign.
pub(super) fn origin(stream: Stream<'_>, info: &Info, known: Option<Origin>) -> Origin {
    Origin {
        place: (identity(&[stream.session.server(), &info.domain]) >> 64) as u64,
        created: known.filter(|_| has_older_messages(info)).map_or(info.created(), |known| known.created),
    }
}

pub(super) async fn compare(
    stream: Stream<'_>,
    info: &Info,
    at: Checkpoint,
    filter: &str,
) -> Result<History> {
    let (now, last) = (origin(stream, info, None), info.state.last_seq);
    let (sequence, time) = at.witness.unwrap_or((0, Timestamp(i64::MIN)));
    let found = time_of(stream, sequence).await?;

    let is_proven = found == Some(time) || at.origin.is_some_and(|known| known.created == now.created);
    if !is_proven {
        // Messages that follow the witness, or replace it after a loss, are newer than it.
        let next = stream.next(sequence.saturating_sub(1), ">").await?;
        if next.and_then(|next| next.time()).is_some_and(|next| next < time) {
            return Ok(History::Foreign);
        }
        if let Some(known) = at.origin {
            if now.place != known.place || now.created < known.created {
                return Ok(History::Foreign);
            }
            let would_skip = stream.next(0, filter).await?.is_some_and(|oldest| oldest.seq <= at.after);
            if would_skip && !has_older_messages(info) {
                // One server cannot have had both streams at the same time.
                return Ok(if now.created > time { History::RolledBack(0) } else { History::Foreign });
            }
        }
    }
    if last >= sequence.max(at.after) && found.is_none_or(|found| found == time) {
        return Ok(History::Intact);
    }
    Ok(History::RolledBack(match at.witness {
        Some(_) => Consumer::after_time(stream, &info.config, time).await?.start.min(at.after),
        None => 0,
    }))
}

/// Returns the time of the message with this sequence, if the stream has it.
pub(super) async fn time_of(stream: Stream<'_>, sequence: u64) -> Result<Option<Timestamp>> {
    // Sequence 0 has no message, and a server refuses the question.
    let stored = if sequence > 0 { stream.get(json!({ "seq": sequence })).await? } else { None };
    Ok(stored.and_then(|stored| stored.time()))
}

/// Returns true if the stream has messages from before its creation time: that has moved, or the stream is a mirror.
fn has_older_messages(info: &Info) -> bool {
    info.state.messages > 0
        && info.state.first_ts.parse().is_ok_and(|first: Timestamp| first < info.created())
}
