//! Implements the node's `Runtime` with tokio.

use std::future::Future;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::net::SocketAddr;
use std::panic::catch_unwind;
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use netchan_node::reply::oneshot;
use netchan_node::{Error, ErrorKind, Remote, Sender};
use netchan_node::{
    api::{Handles, Receiver},
    driver::{Accepted, BoxFuture, ConnectWith, Datagrams, FromStream, Keepalive, Runtime, TaskHandle},
};
use netchan_proto::conn::Outbound;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, UdpSocket};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

use crate::clock::{Clock, Sleeper};
use crate::os;
use crate::sockets::{self, ByteStream, Listener, Stream};

/// Buffer in bytes between a receiver and its node within one program.
const MEMORY_STREAM: usize = 64 << 10;

/// The tokio runtime that a node was started in.
#[derive(Debug)]
pub struct Tokio(Clock);

impl Runtime for Tokio {
    type Output<T: Send + 'static> = Pin<Box<dyn Future<Output = T> + Send>>;
    type Stream = Stream;
    type Listener = Listener;
    type TcpListener = TcpListener;
    type Timer = Sleeper;
    type TaskHandle = Spawned;

    const WRITES_ON_ANY_THREAD: bool = true;

    fn new() -> Tokio {
        Tokio(Clock::new())
    }

    /// A runtime built without `enable_all` panics where a timer or a socket is made, and offers no way to ask.
    fn check() -> Result<(), Error> {
        let lacks =
            |what: &str| Error::new(ErrorKind::Config, format!("a node needs a tokio runtime {what}"));
        Handle::try_current().map_err(|_| lacks("to run in"))?;
        catch_unwind(|| drop(sleep(Duration::ZERO))).map_err(|_| lacks("with timers: call enable_all()"))?;
        catch_unwind(os::probe_io).map_err(|_| lacks("with IO: call enable_all()"))?;
        Ok(())
    }

    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Self::Output<T> {
        Box::pin(work)
    }

    fn timer(&self) -> Sleeper {
        Sleeper::new(self.0)
    }

    fn spawn(task: BoxFuture<()>) -> Spawned {
        Spawned(tokio::spawn(task))
    }

    fn executor_id() -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(Handle::try_current().ok().map(|it| it.id()))
    }

    fn spawn_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>> {
        let (sender, result) = oneshot();
        // Boxed, so that tokio's task is compiled once, and not for each closure.
        spawn_blocking::<Box<dyn FnOnce() + Send>, ()>(Box::new(move || sender.send(work())));
        Box::pin(result)
    }

    fn resolve(remote: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { sockets::resolve(&remote).await })
    }

    fn connect(address: SocketAddr, keepalive: Keepalive) -> BoxFuture<io::Result<Stream>> {
        Box::pin(async move { Ok(Box::new(sockets::connect(address, keepalive).await?) as Stream) })
    }

    fn connect_unix(path: &Path) -> BoxFuture<io::Result<Stream>> {
        Box::pin(os::connect_unix(path.to_owned()))
    }

    fn pair() -> io::Result<(Stream, Stream)> {
        let (near, far) = tokio::io::duplex(MEMORY_STREAM);
        Ok((Box::new(near), Box::new(far)))
    }

    fn listen(addresses: &[SocketAddr]) -> io::Result<(Listener, SocketAddr)> {
        let listener = os::bind_tcp(addresses)?;
        let address = listener.local_addr()?;
        Ok((Listener::Tcp(listener), address))
    }

    fn listener_from_std(listener: std::net::TcpListener) -> io::Result<Listener> {
        listener.set_nonblocking(true)?;
        TcpListener::from_std(listener).map(Listener::Tcp)
    }

    fn datagrams(address: SocketAddr) -> io::Result<Datagrams> {
        let socket: std::net::UdpSocket = os::bind_udp(address)?;
        socket.set_nonblocking(true)?;
        let (address, sending) = (socket.local_addr()?, socket.try_clone()?);
        let socket = UdpSocket::from_std(socket)?;
        Ok(Datagrams {
            address,
            send: Box::new(move |datagram, to| sending.send_to(datagram, to)),
            receive: Box::new(move |buffer, cx| {
                let mut buffer = ReadBuf::new(buffer);
                socket.poll_recv_from(cx, &mut buffer).map_ok(|from| (buffer.filled().len(), from))
            }),
        })
    }

    fn listen_unix(path: &Path) -> io::Result<Option<Listener>> {
        os::listen_unix(path)
    }

    fn accept(listener: &Arc<Listener>, keepalive: Keepalive) -> BoxFuture<io::Result<Accepted<Stream>>> {
        let listener = Arc::clone(listener);
        Box::pin(async move { listener.accept(keepalive).await })
    }

    fn poll_read(stream: &mut Stream, into: &mut BytesMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        pin!(stream.read_buf(into)).poll(cx)
    }

    fn poll_write(stream: &mut Stream, from: &mut Outbound, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        pin!(stream.write_buf(from)).poll(cx)
    }

    fn poll_flush(stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(stream).poll_flush(cx)
    }

    fn set_keepalive(stream: &Stream, keepalive: Keepalive) {
        let _ = (**stream).as_tcp().map(|socket| keepalive.set_on(socket));
    }

    fn poll_close(stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(stream).poll_shutdown(cx)
    }
}

impl Handles for Tokio {
    type Sender = Sender;
    type Receiver = Receiver<Tokio>;
}

impl<S: ByteStream> FromStream<S> for Tokio {
    fn from_stream(stream: S) -> io::Result<Stream> {
        Ok(Box::new(stream))
    }
}

impl<S: ByteStream, F: Future<Output = io::Result<S>> + Send + 'static> ConnectWith<F> for Tokio {
    fn connector(
        mut connect: impl FnMut() -> F + Send + 'static,
    ) -> Box<dyn FnMut() -> BoxFuture<io::Result<Stream>> + Send> {
        Box::new(move || {
            let attempt = connect();
            Box::pin(async move { Ok(Box::new(attempt.await?) as Stream) })
        })
    }
}

/// A task of tokio.
#[derive(Debug)]
pub struct Spawned(JoinHandle<()>);

impl TaskHandle for Spawned {
    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    fn end(self) -> BoxFuture<()> {
        self.0.abort();
        Box::pin(self)
    }
}

impl Future for Spawned {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(cx).map(drop)
    }
}

impl Drop for Spawned {
    fn drop(&mut self) {
        self.0.abort();
    }
}
