//! NATS through `async-nats`: a stream with a subject for each key, and a KV bucket. Both are in files, and are read by direct get.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use async_nats::jetstream::context::PublishErrorKind;
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::DirectGetErrorKind;
use async_nats::jetstream::{self, Context, kv, stream};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};

use super::{Conditional, Get, Put};
use crate::keys::data::{Entry, Key};

const NAME: &str = "state";
/// Puts that wait at the same time. Each takes a sync, so with many more the last would time out.
const PUTS_AT_ONCE: usize = 64;

async fn connect(address: SocketAddr) -> Result<Context> {
    let client = async_nats::connect(address.to_string()).await?;
    ensure!(client.is_server_compatible(2, 10, 0), "NATS before 2.10 cannot sync each message");
    Ok(jetstream::new(client))
}

pub struct JetStream {
    context: Context,
    stream: stream::Stream,
}

impl JetStream {
    pub async fn connect(address: SocketAddr) -> Result<JetStream> {
        let (context, subjects) = (connect(address).await?, vec!["k.*".into()]);
        let config = stream::Config { name: NAME.into(), subjects, allow_direct: true, ..Default::default() };
        Ok(JetStream { stream: context.get_or_create_stream(config).await?, context })
    }
}

impl Conditional for JetStream {
    /// The sequence of the subject's last message, or 0.
    type Seen = u64;

    async fn read(&self, key: Key) -> Result<(Option<Bytes>, u64)> {
        match self.stream.direct_get_last_for_subject(format!("k.{key}")).await {
            Ok(message) => Ok((Some(message.payload), message.sequence)),
            Err(error) if error.kind() == DirectGetErrorKind::NotFound => Ok((None, 0)),
            Err(error) => Err(error.into()),
        }
    }

    async fn append(&self, entry: &Entry, seen: u64) -> Result<bool> {
        let message = PublishMessage::build().payload(Bytes::copy_from_slice(&entry.value));
        let message = message.expected_last_subject_sequence(seen);
        match self.context.send_publish(format!("k.{}", entry.key), message).await?.await {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

pub struct Bucket(kv::Store);

impl Bucket {
    pub async fn connect(address: SocketAddr) -> Result<Bucket> {
        let config = kv::Config { bucket: NAME.into(), ..Default::default() };
        let store = connect(address).await?.create_key_value(config).await?;
        ensure!(store.stream.cached_info().config.allow_direct, "the bucket has no direct get");
        Ok(Bucket(store))
    }
}

impl Get for Bucket {
    async fn get(&mut self, key: Key) -> Result<Option<Bytes>> {
        Ok(self.0.get(key.to_string()).await?)
    }
}

impl Put for Bucket {
    async fn put(&mut self, entries: impl Iterator<Item = Entry>) -> Result<()> {
        let puts =
            entries.map(|entry| self.0.put(entry.key.to_string(), Bytes::copy_from_slice(&entry.value)));
        Ok(futures_util::stream::iter(puts).buffered(PUTS_AT_ONCE).map_ok(drop).try_collect().await?)
    }
}
