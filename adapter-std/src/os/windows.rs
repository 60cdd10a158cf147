//! Sockets on Windows. They also stand in for pipes, which `WSAPoll` cannot wait for.

use std::io;
use std::net::TcpStream;
pub(crate) use std::os::windows::io::OwnedSocket;
use std::path::Path;
use std::time::Duration;

use netchan_node::driver;
pub(crate) use netchan_node::driver::{bind_tcp, bind_udp};
use socket2::Socket;

pub(crate) type PipeReader = Socket;
pub(crate) type PipeWriter = Socket;

pub(crate) fn pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = driver::socket_pair::<Socket>()?;
    // Otherwise each thread that has ended keeps a port in TIME_WAIT for minutes.
    reader.set_linger(Some(Duration::ZERO))?;
    Ok((reader, writer))
}

pub(crate) fn socket_pair() -> io::Result<(TcpStream, TcpStream)> {
    driver::socket_pair()
}

pub(crate) fn connect_unix(_: &Path) -> io::Result<Socket> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn listen_unix(_: &Path) -> io::Result<Option<Socket>> {
    Ok(None)
}
