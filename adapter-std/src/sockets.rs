//! Non-blocking sockets, and other streams behind one.

use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::thread::Builder;

use bytes::BytesMut;
use netchan_node::driver::{Accepted, Keepalive, ReadSize, write_vectored};
use netchan_proto::conn::Outbound;
use rustix::event::PollFlags;
use socket2::Socket;

use crate::os::{OwnedSocket, socket_pair};
use crate::wait::ready_for;

/// Bytes copied at a time between a program's stream and its socket.
const COPY_BYTES: usize = 64 << 10;

/// A non-blocking socket.
#[derive(Debug)]
pub struct Stream {
    pub(crate) socket: Arc<Socket>,
    read_size: ReadSize,
    /// The last read emptied the socket, or the last write filled it: the next call waits without trying.
    is_drained: bool,
    is_filled: bool,
}

impl Stream {
    pub(crate) fn new(socket: impl Into<OwnedSocket>) -> io::Result<Stream> {
        Stream::with(socket, Keepalive::default())
    }

    pub(crate) fn with(socket: impl Into<OwnedSocket>, keepalive: Keepalive) -> io::Result<Stream> {
        let socket = Socket::from(socket.into());
        socket.set_nonblocking(true)?;
        Ok(Stream {
            socket: Arc::new(keepalive.set_on(socket)),
            read_size: ReadSize::default(),
            is_drained: false,
            is_filled: false,
        })
    }

    /// A stream of a blocking reader and writer, each served by a thread.
    pub(crate) fn copied(
        reader: impl Read + Send + 'static,
        writer: impl Write + Send + 'static,
    ) -> io::Result<Stream> {
        let (near, inward) = socket_pair()?;
        let outward = inward.try_clone()?;
        Builder::new().name("netchan-in".into()).spawn(move || {
            let _ = copy(reader, &inward);
            inward.shutdown(Shutdown::Write)
        })?;
        Builder::new().name("netchan-out".into()).spawn(move || {
            let _ = copy(&outward, writer);
            outward.shutdown(Shutdown::Read)
        })?;
        Stream::new(near)
    }

    pub(crate) fn poll_read(&mut self, into: &mut BytesMut) -> Poll<io::Result<usize>> {
        let Stream { socket, read_size, is_drained, .. } = self;
        if std::mem::take(is_drained) {
            return ready_for(PollFlags::IN, socket.clone());
        }
        read_size.poll_read(into, |buffer| {
            let read = ready!(or_wait((&**socket).read(buffer), PollFlags::IN, socket))?;
            *is_drained = (1..buffer.len()).contains(&read);
            Poll::Ready(Ok(read))
        })
    }

    pub(crate) fn poll_write(&mut self, from: &mut Outbound) -> Poll<io::Result<usize>> {
        if std::mem::take(&mut self.is_filled) {
            return ready_for(PollFlags::OUT, self.socket.clone());
        }
        let Stream { socket, is_filled, .. } = self;
        write_vectored(from, |slices| {
            let written = ready!(or_wait((&**socket).write_vectored(slices), PollFlags::OUT, socket))?;
            *is_filled = written < slices.iter().map(|slice| slice.len()).sum();
            Poll::Ready(Ok(written))
        })
    }

    pub(crate) fn close(&self) -> io::Result<()> {
        self.socket.shutdown(Shutdown::Write)
    }
}

/// Accepts TCP or Unix connections.
#[derive(Debug)]
pub struct Listener(Arc<Socket>);

impl Listener {
    /// The next connection.
    pub(crate) fn accept(&self, keepalive: Keepalive) -> impl Future<Output = io::Result<Accepted<Stream>>> {
        poll_fn(move |_| {
            let (socket, address) = ready!(or_wait(self.0.accept(), PollFlags::IN, &self.0))?;
            let stream = Stream::with(socket, keepalive)?;
            Poll::Ready(Ok(Accepted { stream, address: address.as_socket() }))
        })
    }
}

impl<L: Into<OwnedSocket>> From<L> for Listener {
    fn from(listener: L) -> Listener {
        let socket = Socket::from(listener.into());
        // If it fails, connections are still accepted, but shutting down waits for the next one.
        let _ = socket.set_nonblocking(true);
        Listener(Arc::new(socket))
    }
}

/// The result, or waits if the socket is not ready. After an interruption the wait ends at once.
pub(crate) fn or_wait<T>(
    result: io::Result<T>,
    flags: PollFlags,
    socket: &Arc<Socket>,
) -> Poll<io::Result<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            ready_for(flags, socket.clone())
        }
        result => Poll::Ready(result),
    }
}

/// Copies until either side ends, and flushes after each read.
fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => to.write_all(&buffer[..count]).and_then(|()| to.flush())?,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
