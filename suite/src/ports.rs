//! Ports for tests that need an address before a program listens there, or while none does.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpSocket;

/// Each process has a block of ports to itself. They lie below those that the system hands out.
const PORTS: std::ops::Range<u16> = 10_000..32_000;
const BLOCK: u16 = 500;

/// The first port of this process, and the lock that keeps other processes from its block.
static RESERVED: LazyLock<(u16, File)> = LazyLock::new(|| {
    let reserve = |first| {
        let path = std::env::temp_dir().join(format!("netchan-test-ports-{first}"));
        // Another user may have made the file, and reading is enough for a lock.
        let _ = fs::OpenOptions::new().write(true).create_new(true).open(&path);
        File::open(path).ok().filter(|file| file.try_lock().is_ok()).map(|file| (first, file))
    };
    PORTS.step_by(BLOCK.into()).find_map(reserve).expect("too many test programs run at once")
});

/// An address on loopback with a [free port](free_port).
#[must_use]
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port()).into()
}

/// A port on which no program listens, and which no other test gets, also while its node is down.
#[must_use]
pub fn free_port() -> u16 {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    let next = || RESERVED.0 + TAKEN.fetch_add(1, Ordering::Relaxed) % BLOCK;
    std::iter::repeat_with(next).find(|port| is_free(*port)).unwrap()
}

/// The socket does not listen: a child process that another test is starting has a copy of it for a moment, which would block the port.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(cfg!(unix)).unwrap(); // on Windows it would allow a port that is in use
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}
