//! The roles that need an index: searchers, tellers and the watcher.

use std::collections::BTreeMap;

use netchan_node::api::{Lookup, MapChange, Newest};
use netchan_node::{Error, ErrorKind, Sender};
use netchan_proto::{ChannelName, Keys, NewRecord, Position, Settings, Start};

use super::{GIVE_UP, Outcome, hub};
use crate::life::coverage::{chance, options};
use crate::life::families::Family;
use crate::life::ledger::{Ack, Answer, BALANCE, Question, balance_of};
use crate::life::plan::Role;
use crate::life::program::Run;
use crate::life::{SECOND, pause};
use crate::runtime::{Machine, Sim, lock, now, random};

/// A searcher keeps so many handles. They outlast faults, and the deletion of their channels.
const HANDLES: usize = 4;

impl Run {
    pub(in crate::life) async fn lookup(&self, channel: &str) -> Result<Lookup<Sim>, Error> {
        let builder = options! { self.life, self.node.lookup(self.target(channel));
            give_up_after(GIVE_UP) if chance(15);
            connect_with(hub) if self.dials_itself();
        };
        builder.open().await
    }

    /// Looks a key up, and has the ledger judge the answer.
    pub(in crate::life) async fn get(&self, lookup: &Lookup<Sim>, key: &str) -> Result<Newest, Error> {
        let since = now();
        let newest = lookup.get(key).await?;
        let (records, position) = (newest.record.iter().cloned().collect(), newest.position);
        let answer = Answer { question: Question::Get(key), since, records, position };
        self.life.ledger().answered(self.program, lookup.name(), &answer);
        Ok(newest)
    }

    pub(super) async fn search(&self, machine: Machine) -> Outcome {
        // Each lookup is a use, so only a slow searcher lets channels expire.
        let (most, mut handles) = (random(|rng| rng.pick(&[4, 4, 60])) * SECOND, BTreeMap::new());
        loop {
            pause(most).await;
            self.life.wait_for_input().await;
            let (choice, since) = (self.life.ledger().any_key(machine), now());
            if let Some((name, key)) = choice {
                let lookup = match handles.remove(&name) {
                    Some(lookup) => lookup,
                    None => self.lookup(name.as_str()).await?,
                };
                match self.ask(&lookup, &key).await {
                    Ok(()) => self.hear(since),
                    Err(error) => self.fail(since, &error),
                }
                if handles.len() == HANDLES {
                    handles.pop_last();
                }
                handles.insert(name, lookup);
            }
            self.life.ledger().progressed(Role::Searcher(machine));
        }
    }

    async fn ask(&self, lookup: &Lookup<Sim>, key: &str) -> Outcome {
        let (name, since) = (lookup.name(), now());
        let (question, records, position) = match random(|rng| rng.index(10)) {
            0..4 => return self.get(lookup, key).await.map(drop),
            4..7 => lookup.history(key).await.map(|it| (Question::History(key), it.records, it.position))?,
            7 => {
                let all = lookup.each_key().await?;
                (Question::EachKey, all.records.into_iter().map(|(_, record)| record).collect(), all.position)
            }
            _ => return self.receive_key(name, key).await,
        };
        self.life.ledger().answered(self.program, name, &Answer { question, since, records, position });
        Ok(())
    }

    /// Receives the records of one key. The filter uses the index if the channel has one.
    async fn receive_key(&self, name: &ChannelName, key: &str) -> Outcome {
        let since = now();
        let builder = options! { self.life, self.node.receiver(self.target(name.as_str()));
            from(Start::ZERO);
            follow(false);
            wait(false);
            filter(format!("key == '{key}'"));
            window(20_000) if chance(30);
        };
        let (mut receiver, mut records, mut gaps) = (builder.open().await?, Vec::new(), Vec::new());
        loop {
            match receiver.recv().await {
                Ok(Some(record)) => records.push(record),
                Ok(None) => break,
                Err(error) => match error.kind() {
                    ErrorKind::Gap { from, to, .. } => gaps.push(from.0..to.0),
                    // The records before and after a roll-back make no answer together.
                    ErrorKind::Truncated { .. } => return Ok(()),
                    _ => return Err(error),
                },
            }
        }
        if let Some(position) = receiver.position() {
            let answer = Answer { question: Question::Filter(key, &gaps), since, records, position };
            self.life.ledger().answered(self.program, name, &answer);
        }
        Ok(())
    }

    /// Keeps a map as the guide does. Now and then it is busy for so long that the cleaning overtakes it.
    pub(super) async fn watch(&self) -> Outcome {
        let builder = options! { self.life, self.node.receiver(self.target(Family::Prices.pattern()));
            window(20_000) if chance(70);
            give_up_after(GIVE_UP) if chance(15);
            connect_with(hub) if self.dials_itself();
        };
        let (since, mut changes) = (now(), builder.open_map().await?);
        let (mut map, mut was_whole) = (BTreeMap::new(), false);
        loop {
            lock(&self.life.watched).clone_from(&map);
            match changes.next().await {
                Ok(Some(MapChange::Put(key, record))) => {
                    if map.get(&key) == Some(&record.payload) {
                        self.life.ledger().put_again(since, &record);
                    }
                    map.insert(key, record.payload);
                }
                Ok(Some(MapChange::Delete(key))) => drop(map.remove(&key)),
                Ok(Some(_)) => {
                    self.life.ledger().completed(since, &map, was_whole);
                    was_whole = true;
                }
                Ok(None) => return Ok(()),
                Err(error) if error.kind().is_loss() => self.life.ledger().report.count("overtaken watchers"),
                Err(error) => return Err(error),
            }
            if chance(1) {
                pause(200 * SECOND).await;
            }
        }
    }

    pub(super) async fn tell(&self) -> Outcome {
        let channel = Family::Accounts.pattern();
        let (sender, lookup) = (self.sender(channel).open().await?, self.lookup(channel).await?);
        let number = self.new_sender(sender.name(), now());
        loop {
            pause(8 * SECOND).await;
            self.life.wait_for_input().await;
            let since = now();
            match self.transfer(&sender, number, &lookup).await {
                Err(error) if error.kind() == ErrorKind::NoIndex => {
                    self.fail(since, &error);
                    return self.set(sender.name(), Settings::default().keys(Keys::Indexed)).await;
                }
                outcome => outcome?,
            }
            self.hear(since);
        }
    }

    async fn transfer(&self, sender: &Sender, number: usize, lookup: &Lookup<Sim>) -> Outcome {
        let (count, since) = (self.life.plan.keys.map_or(2, |keys| keys.accounts), now());
        let (from, step, amount) = random(|rng| (rng.index(count), rng.index(count - 1), rng.among(1..=9)));
        let (mut ids, mut records, mut positions) = ([0; 2], Vec::new(), Vec::<Position>::new());
        let changes = [(from, -amount.cast_signed()), ((from + 1 + step) % count, amount.cast_signed())];
        let keys = changes.map(|(account, _)| format!("account-{account}"));
        for (at, (key, (_, change))) in keys.iter().zip(changes).enumerate() {
            let newest = self.get(lookup, key).await?;
            let balance = balance_of(newest.record.as_ref()) + change;
            let (id, payload) = self.life.ledger().new_record(sender.name(), number, None);
            ids[at] = id;
            records.push(NewRecord::new(payload).key(key.clone()).header(BALANCE, balance.to_string()));
            positions.push(newest.position);
            // The position then falls behind the keys that the node has in memory.
            if chance(15) {
                pause(20 * SECOND).await;
            }
        }
        self.life.ledger().begin_transfer(ids, keys, positions.clone());
        let append = positions.into_iter().fold(sender.append(records), |it, at| it.if_keys_unchanged(at));
        match append.await {
            Ok(_) => {
                let mut ledger = self.life.ledger();
                ids.into_iter().for_each(|id| ledger.acknowledge(id, Ack::Durable));
                ledger.progressed(Role::Teller);
            }
            Err(error) if matches!(error.kind(), ErrorKind::Conflict { .. }) => {
                self.life.ledger().conflicted(ids[0], since);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
