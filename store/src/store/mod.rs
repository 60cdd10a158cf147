//! A data directory: its lock, its channels and its state log.
//!
//! ```text
//! LOCK                   locked while a store has the directory
//! node                   the node's identity
//! reserve                disk space that is given up when the volume is full
//! catalogue              a cache of the names of many channels
//! journal.0, journal.1   the commit journal, while many channels share their syncs
//! restored               left by a restore, until the cursors know of it
//! replica/               the link to a bucket, if there is one
//! state/                 the state log: meta file and segments
//! channels/<log id>/     a channel: meta file, which alone has the channel's name, segments, and changes of the clock
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `catalogue` | the names of all channels in one file, for a quick start |
//! | `directory`, `identity`, `shared_sync` | the files and directories, the identities in them, and their syncs |
//! | `creation_order` | channels in the order of their creation |
//! | `channel`, `partitions`, `deletion` | creates, opens and deletes channels |
//! | `defaults` | the settings that the directory keeps for new channels |
//! | `upkeep` | closes idle logs, and opens others for retention by age |
//! | `expiry`, `lifetime` | deletes channels whose time is over |
//! | `keys` | which channels have an index of their keys |
//! | `ends`, `changes` | reports the channels whose ends have moved |
//! | `list`, `watch` | lists channels; waits for new ones |
//! | `settings` | a channel's settings, read beside a store |
//! | `ahead` | channels whose times are ahead of the clock, read beside a store |

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};
use std::task::Waker;
use std::time::Duration;

use netchan_proto::limits::DISK_STALL;
use netchan_proto::{ChannelName, LogId, NodeId, Offset, Timestamp};

use crate::activity::Activity;
use crate::counters::Counters;
use crate::cursors::patterns::Graces;
use crate::disk::{Disk, DiskLock};
use crate::journal::{self, Journal, Overlay};
use crate::link::{Link, LinkedDisk, Tracker};
use crate::log::cache::LogCache;
use crate::log::committer::Committer;
use crate::log::open_files::FewFiles;
use crate::log::pins::RetentionPins;
use crate::log::{CloseNote, Env, Reading};
use crate::meta::failed;
use crate::reserve::STATE_DIR;
use crate::run_mark;
use crate::sync::{Mutex, locked};
use crate::{Commit, Cursors, LogError, StateLog, StoreError, StoreOptions, parallel, reserve};

pub(crate) mod ahead;
mod catalogue;
mod changes;
mod channel;
mod creation_order;
mod defaults;
mod deletion;
pub(crate) mod directory;
mod ends;
mod expiry;
pub(crate) mod identity;
mod keys;
mod lifetime;
mod list;
mod partitions;
pub(crate) mod settings;
pub(crate) mod shared_sync;
mod upkeep;
mod watch;

use catalogue::{Catalogue, Identity};
use changes::ChangeOrder;
use channel::{Channel, Channels, Origin};
pub use creation_order::{CreatedChannels, CreationTicket};
pub use ends::EndWatcher;
pub use expiry::{ChannelUse, OpenSender};
use identity::Identities;
use lifetime::Expiry;
use shared_sync::SharedSync;

/// The state log's prefix for the notes of how logs ended when they were closed. The log's id follows.
pub(crate) const DURABLE_KEY: &str = "store/durable/";

pub(crate) fn close_note_key(id: LogId) -> Vec<u8> {
    format!("{DURABLE_KEY}{id}").into_bytes()
}

pub(crate) fn lock_directory(disk: &dyn Disk) -> Result<Box<dyn DiskLock>, StoreError> {
    disk.try_lock("LOCK")
        .map_err(failed("locking", "LOCK"))?
        .ok_or_else(|| StoreError::Locked { path: "LOCK".to_owned() })
}

/// A data directory and the logs in it. Cheap to clone.
///
/// [`Store::close`] releases the directory's lock, or dropping the last clone and the last [`Log`](crate::Log). Dropping a store without
/// closing it loses no acknowledged record, but the next opening has to read the newest segments in full.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    env: Arc<Env>,
    node: NodeId,
    /// The clock when the store was opened.
    opened: Reading,
    state: StateLog,
    cursors: Cursors,
    channels: Mutex<Channels>,
    /// `None` if the store keeps none. The lock of `channels` is taken after it.
    catalogue: Mutex<Option<Catalogue>>,
    changes: Arc<ChangeOrder>,
    /// Syncs the directory `channels`.
    entries: SharedSync,
    /// Each deletion holds it for reading, after its channel's slot.
    deleting: RwLock<()>,
    /// When the pattern cursors were last looked at, and how long they have been overdue.
    silent_patterns: Mutex<(Reading, Graces)>,
    applies_time_limits: AtomicBool,
    has_opened_log: AtomicBool,
    identities: Mutex<Identities>,
    is_closed: AtomicBool,
    /// Held while the store is being closed.
    closing: Mutex<()>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("node", &self.0.node).field("disk", &self.0.env.disk).finish()
    }
}

impl Store {
    /// Opens a data directory and locks it. Finishes or undoes what a crash has interrupted. Logs are opened when they are first used.
    /// Blocks on the disk.
    ///
    /// On a read-only file system the channels can be read, and every change fails. On a full one, too, they can be read and deleted.
    ///
    /// # Errors
    /// [`StoreError::Locked`] if another store has the directory; [`StoreError::Io`], [`StoreError::Damaged`], [`StoreError::Renewing`],
    /// [`StoreError::NeedsBucket`], [`StoreError::ForeignJournal`], [`StoreError::Mixed`].
    pub fn open(disk: Arc<dyn Disk>, options: StoreOptions) -> Result<Store, StoreError> {
        Store::open_with(disk, options, false)
    }

    /// With `renews`, also opens a directory whose ids are half renewed. Only the state log may be used then.
    pub(crate) fn open_with(
        disk: Arc<dyn Disk>,
        options: StoreOptions,
        renews: bool,
    ) -> Result<Store, StoreError> {
        let lock = lock_directory(&*disk)?;
        Store::open_locked(disk, lock, None, options, renews)
    }

    /// Opens a directory that is locked already. With a `tracker`, its changes go to a bucket.
    pub(crate) fn open_locked(
        disk: Arc<dyn Disk>,
        lock: Box<dyn DiskLock>,
        tracker: Option<Arc<Tracker>>,
        options: StoreOptions,
        renews: bool,
    ) -> Result<Store, StoreError> {
        let link = Link::load(&*disk)?;
        let is_shared = disk.is_shared();
        let has_bucket = link.is_some() || tracker.is_some();
        let disk = match link {
            Some(link) if tracker.is_none() && link.needs_bucket() => {
                return Err(StoreError::NeedsBucket { url: link.url });
            }
            None if tracker.is_none() => disk,
            _ => Arc::new(LinkedDisk { disk, tracker: tracker.clone() }),
        };
        let mut identities = Identities::new(options.seed);
        let is_read_only = disk.is_read_only();
        let mut found = journal::read(&*disk)?;
        run_mark::check(&*disk)?;
        let has_journal = found.has_files;
        let disk = if is_read_only {
            for damage in &found.damage {
                tracing::error!(damage.path, damage.byte, "{}", journal::Damage::WHAT);
            }
            Arc::new(Overlay::new(Arc::clone(&disk), std::mem::take(&mut found)))
        } else {
            disk
        };
        if !is_read_only {
            for dir in ["channels", STATE_DIR] {
                disk.create_dir(dir).map_err(failed("creating", dir))?;
            }
            disk.sync_dir("").map_err(failed("syncing", "the data directory"))?;
        }
        let cache = LogCache::new(options.max_open_files, options.tail_budget);
        let activity = Activity::new(options.commit);
        let disk: Arc<dyn Disk> = Arc::new(FewFiles::new(disk, Arc::clone(&cache), Arc::clone(&activity)));
        let (clock, round_limit) = (Arc::clone(&options.clock), journal::round_limit(&options));
        let committer = Committer::new(clock, Arc::clone(&cache), options.idle_after, round_limit);
        let names = directory::list(&*disk)?;
        let node = match directory::node(&*disk, &mut identities, has_journal) {
            Err(StoreError::Renewing) if renews => NodeId::NONE,
            Ok(node) if !is_read_only => directory::remove_copies(&*disk, &names).map(|()| node)?,
            node => node?,
        };
        let counters = Arc::<Counters>::default();
        let journal = Journal::open(Arc::clone(&disk), found, &options, Arc::clone(&counters))?;
        if is_shared {
            // A round leaves its pages unwritten until the checkpoint.
            journal.disable();
        }
        if has_bucket || renews {
            // Uploads and copies read segments, and expect them to be synced.
            journal.close()?;
        }
        let now = options.clock.now();
        let opened = Reading::after(now, &*options.clock);
        let state_meta = directory::state_meta(&*disk, &mut identities, now)?;
        // A bucket changes the files of channels by itself, and its start looks at all of them anyway.
        let (catalogue, known) = if has_bucket { Default::default() } else { Catalogue::read(&*disk) };
        let mut metas = directory::channels(&*disk, names, options.commit, &known)?;
        partitions::restore_counts(&*disk, &mut metas)?;
        let mut uncatalogued = Vec::new();
        if let Commit::Threads(threads) = options.commit {
            let started = committer.start(threads.get()).inspect_err(|_| committer.stop());
            started.map_err(failed("starting a thread for", "the data directory"))?;
        }
        let env = Arc::new(Env {
            disk,
            options,
            committer,
            counters,
            journal,
            cache,
            pins: RetentionPins::new(),
            key_memory: Arc::default(),
            nearly_full: AtomicBool::new(false),
            lock: Mutex::new(Some(lock)),
            is_read_only,
            spares_unchanged: AtomicBool::new(false),
            is_shared,
            activity,
            tracker,
        });
        let names = metas.iter().map(|meta| meta.name.clone());
        let state =
            StateLog::open(&env, STATE_DIR, &state_meta, names).inspect_err(|_| env.committer.stop())?;
        if !is_read_only {
            let _ = run_mark::advance(&*env.disk);
            reserve::create(&*env.disk);
        }
        tracing::info!(disk = ?env.disk, %node, channels = metas.len(), "opened the data directory");
        let created = metas.iter().map(|meta| (meta.name.clone(), meta.id)).collect();
        let mut expiries = Expiry::all(&state);
        let by_name = metas
            .into_iter()
            .map(|meta| {
                let expiry = expiries.remove(&meta.id);
                let origin = if known.contains_key(&meta.id) { Origin::Catalogue } else { Origin::Meta };
                uncatalogued.extend((origin == Origin::Meta).then(|| Identity::of(&meta)));
                (meta.name.clone(), Channel::new(meta, origin, expiry))
            })
            .collect();
        let store = Store(Arc::new(Inner {
            env,
            node,
            opened,
            cursors: Cursors::new(&state),
            state,
            channels: Mutex::new(Channels { by_name, created, ..Channels::default() }),
            catalogue: Mutex::new((!has_bucket && !is_read_only && !renews).then_some(catalogue)),
            changes: Arc::default(),
            entries: SharedSync::default(),
            deleting: RwLock::default(),
            silent_patterns: Mutex::new((opened, Graces::new())),
            applies_time_limits: AtomicBool::new(false),
            has_opened_log: AtomicBool::new(false),
            identities: Mutex::new(identities),
            is_closed: AtomicBool::new(false),
            closing: Mutex::default(),
        }));
        if !is_read_only && !renews {
            store.add_to_catalogue(&uncatalogued);
            store.undo_deletions();
            // A full disk must not keep the store from opening, since that is the way to delete channels.
            if let Err(error) = store.0.cursors.mark_restored(&*store.0.env.disk) {
                tracing::error!(%error, "cannot note the restore in the cursors: their receivers are told after the next start");
            }
            store.start_upkeep();
        }
        Ok(store)
    }

    /// From now on, has each channel sync its own file. Otherwise many channels with small commits share one sync of a journal, which
    /// is several times as fast, and which makes [`close`](Self::close) take longer.
    pub fn disable_journal(&self) {
        self.0.env.journal.disable();
    }

    /// Returns true if the commit journal may be on the disk. After [`close`](Self::close), it could not be emptied.
    #[doc(hidden)]
    pub fn has_journal(&self) -> bool {
        self.0.env.journal.may_exist()
    }

    /// Returns true if its disk can only be read.
    #[doc(hidden)]
    pub fn is_read_only(&self) -> bool {
        self.0.env.is_read_only
    }

    /// Fails if another program has taken the directory, as it can on a shared folder, or the directory is gone. This store then changes nothing any more. Blocks.
    #[doc(hidden)]
    pub fn check_owner(&self) -> std::io::Result<()> {
        self.0.env.disk.check_owner()
    }

    /// The time for which a write or sync has been waiting, if the disk counts as stalled. Never blocks.
    #[doc(hidden)]
    pub fn disk_stall(&self) -> Option<Duration> {
        Some(self.0.env.activity.longest_wait()).filter(|wait| *wait >= DISK_STALL)
    }

    /// The number of writes and syncs that have begun. Never blocks.
    #[doc(hidden)]
    pub fn disk_operations(&self) -> u64 {
        self.0.env.activity.begun()
    }

    /// The node's identity, which was created when the directory was first opened.
    pub fn node_id(&self) -> NodeId {
        self.0.node
    }

    /// A new identity for a node or a log.
    pub(crate) fn new_id(&self) -> [u8; 16] {
        locked(&self.0.identities).next()
    }

    /// The positions of receivers that the store keeps.
    #[must_use]
    pub fn cursors(&self) -> Cursors {
        self.0.cursors.clone()
    }

    /// Keys and values that the store keeps beside the channels.
    pub fn state(&self) -> &StateLog {
        &self.0.state
    }

    /// With [`Commit::Manual`]: does what the committer's threads would do at `now`, in the caller's thread. First it runs the timers that
    /// are due, for syncs and retention, and then commits all queued records, in the order in which their logs were queued. Says whether
    /// there was anything to do.
    pub fn run_commits(&self, now: Timestamp) -> bool {
        self.0.env.committer.run_due(now)
    }

    /// With [`Commit::Manual`]: runs one commit or timer that is due, for a task that takes the place of the committer's threads. Call it
    /// again when `waker` is woken, or after the time that it returns. Blocks on the disk.
    pub fn poll_commits(&self, waker: &Waker) -> Option<Duration> {
        self.0.env.committer.poll_due(waker)
    }

    /// Refuses further appends, commits everything, ends the threads and releases the directory's lock. If another thread is closing the
    /// store, waits for it. Blocks on the disk. [`lost_at_close`](Self::lost_at_close) reports a failure.
    pub fn close(&self) {
        let _closing = locked(&self.0.closing);
        if self.0.is_closed.swap(true, Ordering::AcqRel) {
            return;
        }
        let channels = self.all_channels();
        let open: Vec<_> = channels.iter().filter_map(|channel| locked(&channel.slot).log.clone()).collect();
        open.iter().for_each(crate::Log::clean_before_close);
        for channel in &channels {
            // The threads end when nothing is queued, which appends could delay forever.
            if let Some(log) = &locked(&channel.slot).log {
                log.0.begin_close();
            }
        }
        self.0.env.committer.stop();
        self.0.env.committer.join();
        let threads = parallel::many_threads(&self.0.env.options, open.len());
        let notes = parallel::map(threads, &channels, |channel| self.close_channel(channel));
        let notes = notes.iter().flatten().map(|(key, note)| (&key[..], Some(&note[..])));
        if !self.0.env.is_read_only
            && let Err(error) = self.0.state.put_all(notes)
            && self.0.env.tracker.as_ref().is_none_or(|tracker| tracker.lock().failure().is_none())
        {
            // Without a note, damage to the newest records of a log looks like a torn tail.
            tracing::warn!(%error, "cannot note where the logs end");
        }
        self.0.state.close();
        if let Err(error) = self.0.env.journal.close() {
            tracing::error!(%error, "cannot empty the commit journal: the next start does, and earlier releases refuse the directory until then");
        }
        if !self.0.env.is_read_only {
            // A snapshot of this run is older than the closed directory.
            let disk = &*self.0.env.disk;
            let _ = disk.sync_dir("").and_then(|()| run_mark::advance(disk));
        }
        self.0.env.activity.stop_watching();
        tracing::info!(disk = ?self.0.env.disk, "closed the data directory");
        let lock: Option<Box<dyn DiskLock>> = locked(&self.0.env.lock).take();
        drop(lock);
    }

    /// Closes a channel's log. Returns the key and the value of its note, unless the state log has that already.
    fn close_channel(&self, channel: &Channel) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut slot = locked(&channel.slot);
        // A channel that was read until a moment ago stays marked as in use, since this stop may have ended that read.
        if locked(&channel.uses).last.is_none() && self.0.applies_time_limits.load(Ordering::Relaxed) {
            self.save_use(channel, &mut slot);
        }
        let log = slot.log.as_ref()?;
        let note = log.0.close();
        let is_news = !log.0.is_poisoned() && self.close_note(log.id()) != Some(note);
        is_news.then(|| (close_note_key(log.id()), note.encode().to_vec()))
    }

    /// After [`close`](Self::close): the first channel with records that could not be made durable, the offset of the first of them,
    /// and the cause.
    pub fn lost_at_close(&self) -> Option<(ChannelName, Offset, LogError)> {
        let channels = self.all_channels();
        channels.iter().find_map(|channel| {
            let log = locked(&channel.slot).log.clone()?;
            log.0.lost().map(|(from, cause)| (log.name().clone(), from, cause))
        })
    }

    /// The logs with queued records that the store's threads have yet to write. May wait for the disk.
    #[doc(hidden)]
    pub fn unwritten_logs(&self) -> Vec<crate::Log> {
        if self.0.env.options.commit == Commit::Manual {
            return Vec::new();
        }
        let channels = self.all_channels();
        let logs = channels.iter().filter_map(|channel| locked(&channel.slot).log.clone());
        logs.filter(|log| log.written() < log.queued()).collect()
    }

    /// Returns true if a log cannot write its queue for now, so that [`close`](Self::close) would lose records. May wait for the disk.
    #[doc(hidden)]
    pub fn is_stalled(&self) -> bool {
        let channels = self.all_channels();
        channels.iter().any(|channel| {
            let log = locked(&channel.slot).log.clone();
            matches!(log.and_then(|log| log.0.lost()), Some((_, LogError::Stalled { .. })))
        })
    }

    /// How a log ended when it was last closed.
    fn close_note(&self, id: LogId) -> Option<CloseNote> {
        CloseNote::decode(&self.0.state.get(&close_note_key(id))?)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Never blocks: the threads write what is queued, and then end.
        for channel in locked(&self.channels).by_name.values() {
            if let Ok(slot) = channel.slot.try_lock()
                && let Some(log) = &slot.log
            {
                log.0.stop_appends();
            }
        }
        self.env.committer.stop();
        if self.env.options.commit == Commit::Manual {
            self.env.committer.join(); // no thread will write what is queued, which would keep the logs in memory
        }
    }
}
