//! Sockets and pipes on Unix.

use std::io;
pub(crate) use std::io::{PipeReader, PipeWriter, pipe};
use std::net::{SocketAddr, TcpListener, UdpSocket};
pub(crate) use std::os::fd::OwnedFd as OwnedSocket;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

use netchan_node::core::location::{SocketPath, listen_at};

pub(crate) fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    UnixStream::pair()
}

pub(crate) fn bind_tcp(addresses: &[SocketAddr]) -> io::Result<TcpListener> {
    TcpListener::bind(addresses)
}

pub(crate) fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    UdpSocket::bind(address)
}

pub(crate) fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(SocketPath::new(path)?.path())
}

pub(crate) fn listen_unix(path: &Path) -> io::Result<Option<UnixListener>> {
    listen_at(path, |path| UnixListener::bind(path)).map(Some)
}
