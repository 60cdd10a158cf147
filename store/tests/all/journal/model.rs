//! The journal's invariant over seeded lives of a store with small tables. Each life ends with a power cut, a kill or a clean stop, and
//! operations fail meanwhile. `NETCHAN_SEEDS=20000` makes it a campaign, and `NETCHAN_SEED` names the first or only seed.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::wire::Counter;
use netchan_proto::{AsRecord, ChannelName, Durability, LogId, Offset};
use netchan_store::disk::{Disk, Fault, SimDisk};
use netchan_store::{
    Clock, Log, Problem, RepairStep, Store, StoreError, StoreOptions, repair, shrink_tables, verify,
};

use super::{JOURNAL, counter, is_marked};
use crate::rig::{HandClock, name, options, read_from, sim_disk, small};

const CHANNELS: usize = 6;
const LIVES: usize = 6;
const FAULTS: [Fault; 4] = [Fault::Io, Fault::NoSpace, Fault::Writeback, Fault::ReadOnly];

/// The results that the store has reported for a channel.
#[derive(Clone, Default)]
struct Told {
    id: Option<LogId>,
    sent: Vec<String>,
    durable: Offset,
    /// Records before the first offset are removed, and those before the second may be.
    removed: (Offset, Offset),
    may_be_deleted: bool,
    deleted: Vec<LogId>,
}

impl Told {
    fn check(&self, log: Option<&Log>) {
        let Some(log) = log.filter(|log| Some(log.id()) == self.id) else {
            assert!(self.id.is_none() || self.may_be_deleted, "a channel is gone");
            assert!(log.is_none_or(|log| !self.deleted.contains(&log.id())), "a deleted channel is back");
            assert!(log.is_none_or(|log| log.queued() == Offset::ZERO), "an unknown channel has records");
            return;
        };
        assert!(log.visible() >= self.durable, "{} of {} acknowledged records", log.visible(), self.durable);
        assert!((self.removed.0..=self.removed.1).contains(&log.first()), "it begins at {}", log.first());
        let (records, holes) = read_from(log, log.first(), 1 << 20);
        assert_eq!(holes, []);
        let expected = (log.first().0..log.visible().0)
            .map(|at| (at, self.sent[usize::try_from(at).unwrap()].as_bytes()));
        assert!(records.iter().map(|record| (record.offset.0, &record.payload[..])).eq(expected));
    }

    fn note_deleted(&mut self) {
        *self = Told { deleted: self.deleted.iter().copied().chain(self.id).collect(), ..Told::default() };
    }
}

#[derive(Default)]
struct Seen {
    rounds: u64,
    checkpoints: u64,
    power_cuts: u64,
    /// Power cuts in a life that began with a journal, before its first checkpoint had ended.
    cuts_in_replay: u64,
    /// Power cuts after which the segments alone lacked an acknowledged record.
    saved_by_journal: u64,
}

struct World<'a> {
    random: fastrand::Rng,
    disk: SimDisk,
    clock: HandClock,
    told: [Told; CHANNELS],
    logs: [Option<Log>; CHANNELS],
    seen: &'a mut Seen,
}

fn channel(index: usize) -> ChannelName {
    name(&format!("c{index}"))
}

impl World<'_> {
    fn open(&mut self, disk: &SimDisk) -> Result<Store, StoreError> {
        let (seed, max_open_files) = (Some(self.random.u64(..)), self.random.usize(8..30));
        Store::open(Arc::new(disk.clone()), StoreOptions { seed, max_open_files, ..options(&self.clock) })
    }

    /// The channel's log. It is created or opened again if necessary, and must then have what was told.
    fn log(&mut self, store: &Store, index: usize) -> Option<Log> {
        if let Some(log) = self.logs[index].as_ref().filter(|log| log.poisoned().is_none()) {
            return Some(log.clone());
        }
        self.logs[index] = None;
        let log = store.create_or_open(&channel(index), &small(Durability::Sync)).ok()?;
        let told = &mut self.told[index];
        if self.disk.is_on() {
            told.check(Some(&log));
        }
        if told.id != Some(log.id()) {
            told.note_deleted();
            told.id = Some(log.id());
        }
        told.sent.truncate(usize::try_from(log.queued().0).unwrap());
        Some(self.logs[index].insert(log).clone())
    }

    fn append(&mut self, store: &Store, index: usize) {
        let Some(log) = self.log(store, index) else { return };
        let len = if self.random.u8(..40) == 0 { 9000 } else { self.random.usize(..600) };
        let text = format!("{}{}", self.random.u32(..), "x".repeat(len));
        if let Ok(offset) = log.append(&text.as_record()) {
            assert_eq!(offset.0, self.told[index].sent.len() as u64);
            self.told[index].sent.push(text);
        }
    }

    fn commit(&mut self, store: &Store, later: Duration) {
        self.clock.set(self.clock.now().0 + i64::try_from(later.as_nanos()).unwrap());
        store.run_commits(self.clock.now());
        for (told, log) in self.told.iter_mut().zip(&self.logs) {
            told.durable = told.durable.max(log.as_ref().map_or(Offset::ZERO, Log::durable));
        }
    }

    fn truncate(&mut self, store: &Store, index: usize) {
        let Some(log) = self.log(store, index) else { return };
        let (before, told) = (Offset(self.random.u64(..=log.durable().0)), &mut self.told[index]);
        told.removed.1 = told.removed.1.max(before);
        // After a failed truncation, the log may have begun there already without that being durable.
        if before > log.first() && log.truncate_before(before).is_ok() {
            told.removed.0 = before;
        }
    }

    fn step(&mut self, store: &Store) {
        let index = self.random.usize(..CHANNELS);
        match self.random.u8(..40) {
            0 => {
                (self.logs[index], self.told[index].may_be_deleted) = (None, true);
                if store.delete(&channel(index)).is_ok() {
                    self.told[index].note_deleted();
                }
            }
            1 | 2 => self.truncate(store, index),
            3 => drop(self.log(store, index).map(|log| log.sync())),
            4 | 5 => self.disk.fail_at(self.random.u64(1..30), FAULTS[self.random.usize(..FAULTS.len())]),
            6 => self.disk.set_read_only(false),
            7..=9 => self.logs[index] = None,
            10..=12 => {
                let later = Duration::from_secs(self.random.u64(1..70));
                self.commit(store, later);
            }
            _ => {
                for _ in 0..self.random.usize(1..12) {
                    let index = self.random.usize(..CHANNELS);
                    self.append(store, index);
                }
                self.commit(store, Duration::ZERO);
            }
        }
    }

    fn live(&mut self) {
        let had_journal = self.disk.size(JOURNAL[0]).is_ok();
        let most = if had_journal && self.random.bool() { 40 } else { 600 };
        self.disk.cut_power_at(self.random.u64(1..most));
        if self.random.u8(..10) == 0 {
            let is_loss = |step: &RepairStep| matches!(step, RepairStep::Declared { .. });
            let _ = repair(
                &self.disk,
                &[],
                false,
                |report| assert!(!report.steps.iter().any(is_loss), "{report:?}"),
                |_| (),
            );
        }
        let mut checkpoints = 0;
        if let Ok(store) = self.open(&self.disk.clone()) {
            for _ in 0..self.random.usize(5..50) {
                if self.disk.is_on() {
                    self.step(&store);
                }
            }
            checkpoints = counter(&store, Counter::JOURNAL_CHECKPOINTS);
            self.seen.rounds += counter(&store, Counter::JOURNAL_ROUNDS);
            self.seen.checkpoints += checkpoints;
            if self.random.u8(..4) == 0 {
                store.close();
            }
        }
        self.logs = Default::default();
        self.check_power_cut();
        if self.random.u8(..3) == 0 {
            self.disk.kill();
        } else {
            self.disk.crash();
            self.seen.cuts_in_replay += u64::from(had_journal && checkpoints == 0);
        }
        self.disk.set_read_only(false);
    }

    /// A copy of the disk after a power cut, without faults to come.
    fn after_power_cut(&mut self) -> SimDisk {
        let disk = self.disk.fork(self.random.u64(..));
        disk.crash();
        disk.set_read_only(false);
        disk.fail_at(u64::MAX / 2, Fault::Io);
        disk
    }

    fn check_power_cut(&mut self) {
        let disk = self.after_power_cut();
        self.seen.power_cuts += 1;
        let bare = disk.fork(0);
        JOURNAL.iter().for_each(|path| drop(bare.remove_file(path)));
        if is_marked(&disk) {
            let store = self.open(&bare).unwrap();
            let has_all = |(index, told): (usize, &Told)| {
                let log = store.open_existing(&channel(index)).unwrap();
                log.is_none_or(|log| {
                    log.visible() >= told.durable && read_from(&log, log.first(), 1 << 20).1.is_empty()
                })
            };
            self.seen.saved_by_journal += u64::from(!self.told.iter().enumerate().all(has_all));
        } else {
            self.check(&bare); // as an earlier release reads it
        }
        let is_read_only = self.random.u8(..3) == 0;
        disk.set_read_only(is_read_only);
        // A file whose creation was cut short is damaged from its first byte on, and has no records.
        let is_harmless = |problem: &Problem| {
            problem.byte == 0 && problem.offsets.is_none() && !problem.path.starts_with("journal")
        };
        let verified = verify(
            &disk,
            &[],
            |report| assert!(report.problems.iter().all(is_harmless), "{report:?}"),
            |_| (),
        );
        assert!(verified.is_ok() || disk.list("channels").is_err());
        self.check(&disk);
    }

    fn check(&mut self, disk: &SimDisk) {
        let store = match self.open(disk) {
            // A read-only disk cannot finish the creation of the store.
            Err(_) if disk.is_read_only() && self.told.iter().all(|told| told.id.is_none()) => return,
            store => store.unwrap(),
        };
        for (index, told) in self.told.iter().enumerate() {
            let listed = store.list(None, channel(index).as_str(), 1).ok().and_then(|mut infos| infos.pop());
            match store.open_existing(&channel(index)) {
                // A read-only disk cannot finish the creation of a channel. That may follow a deletion which reported a failure.
                Err(StoreError::Io { action: "creating a segment in", .. })
                    if disk.is_read_only() && told.may_be_deleted => {}
                Err(_) if disk.is_read_only() && told.sent.is_empty() => {}
                log => {
                    let log = log.unwrap();
                    assert_eq!(listed.map(|info| info.next), log.as_ref().map(Log::visible));
                    told.check(log.as_ref());
                }
            }
        }
    }
}

// NC-JRN-001, NC-JRN-002, NC-JRN-016
#[test]
fn no_acknowledged_record_is_lost_and_no_deleted_one_returns() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let (first, count) = (number("NETCHAN_SEED"), number("NETCHAN_SEEDS"));
    let seeds = first.map_or(0..count.unwrap_or(60), |first| first..first + count.unwrap_or(1));
    let mut seen = Seen::default();
    shrink_tables(true);
    for seed in seeds.clone() {
        let (random, disk, clock) = (fastrand::Rng::with_seed(seed), sim_disk(seed), HandClock::default());
        let mut world = World {
            random,
            disk,
            clock,
            told: Default::default(),
            logs: Default::default(),
            seen: &mut seen,
        };
        let lived =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| (0..LIVES).for_each(|_| world.live())));
        assert!(lived.is_ok(), "this was NETCHAN_SEED={seed}");
    }
    shrink_tables(false);
    let Seen { rounds, checkpoints, power_cuts, cuts_in_replay, saved_by_journal } = seen;
    println!(
        "{rounds} rounds, {checkpoints} checkpoints, {power_cuts} power cuts, {cuts_in_replay} of them during a replay; \
         after {saved_by_journal} only the journal had some records"
    );
    assert!(
        seeds.count() == 1
            || [rounds, checkpoints, cuts_in_replay, saved_by_journal].iter().all(|count| *count > 10)
    );
}

also_under_windows_rules!(no_acknowledged_record_is_lost_and_no_deleted_one_returns);
