//! What to publish to, and how.

use netchan_proto::client::Publisher;
use netchan_proto::{ChannelName, Content, Durability, Partitions, ProducerId, Settings};

use crate::client::reconnect::GiveUp;

/// What to publish to, and how.
#[derive(Clone, Debug)]
pub struct PublisherOptions {
    /// The channel.
    pub name: ChannelName,
    /// Whether to create the channel if it does not exist. Default: yes.
    pub create: bool,
    /// The durability of a channel that is created. Default: the node's.
    pub durability: Option<Durability>,
    /// The other settings of a channel that is created. Default: the node's. An existing channel must have their protection.
    pub settings: Settings,
    /// The producer's identity: random, or that of an earlier run to continue.
    pub producer: ProducerId,
    /// Whether this producer may have published before. If so, the first record waits until the node has reported which sequence
    /// comes next. A node that no longer knows the producer refuses it with [`Forgotten`](crate::ErrorKind::Forgotten) if it
    /// starts again. Default: no.
    pub resume: bool,
    /// What the payloads are; an error if the channel's are something else. Default: not checked.
    pub content: Option<Content>,
    /// For a channel that is one of several partitions: their number; an error if the channel has another. Default: not checked.
    pub partitions: Option<Partitions>,
    /// Bytes that may be unacknowledged before senders have to wait. One record that is larger is accepted if there are no
    /// others. The default of 8 MiB grows with the window that a distant node grants, and any other size is fixed.
    pub max_unacknowledged: usize,
    /// When to stop trying to reach the node. Default: never.
    pub give_up: Option<GiveUp>,
}

impl PublisherOptions {
    /// The defaults, for the channel `name`.
    pub fn new(name: ChannelName, producer: ProducerId) -> PublisherOptions {
        PublisherOptions {
            name,
            create: true,
            durability: None,
            settings: Settings::default(),
            producer,
            resume: false,
            content: None,
            partitions: None,
            max_unacknowledged: Publisher::MAX_UNACKNOWLEDGED,
            give_up: None,
        }
    }
}
