//! All logs of a run: their order, and the few that have a sender and open files at a time.
//!
//! A log waits in a queue for its turn, runs while it grows, and then rests. [`discovery`] finds logs, [`twins`] the lines of a log that were
//! sent under another name, and [`backlog`] the old rotations that are to be added. [`unused`] drops the logs that are gone, and [`drain`] ends a run.

mod backlog;
mod discovery;
mod drain;
mod grouping;
mod turns;
pub(crate) mod twins;
mod unused;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::{LogId, ProducerId};

use self::discovery::Discovery;
use self::drain::Phase;
use self::twins::Index;
use crate::disk::{Disk, RealDisk, Time};
use crate::event::{Error, Event};
use crate::fs::inputs::Inputs;
use crate::ledger::store::Store;
use crate::ledger::{Generation, Key, Kind, Location};
use crate::log::{Context, Duty, Log};
use crate::options::Options;
use crate::step::{Checkpoint, Step};

/// The state of one log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogStatus {
    /// The log.
    pub path: PathBuf,
    /// It has a file.
    pub is_there: bool,
    /// Bytes of it and its rotated files that the channel has not acknowledged. Until that has answered, it may have some of them.
    pub unsent: u64,
    /// The part of these that no file has any more, and that is lost if the follower ends.
    pub at_risk: u64,
    /// This run has reported a loss.
    pub has_lost: bool,
    /// The channel that its ledger was used with last.
    pub channel: Option<LogId>,
    /// The lock of the command that has followed it last.
    #[doc(hidden)]
    pub command: Option<String>,
}

/// Reads logs so that a channel gets each record once, over rotations and restarts.
///
/// All methods block on the file system, and none waits for time or for the channel. The [crate's page](crate) describes the loop that drives it.
pub struct Follower {
    cx: Context,
    /// Each ledger of channels with this name, also those of other commands, unless it is unloaded.
    logs: BTreeMap<Key, Box<Log>>,
    index: Index,
    discovery: Discovery,

    /// Logs that wait for their turn. The first one has it.
    queue: VecDeque<Key>,
    turn: Option<Turn>,
    /// Logs that have had their turn, and are looked at in each scan.
    running: VecDeque<Key>,
    /// Logs that seem to be sent, but about which the channel was not asked yet. It may have been restored.
    unchecked: VecDeque<Key>,
    /// The logs of `queue` and `running`.
    awake: BTreeSet<Key>,
    /// Logs whose files may be known from other ledgers, and those that have not been compared at all.
    uncompared: BTreeSet<Key>,
    unannounced: BTreeSet<Key>,
    /// Links of which the channel has an earlier target.
    begun_links: BTreeSet<PathBuf>,
    /// The last log that was looked at in the round through all of them.
    swept: Key,
    scanned_at: Time,
    tidied_at: Time,
    phase: Phase,
    /// The last time at which the channel has answered, or owed no answer.
    heard_at: Time,
}

/// The turn of a log in a run that does not follow.
#[derive(Clone, Copy, Debug, Default)]
struct Turn {
    /// The time since which it waits for the end of a record, and its sequence number then.
    waits: Option<(Time, u64)>,
    is_waiting: bool,
}

impl Follower {
    /// The time between two scans. [`poll`](Self::poll) or [`watch`](Self::watch) should be called at least that often.
    pub const INTERVAL: Duration = Duration::from_millis(100);

    /// Looks at the inputs, and saves where a first run begins: a log may be rotated before the channel is reached.
    ///
    /// # Errors
    /// An input cannot be read, or not from its beginning again.
    pub fn open(options: Options) -> Result<Follower, Error> {
        Follower::on(Arc::new(RealDisk), options)
    }

    pub(crate) fn on(disk: Arc<dyn Disk>, options: Options) -> Result<Follower, Error> {
        let (inputs, store, now) =
            (Inputs::new(&*disk, &options)?, Store::new(Arc::clone(&disk), &options), disk.now());
        let logs = store
            .iter()
            .flat_map(Store::load)
            .map(|read| read.map(|(key, ledger, saved)| (key, Box::new(Log::new(key, ledger, saved)))))
            .collect::<Result<_, _>>()?;
        let (listings, heads, unloaded, senders, steps, events) = Default::default();
        let (index, discovery, queue, running, unchecked, awake, uncompared, unannounced, begun_links) =
            Default::default();
        let cx = Context { disk, options, store, inputs, listings, heads, unloaded, senders, steps, events };
        let mut follower = Follower {
            cx,
            logs,
            index,
            discovery,
            queue,
            turn: None,
            running,
            unchecked,
            awake,
            uncompared,
            unannounced,
            begun_links,
            swept: 0,
            scanned_at: now,
            tidied_at: now,
            phase: Phase::Running,
            heard_at: now,
        };
        follower.start()?;
        Ok(follower)
    }

    /// Returns the next step, and the producer that it is for. After `None`, wait for an answer of the channel or for [`INTERVAL`](Self::INTERVAL).
    ///
    /// # Errors
    /// A file cannot be read on. The follower is of no further use, and the next one goes on from the last checkpoints.
    pub fn poll(&mut self) -> Result<Option<(ProducerId, Step)>, Error> {
        self.watch()?;
        self.end_drain_if_due();
        while self.phase != Phase::Drained && self.cx.steps.is_empty() && self.advance()? {}
        Ok(self.cx.steps.pop_front())
    }

    /// Returns the next event. Any other method may have added some.
    pub fn next_event(&mut self) -> Option<Event> {
        self.cx.events.pop_front()
    }

    /// Takes the answer to [`Step::Open`]: the channel's id, and the producer's next sequence number and note.
    ///
    /// # Errors
    /// As for [`poll`](Self::poll).
    pub fn opened(
        &mut self,
        producer: ProducerId,
        channel: LogId,
        next_sequence: u64,
        note: &[u8],
    ) -> Result<(), Error> {
        self.heard_at = self.cx.disk.now();
        let Some(&key) = self.cx.senders.get(&u128::from_be_bytes(producer.0)) else { return Ok(()) };
        let (channel, note, is_awake) =
            (u128::from_be_bytes(channel.0), String::from_utf8_lossy(note), self.awake.contains(&key));
        self.with(key, |log, cx| {
            log.answer(cx, channel, next_sequence, &note)?;
            if !is_awake && log.is_answered() {
                log.close_sender(cx);
            }
            Ok(())
        })
        .map(drop)
    }

    /// Takes note that all records before a checkpoint are durable. `sequence` is that of the record after it.
    pub fn acknowledge(&mut self, checkpoint: &Checkpoint, sequence: u64) {
        self.heard_at = self.cx.disk.now();
        if let Some(log) = self.logs.get_mut(&checkpoint.log) {
            log.acknowledge(&mut self.cx, checkpoint, sequence);
        }
    }

    /// Returns true if a run that does not follow has nothing more to do, or if a [`drain`](Self::drain) is over.
    pub fn is_done(&self) -> bool {
        let is_over =
            if self.cx.options.follows { self.phase == Phase::Drained } else { self.queue.is_empty() };
        is_over && self.cx.steps.is_empty()
    }

    /// Returns the state of each log, as of the last scan. Of the logs that are gone, all but the newest 256 may be missing.
    pub fn status(&self) -> impl Iterator<Item = LogStatus> {
        let logs = self.cx.heads.values().filter_map(|key| self.logs.get(key));
        logs.filter(|log| log.terms.duty != Duty::None && log.ledger.kind == Kind::Log).map(|log| {
            let files = || log.ledger.generations.iter().filter(|it| it.has_file && log.sends());
            LogStatus {
                path: log.ledger.path.clone(),
                is_there: files().next().is_some(),
                unsent: files().map(Generation::unsent).sum(),
                at_risk: files().filter(|it| it.location == Location::Held).map(Generation::unsent).sum(),
                has_lost: log.has_lost,
                channel: log.ledger.channel.map(|id| LogId(id.to_be_bytes())),
                command: log.ledger.command.clone(),
            }
        })
    }
}

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower")
            .field("options", &self.cx.options)
            .field("logs", &self.cx.heads.len())
            .finish_non_exhaustive()
    }
}
