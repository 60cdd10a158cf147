//! The clients of the systems. Each write is durable when it returns.

pub mod nats;
pub mod netchan;
pub mod node;
pub mod redis;
pub mod sqlite;

use anyhow::Result;
use bytes::Bytes;

use super::data::{Entry, Key};

pub trait Get {
    /// Returns the newest value of a key.
    async fn get(&mut self, key: Key) -> Result<Option<Bytes>>;
}

pub trait Put {
    /// Sends all entries without waiting for an answer, and then waits until all are durable.
    async fn put(&mut self, entries: impl Iterator<Item = Entry>) -> Result<()>;
}

pub trait Conditional {
    /// The part of an answer on which an append can depend.
    type Seen: Copy;

    async fn read(&self, key: Key) -> Result<(Option<Bytes>, Self::Seen)>;

    /// Returns false if the key has changed since it was seen.
    async fn append(&self, entry: &Entry, seen: Self::Seen) -> Result<bool>;
}
