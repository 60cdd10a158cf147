//! Jobs whose worker is lost: their keys, and their neighbours.

use super::*;

fn by_key(max_attempts: u32) -> (Group, WorkerId) {
    let mut group = Group::new(Assign::ByKey, Offset(0));
    let worker = group.join(WorkerOptions { max_attempts, ..options("a", 1) });
    group.add([0, 1].map(|at| (Offset(at), Some(7))), Offset(2));
    assert_eq!(take(&mut group, worker, 2), [(0, 1)]);
    (group, worker)
}

fn restored(group: &Group, at: RestoredAt) -> Group {
    Group::restore(group.assign(), group.position(), &group.save(at.now, at.wall), at).unwrap()
}

fn gets_at(group: &mut Group, second: u64, job: (u64, u32)) {
    let other = group.join(options("b", 1));
    group.add([0, 1].map(|at| (Offset(at), Some(7))), Offset(2));
    assert_eq!(take_at(group, other, 2, Instant(after(second).0 - 1)), []);
    assert_eq!(take_at(group, other, 2, after(second)), [job]);
}

// NC-WRK-083
#[test]
fn a_key_waits_until_its_lost_worker_has_stopped() {
    let (mut group, worker) = by_key(3);
    gets_at(&mut restored(&group, RestoredAt::default()), 6, (0, 2));
    group.leave(worker, true, after(2));
    let at = RestoredAt {
        now: after(3),
        uptime: Duration::MAX,
        lost: group.lost_at(after(2)),
        ..RestoredAt::default()
    };
    gets_at(&mut restored(&group, at), 8, (0, 2));
    gets_at(&mut group, 8, (0, 2));

    let (mut group, worker) = by_key(1);
    group.handle_timeout(worker, after(10));
    let dead = group.take_dead().unwrap();
    group.buried(dead.number);
    gets_at(&mut group, 16, (1, 1));
}

// NC-WRK-084
#[test]
fn only_the_job_that_kills_its_workers_is_dead() {
    for (max_attempts, restarts) in [(1, false), (1, true), (3, false), (3, true)] {
        let (mut group, mut dead) = (Group::new(Assign::Any, Offset(0)), Vec::new());
        for now in (0..9).map(|round| after(10 * round)) {
            let worker = group.join(WorkerOptions { max_attempts, ..options("a", 4) });
            loop {
                let jobs = take_at(&mut group, worker, 9, now);
                if jobs.is_empty() || jobs.iter().any(|(number, _)| *number == 2) {
                    break;
                }
                jobs.iter().for_each(|job| assert!(group.answer(worker, job.0, 0, Answer::Done, now)));
            }
            while let Some(job) = group.take_dead() {
                group.buried(job.number);
                dead.push((job.number, job.attempts));
            }
            group.check();
            group.leave(worker, true, now);
            if restarts {
                group = restored(&group, RestoredAt { now, ..RestoredAt::default() });
            }
        }
        assert_eq!((dead, group.counts().done), (vec![(2, max_attempts.max(2))], 8));
    }
}

// NC-WRK-084
#[test]
fn a_job_that_must_run_alone_goes_to_the_first_worker_without_others() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [lost, busy, idle] =
        ["a", "b", "c"].map(|name| group.join(WorkerOptions { max_attempts: 2, ..options(name, 4) }));
    take(&mut group, lost, 1);
    take(&mut group, busy, 2);
    lose(&mut group, lost, NOW);
    assert_eq!(take(&mut group, busy, 3), []);
    assert!(group.has_jobs(idle, Offset(2)));
    assert_eq!(take(&mut group, idle, 3), [(0, 2)]);
    assert_eq!(take(&mut group, busy, 3), [(2, 1)]);
}
