//! Settings of a node.

use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;

use netchan_proto::Permissions;
use netchan_proto::members::Timing;
use netchan_store::bucket::BucketOptions;
use netchan_store::{LogOptions, StoreOptions};

use crate::api::Node;
use crate::api::time_limit::RunInTime;
use crate::core::config::Limits;
use crate::core::defaults;
use crate::core::tokens::Tokens;
use crate::driver::node_runtime::Settings;
use crate::driver::token_file::TokenFile;
use crate::driver::{Keepalive, NodeRuntime, Runtime, TlsMode};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

/// Settings of a node. Made by [`Node::builder`].
///
/// # Examples
/// A node needs a data directory only for channels of its own, and an address only if others connect to it.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// use netchan::Node;
///
/// let server = Node::builder()
///     .data_dir(directory.path())
///     .listen("127.0.0.1:0")
///     .token("known to both sides")
///     .start()
///     .await?;
/// let address = server.local_addr().ok_or("not listening")?;
///
/// let client = Node::builder().token("known to both sides").start().await?;
/// let orders = client.sender(format!("{address}/orders")).open().await?;
/// orders.send("one coffee").await?.durable().await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "nothing happens before start()"]
pub struct NodeBuilder<Rt> {
    settings: Settings,
    tokens: Tokens,
    token_file: Option<PathBuf>,
    defaults: Vec<(String, netchan_proto::Settings)>,
    seeds: Vec<Result<Remote, Error>>,
    advertised: Option<Result<Remote, Error>>,
    adapter: PhantomData<fn() -> Rt>,
}

impl<Rt: Runtime> Node<Rt> {
    /// Returns a builder, which sets the data directory and the address to listen on.
    pub fn builder() -> NodeBuilder<Rt> {
        NodeBuilder::default()
    }
}

impl<Rt> Default for NodeBuilder<Rt> {
    fn default() -> NodeBuilder<Rt> {
        NodeBuilder {
            settings: Settings::default(),
            tokens: Tokens::default(),
            token_file: None,
            defaults: Vec::new(),
            seeds: Vec::new(),
            advertised: None,
            adapter: PhantomData,
        }
    }
}

impl<Rt: Runtime> NodeBuilder<Rt> {
    /// The directory for the node's channels, created if it is missing. A node without one can only receive
    /// from other nodes and send to them, unless it is [in memory](Self::in_memory).
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> NodeBuilder<Rt> {
        self.settings.data_dir = Some(dir.into());
        self
    }

    /// Keeps the node's channels in memory, for unit tests. The node has no files and no port, and its channels end with it.
    ///
    /// All its times follow the runtime's timer. Under tokio's paused time, delays, leases and retention by age therefore need no real
    /// waiting. Let time pass with `sleep`: a large `advance` skips heartbeats, and connections can then count as lost.
    ///
    /// Each record takes twice its size until the node ends, also after it was deleted. The clock and the threads in the
    /// [store's options](Self::store) are not used. [`start`](Self::start) refuses a data directory, sharing, a bucket, listening
    /// and clusters with [`ErrorKind::Config`].
    pub fn in_memory(mut self) -> NodeBuilder<Rt> {
        self.settings.in_memory = true;
        self
    }

    /// Whether several programs may use the data directory. The first one holds it and the others work
    /// through it; when it ends, one of them takes over. By default, [`start`](Self::start) fails while
    /// another program holds the directory.
    ///
    /// A node that is no [standby](Self::standby) and has no bucket only borrows the directory. It returns it by itself when a standby
    /// such as `netchan serve` waits, and its handles and its port go on through that program. It keeps the directory during
    /// [`Node::dial`] and `serve_stream`, and while a sender lives that has asked about its [receivers](crate::Sender::receivers).
    ///
    /// A node that only reads deletes nothing, and so can look into a backup. A shared node that does not [listen](Self::listen) applies the
    /// limits of a channel once that has a sender or a worker, or new settings. Any other node applies all limits once it sends, pushes or serves,
    /// or has used no channel for its first ten seconds.
    ///
    /// On Windows, `start` refuses this setting, [`guest`](Self::guest) and [`standby`](Self::standby) with [`ErrorKind::Config`].
    pub fn shared(mut self, shared: bool) -> NodeBuilder<Rt> {
        self.settings.shared = shared;
        self
    }

    /// Whether to only work through the program that holds the data directory, and never hold it, not even
    /// while no program does. Such a node does not listen. Use it for tools that inspect a node and must not
    /// get in its way.
    pub fn guest(mut self, guest: bool) -> NodeBuilder<Rt> {
        self.settings.guest = guest;
        self
    }

    /// For commands that change nothing and wait for no new record. On a shared folder the node then opens its directory read-only,
    /// since taking it would stop a writer on another machine.
    #[doc(hidden)]
    pub fn only_reads(mut self, only_reads: bool) -> NodeBuilder<Rt> {
        self.settings.only_reads = only_reads;
        self
    }

    /// Whether a [shared](Self::shared) node is the successor of the program that holds the data directory, once it has called
    /// [`Node::hold`]. Other programs then leave the directory to it, and it returns it to nobody. Until then the holder gives new channels the
    /// [settings](Self::created) and [defaults](Self::defaults) of this node, and if this node has a token, closes a port that it has only because it was free.
    pub fn standby(mut self, standby: bool) -> NodeBuilder<Rt> {
        self.settings.standby = standby;
        self
    }

    /// Accepts connections of other nodes on `HOST:PORT`, while this node holds the data directory. Any
    /// address but loopback needs a [`token`](Self::token) or [`insecure`](Self::insecure). Without either, the port
    /// serves only this program's user and root.
    ///
    /// To listen while another program holds the directory, call [`Node::hold`]. A node without a data directory can
    /// listen only as a [member](Self::join), and has no channels.
    pub fn listen(mut self, address: impl Into<String>) -> NodeBuilder<Rt> {
        (self.settings.listen, self.settings.must_listen) = (Some(address.into()), true);
        self
    }

    /// Like [`listen`](Self::listen), but if the address is in use the node starts without listening, and
    /// [`local_addr`](Node::local_addr) is `None`.
    pub fn listen_if_free(mut self, address: impl Into<String>) -> NodeBuilder<Rt> {
        (self.settings.listen, self.settings.must_listen) = (Some(address.into()), false);
        self
    }

    /// Like [`listen`](Self::listen), on a listener that the program has opened or inherited, as with socket activation. The node also
    /// serves the connections that wait there already. It makes the socket non-blocking, and closes it when it stops; a duplicate of
    /// the socket goes on queueing connections for the next node.
    ///
    /// The listener's address needs a [`token`](Self::token) as with `listen`, and a [member](Self::join) binds the same port for UDP
    /// itself. While another program holds the data directory, a [shared](Self::shared) node passes connections on to it from the start.
    /// With a [bucket](Self::bucket), they wait until this node has the directory.
    ///
    /// [`start`](Self::start) fails with [`ErrorKind::Config`] together with `listen`, [`listen_if_free`](Self::listen_if_free),
    /// [`guest`](Self::guest) or [`in_memory`](Self::in_memory), and on Linux for a socket that is not listening.
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = tempfile::tempdir()?;
    /// use netchan::Node;
    ///
    /// let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    /// let address = listener.local_addr()?;
    ///
    /// let node = Node::builder().data_dir(directory.path()).listen_on(listener).start().await?;
    /// assert_eq!(node.local_addr(), Some(address));
    /// # Ok(()) }
    /// ```
    #[allow(clippy::disallowed_types, reason = "the adapter does all IO on this socket")]
    pub fn listen_on(mut self, listener: std::net::TcpListener) -> NodeBuilder<Rt> {
        self.settings.listener = Some(listener);
        self
    }

    /// The secret that both sides of a connection must know, 1 to 1024 bytes. It is never sent over the
    /// network.
    pub fn token(mut self, token: impl AsRef<[u8]>) -> NodeBuilder<Rt> {
        self.tokens = self.tokens.main(token);
        self
    }

    /// Takes the [`token`](Self::token) from a file, as `netchan token --file` writes it. Further tokens in the file have all
    /// permissions too, so that one can replace another without a gap.
    ///
    /// The node notices a change of the file within about two seconds, and closes the connections whose token is gone. Deleting or emptying
    /// the file revokes its tokens. If another node refuses a token, this one tries all that the file has then.
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> NodeBuilder<Rt> {
        self.token_file = Some(path.into());
        self
    }

    /// Adds a token with limited permissions. The main [`token`](Self::token) gives all permissions, and so
    /// do connections of the same user's programs on this machine. A request beyond the permissions fails
    /// with [`ErrorKind::Permission`]. A node has at most 15 such tokens. Several
    /// grants of one token are united.
    ///
    /// ```
    /// # fn f<A: netchan_node::Runtime>() {
    /// use netchan_proto::Permissions;
    ///
    /// let builder = netchan_node::NodeBuilder::<A>::default()
    ///     .token("secret of the operator")
    ///     .grant("secret of a reader", Permissions::READ.and(Permissions::CURSORS));
    /// # }
    /// ```
    pub fn grant(mut self, token: impl AsRef<[u8]>, may: Permissions) -> NodeBuilder<Rt> {
        self.tokens = self.tokens.grant(token, may);
        self
    }

    /// Like [`grant`](Self::grant), for the channels whose names match a [`Pattern`](netchan_proto::Pattern) only. For
    /// the holder, others don't exist.
    ///
    /// ```
    /// # fn f<A: netchan_node::Runtime>() {
    /// use netchan_proto::Permissions;
    ///
    /// let builder = netchan_node::NodeBuilder::<A>::default()
    ///     .grant_on("secret of a reader", Permissions::READ.and(Permissions::CURSORS), "logs/**");
    /// # }
    /// ```
    pub fn grant_on(
        mut self,
        token: impl AsRef<[u8]>,
        may: Permissions,
        channels: impl AsRef<str>,
    ) -> NodeBuilder<Rt> {
        self.tokens = self.tokens.grant_on(token, may, channels);
        self
    }

    /// Adds several tokens at once to those of the other calls. [`Node::set_tokens`] replaces them all later.
    pub fn tokens(mut self, tokens: Tokens) -> NodeBuilder<Rt> {
        self.tokens = self.tokens.and(tokens);
        self
    }

    /// Opens the port of a node without a token to other users, and allows any address for it: every peer that can reach
    /// it may read, publish and delete.
    pub fn insecure(mut self, insecure: bool) -> NodeBuilder<Rt> {
        self.settings.insecure = insecure;
        self
    }

    /// Which connections to other nodes use TLS. Default: [`TlsMode::Auto`], all that leave this machine.
    ///
    /// Neither side needs a certificate: the [`token`](Self::token) proves that nobody stands in between. Without a token the
    /// connection is encrypted, but somebody in between can pretend to be the other side.
    pub fn tls(mut self, mode: TlsMode) -> NodeBuilder<Rt> {
        self.settings.tls.mode = mode;
        self
    }

    /// Refuses peers of other machines that do not use TLS. By default they are served, with a warning, so that clients
    /// without TLS can connect.
    pub fn require_tls(mut self, require: bool) -> NodeBuilder<Rt> {
        self.settings.tls.is_required = require;
        self
    }

    /// The certificate that this node shows, with those that link it to an authority, and its key: two files in PEM format. By
    /// default the node makes both itself, which is all that peers with the token need.
    pub fn tls_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> NodeBuilder<Rt> {
        self.settings.tls.certificate = Some((certificate.into(), key.into()));
        self
    }

    /// Connects only to nodes with a certificate from one of these authorities that is valid for the node's name, and accepts
    /// only peers of other machines with such a certificate for any name. A file in PEM format. A node that listens then needs
    /// no token; without one it also requires the certificate of programs on its own machine that connect over TCP.
    pub fn tls_authorities(mut self, file: impl Into<PathBuf>) -> NodeBuilder<Rt> {
        self.settings.tls.authorities = Some(file.into());
        self
    }

    /// How soon to notice that a peer's machine has vanished without a word, for instance because it lost its power or its
    /// network: its connection then ends, and [`done`](crate::Sender::done) no longer waits for its receivers. At least 6 s;
    /// default: 30 s. A receiver or sender whose machine responds keeps its connection to this node, however slow its program is.
    /// Those of this node connect again when the other node has been silent for this time.
    pub fn peer_timeout(mut self, time: Duration) -> NodeBuilder<Rt> {
        self.settings.keepalive = Keepalive::within(time);
        self
    }

    /// Sets the time between two signs of life on this node's idle connections to others, which saves traffic on a metered link: from 15 s
    /// (the default) to an hour. Both sides notice a dead connection that much later, unless this node has something to send. An older node
    /// keeps to 15 s.
    pub fn heartbeat(mut self, time: Duration) -> NodeBuilder<Rt> {
        self.settings.heartbeat = Some(time);
        self
    }

    /// Limits the bytes that may be on their way to this node in one stream. Such a window begins at 1 MiB, and grows while a long round
    /// trip holds the rate back. The default is 32 MiB, which allows 670 MB/s at 50 ms.
    ///
    /// A receiver may keep this much in memory. So may a remote sender, which always has room for 8 MiB: for more than that, both nodes
    /// need the limit. The node that has the channel stays within its [limits](Self::limits).
    pub fn max_window(mut self, bytes: u64) -> NodeBuilder<Rt> {
        self.settings.max_window = Some(bytes);
        self
    }

    /// Compresses the records of this node's senders and pushes on their way to other nodes. Their channels store them as before.
    /// If either side lacks the codec, LZ4 is used. An older node gets them uncompressed. Default: no compression.
    pub fn upload_compression(mut self, compression: netchan_proto::Compression) -> NodeBuilder<Rt> {
        self.settings.upload_compression = compression;
        self
    }

    /// Joins the cluster of these nodes, each `HOST:PORT`: the nodes then know each other, and a receiver finds a channel by
    /// its name alone, wherever it is. Any member will do, and they are tried for ever, so all nodes can have the same list;
    /// the first node needs no other, and joins with an empty one. All members need the same [`token`](Self::token).
    ///
    /// Members exchange datagrams over UDP, on the port that the node [listens](Self::listen) on. A node with a data directory remembers them,
    /// and looks for them after a restart too, unless it is then told to join only nodes that it did not know.
    pub fn join<S: AsRef<str>>(mut self, members: impl IntoIterator<Item = S>) -> NodeBuilder<Rt> {
        self.settings.joining.is_member = true;
        self.seeds.extend(members.into_iter().map(|member| member.as_ref().parse()));
        self
    }

    /// The `HOST:PORT` at which other members reach this node, behind a port mapping as that of a container. It has to lead to the port
    /// that the node [listens](Self::listen) on, for TCP and UDP. A name is resolved once, at the start. By default, members connect to
    /// the address that the node's datagrams come from. It has no effect on a node that is no member, or does not listen.
    pub fn advertise(mut self, address: impl AsRef<str>) -> NodeBuilder<Rt> {
        self.advertised = Some(address.as_ref().parse());
        self
    }

    /// Whether to join only when this node holds the data directory, or listens. Default: at the start.
    #[doc(hidden)]
    pub fn join_as_holder(mut self, waits: bool) -> NodeBuilder<Rt> {
        self.settings.joining.as_holder = waits;
        self
    }

    /// Nodes to ask where a channel is that this machine does not have, each `HOST:PORT`. Any member of a cluster will do. Unlike
    /// with [`join`](Self::join) this node does not become a member: use it for programs that only receive.
    pub fn find_through<S: AsRef<str>>(mut self, members: impl IntoIterator<Item = S>) -> NodeBuilder<Rt> {
        self.seeds.extend(members.into_iter().map(|member| member.as_ref().parse()));
        self
    }

    /// Joins the cluster of the nodes in the local network, which are found through multicast DNS. A node that listens beyond
    /// loopback lets others find it: they learn its address and its id, and without the token nothing else.
    #[cfg(feature = "lan")]
    pub fn lan(mut self, lan: bool) -> NodeBuilder<Rt> {
        self.settings.joining.is_member |= lan;
        self.settings.joining.lan = lan;
        self
    }

    /// Like [`find_through`](Self::find_through), with the nodes in the local network.
    #[cfg(feature = "lan")]
    pub fn find_through_lan(mut self, lan: bool) -> NodeBuilder<Rt> {
        self.settings.joining.lan = lan;
        self
    }

    /// A name of this node for people, which other members see: at most 64 bytes.
    pub fn name(mut self, name: impl Into<String>) -> NodeBuilder<Rt> {
        self.settings.joining.name = name.into();
        self
    }

    /// How soon members notice that another one has failed. Default: [`Timing::lan`]. All members should have the same.
    pub fn member_timing(mut self, timing: Timing) -> NodeBuilder<Rt> {
        self.settings.joining.timing = timing;
        self
    }

    /// Limits the connections, memory and disk jobs that all peers together may use. [`start`](Self::start) refuses a limit of 0, and
    /// less than 1 MiB of memory.
    pub fn limits(mut self, limits: Limits) -> NodeBuilder<Rt> {
        self.settings.node.limits = limits;
        self
    }

    /// Limits the cursors and groups that all existing channels have together, since each takes memory. The default is 1,048,576.
    /// A further one fails with [`ErrorKind::TooManyCursors`]. Those of deleted channels do not count.
    pub fn max_cursors(mut self, limit: usize) -> NodeBuilder<Rt> {
        self.settings.max_cursors = Some(limit);
        self
    }

    /// Limits and threads of the storage in the data directory.
    pub fn store(mut self, options: StoreOptions) -> NodeBuilder<Rt> {
        self.settings.store = options;
        self
    }

    /// Keeps a copy of the [data directory](Self::data_dir) in a bucket: channels, cursors, groups and producers. Takes what
    /// `netchan::bucket::open` returns, or [`BucketOptions`] with it. A bucket keeps its mode, and a new one is a backup.
    ///
    /// In [safe mode](netchan_store::bucket::BucketMode::Safe) one node of a bucket is its owner. The others follow it, and refuse
    /// clients until one of them takes over: see [`Node::wait_until_owner`]. An owner that was replaced becomes a follower; the senders
    /// into its own channels then fail, and its clients connect again.
    ///
    /// While another program holds the directory, a [shared](Self::shared) node neither uses the bucket nor listens.
    pub fn bucket(mut self, bucket: impl Into<BucketOptions>) -> NodeBuilder<Rt> {
        self.settings.bucket = Some(bucket.into());
        self
    }

    /// Settings of new channels, as far as those who create them do not choose their own: programs of this
    /// machine and other nodes, by sending or with [`Node::create`]. They replace the [defaults](Self::defaults) for `**` that
    /// the data directory keeps.
    pub fn created(mut self, options: LogOptions) -> NodeBuilder<Rt> {
        self.settings.node.created = options;
        self.settings.replaces_general_defaults = true;
        self
    }

    /// Settings of the new channels whose names match a [`Pattern`](netchan_proto::Pattern), as far as their creators do not choose their own.
    /// They override [`created`](Self::created), and those of earlier calls whose patterns match too. Existing channels do not change.
    ///
    /// The data directory keeps them for every program that opens it later. Those for `**`, if they come first, are the general defaults:
    /// each replaces the value that was kept, and the other values stay. Those for other patterns together replace all that were kept for
    /// patterns. A [shared](Self::shared) node that only borrows the directory stores nothing, and its defaults hold where the directory has none.
    ///
    /// An [idle time](netchan_proto::Settings::expire_idle) needs no right of the creator. It is not given to a channel with partitions, to one that its
    /// creator gives a date, or to `netchan.retired`.
    ///
    /// [`start`](Self::start) refuses a date, a number of partitions, and more than 256 patterns with [`ErrorKind::Config`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use netchan::{Node, Settings};
    /// use std::time::Duration;
    ///
    /// let month = Some(Duration::from_secs(30 * 86_400));
    /// let builder = Node::builder().in_memory().defaults("chat/**", Settings::default().expire_idle(month));
    /// let node = builder.start().await?;
    ///
    /// node.sender("chat/7").open().await?;
    /// assert_eq!(node.settings("chat/7").await?.settings.expires_idle(), month);
    /// # Ok(()) }
    /// ```
    pub fn defaults(
        mut self,
        pattern: impl AsRef<str>,
        settings: netchan_proto::Settings,
    ) -> NodeBuilder<Rt> {
        self.defaults.push((pattern.as_ref().to_owned(), settings));
        self
    }

    /// Has the data directory forget the [defaults](Self::defaults) that it keeps, so that only those of this node hold.
    /// [`start`](Self::start) refuses this for a node that only [borrows](Self::shared) the directory, with [`ErrorKind::Config`].
    pub fn reset_defaults(mut self, reset: bool) -> NodeBuilder<Rt> {
        self.settings.resets_defaults = reset;
        self
    }

    /// Opens the data directory and starts to listen. With a [bucket](Self::bucket), returns once the node is its owner or follower.
    ///
    /// # Errors
    /// [`ErrorKind::Locked`] if another program holds the data directory, or another node of this one, with its
    /// senders and receivers. A node that was dropped is waited for, up to 10 s. [`ErrorKind::Config`] for an
    /// address that needs a token, and for settings that are unusable or contradict each other;
    /// [`ErrorKind::Bucket`] if the bucket cannot be used, and [`ErrorKind::NeedsBucket`] if the
    /// directory cannot be used without one; errors of the disk and the network.
    ///
    /// # Cancel safety
    /// Cancel safe: everything that was opened is closed again.
    pub fn start(self) -> Rt::Output<Result<Node<Rt>, Error>> {
        Rt::try_run(async move {
            let mut settings = self.settings;
            // Otherwise those who create channels here would get the error.
            netchan_store::check_limits(&settings.node.created)?;
            settings.defaults = defaults::check(self.defaults, &settings.node.created)?.into();
            if settings.resets_defaults && (settings.borrows() || settings.guest) {
                let what = "a node that only borrows its data directory cannot reset the defaults; make it a standby";
                return Err(Error::new(ErrorKind::Config, what));
            }
            settings.node.limits.check()?;
            let (token_file, tokens) = match self.token_file {
                Some(path) => {
                    Rt::check()?;
                    let (file, tokens) =
                        Rt::spawn_blocking(move || TokenFile::open(path, self.tokens)).await??;
                    (Some(file), tokens)
                }
                None => (None, self.tokens),
            };
            settings.tokens = tokens.check()?;
            settings.joining.seeds = self.seeds.into_iter().collect::<Result<_, _>>()?;
            if let Some(address) = self.advertised.transpose()?.filter(|_| settings.joining.is_member) {
                Rt::check()?;
                let unknown =
                    |error| Error::new(ErrorKind::Config, format!("cannot advertise {address}: {error}"));
                settings.joining.advertised = Rt::resolve(address.clone()).await.map_err(unknown)?;
            }
            let runtime = NodeRuntime::start(settings).await?;
            runtime.begin_upkeep_if_idle();
            if let Some(file) = token_file {
                runtime.follow_token_file(file);
            }
            let count = runtime.count_handle();
            Ok(Node(runtime, count))
        })
    }
}
