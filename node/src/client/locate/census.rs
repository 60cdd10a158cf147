//! Keeps the list of a cluster's nodes, for clients that connect to all of them.
//!
//! It asks for them again and again: first as a [`Listing`] does, and if that fails, the nodes that it has learned of. A node that a reply
//! leaves out is remembered, since the replying one may just have started. Those that have retired and stopped are left out (NC-HST-023).
//!
//! ```text
//!   Pausing --> Start --> FindingHere --> Trusted --it knows no others--> Usual --it fails--> Fallback
//!                                            |                              |                    |
//!                                            +------------------------------+--------------------+
//!                                            v
//!                 the first look only:    Others --> Keepers <--> AwaitingKeepers
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::limits::{MAX_MEMBERS, MEMBER_MEMORY, PEER_TIMEOUT};
use netchan_proto::retirement::{self, Retirements};
use netchan_proto::wire::{MemberInfo, MemberState, Reply, Request};
use netchan_proto::{Holder, Instant, NodeId};

use super::exchange::Call;
use super::facts::remote_of;
use super::listing::List;
use super::{ANSWER_TIME, Completion, LAN_PATIENCE, Listing, Question, Response, Step, Task};
use crate::client::holders::Listed;
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

/// The pause between two looks. A longer one would delay the first records of a new node.
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause while the first look waits for nodes of the local network. That costs no traffic, so it can be short.
const LAN_PAUSE: Duration = Duration::from_millis(50);
/// The silence after which a node is passed over if there are others to ask. A frozen one would stop the list for a handshake's time.
const REPLY_TIME: Duration = Duration::from_secs(2);
/// The time after which the notices are read although the running members are the same: a node may have been declared gone.
const REFRESH: Duration = Duration::from_secs(5);

/// The nodes of a cluster, this machine's among them.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// Each node, and when it was last listed.
    nodes: BTreeMap<NodeId, (Listed, Instant)>,
    /// The node in the target.
    remote: Option<Remote>,
    /// The name of this machine's node among the members.
    own_name: String,
    /// This program never opens the data directory, so there may be no node on this machine.
    is_guest: bool,
    /// The client may have positions on nodes that are not listed.
    resumes: bool,
    /// The node of this machine's data directory.
    here: Option<NodeId>,
    /// The node that is asked when the usual ones fail, and whether it has known others last time.
    informant: Option<(NodeId, bool)>,
    /// The members of the present look.
    members: Vec<MemberInfo>,
    /// The time at which the notices were last read, and the members that were running then.
    last_reading: Option<(Instant, BTreeSet<NodeId>)>,
    /// Other nodes have added those that the first list lacked.
    is_complete: bool,
    state: State,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    /// The first look waits for nodes of the local network, at most until this time.
    Listening(Instant),
    Pausing(Instant),
    Start,
    FindingHere(Call),
    /// The informant that has answered last time is asked again.
    Trusted(NodeId, Listing),
    /// The target's node, this machine's or the seeds are asked, with the informant to try after them.
    Usual(Option<NodeId>, Listing),
    /// That informant is asked, with the reply that is used if it fails too.
    Fallback(NodeId, Listing, List),
    /// The other members complete the first list.
    Others(Completion),
    /// The nodes that have notices are looked for, and again if none is found and `may_wait` is set.
    Keepers {
        listing: Listing,
        may_wait: bool,
    },
    AwaitingKeepers(Instant),
    /// The look has ended, with the nodes whose notices are to be read, if a reading is due.
    Done(Result<Option<Vec<NodeId>>, Error>),
}

impl Census {
    /// Those of the cluster of `remote`; without one, of this node or this machine.
    pub(crate) fn new(remote: Option<Remote>, own_name: &str, is_guest: bool, resumes: bool) -> Census {
        Census { remote, own_name: own_name.to_owned(), is_guest, resumes, ..Census::default() }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Listed> {
        self.nodes.values().map(|(listed, _)| listed)
    }

    pub(crate) fn node(&self, node: NodeId) -> Option<&Listed> {
        self.nodes.get(&node).map(|(listed, _)| listed)
    }

    /// Ready after each look, with the reason if no member could be asked. If it names nodes, the caller reads their notices and
    /// calls [`on_notices_read`](Self::on_notices_read). `known` are the notices so far.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Step<'_>,
        known: &Retirements,
    ) -> Poll<Result<Option<Vec<NodeId>>, Error>> {
        loop {
            self.state = match &mut self.state {
                State::New if cx.facts.has_lan => State::Listening(cx.now.plus(LAN_PATIENCE)),
                State::New => State::Start,
                State::Listening(until) => {
                    ready!(cx.read_files());
                    // A first look without them would say that this machine is all there is.
                    if cx.other_nodes().is_empty() && cx.now < *until {
                        ready!(cx.wait_until(cx.now.plus(LAN_PAUSE)));
                    }
                    State::Start
                }
                State::Pausing(until) => {
                    ready!(cx.wait_until(*until));
                    State::Start
                }
                // This machine's node is read through its socket, and not at the address with which members list it.
                State::Start if self.here.is_none() && self.remote.is_none() && cx.facts.has_storage => {
                    State::FindingHere(Call::new(Question::Here(Request::Status)))
                }
                State::Start => self.ask_first(),
                State::FindingHere(status) => match ready!(status.poll(cx)) {
                    Ok(Response::Replies(_, Ok(replies))) => {
                        if let Some(Reply::Status(status)) = replies.first() {
                            self.here = Some(status.node);
                            let listed =
                                Listed::new(Holder::new(status.node, &self.own_name), true, Vec::new());
                            self.nodes.insert(status.node, (listed, cx.now));
                        }
                        self.ask_first()
                    }
                    // Without its own node the list would be incomplete, unless no program has the directory open.
                    Ok(Response::Replies(_, Err(error))) | Err(error) if !self.is_guest => {
                        State::Done(Err(error))
                    }
                    _ => self.ask_first(),
                },
                State::Trusted(node, listing) => {
                    let (reply, node) = (ready!(cx.limited(REPLY_TIME, |cx| listing.poll(cx))), *node);
                    match self.on_informant(node, reply).filter(|members| has_others(members)) {
                        Some(members) => self.on_members(members, cx, known),
                        None => self.ask_usual(),
                    }
                }
                // Nobody else can be asked, so there is no limit.
                State::Usual(None, listing) => match ready!(listing.poll(cx)) {
                    Ok(members) => self.on_members(members, cx, known),
                    // This machine's member is down, or it has none. Those that it knew may still run.
                    Err(error)
                        if error.kind() == ErrorKind::Unsupported
                            && self.here.is_some()
                            && cx.other_nodes().is_empty() =>
                    {
                        self.on_members(cx.files().remembered_members(), cx, known)
                    }
                    Err(error) => State::Done(Err(error)),
                },
                State::Usual(Some(next), listing) => {
                    match ready!(cx.limited(REPLY_TIME, |cx| listing.poll(cx))) {
                        Ok(members) if has_others(&members) => {
                            self.informant = None;
                            self.on_members(members, cx, known)
                        }
                        // The usual node is down, or was started again and is still alone.
                        usual => {
                            let next = *next;
                            State::Fallback(next, self.ask(next), usual)
                        }
                    }
                }
                State::Fallback(node, listing, usual) => {
                    let (reply, node) = (ready!(cx.limited(REPLY_TIME, |cx| listing.poll(cx))), *node);
                    let usual = usual.clone();
                    match self.on_informant(node, reply).map_or(usual, Ok) {
                        Ok(members) => self.on_members(members, cx, known),
                        Err(error) => State::Done(Err(error)),
                    }
                }
                State::Others(completion) => match ready!(completion.poll(cx)) {
                    Ok(members) => {
                        self.is_complete = true;
                        self.on_members(members, cx, known)
                    }
                    Err(error) => State::Done(Err(error)),
                },
                State::Keepers { listing, may_wait } => {
                    let found = ready!(cx.limited(PEER_TIMEOUT, |cx| listing.poll(cx))).unwrap_or_default();
                    let keepers: Vec<_> =
                        found.iter().filter(|it| it.state.is_running()).map(|it| it.node).collect();
                    match keepers.is_empty() && *may_wait {
                        // The node that was asked has only now asked the others.
                        true => State::AwaitingKeepers(cx.now.plus(cx.silence(ANSWER_TIME))),
                        false => State::Done(Ok(Some(keepers))),
                    }
                }
                State::AwaitingKeepers(until) => {
                    ready!(cx.wait_until(*until));
                    self.find_keepers(cx, false)
                }
                State::Done(looked) => {
                    let looked = looked.clone();
                    self.state = State::Pausing(cx.now.plus(INTERVAL));
                    return Poll::Ready(looked);
                }
            };
        }
    }

    pub(crate) fn on_notices_read(&mut self, known: &Retirements, now: Instant) {
        self.last_reading = Some((now, self.leave_out_retired(known)));
    }

    /// An informant that works is kept, so that each look does not wait for the usual nodes to fail.
    fn ask_first(&self) -> State {
        match self.informant {
            Some((node, true)) if self.nodes.contains_key(&node) => State::Trusted(node, self.ask(node)),
            _ => self.ask_usual(),
        }
    }

    /// The other nodes take turns as the informant, running ones first.
    fn ask_usual(&self) -> State {
        let last = self.informant.map(|(node, _)| node);
        let others = self.nodes.iter().filter(|(_, (listed, _))| !listed.addresses.is_empty());
        let next = others.min_by_key(|(node, (listed, _))| (!listed.is_running, Some(**node) <= last));
        State::Usual(next.map(|(node, _)| *node), Listing::new(self.remote.clone(), None))
    }

    fn ask(&self, node: NodeId) -> Listing {
        Listing::new(
            self.node(node).and_then(|listed| listed.addresses.first().copied()).map(remote_of),
            None,
        )
    }

    fn on_informant(&mut self, node: NodeId, reply: List) -> Option<Vec<MemberInfo>> {
        // A node of another cluster may have the address by now.
        let is_known = |member: &MemberInfo| {
            member.state == MemberState::Replies && self.nodes.contains_key(&member.node)
        };
        let members = reply.ok().filter(|members| members.iter().any(is_known));
        if members.is_none() {
            self.nodes.entry(node).and_modify(|(listed, _)| listed.is_running = false);
        }
        self.informant = Some((node, members.as_deref().is_some_and(has_others)));
        members
    }

    fn on_members(&mut self, members: Vec<MemberInfo>, cx: &Step<'_>, known: &Retirements) -> State {
        self.members = members;
        self.learn(cx);
        if self.is_complete {
            return self.look_for_notices(cx, known);
        }
        // This machine's node has no more to tell at its address.
        State::Others(Completion::new(self.members.clone(), self.here.into_iter().collect()))
    }

    fn learn(&mut self, cx: &Step<'_>) {
        let (now, here, nodes) = (cx.now, self.here, &mut self.nodes);
        nodes.retain(|node, (_, seen)| {
            Some(*node) == here || (!node.is_temporary() && now.since(*seen) < MEMBER_MEMORY)
        });
        for MemberInfo { node, state, name, addresses, .. } in &self.members {
            let holder = Holder::new(*node, name);
            let has_nothing = node.is_temporary() && (Some(*node) == cx.facts.id || !state.is_running());
            if Some(*node) == here {
                nodes.insert(*node, (Listed::new(holder, true, Vec::new()), now));
            } else if !has_nothing
                && !addresses.is_empty()
                && (nodes.len() < MAX_MEMBERS || nodes.contains_key(node))
            {
                nodes.insert(*node, (Listed::new(holder, state.is_running(), addresses.clone()), now));
            }
        }
    }

    /// A node's notice is stored before it stops, so the notices are read whenever the running members have changed.
    fn look_for_notices(&mut self, cx: &Step<'_>, known: &Retirements) -> State {
        let running = self.leave_out_retired(known);
        if self
            .last_reading
            .as_ref()
            .is_some_and(|(at, then)| cx.now.since(*at) < REFRESH && *then == running)
        {
            return State::Done(Ok(None));
        }
        // Without its notice, a retired node would be reported as missing.
        let may_miss_one = self.resumes || self.members.iter().any(|member| !running.contains(&member.node));
        self.find_keepers(cx, may_miss_one && self.last_reading.is_none())
    }

    /// The node that has listed the members is asked, since the usual ones may be down.
    fn find_keepers(&self, cx: &Step<'_>, may_wait: bool) -> State {
        let Some(replied) = self.members.iter().find(|member| member.state == MemberState::Replies) else {
            return State::Done(Ok(Some(self.here.into_iter().collect())));
        };
        let is_here = [self.here, cx.facts.id].contains(&Some(replied.node));
        let remote = replied.addresses.first().copied().filter(|_| !is_here).map(remote_of);
        State::Keepers { listing: Listing::new(remote, Some(&retirement::channel())), may_wait }
    }

    /// Returns the running nodes. They stay although they have retired, since they may have got further records.
    fn leave_out_retired(&mut self, known: &Retirements) -> BTreeSet<NodeId> {
        let running =
            self.members.iter().filter(|member| member.state.is_running()).map(|member| member.node);
        let running: BTreeSet<NodeId> = running.chain(self.here).collect();
        self.nodes.retain(|node, _| running.contains(node) || !known.has_ended(*node));
        running
    }
}

/// Returns true if the replying node knows another member.
fn has_others(members: &[MemberInfo]) -> bool {
    members.iter().any(|member| member.state == MemberState::Alive)
}
