//! netchan without an async runtime: the API of `netchan-tokio`, but each call blocks until it is done.
//!
//! Receivers and requests run on the calling thread. Each listener, each served connection and each sender to another
//! node has a thread of its own, which uses two file descriptors beside its socket. Connecting, and calls that may block
//! on the disk, start a thread for as long as they take.
#![forbid(unsafe_code)]

mod adapter;
mod os;
mod sockets;
mod threads;
mod wait;

pub use adapter::Std;
pub use netchan_node::api::prelude::*;

/// Serves, sends to and receives from channels. See [`netchan_node::Node`] for its methods: where their documentation says
/// that a future is ready, here the method returns.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_std::{Node, Start};
///
/// let node = Node::builder().data_dir(dir.path()).start()?;
/// let log = node.sender("greetings").open()?;
/// log.send("hello")?.durable()?;
///
/// let mut greetings = node.receiver("greetings").from(Start::Earliest).open()?;
/// let record = greetings.recv()?.expect("the channel is not sealed");
/// assert_eq!(record.payload, "hello");
/// # Ok(()) }
/// ```
///
/// [`serve_stream`](netchan_node::Node::serve_stream) and [`dial`](netchan_node::Node::dial) block until the connection ends.
pub type Node = netchan_node::Node<Std>;

/// Settings of a [`Node`]. Made by [`Node::builder`].
pub type NodeBuilder = netchan_node::NodeBuilder<Std>;

/// Settings of a [`Sender`]. Made by [`Node::sender`].
pub type SenderBuilder = netchan_node::SenderBuilder<Std>;

/// Settings of a [`Receiver`]. Made by [`Node::receiver`].
///
/// [`over`](netchan_node::ReceiverBuilder::over) receives over a connection that the program made: a TCP or Unix stream, or
/// a pair of a reader and a writer.
///
/// ```no_run
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use netchan_std::{Node, Side};
/// use std::process::{Command, Stdio};
///
/// let mut ssh = Command::new("ssh");
/// ssh.args(["build7", "netchan", "serve", "--stdio"]).stdin(Stdio::piped()).stdout(Stdio::piped());
/// let ssh = ssh.spawn()?;
/// let halves = (ssh.stdout.ok_or("no output")?, ssh.stdin.ok_or("no input")?);
/// let receiver = Node::builder().start()?.receiver("app").over(halves, Side::Dialler).open()?;
/// # Ok(()) }
/// ```
pub type ReceiverBuilder = netchan_node::ReceiverBuilder<Std>;

/// Sends into a channel. Made by [`SenderBuilder::open`](netchan_node::SenderBuilder::open).
pub type Sender = netchan_node::api::blocking::Sender<Std>;

/// A record that was sent. Waits until it is written or durable.
pub type Sent = netchan_node::api::blocking::Sent<Std>;

/// Receives a channel's records in order. Reconnects and resumes by itself.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// use netchan_std::{ErrorKind, Event, Node, Start};
/// use std::time::Duration;
///
/// let node = Node::builder().data_dir(dir.path()).start()?;
/// let mut receiver = node.receiver("later").from(Start::Earliest).open()?;
/// assert!(matches!(receiver.next_event(), Some(Event::Connected { .. })));
/// let nothing = receiver.recv_timeout(Duration::from_millis(1)).unwrap_err();
/// assert_eq!(nothing.kind(), ErrorKind::TimedOut);
///
/// let log = node.sender("later").open()?;
/// log.send("at last")?;
/// log.seal()?;
/// let records = receiver.collect::<Result<Vec<_>, _>>()?;
/// assert_eq!(records[0].payload, "at last");
/// # Ok(()) }
/// ```
pub type Receiver = netchan_node::api::blocking::Receiver<Std>;

netchan_node::blocking_timeout!(Std);
netchan_node::common_handles!(Std);

/// Never called. An unoptimised build reuses the generic code that its dependencies have instantiated, so a node is compiled
/// once, here, and not with each program and test.
#[cfg(debug_assertions)]
static _INSTANCES: fn() -> Result<(), Error> = || {
    let node = Node::builder().start()?;
    node.sender("").open()?;
    node.receiver("").open()?.recv()?;
    Ok(())
};
