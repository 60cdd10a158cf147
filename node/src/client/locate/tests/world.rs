//! Nodes that answer questions as real ones do, in virtual milliseconds. Node 0 is this machine's.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::task::Poll;

use netchan_proto::bucket::{BucketRole, BucketStatus};
use netchan_proto::wire::{
    CursorInfo, CursorKey, CursorsReply, LogInfo, MemberInfo, MemberState, NodeStatus, Reply, Request,
};
use netchan_proto::{ChannelName, Durability, Epoch, Instant, LogId, NodeId, Offset, Positions, Timestamp};

use crate::client::locate::facts::remote_of;
use crate::client::locate::{Exchange, Facts, Files, Peer, Question, Reached, Response, Shared, Step};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

const MILLISECOND: u64 = 1_000_000;
/// The time after which a real request gives up on a silent node.
const HANDSHAKE_TIME: u64 = 10_000;

pub(super) fn name() -> ChannelName {
    ChannelName::new("log").unwrap()
}

pub(super) fn id(number: u8) -> NodeId {
    NodeId([number + 1; 16])
}

pub(super) fn log(number: u8) -> LogId {
    LogId([number; 16])
}

pub(super) fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], number.into()))
}

pub(super) fn remote(number: u8) -> Remote {
    remote_of(address(number))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mood {
    Serves,
    /// Its port is closed.
    Down,
    /// It accepts connections, and says nothing.
    Frozen,
    /// Nothing comes from its machine.
    Off,
    RefusesToken,
    Follower,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) mood: Mood,
    /// It lists the nodes that have the same number here. Without one it has joined no cluster.
    pub(super) cluster: Option<u8>,
    /// How the others list it.
    pub(super) state: MemberState,
    pub(super) log: Option<LogId>,
    /// Overrides whether the others list it with the channel.
    pub(super) is_listed_holder: Option<bool>,
    /// The time from the first question until its answer among the members.
    pub(super) answer_time: u64,
    pub(super) cursor: Option<i64>,
    pub(super) bucket: Option<&'static str>,
    pub(super) has_partitions: bool,
    /// It is listed first, and accepts no connections.
    pub(super) dead_address: Option<SocketAddr>,
    /// If not, it lists only holders.
    pub(super) lists_all: bool,
    /// It has joined after the nodes that are not running had stopped.
    pub(super) is_new: bool,
}

type Change = Box<dyn FnOnce(&mut World)>;

pub(super) struct World {
    pub(super) now: u64,
    pub(super) round_trip: u64,
    /// The round trips of a request with its handshakes. Without TLS there are three.
    pub(super) trips: u64,
    /// The next question begins late by this time, as after a slow look-up of a name.
    pub(super) stall: u64,
    pub(super) facts: Facts,
    pub(super) files: Files,
    pub(super) shared: Shared,
    pub(super) nodes: Vec<Node>,
    pub(super) asked: Vec<Question>,
    first_look_up: Option<u64>,
    changes: BTreeMap<u64, Change>,
}

impl World {
    /// This program is a member with channels, beside so many others.
    pub(super) fn member(others: u8) -> World {
        let node = |number| Node {
            id: id(number),
            mood: Mood::Serves,
            cluster: Some(1),
            state: MemberState::Alive,
            log: None,
            is_listed_holder: None,
            answer_time: 1,
            cursor: None,
            bucket: None,
            has_partitions: false,
            dead_address: None,
            lists_all: true,
            is_new: false,
        };
        let (has_storage, has_data_dir, has_store, is_member) = (true, true, true, true);
        World {
            now: 0,
            round_trip: 1,
            trips: 4,
            stall: 0,
            facts: Facts {
                has_storage,
                has_data_dir,
                has_store,
                is_member,
                has_fellows: others > 0,
                ..Facts::default()
            },
            files: Files::default(),
            shared: Shared::default(),
            nodes: (0..=others).map(node).collect(),
            asked: Vec::new(),
            first_look_up: None,
            changes: BTreeMap::new(),
        }
    }

    /// This program has channels, and no cluster.
    pub(super) fn alone() -> World {
        let mut world = World::member(0);
        (world.facts.is_member, world.nodes[0].cluster) = (false, None);
        world
    }

    /// Another program of this machine is the member.
    pub(super) fn guest(others: u8) -> World {
        let mut world = World::member(others);
        (world.facts.has_store, world.facts.is_member, world.facts.has_fellows) = (false, false, false);
        world.files.members =
            (1..=others).map(|number| format!("{} {}\n", id(number), address(number))).collect();
        world
    }

    /// This program has no channels, and asks member 1.
    pub(super) fn outsider(members: u8) -> World {
        let mut world = World::member(members);
        (world.facts, world.nodes[0].cluster) = (Facts { seeds: vec![remote(1)], ..Facts::default() }, None);
        world
    }

    /// These nodes get a channel, each with a log of its own number.
    pub(super) fn holding(mut self, holders: &[u8]) -> World {
        holders.iter().for_each(|&number| self.nodes[usize::from(number)].log = Some(log(number + 100)));
        self
    }

    pub(super) fn far(mut self, round_trip: u64) -> World {
        self.round_trip = round_trip;
        self.nodes.iter_mut().for_each(|node| node.answer_time = round_trip);
        self
    }

    /// Makes a change after so many milliseconds from now.
    pub(super) fn after(&mut self, time: u64, change: impl FnOnce(&mut World) + 'static) {
        self.changes.insert(self.now + time, Box::new(change));
    }

    pub(super) fn requests_to(&self, number: u8) -> usize {
        let peer = Peer::Member(vec![address(number)]);
        self.asked.iter().filter(|it| matches!(it, Question::Request(to, _) if *to == peer)).count()
    }

    pub(super) fn run<T>(&mut self, search: impl FnMut(&mut Step<'_>) -> Poll<T>) -> T {
        self.run_for(600_000, search).expect("the search does not end")
    }

    /// Does what the driver does. Returns `None` if the search is still going on after `time`.
    pub(super) fn run_for<T>(
        &mut self,
        time: u64,
        mut search: impl FnMut(&mut Step<'_>) -> Poll<T>,
    ) -> Option<T> {
        let (end, mut exchange) = (self.now + time, Exchange::default());
        // Each is a sign of life or a response, by its time and its ticket.
        let mut coming = BTreeMap::<(u64, u64), Option<Result<Response, Error>>>::new();
        while self.now <= end {
            while let Some(change) = self.changes.first_entry().filter(|it| *it.key() <= self.now) {
                change.remove()(self);
            }
            let now = Instant(self.now * MILLISECOND);
            while let Some(next) = coming.first_entry().filter(|it| it.key().0 <= self.now) {
                match next.remove_entry() {
                    ((_, ticket), Some(response)) => exchange.on_response(ticket, response, now),
                    ((_, ticket), None) => exchange.on_heard(ticket, now),
                }
            }
            if let Poll::Ready(done) = exchange.step(now, &self.facts, &mut self.shared, &mut search) {
                return Some(done);
            }
            coming.retain(|(_, ticket), _| exchange.needs(*ticket));
            for (ticket, question) in exchange.take_questions() {
                let (number, response) = self.answer(&question);
                let trip = if number == 0 { 0 } else { self.round_trip };
                let (signs, time) = match self.nodes[number].mood {
                    _ if question == Question::Files => (0, 0),
                    Mood::Down => (0, trip),
                    Mood::Frozen => (1, HANDSHAKE_TIME),
                    Mood::Off => (0, HANDSHAKE_TIME),
                    _ => (self.trips - 1, self.trips * trip),
                };
                let began = self.now + std::mem::take(&mut self.stall);
                coming.extend((1..=signs).map(|step| ((began + step * trip, ticket), None)));
                coming.insert((began + time, ticket), Some(response));
                self.asked.push(question);
            }
            let wake_at = exchange.wake_at().map(|at| at.0.div_ceil(MILLISECOND));
            self.now = coming
                .keys()
                .next()
                .map(|(at, _)| *at)
                .into_iter()
                .chain(wake_at)
                .min()
                .expect("it waits for nothing");
        }
        None
    }

    /// The node that is asked, and its response.
    fn answer(&mut self, question: &Question) -> (usize, Result<Response, Error>) {
        let number = match question {
            Question::Request(Peer::Member(addresses), _) => addresses.last().unwrap().port().into(),
            Question::Request(Peer::Named(remote), _) | Question::Members(Some(remote), _) => {
                remote.port.into()
            }
            _ => 0,
        };
        let node = self.nodes[number].clone();
        let reached = match node.mood {
            Mood::Serves | Mood::Follower => Ok(node.id),
            Mood::RefusesToken => Err(Error::new(ErrorKind::Auth, "wrong token")),
            _ => Err(Error::new(ErrorKind::Unreachable, "no connection")),
        };
        let response = match question {
            Question::Files => Ok(Response::Files(self.files.clone())),
            Question::Serves(_) if !self.facts.has_storage => {
                Err(Error::new(ErrorKind::Config, "no directory"))
            }
            Question::Has(_) | Question::Serves(_) => {
                reached.map(|_| Response::Has(node.mood == Mood::Serves && node.log.is_some()))
            }
            Question::Members(remote, channel) => reached
                .and_then(|_| self.list(number, channel.as_ref()))
                .map(|members| Response::Members(members, remote.as_ref().map(|_| address(number as u8)))),
            Question::Request(_, request) | Question::Here(request) => Ok(Response::Replies(
                reached
                    .clone()
                    .ok()
                    .map(|node| Reached { node, address: (number > 0).then(|| address(number as u8)) }),
                reached.and_then(|_| self.reply(number, request)).map(|it| vec![it]),
            )),
        };
        (number, response)
    }

    fn list(&mut self, asked: usize, channel: Option<&ChannelName>) -> Result<Vec<MemberInfo>, Error> {
        let cluster =
            Some(self.nodes[asked].cluster.ok_or(Error::new(ErrorKind::Unsupported, "no cluster"))?);
        if channel.is_none() && !self.nodes[asked].lists_all {
            return Err(Error::new(ErrorKind::Busy, "not now"));
        }
        let waited = channel.map(|_| self.now - *self.first_look_up.get_or_insert(self.now));
        let is_listed = |(number, node): &(usize, &Node)| {
            let is_holder = node.is_listed_holder.unwrap_or(node.log.is_some());
            let has_answered = |waited| is_holder && (*number == asked || waited >= node.answer_time);
            let is_known = node.state.is_running() || !self.nodes[asked].is_new;
            node.cluster == cluster && is_known && waited.is_none_or(has_answered)
        };
        let info = |(number, node): (usize, &Node)| MemberInfo {
            node: node.id,
            state: if number == asked { MemberState::Replies } else { node.state },
            is_carried: false,
            since: Timestamp(0),
            name: format!("node{number}"),
            addresses: node
                .dead_address
                .into_iter()
                .chain((number > 0).then(|| address(number as u8)))
                .collect(),
        };
        Ok(self.nodes.iter().enumerate().filter(is_listed).map(info).collect())
    }

    fn reply(&mut self, number: usize, request: &Request) -> Result<Reply, Error> {
        let node = self.nodes[number].clone();
        match request {
            Request::Stat(_) if node.mood == Mood::Follower => {
                Err(Error::new(ErrorKind::Unreachable, "it follows"))
            }
            Request::Stat(asked) if node.has_partitions && *asked == name() => {
                Err(Error::new(ErrorKind::Partitioned { count: 4 }, "it has partitions"))
            }
            Request::Stat(asked) => node
                .log
                .map(|id| Reply::Stat(log_info(asked, id)))
                .ok_or(Error::new(ErrorKind::NoChannel, "no such channel")),
            Request::Cursors(_) => {
                let cursors = node.cursor.map(cursor_info).into_iter().collect();
                Ok(Reply::Cursors(CursorsReply { more: false, cursors }))
            }
            Request::Status => Ok(Reply::Status(NodeStatus { node: node.id, ..NodeStatus::default() })),
            Request::Bucket => {
                let mut status = BucketStatus::default();
                status.url = node.bucket.ok_or(Error::new(ErrorKind::Unsupported, "no bucket"))?.into();
                status.role =
                    if node.mood == Mood::Follower { BucketRole::Follower } else { BucketRole::Owner };
                Ok(Reply::Bucket(Box::new(status)))
            }
            request => panic!("no search asks for {request:?}"),
        }
    }
}

fn log_info(name: &ChannelName, id: LogId) -> LogInfo {
    let (offset, time) = (Offset(0), Timestamp(0));
    LogInfo {
        name: name.clone(),
        id,
        epoch: Epoch(0),
        durability: Durability::Sync,
        sealed: false,
        first: offset,
        next: offset,
        durable: offset,
        first_time: time,
        last_time: time,
        created: time,
        bytes: 0,
        segments: 0,
    }
}

fn cursor_info(created: i64) -> CursorInfo {
    let (key, created) =
        (CursorKey { channel: name(), cursor: super::cursor().unwrap() }, Timestamp(created));
    CursorInfo { key, generation: 1, taken: 1, created, moved: created, position: Positions::default() }
}
