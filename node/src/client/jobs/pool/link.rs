//! One connection of a worker of many logs. It carries the streams of some logs, and the first one to a node also watches its
//! channels.

use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;
use std::time::Duration;

use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::limits::{BACKOFF_MAX, MAX_LINK_LOGS, MAX_MATCHES};
use netchan_proto::wire::{StreamId, Watch, Watched};
use netchan_proto::{ChannelName, Holder, Instant, LogId, NodeId, Side};

use super::log_worker::LogWorker;
use super::selection::Selection;
use crate::client::chosen_log::{ChosenLog, ServedLog};
use crate::client::holders::Listed;
use crate::client::jobs::stream::StreamEnd;
use crate::client::jobs::{Role, WORK_BUDGET};
use crate::client::reconnect::{Client, Loss, Reconnect};
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// The pause between two attempts to connect. It does not grow, so that all workers reach a node that returns at about the same time.
const RETRY_PAUSE: Duration = Duration::from_millis(400);

/// A connection to one node.
#[derive(Debug)]
pub(crate) struct Link {
    reconnect: Reconnect,
    selection: Selection,
    /// Set if the node is one of all members.
    member: Option<Listed>,
    events: Events,
    /// The first partition, if the worker keeps to one channel.
    chosen: Option<ChosenLog>,
    is_watching: bool,
    /// Set while streams can be opened.
    peer: Option<NodeId>,
    /// The WATCH streams, and whether each has announced all channels that existed.
    watches: BTreeMap<StreamId, bool>,
    /// Whether channels are wanted that are created later.
    follows: bool,
    /// The node's logs that may have jobs, and those of them that are news.
    pub(super) offered: BTreeMap<LogId, ChannelName>,
    pub(super) announced: VecDeque<LogId>,
    workers: Vec<LogWorker>,
    /// Logs whose stream has ended, and why; `None` if the connection was lost.
    pub(super) released: Vec<(LogWorker, Option<StreamEnd>)>,
    is_lost: bool,
    has_had_logs: bool,
    failure: Option<Error>,
}

impl Link {
    /// A connection that carries streams. If it `is_watching`, it also finds the node's channels.
    pub(crate) fn new(
        reconnect: Reconnect,
        selection: Selection,
        events: Events,
        chosen: Option<ChosenLog>,
        is_watching: bool,
    ) -> Link {
        Link {
            reconnect,
            selection,
            member: None,
            events,
            chosen,
            is_watching,
            peer: None,
            watches: BTreeMap::new(),
            follows: false,
            offered: BTreeMap::new(),
            announced: VecDeque::new(),
            workers: Vec::new(),
            released: Vec::new(),
            is_lost: false,
            has_had_logs: false,
            failure: None,
        }
    }

    /// The node is one of all members, and is listed like this now.
    pub(crate) fn set_member(&mut self, listed: &Listed) {
        self.member = Some(listed.clone());
        self.reconnect.retry_now();
    }

    /// Whether to take on the channels that are created from now on.
    pub(crate) fn set_follows(&mut self, follows: bool) {
        self.follows = follows;
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.peer.is_some()
    }

    /// Returns true if jobs may be missed without this node. Most members without a data directory serve none, and no follower does.
    pub(super) fn may_have_logs(&self) -> bool {
        let is_temporary = self.member.as_ref().is_some_and(|member| member.holder.node().is_temporary());
        self.has_had_logs || !(is_temporary || self.reconnect.is_to_follower())
    }

    /// Whether the node has announced its channels, or is a member that cannot be reached.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_listed() || (self.is_lost && self.member.is_some())
    }

    /// Whether the node has announced all its channels.
    pub(crate) fn is_listed(&self) -> bool {
        self.peer.is_some() && self.watches.values().all(|is_complete| *is_complete)
    }

    /// Whether the node has no log left with jobs.
    pub(crate) fn is_exhausted(&self) -> bool {
        (self.is_listed() && self.offered.is_empty())
            || (self.reconnect.is_to_follower() && !self.has_had_logs)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.workers.len() >= MAX_LINK_LOGS
    }

    /// The error that has ended it.
    pub(super) fn failure(&self) -> Option<&Error> {
        self.failure.as_ref()
    }

    /// Opens the stream of a log.
    pub(super) fn attach(&mut self, mut worker: LogWorker) {
        self.has_had_logs = true;
        worker.stream.role.queue.set_holder(self.holder());
        if let Some(connection) = self.reconnect.connection() {
            worker.stream.open(connection);
        }
        match worker.stream.id() {
            Some(_) => self.workers.push(worker),
            None => self.released.push((worker, None)),
        }
    }

    pub(super) fn holder(&self) -> Option<Holder> {
        self.member.as_ref().map(|member| member.holder.clone())
    }

    fn on_ready(&mut self, peer: NodeId, now: Instant) {
        if let Some(Err(why)) = self.chosen.as_ref().map(|chosen| chosen.check_peer(peer, &self.selection)) {
            return self.reconnect.restart(why, now);
        }
        self.peer = Some(peer);
        // A follower will most likely refuse again.
        let is_back = !self.reconnect.is_to_follower()
            && std::mem::take(&mut self.is_lost)
            && self.is_watching
            && self.may_have_logs();
        if let Some(holder) = self.holder().filter(|_| is_back) {
            self.events.push(Event::HolderBack { holder });
        }
        let Some(connection) = self.reconnect.connection().filter(|_| self.is_watching) else { return };
        self.events.push(Event::Connected { node: peer });
        let watches =
            self.selection.patterns().into_iter().flat_map(|pattern| connection.watch(&Watch { pattern }));
        self.watches = watches.map(|id| (id, false)).collect();
    }

    fn on_watched(&mut self, id: StreamId, watched: Watched) {
        let (Some(node), Some(is_complete)) = (self.peer, self.watches.get_mut(&id)) else { return };
        if *is_complete && !self.follows {
            return;
        }
        *is_complete |= watched.complete;
        if std::mem::take(&mut self.is_lost)
            && let Some(holder) = self.holder().filter(|_| self.has_had_logs)
        {
            self.events.push(Event::HolderBack { holder });
        }
        for channel in watched.channels {
            if let Some(chosen) = self.chosen.as_ref().filter(|_| channel.name.partition().unwrap_or(0) == 0)
                && let Err(error) = chosen.set(ServedLog { node, log: channel.log }, &self.selection)
            {
                return self.fail(error);
            }
            if self.offered.len() == MAX_MATCHES * 4 / 5 {
                tracing::warn!(pattern = %self.selection, "a worker has reached 80 % of its limit of {MAX_MATCHES} matching channels");
            }
            if self.offered.len() >= MAX_MATCHES {
                let text = format!("more than {MAX_MATCHES} channels match: use a narrower pattern");
                return self.fail(Error::new(ErrorKind::TooLarge, text).of(&self.selection));
            }
            if self.selection.has_jobs(&channel.name)
                && self.offered.insert(channel.log, channel.name).is_none()
            {
                self.announced.push_back(channel.log);
            }
        }
    }

    fn release(&mut self, index: usize, end: StreamEnd) {
        let worker = self.workers.swap_remove(index);
        if let (Some(id), Some(connection)) = (worker.stream.id(), self.reconnect.connection()) {
            connection.close_stream(id);
        }
        self.released.push((worker, Some(end)));
    }

    fn release_all(&mut self, why: &Error) {
        self.peer = None;
        self.watches.clear();
        self.offered.clear();
        self.announced.clear();
        for mut worker in self.workers.drain(..) {
            worker.stream.lost(why, true);
            self.released.push((worker, None));
        }
    }

    /// Ends it, and releases its logs.
    pub(super) fn fail(&mut self, why: Error) {
        self.release_all(&why);
        self.reconnect.finish();
        self.failure.get_or_insert(why);
    }
}

impl Client for Link {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, frame: Frame, now: Instant) {
        match frame {
            Frame::Ready(peer) => self.on_ready(peer.node, now),
            Frame::Watched(id, watched) => self.on_watched(id, watched),
            Frame::StreamError(id, error) if self.watches.contains_key(&id) => {
                let why = Error::refusal(error.code, error.at, &error.text, &self.selection);
                if error.retryable || error.code.is_retryable() {
                    self.release_all(&why);
                    self.reconnect.restart(why, now);
                } else {
                    self.fail(why);
                }
            }
            frame => {
                let Some(index) = self.workers.iter().position(|it| it.owns(&frame)) else { return };
                match self.workers[index].on_frame(frame, &self.events, now) {
                    Ok(()) => {}
                    Err(StreamEnd::Protocol(wrong)) => self.peer_broke_protocol(&wrong, now),
                    Err(end) => self.release(index, end),
                }
            }
        }
    }

    fn on_interrupted(&mut self, loss: &Loss, _: Instant) {
        self.release_all(&loss.to_error(&self.selection));
    }

    fn on_retry(&mut self, loss: &Loss, _: Duration, now: Instant) {
        let is_gone = self.member.as_ref().is_some_and(|member| !member.is_running);
        let retry_in = if is_gone { BACKOFF_MAX } else { RETRY_PAUSE };
        self.reconnect.retry_at(now.plus(retry_in));
        if !std::mem::replace(&mut self.is_lost, true) && self.is_watching && self.may_have_logs() {
            let why = loss.to_error(&self.selection);
            self.events.push(match self.holder() {
                Some(holder) => Event::HolderLost { holder, why },
                None => Event::Lost { why, retry_in },
            });
        }
    }

    fn on_end(&mut self, loss: &Loss) {
        self.fail(loss.to_error(&self.selection));
    }
}

impl Machine for Link {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.take_frames(WORK_BUDGET, now, waker);
        for index in (0..self.workers.len()).rev() {
            let LogWorker { stream, gathering, .. } = &mut self.workers[index];
            if let (Some(gathering), Some(connection)) = (gathering, self.reconnect.connection()) {
                gathering.work(connection, index == 0, now);
            }
            stream.role.set_driver(waker);
            stream.work(self.reconnect.connection(), now, waker);
            if stream.role.is_done() {
                self.release(index, StreamEnd::Done);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let streams = self.workers.iter().filter_map(|worker| worker.stream.deadline());
        let counts = self.workers.iter().enumerate();
        let counts = counts.filter_map(|(index, worker)| worker.gathering.as_ref()?.deadline(index == 0));
        streams.chain(counts).chain(self.reconnect.deadline()).min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.check_connection(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.connection_lost(why, now);
    }

    fn is_over(&self) -> bool {
        self.failure.is_some()
    }
}

impl ConnectingMachine for Link {
    fn wants_connect(&self, now: Instant) -> bool {
        self.reconnect.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.reconnect.on_connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if self.failure.is_none() {
            self.reconnect.connected(side, trusted, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use netchan_proto::limits::MAX_WORKER_LOGS;
    use netchan_proto::wire::{Assign, Work};
    use netchan_proto::{CursorName, Roles};

    use super::*;
    use crate::client::jobs::pool::Pool;
    use crate::client::jobs::pool::logs::{LogOptions, Logs};
    use crate::core::config::NodeConfig;
    use crate::core::node::NodeCore;
    use crate::event::Source;
    use crate::wake::lock;

    fn name() -> ChannelName {
        ChannelName::new("jobs").unwrap()
    }

    /// A link to a node that has announced so many logs.
    fn link(peer: NodeId, logs: usize) -> Link {
        let reconnect = Reconnect::new(&NodeCore::new(NodeConfig::default()).unwrap(), Roles::RECEIVES);
        let link = Link::new(reconnect, Selection::Name(name()), Events::new("", Source::Worker), None, true);
        let announced: VecDeque<_> = (0..logs as u128).map(|log| LogId(log.to_be_bytes())).collect();
        Link {
            peer: Some(peer),
            offered: announced.iter().map(|log| (*log, name())).collect(),
            announced,
            ..link
        }
    }

    #[test]
    fn a_stopped_member_is_given_up_after_two_seconds_of_refusals_but_not_within_an_attempt() {
        let at = |seconds| Instant(0).plus(Duration::from_secs(seconds));
        let listed = Listed::new(Holder::new(NodeId([7; 16]), "far"), false, Vec::new());
        for refuses in [true, false] {
            let mut link = Link { peer: None, ..link(NodeId::NONE, 0) };
            link.reconnect.give_up_after(listed.patience(), at(0));
            link.reconnect.finish_attempts();
            link.set_member(&listed);
            if refuses {
                link.disconnected(DisconnectReason::Io("refused".into()), at(0));
            }
            link.handle_timeout(at(if refuses { 2 } else { 4 }));
            assert_eq!(link.is_over(), refuses);
        }
    }

    // NC-WRK-070
    #[test]
    fn a_log_of_two_members_counts_once_and_those_over_the_limit_wait() {
        let work = Work {
            name: name(),
            group: CursorName::new("workers").unwrap(),
            worker: "w".into(),
            assign: Assign::Any,
            wait: false,
            room: 0,
            max_attempts: 0,
            lease: RETRY_PAUSE,
            credit: 0,
        };
        let options = LogOptions { work, content: None, number: 0, follows: true, is_one_channel: false };
        let mut logs = Logs::new(options, Pool::new(Assign::Any), Events::new("", Source::Worker));
        for (announced, taken) in [(2, 2), (3, 3), (MAX_WORKER_LOGS + 1, MAX_WORKER_LOGS)] {
            let mut link = link(NodeId::NONE, announced);
            logs.take_announced(&mut link, Instant(0));
            assert_eq!(
                (lock(&logs.pool.state).queues.len(), link.announced.len()),
                (taken, announced - taken)
            );
            assert_eq!(logs.events.try_next().is_some(), announced > taken);
        }
    }
}
