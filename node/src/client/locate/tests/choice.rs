//! Properties of the choice, over seeded random answers.

use std::net::SocketAddr;

use fastrand::Rng;
use netchan_proto::{LogId, NodeId, Timestamp};

use crate::client::locate::choice::*;
use crate::error::{Error, ErrorKind};

const WANTED: LogId = LogId([1; 16]);
const PREFERENCES: [Preference; 3] = [Preference::First, Preference::Cursor, Preference::Log(WANTED)];

fn answer(number: u8, rng: &mut Rng) -> Answer {
    let (listed, addresses) = (NodeId([number; 16]), vec![SocketAddr::from(([127, 0, 0, number], 4747))]);
    let node = if rng.u8(..8) == 0 { NodeId([number + 100; 16]) } else { listed };
    let holding = match rng.u8(..8) {
        0 => Err(Error::new(ErrorKind::Unreachable, format!("{number} is silent"))),
        1 => Err(Error::new(ErrorKind::Auth, format!("{number} refuses"))),
        2 => Ok(Holding::unknown(node, addresses.clone())),
        _ => Ok(Holding {
            log: Some(LogId([rng.u8(1..6); 16])),
            cursor: rng.bool().then(|| Timestamp(rng.i64(0..3))),
            ..Holding::unknown(node, addresses.clone())
        }),
    };
    Answer { listed, addresses, holding }
}

/// Checks a property. It returns whether it applied to the answers, which it has to do often.
fn for_all(property: impl Fn(&Answers, &mut Rng) -> bool) {
    let applies = |seed: &u64| {
        let rng = &mut Rng::with_seed(*seed);
        let mut answers = Answers {
            holders: (1..rng.u8(1..6)).map(|number| answer(number, rng)).collect(),
            others: (10..rng.u8(10..13)).map(|number| answer(number, rng)).collect(),
            gone: (0..rng.u16(..2)).map(|port| SocketAddr::from(([127, 0, 0, 99], port))).collect(),
        };
        rng.shuffle(&mut answers.holders);
        property(&answers, rng)
    };
    assert!((0..5000).filter(applies).count() > 100);
}

fn holdings(answers: &[Answer]) -> impl Iterator<Item = &Holding> {
    answers.iter().flat_map(|answer| &answer.holding)
}

fn has_log(answers: &Answers) -> bool {
    holdings(&answers.holders).chain(holdings(&answers.others)).any(|holding| holding.log == Some(WANTED))
}

fn have_all_answered(answers: &Answers) -> bool {
    answers.holders.iter().all(|answer| answer.holding.as_ref().is_ok_and(|it| it.node == answer.listed))
}

#[test]
fn the_order_of_the_answers_does_not_matter() {
    for_all(|answers, rng| {
        let mut shuffled = answers.clone();
        rng.shuffle(&mut shuffled.holders);
        rng.shuffle(&mut shuffled.others);
        for preference in PREFERENCES {
            assert_eq!(choose(preference, answers), choose(preference, &shuffled), "{answers:?}");
        }
        true
    });
}

#[test]
fn a_position_leads_to_its_log_whoever_else_is_silent_or_gone() {
    for_all(|answers, _| {
        let log = choose(Preference::Log(WANTED), answers).ok().flatten().and_then(|holding| holding.log);
        assert_eq!(log == Some(WANTED), has_log(answers), "{answers:?}");
        has_log(answers)
    });
}

#[test]
fn a_position_leads_to_another_log_only_if_no_node_can_have_its_own() {
    for_all(|answers, _| {
        if has_log(answers) {
            return false;
        }
        let is_certain = have_all_answered(answers) && answers.gone.is_empty();
        let expected = choose(Preference::First, answers).ok().filter(|_| is_certain);
        assert_eq!(choose(Preference::Log(WANTED), answers).ok(), expected, "{answers:?}");
        true
    });
}

#[test]
fn a_cursor_leads_to_the_holder_that_has_had_it_for_longest() {
    for_all(|answers, _| {
        let Some(oldest) = holdings(&answers.holders).filter_map(|it| it.cursor).min() else { return false };
        assert_eq!(choose(Preference::Cursor, answers).unwrap().unwrap().cursor, Some(oldest), "{answers:?}");
        true
    });
}

#[test]
fn a_cursor_is_created_only_if_no_other_holder_can_have_it() {
    for_all(|answers, _| {
        if holdings(&answers.holders).any(|holding| holding.cursor.is_some()) {
            return false;
        }
        let is_certain = have_all_answered(answers) || answers.holders.len() == 1;
        let expected = choose(Preference::First, answers).ok().filter(|_| is_certain);
        assert_eq!(choose(Preference::Cursor, answers).ok(), expected, "{answers:?}");
        true
    });
}

#[test]
fn the_holder_with_the_lowest_id_is_never_passed_over_without_a_preference() {
    for_all(|answers, _| {
        let lowest = answers.holders.iter().min_by_key(|answer| answer.listed);
        let expected = match lowest.map(|answer| &answer.holding) {
            Some(Err(error)) if error.kind() == ErrorKind::Unreachable => Err(error.clone()),
            _ => Ok(lowest.map(|answer| answer.addresses.clone())),
        };
        let chosen = choose(Preference::First, answers).map(|chosen| chosen.map(|it| it.addresses));
        assert_eq!(chosen, expected, "{answers:?}");
        true
    });
}
