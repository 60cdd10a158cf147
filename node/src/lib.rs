//! Nodes, senders and receivers of netchan, independent of any runtime.
//!
//! Programs use this crate through an adapter for their runtime: `netchan-tokio`, `netchan-smol` or `netchan-std`. Here,
//! connections, receivers and publishers are state machines without sockets, timers or tasks; a [`Runtime`] supplies
//! those, and the code in [`driver`] connects the two. Only functions whose documentation says so block.
//!
//! Each module uses only those above it:
//!
//! | module | contents |
//! |---|---|
//! | [`error`] | the one error type that programs see |
//! | [`event`] | what happens to a connection: connected, lost, resumed |
//! | [`target`] | how a channel or node is named: `NAME`, `HOST:PORT/NAME` |
//! | [`machine`] | the trait of all state machines; [`job`]: blocking work they hand out; [`reply`]: its result |
//! | [`typed`] | values instead of bytes: codecs, compression and encryption of each value |
//! | [`core`] | what all connections of a node share: settings, storage, limits, counters, receivers |
//! | [`client`] | connections to other nodes: receiving, publishing, requests |
//! | [`server`] | connections from other nodes |
//! | [`driver`] | runs the state machines on a [`Runtime`] |
//! | [`api`] | what programs use: [`Node`], [`Sender`], [`Receiver`](api::Receiver) and their builders |
#![forbid(unsafe_code)]

pub mod api;
pub mod client;
pub mod core;
pub mod driver;
pub mod error;
pub mod event;
pub mod job;
pub mod machine;
mod os;
pub mod reply;
pub mod server;
mod sync;
pub mod target;
pub mod typed;
mod wake;

pub use api::sender::{Sender, Sent};
pub use api::{
    Node, NodeBuilder, PartitionedBuilder, PartitionedSender, PatternBuilder, PatternReceiver,
    ReceiverBuilder, SenderBuilder,
};
pub use client::pattern::{ChannelPositions, MERGE_WINDOW, PatternCore, PatternOptions, Received};
pub use client::publisher::{Producer, Publisher, PublisherCore, PublisherOptions};
pub use client::receiver::{Next, ReceiverCore, ReceiverOptions, Wanted};
pub use client::request::{PendingRequest, listed_channels};
pub use core::config::{Limits, NodeConfig};
pub use core::node::NodeCore;
pub use core::tokens::Tokens;
pub use driver::Runtime;
pub use error::{Error, ErrorCause, ErrorKind};
pub use event::{Event, Events};
pub use job::Job;
pub use machine::{ConnectingMachine, DisconnectReason, Machine};
pub use server::{DialOut, Served};
pub use target::{
    Names, Remote, Target, host_without_port, missing_port, parse_channels, parse_names, parse_node,
    parse_pattern, parse_prefix,
};
