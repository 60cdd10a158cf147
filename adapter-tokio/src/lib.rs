//! netchan on tokio: durable channels between programs, without a broker.
//!
//! Start with [`Node`]. Programs usually depend on the crate `netchan`, which re-exports this one. The types and their
//! methods come from `netchan-node`, which is the same for all runtimes; this crate adds tokio's sockets, timers and tasks.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! use netchan_tokio::{Node, Start};
//!
//! let node = Node::builder().data_dir(dir.path()).start().await?;
//! let log = node.sender("greetings").open().await?;
//! log.send("hello").await?.durable().await?;
//!
//! let mut greetings = node.receiver("greetings").from(Start::Earliest).open().await?;
//! let record = greetings.recv().await?.expect("the channel is not sealed");
//! assert_eq!(record.payload, "hello");
//! # Ok(()) }
//! ```
#![forbid(unsafe_code)]

mod adapter;
mod clock;
mod os;
mod sockets;

pub use adapter::Tokio;
pub use netchan_node::api::prelude::*;
pub use netchan_node::api::sender::{Append, Call};
pub use netchan_node::{Sender, Sent};
pub use sockets::ByteStream;

/// The limit on waiting for a peer, for the connectors and the program. See [`netchan_node::driver::unless_silent`].
#[doc(hidden)]
pub async fn unless_silent<T>(wait: Option<std::time::Duration>, work: impl Future<Output = T>) -> Option<T> {
    use netchan_node::driver::Runtime;
    netchan_node::driver::unless_silent(Tokio::new().timer(), wait, work).await
}

/// Serves, sends to and receives from channels.
///
/// The [generic type](netchan_node::api::Node) has the full description and an example.
pub type Node = netchan_node::Node<Tokio>;

/// Settings of a [`Node`]. Made by [`Node::builder`].
///
/// The [generic type](netchan_node::api::NodeBuilder) has the full description and an example.
pub type NodeBuilder = netchan_node::NodeBuilder<Tokio>;

/// Settings of a [`Sender`]. Made by [`Node::sender`].
///
/// The [generic type](netchan_node::api::SenderBuilder) has the full description and an example.
pub type SenderBuilder = netchan_node::SenderBuilder<Tokio>;

/// Settings of a [`Receiver`]. Made by [`Node::receiver`].
///
/// The [generic type](netchan_node::api::ReceiverBuilder) has the full description and an example.
pub type ReceiverBuilder = netchan_node::ReceiverBuilder<Tokio>;

/// Receives a channel's records in order. Reconnects and resumes by itself.
///
/// The [generic type](netchan_node::api::Receiver) has the full description and an example.
pub type Receiver = netchan_node::api::Receiver<Tokio>;

netchan_node::common_handles!(Tokio);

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
