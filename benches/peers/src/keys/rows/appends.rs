//! Conditional appends. A sender reads one of its keys, and appends the next version if the key is unchanged.

use std::slice;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use netchan::Keys;

use crate::keys::data::{Entry, Key, check};
use crate::keys::measure::{Plan, repeat};
use crate::keys::report::Line;
use crate::keys::systems::Conditional;
use crate::keys::systems::nats::JetStream;
use crate::keys::systems::netchan::{Client, Embedded};
use crate::keys::systems::node::Remote;
use crate::keys::systems::sqlite::{Database, Sqlite};
use crate::server::Program;

const SENDERS: u32 = 64;
/// The keys of one sender. With many more, a slow system would create keys while a fast one changes them.
const OWN_KEYS: u32 = 16;

/// A sender's place in the rotation through its keys. No other sender has them, so each conflict is a wrong answer.
struct Turn {
    sender: u32,
    count: u32,
}

impl Turn {
    fn all() -> impl Iterator<Item = Turn> {
        (0..SENDERS).map(|sender| Turn { sender, count: 0 })
    }

    /// Returns the number of the next key, and the version that it must have.
    fn next(&mut self) -> (u32, u32) {
        let next = (self.sender * OWN_KEYS + self.count % OWN_KEYS, self.count / OWN_KEYS);
        self.count += 1;
        next
    }
}

async fn append_next((client, turn): &mut (impl Conditional, Turn)) -> Result<u64> {
    let (number, version) = turn.next();
    let (value, seen) = client.read(Key::of(number)).await?;
    check(number, version, value.as_deref())?;
    let entry = Entry::new(number, version + 1);
    ensure!(client.append(&entry, seen).await?, "the key {} conflicts although it is unchanged", entry.key);
    Ok(1)
}

/// Fails unless the system really checks conditions.
async fn check_conflict(client: &impl Conditional) -> Result<()> {
    let entry = Entry::first(SENDERS * OWN_KEYS);
    let (_, seen) = client.read(entry.key).await?;
    let accepted = [client.append(&entry, seen).await?, client.append(&entry, seen).await?];
    ensure!(accepted == [true, false], "of two appends on one condition, exactly the first must be stored");
    Ok(())
}

pub async fn remote(plan: Plan) -> Result<Line> {
    let (node, server) = (Remote::start()?, Program::NatsSyncing.start()?);
    let (mut own, mut others) = (Vec::new(), Vec::new());
    for (own_turn, other_turn) in Turn::all().zip(Turn::all()) {
        own.push((Client::connect(&node.target, Keys::Indexed).await?, own_turn));
        others.push((JetStream::connect(server.address).await?, other_turn));
    }
    check_conflict(&own[0].0).await?;
    check_conflict(&others[0].0).await?;
    let rates = plan.in_turns(
        async |time| Ok(repeat(&mut own, time, append_next).await?.rate()),
        async |time| Ok(repeat(&mut others, time, append_next).await?.rate()),
    );
    let work = format!("read and conditional append, {SENDERS} remote senders; appends/s");
    Ok(Line::ratio(work, "JetStream", rates.await?, 5.0))
}

/// Both systems get one append from each sender, and the next group only when that one is durable.
pub async fn embedded(plan: Plan) -> Result<Line> {
    let (node, database) = (Embedded::start(Keys::Indexed).await?, Database::create()?);
    check_conflict(&node.client).await?;
    let mut own: Vec<_> = Turn::all().map(|turn| (node.client.clone(), turn)).collect();
    let mut other = (database.prepare()?, Turn::all().collect::<Vec<_>>());
    let own_group = async |senders: &mut Vec<_>| {
        Ok(try_join_all(senders.iter_mut().map(append_next)).await?.iter().sum())
    };
    let rates = plan.in_turns(
        async |time| Ok(repeat(slice::from_mut(&mut own), time, &own_group).await?.rate()),
        async |time| Ok(repeat(slice::from_mut(&mut other), time, sqlite_group).await?.rate()),
    );
    let work = format!("the same embedded, in groups of {SENDERS}; appends/s");
    let line = Line::ratio(work, "SQLite", rates.await?, 1.5);
    node.stop().await?;
    Ok(line)
}

/// The transaction keeps other writers out between a read and its insert, so the insert needs no condition of its own.
async fn sqlite_group((sqlite, turns): &mut (Sqlite<'_>, Vec<Turn>)) -> Result<u64> {
    sqlite.transaction(|sqlite| {
        turns.iter_mut().map(Turn::next).try_for_each(|(number, version)| {
            check(number, version, sqlite.newest(Key::of(number))?.as_deref())?;
            sqlite.insert(&Entry::new(number, version + 1))
        })
    })?;
    Ok(turns.len() as u64)
}
