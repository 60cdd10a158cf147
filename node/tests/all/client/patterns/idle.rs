//! A pattern of many channels keeps no stream for idle ones.

use std::sync::Arc;

use netchan_proto::CursorName;
use netchan_proto::wire::Counters;

use super::*;

const CHANNELS: usize = MAX_SLOTS + 12;

struct Run {
    client: PatternCore,
    wire: Wire,
    served: ServedNode,
}

impl Run {
    fn new(node: &Arc<TestNode>, options: PatternOptions) -> Run {
        Run {
            client: core(options),
            wire: Wire { dials: 1000, ..Wire::new() },
            served: ServedNode::new(Arc::clone(node)),
        }
    }

    fn take(&mut self) -> BTreeMap<String, Vec<u64>> {
        by_channel(&self.wire.run(&mut self.client, &mut self.served))
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.wire.now = self.wire.now.plus(SLOT_TIME);
            self.client.handle_timeout(self.wire.now);
            self.wire.run(&mut Unread(&mut self.client), &mut self.served);
        }
    }

    fn commit(&mut self) -> Result<(), ErrorKind> {
        self.client.commit_received(self.wire.now);
        self.wire.run(&mut Unread(&mut self.client), &mut self.served);
        self.client.take_outcome().unwrap().map_err(|error| error.kind())
    }

    fn counter(&self, counter: fn(&Counters) -> Option<u64>) -> u64 {
        counter(&self.served.node.core.status().counters).unwrap()
    }
}

fn node_with(channels: usize) -> Arc<TestNode> {
    let node = TestNode::new();
    (0..channels).for_each(|number| fill(&node, &format!("logs/{number}"), 1));
    Arc::new(node)
}

fn with_cursor() -> PatternOptions {
    PatternOptions { cursor: CursorName::new("view").ok(), ..pattern("logs/*") }
}

/// NC-PAT-037, NC-PAT-040
#[test]
fn only_changed_channels_get_a_stream_also_on_the_next_connection() {
    let node = node_with(CHANNELS);
    let mut run = Run::new(&node, PatternOptions { start: Start::Latest, ..pattern("logs/*") });
    assert!(run.take().is_empty() && run.client.is_settled());
    assert_eq!((run.counter(Counters::readers_opened), run.client.positions().len()), (0, CHANNELS));
    for offset in 1..3 {
        fill(&node, "logs/1", 1);
        assert_eq!(run.take(), each(&[("logs/1", offset..offset + 1)]));
    }
    run.wait(11);
    assert_eq!((run.counter(Counters::readers_opened), run.counter(Counters::readers)), (1, 0));

    events(&mut run.client);
    node.core.delete(&name("logs/2")).unwrap();
    node.core.seal(&name("logs/3")).unwrap();
    run.take();
    assert_eq!(events(&mut run.client), ["xlogs/2", "-logs/3"]);

    run.served.disconnect();
    ["logs/4", "logs/5"].map(|channel| node.core.delete(&name(channel))).into_iter().for_each(Result::unwrap);
    fill(&node, "logs/5", 1);
    fill(&node, "logs/6", 1);
    assert_eq!(run.take(), each(&[("logs/5", 0..1), ("logs/6", 1..2)]));
    assert_eq!((run.counter(Counters::readers_opened), run.client.positions().len()), (3, CHANNELS - 2));
}

/// NC-PAT-040, NC-PAT-041
#[test]
fn commits_share_syncs_and_the_next_receiver_takes_all_cursors_without_streams() {
    let node = node_with(CHANNELS);
    let mut first = Run::new(&node, with_cursor());
    assert_eq!(first.take().len(), CHANNELS);
    let syncs = first.counter(Counters::syncs);
    first.commit().unwrap();
    assert_eq!((first.counter(Counters::syncs) - syncs, first.counter(Counters::readers)), (2, 0));
    assert_eq!(first.counter(Counters::channel_cursors_max), 1);

    fill(&node, "logs/7", 1);
    for follow in [true, false] {
        let opened = first.counter(Counters::readers_opened);
        assert_eq!(
            Run::new(&node, PatternOptions { follow, ..with_cursor() }).take(),
            each(&[("logs/7", 1..2)])
        );
        assert_eq!(first.counter(Counters::readers_opened), opened + 1);
    }
    assert_eq!(first.commit(), Err(ErrorKind::CursorTaken));
}

/// NC-PAT-040
#[test]
fn an_idle_channel_keeps_its_filter_and_a_start_that_is_still_to_come() {
    let node = node_with(CHANNELS);
    let mut later =
        Run::new(&node, PatternOptions { start: Start::Time(Timestamp(i64::MAX / 2)), ..pattern("logs/*") });
    let mut filtered =
        Run::new(&node, PatternOptions { filter: Filter::parse("offset == 2").ok(), ..pattern("logs/*") });
    for run in [&mut later, &mut filtered] {
        run.take();
        run.wait(2);
        assert!(run.take().is_empty());
    }
    assert_eq!(later.counter(Counters::readers), 0);
    fill(&node, "logs/1", 3);
    assert_eq!((later.take(), filtered.take()), (each(&[]), each(&[("logs/1", 2..3)])));
}

#[test]
fn the_news_of_a_replaced_channel_outlasts_the_events_of_all_others() {
    let node = node_with(CHANNELS);
    let mut first = Run::new(&node, pattern("logs/*"));
    first.take();
    node.core.delete(&name("logs/0")).unwrap();
    fill(&node, "logs/0", 1);
    let mut second = Run::new(
        &node,
        PatternOptions { resume: Some(first.client.positions()), follow: false, ..pattern("logs/*") },
    );
    assert_eq!(second.take(), each(&[("logs/0", 0..1)]));
    assert!(events(&mut second.client).iter().any(|event| event.starts_with("Recreated")));
}

/// NC-PAT-016, NC-PAT-040
#[test]
fn each_record_comes_once_through_cuts_pauses_deletions_and_new_receivers() {
    for seed in 0..3 {
        let (node, mut rng) = (node_with(CHANNELS), fastrand::Rng::with_seed(seed));
        let mut run = Run::new(&node, with_cursor());
        let mut received = run.take();
        for round in 0..60 {
            let mut deleted = None;
            for change in 0..rng.usize(..6) {
                let channel = format!("logs/{}", rng.usize(CHANNELS - 6..CHANNELS + 4));
                // A deletion comes first, since records just before it may or may not arrive.
                if change == 0 && node.core.delete(&name(&channel)).is_ok() {
                    deleted = received.remove(&channel);
                } else {
                    fill(&node, &channel, rng.u64(1..4));
                }
            }
            run.wire.step = rng.usize(40..4000);
            let mut may_repeat = None;
            match rng.u8(..10) {
                0 => run.wire.to_client = rng.usize(1..600),
                1 => run.wire.to_peer = rng.usize(1..200),
                2 => run.served.disconnect(),
                3 | 4 => run.wait(11),
                5 => run.commit().unwrap(),
                6 => {
                    run.commit().unwrap();
                    run = Run::new(&node, with_cursor());
                    may_repeat = deleted;
                }
                _ => {}
            }
            let mut got = run.wire.run(&mut run.client, &mut run.served);
            // A commit leaves out a deleted channel, so the next receiver gets the records since the one before as a gap.
            let end = may_repeat.map(|offsets| offsets.len() as u64);
            got.retain(|got| !matches!(got, Got::Error(ErrorKind::Gap { to, .. }) if Some(to.0) == end));
            by_channel(&got)
                .into_iter()
                .for_each(|(channel, offsets)| received.entry(channel).or_default().extend(offsets));
            for info in node.store.list(None, "", usize::MAX).unwrap() {
                let sent = (0..info.next.0).collect();
                assert_eq!(
                    received.get(info.name.as_str()),
                    Some(&sent),
                    "seed {seed}, round {round}, {}",
                    info.name
                );
            }
        }
    }
}
