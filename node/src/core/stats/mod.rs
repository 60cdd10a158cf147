//! What a node counts while it works, and reports in its status.
//!
//! Counting must not slow down records: each connection counts in memory of its own ([`ConnectionStats`]), and a report adds
//! up the counters of all connections. A connection that ends adds its counters to a total. The store has counters of its own.
//!
//! | file | owns |
//! |---|---|
//! | `counters` | one counter, and the counters of a connection |
//! | `readers` | the list of streams that read and publish, with their positions |
//! | `accepted` | accepted and rejected connections |

mod accepted;
mod counters;
mod readers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netchan_proto::wire::{Counter, ReaderKind, Readers, ReadersReply};
use netchan_proto::{ChannelName, NodeId, Timestamp};

pub(crate) use self::accepted::AcceptStats;
pub(crate) use self::counters::ConnectionCounters;
use self::readers::StreamList;
pub(crate) use self::readers::{ListedStream, SentBatches, StreamProgress};
use crate::sync::Mutex;
use crate::wake::lock;

/// The counters of one node.
#[derive(Debug)]
pub(crate) struct Stats {
    started: Timestamp,
    accepts: AcceptStats,
    last_id: AtomicU64,
    connections: Mutex<BTreeMap<u64, Arc<Connection>>>,
    /// The sum of all connections that have ended.
    ended: ConnectionCounters,
    streams: Arc<StreamList>,
}

/// What is counted for one open connection, in cache lines that no other connection writes to.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Connection {
    is_proven: AtomicBool,
    counters: ConnectionCounters,
}

impl Stats {
    pub(crate) fn new(started: Timestamp) -> Stats {
        Stats {
            started,
            accepts: AcceptStats::default(),
            last_id: AtomicU64::new(0),
            connections: Mutex::default(),
            ended: ConnectionCounters::default(),
            streams: Arc::default(),
        }
    }

    /// When the node was created.
    pub(crate) fn started(&self) -> Timestamp {
        self.started
    }

    /// Counts of accepted and rejected connections.
    pub(crate) fn accepts(&self) -> &AcceptStats {
        &self.accepts
    }

    /// The counters of a new connection.
    pub(crate) fn connection(self: &Arc<Self>) -> ConnectionStats {
        self.accepts.accepted.add(1);
        let connection = Arc::new(Connection::default());
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        lock(&self.connections).insert(id, Arc::clone(&connection));
        ConnectionStats { stats: Arc::clone(self), id, connection }
    }

    /// A page of the streams that read and publish. May wait for the disk.
    pub(crate) fn readers(&self, asked: &Readers, limit: usize, now: Timestamp) -> ReadersReply {
        self.streams.page(asked, limit, now)
    }

    pub(crate) fn workers(&self) -> Vec<u64> {
        self.streams.workers()
    }

    /// The values of all counters.
    pub(crate) fn values(&self) -> Vec<(Counter, u64)> {
        let mut values: Vec<(Counter, u64)> =
            self.accepts.each().map(|(counter, count)| (counter, count.get())).collect();
        let mut sums: Vec<(Counter, u64)> =
            ConnectionCounters::default().each().map(|(counter, _)| (counter, 0)).collect();
        {
            let connections = lock(&self.connections);
            let is_unproven = |connection: &&Arc<Connection>| !connection.is_proven.load(Ordering::Relaxed);
            let unproven = connections.values().filter(is_unproven).count();
            values.push((Counter::CONNECTIONS_OPEN, connections.len() as u64));
            values.push((Counter::CONNECTIONS_UNPROVEN, unproven as u64));
            self.ended.add_to(&mut sums);
            connections.values().for_each(|connection| connection.counters.add_to(&mut sums));
        }
        values.extend(sums);
        let (readers, publishers) = self.streams.counts();
        values.push((Counter::READERS, readers));
        values.push((Counter::PUBLISHERS, publishers));
        values
    }
}

/// The counters of one connection, which is open while this lives.
#[derive(Debug)]
pub(crate) struct ConnectionStats {
    stats: Arc<Stats>,
    id: u64,
    connection: Arc<Connection>,
}

impl ConnectionStats {
    /// The node's counters.
    pub(crate) fn node(&self) -> &Stats {
        &self.stats
    }

    /// Records that the handshake is done.
    pub(crate) fn handshake_done(&self) {
        self.connection.is_proven.store(true, Ordering::Relaxed);
        self.stats.accepts.proven.add(1);
    }

    /// Lists a stream of the peer, which is `node` and connects from `peer`.
    pub(crate) fn list_stream(
        &self,
        kind: ReaderKind,
        channel: &ChannelName,
        (node, peer): (NodeId, &Arc<str>),
        since: Timestamp,
    ) -> ListedStream {
        match kind {
            ReaderKind::Reads => self.readers_opened.add(1),
            ReaderKind::Publishes => self.publishers_opened.add(1),
        }
        self.stats.streams.add(kind, channel, (node, peer), since)
    }
}

impl std::ops::Deref for ConnectionStats {
    type Target = ConnectionCounters;

    fn deref(&self) -> &ConnectionCounters {
        &self.connection.counters
    }
}

impl Drop for ConnectionStats {
    fn drop(&mut self) {
        // Under the lock, or a report that is being made would count the connection twice or not at all.
        let mut connections = lock(&self.stats.connections);
        self.stats.ended.add(&self.connection.counters);
        connections.remove(&self.id);
    }
}
