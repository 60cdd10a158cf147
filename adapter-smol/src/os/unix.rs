//! Sockets on Unix.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use async_io::Async;
use netchan_node::core::location::{SocketPath, listen_at};

use crate::sockets::{Listener, Stream};

/// A connection within this machine.
pub(crate) type LocalStream = UnixStream;

pub(crate) fn socket_pair() -> io::Result<(LocalStream, LocalStream)> {
    UnixStream::pair()
}

pub(crate) fn bind_tcp(addresses: &[SocketAddr]) -> io::Result<TcpListener> {
    TcpListener::bind(addresses)
}

pub(crate) fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    UdpSocket::bind(address)
}

pub(crate) async fn connect_unix(path: PathBuf) -> io::Result<Stream> {
    let socket = SocketPath::new(&path)?;
    Ok(Stream::local(Async::<UnixStream>::connect(socket.path()).await?))
}

pub(crate) fn listen_unix(path: &Path) -> io::Result<Option<Listener>> {
    let listener = listen_at(path, |path| UnixListener::bind(path))?;
    Ok(Some(Listener::Socket(Async::new(listener)?)))
}
