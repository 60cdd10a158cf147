//! The protocol's state of one channel in memory, and the lock that orders its writes.
//!
//! Native programs can seal, delete and create the channel at any time. So the state belongs to a log's id, and requests check that id.

use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use hyper::StatusCode;
use netchan::keys::Lookup;
use netchan::{
    ChannelName, Description, Epoch, Error, ErrorKind, LogId, LogInfo, LogOptions, Node, Note, Offset,
    Position, ProducerId, Receiver, ReceiverBuilder, Sender, SenderBuilder, Settings, Start,
};
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::disk::Disk;
use super::headers::MediaType;
use super::lookups::Lookups;
use super::notes::{self, Config, Expiry, Progress};
use super::valid_json::ValidJson;
use super::writer::{Producer, Writer, Writers};
use crate::lock::lock;
use crate::response::{JSON, Refusal};

/// How long a request waits for a program that is taking over the data directory.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);
/// The pause between two attempts to reach that program.
const PAUSE: Duration = Duration::from_millis(20);
/// How long the state stays in memory after a request.
const CACHED_FOR: Duration = Duration::from_secs(30);
pub(super) const REPLACED: &str = "the channel has just been created again; try again";

/// A name that requests have used. The channel need not exist.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) node: Node,
    pub(super) name: ChannelName,
    /// The name in the form that cannot be taken for an address.
    pub(super) target: String,
    /// Appends share it. Loading the state, and writes that depend on all earlier ones, have it alone.
    pub(super) turn: RwLock<()>,
    state: Mutex<Option<Arc<State>>>,
    /// The number of partitions that the last request for a key has found under this name, or 0.
    pub(super) partitions: AtomicU16,
    used: Mutex<Instant>,
    kept_writers: Arc<Semaphore>,
    pub(super) disk: Arc<Disk>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) log: LogId,
    /// Its expiry is that of the PUT. [`Channel::expiry`] returns the present one.
    pub(super) config: Config,
    /// It has neither a stored configuration nor records, so a PUT may still set it up.
    pub(super) is_blank: bool,
    pub(super) has_content: bool,
    pub(super) is_unsealable: bool,
    /// It keeps only the newest record of each key.
    is_latest: bool,
    /// The number of partitions of which it is one, or 0.
    pub(super) partitions: u16,
    pub(super) writers: Writers,
    pub(super) lookups: Lookups,
    /// A sender that appends to the log directly. All its records have this epoch.
    pub(super) sender: Mutex<Option<(Sender, Epoch)>>,
    /// Where a response was last broken off, and its filter. A retry ends there, so that the read after it gets the reason.
    pub(super) obstacle: Mutex<Option<(Offset, Option<String>)>>,
    pub(super) valid_json: Mutex<ValidJson>,
    /// The next request must load it again.
    pub(super) is_stale: AtomicBool,
}

impl State {
    /// Refuses a request whose records have no keys, before it has changed anything, and names the routes for keys.
    pub(super) fn accept_keyless(&self) -> Result<(), Refusal> {
        let message = "the channel keeps the latest record of each key, so each needs one: use /v1/key/NAME?key=KEY or /v1/records/NAME";
        if self.is_latest { Err(Refusal::new(StatusCode::CONFLICT, "needs_key", message)) } else { Ok(()) }
    }
}

/// A channel as it is now.
pub(super) struct Found {
    pub(super) state: Arc<State>,
    pub(super) info: LogEnd,
}

pub(super) struct LogEnd {
    pub(super) id: LogId,
    pub(super) next: Offset,
    pub(super) sealed: bool,
}

/// A channel's stored end, settings and notes, from which its [`State`] is restored.
struct Stored {
    info: LogEnd,
    described: Description,
    creator: Note,
    sequencer: Result<Note, Error>,
}

impl Channel {
    pub(super) fn new(
        node: Node,
        name: ChannelName,
        kept_writers: Arc<Semaphore>,
        disk: Arc<Disk>,
    ) -> Channel {
        let (target, used) = (format!("./{name}"), Mutex::new(Instant::now()));
        Channel {
            node,
            name,
            target,
            turn: RwLock::default(),
            state: Mutex::default(),
            partitions: AtomicU16::new(0),
            used,
            kept_writers,
            disk,
        }
    }

    pub(super) fn sender(&self) -> SenderBuilder {
        self.node.sender(&self.target).create(false).encoded().give_up_after(PATIENCE)
    }

    pub(super) fn receiver(&self, start: Start) -> ReceiverBuilder {
        self.node.receiver(&self.target).from(start).wait(false).give_up_after(PATIENCE)
    }

    /// Waits for a turn at the log's lookup handle. See [`Lookups::take`].
    pub(super) async fn lookup<'a>(&self, state: &'a State) -> Result<(Lookup, SemaphorePermit<'a>), Error> {
        state.lookups.take(&self.node, || self.node.lookup(&self.target).give_up_after(PATIENCE)).await
    }

    /// The position at an offset, with the epoch that a reader would have there.
    pub(super) async fn position(&self, log: LogId, offset: Offset) -> Result<Position, Error> {
        Ok(open_in(log, || self.receiver(Start::Offset(offset)).window(1)).await?.1)
    }

    /// Like [`position`](Self::position), but it mostly needs no receiver, which would put the channel's expiry off.
    pub(super) async fn peek_position(&self, log: LogId, offset: Offset) -> Result<Position, Error> {
        match self.node.gateway().and_then(|gateway| gateway.position(&self.name, log, offset)) {
            Some(position) => Ok(position),
            None => Box::pin(self.position(log, offset)).await,
        }
    }

    /// Waits until no other request uses the writer.
    pub(super) async fn writer(&self, writers: &Writers, id: ProducerId) -> Result<Writer, Error> {
        writers.lock(id, || Box::pin(self.producer(id))).await
    }

    async fn producer(&self, id: ProducerId) -> Result<(Producer, Note), Error> {
        let Some(gateway) = self.node.gateway() else {
            let sender = self.sender().producer(id).open().await?;
            let note = sender.producer().await?.note;
            return Ok((Producer::Sender(sender), note));
        };
        let name = self.name.clone();
        let (producer, note) = self.disk.writes.run(move || gateway.producer(name, id)).await??;
        Ok((Producer::Log(Box::new(producer), Arc::clone(&self.disk)), note))
    }

    /// Keeps the state in memory for a while.
    pub(super) fn touch(&self) {
        *lock(&self.used) = Instant::now();
    }

    /// The state in memory, unless it is known to be outdated.
    pub(super) fn cached(&self) -> Option<Arc<State>> {
        let state = lock(&self.state).clone()?;
        (!state.is_stale.load(Ordering::Relaxed)).then_some(state)
    }

    /// For a read, which mostly need not wait for writes.
    pub(super) async fn find(&self) -> Result<Found, Error> {
        match self.check().await? {
            Some(found) => Ok(found),
            None => self.load(&self.turn.write().await).await,
        }
    }

    /// For an append that may run beside others.
    pub(super) async fn share(&self) -> Result<(RwLockReadGuard<'_, ()>, Found), Error> {
        let shared = self.turn.read().await;
        if let Some(found) = self.check().await? {
            return Ok((shared, found));
        }
        drop(shared);
        let alone = self.turn.write().await;
        let found = self.load(&alone).await?;
        Ok((alone.downgrade(), found))
    }

    async fn check(&self) -> Result<Option<Found>, Error> {
        let Some(state) = self.cached() else { return Ok(None) };
        let info = match self.node.gateway().and_then(|gateway| gateway.end(&self.name, state.log)) {
            Some((next, sealed)) => LogEnd { id: state.log, next, sealed },
            None => self.ask_end().await?,
        };
        Ok((info.id == state.log).then_some(Found { state, info }))
    }

    /// Fails unless the state is still that of the channel's log. A sender that was opened before then belongs to that log too.
    pub(super) async fn confirm(&self, state: &State) -> Result<(), Error> {
        let is_open = self.node.gateway().is_some_and(|gateway| gateway.end(&self.name, state.log).is_some());
        if is_open || self.ask_end().await?.id == state.log {
            return Ok(());
        }
        Err(Error::new(ErrorKind::OtherLog, REPLACED))
    }

    async fn ask_end(&self) -> Result<LogEnd, Error> {
        let LogInfo { id, next, sealed, .. } = self.node.info(&self.target).await?;
        Ok(LogEnd { id, next, sealed })
    }

    /// Brings the state up to date.
    pub(super) async fn load(&self, _alone: &RwLockWriteGuard<'_, ()>) -> Result<Found, Error> {
        let forget_if_gone = |error: &Error| {
            if matches!(error.kind(), ErrorKind::NoChannel | ErrorKind::Partitioned { .. }) {
                lock(&self.state).take();
            }
        };
        if let Some(state) = self.cached() {
            let info = self.ask_end().await.inspect_err(forget_if_gone)?;
            if info.id == state.log {
                return Ok(Found { state, info });
            }
        }
        let stored = Box::pin(self.read_stored()).await.inspect_err(forget_if_gone)?;
        let found = Box::pin(self.restore(stored)).await?;
        *lock(&self.state) = Some(Arc::clone(&found.state));
        Ok(found)
    }

    async fn read_stored(&self) -> Result<Stored, Error> {
        let Some(gateway) = self.node.gateway() else {
            let info = self.ask_end().await?;
            let described = self.node.settings(&self.target).await?;
            let creator = self.producer(notes::creator()).await?.1;
            let sequencer = self.producer(notes::sequencer()).await.map(|(_, note)| note);
            return Ok(Stored { info, described, creator, sequencer });
        };
        // One job does all of it. In a channel that is rarely written, each change of thread costs as much as the write.
        let name = self.name.clone();
        let read = move || {
            let (LogInfo { id, next, sealed, .. }, described) = gateway.describe(&name)?;
            let creator = gateway.producer(name.clone(), notes::creator())?.1;
            let sequencer = gateway.producer(name, notes::sequencer()).map(|(_, note)| note);
            Ok(Stored { info: LogEnd { id, next, sealed }, described, creator, sequencer })
        };
        self.disk.writes.run(read).await?
    }

    /// Makes the state from the notes. If one says that the channel was to be sealed after its records, it does that.
    async fn restore(
        &self,
        Stored { mut info, described, creator, sequencer }: Stored,
    ) -> Result<Found, Error> {
        let stored = Config::decode(&creator)?;
        let sequenced = match sequencer {
            Err(error) if error.kind() == ErrorKind::Forgotten => None,
            note => Progress::decode(&note?)?,
        };
        if !info.sealed
            && (stored.as_ref().is_some_and(|config| config.closes)
                || sequenced.is_some_and(|last| last.closes))
        {
            (info.next, info.sealed) = (self.node.seal(&self.target).await?, true);
        }
        let is_json = described.content.as_ref().is_some_and(|content| content.as_str() == "json");
        let media_type = if is_json { MediaType(JSON.to_owned()) } else { MediaType::bytes() };
        let is_blank = stored.is_none() && info.next == Offset::ZERO && !info.sealed;
        let config = stored.unwrap_or(Config { media_type, expiry: Expiry::Never, closes: false });
        self.apply_expiry(config.expiry, &described.settings).await?;
        let options = described.settings.apply_to(&LogOptions::default());
        let state = State {
            log: info.id,
            config,
            is_blank,
            has_content: described.content.is_some(),
            is_unsealable: options.unsealable,
            is_latest: options.retention.is_latest(),
            partitions: options.partitions.map_or(0, |count| count.get()),
            writers: Writers::new(Arc::clone(&self.kept_writers)),
            lookups: Lookups::new(Arc::clone(&self.kept_writers)),
            sender: Mutex::default(),
            obstacle: Mutex::default(),
            valid_json: Mutex::default(),
            is_stale: AtomicBool::new(is_blank),
        };
        Ok(Found { state: Arc::new(state), info })
    }

    /// Returns the expiry that holds now. It is not cached, since a native program can change it at any time.
    pub(super) async fn expiry(&self, state: &State) -> Result<Expiry, Error> {
        Ok(state.config.expiry.present(&self.node.settings(&self.target).await?.settings))
    }

    /// Gives the expiry in the note to a channel that never had one.
    async fn apply_expiry(&self, noted: Expiry, actual: &Settings) -> Result<(), Error> {
        let applies = self.name.partition().is_none() && !notes::has_expiry(actual);
        let Some(wanted) = noted.settings().filter(|_| applies) else { return Ok(()) };
        if wanted.expires_at().is_some_and(|date| date <= SystemTime::now().into()) {
            self.node.delete(&self.target).await?;
            return Err(Error::new(ErrorKind::NoChannel, "the channel has expired").about(&self.name));
        }
        self.node.change(&self.target, wanted).await?;
        Ok(())
    }

    pub(super) async fn delete(&self) -> Result<(), Error> {
        let _alone = self.turn.write().await;

        self.node.delete(&self.target).await?;
        lock(&self.state).take();
        Ok(())
    }

    /// Closes idle senders and lookups. Returns true if the rest should stay in memory.
    pub(super) fn tidy(&self) -> bool {
        let Some(state) = lock(&self.state).clone() else { return false };
        state.writers.close_idle();
        state.lookups.close_idle();
        let is_idle = lock(&self.used).elapsed() >= CACHED_FOR;
        lock(&state.sender).take_if(|(sender, _)| is_idle || sender.is_closed());
        !is_idle
    }
}

/// Opens a receiver in this log, and returns where it begins. `open` alone returns without a position if its first connection
/// fails, as while the data directory changes hands.
pub(super) async fn open_in(
    log: LogId,
    builder: impl Fn() -> ReceiverBuilder,
) -> Result<(Receiver, Position), Error> {
    let began = Instant::now();
    loop {
        let mut receiver = builder().open().await?;
        let position = receiver.position();
        if let Some(position) = position.filter(|position| position.log == log) {
            return Ok((receiver, position));
        }
        if let Some(error) = receiver.try_recv().err().filter(|error| error.kind() != ErrorKind::TimedOut) {
            return Err(error);
        }
        if position.is_some() || began.elapsed() >= PATIENCE {
            let text = "the channel or the program that holds it has just changed; try again";
            return Err(Error::new(ErrorKind::Busy, text));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_receiver_without_a_position_is_opened_again_for_five_seconds() {
        let node = Node::builder().in_memory().start().await.unwrap();
        node.create("a", Settings::default()).await.unwrap();
        let log = node.info("a").await.unwrap().id;
        for (seconds, expected) in [(4, Ok(log)), (6, Err(ErrorKind::Busy))] {
            let found_at = Instant::now() + Duration::from_secs(seconds);
            let builder = || node.receiver(if Instant::now() < found_at { "missing" } else { "a" });
            let opened = open_in(log, builder).await;
            assert_eq!(opened.map(|(_, position)| position.log).map_err(|error| error.kind()), expected);
        }
    }
}
