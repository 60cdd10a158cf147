//! Sockets on Unix.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

use netchan_node::core::location::{SocketPath, listen_at};
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::runtime::Handle;

use crate::sockets::{Listener, Stream};

/// Panics in a runtime without IO.
pub(crate) fn probe_io() {
    drop(UnixStream::pair());
}

pub(crate) fn bind_tcp(addresses: &[SocketAddr]) -> io::Result<TcpListener> {
    Handle::current().block_on(TcpListener::bind(addresses))
}

pub(crate) fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    UdpSocket::bind(address)
}

pub(crate) async fn connect_unix(path: PathBuf) -> io::Result<Stream> {
    let socket = SocketPath::new(&path)?;
    Ok(Box::new(UnixStream::connect(socket.path()).await?))
}

pub(crate) fn listen_unix(path: &Path) -> io::Result<Option<Listener>> {
    Ok(Some(Listener::Socket(listen_at(path, |path| UnixListener::bind(path))?)))
}
