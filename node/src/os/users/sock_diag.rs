//! Linux: sock_diag(7) finds one socket by its addresses, so the number of other sockets does not matter.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, TCP_LISTEN};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

use super::{Protocol, Stranger};

/// The index of `lo`. With it, the search also finds a socket that is bound to this interface.
const LOOPBACK: u32 = 1;
/// `INET_DIAG_NOCOOKIE`: any socket with these addresses.
const NO_COOKIE: [u8; 8] = [0xff; 8];
/// Room for a reply without extensions, which has about 130 bytes.
const MAX_REPLY: usize = 1024;

#[derive(Debug)]
pub(super) struct Table {
    /// It stays open: opening it costs more than a question, and would fail when the process has no descriptor left.
    socket: Option<OwnedFd>,
}

impl Table {
    pub(super) fn new() -> Table {
        Table { socket: open().ok() }
    }

    pub(super) fn check(
        &mut self,
        protocol: Protocol,
        own: SocketAddr,
        peer: SocketAddr,
    ) -> Result<(), Stranger> {
        let found = self.find(request(protocol, own, peer))?;
        // In place of a connection that was reset, the kernel returns a listener with the same port.
        if found.inode == 0 || found.state == TCP_LISTEN {
            return Err(Stranger::Closed);
        }
        if found.uid != 0 && found.uid != rustix::process::geteuid().as_raw() {
            return Err(Stranger::OtherUser);
        }
        Ok(())
    }

    fn find(&mut self, request: InetRequest) -> io::Result<InetResponseHeader> {
        let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(request));
        message.header.flags = NLM_F_REQUEST;
        message.finalize();
        let mut buffer = [0; MAX_REPLY];
        let question = &mut buffer[..message.buffer_len()];
        message.serialize(question);

        // A socket that fails is closed, so that a late reply is never taken for that to the next question.
        let socket = self.socket.take().map_or_else(open, Ok)?;
        rustix::net::send(&socket, question, SendFlags::empty())?;
        // The kernel has answered within `send`.
        let (len, _) = rustix::net::recv(&socket, &mut buffer[..], RecvFlags::DONTWAIT)?;
        self.socket = Some(socket);

        match NetlinkMessage::deserialize(&buffer[..len]).map_err(io::Error::other)?.payload {
            NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(reply)) => Ok(reply.header),
            NetlinkPayload::Error(error) => Err(error.to_io()),
            _ => Err(io::Error::other("unexpected reply from sock_diag")),
        }
    }
}

fn open() -> io::Result<OwnedFd> {
    let protocol = Some(netlink::SOCK_DIAG);
    Ok(rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?)
}

/// Asks for the socket that has the address `peer`, and sends to `own`.
fn request(protocol: Protocol, own: SocketAddr, peer: SocketAddr) -> InetRequest {
    // For TCP the kernel finds the socket at the source, and for UDP the one at the destination.
    let (protocol, source, destination) = match protocol {
        Protocol::Tcp => (IPPROTO_TCP, peer, own),
        Protocol::Udp => (IPPROTO_UDP, own, peer),
    };
    InetRequest {
        family: if peer.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_port: source.port(),
            destination_port: destination.port(),
            source_address: source.ip(),
            destination_address: destination.ip(),
            interface_id: LOOPBACK,
            cookie: NO_COOKIE,
        },
    }
}
