//! Safe mode: what waits for the bucket, and who takes over.

use netchan_proto::bucket::Object;
use netchan_proto::wire::{Lookup, Select};
use netchan_proto::{Keys, Offset, Settings};
use netchan_store::LogError;
use netchan_store::bucket::{BucketMode, BucketRole};
use netchan_store::disk::Disk;

use super::*;
use crate::rig::{HandClock, durable, segment, sim_disk, try_open};

const HOUR: Duration = Duration::from_secs(3600);

fn safe(bucket: &Memory, takeover: Duration) -> BucketOptions {
    bucket.options().mode(BucketMode::Safe).takeover(takeover)
}

// NC-BKT-024
#[test]
fn records_of_many_logs_wait_for_the_bucket_and_share_its_entries() {
    let bucket = Memory::default();
    let owner = Owner::start(&sim_disk(1), &safe(&bucket, HOUR)).unwrap();
    let create = |at| owner.store.create_or_open(&name(&format!("c{at}")), &small(Durability::Sync)).unwrap();
    let logs: Vec<Log> = (0..100).map(create).collect();
    bucket.set_away(true);
    let before = owner.replica.status().journal_puts;
    for log in &logs {
        append(log, "x");
    }
    until(|| logs.iter().all(|log| log.written() == Offset(1)));
    assert!(logs.iter().all(|log| (log.durable(), log.visible()) == (Offset(0), Offset(0))));
    bucket.set_away(false);
    logs.iter().for_each(|log| durable(log, Offset(1)));
    assert!(owner.replica.status().journal_puts <= before + 3);
}

// NC-BKT-025 NC-BKT-044 NC-BKT-040
#[test]
fn an_owner_that_was_cut_off_acknowledges_nothing_and_sets_its_records_aside() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let first = Owner::start(&disk, &safe(&bucket, Duration::from_millis(200))).unwrap();
    send(&first.store, 0..2);
    bucket.set_away(true);
    until(|| first.replica.role() == BucketRole::CutOff);
    let log = send(&first.store, 0..0);
    append(&log, "never acknowledged");
    let second = Owner::start(&sim_disk(2), &safe(&bucket.for_another_node(), HOUR)).unwrap();
    send(&second.store, 2..4);
    bucket.set_away(false);
    assert!(log.sync().is_err() && log.durable() == Offset(2));
    first.store.close();
    assert_eq!(refusal(first.replica.close()), BucketError::Replaced);
    assert!(matches!(try_open(&disk), Err(StoreError::NeedsBucket { .. })));

    second.close(); // so the next one need not wait for an hour
    assert_eq!(texts(&send(&Owner::start(&disk, &safe(&bucket, HOUR)).unwrap().store, 4..5)), records(0..5));
    let dir = format!("channels/{}", log.id());
    let aside = disk.list(&dir).unwrap().into_iter().find(|name| name.ends_with(".bad")).unwrap();
    assert!(
        String::from_utf8_lossy(&disk.contents(&format!("{dir}/{aside}")).unwrap())
            .contains("never acknowledged")
    );
}

// NC-BKT-026
#[test]
fn an_owner_that_wakes_up_answers_lookups_only_after_the_bucket_has_confirmed_it() {
    for is_replaced in [false, true] {
        // The bucket's thread has a clock of its own, and so notices nothing of the pause.
        let (bucket, clock) = (Memory::default(), HandClock::default());
        let options = safe(&bucket, HOUR).clock(Arc::new(clock.clone()));
        let first = Owner::start(&sim_disk(1), &options).unwrap();
        let indexed = Settings::default().keys(Keys::Indexed);
        let log = first.store.create_expiring(&name("a"), &small(Durability::Sync), &indexed).unwrap();
        let asked = Lookup::new(name("a"), Select::Newest("key".into()));
        until(|| log.lookup(&asked).unwrap().is_some() && log.try_lookup(&asked).is_some());

        clock.set(2 * i64::try_from(HOUR.as_nanos()).unwrap());
        assert!(first.replica.role() == BucketRole::Owner && log.try_lookup(&asked).is_none());
        if is_replaced {
            let mut names =
                (first.replica.status().entry + 1..).map(|number| Object::Entry(number).to_string());
            let mut objects = bucket.objects();
            let next = names.find(|name| !objects.contains_key(name));
            objects.insert(next.unwrap(), "the claim of another node".into());
        }
        let answer = std::thread::scope(|scope| {
            let waiting = scope.spawn(|| log.lookup(&asked));
            append(&log, "an entry follows");
            waiting.join().unwrap()
        });
        assert_eq!(matches!(answer, Err(LogError::NotOwner)), is_replaced, "{answer:?}");
        assert_eq!(answer.is_ok(), !is_replaced);
    }
}

// NC-BKT-025
#[test]
fn nobody_takes_a_backup_over_until_its_owner_has_changed_to_safe_mode() {
    let (disk, bucket, _) = backed_up(2);
    send(&open(&disk), 2..20);
    let follower = Replica::start(Arc::new(sim_disk(2)), &safe(&bucket, Duration::ZERO)).unwrap();
    until(|| follower.status().error.is_some());
    let requests = follower.status().requests;
    until(|| follower.status().requests > requests + 1);
    assert_eq!(follower.role(), BucketRole::Follower);
    Owner::start(&disk, &safe(&bucket, HOUR)).unwrap().close();
    assert_eq!(texts(&send(&follower.open_store(StoreOptions::default()).unwrap(), 0..0)), records(0..20));
}

// NC-BKT-028
#[test]
fn a_bucket_keeps_its_mode_and_its_takeover_time_until_others_are_given() {
    let (disk, bucket, _) = backed_up(1);
    let run = |disk: &SimDisk, options: &BucketOptions| {
        let owner = Owner::start(disk, options).unwrap();
        let mode = owner.replica.status().mode;
        owner.close();
        (mode, super::history::last_entry(&bucket).takeover)
    };
    assert_eq!(run(&disk, &bucket.options()), (BucketMode::Backup, None));
    assert_eq!(run(&disk, &safe(&bucket, HOUR)), (BucketMode::Safe, Some(HOUR)));
    for disk in [&disk, &sim_disk(2), &bucket.restored()] {
        assert_eq!(run(disk, &bucket.options()), (BucketMode::Safe, Some(HOUR)));
    }
    let disk = bucket.restored();
    assert_eq!(run(&disk, &bucket.options().mode(BucketMode::Backup)), (BucketMode::Backup, None));
    assert_eq!(run(&disk, &bucket.options()), (BucketMode::Backup, None));
}

// NC-BKT-028
#[test]
fn a_node_that_is_given_no_mode_acknowledges_nothing_that_a_safe_bucket_lacks() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    Owner::start(&disk, &safe(&bucket, HOUR)).unwrap().close();
    let owner = Owner::start(&disk, &bucket.options()).unwrap();
    let log = send(&owner.store, 0..2);
    bucket.set_away(true);
    append(&log, "x");
    until(|| log.written() == Offset(3));
    assert_eq!((log.durable(), stored(&bucket.restored())), (Offset(2), records(0..2)));
    bucket.set_away(false);
    owner.close();

    // Nor does it start as a backup while it cannot ask the bucket, also after a restore.
    let own = disk.fork(2);
    bucket.restore(&own).unwrap();
    for disk in [disk, own, bucket.restored()] {
        let mut now = netchan_proto::Instant(0);
        let (replica, mut engine) =
            Replica::simulate(Arc::new(disk), &bucket.options(), [2; 16], Box::new(|| ()), now).unwrap();
        while let Some(next) = engine.step(now) {
            assert_eq!(replica.role(), BucketRole::Starting);
            while engine.poll_request(now).is_some() {}
            now = next;
        }
        assert_eq!(replica.role(), BucketRole::Failed);
    }
}

// NC-BKT-028
#[test]
fn a_change_to_safe_mode_outlasts_a_stop_before_the_first_upload() {
    let (disk, bucket, _) = backed_up(2);
    let replica = Replica::start(Arc::new(disk.clone()), &safe(&bucket, HOUR)).unwrap();
    until(|| replica.role() == BucketRole::Owner);
    replica.close().unwrap();
    assert_eq!(super::history::last_entry(&bucket).takeover, None);
    assert_eq!(Owner::start(&disk, &bucket.options()).unwrap().replica.status().mode, BucketMode::Safe);
}

#[test]
fn an_owner_that_cannot_read_its_records_leaves_the_bucket_to_a_follower() {
    let (disk, bucket) = (sim_disk(1), Memory::default());
    let first = Owner::start(&disk, &safe(&bucket, Duration::from_millis(200))).unwrap();
    let log = send(&first.store, 0..2);
    disk.remove_file(&segment(&log, 0)).unwrap();
    append(&log, "never acknowledged");
    assert!(log.sync().is_err());
    assert_eq!(
        texts(&send(&Owner::start(&sim_disk(2), &safe(&bucket, HOUR)).unwrap().store, 0..0)),
        records(0..2)
    );
}

also_under_windows_rules!(an_owner_that_was_cut_off_acknowledges_nothing_and_sets_its_records_aside,);
