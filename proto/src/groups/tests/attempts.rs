//! Only a failure brings a job closer to its death.

use super::*;

const POSTPONED: Answer = Answer::Postponed(Duration::ZERO);
const LATER: Answer = Answer::Later(Duration::ZERO);

/// Fails the first job until it is dead. Returns the numbers of these attempts.
fn fail_to_death(group: &mut Group) -> Vec<u32> {
    let worker = group.join(options("last", 1));
    let mut attempts = Vec::new();
    while let [(0, attempt)] = take_at(group, worker, 1, after(60))[..] {
        assert!(group.answer(worker, 0, attempt, Answer::Failed("no".into()), after(60)));
        attempts.push(attempt);
    }
    assert_eq!(group.take_dead().map(|dead| dead.attempts), Some(3));
    attempts
}

// NC-WRK-140, NC-WRK-142
#[test]
fn a_postponed_job_keeps_its_attempts_and_gets_a_higher_number_also_after_a_restart() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    let answers = [(POSTPONED, 0), (LATER, 1), (POSTPONED, 1), (POSTPONED, 2), (POSTPONED, 3)];
    for (attempt, (answer, excused)) in (1..).zip(answers) {
        assert_eq!(take(&mut group, a, 1), [(0, attempt)]);
        assert_eq!(group.excused(0), excused);
        assert!(group.answer(a, 0, attempt, answer, NOW));
        group.check();
    }
    for mut group in [restart(&group), group] {
        assert_eq!(fail_to_death(&mut group), [6, 7]);
    }
}

// NC-WRK-039
#[test]
fn a_failure_that_is_repeated_on_another_connection_counts_once() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    for (attempt, answer) in [(1, POSTPONED), (2, LATER)] {
        assert_eq!(take(&mut group, a, 1), [(0, attempt)]);
        assert!(group.answer(a, 0, attempt, answer, NOW));
    }
    for mut group in [restart(&group), group] {
        let back = group.join(options("a", 0));
        assert!(group.working(back, 0, 2, NOW));
        assert!(group.answer(back, 0, 2, LATER, NOW));
        assert_eq!(fail_to_death(&mut group), [3, 4]);
    }
}

// NC-WRK-038
#[test]
fn a_stop_of_the_node_uses_no_attempt_and_a_lost_worker_uses_one() {
    for (stops, expected) in [(true, &[2, 3, 4][..]), (false, &[2, 3])] {
        let mut group = Group::new(Assign::Any, Offset(0));
        let a = group.join(options("a", 1));
        assert_eq!(take(&mut group, a, 1), [(0, 1)]);
        if stops {
            group.stop();
        }
        let restarted = restart(&group);
        lose(&mut group, a, NOW);
        for mut group in [restarted, group] {
            assert_eq!(fail_to_death(&mut group), expected);
        }
    }
}

// NC-WRK-063
#[test]
fn a_job_that_has_not_reached_its_worker_uses_no_attempt() {
    let mut group = Group::new(Assign::Any, Offset(0));
    let a = group.join(options("a", 1));
    group.introduce(a, 7, 0, NOW);
    assert_eq!(take(&mut group, a, 1), [(0, 1)]);
    let back = group.join(options("a", 0));
    group.introduce(back, 7, 1, NOW);
    group.set_room(back, 1);
    assert_eq!(fail_to_death(&mut group), [2, 3, 4]);
}

// NC-WRK-140
#[test]
fn a_job_that_is_lost_with_a_worker_without_a_limit_has_not_failed_for_any_next_worker() {
    let losses: [fn(&mut Group, WorkerId); 4] = [
        |group, _| *group = restart(group),
        |group, worker| lose(group, worker, NOW),
        |group, worker| assert!(!group.leave(worker, false, NOW)),
        |group, worker| group.handle_timeout(worker, after(10)),
    ];
    for max_attempts in [0, 1] {
        for loss in losses {
            let mut group = Group::new(Assign::Any, Offset(0));
            let a = group.join(WorkerOptions { max_attempts: 0, ..options("a", 1) });
            assert_eq!(take(&mut group, a, 1), [(0, 1)]);
            loss(&mut group, a);
            let b = group.join(WorkerOptions { max_attempts, ..options("b", 1) });
            assert_eq!(take_at(&mut group, b, 1, after(60)), [(0, 2)]);
            assert_eq!(group.excused(0), 1);
        }
    }
}
