//! A log's data, and the handle through which programs use it.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use netchan_proto::{
    ChannelName, Compression, Content, Digest, Durability, Epoch, LogId, Offset, Partitions, Timestamp,
};

use super::cache::{LogCache, Usage};
use super::committer::Committer;
use super::keys::memory::KeyMemory;
use super::keys::state::KeyIndex;
use super::pins::RetentionPins;
use super::segment::Segment;
use super::state::{Refusal, SpaceLimit, State};
use super::writer::Writer;
use crate::StoreOptions;
use crate::activity::Activity;
use crate::counters::Counters;
use crate::disk::{Disk, DiskLock};
use crate::error::in_units;
use crate::journal::Journal;
use crate::link::Tracker;
use crate::sync::{Mutex, locked};

/// What all logs of a store share.
pub(crate) struct Env {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: StoreOptions,
    pub(crate) committer: Arc<Committer<LogCore>>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) journal: Journal,
    pub(crate) cache: Arc<LogCache<LogCore>>,
    pub(crate) pins: RetentionPins<LogCore>,
    pub(crate) key_memory: Arc<KeyMemory>,
    /// Whether a warning was logged that the volume is nearly full, and no message yet that it has space again.
    pub(crate) nearly_full: AtomicBool,
    /// The data directory's lock, held while any log could write.
    pub(crate) lock: Mutex<Option<Box<dyn DiskLock>>>,
    /// The data directory can only be read: logs neither change nor refuse to open.
    pub(crate) is_read_only: bool,
    /// Limits remove nothing from a log until somebody changes it.
    pub(crate) spares_unchanged: AtomicBool,
    /// Another program may take the directory at any time. A page that is still unwritten then would later overwrite its records.
    pub(crate) is_shared: bool,
    /// Set if the data directory is uploaded to a bucket.
    pub(crate) tracker: Option<Arc<Tracker>>,
}

/// The data of one log.
pub(crate) struct LogCore {
    pub(super) this: Weak<LogCore>,
    pub(super) env: Arc<Env>,
    pub(super) name: ChannelName,
    pub(super) id: LogId,
    pub(crate) created: Timestamp,
    pub(super) unsealable: bool,
    /// The channel's number of partitions, of which this is one.
    pub(super) partitions: Option<Partitions>,
    /// The content type of the payloads. Set once, under the writer's lock.
    pub(super) content: OnceLock<Content>,
    pub(crate) dir: String,
    /// The most bytes of a record that fit a segment, as the limit of file sizes allows.
    pub(super) max_record: usize,
    pub(super) state: Mutex<State>,
    pub(super) writer: Mutex<Writer>,
    /// Closed segments whose files are open for readers, the latest last.
    pub(super) open_segments: Mutex<VecDeque<Arc<Segment>>>,
    /// A trimmed segment whose file may still exist: it is removed before the next one goes.
    pub(super) unremoved: Mutex<Option<Arc<Segment>>>,
    pub(super) usage: Usage,
    pub(super) keys: KeyIndex,
}

impl LogCore {
    pub(super) fn now(&self) -> Timestamp {
        self.env.options.clock.now()
    }

    /// Notes that the log has a file open, so that it can be evicted.
    pub(super) fn enter_cache(&self) {
        if self.env.cache.insert(&self.this, &self.usage) {
            self.env.committer.sweep_later(self.now());
        }
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        matches!(locked(&self.state).refusal, Some(Refusal::Poisoned(_)))
    }
}

/// The log of a channel. Cheap to clone.
#[derive(Clone)]
pub struct Log(pub(crate) Arc<LogCore>);

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Log({} {})", self.0.name, self.0.id)
    }
}

impl Log {
    /// The channel's name.
    pub fn name(&self) -> &ChannelName {
        &self.0.name
    }

    /// The log's identity. A channel that is deleted and created again gets another one.
    pub fn id(&self) -> LogId {
        self.0.id
    }

    /// The epoch of the newest record; 0 before the first.
    pub fn epoch(&self) -> Epoch {
        locked(&self.0.state).epochs.last()
    }

    /// The compression of the batches that are written now. Older ones may have another.
    pub fn compression(&self) -> Compression {
        locked(&self.0.state).compression
    }

    /// When records count as acknowledged.
    pub fn durability(&self) -> Durability {
        locked(&self.0.state).durability
    }

    /// The channel's number of partitions, of which this is one; `None` for a channel without partitions.
    #[must_use]
    pub fn partitions(&self) -> Option<Partitions> {
        self.0.partitions
    }

    /// The content type of the payloads, once a sender has set it.
    #[must_use]
    pub fn content(&self) -> Option<&Content> {
        self.0.content.get()
    }

    /// The first readable record.
    pub fn first(&self) -> Offset {
        locked(&self.0.state).first()
    }

    /// The end of the durable records. All ends are exclusive.
    pub fn durable(&self) -> Offset {
        locked(&self.0.state).durable
    }

    /// The end of the written records.
    pub fn written(&self) -> Offset {
        locked(&self.0.state).written
    }

    /// The end of the queued records.
    pub fn queued(&self) -> Offset {
        locked(&self.0.state).queued
    }

    /// The end of the records that readers may see: those that the log's durability acknowledges.
    pub fn visible(&self) -> Offset {
        locked(&self.0.state).visible()
    }

    /// `now`, which is the time by the log's clock, or an earlier time while records are on their way to the disk. No record that
    /// becomes visible after this call has an earlier time, as long as the clock is not set back.
    pub fn complete_to(&self, now: Timestamp) -> Timestamp {
        locked(&self.0.state).complete_to(now)
    }

    /// Whether the log is sealed.
    pub fn is_sealed(&self) -> bool {
        self.sealed_at().is_some()
    }

    /// The offset right after the last record, once the seal is durable.
    pub fn sealed_at(&self) -> Option<Offset> {
        locked(&self.0.state).sealed_at
    }

    /// The digest of a sealed log's records: a receiver that has read all of them from offset 0 computes the same. `None`
    /// before the seal is durable, and where records were lost to damage or an earlier version began the log.
    pub fn digest(&self) -> Option<Digest> {
        let state = locked(&self.0.state);
        state.digest.filter(|_| state.sealed_at.is_some())
    }

    /// Where the records of `epoch` end: at the first record of a later epoch, at the visible end for the newest. `None` if
    /// the epoch is so old that it was forgotten.
    pub fn epoch_end(&self, epoch: Epoch) -> Option<Offset> {
        let state = locked(&self.0.state);
        (!state.epochs.has_forgotten(epoch)).then(|| state.epochs.end_of(epoch, state.visible()))
    }

    /// The epoch of the record right before `offset`, which a position at `offset` carries. 0 for offset 0, and where the
    /// epoch is so old that it was forgotten.
    pub fn epoch_before(&self, offset: Offset) -> Epoch {
        locked(&self.0.state).epochs.before(offset)
    }

    /// The failed write or sync after which the log takes no more records, if there was one.
    /// [Open](crate::Store::create_or_open) the log again to continue.
    pub fn poisoned(&self) -> Option<Arc<str>> {
        match &locked(&self.0.state).refusal {
            Some(Refusal::Poisoned(why)) => Some(Arc::clone(why)),
            _ => None,
        }
    }

    /// The shortage that keeps its queued records from being written, if there is one.
    #[doc(hidden)]
    pub fn stall(&self) -> Option<Arc<str>> {
        match &locked(&self.0.state).refusal {
            Some(Refusal::Stalled(why)) => Some(Arc::clone(why)),
            _ => None,
        }
    }

    /// Returns true while the log takes no records because of its own size limit.
    #[doc(hidden)]
    pub fn is_at_ceiling(&self) -> bool {
        matches!(locked(&self.0.state).refusal, Some(Refusal::NoSpace(SpaceLimit::Channel(_))))
    }

    /// What the log is short of, while it takes no records for that reason. Queued records stay queued until it is available.
    pub fn shortage(&self) -> Option<Arc<str>> {
        match &locked(&self.0.state).refusal {
            Some(Refusal::Stalled(why)) => Some(Arc::clone(why)),
            Some(Refusal::NoSpace(SpaceLimit::Volume)) => Some("the volume is nearly full".into()),
            Some(Refusal::NoSpace(SpaceLimit::Channel(bytes))) => {
                Some(format!("the channel has reached its size limit of {}", in_units(*bytes)).into())
            }
            _ => None,
        }
    }
}
