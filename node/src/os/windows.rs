//! Windows: sockets that behave as on Unix, for all adapters.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// A data directory has no socket through which other programs could use it.
pub(crate) const CAN_SHARE: bool = false;

/// Connections that may wait to be accepted, as in the standard library.
const BACKLOG: i32 = 128;

const WSAEMSGSIZE: i32 = 10040;
const WSAENETRESET: i32 = 10052;
const WSAECONNRESET: i32 = 10054;

/// New files and directories inherit the access rights of their parent.
pub(crate) fn make_private(_: &mut OpenOptions, _: &mut DirBuilder) {}

/// True if receiving failed because a datagram was too long, or because one that was sent did not arrive. More may be waiting.
pub(crate) fn concerns_one_datagram(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(WSAEMSGSIZE | WSAENETRESET | WSAECONNRESET))
}

/// Leaves `SO_REUSEADDR` off: here it would let other sockets bind the same address while it is in use.
fn bind(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        // Members rely on `[::]` including IPv4, which is not the default here.
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Listens on the first free of these addresses.
pub fn bind_tcp<L: From<Socket>>(addresses: &[SocketAddr]) -> io::Result<L> {
    let mut failure = io::Error::new(io::ErrorKind::InvalidInput, "the host has no address");
    for &address in addresses {
        match bind(address, Type::STREAM).and_then(|socket| socket.listen(BACKLOG).map(|()| socket)) {
            Ok(socket) => return Ok(socket.into()),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Binds a UDP socket.
pub fn bind_udp<S: From<Socket>>(address: SocketAddr) -> io::Result<S> {
    bind(address, Type::DGRAM).map(S::from)
}

/// Two blocking TCP sockets that are connected over loopback.
pub fn socket_pair<S: From<Socket>>() -> io::Result<(S, S)> {
    socket_pair_through(bind_tcp(&[(Ipv4Addr::LOCALHOST, 0).into()])?)
}

/// Connects to `listener`, and accepts that connection alone: a pair needs no token, and any program can reach the port.
pub fn socket_pair_through<S: From<Socket>>(listener: Socket) -> io::Result<(S, S)> {
    let near = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    near.connect(&listener.local_addr()?)?;
    let own = near.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    for _ in 0..=BACKLOG {
        match listener.accept() {
            Ok((far, peer)) if peer.as_socket() == Some(own) => {
                near.set_tcp_nodelay(true)?;
                far.set_tcp_nodelay(true)?;
                return Ok((near.into(), far.into()));
            }
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => return Err(error),
            _ => {}
        }
    }
    Err(io::Error::other(
        "cannot connect two sockets on loopback: other programs keep connecting to the port",
    ))
}
