//! Sockets on Windows.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use netchan_node::driver;
pub(crate) use netchan_node::driver::bind_udp;
use tokio::net::TcpListener;

use crate::sockets::{Listener, Stream};

/// Panics in a runtime without IO.
pub(crate) fn probe_io() {
    drop(bind_tcp(&[(Ipv4Addr::LOCALHOST, 0).into()]));
}

pub(crate) fn bind_tcp(addresses: &[SocketAddr]) -> io::Result<TcpListener> {
    let listener: std::net::TcpListener = driver::bind_tcp(addresses)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

pub(crate) async fn connect_unix(_: PathBuf) -> io::Result<Stream> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn listen_unix(_: &Path) -> io::Result<Option<Listener>> {
    Ok(None)
}
