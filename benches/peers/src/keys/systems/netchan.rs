//! Clients of netchan, with their node in this process or in another.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use netchan::{AsRecord, ErrorKind, Keys, Lookup, Node, Position, RecordRef, Sender, Settings, TlsMode};
use tempfile::TempDir;

use super::{Conditional, Get, Put};
use crate::keys::data::{Entry, Key};

pub const CHANNEL: &str = "state";
/// Appends of a fill that wait for a sync together.
const APPENDS_AT_ONCE: usize = 256;

impl AsRecord for Entry {
    fn as_record(&self) -> RecordRef<'_> {
        RecordRef { payload: &self.value, key: Some(self.key.as_bytes()), ..RecordRef::default() }
    }
}

/// A node without channels. The other systems have no TLS either.
pub async fn client_node() -> Result<Node> {
    Ok(Node::builder().tls(TlsMode::Never).start().await?)
}

#[derive(Clone)]
pub struct Client {
    pub sender: Sender,
    pub lookup: Lookup,
    pub node: Node,
}

impl Client {
    /// Each client has a node of its own, since the senders of one node would share a connection.
    pub async fn connect(target: &str, keys: Keys) -> Result<Client> {
        Client::open(client_node().await?, target, keys).await
    }

    async fn open(node: Node, target: &str, keys: Keys) -> Result<Client> {
        node.create(target, Settings::default().keys(keys)).await?;
        Ok(Client {
            sender: node.sender(target).open().await?,
            lookup: node.lookup(target).open().await?,
            node,
        })
    }

    /// Writes the first version of each key, in batches of exactly `records`: each append becomes one batch.
    pub async fn fill(&self, numbers: Range<u32>, records: u32) -> Result<()> {
        let batch = |first: u32| (first..numbers.end.min(first + records)).map(Entry::first);
        let appends = numbers.clone().step_by(records as usize).map(|first| self.sender.append(batch(first)));
        Ok(stream::iter(appends).buffered(APPENDS_AT_ONCE).map_ok(drop).try_collect().await?)
    }
}

/// A channel of this process.
pub struct Embedded {
    pub client: Client,
    _dir: TempDir,
}

impl Embedded {
    pub async fn start(keys: Keys) -> Result<Embedded> {
        let dir = tempfile::tempdir()?;
        let node = Node::builder().data_dir(dir.path()).start().await?;
        Ok(Embedded { client: Client::open(node, CHANNEL, keys).await?, _dir: dir })
    }

    /// Ends the node's work in the background, which would disturb the next measurement.
    pub async fn stop(self) -> Result<()> {
        self.client.node.shutdown(Duration::from_secs(5)).await?;
        Ok(())
    }
}

impl Get for Lookup {
    async fn get(&mut self, key: Key) -> Result<Option<Bytes>> {
        Ok(Lookup::get(self, key.as_bytes()).await?.record.map(|record| record.payload))
    }
}

impl Get for Client {
    async fn get(&mut self, key: Key) -> Result<Option<Bytes>> {
        Get::get(&mut self.lookup, key).await
    }
}

impl Put for Client {
    async fn put(&mut self, entries: impl Iterator<Item = Entry>) -> Result<()> {
        if let Some(last) = self.sender.send_batch(entries).await? {
            last.durable().await?;
        }
        Ok(())
    }
}

impl Conditional for Client {
    type Seen = Position;

    async fn read(&self, key: Key) -> Result<(Option<Bytes>, Position)> {
        let newest = Lookup::get(&self.lookup, key.as_bytes()).await?;
        Ok((newest.record.map(|record| record.payload), newest.position))
    }

    async fn append(&self, entry: &Entry, seen: Position) -> Result<bool> {
        match self.sender.append([entry]).if_keys_unchanged(seen).await {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::Conflict { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}
