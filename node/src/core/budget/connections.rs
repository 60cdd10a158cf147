//! Limits on the number of connections.
//!
//! Peers that cannot authenticate must not keep out those that can: when too many connections are in their handshake, the
//! oldest of them is closed, and an honest one needs only one round trip. One address cannot take all connections, and
//! those through the socket in the data directory are counted apart.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use super::limits::Limits;
use crate::sync::Mutex;
use crate::wake::{DriverWaker, lock};

/// What a peer is told whose permit is revoked.
pub(crate) const TOO_MANY_HANDSHAKES: &str =
    "too many handshakes at once, and this one has taken the longest; try again later";

/// Why a connection was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejected {
    /// The node has as many connections as allowed.
    #[error("this node has as many connections as it may; try again later")]
    Full,
    /// The node has as many connections from one address as allowed.
    #[error("this node has as many connections from this address as it may; try again later")]
    Address,
}

/// The connections of one node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectionSlots(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    /// Connections that did not come through the socket in the data directory.
    remote: usize,
    trusted: usize,
    by_address: HashMap<IpAddr, usize>,
    /// Connections whose handshake is not done.
    unproven: usize,
    /// Those, oldest first, and some whose handshake is done by now.
    candidates: VecDeque<Weak<State>>,
}

/// The handshake of one connection, and the driver to wake when its permit is revoked.
#[derive(Debug, Default)]
struct State {
    stage: AtomicU8,
    driver: OnceLock<Arc<DriverWaker>>,
}

const UNPROVEN: u8 = 0;
const PROVEN: u8 = 1;
const REVOKED: u8 = 2;

/// Permission for one connection, released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    slots: ConnectionSlots,
    from: Option<IpAddr>,
    trusted: bool,
    state: Arc<State>,
}

impl ConnectionSlots {
    pub(crate) fn admit(
        &self,
        limits: &Limits,
        from: Option<IpAddr>,
        trusted: bool,
    ) -> Result<ConnectionPermit, Rejected> {
        let mut table = lock(&self.0);
        let table = &mut *table;
        let count = if trusted { &mut table.trusted } else { &mut table.remote };
        if *count >= limits.connections {
            return Err(Rejected::Full);
        }
        let from = from.map(network);
        if let Some(from) = from {
            let same = table.by_address.entry(from).or_default();
            if *same >= limits.per_address {
                return Err(Rejected::Address);
            }
            *same += 1;
        }
        *count += 1;
        let state = Arc::new(State::default());
        if !trusted {
            if table.unproven >= limits.unproven {
                table.revoke_oldest();
            }
            table.unproven += 1;
            table.candidates.push_back(Arc::downgrade(&state));
            if table.candidates.len() > limits.unproven.max(16).saturating_mul(2) {
                table.candidates.retain(|state| state.upgrade().is_some_and(|state| state.is(UNPROVEN)));
            }
        }
        Ok(ConnectionPermit { slots: self.clone(), from, trusted, state })
    }
}

/// The network that an address is counted for: whoever has one IPv6 address has all that differ in the last 64 bits.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

impl Table {
    fn revoke_oldest(&mut self) {
        let unproven = |state: Weak<State>| state.upgrade().filter(|state| state.is(UNPROVEN));
        if let Some(oldest) = std::iter::from_fn(|| self.candidates.pop_front()).find_map(unproven) {
            oldest.stage.store(REVOKED, Ordering::Release);
            self.unproven -= 1;
            if let Some(driver) = oldest.driver.get() {
                driver.wake();
            }
        }
    }
}

impl State {
    fn is(&self, stage: u8) -> bool {
        self.stage.load(Ordering::Acquire) == stage
    }
}

impl ConnectionPermit {
    /// Wakes `driver` when the permit is revoked.
    pub(crate) fn wake_when_revoked(&self, driver: &Arc<DriverWaker>) {
        let _ = self.state.driver.set(Arc::clone(driver));
        if self.is_revoked() {
            driver.wake();
        }
    }

    /// Records that the handshake is done: the permit is not revoked any more.
    pub(crate) fn handshake_done(&self) {
        let mut table = lock(&self.slots.0);
        if !self.trusted && self.state.is(UNPROVEN) {
            self.state.stage.store(PROVEN, Ordering::Release);
            table.unproven -= 1;
        }
    }

    /// Counts a connection through the socket in the data directory as one from elsewhere: a program of this machine passes on what
    /// a peer of its own sends, and limits how many there are.
    pub(crate) fn count_as_remote(&mut self) {
        if std::mem::take(&mut self.trusted) {
            let mut table = lock(&self.slots.0);
            self.state.stage.store(PROVEN, Ordering::Release);
            table.trusted -= 1;
            table.remote += 1;
        }
    }

    /// Whether the connection has to be closed, because its handshake took longest while others wait for theirs.
    pub(crate) fn is_revoked(&self) -> bool {
        self.state.is(REVOKED)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.handshake_done(); // a connection that is gone is not in its handshake
        let mut table = lock(&self.slots.0);
        let table = &mut *table;
        let count = if self.trusted { &mut table.trusted } else { &mut table.remote };
        *count -= 1;
        if let Some(from) = &self.from
            && let Some(same) = table.by_address.get_mut(from)
        {
            *same -= 1;
            if *same == 0 {
                table.by_address.remove(from);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));
    const THERE: Option<IpAddr> = Some(IpAddr::V6(std::net::Ipv6Addr::LOCALHOST));

    /// Slots with small limits.
    #[derive(Default)]
    struct Small(ConnectionSlots);

    impl Small {
        fn admit(&self, from: Option<IpAddr>, trusted: bool) -> Result<ConnectionPermit, Rejected> {
            let limits = Limits { connections: 10, unproven: 3, per_address: 6, ..Limits::default() };
            self.0.admit(&limits, from, trusted)
        }

        /// Admits a connection that completes its handshake at once.
        fn admit_proven(&self, from: Option<IpAddr>) -> Result<ConnectionPermit, Rejected> {
            self.admit(from, false).inspect(ConnectionPermit::handshake_done)
        }
    }

    /// NC-LIM-009
    #[test]
    fn connections_are_limited_in_total_and_per_address() {
        let slots = Small::default();
        let mut here: Vec<ConnectionPermit> = (0..6).map(|_| slots.admit_proven(HERE).unwrap()).collect();
        assert_eq!(slots.admit_proven(HERE).unwrap_err(), Rejected::Address);
        let there: Vec<ConnectionPermit> = (0..4).map(|_| slots.admit_proven(THERE).unwrap()).collect();
        assert_eq!(slots.admit_proven(THERE).unwrap_err(), Rejected::Full);
        let through_the_socket: Vec<ConnectionPermit> =
            (0..10).map(|_| slots.admit(None, true).unwrap()).collect();
        assert!(slots.admit(None, true).is_err());
        here.pop();
        assert!(slots.admit_proven(THERE).is_ok());
        drop((here, there, through_the_socket));
        assert!(lock(&slots.0.0).by_address.is_empty());
    }

    /// NC-LIM-009, NC-HSK-033
    #[test]
    fn connections_that_a_program_passes_on_leave_room_for_those_of_this_machine() {
        let slots = Small::default();
        let mut passed_on: Vec<ConnectionPermit> =
            (0..10).map(|_| slots.admit(None, true).unwrap()).collect();
        assert!(slots.admit(None, true).is_err());
        passed_on.iter_mut().for_each(ConnectionPermit::count_as_remote);
        let own = slots.admit(None, true).unwrap();
        assert_eq!(slots.admit_proven(HERE).unwrap_err(), Rejected::Full);
        drop((passed_on, own));
        let table = lock(&slots.0.0);
        assert_eq!((table.trusted, table.remote, table.unproven), (0, 0, 0));
    }

    /// NC-LIM-009
    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        let slots = Small::default();
        let at = |last: &str| Some(last.parse().unwrap());
        let hosts: Vec<ConnectionPermit> =
            (0..6).map(|host| slots.admit_proven(at(&format!("2001:db8::{host}"))).unwrap()).collect();
        assert_eq!(slots.admit_proven(at("2001:db8::ffff:0:0:9")).unwrap_err(), Rejected::Address);
        assert!(slots.admit_proven(at("2001:db8:0:1::")).is_ok());
        drop(hosts);
        assert!(lock(&slots.0.0).by_address.is_empty());
    }

    /// NC-LIM-010
    #[test]
    fn too_many_handshakes_revoke_only_the_oldest_of_them() {
        let slots = Small::default();
        let known = slots.admit_proven(HERE).unwrap();
        let mut waiting: Vec<ConnectionPermit> = (0..3).map(|_| slots.admit(THERE, false).unwrap()).collect();
        assert!(!waiting.iter().any(ConnectionPermit::is_revoked));
        waiting.push(slots.admit(THERE, false).unwrap());
        assert_eq!(
            waiting.iter().map(ConnectionPermit::is_revoked).collect::<Vec<_>>(),
            [true, false, false, false]
        );
        waiting[1].handshake_done();
        waiting.push(slots.admit(THERE, false).unwrap());
        assert!(!waiting[2].is_revoked(), "a completed handshake had made room");
        drop(waiting.remove(0));
        waiting.push(slots.admit(THERE, false).unwrap());
        assert!(waiting[1].is_revoked() && !waiting[0].is_revoked() && !known.is_revoked());
        drop((waiting, known));
        assert_eq!(lock(&slots.0.0).unproven, 0);
    }

    #[test]
    fn connections_that_are_gone_leave_nothing_behind() {
        let slots = Small::default();
        for _ in 0..1000 {
            drop(slots.admit(HERE, false).unwrap());
        }
        let table = lock(&slots.0.0);
        assert!(table.candidates.len() <= 32 && table.unproven == 0 && table.remote == 0);
    }
}
