//! Settings of a receiver by pattern.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{ChannelName, CursorName, Filter, Side, Start, Timestamp};

use crate::api::PatternReceiver;
use crate::api::handles::Handles;
use crate::api::source::Source;
use crate::api::time_limit::RunInTime;
use crate::client::GiveUp;
use crate::client::holders::HoldersCore;
use crate::client::locate::{ByName, IfMissing};
use crate::client::pattern::{ChannelPositions, PatternCore, PatternOptions};
use crate::client::receiver::Wanted;
use crate::client::receiver::options::fixed_window;
use crate::driver::client_driver::ClientDriver;
use crate::driver::pattern_driver::{HoldersDriver, PatternDriver};
use crate::driver::route::Wish;
use crate::driver::{ConnectWith, FromStream, NodeRuntime, Runtime};
use crate::error::Error;
use crate::target::parse_pattern;
#[cfg(doc)]
use crate::{error::ErrorKind, event::Event};

/// Settings of a receiver of all channels whose names match a pattern. Made by
/// [`Node::receiver_of`](crate::Node::receiver_of).
///
/// Without an address, a pattern selects channels of this machine. Only `NAME@*`, the partitions of one channel, is
/// [looked for in the cluster](crate::Node::locate) as that channel is.
///
/// # Deleted channels
/// If a channel is deleted or expires with records that were not received, `recv` returns [`ErrorKind::Gap`] for them. The error has the
/// channel's [name](Error::channel) and its [log](Error::log), and receiving continues. It comes after the channel's last record, and
/// before any record of a new channel with its name.
///
/// With a [`cursor`](Self::cursor), or with [`resume`](Self::resume), that includes the channels that were deleted while the
/// program was away, even those that it has never seen. The error comes again in the next run unless a commit or the saved
/// positions follow it. Any commit counts for all deletions before it. A first run that begins at a time is told of the deleted
/// channels that had records from then on.
///
/// If the node cannot tell where a deleted channel has ended, `recv` returns [`ErrorKind::Deleted`] in place of the gap. A node remembers
/// its last 16,384 deletions. If the receiver lacks earlier ones, `recv` returns [`ErrorKind::MissedDeletions`] once. Receiving
/// continues after both.
///
/// # Examples
/// The node applies a filter to all channels, and sends only the records that match.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::Start;
///
/// node.sender("logs/web").open().await?.append(["started"]).await?;
/// node.sender("logs/db").open().await?.append(["started", "error: disk full"]).await?;
///
/// let logs = node.receiver_of("logs/*").from(Start::Earliest).follow(false);
/// let mut errors = logs.filter("payload contains 'error'").open().await?;
/// assert_eq!(errors.recv().await?.ok_or("none")?.channel.as_str(), "logs/db");
/// assert!(errors.recv().await?.is_none());
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct PatternBuilder<Rt: Runtime> {
    source: Source<Rt, PatternOptions>,
    is_of_all: bool,
    reports_deletions: bool,
}

impl<Rt: Runtime> PatternBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, target: &str) -> PatternBuilder<Rt> {
        let what = parse_pattern(target).map(|(remote, pattern)| (remote, PatternOptions::new(pattern)));
        PatternBuilder {
            source: Source::new(runtime, target, what),
            is_of_all: false,
            reports_deletions: false,
        }
    }

    /// Receives from all nodes of the cluster that have a matching channel, this machine included, while they come, go and return. A
    /// name without `*` then stands for its partitions too, and an address in the target only says where to ask for the cluster.
    ///
    /// Each record has its [node](netchan_proto::Record::holder). Positions and cursors have an entry for each log, and a log that
    /// appears later is read from its first record.
    ///
    /// A node that is down does not hold up the others. That is [`Event::HolderLost`]; with [`follow(false)`](Self::follow), or after
    /// [`give_up_after`](Self::give_up_after), `recv` returns [`ErrorKind::Unreachable`] for it once. So does a commit that cannot move
    /// its cursors, after it has moved the others.
    ///
    /// A node that has [retired](crate::Node::retire) and stopped is forgotten, with its positions. If records of it were not received,
    /// `recv` returns [`ErrorKind::Retired`] once. A receiver that [resumes](Self::resume) is also told of the nodes that have come and
    /// ended since its last run.
    pub fn all(self) -> PatternBuilder<Rt> {
        PatternBuilder { is_of_all: true, ..self }
    }

    /// Where to start in each existing channel. Default: [`Start::Earliest`] with a [cursor](Self::cursor), and otherwise
    /// [`Start::Latest`], the next record that is sent.
    /// Channels that are created later are read from their first record, unless this is a time or an offset.
    pub fn from(mut self, start: Start) -> PatternBuilder<Rt> {
        self.source.has_start = true;
        self.set(|options| options.start = start)
    }

    /// Continues at the [`positions`](PatternReceiver::positions) of an earlier receiver, instead of
    /// [`from`](Self::from). Channels that are not among them, or were deleted and created again, are read
    /// from their first record, with an [`ErrorKind::Gap`] if they have deleted some.
    ///
    /// Empty `positions` count as a first run, which reports no such gap unless `from` is [`Start::ZERO`].
    pub fn resume(self, positions: ChannelPositions) -> PatternBuilder<Rt> {
        self.set(|options| options.resume = Some(positions))
    }

    /// Fixes how many bytes may be sent ahead for each of the first eight channels. Each further channel has 64 KiB.
    ///
    /// By default the first eight begin at 1 MiB. Unless the channels are merged by time, all windows then grow over a long round
    /// trip, together from 16 MiB up to the node's [limit](crate::NodeBuilder::max_window).
    pub fn window(self, bytes: u64) -> PatternBuilder<Rt> {
        self.set(|options| options.window = fixed_window(bytes))
    }

    /// Whether to wait for new records and new channels (the default). Otherwise the receiver ends after the
    /// records that exist when it first connects, and fails with [`ErrorKind::NoChannel`] if no channel
    /// matches. With a cursor or saved positions, it is no error that all channels of a wildcard are deleted.
    pub fn follow(self, follow: bool) -> PatternBuilder<Rt> {
        self.set(|options| options.follow = follow)
    }

    /// Like [`ReceiverBuilder::give_up_after`](crate::ReceiverBuilder::give_up_after).
    pub fn give_up_after(self, time: Duration) -> PatternBuilder<Rt> {
        let since = self.source.runtime.now();
        self.set(|options| options.give_up = Some(GiveUp { after: time, since }))
    }

    /// Ends in each channel before the first record at or after this time.
    pub fn until(self, time: Timestamp) -> PatternBuilder<Rt> {
        self.set(|options| options.until = Some(time))
    }

    /// Receives only from partitions with these numbers: with the pattern `orders@*`, those of `orders`.
    pub fn partitions(self, numbers: impl IntoIterator<Item = u16>) -> PatternBuilder<Rt> {
        let numbers = numbers.into_iter().collect();
        self.set(|options| options.partitions = Some(numbers))
    }

    /// Receives only records that match a filter. See
    /// [`ReceiverBuilder::filter`](crate::ReceiverBuilder::filter).
    pub fn filter(self, filter: impl AsRef<str>) -> PatternBuilder<Rt> {
        let source = self.source.try_set(|options| {
            options.filter = Some(Filter::parse(filter.as_ref())?);
            Ok(())
        });
        PatternBuilder { source, ..self }
    }

    /// Reads each matching channel from its cursor of this name, as
    /// [`ReceiverBuilder::cursor`](crate::ReceiverBuilder::cursor) does for one channel. The cursors move when
    /// positions are [committed](PatternReceiver::commit_received).
    ///
    /// If no matching channel has such a cursor, they are created at the first record, or at [`from`](Self::from). Otherwise a channel
    /// without one was created since the cursors were first used, and is read from its first record, as one
    /// that is created later is.
    ///
    /// If another receiver takes the cursor of one channel, this receiver ends with
    /// [`ErrorKind::CursorTaken`] at its next commit there. When a channel was deleted and created again, its
    /// cursor moves to the new channel's first record.
    ///
    /// The node also stores the pattern with the name. [`Retention::hold_cursors`](netchan_store::Retention::hold_cursors) then keeps
    /// a new channel from its first record, until this receiver has been away for 30 days.
    pub fn cursor(mut self, name: impl AsRef<str>) -> PatternBuilder<Rt> {
        self.source.trails = false;
        let source = self.source.try_set(|options| {
            options.cursor = Some(CursorName::new(name.as_ref())?);
            Ok(())
        });
        PatternBuilder { source, ..self }
    }

    /// Like [`ReceiverBuilder::trailing_cursor`](crate::ReceiverBuilder::trailing_cursor), for a program that
    /// [resumes](Self::resume) at positions of its own.
    ///
    /// With [`all`](Self::all), a node that returns after it has [retired](crate::Node::retire) is read from these cursors on, since its
    /// positions were dropped.
    pub fn trailing_cursor(self, name: impl AsRef<str>) -> PatternBuilder<Rt> {
        let mut builder = self.cursor(name);
        builder.source.trails = true;
        builder
    }

    /// Has `recv` return [`ErrorKind::Deleted`] for each channel that is deleted or expires, after the
    /// [gap for its unread records](Self#deleted-channels), if it has any. Both errors come again in the next run unless a commit or the
    /// saved positions follow `Deleted`.
    ///
    /// After [`ErrorKind::MissedDeletions`], compare what the program knows with [`Node::channels`](crate::Node::channels).
    ///
    /// # Examples
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = netchan::Node::builder().in_memory().start().await?;
    /// use netchan::ErrorKind;
    ///
    /// let open = || node.receiver_of("chat/*").cursor("search").report_deletions().open();
    /// drop(open().await?);
    ///
    /// node.sender("chat/7").open().await?.append(["hello", "bye"]).await?;
    /// node.delete("chat/7").await?;
    ///
    /// let mut chats = open().await?;
    /// assert!(matches!(chats.recv().await.unwrap_err().kind(), ErrorKind::Gap { to, .. } if to.0 == 2));
    /// assert_eq!(chats.recv().await.unwrap_err().kind(), ErrorKind::Deleted);
    /// chats.commit_received().await?;
    /// # Ok(()) }
    /// ```
    pub fn report_deletions(self) -> PatternBuilder<Rt> {
        PatternBuilder { reports_deletions: true, ..self }
    }

    /// Returns the records of all channels ordered by [`Record::timestamp`], the time at which the log
    /// accepted them, and then by channel name. Otherwise channels take turns.
    ///
    /// The order is exact for records that exist when the receiver opens. A later record is in order if it
    /// arrives at most `window` after those sent later; a record waits no longer than that for silent
    /// channels. [`MERGE_WINDOW`](crate::MERGE_WINDOW) is a good value; zero does not wait.
    ///
    /// It holds up to 64 KiB, or one batch, of each channel. Channels that wait for a stream (see [`PatternReceiver`]) are not
    /// waited for.
    ///
    /// [`Record::timestamp`]: netchan_proto::Record::timestamp
    pub fn merge_by_time(self, window: Duration) -> PatternBuilder<Rt> {
        self.set(|options| options.merge = Some(window))
    }

    /// Like [`ReceiverBuilder::over`](crate::ReceiverBuilder::over).
    pub fn over<S>(self, stream: S, side: Side) -> PatternBuilder<Rt>
    where
        Rt: FromStream<S>,
    {
        let source = self.source.over(stream, side);
        PatternBuilder { source, ..self }
    }

    /// Like [`ReceiverBuilder::connect_with`](crate::ReceiverBuilder::connect_with).
    pub fn connect_with<C>(self, connect: impl FnMut() -> C + Send + 'static) -> PatternBuilder<Rt>
    where
        Rt: ConnectWith<C>,
    {
        let source = self.source.connect_with(connect);
        PatternBuilder { source, ..self }
    }

    /// Like [`ReceiverBuilder::accept_on`](crate::ReceiverBuilder::accept_on).
    pub fn accept_on(self, listener: Rt::TcpListener) -> PatternBuilder<Rt> {
        let source = self.source.accept_on(listener);
        PatternBuilder { source, ..self }
    }
}

impl<Rt: Handles> PatternBuilder<Rt> {
    /// Opens the receiver. Ready once the matching channels are known and reading has a starting point in
    /// them (unless they wait for a stream), so that no record sent later is missed; or if the first
    /// attempt to connect failed, which `recv` repeats. A channel that cannot be opened is not waited for: it
    /// is tried again each second, which [`Event::Unavailable`] reports.
    ///
    /// # Errors
    /// [`ErrorKind::Target`] for an invalid pattern or address, [`ErrorKind::Filter`] for an invalid filter.
    /// `recv` returns errors of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<PatternReceiver<Rt>, Error>> {
        Rt::try_run(self.opened())
    }

    pub(crate) async fn opened(self) -> Result<PatternReceiver<Rt>, Error> {
        let Source { trails, has_start, .. } = self.source;
        let (mut options, destination) = self.source.resolve()?;
        let trailing = options.cursor.take_if(|_| trails);
        if options.cursor.is_some() && !has_start {
            options.start = Start::Earliest;
        }
        let runtime = Arc::clone(&destination.runtime);
        let driver = if self.is_of_all {
            let roster = destination.roster(options.resume.is_some()).await?;
            let core = HoldersCore::new(&runtime.node(), options)
                .trailing(trailing)
                .reporting(self.reports_deletions);
            PatternDriver::All(Box::new(HoldersDriver::new(core, runtime, roster)))
        } else {
            let wish = partitioned_channel(&options).map_or(Wish::Node, Wish::Receive);
            let connector = destination.route(wish).await?.connector()?;
            let core = PatternCore::new(&runtime.node(), options).trailing(trailing);
            let core = core.reporting(self.reports_deletions);
            PatternDriver::One(ClientDriver::new(core, runtime, connector))
        };
        Ok(PatternReceiver::settled(driver).await)
    }
}

impl<Rt: Runtime> PatternBuilder<Rt> {
    pub(crate) fn wanting(self, wanted: Wanted) -> PatternBuilder<Rt> {
        self.set(|options| options.content = Some(wanted))
    }

    fn set(self, set: impl FnOnce(&mut PatternOptions)) -> PatternBuilder<Rt> {
        let source = self.source.set(set);
        PatternBuilder { source, ..self }
    }
}

/// The channel to look for, if the pattern selects the partitions of one.
fn partitioned_channel(options: &PatternOptions) -> Option<ByName> {
    let channel = ChannelName::new(options.pattern.as_str().strip_suffix("@*")?).ok()?;
    let mut positions = options.resume.iter().flat_map(ChannelPositions::iter);
    let position = positions.find(|(name, _)| name.base() == channel && name.partition().is_some());
    // Positions and cursors belong to single partitions.
    let (name, log) = match (position, options.partitions.iter().flatten().min()) {
        (Some((partition, position)), _) if options.cursor.is_none() => {
            (partition.clone(), Some(position.log))
        }
        (_, Some(&number)) => (channel.with_partition(number).ok()?, None),
        _ => (channel, None),
    };
    let if_missing = if options.follow { IfMissing::Searches } else { IfMissing::Fails };
    Some(ByName { if_missing, is_pattern: true, log, cursor: options.cursor.clone(), ..ByName::new(name) })
}

impl<Rt: Runtime> fmt::Debug for PatternBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PatternBuilder").field(&self.source).finish()
    }
}
