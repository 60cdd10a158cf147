//! Lookups of keys that are drawn uniformly. Each client waits for one answer before it asks again.

use std::time::Duration;

use anyhow::Result;
use netchan::{Keys, Lookup, Node};

use crate::keys::data::{Entry, Key, Random, check};
use crate::keys::measure::{Plan, repeat};
use crate::keys::report::Line;
use crate::keys::systems::nats::Bucket;
use crate::keys::systems::netchan::{Client, Embedded};
use crate::keys::systems::node::Remote;
use crate::keys::systems::sqlite::Database;
use crate::keys::systems::{Get, Put};
use crate::server::Program;

const EMBEDDED_KEYS: u32 = 1_000_000;
/// NATS syncs for each key, so more would take too long to fill.
const REMOTE_KEYS: u32 = 10_000;
const CLIENTS: usize = 16;
/// The records of a batch of about 2 KiB.
const SMALL_BATCH: u32 = 16;
/// The records of a batch of almost 64 KiB, as a busy sender makes them.
const LARGE_BATCH: u32 = 560;

/// Clients that look up the first version of the keys with numbers below `keys`.
pub struct Readers<C> {
    clients: Vec<(C, Random)>,
    keys: u32,
}

impl Readers<Lookup> {
    /// Each lookup has a connection of its own.
    pub async fn connect(node: &Node, target: &str, keys: u32) -> Result<Readers<Lookup>> {
        let lookups = (0..CLIENTS).map(|_| node.lookup(target).open());
        Ok(Readers::new(futures_util::future::try_join_all(lookups).await?, keys))
    }
}

impl<C: Get> Readers<C> {
    fn new(clients: impl IntoIterator<Item = C>, keys: u32) -> Readers<C> {
        Readers { clients: clients.into_iter().zip((0..).map(Random::new)).collect(), keys }
    }

    pub async fn rate(&mut self, duration: Duration) -> Result<f64> {
        let keys = self.keys;
        let get = async |(client, random): &mut (C, Random)| {
            let number = random.below(keys);
            check(number, 1, client.get(Key::of(number)).await?.as_deref()).map(|()| 1)
        };
        Ok(repeat(&mut self.clients, duration, get).await?.rate())
    }
}

pub async fn embedded(plan: Plan) -> Result<Vec<Line>> {
    let database = Database::create()?;
    let mut sqlite = database.prepare()?;
    sqlite.put((0..EMBEDDED_KEYS).map(Entry::first)).await?;
    let (mut other, mut lines) = (Readers::new([sqlite], EMBEDDED_KEYS), Vec::new());
    for (records, size, goal) in [(SMALL_BATCH, "2 KiB", 0.7), (LARGE_BATCH, "64 KiB", 0.3)] {
        let node = Embedded::start(Keys::Indexed).await?;
        node.client.fill(0..EMBEDDED_KEYS, records).await?;
        let mut own = Readers::new([node.client.lookup.clone()], EMBEDDED_KEYS);
        let rates = plan.in_turns(async |time| own.rate(time).await, async |time| other.rate(time).await);
        let work = format!("embedded `get`, a million keys in batches of {size}; gets/s");
        lines.push(Line::ratio(work, "SQLite", rates.await?, goal));
        node.stop().await?;
    }
    Ok(lines)
}

pub async fn remote(plan: Plan) -> Result<Line> {
    let (node, server) = (Remote::start()?, Program::NatsSyncing.start()?);
    let client = Client::connect(&node.target, Keys::Indexed).await?;
    client.fill(0..REMOTE_KEYS, SMALL_BATCH).await?;
    let mut buckets = Vec::new();
    for _ in 0..CLIENTS {
        buckets.push(Bucket::connect(server.address).await?);
    }
    buckets[0].put((0..REMOTE_KEYS).map(Entry::first)).await?;
    let mut own = Readers::connect(&client.node, &node.target, REMOTE_KEYS).await?;
    let mut others = Readers::new(buckets, REMOTE_KEYS);
    let rates = plan.in_turns(async |time| own.rate(time).await, async |time| others.rate(time).await);
    let work = format!("remote `get` from {CLIENTS} clients, {REMOTE_KEYS} keys; gets/s");
    Ok(Line::ratio(work, "NATS KV", rates.await?, 1.5))
}
