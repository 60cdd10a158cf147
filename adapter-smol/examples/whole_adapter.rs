//! A whole adapter for smol, without the optional parts: `cargo run -p netchan-smol --example whole_adapter`. `docs/adapters.md` has its rules.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use netchan_node::api::{Handles, Receiver};
use netchan_node::core::location::{SocketPath, listen_at};
use netchan_node::driver::{
    Accepted, BoxFuture, FAR_FUTURE, Keepalive, ReadSize, TaskHandle, Timer, write_vectored,
};
use netchan_node::{Error, Node, Remote, Runtime, Sender};
use netchan_proto::conn::Outbound;
use netchan_proto::{Instant, Start};
use smol::io::{AsyncRead, AsyncWrite};
use smol::net::unix::{UnixListener, UnixStream};
use smol::net::{TcpListener, TcpStream};

// Sockets: one type for streams of all kinds, and one for listeners.
trait Socket: AsyncRead + AsyncWrite + Send {}
impl<S: AsyncRead + AsyncWrite + Send> Socket for S {}

struct Stream {
    socket: Pin<Box<dyn Socket>>,
    read_size: ReadSize,
}

fn stream(socket: impl Socket + 'static) -> Stream {
    Stream { socket: Box::pin(socket), read_size: ReadSize::default() }
}

enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

// Timers.
struct Clock {
    began: std::time::Instant,
    timer: smol::Timer,
}

impl Timer for Clock {
    fn now(&self) -> Instant {
        Instant(0).plus(self.began.elapsed())
    }

    fn poll(&mut self, deadline: Option<Instant>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = deadline else { return Poll::Pending };
        self.timer.set_at(self.began + deadline.since(Instant(0)).min(FAR_FUTURE));
        Pin::new(&mut self.timer).poll(cx).map(drop)
    }
}

// Tasks. Those of smol are cancelled when they are dropped.
struct Task(smol::Task<()>);

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(cx)
    }
}

impl TaskHandle for Task {
    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    fn end(self) -> BoxFuture<()> {
        Box::pin(async { _ = self.0.cancel().await })
    }
}

// The runtime of one node.
#[derive(Debug)]
struct MyRuntime {
    began: std::time::Instant,
}

impl Runtime for MyRuntime {
    type Output<T: Send + 'static> = BoxFuture<T>;
    type Stream = Stream;
    type Listener = Listener;
    type TcpListener = Listener;
    type Timer = Clock;
    type TaskHandle = Task;

    fn new() -> MyRuntime {
        MyRuntime { began: std::time::Instant::now() }
    }

    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> BoxFuture<T> {
        Box::pin(work)
    }

    fn timer(&self) -> Clock {
        Clock { began: self.began, timer: smol::Timer::never() }
    }

    fn spawn(task: BoxFuture<()>) -> Task {
        Task(smol::spawn(task))
    }

    fn spawn_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>> {
        let (sender, result) = netchan_node::reply::oneshot();
        smol::unblock(move || sender.send(work())).detach();
        Box::pin(result)
    }

    fn resolve(remote: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { smol::net::resolve((&*remote.host, remote.port)).await })
    }

    fn connect(address: SocketAddr, keepalive: Keepalive) -> BoxFuture<io::Result<Stream>> {
        Box::pin(async move { Ok(stream(keepalive.set_on(TcpStream::connect(address).await?))) })
    }

    fn connect_unix(path: &Path) -> BoxFuture<io::Result<Stream>> {
        let path = path.to_owned();
        Box::pin(async move { UnixStream::connect(SocketPath::new(&path)?.path()).await.map(stream) })
    }

    fn pair() -> io::Result<(Stream, Stream)> {
        UnixStream::pair().map(|(near, far)| (stream(near), stream(far)))
    }

    fn listen(addresses: &[SocketAddr]) -> io::Result<(Listener, SocketAddr)> {
        let listener = std::net::TcpListener::bind(addresses)?;
        let address = listener.local_addr()?;
        Ok((Listener::Tcp(listener.try_into()?), address))
    }

    fn listen_unix(path: &Path) -> io::Result<Option<Listener>> {
        Ok(Some(Listener::Unix(listen_at(path, |path| UnixListener::bind(path))?)))
    }

    fn accept(listener: &Arc<Listener>, keepalive: Keepalive) -> BoxFuture<io::Result<Accepted<Stream>>> {
        let listener = Arc::clone(listener);
        Box::pin(async move {
            Ok(match &*listener {
                Listener::Tcp(listener) => {
                    let (socket, address) = listener.accept().await?;
                    Accepted { stream: stream(keepalive.set_on(socket)), address: Some(address) }
                }
                Listener::Unix(listener) => {
                    Accepted { stream: stream(listener.accept().await?.0), address: None }
                }
            })
        })
    }

    fn poll_read(stream: &mut Stream, into: &mut BytesMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        stream.read_size.poll_read(into, |buffer| stream.socket.as_mut().poll_read(cx, buffer))
    }

    fn poll_write(stream: &mut Stream, from: &mut Outbound, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        write_vectored(from, |slices| stream.socket.as_mut().poll_write_vectored(cx, slices))
    }

    fn poll_close(stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        stream.socket.as_mut().poll_close(cx)
    }
}

// Programs get the async handles.
impl Handles for MyRuntime {
    type Sender = Sender;
    type Receiver = Receiver<MyRuntime>;
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    smol::block_on(async {
        let directory = tempfile::tempdir()?;
        let node =
            Node::<MyRuntime>::builder().data_dir(directory.path()).listen("127.0.0.1:0").start().await?;
        node.sender("greetings").open().await?.send("hello").await?;

        let address = node.local_addr().ok_or("not listening")?;
        let mut receiver = node.receiver(format!("{address}/greetings")).from(Start::Earliest).open().await?;
        assert_eq!(receiver.recv().await?.ok_or("sealed")?.payload, "hello");
        Ok(())
    })
}

#[test]
fn it_delivers_a_record() {
    main().expect("adapter");
}
