//! The settings, state and files of this machine, which a search uses without asking a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use netchan_proto::members::KnownNode;
use netchan_proto::wire::{MemberInfo, MemberState};
use netchan_proto::{NodeId, Timestamp};

use super::Step;
use crate::core::cluster::failed;
use crate::target::Remote;

/// The node's settings and state, which the driver reads again for each step.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// The id of this program's node.
    pub(crate) id: Option<NodeId>,
    /// A name without an address can mean a channel of this machine.
    pub(crate) has_storage: bool,
    pub(crate) has_data_dir: bool,
    /// This program has the channels, and not another one of this machine.
    pub(crate) has_store: bool,
    /// This program has joined a cluster.
    pub(crate) is_member: bool,
    /// As a member, it knows another one.
    pub(crate) has_fellows: bool,
    /// It looks for nodes in the local network.
    pub(crate) has_lan: bool,
    /// The nodes that the settings name.
    pub(crate) seeds: Vec<Remote>,
    /// The nodes that were found in the local network.
    pub(crate) neighbours: Vec<SocketAddr>,
}

/// The seeds and members that other programs, and earlier runs, have left in the data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    /// The nodes of the cluster that another program of this machine has joined.
    pub(crate) seeds: Vec<Remote>,
    /// The text of the file `members` (NC-MEM-037, NC-MEM-038).
    pub(crate) members: String,
}

impl Files {
    /// The seeds and the members that this machine's member knew when it last ran.
    pub(super) fn remembered(&self) -> impl Iterator<Item = Remote> {
        self.members.lines().filter_map(|line| line.split_once(' ')?.1.parse().ok())
    }

    /// The seeds with which this machine's member has run last.
    pub(super) fn named_seeds(&self) -> impl Iterator<Item = Remote> {
        self.members.lines().filter_map(|line| line.strip_prefix("seed ")?.parse().ok())
    }

    /// Stands in for a list of the members. Those that a restart would look for count as running, and the other known nodes as failed.
    pub(super) fn remembered_members(&self) -> Vec<MemberInfo> {
        let known = self.members.lines().filter_map(KnownNode::parse);
        let mut members: BTreeMap<_, _> = known.map(|it| (it.node, failed(it, Timestamp(0)))).collect();
        for (node, address) in self.members.lines().filter_map(|line| line.split_once(' ')) {
            let (Ok(node), Ok(address)) = (node.parse(), address.parse()) else { continue };
            let unnamed = || failed(KnownNode { node, address, name: String::new() }, Timestamp(0));
            members.entry(node).or_insert_with(unnamed).state = MemberState::Alive;
        }
        members.into_values().collect()
    }
}

impl Facts {
    /// Returns false if the files can add nothing: a member that holds the directory writes them itself.
    pub(super) fn needs_files(&self) -> bool {
        self.has_data_dir && !(self.has_store && self.is_member)
    }

    /// Returns true if the node can ask for members by its own settings.
    pub(crate) fn has_cluster(&self) -> bool {
        self.is_member || self.has_lan || !self.seeds.is_empty()
    }
}

impl Step<'_> {
    /// The nodes to ask for members apart from this machine's: those of the settings, of the local network, and of the cluster that
    /// another program of this machine has joined.
    pub(super) fn other_nodes(&self) -> Vec<Remote> {
        let neighbours = self.facts.neighbours.iter().copied().map(remote_of);
        let mut others = Vec::new();
        for other in self.facts.seeds.iter().cloned().chain(neighbours).chain(self.files().seeds.clone()) {
            if !others.contains(&other) {
                others.push(other);
            }
        }
        others
    }

    /// Returns true if there is a node to ask for members right now.
    pub(super) fn knows_cluster(&self) -> bool {
        self.facts.is_member || !self.other_nodes().is_empty()
    }

    /// Also true if nodes may still be found, or if the program that holds the data directory is a member.
    pub(super) fn is_in_cluster(&self) -> bool {
        self.facts.has_lan || self.knows_cluster() || !self.files().members.is_empty()
    }

    /// Returns true if another program has this machine's channels, from which a member may take them over.
    pub(super) fn is_guest_in_cluster(&self) -> bool {
        self.facts.has_storage && !self.facts.has_store && self.is_in_cluster()
    }

    /// Returns true if this program has this machine's channels, and has nobody to ask for others.
    pub(super) fn is_alone(&self) -> bool {
        self.facts.has_store && !self.knows_cluster()
    }
}

pub(super) fn remote_of(address: SocketAddr) -> Remote {
    Remote { host: address.ip().to_string(), port: address.port() }
}
