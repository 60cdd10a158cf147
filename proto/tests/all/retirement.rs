//! The notices of nodes that have ended for good.

use netchan_proto::limits::MAX_MEMBERS;
use netchan_proto::retirement::{Notice, Retirements, State};
use netchan_proto::{NodeId, Timestamp};

const NODE: NodeId = NodeId([0xa1; 16]);

/// Those of the specification: retired, gone, back.
fn examples() -> Vec<&'static str> {
    let page = include_str!("../../../spec/30-fleets.md");
    page.split("```text\n").nth(1).unwrap().split("\n```").next().unwrap().split("\n\n").collect()
}

// NC-HST-020
#[test]
fn notices_are_written_as_they_are_read_and_other_records_are_ignored() {
    assert_eq!(examples().len(), 3);
    for text in examples() {
        let notice = Notice::parse(text.as_bytes()).unwrap();
        assert_eq!((notice.node, notice.to_string()), (NODE, text.to_owned()));
        assert_eq!(Notice::parse(text.replacen('1', "2", 1).as_bytes()), None);
    }
    for bad in [&b""[..], b"\xff", b"gone1 a1", format!("{}\nx", examples()[0]).as_bytes()] {
        assert_eq!(Notice::parse(bad), None);
    }
}

// NC-HST-021
#[test]
fn the_newest_notice_holds_unless_it_says_less() {
    let retired = State::Retired { at: 100, logs: [].into() };
    let mut known = Retirements::default();
    for (time, state, holds) in [
        (1, State::Gone, true),
        (2, retired.clone(), true),
        (3, State::Gone, false),
        (4, State::Back { epoch: 100 }, false),
        (5, State::Back { epoch: 101 }, true),
        (2, retired, false),
        (6, State::Gone, true),
    ] {
        known.apply(Notice { node: NODE, state: state.clone() }, Timestamp(time));
        assert_eq!(known.get(NODE) == Some(&state), holds, "{state:?} at {time}");
    }
}

#[test]
fn only_the_last_nodes_are_remembered() {
    let node = |number: usize| NodeId((number as u128).to_le_bytes());
    let mut known = Retirements::default();
    for number in 0..=MAX_MEMBERS {
        known.apply(Notice { node: node(number), state: State::Gone }, Timestamp(number as i64));
    }
    assert_eq!([0, 1, MAX_MEMBERS].map(|number| known.has_ended(node(number))), [false, true, true]);
}

// NC-HST-028
#[test]
fn a_later_copy_of_a_notice_does_not_make_it_new() {
    let gone = Notice { node: NodeId([1; 16]), state: State::Gone };
    for times in [[5, 7], [7, 5]] {
        let mut known = Retirements::default();
        times.into_iter().for_each(|time| known.apply(gone.clone(), Timestamp(time)));
        assert_eq!([4, 5].map(|time| known.after(Timestamp(time)).count()), [1, 0]);
        assert_eq!(known.newest(), Some(Timestamp(7)));
    }
}
