//! `/v1/cursor/NAME?name=CURSOR`: the node's own cursors. They have nothing to do with the protocol's parameter `cursor`.

use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use netchan::admin::CursorInfo;
use netchan::{CursorName, Epoch, Error, ErrorKind, LogId, Offset, Permissions, Position, Start};
use serde::Deserialize;
use serde_json::json;

use super::channel::Channel;
use super::headers::StreamOffset;
use super::reader::continue_at;
use crate::fields::{self, Parameters};
use crate::response::{JSON, Refusal, Response, empty, typed};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Commit {
    offset: String,
}

/// The rights that a request needs.
pub(super) fn needs(request: &Parts) -> Result<Permissions, Refusal> {
    match request.method {
        Method::GET => Ok(Permissions::READ),
        Method::PUT | Method::DELETE => Ok(Permissions::CURSORS),
        _ => Err(Refusal::method("GET, PUT, DELETE")),
    }
}

pub(super) async fn respond(channel: &Channel, request: &Parts, body: &[u8]) -> Result<Response, Refusal> {
    let name = Parameters::parse(request, &["name", "token"])?.cursor("name")?;
    let name =
        name.ok_or_else(|| Refusal::wrong("name", "it is missing: use /v1/cursor/NAME?name=CURSOR"))?;
    match request.method {
        Method::PUT => commit(channel, &name, &fields::body::<Commit>(body)?.offset).await?,
        _ if !body.is_empty() => return Err(Refusal::invalid("only a PUT can have a body")),
        Method::DELETE => {
            channel.node.delete_cursor(&channel.target, name.as_str()).await.map_err(refusal)?
        }
        _ => {
            let log = channel.find().await?.info.id;
            let offset = StreamOffset(position(channel, &name, log).await?.ok_or_else(no_cursor)?);
            return Ok(typed(StatusCode::OK, JSON, format!("{}\n", json!({"offset": offset.to_string()}))));
        }
    }
    Ok(empty(StatusCode::NO_CONTENT))
}

async fn commit(channel: &Channel, name: &CursorName, offset: &str) -> Result<(), Refusal> {
    let position = StreamOffset::parse(offset).map_err(|_| {
        Refusal::wrong("offset", "it must be a value of Stream-Next-Offset, or a record's position")
    })?;
    channel.find().await?;
    let start = Start::Resume(StreamOffset::exact(position));
    channel.node.set_cursor(&channel.target, name.as_str(), start, true).await.map(drop).map_err(refusal)
}

/// The position of a cursor. It is in another log than `log` if the channel was created again since its last commit.
async fn position(channel: &Channel, name: &CursorName, log: LogId) -> Result<Option<Position>, Error> {
    let cursors = channel.node.cursors(&channel.target).await?;
    let Some(listed) = cursors.into_iter().find(|it| it.key.cursor == *name) else { return Ok(None) };
    let position = for_receiver(channel, listed).await?.position;
    // A receiver that has waited for its channel leaves a cursor without a position.
    Ok(Some(position.of(log).or(position.iter().next()).unwrap_or(beginning(log))))
}

/// After a restore, a receiver gets another position than the listed one, which leads to its roll-back.
async fn for_receiver(channel: &Channel, listed: CursorInfo) -> Result<CursorInfo, Error> {
    if let Some(gateway) = channel.node.gateway() {
        let key = listed.key.clone();
        if let Some(cursor) = channel.disk.openings.run(move || gateway.cursor(&key)).await? {
            return Ok(cursor);
        }
    }
    channel.node.restored_cursor(&listed).await.or_else(|error| match error.kind() {
        // It is an ordinary cursor, or that of an earlier log or of a group.
        ErrorKind::BeyondEnd | ErrorKind::OtherLog | ErrorKind::CursorTaken => Ok(listed),
        // It has no position, or has changed since it was listed.
        ErrorKind::NoCursor | ErrorKind::CursorMoved => Ok(listed),
        _ => Err(error),
    })
}

/// The start of a read from a cursor; `None` if there is no such cursor yet.
pub(super) async fn start(
    channel: &Channel,
    name: &CursorName,
    log: LogId,
) -> Result<Option<Start>, Refusal> {
    match position(channel, name, log).await? {
        Some(position) if position.log != log => {
            // With the usual -1, the next request would begin at the cursor again.
            Err(continue_at(other_log("the cursor"), StreamOffset(beginning(log))))
        }
        position => Ok(position.map(Start::Resume)),
    }
}

fn beginning(log: LogId) -> Position {
    Position { log, epoch: Epoch(0), offset: Offset::ZERO }
}

fn other_log(what: &str) -> Refusal {
    let message = format!("{what} belongs to another channel, or this one was deleted and created again");
    Refusal::new(StatusCode::GONE, "other_log", message)
}

fn no_cursor() -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, "no_cursor", "the channel has no cursor of this name")
}

fn refusal(error: Error) -> Refusal {
    match error.kind() {
        ErrorKind::NoCursor => no_cursor(),
        ErrorKind::OtherLog => other_log("the offset"),
        ErrorKind::BeyondEnd => {
            let message =
                "the channel does not reach this offset; its last records may have been rolled back";
            Refusal::new(StatusCode::CONFLICT, "beyond_end", message)
        }
        _ => error.into(),
    }
}
