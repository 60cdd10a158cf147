//! What one connection uses of the node's budget, and when it has to release some of it or be closed.
//!
//! Owns the connection's permit, its count of bytes, and the permission for a large batch. Updated after each call of `work`:
//! it counts what the peer makes the node hold, and limits how much more the peer may add. One call of `work` adds at most one
//! read and one output buffer to what is counted.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::conn::Connection;
use netchan_proto::limits::{
    CONNECTION_COST, CREDIT_WINDOW, HOLD_BYTES, HOLD_TIME, LARGE_TIME, MAX_READ, STREAM_COST,
};

use crate::core::budget::{Budget, ConnectionPermit, LargeBatchPermit, MemoryWait, Reservation, Waiter};
use crate::wake::DriverWaker;

/// After this time, data that does not move is stalled: what was read from the disk is released. Also how often the connection
/// checks whether others need its memory.
const STALL_TIME: Duration = Duration::from_secs(1);
/// How often a connection that waits for memory checks whether there is some.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The output buffer may have one part in so many of a connection's share: its bytes cannot be released.
const OUTPUT_SHARE: usize = 4;
/// A large batch that moves gets a second more for each so many bytes. Other traffic must not keep its permit forever.
const SLOWEST_RATE: usize = 2 << 10;
/// In microseconds: the time after which traffic does not count for the transfer rate any more.
const SECOND: u64 = 1_000_000;

/// What one connection uses of the node's budget.
#[derive(Debug)]
pub(super) struct ConnectionBudget {
    node: Budget,
    waiter: Arc<Waiter>,
    reservation: Reservation,
    permit: Option<ConnectionPermit>,
    /// The permission for a large batch, and since when.
    large: Option<(LargeBatchPermit, Instant)>,
    /// It is queued for the permission for a large batch.
    wants_large: bool,
    /// The batches that have begun to arrive need more memory than its share, so that it needs that permission for them.
    is_starved: bool,
    /// It has the permission, but holds too much beside that batch to read on while other connections have theirs.
    is_crowded: bool,
    memory_wait: Option<MemoryWait>,
    /// The node holds data for the peer.
    has_data: bool,
    /// When the data last moved by [`HOLD_BYTES`], and the connection's traffic by then.
    moved: (Instant, u64),
    /// The transfer rate, in bytes per second.
    rate: u64,
    /// When the rate was last updated, and the connection's traffic by then.
    rated: (Instant, u64),
    updated: Instant,
}

/// What the streams of a connection use.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// The number of streams and jobs.
    pub(super) streams: usize,
    /// Bytes of the patterns of streams that watch, and of the regular expressions in filters.
    pub(super) patterns: usize,
    /// Bytes that were published and are not in a log yet.
    pub(super) unappended: usize,
    /// They are parts of batches whose rest has yet to come.
    pub(super) awaits_input: bool,
    /// Bytes of jobs and results that are to be sent.
    pub(super) queued: usize,
    /// Bytes that were read from logs and are not sent yet. They have reservations of their own.
    pub(super) read: usize,
    /// A stream waits for memory to read its log.
    pub(super) lacks_read_memory: bool,
}

impl ConnectionBudget {
    pub(super) fn new(node: &Budget, driver: &Arc<DriverWaker>, now: Instant) -> ConnectionBudget {
        ConnectionBudget {
            waiter: Waiter::new(driver),
            reservation: node.reserve(0),
            node: node.clone(),
            permit: None,
            large: None,
            wants_large: false,
            is_starved: false,
            is_crowded: false,
            memory_wait: None,
            has_data: false,
            moved: (now, 0),
            rate: 0,
            rated: (now, 0),
            updated: now,
        }
    }

    /// The node's budget.
    pub(super) fn node(&self) -> &Budget {
        &self.node
    }

    pub(super) fn waiter(&self) -> &Arc<Waiter> {
        &self.waiter
    }

    /// Keeps the connection's permit. `driver` is woken when it is revoked.
    pub(super) fn set_permit(&mut self, permit: ConnectionPermit, driver: &Arc<DriverWaker>) {
        permit.wake_when_revoked(driver);
        self.permit = Some(permit);
    }

    pub(super) fn handshake_done(&self) {
        if let Some(permit) = &self.permit {
            permit.handshake_done();
        }
    }

    /// Whether the permit was revoked, because the handshake takes too long while others wait for theirs.
    pub(super) fn is_permit_revoked(&self) -> bool {
        self.permit.as_ref().is_some_and(ConnectionPermit::is_revoked)
    }

    /// The connection's transfer rate, in bytes per second.
    pub(super) fn rate(&self) -> u64 {
        self.rate
    }

    /// Updates the transfer rate, and whether data moves. Returns the bytes that wait on this connection, in either direction.
    pub(super) fn observe(&mut self, connection: &mut Connection, unappended: usize, now: Instant) -> usize {
        let waiting = unappended + connection.unparsed() + connection.unsent();
        let traffic = connection.traffic();
        let traffic = traffic.bytes_in + traffic.bytes_out;
        if waiting == 0 || traffic - self.moved.1 >= HOLD_BYTES as u64 {
            self.moved = (now, traffic);
        }
        let (then, before) = std::mem::replace(&mut self.rated, (now, traffic));
        let passed = u64::try_from(now.since(then).as_micros()).unwrap_or(u64::MAX).min(SECOND);
        self.rate = self.rate - self.rate / 1000 * passed / (SECOND / 1000) + (traffic - before);
        waiting
    }

    /// Counts one more stream that watches, with a pattern of so many bytes. At once, so that many requests in one read cannot
    /// pass the limit.
    pub(super) fn add_watcher(&mut self, pattern: usize) {
        self.reservation.add(STREAM_COST + pattern);
    }

    /// Counts what the connection uses now, and limits how much more the peer may add. Returns whether the streams that wait for the
    /// permission for a large batch have to ask again.
    pub(super) fn update(&mut self, connection: &mut Connection, usage: Usage, now: Instant) -> bool {
        self.updated = now;
        if connection.is_ready()
            && !connection.is_trusted()
            && let Some(permit) = &mut self.permit
        {
            permit.count_as_remote();
        }
        let waiting = self.observe(connection, usage.unappended + usage.queued, now);
        // The large batch is counted by its own permit.
        let large = self.large.as_ref().map_or(0, |(permit, _)| permit.bytes());
        let streams = STREAM_COST * usage.streams + usage.patterns;
        self.reservation.set(streams + waiting.saturating_sub(large).saturating_sub(CONNECTION_COST));
        self.has_data = waiting + usage.read > 0;
        let share = self.node.share(self.rate);
        let must_ask_again = self.update_starved(usage, share, now);
        // Without a limit on reading, each of several connections could fill the windows of all its other streams.
        let is_beyond = !self.is_starved && usage.unappended > large + share;
        self.is_crowded = is_beyond && self.large.as_ref().is_some_and(|(permit, _)| !permit.is_alone());
        let receives_large = self.large.is_some() && !self.is_crowded;
        connection.limit(if receives_large { MAX_READ } else { share }, share / OUTPUT_SHARE);
        // A batch that waits for its permit has filled a window. The other streams, and PING, come behind it.
        let waiting =
            if self.wants_large && self.node.is_plentiful() { 2 * CREDIT_WINDOW as usize } else { 0 };
        connection.pause(usage.unappended > share + waiting && !receives_large);
        if self.is_stalled(now) {
            connection.outbound().compact();
        }
        // Who waits for the permission needs nobody's memory.
        let wants_memory = (connection.wants_memory() && !self.wants_large) || usage.lacks_read_memory;
        if wants_memory != self.memory_wait.is_some() {
            self.memory_wait = wants_memory.then(|| self.node.wait_for_memory());
        }
        must_ask_again
    }

    /// A batch that fits in the window can be larger than the share. Reading would stop in the middle of it, for ever: one connection
    /// at a time may continue. Returns whether streams that wait for the permission have to ask again:
    /// it was given up, or has come for fewer bytes.
    fn update_starved(&mut self, usage: Usage, share: usize, now: Instant) -> bool {
        let limit = if self.is_starved { share / 2 } else { share };
        if usage.awaits_input && usage.unappended > limit {
            if self.is_starved && self.is_large_overdue(now) {
                self.release_large(); // another one gets it before the next update asks again
                return false;
            }
            let has_waited = self.wants_large;
            if self.large.is_none() {
                self.is_starved = true;
                self.ask_for_large(usage.unappended, now);
                return has_waited && self.large.is_some();
            }
            return false;
        }
        let was_starved = std::mem::take(&mut self.is_starved);
        if was_starved {
            self.release_large();
        }
        was_starved
    }

    /// Whether the node holds data for the peer that has not moved for a while.
    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        self.has_data && now.since(self.moved.0) >= STALL_TIME
    }

    /// Whether the connection has to be closed: its data has not moved for too long, and others need the memory.
    pub(super) fn must_close(&self) -> bool {
        self.has_data && self.updated.since(self.moved.0) >= HOLD_TIME && self.node.must_close_some()
    }

    /// The connection is being closed.
    pub(super) fn close(&mut self) {
        self.reservation.start_release();
        self.memory_wait = None;
        self.node.leave(&self.waiter);
    }

    /// Gets the permission for a batch of `bytes`, larger than any window, or queues for it.
    pub(super) fn take_large(&mut self, bytes: usize, now: Instant) -> bool {
        if std::mem::take(&mut self.is_starved) {
            self.large = None; // it was for fewer bytes
        }
        if self.large.is_none() {
            self.ask_for_large(bytes, now);
        }
        self.large.is_some()
    }

    fn ask_for_large(&mut self, bytes: usize, now: Instant) {
        self.large = self.node.take_large(bytes, self.is_starved, &self.waiter).map(|permit| (permit, now));
        self.wants_large = self.large.is_none();
    }

    /// The large batch is complete, or was given up.
    pub(super) fn release_large(&mut self) {
        self.large = None;
        self.stop_waiting_for_large();
    }

    /// Leaves the queue for a large batch: the publisher that waited may be gone. Others that wait ask again.
    pub(super) fn stop_waiting_for_large(&mut self) {
        if std::mem::take(&mut self.wants_large) {
            self.node.leave_large(&self.waiter);
        }
    }

    /// Whether it is queued for the permission for a large batch.
    pub(super) fn wants_large(&self) -> bool {
        self.wants_large
    }

    /// Returns true if its large batch has stalled while others wait to send theirs.
    pub(super) fn is_large_overdue(&self, now: Instant) -> bool {
        let Some((permit, since)) = &self.large else { return false };
        let extra = if self.is_starved { 0 } else { permit.bytes() / SLOWEST_RATE };
        let moved = self.moved.0.clamp(*since, since.plus(Duration::from_secs(extra as u64)));
        now.since(moved) >= LARGE_TIME && (self.is_crowded || self.node.is_large_wanted())
    }

    /// When to [`update`](Self::update) next, if nothing else happens.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let interval = if self.memory_wait.is_some() { MEMORY_POLL_INTERVAL } else { STALL_TIME };
        let has_deadline = self.has_data || self.memory_wait.is_some() || self.wants_large;
        has_deadline.then(|| self.updated.plus(interval))
    }
}

impl Drop for ConnectionBudget {
    fn drop(&mut self) {
        self.node.leave(&self.waiter);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::budget::Limits;

    /// NC-LIM-014
    #[test]
    fn connections_whose_batches_exceed_their_shares_get_the_permission_in_turn() {
        let node = Budget::new(Limits::default());
        let mut budgets = [0, 1].map(|_| ConnectionBudget::new(&node, &Arc::default(), Instant(0)));
        let part = Usage { unappended: 900_000, awaits_input: true, ..Usage::default() };
        let mut update =
            |at: usize, now| (budgets[at].update_starved(part, 800_000, now), budgets[at].large.is_some());
        assert_eq!(update(0, Instant(0)), (false, true));
        assert_eq!(update(1, Instant(0)), (false, false));
        let late = Instant(0).plus(LARGE_TIME);
        assert_eq!(update(0, late), (false, false), "it has had its time");
        assert_eq!(update(1, late), (true, true), "its streams may have waited too");
        assert_eq!(update(0, late), (false, false));
        // The batch is complete.
        assert!(budgets[1].update_starved(Usage::default(), 800_000, late) && budgets[1].large.is_none());
    }
}
