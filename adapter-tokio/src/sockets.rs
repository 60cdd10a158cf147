//! TCP and Unix sockets.

use std::any::Any;
use std::io;
use std::net::SocketAddr;

use netchan_node::Remote;
use netchan_node::driver::{Accepted, Keepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// A byte stream: any type that implements `AsyncRead` and `AsyncWrite`.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    #[doc(hidden)]
    fn as_tcp(&self) -> Option<&TcpStream> {
        None
    }
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> ByteStream for S {
    fn as_tcp(&self) -> Option<&TcpStream> {
        (self as &dyn Any).downcast_ref()
    }
}

/// A boxed [`ByteStream`].
pub(crate) type Stream = Box<dyn ByteStream>;

/// Accepts TCP or Unix connections.
#[derive(Debug)]
pub enum Listener {
    Tcp(TcpListener),
    #[cfg(unix)]
    Socket(tokio::net::UnixListener),
}

impl Listener {
    /// The next connection.
    pub(crate) async fn accept(&self, keepalive: Keepalive) -> io::Result<Accepted<Stream>> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                Ok(Accepted { stream: Box::new(keepalive.set_on(stream)), address: Some(address) })
            }
            #[cfg(unix)]
            Listener::Socket(listener) => {
                Ok(Accepted { stream: Box::new(listener.accept().await?.0), address: None })
            }
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Listener {
        Listener::Tcp(listener)
    }
}

/// The addresses of a host.
pub(crate) async fn resolve(remote: &Remote) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host((&*remote.host, remote.port)).await?.collect())
}

/// Connects to an address.
pub(crate) async fn connect(address: SocketAddr, keepalive: Keepalive) -> io::Result<TcpStream> {
    Ok(keepalive.set_on(TcpStream::connect(address).await?))
}
