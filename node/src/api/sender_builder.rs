//! Settings of a sender. It appends to this node's log, or starts a publisher in the background.

use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::rules::Sends;
use netchan_proto::settings::Setting;
use netchan_proto::{ChannelName, Compression, Durability, Partitions, ProducerId, Settings};
use netchan_store::{LogOptions, Retention};

use crate::api::handles::Handles;
use crate::api::sender::{Callers, Sender};
use crate::api::time_limit::RunInTime;
use crate::client::GiveUp;
use crate::client::publisher::{MemoryBudget, Publisher, PublisherOptions, PublisherStream};
use crate::client::receiver::Wanted;
use crate::core::channels::check_protection;
use crate::core::node::agree;
use crate::driver::route::{Destination, Route, SharedConnector, Wish};
use crate::driver::{ConnectWith, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::job::Job;
use crate::target::Target;

/// Settings of a sender. Made by [`Node::sender`](crate::Node::sender).
///
/// Durability, interval, retention, expiry, compression and segment size apply if the sender creates the channel,
/// on this node or on another one; an existing channel keeps its own. The node that has the channel chooses what is
/// not set here. The calls add to each other, in any order.
///
/// The sender is refused with [`ErrorKind::Unprotected`] if an existing channel has less [protection](netchan_proto::settings::Protection) than it
/// asks for: a weaker durability, no queue, a smaller hold or minimum, or no index. That is checked when it first reaches the
/// channel, so a later change of the channel does not end it.
///
/// # Examples
/// This sender creates a channel on another node. The channel keeps its records for a day, and does not wait for syncs.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let server = netchan::Node::builder().data_dir(directory.path()).listen("127.0.0.1:0").start().await?;
/// # let address = server.local_addr().ok_or("not listening")?;
/// # let node = netchan::Node::builder().start().await?;
/// use netchan::{Durability, NewRecord, Offset, Retention};
/// use std::time::Duration;
///
/// let day = Retention { max_age: Some(Duration::from_secs(86_400)), ..Retention::default() };
/// let prices = node.sender(format!("{address}/prices"));
/// let prices = prices.durability(Durability::Os).retention(day).open().await?;
///
/// let sent = prices.send(NewRecord::new("3.20").key("coffee")).await?;
/// sent.written().await?;
/// assert_eq!(sent.offset(), Some(Offset(0)));
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct SenderBuilder<Rt: Runtime> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    /// The target as the program wrote it.
    text: Arc<str>,
    pub(crate) target: Result<Target, Error>,
    /// Set if the program makes the connections.
    streams: Option<SharedConnector<Rt>>,
    /// Those of the channel, if the sender creates it.
    settings: Settings,
    partitions: Option<Partitions>,
    producer: Option<ProducerId>,
    create: bool,
    in_cluster: bool,
    resends_written: bool,
    sends: Sends,
    content: Option<Wanted>,
    give_up: Option<GiveUp>,
    /// The memory of the push that it belongs to.
    push: Option<MemoryBudget>,
}

impl<Rt: Runtime> SenderBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, target: &str) -> SenderBuilder<Rt> {
        SenderBuilder {
            text: target.into(),
            target: Target::parse(target),
            runtime,
            streams: None,
            settings: Settings::default(),
            partitions: None,
            producer: None,
            create: true,
            in_cluster: false,
            resends_written: false,
            sends: Sends::Bytes,
            content: None,
            give_up: None,
            push: None,
        }
    }

    /// When records count as acknowledged. Default: [`Durability::Sync`], or what the node's settings say.
    pub fn durability(self, durability: Durability) -> SenderBuilder<Rt> {
        self.set(|settings| settings.durability(durability))
    }

    /// How long records may wait to be synced to disk, with [`Durability::Interval`].
    pub fn interval(self, interval: Duration) -> SenderBuilder<Rt> {
        self.set(|settings| settings.interval(interval))
    }

    /// When old records are deleted. Default: never, or what the node's settings say.
    ///
    /// A field that has its default value leaves what an earlier call has set.
    pub fn retention(self, retention: Retention) -> SenderBuilder<Rt> {
        self.set(|settings| with_retention(settings, retention))
    }

    /// Has the node delete the whole channel after this time without use, as [`Settings::expire_idle`] does. The other settings stay
    /// as they are. Default: never, or what the node's [defaults](crate::NodeBuilder::defaults) say.
    ///
    /// The time must be a second at least, the channel must have no partitions, and a token needs the right `delete`. The channel
    /// stays while a sender that may [create](Self::create) it is open and connected.
    pub fn expire_idle(self, time: Duration) -> SenderBuilder<Rt> {
        self.set(|settings| settings.expire_idle(Some(time)))
    }

    /// Whether the channel can never be sealed. Default: no.
    pub fn unsealable(self, unsealable: bool) -> SenderBuilder<Rt> {
        self.set(|settings| settings.unsealable(unsealable))
    }

    /// How batches are compressed. They are compressed once, when they are written, and decompressed by each
    /// receiver. Default: no compression. [`Compression::Zstd`] needs the feature `zstd` on both sides.
    pub fn compression(self, compression: Compression) -> SenderBuilder<Rt> {
        self.set(|settings| settings.compression(compression))
    }

    /// The size in bytes at which a segment file is closed and a new one begins.
    pub fn segment_bytes(self, bytes: u64) -> SenderBuilder<Rt> {
        self.set(|settings| settings.segment_bytes(bytes))
    }

    /// Adds these settings to those of the other calls. The number of partitions is ignored: see [`partitions`](Self::partitions).
    pub fn settings(self, settings: Settings) -> SenderBuilder<Rt> {
        self.set(|earlier| earlier.and(settings))
    }

    fn set(self, set: impl FnOnce(Settings) -> Settings) -> SenderBuilder<Rt> {
        SenderBuilder { settings: set(self.settings), ..self }
    }

    /// Sends with this producer ID, under which the channel's node counts the records. Only one sender may use an ID
    /// at a time.
    ///
    /// The numbering continues after a restart, so a record that a restarted program sends again is stored again. To
    /// avoid that, ask [`Sender::producer`](crate::Sender::producer) how far the earlier run got, and go on from there.
    /// `append(..).note(..)` stores the program's own position together with the records.
    pub fn producer(self, producer: ProducerId) -> SenderBuilder<Rt> {
        SenderBuilder { producer: Some(producer), ..self }
    }

    /// Whether to create a channel that does not exist (the default).
    pub fn create(self, create: bool) -> SenderBuilder<Rt> {
        SenderBuilder { create, ..self }
    }

    /// Looks for a channel that this machine does not have on the other members of its cluster, as a worker does. The sender
    /// then sends to that member and [calls](crate::Sender::call) its workers, whichever address it has later. A channel
    /// that is nowhere is [created](Self::create) on this machine. By default a name without an address always means this
    /// machine's channel. For [partitions](Self::partitions), the channel is looked for once, and all of them are on that node.
    ///
    /// The sender goes on at the member that takes its channel over from a bucket. So does one whose target has a member's IP address.
    ///
    /// [`open`](Self::open) fails if the cluster or that member cannot be asked. While a bucket of the cluster has no owner, it
    /// waits for one up to 45 s, and creates nothing.
    pub fn in_cluster(self) -> SenderBuilder<Rt> {
        SenderBuilder { in_cluster: true, ..self }
    }

    /// Sends records again that another node had written, and has lost in a power failure. They may get other offsets then. By
    /// default they are reported as lost, which cannot happen with [`Durability::Sync`].
    ///
    /// It covers the last 4 MiB since the last append. A sender with a [`producer`](Self::producer) leaves them to its next run.
    pub fn resend_written(self) -> SenderBuilder<Rt> {
        SenderBuilder { resends_written: true, ..self }
    }

    /// States that the payloads are encoded as the channel's typed senders would encode them. Without this, a channel with binary,
    /// compressed or encrypted values refuses bytes with [`ErrorKind::Content`].
    pub fn encoded(self) -> SenderBuilder<Rt> {
        SenderBuilder { sends: Sends::Values, ..self }
    }

    /// Sends the records of another log.
    pub(crate) fn copying(self) -> SenderBuilder<Rt> {
        SenderBuilder { sends: Sends::Copies, ..self }
    }

    /// Stops trying to reach the node of the channel after this time without a connection. The time runs only while the sender
    /// has something to send, or the program waits for the node. The sender has then ended: its methods, and [`Sent`](crate::Sent) of records that were
    /// not acknowledged, return [`ErrorKind::Unreachable`](crate::ErrorKind::Unreachable) with the cause. An attempt
    /// that is under way gets this time for each step of its handshake. By default it tries forever. Without effect on a channel of this node.
    pub fn give_up_after(self, time: Duration) -> SenderBuilder<Rt> {
        let give_up = Some(GiveUp { after: time, since: self.runtime.now() });
        SenderBuilder { give_up, ..self }
    }

    /// Sends over connections made by `connect`, which is called again whenever one is lost. Each partition has
    /// a connection of its own, and so has each group of workers that is [called](crate::Sender::call).
    pub fn connect_with<C>(self, connect: impl FnMut() -> C + Send + 'static) -> SenderBuilder<Rt>
    where
        Rt: ConnectWith<C>,
    {
        SenderBuilder { streams: Some(SharedConnector::through(connect)), ..self }
    }
}

impl<Rt: Handles> SenderBuilder<Rt> {
    /// Opens the channel. A channel of another node is opened in the background: records wait for it, up to 8
    /// MiB.
    ///
    /// # Errors
    /// [`ErrorKind::Target`](crate::ErrorKind::Target) for an invalid target, or an address without a port;
    /// [`ErrorKind::NoChannel`](crate::ErrorKind::NoChannel) if the channel does not exist and is not to be
    /// created; [`ErrorKind::Unprotected`]; [`ErrorKind::Config`] for a compression that this program was built without; errors of the
    /// disk. `send` returns errors of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the channel may have been created.
    pub fn open(self) -> Rt::Output<Result<Rt::Sender, Error>> {
        Rt::try_run(async move { self.opened().await.map(Rt::Sender::from) })
    }
}

impl<Rt: Runtime> SenderBuilder<Rt> {
    /// The same settings, for the partition `name` of a channel with `count` partitions.
    pub(crate) fn of_partition(&self, name: ChannelName, count: Partitions) -> SenderBuilder<Rt> {
        SenderBuilder {
            runtime: Arc::clone(&self.runtime),
            text: Arc::clone(&self.text),
            target: self.target.clone().map(|target| Target { name, ..target }),
            streams: self.streams.clone(),
            settings: self.settings.clone(),
            partitions: Some(count),
            producer: self.producer,
            create: self.create,
            in_cluster: self.in_cluster,
            resends_written: self.resends_written,
            sends: self.sends,
            content: self.content.clone(),
            give_up: self.give_up,
            push: self.push.clone(),
        }
    }

    pub(crate) fn in_push(self, memory: MemoryBudget) -> SenderBuilder<Rt> {
        SenderBuilder { push: Some(memory), ..self }
    }

    pub(crate) fn sending(self, content: Wanted) -> SenderBuilder<Rt> {
        SenderBuilder { content: Some(content), ..self.encoded() }
    }

    /// The settings of a channel that this node creates.
    fn options(&self) -> LogOptions {
        let partitions = self.partitions.and_then(|count| NonZeroU16::new(count.get()));
        LogOptions { partitions, ..self.settings.apply_to(&self.runtime.settings.node.created) }
    }

    /// Decides which node the records go to.
    pub(crate) async fn route(&self) -> Result<Route<Rt>, Error> {
        let Target { remote, name } = self.target.clone()?;
        let (runtime, text) = (Arc::clone(&self.runtime), Arc::clone(&self.text));
        let destination = Destination { runtime, text, remote, streams: self.streams.clone() };
        destination.route(if self.in_cluster { Wish::Send(name) } else { Wish::Node }).await
    }

    pub(crate) async fn opened(self) -> Result<Sender, Error> {
        let route = self.route().await?;
        self.opened_on(route).await
    }

    pub(crate) async fn opened_on(self, route: Route<Rt>) -> Result<Sender, Error> {
        let (options, name, route) = (self.options(), self.target.clone()?.name, Arc::new(route));
        let callers = {
            let (runtime, route, name) = (Arc::clone(&self.runtime), Arc::clone(&route), name.clone());
            let (chosen, content) = (route.follows().then(|| route.chosen.clone()), self.content.clone());
            move |publisher| {
                Callers::new(&runtime, move || route.connector(), chosen, &name, content, publisher)
            }
        };
        if !options.compression.is_known() {
            let text = format!("this program was built without {} compression", options.compression);
            return Err(Error::new(ErrorKind::Config, text).of(name));
        }
        let _kept = route.is_here().then(|| self.runtime.directory.keep());
        if route.is_here() && self.runtime.holds().await? {
            let (node, name) = (self.runtime.node(), name.clone());
            let (content, settings) = (self.content.clone(), self.settings.clone());
            let runtime = Arc::clone(&self.runtime);
            let log = Rt::spawn_blocking(move || {
                let log = match self.create {
                    true => {
                        let (own, settings) = node.new_settings(&name, &settings);
                        node.open_expiring(
                            &name,
                            &LogOptions { partitions: options.partitions, ..own },
                            &settings,
                        )
                    }
                    false => node.existing_log(&name),
                }?;
                check_protection(&log, &settings.required()).map_err(|error| error.of(&name))?;
                runtime.begin_upkeep();
                log.begin_changes();
                match content.map(|wanted| (agree(&log, &wanted.content), wanted.trust)) {
                    Some((Err(error), trust)) if !trust || log.content().is_some() => Err(error),
                    _ => Ok(log),
                }
            });
            let log = log.await.flatten()?;
            // A producer's records are counted by who serves them, so that they count once wherever it sends from.
            if self.producer.is_none() {
                let node = self.runtime.node();
                let open =
                    node.store().and_then(|store| self.create.then(|| store.open_sender(log.name()))?);
                let elsewhere = |job: Job| drop(Rt::spawn_blocking(move || job.run()));
                let sender = Sender::local(log)
                    .sending(self.sends)
                    .running_jobs_on(Arc::new(elsewhere))
                    .served_by(&node)
                    .holding(Arc::new((open, self.runtime.count_handle())))
                    .calling(callers(None));
                if !self.runtime.settings.borrows() {
                    return Ok(sender);
                }
                let (directory, name, connector) =
                    (Arc::clone(&self.runtime.directory), sender.name().clone(), route.connector()?);
                // Like the log, it creates no channel that was deleted, has no time limit, and outlasts a change of settings.
                let later = SenderBuilder {
                    create: false,
                    give_up: None,
                    settings: self.settings.only_if_new(),
                    ..self
                };
                return Ok(
                    sender.borrowing(&directory, Box::new(move || later.publish(name, &route, connector)))
                );
            }
        }
        let (sends, count) = (self.sends, self.runtime.count_handle());
        let publisher = self.publish(name, &route, route.connector()?);
        Ok(Sender::remote(publisher.clone()).sending(sends).holding(count).calling(callers(Some(publisher))))
    }

    /// Starts a publisher in the background.
    fn publish(self, name: ChannelName, route: &Route<Rt>, connector: Connector<Rt::Stream>) -> Publisher {
        let node = self.runtime.node();
        let producer = self.producer.unwrap_or_else(|| ProducerId(node.nonce()));
        let has_durability = self.settings.get(Setting::DURABILITY).is_some();
        let publishing = PublisherOptions {
            create: self.create,
            durability: has_durability.then(|| self.options().durability),
            settings: self.settings,
            resume: self.producer.is_some(),
            partitions: self.partitions,
            give_up: self.give_up,
            content: self.content.filter(|wanted| !wanted.trust).map(|wanted| wanted.content),
            ..PublisherOptions::new(name, producer)
        };
        let (mut stream, publisher) = PublisherStream::new(&node, publishing);
        (stream.chosen, stream.is_metered) = (route.chosen.clone(), self.push.is_some());
        stream.queue.set_sends(self.sends);
        if let Some(memory) = self.push {
            stream.queue.share(memory);
            stream.finish_attempts();
        }
        if self.resends_written {
            stream.publication.resend_written();
        }
        if route.is_here() {
            stream.queue.set_here();
        } else {
            stream.publication.compress(self.runtime.settings.upload_compression);
        }
        self.runtime.publish(stream, connector, route.address());
        publisher
    }
}

/// A [`Retention`] cannot leave a field out. Those without a choice still override the node's defaults, but not `earlier` ones.
fn with_retention(mut earlier: Settings, retention: Retention) -> Settings {
    let unchosen = Settings::default().retention(Retention::default());
    for (setting, value) in Settings::default().retention(retention).iter() {
        if earlier.get(setting).is_none() || unchosen.get(setting) != Some(value) {
            let _ = earlier.set(setting, value); // it comes from other settings, so it is valid
        }
    }
    earlier
}

impl<Rt: Runtime> fmt::Debug for SenderBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SenderBuilder").field("target", &self.target).finish_non_exhaustive()
    }
}
