mod attempts;
mod backlog;
mod clocks;
mod lost;
mod random;
mod returning;

use super::*;
use crate::limits::{MAX_GROUP_JOBS, RETURN_TIME};
use crate::types::Timestamp;

const NOW: Instant = Instant(0);

fn options(name: &str, room: u32) -> WorkerOptions {
    WorkerOptions { name: name.into(), room, lease: Duration::from_secs(10), max_attempts: 3 }
}

fn take(group: &mut Group, worker: WorkerId, end: u64) -> Vec<(u64, u32)> {
    take_at(group, worker, end, NOW)
}

fn take_at(group: &mut Group, worker: WorkerId, end: u64, now: Instant) -> Vec<(u64, u32)> {
    let mut jobs = Vec::new();
    group.take(worker, Offset(end), now, usize::MAX, &mut jobs);
    jobs.iter().map(|job| (job.number, job.attempt)).collect()
}

impl Group {
    /// What is stored agrees with the jobs.
    fn check(&self) {
        let known = self.jobs_in(..self.next).into_iter().map(|(number, job)| (number, self.to_store(&job)));
        let open = self.open.runs().flat_map(|(range, open)| range.map(move |number| (number, open)));
        let behind: BTreeSet<u64> =
            self.keys.behind().filter(|number| !self.jobs.contains_key(number)).collect();
        assert!(behind.iter().all(|number| self.open.get(*number).is_some()));
        let open =
            open.take_while(|(number, _)| *number < self.next).filter(|(number, _)| !behind.contains(number));
        let (open, postponed): (Vec<_>, Vec<_>) =
            open.partition(|(number, _)| self.jobs.contains_key(number));
        assert!(open.into_iter().eq(known));
        assert_eq!(postponed.len(), self.schedule.len());
        assert!(self.next >= self.seen || self.open.get(self.next).is_some());
        assert_eq!(self.jobs_in(UNSTORED..).len(), self.unstored);
        let mut held = 0;
        for (number, job) in &self.jobs {
            if let State::Held { by, until, .. } = job.state {
                held += 1;
                let worker = self.workers.get(by).expect("a worker");
                assert!(worker.has(*number, until), "{number}: {job:?}");
            }
        }
        assert_eq!(held, self.workers.held(), "workers hold nothing else");
    }
}

fn after(seconds: u64) -> Instant {
    NOW.plus(Duration::from_secs(seconds))
}

/// `worker` is lost and does not come back.
fn lose(group: &mut Group, worker: WorkerId, now: Instant) {
    group.leave(worker, true, now);
    group.wake_delayed(now.plus(RETURN_TIME));
}

// NC-WRK-089
#[test]
fn a_room_over_the_limit_counts_as_the_limit() {
    for room in [5000, u64::MAX] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let worker = group.join(options("w", 1));
        group.set_room(worker, room);
        assert_eq!(take(&mut group, worker, 10_000).len(), 4096);
    }
}

#[test]
fn a_group_frees_the_memory_of_finished_jobs() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let calls: Vec<u64> = (0..MAX_GROUP_JOBS).map(|_| group.call(None)).collect();
    calls.into_iter().for_each(|call| group.cancel(call));
    assert!(group.jobs.capacity() <= MAX_GROUP_JOBS / 4);
}

#[test]
fn answers_that_come_together_have_the_effect_of_one_after_the_other() {
    let failed = Answer::Failed("why".into());
    let later = Answer::Later(Duration::from_secs(99));
    let answers = [(7, Answer::Done), (8, failed), (7, Answer::Done), (10, later), (9, Answer::Returned)];
    let [together, single] = [answers.len(), 1].map(|at_once| {
        let mut group = Group::new(Assign::Any, Offset(0));
        let worker = group.join(options("a", 1));
        for number in 0..7 {
            take(&mut group, worker, 20);
            assert!(group.answer(worker, number, 0, Answer::Done, NOW));
        }
        let mut late = Vec::new();
        for some in answers.chunks(at_once) {
            let some = some.iter().cloned().map(|(number, answer)| (Assigned { number, attempt: 1 }, answer));
            group.answer_all(worker, some, after(1), |number, accepted| {
                late.extend(accepted.is_none().then_some(number))
            });
            group.check();
        }
        assert_eq!((late, group.deadline(worker)), (vec![7], Some(after(11))));
        (group.save(after(1), Timestamp(0)), group.counts())
    });
    assert_eq!(together, single);
}

// NC-WRK-020
#[test]
fn each_job_goes_to_one_worker_with_room() {
    let mut group = Group::new(Assign::Any, Offset(5));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 2)));
    assert_eq!(take(&mut group, a, 10), [(5, 1), (6, 1)]);
    assert_eq!(take(&mut group, a, 10), []);
    assert_eq!(take(&mut group, b, 10), [(7, 1), (8, 1)]);
    assert!(group.answer(a, 6, 0, Answer::Done, NOW));
    assert_eq!(group.position(), Offset(5), "the first one is open");
    assert_eq!(take(&mut group, a, 10), [(9, 1)]);
    for (worker, number) in [(a, 5), (b, 7), (b, 8), (a, 9)] {
        assert!(!group.is_finished(Offset(10)));
        assert!(group.answer(worker, number, 0, Answer::Done, NOW));
    }
    assert!(group.is_finished(Offset(10)) && group.position() == Offset(10));
}

// NC-WRK-021
#[test]
fn jobs_of_a_lost_worker_and_those_without_an_answer_are_handed_out_again() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 4)));
    assert_eq!(take(&mut group, a, 2), [(0, 1), (1, 1)]);
    assert!(group.working(a, 1, 0, after(5)));
    assert_eq!(group.deadline(a), Some(after(10)));
    group.handle_timeout(a, after(10));
    assert_eq!(take_at(&mut group, b, 2, after(10)), [(0, 2)], "only the one without a new lease");
    assert!(!group.answer(a, 0, 0, Answer::Done, after(10)), "it belongs to b now");
    group.leave(a, true, after(10));
    assert_eq!(take_at(&mut group, b, 2, after(10)), [], "a may come back");
    assert_eq!(group.deadline(b).map(|at| at.since(after(10))), Some(RETURN_TIME));
    assert_eq!(take_at(&mut group, b, 2, after(11)), [(1, 2)]);
    assert!(group.answer(b, 1, 0, Answer::Returned, after(11)));
    assert_eq!(take_at(&mut group, b, 2, after(11)), [(1, 2)], "the attempt did not count");
}

/// A worker with this name and number joins.
fn join_as(group: &mut Group, name: &str, number: u64, room: u32) -> WorkerId {
    let worker = group.join(options(name, room));
    group.introduce(worker, number, 0, NOW);
    worker
}

// NC-WRK-016
#[test]
fn the_keys_of_a_worker_that_is_about_to_leave_go_to_others() {
    let mut group = Group::new(Assign::ByKey, Offset(0));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
    group.add((0..20).map(|at| (Offset(at), Some(at))), Offset(20));
    let held = take(&mut group, a, 20)[0].0;
    group.drain(a);
    loop {
        let jobs = take(&mut group, b, 20);
        if jobs.is_empty() {
            break;
        }
        jobs.iter().for_each(|(number, _)| assert!(group.answer(b, *number, 1, Answer::Done, NOW)));
    }
    assert!(group.answer(a, held, 1, Answer::Done, NOW) && group.is_finished(Offset(20)));
}

// NC-WRK-016
#[test]
fn a_worker_that_is_about_to_leave_gets_no_calls_however_quickly_it_answers() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    group.drain(a);
    assert!(group.answer(a, 0, 1, Answer::Done, NOW));
    group.set_room(a, 1);
    let call = group.call(None);
    assert_eq!(group.take_woken(), Some(b));
    assert_eq!(group.take_call(a, NOW), None);
    assert_eq!(group.take_call(b, NOW).map(|job| job.number), Some(call));
}

// NC-WRK-063
#[test]
fn a_job_that_never_reached_its_worker_has_not_failed() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let once = || WorkerOptions { max_attempts: 1, ..options("a", 1) };
    let a = group.join(once());
    group.introduce(a, 1, 0, NOW);
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    group.leave(a, true, NOW);
    let a = group.join(WorkerOptions { room: 0, ..once() });
    group.introduce(a, 1, 0, NOW);
    assert_eq!(take(&mut group, a, 1), []);
    group.set_room(a, 1);
    assert_eq!(take(&mut group, a, 1), [(0, 2)]);
    assert_eq!(group.take_dead(), None);
}

// NC-WRK-064
#[test]
fn a_failure_of_an_earlier_attempt_does_not_end_the_one_that_runs() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 2));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    group.handle_timeout(a, after(10));
    group.set_room(a, 2);
    assert_eq!(take_at(&mut group, a, 1, after(10)), [(0, 2)]);
    assert!(!group.answer(a, 0, 1, Answer::Failed("late".into()), after(11)));
    assert!(!group.answer(a, 0, 1, Answer::Later(Duration::ZERO), after(11)));
    assert!(group.answer(a, 0, 1, Answer::Done, after(12)), "it is done all the same");
}

// NC-WRK-064
#[test]
fn a_result_that_waits_for_the_disk_ends_its_job_also_if_the_worker_is_lost() {
    for is_lost in [false, true] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
        assert_eq!(take(&mut group, a, 1), [(0, 1)]);
        assert_eq!(group.answered(a, 0, Instant(0)), Some(1));
        assert_eq!(group.deadline(a), None, "its lease is over, and does not end");
        group.handle_timeout(a, after(60));
        if is_lost {
            group.leave(a, true, after(60));
        }
        assert_eq!(take_at(&mut group, b, 1, after(60)), []);
        assert!(group.stored(a, 0, 1, after(61)) && group.is_finished(Offset(1)));
        assert!(!group.stored(a, 0, 1, after(61)));
    }
}

// NC-WRK-035
#[test]
fn a_worker_that_hangs_gets_no_jobs_until_it_says_something() {
    for assign in [Assign::Any, Assign::InTurn, Assign::ByKey] {
        let mut group = Group::new(assign, Offset(0));
        let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
        if assign == Assign::ByKey {
            group.add((0..8).map(|at| (Offset(at), Some(at))), Offset(8));
        }
        let held = take(&mut group, a, 8)[0].0;
        group.handle_timeout(a, after(10));
        assert_eq!(take_at(&mut group, a, 8, after(10)), []);
        let mut done = BTreeSet::new();
        let now = after(if assign == Assign::ByKey { 16 } else { 10 });
        while done.len() < 8 {
            let jobs = take_at(&mut group, b, 8, now);
            assert!(!jobs.is_empty(), "{assign:?}: {done:?}");
            jobs.iter().for_each(|(job, _)| assert!(group.answer(b, *job, 0, Answer::Done, now)));
            done.extend(jobs.iter().map(|(job, _)| *job));
        }
        assert!(done.contains(&held));
        assert!(!group.has_room(a) && !group.answer(a, held, 0, Answer::Done, after(10)));
        assert!(group.has_room(a), "it has said something");
    }
}

// NC-WRK-035
#[test]
fn the_jobs_of_a_worker_that_wants_none_go_to_others_until_it_wants_some() {
    for assign in [Assign::InTurn, Assign::ByKey] {
        let mut group = Group::new(assign, Offset(0));
        let [a, b] = ["a", "b"].map(|name| group.join(options(name, 0)));
        let add = |group: &mut Group, from, to| {
            if assign == Assign::ByKey {
                group.add((from..to).map(|at| (Offset(at), Some(at))), Offset(to));
            }
        };
        add(&mut group, 0, 20);
        group.set_room(b, 20);
        let own = take(&mut group, b, 20);
        assert!(!own.is_empty() && own.len() < 20, "{assign:?}: a may want jobs at once");
        while let Some(woken) = group.take_woken() {
            assert_eq!(group.take_call(woken, NOW), None);
        }
        group.set_room(a, 0);
        assert_eq!(group.take_woken(), Some(b));
        assert_eq!(own.len() + take(&mut group, b, 20).len(), 20, "{assign:?}: a wants none");
        own.iter().for_each(|(number, _)| assert!(group.answer(b, *number, 0, Answer::Done, NOW)));
        add(&mut group, 20, 40);
        group.set_room(a, 20);
        assert!(!take(&mut group, a, 40).is_empty(), "{assign:?}: a has its share again");
    }
}

// NC-WRK-024
#[test]
fn a_worker_in_turn_that_works_on_all_that_it_has_room_for_keeps_its_turn() {
    let mut group = Group::new(Assign::InTurn, Offset(0));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
    assert_eq!(take(&mut group, a, 10), [(0, 1)]);
    for number in [1, 3, 5, 7, 9] {
        assert_eq!(take_at(&mut group, b, 10, after(1)), [(number, 1)]);
        assert!(group.answer(b, number, 0, Answer::Done, after(2)));
    }
    assert_eq!(take_at(&mut group, b, 10, after(2)), []);
}

// NC-WRK-023
#[test]
fn a_job_for_later_is_noted_by_another_worker_when_the_first_leaves() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    assert!(group.answer(a, 0, 0, Answer::Later(Duration::from_secs(1)), NOW));
    while group.take_woken().is_some() {}
    take(&mut group, b, 1);
    group.leave(a, true, NOW);
    assert_eq!(group.take_woken(), Some(b));
    assert_eq!(group.deadline(b), Some(after(1)));
}

// NC-WRK-023
#[test]
fn a_job_for_later_comes_in_time_though_its_last_worker_has_another_one() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [a, b] = ["a", "b"].map(|name| group.join(options(name, 1)));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    assert!(group.answer(a, 0, 0, Answer::Later(Duration::from_secs(1)), NOW));
    assert_eq!(take(&mut group, a, 2), [(1, 1)]);
    while group.take_woken().is_some() {}
    while group.take_call(b, NOW).is_some() {}
    assert_eq!(group.deadline(a), Some(after(1)));
    group.handle_timeout(a, after(1));
    assert_eq!(group.take_woken(), Some(b));
}

// NC-WRK-020
#[test]
fn workers_with_much_on_their_way_do_not_wake_each_other() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [a, b, c] = ["a", "b", "c"].map(|name| group.join(options(name, 2)));
    assert_eq!(take(&mut group, c, 1), [(0, 1)]);
    let turn = |group: &mut Group, worker| {
        group.set_busy(worker, true);
        while group.take_call(worker, NOW).is_some() {}
        assert_eq!(take(group, worker, 1), []);
    };
    [a, b].into_iter().for_each(|worker| turn(&mut group, worker));
    lose(&mut group, c, NOW);
    for _ in 0..2 {
        if let Some(woken) = group.take_woken() {
            turn(&mut group, woken);
        }
    }
    assert_eq!(group.take_woken(), None);
    group.set_busy(a, false);
    assert_eq!(take(&mut group, a, 1), [(0, 2)]);
}

// NC-WRK-022, NC-WRK-023
#[test]
fn a_job_that_fails_too_often_is_dead_until_it_is_buried_and_one_for_later_is_not() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    for attempt in 1..=3 {
        assert_eq!(take(&mut group, a, 1), [(0, attempt)]);
        assert!(group.answer(a, 0, 0, Answer::Failed(format!("no {attempt}")), NOW));
    }
    assert_eq!(take(&mut group, a, 1), []);
    let dead = group.take_dead().unwrap();
    assert_eq!(dead, Dead { number: 0, attempts: 3, reason: "no 3".into() });
    assert_eq!((group.position(), group.counts().failed), (Offset(0), 0));
    group.not_buried(dead.clone());
    assert_eq!(group.take_dead(), Some(dead));
    group.buried(0);
    assert_eq!((group.position(), group.counts().failed), (Offset(1), 1));
    for attempt in 1..=5 {
        let now = after(attempt);
        assert_eq!(take_at(&mut group, a, 2, now), [(1, u32::try_from(attempt).unwrap())]);
        assert!(group.answer(a, 1, 0, Answer::Later(Duration::from_secs(1)), now));
        assert_eq!(take_at(&mut group, a, 2, now), []);
        assert_eq!(group.deadline(a), Some(after(attempt + 1)));
    }
    assert_eq!(take_at(&mut group, a, 2, after(6)), [(1, 6)]);
    assert!(group.answer(a, 1, 0, Answer::Failed("no".into()), after(6)));
    assert_eq!(group.take_dead().map(|dead| dead.attempts), Some(6), "each of them was an attempt");
}

// NC-WRK-024
#[test]
fn in_turn_a_record_goes_to_the_worker_with_its_number() {
    let mut group = Group::new(Assign::InTurn, Offset(0));
    let [c, a, b] = ["c", "a", "b"].map(|name| group.join(options(name, 100)));
    for (worker, number) in [(a, 0), (b, 1), (c, 2)] {
        let numbers: Vec<u64> = take(&mut group, worker, 30).iter().map(|job| job.0).collect();
        assert_eq!(numbers, (0..10).map(|round| round * 3 + number).collect::<Vec<_>>());
    }
    lose(&mut group, c, NOW);
    let mut rest = take(&mut group, a, 30);
    rest.extend(take(&mut group, b, 30));
    assert!(rest.iter().all(|(number, attempt)| number % 3 == 2 && *attempt == 2) && rest.len() == 10);
}

// NC-WRK-025
#[test]
fn by_key_jobs_are_handed_out_in_order_and_one_at_a_time() {
    let mut group = Group::new(Assign::ByKey, Offset(0));
    let a = group.join(options("a", 10));
    assert_eq!(group.wants_keys(), Some(Offset(0)));
    let keys = [Some(1), Some(2), Some(1), None, Some(1)];
    group.add(keys.iter().enumerate().map(|(at, key)| (Offset(at as u64), *key)), Offset(6));
    assert_eq!(take(&mut group, a, 6), [(0, 1), (1, 1), (3, 1)]);
    // One that joins gets the key only when its open job is finished.
    let others: Vec<_> = (0..20).map(|number| group.join(options(&format!("w{number}"), 10))).collect();
    assert!(others.iter().all(|worker| take(&mut group, *worker, 6).is_empty()));
    assert!(group.answer(a, 0, 0, Answer::Failed("once more".into()), NOW));
    let again: Vec<_> =
        others.iter().chain([&a]).map(|worker| (*worker, take(&mut group, *worker, 6))).collect();
    let (owner, jobs) = again.iter().find(|(_, jobs)| !jobs.is_empty()).unwrap();
    assert_eq!(jobs, &[(0, 2)], "before the later ones");
    assert_eq!(again.iter().filter(|(_, jobs)| !jobs.is_empty()).count(), 1);
    assert!(group.answer(*owner, 0, 0, Answer::Done, NOW));
    assert_eq!(take(&mut group, *owner, 6), [(2, 1)]);
    assert_eq!(group.position(), Offset(1));
}

// NC-WRK-026
#[test]
fn a_worker_that_joins_takes_over_only_its_share_of_the_keys() {
    let owners = |names: &[&str]| -> Vec<usize> {
        let mut group = Group::new(Assign::ByKey, Offset(0));
        let workers: Vec<_> = names.iter().map(|name| group.join(options(name, 4096))).collect();
        group.add((0..10_000).map(|at| (Offset(at), Some(at * 7))), Offset(10_000));
        let mut owners = vec![0; 10_000];
        for (index, worker) in workers.iter().enumerate() {
            let mut jobs = Vec::new();
            group.take(*worker, Offset(10_000), NOW, usize::MAX, &mut jobs);
            jobs.iter().for_each(|job| owners[usize::try_from(job.number).unwrap()] = index);
        }
        owners
    };
    let names = ["w0", "w1", "w2", "w3", "w4", "w5", "w6", "w7", "w8", "w9"];
    let (ten, nine) = (owners(&names), owners(&names[..9]));
    for worker in 0..10 {
        let share = ten.iter().filter(|owner| **owner == worker).count();
        assert!((850..=1150).contains(&share), "worker {worker} has {share} of 10,000 keys");
    }
    let moved = ten.iter().zip(&nine).filter(|(ten, nine)| ten != nine);
    assert!(moved.clone().all(|(ten, _)| *ten == 9), "only to the new one");
    assert!((850..=1150).contains(&moved.count()));
}

// NC-WRK-027
#[test]
fn calls_go_first_and_are_not_saved() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 2));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    assert!(group.answer(a, 0, 0, Answer::Returned, NOW));
    let calls = [group.call(None), group.call(None)];
    assert_eq!(take(&mut group, a, 1), calls.map(|number| (number, 1)));
    assert!(!group.is_finished(Offset(1)));
    let saved = group.save(NOW, Timestamp(0));
    let restored = Group::restore(Assign::Any, group.position(), &saved, RestoredAt::default()).unwrap();
    assert_eq!(restored.counts().waiting, 1);
    group.cancel(calls[0]);
    assert!(!group.answer(a, calls[0], 0, Answer::Done, NOW));
    assert!(group.answer(a, calls[1], 0, Answer::Done, NOW));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
}

// NC-WRK-028
#[test]
fn deleted_records_are_skipped_and_told_once() {
    for assign in [Assign::Any, Assign::InTurn] {
        let mut group = Group::new(assign, Offset(0));
        let a = group.join(options("a", 2));
        assert_eq!(take(&mut group, a, 10), [(0, 1), (1, 1)]);
        assert!(group.answer(a, 0, 0, Answer::Done, NOW));
        assert_eq!(group.skip_to(Offset(5)), Some(Offset(2)), "a worker has the one before");
        assert_eq!(group.skip_to(Offset(5)), None);
        assert!(group.answer(a, 1, 0, Answer::Done, NOW));
        assert_eq!(take(&mut group, a, 10)[..2], [(5, 1), (6, 1)]);
        assert_eq!(group.position(), Offset(5));
    }
}

// NC-WRK-029
#[test]
fn a_worker_gets_enough_jobs_ahead_for_a_slow_store() {
    for (wait, work, expected) in [(100, 150, 2), (100, 151, 1), (900, 250, 2), (900, 251, 1)] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let a = group.join(options("a", 1));
        take(&mut group, a, 10);
        let [sent, done] = [wait, wait + work].map(|millis| NOW.plus(Duration::from_millis(millis)));
        group.begin_leases(a, NOW, sent);
        assert!(group.answer(a, 0, 0, Answer::Done, done));
        assert_eq!(take_at(&mut group, a, 10, done).len(), expected, "{wait} {work}");
    }
}

// NC-WRK-029
#[test]
fn a_worker_gets_jobs_ahead_while_it_answers_quickly() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    let mut sizes = Vec::new();
    let mut now = NOW;
    for millis in [1, 1, 1, 100, 1] {
        let jobs = take_at(&mut group, a, 1000, now);
        sizes.push(jobs.len());
        now = now.plus(Duration::from_millis(millis));
        jobs.iter().for_each(|(number, _)| assert!(group.answer(a, *number, 0, Answer::Done, now)));
    }
    assert_eq!(sizes, [1, 2, 4, 8, 1]);
}

// NC-WRK-020
#[test]
fn a_woken_worker_without_room_has_another_one_woken() {
    let mut group = Group::new(Assign::Any, Offset(0));
    for name in ["a", "b"] {
        group.join(options(name, 1));
    }
    for _ in 0..3 {
        let call = group.call(None);
        let woken = group.take_woken().unwrap();
        group.set_room(woken, 0);
        let mut jobs = Vec::new();
        jobs.extend(std::iter::from_fn(|| group.take_call(woken, NOW)));
        assert!(jobs.is_empty());
        let other = group.take_woken().unwrap();
        jobs.extend(std::iter::from_fn(|| group.take_call(other, NOW)));
        assert!(other != woken && jobs.len() == 1 && group.take_woken().is_none());
        assert!(group.answer(other, call, 0, Answer::Done, NOW));
        group.set_room(woken, 1);
    }
}

// NC-WRK-036
#[test]
fn only_what_a_lost_worker_had_begun_has_failed() {
    for is_silent in [false, true] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let [a, b] = ["a", "b"].map(|name| group.join(WorkerOptions { max_attempts: 1, ..options(name, 2) }));
        for number in 0..2 {
            assert_eq!(take(&mut group, a, number + 1), [(number, 1)]);
            assert!(group.answer(a, number, 0, Answer::Done, NOW));
        }
        assert_eq!(take(&mut group, a, 10).len(), 4, "two of them ahead");
        if is_silent {
            group.handle_timeout(a, after(10));
        } else {
            lose(&mut group, a, NOW);
        }
        for begun in [2, 3] {
            assert_eq!(take_at(&mut group, b, 6, after(10)), [(begun, 2)], "alone");
            assert!(group.answer(b, begun, 0, Answer::Failed(String::new()), after(10)));
        }
        assert_eq!(take_at(&mut group, b, 6, after(10)), [(4, 2), (5, 2)]);
        let dead: Vec<u64> = std::iter::from_fn(|| group.take_dead()).map(|dead| dead.number).collect();
        assert_eq!(dead, [2, 3]);
        assert!(group.answer(b, 4, 0, Answer::Failed(String::new()), after(10)));
        assert_eq!(group.take_dead().map(|dead| (dead.number, dead.attempts)), Some((4, 1)));
    }
}

/// A worker with room for one job that holds these, three of them ahead.
fn ahead() -> (Group, WorkerId, Vec<u64>) {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    let mut numbers = Vec::new();
    for _ in 0..3 {
        numbers = take(&mut group, a, 7).into_iter().map(|(number, _)| number).collect();
        if numbers.len() < 4 {
            numbers.iter().for_each(|number| assert!(group.answer(a, *number, 0, Answer::Done, NOW)));
        }
    }
    assert_eq!(numbers, [3, 4, 5, 6]);
    (group, a, numbers)
}

// NC-WRK-036
#[test]
fn the_lease_of_a_job_ahead_begins_when_the_worker_has_room_for_it() {
    let (mut group, a, numbers) = ahead();
    let mut now = NOW;
    for number in numbers {
        now = now.plus(Duration::from_secs(6));
        group.handle_timeout(a, now);
        assert!(group.answer(a, number, 0, Answer::Done, now), "{number} took 6 s of 10");
    }
}

// NC-WRK-036
#[test]
fn a_job_whose_worker_still_works_on_it_is_not_taken_away_with_those_behind_it() {
    let (mut group, a, numbers) = ahead();
    for seconds in 1..30 {
        assert!(group.working(a, numbers[0], 0, after(seconds)));
        group.handle_timeout(a, after(seconds));
    }
    assert!(group.answer(a, numbers[0], 0, Answer::Done, after(30)));
    assert_eq!(group.deadline(a), Some(after(40)));
    group.handle_timeout(a, after(40));
    let b = group.join(options("b", 10));
    assert_eq!(take_at(&mut group, b, 7, after(40)), [(4, 2), (5, 2), (6, 2)]);
}

// NC-WRK-036
#[test]
fn the_next_job_begins_when_the_call_before_it_is_cancelled() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    let [first, second] = [group.call(None), group.call(None)];
    let mut jobs = Vec::new();
    jobs.extend(std::iter::from_fn(|| group.take_call(a, NOW)));
    assert!(group.answer(a, first, 0, Answer::Done, NOW));
    while group.take_woken().is_some() {}
    jobs.extend(std::iter::from_fn(|| group.take_call(a, NOW)));
    assert_eq!(take(&mut group, a, 5), [(0, 1)]);
    group.cancel(second);
    assert_eq!(group.take_woken(), Some(a));
    while group.take_call(a, after(20)).is_some() {}
    assert_eq!(group.deadline(a), Some(after(30)));
}

// NC-WRK-022
#[test]
fn a_job_that_was_lost_with_its_last_worker_and_the_node_is_dead() {
    let mut group = Group::new(Assign::Any, Offset(0));
    for attempt in 1..=3 {
        let a = group.join(options("a", 1));
        assert_eq!(take(&mut group, a, 2), [(0, attempt)]);
        let saved = group.save(NOW, Timestamp(0));
        group = Group::restore(Assign::Any, group.position(), &saved, RestoredAt::default()).unwrap();
        group.look_at_next(NOW);
        group.wake_delayed(after(1));
    }
    let a = group.join(options("a", 1));
    assert_eq!(take(&mut group, a, 2), [(1, 1)]);
    assert_eq!(group.take_dead().map(|dead| (dead.number, dead.attempts)), Some((0, 3)));
}

fn restart(group: &Group) -> Group {
    let saved = group.save(NOW, Timestamp(0));
    Group::restore(Assign::Any, group.position(), &saved, RestoredAt::default()).unwrap()
}

// NC-WRK-036
#[test]
fn only_what_was_begun_when_the_node_stopped_has_failed() {
    let (group, _, numbers) = ahead();
    let mut group = restart(&restart(&group));
    let b = group.join(WorkerOptions { max_attempts: 1, ..options("b", 10) });
    assert_eq!(take(&mut group, b, 7), [], "their worker may come back");
    assert_eq!(take_at(&mut group, b, 7, after(1)), [(numbers[0], 2)], "alone");
    let mut group = restart(&group);
    let b = group.join(WorkerOptions { max_attempts: 1, ..options("b", 10) });
    assert_eq!(take_at(&mut group, b, 7, after(1)), [(4, 2), (5, 2), (6, 2)]);
    assert_eq!(group.take_dead().map(|dead| dead.number), Some(numbers[0]));
    assert_eq!(group.take_dead(), None);
}

// NC-WRK-023
#[test]
fn a_job_that_was_put_off_often_is_not_dead_after_a_restart() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    for attempt in 1..=5 {
        assert_eq!(take(&mut group, a, 1), [(0, attempt)]);
        assert!(group.answer(a, 0, 0, Answer::Later(Duration::ZERO), NOW));
    }
    group.handle_timeout(a, NOW);
    let mut group = restart(&group);
    let a = group.join(options("a", 1));
    assert_eq!(take(&mut group, a, 1), []);
    assert_eq!(take_at(&mut group, a, 1, after(1)), [(0, 6)]);
}

// NC-WRK-038
#[test]
fn jobs_that_a_worker_loses_because_the_node_stops_have_not_failed() {
    for stops in [false, true] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let once = || WorkerOptions { max_attempts: 1, ..options("a", 1) };
        let a = group.join(once());
        assert_eq!(take(&mut group, a, 1), [(0, 1)]);
        if stops {
            assert!(group.stop() && !group.stop(), "it is news once");
        }
        let later = restart(&group);
        lose(&mut group, a, NOW);
        for mut group in [group, later] {
            let b = group.join(once());
            assert_eq!(take_at(&mut group, b, 1, after(1)), if stops { vec![(0, 2)] } else { Vec::new() });
            assert_eq!(group.take_dead().is_none(), stops);
        }
    }
}
