//! Copies the logs of a whole cluster into one channel.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use netchan::lane::{self, Lane};
use netchan::{
    AsRecord, ChannelName, ChannelPositions, Content, ErrorKind, Holder, LogId, NewRecord, Node, NodeId,
    Position, ProducerId, Record, Sender, Settings, Start, Target,
};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use super::{Event, has_records};
use crate::error::{Error, Result};
use crate::selection::Selection;
use crate::source::{Source, TRAIL_INTERVAL, is_loss};

/// The most logs at a time. Each has a producer in the destination, and a connection to it.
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
    /// The destination was checked for other records.
    is_checked: bool,
    /// Logs whose producers the destination has forgotten. They cannot be copied without repeats.
    forgotten: BTreeSet<LogId>,
    /// How far the last receiver has reported the deletions of each node.
    places: Vec<(NodeId, u64)>,
    /// The records of lanes that are closed.
    copied: u64,
    #[debug(skip)]
    on_event: Box<dyn FnMut(Event) + Send + 'a>,
}

impl<'a> Collector<'a> {
    /// Opens the destination through one node, to read through the other. Of `from`, only the target, `follows`, `patience` and `trailing_cursor` count. `settings`
    /// are those of a destination that is created. It gets none from the logs, which may differ and may appear later.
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
        all.reports_deletions = true;
        all.trailing_cursor.clone_from(&from.trailing_cursor);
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
            is_checked: false,
            forgotten: BTreeSet::new(),
            places: Vec::new(),
            copied: 0,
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
    /// The destination has other records, refuses a record or fails, the cluster cannot be asked, or there are more than 1,024 logs at a time.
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
        let sender = self.sender.clone();
        while !lane::watch(&sender, self.copy(own)).await? {}
        Ok(self.copied + self.lanes.values().map(|(_, _, lane)| lane.copied()).sum::<u64>())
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
        self.places.iter().for_each(|(node, place)| copied.set_place(*node, Some(*place)));
        let mut source =
            Source::open(self.source, &self.from, Some(copied).filter(|copied| !copied.is_empty())).await?;
        let mut is_due = pin!(sleep(TRAIL_INTERVAL));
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
            let next = tokio::select! {
                biased;
                () = &mut is_due => {
                    self.settle(&mut source, false).await?;
                    self.check_lanes()?;
                    is_due.as_mut().reset(Instant::now() + TRAIL_INTERVAL);
                    continue;
                }
                next = next => next,
            };
            let record = match next {
                Ok(Some(record)) => record,
                Ok(None) => return self.settle(&mut source, true).await.map(|()| true),
                Err(error) if !source.continues_after_errors() => return Err(error.into()),
                // A gap has come before it if records were not copied.
                Err(error) if error.kind() == ErrorKind::Deleted => continue,
                Err(error) if is_loss(&error) && !error.kind().is_loss() => {
                    (self.on_event)(Event::Missing(error));
                    continue;
                }
                // The gap may be before what was copied.
                Err(_) if self.add_lanes(&source, own).await? => return Ok(false),
                Err(error) => {
                    let is_loss = error.kind().is_loss();
                    (self.on_event)(if is_loss { Event::Missing(error) } else { Event::Failed(error) });
                    continue;
                }
            };
            let Some(at) = source.position_at(record.offset).filter(|at| at.log != own) else { continue };
            // This goes first, since a lane learns the destination's content when it opens.
            if !std::mem::replace(&mut self.is_declared, true) {
                let to = self.destination.sender(self.to.to_string());
                lane::declare(&self.sender, to, common_content(self.source, &self.from)).await?;
            }
            if self.is_new(at.log) && self.add_lanes(&source, own).await? {
                return Ok(false);
            }
            let Some((_, channel, lane)) = self.lanes.get_mut(&at.log) else { continue };
            let is_labelled = record.headers().get(FROM_NODE).is_some();
            // Two collectors would copy each other's copies for ever.
            if is_labelled && *channel == self.to.name {
                continue;
            }
            if lane.copied() == 0 {
                lane.compare(source.content(at.log, common_content(self.source, &self.from)), None).await?;
            }
            let sent = match is_labelled {
                true => lane.send(&record, at).await,
                false => lane.send(&labelled(&record, channel), at).await,
            };
            sent.or_else(|error| self.on_failed(at.log, error))?;
        }
    }

    /// Handles the lanes that have failed while they had nothing to send.
    fn check_lanes(&mut self) -> Result<()> {
        let failed = self.lanes.iter().filter_map(|(log, (_, _, lane))| Some((*log, lane.failure()?)));
        Vec::from_iter(failed).into_iter().try_for_each(|(log, error)| self.on_failed(log, error))
    }

    fn is_new(&self, log: LogId) -> bool {
        !self.lanes.contains_key(&log) && !self.forgotten.contains(&log)
    }

    /// Closes the lanes of logs that are deleted or retired, and moves the trailing cursors. At the end, all records become durable.
    async fn settle(&mut self, source: &mut Source, is_end: bool) -> Result<()> {
        let mut positions = source.positions();
        let read: BTreeSet<LogId> = positions.iter().map(|(_, position)| position.log).collect();
        // A cursor lets the source delete records, so it moves only after their copies are durable.
        let needs_all = is_end || self.from.trailing_cursor.is_some();
        let due = self.lanes.iter().filter(|(log, _)| needs_all || !read.contains(log));
        let flushes: Vec<_> = due.map(|(log, (_, _, lane))| (*log, lane.sender().flush())).collect();
        for (log, flush) in flushes {
            flush.await.or_else(|error| self.on_failed(log, error))?;
            if !read.contains(&log) {
                self.copied += self.lanes.remove(&log).map_or(0, |(_, _, lane)| lane.copied());
            }
        }
        positions.retain(|_, _, position| self.lanes.contains_key(&position.log));
        Ok(source.trail(&positions).await?)
    }

    /// Ends the lane of a producer that the destination has forgotten. Returns any other error, which all lanes would meet.
    fn on_failed(&mut self, log: LogId, error: netchan::Error) -> Result<()> {
        let (ErrorKind::Forgotten, Some((holder, channel, _))) = (error.kind(), self.lanes.remove(&log))
        else {
            return Err(error.into());
        };
        self.forgotten.insert(log);
        let holder = holder.map(|holder| format!("{holder}: ")).unwrap_or_default();
        let text = format!("{holder}{channel} is not copied: {error}");
        (self.on_event)(Event::Failed(netchan::Error::new(ErrorKind::Forgotten, text)));
        Ok(())
    }

    /// Opens a lane for each log of the source that has none. Returns whether an earlier run has begun one of them.
    async fn add_lanes(&mut self, source: &Source, own: LogId) -> Result<bool> {
        let (mut was_begun, positions) = (false, source.positions());
        self.places = positions.places().collect();
        let new: BTreeMap<_, _> = positions
            .entries()
            .filter(|(.., position)| position.log != own && self.is_new(position.log))
            .map(|(holder, channel, position)| (position.log, (holder.cloned(), channel.clone())))
            .collect();
        if (self.lanes.len()..self.lanes.len() + new.len()).contains(&(MAX_LOGS * 4 / 5)) {
            tracing::warn!(source = %self.from.target, "a copy has reached 80 % of its limit of {MAX_LOGS} logs");
        }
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
                senders.push(Lane::open_sender(builder, *log).await?);
            }
            for (sender, (log, (holder, channel))) in senders.into_iter().zip(logs) {
                let lane = Lane::resume(sender, *log, Error::Unusable).await?;
                was_begun |= lane.position().is_some();
                self.lanes.insert(*log, (holder.clone(), channel.clone(), lane));
            }
        }
        if !self.lanes.is_empty()
            && !std::mem::replace(&mut self.is_checked, true)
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

/// Returns the content that all logs have in common now.
async fn common_content(node: &Node, from: &Selection) -> Result<Option<Content>, netchan::Error> {
    // The collector's own receiver may not have opened all logs yet, and has opened others while they were empty.
    let logs = node.receiver_of(&from.target).all().follow(false).open().await?;
    Ok(lane::common_content(logs).await)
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
