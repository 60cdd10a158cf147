//! netchan on smol: durable channels between programs, without a broker.
//!
//! Start with [`Node`]. The types and their methods come from `netchan-node`, which is the same for all runtimes. Listeners,
//! served connections and senders to other nodes are tasks of smol's global executor, whose thread starts with the first.
#![forbid(unsafe_code)]

mod adapter;
mod os;
mod sockets;

pub use adapter::Smol;
pub use netchan_node::api::prelude::*;
pub use netchan_node::api::sender::{Append, Call};
pub use netchan_node::{Sender, Sent};
pub use sockets::ByteStream;

/// Serves, sends to and receives from channels. See [`netchan_node::Node`] for its methods.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> { smol::block_on(async {
/// # let dir = tempfile::tempdir()?;
/// use netchan_smol::{Node, Start};
///
/// let node = Node::builder().data_dir(dir.path()).start().await?;
/// let log = node.sender("greetings").open().await?;
/// log.send("hello").await?.durable().await?;
///
/// let mut greetings = node.receiver("greetings").from(Start::Earliest).open().await?;
/// let record = greetings.recv().await?.expect("the channel is not sealed");
/// assert_eq!(record.payload, "hello");
/// # Ok(()) }) }
/// ```
pub type Node = netchan_node::Node<Smol>;

/// Settings of a [`Node`]. Made by [`Node::builder`].
pub type NodeBuilder = netchan_node::NodeBuilder<Smol>;

/// Settings of a [`Sender`]. Made by [`Node::sender`].
pub type SenderBuilder = netchan_node::SenderBuilder<Smol>;

/// Settings of a [`Receiver`]. Made by [`Node::receiver`].
pub type ReceiverBuilder = netchan_node::ReceiverBuilder<Smol>;

/// Receives a channel's records in order, also as a `Stream`. Reconnects and resumes by itself.
///
/// [`next_event`](netchan_node::api::Receiver::next_event) reports the state of the connection:
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> { smol::block_on(async {
/// # let dir = tempfile::tempdir()?;
/// use netchan_smol::{Event, Node, Start};
/// use smol::stream::StreamExt;
///
/// let node = Node::builder().data_dir(dir.path()).start().await?;
/// let mut receiver = node.receiver("later").from(Start::Earliest).open().await?;
/// assert!(matches!(receiver.next_event().await, Some(Event::Connected { .. })));
/// assert!(matches!(receiver.next_event().await, Some(Event::Waiting)));
///
/// node.sender("later").open().await?.send("at last").await?;
/// assert_eq!(receiver.next().await.ok_or("sealed")??.payload, "at last");
/// # Ok(()) }) }
/// ```
pub type Receiver = netchan_node::api::Receiver<Smol>;

netchan_node::common_handles!(Smol);

/// Never called. An unoptimised build reuses the generic code that its dependencies have instantiated, so a node is compiled
/// once, here, and not with each program and test.
#[cfg(debug_assertions)]
static _INSTANCES: fn() -> Box<dyn Future<Output = Result<(), Error>>> = || {
    Box::new(async {
        let node = Node::builder().start().await?;
        node.sender("").open().await?;
        node.receiver("").open().await?.recv().await?;
        Ok(())
    })
};
