//! A TCP proxy that interrupts and slows connections. The positions depend on a seed.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use fastrand::Rng;

/// The faults of a proxy.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NetworkFaults {
    /// Interrupts each connection after at most this many bytes in one direction.
    Cuts { within: u64 },
    /// Like `Cuts`, but one direction ends in order while the other continues.
    HalfCloses { within: u64 },
    /// Transfers a few bytes at a time, with occasional pauses.
    Dribbles,
}

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    connections: Arc<AtomicU64>,
}

impl Proxy {
    /// Starts a proxy to `to`.
    pub(crate) fn start(to: SocketAddr, faults: NetworkFaults, seed: u64) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&connections);
        // Ends with the process of the test.
        thread::spawn(move || {
            let mut rng = Rng::with_seed(seed);
            for client in listener.incoming() {
                let (Ok(client), Ok(server)) = (client, TcpStream::connect(to)) else { continue };
                count.fetch_add(1, Ordering::Relaxed);
                let (client, server) = (Arc::new(client), Arc::new(server));
                // The direction to close is random.
                let closes_server_side = rng.bool();
                for (from, to, to_server) in [(&client, &server, true), (&server, &client, false)] {
                    let left = match faults {
                        NetworkFaults::Cuts { within } => rng.u64(..within),
                        NetworkFaults::HalfCloses { .. } if closes_server_side != to_server => u64::MAX,
                        // Receivers send few bytes.
                        NetworkFaults::HalfCloses { within } => {
                            rng.u64(..if to_server { 2000 } else { within })
                        }
                        NetworkFaults::Dribbles => u64::MAX,
                    };
                    let (from, to) = (Arc::clone(from), Arc::clone(to));
                    let rng = rng.fork();
                    thread::spawn(move || carry(&from, &to, faults, left, rng));
                }
            }
        });
        Proxy { address, connections }
    }

    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }
}

/// With `Cuts`, the end of one direction ends the other.
fn carry(mut from: &TcpStream, mut to: &TcpStream, faults: NetworkFaults, mut left: u64, mut rng: Rng) {
    let mut buffer = [0; 16 << 10];
    while left > 0 {
        let most = match faults {
            NetworkFaults::Dribbles => rng.usize(1..300),
            _ => buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX)),
        };
        match from.read(&mut buffer[..most]) {
            Ok(count) if count > 0 && to.write_all(&buffer[..count]).is_ok() => left -= count as u64,
            _ => break,
        }
        if matches!(faults, NetworkFaults::Dribbles) && rng.u8(..200) == 0 {
            thread::sleep(Duration::from_millis(2));
        }
    }
    let _ = match faults {
        NetworkFaults::Cuts { .. } => from.shutdown(Shutdown::Both).and(to.shutdown(Shutdown::Both)),
        NetworkFaults::HalfCloses { .. } | NetworkFaults::Dribbles => to.shutdown(Shutdown::Write),
    };
}
