//! The trait that a runtime implements, and its parts.

use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use bytes::BytesMut;
use netchan_proto::conn::Outbound;
use netchan_proto::{Instant, Side};
use netchan_store::bucket::{BucketOptions, Replica};
use netchan_store::{Store, StoreOptions};
use socket2::{SockRef, TcpKeepalive};

use crate::core::config::NodeConfig;
use crate::core::location::{self, Location};
use crate::driver::client_driver::Replaced;
use crate::driver::tls::Security;
use crate::error::Error;
use crate::machine::DisconnectReason;
use crate::target::Remote;

/// A boxed future.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Makes a new connection at each call.
pub type Connector<S> = Box<dyn FnMut() -> BoxFuture<Result<Connected<S>, DisconnectReason>> + Send>;

/// An established connection.
#[derive(derive_more::Debug)]
pub struct Connected<S> {
    /// The byte stream.
    pub stream: S,
    /// This program's side of the handshake.
    pub side: Side,
    /// Whether the stream itself proves the peer's identity, so that no token is needed.
    pub trusted: bool,
    /// Ready when another connection should take this one's place.
    #[debug(skip)]
    pub moved: Option<BoxFuture<()>>,
    /// How the bytes are protected.
    pub(crate) security: Security,
    pub(crate) address: PeerAddress,
}

/// The address of a connection's peer, and the check that it is still the right place.
#[derive(derive_more::Debug, Default)]
pub(crate) struct PeerAddress {
    /// The address that was connected to.
    pub(crate) socket: Option<SocketAddr>,
    /// Set if another node may take over from the peer.
    #[debug(skip)]
    pub(crate) replaced: Option<Replaced>,
}

impl From<SocketAddr> for PeerAddress {
    fn from(socket: SocketAddr) -> PeerAddress {
        PeerAddress { socket: Some(socket), replaced: None }
    }
}

impl<S> Connected<S> {
    /// A connection whose peer has to prove its identity.
    pub fn new(stream: S, side: Side) -> Connected<S> {
        Connected {
            stream,
            side,
            trusted: false,
            moved: None,
            security: Security::Plain,
            address: PeerAddress::default(),
        }
    }

    pub(crate) fn until_replaced(mut self, replaced: Option<Replaced>) -> Connected<S> {
        self.address.replaced = replaced;
        self
    }
}

/// A connection that a listener accepted.
#[derive(Debug)]
pub struct Accepted<S> {
    /// The byte stream.
    pub stream: S,
    /// The peer's address; `None` for Unix sockets.
    pub address: Option<SocketAddr>,
}

/// When the operating system gives up an idle TCP connection because the peer's machine does not respond: after `idle`
/// without traffic it sends a probe each `interval`, `probes` in all.
///
/// `TCP_USER_TIMEOUT` is no substitute: Linux then also ends the connections of peers that do respond, but whose programs
/// have not read for that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keepalive {
    /// Time without traffic before the first probe.
    pub idle: Duration,
    /// Time between probes, and after the last one.
    pub interval: Duration,
    /// Unanswered probes that end the connection.
    pub probes: u32,
}

impl Keepalive {
    /// Notices within `time` that the peer's machine has vanished: half of it idle, then five probes. Systems count whole
    /// seconds, so the least is 6 s.
    #[must_use]
    pub fn within(time: Duration) -> Keepalive {
        let (probes, second) = (5, Duration::from_secs(1));
        let interval = Duration::from_secs((time / 2 / probes).as_secs()).max(second);
        Keepalive { idle: time.saturating_sub(interval * probes).max(second), interval, probes }
    }

    /// The time from the last traffic until the connection ends.
    pub(crate) fn total(self) -> Duration {
        self.idle.saturating_add(self.interval.saturating_mul(self.probes))
    }

    /// Sets it for a socket, and disables delays in sending. If that fails, as for a socket that is not TCP, the connection
    /// works all the same.
    #[must_use]
    pub fn set_on<S>(self, stream: S) -> S
    where
        for<'s> SockRef<'s>: From<&'s S>,
    {
        let keepalive = TcpKeepalive::new().with_time(self.idle).with_interval(self.interval);
        let socket = SockRef::from(&stream);
        let _ = socket.set_tcp_nodelay(true);
        let _ = socket.set_tcp_keepalive(&keepalive.with_retries(self.probes));
        stream
    }
}

/// 30 seconds.
impl Default for Keepalive {
    fn default() -> Keepalive {
        Keepalive::within(Duration::from_secs(30))
    }
}

/// A UDP socket.
#[derive(derive_more::Debug)]
#[debug("Datagrams({address})")]
pub struct Datagrams {
    /// The address that it is bound to.
    pub address: SocketAddr,
    /// Sends a datagram, or fails if it would have to wait.
    pub send: SendDatagram,
    /// Receives one datagram into the buffer, and returns its length and its sender's address.
    pub receive: ReceiveDatagram,
}

type SendDatagram = Box<dyn Fn(&[u8], SocketAddr) -> io::Result<usize> + Send + Sync>;
type ReceiveDatagram =
    Box<dyn Fn(&mut [u8], &mut Context<'_>) -> Poll<io::Result<(usize, SocketAddr)>> + Send + Sync>;

/// The longest time for which a timer is set: longer than any program runs.
pub const FAR_FUTURE: Duration = Duration::from_secs(60 * 60 * 24 * 365 * 30);

/// A timer, and the node's clock.
pub trait Timer: Send + Unpin {
    /// The time on the node's clock, which all its timers share.
    fn now(&self) -> Instant;

    /// Ready once `deadline` has passed. The deadline may differ from that of the last call; `None` never
    /// passes.
    fn poll(&mut self, deadline: Option<Instant>, cx: &mut Context<'_>) -> Poll<()>;
}

/// A spawned task: ready when it has ended, also by a panic. Dropping it cancels the task, and neither blocks
/// nor panics.
pub trait TaskHandle: Future<Output = ()> + Send + Unpin + 'static {
    /// Whether the task has ended.
    fn is_finished(&self) -> bool;

    /// Cancels the task; ready when everything that it owned is dropped.
    fn end(self) -> BoxFuture<()>;
}

/// Sockets, tasks and timers of an async runtime, or of plain threads. It makes no decisions. Each node has
/// its own.
///
/// The `poll_*` functions are only called from futures that were passed to [`run`](Self::run) or
/// [`spawn`](Self::spawn), and each poll of such a future polls everything that it waits for. An
/// implementation without a runtime relies on this: it collects what was pending in one poll, and waits for
/// that. The exception is [`WRITES_ON_ANY_THREAD`](Self::WRITES_ON_ANY_THREAD).
pub trait Runtime: fmt::Debug + Send + Sync + Sized + 'static {
    /// What a method that waits returns to the program.
    ///
    /// On tokio and smol it is `Pin<Box<dyn Future<Output = T> + Send>>`, so read the method as an `async fn` that returns `T`. On plain
    /// threads it is `T`, and the method blocks.
    type Output<T: Send + 'static>;
    /// A byte stream of any kind.
    type Stream: Send + Unpin + 'static;
    /// Accepts connections.
    type Listener: Send + Sync + 'static;
    /// The runtime's TCP listener, which a program can pass to a receiver.
    type TcpListener: Into<Self::Listener>;
    /// A timer.
    type Timer: Timer;
    /// A spawned task.
    type TaskHandle: TaskHandle;

    /// True if any thread may call [`poll_write`](Self::poll_write) and [`poll_flush`](Self::poll_flush) for an
    /// [accepted](Self::accept) stream, also from within a waker. That saves a live record one wake-up.
    const WRITES_ON_ANY_THREAD: bool = false;

    /// The runtime of one node. The node's clock starts now.
    fn new() -> Self;

    /// Checks that nodes can work here.
    ///
    /// # Errors
    /// Says what the runtime lacks.
    fn check() -> Result<(), Error> {
        Ok(())
    }

    /// Runs `work` for the program that called a method: returns it as a future, or blocks until it is done.
    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Self::Output<T>;

    /// A timer on the node's clock.
    fn timer(&self) -> Self::Timer;

    /// Runs a task in the background.
    fn spawn(task: BoxFuture<()>) -> Self::TaskHandle;

    /// Runs `work` where it may block. It runs even if the returned future is dropped.
    fn spawn_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>>;

    /// The addresses of a node's host, in the system's order.
    fn resolve(remote: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>>;

    /// Connects to an address.
    fn connect(address: SocketAddr, keepalive: Keepalive) -> BoxFuture<io::Result<Self::Stream>>;

    /// Connects to the program that holds a data directory, through its Unix socket.
    fn connect_unix(path: &Path) -> BoxFuture<io::Result<Self::Stream>>;

    /// Two connected streams within this program.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn pair() -> io::Result<(Self::Stream, Self::Stream)>;

    /// Listens on the first free of these addresses, and returns it. May block.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn listen(addresses: &[SocketAddr]) -> io::Result<(Self::Listener, SocketAddr)>;

    /// Converts a listener that the program has opened, for [`NodeBuilder::listen_on`](crate::NodeBuilder::listen_on). It may be
    /// blocking or not. This must not block.
    ///
    /// # Errors
    /// Errors of the operating system. By default [`Unsupported`](io::ErrorKind::Unsupported), so that such a node does not start.
    #[allow(clippy::disallowed_types, reason = "the adapter does all IO on this socket")]
    fn listener_from_std(_listener: std::net::TcpListener) -> io::Result<Self::Listener> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this runtime does not implement listener_from_std()"))
    }

    /// Listens on the Unix socket of a data directory; see [`listen_at`](crate::core::location::listen_at).
    /// `None` on systems without Unix sockets. May block.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn listen_unix(path: &Path) -> io::Result<Option<Self::Listener>>;

    /// Binds a UDP socket. Only members of a cluster need one. May block.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn datagrams(_address: SocketAddr) -> io::Result<Datagrams> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The next connection.
    fn accept(
        listener: &Arc<Self::Listener>,
        keepalive: Keepalive,
    ) -> BoxFuture<io::Result<Accepted<Self::Stream>>>;

    /// Reads once and appends to `into`, without growing it beyond its capacity. 0 means the end.
    /// [`ReadSize`](crate::driver::ReadSize) helps with streams that need initialised memory.
    fn poll_read(
        stream: &mut Self::Stream,
        into: &mut BytesMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>>;

    /// Writes once, and removes what was written from `from`.
    fn poll_write(
        stream: &mut Self::Stream,
        from: &mut Outbound,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>>;

    /// Sends what the stream has buffered, if it buffers.
    fn poll_flush(_stream: &mut Self::Stream, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Ends the writing half. Called once; errors are ignored.
    fn poll_close(stream: &mut Self::Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Changes the keepalive of a TCP stream, with [`Keepalive::set_on`]. Without it, the system's probes go on beside a longer
    /// [heartbeat](crate::NodeBuilder::heartbeat).
    fn set_keepalive(_stream: &Self::Stream, _keepalive: Keepalive) {}

    /// Tells apart the executors on which [`spawn`](Self::spawn) starts tasks. Senders share a connection only within one, since each
    /// may stop by itself.
    fn executor_id() -> u64 {
        0
    }

    /// True if the system's tables list this runtime's sockets. A simulation has connections of its own.
    #[doc(hidden)]
    const USES_SYSTEM_SOCKETS: bool = true;

    /// Opens a data directory. A simulation has disks of its own.
    #[doc(hidden)]
    fn open_directory(dir: &Path, options: StoreOptions) -> Result<Location, Error> {
        location::find(dir, options)
    }

    /// Ties a data directory to its bucket. `None`: another process has it. A simulation drives the replica itself.
    #[doc(hidden)]
    fn start_replica(dir: &Path, bucket: &BucketOptions) -> Result<Option<Arc<Replica>>, Error> {
        location::start_replica(dir, bucket)
    }

    /// Opens the store of a bucket's owner. A simulation runs its commits itself.
    #[doc(hidden)]
    fn open_owned_store(replica: &Replica, options: StoreOptions) -> Result<Store, Error> {
        Ok(replica.open_store(options)?)
    }

    /// Lets a simulation set the clock, and a new seed at each call.
    #[doc(hidden)]
    fn adapt(config: NodeConfig) -> NodeConfig {
        config
    }
}

/// A runtime that can use an `S` as a byte stream.
pub trait FromStream<S>: Runtime {
    /// Converts the stream.
    ///
    /// # Errors
    /// Errors of the operating system.
    fn from_stream(stream: S) -> io::Result<Self::Stream>;
}

/// A runtime that can get byte streams from a closure that returns `C`.
pub trait ConnectWith<C>: Runtime {
    /// Turns the closure into one that makes a connection at each call.
    fn connector(
        connect: impl FnMut() -> C + Send + 'static,
    ) -> Box<dyn FnMut() -> BoxFuture<io::Result<Self::Stream>> + Send>;
}
