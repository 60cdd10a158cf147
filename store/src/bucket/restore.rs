//! The options of a restore.

use std::path::Path;
use std::sync::Arc;

use netchan_proto::bucket::{BucketError, BucketStatus};
use netchan_proto::{ChannelName, Pattern, Settings, Timestamp};

use super::follower::Goal;
use super::options::{Bucket, BucketOptions};
use super::replica::download;
use super::salvage::Restored;
use super::selection::Selection;
use crate::disk::{Disk, RealDisk};
use crate::meta::failed;
use crate::offline::close_notes::state_changes;
use crate::store::settings::is_expiring;
use crate::{Store, StoreError, StoreOptions};

/// Fetches a data directory from a bucket, and changes nothing there.
///
/// Without an option it is [`restore`](fn@super::restore). With [`at`](Self::at), [`channels`](Self::channels) or
/// [`salvage`](Self::salvage) it needs a new directory, or that of an unfinished restore. The result then no longer belongs to the
/// bucket: use it without one, or with a new prefix.
///
/// The next receiver of each cursor is told a roll-back to that cursor, unless the result is the newest state of a bucket in safe mode.
#[derive(Clone, Debug)]
#[must_use = "nothing happens before into_dir()"]
pub struct Restore {
    options: BucketOptions,
    selection: Selection,
}

impl Restore {
    /// Restores all channels, in their newest state.
    pub fn new(bucket: impl Bucket + 'static) -> Restore {
        Restore { options: BucketOptions::new(bucket), selection: Selection::default() }
    }

    /// Restores what the owner had begun to upload by this time of its clock. The time must be within the [history](BucketOptions::history).
    ///
    /// The limits `max_age` and `min_free` are lifted, so that the records stay until they are copied. [`Restored::lifted`] has their values.
    /// So are both kinds of expiry, which [`Restored::lifted_expiry`] has.
    pub fn at(mut self, time: impl Into<Timestamp>) -> Restore {
        self.selection.wanted.at = Some(time.into());
        self
    }

    /// Restores only the channels that match this pattern or that of another call, each with all its partitions.
    pub fn channels(mut self, pattern: Pattern) -> Restore {
        self.selection.patterns.push(pattern);
        self
    }

    /// Goes on when objects are missing or damaged, and brings back the records that are whole. Look at [`Restored::is_whole`] then.
    pub fn salvage(mut self) -> Restore {
        self.selection.wanted.salvages = true;
        self
    }

    /// Leaves the closed segments of channels in the bucket, as if they were [evicted](BucketOptions::local_size). The directory can
    /// then only be used with the bucket.
    pub fn newest(mut self) -> Restore {
        self.options = self.options.local_size(0);
        self
    }

    /// Lets a node with the restored directory continue the backup although the previous node has not stopped, as when its machine is
    /// lost. If that node still runs, its backup ends then. Without this, the new node fails with [`BucketError::InUse`].
    ///
    /// It is not needed after a clean stop, nor in safe mode, where a silent owner is replaced.
    pub fn take_over(mut self) -> Restore {
        self.options.takes_over = true;
        self
    }

    /// Restores into a data directory, which is created if it is missing. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Bucket`], [`StoreError::Locked`], [`StoreError::Io`]. Another call continues.
    pub fn into_dir(self, dir: impl AsRef<Path>) -> Result<Restored, StoreError> {
        let disk =
            RealDisk::new(dir.as_ref()).map_err(failed("creating", &dir.as_ref().display().to_string()))?;
        self.onto(Arc::new(disk), &mut |_| ())
    }

    /// Like [`into_dir`](Self::into_dir), with any disk. Calls `progress` meanwhile.
    ///
    /// # Errors
    /// As there.
    pub fn onto(
        self,
        disk: Arc<dyn Disk>,
        progress: &mut dyn FnMut(&BucketStatus),
    ) -> Result<Restored, StoreError> {
        let (is_earlier, salvages) = (self.selection.wanted.at.is_some(), self.selection.wanted.salvages);
        let selection = Some(self.selection).filter(|selection| *selection != Selection::default());
        if selection.is_some() && (self.options.takes_over || self.options.local_size.is_some()) {
            let why = "a restore of an earlier time, of some channels or a salvage leaves the bucket, so it can neither take over nor leave records there";
            let url = self.options.bucket.url().to_owned();
            return Err(StoreError::Bucket { url, source: BucketError::Refused(why.to_owned()) });
        }
        let mut restored = download(Arc::clone(&disk), &self.options, Goal::Restore, selection, progress)?;
        // The expiry is in the state log, which can only be opened once the directory is complete and has left the bucket.
        if is_earlier {
            match lift_expiry(disk) {
                Ok(lifted) => restored.lifted_expiry = lifted,
                // The report of what is lost matters more, and another call could not give it.
                Err(error) if salvages => {
                    tracing::warn!(%error, "cannot lift the expiry of the salvaged channels")
                }
                Err(error) => return Err(error),
            }
        }
        Ok(restored)
    }
}

fn lift_expiry(disk: Arc<dyn Disk>) -> Result<Vec<(ChannelName, Settings)>, StoreError> {
    // Opening changes files, and a directory without any expiry is to stay exactly as the bucket had it.
    let mut has_expiry = false;
    state_changes(&*disk, |key, value| has_expiry |= value.is_some_and(|value| is_expiring(key, value)))
        .map_err(failed("reading", "the state log"))?;
    if !has_expiry {
        return Ok(Vec::new());
    }
    // As for a renewal of ids, only the state log is used, and no upkeep runs.
    let store = Store::open_with(disk, StoreOptions::default(), true)?;
    let lifted = store.lift_expiry();
    store.close();
    lifted
}
