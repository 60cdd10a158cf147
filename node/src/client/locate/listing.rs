//! Lists the members of a cluster. This machine's node is asked first, and others only if it knows no member, or if the settings name
//! nodes of another cluster.
//!
//! ```text
//!   Start --a node is given--> Given                               Any state ends with a list that it can trust.
//!     |  \--no node here-------------------------------------+
//!     v                                                      v
//!    Own --> FindingNamed --> Comparing --another cluster--> Others
//!     |            |              |                          ^
//!     +------------+--------------+--> Weighing --> Counting-+
//! ```

use std::net::SocketAddr;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::wire::{MemberInfo, MemberState};
use netchan_proto::{ChannelName, Instant, NodeId};

use super::exchange::{Call, unexpected};
use super::shared::Named;
use super::{Question, Response, Step, Task};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

/// How long further nodes get to reply once a near one has. Without a limit, one that is off would take the time of a handshake.
const REPLY_TIME: Duration = Duration::from_secs(1);
/// The silence that they are allowed if only this machine's node has replied, which knows no other. It is longer, since their lists
/// are the only hope then.
const FIRST_REPLY_TIME: Duration = Duration::from_secs(5);

/// Silent seeds are left alone for this many times as long as they were waited for. Otherwise each look of a search would wait again.
const SILENT_FACTOR: u32 = 4;

pub(super) type List = Result<Vec<MemberInfo>, Error>;

/// Ends with the nodes of a cluster, or with the reason of the last node that could not tell.
#[derive(Debug)]
pub(crate) struct Listing {
    channel: Option<ChannelName>,
    /// The reply of this machine's node, once it has given one.
    own: List,
    state: State,
}

#[derive(Debug)]
enum State {
    Start,
    Given(ListCall),
    Own(ListCall),
    /// The seeds are asked who they are, since this time.
    FindingNamed(Canvass, Instant),
    /// This machine's node is asked whether it knows that seed.
    Comparing {
        named: NodeId,
        has_just_replied: bool,
        all: ListCall,
    },
    /// The reply of this machine's node is all that there is so far.
    Weighing,
    /// This machine's node has listed nobody, and is asked whether it knows any member.
    Counting(ListCall),
    Others(Canvass),
}

impl Listing {
    /// Lists the nodes as `remote` knows them, or only members that have the `channel`.
    pub(crate) fn new(remote: Option<Remote>, channel: Option<&ChannelName>) -> Listing {
        let state = remote.map_or(State::Start, |remote| State::Given(ListCall::new(Some(remote), channel)));
        Listing { channel: channel.cloned(), own: no_cluster(), state }
    }

    /// Lists all nodes of this program's cluster.
    pub(super) fn all() -> Listing {
        Listing::new(None, None)
    }

    fn after_own_reply(&self, cx: &Step<'_>) -> State {
        // A member has joined through its seeds, so only a guest can be in another cluster than they are.
        if self.own.is_err() || cx.facts.seeds.is_empty() || cx.facts.is_member {
            return State::Weighing;
        }
        match cx.shared.named {
            Named::OwnCluster => State::Weighing,
            Named::Node(named) => {
                State::Comparing { named, has_just_replied: false, all: ListCall::new(None, None) }
            }
            Named::Silent(until) if cx.now < until => State::Weighing,
            Named::Unknown | Named::Silent(_) => State::FindingNamed(
                Canvass::new(&cx.facts.seeds, Ok(Vec::new()), None).limited(REPLY_TIME),
                cx.now,
            ),
        }
    }

    /// The other nodes may have a cluster that this machine's node has not joined.
    fn ask_others(&self, cx: &Step<'_>) -> State {
        let others = Canvass::new(&cx.other_nodes(), self.own.clone(), self.channel.as_ref());
        State::Others(if self.own.is_ok() { others.limited(FIRST_REPLY_TIME) } else { others })
    }
}

impl Task for Listing {
    type Output = List;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<List> {
        loop {
            let channel = self.channel.as_ref();
            self.state = match &mut self.state {
                State::Start => {
                    ready!(cx.read_files());
                    let is_guest = cx.facts.has_data_dir && !cx.facts.has_store;
                    // This machine's node costs no network, so it comes first if there is one.
                    match is_guest || cx.facts.is_member {
                        true => State::Own(ListCall::new(None, channel)),
                        false => self.ask_others(cx),
                    }
                }
                State::Given(call) => return call.poll(cx),
                State::Own(call) => {
                    self.own = ready!(call.poll(cx));
                    self.after_own_reply(cx)
                }
                State::FindingNamed(seeds, began) => {
                    let listed = ready!(seeds.poll(cx)).unwrap_or_default();
                    match listed.iter().find(|member| member.state == MemberState::Replies) {
                        Some(&MemberInfo { node: named, .. }) => {
                            cx.shared.named = Named::Node(named);
                            State::Comparing { named, has_just_replied: true, all: ListCall::new(None, None) }
                        }
                        // Silent seeds count as the own cluster's, since all its programs may have the same settings.
                        None => {
                            cx.shared.named =
                                Named::Silent(cx.now.plus(cx.now.since(*began) * SILENT_FACTOR));
                            State::Weighing
                        }
                    }
                }
                State::Comparing { named, has_just_replied, all } => {
                    let all = ready!(all.poll(cx)).unwrap_or_default();
                    let is_other_cluster;
                    (cx.shared.named, is_other_cluster) = match all.iter().find(|it| it.node == *named) {
                        None => (Named::Node(*named), true),
                        Some(known) if known.state.is_running() => (Named::OwnCluster, false),
                        // It has left or failed. If it replies all the same, it is in another cluster by now, or knows more.
                        Some(_) => (Named::Unknown, *has_just_replied),
                    };
                    match is_other_cluster {
                        true => State::Others(Canvass::new(&cx.facts.seeds, no_cluster(), channel)),
                        false => State::Weighing,
                    }
                }
                State::Weighing => match weight(&self.own, channel) {
                    _ if cx.other_nodes().is_empty() => return Poll::Ready(self.own.clone()),
                    Weight::Answer => return Poll::Ready(self.own.clone()),
                    // An empty list is an answer too if the node has members that it has asked.
                    Weight::Alone if cx.facts.has_fellows => return Poll::Ready(self.own.clone()),
                    Weight::Alone if !cx.facts.is_member => State::Counting(ListCall::new(None, None)),
                    Weight::Alone | Weight::Failed | Weight::NoCluster => self.ask_others(cx),
                },
                State::Counting(all) => match weight(&ready!(all.poll(cx)), None) {
                    Weight::Answer => return Poll::Ready(self.own.clone()),
                    _ => self.ask_others(cx),
                },
                State::Others(others) => return others.poll(cx),
            };
        }
    }
}

/// Asks several nodes at once. Ends with the first answer, or else with the reply that says most.
#[derive(Debug)]
pub(super) struct Canvass {
    calls: Vec<ListCall>,
    channel: Option<ChannelName>,
    best: List,
    limit: Option<Duration>,
    first_reply_at: Option<Instant>,
}

impl Canvass {
    /// The result is `known` unless a reply says as much.
    pub(super) fn new(nodes: &[Remote], known: List, channel: Option<&ChannelName>) -> Canvass {
        let calls = nodes.iter().map(|node| ListCall::new(Some(node.clone()), channel)).collect();
        Canvass { calls, channel: channel.cloned(), best: known, limit: None, first_reply_at: None }
    }

    fn limited(self, limit: Duration) -> Canvass {
        Canvass { limit: Some(limit), ..self }
    }
}

impl Task for Canvass {
    type Output = List;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<List> {
        let channel = self.channel.as_ref();
        self.calls.retain_mut(|call| {
            let polled = match self.limit {
                Some(limit) => cx.limited(limit, |cx| call.poll(cx)),
                None => call.poll(cx),
            };
            let Poll::Ready(reply) = polled else { return true };
            if reply.is_ok() {
                self.first_reply_at.get_or_insert(cx.now);
            }
            if weight(&reply, channel) >= weight(&self.best, channel) {
                self.best = reply;
            }
            false
        });
        if !self.calls.is_empty() && weight(&self.best, channel) != Weight::Answer {
            let Some(first_reply_at) = self.first_reply_at else { return Poll::Pending };
            ready!(cx.wait_until(first_reply_at.plus(cx.silence(REPLY_TIME))));
        }
        Poll::Ready(self.best.clone())
    }
}

/// Asks one node for its list, and gives the addresses as this machine reaches them.
#[derive(Debug)]
pub(super) struct ListCall(Call);

impl ListCall {
    pub(super) fn new(remote: Option<Remote>, channel: Option<&ChannelName>) -> ListCall {
        ListCall(Call::new(Question::Members(remote, channel.cloned())))
    }

    pub(super) fn poll(&mut self, cx: &mut Step<'_>) -> Poll<List> {
        Poll::Ready(match ready!(self.0.poll(cx))? {
            Response::Members(mut members, Some(replied)) => {
                members.iter_mut().for_each(|member| see_from_here(member, replied));
                Ok(members)
            }
            Response::Members(members, None) => Ok(members),
            other => Err(unexpected(&other)),
        })
    }
}

fn no_cluster() -> List {
    Err(Error::new(ErrorKind::Unsupported, "this machine's node has joined no cluster"))
}

/// How much a reply says.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    NoCluster,
    Failed,
    /// The node knows no other. It may not have joined the cluster that is meant.
    Alone,
    Answer,
}

fn weight(reply: &List, channel: Option<&ChannelName>) -> Weight {
    match reply {
        Ok(members) if channel.is_some() && !members.is_empty() => Weight::Answer,
        Ok(members) if members.iter().any(|member| member.state == MemberState::Alive) => Weight::Answer,
        Ok(_) => Weight::Alone,
        Err(error) if error.kind() == ErrorKind::Unsupported => Weight::NoCluster,
        Err(_) => Weight::Failed,
    }
}

/// Corrects the addresses that another node has told: a loopback address is on its machine, and it may not know its own.
/// `replied` is the address of that node.
pub(super) fn see_from_here(member: &mut MemberInfo, replied: SocketAddr) {
    for address in member.addresses.iter_mut().filter(|address| address.ip().is_loopback()) {
        address.set_ip(replied.ip());
    }
    if member.state == MemberState::Replies {
        member.addresses.retain(|address| *address != replied);
        member.addresses.insert(0, replied);
    }
}
