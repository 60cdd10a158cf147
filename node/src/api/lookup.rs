//! Looks up the records of keys.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::limits::{MAX_DATA, MAX_LOOKUP_KEY};
use netchan_proto::wire::{self, FoundRecord, LookupReply, Select};
use netchan_proto::{ChannelName, Position, Record, Start};

use crate::api::Receiver;
use crate::api::source::Source;
use crate::api::time_limit::RunInTime;
use crate::client::chosen_log::ChosenLog;
use crate::client::locate::{ByName, IfMissing};
use crate::client::receiver::options::fixed_window;
use crate::client::receiver::{ReceiverCore, ReceiverOptions, Wanted};
use crate::core::node::content_error;
use crate::driver::lookups::LookupDriver;
use crate::driver::route::Wish;
use crate::driver::{ConnectWith, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::event::{self, Events};
use crate::target::Target;

/// The answer of [`Lookup::get`]. A typed lookup has a [`Value`](crate::typed::Value) in place of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Newest<R = Record> {
    /// The newest record of the key; `None` if the channel has none, or the key is deleted.
    pub record: Option<R>,
    /// The end of the channel when it answered. Give it to [`if_keys_unchanged`](crate::api::sender::Append::if_keys_unchanged), or resume a
    /// receiver there to get all later changes.
    pub position: Position,
}

/// The answer of [`Lookup::history`]. A typed lookup has [`Value`](crate::typed::Value)s in place of the records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History<R = Record> {
    /// The records of the key since it was last deleted, the oldest first.
    pub records: Vec<R>,
    /// As [`Newest::position`].
    pub position: Position,
}

#[derive(Debug)]
struct Options {
    name: ChannelName,
    give_up_after: Option<Duration>,
    content: Option<Wanted>,
}

/// Settings of a [`Lookup`]. Made by [`Node::lookup`](crate::Node::lookup).
///
/// # Examples
/// ```no_run
/// # async fn example(node: netchan::Node) -> Result<(), netchan::Error> {
/// use std::time::Duration;
///
/// let accounts = node.lookup("bank.example:4747/accounts").give_up_after(Duration::from_secs(5)).open().await?;
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct LookupBuilder<Rt: Runtime>(Source<Rt, Options>);

impl<Rt: Runtime> LookupBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, target: &str) -> LookupBuilder<Rt> {
        let options =
            |Target { remote, name }| (remote, Options { name, give_up_after: None, content: None });
        LookupBuilder(Source::new(runtime, target, Target::parse(target).map(options)))
    }

    /// Has the lookups that wait fail with [`ErrorKind::Unreachable`] after this time without a connection. The next one tries again. By
    /// default they wait until the channel's node is back.
    pub fn give_up_after(self, time: Duration) -> LookupBuilder<Rt> {
        LookupBuilder(self.0.set(|options| options.give_up_after = Some(time)))
    }

    /// Looks keys up over connections made by `connect`, which is called whenever one is needed.
    pub fn connect_with<C>(self, connect: impl FnMut() -> C + Send + 'static) -> LookupBuilder<Rt>
    where
        Rt: ConnectWith<C>,
    {
        LookupBuilder(self.0.connect_with(connect))
    }

    /// Returns the handle. It connects at its first lookup, so the channel need not exist yet.
    ///
    /// # Errors
    /// [`ErrorKind::Target`] for an invalid target, or an address without a port.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Lookup<Rt>, Error>> {
        Rt::try_run(self.opened())
    }

    pub(crate) fn wanting(self, wanted: Wanted) -> LookupBuilder<Rt> {
        LookupBuilder(self.0.set(|options| options.content = Some(wanted)))
    }

    pub(crate) async fn opened(self) -> Result<Lookup<Rt>, Error> {
        let (Options { name, give_up_after, content }, destination) = self.0.resolve()?;
        let runtime = Arc::clone(&destination.runtime);
        let may_be_here = destination.remote.is_none() && destination.streams.is_none();
        let wanted = ByName { if_missing: IfMissing::Fails, ..ByName::new(name.clone()) };
        let route = destination.route(Wish::Receive(wanted)).await?;
        let driver = LookupDriver::new(runtime, route, may_be_here, give_up_after);
        Ok(Lookup(Arc::new(Inner { name, content, driver })))
    }
}

impl<Rt: Runtime> fmt::Debug for LookupBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LookupBuilder").field(&self.0).finish()
    }
}

/// Finds the records of a key, in a channel that has an [index](netchan_proto::Settings::keys). Made by [`Node::lookup`](crate::Node::lookup).
///
/// Cheap to clone. Clones share one connection, on which any number of tasks can look keys up at the same time. An answer includes every
/// record that was acknowledged before the lookup began. In a channel with partitions, the partition of the key answers.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::{Keys, NewRecord, Settings};
///
/// let seats = node.sender("seats").settings(Settings::default().keys(Keys::Indexed)).open().await?;
/// let lookup = node.lookup("seats").open().await?;
///
/// let seat = lookup.get("7A").await?;
/// assert!(seat.record.is_none());
/// // This fails with a conflict if somebody else has taken 7A since. Other seats do not matter.
/// seats.append([NewRecord::new("ann").key("7A")]).if_keys_unchanged(seat.position).await?;
/// assert_eq!(lookup.get("7A").await?.record.ok_or("free")?.payload, "ann");
/// # Ok(()) }
/// ```
pub struct Lookup<Rt: Runtime>(Arc<Inner<Rt>>);

struct Inner<Rt: Runtime> {
    name: ChannelName,
    content: Option<Wanted>,
    driver: LookupDriver<Rt>,
}

/// All pages of a lookup.
pub(super) struct Found {
    /// The channel, or its partition.
    pub(super) name: ChannelName,
    pub(super) position: Position,
    records: Vec<FoundRecord>,
}

impl Found {
    /// The records since the last one that deletes the key.
    pub(super) fn take_current(&mut self) -> impl Iterator<Item = Record> + use<> {
        self.drop_deleted();
        std::mem::take(&mut self.records).into_iter().map(|found| found.record)
    }

    /// Drops the last deletion, and the records before it.
    fn drop_deleted(&mut self) {
        if let Some(last) = self.records.iter().rposition(|found| found.record.is_deletion()) {
            self.records.drain(..=last);
        }
    }

    /// Gives each record the position at which a receiver gets it first.
    fn with_positions(self) -> History<(Position, Record)> {
        let Found { position, records, .. } = self;
        let placed = |found: FoundRecord| (start_of(&found, position), found.record);
        History { records: records.into_iter().map(placed).collect(), position }
    }
}

impl<Rt: Runtime> Lookup<Rt> {
    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        &self.0.name
    }

    /// Returns the newest record of a key.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`]; [`ErrorKind::NoIndex`]; [`ErrorKind::TooLarge`] for a key of more than 1,024 bytes; [`ErrorKind::Damaged`] if
    /// damaged records may hide a newer one; [`ErrorKind::Unsupported`] if the channel's node is older than lookups. The handle stays usable.
    ///
    /// Only [`ErrorKind::OtherLog`] lasts: another node has the address, with another channel of this name. That may be the wrong machine, or one
    /// that was set up anew. Open a new handle to use it.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Rt::Output<Result<Newest, Error>> {
        self.find(Select::Newest(Bytes::copy_from_slice(key.as_ref())), |mut found| {
            Ok(Newest { record: found.take_current().next(), position: found.position })
        })
    }

    /// Returns all records of a key that the channel still has, since the key was last deleted. They are all in memory at once, so read
    /// a very long history through a receiver with the [filter](crate::ReceiverBuilder::filter) `key == '...'`, which uses the index too.
    ///
    /// # Errors
    /// Like [`get`](Self::get).
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn history(&self, key: impl AsRef<[u8]>) -> Rt::Output<Result<History, Error>> {
        self.find(Select::History(Bytes::copy_from_slice(key.as_ref())), |mut found| {
            Ok(History { records: found.take_current().collect(), position: found.position })
        })
    }

    /// As [`history`](Self::history), for a server whose clients choose the key. Each record comes with the position at which a receiver gets
    /// it first.
    ///
    /// # Errors
    /// Like [`get`](Self::get); [`ErrorKind::TooLarge`] if the key's records, with those before a deletion, take more than `max_bytes` of memory.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn history_within(
        &self,
        key: impl AsRef<[u8]>,
        max_bytes: usize,
    ) -> Rt::Output<Result<History<(Position, Record)>, Error>> {
        let (inner, select) = (Arc::clone(&self.0), Select::History(Bytes::copy_from_slice(key.as_ref())));
        Rt::try_run(async move {
            let mut found = inner.all_pages(select, max_bytes).await?;
            found.drop_deleted();
            Ok(found.with_positions())
        })
    }

    /// Returns the newest record of each key, also if that is a deletion. Each comes with the position at which a receiver gets it first.
    ///
    /// # Errors
    /// Like [`get`](Self::get); [`ErrorKind::Denied`] for more than 4,096 keys; [`ErrorKind::Partitioned`] unless a partition is named.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn each_key(&self) -> Rt::Output<Result<History<(Position, Record)>, Error>> {
        self.find(Select::EachKey, |found| Ok(found.with_positions()))
    }

    /// Looks `select` up, and returns what `take` makes of it.
    pub(super) fn find<T: Send + 'static>(
        &self,
        select: Select,
        take: impl FnOnce(Found) -> Result<T, Error> + Send + 'static,
    ) -> Rt::Output<Result<T, Error>> {
        let inner = Arc::clone(&self.0);
        Rt::try_run(async move { take(inner.all_pages(select, usize::MAX).await?) })
    }
}

impl<Rt: Runtime> Inner<Rt> {
    async fn all_pages(&self, select: Select, max_bytes: usize) -> Result<Found, Error> {
        if let Some(len) = select.key().map(Bytes::len).filter(|len| *len > MAX_LOOKUP_KEY) {
            let text = format!("the key has {len} bytes, but at most {MAX_LOOKUP_KEY} can be looked up");
            return Err(Error::new(ErrorKind::TooLarge, text).of(&self.name));
        }
        let (mut asked, mut records) = (wire::Lookup::new(self.name.clone(), select), Vec::new());
        let mut bytes = 0_usize;
        let mut receiver = None;
        'pages: loop {
            let mut page = self.driver.ask(&asked).await?;
            self.check_content(&page)?;
            let name = page
                .partition
                .map_or(Ok(self.name.clone()), |number| self.name.base().with_partition(number))?;
            bytes = if page.is_first { 0 } else { bytes };
            for found in &mut page.records {
                if !found.is_whole {
                    // Its future is large, and would make that of each lookup so.
                    let received =
                        Box::pin(self.receive(&mut receiver, &name, start_of(found, page.position))).await?;
                    // After a rollback, another record may have its offset.
                    match received.filter(|record| record.timestamp == found.record.timestamp) {
                        Some(record) => found.record = record,
                        None => {
                            asked.after = None;
                            receiver = None;
                            continue 'pages;
                        }
                    }
                }
                bytes = bytes.saturating_add(size_of::<FoundRecord>() + found.byte_len());
                if bytes > max_bytes {
                    let text = format!("the records of the key take more than {max_bytes} bytes");
                    return Err(Error::new(ErrorKind::TooLarge, text).of(&self.name));
                }
            }
            if page.is_first {
                records = page.records;
            } else {
                records.append(&mut page.records);
            }
            match page.next {
                Some(next) => asked.after = Some((page.position, next)),
                None => return Ok(Found { name, position: page.position, records }),
            }
        }
    }

    fn check_content(&self, page: &LookupReply) -> Result<(), Error> {
        let Some(Wanted { content: wanted, trust }) = &self.content else { return Ok(()) };
        let fits =
            page.content.as_ref().map_or(*trust || page.records.is_empty(), |content| content == wanted);
        if fits { Ok(()) } else { Err(content_error(page.content.as_ref(), wanted).of(&self.name)) }
    }

    /// Opens a receiver of the records that are too large for a reply, from this one on.
    async fn open_receiver(&self, name: &ChannelName, at: Position) -> Result<Receiver<Rt>, Error> {
        let (runtime, route) = (&self.driver.runtime, &self.driver.route);
        let options = ReceiverOptions {
            start: Start::Resume(at),
            // The node sends no more than this beyond the record.
            window: fixed_window(MAX_DATA as u64),
            follow: false,
            wait: false,
            give_up: self.driver.give_up(),
            ..ReceiverOptions::new(name.clone())
        };
        let events = Events::new(name, event::Source::Receiver);
        // The route keeps to the handle's log, and a partition has another.
        let chosen = if *name == self.name { route.chosen.clone() } else { ChosenLog::default() };
        let core = ReceiverCore::keeping_to(chosen, events, &runtime.node(), options);
        Ok(Receiver::settled(Arc::clone(runtime), core, route.connector()?).await)
    }

    /// Receives a record that is too large for a reply. `None` if it is gone, so that the lookup has to begin again. `receiver` keeps the
    /// connection for the next one.
    async fn receive(
        &self,
        receiver: &mut Option<Box<Receiver<Rt>>>,
        name: &ChannelName,
        at: Position,
    ) -> Result<Option<Record>, Error> {
        let receiver = match receiver {
            Some(receiver) => {
                receiver.seek(Start::Resume(at));
                receiver
            }
            None => receiver.insert(Box::new(self.open_receiver(name, at).await?)),
        };
        match receiver.recv().await {
            Ok(record) => Ok(record),
            Err(error) if matches!(error.kind(), ErrorKind::Gap { why: wire::GapReason::Damaged, .. }) => {
                Err(Error::new(ErrorKind::Damaged, error.to_string()))
            }
            Err(error)
                if error.kind().is_loss()
                    || matches!(error.kind(), ErrorKind::OtherLog | ErrorKind::Deleted) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// The position at which a receiver of the log of `end` gets this record first.
fn start_of(found: &FoundRecord, end: Position) -> Position {
    Position { log: end.log, epoch: found.epoch, offset: found.record.offset }
}

impl<Rt: Runtime> Clone for Lookup<Rt> {
    fn clone(&self) -> Lookup<Rt> {
        Lookup(Arc::clone(&self.0))
    }
}

impl<Rt: Runtime> fmt::Debug for Lookup<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lookup").field("channel", self.name()).finish_non_exhaustive()
    }
}
