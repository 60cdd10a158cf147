//! The nodes of a cluster, for clients that connect to all of them.
//!
//! Asks for them again and again: first as [`list_members`](NodeRuntime::list_members) does, and if that fails, the nodes that it has
//! learned of. A node that a reply leaves out is remembered, since the replying one may just have started. [`retired`] leaves out those that
//! have ended for good.

mod retired;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use netchan_proto::limits::{MAX_MEMBERS, MEMBER_MEMORY};
use netchan_proto::retirement::Retirements;
use netchan_proto::wire::{MemberInfo, MemberState, Reply, Request};
use netchan_proto::{Holder, Instant, NodeId, Timestamp};
use netchan_store::ClusterFile;

use self::retired::Reading;
use crate::client::holders::Listed;
use crate::driver::waiting::within;
use crate::driver::{BoxFuture, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// The pause between two looks.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long a node gets to reply if there are others to ask.
const REPLY_TIME: Duration = Duration::from_secs(2);
/// How long the first look waits for nodes of the local network.
const LAN_TIME: Duration = Duration::from_secs(3);
/// Dials of a node that has stopped, after which it gets one in each [`STOPPED_PAUSE`].
const STOPPED_DIALS: u32 = 8;
const STOPPED_PAUSE: Duration = Duration::from_secs(60);

/// Each node, and when it was last listed.
type Nodes = Arc<Mutex<BTreeMap<NodeId, (Listed, Instant)>>>;

/// The nodes of a cluster, this machine's among them.
pub(crate) struct Roster<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    nodes: Nodes,
    retirements: Arc<Retirements>,
    looking: BoxFuture<(Search<Rt>, Option<Error>)>,
}

impl<Rt: Runtime> Roster<Rt> {
    /// Those of the cluster of `remote`; without one, of this node or this machine.
    ///
    /// # Errors
    /// The node has neither a data directory nor a cluster.
    pub(super) fn new(
        runtime: &Arc<NodeRuntime<Rt>>,
        remote: Option<Remote>,
        resumes: bool,
    ) -> Result<Roster<Rt>, Error> {
        let joining = &runtime.settings.joining;
        let has_cluster = remote.is_some() || joining.is_member || joining.lan || !joining.seeds.is_empty();
        if !has_cluster && !runtime.has_storage() {
            let text = "this node has no data directory, and knows no cluster: see NodeBuilder::find_through";
            return Err(Error::new(ErrorKind::Config, text));
        }
        let nodes = Nodes::default();
        let mut search = Search {
            runtime: Arc::clone(runtime),
            nodes: Arc::clone(&nodes),
            remote,
            here: None,
            informant: None,
            reading: Reading::new(resumes),
        };
        let until = runtime.now().plus(if joining.lan { LAN_TIME } else { Duration::ZERO });
        let looking = Box::pin(async move {
            while search.runtime.other_nodes().is_empty() && search.runtime.now() < until {
                search.runtime.pause(INTERVAL / 10).await;
            }
            let error = search.look(true).await.err();
            (search, error)
        });
        Ok(Roster { runtime: Arc::clone(runtime), nodes, retirements: Arc::default(), looking })
    }

    /// Ready after each look, with all nodes, and with the reason if no member could be asked.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<(Vec<Listed>, Option<Error>)> {
        let (mut search, error) = ready!(self.looking.as_mut().poll(cx));
        self.retirements = search.reading.known();
        self.looking = Box::pin(async move {
            search.runtime.pause(INTERVAL).await;
            let error = search.look(false).await.err();
            (search, error)
        });
        Poll::Ready((lock(&self.nodes).values().map(|(listed, _)| listed.clone()).collect(), error))
    }

    /// The notices that the last look has gone by.
    pub(crate) fn retirements(&self) -> Arc<Retirements> {
        Arc::clone(&self.retirements)
    }

    /// Connects to where the node was last listed. Another node may be there by now.
    pub(crate) fn connector(&self, node: NodeId) -> Connector<Rt::Stream> {
        connector(Arc::clone(&self.runtime), Arc::clone(&self.nodes), node)
    }
}

fn connector<Rt: Runtime>(
    runtime: Arc<NodeRuntime<Rt>>,
    nodes: Nodes,
    node: NodeId,
) -> Connector<Rt::Stream> {
    let (mut attempts, mut dials) = (0, Dials::default());
    Box::new(move || {
        let listed = lock(&nodes).get(&node).map(|(listed, _)| listed.clone());
        let may_dial = listed.as_ref().is_some_and(|listed| dials.allow(listed.is_running, runtime.now()));
        let (runtime, attempt) = (Arc::clone(&runtime), attempts);
        attempts += usize::from(may_dial);
        Box::pin(async move {
            let mut addresses =
                listed.ok_or_else(|| io::Error::other("it is no longer in the cluster"))?.addresses;
            let Some(&first) = addresses.first() else {
                return runtime.connector(None).map_err(DisconnectReason::Failed)?().await;
            };
            if !may_dial {
                return Err(DisconnectReason::Io(format!(
                    "{first} cannot be reached: it has failed or left"
                )));
            }
            // Each comes first in turn: a stranger may answer at one of them.
            let turn = attempt % addresses.len();
            addresses.rotate_left(turn);
            runtime.dial_any(None, addresses).await.map_err(|lost| match lost {
                DisconnectReason::Io(error) => {
                    DisconnectReason::Io(format!("{first} cannot be reached: {error}"))
                }
                lost => lost,
            })
        })
    })
}

/// The dials of a node since it has stopped. The cluster tells when it runs again, so they need not be many.
#[derive(Default)]
struct Dials {
    count: u32,
    last: Instant,
}

impl Dials {
    /// Counts a dial, or returns false if it is too soon for one.
    fn allow(&mut self, is_running: bool, now: Instant) -> bool {
        let is_allowed = is_running || self.count < STOPPED_DIALS || now.since(self.last) >= STOPPED_PAUSE;
        if is_allowed {
            *self = Dials { count: if is_running { 0 } else { self.count.saturating_add(1) }, last: now };
        }
        is_allowed
    }
}

/// What one look hands to the next.
struct Search<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    nodes: Nodes,
    remote: Option<Remote>,
    /// The node of this machine's data directory.
    here: Option<NodeId>,
    /// The node that is asked when the usual ones fail, and whether it has replied last time.
    informant: Option<(NodeId, bool)>,
    reading: Reading,
}

impl<Rt: Runtime> Search<Rt> {
    async fn look(&mut self, is_first: bool) -> Result<(), Error> {
        self.find_here().await?;
        let mut members = None;
        if let Some((node, true)) = self.informant {
            members = self.ask_informant(node).await.filter(|members| has_others(members));
        }
        let mut members = match members {
            Some(members) => members,
            None => self.ask_usual_then_informant().await?,
        };
        let second =
            members.iter().find(|member| member.state == MemberState::Alive && !member.node.is_temporary());
        // A node that was started again does not know those that were down by then.
        if let Some(second) = second.filter(|_| is_first) {
            self.learn(members.clone());
            let mut more = self.ask_informant(second.node).await.unwrap_or_default();
            more.retain(|other| {
                members.iter().all(|member| member.node != other.node || member.name != other.name)
            });
            members.extend(more);
            self.informant = None;
        }
        self.learn(members.clone());
        self.leave_out_retired(&members).await;
        Ok(())
    }

    /// The members that this machine's node knew when it last ran.
    async fn remembered(&self) -> Result<Vec<MemberInfo>, Error> {
        let Some(dir) = self.runtime.settings.data_dir.clone() else { return Ok(Vec::new()) };
        let text = Rt::spawn_blocking(move || ClusterFile::Members.read(&dir)).await?;
        let member = |line: &str| {
            let (node, address) = line.split_once(' ')?;
            let (node, addresses) = (node.parse().ok()?, vec![address.parse().ok()?]);
            Some(MemberInfo {
                node,
                state: MemberState::Alive,
                is_carried: false,
                since: Timestamp(0),
                name: String::new(),
                addresses,
            })
        };
        Ok(text.lines().filter_map(member).collect())
    }

    async fn ask_usual_then_informant(&mut self) -> Result<Vec<MemberInfo>, Error> {
        let Some(next) = self.next_informant() else {
            return match self.runtime.list_members(self.remote.clone(), None).await {
                // This machine's member is down, or it has none.
                Err(error)
                    if error.kind() == ErrorKind::Unsupported
                        && self.here.is_some()
                        && self.runtime.other_nodes().is_empty() =>
                {
                    self.remembered().await
                }
                members => members,
            };
        };
        let usual = self.ask(self.remote.clone()).await;
        if usual.as_deref().is_ok_and(has_others) {
            self.informant = None;
            return usual;
        }
        self.ask_informant(next).await.map_or(usual, Ok)
    }

    /// The other nodes take turns, running ones first.
    fn next_informant(&self) -> Option<NodeId> {
        let last = self.informant.map(|(node, _)| node);
        let nodes = lock(&self.nodes);
        let others = nodes.iter().filter(|(_, (listed, _))| !listed.addresses.is_empty());
        others
            .min_by_key(|(node, (listed, _))| (!listed.is_running, Some(**node) <= last))
            .map(|(node, _)| *node)
    }

    async fn ask_informant(&mut self, node: NodeId) -> Option<Vec<MemberInfo>> {
        let address: SocketAddr = *lock(&self.nodes).get(&node)?.0.addresses.first()?;
        let members = self.ask(Some(Remote { host: address.ip().to_string(), port: address.port() })).await;
        let mut nodes = lock(&self.nodes);
        // A node of another cluster may have the address by now.
        let is_known =
            |member: &MemberInfo| member.state == MemberState::Replies && nodes.contains_key(&member.node);
        let members = members.ok().filter(|members| members.iter().any(is_known));
        if members.is_none() {
            nodes.entry(node).and_modify(|(listed, _)| listed.is_running = false);
        }
        self.informant = Some((node, members.as_deref().is_some_and(has_others)));
        members
    }

    async fn ask(&self, remote: Option<Remote>) -> Result<Vec<MemberInfo>, Error> {
        let asking = async { Ok::<_, io::Error>(self.runtime.list_members(remote, None).await) };
        let reply = within(&mut self.runtime.runtime().timer(), REPLY_TIME, asking).await;
        reply
            .map_err(|_| Error::new(ErrorKind::Unreachable, "no member of the cluster has replied in time"))?
    }

    async fn find_here(&mut self) -> Result<(), Error> {
        let settings = &self.runtime.settings;
        if self.here.is_some() || self.remote.is_some() || !self.runtime.has_storage() {
            return Ok(());
        }
        let replies = match Arc::clone(&self.runtime).request(Request::Status, None).await {
            // No program may have the directory open.
            Err(_) if settings.guest => return Ok(()),
            replies => replies?,
        };
        if let Some(Reply::Status(status)) = replies.first() {
            self.here = Some(status.node);
            let listed = Listed::new(Holder::new(status.node, &settings.joining.name), true, Vec::new());
            lock(&self.nodes).insert(status.node, (listed, self.runtime.now()));
        }
        Ok(())
    }

    fn learn(&self, members: Vec<MemberInfo>) {
        let (now, me, mut nodes) = (self.runtime.now(), self.runtime.node().id(), lock(&self.nodes));
        nodes.retain(|node, (_, seen)| {
            Some(*node) == self.here || (!node.is_temporary() && now.since(*seen) < MEMBER_MEMORY)
        });
        for MemberInfo { node, state, name, addresses, .. } in members {
            let holder = Holder::new(node, &name);
            let has_nothing = node.is_temporary() && (node == me || !state.is_running());
            if Some(node) == self.here {
                nodes.insert(node, (Listed::new(holder, true, Vec::new()), now));
            } else if !has_nothing
                && !addresses.is_empty()
                && (nodes.len() < MAX_MEMBERS || nodes.contains_key(&node))
            {
                nodes.insert(node, (Listed::new(holder, state.is_running(), addresses), now));
            }
        }
    }
}

/// Whether the replying node knows another member.
fn has_others(members: &[MemberInfo]) -> bool {
    members.iter().any(|member| member.state == MemberState::Alive)
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-HST-026
    #[test]
    fn a_stopped_node_is_dialled_eight_times_then_once_a_minute_and_at_once_when_it_runs() {
        let (mut dials, at) = (Dials::default(), |second| Instant(0).plus(Duration::from_secs(second)));
        let allowed: Vec<u64> = (0..150).filter(|second| dials.allow(false, at(*second))).collect();
        assert_eq!(allowed, [0, 1, 2, 3, 4, 5, 6, 7, 67, 127]);
        assert!(dials.allow(true, at(150)) && dials.allow(false, at(151)));
    }
}
