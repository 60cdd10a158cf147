//! Finds out from the system's table of sockets whether a peer on loopback runs as this program's user.

#[cfg_attr(target_os = "linux", path = "sock_diag.rs")]
#[cfg_attr(not(target_os = "linux"), path = "processes.rs")]
mod system;

use std::net::SocketAddr;
use std::{fmt, io};

/// Why a peer does not count as this program's user or root.
#[derive(Debug, thiserror::Error)]
pub enum Stranger {
    /// Another user owns its socket.
    #[error("the peer is another user")]
    OtherUser,
    /// No program has its socket any more. The system then names root as the owner.
    #[error("the peer has closed its socket")]
    Closed,
    /// The system does not tell.
    #[error("the system does not show the peer's user: {0}")]
    Unknown(#[from] io::Error),
}

/// Returns the text of the refusal for a peer that does not count as this program's user.
pub fn refusal_of_stranger(why: impl fmt::Display) -> String {
    format!(
        "this node has no token, so it serves only its own user, and {why}; give it a token, or the option `insecure`"
    )
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Tcp,
    Udp,
}

/// Checks the peers of one port.
#[derive(Debug)]
pub struct PeerUsers {
    port: SocketAddr,
    protocol: Protocol,
    table: system::Table,
}

impl PeerUsers {
    /// For the connections of a listener with this address.
    #[must_use]
    pub fn of_listener(address: SocketAddr) -> PeerUsers {
        PeerUsers::new(address, Protocol::Tcp)
    }

    /// For the senders of datagrams to this address.
    pub(crate) fn of_datagrams(address: SocketAddr) -> PeerUsers {
        PeerUsers::new(address, Protocol::Udp)
    }

    fn new(address: SocketAddr, protocol: Protocol) -> PeerUsers {
        PeerUsers { port: canonical(address), protocol, table: system::Table::new() }
    }

    /// Checks that the socket with the address `peer` belongs to this program's user, or to root.
    ///
    /// # Errors
    /// It does not, or that cannot be shown.
    pub fn check(&mut self, peer: SocketAddr) -> Result<(), Stranger> {
        self.table.check(self.protocol, self.port, canonical(peer))
    }
}

/// The system lists an IPv4 connection as such, also if a socket for IPv6 has it.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
#[allow(clippy::disallowed_types, reason = "the system knows only real sockets")]
mod tests {
    use std::net::{TcpListener, TcpStream, UdpSocket};

    use super::*;

    #[test]
    fn a_connection_of_this_program_passes_until_it_is_closed() {
        // Not every machine has IPv6.
        let others = ["[::1]:0", "[::ffff:127.0.0.1]:0"].into_iter().flat_map(TcpListener::bind);
        for listener in others.chain([TcpListener::bind("127.0.0.1:0").unwrap()]) {
            let address = listener.local_addr().unwrap();
            let client = TcpStream::connect(address).unwrap();
            let (_accepted, peer) = listener.accept().unwrap();
            let mut users = PeerUsers::of_listener(address);
            users.check(peer).unwrap();
            drop(client);
            users.check(peer).unwrap_err();
        }
    }

    /// A stranger could connect from the port of such a listener, send a request, and reset the connection.
    #[test]
    fn a_listener_on_the_port_of_a_vanished_peer_does_not_stand_in_for_it() {
        let [port, other] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        PeerUsers::of_listener(port.local_addr().unwrap()).check(other.local_addr().unwrap()).unwrap_err();
    }

    #[test]
    fn datagrams_of_this_program_pass_while_their_socket_is_open() {
        let port = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut users = PeerUsers::of_datagrams(port.local_addr().unwrap());
        for address in ["127.0.0.1:0", "0.0.0.0:0"] {
            let sender = UdpSocket::bind(address).unwrap();
            sender.send_to(b"x", port.local_addr().unwrap()).unwrap();
            let (_, peer) = port.recv_from(&mut [0]).unwrap();
            users.check(peer).unwrap();
            drop(sender);
            users.check(peer).unwrap_err();
        }
    }
}
