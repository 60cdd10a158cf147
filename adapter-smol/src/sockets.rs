//! TCP and Unix sockets on the reactor of async-io, and other byte streams.

use std::fmt;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_io::Async;
use bytes::BytesMut;
use netchan_node::Remote;
use netchan_node::driver::{Accepted, Keepalive, ReadSize, write_vectored};
use netchan_proto::conn::Outbound;
use smol::io::{AsyncRead, AsyncWrite};

use crate::os::LocalStream;

/// A byte stream: any type that implements `AsyncRead` and `AsyncWrite`.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> ByteStream for S {}

/// The kinds of streams. Sockets keep their type, because closing an `Async` only flushes it.
enum Transport {
    Tcp(Async<TcpStream>),
    Local(Async<LocalStream>),
    Other(Box<dyn ByteStream>),
}

impl Transport {
    fn bytes(&mut self) -> Pin<&mut dyn ByteStream> {
        Pin::new(match self {
            Transport::Tcp(socket) => socket,
            Transport::Local(socket) => socket,
            Transport::Other(bytes) => &mut **bytes,
        })
    }
}

/// A byte stream, and how much to read from it at a time.
pub struct Stream {
    transport: Transport,
    read_size: ReadSize,
}

impl Stream {
    pub(crate) fn new(bytes: impl ByteStream) -> Stream {
        Stream { transport: Transport::Other(Box::new(bytes)), read_size: ReadSize::default() }
    }

    pub(crate) fn local(socket: Async<LocalStream>) -> Stream {
        Stream { transport: Transport::Local(socket), read_size: ReadSize::default() }
    }

    fn tcp(socket: Async<TcpStream>, keepalive: Keepalive) -> Stream {
        Stream { transport: Transport::Tcp(keepalive.set_on(socket)), read_size: ReadSize::default() }
    }

    pub(crate) fn set_keepalive(&self, keepalive: Keepalive) {
        if let Transport::Tcp(socket) = &self.transport {
            let _ = keepalive.set_on(socket);
        }
    }

    pub(crate) fn poll_read(&mut self, into: &mut BytesMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.read_size.poll_read(into, |buffer| self.transport.bytes().poll_read(cx, buffer))
    }

    pub(crate) fn poll_write(
        &mut self,
        from: &mut Outbound,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        write_vectored(from, |slices| self.transport.bytes().poll_write_vectored(cx, slices))
    }

    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.transport.bytes().poll_flush(cx)
    }

    pub(crate) fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.transport {
            Transport::Tcp(socket) => Poll::Ready(socket.get_ref().shutdown(Shutdown::Write)),
            Transport::Local(socket) => Poll::Ready(socket.get_ref().shutdown(Shutdown::Write)),
            Transport::Other(bytes) => Pin::new(bytes).poll_close(cx),
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("read_size", &self.read_size).finish_non_exhaustive()
    }
}

/// Accepts TCP or Unix connections.
#[derive(Debug)]
pub enum Listener {
    /// From other machines.
    Tcp(Arc<Async<TcpListener>>),
    /// From programs on this machine.
    #[cfg(unix)]
    Socket(Async<std::os::unix::net::UnixListener>),
}

impl Listener {
    /// The next connection.
    pub(crate) async fn accept(&self, keepalive: Keepalive) -> io::Result<Accepted<Stream>> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                Ok(Accepted { stream: Stream::tcp(stream, keepalive), address: Some(address) })
            }
            #[cfg(unix)]
            Listener::Socket(listener) => {
                Ok(Accepted { stream: Stream::local(listener.accept().await?.0), address: None })
            }
        }
    }
}

impl From<smol::net::TcpListener> for Listener {
    fn from(listener: smol::net::TcpListener) -> Listener {
        Listener::Tcp(listener.into())
    }
}

/// The addresses of a host.
pub(crate) async fn resolve(remote: Remote) -> io::Result<Vec<SocketAddr>> {
    match remote.host.parse() {
        Ok(ip) => Ok(vec![SocketAddr::new(ip, remote.port)]),
        Err(_) => smol::unblock(move || Ok((&*remote.host, remote.port).to_socket_addrs()?.collect())).await,
    }
}

/// Connects to an address.
pub(crate) async fn connect(address: SocketAddr, keepalive: Keepalive) -> io::Result<Stream> {
    Ok(Stream::tcp(Async::<TcpStream>::connect(address).await?, keepalive))
}
