//! The IO of the examples: a clock, random bytes, and a blocking socket.
#![allow(dead_code)] // the server does not dial

use std::io::{self, ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use bytes::Buf;
use netchan_proto::client::Reconnect;
use netchan_proto::conn::{Connection, ConnectionConfig};
use netchan_proto::limits::PEER_TIMEOUT;
use netchan_proto::{Instant, NodeId, Roles, Side};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The longest wait. A thread that blocks on a socket cannot be woken, so it looks for deadlines and new records this often. An
/// event loop would sleep until `deadline()`.
const TICK: Duration = Duration::from_millis(20);

pub(crate) fn now() -> Instant {
    static START: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    Instant(0).plus(START.elapsed())
}

pub(crate) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}

/// Prepares a new socket, and returns the settings of its connection. Without token and TLS, they suit loopback only.
pub(crate) fn configure(socket: &TcpStream, side: Side, roles: Roles) -> io::Result<ConnectionConfig> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TICK))?;
    socket.set_write_timeout(Some(PEER_TIMEOUT))?;
    Ok(ConnectionConfig {
        side,
        roles,
        node: NodeId::NONE,
        nonce: random()?,
        token: None,
        grants: Arc::default(),
        trusted: false,
        peer_timeout: PEER_TIMEOUT,
    })
}

/// Writes all output, or reads once if there is none. After a write the caller may have more to send, and must not wait.
pub(crate) fn exchange(connection: &mut Connection, socket: &mut TcpStream) -> io::Result<()> {
    if connection.has_outbound() {
        io::copy(&mut connection.outbound().reader(), socket)?;
    } else if connection.wants_read() {
        let mut buffer = [0; 16 << 10];
        match socket.read(&mut buffer) {
            Ok(0) => connection.end_of_stream(),
            Ok(count) => {
                connection.read_buf().extend_from_slice(&buffer[..count]);
                connection.received(count, now());
            }
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => {}
                _ => return Err(error),
            },
        }
    }
    Ok(())
}

/// The socket of a client, which is connected again after each loss.
pub(crate) struct Dialler {
    pub(crate) reconnect: Reconnect,
    address: SocketAddr,
    roles: Roles,
    socket: Option<TcpStream>,
}

impl Dialler {
    pub(crate) fn new(address: SocketAddr, roles: Roles) -> io::Result<Dialler> {
        let mut reconnect = Reconnect::new(u64::from_le_bytes(random()?));
        reconnect.give_up_after(Duration::from_secs(120), now());
        Ok(Dialler { reconnect, address, roles, socket: None })
    }

    /// One round of bytes and timers. Poll the client between two rounds.
    pub(crate) fn turn(&mut self) {
        if let Err(error) = self.move_bytes() {
            self.socket = None;
            if let Some(wait) = self.reconnect.on_lost(now()) {
                eprintln!("{}: {error}; connecting again in {wait:.1?}", self.address);
            }
        }
        self.reconnect.handle_timeout(now());
    }

    fn move_bytes(&mut self) -> io::Result<()> {
        if self.reconnect.wants_connect(now()) {
            let socket = self.socket.insert(TcpStream::connect_timeout(&self.address, PEER_TIMEOUT)?);
            self.reconnect.on_connected(configure(socket, Side::Dialler, self.roles)?, now());
        }
        let (Some(connection), Some(socket)) = (self.reconnect.connection(), &mut self.socket) else {
            self.socket = None;
            thread::sleep(TICK);
            return Ok(());
        };
        exchange(connection, socket)?;
        if connection.is_over() { Err(ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }
}
