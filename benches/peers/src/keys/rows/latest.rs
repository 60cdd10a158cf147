//! Pipelined puts into a channel that keeps only the newest record of each key.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use netchan::{Keys, LogInfo};

use crate::keys::data::{Entry, Key, Random, SIZE, check};
use crate::keys::measure::{Done, Plan, repeat};
use crate::keys::report::Line;
use crate::keys::systems::netchan::Client;
use crate::keys::systems::node::Remote;
use crate::keys::systems::redis::Redis;
use crate::keys::systems::{Get, Put};
use crate::server::Program;

/// Redis reads only a little from each connection between two syncs, so one long pipeline would get a third of its rate.
const CLIENTS: u32 = 64;
const PIPELINE: u32 = 128;
/// The keys of one client. No other client has them, so their last values are known.
const OWN_KEYS: u32 = 1600;
const CLEANINGS: u64 = 10;
/// The smallest segment of such a channel.
const SEGMENT: u64 = 4 << 20;
/// The time after which a channel that is not cleaned fails the row.
const CLEANING_TIMEOUT: Duration = Duration::from_secs(60);

struct Writer<C> {
    client: C,
    first: u32,
    versions: Vec<u32>,
    random: Random,
}

impl<C: Put + Get> Writer<C> {
    /// Writes each of the client's keys once.
    async fn fill(mut client: C, index: u32) -> Result<Writer<C>> {
        let first = index * OWN_KEYS;
        client.put((first..first + OWN_KEYS).map(Entry::first)).await?;
        Ok(Writer { client, first, versions: vec![1; OWN_KEYS as usize], random: Random::new(index.into()) })
    }

    /// The keys are drawn at random. In a rotation the oldest segment would have nothing to move.
    async fn put(&mut self) -> Result<u64> {
        let entries = (0..PIPELINE).map(|_| {
            let at = self.random.below(OWN_KEYS);
            self.versions[at as usize] += 1;
            Entry::new(self.first + at, self.versions[at as usize])
        });
        self.client.put(entries).await?;
        Ok(PIPELINE.into())
    }

    async fn check(&mut self) -> Result<()> {
        for (number, version) in (self.first..).zip(&self.versions) {
            check(number, *version, self.client.get(Key::of(number)).await?.as_deref())?;
        }
        Ok(())
    }
}

pub async fn measure(plan: Plan) -> Result<Line> {
    let (node, server) = (Remote::start()?, Program::RedisSyncing.start()?);
    let (mut own, mut others) = (Vec::new(), Vec::new());
    for index in 0..CLIENTS {
        own.push(Writer::fill(Client::connect(&node.target, Keys::Latest).await?, index).await?);
        others.push(Writer::fill(Redis::connect(server.address).await?, index).await?);
    }
    // The warm-up passes its cleanings too, so each round begins with a log of its final size.
    let mut cleanings = Vec::new();
    let own_rate = async |time| {
        let (rate, count) = put_over_cleanings(&mut own, time).await?;
        cleanings.push(count);
        Ok(rate)
    };
    let rates = plan
        .in_turns(own_rate, async |time| Ok(repeat(&mut others, time, Writer::put).await?.rate()))
        .await?;
    try_join_all(own.iter_mut().map(Writer::check)).await?;
    try_join_all(others.iter_mut().map(Writer::check)).await?;
    let (keys, least) = (CLIENTS * OWN_KEYS, cleanings[1..].iter().min().unwrap_or(&0));
    let work = format!("pipelined puts to {keys} keys, at least {least} cleanings in each round; puts/s");
    Ok(Line::ratio(work, "Redis", rates, 3.0))
}

/// Puts for this time, and further until ten segments are gone. Returns the rate, and how many are gone at least.
async fn put_over_cleanings(writers: &mut [Writer<Client>], duration: Duration) -> Result<(f64, u64)> {
    let (began, before) = (Instant::now(), writers[0].client.sender.info().await?);
    let mut done = Done::default();
    loop {
        // The time of the request counts too, since the cleaner works on meanwhile.
        done.count += repeat(writers, duration, Writer::put).await?.count;
        let after = writers[0].client.sender.info().await?;
        done.time = began.elapsed();
        // A record takes more than its value, so this counts too few segments rather than too many.
        let removed = (after.first.0 - before.first.0) * SIZE as u64;
        let cleanings = removed / segment_bytes(&before).max(segment_bytes(&after));
        if cleanings >= CLEANINGS {
            return Ok((done.rate(), cleanings));
        }
        ensure!(done.time < CLEANING_TIMEOUT, "only {cleanings} segments were cleaned in {:.0?}", done.time);
    }
}

/// The mean size of the closed segments, or a little more.
fn segment_bytes(info: &LogInfo) -> u64 {
    (info.bytes / info.segments.saturating_sub(1).max(1)).max(SEGMENT)
}
