//! Windows, macOS and the BSDs: finds the processes that have the peer's address, and then their users.

use std::io;
use std::net::SocketAddr;

use listeners::{Listener, SocketState};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System, Uid, UpdateKind};

use super::{Protocol, Stranger, canonical};

#[derive(Debug)]
pub(super) struct Table;

impl Table {
    pub(super) fn new() -> Table {
        Table
    }

    /// The list has only one end of each socket, so all sockets with the peer's address must pass.
    pub(super) fn check(
        &mut self,
        protocol: Protocol,
        _: SocketAddr,
        peer: SocketAddr,
    ) -> Result<(), Stranger> {
        let sockets = listeners::get_all().map_err(|error| io::Error::other(error.to_string()))?;
        let peers: Vec<_> = sockets.iter().filter(|socket| can_be(socket, protocol, peer)).collect();
        if peers.is_empty() {
            // macOS hides the sockets of other users.
            return Err(io::Error::other("no visible process has its socket").into());
        }
        let own = user(std::process::id()).ok_or_else(|| io::Error::other("this process has no user"))?;
        let is_trusted = |user: Uid| user == own || is_root(&user);
        let passes = peers.iter().all(|socket| user(socket.process.pid).is_some_and(is_trusted));
        if passes { Ok(()) } else { Err(Stranger::OtherUser) }
    }
}

fn can_be(socket: &Listener, protocol: Protocol, peer: SocketAddr) -> bool {
    let address = canonical(socket.socket);
    match (protocol, socket.protocol) {
        (Protocol::Tcp, listeners::Protocol::TCP) => address == peer && socket.state != SocketState::Listen,
        (Protocol::Udp, listeners::Protocol::UDP) => {
            address == peer || (address.ip().is_unspecified() && address.port() == peer.port())
        }
        _ => false,
    }
}

fn user(process: u32) -> Option<Uid> {
    let process = Pid::from_u32(process);
    let wanted = ProcessRefreshKind::nothing().with_user(UpdateKind::Always);
    let mut system = System::new().ok()?;
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[process]), false, wanted);
    system.process(process)?.user_id().cloned()
}

/// Root, or its counterpart `LocalSystem` on Windows.
fn is_root(user: &Uid) -> bool {
    ["0", "S-1-5-18"].contains(&user.to_string().as_str())
}
