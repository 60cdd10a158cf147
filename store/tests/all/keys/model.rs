//! Random lives of a channel with an index, with power cuts and with index files that are missing, stale or torn.
//!
//! Every test run takes a slice. A longer campaign:
//!
//! ```console
//! $ NETCHAN_SEEDS=20000 cargo test --release -p netchan-store --test all keys::model -- --nocapture
//! ```

use std::io::IoSlice;

use netchan_store::disk::Open;

use super::*;

const SLICE: u64 = 60;
const STEPS: usize = 60;

/// How often the cases have occurred that a campaign is meant to meet.
#[derive(Debug, Default)]
struct Counts {
    comparisons: u64,
    power_cuts: u64,
    spoilt_files: u64,
    conflicts: u64,
    conditions_held: u64,
    cleanings: u64,
}

struct Life<'a> {
    scene: Scene,
    random: fastrand::Rng,
    counts: &'a mut Counts,
    is_latest: bool,
    /// The values after the last append that is known to be durable, and after each later one.
    states: Vec<Values>,
    positions: Vec<Position>,
    /// Index files as they once were.
    old_files: Vec<(String, Vec<u8>)>,
    written: u64,
}

impl Life<'_> {
    fn record(&mut self) -> NewRecord {
        let key: Bytes = match self.random.u32(0..20) {
            0 => Bytes::new(),
            // These differ only beyond the bytes that the index keeps.
            1 => format!("{}{}", "long".repeat(70), self.random.u8(0..2)).into(),
            2 => format!("rare{}", self.random.u8(0..12)).into(),
            _ => format!("k{}", self.random.u8(0..5)).into(),
        };
        self.written += 1;
        let value = NewRecord::new(format!("{}{}", self.written, " ".repeat(self.random.usize(0..300))));
        match self.random.u32(0..10) {
            0 => NewRecord::deletion(key),
            1 if !self.is_latest => value,
            _ => value.key(key),
        }
    }

    fn records(&mut self, most: usize) -> Vec<NewRecord> {
        (0..self.random.usize(1..=most)).map(|_| self.record()).collect()
    }

    fn note(&mut self, records: &[NewRecord]) {
        let mut values = self.states.last().unwrap().clone();
        for record in records {
            let record = Record::copied(Offset(0), netchan_proto::Timestamp(0), &record.as_record());
            let Some(key) = record.key().cloned() else { continue };
            match record.is_deletion() {
                true => values.remove(&key),
                false => values.insert(key, record.payload),
            };
        }
        self.states.push(values);
    }

    /// It fails only when the power is off.
    fn append(&mut self) {
        let records = self.records(12);
        match self.scene.append_if(&records, &[]) {
            Ok(_) => self.note(&records),
            Err(error) => assert!(!self.scene.disk.is_on(), "{error}"),
        }
    }

    fn commit(&mut self) {
        let (log, first) = (&self.scene.log, self.scene.log.first());
        commit(&self.scene.store);
        self.counts.cleanings += u64::from(self.is_latest && log.first() > first);
        if log.durable() == log.queued() && log.poisoned().is_none() {
            self.states.drain(..self.states.len() - 1);
        }
    }

    fn append_on_a_condition(&mut self) {
        let Some(&since) = self.random.choice(self.positions.iter().rev().take(4).collect::<Vec<_>>()) else {
            return;
        };
        let records: Vec<_> = self.records(2).into_iter().filter(|it| it.as_record().key.is_some()).collect();
        if records.is_empty() {
            return;
        }
        let (log, next) = (self.scene.log.clone(), self.scene.log.queued());
        let is_known = (log.first()..=log.visible()).contains(&since.offset)
            && log.epoch_before(since.offset) == since.epoch;
        let outcome = self.scene.append_if(&records, &[since]);
        log.sync().unwrap();
        let has_key = |old: &Record| records.iter().any(|new| new.as_record().key == old.as_ref().key);
        let is_changed =
            self.scene.scan().iter().any(|old| (since.offset..next).contains(&old.offset) && has_key(old));
        if is_known && !is_changed {
            assert_eq!(outcome.unwrap(), next);
            self.counts.conditions_held += 1;
            self.note(&records);
        } else {
            assert!(
                matches!(outcome, Err(AppendError::Conflict { .. })) && log.queued() == next,
                "{outcome:?}"
            );
            self.counts.conflicts += 1;
        }
    }

    fn spoil_a_file(&mut self, disk: &SimDisk) {
        let Some(path) = self.random.choice(self.scene.files_on(disk, ".keys")) else { return };
        let Some(mut bytes) = disk.contents(&path).filter(|bytes| !bytes.is_empty()) else { return };
        let at = self.random.usize(..bytes.len());
        self.counts.spoilt_files += 1;
        match self.random.u32(0..6) {
            0 => return disk.remove_file(&path).unwrap(),
            1 => bytes.truncate(at),
            2 => bytes[at..].fill(0),
            3 => bytes[at] ^= 1 << self.random.u8(0..8),
            4 => bytes = self.random.choice(&self.old_files).map_or(Vec::new(), |(_, old)| old.clone()),
            // They may be of records that a power cut has taken, or of a removed segment.
            _ => {
                for (path, old) in &self.old_files {
                    let _ = disk.remove_file(path);
                    disk.open(path, Open::CreateNew).unwrap().write_all_at(&[IoSlice::new(old)], 0).unwrap();
                }
                return;
            }
        }
        disk.overwrite(&path, bytes);
    }

    fn restart(&mut self, event: fn(&SimDisk)) {
        let disk = self.scene.disk.fork(self.random.u64(..));
        event(&disk);
        disk.cut_power_at(1 << 40);
        (0..self.random.u32(0..3)).for_each(|_| self.spoil_a_file(&disk));
        let store = open(&disk);
        let log = store.open_existing(&name("a")).unwrap().unwrap();
        self.scene = Scene { disk, store, log };
        let values = self.scene.values();
        assert!(!self.is_latest || self.states.contains(&values), "values that the channel never had");
        self.states = vec![values];
    }

    fn cut_power(&mut self) {
        self.scene.disk.cut_power_at(self.random.u64(1..40));
        for _ in 0..self.random.u32(0..6) {
            self.append();
            self.commit();
        }
        self.counts.power_cuts += 1;
        self.restart(SimDisk::crash);
    }

    fn compare(&mut self) {
        self.scene.check();
        self.counts.comparisons += 1;
        assert!(!self.is_latest || self.states.contains(&self.scene.values()), "values that were never sent");
        let files = self.scene.files(".keys").into_iter().rev().take(2);
        self.old_files.extend(files.map(|path| (path.clone(), self.scene.disk.contents(&path).unwrap())));
    }

    fn remove_records(&mut self) {
        let log = &self.scene.log;
        if self.random.bool() {
            log.truncate_before(Offset(self.random.u64(log.first().0..=log.visible().0))).unwrap();
        } else {
            log.set_retention(Retention { max_bytes: Some(16 << 10), ..Retention::default() }).unwrap();
            log.set_retention(Retention::default()).unwrap();
        }
    }

    fn step(&mut self) {
        match self.random.u32(0..40) {
            0..12 => self.append(),
            12..21 => self.commit(),
            21..25 => self.positions.push(self.scene.end()),
            25..29 => self.append_on_a_condition(),
            29..32 => self.compare(),
            32 | 33 => self.cut_power(),
            34 => self.restart(SimDisk::kill),
            35 => {
                self.scene.store.close();
                self.states.drain(..self.states.len() - 1);
                self.restart(|_| ());
            }
            36 => self.spoil_a_file(&self.scene.disk.clone()),
            _ if self.is_latest => self.append(),
            37 | 38 => self.remove_records(),
            _ => {
                for keys in [Keys::None, Keys::Indexed] {
                    self.scene.store.change_keys(&name("a"), keys).unwrap();
                }
            }
        }
    }
}

/// NC-KEY-040, NC-KEY-045, NC-KEY-050
#[test]
fn every_answer_equals_that_of_a_full_scan() {
    let seeds = std::env::var("NETCHAN_SEEDS").map_or(SLICE, |seeds| seeds.parse().unwrap());
    let mut counts = Counts::default();
    for seed in 0..seeds {
        let options = [latest(), small(Durability::Sync), latest(), small(Durability::Os)][seed as usize % 4];
        let mut life = Life {
            scene: Scene::new(seed, &options),
            random: fastrand::Rng::with_seed(seed),
            counts: &mut counts,
            is_latest: options.retention.is_latest(),
            states: vec![Values::new()],
            positions: Vec::new(),
            old_files: Vec::new(),
            written: 0,
        };
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            (0..STEPS).for_each(|_| life.step());
            life.compare();
        }));
        assert!(outcome.is_ok(), "seed {seed}");
    }
    println!("{seeds} seeds: {counts:?}");
    let Counts { comparisons, power_cuts, spoilt_files, conflicts, conditions_held, cleanings } = counts;
    let all = [comparisons, power_cuts, spoilt_files, conflicts, conditions_held, cleanings];
    assert!(all.iter().all(|count| *count > seeds / 10), "{counts:?}");
}
