//! Groups with random workers and jobs.

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Join,
    Leave(usize),
    Return(usize),
    Take(usize),
    Answer(usize, u8),
    Result(usize),
    Store,
    Wait(u64),
    Call,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => Just(Step::Join),
        1 => (0usize..8).prop_map(Step::Leave),
        2 => (0usize..8).prop_map(Step::Return),
        8 => (0usize..8).prop_map(Step::Take),
        12 => (0usize..64, 0u8..8).prop_map(|(job, how)| Step::Answer(job, how)),
        3 => (0usize..64).prop_map(Step::Result),
        3 => Just(Step::Store),
        2 => (0u64..15).prop_map(Step::Wait),
        1 => Just(Step::Call),
        1 => Just(Step::Restart),
    ]
}

fn assign() -> impl Strategy<Value = Assign> {
    prop_oneof![Just(Assign::Any), Just(Assign::InTurn), Just(Assign::ByKey)]
}

const RECORDS: u64 = 60;

fn key(offset: u64) -> u64 {
    offset % 5
}

fn add_keys(group: &mut Group) {
    if let Some(from) = group.wants_keys() {
        group.add((from.0..RECORDS).map(|at| (Offset(at), Some(key(at)))), Offset(RECORDS));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    // NC-WRK-020, NC-WRK-021, NC-WRK-025, NC-WRK-030
    #[test]
    fn no_job_is_lost_given_to_two_or_handed_out_after_it_is_done(
        assign in assign(),
        steps in prop::collection::vec(step(), 1..300),
    ) {
        let (mut now, wall) = (NOW, Timestamp(1_700_000_000_000_000_000));
        let mut group = Group::new(assign, Offset(0));
        let mut workers: Vec<WorkerId> = Vec::new();
        let mut names: BTreeMap<WorkerId, String> = BTreeMap::new();
        let mut lost: Vec<(String, u64, u32)> = Vec::new();
        let mut waiting: Vec<(WorkerId, u64, u32)> = Vec::new();
        let mut held: Vec<(WorkerId, u64, Instant)> = Vec::new();
        let mut done: BTreeSet<u64> = BTreeSet::new();
        let mut attempts: BTreeMap<u64, u32> = BTreeMap::new();
        let end = steps.len();
        let finishing = (0usize..).map(|at| match at % 3 {
            0 => Step::Take(at / 3),
            1 => Step::Answer(0, 0),
            _ => Step::Store,
        });
        let steps = steps.into_iter().chain([Step::Join]).chain(finishing.take(1500));
        for (at, step) in steps.enumerate() {
            if at > end {
                now = now.plus(Duration::from_secs(1));
            }
            for worker in &workers {
                group.handle_timeout(*worker, now);
            }
            held.retain(|(by, number, _)| group.holds(*by, *number));
            add_keys(&mut group);
            match step {
                Step::Join => {
                    let name = format!("w{at}");
                    let options = WorkerOptions { max_attempts: 0, ..options(&name, 7) };
                    let worker = group.join(options);
                    group.introduce(worker, at as u64, 0, now);
                    workers.push(worker);
                    names.insert(worker, name);
                }
                Step::Return(index) if !lost.is_empty() && at < end => {
                    let name = lost[index % lost.len()].0.clone();
                    let worker = group.join(WorkerOptions { max_attempts: 0, ..options(&name, 0) });
                    group.introduce(worker, name[1..].parse().unwrap(), 0, now);
                    lost.retain(|(other, number, attempt)| {
                        if *other == name && group.working(worker, *number, *attempt, now) {
                            assert!(!done.contains(number) && attempts[number] == *attempt);
                            assert!(held.iter().all(|(_, other, _)| other != number), "{number} is held");
                            held.push((worker, *number, now.plus(Duration::from_secs(10))));
                        }
                        *other != name
                    });
                    workers.push(worker);
                    names.insert(worker, name);
                }
                Step::Leave(index) if workers.len() > 1 && at < end => {
                    let worker = workers.remove(index % workers.len());
                    group.leave(worker, true, NOW);
                    let its = held.extract_if(.., |(by, ..)| *by == worker);
                    lost.extend(its.map(|(_, number, _)| (names[&worker].clone(), number, attempts[&number])));
                }
                Step::Take(_) if !workers.is_empty() => {
                    let index = if let Step::Take(index) = step { index } else { 0 };
                    let worker = workers[index % workers.len()];
                    group.set_room(worker, 7); // so it is not silent
                    let (mut jobs, wall) = (Vec::new(), Timestamp(now.0.cast_signed()));
                    group.release_due(now, wall);
                    group.take(worker, Offset(RECORDS), now, usize::MAX, &mut jobs);
                    for Assigned { number, attempt } in jobs {
                        let due = Timestamp(after(number % 50).0.cast_signed());
                        if number % 7 == 6 && number < UNSTORED && wall < due {
                            group.postpone(worker, number, due, now, wall);
                            continue;
                        }
                        prop_assert!(!done.contains(&number), "{number} was done");
                        prop_assert!(held.iter().all(|(_, other, _)| *other != number), "{number} is held");
                        let before = attempts.insert(number, attempt).unwrap_or(0);
                        prop_assert_eq!(attempt, before + 1);
                        if assign == Assign::ByKey && number < UNSTORED {
                            let same = |other: &u64| *other < UNSTORED && key(*other) == key(number);
                            prop_assert!(held.iter().all(|(_, other, _)| !same(other)));
                            prop_assert!((0..number).filter(same).all(|other| done.contains(&other)));
                        }
                        held.push((worker, number, now.plus(Duration::from_secs(10))));
                    }
                }
                Step::Answer(index, how) if !held.is_empty() => {
                    let (worker, number, _) = held.remove(index % held.len());
                    let answer = match how {
                        0..=4 => Answer::Done,
                        5 => Answer::Failed(String::new()),
                        6 if index % 2 == 0 => Answer::Postponed(Duration::from_secs(3)),
6 => Answer::Later(Duration::from_secs(3)),
                        _ => Answer::Returned,
                    };
                    if answer == Answer::Done {
                        done.insert(number);
                    }
                    if answer == Answer::Returned {
                        attempts.entry(number).and_modify(|count| *count -= 1);
                    }
                    prop_assert!(group.answer(worker, number, 0, answer, now));
                }
                Step::Result(index) if !held.is_empty() => {
                    let (worker, number, _) = held.remove(index % held.len());
                    let attempt = attempts[&number];
                    prop_assert_eq!(group.answered(worker, number, now), Some(attempt));
                    waiting.push((worker, number, attempt));
                }
                Step::Store if !waiting.is_empty() => {
                    let (worker, number, attempt) = waiting.remove(0);
                    if group.stored(worker, number, attempt, now) {
                        prop_assert!(done.insert(number) && attempts[&number] == attempt);
                    }
                }
                Step::Wait(seconds) => now = now.plus(Duration::from_secs(seconds)),
                Step::Call => drop(group.call(Some(3))),
                Step::Restart if at < end => {
                    let saved = group.save(now, wall);
                    let at = RestoredAt { now, wall, ..RestoredAt::default() };
                    group = Group::restore(assign, group.position(), &saved, at).unwrap();
                    let its = held.drain(..).map(|(by, number, _)| (names[&by].clone(), number, attempts[&number]));
                    lost.extend(its);
                    waiting.clear();
                    workers.clear();
                    attempts.retain(|number, _| *number < UNSTORED);
                    done.retain(|number| *number < UNSTORED);
                }
                _ => {}
            }
            prop_assert!((0..group.position().0).all(|number| done.contains(&number)));
            group.check();
        }
        prop_assert!(group.is_finished(Offset(RECORDS)), "{:?}", group.counts());
        prop_assert_eq!(done.range(..UNSTORED).count() as u64, RECORDS);
    }

    // NC-WRK-031
    #[test]
    fn any_saved_state_is_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        for assign in [Assign::Any, Assign::ByKey] {
            let _ = Group::restore(assign, Offset(7), &bytes, RestoredAt::default());
        }
    }
}
