//! GET and HEAD of a key: its newest value, or its history.

use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, ETAG};
use netchan::keys::{History, Newest};
use netchan::{ErrorKind, Position};
use tokio::sync::Semaphore;

use super::request::tag;
use super::{Failure, Key};
use crate::limits::{MAX_HISTORY, SMALL_CHUNK, VALUE_MEMORY};
use crate::response::{Refusal, Response, WithHeaders, empty, typed};
use crate::stream::chunk::{Chunk, validate_json};
use crate::stream::memory::Tracked;
use crate::stream::query::Format;
use crate::stream::upload::without_byte_order_mark;

impl Key<'_> {
    pub(super) async fn get(
        &self,
        if_none_match: &str,
        memory: &Arc<Semaphore>,
    ) -> Result<Response, Failure> {
        let (lookup, _turn) = self.channel.lookup(self.state).await?;
        let Newest { record, position, .. } = lookup.get(self.key).await?;
        let tag = tag(self.in_own_log(position)?);
        let Some(record) = record else {
            let refusal =
                Refusal::new(StatusCode::NOT_FOUND, "no_key", "the channel has no value for this key");
            return Err(refusal.with(ETAG, tag).into());
        };
        let (media_type, mut value) = (&self.state.config.media_type, record.payload);
        if media_type.is_json() {
            value = value.slice_ref(without_byte_order_mark(&value));
            if let Err(error) = validate_json(&value) {
                let message = format!("the value is not valid JSON ({error}); history=true shows it");
                let refusal = Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid_record", message);
                return Err(refusal.with(ETAG, tag).into());
            }
        }
        let response = match if_none_match == "*" || if_none_match.contains(&tag) {
            true => empty(StatusCode::NOT_MODIFIED),
            false => typed(StatusCode::OK, &media_type.0, counted(value, memory)?),
        };
        Ok(response.with(ETAG, tag).with(CACHE_CONTROL, "private, no-cache"))
    }

    /// It is never answered with 304, since retention can shorten it while the position stays the same.
    pub(super) async fn history(&self, memory: &Arc<Semaphore>) -> Result<Response, Failure> {
        let (lookup, _turn) = self.channel.lookup(self.state).await?;
        let History { records, position, .. } = match lookup.history_within(self.key, MAX_HISTORY).await {
            Err(error) if error.kind() == ErrorKind::TooLarge => {
                let message = format!(
                    "the key's records take more than {MAX_HISTORY} bytes; read them from /v1/stream/NAME with the filter key == '...'"
                );
                return Err(Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, "too_long", message).into());
            }
            history => history?,
        };
        let tag = tag(self.in_own_log(position)?);
        let mut chunk = Chunk::new(Some(Format::Records), &self.state.config.media_type);
        let name = self.channel.name.clone();
        let encode = move || -> serde_json::Result<Chunk> {
            for (at, record) in &records {
                chunk.push(&name, &record.into(), Position { offset: at.offset.plus(1), ..*at })?;
            }
            Ok(chunk)
        };
        let mut chunk = self.channel.disk.filters.run(encode).await?.map_err(Refusal::unavailable)?;
        let body = counted(chunk.take().into(), memory)?;
        Ok(typed(StatusCode::OK, &chunk.media_type.0, body).with(ETAG, tag))
    }
}

/// Counts a large body until the server has sent it, so that slow clients cannot fill the memory.
fn counted(body: Bytes, memory: &Arc<Semaphore>) -> Result<Bytes, Refusal> {
    if body.len() <= SMALL_CHUNK {
        return Ok(body);
    }
    // Escapes can make a history larger than the whole budget.
    let size = u32::try_from(body.len().min(VALUE_MEMORY)).unwrap_or(u32::MAX);
    let permit = Arc::clone(memory)
        .try_acquire_many_owned(size)
        .map_err(|_| Refusal::busy("too many large values are being sent; try again"))?;
    Ok(Bytes::from_owner(Tracked(body, permit)))
}
