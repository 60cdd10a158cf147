//! Restores from a bucket whose objects are missing or damaged.

use netchan_proto::Offset;
use netchan_store::verify;

use super::*;
use crate::rig::read_from;

const CHANNELS: [&str; 3] = ["a", "b", "c"];
const RECORDS: u64 = 60;

fn text(channel: &str, offset: u64) -> String {
    format!("{channel}{offset:width$}", width = 10 << (offset % 9))
}

/// A bucket with checkpoints, data objects, and entries that have records. Its last entries have none, since their loss leaves no trace.
fn bucket() -> Memory {
    let (disk, bucket) = (SimDisk::new(1), Memory::default());
    let owner = Owner::start(&disk, &bucket.options().scaled(2048, 25)).unwrap();
    let logs =
        CHANNELS.map(|channel| owner.store.create_or_open(&name(channel), &small(Durability::Sync)).unwrap());
    for offset in 0..RECORDS {
        for (channel, log) in CHANNELS.iter().zip(&logs) {
            append(log, &text(channel, offset));
            log.sync().unwrap();
            owner.uploaded();
        }
        owner.store.state().put(b"k", &offset.to_le_bytes()).unwrap();
        // Time for clean-ups.
        std::thread::sleep(Duration::from_millis(5));
    }
    owner.store.state().put(b"last", b"").unwrap();
    owner.uploaded();
    owner.store.state().put(b"after the last", b"").unwrap();
    owner.uploaded();
    // As after a kill: no note says where the logs end.
    let objects = bucket.objects().clone();
    Memory { objects: Arc::new(Mutex::new(objects)), ..Memory::default() }
}

/// Checks that each record is either there and right, or reported. Returns how many are lost.
fn check(disk: &SimDisk, restored: &Restored) -> u64 {
    let (store, mut lost) = (open(disk), 0);
    for channel in CHANNELS {
        let Some(log) = store.open_existing(&name(channel)).unwrap() else {
            assert!(restored.is_cut_short);
            continue;
        };
        let (records, _) = read_from(&log, log.first(), 1 << 20);
        assert!(records.iter().all(|record| record.payload == text(channel, record.offset.0)));
        let ranges = || restored.lost.iter().filter(|lost| lost.channel.as_str() == channel);
        for offset in (0..RECORDS).map(Offset) {
            let is_reported =
                ranges().any(|lost| lost.from <= offset && lost.to.is_none_or(|to| offset < to));
            assert_ne!(
                records.iter().any(|record| record.offset == offset),
                is_reported,
                "{channel} at {offset}"
            );
        }
        lost += RECORDS - records.len() as u64;
        append(&log, "new");
    }
    assert!(restored.lacks_state || store.state().get(b"k").unwrap() == (RECORDS - 1).to_le_bytes()[..]);
    store.close();
    verify(disk, &[], |log| assert!(log.is_intact(), "{log:?}"), |_| ()).unwrap();
    lost
}

// NC-BKT-053
#[test]
#[ignore = "slow"]
fn whichever_object_is_deleted_or_damaged_no_record_is_wrong_and_each_loss_is_reported() {
    let bucket = bucket();
    let (objects, mut random) = (bucket.objects().clone(), fastrand::Rng::with_seed(66));
    assert!(objects.len() >= 50, "{}", objects.len());
    let (mut lossy, mut lost) = (0, 0);
    for (object, bytes) in &objects {
        let mut flipped = bytes.to_vec();
        flipped[random.usize(..bytes.len())] ^= 1 << random.u8(..8);
        for damaged in [None, Some(flipped.into()), Some(bytes.slice(..random.usize(..bytes.len())))] {
            println!("{object}: {:?} of {} bytes", damaged.as_ref().map(Bytes::len), bytes.len());
            *bucket.objects() = objects.clone();
            bucket.objects().remove(object);
            bucket.objects().extend(damaged.map(|bytes| (object.clone(), bytes)));
            let (disk, restored) = bucket.restore_with(Restore::salvage).unwrap();
            lost += check(&disk, &restored);
            let is_harmless = restored.damaged.iter().all(|name| name.starts_with("checkpoint"));
            assert_eq!(bucket.restore(&SimDisk::new(2)).is_ok(), is_harmless);
            if !restored.is_whole() {
                assert_eq!(restored.damaged, std::slice::from_ref(object));
                lossy += 1;
            }
        }
    }
    println!(
        "{} objects, each deleted, flipped and cut: {lossy} salvages reported a loss, of {lost} records in all",
        objects.len()
    );
    assert!(lossy > 20 && lost < lossy * RECORDS);
}

#[test]
fn a_salvage_continues_where_a_restore_has_failed_even_without_any_data_object() {
    let (bucket, disk) = (bucket(), SimDisk::new(2));
    bucket.objects().retain(|name, _| !name.starts_with("data"));
    assert!(matches!(refusal(bucket.restore(&disk)), BucketError::Damaged { .. }));
    let restored = Restore::new(bucket).salvage().onto(Arc::new(disk.clone()), &mut |_| ()).unwrap();
    assert!(check(&disk, &restored) > RECORDS);
}
