//! Restores of earlier times and of some channels, and what a bucket keeps.

use std::num::NonZeroU16;

use netchan_proto::Timestamp;
use netchan_proto::bucket::{BucketMode, Entry, Stamp};
use netchan_store::bucket::linked_url;
use netchan_store::{Clock, LogOptions};

use super::*;

const DAY: Duration = Duration::from_secs(24 * 3600);

struct Hours(i64);

impl Clock for Hours {
    fn now(&self) -> Timestamp {
        hour(self.0)
    }
}

fn hour(hour: i64) -> Timestamp {
    Timestamp(hour * 3_600_000_000_000)
}

/// Runs an owner at this hour. Each start cleans up.
fn run(disk: &SimDisk, options: BucketOptions, hour: i64, work: impl FnOnce(&Store)) {
    let owner = Owner::start(disk, &options.clock(Arc::new(Hours(hour)))).unwrap();
    work(&owner.store);
    owner.close();
}

pub(super) fn last_entry(bucket: &Memory) -> Entry {
    Entry::decode(bucket.objects().iter().rfind(|(name, _)| name.starts_with("journal")).unwrap().1).unwrap()
}

// NC-BKT-051 NC-BKT-052
#[test]
fn a_deleted_channel_can_be_restored_until_it_leaves_the_history() {
    let (disk, bucket, _) = backed_up(50);
    let at = |time| bucket.restore_with(|restore| restore.at(hour(time))).map(|(disk, _)| stored(&disk));
    assert_eq!(refusal(at(5)), BucketError::NoHistory);
    run(&disk, bucket.options().history(DAY), 10, |store| drop(send(store, 50..100)));
    // The next owners are not told of it.
    run(&disk, bucket.options(), 12, |store| drop(send(store, 100..101)));
    run(&disk, bucket.options(), 14, |store| store.delete(&name("a")).unwrap());
    for time in [15, 16, 17] {
        run(&disk, bucket.options(), time, |_| ());
    }
    assert_eq!(refusal(at(9)), BucketError::BeforeHistory(hour(10)));
    assert_eq!((at(11).unwrap(), at(13).unwrap()), (records(0..100), records(0..101)));

    run(&disk, bucket.options(), 37, |_| ());
    assert_eq!((refusal(at(11)), at(13).unwrap()), (BucketError::BeforeHistory(hour(12)), records(0..101)));
    run(&disk, bucket.options(), 41, |_| ());
    assert_eq!(refusal(at(13)), BucketError::BeforeHistory(hour(17)));
    assert!(bucket.size() < 30_000, "{}", bucket.size());
    run(&disk, bucket.options().history(Duration::ZERO), 42, |_| ());
    assert_eq!(refusal(at(43)), BucketError::NoHistory);
}

// NC-BKT-050
#[test]
fn a_stamp_follows_the_bytes_of_segments_and_its_time_never_goes_back() {
    let (disk, bucket, _) = backed_up(1);
    assert_eq!(Stamp::of(&last_entry(&bucket)), None);
    // The second clock is an hour behind the chain's time, from that time on.
    for (time, shifts) in [(1, vec![]), (0, [hour(1).0.to_le_bytes(), hour(-1).0.to_le_bytes()].concat())] {
        run(&disk, bucket.options().history(DAY), time, |store| drop(send(store, 0..1)));
        let entry = last_entry(&bucket);
        let stamp = b"NCSTAMP1\x00\xa0\xb8\x30\x46\x03\0\0\x00\x5c\x26\x05\0\0\0\0";
        assert!(entry.data.ends_with(&[&stamp[..], &shifts].concat()));
        assert_eq!(Stamp::of(&entry).map(|stamp| (stamp.time, stamp.history)), Some((hour(1), DAY)));
    }
}

/// The hours that a clock shows, and those that have passed.
#[derive(Default)]
struct SetClock(Mutex<(i64, u64)>);

impl Clock for SetClock {
    fn now(&self) -> Timestamp {
        hour(self.0.lock().unwrap().0)
    }

    fn steady(&self) -> Option<Duration> {
        Some(Duration::from_hours(self.0.lock().unwrap().1))
    }
}

// NC-BKT-070 NC-BKT-071
#[test]
fn a_history_expires_by_the_time_that_has_passed_whatever_the_clock_is_set_to() {
    for wrong_by in [2400, -2400] {
        let (disk, bucket, _) = backed_up(1);
        let clock = Arc::new(SetClock(Mutex::new((10, 10))));
        let options = bucket.options().history(DAY).clock(clock.clone()).scaled(1024, 2);
        let at = |time| bucket.restore_with(|restore| restore.at(hour(time))).map(|(disk, _)| stored(&disk));
        let newest_checkpoint =
            || bucket.objects().keys().rfind(|name| name.starts_with("checkpoint")).cloned();
        let owner = Owner::start(&disk, &options).unwrap();
        // Sends a record, and waits for two clean-ups after it.
        let send_at = |shown: i64, passed: u64, record: u32| {
            *clock.0.lock().unwrap() = (shown, passed);
            let change = || {
                owner.store.state().put(b"k", format!("{:?}", Instant::now()).as_bytes()).unwrap();
                owner.uploaded();
            };
            for round in 0..3 {
                let before = newest_checkpoint();
                until(|| {
                    change();
                    newest_checkpoint() != before
                });
                if round == 0 {
                    send(&owner.store, record..record + 1);
                }
            }
        };
        send_at(10, 10, 1);
        send_at(12 + wrong_by, 12, 2);
        assert_eq!((at(11).unwrap(), at(13 + wrong_by).unwrap()), (records(0..2), records(0..3)));

        send_at(14, 14, 3);
        send_at(16, 16, 4);
        for (time, count) in [(11, 2), (13, 3), (15, 4), (17, 5)] {
            assert_eq!(at(time).unwrap(), records(0..count), "{time}");
        }

        send_at(39, 39, 5);
        owner.close();
        assert_eq!((refusal(at(11)), at(15).unwrap()), (BucketError::BeforeHistory(hour(14)), records(0..4)));
    }
}

// NC-BKT-070
#[test]
fn a_start_with_a_clock_that_is_years_ahead_keeps_the_history() {
    let (disk, bucket, _) = backed_up(1);
    run(&disk, bucket.options().history(DAY), 10, |store| drop(send(store, 1..2)));
    run(&disk, bucket.options(), 12, |store| drop(send(store, 2..3)));
    for time in [100_000, 100_001, 100_002] {
        run(&disk, bucket.options(), time, |store| drop(send(store, 3..4)));
    }
    let (earlier, _) = bucket.restore_with(|restore| restore.at(hour(11))).unwrap();
    assert_eq!(stored(&earlier), records(0..2));
}

// NC-BKT-054
#[test]
fn some_channels_are_restored_with_all_partitions_into_a_new_directory_that_the_bucket_refuses() {
    let (disk, bucket, _) = backed_up(3);
    run(&disk, bucket.options(), 0, |store| {
        let options = LogOptions { partitions: NonZeroU16::new(2), ..small(Durability::Sync) };
        store.create_or_open(&name("b@0"), &options).unwrap();
        store.create_or_open(&name("b@1"), &options).unwrap();
        store.state().put(b"k", b"v").unwrap();
    });
    let only = |pattern: &str| bucket.restore_with(|restore| restore.channels(pattern.parse().unwrap()));
    for (pattern, expected) in
        [("a", [true, false, false]), ("b", [false, true, true]), ("*@1", [false, true, true])]
    {
        let (restored, _) = only(pattern).unwrap();
        let store = open(&restored.fork(1));
        assert_eq!(["a", "b@0", "b@1"].map(|text| store.has_channel(&name(text))), expected);
        assert_eq!((store.state().get(b"k").unwrap(), linked_url(&restored).unwrap()), ("v".into(), None));
        assert_eq!(refusal(Owner::start(&restored, &bucket.options())), BucketError::OtherDirectory);
        Owner::start(&restored, &Memory::default().options()).unwrap().close();
    }
    assert_eq!(refusal(only("c*")), BucketError::NoMatch("c*".into()));
    let in_place =
        Restore::new(bucket.clone()).channels("b".parse().unwrap()).onto(Arc::new(disk.clone()), &mut |_| ());
    assert_eq!((refusal(in_place), stored(&disk)), (BucketError::NeedsNewDirectory, records(0..3)));
}

#[test]
fn evicted_records_do_not_keep_deleted_ones_in_the_bucket() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let store = open(&disk);
    send(&store, 0..50);
    let large = store.create_or_open(&name("large"), &small(Durability::Sync)).unwrap();
    append(&large, &"x".repeat(1 << 20));
    store.close();
    // The first upload puts both into one object.
    let owner = Owner::start(&disk, &bucket.options().local_size(0)).unwrap();
    until(|| owner.replica.status().evicted_bytes > 40_000);
    owner.store.delete(&name("large")).unwrap();
    owner.close();
    until(|| {
        let owner = Owner::start(&disk, &bucket.options().local_size(0)).unwrap();
        assert_eq!(texts(&send(&owner.store, 0..0)), records(0..50));
        owner.close();
        bucket.size() < 200_000
    });
    assert_eq!(stored(&bucket.restored()), records(0..50));
}

// NC-BKT-050
#[test]
fn the_history_outlives_the_entry_of_the_newest_checkpoint() {
    let (disk, bucket, _) = backed_up(5);
    run(&disk, bucket.options().history(DAY), 1, |store| drop(send(store, 5..6)));
    run(&disk, bucket.options(), 3, |store| store.delete(&name("a")).unwrap());
    run(&disk, bucket.options(), 4, |_| ());
    let newest = bucket.objects().keys().rfind(|name| name.starts_with("checkpoint")).cloned().unwrap();
    let its_entry = newest.replace("checkpoint", "journal");
    bucket.objects().retain(|name, _| !name.starts_with("journal") || *name < its_entry);

    run(&bucket.successor(), bucket.options(), 5, |_| ());
    assert_eq!(Stamp::of(&last_entry(&bucket)), Some(Stamp::new(hour(5), DAY)));
    let (earlier, restored) = bucket.restore_with(|restore| restore.at(hour(2))).unwrap();
    assert_eq!((stored(&earlier), restored.uploaded_at), (records(0..6), Some(hour(1))));
}

#[test]
fn a_salvage_leaves_the_directory_of_a_follower_alone() {
    let (disk, bucket, _) = backed_up(5);
    let safe = bucket.options().mode(BucketMode::Safe).takeover(DAY / 24);
    let (owner, copy) = (Owner::start(&disk, &safe).unwrap(), sim_disk(2));
    let follower = Replica::start(Arc::new(copy.clone()), &safe).unwrap();
    until(|| linked_url(&copy).is_ok_and(|url| url.is_some()));
    let salvaged = Restore::new(bucket.clone()).salvage().onto(Arc::new(copy.fork(3)), &mut |_| ());
    assert_eq!(refusal(salvaged), BucketError::NeedsNewDirectory);
    drop(follower);
    owner.close();
}

also_under_windows_rules!(a_deleted_channel_can_be_restored_until_it_leaves_the_history,);

// NC-BKT-055
#[test]
fn the_records_of_an_earlier_time_do_not_expire() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let mut options = small(Durability::Sync);
    options.retention.max_age = Some(DAY);
    run(&disk, bucket.options().history(DAY), 10, |store| {
        store.create_or_open(&name("a"), &options).unwrap();
        send(store, 0..50);
    });
    let (disk, restored) = bucket.restore_with(|restore| restore.at(hour(11))).unwrap();
    assert_eq!(restored.lifted, [(name("a"), options.retention)]);

    let clock = crate::rig::HandClock::default();
    clock.set(i64::MAX / 2);
    let store = Store::open(Arc::new(disk), crate::rig::options(&clock)).unwrap();
    let log = store.open_existing(&name("a")).unwrap().unwrap();
    store.run_commits(clock.now());
    assert_eq!(texts(&log), records(0..50));
}

// NC-BKT-065
#[test]
fn only_a_restore_of_an_earlier_time_lifts_the_expiry() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let never = netchan_proto::Settings::default().expire_idle(None).expire_at(None);
    let expiring = never.clone().expire_idle(Some(DAY)).expire_at(Some(Timestamp(i64::MAX / 2)));
    run(&disk, bucket.options().history(DAY), 10, |store| {
        store.create_expiring(&name("a"), &small(Durability::Sync), &expiring).unwrap();
        store.create_or_open(&name("b"), &small(Durability::Sync)).unwrap();
        send(store, 0..50);
    });
    let expiry = |disk: SimDisk| {
        let store =
            Store::open(Arc::new(disk), crate::rig::options(&crate::rig::HandClock::default())).unwrap();
        store.expiry(&name("a"))
    };
    let (disk, restored) = bucket.restore_with(|restore| restore.at(hour(11))).unwrap();
    assert_eq!((restored.lifted_expiry, expiry(disk)), (vec![(name("a"), expiring.clone())], never));
    let (disk, restored) = bucket.restore_with(Restore::salvage).unwrap();
    assert_eq!((restored.lifted_expiry, expiry(disk)), (vec![], expiring));
}
