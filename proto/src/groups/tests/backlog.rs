//! Jobs that wait for their key or their time, and the limits of their memory.

use super::*;
use crate::limits::{MAX_GROUP_MEMORY, MAX_GROUP_RUNS};

/// Adds keys as long as the group wants them, up to `end`.
fn add_keys(group: &mut Group, end: u64, key: impl Fn(u64) -> u64) {
    while let Some(from) = group.wants_keys().filter(|from| from.0 < end) {
        let to = end.min(from.0 + 1024);
        group.add((from.0..to).map(|at| (Offset(at), Some(key(at)))), Offset(to));
    }
}

// NC-WRK-013
#[test]
fn the_backlog_of_a_key_is_passed_only_for_a_worker_with_room() {
    let (mut group, key) = (Group::new(Assign::ByKey, Offset(0)), |at| at / 100_000);
    let worker = group.join(options("a", 1));
    add_keys(&mut group, 100_001, key);
    assert_eq!(group.next(), Offset(8192));
    group.set_room(worker, 2);
    add_keys(&mut group, 100_001, key);
    assert_eq!(take(&mut group, worker, 100_001), [(0, 1), (100_000, 1)]);
    assert!(group.keys.memory() < 1000 && group.jobs.len() == 2);

    assert_eq!(group.skip_to(Offset(99_990)), Some(Offset(1)));
    group.check();
    assert!(group.answer(worker, 0, 0, Answer::Done, NOW));
    assert_eq!(take(&mut group, worker, 100_001), [(99_990, 1)]);
}

// NC-WRK-013
#[test]
#[ignore = "slow"]
fn a_group_looks_no_further_at_its_limits() {
    let mut group = Group::new(Assign::ByKey, Offset(0));
    group.join(options("a", 3));
    add_keys(&mut group, 3 << 20, |at| at % 2);
    assert_eq!(group.next().0, MAX_GROUP_MEMORY as u64 / 32);
    assert!(group.fill_percent() >= 100);

    let mut group = Group::new(Assign::Any, Offset(0));
    let worker = group.join(options("a", 1));
    while let [(number, _)] = take(&mut group, worker, 1 << 20)[..] {
        match number % 2 {
            0 => group.postpone(worker, number, Timestamp(1), NOW, Timestamp(0)),
            _ => assert!(group.answer(worker, number, 0, Answer::Done, after(1))),
        }
    }
    assert_eq!(group.counts().waiting, MAX_GROUP_RUNS as u64);
    assert_eq!(group.fill_percent(), 100);
    let saved = group.save(NOW, Timestamp(0));
    let mut restored = Group::restore(Assign::Any, Offset(0), &saved, RestoredAt::default()).unwrap();
    let other = restored.join(options("a", 1));
    assert_eq!(take(&mut restored, other, 1 << 20), [(0, 1)]);
    group.release_due(NOW, Timestamp(1));
    assert_eq!((group.jobs.len(), take(&mut group, worker, 1 << 20)), (MAX_GROUP_JOBS, vec![(0, 1)]));
}

// NC-WRK-086
#[test]
fn a_postponed_job_keeps_its_attempts_and_its_place_in_its_key() {
    for is_deleted in [false, true] {
        let (mut group, due) = (Group::new(Assign::ByKey, Offset(0)), Timestamp(5_000_000_000));
        let worker = group.join(options("a", 1));
        add_keys(&mut group, 2, |_| 7);
        take(&mut group, worker, 2);
        group.postpone(worker, 0, due, NOW, Timestamp(0));
        assert_eq!((take(&mut group, worker, 2), group.deadline(worker)), (vec![], Some(after(5))));
        group.handle_timeout(worker, after(5));
        assert!(group.has_jobs(worker, Offset(2)));
        if is_deleted {
            assert_eq!(group.skip_to(Offset(1)), Some(Offset(0)));
        }
        group.release_due(after(5), due);
        assert_eq!(take(&mut group, worker, 2), [(is_deleted.into(), 1)]);
        group.check();
    }
}
