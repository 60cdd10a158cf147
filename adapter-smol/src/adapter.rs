//! Implements the node's `Runtime` with the executor of smol, and the sockets and timers of async-io.

use std::future::Future;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant as Moment;

use async_io::Async;
use bytes::BytesMut;
use netchan_node::reply::oneshot;
use netchan_node::{Error, Remote, Sender};
use netchan_node::{
    api::{Handles, Receiver},
    driver::{
        Accepted, BoxFuture, ConnectWith, Datagrams, FAR_FUTURE, FromStream, Keepalive, Runtime, TaskHandle,
        Timer,
    },
};
use netchan_proto::Instant;
use netchan_proto::conn::Outbound;

use crate::os;
use crate::sockets::{self, ByteStream, Listener, Stream};

/// smol: its executor, its timers, its sockets.
#[derive(Debug)]
pub struct Smol(Moment);

impl Runtime for Smol {
    type Output<T: Send + 'static> = Pin<Box<dyn Future<Output = T> + Send>>;
    type Stream = Stream;
    type Listener = Listener;
    type TcpListener = smol::net::TcpListener;
    type Timer = Clock;
    type TaskHandle = Spawned;

    const WRITES_ON_ANY_THREAD: bool = true;

    fn new() -> Smol {
        Smol(Moment::now())
    }

    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Self::Output<T> {
        Box::pin(work)
    }

    fn timer(&self) -> Clock {
        Clock { began: self.0, timer: None }
    }

    fn spawn(task: BoxFuture<()>) -> Spawned {
        Spawned(smol::spawn(task))
    }

    fn spawn_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>> {
        let (sender, result) = oneshot();
        // Boxed, so that smol's task is compiled once, and not for each closure.
        smol::unblock::<(), Box<dyn FnOnce() + Send>>(Box::new(move || sender.send(work()))).detach();
        Box::pin(result)
    }

    fn resolve(remote: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(sockets::resolve(remote))
    }

    fn connect(address: SocketAddr, keepalive: Keepalive) -> BoxFuture<io::Result<Stream>> {
        Box::pin(sockets::connect(address, keepalive))
    }

    fn connect_unix(path: &Path) -> BoxFuture<io::Result<Stream>> {
        Box::pin(os::connect_unix(path.to_owned()))
    }

    fn pair() -> io::Result<(Stream, Stream)> {
        let (near, far) = os::socket_pair()?;
        Ok((Stream::local(Async::new(near)?), Stream::local(Async::new(far)?)))
    }

    fn listen(addresses: &[SocketAddr]) -> io::Result<(Listener, SocketAddr)> {
        let listener: TcpListener = os::bind_tcp(addresses)?;
        let address = listener.local_addr()?;
        Ok((Listener::Tcp(Arc::new(Async::new(listener)?)), address))
    }

    fn listener_from_std(listener: TcpListener) -> io::Result<Listener> {
        Ok(Listener::Tcp(Arc::new(Async::new(listener)?)))
    }

    fn datagrams(address: SocketAddr) -> io::Result<Datagrams> {
        let socket = Arc::new(Async::<UdpSocket>::new(os::bind_udp(address)?)?);
        let sending = Arc::clone(&socket);
        Ok(Datagrams {
            address: socket.get_ref().local_addr()?,
            send: Box::new(move |datagram, to| sending.get_ref().send_to(datagram, to)),
            receive: Box::new(move |buffer, cx| {
                loop {
                    match socket.get_ref().recv_from(buffer) {
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                            ready!(socket.poll_readable(cx))?
                        }
                        received => return Poll::Ready(received),
                    }
                }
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
        stream.poll_read(into, cx)
    }

    fn poll_write(stream: &mut Stream, from: &mut Outbound, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        stream.poll_write(from, cx)
    }

    fn poll_flush(stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream.poll_flush(cx)
    }

    fn set_keepalive(stream: &Stream, keepalive: Keepalive) {
        stream.set_keepalive(keepalive);
    }

    fn poll_close(stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream.poll_close(cx)
    }
}

impl Handles for Smol {
    type Sender = Sender;
    type Receiver = Receiver<Smol>;
}

impl<S: ByteStream> FromStream<S> for Smol {
    fn from_stream(stream: S) -> io::Result<Stream> {
        Ok(Stream::new(stream))
    }
}

impl<S: ByteStream, F: Future<Output = io::Result<S>> + Send + 'static> ConnectWith<F> for Smol {
    fn connector(
        mut connect: impl FnMut() -> F + Send + 'static,
    ) -> Box<dyn FnMut() -> BoxFuture<io::Result<Stream>> + Send> {
        Box::new(move || {
            let attempt = connect();
            Box::pin(async move { Ok(Stream::new(attempt.await?)) })
        })
    }
}

/// A task of smol.
#[derive(Debug)]
pub struct Spawned(smol::Task<()>);

impl TaskHandle for Spawned {
    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    fn end(self) -> BoxFuture<()> {
        Box::pin(async move {
            let _ = self.0.cancel().await;
        })
    }
}

impl Future for Spawned {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(cx)
    }
}

/// Measures the time since the node started. Its timer is reset only when it expires early or the deadline comes nearer,
/// since most deadlines only move away.
#[derive(Debug)]
pub struct Clock {
    began: Moment,
    timer: Option<(Moment, async_io::Timer)>,
}

impl Timer for Clock {
    fn now(&self) -> Instant {
        Instant::default().plus(self.began.elapsed())
    }

    fn poll(&mut self, deadline: Option<Instant>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = deadline else { return Poll::Pending };
        let deadline = self.began + deadline.since(Instant::default()).min(FAR_FUTURE);
        loop {
            let (set, timer) = self.timer.get_or_insert_with(|| (deadline, async_io::Timer::at(deadline)));
            if deadline < *set {
                (*set, *timer) = (deadline, async_io::Timer::at(deadline));
            }
            ready!(Pin::new(timer).poll(cx));
            let expired = *set;
            self.timer = None;
            if deadline <= expired {
                return Poll::Ready(());
            }
        }
    }
}
