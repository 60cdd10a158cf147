//! A sender into one log, or into the partitions of a channel.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use anyhow::{Context as _, Result};
use netchan::{
    AckFuture, AsRecord, Error, ErrorKind, LogId, Node, PartitionedSender, Sender, Sent, Target, Tokio,
};
use netchan_proto::ProducerId;

use super::connections::Connections;
use crate::args;
use crate::commands::kept_settings;
use crate::connect::via;

/// The channel that the command sends to.
#[derive(Clone, Copy)]
pub(super) struct Channel<'a> {
    pub(super) node: &'a Node,
    pub(super) args: &'a args::Send,
    pub(super) target: &'a Target,
    pub(super) connections: &'a Connections,
}

impl Channel<'_> {
    /// Opens a sender into the channel, which is created if it is missing. It has this producer, or a new one.
    ///
    /// # Errors
    /// It could not be opened.
    pub(super) async fn open(&self, producer: Option<ProducerId>) -> Result<ChannelSender> {
        let Channel { node, args, target, connections } = *self;
        let mut settings = kept_settings::of_sender(&args.keeping);
        if connections.is_accepted() {
            // The sender of a file that appears later must not end the run because an operator has changed the channel.
            settings = settings.only_if_new();
        }
        let mut builder = node.sender(target.to_string()).settings(settings);
        if let Some(producer) = producer {
            builder = builder.producer(producer);
        }
        if args.whole || args.json || args.cutting.delimiter.is_some() {
            builder = builder.encoded();
        }
        if args.in_cluster {
            builder = builder.in_cluster();
        }
        if args.in_cluster || args.is_atomic() {
            builder = builder.create(false);
        }
        if let Some(command) = args.via.clone() {
            builder = builder.connect_with(move || via::run(command.clone()));
        }
        let sender = match args.partitions {
            Some(count) => ChannelSender::Partitions(builder.partitions(count).open().await?),
            None => ChannelSender::One(builder.open().await?),
        };
        sender.logs().iter().for_each(|log| connections.add(log));
        Ok(sender)
    }

    /// The id of the log that `sender` has reached; of partitions, that of one.
    ///
    /// # Errors
    /// The log is closed.
    pub(super) async fn id(&self, sender: &ChannelSender) -> Result<LogId> {
        match sender.logs().first().filter(|log| log.publisher().is_none()) {
            Some(local) => Ok(local.info().await?.id),
            None => self.connections.log().await.context("the channel was not reached"),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum ChannelSender {
    One(Sender),
    Partitions(PartitionedSender<Tokio>),
}

impl ChannelSender {
    pub(super) fn name(&self) -> String {
        match self {
            ChannelSender::One(sender) => sender.name().to_string(),
            ChannelSender::Partitions(sender) => sender.name().to_string(),
        }
    }

    /// The sender into each log.
    pub(super) fn logs(&self) -> Vec<Sender> {
        match self {
            ChannelSender::One(sender) => vec![sender.clone()],
            ChannelSender::Partitions(sender) => {
                sender.count().all().filter_map(|number| sender.partition(number).ok()).collect()
            }
        }
    }

    pub(super) async fn send(&self, record: impl AsRecord) -> Result<Sent, Error> {
        match self {
            ChannelSender::One(sender) => sender.send(record).await,
            ChannelSender::Partitions(sender) => sender.send(record).await,
        }
    }

    /// Ready when everything sent so far is durable. `None` for partitions.
    pub(super) fn durable(&self) -> Option<AckFuture> {
        match self {
            ChannelSender::One(sender) => Some(sender.flush()),
            ChannelSender::Partitions(_) => None,
        }
    }

    pub(super) async fn flush(&self) -> Result<(), Error> {
        match self {
            ChannelSender::One(sender) => sender.flush().await,
            ChannelSender::Partitions(sender) => sender.flush().await,
        }
    }

    /// Ready when the channel is open, also on another node.
    ///
    /// # Errors
    /// Why no record can be sent. A sealed channel is no error: nothing may be left to send.
    pub(super) async fn reached(&self) -> Result<(), Error> {
        for sender in self.logs() {
            if let Some(publisher) = sender.publisher()
                && let Err(error) = publisher.producer().await
                && error.kind() != ErrorKind::Sealed
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns true if the node has never opened the channel for this sender, so that no record has left this process.
    pub(super) fn is_unreached(&self) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        self.logs().iter().all(|log| {
            log.publisher().is_some_and(|publisher| {
                !matches!(pin!(publisher.producer()).poll(&mut cx), Poll::Ready(Ok(_)))
            })
        })
    }

    /// Returns true if the channel is known to have had records.
    pub(super) async fn has_records(&self) -> bool {
        matches!(self, ChannelSender::One(sender) if sender.info().await.is_ok_and(|info| info.next.0 > 0))
    }

    /// Seals the channel, and returns how many records it has had in all.
    pub(super) async fn seal(&self) -> Result<u64, Error> {
        match self {
            ChannelSender::One(sender) => Ok(sender.seal().await?.0),
            ChannelSender::Partitions(sender) => Ok(sender.seal().await?.iter().map(|end| end.0).sum()),
        }
    }

    /// Why nothing can be written at the moment, if that is so: a full disk, most often.
    pub(super) fn shortage(&self) -> Option<Arc<str>> {
        self.logs().iter().find_map(Sender::shortage)
    }

    /// The sender into the first log. Files that are sent over several runs exclude partitions, and so have no other.
    pub(super) fn first_log(&self) -> Result<Sender, Error> {
        match self {
            ChannelSender::One(sender) => Ok(sender.clone()),
            ChannelSender::Partitions(sender) => sender.partition(0),
        }
    }
}
