//! Nodes whose bucket is far or slow, or whose disk is, in virtual time.

use std::collections::VecDeque;
use std::sync::mpsc;

use netchan_proto::Instant;
use netchan_proto::bucket::{Chain, Change, Extent, FileName, Object, Stage};
use netchan_store::bucket::{BucketMode, BucketRole};
use netchan_store::disk::Disk;

use super::*;

const TAKEOVER: Option<Duration> = Some(Duration::from_secs(5));
const STEP: Duration = Duration::from_millis(20);

fn ask(bucket: &Memory, request: Request) -> Reply {
    let (done, reply) = mpsc::channel();
    bucket.send(request, Box::new(move |reply| done.send(reply).unwrap()));
    reply.recv().unwrap()
}

/// Appends a byte to a segment: in the entry itself, and every other time in a data object.
fn upload(owner: &mut Chain, bucket: &Memory, now: Instant) {
    let (file, data) = (FileName::parse("state/00000000000000000000.log").unwrap(), Bytes::from_static(b"x"));
    let (pos, number) = (owner.manifest().len_of(file), owner.manifest().number + 1);
    let append = |object| {
        vec![Change::Append(
            file,
            Extent { pos, len: 1, hash: Extent::hash_of(b"x"), object, offset: 0, object_len: 1 },
        )]
    };
    match owner.stage() {
        Stage::CaughtUp => owner.claim([1; 16], TAKEOVER, now),
        Stage::Idle if number % 2 == 0 => owner.append(append(Object::Entry(number)), data, TAKEOVER, now),
        Stage::Idle => {
            owner.store(number, data, now);
            owner.append(append(Object::Data { term: 1, number }), Bytes::new(), TAKEOVER, now);
        }
        _ => {}
    }
    while let Some((id, request)) = owner.poll_request(now) {
        owner.handle_reply(id, ask(bucket, request), now);
    }
}

#[test]
fn a_far_follower_keeps_up_with_fifty_entries_a_second_and_tells_its_lag() {
    let (bucket, mut now) = (Memory::default(), Instant(0));
    let mut owner = Chain::new(Some([1; 16]), now);
    let (disk, options) = (Arc::new(SimDisk::new(1)), bucket.options().mode(BucketMode::Safe));
    let (follower, mut engine) = Replica::simulate(disk, &options, [2; 16], Box::new(|| ()), now).unwrap();
    let (mut replies, death) = (VecDeque::<(Instant, _, _)>::new(), now.plus(Duration::from_secs(300)));
    let mut longest_lag = Duration::ZERO;
    while follower.role() != BucketRole::Owner {
        now = now.plus(STEP);
        assert!(now.since(death) <= Duration::from_secs(7), "{:?}", follower.status());
        if now < death {
            upload(&mut owner, &bucket, now);
        }
        while replies.front().is_some_and(|(due, ..)| *due <= now) {
            let (_, id, reply) = replies.pop_front().unwrap();
            engine.handle_reply(id, reply, now);
        }
        engine.step(now).unwrap();
        while let Some((id, request)) = engine.poll_request(now) {
            replies.push_back((now.plus(Duration::from_millis(200)), id, ask(&bucket, request)));
        }
        let status = follower.status();
        if status.role == BucketRole::Follower {
            // Each entry after the claim has one byte.
            assert_eq!(status.fetched_bytes + status.lag_bytes, status.entry - 1, "{status:?}");
            assert!(owner.manifest().number - status.entry < 100, "{status:?}");
            longest_lag = longest_lag.max(status.lag);
        }
    }
    assert!(now.since(death) >= TAKEOVER.unwrap() && longest_lag >= Duration::from_millis(400));
}

// NC-BKT-027
#[test]
fn an_entry_without_an_answer_is_sent_again_and_the_first_outcome_counts() {
    for answered in [0, 1] {
        let (bucket, start) = (Memory::default(), Instant(0));
        let mut owner = Chain::new(Some([1; 16]), start);
        while owner.stage() != Stage::Idle {
            upload(&mut owner, &bucket, start);
        }
        owner.append(Vec::new(), Bytes::new(), TAKEOVER, start);
        let first = owner.poll_request(start).unwrap();
        let later = start.plus(Duration::from_secs(2));
        assert_eq!((owner.poll_request(start), owner.deadline()), (None, Some(later)));
        let mut attempts = [first, owner.poll_request(later).unwrap()];
        assert_eq!(attempts[0].1, attempts[1].1);

        attempts.rotate_left(answered);
        for (id, request) in attempts {
            owner.handle_reply(id, ask(&bucket, request), later);
            assert_eq!((owner.stage(), owner.manifest().number, owner.is_busy()), (Stage::Idle, 2, false));
        }
    }
}

// NC-BKT-045
#[test]
fn the_time_that_a_disk_takes_is_no_wait_for_the_bucket() {
    let (_, bucket, _) = backed_up(30);
    let (disk, options) = (SimDisk::new(1), bucket.options().mode(BucketMode::Safe));
    let mut now = Instant(0);
    // A directory that has the bucket's files, so that it is still starting while it fetches what it has lost.
    bucket.restore(&disk).unwrap();
    let log = disk.list("channels").unwrap().remove(0);
    disk.overwrite(&format!("channels/{log}/00000000000000000000.log"), Vec::new());
    let (replica, mut engine) =
        Replica::simulate(Arc::new(disk.clone()), &options, [2; 16], Box::new(|| ()), now).unwrap();
    let mut slow_steps = 0;
    while replica.role() == BucketRole::Starting {
        let syncs = disk.syncs();
        engine.step(now);
        let is_slow = disk.syncs() > syncs;
        slow_steps += u32::from(is_slow);
        now = now.plus(if is_slow { Duration::from_secs(100) } else { STEP });
        // One failure after such a step is no reason to give up either.
        bucket.set_away(is_slow);
        while let Some((id, request)) = engine.poll_request(now) {
            engine.handle_reply(id, ask(&bucket, request), now);
        }
    }
    assert_eq!(replica.role(), BucketRole::Owner, "{:?}", replica.status());
    assert!(slow_steps >= 2);
}

// NC-BKT-032 NC-BKT-033
#[test]
fn an_idle_bucket_loses_deleted_records_and_survives_damage_to_either_checkpoint() {
    let (disk, bucket, _) = backed_up(20);
    let mut now = Instant(0);
    let (replica, mut engine) =
        Replica::simulate(Arc::new(disk), &bucket.options(), [2; 16], Box::new(|| ()), now).unwrap();
    let mut run = |minutes: u32| {
        for _ in 0..minutes * 60 {
            now = now.plus(Duration::from_secs(1));
            engine.step(now);
            while let Some((id, request)) = engine.poll_request(now) {
                engine.handle_reply(id, ask(&bucket, request), now);
            }
        }
    };
    let has_secret = || bucket.objects().values().any(|bytes| bytes.windows(6).any(|part| part == b"secret"));
    run(1);
    let store = replica.open_store(StoreOptions::default()).unwrap();
    let log = store.create_or_open(&name("b"), &small(Durability::Sync)).unwrap();
    append(&log, "secret");
    log.sync().unwrap();
    // These records get into the same object, and fill most of it.
    let other = store.create_or_open(&name("c"), &small(Durability::Sync)).unwrap();
    append(&other, &"stays ".repeat(100));
    other.sync().unwrap();
    run(11);
    assert!(has_secret());
    store.delete(&name("b")).unwrap();
    run(21);
    assert!(!has_secret());
    run(30);
    let requests = replica.status().requests;
    run(60);
    assert_eq!(replica.status().requests, requests);

    let objects = bucket.objects().clone();
    let checkpoints: Vec<_> = objects.keys().filter(|name| name.starts_with("checkpoint")).collect();
    assert_eq!(checkpoints.len(), 2);
    for (checkpoint, is_needed) in checkpoints.into_iter().zip([false, true]) {
        let damaged = Memory { objects: Arc::new(Mutex::new(objects.clone())), ..Memory::default() };
        damaged.objects().insert(checkpoint.clone(), "damaged".into());
        let (disk, restored) = damaged.restore_with(Restore::take_over).unwrap();
        assert_eq!((restored.damaged.contains(checkpoint), restored.is_whole()), (is_needed, true));
        Owner::start(&disk, &damaged.options()).unwrap().close();
        assert_eq!(stored(&damaged.restored()), records(0..20));
        damaged.objects().clone_from(&objects);
        damaged.objects().remove(checkpoint);
        assert_eq!(stored(&damaged.restored()), records(0..20));
    }
}
