//! Sockets on Windows.

use std::io;
use std::path::{Path, PathBuf};

pub(crate) use netchan_node::driver::{bind_tcp, bind_udp, socket_pair};

use crate::sockets::{Listener, Stream};

/// A connection within this machine.
pub(crate) type LocalStream = std::net::TcpStream;

pub(crate) async fn connect_unix(_: PathBuf) -> io::Result<Stream> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn listen_unix(_: &Path) -> io::Result<Option<Listener>> {
    Ok(None)
}
