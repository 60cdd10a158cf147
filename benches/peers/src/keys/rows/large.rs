//! The two rows with ten million keys, which share their data.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use netchan::{Keys, Node, Settings, Start};

use super::gets::Readers;
use crate::keys::data::{Entry, Key, check};
use crate::keys::measure::{Plan, repeat};
use crate::keys::report::Line;
use crate::keys::systems::netchan::{Client, client_node};
use crate::keys::systems::node::Remote;
use crate::keys::systems::{Get, Put};
use crate::spread::{Spread, rounded};

const KEYS: u32 = 10_000_000;
/// The number of the key that the filter passes. Its records are spread evenly among the others.
const WANTED: u32 = KEYS;
const WANTED_RECORDS: u32 = 10;
/// Keys that are written again before each further kill, so that it also hits a node whose index is behind.
const REWRITTEN: u32 = 100_000;

/// A node with ten million keys.
pub struct Large(Remote);

impl Large {
    /// Returns as soon as the last record is durable.
    pub async fn fill() -> Result<Large> {
        let node = Remote::start()?;
        let parts = (0..WANTED_RECORDS).flat_map(|part| {
            let (first, len) = (part * (KEYS / WANTED_RECORDS), KEYS / WANTED_RECORDS);
            (first..first + len).map(Entry::first).chain([Entry::new(WANTED, part + 1)])
        });
        Client::connect(&node.target, Keys::Indexed).await?.put(parts).await?;
        Ok(Large(node))
    }

    pub async fn restart(self, plan: Plan) -> Result<(Large, Vec<Line>)> {
        let (Large(mut node), client) = (self, client_node().await?);
        let (mut seconds, mut peaks, mut rates) = (Vec::new(), Vec::new(), Vec::new());
        for round in 0..plan.rounds {
            if round > 0 {
                let newest = (KEYS - REWRITTEN..KEYS).map(Entry::first);
                Client::connect(&node.target, Keys::Indexed).await?.put(newest).await?;
            }
            let (dir, began) = (node.kill(), Instant::now());
            node = Remote::start_in(dir)?;
            let mut lookup = client.lookup(&node.target).open().await?;
            // A search begins at the newest records, so the oldest key takes longest.
            check(0, 1, Get::get(&mut lookup, Key::of(0)).await?.as_deref())?;
            seconds.push(began.elapsed().as_secs_f64());
            for (number, version) in [(KEYS - 1, 1), (WANTED, WANTED_RECORDS), (WANTED + 1, 0)] {
                check(number, version, Get::get(&mut lookup, Key::of(number)).await?.as_deref())?;
            }
            rates.push(Readers::connect(&client, &node.target, KEYS).await?.rate(plan.duration).await?);
            peaks.push(node.process.peak_mib()?);
        }
        let rate = Spread::of(&rates).map(|rate| rounded(rate.median)).unwrap_or_default();
        let lines = vec![
            Line::at_most(
                "ten million keys: from the start after a kill to the first `get`; s".into(),
                seconds,
                2.0,
            ),
            Line::at_most(
                format!("the node's peak memory after further gets, at {rate} a second; MiB"),
                peaks,
                128.0,
            ),
        ];
        Ok((Large(node), lines))
    }

    /// All rounds with the index come first, since building it again for each round would take too long.
    pub async fn filter(self, plan: Plan) -> Result<Line> {
        let (client, target) = (client_node().await?, &self.0.target);
        let rate = async |time: Duration| {
            Ok(repeat(&mut [&client], time, async |client| receive(client, target).await).await?.rate())
        };
        let indexed = plan.alone(&rate).await?;
        client.change(target, Settings::default().keys(Keys::None)).await?;
        let work = "ten records among ten million, by a new remote receiver with a filter; reads/s";
        Ok(Line::ratio(work.into(), "no index", (indexed, plan.alone(&rate).await?), 1000.0))
    }
}

/// Reads the wanted key from the beginning of the channel to its end.
async fn receive(client: &Node, target: &str) -> Result<u64> {
    let receiver = client.receiver(target).from(Start::Earliest).follow(false);
    let (mut receiver, mut count) =
        (receiver.filter(format!("key == '{}'", Key::of(WANTED))).open().await?, 0);
    while let Some(record) = receiver.recv().await? {
        count += 1;
        check(WANTED, count, Some(&record.payload))?;
    }
    ensure!(count == WANTED_RECORDS, "the filter passed {count} of {WANTED_RECORDS} records");
    Ok(1)
}
