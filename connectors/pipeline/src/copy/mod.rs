//! Copies a channel into another one, each record once, however often it is killed.
//!
//! The destination stores how far the copy is, so a later run needs nothing else to continue. Of a channel with partitions, copy each one.
//! A [`Collector`] copies the logs of all nodes of a cluster into one channel, and [`Node::push`] all channels of a pattern to a hub.
//!
//! ```
//! use netchan_pipeline::copy::{Copier, Options};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let node = netchan::Node::builder().data_dir(dir.path().join("data")).start().await?;
//! let orders = node.sender("orders").open().await?;
//! for order in ["tea", "milk"] {
//!     orders.send(order).await?.durable().await?;
//!
//!     let options = Options::new("orders".parse()?, "backup".parse()?);
//!     let copier = Copier::open(&node, &node, options, |event| eprintln!("{event:?}")).await?;
//!     assert_eq!(copier.run().await?.records, 1);
//! }
//! assert_eq!(node.info("backup").await?.next.0, 2);
//! # assert!(Copier::open(&node, &node, Options::new("orders".parse()?, "orders".parse()?), drop).await.is_err());
//! # Ok(())
//! # }
//! ```

mod collector;

use std::time::Duration;

use netchan::lane::{self, Arrival, Lane, Records, Stop};
use netchan::{
    Description, ErrorKind, Keys, LogId, Node, Offset, Position, Receiver, Record, Sender, Settings, Start,
    Target,
};
use tokio::time::sleep;

pub use self::collector::Collector;
use crate::error::{Error, Result};

/// The pause between two requests for the settings of a source whose node is away.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The options of a [`Copier`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The source.
    pub from: Target,
    /// The destination.
    pub to: Target,
    /// Waits for new records until the source is sealed. Off by default.
    pub follows: bool,
    /// Accepts a destination that has other records. Off by default.
    pub appends: bool,
    /// The settings of the destination, if that is created. An existing one must have their [protection](netchan::errors::Protection).
    ///
    /// Unless they say otherwise, a new one has its source's mode of keys, is a queue if that is one, and syncs if that does.
    pub settings: Settings,
}

impl Options {
    /// Returns the default options for these channels.
    pub fn new(from: Target, to: Target) -> Options {
        Options { from, to, follows: false, appends: false, settings: Settings::default() }
    }
}

/// An event of a copy, which goes on after it.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// An event of the source's connection. Those of the destination come from [`Copier::sender`].
    Connection(netchan::Event),
    /// So many records have come from the source, and are sent next. None at its end.
    Received(usize),
    /// A new copy begins with this record. Copies get the offsets and the times of the destination.
    First(Record),
    /// The source lacks records, and so will the destination.
    Missing(netchan::Error),
    /// A [`Collector`] cannot read one node or one log.
    Failed(netchan::Error),
    /// The source has lost records that the destination has, and keeps.
    #[non_exhaustive]
    RolledBack {
        /// Where the source ends now.
        end: Offset,
        /// How many records these are.
        lost: u64,
        /// The offset after them in the destination, if the token may read that.
        before: Option<Offset>,
    },
}

/// The receiver and the sender of a copy.
#[derive(derive_more::Debug)]
pub struct Copier<'a> {
    destination: Node,
    receiver: Receiver,
    log: LogId,
    source: Description,
    /// The oldest records, or the gap before them, until they are copied.
    first: Option<Records>,
    sender: Sender,
    options: Options,
    #[debug(skip)]
    on_event: Box<dyn FnMut(Event) + Send + 'a>,
}

impl<'a> Copier<'a> {
    /// Opens the source through one node, and the destination through the other. Pass the same reference twice unless there are two data directories.
    ///
    /// # Errors
    /// A channel cannot be opened, or both are the same.
    pub async fn open(
        source: &Node,
        destination: &Node,
        options: Options,
        mut on_event: impl FnMut(Event) + Send + 'a,
    ) -> Result<Copier<'a>> {
        let Options { from, to, follows, .. } = &options;
        if from == to && (from.remote.is_some() || std::ptr::eq(source, destination)) {
            return Err(Error::Unusable(format!("{from} cannot be copied to itself")));
        }
        let mut receiver =
            source.receiver(from.to_string()).from(Start::Earliest).follow(*follows).open().await?;
        // The first records tell which log it is, and so does a gap before them.
        let first = match lane::read(&mut receiver, |arrival| on_event(event_of(arrival))).await {
            Err(error) if !matches!(error.kind(), ErrorKind::Gap { .. }) => return Err(error.into()),
            first => Some(first),
        };
        let Some(position @ Position { log, .. }) = receiver.position() else {
            return Err(netchan::Error::new(
                ErrorKind::NoChannel,
                format!("{from}: there is no such channel"),
            )
            .into());
        };
        let source = loop {
            match describe(source, from, position).await {
                // The receiver would wait for the node too.
                Err(why) if why.is_retryable() => {
                    on_event(Event::Connection(netchan::Event::Lost { why, retry_in: RETRY_PAUSE }));
                    sleep(RETRY_PAUSE).await;
                }
                described => break described?,
            }
        };
        let settings = options.settings.for_copy_of(&source.settings, &to.name);
        let sender = Lane::open_sender(destination.sender(to.to_string()).settings(settings), log).await?;
        let destination = destination.clone();
        Ok(Copier {
            destination,
            receiver,
            log,
            source,
            first,
            sender,
            options,
            on_event: Box::new(on_event),
        })
    }

    /// Returns the sender of the destination, for its events, or to seal it. A record that is sent through it would count as a copied one.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }

    /// Copies records until the source ends and all are durable.
    ///
    /// # Errors
    /// The destination has other records, or one of the channels fails, also while the copy waits for new records. A copy into a channel
    /// that keeps the [latest](Keys::Latest) records also fails at a gap or a roll-back.
    ///
    /// # Cancel safety
    /// The next copier continues after the records that have reached the destination.
    pub async fn run(mut self) -> Result<Copied> {
        let mut lane = Lane::resume(self.sender.clone(), self.log, Error::Unusable).await?;
        lane.compare(lane::content_of(&mut self.receiver), Some(&self.source)).await?;
        if let Some(position) = lane.position() {
            self.receiver.seek(Start::Resume(position));
            self.first = None;
        } else if !self.options.appends && has_records(&self.sender).await? {
            return Err(Error::NotEmpty(self.options.to.to_string()));
        } else {
            let to = self.destination.sender(self.options.to.to_string());
            lane::declare(&self.sender, to, lane::content_of(&mut self.receiver)).await?;
        }
        if let Some(Ok(Some(first))) = &self.first {
            (self.on_event)(Event::First(first.first().to_record()));
        }
        loop {
            let on_arrival = |arrival| (self.on_event)(event_of(arrival));
            match lane.copy(&mut self.receiver, self.first.take(), on_arrival).await? {
                Stop::End => break,
                // The lane has not stored the loss yet, so each later run meets it too.
                Stop::Loss(error) if lane.position().is_some() && self.is_into_map().await? => {
                    self.sender.flush().await?;
                    let to = &self.options.to;
                    return Err(Error::Unusable(format!(
                        "{error}. So {to} would keep keys that are deleted: delete it, and copy again"
                    )));
                }
                Stop::Loss(error) => self.report(error, lane.position().map(|at| at.offset)).await?,
                Stop::Failed(error) => return Err(error.into()),
            }
        }
        self.sender.flush().await?;
        let end = self.receiver.position().map_or(Offset::ZERO, |position| position.offset);
        Ok(Copied { records: lane.copied(), end })
    }

    /// Returns true if the destination keeps the latest record of each key, as far as the token may know.
    async fn is_into_map(&mut self) -> Result<bool> {
        match self.destination.settings(self.options.to.to_string()).await {
            Ok(described) => Ok(described.settings.key_mode() == Some(Keys::Latest)),
            Err(error) if error.is_retryable() => Err(error.into()),
            Err(_) => Ok(false),
        }
    }

    /// Reports a gap or a roll-back of a source that is `copied` up to this offset.
    async fn report(&mut self, error: netchan::Error, copied: Option<Offset>) -> Result<()> {
        let event = match (error.kind(), copied) {
            (ErrorKind::Truncated { end, .. }, Some(copied)) => {
                // The end of the destination marks the place only once all earlier records have arrived.
                self.sender.flush().await?;
                let before = self.sender.info().await.ok().map(|info| info.next);
                Event::RolledBack { end, lost: copied.0.saturating_sub(end.0), before }
            }
            _ => Event::Missing(error),
        };
        (self.on_event)(event);
        Ok(())
    }
}

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// How many records it has copied.
    pub records: u64,
    /// The offset after the last one in the source.
    pub end: Offset,
}

/// Describes the log that a receiver of `from` has reached. Unlike a receiver, a request does not search the cluster.
async fn describe(node: &Node, from: &Target, at: Position) -> Result<Description, netchan::Error> {
    match node.settings(from.to_string()).await {
        Err(error) if error.kind() == ErrorKind::NoChannel && from.remote.is_none() => {
            let found = node.locate_position(from.to_string(), at).await?;
            node.settings(found.target.to_string()).await
        }
        described => described,
    }
}

fn event_of(arrival: Arrival) -> Event {
    match arrival {
        Arrival::Event(event) => Event::Connection(event),
        Arrival::Records(count) => Event::Received(count),
    }
}

/// Returns whether anything was ever sent to the channel.
async fn has_records(sender: &Sender) -> Result<bool> {
    lane::has_records(sender).await.map_err(|error| match error.kind() {
        ErrorKind::Permission => Error::CannotCheck(error),
        _ => error.into(),
    })
}
