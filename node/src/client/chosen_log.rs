//! The log that a client keeps to. Neither a name nor an address identifies one: several nodes can have a channel of the same name,
//! and they can come back at each other's address.

use std::sync::Arc;

use netchan_proto::{LogId, NodeId};

use crate::error::{Error, ErrorKind, Subject};
use crate::sync::Mutex;
use crate::wake::lock;

/// A log, and a node that serves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServedLog {
    pub(crate) node: NodeId,
    pub(crate) log: LogId,
}

/// What the connector knows about the peer of its next connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Expected {
    /// It is whichever node has an address.
    #[default]
    Unknown,
    /// It holds this machine's data directory.
    ThisMachine,
    /// It has to be this node.
    Node(NodeId),
}

/// Shared by a client, which learns its log, and its connector, which has to find that log again.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChosenLog(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    opened: Option<ServedLog>,
    expected: Expected,
}

impl ChosenLog {
    /// The log that was opened last.
    pub(crate) fn get(&self) -> Option<ServedLog> {
        lock(&self.0).opened
    }

    pub(crate) fn expect(&self, expected: Expected) {
        lock(&self.0).expected = expected;
    }

    /// Checks the peer of a new connection, before anything is opened there. `about` is the channel.
    ///
    /// # Errors
    /// It is not the expected node. Connect again.
    pub(crate) fn check_peer(&self, peer: NodeId, about: impl Subject) -> Result<(), Error> {
        match lock(&self.0).expected {
            Expected::Node(node) if node != peer => Err(address_taken().of(about)),
            _ => Ok(()),
        }
    }

    /// Notes the log that the client has opened. Another log on the same node means that the channel was created again.
    ///
    /// # Errors
    /// It is another log on another node. The earlier one remains chosen.
    pub(crate) fn set(&self, mut opened: ServedLog, about: impl Subject) -> Result<(), Error> {
        let mut state = lock(&self.0);
        if let Expected::Node(node) = state.expected {
            opened.node = node;
        }
        let is_other = |before: ServedLog| before.node != opened.node && before.log != opened.log;
        if state.expected == Expected::Unknown && state.opened.is_some_and(is_other) {
            let text = "another node has this address now, with another channel of the same name; start again, or open a new handle, to use that one";
            return Err(Error::new(ErrorKind::OtherLog, text).of(about));
        }
        state.opened = Some(opened);
        Ok(())
    }
}

/// The error of a connection that has led to the wrong node.
pub(crate) fn address_taken() -> Error {
    Error::new(ErrorKind::Unreachable, "another node has taken the address of the channel's node")
}
