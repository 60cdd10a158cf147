//! Settings of a receiver.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{CursorName, Filter, Side, Start, Timestamp};

use crate::api::handles::Handles;
use crate::api::source::Source;
use crate::api::time_limit::RunInTime;
use crate::api::{MapReader, Receiver};
use crate::client::GiveUp;
use crate::client::locate::{ByName, IfMissing};
use crate::client::receiver::options::fixed_window;
use crate::client::receiver::{ReceiverCore, ReceiverOptions, Wanted};
use crate::driver::route::Wish;
use crate::driver::{ConnectWith, FromStream, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::event::{self, Events};
use crate::target::Target;

/// Settings of a receiver. Made by [`Node::receiver`](crate::Node::receiver).
///
/// # Examples
/// By default a receiver gets only new records, and waits for them. This one reads the last record and ends.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::Start;
///
/// node.sender("numbers").open().await?.append(["one", "two", "three"]).await?;
///
/// let mut last = node.receiver("numbers").from(Start::Last(1)).follow(false).open().await?;
/// assert_eq!(last.recv().await?.ok_or("empty")?.payload, "three");
/// assert!(last.recv().await?.is_none());
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct ReceiverBuilder<Rt: Runtime>(Source<Rt, ReceiverOptions>);

impl<Rt: Runtime> ReceiverBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, target: &str) -> ReceiverBuilder<Rt> {
        let what = Target::parse(target).map(|target| (target.remote, ReceiverOptions::new(target.name)));
        ReceiverBuilder(Source::new(runtime, target, what))
    }

    /// Where to start reading. Default: [`Start::Earliest`] with a [cursor](Self::cursor), and otherwise [`Start::Latest`], the next
    /// record that is sent.
    pub fn from(mut self, start: Start) -> ReceiverBuilder<Rt> {
        self.0.has_start = true;
        self.set(|options| options.start = start)
    }

    /// Continues a run that has found no channel at this place in the list of deletions. If the channel was deleted with records since,
    /// the receiver is refused like one with a position in that log.
    #[doc(hidden)]
    pub fn absent_at(mut self, place: u64) -> ReceiverBuilder<Rt> {
        self.0.absent_at = Some(place);
        self
    }

    /// Fixes how many bytes the sender may send ahead of this receiver. By default that begins at 1 MiB, and grows up to the
    /// node's [limit](crate::NodeBuilder::max_window) while the receiver keeps up over a long round trip.
    pub fn window(self, bytes: u64) -> ReceiverBuilder<Rt> {
        self.set(|options| options.window = fixed_window(bytes))
    }

    /// Whether to wait for new records (the default). Otherwise the receiver ends after the records that
    /// exist when it first connects.
    pub fn follow(self, follow: bool) -> ReceiverBuilder<Rt> {
        self.set(|options| options.follow = follow)
    }

    /// Whether to wait for a channel that does not exist yet (the default). For a node that cannot be reached,
    /// see [`give_up_after`](Self::give_up_after).
    pub fn wait(self, wait: bool) -> ReceiverBuilder<Rt> {
        self.set(|options| options.wait = wait)
    }

    /// Stops trying to reach the node after this time without a connection: while it is opened, and after each
    /// loss. [`recv`](crate::api::Receiver::recv) then returns
    /// [`ErrorKind::Unreachable`](crate::ErrorKind::Unreachable) with the cause. An attempt that is under way gets this time for
    /// each step of its handshake. By default it tries forever.
    pub fn give_up_after(self, time: Duration) -> ReceiverBuilder<Rt> {
        let since = self.0.runtime.now();
        self.set(|options| options.give_up = Some(GiveUp { after: time, since }))
    }

    /// Ends before the first record at or after this time.
    pub fn until(self, time: Timestamp) -> ReceiverBuilder<Rt> {
        self.set(|options| options.until = Some(time))
    }

    /// Receives only records that match a filter, for instance `"key ^= 'user.' and json.level == 'error'"`.
    /// The sending node applies it, so other records are not sent. Offsets do not change, and
    /// [`position`](crate::api::Receiver::position) also moves past records that do not match.
    /// `spec/14-filters.md` describes the language.
    ///
    /// For an invalid filter, [`open`](Self::open) fails with
    /// [`ErrorKind::Filter`](crate::ErrorKind::Filter), which names the line, the column and what was
    /// expected there.
    pub fn filter(self, filter: impl AsRef<str>) -> ReceiverBuilder<Rt> {
        ReceiverBuilder(self.0.try_set(|options| {
            options.filter = Some(Filter::parse(filter.as_ref())?);
            Ok(())
        }))
    }

    /// Reads from a cursor: a named position that the channel's node stores. If it does not exist, it is
    /// created at the first record, or at [`from`](Self::from). Only a [commit](crate::api::Receiver::commit) moves it, so records
    /// that were received but not committed are received again by the next receiver that uses the cursor, on
    /// any machine.
    ///
    /// A cursor has one receiver at a time, the last one that opened it. The previous one gets
    /// [`ErrorKind::CursorTaken`](crate::ErrorKind::CursorTaken) at its next commit, and receives nothing
    /// more.
    ///
    /// By default, retention does not wait for cursors: records deleted before they were read are reported as
    /// a gap. [`Retention::hold_cursors`](netchan_store::Retention::hold_cursors) keeps records until all
    /// cursors have passed them, up to a size.
    ///
    /// A name has 1 to 64 ASCII letters, digits and `. _ -`. Each channel has its own cursors.
    pub fn cursor(mut self, name: impl AsRef<str>) -> ReceiverBuilder<Rt> {
        self.0.trails = false;
        ReceiverBuilder(self.0.try_set(|options| {
            options.cursor = Some(CursorName::new(name.as_ref())?);
            Ok(())
        }))
    }

    /// Has [commits](Receiver::commit) set the cursor of this name, for a program that stores its own position. The channel's node then
    /// knows how far the program is, for metrics, retention and [`Node::retire`](crate::Node::retire).
    ///
    /// This replaces [`cursor`](Self::cursor). Reading begins at [`from`](Self::from), wherever the cursor is, and a commit may move it
    /// back. Other receivers are not kept from it, so give each program a name of its own.
    pub fn trailing_cursor(self, name: impl AsRef<str>) -> ReceiverBuilder<Rt> {
        let mut builder = self.cursor(name);
        builder.0.trails = true;
        builder
    }

    /// Receives over one existing connection. `side` is this program's side of the handshake. The target's
    /// host and port, if any, only appear in messages.
    pub fn over<S>(self, stream: S, side: Side) -> ReceiverBuilder<Rt>
    where
        Rt: FromStream<S>,
    {
        ReceiverBuilder(self.0.over(stream, side))
    }

    /// Receives over connections made by `connect`, which is called again whenever one is lost.
    pub fn connect_with<C>(self, connect: impl FnMut() -> C + Send + 'static) -> ReceiverBuilder<Rt>
    where
        Rt: ConnectWith<C>,
    {
        ReceiverBuilder(self.0.connect_with(connect))
    }

    /// Receives from a node that connects to this listener with [`Node::dial`](crate::Node::dial).
    pub fn accept_on(self, listener: Rt::TcpListener) -> ReceiverBuilder<Rt> {
        ReceiverBuilder(self.0.accept_on(listener))
    }
}

impl<Rt: Handles> ReceiverBuilder<Rt> {
    /// Opens the receiver. Ready once reading has a starting point, so that no record sent later is missed;
    /// or if the channel does not exist yet; or if the first attempt to connect failed, which `recv` repeats.
    /// With [`accept_on`](Self::accept_on) it waits for the first connection.
    ///
    /// # Errors
    /// [`ErrorKind::Target`](crate::ErrorKind::Target) for an invalid target, or an address without a port;
    /// [`ErrorKind::Filter`](crate::ErrorKind::Filter) for an invalid filter. `recv` returns errors of the
    /// other node.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Rt::Receiver, Error>> {
        Rt::try_run(async move { self.opened().await.map(Rt::Receiver::from) })
    }
}

impl<Rt: Runtime> ReceiverBuilder<Rt> {
    /// Opens a reader that takes the channel for a map from keys to their newest records. It begins with the earliest record.
    ///
    /// A [`filter`](Self::filter) should test only the key. The reader would otherwise keep a value that a record has replaced which does not match.
    ///
    /// # Errors
    /// Like [`open`](Self::open); [`ErrorKind::Config`] with another start, an end or a cursor, since the map would lack keys.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open_map(self) -> Rt::Output<Result<MapReader<Rt>, Error>> {
        let whole = self.0.try_set(|options| {
            let is_whole =
                matches!(options.start, Start::Latest | Start::Earliest) && options.until.is_none();
            if !is_whole || options.cursor.is_some() {
                let text = "a map is read from the earliest record on, without from(), until() or a cursor";
                return Err(Error::new(ErrorKind::Config, text).of(&options.name));
            }
            options.start = Start::Earliest;
            Ok(())
        });
        Rt::try_run(async move {
            let mut receiver = ReceiverBuilder(whole).opened().await?;
            let timer = receiver.new_timer();
            Ok(MapReader::new(receiver, timer))
        })
    }

    pub(crate) async fn opened(self) -> Result<Receiver<Rt>, Error> {
        let Source { trails, has_start, absent_at, .. } = self.0;
        let (mut options, destination) = self.0.resolve()?;
        let trailing = options.cursor.take_if(|_| trails);
        if options.cursor.is_some() && !has_start {
            options.start = Start::Earliest;
        }
        let runtime = Arc::clone(&destination.runtime);
        let events = Events::new(&options.name, event::Source::Receiver);
        let log = match options.start {
            Start::Resume(position) if options.cursor.is_none() => Some(position.log),
            _ => None,
        };
        let wanted = ByName {
            if_missing: match (options.wait, options.follow) {
                (false, _) => IfMissing::Fails,
                (true, false) => IfMissing::Waits,
                (true, true) => IfMissing::Searches,
            },
            looks_first: options.cursor.is_some() || log.is_some(),
            log,
            cursor: options.cursor.clone(),
            events: Some(events.clone()),
            ..ByName::new(options.name.clone())
        };
        let route = destination.route(Wish::Receive(wanted)).await?;
        let connector = route.connector()?;
        let core = ReceiverCore::keeping_to(route.chosen, events, &runtime.node(), options)
            .trailing(trailing)
            .after_deletions(absent_at);
        let receiver = Receiver::settled(runtime, core, connector).await;
        match receiver.unreported_failure() {
            Some(error) if error.kind() == ErrorKind::Content => Err(error),
            _ => Ok(receiver),
        }
    }

    pub(crate) fn wanting(self, wanted: Wanted) -> ReceiverBuilder<Rt> {
        self.set(|options| options.content = Some(wanted))
    }

    fn set(self, set: impl FnOnce(&mut ReceiverOptions)) -> ReceiverBuilder<Rt> {
        ReceiverBuilder(self.0.set(set))
    }
}

impl<Rt: Runtime> fmt::Debug for ReceiverBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReceiverBuilder").field(&self.0).finish()
    }
}
