//! A [`Runtime`] in one thread, on which unchanged nodes run. A seed decides the order of tasks, and time jumps to the next event.
//!
//! Blocking work is one step, so races between threads are left to loom. TLS is not simulated.
//!
//! | file | contents |
//! |---|---|
//! | `executor` | the state of a run, its tasks and timers |
//! | `machine` | machines with their disks, and processes |
//! | `sockets` | listeners and streams, and the faults of a machine's line |
//! | `datagrams` | UDP sockets, and their losses |
//! | `bucket` | the bucket, and the thread of each replica |

mod bucket;
mod datagrams;
mod executor;
mod machine;
mod sockets;

use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use netchan_node::api::{Handles, Receiver};
use netchan_node::core::location::Location;
use netchan_node::driver::{Accepted, BoxFuture, ConnectWith, Datagrams, Keepalive};
use netchan_node::{Error, ErrorKind, NodeConfig, Remote, Runtime, Sender};
use netchan_proto::Instant;
use netchan_proto::conn::Outbound;
use netchan_store::bucket::{BucketOptions, Replica};
use netchan_store::{Store, StoreOptions};

pub use self::bucket::{bucket, set_bucket_faults};
use self::executor::{SimTimer, with};
pub use self::executor::{
    Task, block_on, freeze, note, now, random, set_clock_ahead, set_clock_back, sleep, spawn, timeout,
    wall_time,
};
pub use self::machine::{DATA_DIR, Machine, Process, observe, terminated};
pub use self::sockets::KEEPALIVE;
use self::sockets::{Listener, Port, Stream};

/// Locks a mutex. Only `Send` needs one here, since all tasks have the same thread.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    match mutex.try_lock() {
        Ok(guard) => guard,
        Err(TryLockError::Poisoned(error)) => error.into_inner(),
        Err(TryLockError::WouldBlock) => panic!("this thread holds the lock already"),
    }
}

/// The runtime of a simulated node. It works only within [`block_on`].
#[derive(Debug)]
pub struct Sim {
    began: Instant,
}

impl Handles for Sim {
    type Sender = Sender;
    type Receiver = Receiver<Sim>;
}

/// A program's own way to connect is to name the address.
impl ConnectWith<SocketAddr> for Sim {
    fn connector(
        mut address: impl FnMut() -> SocketAddr + Send + 'static,
    ) -> Box<dyn FnMut() -> BoxFuture<io::Result<Stream>> + Send> {
        Box::new(move || Box::pin(sockets::connect(Port::Tcp(address()))))
    }
}

impl Runtime for Sim {
    type Output<T: Send + 'static> = BoxFuture<T>;
    type Stream = Stream;
    type Listener = Listener;
    type TcpListener = Listener;
    type Timer = SimTimer;
    type TaskHandle = Task;

    const WRITES_ON_ANY_THREAD: bool = true;
    const USES_SYSTEM_SOCKETS: bool = false;

    fn new() -> Sim {
        Sim { began: now() }
    }

    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> BoxFuture<T> {
        Box::pin(work)
    }

    fn timer(&self) -> SimTimer {
        SimTimer::since(self.began)
    }

    fn spawn(task: BoxFuture<()>) -> Task {
        spawn(task)
    }

    fn spawn_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>> {
        let result = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&result);
        let task = spawn(async move {
            sleep(random(|rng| rng.time(Duration::from_micros(10), Duration::from_millis(10)))).await;
            Process::current().machine.wait_for_disk().await;
            *lock(&slot) = Some(work());
        })
        .detached();
        Box::pin(async move {
            task.await;
            lock(&result).take().ok_or_else(|| Error::new(ErrorKind::Closed, "the process has ended"))
        })
    }

    fn resolve(_: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(ready(Err(io::ErrorKind::Unsupported.into())))
    }

    fn connect(address: SocketAddr, _: Keepalive) -> BoxFuture<io::Result<Stream>> {
        Box::pin(sockets::connect(Port::Tcp(address)))
    }

    fn connect_unix(_: &Path) -> BoxFuture<io::Result<Stream>> {
        Box::pin(sockets::connect(Port::Unix(Process::current().machine)))
    }

    fn pair() -> io::Result<(Stream, Stream)> {
        Ok(sockets::pair(None))
    }

    fn listen(addresses: &[SocketAddr]) -> io::Result<(Listener, SocketAddr)> {
        let address = *addresses.first().ok_or(io::ErrorKind::InvalidInput)?;
        Ok((Listener::bind(Port::Tcp(address))?, address))
    }

    fn listen_unix(_: &Path) -> io::Result<Option<Listener>> {
        Listener::bind(Port::Unix(Process::current().machine)).map(Some)
    }

    fn datagrams(address: SocketAddr) -> io::Result<Datagrams> {
        datagrams::bind(address)
    }

    fn accept(listener: &Arc<Listener>, _: Keepalive) -> BoxFuture<io::Result<Accepted<Stream>>> {
        let listener = Arc::clone(listener);
        Box::pin(std::future::poll_fn(move |cx| listener.poll_accept(cx).map(Ok)))
    }

    fn poll_read(stream: &mut Stream, into: &mut BytesMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        stream.poll_read(into, cx)
    }

    fn poll_write(stream: &mut Stream, from: &mut Outbound, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        stream.poll_write(from, cx)
    }

    fn poll_close(stream: &mut Stream, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream.finish();
        Poll::Ready(Ok(()))
    }

    fn open_directory(_: &Path, options: StoreOptions) -> Result<Location, Error> {
        machine::open_directory(options)
    }

    fn start_replica(_: &Path, options: &BucketOptions) -> Result<Option<Arc<Replica>>, Error> {
        bucket::start_replica(options)
    }

    fn open_owned_store(replica: &Replica, options: StoreOptions) -> Result<Store, Error> {
        bucket::open_store(replica, options)
    }

    fn adapt(config: NodeConfig) -> NodeConfig {
        let clock = Process::current().machine.clock();
        let seed = with(|world| world.rng.number());
        NodeConfig { clock, seed: Some(seed), ..config }
    }
}
