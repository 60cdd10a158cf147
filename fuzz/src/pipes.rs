//! A runtime that has only byte streams in memory. It wakes nobody, so its futures are polled in a loop.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use netchan_node::driver::{Accepted, BoxFuture, Keepalive, TaskHandle, Timer};
use netchan_node::{Error, Remote, Runtime};
use netchan_proto::Instant;
use netchan_proto::conn::Outbound;

type Queue = Arc<Mutex<VecDeque<u8>>>;

/// One end of a stream. Its input ends when the other end is dropped.
pub(crate) struct Pipe {
    input: Queue,
    output: Queue,
    /// The most bytes of a read or a write.
    step: usize,
}

impl Pipe {
    pub(crate) fn pair(step: usize) -> (Pipe, Pipe) {
        let near = Pipe::holding(&[], step);
        let far = Pipe { input: Arc::clone(&near.output), output: Arc::clone(&near.input), step };
        (near, far)
    }

    /// A stream whose peer has sent these bytes and left.
    pub(crate) fn holding(bytes: &[u8], step: usize) -> Pipe {
        Pipe { input: Arc::new(Mutex::new(bytes.to_vec().into())), output: Queue::default(), step }
    }
}

#[derive(Debug)]
pub(crate) struct Pipes;

impl Runtime for Pipes {
    type Output<T: Send + 'static> = BoxFuture<T>;
    type Stream = Pipe;
    type Listener = Absent;
    type TcpListener = Absent;
    type Timer = Absent;
    type TaskHandle = Absent;

    fn poll_read(pipe: &mut Pipe, into: &mut BytesMut, _: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut input = pipe.input.lock().expect("one thread");
        if input.is_empty() && Arc::strong_count(&pipe.input) > 1 {
            return Poll::Pending;
        }
        let count = input.len().min(pipe.step).min(into.capacity() - into.len());
        into.extend(input.drain(..count));
        Poll::Ready(Ok(count))
    }

    fn poll_write(pipe: &mut Pipe, from: &mut Outbound, _: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let count = from.remaining().min(pipe.step);
        pipe.output.lock().expect("one thread").extend(&from.copy_to_bytes(count));
        Poll::Ready(Ok(count))
    }

    fn poll_close(_: &mut Pipe, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn pair() -> io::Result<(Pipe, Pipe)> {
        Ok(Pipe::pair(usize::MAX))
    }

    fn new() -> Pipes {
        Pipes
    }

    fn run<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> BoxFuture<T> {
        Box::pin(work)
    }

    fn timer(&self) -> Absent {
        unreachable!("no clock")
    }

    fn spawn(_: BoxFuture<()>) -> Absent {
        unreachable!("no tasks")
    }

    fn spawn_blocking<T: Send + 'static>(
        _: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<Result<T, Error>> {
        unreachable!("no tasks")
    }

    fn resolve(_: Remote) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        unreachable!("no network")
    }

    fn connect(_: SocketAddr, _: Keepalive) -> BoxFuture<io::Result<Pipe>> {
        unreachable!("no network")
    }

    fn connect_unix(_: &Path) -> BoxFuture<io::Result<Pipe>> {
        unreachable!("no network")
    }

    fn listen(_: &[SocketAddr]) -> io::Result<(Absent, SocketAddr)> {
        unreachable!("no network")
    }

    fn listen_unix(_: &Path) -> io::Result<Option<Absent>> {
        unreachable!("no network")
    }

    fn accept(_: &Arc<Absent>, _: Keepalive) -> BoxFuture<io::Result<Accepted<Pipe>>> {
        unreachable!("no network")
    }
}

/// The type of the parts that this runtime lacks.
pub(crate) enum Absent {}

impl Timer for Absent {
    fn now(&self) -> Instant {
        match *self {}
    }

    fn poll(&mut self, _: Option<Instant>, _: &mut Context<'_>) -> Poll<()> {
        match *self {}
    }
}

impl Future for Absent {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        match *self {}
    }
}

impl TaskHandle for Absent {
    fn is_finished(&self) -> bool {
        match *self {}
    }

    fn end(self) -> BoxFuture<()> {
        match self {}
    }
}
