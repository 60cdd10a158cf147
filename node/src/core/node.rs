//! A node: its identity, its store, its tokens, and what its connections share.
//!
//! Owns what can be done with the channels of this machine without a connection. All of that may block on the disk.
//! Peers are served by [`Served`](crate::Served).

mod bucket;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use netchan_proto::limits::{MAX_READERS, MAX_WINDOW, PEER_TIMEOUT, PING_INTERVAL};
use netchan_proto::wire::{
    Counter, CursorInfo, Cursors, GroupsReply, ListMembers, MembersReply, NodeStatus, QueuesReply, Readers,
    ReadersReply,
};
use netchan_proto::{
    ChannelName, Content, LogId, LogInfo, NodeId, Offset, Partitions, Permissions, Rights, Roles, Settings,
    Timestamp, Token,
};
use netchan_store::bucket::{BucketMode, BucketRole, Replica};
use netchan_store::{Log, LogError, LogOptions, Standby, Store, StoreError};

use crate::core::budget::Budget;
use crate::core::cluster::Cluster;
use crate::core::config::NodeConfig;
use crate::core::defaults::Defaults;
use crate::core::groups::Groups;
use crate::core::job_clock::JobClock;
use crate::core::options::check_keys;
use crate::core::random::Random;
use crate::core::receivers::ReceiverRegistry;
use crate::core::spare_port::SparePort;
use crate::core::stats::Stats;
use crate::core::tally::Tally;
use crate::core::tokens::{AcceptedTokens, CurrentTokens, Tokens};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::target::Names;
use crate::wake::{DriverWaker, lock};

/// The program's name and version, as a node's status reports it.
const VERSION: &str = concat!("netchan ", env!("CARGO_PKG_VERSION"));

/// What all connections of one node share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct NodeCore(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    id: NodeId,
    config: NodeConfig,
    tokens: Arc<CurrentTokens>,
    random: Random,
    stats: Arc<Stats>,
    budget: Budget,
    shutdown: Mutex<Shutdown>,
    is_stopping: AtomicBool,
    dismisses_workers: AtomicBool,
    remote_workers: Tally,
    connections: Tally,
    /// Its listener passes connections on to the program that holds the data directory.
    passes_on: AtomicBool,
    registries: Mutex<ReceiverRegistries>,
    cluster: Mutex<Option<Cluster>>,
    groups: Groups,
    job_clock: JobClock,
    spare_port: Arc<SparePort>,
    links: LinkSettings,
    defaults: Defaults,
    replica: OnceLock<(BucketMode, Arc<Replica>)>,
}

/// The settings of a node's connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkSettings {
    /// How soon its clients notice that another node is silent.
    pub(crate) peer_timeout: Duration,
    /// The silence that its clients ask for between two PINGs.
    pub(crate) heartbeat: Option<Duration>,
    pub(crate) max_window: u64,
}

/// The receivers of each log that is read, or sent to.
#[derive(Debug, Default)]
struct ReceiverRegistries {
    by_log: BTreeMap<[u8; 16], Weak<ReceiverRegistry>>,
    /// The size at which entries that are not in use any more are removed.
    sweep_at: usize,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop_registries();
    }
}

impl Inner {
    /// Tells all that wait for receivers that no more will connect.
    fn stop_registries(&self) {
        let all: Vec<_> = lock(&self.registries).by_log.values().filter_map(Weak::upgrade).collect();
        all.iter().for_each(|registry| registry.stop());
    }
}

/// The drivers to wake when the node stops, or its tokens change.
#[derive(Debug, Default)]
struct Shutdown {
    drain: Duration,
    drivers: Vec<Weak<DriverWaker>>,
    /// The size at which drivers of connections that are gone are removed.
    sweep_at: usize,
}

impl NodeCore {
    /// Creates a node. It has the identity of its store, or a new one if it has no store.
    ///
    /// # Errors
    /// [`ErrorKind::Io`] if the operating system has no randomness.
    pub fn new(config: NodeConfig) -> Result<NodeCore, Error> {
        let granted = config.grants.iter().map(|(token, may)| (token.clone(), (*may).into()));
        let tokens = AcceptedTokens { main: config.token.clone(), granted: granted.collect(), renewal: None };
        let kept = config.store.as_ref().map(Store::defaults).transpose()?.unwrap_or_default();
        NodeCore::with(
            config,
            Arc::new(CurrentTokens::new(tokens)),
            Arc::default(),
            LinkSettings {
                peer_timeout: PING_INTERVAL + PEER_TIMEOUT,
                heartbeat: None,
                max_window: MAX_WINDOW,
            },
            Defaults { kept, ..Defaults::default() },
        )
    }

    /// Creates a node that accepts these tokens instead of those in `config`.
    pub(crate) fn with(
        config: NodeConfig,
        tokens: Arc<CurrentTokens>,
        spare_port: Arc<SparePort>,
        links: LinkSettings,
        defaults: Defaults,
    ) -> Result<NodeCore, Error> {
        let random = Random::new(config.seed)?;
        Ok(NodeCore(Arc::new(Inner {
            id: config.store.as_ref().map_or_else(|| NodeId::temporary(random.next()), Store::node_id),
            random,
            stats: Arc::new(Stats::new(config.clock.now())),
            budget: Budget::new(config.limits),
            shutdown: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            dismisses_workers: AtomicBool::new(false),
            remote_workers: Tally::default(),
            connections: Tally::default(),
            passes_on: AtomicBool::new(false),
            registries: Mutex::default(),
            cluster: Mutex::default(),
            groups: Groups::default(),
            job_clock: JobClock::new(&config.clock),
            spare_port,
            tokens,
            links,
            defaults,
            replica: OnceLock::new(),
            config,
        })))
    }

    /// Marks the temporary id of a new node as [that of a relay](NodeId::of_relay), if `is_relay` is true.
    pub(crate) fn relaying(mut self, is_relay: bool) -> NodeCore {
        if is_relay && let Some(inner) = Arc::get_mut(&mut self.0) {
            inner.id = NodeId::of_relay(inner.id.0);
        }
        self
    }

    /// The node's identity.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.0.id
    }

    /// The store with its channels, if it has one.
    #[must_use]
    pub fn store(&self) -> Option<&Store> {
        self.0.config.store.as_ref()
    }

    /// The main token in its settings. [`set_tokens`](Self::set_tokens) does not change it.
    #[must_use]
    pub fn token(&self) -> Option<&Token> {
        self.0.config.token.as_ref()
    }

    /// Further tokens in its settings, each with its permissions.
    #[must_use]
    pub fn grants(&self) -> Arc<[(Token, Permissions)]> {
        Arc::clone(&self.0.config.grants)
    }

    /// The tokens that it accepts now.
    pub(crate) fn tokens(&self) -> &Arc<CurrentTokens> {
        &self.0.tokens
    }

    /// Replaces the tokens that it accepts. Connections whose token is gone, or has other rights now, are closed: those peers
    /// connect again, if they may. If no token is left, no peer may.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if the tokens are invalid. Those from before remain.
    pub fn set_tokens(&self, tokens: Tokens) -> Result<(), Error> {
        self.replace_tokens(tokens.check()?);
        Ok(())
    }

    /// A token that nobody has.
    pub(crate) fn unknown_token(&self) -> Vec<u8> {
        [self.nonce(), self.nonce()].concat()
    }

    pub(crate) fn replace_tokens(&self, mut tokens: AcceptedTokens) {
        // Revoking the last token must not open the node, so it goes on asking for one that nobody has.
        if tokens.is_empty() && !self.tokens().get().0.is_empty() {
            let unknown = Token::new(self.unknown_token());
            tokens.granted = unknown.into_iter().map(|token| (token, Rights::default())).collect();
        }
        if let Some(cluster) = self.cluster() {
            cluster.with(|members, _| members.set_tokens(tokens.main.as_ref(), tokens.with_all_rights()));
        }
        self.0.tokens.replace(tokens);
        self.wake_connections();
    }

    /// Has all served connections check whether they may go on.
    pub(crate) fn wake_connections(&self) {
        let drivers: Vec<_> = lock(&self.0.shutdown).drivers.iter().filter_map(Weak::upgrade).collect();
        drivers.iter().for_each(|driver| driver.wake());
    }

    /// This node as a member of its cluster, if it has joined one.
    pub(crate) fn cluster(&self) -> Option<Cluster> {
        lock(&self.0.cluster).clone()
    }

    pub(crate) fn set_cluster(&self, cluster: Cluster) {
        *lock(&self.0.cluster) = Some(cluster);
    }

    /// A page of the nodes of the cluster. See [`ListMembers`].
    ///
    /// # Errors
    /// [`ErrorKind::Unsupported`] if this node has joined none; [`ErrorKind::Busy`] if it looks for too many channels.
    pub fn members(&self, asked: &ListMembers) -> Result<MembersReply, Error> {
        let has = |name| self.served_store().is_some_and(|store| store.has_channel(name));
        match self.cluster() {
            Some(cluster) => cluster.list(asked, asked.channel.as_ref().is_some_and(has), self.clock()),
            None if self.bucket_status().is_some_and(|status| status.role == BucketRole::Starting) => {
                Err(Error::new(ErrorKind::Busy, "this node is starting, and has joined no cluster yet"))
            }
            None => Err(Error::new(ErrorKind::Unsupported, "this node has joined no cluster")),
        }
    }

    /// The port that it listens on, if it need not.
    pub(crate) fn spare_port(&self) -> &SparePort {
        &self.0.spare_port
    }

    /// A page of the groups of workers of its channels. May wait for the disk.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for a node without a store.
    pub fn list_groups(&self, asked: &Cursors) -> Result<GroupsReply, Error> {
        Ok(self.groups().list(self.store().ok_or_else(no_store)?, asked, self.job_clock()))
    }

    pub(crate) fn list_queues(&self, asked: &Cursors) -> Result<QueuesReply, Error> {
        Ok(self.groups().list_queues(self.store().ok_or_else(no_store)?, asked, self.job_clock()))
    }

    /// All cursors of its channels.
    ///
    /// # Errors
    /// It has no data directory.
    pub(crate) fn list_cursors(&self) -> Result<Vec<CursorInfo>, Error> {
        Ok(self.store().ok_or_else(no_store)?.cursors().list(None, None, usize::MAX))
    }

    /// The groups of workers of its channels.
    pub(crate) fn groups(&self) -> &Groups {
        &self.0.groups
    }

    /// Limits on what all its peers together may use.
    pub(crate) fn budget(&self) -> &Budget {
        &self.0.budget
    }

    /// The roles that it offers on a connection that it serves.
    #[must_use]
    pub fn roles(&self) -> Roles {
        let has_channels = self.has_directory() || self.0.passes_on.load(Ordering::Relaxed);
        if has_channels { Roles::SENDS } else { Roles::default() }
    }

    /// Offers the channels of the program that holds the data directory, to which the driver passes connections on.
    pub(crate) fn pass_on(&self) {
        self.0.passes_on.store(true, Ordering::Relaxed);
    }

    /// The settings of channels that a publisher creates without naming any.
    #[must_use]
    pub fn created_options(&self) -> &LogOptions {
        &self.0.config.created
    }

    /// The settings that override [`created_options`](Self::created_options).
    pub(crate) fn defaults(&self) -> &Defaults {
        &self.0.defaults
    }

    /// The node that waits for this node's data directory.
    pub(crate) fn standby(&self) -> &Standby {
        &self.0.defaults.standby
    }

    pub(crate) fn heartbeat(&self) -> Option<Duration> {
        self.0.links.heartbeat
    }

    pub(crate) fn max_window(&self) -> u64 {
        self.0.links.max_window
    }

    /// How long a client waits for the answer to a PING. With the silence before the PING, that is the node's peer timeout.
    pub(crate) fn ping_timeout(&self) -> Duration {
        let total = self.0.links.peer_timeout;
        total - PING_INTERVAL.min(total / 2)
    }

    /// Sixteen new random bytes, for a connection's nonce or a producer's identity.
    #[must_use]
    pub fn nonce(&self) -> [u8; 16] {
        self.0.random.next()
    }

    /// A new random number, such as that of a caller or for a back-off.
    #[must_use]
    pub fn seed(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.nonce();
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }

    /// The time by the node's clock.
    #[must_use]
    pub fn clock(&self) -> Timestamp {
        self.0.config.clock.now()
    }

    pub(crate) fn job_clock(&self) -> &JobClock {
        &self.0.job_clock
    }

    pub(crate) fn shared_clock(&self) -> Arc<dyn netchan_store::Clock> {
        Arc::clone(&self.0.config.clock)
    }

    pub(crate) fn stats(&self) -> &Arc<Stats> {
        &self.0.stats
    }

    /// Returns true if all threads may be waiting for the bucket or the disk. [`status`](Self::status) waits for neither then.
    pub(crate) fn is_held_up(&self) -> bool {
        self.out_of_service().is_some() || self.store().is_some_and(|store| store.disk_stall().is_some())
    }

    /// The node's version, start and time, and the values of all counters. May wait for the disk.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let mut counters = self.stats().values();
        counters.extend(self.bucket_status().into_iter().flat_map(bucket::counters));
        if let Some(store) = self.served_store() {
            counters.extend(store.counters());
            if store.disk_stall().is_none() {
                counters.push((Counter::GROUP_FILL_PERCENT, self.groups().fill_percent() as u64));
            }
            counters.push((Counter::PATTERN_STREAMS, self.budget().streams() as u64));
            counters.push((Counter::PATTERN_STREAMS_LIMIT, self.budget().max_streams() as u64));
        }
        counters.push((Counter::MEMORY_HELD, self.budget().held() as u64));
        counters.push((Counter::MEMORY_HELD_LIMIT, self.budget().limits().memory as u64));
        NodeStatus {
            node: self.id(),
            version: VERSION.to_owned(),
            started: self.stats().started(),
            now: self.clock(),
            counters: counters.into_iter().collect(),
        }
    }

    /// A page of the streams that read this node's channels or publish to them. May wait for the disk.
    #[must_use]
    pub fn readers(&self, asked: &Readers) -> ReadersReply {
        self.0.stats.readers(asked, MAX_READERS, self.clock())
    }

    /// As [`readers`](Self::readers): at most `limit` streams, only those of `channel` if one is given.
    #[must_use]
    pub fn all_readers(&self, channel: Option<&ChannelName>, limit: usize) -> ReadersReply {
        self.0.stats.readers(&Readers { after: 0, channel: channel.cloned() }, limit, self.clock())
    }

    /// The connections that it serves.
    pub(crate) fn connections(&self) -> &Tally {
        &self.0.connections
    }

    /// Gives no more jobs to the workers that have come through a port.
    pub(crate) fn dismiss_workers(&self) {
        self.0.dismisses_workers.store(true, Ordering::Release);
        self.wake_connections();
    }

    pub(crate) fn dismisses_workers(&self) -> bool {
        self.0.dismisses_workers.load(Ordering::Acquire)
    }

    /// The connections of those workers. Once they are dismissed, only those count that still have jobs.
    pub(crate) fn remote_workers(&self) -> &Tally {
        &self.0.remote_workers
    }

    /// Stops serving. Every connection tells its peer, refuses new streams, and closes once all records that are in the logs
    /// now are sent and acknowledged, or after `drain`.
    pub fn shut_down(&self, drain: Duration) {
        let drivers = {
            let mut shutdown = lock(&self.0.shutdown);
            shutdown.drain = drain;
            std::mem::take(&mut shutdown.drivers)
        };
        self.0.is_stopping.store(true, Ordering::Release);
        drivers.iter().filter_map(Weak::upgrade).for_each(|driver| driver.wake());
        self.0.stop_registries();
    }

    /// Closes the store, and uploads the rest to the bucket. Blocks.
    ///
    /// # Errors
    /// The bucket lacks something that the store has, or the disk lacks records that a log has taken.
    pub(crate) fn close(&self) -> Result<(), Error> {
        self.store().inspect(|store| store.close());
        self.replica().map_or(Ok(()), |replica| replica.close())?;
        let Some((name, from, cause)) = self.store().and_then(Store::lost_at_close) else { return Ok(()) };
        let (kind, why) = match cause {
            LogError::Stalled { why } => (ErrorKind::DiskFull, why),
            LogError::Poisoned { why } => (ErrorKind::Poisoned, why),
            cause => (ErrorKind::Poisoned, cause.to_string().into()),
        };
        let what =
            format!("the records from offset {from} on could not be made durable, and may be lost ({why})");
        Err(Error::new(kind, what).of(name).for_good())
    }

    /// Whether it was [shut down](NodeCore::shut_down).
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.0.is_stopping.load(Ordering::Acquire)
    }

    /// How long connections may continue, if the node is stopping.
    pub(crate) fn shutdown_drain(&self) -> Option<Duration> {
        self.is_stopping().then(|| lock(&self.0.shutdown).drain)
    }

    /// Wakes `driver` when the node stops, or its tokens or its role change.
    pub(crate) fn wake_on_change(&self, driver: &Arc<DriverWaker>) {
        let mut shutdown = lock(&self.0.shutdown);
        if shutdown.drivers.len() >= shutdown.sweep_at {
            shutdown.drivers.retain(|driver| driver.strong_count() > 0);
            shutdown.sweep_at = (shutdown.drivers.len() * 2).max(16);
        }
        shutdown.drivers.push(Arc::downgrade(driver));
    }

    /// Returns true while a sender waits for more receivers of this log.
    pub(crate) fn awaits_receivers(&self, log: LogId) -> bool {
        let registry = lock(&self.0.registries).by_log.get(&log.0).and_then(Weak::upgrade);
        registry.is_some_and(|registry| registry.awaits_receivers())
    }

    /// The receivers of one log.
    pub(crate) fn receivers(&self, log: LogId) -> Arc<ReceiverRegistry> {
        let mut registries = lock(&self.0.registries);
        if let Some(registry) = registries.by_log.get(&log.0).and_then(Weak::upgrade) {
            return registry;
        }
        if registries.by_log.len() >= registries.sweep_at {
            registries.by_log.retain(|_, registry| registry.strong_count() > 0);
            registries.sweep_at = (registries.by_log.len() * 2).max(16);
        }
        let registry = Arc::new(ReceiverRegistry::default());
        registries.by_log.insert(log.0, Arc::downgrade(&registry));
        if self.is_stopping() {
            registry.stop();
        }
        registry
    }

    /// Opens a channel's log, and creates it with `options` if it does not exist. For the name of a partition, creates all
    /// partitions that are missing. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for a node without a store, and errors of opening a log.
    pub fn open_log(&self, name: &ChannelName, options: &LogOptions) -> Result<Log, Error> {
        self.check_new_name(name, options)?;
        self.with_store(name, |store| match store.open_existing(name)? {
            _ if name.partition().is_some() => store.open_partition(name, options),
            Some(log) => Ok(log),
            None => store.create_or_open(name, options),
        })
    }

    /// Creates a channel with `count` partitions, and opens the first. Blocks.
    pub(crate) fn create_partitions(
        &self,
        name: &ChannelName,
        count: Partitions,
        options: &LogOptions,
        settings: &Settings,
    ) -> Result<Log, Error> {
        check_keys(settings, options).map_err(|error| error.of(name))?;
        self.check_new_name(name, options)?;
        self.with_store(name, |store| {
            store.create_partitioned_with(name, count, options, settings.key_mode().unwrap_or_default())?;
            store.open_partition(&name.with_partition(0)?, options)
        })
    }

    /// The channels that `names` selects and whose names come after `after`, in the order of names, at most `limit`. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for a node without a store; that of the first channel that cannot be opened.
    pub fn list(
        &self,
        after: Option<&ChannelName>,
        names: &Names,
        limit: usize,
    ) -> Result<Vec<LogInfo>, Error> {
        self.entries(after, limit, names.test())?.into_iter().collect()
    }

    /// As [`list`](Self::list), with an error in the place of each channel that cannot be opened.
    pub(crate) fn entries(
        &self,
        after: Option<&ChannelName>,
        limit: usize,
        matches: impl Fn(&ChannelName) -> bool,
    ) -> Result<Vec<Result<LogInfo, Error>>, Error> {
        let listed = self.store().ok_or_else(no_store)?.list_where(after, limit, matches);
        let entries = listed.into_iter().map(|(name, info)| match info.map_err(Error::from) {
            // That is no fault of this channel.
            Err(error) if error.kind() == ErrorKind::Closed => Err(error),
            info => Ok(info.map_err(|error| error.of_unreadable(&name))),
        });
        entries.collect()
    }

    /// The offsets, size and state of one channel. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`], and errors of opening a log.
    pub fn info(&self, name: &ChannelName) -> Result<LogInfo, Error> {
        self.existing_log(name).map(|log| log.info())
    }

    /// Seals a channel, which then accepts no more records, and returns its final offset. Durable when it returns. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`], and errors of the log. Sealing a sealed channel succeeds.
    pub fn seal(&self, name: &ChannelName) -> Result<Offset, Error> {
        let log = self.existing_log(name)?;
        log.seal().map_err(|error| Error::from(error).of(name))
    }

    /// Deletes a channel, its records, and the notes of its producers. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`], and errors of the disk.
    pub fn delete(&self, name: &ChannelName) -> Result<(), Error> {
        if !self.store().is_some_and(|store| store.contains(name)) {
            self.existing_log(name)?; // its error tells of partitions
        }
        self.with_store(name, |store| store.delete(name))
    }

    /// Opens the log of a channel that exists. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`], and errors of opening a log.
    pub fn existing_log(&self, name: &ChannelName) -> Result<Log, Error> {
        self.with_store(name, |store| {
            store.open_existing(name)?.ok_or_else(|| StoreError::NoChannel { name: name.clone() })
        })
    }

    pub(super) fn with_store<T>(
        &self,
        name: &ChannelName,
        act: impl FnOnce(&Store) -> Result<T, StoreError>,
    ) -> Result<T, Error> {
        let store = self.store().ok_or_else(no_store)?;
        act(store).map_err(|error| Error::from(error).of(name))
    }
}

/// Checks `content` against what the channel's payloads are, and declares it if that is open. Blocks.
///
/// # Errors
/// [`ErrorKind::Content`] if they are something else, and errors of the disk.
pub(crate) fn agree(log: &Log, content: &Content) -> Result<(), Error> {
    match log.set_content(content) {
        Ok(true) => Ok(()),
        Ok(false) => Err(content_error(log.content(), content)),
        Err(error) => Err(error.into()),
    }
    .map_err(|error| error.of(log.name()))
}

/// The error for a channel whose payloads are not known to be `wanted`.
pub(crate) fn content_error(actual: Option<&Content>, wanted: &Content) -> Error {
    let what = match actual {
        Some(actual) => format!("the channel's payloads are {actual}, not {wanted}"),
        None => format!("the channel has records but no declared content; expected {wanted}"),
    };
    Error::new(ErrorKind::Content, what)
}

fn no_store() -> Error {
    Error::new(ErrorKind::Config, "this node has no data directory, so it has no channels of its own")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nonces_differ_unless_the_seed_is_the_same() {
        let seeded = |seed| NodeCore::new(NodeConfig { seed: Some(seed), ..NodeConfig::default() }).unwrap();
        let (a, b, c) = (seeded(1), seeded(1), seeded(2));
        assert_eq!(a.id(), b.id());
        assert_ne!(a.id(), c.id());
        let nonces = [a.nonce(), a.nonce()];
        assert_ne!(nonces[0], nonces[1]);
        assert_eq!(nonces, [b.nonce(), b.nonce()]);
        let (x, y) =
            (NodeCore::new(NodeConfig::default()).unwrap(), NodeCore::new(NodeConfig::default()).unwrap());
        assert_ne!(x.id(), y.id());
    }

    #[test]
    fn a_node_without_a_store_has_no_channels() {
        let node = NodeCore::new(NodeConfig { seed: Some(1), ..NodeConfig::default() }).unwrap();
        let name = ChannelName::new("x").unwrap();
        assert_eq!(node.info(&name).unwrap_err().kind(), ErrorKind::Config);
        assert_eq!(node.roles(), Roles::default());
    }
}
