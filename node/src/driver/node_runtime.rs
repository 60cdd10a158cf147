//! The shared state of a node: its data directory, its listeners, and its connections to other nodes.
//!
//! Each attempt to reach the data directory decides anew whether this program holds it, see [`directory`]; listening starts
//! once it does, or on request, and connections are then [passed on](relay). [`listening`] has the listeners, [`bucket`] the roles
//! of a node with a bucket, [`memory`] the store of a node without a disk, [`shutdown`] the order in which a node stops, and
//! [`last_handle`] the end of a node that is only dropped.

mod admission;
mod bucket;
mod directory;
mod given_listener;
mod last_handle;
mod listening;
mod memory;
mod repeat;
mod shutdown;

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::limits::HANDSHAKE_TIMEOUT;
use netchan_proto::{Compression, Instant, Side};
use netchan_store::bucket::BucketOptions;
use netchan_store::{ChannelDefaults, Standby, Store, StoreOptions};

use self::given_listener::GivenListener;
pub(crate) use self::last_handle::HandleCount;
pub(super) use self::repeat::repeat;
use self::shutdown::{Shutdown, Stage};
use crate::client::locate;
use crate::core::config::NodeConfig;
use crate::core::custody::Role;
use crate::core::defaults::{self, Defaults};
use crate::core::directory::Directory;
use crate::core::node::{LinkSettings, NodeCore};
use crate::core::spare_port::SparePort;
use crate::core::tokens::{AcceptedTokens, CurrentTokens};
use crate::driver::cluster::{Joining, LateDatagrams};
use crate::driver::dial::LookUps;
use crate::driver::ending::{Ending, was_shut_down};
use crate::driver::links::Pools;
use crate::driver::spare_buffers::SpareBuffers;
use crate::driver::stream_driver::StreamDriver;
use crate::driver::tasks::Tasks;
use crate::driver::tls::{Security, Tls, TlsSettings, TlsStream};
use crate::driver::token_file::TokenFile;
use crate::driver::vanished::PeerWatch;
use crate::driver::waiting::{pause, within};
use crate::driver::{Connected, Connector, Datagrams, Keepalive, Runtime, Timer};
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;
use crate::server::Served;
use crate::sync::{AtomicBool, Mutex};
use crate::target::Remote;
use crate::wake::lock;

/// The pause between two looks at something that wakes nobody.
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// The settings of a node.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) in_memory: bool,
    pub(crate) shared: bool,
    pub(crate) guest: bool,
    pub(crate) only_reads: bool,
    pub(crate) standby: bool,
    pub(crate) listen: Option<String>,
    pub(crate) must_listen: bool,
    /// The start takes it out, and sets `listen` to its address.
    #[allow(clippy::disallowed_types, reason = "the adapter does all IO on this socket")]
    pub(crate) listener: Option<std::net::TcpListener>,
    pub(crate) insecure: bool,
    pub(crate) store: StoreOptions,
    pub(crate) max_cursors: Option<usize>,
    pub(crate) bucket: Option<BucketOptions>,
    /// For TCP connections, in both directions.
    pub(crate) keepalive: Keepalive,
    pub(crate) heartbeat: Option<Duration>,
    pub(crate) max_window: Option<u64>,
    pub(crate) upload_compression: Compression,
    pub(crate) joining: Joining,
    pub(crate) tls: TlsSettings,
    /// The tokens at the start.
    pub(crate) tokens: AcceptedTokens,
    /// Limits. The store is added when this program holds the data directory.
    pub(crate) node: NodeConfig,
    pub(crate) defaults: Arc<ChannelDefaults>,
    pub(crate) resets_defaults: bool,
    /// The program has given a value for each setting, so those that it has left plain are meant so.
    pub(crate) replaces_general_defaults: bool,
}

impl Settings {
    /// The defaults of a node with this store. Unless it only borrows the directory, its own are stored there first. Blocks.
    fn all_defaults(&self, store: Option<&Store>) -> Result<Defaults, Error> {
        let kept = match store {
            None => ChannelDefaults::default(),
            Some(store) if self.borrows() => store.defaults()?,
            Some(store) if self.resets_defaults => {
                defaults::keep(store, ChannelDefaults::default(), &self.defaults)?
            }
            Some(store) => {
                let mut earlier = store.defaults()?;
                if self.replaces_general_defaults {
                    earlier.general = netchan_proto::Settings::default();
                }
                defaults::keep(store, earlier, &self.defaults)?
            }
        };
        Ok(Defaults { own: Arc::clone(&self.defaults), kept, standby: Standby::of(self.data_dir.as_deref()) })
    }

    fn links(&self) -> LinkSettings {
        let max_window = self.max_window.unwrap_or(netchan_proto::limits::MAX_WINDOW);
        LinkSettings { peer_timeout: self.keepalive.total(), heartbeat: self.heartbeat, max_window }
    }

    fn apply_to(&self, store: &Store) {
        if let Some(limit) = self.max_cursors {
            store.cursors().set_limit(limit);
        }
        // Any other node may only read, like `netchan recv`, and its directory may be a backup.
        if self.standby || self.listen.is_some() || self.bucket.is_some() || self.data_dir.is_none() {
            store.apply_time_limits();
        } else {
            store.spare_unchanged_logs();
        }
        // A borrower has to be able to return the directory quickly.
        if self.role() == Role::Borrower {
            store.disable_journal();
        }
    }
}

/// The shared state of a node.
#[derive(Debug)]
pub struct NodeRuntime<Rt: Runtime> {
    runtime: Rt,
    tasks: Tasks<Rt::TaskHandle>,
    /// The task that commits for a node in memory. It outlasts the other tasks at a shutdown.
    committer: Mutex<Option<Rt::TaskHandle>>,
    pub(crate) settings: Settings,
    /// Has a store once this program holds the data directory.
    node: RwLock<NodeCore>,
    pub(super) tokens: Arc<CurrentTokens>,
    pub(super) token_file: Mutex<Option<TokenFile>>,
    /// Says whether this program holds, borrows, awaits or returns the data directory.
    pub(crate) directory: Arc<Directory>,
    /// The failure to close the store of a directory that it has returned, which the shutdown reports.
    lost_at_return: OnceLock<Error>,
    /// The task that accepts on the socket in the data directory. It ends with a return.
    socket_task: Tasks<Rt::TaskHandle>,
    bucket: bucket::Progress,
    local_addr: OnceLock<SocketAddr>,
    given_listener: GivenListener<Rt>,
    spare_port: Arc<SparePort>,
    port_asked_at: Mutex<Option<Instant>>,
    /// For datagrams, on the same port.
    datagrams: OnceLock<Arc<Datagrams>>,
    pub(super) late_datagrams: Mutex<LateDatagrams>,
    /// The seeds of the settings, and those that were added since.
    pub(super) seeds: Arc<Mutex<Vec<Remote>>>,
    /// Nodes of the local network.
    neighbours: Mutex<Vec<SocketAddr>>,
    pub(super) look_ups: Arc<LookUps<Rt::TaskHandle>>,
    pub(super) searches: Mutex<locate::Shared>,
    pub(super) pools: Pools,
    looks_around: AtomicBool,
    peers: PeerWatch,
    pub(super) spare_buffers: SpareBuffers,
    tls: Tls,
    /// Cloned for each rejected connection that still gets its error.
    turned_away: Arc<()>,
    shutdown: Shutdown<Rt::TaskHandle>,
    pub(crate) ending: Arc<Ending>,
    handles: Mutex<Weak<HandleCount<Rt>>>,
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    pub(crate) async fn start(mut settings: Settings) -> Result<Arc<NodeRuntime<Rt>>, Error> {
        Rt::check()?;
        let runtime = Rt::new();
        let committer = settings.in_memory.then(|| memory::open(&runtime, &mut settings)).transpose()?;
        if (settings.shared || settings.guest || settings.standby) && !crate::os::CAN_SHARE {
            let what = "programs cannot share a data directory on Windows: remove shared(), guest() and standby(), \
                        and connect to the address of the node that holds it";
            return Err(Error::new(ErrorKind::Config, what));
        }
        let listener = settings.take_listener()?;
        if settings.listen.is_some() && settings.data_dir.is_none() && !settings.joining.is_member {
            let what = "a node without a data directory cannot listen, unless it joins a cluster";
            return Err(Error::new(ErrorKind::Config, what));
        }
        if settings.bucket.is_some() && (settings.data_dir.is_none() || settings.guest) {
            let what = "a node with a bucket needs a data directory, and cannot be a guest";
            return Err(Error::new(ErrorKind::Config, what));
        }
        let tokens = Arc::new(CurrentTokens::new(settings.tokens.clone()));
        let (tls, dir) = (settings.tls.clone(), settings.data_dir.clone());
        let spare_port = Arc::default();
        let tls = Rt::spawn_blocking(move || Tls::new(tls, dir.as_deref())).await??;
        let runtime = Arc::new(NodeRuntime {
            runtime,
            committer: Mutex::new(committer),
            tasks: Tasks::default(),
            node: RwLock::new(
                NodeCore::with(
                    Rt::adapt(settings.node.clone()),
                    Arc::clone(&tokens),
                    Arc::clone(&spare_port),
                    settings.links(),
                    settings.all_defaults(None)?,
                )?
                .relaying(settings.joins_as_relay()),
            ),
            tokens,
            token_file: Mutex::default(),
            seeds: Arc::new(Mutex::new(settings.joining.seeds.clone())),
            directory: Arc::new(Directory::new(settings.in_memory)),
            settings,
            lost_at_return: OnceLock::new(),
            socket_task: Tasks::default(),
            bucket: bucket::Progress::default(),
            local_addr: OnceLock::new(),
            given_listener: GivenListener::none(),
            spare_port,
            port_asked_at: Mutex::default(),
            datagrams: OnceLock::new(),
            late_datagrams: Mutex::default(),
            neighbours: Mutex::default(),
            look_ups: Arc::default(),
            searches: Mutex::default(),
            pools: Pools::default(),
            looks_around: AtomicBool::new(false),
            peers: PeerWatch::default(),
            spare_buffers: SpareBuffers::default(),
            tls,
            turned_away: Arc::default(),
            shutdown: Shutdown::new(Rt::USES_SYSTEM_SOCKETS),
            ending: Ending::new(),
            handles: Mutex::default(),
        });
        let has_listener = listener.is_some();
        if let Some((listener, address)) = listener {
            runtime.adopt_listener(listener, address)?;
        }
        if runtime.settings.data_dir.is_some() && !runtime.settings.guest {
            runtime.open_directory().await?;
            runtime.wait_for_role().await?;
        }
        if runtime.settings.data_dir.is_none() && runtime.settings.listen.is_some() {
            let runtime = Arc::clone(&runtime);
            Rt::spawn_blocking(move || runtime.listen_without_directory()).await??;
        } else if has_listener && runtime.settings.role().may_relay() {
            // Its port is open already, so peers would wait in vain until the program calls `hold`.
            runtime.listens_beside_the_holder().await?;
        }
        let joins_later = runtime.settings.joining.as_holder && runtime.node().store().is_none();
        if runtime.node().cluster().is_none() && !joins_later {
            runtime.join_cluster(&runtime.node())?;
        }
        if runtime.settings.data_dir.is_some() && runtime.settings.takes_over_unasked() {
            runtime.take_over_later();
        }
        Ok(runtime)
    }

    pub(crate) async fn pause(&self, time: Duration) {
        pause(self.runtime.timer(), time).await;
    }

    /// Waits for a condition that is checked from time to time. Returns false if it is not met by `deadline`.
    async fn poll_until(&self, deadline: Instant, is_met: impl Fn() -> bool) -> bool {
        while !is_met() {
            if self.now() >= deadline {
                return false;
            }
            self.pause(POLL_PAUSE).await;
        }
        true
    }

    /// The async runtime.
    pub(crate) fn runtime(&self) -> &Rt {
        &self.runtime
    }

    /// What its connections need for TLS.
    pub(super) fn tls(&self) -> &Tls {
        &self.tls
    }

    pub(crate) fn now(&self) -> Instant {
        self.runtime.timer().now()
    }

    /// Limits `call` to the time that a step of a handshake may take.
    pub(super) async fn in_time<T, E: From<io::Error>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        within(&mut self.runtime.timer(), HANDSHAKE_TIMEOUT, call).await
    }

    /// The state that connections share. It has a store only while this program holds the data directory.
    pub(crate) fn node(&self) -> NodeCore {
        self.node.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn local_addr(&self) -> Option<SocketAddr> {
        self.local_addr.get().copied()
    }

    /// True if a name without an address can mean a channel of this node: it has a data directory, or is in memory.
    pub(crate) fn has_storage(&self) -> bool {
        self.settings.data_dir.is_some() || self.settings.in_memory
    }

    pub(super) fn data_dir(&self) -> Result<&Path, Error> {
        self.settings.data_dir.as_deref().ok_or_else(no_directory)
    }

    /// True if this program holds the data directory, and serves its channels. Fails once a shutdown has begun.
    pub(crate) async fn holds(self: &Arc<Self>) -> Result<bool, Error> {
        self.check_running()?;
        self.serves_channels().await
    }

    /// Fails once the node takes no new handles.
    pub(super) fn check_running(&self) -> Result<(), Error> {
        if self.stage() == Stage::Running { Ok(()) } else { Err(was_shut_down()) }
    }

    /// Like [`holds`](Self::holds), for requests: publishers need them to find their channels during a shutdown.
    pub(super) async fn serves_channels(self: &Arc<Self>) -> Result<bool, Error> {
        match self.find().await {
            // The node with the bucket ran when this one started, and may come back.
            Err(error) if error.kind() == ErrorKind::NeedsBucket => Ok(false),
            found => Ok(found?.is_none() && self.node().served_store().is_some()),
        }
    }

    /// Like [`find`](Self::find), but also `None` for a node that has no data directory or has stopped.
    pub(crate) async fn other_holder(self: &Arc<Self>) -> Result<Option<PathBuf>, Error> {
        if self.has_storage() && !self.is_closing() { self.find().await } else { Ok(None) }
    }

    /// A node with a directory of its own applies the limits of all channels once it sends, pushes, serves or changes settings. Blocks.
    pub(crate) fn begin_upkeep(&self) {
        if !self.settings.shared
            && let Some(store) = self.node().served_store()
        {
            store.apply_time_limits();
        }
    }

    /// A node that stays idle is no reader of a backup, and its limits are a promise to delete.
    pub(crate) fn begin_upkeep_if_idle(self: &Arc<Self>) {
        if self.settings.shared || self.settings.data_dir.is_none() {
            return;
        }
        let delay = self.settings.store.idle_after;
        let look = repeat(Arc::downgrade(self), delay, delay, |runtime| {
            runtime.node().served_store().inspect(|store| store.apply_time_limits_if_unused());
            Poll::Ready(())
        });
        self.spawn_until_shutdown(async move { drop(look.await) });
    }

    fn new_node(&self, store: Option<Store>) -> Result<NodeCore, Error> {
        store.iter().for_each(|store| self.settings.apply_to(store));
        let defaults = self.settings.all_defaults(store.as_ref())?;
        NodeCore::with(
            Rt::adapt(NodeConfig { store, ..self.settings.node.clone() }),
            Arc::clone(&self.tokens),
            Arc::clone(&self.spare_port),
            self.settings.links(),
            defaults,
        )
    }

    /// New connections get `node`.
    fn replace_node(&self, node: &NodeCore) {
        let mut current = self.node.write().unwrap_or_else(PoisonError::into_inner);
        // It stays the member that it is until it joins with its new identity.
        current.cluster().into_iter().for_each(|cluster| node.set_cluster(cluster));
        let before = std::mem::replace(&mut *current, node.clone());
        drop(current);
        drop(before);
    }

    /// Runs the task of an accepted connection until it ends, or until the peer's machine has vanished.
    pub(super) fn spawn_served(
        self: &Arc<Self>,
        peer: Option<SocketAddr>,
        served: impl Future<Output = ()> + Send + 'static,
    ) {
        let Some(peer) = peer else { return self.spawn(served) };
        let (served, is_first) = self.peers.watch(peer, served);
        self.spawn(served);
        if is_first && Rt::USES_SYSTEM_SOCKETS && cfg!(target_os = "linux") {
            self.check_peers();
        }
    }

    /// Looks for vanished peers from time to time, while there are any connections.
    fn check_peers(self: &Arc<Self>) {
        // With the time until a check, and until the system sends again, this is the whole time of keepalive.
        let Keepalive { idle, interval, probes, .. } = self.settings.keepalive;
        let limit = idle + interval * probes.saturating_sub(2);
        let checks = repeat(Arc::downgrade(self), interval, interval, move |node| {
            let port = node.local_addr().map_or(0, |address| address.port());
            if node.peers.check(port, node.now(), limit) { Poll::Pending } else { Poll::Ready(()) }
        });
        self.spawn_until_shutdown(async move { drop(checks.await) });
    }

    /// The socket for datagrams on the port that this node listens on.
    pub(super) fn datagrams(&self) -> Option<Arc<Datagrams>> {
        self.datagrams.get().cloned()
    }

    pub(super) fn set_datagrams(&self, socket: Arc<Datagrams>) {
        let _ = self.datagrams.set(socket);
    }

    /// The nodes that were found in the local network.
    pub(super) fn neighbours(&self) -> Vec<SocketAddr> {
        lock(&self.neighbours).clone()
    }

    pub(super) fn set_neighbours(&self, found: Vec<SocketAddr>) {
        *lock(&self.neighbours) = found;
    }

    /// Whether a task already looks for nodes of the local network: false once.
    pub(super) fn looks_around(&self) -> bool {
        self.looks_around.swap(true, Ordering::Relaxed)
    }

    /// Whether to warn that no member can be reached: true once.
    pub(super) fn warns_about_members(&self) -> bool {
        lock(&self.searches).warns()
    }

    /// Runs a task that is cancelled when the node shuts down.
    pub(super) fn spawn_until_shutdown(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.add_listener(Rt::spawn(Box::pin(task)));
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.add(Rt::spawn(Box::pin(task)));
    }

    /// Serves this node's channels on a stream from `peer`. Returns why it ended.
    pub(super) fn serve(
        &self,
        stream: TlsStream<Rt>,
        side: Side,
        trusted: bool,
        peer: &str,
    ) -> impl Future<Output = DisconnectReason> + Send + use<Rt> {
        self.driven(Served::new(&self.node(), side, trusted, self.now()).called_from(peer), stream)
    }

    pub(super) fn driven(
        &self,
        served: Served,
        stream: TlsStream<Rt>,
    ) -> impl Future<Output = DisconnectReason> + Send + use<Rt> {
        drive_served::<Rt>(served, stream, self.runtime.timer())
    }

    /// Makes connections to a node, or to this machine's channels.
    pub(crate) fn connector(
        self: &Arc<Self>,
        remote: Option<Remote>,
    ) -> Result<Connector<Rt::Stream>, Error> {
        let Some(remote) = remote else {
            let runtime = self.has_storage().then(|| Arc::clone(self)).ok_or_else(no_directory)?;
            return Ok(Box::new(move || {
                let runtime = Arc::clone(&runtime);
                Box::pin(async move {
                    let stream = runtime.connect_local().await?;
                    Ok(Connected { trusted: true, ..Connected::new(stream, Side::Dialler) })
                })
            }));
        };
        let runtime = Arc::clone(self);
        Ok(Box::new(move || {
            let (runtime, remote) = (Arc::clone(&runtime), remote.clone());
            Box::pin(async move { runtime.dial(remote).await })
        }))
    }

    /// Connects to the program that holds the data directory now, which may be this one.
    async fn connect_local(self: &Arc<Self>) -> Result<Rt::Stream, DisconnectReason> {
        if let Some(socket) = self.find().await.map_err(|error| DisconnectReason::Io(error.to_string()))? {
            let connected = self.in_time(Rt::connect_unix(&socket)).await;
            return connected.map_err(|error: io::Error| match self.settings.guest {
                // Perhaps no program has it open.
                true => error.into(),
                false => DisconnectReason::Holder(error.to_string()),
            });
        }
        let (near, far) = Rt::pair()?;
        let served = self.serve(TlsStream::new(far, Security::Plain), Side::Listener, true, "this program");
        self.spawn(async move { drop(served.await) });
        Ok(near)
    }
}

fn no_directory() -> Error {
    Error::new(ErrorKind::Config, "this node has no data directory")
}

/// Serves a connection until it ends. Returns why it did.
pub(super) fn drive_served<Rt: Runtime>(
    mut served: Served,
    stream: TlsStream<Rt>,
    timer: Rt::Timer,
) -> impl Future<Output = DisconnectReason> + Send + use<Rt> {
    let mut driver = StreamDriver::<Rt>::new(stream, timer);
    // An async block would have a second place for what it takes over, in the memory of each connection.
    poll_fn(move |cx| {
        let lost = ready!(driver.poll_drive(&mut served, cx.waker(), cx));
        driver.report(lost.clone(), &mut served);
        Poll::Ready(served.ended().cloned().unwrap_or(lost))
    })
}
