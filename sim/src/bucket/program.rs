//! The program of a host: starts a replica, checks its store when it is the owner, and then changes channels at random.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use netchan_proto::{AsRecord, ChannelName, Durability, Keys, Offset, RecordRef, Settings};
use netchan_store::bucket::{BucketError, BucketMode, BucketOptions, BucketRole, Replica, mend};
use netchan_store::{Clock, Log, LogError, LogOptions, MIN_SEGMENT_BYTES, Retention, Store, StoreError};

use super::oracle::{self, CHANNELS, Fact, Found};
use super::{Simulation, keys, lock};

type Outcome = Result<(), Box<dyn Error>>;

pub(super) struct Program {
    host: usize,
    random: Rng,
    /// The host's count of processes when this one began.
    process: u64,
    replica: Option<Replica>,
    store: Option<Store>,
    /// Orders the owners.
    term: u64,
    /// Records that are not acknowledged yet.
    sent: Vec<(Log, Offset, u64)>,
}

impl Program {
    pub(super) fn new(host: usize, seed: u64) -> Program {
        let random = Rng::with_seed(seed ^ (host as u64 + 1) << 48);
        Program { host, random, process: 0, replica: None, store: None, term: 0, sent: Vec::new() }
    }

    fn is_alive(&self, simulation: &Simulation) -> bool {
        let host = &lock(&simulation.world).hosts[self.host];
        host.process == self.process && host.disk.is_on()
    }

    /// Takes one step.
    pub(super) fn run(&mut self, simulation: &Arc<Simulation>) -> Result<(), String> {
        {
            let world = lock(&simulation.world);
            let host = &world.hosts[self.host];
            if world.now < host.frozen_until || world.report.violation.is_some() || world.has_finished {
                return Ok(());
            }
            if std::mem::replace(&mut self.process, host.process) != host.process {
                (self.sent, self.store, self.replica) = (Vec::new(), None, None);
            }
        }
        let outcome = match (self.replica.as_ref().map(Replica::role), self.store.clone()) {
            (_, Some(store)) => self.work(simulation, &store),
            (None, None) if self.random.u8(..20) == 0 => self.start(simulation),
            (Some(BucketRole::Owner), None) => self.open(simulation),
            _ => Ok(()),
        };
        if !self.is_alive(simulation) {
            return Ok(());
        }
        let mut world = lock(&simulation.world);
        let what = match (self.replica.as_ref().and_then(Replica::error), outcome) {
            (Some(StoreError::Bucket { source: BucketError::Replaced, .. }), _)
                if world.mode == BucketMode::Safe =>
            {
                "replaced owners"
            }
            (Some(StoreError::Bucket { source: BucketError::Unavailable(_), .. }), _) => "given up",
            (Some(error), _) => return Err(format!("host {}: {error}", self.host)),
            // The bucket is away, or a later owner has deleted the object. The restores show if any is missing.
            (None, Err(error)) if matches!(error.downcast_ref(), Some(LogError::Io { .. })) => "failed reads",
            (None, Err(error)) if matches!(error.downcast_ref(), Some(LogError::NotOwner)) => {
                "lookups of owners that are cut off"
            }
            (None, outcome) => return outcome.map_err(|error| format!("host {}: {error}", self.host)),
        };
        world.note(self.host, what);
        world.kill(self.host);
        Ok(())
    }

    fn start(&mut self, simulation: &Arc<Simulation>) -> Outcome {
        let mut world = lock(&simulation.world);
        let disk = Arc::new(world.hosts[self.host].disk.clone());
        if self.random.u8(..8) == 0
            && mend(disk.clone(), Arc::clone(&world.objects) as _, &mut |_| ()).is_ok()
        {
            world.note(self.host, "mends");
        }
        if world.mode == BucketMode::Backup && self.random.u8(..3) == 0 {
            match Store::open(disk.clone(), world.store_options(self.random.u64(..))) {
                Err(StoreError::NeedsBucket { .. }) => {}
                opened => {
                    world.note(self.host, "runs without the bucket");
                    drop(world);
                    return self.check(simulation, opened?, self.term + 1);
                }
            }
        }
        let mut options = BucketOptions::new(Arc::clone(&world.objects))
            .clock(Arc::clone(&world.clock) as _)
            .takeover(Duration::from_millis(400))
            .interval(Duration::from_millis(self.random.u64(..100)))
            .scaled(1024 << self.random.u8(..5), self.random.u64(2..20));
        if self.random.u8(..3) == 0 {
            options = options.local_size(self.random.u64(..60_000));
        }
        // A successor inherits the mode and the history.
        if self.term == 0 || self.process.is_multiple_of(2) {
            options = options.mode(world.mode);
        }
        if self.term == 0 || world.mode == BucketMode::Backup || self.random.bool() {
            options = options.history(world.history);
        }
        let simulation = Arc::downgrade(simulation);
        let pump = Box::new(move || simulation.upgrade().iter().for_each(Simulation::tick));
        let (replica, engine) =
            Replica::simulate(disk, &options, self.random.u128(..).to_le_bytes(), pump, world.now)?;
        (self.replica, world.hosts[self.host].engine) = (Some(replica), Some(engine));
        Ok(())
    }

    fn open(&mut self, simulation: &Simulation) -> Outcome {
        let Some(replica) = &self.replica else { return Ok(()) };
        let (status, options) =
            (replica.status(), lock(&simulation.world).store_options(self.random.u64(..)));
        let what = match status {
            _ if status.entry == 0 => "owners ahead of their claim",
            _ if status.evicted_bytes > 0 => "owners with evicted segments",
            _ => "other owners",
        };
        lock(&simulation.world).note(self.host, what);
        let term = if status.mode == BucketMode::Safe { status.entry } else { self.term + 1 };
        self.check(simulation, replica.open_store(options)?, term)
    }

    fn check(&mut self, simulation: &Simulation, store: Store, term: u64) -> Outcome {
        let has_evicted = self.replica.as_ref().is_some_and(|replica| replica.status().evicted_bytes > 0);
        let found = oracle::read(&store, simulation.has_keys)?;
        if simulation.has_keys {
            let mut world = lock(&simulation.world);
            world.note(
                self.host,
                if has_evicted { "lookups beside evicted segments" } else { "other lookups" },
            );
            if found.values().any(Found::is_cleaned) {
                world.note(self.host, "checks after cleanings");
            }
        }
        (self.store, self.term) = (Some(store), term);
        // Not as an error of this call, which the end of the replica would excuse.
        if let Err(violation) = lock(&simulation.oracle).check(&found, term) {
            lock(&simulation.world).violate(format!("host {} in term {term}: {violation}", self.host));
        }
        Ok(())
    }

    fn acknowledge(&self, simulation: &Simulation, log: &Log, fact: Fact) {
        if self.is_alive(simulation) {
            lock(&simulation.oracle).acknowledge(self.term, log.id(), fact);
            let mut world = lock(&simulation.world);
            *world.report.counts.entry("acknowledgements").or_default() += 1;
            world.trace(format_args!("host {} acknowledges {fact:?} of {log:?}", self.host));
        }
    }

    /// An owner that wakes up after its successor has acknowledged something must answer no lookup.
    fn check_deposed(&self, simulation: &Simulation, store: &Store) {
        let is_safe = lock(&simulation.world).mode == BucketMode::Safe;
        if !is_safe || lock(&simulation.oracle).newest_term() <= self.term {
            return;
        }
        let answers = keys::answers_at_once(store);
        let mut world = lock(&simulation.world);
        world.note(self.host, "lookups of deposed owners");
        if answers {
            world.violate(format!("host {} answers a lookup after its term {}", self.host, self.term));
        }
    }

    fn work(&mut self, simulation: &Simulation, store: &Store) -> Outcome {
        if simulation.has_keys {
            self.check_deposed(simulation, store);
        }
        if self.random.u8(..3) == 0 {
            self.change(simulation, store)?;
        }
        let now = lock(&simulation.world).clock.now();
        store.run_commits(now);
        for (log, at, value) in std::mem::take(&mut self.sent) {
            if at < log.visible() && self.is_alive(simulation) {
                lock(&simulation.oracle).see((log.id(), log.epoch_before(at.plus(1)), at), value)?;
            }
            match at < log.durable() || at < log.visible() && log.durability() == Durability::Sync {
                true => self.acknowledge(simulation, &log, Fact::Record(at, value)),
                false => self.sent.push((log, at, value)),
            }
        }
        if simulation.has_keys && self.random.u8(..100) == 0 {
            self.check(simulation, store.clone(), self.term)?;
        }
        let is_last = !lock(&simulation.world).has_faults();
        if self.random.u32(..if is_last || self.replica.is_none() { 50 } else { 500 }) == 0 {
            self.check(simulation, store.clone(), self.term)?;
            store.close();
            self.replica.as_ref().map(Replica::close).transpose()?;
            if self.is_alive(simulation) {
                let mut world = lock(&simulation.world);
                world.has_finished |= is_last && self.replica.is_some();
                world.note(self.host, "clean stops");
                world.kill(self.host);
            }
        }
        Ok(())
    }

    fn change(&mut self, simulation: &Simulation, store: &Store) -> Outcome {
        let name = ChannelName::new(CHANNELS[self.random.usize(..CHANNELS.len())])?;
        let Some(log) = store.open_existing(&name)? else {
            let durability = [Durability::Sync, Durability::Sync, Durability::Interval, Durability::Os]
                [self.random.usize(..4)];
            let max_bytes = (self.random.u8(..4) == 0).then_some(2 * MIN_SEGMENT_BYTES);
            let retention = Retention { max_bytes, ..Retention::default() };
            let options = LogOptions {
                durability,
                segment_bytes: MIN_SEGMENT_BYTES,
                retention,
                ..LogOptions::default()
            };
            let log = match keys::mode_of(name.as_str()) {
                _ if !simulation.has_keys => store.create_or_open(&name, &options)?,
                Keys::Latest => {
                    let options = LogOptions { segment_bytes: MIN_SEGMENT_BYTES, ..LogOptions::default() };
                    store.create_or_open(&name, &Settings::default().keys(Keys::Latest).apply_to(&options))?
                }
                mode => store.create_expiring(&name, &options, &Settings::default().keys(mode))?,
            };
            self.acknowledge(simulation, &log, Fact::Exists);
            return Ok(());
        };
        let fact = match self.random.u8(..if log.is_sealed() { 12 } else { 100 }) {
            0 => {
                lock(&simulation.oracle).maybe_deleted.insert(log.id());
                store.delete(&name).map(|()| Fact::Deleted)?
            }
            1 => log.seal().map(|_| Fact::Sealed)?,
            2..=4 if log.keys() == Keys::Latest => return Ok(()),
            12..=15 if simulation.has_keys && keys::mode_of(name.as_str()) == Keys::None => {
                let mode = if log.keys() == Keys::None { Keys::Indexed } else { Keys::None };
                return Ok(store.change_keys(&name, mode)?);
            }
            2..=4 => {
                let before = Offset(self.random.u64(..=log.durable().0));
                lock(&simulation.oracle).may_truncate(log.id(), before);
                // A truncation that was killed before its sync may be seen, and is then not made again.
                let first = log.first();
                Fact::Truncated(
                    Some(log.truncate_before(before)?).filter(|start| *start > first).unwrap_or_default(),
                )
            }
            5..=11 => {
                let at = if self.random.bool() { log.sync()? } else { log.durable() };
                store.state().put(&log.id().0, &at.0.to_le_bytes()).map(|()| Fact::Position(at))?
            }
            _ => {
                // A log has to outgrow a few segments before it is cleaned.
                let count = if simulation.has_keys { self.random.u8(1..6) } else { 1 };
                return (0..count).try_for_each(|_| self.append(simulation, &log));
            }
        };
        self.acknowledge(simulation, &log, fact);
        Ok(())
    }

    fn append(&mut self, simulation: &Simulation, log: &Log) -> Outcome {
        let value = self.random.u64(..);
        let mut payload = value.to_le_bytes().to_vec();
        payload.resize(8 << self.random.u8(..9), 0);
        let at = if simulation.has_keys {
            let at = log.append(&keys::record_of(value, payload).as_record())?;
            lock(&simulation.oracle).appended.insert((log.id(), value), at);
            at
        } else {
            log.append(&RecordRef { payload: &payload, key: None, headers: &[] })?
        };
        if log.settings()?.options.retention.max_bytes.is_some() {
            lock(&simulation.oracle).may_truncate(log.id(), at);
        }
        self.sent.push((log.clone(), at, value));
        Ok(())
    }
}
