//! Asks nodes for the members of a cluster: this machine's node, and others only if it knows no member, or if the program names
//! nodes of another cluster.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use netchan_proto::wire::{ListMembers, MemberInfo, MemberState, Reply, Request};
use netchan_proto::{ChannelName, Instant, NodeId};

use crate::driver::{BoxFuture, NodeRuntime, Runtime, Timer};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;
use crate::wake::lock;

/// How long members get to answer that they have a channel, after the first question. Those that do not have it say nothing.
pub(super) const ANSWER_TIME: Duration = Duration::from_millis(300);
/// The first pause between two looks at their answers.
const ANSWER_PAUSE: Duration = Duration::from_millis(20);
/// How long further nodes get to reply once one has: one that is off would take up the time of a handshake.
const REPLY_TIME: Duration = Duration::from_secs(1);
/// How long they get if only this machine's node has replied, which knows no other.
const FIRST_REPLY_TIME: Duration = Duration::from_secs(5);

/// The cluster of the nodes that the settings name, as far as it is known.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Named {
    /// None has replied.
    #[default]
    Unknown,
    /// One that has replied.
    Node(NodeId),
    /// They are of the cluster of this machine's node, which may forget them later. That is not checked again.
    OwnCluster,
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// The members that have the channel, as [`list_members`](Self::list_members) does. Once one is found, the others get until
    /// [`ANSWER_TIME`] after `asked_at` to answer too: all who ask then find the same ones.
    pub(crate) async fn list_holders(
        self: &Arc<Self>,
        remote: Option<Remote>,
        channel: &ChannelName,
        asked_at: Instant,
    ) -> Result<Vec<MemberInfo>, Error> {
        let running =
            |members: &[MemberInfo]| members.iter().filter(|member| member.state.is_running()).count();
        let until = asked_at.plus(ANSWER_TIME);
        let mut found = self.list_members(remote.clone(), Some(channel)).await?;
        if found.is_empty() || self.now() >= until {
            return Ok(found);
        }
        let all = self.list_members(remote.clone(), None).await;
        let all = all.map_or(usize::MAX, |members| running(&members));
        let mut pause = ANSWER_PAUSE;
        while running(&found) < all && self.now() < until {
            self.pause(pause).await;
            pause *= 2;
            found = self.list_members(remote.clone(), Some(channel)).await?;
        }
        Ok(found)
    }

    /// The nodes of a cluster as `remote` knows them, or only members that have the channel. Without `remote` it is this node's
    /// cluster, or else that of the nodes that the settings name, or of the program that holds the data directory.
    ///
    /// # Errors
    /// No node can tell, with the reason of the last one.
    pub(crate) async fn list_members(
        self: &Arc<Self>,
        remote: Option<Remote>,
        channel: Option<&ChannelName>,
    ) -> Result<Vec<MemberInfo>, Error> {
        if remote.is_some() {
            return self.ask_for_members(remote, channel).await;
        }
        let node = self.node();
        let is_guest = node.store().is_none() && self.settings.data_dir.is_some();
        let others = self.other_nodes();
        let mut reply = no_cluster();
        if is_guest || node.cluster().is_some() {
            reply = self.ask_for_members(None, channel).await;
            if reply.is_ok() && self.names_other_cluster().await {
                let named = self.settings.joining.seeds.clone();
                return self.ask_others(named, no_cluster(), channel, None).await;
            }
            let is_answer = others.is_empty() || weight(&reply, channel) == Weight::Answer;
            if is_answer || (reply.is_ok() && self.has_members().await) {
                return reply;
            }
        }
        let time = reply.is_ok().then_some(FIRST_REPLY_TIME);
        self.ask_others(others, reply, channel, time).await
    }

    /// Returns true if the settings name nodes of another cluster than that of this machine's node. Nodes that do not reply count as
    /// its own: the settings may be the same for all programs of a cluster.
    async fn names_other_cluster(self: &Arc<Self>) -> bool {
        let seeds = &self.settings.joining.seeds;
        if seeds.is_empty() || self.node().cluster().is_some() {
            return false;
        }
        let before = *lock(&self.named);
        let named = match before {
            Named::OwnCluster => return false,
            Named::Node(node) => node,
            Named::Unknown => {
                let asked = self.ask_others(seeds.clone(), Ok(Vec::new()), None, Some(REPLY_TIME)).await;
                let members = asked.unwrap_or_default();
                let replied = members.iter().find(|member| member.state == MemberState::Replies);
                let Some(MemberInfo { node, .. }) = replied else { return false };
                *lock(&self.named) = Named::Node(*node);
                *node
            }
        };
        let own = self.ask_for_members(None, None).await.unwrap_or_default();
        let Some(known) = own.iter().find(|member| member.node == named) else { return true };
        if known.state.is_running() {
            *lock(&self.named) = Named::OwnCluster;
            return false;
        }
        // It has left or failed. If it replies all the same, it is in another cluster by now, or knows more about this one.
        *lock(&self.named) = Named::Unknown;
        matches!(before, Named::Unknown)
    }

    /// Whether this machine's node knows another member.
    async fn has_members(self: &Arc<Self>) -> bool {
        if let Some(cluster) = self.node().cluster() {
            return cluster.with(|members, _| members.members().next().is_some());
        }
        let all = self.ask_for_members(None, None).await;
        weight(&all, None) == Weight::Answer
    }

    /// Asks these nodes at once, for at most `time`. Returns the first answer, or else the reply that says most, which may be `known`.
    pub(super) async fn ask_others(
        self: &Arc<Self>,
        others: Vec<Remote>,
        mut known: Result<Vec<MemberInfo>, Error>,
        channel: Option<&ChannelName>,
        time: Option<Duration>,
    ) -> Result<Vec<MemberInfo>, Error> {
        let ask = |other| -> BoxFuture<_> {
            let (runtime, channel) = (Arc::clone(self), channel.cloned());
            Box::pin(async move { runtime.ask_for_members(Some(other), channel.as_ref()).await })
        };
        let mut asked: Vec<_> = others.into_iter().map(ask).collect();
        let mut timer = self.runtime().timer();
        let mut until = time.map(|time| timer.now().plus(time));
        poll_fn(|cx| {
            asked.retain_mut(|asked| {
                let Poll::Ready(reply) = asked.as_mut().poll(cx) else { return true };
                if reply.is_ok() {
                    let soon = timer.now().plus(REPLY_TIME);
                    until = Some(until.map_or(soon, |until| until.min(soon)));
                }
                if weight(&reply, channel) >= weight(&known, channel) {
                    known = reply;
                }
                false
            });
            let is_done = asked.is_empty() || weight(&known, channel) == Weight::Answer;
            if is_done || (until.is_some() && timer.poll(until, cx).is_ready()) {
                return Poll::Ready(std::mem::replace(&mut known, Ok(Vec::new())));
            }
            Poll::Pending
        })
        .await
    }

    /// Nodes to ask for members apart from this machine's: those of the settings, of the local network, and of the cluster that
    /// another program of this machine has joined.
    pub(super) fn other_nodes(&self) -> Vec<Remote> {
        let neighbours = self.neighbours().into_iter();
        let neighbours = neighbours.map(|at| Remote { host: at.ip().to_string(), port: at.port() });
        let seeds = self.settings.joining.seeds.iter().cloned();
        let mut others: Vec<Remote> = Vec::new();
        for other in seeds.chain(neighbours).chain(self.seeds_of_this_machine()) {
            if !others.contains(&other) {
                others.push(other);
            }
        }
        others
    }

    /// The nodes as one node knows them. Their addresses are as this machine reaches them.
    async fn ask_for_members(
        self: &Arc<Self>,
        remote: Option<Remote>,
        channel: Option<&ChannelName>,
    ) -> Result<Vec<MemberInfo>, Error> {
        let mut asked = ListMembers { after: NodeId::NONE, channel: channel.cloned() };
        let (node, mut own) = (self.node(), Vec::new());
        while remote.is_none()
            && let Ok(reply) = node.members(&asked)
        {
            own.extend(reply.members);
            match own.last().filter(|_| reply.more) {
                Some(last) => asked.after = last.node,
                None => return Ok(own),
            }
        }
        let (request, runtime) = (Request::Members(asked), Arc::clone(self));
        let (pages, replied) = match remote {
            Some(remote) => runtime.request_at(request, remote).await?,
            None => (runtime.request(request, None).await?, None),
        };
        let mut members = Vec::new();
        for page in pages {
            match page {
                Reply::Members(page) => members.extend(page.members),
                reply => return Err(Error::new(ErrorKind::Protocol, format!("unexpected reply: {reply:?}"))),
            }
        }
        if let Some(replied) = replied {
            members.iter_mut().for_each(|member| see_from_here(member, replied));
        }
        Ok(members)
    }
}

fn no_cluster() -> Result<Vec<MemberInfo>, Error> {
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

fn weight(reply: &Result<Vec<MemberInfo>, Error>, channel: Option<&ChannelName>) -> Weight {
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
fn see_from_here(member: &mut MemberInfo, replied: SocketAddr) {
    for address in member.addresses.iter_mut().filter(|address| address.ip().is_loopback()) {
        address.set_ip(replied.ip());
    }
    if member.state == MemberState::Replies {
        member.addresses.retain(|address| *address != replied);
        member.addresses.insert(0, replied);
    }
}

#[cfg(test)]
mod tests {
    use netchan_proto::Timestamp;

    use super::*;

    #[test]
    fn addresses_are_as_this_machine_reaches_them() {
        let replied = "10.0.0.7:4747".parse().unwrap();
        let seen = |state, addresses: &[&str]| {
            let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
            let (node, since) = (NodeId([1; 16]), Timestamp(0));
            let mut member =
                MemberInfo { node, state, is_carried: false, since, name: String::new(), addresses };
            see_from_here(&mut member, replied);
            member.addresses.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(seen(MemberState::Alive, &["127.0.0.1:2", "10.0.0.2:2"]), ["10.0.0.7:2", "10.0.0.2:2"]);
        assert_eq!(seen(MemberState::Replies, &[]), ["10.0.0.7:4747"]);
        assert_eq!(seen(MemberState::Replies, &["127.0.0.1:4747"]), ["10.0.0.7:4747"]);
    }
}
