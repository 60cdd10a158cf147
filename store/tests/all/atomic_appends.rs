//! Atomic appends and their pending notes.

use std::ops::Range;
use std::sync::Arc;

use netchan_proto::batch::{AtomicBatch, Batch, Stamp};
use netchan_proto::limits::MAX_PRODUCERS;
use netchan_proto::wire::Note;
use netchan_proto::{AsRecord, Durability, Epoch, Offset, ProducerId, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{AppendError, Claim, Log, Store, renew_ids};

use crate::rig::*;

const PRODUCER: ProducerId = ProducerId([7; 16]);

fn records(numbers: Range<u64>, size: usize) -> AtomicBatch {
    let mut batch = AtomicBatch::default();
    numbers.for_each(|number| batch.push(&(number.to_string() + &" ".repeat(size)).as_record()).unwrap());
    batch
}

fn published(sequences: Range<u64>, size: usize) -> Batch {
    let builder = records(sequences.clone(), size).take(Offset(sequences.start), Timestamp(0)).unwrap();
    let stamp = Stamp { seed: &PRODUCER.0, epoch: Epoch(0), durable_offset: Offset(0), previous_crc: 0 };
    Batch::verify(builder.finish(stamp).1, &PRODUCER.0).unwrap()
}

/// A store with a log and a claim, used as a node does.
struct Scene {
    disk: SimDisk,
    store: Store,
    log: Log,
    claim: Claim,
    /// The note that the claim has found.
    note: String,
}

impl Scene {
    fn on(disk: SimDisk, durability: Durability) -> Scene {
        let store = open(&disk);
        let log = store.create_or_open(&name("a"), &small(durability)).unwrap();
        let claim = log.claim(PRODUCER);
        let note = store.state().claim_note(&log, &claim).unwrap().unwrap_or_default();
        Scene { disk, store, log, claim, note: String::from_utf8(note.bytes().to_vec()).unwrap() }
    }

    /// Two appends, which end at 2 and 4. The note of the second is still pending.
    fn filled() -> Scene {
        let scene = Scene::on(SimDisk::new(1), Durability::Os);
        scene.append(0..2, 1).unwrap();
        scene.append(2..4, 1).unwrap();
        scene
    }

    fn after(&self, event: impl FnOnce(&SimDisk)) -> Scene {
        let disk = self.disk.fork(1);
        event(&disk);
        Scene::on(disk, Durability::Os)
    }

    /// Stores a note that names the end of the sequences. `None` if the disk fails.
    fn put_note(&self, sequences: Range<u64>) -> Option<bool> {
        let note = Note::new(sequences.end.to_string()).unwrap();
        self.store.state().put_note(&self.log, &self.claim, sequences, Some(note)).ok()
    }

    fn append(&self, sequences: Range<u64>, size: usize) -> Option<Offset> {
        self.put_note(sequences.clone())?;
        self.log.append_atomic_batch(&self.claim, &published(sequences, size), None).ok()?;
        self.log.sync().ok()
    }

    fn send(&self, sequences: Range<u64>) {
        self.log.append_batch(&self.claim, &published(sequences, 1)).unwrap();
        self.log.sync().unwrap();
    }

    fn key(&self, suffix: &str) -> Vec<u8> {
        [b"note/", &self.log.id().0[..], &PRODUCER.0, suffix.as_bytes()].concat()
    }
}

fn value(sequence: u64, note: &str) -> Vec<u8> {
    [&sequence.to_le_bytes(), note.as_bytes()].concat()
}

/// Cuts the power at each operation of four appends, and checks that whole appends are left. One is larger than a segment and than
/// two ordinary batches.
fn cut_everywhere(append: fn(&Scene, Range<u64>, usize) -> Option<Offset>, check: fn(&Scene, u64)) {
    for durability in [Durability::Sync, Durability::Interval, Durability::Os] {
        for at in 1.. {
            let scene = Scene::on(SimDisk::new(at), durability);
            scene.disk.cut_power_at(at);
            let appends = [(0..3, 10), (3..8, 700), (8..48, 4000), (48..50, 10)].into_iter();
            let durable =
                appends.map_while(|(numbers, size)| append(&scene, numbers, size)).last().unwrap_or_default();
            let failures = [SimDisk::kill, SimDisk::lose_all, SimDisk::crash, SimDisk::crash, SimDisk::crash];
            for (failure, seed) in failures.into_iter().zip(at * 10..) {
                let disk = scene.disk.fork(seed);
                failure(&disk);
                disk.cut_power_at(1 << 40);
                let left = Scene::on(disk, durability);
                let end = left.log.visible().0;
                assert!(
                    [0, 3, 8, 48, 50].contains(&end) && end >= durable.0,
                    "{durability}, seed {seed}: {end}"
                );
                assert!(
                    texts(&left.log)
                        .iter()
                        .map(|text| text.split_once(' ').unwrap().0.parse::<u64>().unwrap())
                        .eq(0..end)
                );
                check(&left, end);
            }
            if scene.disk.is_on() {
                assert!(at > 8 && durable == Offset(50));
                break;
            }
        }
    }
}

/// NC-APP-010
#[test]
fn no_power_cut_leaves_a_part_of_a_local_append() {
    let append = |scene: &Scene, numbers, size| {
        scene.log.append_atomic(&mut records(numbers, size), None).ok()?;
        scene.log.sync().ok()
    };
    cut_everywhere(append, |_, _| ());
}

/// NC-APP-010, NC-APP-015, NC-DSK-131
#[test]
fn no_power_cut_separates_a_note_from_its_records() {
    cut_everywhere(Scene::append, |left, end| {
        assert_eq!((left.claim.next_sequence, left.note.parse().unwrap_or(0)), (end, end));
        left.send(end..100);
        assert_eq!(left.after(SimDisk::lose_all).note, left.note, "other records made a note count");
    });
}

/// NC-DSK-130
#[test]
fn an_append_is_one_batch_between_its_neighbours() {
    let Scene { log, store: _store, .. } = Scene::on(SimDisk::new(1), Durability::Sync);
    append(&log, "before");
    let mut batch = records(0..5000, 20);
    assert!(matches!(
        log.append_atomic(&mut batch, Some(Offset(0))),
        Err(AppendError::Conflict { next: Offset(1) })
    ));
    assert_eq!(log.append_atomic(&mut batch, Some(Offset(1))).unwrap(), Offset(1));
    append(&log, "after");
    log.sync().unwrap();
    let stored = batches(log.id(), log.read(Offset(1), 1 << 20).unwrap().bytes);
    assert_eq!((stored[0].header().base_offset, stored[0].header().record_count), (Offset(1), 5000));
    assert_eq!(texts(&log).len(), 5002);
}

#[test]
fn an_append_that_no_file_can_hold_is_refused_whole() {
    let disk = SimDisk::new(1);
    disk.set_max_file_len(1 << 20);
    let Scene { log, claim, .. } = &Scene::on(disk, Durability::Sync);
    let local = log.append_atomic(&mut records(0..2, 600_000), None);
    let Err(AppendError::RecordTooLarge(refusal)) = local else { panic!("{local:?}") };
    let remote = log.append_atomic_batch(claim, &published(0..2, 600_000), None);
    assert!(matches!(remote, Err(AppendError::RecordTooLarge(_))));
    // The largest that is accepted can be written. A record has a prefix of eight bytes, and a digit.
    log.append_atomic_batch(claim, &published(0..2, refusal.limit / 2 - 9), Some(Offset(0))).unwrap();
    assert_eq!(log.sync().unwrap(), Offset(2));
}

/// NC-DSK-130, NC-DSK-131
#[test]
fn a_pending_note_has_its_own_key_until_the_next_claim() {
    let stored =
        |scene: &Scene| ["", "+"].map(|suffix| scene.store.state().get(&scene.key(suffix)).map(Vec::from));
    let scene = Scene::filled();
    assert_eq!(stored(&scene), [Some(value(2, "2")), Some(value(4, "4"))]);
    assert_eq!(stored(&scene.after(SimDisk::lose_all)), [Some(value(4, "4")), None]);
}

/// NC-DSK-131
#[test]
fn later_records_do_not_bring_a_withdrawn_note_back() {
    let scene = Scene::filled();
    scene.put_note(4..6).unwrap();
    scene.store.state().put_note(&scene.log, &scene.claim, 4..6, None).unwrap();
    scene.send(4..6);
    assert_eq!(scene.after(SimDisk::lose_all).note, "4");
}

/// NC-DSK-131
#[test]
fn a_later_note_of_an_older_release_replaces_a_pending_one() {
    for sequence in [4, 6] {
        let scene = Scene::filled();
        scene.send(4..6);
        scene.store.state().put(&scene.key(""), &value(sequence, "older release")).unwrap();
        assert_eq!(scene.after(SimDisk::kill).note, "older release");
    }
}

#[test]
fn a_pending_note_survives_a_renewal_of_ids() {
    let scene = Scene::filled();
    let renew = |disk: &SimDisk| {
        renew_ids(Arc::new(disk.clone()), |_| Ok(())).unwrap();
    };
    assert_eq!(scene.after(renew).note, "4");
    scene.put_note(4..6).unwrap();
    let renewed = scene.after(renew);
    assert_eq!((&*renewed.note, renewed.store.state().scan(b"note/").len()), ("4", 1));
}

#[test]
fn removing_the_notes_of_a_log_includes_pending_ones() {
    let scene = Scene::filled();
    scene.store.state().remove_notes(scene.log.id()).unwrap();
    assert_eq!(scene.after(SimDisk::lose_all).store.state().scan(b"note/"), []);
}

/// NC-DSK-132
#[test]
fn the_pending_note_of_a_forgotten_producer_stays_undecided() {
    let (scene, batch) = (Scene::filled(), published(0..1, 1));
    for other in 1..=MAX_PRODUCERS as u128 {
        scene.log.append_batch(&scene.log.claim(ProducerId(other.to_le_bytes())), &batch).unwrap();
    }
    scene.log.sync().unwrap();
    let scene = scene.after(SimDisk::kill);
    assert_eq!((scene.claim.is_known, &*scene.note), (false, "2"));
    // A publisher that is still running continues its numbers, which shows that the append was stored.
    scene.send(4..5);
    assert_eq!(scene.after(SimDisk::kill).note, "4");
}

/// NC-APP-017
#[test]
fn a_superseded_claim_changes_neither_log_nor_notes() {
    let scene = Scene::filled();
    let before = scene.store.state().scan(b"note/");
    scene.log.claim(PRODUCER);
    assert_eq!([scene.put_note(4..6), scene.put_note(4..4)], [Some(false); 2]);
    scene.store.state().claim_note(&scene.log, &scene.claim).unwrap();
    let appended = scene.log.append_atomic_batch(&scene.claim, &published(4..6, 1), None);
    assert!(matches!(appended, Err(AppendError::Superseded)));
    assert_eq!(scene.store.state().scan(b"note/"), before);
}
