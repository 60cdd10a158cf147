//! Tells a program which holder a client would choose, without opening the channel.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::wire::MemberInfo;
use netchan_proto::{LogId, NodeId, Partitions};

use super::questions::{Peer, ask_each};
use super::{Finder, Holding};
use crate::driver::Runtime;
use crate::driver::waiting::within;
use crate::error::{Error, ErrorKind};
use crate::target::{Remote, Target};

/// How long members get to say that they have the channel, and those that are not chosen to tell their log.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// Where a channel is. Returned by [`Node::locate`](crate::Node::locate).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Located {
    /// The channel with the address of its node, or without one if this machine has it. Builders and requests take it as a string.
    pub target: Target,
    /// The node that has the channel.
    pub node: NodeId,
    /// The channel's log, or that of its first partition. `None` if the node does not tell, as when the token lacks the right.
    pub log: Option<LogId>,
    /// The number of partitions, if the name is that of a whole channel with partitions.
    pub partitions: Option<Partitions>,
    /// Other channels of the same name, on members that have answered within a second. The cluster is not asked for them if
    /// the target has an address, or this machine has the name.
    pub others: Vec<Target>,
}

impl<Rt: Runtime> Finder<Rt> {
    /// Asks `remote` about the channel, or without one the holder that a client chooses.
    pub(crate) async fn locate(self: Arc<Self>, remote: Option<Remote>) -> Result<Located, Error> {
        let (name, mut holders) = (&self.wanted.name, Vec::new());
        let asked = Target { remote, name: name.clone() };
        let holding = match &asked.remote {
            Some(remote) => self.ask_peer(Peer::Named(remote)).await,
            None if self.is_here().await => self.ask(self.here_or_with_position().await?.addresses()).await,
            None => {
                holders = self.look_once().await?;
                self.choose(&holders).await.transpose().ok_or_else(|| self.no_holder())?
            }
        };
        let holding = holding.map_err(|error| error.about(&asked))?;
        let target = if asked.remote.is_some() { asked } else { self.target_of(&holding) };
        if holding.is_missing {
            return Err(Error::new(ErrorKind::NoChannel, "there is no such channel").about(target));
        }
        let others = self.namesakes(&holding, holders).await;
        Ok(Located { target, node: holding.node, log: holding.log, partitions: holding.partitions, others })
    }

    /// The holders of the name. Unlike a client, it does not wait for a cluster that cannot be reached.
    async fn look_once(&self) -> Result<Vec<MemberInfo>, Error> {
        if !self.runtime.settings.joining.lan
            && let Err(error) = self.holders().await
            && error.kind() != ErrorKind::Unsupported
        {
            return Err(error);
        }
        let until = self.runtime.now().plus(self.patience().max(ANSWER_TIME));
        self.runtime.find_elsewhere(&self.wanted.name, Some(until)).await
    }

    /// The channels of `holders` that have other logs than the `chosen` one, by ascending id of their node.
    async fn namesakes(self: &Arc<Self>, chosen: &Holding, mut holders: Vec<MemberInfo>) -> Vec<Target> {
        holders.retain(|holder| holder.addresses != chosen.addresses);
        let ask = |holder: &MemberInfo| {
            let (finder, addresses) = (Arc::clone(self), holder.addresses.clone());
            async move {
                let asked = async { finder.ask(addresses).await.map_err(io::Error::other) };
                within(&mut finder.runtime.runtime().timer(), ANSWER_TIME, asked).await.ok()
            }
        };
        let mut others: Vec<_> = ask_each(&holders, ask, |_| false).await.into_iter().flatten().collect();
        others.sort_by_key(|other| other.node);
        // Two members may serve the same data directory.
        let mut seen = BTreeSet::from([None, chosen.log]);
        others.iter().filter(|other| seen.insert(other.log)).map(|other| self.target_of(other)).collect()
    }

    fn target_of(&self, holding: &Holding) -> Target {
        let remote =
            holding.addresses.first().map(|at| Remote { host: at.ip().to_string(), port: at.port() });
        Target { remote, name: self.wanted.name.clone() }
    }
}
