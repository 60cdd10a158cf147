//! Short senders do not displace the producers that are named or connected.

use netchan_proto::batch::{Batch, BatchBuilder, Stamp};
use netchan_proto::limits::MAX_PRODUCERS;
use netchan_proto::wire::Note;
use netchan_proto::{AsRecord, Durability, Epoch, Offset, ProducerId, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{Claim, Log, LogOptions, Store};

use crate::rig::*;

/// More than the table holds.
const MANY: u64 = MAX_PRODUCERS as u64 + 500;

fn id(number: u64) -> ProducerId {
    ProducerId(u128::from(number).to_le_bytes())
}

/// A store with a log, used as a node does.
struct Scene {
    disk: SimDisk,
    store: Store,
    log: Log,
}

impl Scene {
    fn on(disk: SimDisk) -> Scene {
        let (store, options) = (open(&disk), LogOptions { segment_bytes: 1 << 20, ..small(Durability::Os) });
        Scene { log: store.create_or_open(&name("a"), &options).unwrap(), disk, store }
    }

    fn after(&self, event: impl FnOnce(&SimDisk)) -> Scene {
        self.log.sync().unwrap();
        let disk = self.disk.fork(1);
        event(&disk);
        Scene::on(disk)
    }

    fn connect(&self, producer: u64) -> Claim {
        let mut claim = self.log.claim(id(producer));
        self.store.state().recall_producer(&self.log, &mut claim).unwrap();
        claim
    }

    /// Returns the number of records that were new.
    fn send(&self, claim: &Claim, sequence: u64) -> u64 {
        let (mut builder, seed) = (BatchBuilder::new(Offset(sequence), None), &claim.producer.0);
        builder.push(Timestamp(1), &"x".as_record());
        let stamp = Stamp { seed, epoch: Epoch(0), durable_offset: Offset(0), previous_crc: 0 };
        self.log.append_batch(claim, &Batch::verify(builder.finish(stamp).1, seed).unwrap()).unwrap().count
    }

    fn run_named(&self, producer: u64, records: u64) {
        let claim = self.connect(producer);
        let next = claim.next_sequence;
        assert!(self.store.state().put_note(&self.log, &claim, next..next, Some(Note::default())).unwrap());
        (next..next + records).for_each(|sequence| assert_eq!(self.send(&claim, sequence), 1));
        self.log.release(&claim);
    }

    /// Without `saves`, no checkpoint is made, as by earlier releases.
    fn run_short_senders(&self, count: u64, saves: bool) {
        for producer in (1_000_000 + self.log.queued().0..).take(count as usize) {
            let claim = if saves { self.connect(producer) } else { self.log.claim(id(producer)) };
            self.send(&claim, 0);
            self.log.release(&claim);
        }
    }

    /// The producer's next sequence; `None` if it may be forgotten.
    fn next(&self, producer: u64) -> Option<u64> {
        let claim = self.connect(producer);
        self.log.release(&claim);
        (claim.is_known || claim.known_from == Offset::ZERO).then_some(claim.next_sequence)
    }

    fn keys(&self) -> usize {
        self.store.state().scan(b"note/").len()
    }
}

/// NC-PUB-040, NC-DSK-133
#[test]
fn named_and_connected_producers_outlast_ten_tables_of_others_and_power_cuts() {
    let mut scene = Scene::on(SimDisk::new(1));
    scene.run_named(1, 3);
    for round in 0..10 {
        scene.run_named(2, 1);
        scene.run_named(100 + round, 0);
        let (idle, _without_records) = (scene.connect(3), scene.connect(4));
        assert_eq!(scene.send(&idle, round), 1);
        scene.run_short_senders(MANY, true);
        assert_eq!(scene.send(&idle, round), 0, "a duplicate");
        scene = scene.after(SimDisk::lose_all);
        assert_eq!(
            [1, 2, 3, 4, 100 + round].map(|id| scene.next(id)),
            [3, round + 1, round + 1, 0, 0].map(Some)
        );
        assert_eq!(scene.send(&scene.connect(1), 2), 0, "a duplicate");
    }
    assert_eq!(scene.keys(), 12 + 14 + 1, "notes, marks and the horizon");
    scene.store.state().remove_notes(scene.log.id()).unwrap();
    assert_eq!(scene.keys(), 0);
}

/// NC-DSK-133
#[test]
fn a_power_cut_during_a_checkpoint_forgets_nobody() {
    let before = Scene::on(SimDisk::new(1));
    (1..100).for_each(|producer| before.run_named(producer, 1));
    before.run_short_senders(MANY, true);
    (1..50).for_each(|producer| before.run_named(producer, 1));
    before.run_short_senders(1024, false);
    for step in 0.. {
        let scene = before.after(SimDisk::kill);
        scene.disk.cut_power_at(step);
        let is_saved = scene.store.state().save_producers(&scene.log).is_ok();
        let disk = scene.disk.fork(step);
        disk.crash();
        let scene = Scene::on(disk);
        scene.run_short_senders(MANY, true);
        assert!((1..100).all(|id| scene.next(id) == Some(if id < 50 { 2 } else { 1 })), "step {step}");
        if is_saved {
            return assert!(step > 0);
        }
    }
}

/// NC-DSK-134
#[test]
fn marks_are_void_after_an_earlier_release_has_dropped_producers() {
    let scene = Scene::on(SimDisk::new(1));
    scene.run_named(1, 1);
    scene.run_short_senders(MANY, true);
    scene.run_named(1, 1);
    scene.run_short_senders(MANY, false);
    let scene = scene.after(SimDisk::kill);
    assert_eq!(scene.next(1), None);
    scene.run_named(2, 1);
    scene.run_short_senders(MANY, true);
    assert_eq!([scene.next(1), scene.next(2)], [None, Some(1)]);
}

/// NC-DSK-134
#[test]
fn marks_are_void_after_the_channel_alone_was_restored() {
    let scene = Scene::on(SimDisk::new(1));
    scene.run_short_senders(1, true);
    scene.log.sync().unwrap();
    let path = segment(&scene.log, 0);
    let backup = scene.disk.contents(&path).unwrap();
    scene.run_named(1, 5);
    scene.run_short_senders(2000, true);
    let scene = scene.after(|disk| {
        disk.kill();
        disk.overwrite(&path, backup);
    });
    (0..3000).for_each(|_| _ = append(&scene.log, "local"));
    scene.log.sync().unwrap();
    assert_eq!(scene.next(1), Some(0));
}

/// NC-DSK-135
#[test]
fn the_marks_of_senders_that_have_left_are_limited() {
    let scene = Scene::on(SimDisk::new(1));
    for round in 0..3 {
        let claims: Vec<_> = (1..=3000).map(|number| scene.connect(round * 3000 + number)).collect();
        scene.send(&claims[0], 0);
        scene.run_short_senders(3000, true);
        claims.iter().for_each(|claim| scene.log.release(claim));
    }
    scene.run_short_senders(MANY, true);
    assert_eq!((scene.keys(), scene.next(1), scene.next(6001)), (MAX_PRODUCERS + 1, None, Some(1)));
}

/// NC-DSK-134
#[test]
fn a_mark_is_void_if_the_state_log_has_lost_a_later_one() {
    let scene = Scene::on(SimDisk::new(1));
    for _ in 0..2 {
        scene.run_named(1, 1);
        scene.run_short_senders(MANY, true);
    }
    let scene = scene.after(|disk| {
        let (path, key) = ("state/00000000000000000000.log", [&id(1).0[..], b"="].concat());
        let mut bytes = disk.contents(path).unwrap();
        let newest = bytes.windows(key.len()).rposition(|found| found == key).unwrap();
        bytes[newest] ^= 1;
        disk.kill();
        disk.overwrite(path, bytes);
    });
    assert_eq!(scene.next(1), None);
}
