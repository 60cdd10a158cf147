//! Ends served connections whose peers' machines have vanished while data was on its way to them.
//!
//! [`Keepalive`](crate::driver::Keepalive) notices that only on idle connections; with unacknowledged data the operating
//! system goes on trying for a quarter of an hour. A PING does not help: a receiver answers none while its program works on a
//! record. Linux lists in `/proc/self/net/tcp` how often it has sent in vain. That number is zero for a peer whose machine
//! responds, also if the program reads nothing and its window is closed. On other systems nothing is done.

use std::collections::HashSet;
use std::future::{Future, poll_fn};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use netchan_proto::Instant;

use crate::sync::Mutex;
use crate::wake::lock;

/// The tables of IPv4 and IPv6 connections.
const TABLES: [&str; 2] = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];
/// Retransmissions, or probes of a closed window, that make a connection suspicious. One may just have been sent.
const IN_VAIN: u32 = 2;

/// The served TCP connections of a node.
#[derive(Debug, Default)]
pub(super) struct PeerWatch {
    peers: Mutex<Vec<Peer>>,
}

#[derive(Debug)]
struct Peer {
    address: SocketAddr,
    connection: Weak<Connection>,
    /// Since when nothing was acknowledged.
    silent_since: Option<Instant>,
}

/// What a connection's task waits for besides its stream.
#[derive(Debug, Default)]
struct Connection {
    is_lost: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

impl Connection {
    fn end(&self) {
        self.is_lost.store(true, Ordering::Release);
        if let Some(waker) = lock(&self.waker).take() {
            waker.wake();
        }
    }
}

impl PeerWatch {
    /// Ends all connections.
    pub(super) fn end_all(&self) {
        lock(&self.peers)
            .iter()
            .filter_map(|peer| peer.connection.upgrade())
            .for_each(|connection| connection.end());
    }

    /// Runs `served` until it ends or the peer has vanished. Returns it, and whether it is the first connection: then
    /// [`check`](Self::check) is to be called from time to time until it returns false.
    pub(super) fn watch<F: Future<Output = ()> + Send>(
        &self,
        peer: SocketAddr,
        served: F,
    ) -> (impl Future<Output = ()> + Send + use<F>, bool) {
        let connection = Arc::new(Connection::default());
        let mut peers = lock(&self.peers);
        let is_first = peers.is_empty();
        // Only Linux has the checks that remove closed connections. The spare room keeps these sweeps rare.
        if peers.len() == peers.capacity() {
            peers.retain(|peer| peer.connection.strong_count() > 0);
            let open = peers.len();
            peers.reserve(open);
        }
        let address = canonical(peer);
        peers.push(Peer { address, connection: Arc::downgrade(&connection), silent_since: None });
        let mut served = Box::pin(served);
        let watched = async move {
            poll_fn(|cx| {
                let mut waker = lock(&connection.waker);
                if waker.as_ref().is_none_or(|waker| !waker.will_wake(cx.waker())) {
                    *waker = Some(cx.waker().clone());
                }
                drop(waker);
                if connection.is_lost.load(Ordering::Acquire) {
                    Poll::Ready(())
                } else {
                    served.as_mut().poll(cx)
                }
            })
            .await;
        };
        (watched, is_first)
    }

    /// Ends the connections that were accepted on `port` and whose peers have acknowledged nothing for `limit`. Returns whether
    /// there are any connections. Blocks.
    pub(super) fn check(&self, port: u16, now: Instant, limit: Duration) -> bool {
        let tables = TABLES.map(|path| std::fs::read_to_string(path).unwrap_or_default());
        self.check_tables(&tables.concat(), port, now, limit)
    }

    fn check_tables(&self, tables: &str, port: u16, now: Instant, limit: Duration) -> bool {
        let silent: HashSet<SocketAddr> = tables.lines().filter_map(|line| silent_peer(line, port)).collect();
        let mut peers = lock(&self.peers);
        peers.retain_mut(|peer| {
            let Some(connection) = peer.connection.upgrade() else { return false };
            if !silent.contains(&peer.address) {
                peer.silent_since = None;
            } else if now.since(*peer.silent_since.get_or_insert(now)) >= limit {
                tracing::info!(peer = %peer.address, "the peer's machine does not respond: closing its connection");
                connection.end();
                return false;
            }
            true
        });
        !peers.is_empty()
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The peer in a line of the table, if the connection is one of this port and its last segments were sent in vain.
fn silent_peer(line: &str, port: u16) -> Option<SocketAddr> {
    // sl, local address, remote address, state, queues, timer, retransmissions, user, unanswered probes
    let fields: Vec<&str> = line.split_whitespace().take(9).collect();
    let [_, local, remote, _, _, _, retransmissions, _, probes] = fields[..] else { return None };
    let is_silent =
        u32::from_str_radix(retransmissions, 16).ok()? >= IN_VAIN || probes.parse::<u32>().ok()? >= IN_VAIN;
    if !is_silent || address(local)?.port() != port {
        return None;
    }
    address(remote).map(canonical)
}

/// `0100007F:1F90`: words of the address in the machine's byte order, and the port.
fn address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let ip = match ip.len() {
        8 => IpAddr::V4(Ipv4Addr::from(word(0)?)),
        32 => {
            let mut bytes = [0; 16];
            for (part, at) in bytes.as_chunks_mut().0.iter_mut().zip([0, 8, 16, 24]) {
                *part = word(at)?;
            }
            IpAddr::V6(Ipv6Addr::from(bytes))
        }
        _ => return None,
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use std::future::pending;
    use std::pin::pin;
    use std::task::Context;

    use super::*;

    /// A connection from 10.0.0.2:40000 to port 4747 with so many retransmissions and probes.
    fn table(retransmissions: u32, probes: u32) -> String {
        format!(
            "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
             0: 0100000A:128B 0200000A:9C40 01 00000005:00000000 01:00000014 {retransmissions:08X}     0 {probes:8} 7 2 0\n"
        )
    }

    fn at(second: u64) -> Instant {
        Instant::default().plus(Duration::from_secs(second))
    }

    #[test]
    fn a_connection_ends_when_its_peer_has_acknowledged_nothing_for_the_limit() {
        let limit = Duration::from_secs(25);
        for (retransmissions, probes) in [(3, 0), (0, 3)] {
            let watch = PeerWatch::default();
            let (served, is_first) = watch.watch("[::ffff:10.0.0.2]:40000".parse().unwrap(), pending());
            let (mut served, mut cx) = (pin!(served), Context::from_waker(Waker::noop()));
            assert!(is_first && served.as_mut().poll(&mut cx).is_pending());
            let mut check = |table: &str, port, second| {
                let goes_on = watch.check_tables(table, port, at(second), limit);
                assert_eq!(served.as_mut().poll(&mut cx).is_pending(), goes_on);
                goes_on
            };
            let silent = table(retransmissions, probes);
            assert!(check(&silent, 4747, 0) && check(&silent, 4747, 24));
            // It has responded, so that the time begins anew.
            assert!(check(&table(0, 0), 4747, 25) && check(&silent, 4747, 30) && check(&silent, 4747, 54));
            assert!(check(&silent, 4748, 56), "another port");
            assert!(check(&silent, 4747, 60) && !check(&silent, 4747, 85));
        }
    }

    #[test]
    fn closed_connections_are_forgotten_without_checks() {
        let (watch, peer) = (PeerWatch::default(), "10.0.0.2:40000".parse().unwrap());
        let _open = watch.watch(peer, pending());
        (0..10_000).for_each(|_| drop(watch.watch(peer, pending())));
        let peers = lock(&watch.peers);
        assert!(peers.len() < 16 && peers[0].connection.strong_count() == 1);
    }

    #[test]
    fn ipv6_addresses_are_read() {
        let found = address("B80D0120000000000000000001000000:128B");
        assert_eq!(found, Some("[2001:db8::1]:4747".parse().unwrap()));
        assert_eq!(address("0100007F"), None);
        assert_eq!(address("010000é:1"), None);
    }
}
