//! netchan on tokio: durable channels between programs, without a broker.
//!
//! Start with [`Node`]. Programs usually depend on the crate `netchan`, which re-exports this one. The types and their
//! methods come from `netchan-node`, which is the same for all runtimes; this crate adds tokio's sockets, timers and tasks.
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

/// Serves, sends to and receives from channels. See [`netchan_node::Node`] for its methods.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_tokio::{Node, Start};
///
/// let node = Node::builder().data_dir(dir.path()).start().await?;
/// let log = node.sender("greetings").open().await?;
/// log.send("hello").await?.durable().await?;
///
/// let mut greetings = node.receiver("greetings").from(Start::Earliest).open().await?;
/// let record = greetings.recv().await?.expect("the channel is not sealed");
/// assert_eq!(record.payload, "hello");
/// # Ok(()) }
/// ```
///
/// [`channels`](netchan_node::Node::channels) lists channels:
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// # let node = netchan_tokio::Node::builder().data_dir(dir.path()).start().await?;
/// node.sender("orders/eu").open().await?;
/// assert_eq!(node.channels("orders/").await?[0].name.as_str(), "orders/eu");
/// # Ok(()) }
/// ```
///
/// [`dial`](netchan_node::Node::dial) is for a node that cannot accept connections itself:
///
/// ```no_run
/// # async fn example(node: netchan_tokio::Node) -> Result<(), netchan_tokio::Error> {
/// // On the other machine: node.receiver("my_log").accept_on(TcpListener::bind("0.0.0.0:5000").await?)
/// node.dial("receiver.example:5000").await
/// # }
/// ```
pub type Node = netchan_node::Node<Tokio>;

/// Settings of a [`Node`]. Made by [`Node::builder`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_tokio::Node;
///
/// let node = Node::builder()
///     .data_dir(dir.path())
///     .listen("127.0.0.1:0")
///     .token("known to both sides")
///     .start()
///     .await?;
/// assert!(node.local_addr().is_some());
/// # Ok(()) }
/// ```
pub type NodeBuilder = netchan_node::NodeBuilder<Tokio>;

/// Settings of a [`Sender`]. Made by [`Node::sender`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_tokio::{Durability, NewRecord, Node, Offset};
///
/// let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await?;
/// let address = node.local_addr().ok_or("not listening")?;
///
/// // Another node, usually in another program:
/// let other = Node::builder().start().await?;
/// let prices = other.sender(format!("{address}/prices")).durability(Durability::Os).open().await?;
/// let sent = prices.send(NewRecord::new("3.20").key("coffee")).await?;
/// sent.written().await?;
/// assert_eq!(sent.offset(), Some(Offset(0)));
/// # Ok(()) }
/// ```
pub type SenderBuilder = netchan_node::SenderBuilder<Tokio>;

/// Settings of a [`Receiver`]. Made by [`Node::receiver`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_tokio::{Node, Start};
///
/// let node = Node::builder().data_dir(dir.path()).start().await?;
/// let numbers = node.sender("numbers").open().await?;
/// for number in ["one", "two", "three"] {
///     numbers.send(number).await?;
/// }
/// numbers.flush().await?;
///
/// let mut last = node.receiver("numbers").from(Start::Last(1)).follow(false).open().await?;
/// assert_eq!(last.recv().await?.ok_or("nothing")?.payload, "three");
/// assert!(last.recv().await?.is_none());
/// # Ok(()) }
/// ```
pub type ReceiverBuilder = netchan_node::ReceiverBuilder<Tokio>;

/// Receives a channel's records in order. Reconnects and resumes by itself.
///
/// [`next_event`](netchan_node::api::Receiver::next_event) reports the state of the connection:
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_tokio::{Event, Node};
///
/// let node = Node::builder().data_dir(dir.path()).start().await?;
/// let mut receiver = node.receiver("later").open().await?;
/// assert!(matches!(receiver.next_event().await, Some(Event::Connected { .. })));
/// assert!(matches!(receiver.next_event().await, Some(Event::Waiting)));
/// # Ok(()) }
/// ```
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
