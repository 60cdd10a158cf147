//! Copies the logs of a whole cluster into one channel.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;

use netchan::{
    AsRecord, ChannelName, ChannelPositions, ErrorKind, Holder, LogId, NewRecord, Node, Position, ProducerId,
    Record, Sender, Settings, Start, Target,
};
use sha2::{Digest, Sha256};

use super::checkpoint::producer_id;
use super::lane::Lane;
use super::{Event, content, has_records};
use crate::error::{Error, Result};
use crate::selection::Selection;
use crate::source::Source;

/// The most logs of one run. Each has a producer in the destination, and a connection to it.
const MAX_LOGS: usize = 1024;
/// Lanes that connect at the same time. A node limits its unfinished handshakes.
const MAX_OPENING: usize = 32;

/// The headers that say where a copied record was first stored.
const FROM_NODE: &str = "from-node";
const FROM_NODE_NAME: &str = "from-node-name";
const FROM_CHANNEL: &str = "from-channel";

/// Copies all logs of a cluster with a name, or that match a pattern, into one channel: each record once, and in order for its log.
///
/// Copies get the headers `from-node`, `from-node-name` and `from-channel`. The destination is left out if it matches, and so are the copies
/// in other channels of its name.
#[derive(derive_more::Debug)]
pub struct Collector<'a> {
    source: &'a Node,
    destination: &'a Node,
    from: Selection,
    to: Target,
    sender: Sender,
    appends: bool,
    /// A source that is empty may have no content yet, so the first record has it declared.
    is_declared: bool,
    lanes: BTreeMap<LogId, (Option<Holder>, ChannelName, Lane)>,
    #[debug(skip)]
    on_event: Box<dyn FnMut(Event) + Send + 'a>,
}

impl<'a> Collector<'a> {
    /// Opens the destination through one node, to read through the other. Of `from`, only the target, `follows` and `patience` count. `settings`
    /// are those of a destination that is created.
    ///
    /// # Errors
    /// The destination cannot be opened.
    pub async fn open(
        source: &'a Node,
        from: &Selection,
        destination: &'a Node,
        to: Target,
        settings: Settings,
    ) -> Result<Collector<'a>> {
        let mut all = Selection::new(&from.target).from(Start::Earliest);
        (all.is_of_all, all.follows, all.patience) = (true, from.follows, from.patience);
        // It sends nothing. The same copy, started again, supersedes it.
        let digest = Sha256::digest(format!("netchan collect\0{}\0{}", source.id(), from.target));
        let builder = destination.sender(to.to_string()).settings(settings);
        let sender = builder.producer(ProducerId(std::array::from_fn(|at| digest[at]))).open().await?;
        Ok(Collector {
            source,
            destination,
            from: all,
            to,
            sender,
            appends: false,
            is_declared: false,
            lanes: BTreeMap::new(),
            on_event: Box::new(drop),
        })
    }

    /// Returns a sender of the destination, for its events.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }

    /// Sets whether it accepts a destination that has other records.
    #[must_use]
    pub fn appending(self, appends: bool) -> Collector<'a> {
        Collector { appends, ..self }
    }

    /// Passes its events to `listener`. Only they tell of a node that is left out: [`Event::Failed`].
    #[must_use]
    pub fn on_event(self, listener: impl FnMut(Event) + Send + 'a) -> Collector<'a> {
        Collector { on_event: Box::new(listener), ..self }
    }

    /// Copies records until the sources end and all are durable. Returns how many.
    ///
    /// # Errors
    /// The destination has other records or fails, the cluster cannot be asked, or there are more than 1,024 logs.
    ///
    /// # Cancel safety
    /// The next collector continues after the records that have reached the destination.
    pub async fn run(mut self) -> Result<u64> {
        // The channel exists once its node has answered.
        self.sender.producer().await?;
        let own = match self.sender.info().await {
            // Then it cannot be read as a source either.
            Err(error) if error.kind() == ErrorKind::Permission => LogId::NONE,
            info => info?.id,
        };
        while !self.copy(own).await? {}
        for (_, _, lane) in self.lanes.values() {
            lane.sender.flush().await?;
        }
        Ok(self.lanes.values().map(|(_, _, lane)| lane.copied()).sum())
    }

    /// Copies from where the lanes are. Returns false if a log turns up that an earlier run has begun: receiving has to begin again, there.
    async fn copy(&mut self, own: LogId) -> Result<bool> {
        let mut copied = ChannelPositions::default();
        for (holder, channel, lane) in self.lanes.values() {
            if let Some(position) = lane.position() {
                copied.set_on(holder.clone(), channel.clone(), position);
            }
        }
        if own != LogId::NONE && !copied.is_empty() {
            // What retention has deleted of the destination is no gap.
            let info = self.sender.info().await?;
            copied.set(info.name, Position { log: info.id, epoch: info.epoch, offset: info.next });
        }
        let mut source =
            Source::open(self.source, &self.from, Some(copied).filter(|copied| !copied.is_empty())).await?;
        loop {
            let next = poll_fn(|cx| match source.poll_recv(cx) {
                Poll::Pending => {
                    while let Poll::Ready(Some(event)) = source.poll_event(cx) {
                        (self.on_event)(Event::Connection(event));
                    }
                    source.poll_recv(cx)
                }
                next => next,
            });
            let record = match next.await {
                Ok(Some(record)) => record,
                Ok(None) => return Ok(true),
                Err(error) if !source.continues_after_errors() => return Err(error.into()),
                // The gap may be before what was copied.
                Err(_) if self.add_lanes(&source, own).await? => return Ok(false),
                Err(error) => {
                    let is_loss = matches!(error.kind(), ErrorKind::Gap { .. } | ErrorKind::Truncated { .. });
                    (self.on_event)(if is_loss { Event::Missing(error) } else { Event::Failed(error) });
                    continue;
                }
            };
            let Some(at) = source.position_at(record.offset).filter(|at| at.log != own) else { continue };
            if !self.lanes.contains_key(&at.log) && self.add_lanes(&source, own).await? {
                return Ok(false);
            }
            if !std::mem::replace(&mut self.is_declared, true) {
                let content = content::of_all(self.source, &self.from);
                content::declare(self.destination, &self.to, &self.sender, content).await?;
            }
            let Some((_, channel, lane)) = self.lanes.get_mut(&at.log) else { continue };
            match record.headers().get(FROM_NODE) {
                // Two collectors would copy each other's copies for ever.
                Some(_) if *channel == self.to.name => {}
                Some(_) => lane.send(&record, at).await?,
                None => lane.send(&labelled(&record, channel), at).await?,
            }
        }
    }

    /// Opens a lane for each log of the source that has none. Returns whether an earlier run has begun one of them.
    async fn add_lanes(&mut self, source: &Source, own: LogId) -> Result<bool> {
        let (is_first, mut was_begun, positions) = (self.lanes.is_empty(), false, source.positions());
        let is_new = |log: &LogId| *log != own && !self.lanes.contains_key(log);
        let new: BTreeMap<_, _> = positions
            .entries()
            .filter(|(.., position)| is_new(&position.log))
            .map(|(holder, channel, position)| (position.log, (holder.cloned(), channel.clone())))
            .collect();
        if self.lanes.len() + new.len() > MAX_LOGS {
            let text = format!(
                "{} has more than {MAX_LOGS} logs: copy narrower patterns into several channels",
                self.from.target
            );
            return Err(Error::Unusable(text));
        }
        for logs in Vec::from_iter(new).chunks(MAX_OPENING) {
            // Senders connect in the background, so their round trips overlap.
            let mut senders = Vec::new();
            for (log, _) in logs {
                let builder = self.destination.sender(self.to.to_string());
                senders.push(builder.producer(producer_id(&self.to.name, *log)).open().await?);
            }
            for (sender, (log, (holder, channel))) in senders.into_iter().zip(logs) {
                let lane = Lane::resume(sender, *log).await?;
                was_begun |= lane.position().is_some();
                self.lanes.insert(*log, (holder.clone(), channel.clone(), lane));
            }
        }
        if is_first
            && !self.lanes.is_empty()
            && !was_begun
            && !self.appends
            && has_records(&self.sender).await?
            && !self.ends_with_copy().await?
        {
            return Err(Error::NotEmpty(self.to.to_string()));
        }
        Ok(was_begun)
    }

    /// Returns whether the destination's last record is a collector's, or is deleted. The nodes that it has read may all be gone.
    async fn ends_with_copy(&mut self) -> Result<bool> {
        let mut last =
            self.destination.receiver(self.to.to_string()).from(Start::Last(1)).follow(false).open().await?;
        Ok(last.recv().await?.is_none_or(|record| record.headers().get(FROM_NODE).is_some()))
    }
}

/// The record with the headers of its origin, if it has room for them.
fn labelled(record: &Record, channel: &ChannelName) -> NewRecord {
    let keyed =
        record.key().cloned().into_iter().fold(NewRecord::new(record.payload.clone()), NewRecord::key);
    let plain = record.headers().fold(keyed, |copy, (name, value)| copy.header(name, value));
    let Some(holder) = record.holder() else { return plain };
    let labelled = plain
        .clone()
        .header(FROM_NODE, holder.node().to_string())
        .header(FROM_NODE_NAME, holder.name())
        .header(FROM_CHANNEL, channel.as_str());
    if labelled.as_record().check().is_ok() { labelled } else { plain }
}
