//! The loop of a load, which `netchan load` runs too.
//!
//! The database alone knows where to continue. Whenever it has another position than expected, receiving begins anew from there.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::time::Duration;

use netchan::{
    ChannelPositions, ErrorKind, Filter, GapReason, LogId, Node, Offset, Pattern, Position, Received, Start,
    Target, unless_silent,
};
use netchan_proto::filter::terms::Field;
use tokio::task::yield_now;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::{Event, Loader, may_repeat};
use crate::error::{Error, Result};
use crate::selection::Selection;
use crate::source::{Next, Source, TRAIL_INTERVAL};

/// The time between two looks at the database, the held records and the cursor. A sender does not pause so long within a file.
const TICK: Duration = TRAIL_INTERVAL;
/// The pause between attempts at a locked database. SQLite blocks while it waits, so this is when the caller can stop.
const LOCK_PAUSE: Duration = Duration::from_millis(100);
/// So many passes over a map may end at a gap, one after another, before that is reported.
const MAX_OVERTAKEN: u32 = 4;

impl Loader {
    /// Loads the records from the saved positions to the end, as `netchan load` does. The name of a channel stands for its partitions too.
    ///
    /// It goes on after a loss, waits while the database is locked, and continues from the position of a database that was restored or deleted.
    ///
    /// # Errors
    /// The database cannot be written, or the source has failed as a whole. After [`Error::OtherOptions`], open another loader.
    ///
    /// # Cancel safety
    /// Cancel safe: drop it to stop. The next run continues after the last transaction.
    pub async fn run(&mut self, node: &Node, on_event: impl FnMut(Event<'_>)) -> Result<()> {
        let options = self.options.clone();
        // Unlike the earliest record, this start reports what retention has deleted before the first run.
        let mut selection = Selection::new(&options.target).from(Start::ZERO);
        selection.is_of_all = options.is_of_all;
        selection.patience = options.patience;
        selection.follows = options.follows;
        let sees_all_values =
            options.filter.iter().flat_map(Filter::terms).all(|term| term.field == Field::Key);
        selection.filter = options.filter.map(with_deletions);
        selection.reports_deletions = true;
        selection.trailing_cursor = options.trailing_cursor;
        let channel = options.target.parse().ok().filter(|_| !selection.is_of_many());
        let mut load = Load {
            loader: self,
            node,
            selection,
            channel,
            sees_all_values,
            passes: BTreeMap::new(),
            on_event,
        };
        loop {
            match load.receive().await {
                Ok(Ended::Done) => return Ok(()),
                Ok(Ended::Early) => {}
                Ok(Ended::Sealed) => load.selection.follows = false,
                Ok(Ended::Partitioned) => load.selection.target += "@*",
                Err(Error::Moved) => {
                    load.transact(Loader::reopen).await?;
                    (load.on_event)(Event::Moved(load.loader.resumed()));
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Repeats an attempt for as long as another program has the database locked.
#[doc(hidden)]
pub async fn unlocked<T>(
    mut attempt: impl FnMut() -> Result<T>,
    mut on_event: impl FnMut(Event<'_>),
) -> Result<T> {
    let (since, mut was_locked) = (Instant::now(), false);
    loop {
        match attempt() {
            Err(Error::Locked) => on_event(Event::Locked(since.elapsed())),
            done => {
                if was_locked && done.is_ok() {
                    on_event(Event::Unlocked);
                }
                return done;
            }
        }
        was_locked = true;
        sleep(LOCK_PAUSE).await;
    }
}

/// Why a receiver has ended.
enum Ended {
    Done,
    /// A map has to be read on.
    Early,
    /// A receiver by pattern would wait for ever for another channel of the name. One that does not follow takes the rest.
    Sealed,
    Partitioned,
}

struct Load<'a, F> {
    loader: &'a mut Loader,
    node: &'a Node,
    selection: Selection,
    /// The target, if it is one channel of one node.
    channel: Option<Target>,
    /// The filter tests at most the key. Otherwise a key that does not come again may have a value that does not match.
    sees_all_values: bool,
    /// The maps that have had a gap.
    passes: BTreeMap<LogId, Pass>,
    on_event: F,
}

/// The way from a gap in a map to an end at which all its keys have come again.
struct Pass {
    end: Offset,
    /// The passes right before it that have ended at a gap.
    overtaken: u32,
}

/// The state of one receiver, as its records and events have shown it.
#[derive(Default)]
struct Seen {
    is_connected: bool,
    has_channel: bool,
    /// Nothing at all has come since the last tick.
    is_idle: bool,
    /// No record of a file that is sent again has come since the last tick.
    is_quiet: bool,
    has_caught_up: bool,
}

impl<F: FnMut(Event<'_>)> Load<'_, F> {
    /// Loads from the saved positions on.
    async fn receive(&mut self) -> Result<Ended> {
        // A new table is to get all records, also of a node that has returned.
        let start = Some(self.loader.start()).filter(|start| *start != ChannelPositions::default());
        let mut source = Source::open_pattern(self.node, &self.selection, start).await?;
        let (mut seen, mut ticks) = (Seen::default(), interval_at(Instant::now() + TICK, TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let most = self.loader.batch_len();
            let ended = tokio::select! {
                // Under load records are always ready.
                biased;
                _ = ticks.tick() => {
                    let ended = self.tick(&mut source, &mut seen).await?;
                    // A slow commit must leave time to receive, or a file would seem to be whole.
                    ticks.reset();
                    ended
                }
                next = poll_fn(|cx| source.poll_next_owned(cx, most)) => self.step(next, &mut source, &mut seen).await?,
            };
            if let Some(ended) = ended {
                return Ok(ended);
            }
        }
    }

    async fn step(
        &mut self,
        next: Result<Next<Vec<Received>>, netchan::Error>,
        source: &mut Source,
        seen: &mut Seen,
    ) -> Result<Option<Ended>> {
        seen.is_idle = false;
        match next {
            Ok(Next::Records(records)) => {
                seen.is_quiet &= !records.iter().any(|received| may_repeat(&received.record));
                self.load(&records, source).await?;
                // The window may hold many transactions, and the caller can stop only while this waits.
                yield_now().await;
            }
            Ok(Next::Event(event)) => return Ok(self.see(event, source, seen).await),
            // A gap has come before it if records were not loaded. Without a cause, the log is gone for certain.
            Ok(Next::Loss(error)) if error.kind() == ErrorKind::Deleted => {
                self.loader.deleted.extend(error.log().filter(|_| error.why().is_none()));
            }
            Ok(Next::Loss(error))
                if matches!(error.kind(), ErrorKind::Gap { why: GapReason::Retention, .. }) =>
            {
                self.see_gap(error).await?;
            }
            Ok(Next::Loss(error)) => {
                // It is noted before any record that is sent again, which could otherwise undo a correction.
                if let Some(end) = rolled_back_to(&error, source) {
                    self.transact(|loader| loader.roll_back(end)).await?;
                }
                (self.on_event)(Event::Loss(error));
            }
            Ok(Next::End) => {
                self.release(source).await?;
                self.transact(Loader::forget_deleted).await?;
                source.trail(self.loader.stored()).await?;
                // The cleaning may have moved keys beyond the end that the receiver had at its start.
                let positions = source.positions();
                let is_early = |(_, at): (_, &Position)| {
                    self.passes.get(&at.log).is_some_and(|pass| at.offset < pass.end)
                };
                return Ok(Some(if positions.iter().any(is_early) { Ended::Early } else { Ended::Done }));
            }
            Ok(Next::Failed(error)) if self.channel.is_none() => (self.on_event)(Event::Failed(error)),
            Err(error) if error.kind() == ErrorKind::NoChannel && self.has_partitions().await => {
                return Ok(Some(Ended::Partitioned));
            }
            Ok(Next::Failed(error)) | Err(error) => return Err(error.into()),
        }
        Ok(None)
    }

    /// Reports records that retention has removed. A map has lost none: its values come again, and the other keys are deleted.
    async fn see_gap(&mut self, gap: netchan::Error) -> Result<()> {
        let end = match self.sees_all_values {
            true => self.selection.end_of_pass(self.node, &gap).await,
            false => None,
        };
        if let (Some(end), Some(log), ErrorKind::Gap { from, .. }) = (end, gap.log(), gap.kind())
            && self.transact(|loader| loader.begin_pass(log, end)).await?
        {
            let unfinished = self.passes.remove(&log).filter(|pass| from < pass.end);
            let overtaken = unfinished.map_or(0, |pass| pass.overtaken + 1);
            if overtaken < MAX_OVERTAKEN {
                self.passes.insert(log, Pass { end, overtaken });
            } else {
                (self.on_event)(Event::Loss(
                    gap.about("the load cannot keep up with the senders, so the table is not whole"),
                ));
            }
        } else {
            (self.on_event)(Event::Loss(gap));
        }
        Ok(())
    }

    async fn see(&mut self, event: netchan::Event, source: &Source, seen: &mut Seen) -> Option<Ended> {
        match event {
            netchan::Event::Lost { .. } => seen.is_connected = false,
            netchan::Event::Connected { .. } => {
                seen.is_connected = true;
                // The next tick would find them too, but the caller may not wait so long for a channel.
                let is_missing =
                    self.channel.as_ref().is_some_and(|it| source.positions().get(&it.name).is_none());
                if self.selection.follows && is_missing && self.has_partitions().await {
                    return Some(Ended::Partitioned);
                }
            }
            // After many channels have joined, the event of the connection itself may have been dropped.
            netchan::Event::Joined { .. }
            | netchan::Event::Opened { .. }
            | netchan::Event::Resumed { .. } => {
                (seen.is_connected, seen.has_channel) = (true, true);
            }
            netchan::Event::Left { is_deleted: false, .. }
                if self.selection.follows && self.is_sealed().await =>
            {
                return Some(Ended::Sealed);
            }
            _ => {}
        }
        (self.on_event)(Event::Connection(event));
        None
    }

    async fn tick(&mut self, source: &mut Source, seen: &mut Seen) -> Result<Option<Ended>> {
        if mem::replace(&mut seen.is_idle, true) && !mem::replace(&mut seen.has_caught_up, true) {
            (self.on_event)(Event::CaughtUp);
        }
        // A transaction would notice it too, but a quiet channel has none.
        if self.selection.follows && self.loader.was_moved() {
            return Err(Error::Moved);
        }
        if seen.is_connected && !seen.has_channel && self.has_partitions().await {
            return Ok(Some(Ended::Partitioned));
        }
        // The files of held records are whole once nothing of such a file has come between two ticks, though it could have.
        if mem::replace(&mut seen.is_quiet, true) && seen.is_connected {
            self.release(source).await?;
        } else {
            // Gaps and the filter move the positions without records.
            self.load(&[], source).await?;
        }
        self.transact(Loader::forget_deleted).await?;
        // The node may delete what the cursor has passed, so that follows the database and not the receiver.
        source.trail(self.loader.stored()).await?;
        Ok(None)
    }

    async fn load(&mut self, records: &[Received], source: &Source) -> Result<()> {
        let after = source.positions();
        let loaded = self.transact(|loader| loader.load(records, &after)).await?;
        (self.on_event)(Event::Loaded { records, loaded, were_held: false });
        Ok(())
    }

    async fn release(&mut self, source: &Source) -> Result<()> {
        let after = source.positions();
        let (records, loaded) = self.transact(|loader| loader.release(&after)).await?;
        (self.on_event)(Event::Loaded { records: &records, loaded, were_held: true });
        Ok(())
    }

    async fn transact<T>(&mut self, mut attempt: impl FnMut(&mut Loader) -> Result<T>) -> Result<T> {
        unlocked(|| attempt(self.loader), &mut self.on_event).await
    }

    /// Returns whether the target is a channel with partitions that are not received yet.
    async fn has_partitions(&mut self) -> bool {
        let target = &self.selection.target;
        self.channel.as_ref().is_some_and(|channel| channel.name.partition().is_none())
            && !Pattern::is_meant(target)
            && matches!(unless_silent(None, self.node.info(target)).await, Some(Err(error)) if error.partitions().is_some())
    }

    /// Returns whether the target is a channel that is sealed, with all its partitions.
    async fn is_sealed(&mut self) -> bool {
        let (Some(channel), node) = (&self.channel, self.node) else { return false };
        let infos = async {
            match node.info(channel.to_string()).await {
                Err(error) if error.partitions().is_some() && channel.name.partition().is_none() => {
                    node.channels(format!("{channel}@")).await
                }
                info => info.map(|info| vec![info]),
            }
        };
        matches!(unless_silent(None, infos).await, Some(Ok(infos)) if infos.iter().all(|info| info.sealed))
    }
}

/// Lets deletions pass too, which have no fields that could match. A filter that would become too large stays as it is.
fn with_deletions(filter: Filter) -> Filter {
    Filter::parse(&format!("({}) or header.netchan-deleted exists", filter.text())).unwrap_or(filter)
}

/// The position from which a log has lost its records, if the error is a roll-back.
fn rolled_back_to(error: &netchan::Error, source: &Source) -> Option<Position> {
    let ErrorKind::Truncated { end, .. } = error.kind() else { return None };
    Some(Position { offset: end, ..source.positions().get_in(error.channel()?, error.log()?)? })
}
