//! What the state machine gives to its caller.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use super::identity::Member;
use crate::types::{ChannelName, NodeId};

/// A datagram to send over UDP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The address to send it to.
    pub to: SocketAddr,
    /// The node that it is meant for, or [`NodeId::NONE`] if only its address is known. Where UDP does not pass,
    /// the datagram can be taken to this node in another way.
    pub node: NodeId,
    /// Its bytes.
    pub bytes: Bytes,
    /// Whether the receiver answers it at once, if it arrives.
    pub is_question: bool,
    /// Whether it [tests](super::Members::test) UDP, and must not be taken to the node in another way.
    pub is_test: bool,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A node is a member.
    Joined(Arc<Member>),
    /// A member said that it leaves.
    Left(Arc<Member>),
    /// A member did not answer, nor did any other member reach it. It is tried again.
    Failed(Arc<Member>),
    /// A member has other addresses or another name, or was restarted, which its session tells. Or it has told which data directory it serves.
    Changed(Arc<Member>),
    /// A message that this node sent has arrived in the member's inbox, or will not.
    Delivery {
        /// The member.
        to: NodeId,
        /// The message.
        message: MessageId,
        /// Whether it arrived.
        result: Result<(), Undelivered>,
    },
    /// A member wants this node to leave the cluster. Call [`leave`](super::Members::leave).
    Dismissed {
        /// The member.
        by: NodeId,
    },
    /// UDP reaches a member at this address, as a [test](super::Members::test) has shown.
    Reached {
        /// The address.
        address: SocketAddr,
    },
    /// A member asks which nodes have these channels. Call [`answer`](super::Members::answer) with those that this
    /// node has.
    Question {
        /// The member.
        from: NodeId,
        /// The channels.
        names: Vec<ChannelName>,
    },
    /// A member has a channel that this node [looks for](super::Members::look_up).
    Found {
        /// The channel.
        name: ChannelName,
        /// The member.
        node: NodeId,
    },
    /// A member that had a channel deleted it, or is no member any more.
    Lost {
        /// The channel.
        name: ChannelName,
        /// The node.
        node: NodeId,
    },
    /// The [clones](super::Members::clones) of this node have changed.
    Clones,
}

/// The number of a message to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(pub u64);

/// A message from another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The member.
    pub from: NodeId,
    /// Its content.
    pub bytes: Bytes,
}

/// Why a message was not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Undelivered {
    /// The program on the other node does not read its messages fast enough.
    #[error("the member's inbox is full; the message was dropped there")]
    InboxFull,
    /// The member failed, left or was restarted before it confirmed the message, or this node left before that. The member may
    /// have received it.
    #[error("the member or this node was gone before the message was confirmed; it may have arrived")]
    Gone,
}

/// Why a message was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The node is not a member.
    #[error("the node is not a member of the cluster")]
    NotMember,
    /// The message has more than [`MAX_MEMBER_MESSAGE`](crate::limits::MAX_MEMBER_MESSAGE) bytes.
    #[error("a message between members has at most {} bytes", crate::limits::MAX_MEMBER_MESSAGE)]
    TooLong,
    /// Too many messages are unconfirmed. Try again after a [`Delivery`](Event::Delivery).
    #[error("too many messages wait for confirmation; the message was not sent")]
    Full,
}

/// A node looks for too many channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a node looks for at most {} channels", crate::limits::MAX_LOOK_UPS)]
pub struct TooManyLookUps;

/// Counts since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes of datagrams sent.
    pub sent_bytes: u64,
    /// Datagrams received.
    pub received: u64,
    /// Received datagrams that were not made with this cluster's token, or were damaged.
    pub not_authentic: u64,
    /// Received datagrams that had been received before, or that an earlier run of a node has sent.
    pub repeated: u64,
    /// Received datagrams that are authentic and break the specification.
    pub malformed: u64,
    /// Datagrams, nodes and answers that were dropped because a limit was reached.
    pub over_limit: u64,
    /// Datagrams from another running node that has this node's id.
    pub same_id: u64,
}
