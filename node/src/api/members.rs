//! The cluster of a node, as programs see it: its members, and messages to them.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::NodeId;
use netchan_proto::members::{Member, Message, Standing};

use crate::api::blocking::{BlockingRuntime, in_time};
use crate::api::time_limit::RunInTime;
use crate::core::cluster::{Cluster, refused};
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::wake::lock;

/// A change in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// A node is a member.
    Joined(Arc<Member>),
    /// A member has other addresses or another name, or was restarted, which its session tells.
    Changed(Arc<Member>),
    /// A member said that it leaves.
    Left(Arc<Member>),
    /// A member stopped answering. It is tried again.
    Failed(Arc<Member>),
}

/// The cluster that a node has joined. Made by [`Node::members`](crate::Node::members).
///
/// Clones share their events: each event goes to one of them.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// use netchan::{MemberEvent, Node};
///
/// let builder = |name| Node::builder().data_dir(directory.join(name)).listen("127.0.0.1:0");
/// let first = builder("first").join(None::<&str>).start().await?; // It begins the cluster.
/// let members = first.members()?;
///
/// let seed = first.local_addr().ok_or("not listening")?.to_string();
/// let second = builder("second").join([seed]).start().await?;
/// let inbox = second.members()?;
///
/// if let Some(MemberEvent::Joined(member)) = members.next_event().await {
///     members.send(member.node, "welcome").await?;
///     assert_eq!(inbox.recv().await?.bytes, "welcome");
/// }
/// # Ok(()) }
/// ```
pub struct Members<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    /// The members that the program knows from events.
    reported: Arc<Mutex<BTreeMap<NodeId, Arc<Member>>>>,
}

impl<Rt: Runtime> Members<Rt> {
    /// # Errors
    /// The node has joined no cluster.
    pub(crate) fn new(runtime: &Arc<NodeRuntime<Rt>>) -> Result<Members<Rt>, Error> {
        cluster(runtime)?;
        Ok(Members { runtime: Arc::clone(runtime), reported: Arc::default() })
    }

    /// This node as the others know it.
    ///
    /// # Errors
    /// Never, while the node runs.
    pub fn me(&self) -> Result<Arc<Member>, Error> {
        Ok(cluster(&self.runtime)?.with(|members, _| Arc::clone(members.me())))
    }

    /// The other members, ordered by id.
    #[must_use]
    pub fn list(&self) -> Vec<Arc<Member>> {
        let cluster = cluster(&self.runtime);
        cluster
            .map(|cluster| cluster.with(|members, _| members.members().cloned().collect()))
            .unwrap_or_default()
    }

    /// Looks for the cluster at `HOST:PORT` too, as if [`join`](crate::NodeBuilder::join) had named it. Returns at once;
    /// [`next_event`](Self::next_event) reports the members that are found. If the node there is in another cluster with the same
    /// token, the two become one.
    ///
    /// # Errors
    /// [`ErrorKind::Target`] if it is no address; [`ErrorKind::Config`] if the node has 64 other seeds.
    pub fn add_seed(&self, address: impl AsRef<str>) -> Result<(), Error> {
        self.runtime.add_seed(address.as_ref().parse()?)
    }

    /// Returns the next change. The first ones report the members that there are, as [`MemberEvent::Joined`]. A program that
    /// is slow to ask sees the latest state of each member, and not what has passed. `None` once the node has shut down.
    ///
    /// # Cancel safety
    /// Cancel safe: no event is lost.
    #[must_use = "the event is in the result"]
    pub fn next_event(&self) -> Rt::Output<Option<MemberEvent>> {
        let event = self.next_event_future();
        Rt::run_or(|_| None, async move { event.await.ok() })
    }

    fn next_event_future(&self) -> impl Future<Output = Result<MemberEvent, Error>> + Send + use<Rt> {
        let reported = Arc::clone(&self.reported);
        wait_for(Arc::clone(&self.runtime), move |members| {
            let current = members.nodes().map(|(member, standing, _)| (member, standing));
            next_change(&mut lock(&reported), &current.collect::<Vec<_>>())
        })
    }

    /// Sends a message of at most 1 MiB to a member. Messages to one member arrive in order, and each at most once. Ready
    /// when it is in the member's inbox.
    ///
    /// A message of more than 900 bytes takes a connection, so the member has to [listen](crate::NodeBuilder::listen). Later messages to
    /// that member wait for it, for up to 30 s.
    ///
    /// # Errors
    /// [`ErrorKind::Busy`] if the member's inbox is full, because its program does not read it, or if this node has too many
    /// messages on their way; [`ErrorKind::Unreachable`] if the node is not a member, or if it or this node is gone
    /// before it confirmed the message, which may have arrived; [`ErrorKind::TooLarge`]; [`ErrorKind::Unsupported`] if it has
    /// more than 900 bytes and the member runs a release without such messages.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the message may or may not arrive.
    pub fn send(&self, to: NodeId, message: impl Into<Bytes>) -> Rt::Output<Result<(), Error>> {
        let sent = cluster(&self.runtime).and_then(|cluster| cluster.send(to, message.into()));
        Rt::try_run(async move { sent?.await?.map_err(|error| error.of(to)) })
    }

    /// Sends a message to each member, and returns those that did not get it, with the reason.
    ///
    /// # Cancel safety
    /// Like [`send`](Self::send).
    #[must_use = "some members may not have got the message"]
    pub fn broadcast(&self, message: impl Into<Bytes>) -> Rt::Output<Vec<(NodeId, Error)>> {
        let (message, cluster) = (message.into(), cluster(&self.runtime));
        let sent: Vec<_> = self
            .list()
            .into_iter()
            .filter_map(|member| {
                Some((member.node, cluster.as_ref().ok()?.send(member.node, message.clone())))
            })
            .collect();
        Rt::run(async move {
            let mut failed = Vec::new();
            for (node, sent) in sent {
                let delivered = match sent {
                    Ok(delivered) => delivered.await.flatten(),
                    Err(error) => Err(error),
                };
                failed.extend(delivered.err().map(|error| (node, error.of(node))));
            }
            failed
        })
    }

    /// Has a member leave the cluster, as if its program had shut it down. It can come back when it is started again.
    ///
    /// # Errors
    /// [`ErrorKind::Unreachable`] if the node is not a member.
    pub fn dismiss(&self, node: NodeId) -> Result<(), Error> {
        cluster(&self.runtime)?.with(|members, now| members.dismiss(now, node)).map_err(refused)
    }

    /// Returns the next message from another member. A node has one inbox, of 1024 messages and 16 MiB; while it is full, senders get an
    /// error.
    ///
    /// # Errors
    /// [`ErrorKind::Closed`] once the node has shut down, and the inbox is empty.
    ///
    /// # Cancel safety
    /// Cancel safe: no message is lost.
    #[must_use = "the message is in the result"]
    pub fn recv(&self) -> Rt::Output<Result<Message, Error>> {
        Rt::try_run(self.recv_future())
    }

    fn recv_future(&self) -> impl Future<Output = Result<Message, Error>> + Send + use<Rt> {
        wait_for(Arc::clone(&self.runtime), netchan_proto::members::Members::poll_message)
    }
}

impl<Rt: BlockingRuntime> Members<Rt> {
    /// Like [`next_event`](Self::next_event), for at most `time`.
    ///
    /// # Errors
    /// [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`] once the node has shut down.
    pub fn next_event_timeout(&self, time: Duration) -> Result<MemberEvent, Error> {
        in_time::<Rt, _>(time, self.next_event_future())
    }

    /// Like [`recv`](Self::recv), for at most `time`.
    ///
    /// # Errors
    /// [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`] once the node has shut down.
    pub fn recv_timeout(&self, time: Duration) -> Result<Message, Error> {
        in_time::<Rt, _>(time, self.recv_future())
    }
}

fn cluster<Rt: Runtime>(runtime: &NodeRuntime<Rt>) -> Result<Cluster, Error> {
    let missing = || Error::new(ErrorKind::Config, "the node has joined no cluster: see NodeBuilder::join");
    runtime.node().cluster().ok_or_else(missing)
}

/// Waits until `look` finds something, or the node has shut down.
async fn wait_for<Rt: Runtime, T>(
    runtime: Arc<NodeRuntime<Rt>>,
    mut look: impl FnMut(&mut netchan_proto::members::Members) -> Option<T>,
) -> Result<T, Error> {
    let end = runtime.ending.watch();
    poll_fn(|cx| {
        let found = cluster(&runtime)?.poll(cx, &mut look);
        if found.is_pending() {
            end.check(cx.waker())?;
        }
        found.map(Ok)
    })
    .await
}

/// The first difference between what was reported and the current state, which is then reported.
fn next_change(
    reported: &mut BTreeMap<NodeId, Arc<Member>>,
    current: &[(&Arc<Member>, Standing)],
) -> Option<MemberEvent> {
    for &(member, standing) in current {
        let is_alive = standing == Standing::Alive;
        match reported.get(&member.node) {
            Some(known) if is_alive && member.differs_from(known) => {
                reported.insert(member.node, Arc::clone(member));
                return Some(MemberEvent::Changed(Arc::clone(member)));
            }
            None if is_alive => {
                reported.insert(member.node, Arc::clone(member));
                return Some(MemberEvent::Joined(Arc::clone(member)));
            }
            Some(_) if !is_alive => {
                reported.remove(&member.node);
                let member = Arc::clone(member);
                let has_left = standing == Standing::Left;
                return Some(if has_left { MemberEvent::Left(member) } else { MemberEvent::Failed(member) });
            }
            _ => {}
        }
    }
    // Forgotten by now.
    let gone =
        reported.keys().find(|node| current.iter().all(|(member, _)| member.node != **node)).copied()?;
    reported.remove(&gone).map(MemberEvent::Failed)
}

impl<Rt: Runtime> Clone for Members<Rt> {
    fn clone(&self) -> Members<Rt> {
        Members { runtime: Arc::clone(&self.runtime), reported: Arc::clone(&self.reported) }
    }
}

impl<Rt: Runtime> fmt::Debug for Members<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members").field("members", &self.list()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use netchan_proto::Instant;
    use netchan_proto::members::{Config, Timing};

    use super::*;

    #[test]
    fn a_member_that_only_has_a_higher_epoch_has_not_changed() {
        let config = Config {
            node: NodeId([1; 16]),
            epoch: 1,
            name: String::new(),
            addresses: Vec::new(),
            token: None,
            timing: Timing::lan(),
            seed: [0; 32],
        };
        let first = netchan_proto::members::Members::new(config, Instant(0)).unwrap().me().clone();
        let (mut renewed, mut renamed) = (first.clone(), first.clone());
        Arc::make_mut(&mut renewed).epoch = 2;
        Arc::make_mut(&mut renamed).name = "new".to_owned();
        let mut reported = BTreeMap::new();
        let mut next = |member| next_change(&mut reported, &[(member, Standing::Alive)]);
        assert_eq!(next(&first), Some(MemberEvent::Joined(first.clone())));
        assert_eq!(next(&renewed), None);
        assert_eq!(next(&renamed), Some(MemberEvent::Changed(renamed.clone())));
    }
}
