//! Implements the node's `Runtime` with threads.

use std::future::Future;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant as Moment};

use bytes::BytesMut;
use netchan_node::api::Handles;
use netchan_node::api::blocking::{BlockingRuntime, Receiver, Sender};
use netchan_node::driver::{
    Accepted, BoxFuture, ConnectWith, Datagrams, FAR_FUTURE, FromStream, Keepalive, Runtime, Timer,
};
use netchan_node::reply::oneshot;
use netchan_node::{Error, Remote};
use netchan_proto::Instant;
use netchan_proto::conn::Outbound;
use netchan_proto::limits::HANDSHAKE_TIMEOUT;
use rustix::event::PollFlags;
use socket2::Socket;

use crate::sockets::{Listener, Stream, or_wait};
use crate::threads::{Spawned, spawn_blocking};
use crate::{os, wait};

/// Plain threads: the caller's, one for each served connection, publisher and listener.
#[derive(Debug)]
pub struct Std(Moment);

impl Runtime for Std {
    type Output<T: Send + 'static> = T;
    type Stream = Stream;
    type Listener = Listener;
    type TcpListener = TcpListener;
    type Timer = Clock;
    type TaskHandle = Spawned;

    fn new() -> Std {
        Std(Moment::now())
    }

    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
        Std::block_on(work)
    }

    fn timer(&self) -> Clock {
        Clock(self.0)
    }

    fn spawn(task: BoxFuture<()>) -> Spawned {
        Spawned::new(task)
    }

    fn spawn_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>> {
        let (sender, result) = oneshot();
        spawn_blocking(move || sender.send(work()));
        Box::pin(result)
    }

    fn resolve(remote: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        blocking_io(move || Ok((&*remote.host, remote.port).to_socket_addrs()?.collect()))
    }

    fn connect(address: SocketAddr, keepalive: Keepalive) -> BoxFuture<io::Result<Stream>> {
        blocking_io(move || Stream::with(TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT)?, keepalive))
    }

    fn connect_unix(path: &Path) -> BoxFuture<io::Result<Stream>> {
        let path = path.to_owned();
        blocking_io(move || Stream::new(os::connect_unix(&path)?))
    }

    fn pair() -> io::Result<(Stream, Stream)> {
        let (near, far) = os::socket_pair()?;
        Ok((Stream::new(near)?, Stream::new(far)?))
    }

    fn listen(addresses: &[SocketAddr]) -> io::Result<(Listener, SocketAddr)> {
        let listener: TcpListener = os::bind_tcp(addresses)?;
        let address = listener.local_addr()?;
        Ok((listener.into(), address))
    }

    fn listener_from_std(listener: TcpListener) -> io::Result<Listener> {
        Ok(listener.into())
    }

    fn datagrams(address: SocketAddr) -> io::Result<Datagrams> {
        let socket: UdpSocket = os::bind_udp(address)?;
        socket.set_nonblocking(true)?;
        let (address, sending, receiving) = (socket.local_addr()?, socket.try_clone()?, socket.try_clone()?);
        let socket = Arc::new(Socket::from(socket));
        Ok(Datagrams {
            address,
            send: Box::new(move |datagram, to| sending.send_to(datagram, to)),
            receive: Box::new(move |buffer, _| or_wait(receiving.recv_from(buffer), PollFlags::IN, &socket)),
        })
    }

    fn listen_unix(path: &Path) -> io::Result<Option<Listener>> {
        Ok(os::listen_unix(path)?.map(Listener::from))
    }

    fn accept(listener: &Arc<Listener>, keepalive: Keepalive) -> BoxFuture<io::Result<Accepted<Stream>>> {
        let listener = Arc::clone(listener);
        Box::pin(async move { listener.accept(keepalive).await })
    }

    fn poll_read(stream: &mut Stream, into: &mut BytesMut, _: &mut Context<'_>) -> Poll<io::Result<usize>> {
        stream.poll_read(into)
    }

    fn poll_write(stream: &mut Stream, from: &mut Outbound, _: &mut Context<'_>) -> Poll<io::Result<usize>> {
        stream.poll_write(from)
    }

    fn set_keepalive(stream: &Stream, keepalive: Keepalive) {
        let _ = keepalive.set_on(&*stream.socket);
    }

    fn poll_close(stream: &mut Stream, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(stream.close())
    }
}

impl Handles for Std {
    type Sender = Sender<Std>;
    type Receiver = Receiver<Std>;
}

impl BlockingRuntime for Std {
    #[inline]
    fn block_for<F: Future>(time: Option<Duration>, work: F) -> Option<F::Output> {
        wait::block_until(time.map(|time| Moment::now() + time.min(FAR_FUTURE)), work)
    }
}

/// Runs `work` on a thread of its own.
fn blocking_io<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> BoxFuture<io::Result<T>> {
    let result = Std::spawn_blocking(work);
    Box::pin(async move { result.await.map_err(io::Error::other)? })
}

/// A TCP connection. It and its clones become non-blocking.
impl FromStream<TcpStream> for Std {
    fn from_stream(stream: TcpStream) -> io::Result<Stream> {
        Stream::new(stream)
    }
}

/// A Unix connection. It and its clones become non-blocking.
#[cfg(unix)]
impl FromStream<std::os::unix::net::UnixStream> for Std {
    fn from_stream(stream: std::os::unix::net::UnixStream) -> io::Result<Stream> {
        Stream::new(stream)
    }
}

/// A reader and a writer, for instance a child process's output and input. Two threads copy the bytes. When the connection
/// ends, the writer is dropped, and this must close it: the clone of a socket does not.
impl<R: io::Read + Send + 'static, W: io::Write + Send + 'static> FromStream<(R, W)> for Std {
    fn from_stream((reader, writer): (R, W)) -> io::Result<Stream> {
        Stream::copied(reader, writer)
    }
}

impl<S> ConnectWith<io::Result<S>> for Std
where
    Std: FromStream<S>,
{
    fn connector(
        connect: impl FnMut() -> io::Result<S> + Send + 'static,
    ) -> Box<dyn FnMut() -> BoxFuture<io::Result<Stream>> + Send> {
        let connect = Arc::new(Mutex::new(connect));
        Box::new(move || {
            let connect = Arc::clone(&connect);
            blocking_io(move || Std::from_stream(connect.lock().unwrap_or_else(PoisonError::into_inner)()?))
        })
    }
}

/// Measures the time since the node started.
#[derive(Debug)]
pub struct Clock(Moment);

impl Timer for Clock {
    fn now(&self) -> Instant {
        Instant::default().plus(self.0.elapsed())
    }

    fn poll(&mut self, deadline: Option<Instant>, _: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = deadline else { return Poll::Pending };
        let moment = self.0 + deadline.since(Instant::default()).min(FAR_FUTURE);
        if Moment::now() >= moment { Poll::Ready(()) } else { wait::until(moment) }
    }
}
