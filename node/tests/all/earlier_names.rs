//! Deprecated items of proto, store and node, used as programs for 043b9ee use them.
#![allow(deprecated)]

use std::io::{self, IoSlice};
use std::task::Waker;

use bytes::{Buf, BufMut};
use netchan_node::node::Node;
use netchan_node::place::Place;
use netchan_node::{
    Answer, Ask, Dialling, ErrorKind, Lost, Machine, NodeConfig, Question, Served, parse_names,
};
use netchan_proto::conn::{Connection, Event};
use netchan_proto::wire::{Before, CursorKey, CursorSet, Done, FrameType, Keep, Message, Truncate};
use netchan_proto::{CursorName, Instant, Offset, Settings, Side, Start};
use netchan_store::disk::{Disk, DiskFile, Open, SimDisk};

use crate::test_node::{Link, TestNode, name, peer_config};

const NOW: Instant = Instant(0);

fn carry(from: &mut Connection, to: &mut Connection) {
    let count = from.outbound().remaining();
    to.read_buf().put(from.outbound());
    to.received(count, NOW);
}

/// A machine that defines `wants_dial`.
struct Asking(Question);

impl Machine for Asking {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.0.connection()
    }
    fn work(&mut self, now: Instant, waker: &Waker) {
        self.0.work(now, waker);
    }
    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }
    fn handle_timeout(&mut self, now: Instant) {
        self.0.handle_timeout(now);
    }
    fn disconnected(&mut self, why: Lost, now: Instant) {
        self.0.disconnected(why, now);
    }
    fn is_over(&self) -> bool {
        self.0.is_over()
    }
}

impl Dialling for Asking {
    fn wants_dial(&self, now: Instant) -> bool {
        self.0.wants_dial(now)
    }
    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.0.connected(side, trusted, now);
    }
}

fn ask(there: &TestNode, ask: Ask) -> Result<Answer, ErrorKind> {
    let here = Node::new(NodeConfig::default()).unwrap();
    let mut asking = Asking(Question::new(&here, ask, "there").patient(NOW));
    assert!(asking.wants_connect(NOW));
    asking.connected(Side::Dialler, true, NOW);
    let mut served = Served::new(&there.core, Side::Listener, true, NOW);
    for _ in 0..100 {
        asking.work(NOW, Waker::noop());
        served.work(NOW, Waker::noop());
        while let Some(job) = served.take_job() {
            job.run();
        }
        if let (Some(near), Some(far)) = (asking.connection(), served.connection()) {
            carry(near, far);
            carry(far, near);
        }
    }
    assert!(asking.is_over() && !asking.wants_connect(NOW));
    asking.0.take_answer().unwrap().map_err(|error| error.kind())
}

#[test]
fn each_question_is_answered() {
    let there = TestNode::new();
    there.fill(&there.log("a"), 3, true);
    let ask = |what| ask(&there, what);
    let keep =
        |channel, most| Keep { name: name(channel), settings: Settings::default().max_records(Some(most)) };

    let created = ask(Ask::Create(keep("b", 100)));
    assert!(matches!(created, Ok(Answer::Description(_))));
    let changed = ask(Ask::Change(keep("b", 200)));
    assert_ne!(changed, created);
    assert_eq!(ask(Ask::Describe(name("b"))), changed);
    ask(Ask::Truncate(Truncate { name: name("a"), before: Before::Offset(Offset(1)) })).unwrap();
    let Ok(Answer::Info(info)) = ask(Ask::Info(name("a"))) else { panic!() };
    assert_eq!((info.first, info.next), (Offset(1), Offset(3)));
    assert!(matches!(ask(Ask::Status), Ok(Answer::Status(_))));

    for (after, limit, expected) in [(None, 9, "ab"), (None, 1, "a"), (Some(name("a")), 9, "b")] {
        let names = parse_names("*").unwrap().1;
        let Ok(Answer::List(logs)) = ask(Ask::List { after, names, limit }) else { panic!() };
        assert_eq!(logs.iter().map(|log| log.name.as_str()).collect::<String>(), expected);
    }

    let mut link = Link::new(&there);
    link.read("a", Start::Earliest);
    link.read("b", Start::Earliest);
    for (limit, more) in [(1, true), (2, false)] {
        let Ok(Answer::Readers(all)) = ask(Ask::Readers { channel: None, limit }) else { panic!() };
        assert_eq!((all.readers.len(), all.more), (limit, more));
    }

    let key = CursorKey { channel: name("a"), cursor: CursorName::new("c").unwrap() };
    let set = CursorSet { key: key.clone(), start: Start::Latest, make: true };
    let Ok(Answer::Cursor(cursor)) = ask(Ask::SetCursor(set)) else { panic!() };
    assert_eq!(ask(Ask::Cursors { channel: None }), Ok(Answer::Cursors(vec![*cursor])));
    assert_eq!(ask(Ask::DeleteCursor(key)), Ok(Answer::Deleted));

    assert_eq!(ask(Ask::Seal(name("a"))), Ok(Answer::Sealed(Offset(3))));
    assert_eq!(ask(Ask::Delete(name("a"))), Ok(Answer::Deleted));
    assert_eq!(ask(Ask::Info(name("a"))), Err(ErrorKind::NoChannel));
}

#[test]
fn a_connection_sends_requests_and_replies_by_their_own_methods() {
    let events = |from: &mut Connection, to: &mut Connection| {
        carry(from, to);
        std::iter::from_fn(|| to.poll_event(NOW).unwrap()).collect::<Vec<_>>()
    };
    let [mut near, mut far] =
        [Side::Dialler, Side::Listener].map(|side| Connection::new(peer_config(side), NOW));
    for _ in 0..3 {
        events(&mut near, &mut far);
        events(&mut far, &mut near);
    }
    let (stat, seal) = (near.stat(&name("a")).unwrap(), near.seal(&name("b")).unwrap());
    let status = near.status().unwrap();
    assert_eq!(
        events(&mut near, &mut far),
        [
            Event::StatRequest(stat, name("a")),
            Event::SealRequest(seal, name("b")),
            Event::StatusRequest(status)
        ]
    );
    let (info, done) = (TestNode::new().log("a").info(), Done { final_offset: Some(Offset(3)) });
    far.stat_reply(stat, &info);
    far.done(seal, &done);
    assert_eq!(events(&mut far, &mut near), [Event::StatReply(stat, info), Event::Done(seal, done)]);
}

#[test]
fn former_variants_are_built() {
    let messages = [Message::Status, Message::Delete(name("a")), Message::Done(Done { final_offset: None })];
    assert!(matches!(messages[0], Message::Status));
    assert_eq!(messages.map(|it| it.kind()), [FrameType::STATUS, FrameType::DELETE, FrameType::DONE]);
    assert!(matches!(Place::Guest("socket".into()), Place::Socket(_)));
}

/// A file that defines `read_at_now`.
#[derive(Debug)]
struct Ones;

impl DiskFile for Ones {
    fn read_at_now(&self, into: &mut [u8], _: u64) -> io::Result<usize> {
        into.fill(1);
        Ok(into.len())
    }
    fn read_at(&self, _: &mut Vec<u8>, _: u64) -> io::Result<usize> {
        unreachable!()
    }
    fn write_all_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        unreachable!()
    }
    fn allocate(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }
    fn set_len(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }
    fn sync(&self) -> io::Result<()> {
        unreachable!()
    }
    fn size(&self) -> io::Result<u64> {
        unreachable!()
    }
}

#[test]
fn read_at_now_can_be_defined_and_called() {
    let mut read = [0; 2];
    assert_eq!((Ones.try_read_at(&mut read, 0).unwrap(), read), (2, [1, 1]));
    let file = SimDisk::new(1).open("file", Open::CreateNew).unwrap();
    file.write_all_at(&[IoSlice::new(b"ab")], 0).unwrap();
    assert_eq!((file.read_at_now(&mut read, 0).unwrap(), &read), (2, b"ab"));
}

#[test]
fn a_repair_report_lists_what_was_left() {
    let node = TestNode::new();
    let log = node.log("a");
    node.fill(&log, 1, true);
    // Nothing names the channel any more, and its segment is unreadable.
    let disk = node.disk.fork(1);
    for file in ["meta", "00000000000000000000.log"] {
        disk.overwrite(&format!("channels/{}/{file}", log.id()), vec![7; 5000]);
    }
    let mut left = 0;
    let each = |report: netchan_store::RepairReport| {
        assert_eq!(report.left, report.unrepaired);
        left += report.left.len();
    };
    netchan_store::repair(&disk, &[], true, each, |_| {}).unwrap();
    assert!(left > 0);
}
