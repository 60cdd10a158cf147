//! Senders that last, senders of a moment, and the turnover of rooms.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use netchan_node::{Error, ErrorKind, Sender, SenderBuilder};
use netchan_proto::settings::Setting;
use netchan_proto::{LogOptions, NewRecord};

use super::jobs::any_delay;
use super::{GIVE_UP, Outcome, hub};
use crate::life::coverage::{chance, options};
use crate::life::families::{Family, Giver};
use crate::life::ledger::{Ack, Witness};
use crate::life::plan::{Program, Role};
use crate::life::program::Run;
use crate::life::{Life, Phase, SECOND, pause};
use crate::runtime::{Sim, lock, now, random, sleep};

/// The number of rooms that stay when others are deleted.
const ROOMS: usize = 3;
/// The records of a burst, and the words of each. Together they fill a few segments, and exceed the smaller limits.
const BURST: (usize, usize) = (24, 300);
/// The words of each record of a burst that is too large for an ordinary batch.
const LARGE_BURST: usize = 1000;
/// The words of a record that is too large for the reply to a lookup.
const LARGE: usize = 16_000;

/// A sender, and the number by which the ledger knows it.
pub(super) struct Outlet {
    sender: Sender,
    number: usize,
}

/// A way to learn that records have been stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    Flush,
    Written,
    Durable,
    Append,
    /// An append on the condition that the channel ends where it was seen to.
    AppendAtEnd,
    Close,
}

impl Run {
    pub(super) async fn keep_sending(&self, channel: &'static str, most: Duration) -> Outcome {
        let outlet = self.outlet(channel, true).await?;
        loop {
            self.life.wait_for_input().await;
            let wait = random(|rng| {
                rng.pick(&[
                    Wait::Flush,
                    Wait::Written,
                    Wait::Written,
                    Wait::Durable,
                    Wait::Append,
                    Wait::AppendAtEnd,
                ])
            });
            let wait = if self.life.plan.seldom_syncs && chance(90) { Wait::Written } else { wait };
            let wait = if chance(2) { Wait::Close } else { wait };
            let since = now();
            if let Err(error) = self.send(&outlet, wait, chance(2)).await {
                if error.kind() == ErrorKind::Poisoned {
                    self.ignore_loss(&outlet).await;
                }
                return Err(error);
            }
            self.hear(since);
            self.life.ledger().progressed(Role::Sender(channel, most));
            if wait == Wait::Close {
                return Ok(());
            }
            pause(most).await;
        }
    }

    /// Goes on as a careless program does, which the sender must not tell that all is well.
    async fn ignore_loss(&self, outlet: &Outlet) {
        let (wait, since) = (random(|rng| rng.pick(&[Wait::Durable, Wait::Append])), now());
        drop(self.send(outlet, wait, false).await);
        if outlet.sender.close().await.is_ok() {
            self.life.ledger().succeeded(outlet.number, since, "Close");
        }
    }

    pub(super) async fn start_one_offs(&self, channel: &'static str) -> Outcome {
        loop {
            self.life.wait_for_input().await;
            self.run_one_off(Role::OneOffs(channel), channel.to_owned()).await;
            pause(6 * SECOND).await;
        }
    }

    async fn run_one_off(&self, role: Role, channel: String) {
        let program = if self.program == Program::Server { Program::Neighbour } else { self.program };
        program.machine().start(send_once(Arc::clone(&self.life), program, role, channel)).ended().await;
    }

    pub(super) async fn replace_rooms(&self, prefix: &'static str) -> Outcome {
        let plan = &self.life.plan;
        loop {
            self.life.wait_for_input().await;
            let number = if plan.reuses_names { random(|rng| rng.index(2 * ROOMS)) as u64 } else { now().0 };
            self.fill_room(prefix, format!("{prefix}{number}")).await?;
            let since = now();
            let mut rooms = self.node.channels(self.target(prefix)).await?;
            self.hear(since);
            while rooms.len() > ROOMS {
                let room = rooms.swap_remove(random(|rng| rng.index(rooms.len())));
                if chance(plan.haste) || self.life.ledger().is_read(room.id) {
                    self.delete(&room.name).await?;
                    // A reader may then get to the new log while it asks for the old one.
                    if plan.reuses_names && chance(25) {
                        self.fill_room(prefix, room.name.to_string()).await?;
                    }
                }
            }
            self.life.ledger().progressed(Role::Rooms(prefix));
            pause(if plan.checks_growth { 40 * SECOND } else { 16 * SECOND }).await;
        }
    }

    /// Deletes a room of the hub, and fills a new one with its name.
    pub(super) async fn replace_a_room(&self) -> Outcome {
        let prefix = "rooms/";
        let rooms = self.node.channels(self.target(prefix)).await?;
        if rooms.is_empty() {
            return Ok(());
        }
        let name = &rooms[random(|rng| rng.index(rooms.len()))].name;
        self.delete(name).await?;
        self.fill_room(prefix, name.to_string()).await
    }

    async fn fill_room(&self, prefix: &'static str, room: String) -> Outcome {
        // The device's directory is not shared, so no second process can send there.
        if self.program != Program::Device && chance(15) {
            self.run_one_off(Role::Rooms(prefix), room).await;
            return Ok(());
        }
        if chance(20) {
            let settings = self.life.plan.families[&Family::of(prefix)].given_by(Giver::Creator);
            match self.node.create(self.target(&room), settings).await {
                Err(error) if error.kind() != ErrorKind::Exists => return Err(error),
                _ => pause(4 * SECOND).await,
            }
        }
        let wait = if self.life.plan.seldom_syncs {
            Wait::Written
        } else {
            random(|rng| rng.pick(&[Wait::Flush, Wait::Close]))
        };
        self.send(&self.outlet(&room, true).await?, wait, chance(15)).await
    }

    /// Returns a builder with the settings that the creator of this channel gives.
    pub(in crate::life) fn sender(&self, channel: &str) -> SenderBuilder<Sim> {
        let settings = self.life.plan.of_senders(Family::of(channel));
        let values = settings.apply_to(&LogOptions::default());
        // Only `settings` can give a date, an index or mere defaults.
        let is_whole = settings.expires_at().is_some()
            || settings.key_mode().is_some()
            || chance(50)
            || self.life.plan.may_lower_protection();
        let gives = |setting| !is_whole && settings.get(setting).is_some();
        options! { self.life, self.node.sender(self.target(channel));
            settings(settings.clone()) if is_whole;
            durability(values.durability) if gives(Setting::DURABILITY);
            interval(values.interval) if gives(Setting::INTERVAL);
            segment_bytes(values.segment_bytes) if gives(Setting::SEGMENT_BYTES);
            unsealable(values.unsealable) if gives(Setting::UNSEALABLE);
            compression(values.compression) if gives(Setting::COMPRESSION);
            retention(values.retention) if gives(Setting::MAX_AGE);
            expire_idle(settings.expires_idle().unwrap_or_default()) if !is_whole && settings.expires();
            give_up_after(GIVE_UP) if chance(15);
            connect_with(hub) if self.dials_itself();
        }
    }

    /// With `may_miss`, the caller copes with a channel that is not created for it.
    pub(super) async fn outlet(&self, channel: &str, may_miss: bool) -> Result<Outlet, Error> {
        let since = now();
        let creates = !may_miss || chance(95);
        let builder = options! { self.life, self.sender(channel);
            create(false) if !creates;
            resend_written() if chance(25);
        };
        let sender = builder.open().await?;
        let number = self.life.ledger().new_sender(self.number, sender.name(), since, creates);
        Ok(Outlet { sender, number })
    }

    fn new_records(&self, outlet: &Outlet, burst: Option<usize>) -> (Vec<usize>, Vec<NewRecord>) {
        let count = if burst.is_some() { BURST.0 } else { random(|rng| rng.pick(&[1, 1, 1, 4])) };
        let new_record = |_| {
            let (channel, plan) = (outlet.sender.name(), &self.life.plan);
            let family = Family::of(channel.as_str());
            let is_large =
                family == Family::Prices && plan.keys.is_some_and(|it| it.has_large_records) && chance(1);
            let words = is_large.then_some(LARGE).or(burst);
            let (id, payload) = self.life.ledger().new_record(channel, outlet.number, words);
            let (record, is_staged) = (NewRecord::new(payload), plan.is_staged(id));
            let record = match plan.keys {
                Some(keys) if !(is_staged && family == Family::Events) => keys.give_key(record, family),
                _ => record.key(if is_staged { "staged".to_owned() } else { (id % 5).to_string() }),
            };
            let is_delayed = family == Family::Jobs && self.life.phase() == Phase::Faults && chance(15);
            (id, if is_delayed { record.delay(any_delay()) } else { record })
        };
        (0..count).map(new_record).unzip()
    }

    /// Sends a few records or a burst, and waits for them.
    pub(super) async fn send(&self, outlet: &Outlet, wait: Wait, is_burst: bool) -> Outcome {
        let (sender, since) = (&outlet.sender, now());
        if matches!(wait, Wait::Append | Wait::AppendAtEnd) {
            return self.append(outlet, wait, is_burst).await;
        }
        let (ids, records) = self.new_records(outlet, is_burst.then_some(BURST.1));
        let outcome = async {
            let mut last = None;
            for (id, record) in ids.iter().zip(records) {
                last = Some(sender.send(record).await?);
                lock(&self.queued).insert(*id);
            }
            match (wait, last) {
                (Wait::Written, Some(last)) => last.written().await,
                (Wait::Durable, Some(last)) => last.durable().await,
                (Wait::Close, _) => sender.close().await,
                _ => sender.flush().await,
            }
        }
        .await;
        lock(&self.queued).retain(|id| !ids.contains(id));
        outcome?;
        let ack = if matches!(wait, Wait::Written | Wait::Close) { Ack::Written } else { Ack::Durable };
        let mut ledger = self.life.ledger();
        // After a loss, `written` still speaks for its own record alone (docs/library.md).
        if wait != Wait::Written {
            ledger.succeeded(outlet.number, since, &format!("{wait:?}"));
        }
        ids.into_iter().for_each(|id| ledger.acknowledge(id, ack));
        Ok(())
    }

    async fn append(&self, outlet: &Outlet, wait: Wait, is_burst: bool) -> Outcome {
        let name = outlet.sender.name();
        let if_next = match wait {
            Wait::AppendAtEnd => Some(self.node.info(self.target(name.as_str())).await?.next),
            _ => None,
        };
        let family = Family::of(name.as_str());
        // The rules for a ceiling allow only for ordinary batches.
        let has_no_ceiling = |family| !self.life.plan.families[family].may_have_ceiling();
        let may_be_large = family == Family::Events && [family, Family::Derived].iter().all(has_no_ceiling);
        let words = if may_be_large { LARGE_BURST } else { BURST.1 };
        let (ids, records) = self.new_records(outlet, is_burst.then_some(words));
        self.life.ledger().begin_append(&ids, if_next);
        let since = now();
        let append =
            if_next.into_iter().fold(outlet.sender.append(records), |append, next| append.if_next(next));
        let outcome = append.await;
        let mut ledger = self.life.ledger();
        match outcome.as_ref().map_err(Error::kind) {
            Ok(_) => {
                ledger.succeeded(outlet.number, since, "Append");
                ids.into_iter().for_each(|id| ledger.acknowledge(id, Ack::Durable));
            }
            Err(ErrorKind::Conflict { next }) => ledger.refused(ids[0], next),
            Err(_) => return outcome.map(drop),
        }
        Ok(())
    }
}

/// Relies on the shutdown alone to deliver its records.
async fn send_once(life: Arc<Life>, program: Program, role: Role, channel: String) {
    let (Some(run), since) = (Run::start(&life, program).await, now()) else { return };
    let queued = async {
        let outlet = run.outlet(&channel, false).await?;
        let is_burst = matches!(role, Role::Rooms(_)) && chance(30);
        let (ids, records) = run.new_records(&outlet, is_burst.then_some(BURST.1));
        for (id, record) in ids.into_iter().zip(records) {
            outlet.sender.send(record).await?;
            lock(&run.queued).insert(id);
        }
        Ok(())
    }
    .await;
    let is_acknowledged = run.shut_down(true).await;
    match queued {
        Ok(()) if is_acknowledged => life.ledger().progressed(role),
        Ok(()) => {}
        Err(error) => {
            life.ledger().failed(&Witness { program, role: Some(role), opened: since, heard: since }, &error)
        }
    }
}

impl Life {
    pub(super) async fn wait_for_input(&self) {
        while self.is_silent.load(Ordering::Relaxed) {
            sleep(5 * SECOND).await;
        }
    }
}
