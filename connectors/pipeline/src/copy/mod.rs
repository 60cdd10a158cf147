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
mod content;
mod lane;

use std::future::poll_fn;
use std::task::Poll;

use netchan::{
    Epoch, ErrorKind, LogId, Node, Offset, Position, Receiver, Record, RecordBatch, Sender, Settings, Start,
    Target,
};
use netchan_proto::copy::producer_id;

pub use self::collector::Collector;
use self::lane::Lane;
use crate::error::{Error, Result};

/// The next records, or none at the end.
type Records = Result<Option<RecordBatch>, netchan::Error>;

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
    /// The settings of the destination, if that is created.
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
    source: Node,
    destination: Node,
    receiver: Receiver,
    log: LogId,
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
        let first = match next(&mut receiver, &mut on_event).await {
            Err(error) if !matches!(error.kind(), ErrorKind::Gap { .. }) => return Err(error.into()),
            first => Some(first),
        };
        let Some(Position { log, .. }) = receiver.position() else {
            return Err(netchan::Error::new(
                ErrorKind::NoChannel,
                format!("{from}: there is no such channel"),
            )
            .into());
        };
        let sender = destination.sender(to.to_string()).settings(options.settings.clone());
        let sender = sender.producer(producer_id(&to.name, log)).open().await?;
        let (source, destination) = (source.clone(), destination.clone());
        Ok(Copier {
            source,
            destination,
            receiver,
            log,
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
    /// The destination has other records, or one of the channels fails.
    ///
    /// # Cancel safety
    /// The next copier continues after the records that have reached the destination.
    pub async fn run(mut self) -> Result<Copied> {
        let mut lane = Lane::resume(self.sender.clone(), self.log).await?;
        if let Some(position) = lane.progress.position() {
            self.receiver.seek(Start::Resume(position));
            self.first = None;
        } else if !self.options.appends && has_records(&self.sender).await? {
            return Err(Error::NotEmpty(self.options.to.to_string()));
        } else if let Some(at) = self.receiver.position() {
            let Options { from, to, follows, .. } = &self.options;
            let content = content::of_log(&self.source, from, at, *follows);
            content::declare(&self.destination, to, &self.sender, content).await?;
        }
        if let Some(Ok(Some(first))) = &self.first {
            (self.on_event)(Event::First(first.first().to_record()));
        }
        loop {
            let records = match self.first.take() {
                Some(first) => first,
                None => next(&mut self.receiver, &mut self.on_event).await,
            };
            match records {
                Ok(None) => break,
                Ok(Some(records)) => {
                    let epoch = self.receiver.position().map_or(Epoch(0), |position| position.epoch);
                    for record in &records {
                        lane.send(&record, Position { log: self.log, epoch, offset: record.offset }).await?;
                    }
                }
                Err(error) => self.report(error, lane.progress.position().map(|at| at.offset)).await?,
            }
        }
        self.sender.flush().await?;
        let end = self.receiver.position().map_or(Offset::ZERO, |position| position.offset);
        Ok(Copied { records: lane.progress.copied(), end })
    }

    /// Reports a gap or a roll-back of a source that is `copied` up to this offset. Returns any other error.
    async fn report(&mut self, error: netchan::Error, copied: Option<Offset>) -> Result<()> {
        let event = match (error.kind(), copied) {
            (ErrorKind::Truncated { end, .. }, Some(copied)) => {
                self.sender.flush().await?;
                let before = self.sender.info().await.ok().map(|info| info.next);
                Event::RolledBack { end, lost: copied.0.saturating_sub(end.0), before }
            }
            (ErrorKind::Gap { .. } | ErrorKind::Truncated { .. }, _) => Event::Missing(error),
            _ => return Err(error.into()),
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

async fn next(receiver: &mut Receiver, on_event: &mut impl FnMut(Event)) -> Records {
    poll_fn(|cx| {
        // Looking for events reads the socket, which would cost more than a small batch.
        let next = receiver.poll_recv_borrowed(cx, usize::MAX);
        if let Poll::Ready(Ok(Some(_))) = next {
            return next;
        }
        while let Poll::Ready(Some(event)) = receiver.poll_event(cx) {
            on_event(Event::Connection(event));
        }
        if next.is_ready() { next } else { receiver.poll_recv_borrowed(cx, usize::MAX) }
    })
    .await
    .inspect(|records| on_event(Event::Received(records.as_ref().map_or(0, RecordBatch::len))))
}

/// Returns whether anything was ever sent to the channel.
async fn has_records(sender: &Sender) -> Result<bool> {
    match sender.info().await {
        Err(error) if error.kind() == ErrorKind::Permission => Err(Error::CannotCheck(error)),
        info => Ok(info?.next > Offset::ZERO),
    }
}
