//! Backup mode: outages, damage on the disk, eviction, clean-up.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use netchan_proto::Offset;
use netchan_store::bucket::{BucketMode, BucketRole, mend};
use netchan_store::disk::Disk;
use netchan_store::{LogError, Retention, VerifyReport, repair, verify};

use super::*;
use crate::rig::{segment, sim_disk, try_open};

fn flip(disk: &SimDisk, path: &str, at: usize) {
    let mut bytes = disk.contents(path).unwrap();
    bytes[at] ^= 1;
    disk.overwrite(path, bytes);
}

#[test]
fn a_node_starts_and_sends_while_its_bucket_is_away() {
    let (disk, bucket, _) = backed_up(10);
    bucket.set_away(true);
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    send(&owner.store, 10..30);
    let status = owner.replica.status();
    assert!(status.lag_bytes >= 20 * 500 && status.error.is_some(), "{status:?}");
    bucket.set_away(false);
    owner.uploaded();
    assert_eq!(stored(&bucket.restored()), records(0..30));
}

#[test]
fn a_start_that_needs_an_answer_fails_while_the_bucket_is_away() {
    let (disk, bucket, _) = backed_up(1);
    let (options, mut now) = (bucket.options().needs_answer(), netchan_proto::Instant(0));
    let (replica, mut engine) =
        Replica::simulate(Arc::new(disk), &options, [2; 16], Box::new(|| ()), now).unwrap();
    while let Some(next) = engine.step(now) {
        assert_eq!(replica.role(), BucketRole::Starting);
        while engine.poll_request(now).is_some() {}
        now = next;
    }
    assert_eq!(replica.role(), BucketRole::Failed);
}

#[test]
fn a_stop_that_cannot_upload_the_rest_is_an_error_and_the_next_start_does_it() {
    let (disk, bucket, _) = backed_up(1);
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    bucket.set_away(true);
    send(&owner.store, 1..3);
    owner.replica.give_up_after(Duration::ZERO);
    owner.store.close();
    assert!(matches!(refusal(owner.replica.close()), BucketError::Unavailable(_)));
    Owner::start(&disk, &bucket.for_another_node().options()).unwrap().close();
    assert_eq!(stored(&bucket.restored()), records(0..3));
}

#[test]
fn a_channel_that_is_never_synced_on_request_is_uploaded() {
    let bucket = Memory::default();
    let owner = Owner::start(&sim_disk(1), &bucket.options()).unwrap();
    let log = owner.store.create_or_open(&name("a"), &small(Durability::Os)).unwrap();
    until(|| {
        append(&log, "x");
        std::thread::sleep(Duration::from_millis(200));
        log.durable() >= Offset(3)
    });
    assert_eq!(log.info().segments, 1);
    owner.uploaded();
    assert!(stored(&bucket.restored()).len() >= 3);
}

// NC-BKT-042
#[test]
fn a_start_fetches_missing_and_short_files_and_a_damaged_end() {
    let (disk, bucket, log) = backed_up(24);
    disk.remove_file(&segment(&log, 0)).unwrap();
    disk.overwrite(&segment(&log, 7), disk.contents(&segment(&log, 7)).unwrap()[..5000].to_vec());
    flip(&disk, &segment(&log, 21), 5600);
    flip(&disk, &format!("channels/{}/meta", log.id()), 50);
    Owner::start(&disk, &bucket.options()).unwrap().close();
    assert_eq!((stored(&disk), stored(&bucket.restored())), (records(0..24), records(0..24)));
}

// NC-BKT-042
#[test]
fn damage_in_an_old_segment_does_not_spread_and_is_mended() {
    let (disk, bucket, log) = backed_up(24);
    flip(&disk, &segment(&log, 7), 5000);
    for _ in 0..3 {
        Owner::start(&disk, &bucket.options()).unwrap().close();
    }
    assert!(mend(Arc::new(disk.clone()), Arc::new(bucket), &mut |_| ()).unwrap().fetched_bytes > 0);
    disk.lose_all();
    assert_eq!(stored(&disk), records(0..24));
}

fn reports(disk: &SimDisk) -> Vec<VerifyReport> {
    let mut reports = Vec::new();
    verify(disk, &[name("a")], |report| reports.push(report), |_| ()).unwrap();
    reports
}

// NC-BKT-072
#[test]
fn a_repair_replaces_segments_that_were_damaged_before_their_upload() {
    // The head, the first batch and a later one of a closed segment, and a batch of the newest.
    for (base, at) in [(7, 20), (7, 4300), (7, 5600), (21, 5000)] {
        let (disk, bucket) = (sim_disk(1), Memory::default());
        let store = open(&disk);
        let log = send(&store, 0..24);
        store.close();
        flip(&disk, &segment(&log, base), at);
        Owner::start(&disk, &bucket.options()).unwrap().close();
        let copy = sim_disk(2);
        let follower =
            Replica::start(Arc::new(copy.clone()), &bucket.options().mode(BucketMode::Safe)).unwrap();
        let has_segment = || {
            copy.contents(&segment(&log, base)).is_some_and(|copied| {
                let own = disk.contents(&segment(&log, base)).unwrap();
                copied.get(..4096) == own.get(..4096)
            })
        };
        until(has_segment);

        for _ in 0..2 {
            mend(Arc::new(disk.clone()), Arc::new(bucket.clone()), &mut |_| ()).unwrap();
            repair(&disk, &[], false, |_| (), |_| ()).unwrap();
        }
        disk.lose_all();
        let repaired = reports(&disk);
        assert!(repaired[0].is_intact());
        for _ in 0..2 {
            Owner::start(&disk, &bucket.options()).unwrap().close();
            assert_eq!((reports(&disk), reports(&bucket.restored())), (repaired.clone(), repaired.clone()));
            // A running follower notices a segment that has become shorter.
            if at == 4300 {
                until(has_segment);
            }
        }
        assert!(
            !disk.list("replica").unwrap().iter().any(|name| name.ends_with(".repaired") || name == "mended")
        );
        drop(follower);
    }
}

// NC-BKT-072
#[test]
fn a_repair_without_a_mend_leaves_the_intact_copy_in_the_bucket() {
    let (disk, bucket, log) = backed_up(24);
    disk.overwrite(&segment(&log, 7), vec![0; 5000]);
    repair(&disk, &[], false, |_| (), |_| ()).unwrap();
    Owner::start(&disk, &bucket.options()).unwrap().close();
    assert_eq!(stored(&bucket.restored()), records(0..24));
}

#[test]
fn verify_names_the_evicted_records_that_it_leaves_out() {
    let (disk, bucket, log) = backed_up(24);
    disk.remove_file(&segment(&log, 0)).unwrap();
    assert_eq!(reports(&disk)[0].unchecked, None);
    let owner = Owner::start(&disk, &bucket.options().local_size(0)).unwrap();
    until(|| disk.contents(&segment(&log, 14)).is_none());
    owner.close();
    assert_eq!(reports(&disk)[0].unchecked, Some((Offset(0), Offset(21))));
}

// NC-BKT-073
#[test]
fn a_first_upload_goes_on_after_each_kill() {
    let (mut disk, bucket) = (sim_disk(1), Memory::default());
    let store = open(&disk);
    send(&store, 0..300);
    store.close();
    let (options, now) = (bucket.options().scaled(1024, 1000), netchan_proto::Instant(0));
    let data = || bucket.objects().keys().filter(|name| name.starts_with("data")).count();
    for run in 1..=2 {
        let (replica, mut engine) =
            Replica::simulate(Arc::new(disk.clone()), &options, [run; 16], Box::new(|| ()), now).unwrap();
        let mut store = None;
        while data() < 15 * usize::from(run) {
            engine.step(now);
            if let Some((id, request)) = engine.poll_request(now) {
                let (sender, reply) = std::sync::mpsc::channel();
                bucket.send(request, Box::new(move |reply| sender.send(reply).unwrap()));
                engine.handle_reply(id, reply.recv().unwrap(), now);
            }
            if store.is_none() && replica.role() == BucketRole::Owner {
                store = Some(replica.open_store(StoreOptions::default()).unwrap());
            }
        }
        disk = disk.fork(run.into());
        disk.kill();
    }
    let owner = Owner::start(&disk, &options).unwrap();
    owner.uploaded();
    let status = owner.replica.status();
    assert!(status.uploaded_bytes < status.local_bytes * 2 / 3, "{status:?}");
    owner.close();
    for _ in 0..3 {
        Owner::start(&disk, &options).unwrap().close();
    }
    assert_eq!(stored(&bucket.restored()), records(0..300));
    assert!(disk.contents("replica/stored").is_none());
}

// NC-BKT-041 NC-BKT-030
#[test]
fn what_was_deleted_without_the_bucket_leaves_it() {
    let (disk, bucket, _) = backed_up(200);
    bucket.objects().insert("data/notes.txt".to_owned(), "not ours".into());
    let store = open(&disk);
    store.delete(&name("a")).unwrap();
    send(&store, 500..501);
    store.close();
    for _ in 0..2 {
        Owner::start(&disk, &bucket.options()).unwrap().close();
    }
    assert_eq!(stored(&bucket.restored()), records(500..501));
    let mut left = disk.list("replica").unwrap();
    left.retain(|name| !name.ends_with(".sent"));
    assert_eq!(left, ["link"]);
    let objects = bucket.objects();
    assert!(objects.values().map(Bytes::len).sum::<usize>() < 40_000, "{:?}", objects.keys());
    assert!(objects.contains_key("data/notes.txt"));
}

// NC-BKT-040
#[test]
fn evicted_segments_are_read_from_the_bucket_and_an_outage_is_no_gap() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let owner = Owner::start(&disk, &bucket.options().local_size(30_000)).unwrap();
    send(&owner.store, 0..300);
    until(|| owner.replica.status().local_bytes <= 30_000);
    owner.close();
    assert!(matches!(try_open(&disk), Err(StoreError::NeedsBucket { .. })));

    let owner = Owner::start(&disk, &bucket.options().local_size(30_000)).unwrap();
    let log = send(&owner.store, 0..0);
    assert!(disk.list(&format!("channels/{}", log.id())).unwrap().len() <= 5);
    log.truncate_before(Offset(1)).unwrap();
    bucket.set_away(true);
    assert!(
        matches!(log.read(Offset(1), 1), Err(LogError::Io { source, .. }) if source.kind() == ErrorKind::TimedOut)
    );
    bucket.set_away(false);
    until(|| log.read(Offset(1), 1).is_ok());
    assert_eq!(texts(&log), records(1..300));
    log.truncate_before(Offset(100)).unwrap();
    owner.close();
    bucket.restore(&disk).unwrap();
    assert_eq!(stored(&disk), records(100..300));
}

#[test]
fn eviction_frees_the_volume_and_a_lack_of_space_removes_nothing_that_is_evicted() {
    let disk = sim_disk(1);
    let owner = Owner::start(&disk, &Memory::default().options().local_size(0)).unwrap();
    let log = send(&owner.store, 0..60);
    until(|| owner.replica.status().local_bytes < 13_000 && disk.open_files() == 2);
    disk.set_capacity(10 << 20);
    log.set_retention(Retention { min_free: Some(1 << 30), ..Retention::default() }).unwrap();
    assert_eq!(texts(&log), records(0..60));
}

#[test]
fn a_backup_that_is_larger_than_the_disk_is_served_also_after_a_restore_has_filled_it() {
    let ((_, bucket, _), disk) = (backed_up(1000), sim_disk(2));
    disk.set_capacity(400_000);
    assert!(matches!(refusal(bucket.restore(&disk)), BucketError::Disk(_)));
    Restore::new(bucket.clone()).newest().onto(Arc::new(disk.clone()), &mut |_| ()).unwrap();
    for end in [1001, 1002] {
        let owner = Owner::start(&disk, &bucket.options()).unwrap();
        assert_eq!(texts(&send(&owner.store, end - 1..end)), records(0..end));
        owner.close();
        assert!(matches!(refusal(bucket.restore(&disk)), BucketError::Disk(_)));
    }
}

#[test]
fn entries_are_written_while_retention_is_faster_than_the_upload() {
    let (bucket, now) = (Memory::default(), netchan_proto::Instant(0));
    let (disk, options) = (Arc::new(sim_disk(1)), bucket.options().scaled(512, 1000));
    let (replica, mut engine) = Replica::simulate(disk, &options, [1; 16], Box::new(|| ()), now).unwrap();
    let mut answer_one = || {
        engine.step(now);
        if let Some((id, request)) = engine.poll_request(now) {
            let (sender, reply) = std::sync::mpsc::channel();
            bucket.send(request, Box::new(move |reply| sender.send(reply).unwrap()));
            engine.handle_reply(id, reply.recv().unwrap(), now);
        }
    };
    (0..20).for_each(|_| answer_one());
    let store = replica.open_store(StoreOptions::default()).unwrap();
    for end in (30..3000).step_by(30) {
        send(&store, end - 30..end).truncate_before(Offset(u64::from(end) - 30)).unwrap();
        answer_one();
    }
    assert_eq!(stored(&bucket.restored()).len(), 30);
}

#[test]
fn a_mend_beside_evicted_segments_fills_a_hole_and_changes_nothing_else() {
    let (disk, bucket, log) = backed_up(40);
    Owner::start(&disk, &bucket.options().local_size(u64::MAX)).unwrap().close();
    disk.remove_file(&segment(&log, 0)).unwrap();
    let files = || disk.list(&format!("channels/{}", log.id())).unwrap().into_iter().collect::<BTreeSet<_>>();
    let before = files();
    disk.remove_file(&segment(&log, 14)).unwrap();
    mend(Arc::new(disk.clone()), Arc::new(bucket), &mut |_| ()).unwrap();
    assert_eq!(files(), before);
}

#[test]
fn an_owner_notices_that_its_objects_were_deleted() {
    let bucket = Memory::default();
    let owner = Owner::start(&sim_disk(1), &bucket.options().scaled(1024, 2)).unwrap();
    bucket.objects().clear();
    until(|| {
        send(&owner.store, 0..1);
        owner.replica.status().error.is_some_and(|error| error.contains("missing"))
    });
}

#[test]
fn a_restore_of_many_channels_syncs_each_file_and_directory_once() {
    let bucket = Memory::default();
    let owner = Owner::start(&sim_disk(1), &bucket.options()).unwrap();
    let names: Vec<_> = (0..200).map(|at| name(&format!("c{at}"))).collect();
    for name in &names {
        append(&owner.store.create_or_open(name, &small(Durability::Sync)).unwrap(), "x");
    }
    owner.close();
    let disk = sim_disk(2);
    bucket.restore(&disk).unwrap();
    let entries = |log: &String| 1 + disk.list(&format!("channels/{log}")).unwrap().len() as u64;
    let needed: u64 = disk.list("channels").unwrap().iter().map(entries).sum();
    assert!(disk.syncs() < needed + 20, "{} syncs for {needed}", disk.syncs());
    disk.lose_all();
    let store = open(&disk);
    assert!(names.iter().all(|name| texts(&store.open_existing(name).unwrap().unwrap()) == ["x"]));
}

also_under_windows_rules!(
    a_start_fetches_missing_and_short_files_and_a_damaged_end,
    damage_in_an_old_segment_does_not_spread_and_is_mended,
    what_was_deleted_without_the_bucket_leaves_it,
    evicted_segments_are_read_from_the_bucket_and_an_outage_is_no_gap,
);
