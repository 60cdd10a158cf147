//! Chooses among the members that have a channel of one name. This is pure: their answers go in, and a holder or an error comes out.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use netchan_proto::{LogId, NodeId, Partitions, Timestamp};

use crate::client::chosen_log::address_taken;
use crate::error::{Error, ErrorKind};

/// Where a connection leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Here,
    Member { addresses: Vec<SocketAddr>, node: NodeId },
}

impl Place {
    pub(crate) fn node(&self) -> Option<NodeId> {
        if let Place::Member { node, .. } = self { Some(*node) } else { None }
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        if let Place::Member { addresses, .. } = self { addresses.clone() } else { Vec::new() }
    }
}

/// A node's answer about the name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holding {
    /// The node that answered, which may not be the one that is listed with these addresses.
    pub(crate) node: NodeId,
    pub(crate) addresses: Vec<SocketAddr>,
    /// The one of them that has answered. The first may be only a port for datagrams, or out of this machine's reach.
    pub(crate) reached_at: Option<SocketAddr>,
    /// Its log, or that of the first partition. `None` if there is none, or the node does not say.
    pub(crate) log: Option<LogId>,
    /// The node has said that there is no such log.
    pub(crate) is_missing: bool,
    pub(crate) partitions: Option<Partitions>,
    /// When the wanted cursor was created, if the node has it.
    pub(crate) cursor: Option<Timestamp>,
}

impl Holding {
    /// That of a node that has told nothing.
    pub(crate) fn unknown(node: NodeId, addresses: Vec<SocketAddr>) -> Holding {
        Holding {
            node,
            addresses,
            reached_at: None,
            log: None,
            is_missing: false,
            partitions: None,
            cursor: None,
        }
    }

    pub(crate) fn place(&self) -> Place {
        if self.addresses.is_empty() {
            return Place::Here;
        }
        Place::Member { addresses: self.addresses.clone(), node: self.node }
    }
}

/// The result of asking one member.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    /// The node that the cluster lists at these addresses.
    pub(crate) listed: NodeId,
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) holding: Result<Holding, Error>,
}

impl Answer {
    /// The reason why nothing is known about the listed node.
    fn failure(&self) -> Option<Error> {
        match &self.holding {
            Ok(holding) => (holding.node != self.listed).then(address_taken),
            Err(error) => Some(error.clone()),
        }
    }
}

/// All that is known for a choice, in any order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answers {
    /// The answers of members that are listed with the channel.
    pub(crate) holders: Vec<Answer>,
    /// The answers of other running members.
    pub(crate) others: Vec<Answer>,
    /// The addresses of members that have failed or left.
    pub(crate) gone: BTreeSet<SocketAddr>,
}

/// The holder that a client prefers. If there is no such holder, it takes the first.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Preference {
    /// The one with the lowest id.
    First,
    /// The one that has had the client's cursor for longest.
    Cursor,
    /// The one with the log of the client's position.
    Log(LogId),
}

/// The holder at which a client begins, or `None` if there is none.
///
/// # Errors
/// That holder has not answered, or the position or the cursor may belong to a member that cannot be asked now.
pub(crate) fn choose(preference: Preference, answers: &Answers) -> Result<Option<Holding>, Error> {
    let mut holders: Vec<_> = answers.holders.iter().collect();
    holders.sort_by_key(|answer| answer.listed);
    let first = || match holders.first() {
        None => Ok(None),
        // A refusal, as of the token, is left to the client: it meets the same on its own connection.
        Some(Answer { listed, addresses, holding: Err(error) }) if !error.is_retryable() => {
            Ok(Some(Holding::unknown(*listed, addresses.clone())))
        }
        Some(answer) => answer.holding.clone().map(Some),
    };
    let holdings = holders.iter().flat_map(|answer| &answer.holding);
    let preferred = match preference {
        Preference::Log(log) => {
            let all = holdings.chain(answers.others.iter().flat_map(|answer| &answer.holding));
            all.filter(|holding| holding.log == Some(log)).min_by_key(|holding| holding.node)
        }
        Preference::Cursor if holders.len() > 1 => holdings
            .filter(|holding| holding.cursor.is_some())
            .min_by_key(|holding| (holding.cursor, holding.node)),
        Preference::Cursor | Preference::First => return first(),
    };
    if preferred.is_some() {
        return Ok(preferred.cloned());
    }
    if let Some(failure) = holders.iter().find_map(|answer| answer.failure()) {
        return Err(failure);
    }
    if matches!(preference, Preference::Log(_)) && !answers.gone.is_empty() {
        let gone: Vec<_> = answers.gone.iter().map(ToString::to_string).collect();
        let text = format!(
            "no running node has the log of the position: the channel was created again, or it is on a node that is gone ({})",
            gone.join(", ")
        );
        return Err(Error::new(ErrorKind::OtherLog, text));
    }
    first()
}
