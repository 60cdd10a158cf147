//! The node: its channels, and requests about those of other nodes.

mod bucket;
mod fleet;
mod gateway;
mod locate;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::conn::ConnectionError;
use netchan_proto::wire::{
    Before, CursorInfo, CursorKey, CursorSet, Cursors, Description, Done, FrameType, GroupInfo, Loss,
    MemberInfo, NodeStatus, Readers, ReadersReply, Reply, Request, SettingsChange, Truncate,
};
use netchan_proto::{CursorName, LogInfo, NodeId, Offset, Settings, Side, Start};

use crate::api::time_limit::RunInTime;
use crate::api::{LookupBuilder, Members, PatternBuilder, ReceiverBuilder, SenderBuilder, WorkerBuilder};
use crate::client::request::MAX_READERS;
use crate::core::tokens::Tokens;
use crate::driver::client_driver::drive;
use crate::driver::node_runtime::HandleCount;
use crate::driver::{FromStream, NodeRuntime, Runtime, ShutdownReport, Timer};
use crate::error::{Error, ErrorKind};
use crate::machine::{DisconnectReason, Machine};
use crate::server::DialOut;
use crate::target::{Remote, Target, parse_channels, parse_names, parse_node};

/// A node of netchan: holds the channels of a data directory, serves them to other nodes, and opens senders
/// and receivers. Cheap to clone; clones are the same node.
///
/// Senders and receivers hold their node. When the last clone and the last of these are dropped, the node stops
/// serving.
///
/// Dropping the last clone or sender blocks until the records that are queued for this machine's disk are written, as with a
/// [`BufWriter`](std::io::BufWriter). Records for other nodes are delivered only while the program and its runtime run, so the node warns
/// of them: in the log, or on stderr if no subscriber takes warnings. [`shutdown`](Self::shutdown) waits for all records, and returns an error.
///
/// `Rt` is the runtime. A method that returns [`Rt::Output<T>`](Runtime::Output) gives a future of `T` on tokio and smol, and `T` itself
/// on plain threads.
///
/// # Examples
/// A name alone means a channel of this machine or its cluster. `HOST:PORT/NAME` means one of another node.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// use netchan::{Node, Start};
/// use std::time::Duration;
///
/// let node = Node::builder().data_dir(directory.path()).start().await?;
/// let orders = node.sender("orders/eu").open().await?;
/// orders.send("one coffee").await?.durable().await?;
///
/// let mut receiver = node.receiver("orders/eu").from(Start::Earliest).open().await?;
/// assert_eq!(receiver.recv().await?.ok_or("sealed")?.payload, "one coffee");
/// assert_eq!(node.channels("orders/").await?[0].name.as_str(), "orders/eu");
///
/// node.shutdown(Duration::from_secs(5)).await?;
/// # Ok(()) }
/// ```
pub struct Node<Rt: Runtime>(pub(crate) Arc<NodeRuntime<Rt>>, pub(crate) Arc<HandleCount<Rt>>);

impl<Rt: Runtime> Clone for Node<Rt> {
    fn clone(&self) -> Node<Rt> {
        Node(Arc::clone(&self.0), Arc::clone(&self.1))
    }
}

impl<Rt: Runtime> Node<Rt> {
    /// The node's identity. It belongs to the data directory; a node without one, and the follower of a bucket, gets a
    /// new identity each time.
    pub fn id(&self) -> NodeId {
        self.0.node().id()
    }

    /// The address it listens on, with the port that was chosen if the builder asked for port 0.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.0.local_addr()
    }

    /// Whether this program holds the data directory now. See [`NodeBuilder::shared`](crate::NodeBuilder::shared).
    /// With a [bucket](crate::NodeBuilder::bucket), `false` while it refuses clients.
    pub fn is_holder(&self) -> bool {
        self.0.node().served_store().is_some()
    }

    /// After a [shutdown](Self::shutdown), returns true if the commit journal could not be emptied.
    #[doc(hidden)]
    pub fn has_left_journal(&self) -> bool {
        self.0.node().store().is_some_and(|store| store.has_journal())
    }

    /// The [defaults](crate::NodeBuilder::defaults) that the data directory keeps, by their patterns. The general ones come first, as `**`.
    /// Empty unless this node [holds](Self::is_holder) the directory.
    #[must_use]
    pub fn kept_defaults(&self) -> Vec<(String, netchan_proto::Settings)> {
        let kept = self.0.node().defaults().kept.clone();
        let general = (crate::core::defaults::ALL.to_owned(), kept.general);
        let by_pattern =
            kept.by_pattern.into_iter().map(|(pattern, settings)| (pattern.to_string(), settings));
        [general].into_iter().chain(by_pattern).filter(|(_, settings)| !settings.is_empty()).collect()
    }

    /// Returns true while its bucket is late in confirming that no other node has taken over. A service refuses new requests then.
    #[doc(hidden)]
    pub fn may_be_replaced(&self) -> bool {
        self.0.node().may_be_replaced()
    }

    /// Checks that this program still has its data directory. That may have been deleted, moved or replaced. On a shared folder, where locks may
    /// exclude nobody, another program may have taken it. A service calls this for its health check.
    ///
    /// # Errors
    /// [`ErrorKind::Locked`](crate::ErrorKind::Locked): the node stores nothing any more, and has to be started again.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn check_directory(&self) -> Rt::Output<Result<(), Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { runtime.check_directory().await })
    }

    /// Takes the data directory if no program holds it, and returns whether this one does. If another program
    /// holds it, this node listens on its [address](crate::NodeBuilder::listen) all the same, and passes
    /// connections on to the holder; [`local_addr`](Self::local_addr) is `None` until the address is free.
    ///
    /// A [shared](crate::NodeBuilder::shared) node takes the directory by itself when it uses a channel of this
    /// machine, or if it is to [listen](crate::NodeBuilder::listen) or has a bucket. A [standby](crate::NodeBuilder::standby)
    /// calls this again and again, to take it soon after the other program has ended.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] without a data directory, or for an address that needs a token; errors of the disk
    /// and the network.
    ///
    /// # Cancel safety
    /// Cancel safe: a dropped call may still take the directory, or listen.
    pub fn hold(&self) -> Rt::Output<Result<bool, Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { runtime.hold().await })
    }

    /// Replaces the tokens that this node accepts, and the one that it uses for new connections to other nodes. Peers whose
    /// token is gone are disconnected; those whose rights have changed connect again. If no token is left, the node's port
    /// accepts nobody until it gets one. A [token file](crate::NodeBuilder::token_file) is no longer followed.
    ///
    /// To replace a token without a gap, accept both for a while: the new one as the
    /// [main](Tokens::main) token, and the old one with a [grant](Tokens::grant) of all permissions.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if a token is invalid, or if other machines can reach this node and others could guess a
    /// new token, or it is a member of a cluster and would have no main token. The tokens from before then remain.
    pub fn set_tokens(&self, tokens: Tokens) -> Result<(), Error> {
        self.0.set_tokens(tokens)
    }

    /// Reads the files of [`tls_certificate`](crate::NodeBuilder::tls_certificate) and
    /// [`tls_authorities`](crate::NodeBuilder::tls_authorities) again, and blocks for that. New connections use them; those that are
    /// open continue.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if a file cannot be used, or peers would refuse the new certificate: it has expired, for example. The
    /// certificates from before then remain.
    pub fn reload_certificates(&self) -> Result<(), Error> {
        self.0.reload_certificates()
    }

    /// Prepares a sender into a channel: `NAME` on this machine, or `HOST:PORT/NAME`.
    pub fn sender(&self, target: impl AsRef<str>) -> SenderBuilder<Rt> {
        SenderBuilder::new(Arc::clone(&self.0), target.as_ref())
    }

    /// Prepares a receiver of a channel: `NAME` on this machine, or `HOST:PORT/NAME`.
    pub fn receiver(&self, target: impl AsRef<str>) -> ReceiverBuilder<Rt> {
        ReceiverBuilder::new(Arc::clone(&self.0), target.as_ref())
    }

    /// Prepares a receiver of all channels whose names match a pattern: `PATTERN` on this machine, or
    /// `HOST:PORT/PATTERN`. `logs/*` matches the channels one level below `logs`; `logs/**` matches `logs`
    /// and all channels below it. `NAME@*`, the partitions of one channel, is also found in the cluster.
    pub fn receiver_of(&self, target: impl AsRef<str>) -> PatternBuilder<Rt> {
        PatternBuilder::new(Arc::clone(&self.0), target.as_ref())
    }

    /// Prepares to look up the keys of a channel: `NAME` on this machine or in its cluster, or `HOST:PORT/NAME`.
    pub fn lookup(&self, target: impl AsRef<str>) -> LookupBuilder<Rt> {
        LookupBuilder::new(Arc::clone(&self.0), target.as_ref())
    }

    /// Prepares a worker for a channel: `NAME` on this machine, or `HOST:PORT/NAME`. The workers of a
    /// [group](WorkerBuilder::group) share the channel's records, in all its partitions. A pattern in place of
    /// the name selects several channels, and [`all`](WorkerBuilder::all) those of the whole cluster.
    pub fn worker(&self, target: impl AsRef<str>) -> WorkerBuilder<Rt> {
        WorkerBuilder::new(Arc::clone(&self.0), target.as_ref())
    }

    /// Lists channels, sorted by name. `""` means all channels of this machine, `PREFIX` those whose names
    /// start with it; `HOST:PORT` and `HOST:PORT/PREFIX` mean the same on another node. A text with a `*` is
    /// a [`Pattern`](netchan_proto::Pattern) that must match the whole name.
    ///
    /// # Errors
    /// Fails if `place` is invalid, if its node cannot be reached, or if one of these channels cannot be opened.
    /// [`channel_entries`](Self::channel_entries) lists the others then.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn channels(&self, place: impl AsRef<str>) -> Rt::Output<Result<Vec<LogInfo>, Error>> {
        let (runtime, selected) = (Arc::clone(&self.0), parse_names(place.as_ref()));
        Rt::try_run(async move {
            let (remote, names) = selected?;
            runtime.channels(names, remote).await?.into_iter().collect()
        })
    }

    /// Like [`channels`](Self::channels), with an error in the place of each channel that cannot be opened. [`Error::channel`] returns
    /// its name.
    ///
    /// # Errors
    /// Fails if `place` is invalid or its node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn channel_entries(
        &self,
        place: impl AsRef<str>,
    ) -> Rt::Output<Result<Vec<Result<LogInfo, Error>>, Error>> {
        let (runtime, selected) = (Arc::clone(&self.0), parse_names(place.as_ref()));
        Rt::try_run(async move {
            let (remote, names) = selected?;
            runtime.channels(names, remote).await
        })
    }

    /// Returns a channel's size, offsets, times and durability.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if it does not exist.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn info(&self, target: impl AsRef<str>) -> Rt::Output<Result<LogInfo, Error>> {
        let target = Target::parse(target.as_ref());
        self.request(target.map(|target| (target.remote, Request::Stat(target.name))), |reply| match reply {
            Reply::Stat(info) => Ok(info),
            reply => Err(reply),
        })
    }

    /// Returns a node's state, its uptime, and its counters since it started. `""` means the node that holds this
    /// machine's data directory, `HOST:PORT` another node.
    ///
    /// # Errors
    /// Fails if `place` is invalid or the node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn status(&self, place: impl AsRef<str>) -> Rt::Output<Result<NodeStatus, Error>> {
        let remote = parse_node(place.as_ref());
        self.request(remote.map(|remote| (remote, Request::Status)), |reply| match reply {
            Reply::Status(status) => Ok(status),
            reply => Err(reply),
        })
    }

    /// Like [`status`](Self::status), but of this node itself, even if it does not hold a data directory. May
    /// wait for the disk.
    ///
    /// # Errors
    /// Fails if the runtime is shutting down.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn own_status(&self) -> Rt::Output<Result<NodeStatus, Error>> {
        let node = self.0.node();
        Rt::try_run(async move {
            if node.is_held_up() {
                Ok(node.status())
            } else {
                Rt::spawn_blocking(move || node.status()).await
            }
        })
    }

    /// Lists receivers and publishers in the order in which they connected. `""` means those of this machine,
    /// `NAME` those of one channel; `HOST:PORT` and `HOST:PORT/NAME` mean the same on another node.
    ///
    /// # Errors
    /// Fails if `place` is invalid or its node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn readers(&self, place: impl AsRef<str>) -> Rt::Output<Result<ReadersReply, Error>> {
        let request = parse_channels(place.as_ref())
            .map(|(remote, channel)| (remote, Request::Readers(Readers { after: 0, channel })));
        self.request_pages(request, |pages| {
            let mut all = ReadersReply::default();
            for page in pages {
                match page {
                    Reply::Readers(page) => {
                        (all.now, all.more) = (page.now, page.more);
                        all.readers.extend(page.readers);
                    }
                    reply => return Err(reply),
                }
            }
            all.more |= all.readers.len() > MAX_READERS;
            all.readers.truncate(MAX_READERS);
            Ok(all)
        })
    }

    /// Returns a channel's settings.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if it does not exist.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn settings(&self, target: impl AsRef<str>) -> Rt::Output<Result<Description, Error>> {
        let target = Target::parse(target.as_ref());
        self.request(target.map(|target| (target.remote, Request::Describe(target.name))), description)
    }

    /// Creates a channel with these settings; its node chooses those that are missing. Succeeds if the
    /// channel exists with the same settings. The channel is durable when this is ready.
    ///
    /// # Errors
    /// [`ErrorKind::Exists`](ErrorKind::Exists) if it exists with other settings, which the text names.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the channel may or may not exist. It is safe to call again.
    pub fn create(
        &self,
        target: impl AsRef<str>,
        settings: Settings,
    ) -> Rt::Output<Result<Description, Error>> {
        let change = settings_change(target.as_ref(), settings);
        let (runtime, text) = (Arc::clone(&self.0), target.as_ref().to_owned());
        Rt::try_run(async move {
            let (remote, change) = change?;
            runtime.require_port(&text).await?;
            let request = Request::Create(change);
            let kind = request.kind();
            first(runtime.request(request, remote).await?, description)
                .map_err(|reply| unexpected(kind, &reply))
        })
    }

    /// Changes a channel's settings; those that are missing stay as they are. Records that the new retention
    /// does not keep are deleted. The change is durable when this is ready.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if the channel does not exist;
    /// [`ErrorKind::Denied`](ErrorKind::Denied) for a setting that is fixed when a channel is created.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, either all settings have changed or none.
    pub fn change(
        &self,
        target: impl AsRef<str>,
        settings: Settings,
    ) -> Rt::Output<Result<Description, Error>> {
        let change = settings_change(target.as_ref(), settings);
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move {
            let (remote, change) = change?;
            let is_local = remote.is_none();
            let request = Request::Change(change);
            let kind = request.kind();
            let replies = Arc::clone(&runtime).request(request, remote).await?;
            if is_local {
                Rt::spawn_blocking(move || runtime.begin_upkeep()).await?;
            }
            first(replies, description).map_err(|reply| unexpected(kind, &reply))
        })
    }

    /// Deletes all records before an offset or a time, whatever the retention settings say. Receivers that
    /// have not read them get a gap. The newest records stay; to start anew, delete the channel. The change
    /// is durable when this is ready.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if the channel does not exist;
    /// [`ErrorKind::BeyondEnd`](ErrorKind::BeyondEnd) for an offset beyond its end.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the records may or may not be deleted.
    pub fn truncate(
        &self,
        target: impl AsRef<str>,
        before: Before,
    ) -> Rt::Output<Result<Description, Error>> {
        let request = Target::parse(target.as_ref())
            .map(|target| (target.remote, Request::Truncate(Truncate { name: target.name, before })));
        self.request(request, description)
    }

    /// Returns the end of the records that a repair has declared lost, if the one at `at` is among them.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if the channel does not exist.
    ///
    /// # Cancel safety
    /// It changes nothing.
    #[doc(hidden)]
    pub fn declared_loss(&self, target: &Target, at: Offset) -> Rt::Output<Result<Option<Offset>, Error>> {
        let request = Request::Loss(Loss { name: target.name.clone(), at });
        self.request(Ok((target.remote.clone(), request)), |reply| match reply {
            Reply::Done(Done { final_offset }) => Ok(final_offset),
            reply => Err(reply),
        })
    }

    /// Seals a channel: it is complete, and accepts no more records. Returns the offset after the last record
    /// once the seal is durable. Sealing a sealed channel succeeds.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if the channel does not exist.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the channel may or may not be sealed.
    pub fn seal(&self, target: impl AsRef<str>) -> Rt::Output<Result<Offset, Error>> {
        let target = Target::parse(target.as_ref());
        self.request(target.map(|target| (target.remote, Request::Seal(target.name))), |reply| match reply {
            Reply::Done(Done { final_offset: Some(end) }) => Ok(end),
            reply => Err(reply),
        })
    }

    /// Deletes a channel and its records. Partitions are deleted one after the other: after an error, another call deletes the rest.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`](ErrorKind::NoChannel) if the channel does not exist.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the channel or some of its partitions may be deleted.
    pub fn delete(&self, target: impl AsRef<str>) -> Rt::Output<Result<(), Error>> {
        let target = Target::parse(target.as_ref());
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { runtime.delete(target?).await })
    }

    /// Lists cursors, sorted by channel and name. `""` means all cursors of this machine, `NAME` those of one
    /// channel; `HOST:PORT` and `HOST:PORT/NAME` mean the same on another node. Cursors of deleted channels
    /// are included.
    ///
    /// # Errors
    /// Fails if `place` is invalid or its node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn cursors(&self, place: impl AsRef<str>) -> Rt::Output<Result<Vec<CursorInfo>, Error>> {
        let request = parse_channels(place.as_ref())
            .map(|(remote, channel)| (remote, Request::Cursors(Cursors { channel, after: None })));
        self.request_pages(request, |pages| {
            let mut all = Vec::new();
            for page in pages {
                match page {
                    Reply::Cursors(page) => all.extend(page.cursors),
                    reply => return Err(reply),
                }
            }
            Ok(all)
        })
    }

    /// Like [`cursors`](Self::cursors), but in this node's own data directory, without a connection.
    ///
    /// # Errors
    /// Fails if the node holds no data directory.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn own_cursors(&self) -> Rt::Output<Result<Vec<CursorInfo>, Error>> {
        let node = self.0.node();
        Rt::try_run(async move { node.list_cursors() })
    }

    /// Lists groups of workers, sorted by channel and name, also those without workers. `place` is as for
    /// [`cursors`](Self::cursors).
    ///
    /// # Errors
    /// Fails if `place` is invalid or its node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn groups(&self, place: impl AsRef<str>) -> Rt::Output<Result<Vec<GroupInfo>, Error>> {
        let request = parse_channels(place.as_ref())
            .map(|(remote, channel)| (remote, Request::Groups(Cursors { channel, after: None })));
        self.request_pages(request, |pages| {
            let mut all = Vec::new();
            for page in pages {
                match page {
                    Reply::Groups(page) => all.extend(page.groups),
                    reply => return Err(reply),
                }
            }
            Ok(all)
        })
    }

    /// Moves a channel's cursor to `start`, forwards or back, even while a receiver uses it: that receiver
    /// gets [`ErrorKind::CursorMoved`](ErrorKind::CursorMoved) at its next commit, and continues from the new
    /// position. With `make`, a missing cursor is created. The move is durable when this is ready.
    ///
    /// [`Start::Resume`] counts as the commit of a receiver. Any other start also moves a group of workers, or lets a new group begin there.
    ///
    /// # Errors
    /// [`ErrorKind::CursorTaken`](ErrorKind::CursorTaken) for [`Start::Resume`] and the cursor of a group;
    /// [`ErrorKind::NoCursor`](ErrorKind::NoCursor), [`ErrorKind::NoChannel`](ErrorKind::NoChannel),
    /// [`ErrorKind::BeyondEnd`](ErrorKind::BeyondEnd), [`ErrorKind::OtherLog`](ErrorKind::OtherLog),
    /// [`ErrorKind::TooManyCursors`](ErrorKind::TooManyCursors).
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the cursor may or may not have moved.
    pub fn set_cursor(
        &self,
        target: impl AsRef<str>,
        cursor: impl AsRef<str>,
        start: Start,
        make: bool,
    ) -> Rt::Output<Result<CursorInfo, Error>> {
        let request = cursor_key(target.as_ref(), cursor.as_ref())
            .map(|(remote, key)| (remote, Request::CursorSet(CursorSet { key, start, make })));
        self.request(request, |reply| match reply {
            Reply::Cursor(info) => Ok(info),
            reply => Err(reply),
        })
    }

    /// Deletes a cursor, also if its channel is deleted.
    ///
    /// # Errors
    /// [`ErrorKind::NoCursor`](ErrorKind::NoCursor) if it does not exist.
    ///
    /// # Cancel safety
    /// If dropped before it is ready, the cursor may or may not be deleted.
    pub fn delete_cursor(
        &self,
        target: impl AsRef<str>,
        cursor: impl AsRef<str>,
    ) -> Rt::Output<Result<(), Error>> {
        let key = cursor_key(target.as_ref(), cursor.as_ref());
        self.request(key.map(|(remote, key)| (remote, Request::CursorDelete(key))), done)
    }

    /// Sends a request, and returns what `take` makes of the reply.
    fn request<T: Send + 'static>(
        &self,
        request: Result<(Option<Remote>, Request), Error>,
        take: impl FnOnce(Reply) -> Result<T, Reply> + Send + 'static,
    ) -> Rt::Output<Result<T, Error>> {
        self.request_pages(request, |pages| first(pages, take))
    }

    /// Sends a request whose reply may have several pages.
    fn request_pages<T: Send + 'static>(
        &self,
        request: Result<(Option<Remote>, Request), Error>,
        take: impl FnOnce(Vec<Reply>) -> Result<T, Reply> + Send + 'static,
    ) -> Rt::Output<Result<T, Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move {
            let (remote, request) = request?;
            let kind = request.kind();
            take(runtime.request(request, remote).await?).map_err(|reply| unexpected(kind, &reply))
        })
    }

    /// The cluster that this node has [joined](crate::NodeBuilder::join): its members, and messages to them.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if it has joined none.
    pub fn members(&self) -> Result<Members<Rt>, Error> {
        Members::new(&self.0)
    }

    /// Lists the nodes of a cluster, ordered by id, with those that have failed or left. `""` means the cluster of this node or
    /// of this machine's, or else of those that it [finds channels through](crate::NodeBuilder::find_through); `HOST:PORT` asks
    /// another node. With `NAME` or `HOST:PORT/NAME`, only members that have this channel. The node asks them, so a first call may
    /// find none; once one is found, the call waits up to 300 ms for the answers of the others, and longer if the node that it asks is far away.
    ///
    /// # Errors
    /// [`ErrorKind::Unsupported`] if the node has joined no cluster, or is older than clusters.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn list_members(&self, place: impl AsRef<str>) -> Rt::Output<Result<Vec<MemberInfo>, Error>> {
        let (runtime, place) = (Arc::clone(&self.0), parse_channels(place.as_ref()));
        Rt::try_run(async move {
            let (remote, channel) = place?;
            runtime.list_members(remote, channel.as_ref()).await
        })
    }

    /// Serves this node's channels over one stream, for instance standard input and output, ssh or TLS, until
    /// it ends. The peer needs the node's [token](crate::NodeBuilder::token), if it has one.
    ///
    /// While another program holds the data directory, the stream is passed on to it, and ends when that program does.
    ///
    /// # Errors
    /// Why the connection ended, unless the peer or the holder closed it. [`ErrorKind::Locked`] while another program holds
    /// the directory, if `side` is [`Side::Dialler`] or the node has a [bucket](crate::NodeBuilder::bucket).
    ///
    /// # Cancel safety
    /// Dropping it closes the stream.
    pub fn serve_stream<S>(&self, stream: S, side: Side) -> Rt::Output<Result<(), Error>>
    where
        Rt: FromStream<S>,
    {
        let (runtime, stream) = (Arc::clone(&self.0), Rt::from_stream(stream));
        Rt::try_run(async move {
            let stream = stream.map_err(|error| Error::new(ErrorKind::Io, error.to_string()))?;
            let serving = Arc::clone(&runtime);
            Rt::spawn_blocking(move || serving.begin_upkeep()).await?;
            match runtime.serve_stream(stream, side).await? {
                DisconnectReason::Eof | DisconnectReason::Connection(ConnectionError::Closed) => Ok(()),
                DisconnectReason::Connection(
                    ConnectionError::Ours { code, text } | ConnectionError::Theirs { code, text },
                ) => Err(Error::of_code(code, None, &text, "a served stream")),
                lost => Err(Error::new(ErrorKind::Unreachable, lost.to_string())),
            }
        })
    }

    /// Connects to a receiver that listens with [`ReceiverBuilder::accept_on`], and serves it. Use it for a
    /// node that cannot accept connections itself. Reconnects until the future is dropped or the node shuts
    /// down.
    ///
    /// # Errors
    /// Errors that reconnecting cannot solve, for instance a wrong token. [`ErrorKind::Locked`] if another program
    /// holds the data directory.
    ///
    /// # Cancel safety
    /// Dropping it closes the connection.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(node: netchan::Node) -> Result<(), netchan::Error> {
    /// // The other machine has called `node.receiver("app").accept_on(listener)`.
    /// node.dial("receiver.example:5000").await
    /// # }
    /// ```
    pub fn dial(&self, address: impl AsRef<str>) -> Rt::Output<Result<(), Error>> {
        let (runtime, remote) = (Arc::clone(&self.0), address.as_ref().parse::<Remote>());
        Rt::try_run(async move {
            let remote = remote?;
            let _kept = runtime.directory.keep();
            if runtime.other_holder().await?.is_some() {
                let what = "dial() works only in the program that holds the data directory";
                return Err(Error::new(ErrorKind::Locked, what));
            }
            let serving = Arc::clone(&runtime);
            Rt::spawn_blocking(move || serving.begin_upkeep()).await?;
            let calling = DialOut::new(&runtime.node(), remote.to_string(), runtime.runtime().timer().now());
            let way = runtime.connector(Some(remote))?;
            let error =
                drive(runtime, calling, way, |calling| calling.is_over().then(|| calling.error().cloned()));
            error.await.map_or(Ok(()), Err)
        })
    }

    /// Makes everything sent durable, tells peers that the node stops, and closes the data directory, for all
    /// clones of this node. After `deadline` it no longer waits for peers and for the nodes that it publishes
    /// to. The report counts the jobs that were left, and its [`into_result`](ShutdownReport::into_result) fails for those.
    /// Several tasks may call it; the earliest deadline counts, and each returns when the directory is closed.
    ///
    /// First its workers finish the jobs that they have begun. Senders and calls work meanwhile, for up to four fifths of `deadline`.
    ///
    /// Every wait on this node then ends with [`ErrorKind::Closed`]: those of receivers, lookups, requests, pushes and [`Members`].
    ///
    /// Allow some seconds: without [`Durability::Sync`](netchan_proto::Durability::Sync), a node syncs for a publisher
    /// only once a second. A sender that was closed or dropped earlier may have ended without waiting for that.
    ///
    /// With a [bucket](crate::NodeBuilder::bucket) it uploads the rest, however long that takes, and a follower takes over at once.
    /// It gives up when the bucket has not answered for `deadline`, or 5 s if that is longer.
    ///
    /// # Errors
    /// [`ErrorKind::Closed`] if a sender has records that are not acknowledged as durable; [`Error::shutdown_report`] counts them.
    /// [`ErrorKind::Poisoned`] or [`ErrorKind::DiskFull`] if a channel of this node has records that could not be written or synced.
    /// [`ErrorKind::Bucket`] if not everything is in the bucket; the directory has it. The directory is closed after each of
    /// these. Also fails if the runtime is shutting down.
    ///
    /// # Cancel safety
    /// The shutdown begins at the first poll and continues if the future is dropped. The next call waits for
    /// it again.
    pub fn shutdown(&self, deadline: Duration) -> Rt::Output<Result<ShutdownReport, Error>> {
        Rt::try_run(Arc::clone(&self.0).shut_down(deadline))
    }
}

/// What `take` makes of the only reply.
fn first<T>(pages: Vec<Reply>, take: impl FnOnce(Reply) -> Result<T, Reply>) -> Result<T, Reply> {
    match pages.into_iter().next() {
        Some(reply) => take(reply),
        None => Err(Reply::Done(Done { final_offset: None })),
    }
}

fn unexpected(kind: FrameType, reply: &Reply) -> Error {
    Error::new(ErrorKind::Protocol, format!("unexpected reply to {kind}: {reply:?}"))
}

fn settings_change(target: &str, settings: Settings) -> Result<(Option<Remote>, SettingsChange), Error> {
    let target = Target::parse(target)?;
    Ok((target.remote, SettingsChange { name: target.name, settings }))
}

fn description(reply: Reply) -> Result<Description, Reply> {
    match reply {
        Reply::Description(description) => Ok(description),
        reply => Err(reply),
    }
}

fn done(reply: Reply) -> Result<(), Reply> {
    match reply {
        Reply::Done(_) => Ok(()),
        reply => Err(reply),
    }
}

fn cursor_key(target: &str, cursor: &str) -> Result<(Option<Remote>, CursorKey), Error> {
    let target = Target::parse(target)?;
    let cursor = CursorName::new(cursor)?;
    Ok((target.remote, CursorKey { channel: target.name, cursor }))
}

impl<Rt: Runtime> fmt::Debug for Node<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id())
            .field("local_addr", &self.local_addr())
            .finish_non_exhaustive()
    }
}
