//! Receivers by pattern with a scripted node, which chooses the channels that it reports and the logs that it opens.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netchan_node::{ChannelPositions, ErrorKind, Event, Machine, PatternCore, PatternOptions};
use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::limits::{MAX_LIST, MAX_MATCHES, MAX_SLOTS, MAX_STREAMS, SLOT_TIME};
use netchan_proto::wire::{
    CursorInfo, CursorKey, CursorsReply, End, ErrorFrame, Opened, Reply, Request, Seeked, StreamId, Watched,
    WatchedChannel,
};
use netchan_proto::{
    CursorName, Durability, Epoch, ErrorCode, Instant, LogId, Offset, Pattern, Position, Positions, Side,
    Start, Timestamp,
};

use crate::scripted_node::client_node;
use crate::test_node::name;
use crate::wire::{Got, NodeEnd, Unread, Wire};

fn pattern(pattern: &str) -> PatternOptions {
    PatternOptions { start: Start::Earliest, ..PatternOptions::new(Pattern::new(pattern).unwrap()) }
}

fn core(options: PatternOptions) -> PatternCore {
    PatternCore::new(&client_node(), options)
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

/// A node that only reports channels. They are empty, and sealed by default.
#[derive(Default)]
struct ListingNode {
    names: Vec<String>,
    /// The logs that it reports, and those that it opens, where they differ from the default for the name.
    logs: BTreeMap<String, LogId>,
    behind: BTreeMap<String, LogId>,
    /// Whether WATCH is answered only by the test.
    silent: bool,
    /// Whether streams stay open: no channel is sealed.
    stays: bool,
    /// How many times opening a channel fails with a retryable error.
    failures: BTreeMap<String, usize>,
    /// Channels that can never be opened.
    lost: BTreeSet<String>,
    /// The start in each OPEN frame, in order.
    asked: Vec<(String, Start)>,
    /// The streams that were opened.
    opened: BTreeMap<StreamId, (String, Opened)>,
    /// The last stream of each channel.
    streams: BTreeMap<String, StreamId>,
    /// Streams whose CLOSE is to be answered later.
    closing: Option<Vec<StreamId>>,
    connection: Option<Connection>,
    watches: usize,
    cursor_pages: usize,
    opens: usize,
    watch: Option<StreamId>,
    refuses: Option<ErrorCode>,
}

fn log_of(name: &str) -> LogId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&name.as_bytes()[..8]);
    LogId(id)
}

impl ListingNode {
    /// A node with channels that stay open.
    fn of(names: &[String]) -> ListingNode {
        ListingNode { names: names.to_vec(), stays: true, ..ListingNode::default() }
    }

    /// The start in each OPEN frame for a channel.
    fn starts_of(&self, channel: &str) -> Vec<Start> {
        self.asked.iter().filter(|(asked, _)| asked == channel).map(|(_, start)| *start).collect()
    }

    fn seal(&mut self, channel: &str) {
        let connection = self.connection.as_mut().unwrap();
        connection.end(self.streams[channel], End::Sealed { final_offset: Offset(0) });
    }

    fn tell(&mut self, names: &[String], complete: bool) {
        let (Some(connection), Some(id)) = (&mut self.connection, self.watch) else { return };
        let log = |text: &String| self.logs.get(text).copied().unwrap_or_else(|| log_of(text));
        let made = names.iter().map(|text| WatchedChannel { name: name(text), log: log(text) }).collect();
        connection.watched(id, &Watched { complete, channels: made });
    }
}

impl NodeEnd for ListingNode {
    fn accept(&mut self, now: Instant) {
        self.connection = Some(Connection::new(crate::test_node::peer_config(Side::Listener), now));
    }
    fn disconnect(&mut self) {
        self.connection = None;
    }
    fn turn(&mut self, now: Instant) -> bool {
        let Some(connection) = &mut self.connection else { return false };
        match connection.poll_event(now) {
            Ok(Some(Frame::WatchRequest(id, _))) => {
                self.watches += 1;
                self.watch = Some(id);
                if let Some(code) = self.refuses {
                    connection.stream_error(id, ErrorFrame::new(code, "no"));
                    return true;
                }
                if self.silent {
                    return true;
                }
                let names = self.names.clone();
                let mut pages = names.chunks(MAX_LIST).peekable();
                while let Some(page) = pages.next() {
                    self.tell(page, pages.peek().is_none());
                }
                true
            }
            Ok(Some(Frame::OpenRequest(id, open))) => {
                self.opens += 1;
                self.asked.push((open.name.to_string(), open.start));
                self.streams.insert(open.name.to_string(), id);
                if let Some(left) = self.failures.get_mut(open.name.as_str()).filter(|left| **left > 0) {
                    *left -= 1;
                    connection.stream_error(id, ErrorFrame::new(ErrorCode::IO, "no"));
                    return true;
                }
                if self.lost.contains(open.name.as_str()) {
                    connection.stream_error(id, ErrorFrame::new(ErrorCode::OFFSET_BEYOND_END, "no"));
                    return true;
                }
                let log = self.behind.get(open.name.as_str()).copied();
                let opened = Opened {
                    log: log.unwrap_or_else(|| log_of(open.name.as_str())),
                    epoch: Epoch(0),
                    durability: Durability::Sync,
                    sealed: !self.stays,
                    first: Offset(0),
                    next: Offset(0),
                    start: Offset(0),
                    clock: Timestamp(0),
                    content: None,
                    partitions: None,
                };
                connection.opened(id, &opened);
                self.opened.insert(id, (open.name.to_string(), opened));
                if !self.stays {
                    connection.end(id, End::Sealed { final_offset: Offset(0) });
                }
                true
            }
            Ok(Some(Frame::SeekRequest(id, seek))) => {
                let (name, opened) = self.opened[&id].clone();
                self.asked.push((name, seek.start));
                connection.seeked(id, &Seeked { seek_id: seek.seek_id, opened });
                true
            }
            Ok(Some(Frame::CloseRequest(id))) => {
                match &mut self.closing {
                    Some(closing) => closing.push(id),
                    None => connection.end(id, End::Closed),
                }
                true
            }
            Ok(Some(Frame::Request(id, Request::Cursors(_)))) => {
                // The same page each time, and always more to come.
                self.cursor_pages += 1;
                assert!(self.cursor_pages < 100, "the search goes on for ever");
                let other = CursorInfo {
                    key: CursorKey { channel: name("other"), cursor: CursorName::new("other").unwrap() },
                    generation: 1,
                    taken: 0,
                    created: Timestamp(0),
                    moved: Timestamp(0),
                    position: Positions::default(),
                };
                let page = CursorsReply { more: true, cursors: vec![other] };
                connection.reply(id, Reply::Cursors(page));
                true
            }
            Ok(Some(Frame::Request(id, Request::Deletions(_) | Request::PatternCursor(_)))) => {
                connection.stream_error(id, ErrorFrame::new(ErrorCode::UNSUPPORTED, "no"));
                true
            }
            Ok(event) => event.is_some(),
            Err(_) => false,
        }
    }
    fn connection(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut()
    }
}

fn numbered(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("c{number:07}")).collect()
}

/// Lets slots change hands so many times. No records come meanwhile.
fn turns(count: usize, wire: &mut Wire, client: &mut PatternCore, node: &mut ListingNode) {
    for _ in 0..count {
        wire.now = wire.now.plus(SLOT_TIME);
        client.handle_timeout(wire.now);
        assert_eq!(wire.run(client, node), []);
    }
}

/// NC-PAT-021
#[test]
#[ignore = "slow"]
fn too_many_matching_channels_are_reported_once() {
    let names = numbered(MAX_MATCHES + 300);
    let mut node = ListingNode { names: names.clone(), ..ListingNode::default() };
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut client, &mut node), [Got::Error(ErrorKind::Full)], "told once");
    assert!(node.opens < MAX_MATCHES, "so many are not opened at once");
    turns(MAX_MATCHES / 200, &mut wire, &mut client, &mut node);
    assert_eq!((node.opens, client.positions().len()), (MAX_MATCHES, MAX_MATCHES));
    node.tell(&names[MAX_MATCHES + 200..], false);
    assert_eq!(wire.run(&mut client, &mut node), [], "and not again");
    assert_eq!(node.watches, 1);

    let mut node = ListingNode { names: names[..MAX_MATCHES].to_vec(), ..ListingNode::default() };
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut client, &mut node), []);
    turns(MAX_MATCHES / 200, &mut wire, &mut client, &mut node);
    assert_eq!(client.positions().len(), MAX_MATCHES);
    // All but ten channels are deleted, which is not reported, and one is created.
    node.names.drain(10..);
    node.names.push("new-one1".to_owned());
    node.tell(&["new-one1".to_owned()], false);
    assert_eq!(wire.run(&mut client, &mut node), [], "it is asked again what there is, and there is room");
    turns(MAX_MATCHES / 200, &mut wire, &mut client, &mut node);
    // Once to find the deleted channels, and once more for those that were ignored before.
    assert_eq!((node.watches, client.positions().len()), (3, 11));
}

/// NC-PAT-024
#[test]
fn a_refused_watch_is_reported_or_retried() {
    for (code, expected, watches) in
        [(ErrorCode::DENIED, vec![Got::Error(ErrorKind::Denied), Got::Over], 1), (ErrorCode::CALM, vec![], 3)]
    {
        let mut node = ListingNode { refuses: Some(code), ..ListingNode::default() };
        let mut wire = Wire { dials: 3, ..Wire::new() };
        let mut client = core(pattern("**"));
        assert_eq!(wire.run(&mut client, &mut node), expected, "{code}");
        assert_eq!(node.watches, watches, "{code}");
        assert!(client.is_settled());
    }
}

#[test]
fn positions_are_stored_by_channel_name() {
    let at = |offset| Position { log: LogId([1; 16]), epoch: Epoch(1), offset: Offset(offset) };
    let mut positions: ChannelPositions = [(name("b"), at(1)), (name("a"), at(2))].into_iter().collect();
    assert!(!positions.is_empty() && positions.get(&name("c")).is_none());
    positions.set(name("a"), at(3));
    let offsets: BTreeSet<_> = positions.iter().map(|(name, at)| (name.as_str(), at.offset.0)).collect();
    assert_eq!(offsets, BTreeSet::from([("a", 3), ("b", 1)]));
    assert_eq!((positions.len(), ChannelPositions::default().len()), (2, 0));
    assert!(Duration::from_millis(1) < SLOT_TIME);
}

/// NC-PAT-017, NC-PAT-021
#[test]
fn a_channel_that_lost_its_slot_keeps_its_start() {
    let mut node = ListingNode::of(&numbered(2 * MAX_SLOTS));
    node.failures.insert("new-one1".to_owned(), 3);
    let mut client = core(PatternOptions { start: Start::Latest, ..pattern("**") });
    let mut wire = Wire::new();
    assert_eq!(wire.run(&mut client, &mut node), []);
    node.tell(&["new-one1".to_owned()], false);
    turns(40, &mut wire, &mut client, &mut node);
    let starts = node.starts_of("new-one1");
    assert!(starts.len() > 3, "{starts:?}");
    assert_eq!(starts[..4], [Start::ZERO; 4], "all of it is new, however often it could not be opened");
    assert!(starts[4..].iter().all(|start| matches!(start, Start::Resume(_))), "{starts:?}");

    // Channels that can never be opened leave their slots to others.
    let names = numbered(MAX_SLOTS + 2);
    let mut node = ListingNode::of(&names);
    node.failures = names[..MAX_SLOTS].iter().map(|name| (name.clone(), usize::MAX)).collect();
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut client, &mut node), []);
    turns(4, &mut wire, &mut client, &mut node);
    assert_eq!(client.positions().len(), 2);
}

/// NC-PAT-018
#[test]
fn an_unavailable_channel_is_reported_once_and_blocks_no_other() {
    let names = numbered(2);
    let mut node = ListingNode::of(&names);
    node.failures.insert(names[0].clone(), 3);
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut client, &mut node), []);
    assert!(client.is_settled(), "it is known how the first try went");
    let told = |client: &mut PatternCore| -> Vec<(String, ErrorKind)> {
        let events = std::iter::from_fn(|| client.poll_event());
        let told = events.filter_map(|event| match event {
            Event::Unavailable { channel, why } => Some((channel.to_string(), why.kind())),
            _ => None,
        });
        told.collect()
    };
    assert_eq!(told(&mut client), [(names[0].clone(), ErrorKind::Io)]);
    turns(8, &mut wire, &mut client, &mut node);
    assert_eq!(
        (told(&mut client), client.positions().len()),
        (vec![], 2),
        "not each time, until it can be opened"
    );
    node.failures.insert(names[0].clone(), 1);
    node.disconnect();
    assert_eq!(wire.run(&mut client, &mut node), []);
    assert_eq!(told(&mut client), [(names[0].clone(), ErrorKind::Io)], "and again, after it could");
}

/// NC-PAT-021
#[test]
fn a_list_of_cursors_that_brings_nothing_new_is_over() {
    let mut node = ListingNode::of(&[]);
    let cursor = Some(CursorName::new("worker").unwrap());
    let mut client = core(PatternOptions { cursor, ..pattern("**") });
    assert_eq!(Wire::new().run(&mut client, &mut node), []);
    assert_eq!((node.cursor_pages, node.watches), (2, 1));
}

#[test]
fn memory_is_bounded_if_a_node_reports_channels_without_end() {
    let held = |client: &PatternCore| format!("{client:?}").len();
    for count in [1, MAX_SLOTS + 10, MAX_MATCHES + MAX_LIST] {
        let names = numbered(count);
        let mut node = ListingNode { silent: true, ..ListingNode::of(&[]) };
        let (mut client, mut wire) = (core(pattern("**")), Wire::new());
        assert_eq!(wire.run(&mut client, &mut node), []);
        // New channels each time, and the list is never complete.
        let mut tell = |client: &mut PatternCore, round: u8| {
            let log =
                |name: &String| LogId([&[round; 8], &name.as_bytes()[..8]].concat().try_into().unwrap());
            node.logs = names.iter().map(|name| (name.clone(), log(name))).collect();
            for page in names.chunks(MAX_LIST) {
                node.tell(page, false);
                assert_eq!(wire.run(client, &mut node), []);
            }
        };
        (1..4).for_each(|round| tell(&mut client, round));
        let before = held(&client);
        (4..10).for_each(|round| tell(&mut client, round));
        let grown = held(&client).saturating_sub(before);
        assert!(grown < before / 50, "{count} channels: {before}, and {grown} more");
        assert_eq!(node.watches, 1);
    }
}

/// NC-PAT-016, NC-PAT-019
#[test]
fn a_channel_recreated_before_it_is_opened_is_read_once() {
    let (names, second) = (numbered(2), LogId([9; 16]));
    for failures in [0, 1] {
        for is_told_meanwhile in [false, true] {
            let mut node = ListingNode { names: names.clone(), ..ListingNode::default() };
            node.behind.insert(names[0].clone(), second);
            node.failures.insert(names[0].clone(), failures);
            let (mut client, mut wire) = (core(pattern("**")), Wire::new());
            let mut got = wire.run(&mut client, &mut node);
            node.logs.insert(names[0].clone(), second);
            if is_told_meanwhile {
                node.tell(&names[..1], false);
                got.extend(wire.run(&mut client, &mut node));
            }
            for _ in 0..3 {
                wire.now = wire.now.plus(SLOT_TIME);
                client.handle_timeout(wire.now);
                got.extend(wire.run(&mut client, &mut node));
            }
            assert_eq!(got, [Got::Error(ErrorKind::Deleted)], "the node cannot tell what the first log had");
            node.tell(&names[..1], false);
            turns(3, &mut wire, &mut client, &mut node);
            // The stream that has shown the other log is closed unread, since the report comes first.
            let opens = node.starts_of(&names[0]).len();
            assert_eq!(opens, failures + 2, "{failures} in vain, told meanwhile: {is_told_meanwhile}");
            assert_eq!(client.position(&name(&names[0])).unwrap().log, second);
        }
    }
    // Recreated twice, and both reports come after the last one was opened.
    let mut node =
        ListingNode { logs: BTreeMap::from([(names[0].clone(), second)]), ..ListingNode::of(&names) };
    node.behind.insert(names[0].clone(), LogId([10; 16]));
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut client, &mut node), [Got::Error(ErrorKind::Deleted)]);
    for log in [LogId([8; 16]), LogId([10; 16])] {
        node.logs.insert(names[0].clone(), log);
        node.tell(&names[..1], false);
        assert_eq!(wire.run(&mut client, &mut node), []);
    }
    node.seal(&names[0]);
    assert_eq!(wire.run(&mut client, &mut node), []);
    assert_eq!((node.starts_of(&names[0]).len(), client.positions().len()), (2, 2));
}

/// NC-PAT-017: it was created after the first list.
#[test]
fn a_channel_recreated_before_it_is_opened_is_read_from_its_first_record() {
    for (start, expected) in [
        (Start::Latest, &[Start::Latest, Start::ZERO][..]),
        (Start::Last(3), &[Start::Last(3), Start::ZERO]),
        (Start::Offset(Offset(7)), &[Start::Offset(Offset(7)); 2]),
        (Start::Earliest, &[Start::Earliest, Start::ZERO]),
    ] {
        let names = numbered(2);
        let mut node = ListingNode::of(&names);
        node.behind.insert(names[0].clone(), LogId([9; 16]));
        let mut client = core(PatternOptions { start, ..pattern("**") });
        assert_eq!(Wire::new().run(&mut client, &mut node), [Got::Error(ErrorKind::Deleted)]);
        assert_eq!(node.starts_of(&names[0]), expected, "{start:?}");
        assert_eq!(node.starts_of(&names[1]), [start], "that which was told");
        assert_eq!(client.position(&name(&names[0])).unwrap().log, LogId([9; 16]));
    }
}

/// NC-PAT-018
#[test]
fn the_end_of_one_channel_does_not_block_others() {
    let names = numbered(3);
    let mut node = ListingNode::of(&names);
    node.lost.extend(names[..2].iter().cloned());
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut Unread(&mut client), &mut node), []);
    assert!(client.is_settled());
    assert_eq!((client.positions().len(), node.opens), (1, 3));
    let ends = Got::Error(ErrorKind::BeyondEnd);
    assert_eq!(wire.run(&mut client, &mut node), [ends.clone(), ends], "each is told");

    // Also while more channels are reported.
    let names = numbered(MAX_MATCHES + 1);
    let mut node = ListingNode { lost: names[..1].iter().cloned().collect(), ..ListingNode::of(&names) };
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    assert_eq!(wire.run(&mut Unread(&mut client), &mut node), []);
    assert!(client.is_settled());
    let got = wire.run(&mut client, &mut node);
    assert!(
        got.len() == 2
            && [ErrorKind::BeyondEnd, ErrorKind::Full].map(Got::Error).iter().all(|one| got.contains(one))
    );
}

/// NC-PAT-021
#[test]
fn a_channel_that_gets_a_slot_again_joins_once() {
    let names = numbered(2 * MAX_SLOTS);
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    let mut node = ListingNode::of(&names);
    assert_eq!(wire.run(&mut client, &mut node), []);
    let mut told = events(&mut client);
    for _ in 0..12 {
        turns(1, &mut wire, &mut client, &mut node);
        told.extend(events(&mut client));
    }
    assert!(names.iter().all(|name| node.starts_of(name).len() > 2), "all had their place more than once");
    let joined: Vec<_> = told.into_iter().filter(|told| told.starts_with('+')).collect();
    assert_eq!(joined.iter().collect::<BTreeSet<_>>().len(), joined.len());
    assert!(joined.len() > MAX_SLOTS, "but for those that nobody looked at in time");
}

/// NC-PAT-021
#[test]
fn watching_is_retried_when_all_streams_are_in_use() {
    let names = numbered(MAX_MATCHES);
    let (mut client, mut wire) = (core(pattern("**")), Wire::new());
    let mut node = ListingNode { closing: Some(Vec::new()), ..ListingNode::of(&names) };
    assert_eq!(wire.run(&mut client, &mut node), []);
    turns(4, &mut wire, &mut client, &mut node);
    assert_eq!(node.opens, MAX_STREAMS - 1, "one watches");
    // One is created beyond the limit, so the receiver lists the channels again.
    node.tell(&["new-one1".to_owned()], false);
    assert_eq!(wire.run(&mut client, &mut node), []);
    turns(2, &mut wire, &mut client, &mut node);
    assert_eq!((node.watches, node.opens), (1, MAX_STREAMS - 1));
    for id in node.closing.take().unwrap() {
        node.connection.as_mut().unwrap().end(id, End::Closed);
    }
    assert_eq!(wire.run(&mut client, &mut node), []);
    turns(2, &mut wire, &mut client, &mut node);
    assert_eq!(node.watches, 2);
}
