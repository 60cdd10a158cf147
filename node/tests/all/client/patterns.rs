//! Receivers by pattern with a served node, over a wire that can be cut anywhere.

mod idle;
mod many;

use std::collections::BTreeMap;

use netchan_node::{
    ChannelPositions, ErrorKind, Event, Machine, Next, PatternCore, PatternOptions, Received, ReceiverCore,
    ReceiverOptions,
};
use netchan_proto::limits::{MAX_SLOTS, SLOT_TIME, SLOT_TURN};
use netchan_proto::{Durability, Filter, Offset, Pattern, Start, Timestamp};
use netchan_store::{LogOptions, Retention};

use crate::scripted_node::client_node;
use crate::served_node::ServedNode;
use crate::test_node::{TestNode, append, name, options};
use crate::wire::{Got, NodeEnd, Unread, Wire};

fn pattern(pattern: &str) -> PatternOptions {
    PatternOptions { start: Start::Earliest, ..PatternOptions::new(Pattern::new(pattern).unwrap()) }
}

fn core(options: PatternOptions) -> PatternCore {
    PatternCore::new(&client_node(), options)
}

/// The records of each channel, in order. Panics if there is anything else.
fn by_channel(got: &[Got]) -> BTreeMap<String, Vec<u64>> {
    let mut found = BTreeMap::<String, Vec<u64>>::new();
    for got in got {
        match got {
            Got::Record(offset, text) => {
                let (channel, payload) = text.split_once(": ").unwrap();
                assert_eq!(payload, offset.to_string());
                found.entry(channel.to_owned()).or_default().push(*offset);
            }
            Got::Over => {}
            Got::Error(error) => panic!("{error:?}"),
        }
    }
    found
}

fn each(channels: &[(&str, std::ops::Range<u64>)]) -> BTreeMap<String, Vec<u64>> {
    channels.iter().map(|(name, range)| ((*name).to_owned(), range.clone().collect())).collect()
}

fn fill(node: &TestNode, channel: &str, count: u64) {
    let log = node.log(channel);
    let from = log.visible().0;
    for offset in from..from + count {
        append(&log, offset.to_string());
    }
    node.commit();
}

fn events(core: &mut PatternCore) -> Vec<String> {
    let told = std::iter::from_fn(|| core.poll_event()).map(|event| match event {
        Event::Joined { channel, .. } => format!("+{channel}"),
        Event::Left { channel, is_deleted: false } => format!("-{channel}"),
        Event::Left { channel, is_deleted: true } => format!("x{channel}"),
        Event::Connected { .. } => "connected".to_owned(),
        other => format!("{other:?}"),
    });
    told.collect()
}

/// NC-PAT-015, NC-PAT-016, NC-PAT-017, NC-PAT-018
#[test]
fn matching_channels_join_and_leave() {
    let node = TestNode::new();
    for (channel, count) in [("logs/a", 3), ("logs/b", 2), ("other", 5), ("logs/b/1", 1)] {
        fill(&node, channel, count);
    }
    let mut served = ServedNode::new(node);
    let mut wire = Wire::new();
    let mut client = core(pattern("logs/*"));
    let got = wire.run(&mut client, &mut served);
    assert_eq!(by_channel(&got), each(&[("logs/a", 0..3), ("logs/b", 0..2)]));
    assert!(client.is_settled());
    assert_eq!(events(&mut client), ["connected", "+logs/a", "+logs/b"]);

    fill(&served.node, "logs/c", 2);
    fill(&served.node, "none", 2);
    let got = wire.run(&mut client, &mut served);
    assert_eq!(by_channel(&got), each(&[("logs/c", 0..2)]), "it joins in, without being asked for");
    served.node.core.delete(&name("logs/a")).unwrap();
    assert_eq!(wire.run(&mut client, &mut served), [], "it was read to its end");
    served.node.core.seal(&name("logs/b")).unwrap();
    assert_eq!(wire.run(&mut client, &mut served), []);
    assert_eq!(events(&mut client), ["+logs/c", "xlogs/a", "-logs/b"]);
    fill(&served.node, "logs/a", 1);
    let got = wire.run(&mut client, &mut served);
    assert_eq!(by_channel(&got), each(&[("logs/a", 0..1)]), "made again, it is another");
    let positions = client.positions();
    assert_eq!(
        positions.iter().map(|(name, at)| (name.as_str(), at.offset.0)).collect::<Vec<_>>(),
        [("logs/a", 1), ("logs/b", 2), ("logs/c", 2)]
    );
}

/// NC-PAT-017: `Latest` does not apply to channels that are created later.
#[test]
fn the_start_applies_only_to_channels_that_exist() {
    for (start, there_from, later_from) in [
        (Start::Latest, 3, 0),
        (Start::Last(1), 2, 0),
        (Start::Offset(Offset(1)), 1, 1),
        (Start::Time(Timestamp(0)), 0, 0),
        (Start::Earliest, 0, 0),
    ] {
        let node = TestNode::new();
        fill(&node, "logs/a", 3);
        let mut served = ServedNode::new(node);
        let mut wire = Wire::new();
        let mut client = core(PatternOptions { start, ..pattern("logs/*") });
        let mut got = wire.run(&mut client, &mut served);
        fill(&served.node, "logs/a", 1);
        fill(&served.node, "logs/b", 2);
        got.extend(wire.run(&mut client, &mut served));
        let expected = each(&[("logs/a", there_from..4), ("logs/b", later_from..2)]);
        assert_eq!(by_channel(&got), expected, "{start:?}");
    }
}

#[test]
fn filter_and_until_apply_to_each_channel() {
    let node = TestNode::new();
    fill(&node, "logs/a", 4);
    fill(&node, "logs/b", 6);
    let mut served = ServedNode::new(node);
    let filter = Some(Filter::parse("offset >= 2 and offset < 5").unwrap());
    let options = PatternOptions { filter, follow: false, ..pattern("logs/*") };
    let got = Wire::new().run(&mut core(options), &mut served);
    assert_eq!(by_channel(&got), each(&[("logs/a", 2..4), ("logs/b", 2..5)]));
    assert_eq!(got.last(), Some(&Got::Over));
    let options = PatternOptions { until: Some(Timestamp(0)), follow: false, ..pattern("logs/*") };
    assert_eq!(Wire::new().run(&mut core(options), &mut served), [Got::Over]);
}

#[test]
fn without_follow_receiving_ends_with_the_existing_records() {
    let node = TestNode::new();
    fill(&node, "logs/a", 2);
    let mut served = ServedNode::new(node);
    let not_following = || PatternOptions { follow: false, ..pattern("logs/*") };
    let got = Wire::new().run(&mut core(not_following()), &mut served);
    assert_eq!(got.last(), Some(&Got::Over));
    assert_eq!(by_channel(&got), each(&[("logs/a", 0..2)]));
    let none = PatternOptions { follow: false, ..pattern("none/*") };
    let got = Wire::new().run(&mut core(none), &mut served);
    assert_eq!(got, [Got::Error(ErrorKind::NoChannel), Got::Over]);
}

/// NC-PAT-016, NC-PAT-019
#[test]
#[ignore = "slow"]
fn each_record_comes_once_after_a_cut_at_any_byte() {
    let play = |wire: &mut Wire| {
        let node = TestNode::new();
        fill(&node, "logs/a", 5);
        fill(&node, "logs/b", 3);
        node.log("logs/c");
        let mut served = ServedNode::new(node);
        let mut client = core(pattern("logs/**"));
        let mut got = wire.run(&mut client, &mut served);
        fill(&served.node, "logs/d", 2);
        fill(&served.node, "logs/a", 2);
        served.node.core.seal(&name("logs/b")).unwrap();
        got.extend(wire.run(&mut client, &mut served));
        by_channel(&got)
    };
    let expected = each(&[("logs/a", 0..7), ("logs/b", 0..3), ("logs/d", 0..2)]);
    let mut whole = Wire::new();
    assert_eq!(play(&mut whole), expected);
    let mut cuts = 0;
    for (to_client, bytes) in [(true, whole.passed_to_client), (false, whole.passed_to_peer)] {
        for cut in 1..bytes {
            let mut wire = Wire { abrupt: cut % 2 == 0, step: 1 + cut % 97, ..Wire::new() };
            *(if to_client { &mut wire.to_client } else { &mut wire.to_peer }) = cut;
            assert_eq!(play(&mut wire), expected, "cut at {cut}, to_client {to_client}");
            cuts += 1;
        }
    }
    assert!(cuts > 1000, "{cuts}");
}

/// NC-PAT-020
#[test]
fn channels_with_records_take_turns() {
    let node = TestNode::new();
    for channel in ["logs/a", "logs/b", "logs/c"] {
        fill(&node, channel, 1000);
    }
    let got = Wire::new().run(&mut core(pattern("logs/*")), &mut ServedNode::new(node));
    assert_eq!(by_channel(&got), each(&[("logs/a", 0..1000), ("logs/b", 0..1000), ("logs/c", 0..1000)]));
    let channel = |got: &Got| match got {
        Got::Record(_, text) => text[..6].to_owned(),
        other => panic!("{other:?}"),
    };
    let runs: Vec<usize> = got.chunk_by(|a, b| channel(a) == channel(b)).map(<[Got]>::len).collect();
    assert!(runs[..runs.len() - 2].iter().all(|&run| run <= 2 * SLOT_TURN), "{runs:?}");
    assert!(runs.len() > 3 * 1000 / SLOT_TURN / 2, "{runs:?}");
}

/// NC-PAT-034
#[test]
fn channels_of_an_earlier_release_take_turns() {
    const CHANNELS: usize = MAX_SLOTS + 70;
    let node = TestNode::new();
    let names: Vec<String> = (0..CHANNELS).map(|number| format!("logs/{number:03}")).collect();
    for channel in &names {
        fill(&node, channel, 2);
    }
    let mut served = ServedNode::new(node);
    let mut wire = Wire::new();
    let mut client = core(pattern("logs/*"));
    served.is_old = true;
    let mut got = wire.run(&mut client, &mut served);
    assert_eq!(by_channel(&got).len(), MAX_SLOTS, "as many as may be open");
    assert!(client.deadline().is_some_and(|at| at <= wire.now.plus(SLOT_TIME)));
    let mut seconds = |client: &mut PatternCore, served: &mut ServedNode, got: &mut Vec<Got>, count: u32| {
        for _ in 0..count {
            wire.now = wire.now.plus(SLOT_TIME);
            client.handle_timeout(wire.now);
            got.extend(wire.run(client, served));
        }
    };
    seconds(&mut client, &mut served, &mut got, 4);
    let all = |count: u64| names.iter().map(|name| (name.clone(), (0..count).collect())).collect();
    assert_eq!(by_channel(&got), all(2), "each once, and in order");
    for channel in &names {
        fill(&served.node, channel, 1);
    }
    seconds(&mut client, &mut served, &mut got, 6);
    assert_eq!(by_channel(&got), all(3));
    assert_eq!(client.positions().len(), CHANNELS);
    assert!(client.positions().iter().all(|(_, position)| position.offset == Offset(3)));
    let not_following = PatternOptions { follow: false, ..pattern("logs/*") };
    let got = Wire::new().run(&mut core(not_following), &mut served);
    assert_eq!((by_channel(&got), got.last()), (all(3), Some(&Got::Over)), "without waiting");
}

/// NC-PAT-022
#[test]
fn credit_limits_each_channel_and_large_batches_come_one_at_a_time() {
    const LARGE: usize = 1 << 20;
    const CHANNELS: usize = 24;
    let node = TestNode::new();
    for channel in 0..CHANNELS {
        let log = node.log(&format!("logs/{channel:02}"));
        for _ in 0..2 {
            append(&log, "x".repeat(LARGE));
        }
        node.commit();
    }
    let mut served = ServedNode::new(node);
    let mut wire = Wire::new();
    let mut client = core(PatternOptions { window: 0, ..pattern("logs/*") });
    wire.run(&mut Unread(&mut client), &mut served);
    let windows = CHANNELS * (64 << 10);
    assert!(
        wire.passed_to_client >= windows && wire.passed_to_client < windows + (64 << 10),
        "{}",
        wire.passed_to_client
    );
    // The first channel may receive the rest of its large batch. The others get no more than their windows.
    let mut given = 0;
    loop {
        match client.next(wire.now) {
            Next::Record(Received { record, .. }) => {
                assert_eq!(record.payload.len(), LARGE);
                given += 1;
            }
            Next::Idle if given == 2 * CHANNELS => break,
            Next::Idle => {
                let before = wire.passed_to_client;
                wire.run(&mut Unread(&mut client), &mut served);
                let passed = wire.passed_to_client - before;
                assert!(passed > 0 && passed < LARGE + LARGE / 2, "{passed} bytes for one large batch");
            }
            other => panic!("{other:?}"),
        }
    }
}

/// NC-PAT-023
#[test]
fn a_receiver_resumes_from_the_positions_of_another() {
    let node = TestNode::new();
    fill(&node, "logs/a", 5);
    fill(&node, "logs/b", 5);
    fill(&node, "logs/gone", 2);
    let mut served = ServedNode::new(node);
    let mut wire = Wire::new();
    let mut client = core(pattern("logs/*"));
    wire.run(&mut Unread(&mut client), &mut served);
    let mut first = Vec::new();
    for _ in 0..7 {
        match client.next(wire.now) {
            Next::Record(Received { channel, record }) => {
                assert_eq!(client.position(&channel).unwrap().offset, record.offset.plus(1));
                first.push(Got::Record(record.offset.0, format!("{channel}: {}", record.offset)));
            }
            other => panic!("{other:?}"),
        }
    }
    let kept: ChannelPositions = client.positions().iter().map(|(name, at)| (name.clone(), *at)).collect();
    drop(client);
    served.node.core.delete(&name("logs/gone")).unwrap();
    fill(&served.node, "logs/gone", 1);
    fill(&served.node, "logs/new", 2);
    served.disconnect();
    let options = PatternOptions { start: Start::Latest, resume: Some(kept.clone()), ..pattern("logs/*") };
    let mut client = core(options);
    assert_eq!(client.positions(), kept, "before anything is heard, they are what they were");
    assert!(kept.iter().all(|(name, at)| client.position(name) == Some(*at)));
    let mut rest = Wire::new().run(&mut client, &mut served);
    let gaps = rest.extract_if(.., |got| matches!(got, Got::Error(ErrorKind::Gap { .. }))).count();
    let (first, rest) = (by_channel(&first), by_channel(&rest));
    assert_eq!(gaps, usize::from(first.get("logs/gone").map_or(0, Vec::len) < 2), "its unread records");
    for channel in ["logs/a", "logs/b"] {
        let part = |parts: &BTreeMap<String, Vec<u64>>| parts.get(channel).cloned().unwrap_or_default();
        assert_eq!([part(&first), part(&rest)].concat(), [0, 1, 2, 3, 4], "{channel}");
    }
    assert_eq!((&rest["logs/gone"][..], &rest["logs/new"][..]), (&[0][..], &[0, 1][..]));
    assert_eq!(client.positions().len(), 4);
}

#[test]
fn a_gap_in_one_channel_is_reported_once() {
    let node = TestNode::new();
    let retention = Retention { max_records: Some(3), ..Retention::default() };
    let log = node
        .log_with("logs/a", LogOptions { retention, segment_bytes: 8 << 10, ..options(Durability::Sync) });
    for offset in 0..40 {
        append(&log, format!("{offset}{}", " ".repeat(1000)));
        node.commit();
    }
    fill(&node, "logs/b", 2);
    let got = Wire::new().run(
        &mut core(PatternOptions { start: Start::Offset(Offset(0)), ..pattern("logs/*") }),
        &mut ServedNode::new(node),
    );
    let gaps = got.iter().filter(|got| matches!(got, Got::Error(ErrorKind::Gap { .. }))).count();
    assert_eq!(gaps, 1);
    assert!(got.iter().any(|got| *got == Got::Record(1, "logs/b: 1".to_owned())));
    assert!(got.iter().any(|got| matches!(got, Got::Record(39, _))));
}

#[test]
fn an_unread_channel_keeps_its_start_after_a_reconnect() {
    let node = TestNode::new();
    fill(&node, "logs/a", 3);
    let mut served = ServedNode::new(node);
    let options = ReceiverOptions { start: Start::Latest, ..ReceiverOptions::new(name("logs/a")) };
    let (mut client, mut wire) = (ReceiverCore::new(&client_node(), options), Wire::new());
    assert_eq!(wire.run(&mut Unread(&mut client), &mut served), []);
    assert!(client.is_settled(), "what is sent after this is received");
    fill(&served.node, "logs/a", 2);
    wire.run(&mut Unread(&mut client), &mut served);
    served.disconnect();
    wire.run(&mut Unread(&mut client), &mut served);
    assert_eq!(wire.run(&mut client, &mut served), [3, 4].map(|at| Got::Record(at, at.to_string())));
}
