//! This node as a member of a cluster. Its driver, its connections and the program share this.
//!
//! Owns the state machine of `netchan_proto::members`, and wakes the driver, which has the socket, and the program's tasks.

mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use netchan_proto::limits::{MAX_ANSWERS, MAX_LISTED_MEMBERS};
use netchan_proto::members::{
    Event, KnownNode, Members, MessageId, Routes, Standing, Stats, TooManyLookUps, Transmit, Undelivered,
};
use netchan_proto::wire::{ListMembers, MemberInfo, MemberState, MembersReply};
use netchan_proto::{ChannelName, Instant, NodeId, Timestamp};

use self::messages::{Queues, undelivered};
pub(crate) use self::messages::{Upload, refused};
use crate::error::{Error, ErrorKind};
use crate::reply::ReplySender;
use crate::sync::{AtomicBool, Mutex};
use crate::wake::{DriverWaker, lock};

/// The node's clock.
pub(crate) type Now = Box<dyn Fn() -> Instant + Send + Sync>;

/// Whether a message has arrived.
pub(crate) type Delivered = Result<(), Error>;

/// This node as a member. Clones are the same.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

struct Inner {
    now: Now,
    /// Whether this node accepts connections.
    is_listening: bool,
    state: Mutex<State>,
    routes: Mutex<Routes>,
    driver: DriverWaker,
    has_left: AtomicBool,
}

struct State {
    members: Members,
    /// Tasks of the program that wait for a change or a message.
    waiting: Vec<Waker>,
    sent: BTreeMap<(NodeId, MessageId), ReplySender<Delivered>>,
    queues: Queues,
    /// Channels that members have asked for and got no answer yet.
    questions: BTreeMap<NodeId, BTreeSet<ChannelName>>,
    /// Woken by a question.
    answering: Option<Waker>,
    /// The channels that this node looks for.
    look_ups: BTreeMap<ChannelName, LookUp>,
    /// A member has asked this node to leave.
    is_dismissed: bool,
    /// This node as a member with its next identity.
    successor: Option<Cluster>,
}

/// A channel that this node looks for.
#[derive(Clone, Copy)]
struct LookUp {
    /// When it was last asked for.
    asked: Instant,
    /// The program to which this node passes connections on has it.
    is_behind: bool,
}

/// What the driver does next.
pub(crate) struct Step {
    pub(crate) datagrams: Vec<Transmit>,
    /// Long messages to take to their members.
    pub(crate) uploads: Vec<Upload>,
    /// `None`: this node has left.
    pub(crate) deadline: Option<Instant>,
}

/// Time after which a channel is no longer looked for, if nobody asks for it.
const LOOK_UP_TIME: std::time::Duration = std::time::Duration::from_secs(120);

impl Cluster {
    pub(crate) fn new(members: Members, is_listening: bool, now: Now) -> Cluster {
        let state = State {
            members,
            waiting: Vec::new(),
            sent: BTreeMap::new(),
            queues: Queues::default(),
            questions: BTreeMap::new(),
            answering: None,
            look_ups: BTreeMap::new(),
            is_dismissed: false,
            successor: None,
        };
        Cluster(Arc::new(Inner {
            now,
            is_listening,
            state: Mutex::new(state),
            routes: Mutex::default(),
            driver: DriverWaker::default(),
            has_left: AtomicBool::new(false),
        }))
    }

    /// Changes or reads the state machine, whose datagrams the driver then sends.
    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut Members, Instant) -> T) -> T {
        let done = act(&mut lock(&self.0.state).members, (self.0.now)());
        self.0.driver.wake();
        done
    }

    /// Returns true if it knows another running member.
    pub(crate) fn has_members(&self) -> bool {
        lock(&self.0.state).members.members().next().is_some()
    }

    /// Has the driver's task woken when there is something to send.
    pub(crate) fn set_driver(&self, waker: &Waker) {
        self.0.driver.set(waker);
    }

    /// Handles a datagram.
    pub(crate) fn received(&self, from: SocketAddr, datagram: &[u8]) {
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let (now, mut state) = ((self.0.now)(), lock(&self.0.state));
        let dropped = |stats: Stats| (stats.not_authentic, stats.malformed, stats.repeated);
        let before = dropped(state.members.stats());
        state.members.handle_datagram(now, from, datagram);
        let is_valid = dropped(state.members.stats()) == before;
        if is_valid && lock(&self.0.routes).heard(from, now) {
            state.members.test(now, from);
        }
    }

    /// Handles datagrams that another member has carried here over a connection.
    pub(crate) fn received_carried(&self, from: SocketAddr, datagrams: &[Bytes]) {
        let mut state = lock(&self.0.state);
        let before = state.members.stats().not_authentic;
        for datagram in datagrams {
            state.members.handle_datagram((self.0.now)(), from, datagram);
        }
        let is_authentic = state.members.stats().not_authentic == before;
        drop(state);
        if is_authentic {
            lock(&self.0.routes).carried(from, (self.0.now)());
        }
        self.0.driver.wake();
    }

    /// Notes that a datagram was sent. Returns whether a task has to [carry](Self::take_carried) it as well. Without a port that
    /// accepts connections nothing could be carried back.
    pub(crate) fn sent(&self, datagram: &Transmit) -> bool {
        let may_carry = self.0.is_listening && !datagram.is_test;
        may_carry && lock(&self.0.routes).sent(datagram.to, &datagram.bytes, datagram.is_question)
    }

    /// Datagrams to carry to this address over a connection. The task ends when there are none.
    pub(crate) fn take_carried(&self, to: SocketAddr) -> Vec<Bytes> {
        lock(&self.0.routes).take(to)
    }

    /// Handles a deadline that has passed, and what happened since the last step.
    pub(crate) fn step(&self) -> Step {
        let now = (self.0.now)();
        let mut state = lock(&self.0.state);
        if state.members.poll_timeout().is_some_and(|at| at <= now) {
            state.end_look_ups(now);
            state.members.handle_timeout(now);
        }
        let woken = state.take_events(|address| lock(&self.0.routes).reached(address, now));
        if std::mem::take(&mut state.is_dismissed) {
            drop(state);
            self.leave();
            state = lock(&self.0.state);
        }
        let uploads = state.begin_uploads(now);
        let datagrams = std::iter::from_fn(|| state.members.poll_transmit()).collect();
        let deadline = state.members.poll_timeout();
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        Step { datagrams, uploads, deadline }
    }

    /// Ready with what `look` finds. It looks again after each change, and each message.
    pub(crate) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        look: impl FnOnce(&mut Members) -> Option<T>,
    ) -> Poll<T> {
        let mut state = lock(&self.0.state);
        if let Some(successor) = &state.successor {
            return successor.poll(cx, look);
        }
        if let Some(found) = look(&mut state.members) {
            return Poll::Ready(found);
        }
        if !state.waiting.iter().any(|known| known.will_wake(cx.waker())) {
            state.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Has the tasks that [wait](Self::poll) look again.
    pub(crate) fn wake_waiting(&self) {
        let waiting = std::mem::take(&mut lock(&self.0.state).waiting);
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Notes whether the program to which this node passes connections on has a channel that is about to be [listed](Self::list).
    pub(crate) fn note_behind(&self, name: &ChannelName, is_behind: bool) {
        let mut state = lock(&self.0.state);
        // Beyond the limit, the list that follows says so.
        let _ = state.look_up(name, (self.0.now)());
        if let Some(look_up) = state.look_ups.get_mut(name) {
            look_up.is_behind = is_behind;
        }
    }

    /// A page of the nodes of the cluster, or of the members that have a channel, which this node then looks for. `clock`
    /// is the time for people.
    ///
    /// # Errors
    /// [`ErrorKind::Busy`] if it looks for too many others, and does not have the channel itself.
    pub(crate) fn list(
        &self,
        asked: &ListMembers,
        has_channel: bool,
        clock: Timestamp,
    ) -> Result<MembersReply, Error> {
        let now = (self.0.now)();
        let mut state = lock(&self.0.state);
        if let Some(name) = &asked.channel
            && let Err(error) = state.look_up(name, now)
            && !has_channel
        {
            return Err(Error::new(ErrorKind::Busy, error.to_string()));
        }
        let holders: Option<BTreeSet<NodeId>> =
            asked.channel.as_ref().map(|name| state.members.holders(name).collect());
        let is_behind = |name| state.look_ups.get(name).is_some_and(|look_up| look_up.is_behind);
        let has_channel = has_channel || asked.channel.as_ref().is_some_and(is_behind);
        let (members, routes) = (&state.members, lock(&self.0.routes));
        let since = |at: Instant| clock.plus_nanos(-i64::try_from(now.since(at).as_nanos()).unwrap_or(0));
        let me = (holders.is_none() || has_channel).then(|| {
            let me = members.me();
            (
                me.node,
                MemberInfo {
                    node: me.node,
                    state: MemberState::Replies,
                    is_carried: false,
                    since: clock,
                    name: me.name.clone(),
                    // Others see the address of its datagrams also if nobody can connect to it.
                    addresses: if self.0.is_listening { me.addresses.clone() } else { Vec::new() },
                },
            )
        });
        let others = members.nodes().filter_map(|(member, standing, at)| {
            if holders.as_ref().is_some_and(|holders| !holders.contains(&member.node)) {
                return None;
            }
            let state = match standing {
                Standing::Alive => MemberState::Alive,
                Standing::Failed => MemberState::Failed,
                Standing::Left => MemberState::Left,
            };
            let (name, addresses) = (member.name.clone(), members.addresses(member.node));
            let is_carried = addresses.first().is_some_and(|address| routes.is_blocked(*address));
            Some((
                member.node,
                MemberInfo { node: member.node, state, is_carried, since: since(at), name, addresses },
            ))
        });
        let mut all: BTreeMap<NodeId, MemberInfo> = me.into_iter().chain(others).collect();
        if holders.is_none() {
            all.extend(members.absent().map(|(known, at)| (known.node, failed(known.clone(), since(at)))));
        }
        let mut after = all.into_iter().filter(|(node, _)| *node > asked.after).map(|(_, info)| info);
        let members = after.by_ref().take(MAX_LISTED_MEMBERS).collect();
        let more = after.next().is_some();
        drop(state);
        self.0.driver.wake();
        Ok(MembersReply { more, members })
    }

    /// The questions of members since the last call, and all channels that members look for.
    pub(crate) fn take_questions(&self) -> (BTreeMap<NodeId, BTreeSet<ChannelName>>, BTreeSet<ChannelName>) {
        let mut state = lock(&self.0.state);
        (std::mem::take(&mut state.questions), state.members.questions())
    }

    /// Whether there are [questions](Self::take_questions), or will be none because this node has left. If not, `waker` is woken
    /// when that changes.
    pub(crate) fn has_questions(&self, waker: &Waker) -> bool {
        let mut state = lock(&self.0.state);
        state.answering = Some(waker.clone());
        !state.questions.is_empty() || self.has_left()
    }

    /// Whether this node [leaves](Self::leave).
    pub(crate) fn has_left(&self) -> bool {
        self.0.has_left.load(Ordering::Relaxed)
    }

    /// Goes on in place of `before`, which leaves: with the members that it knows, its unread messages, and the tasks that wait
    /// for it.
    pub(crate) fn take_over(&self, before: &Cluster) {
        let mut old = lock(&before.0.state);
        let mut state = lock(&self.0.state);
        state.members.take_over((self.0.now)(), &mut old.members);
        state.waiting.append(&mut old.waiting);
        old.successor = Some(self.clone());
        drop((state, old));
        before.leave();
    }

    /// This node leaves the cluster; the driver says farewell and ends.
    pub(crate) fn leave(&self) {
        self.0.has_left.store(true, Ordering::Relaxed);
        self.with(|members, now| members.leave(now));
        let mut state = lock(&self.0.state);
        // Confirmations that have arrived count.
        let mut woken = state.take_events(|_| {});
        woken.append(&mut state.waiting);
        woken.extend(state.answering.take());
        let sent = std::mem::take(&mut state.sent).into_values().chain(state.queues.give_up());
        drop(state);
        sent.for_each(|sender| sender.send(Err(undelivered(Undelivered::Gone))));
        woken.into_iter().for_each(Waker::wake);
    }
}

impl State {
    fn look_up(&mut self, name: &ChannelName, now: Instant) -> Result<(), TooManyLookUps> {
        self.members.look_up(now, name)?;
        self.look_ups.entry(name.clone()).or_insert(LookUp { asked: now, is_behind: false }).asked = now;
        Ok(())
    }

    /// Stops looking for channels that nobody has asked for in a while.
    fn end_look_ups(&mut self, now: Instant) {
        let State { look_ups, members, .. } = self;
        look_ups.retain(|name, look_up| {
            let goes_on = now.since(look_up.asked) < LOOK_UP_TIME;
            if !goes_on {
                members.end_look_up(name);
            }
            goes_on
        });
    }

    /// Handles the events, and returns the tasks to wake. `reached` gets the addresses that UDP reaches again.
    fn take_events(&mut self, reached: impl Fn(SocketAddr)) -> Vec<Waker> {
        let mut has_changed = self.members.has_messages();
        let mut is_asked = false;
        while let Some(event) = self.members.poll_event() {
            match event {
                Event::Delivery { to, message, result } => {
                    if let Some(sender) = self.sent.remove(&(to, message)) {
                        sender.send(result.map_err(undelivered));
                    }
                }
                Event::Reached { address } => reached(address),
                // Those beyond the limit ask again.
                Event::Question { from, names }
                    if self.questions.values().map(BTreeSet::len).sum::<usize>() < MAX_ANSWERS =>
                {
                    self.questions.entry(from).or_default().extend(names);
                    is_asked = true;
                }
                Event::Question { .. } => {}
                Event::Dismissed { by } => {
                    tracing::info!(%by, "another member has asked this node to leave the cluster");
                    self.is_dismissed = true;
                }
                event => {
                    log(&event);
                    has_changed = true;
                }
            }
        }
        let waiting = if has_changed { std::mem::take(&mut self.waiting) } else { Vec::new() };
        waiting.into_iter().chain(self.answering.take_if(|_| is_asked)).collect()
    }
}

/// A known node as a list shows it while nothing is heard of it.
pub(crate) fn failed(KnownNode { node, address, name }: KnownNode, since: Timestamp) -> MemberInfo {
    MemberInfo { node, state: MemberState::Failed, is_carried: false, since, name, addresses: vec![address] }
}

fn log(event: &Event) {
    match event {
        Event::Joined(member) => tracing::info!(node = %member.node, name = member.name, "a member joined"),
        Event::Left(member) => tracing::info!(node = %member.node, name = member.name, "a member left"),
        Event::Failed(member) => tracing::warn!(node = %member.node, name = member.name, "a member failed"),
        event => tracing::debug!(?event, "the cluster changed"),
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cluster").field(&lock(&self.0.state).members).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::sync::atomic::AtomicU64;
    use std::time::Duration;

    use netchan_proto::limits::{MAX_LOOK_UPS, MAX_OUTBOX};
    use netchan_proto::members::{Config, Timing};

    use super::*;

    const MILLISECOND: u64 = 1_000_000;

    /// Two members, and which of them UDP reaches. A connection between them always works.
    struct Pair {
        clock: Arc<AtomicU64>,
        clusters: [Cluster; 2],
        is_reached: [bool; 2],
    }

    fn address(member: usize) -> SocketAddr {
        ([10, 0, 0, u8::try_from(member).unwrap() + 1], 4747).into()
    }

    fn id(member: usize) -> NodeId {
        NodeId([u8::try_from(member).unwrap() + 1; 16])
    }

    impl Pair {
        fn new() -> Pair {
            Pair::listening(true)
        }

        /// Whether the second one accepts connections.
        fn listening(is_listening: bool) -> Pair {
            let clock = Arc::new(AtomicU64::new(1000 * MILLISECOND));
            let clusters = [0, 1].map(|member| {
                let config = Config {
                    node: id(member),
                    epoch: 1,
                    name: String::new(),
                    addresses: vec![address(member)],
                    token: None,
                    timing: Timing::lan(),
                    seed: [u8::try_from(member).unwrap(); 32],
                };
                let clock = Arc::clone(&clock);
                let now = move || Instant(clock.load(Ordering::Relaxed));
                let mut members = Members::new(config, now()).unwrap();
                members.set_seeds(now(), &[address(0)]);
                Cluster::new(members, member == 0 || is_listening, Box::new(now))
            });
            Pair { clock, clusters, is_reached: [true; 2] }
        }

        fn run(&self, time: Duration) {
            for round in 0..time.as_millis() / 10 {
                self.clock.fetch_add(10 * MILLISECOND, Ordering::Relaxed);
                for (from, to) in [(0, 1), (1, 0)] {
                    for datagram in self.clusters[from].step().datagrams {
                        self.clusters[from].sent(&datagram);
                        if datagram.to == address(to) && self.is_reached[to] {
                            self.clusters[to].received(address(from), &datagram.bytes);
                        }
                    }
                    // A connection is slower: the answer to what came over UDP has been sent by then.
                    let is_due = round % 3 == 0;
                    let carried = if is_due { self.clusters[from].take_carried(address(to)) } else { vec![] };
                    if !carried.is_empty() {
                        self.clusters[to].received_carried(address(from), &carried);
                    }
                }
            }
        }

        fn is_carried(&self, to: usize) -> bool {
            lock(&self.clusters[1 - to].0.routes).is_blocked(address(to))
        }
    }

    // NC-MEM-084
    #[test]
    fn messages_are_confirmed_where_udp_passes_in_one_direction_only() {
        let mut pair = Pair::new();
        pair.run(Duration::from_secs(2));
        pair.is_reached[1] = false;
        pair.run(Duration::from_secs(10));
        for number in 0..100u8 {
            let mut delivered = pair.clusters[1].send(id(0), vec![number].into()).unwrap();
            pair.run(Duration::from_millis(200));
            let delivered = std::pin::Pin::new(&mut delivered).poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(delivered, Poll::Ready(Ok(Ok(())))), "message {number}");
            assert!(pair.clusters[0].with(|members, _| members.poll_message()).is_some());
        }
        pair.is_reached[1] = true;
        pair.run(Duration::from_secs(10));
        assert!(!pair.is_carried(0) && !pair.is_carried(1), "UDP passes again");
    }

    // NC-MEM-080
    #[test]
    fn a_node_that_accepts_no_connections_keeps_no_datagrams_to_be_carried() {
        for is_listening in [true, false] {
            let mut pair = Pair::listening(is_listening);
            pair.is_reached = [false; 2];
            pair.run(Duration::from_secs(10));
            assert_eq!(pair.is_carried(0), is_listening);
        }
    }

    // NC-MEM-026
    #[test]
    fn a_member_that_leaves_knows_of_its_messages_what_was_confirmed() {
        for is_confirmed in [true, false] {
            let pair = Pair::new();
            pair.run(Duration::from_secs(2));
            let mut sent = pair.clusters[1].send(id(0), "x".into()).unwrap();
            for datagram in pair.clusters[1].step().datagrams {
                pair.clusters[0].received(address(1), &datagram.bytes);
            }
            assert!(pair.clusters[0].with(|members, _| members.poll_message()).is_some());
            for datagram in pair.clusters[0].step().datagrams.into_iter().filter(|_| is_confirmed) {
                pair.clusters[1].received(address(0), &datagram.bytes);
            }
            pair.clusters[1].leave();
            let result = std::pin::Pin::new(&mut sent).poll(&mut Context::from_waker(Waker::noop()));
            let Poll::Ready(Ok(result)) = result else { panic!("{result:?}") };
            assert_eq!(
                result.err().map(|error| error.kind()),
                (!is_confirmed).then_some(ErrorKind::Unreachable)
            );
        }
    }

    #[test]
    fn a_task_that_waits_for_questions_is_woken_when_the_node_leaves() {
        struct Woken(AtomicBool);
        impl std::task::Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let pair = Pair::new();
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Arc::clone(&woken).into();
        assert!(!pair.clusters[0].has_questions(&waker));
        pair.clusters[0].leave();
        assert!(woken.0.load(Ordering::Relaxed) && pair.clusters[0].has_questions(&waker));
    }

    // NC-MEM-110
    #[test]
    fn a_limited_number_of_messages_wait_for_a_long_one_and_go_on_if_it_fails() {
        let pair = Pair::new();
        pair.run(Duration::from_secs(2));
        let send = |len| pair.clusters[1].send(id(0), vec![0; len].into()).map_err(|error| error.kind());
        let long = send(901).unwrap();
        let uploads = pair.clusters[1].step().uploads;
        assert!((1..MAX_OUTBOX).all(|len| send(len).is_ok()));
        assert_eq!(send(0).err(), Some(ErrorKind::Busy));
        let next =
            || pair.clusters[0].with(|members, _| members.poll_message()).map(|message| message.bytes.len());
        pair.run(Duration::from_secs(1));
        assert_eq!(next(), None);
        pair.clusters[1].uploaded(&uploads[0], Err(undelivered(Undelivered::Gone)));
        pair.run(Duration::from_secs(1));
        assert!(long.is_ready() && std::iter::from_fn(next).eq(1..MAX_OUTBOX));
    }

    // NC-MEM-072
    #[test]
    fn a_node_that_looks_for_too_many_channels_says_so() {
        let pair = Pair::new();
        let list = |number: usize, has_channel| {
            let channel = Some(ChannelName::new(&number.to_string()).unwrap());
            let asked = ListMembers { after: NodeId::NONE, channel };
            pair.clusters[0].list(&asked, has_channel, Timestamp(0)).map_err(|error| error.kind())
        };
        assert!((0..MAX_LOOK_UPS).all(|number| list(number, false).is_ok()));
        assert_eq!(list(MAX_LOOK_UPS, false), Err(ErrorKind::Busy));
        assert_eq!(list(MAX_LOOK_UPS, true).unwrap().members.len(), 1);
        assert!(list(0, false).is_ok());
    }

    // NC-MEM-002
    #[test]
    fn datagrams_of_strangers_do_not_end_carrying() {
        let mut pair = Pair::new();
        pair.run(Duration::from_secs(2));
        pair.is_reached = [false; 2];
        pair.run(Duration::from_secs(10));
        pair.clusters[0].received(address(1), b"x");
        assert!(pair.is_carried(0) && pair.is_carried(1));
        assert_eq!(pair.clusters[0].with(|members, _| members.members().count()), 1);
    }
}
