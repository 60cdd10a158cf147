//! Reads a stream in order, through a temporary consumer that needs no acknowledgements.

use std::time::Duration;

use async_nats::Subscriber;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use netchan::Timestamp;
use serde_json::{Value, json};

use super::api::Stream;
use super::config::Config;
use crate::connection::received;
use crate::error::Result;
use crate::message::Message;

/// The most messages of one pull, and its bytes beyond the largest message.
pub(super) const PULL: u64 = 4096;
const PULL_BYTES: usize = 8 << 20;
const PULL_TIME: Duration = Duration::from_secs(2);

pub(super) struct Delivery {
    pub(super) message: Message,
    pub(super) sequence: u64,
    pub(super) time: Timestamp,
}

pub(super) struct Consumer<'a> {
    stream: Stream<'a>,
    name: String,
    inbox: String,
    messages: Subscriber,
    /// The sequence after which the consumer has begun.
    pub(super) start: u64,
    /// The most messages that the server allows in one pull.
    max_batch: u64,
    delivered: u64,
    /// Messages that the open pull can still bring.
    pulled: u64,
}

impl<'a> Consumer<'a> {
    pub(super) async fn after(
        stream: Stream<'a>,
        settings: &Config,
        sequence: u64,
        pattern: &str,
        headers_only: bool,
    ) -> Result<Consumer<'a>> {
        let config = json!({
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": sequence.saturating_add(1),
            "filter_subject": if pattern == ">" { "" } else { pattern },
            "headers_only": headers_only,
        });
        Consumer::create(stream, settings, config).await
    }

    pub(super) async fn after_time(
        stream: Stream<'a>,
        settings: &Config,
        time: Timestamp,
    ) -> Result<Consumer<'a>> {
        let start = time.plus_nanos(1).to_rfc3339();
        Consumer::create(
            stream,
            settings,
            json!({ "deliver_policy": "by_start_time", "opt_start_time": start }),
        )
        .await
    }

    async fn create(stream: Stream<'a>, settings: &Config, mut config: Value) -> Result<Consumer<'a>> {
        config["ack_policy"] = json!("none");
        config["mem_storage"] = json!(true);
        config["num_replicas"] = json!(1);
        config["inactive_threshold"] = json!(settings.inactive_threshold()?.as_nanos());
        let request = json!({ "stream_name": stream.name, "config": config });
        let info: Value = stream.request("CONSUMER.CREATE", request).await?;
        let (Some(name), Some(start)) = (info["name"].as_str(), info["delivered"]["stream_seq"].as_u64())
        else {
            return Err(stream.session.refused("invalid answer to CONSUMER.CREATE"));
        };
        let max_batch = info["config"]["max_batch"].as_u64().filter(|most| *most > 0).unwrap_or(PULL);
        let inbox = stream.session.client.new_inbox();
        let messages = stream.session.ask(stream.session.client.subscribe(inbox.clone())).await?;
        Ok(Consumer {
            stream,
            name: name.to_owned(),
            inbox,
            messages,
            start,
            max_batch,
            delivered: 0,
            pulled: 0,
        })
    }

    /// Returns the messages that have arrived, or none at the end of a pull. That does not prove the end of the stream: the
    /// consumer may be on a replica that lags.
    pub(super) async fn next(&mut self, most: u64, waits: bool) -> Result<Vec<Delivery>> {
        let (session, most) = (self.stream.session, most.min(self.max_batch));
        if self.pulled == 0 {
            let bytes = PULL_BYTES.saturating_add(session.client.max_payload());
            let expires = if waits { PULL_TIME.as_nanos() } else { 0 };
            let pull = json!({ "batch": most, "max_bytes": bytes, "no_wait": !waits, "expires": expires });
            let pull = Message::new(self.subject("CONSUMER.MSG.NEXT"), pull.to_string());
            session.send(Message { reply: Some(self.inbox.clone()), ..pull }).await?;
            self.pulled = most;
        }
        let (mut batch, mut next) = (Vec::new(), Some(session.next(&mut self.messages).await?));
        while let Some(message) = next {
            match (message.reply.as_deref().and_then(numbers), message.status.map(|status| status.as_u16())) {
                (Some((sequence, delivered, time)), _) if delivered == self.delivered + 1 => {
                    (self.delivered, self.pulled) = (delivered, self.pulled.saturating_sub(1));
                    batch.push(Delivery { message: received(message), sequence, time });
                }
                (None, Some(404 | 408)) => self.pulled = 0,
                (None, Some(409)) if message.description.as_deref().is_some_and(is_pull_full) => {
                    self.pulled = 0
                }
                _ => {
                    return Err(session.unavailable(
                        message.description.as_deref().unwrap_or("the consumer was interrupted"),
                    ));
                }
            }
            // Otherwise tokio would end each batch at 128 messages, and a batch costs a sync.
            next = tokio::task::unconstrained(self.messages.next()).now_or_never().flatten();
        }
        Ok(batch)
    }

    fn subject(&self, api: &str) -> String {
        format!("{}.{}", self.stream.subject(api), self.name)
    }
}

impl Drop for Consumer<'_> {
    fn drop(&mut self) {
        let client = self.stream.session.client;
        let delete =
            client.publish_with_reply(self.subject("CONSUMER.DELETE"), self.inbox.clone(), Bytes::new());
        let _ = tokio::task::unconstrained(delete).now_or_never();
    }
}

fn is_pull_full(description: &str) -> bool {
    matches!(description, "Message Size Exceeds MaxBytes" | "Batch Completed")
}

/// Parses `$JS.ACK.[DOMAIN.ACCOUNT.]STREAM.CONSUMER.ATTEMPT.SEQUENCE.DELIVERED.TIME.PENDING`.
fn numbers(reply: &str) -> Option<(u64, u64, Timestamp)> {
    let mut parts = reply.split('.').skip(if reply.split('.').count() == 9 { 5 } else { 7 });
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, Timestamp(parts.next()?.parse().ok()?)))
}
