//! Settings of a sender. It appends to this node's log, or starts a publisher in the background.

use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::settings::Setting;
use netchan_proto::{
    ChannelName, Compression, CursorName, Durability, Partitions, ProducerId, Settings, Side,
};
use netchan_store::{LogOptions, Retention};

use crate::api::handles::Handles;
use crate::api::sender::{Callers, Sender};
use crate::api::time_limit::RunInTime;
use crate::client::GiveUp;
use crate::client::chosen_log::ChosenLog;
use crate::client::publisher::{PublisherCore, PublisherOptions};
use crate::client::receiver::Wanted;
use crate::core::groups::DEFAULT_GROUP;
use crate::core::node::agree;
use crate::driver::by_name::{ByName, Finder};
use crate::driver::route::SharedConnector;
use crate::driver::{ConnectWith, Connected, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::job::Job;
use crate::target::Target;

/// Settings of a sender. Made by [`Node::sender`](crate::Node::sender).
///
/// Durability, interval, retention, compression and segment size apply if the sender creates the channel, on
/// this node or on another one; an existing channel keeps its own. The node that has the channel chooses what is
/// not set here. A node of an older version ignores everything but the durability.
#[must_use = "nothing happens before open()"]
pub struct SenderBuilder<Rt: Runtime> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    /// The target as the program wrote it.
    text: Arc<str>,
    pub(crate) target: Result<Target, Error>,
    pub(crate) way: Option<SharedConnector<Rt>>,
    /// Those of the channel, if the sender creates it.
    settings: Settings,
    partitions: Option<Partitions>,
    producer: Option<ProducerId>,
    create: bool,
    in_cluster: bool,
    content: Option<Wanted>,
    give_up: Option<GiveUp>,
}

impl<Rt: Runtime> SenderBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, target: &str) -> SenderBuilder<Rt> {
        SenderBuilder {
            text: target.into(),
            target: Target::parse(target),
            runtime,
            way: None,
            settings: Settings::default(),
            partitions: None,
            producer: None,
            create: true,
            in_cluster: false,
            content: None,
            give_up: None,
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
    pub fn retention(self, retention: Retention) -> SenderBuilder<Rt> {
        self.set(|settings| settings.retention(retention))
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

    /// The settings of the channel, instead of all that were set before. The number of partitions is ignored:
    /// see [`partitions`](Self::partitions).
    pub fn settings(self, settings: Settings) -> SenderBuilder<Rt> {
        self.set(|_| settings)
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
    /// machine's channel.
    ///
    /// The sender goes on at the member that takes its channel over from a bucket. So does one whose target has a member's IP address.
    ///
    /// [`open`](Self::open) fails if the cluster or that member cannot be asked. While a bucket of the cluster has no owner, it
    /// waits for one up to 45 s, and creates nothing.
    pub fn in_cluster(self) -> SenderBuilder<Rt> {
        SenderBuilder { in_cluster: true, ..self }
    }

    /// Stops trying to reach the node of the channel after this time without a connection: at the start, and
    /// after each loss. The sender has then ended: its methods, and [`Sent`](crate::Sent) of records that were
    /// not acknowledged, return [`ErrorKind::Unreachable`](crate::ErrorKind::Unreachable) with the cause. By
    /// default it tries forever. Without effect on a channel of this node.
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
        SenderBuilder { way: Some(SharedConnector::new(through::<Rt, C>(connect))), ..self }
    }
}

impl<Rt: Handles> SenderBuilder<Rt> {
    /// Opens the channel. A channel of another node is opened in the background: records wait for it, up to 8
    /// MiB.
    ///
    /// # Errors
    /// [`ErrorKind::Target`](crate::ErrorKind::Target) for an invalid target, or an address without a port;
    /// [`ErrorKind::NoChannel`](crate::ErrorKind::NoChannel) if the channel does not exist and is not to be
    /// created; [`ErrorKind::Config`] for a compression that this program was built without; errors of the
    /// disk. `send` returns errors of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the channel may have been created.
    pub fn open(self) -> Rt::Output<Result<Rt::Sender, Error>> {
        Rt::try_run(async move { self.opened().await.map(Rt::Sender::from) })
    }
}

impl<Rt: Runtime> SenderBuilder<Rt> {
    /// Another builder with the same settings.
    pub(crate) fn again(&self) -> SenderBuilder<Rt> {
        SenderBuilder {
            runtime: Arc::clone(&self.runtime),
            text: Arc::clone(&self.text),
            target: self.target.clone(),
            way: self.way.clone(),
            settings: self.settings.clone(),
            partitions: self.partitions,
            producer: self.producer,
            create: self.create,
            in_cluster: self.in_cluster,
            content: self.content.clone(),
            give_up: self.give_up,
        }
    }

    /// To send into one of so many partitions of the channel.
    pub(crate) fn of_partition(
        mut self,
        name: &ChannelName,
        number: u16,
        count: Partitions,
    ) -> Result<SenderBuilder<Rt>, Error> {
        let name = name.with_partition(number).map_err(|error| Error::from(error).about(name))?;
        self.target = self.target.map(|target| Target { name, ..target });
        self.partitions = Some(count);
        Ok(self)
    }

    pub(crate) fn sending(self, content: Wanted) -> SenderBuilder<Rt> {
        SenderBuilder { content: Some(content), ..self }
    }

    /// The settings of a channel that this node creates.
    fn options(&self) -> LogOptions {
        let partitions = self.partitions.and_then(|count| NonZeroU16::new(count.get()));
        LogOptions { partitions, ..self.settings.apply_to(&self.runtime.settings.node.created) }
    }

    pub(crate) async fn opened(self) -> Result<Sender, Error> {
        let options = self.options();
        let Target { remote, name } = self.target?;
        if self.way.is_none() {
            self.runtime.require_port(&self.text).await?;
        }
        let (is_named_alone, chosen) = (self.way.is_none() && remote.is_none(), ChosenLog::default());
        let member = match self.in_cluster && is_named_alone {
            true => find_member(&self.runtime, &name, &chosen).await?,
            false => None,
        };
        let (runtime, is_elsewhere) = (Arc::clone(&self.runtime), member.is_some());
        let member = match member {
            None if self.in_cluster && self.way.is_none() => {
                Finder::starting_at(&runtime, remote.as_ref(), name.clone(), &chosen)
            }
            member => member,
        };
        let follows = member.is_some();
        let connector = move || match (&self.way, &member) {
            (Some(way), _) => Ok(way.connector()),
            (None, Some(member)) => member.connector(),
            (None, None) => runtime.target_connector(remote.clone()),
        };
        let callers = {
            let (runtime, connector, name) = (Arc::clone(&self.runtime), connector.clone(), name.clone());
            let (chosen, content) = (follows.then(|| chosen.clone()), self.content.clone());
            move |publisher| Callers::new(&runtime, connector, chosen, &name, content, publisher)
        };
        if !options.compression.is_known() {
            let text = format!("this program was built without {} compression", options.compression);
            return Err(Error::new(ErrorKind::Config, text).about(name));
        }
        if is_named_alone && !is_elsewhere && self.runtime.holds().await? {
            let (node, name) = (self.runtime.node(), name.clone());
            let (content, settings) = (self.content.clone(), self.settings.clone());
            let log = Rt::spawn_blocking(move || {
                let log = match self.create {
                    true => node.open_log(
                        &name,
                        &LogOptions { partitions: options.partitions, ..settings.apply_to(&node.defaults()) },
                    ),
                    false => node.existing_log(&name),
                }?;
                match content.map(|wanted| (agree(&log, &wanted.content), wanted.trust)) {
                    Some((Err(error), trust)) if !trust || log.content().is_some() => Err(error),
                    _ => Ok(log),
                }
            });
            let log = log.await.flatten()?;
            // A producer's records are counted by who serves them, so that they count once wherever it sends from.
            if self.producer.is_none() {
                let elsewhere = |job: Job| drop(Rt::spawn_blocking(move || job.run()));
                let sender = Sender::local(log)
                    .running_jobs_on(Arc::new(elsewhere))
                    .served_by(&self.runtime.node())
                    .holding(self.runtime);
                return Ok(sender.calling(callers(None)));
            }
        }
        let way = connector()?;
        let node = self.runtime.node();
        let producer = self.producer.unwrap_or_else(|| ProducerId(node.nonce()));
        let has_durability = self.settings.get(Setting::DURABILITY).is_some();
        let publishing = PublisherOptions {
            create: self.create,
            durability: has_durability.then_some(options.durability),
            settings: self.settings,
            resume: self.producer.is_some(),
            partitions: self.partitions,
            give_up: self.give_up,
            content: self.content.filter(|wanted| !wanted.trust).map(|wanted| wanted.content),
            ..PublisherOptions::new(name, producer)
        };
        let (core, publisher) = PublisherCore::new(&node, publishing);
        self.runtime.publish(core.keeping_to(chosen), way);
        Ok(Sender::remote(publisher.clone()).calling(callers(Some(publisher))))
    }
}

/// Chooses another member that has the channel, if this machine does not have it.
async fn find_member<Rt: Runtime>(
    runtime: &Arc<NodeRuntime<Rt>>,
    name: &ChannelName,
    chosen: &ChosenLog,
) -> Result<Option<Arc<Finder<Rt>>>, Error> {
    // Of several holders, the one that workers choose.
    let cursor = Some(CursorName::new(DEFAULT_GROUP)?);
    let wanted =
        ByName { name: name.clone(), waits: false, looks_first: true, log: None, cursor, events: None };
    let finder = Finder::new(runtime, wanted, chosen);
    match finder.choose_member().await? {
        false if runtime.settings.data_dir.is_none() => {
            Err(Error::new(ErrorKind::NoChannel, "no member of the cluster has this channel").about(name))
        }
        is_found => Ok(is_found.then_some(finder)),
    }
}

/// The way that a program's closure is.
pub(crate) fn through<Rt: ConnectWith<C>, C>(
    connect: impl FnMut() -> C + Send + 'static,
) -> Connector<Rt::Stream> {
    let mut connects = Rt::connector(connect);
    Box::new(move || {
        let stream = connects();
        Box::pin(async move { Ok(Connected::new(stream.await?, Side::Dialler)) })
    })
}

impl<Rt: Runtime> fmt::Debug for SenderBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SenderBuilder").field("target", &self.target).finish_non_exhaustive()
    }
}
