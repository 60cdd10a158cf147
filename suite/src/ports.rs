//! Ports for tests that need an address before a program listens there, or while none does.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// An address on loopback with a [free port](free_port).
#[must_use]
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port()).into()
}

/// A port on which no program listens. It is below those that the system hands out, so that no other test gets it while its node is down.
#[must_use]
pub fn free_port() -> u16 {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id().wrapping_mul(97);
    let next = || 10_000 + first.wrapping_add(TAKEN.fetch_add(1, Ordering::Relaxed)) % 22_000;
    std::iter::repeat_with(next).flat_map(u16::try_from).find(|port| is_free(*port)).unwrap()
}

/// The socket does not listen: a child process that another test is starting has a copy of it for a moment, which would block the port.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(cfg!(unix)).unwrap(); // on Windows it would allow a port that is in use
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}
