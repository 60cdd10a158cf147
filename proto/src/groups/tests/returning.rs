//! Workers that are back on another connection.

use super::*;

/// A group whose worker `a` was lost with job 0, and the worker that has the job now.
fn handed_on() -> (Group, WorkerId) {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [a, b] = [("a", 1), ("b", 2)].map(|(name, number)| join_as(&mut group, name, number, 1));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    lose(&mut group, a, NOW);
    assert_eq!(take_at(&mut group, b, 1, after(1)), [(0, 2)]);
    (group, b)
}

// NC-WRK-039
#[test]
fn a_worker_that_comes_back_keeps_its_jobs() {
    for assign in [Assign::Any, Assign::InTurn, Assign::ByKey] {
        for restarts in [false, true] {
            let mut group = Group::new(assign, Offset(0));
            let add = |group: &mut Group| group.add((0..8).map(|at| (Offset(at), Some(at / 4))), Offset(8));
            if assign == Assign::ByKey {
                add(&mut group);
            }
            let a = join_as(&mut group, "a", 1, 8);
            let held = take(&mut group, a, 4);
            assert!(!held.is_empty());
            let mut group = if restarts { restart(&group) } else { group };
            if !restarts {
                group.leave(a, true, NOW);
            }
            let [b, a] = [("b", 2), ("a", 1)].map(|(name, number)| join_as(&mut group, name, number, 0));
            assert!(group.set_assign(assign) || restarts);
            for (number, attempt) in held.iter().copied() {
                assert!(restarts || !group.working(b, number, attempt, NOW), "b did not have it");
                assert!(group.working(a, number, attempt, NOW));
            }
            group.set_room(b, 100);
            if assign == Assign::ByKey && restarts {
                add(&mut group);
            }
            let others = take_at(&mut group, b, 8, after(5));
            assert!(others.iter().all(|job| held.iter().all(|(number, _)| *number != job.0)), "{others:?}");
            for (number, _) in held {
                assert!(group.answer(a, number, 0, Answer::Done, after(5)));
            }
            group.check();
        }
    }
}

// NC-WRK-039
#[test]
fn a_worker_does_not_get_a_job_back_that_another_one_has_got() {
    let (mut group, b) = handed_on();
    let a = join_as(&mut group, "a", 1, 1);
    assert!(!group.working(a, 0, 1, after(1)));
    assert!(group.answer(b, 0, 0, Answer::Done, after(1)));
    assert!(!group.working(a, 0, 1, after(1)) && !group.working(a, 0, 2, after(1)));
}

// NC-WRK-039
#[test]
fn a_worker_gets_a_job_back_that_another_one_has_returned() {
    let (mut group, b) = handed_on();
    assert!(group.answer(b, 0, 2, Answer::Returned, after(1)));
    let a = join_as(&mut group, "a", 1, 0);
    assert!(group.working(a, 0, 1, after(1)));
    assert!(group.answer(a, 0, 1, Answer::Done, after(1)));
}

// NC-WRK-063
#[test]
fn an_earlier_connection_of_a_worker_that_is_back_gets_no_jobs_although_it_seems_alive() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let earlier = join_as(&mut group, "a", 1, 1);
    assert_eq!(take(&mut group, earlier, 1), [(0, 1)]);
    let a = join_as(&mut group, "a", 1, 0);
    assert!(group.working(a, 0, 1, after(1)));
    assert_eq!(take(&mut group, earlier, 5), []);
    group.leave(earlier, true, after(2));
    assert!(group.answer(a, 0, 1, Answer::Done, after(9)));
}

// NC-WRK-063
#[test]
fn what_an_earlier_connection_says_late_does_not_end_the_last_one() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let [earlier, last] = ["a", "a"].map(|name| group.join(options(name, 1)));
    group.introduce(last, 1, 1, NOW);
    assert_eq!(take(&mut group, last, 1), [(0, 1)]);
    group.introduce(earlier, 1, 0, NOW);
    assert!(group.has_worker(last) && !group.has_worker(earlier));
    assert!(group.answer(last, 0, 1, Answer::Done, NOW));
}

// NC-WRK-063
#[test]
fn an_earlier_connection_that_is_over_takes_no_job_with_it() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    let mut group = restart(&group);
    let [earlier, last] = ["a", "a"].map(|name| group.join(options(name, 1)));
    group.introduce(last, 1, 2, NOW);
    group.introduce(earlier, 1, 1, NOW);
    assert!(!group.working(earlier, 0, 1, NOW));
    assert!(group.working(last, 0, 1, NOW) && group.answer(last, 0, 1, Answer::Done, NOW));
}

// NC-WRK-075
#[test]
fn the_attempt_of_a_waiting_job_counts_once_it_is_begun() {
    for loss in ["connection", "lease", "node"] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let a = join_as(&mut group, "a", 1, 2);
        assert_eq!(take(&mut group, a, 2), [(0, 1), (1, 1)]);
        (0..2).for_each(|number| group.waiting(a, number, NOW));
        assert!(group.working(a, 1, 0, NOW));
        match loss {
            "connection" => drop(group.leave(a, true, NOW)),
            "lease" => group.handle_timeout(a, after(1000)),
            _ => group = restart(&group),
        }
        let b = join_as(&mut group, "b", 2, 2);
        assert_eq!(take_at(&mut group, b, 2, after(1000)), [(0, 1), (1, 2)], "{loss}");
        group.check();
    }
}

// NC-WRK-026
#[test]
fn a_job_that_fails_just_after_a_restart_stays_with_the_worker_of_its_key() {
    let add = |group: &mut Group| group.add((0..16).map(|at| (Offset(at), Some(at + 100))), Offset(16));
    let join =
        |group: &mut Group| [("a", 1), ("b", 2)].map(|(name, number)| join_as(group, name, number, 16))[0];
    let mut group = Group::new(Assign::ByKey, Offset(0));
    let a = join(&mut group);
    add(&mut group);
    let held = take(&mut group, a, 16);
    let mut group = restart(&group);
    assert!(group.set_assign(Assign::ByKey));
    let a = join(&mut group);
    for (number, attempt) in held.iter().copied() {
        assert!(group.working(a, number, attempt, NOW));
        assert!(group.answer(a, number, attempt, Answer::Failed(String::new()), NOW));
    }
    add(&mut group);
    assert_eq!(take(&mut group, a, 16), held.iter().map(|(number, _)| (*number, 2)).collect::<Vec<_>>());
}
