//! The logs whose entries the system may have failed to write to their segments, while it still shows them from its cache.
//!
//! The system reports such a failure to whoever syncs the file next, and to nobody who opens it afterwards. So a log and a checkpoint tell
//! each other of it here. What an earlier process was told is unknown, so all logs that it has left entries of are suspect.
//!
//! No sync of a suspect log's segment counts, so its entries stay in the journal. That lasts until its segments were
//! [restored](super::entries::restore) from what the disk really has.

use std::collections::BTreeSet;
use std::io;
use std::sync::PoisonError;

use netchan_proto::LogId;

use crate::disk::DiskFile;
use crate::sync::{Condvar, Mutex, locked};

pub(super) struct Suspects {
    logs: Mutex<Logs>,
    turn_ended: Condvar,
}

struct Logs {
    suspect: BTreeSet<LogId>,
    /// Those of which somebody has the [`Turn`].
    taken: BTreeSet<LogId>,
}

impl Suspects {
    pub(super) fn new(suspect: BTreeSet<LogId>) -> Suspects {
        Suspects { logs: Mutex::new(Logs { suspect, taken: BTreeSet::new() }), turn_ended: Condvar::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        locked(&self.logs).suspect.is_empty()
    }

    pub(super) fn contains(&self, log: LogId) -> bool {
        locked(&self.logs).suspect.contains(&log)
    }

    /// Notes that the cache has nothing of a log any more that the system has failed to write.
    pub(super) fn clear(&self, log: LogId) {
        locked(&self.logs).suspect.remove(&log);
    }

    /// Waits until nobody else works on the log's segments. Open the file first: that may close other files, and sync them.
    pub(super) fn turn(&self, log: LogId) -> Turn<'_> {
        let mut logs = locked(&self.logs);
        while !logs.taken.insert(log) {
            logs = self.turn_ended.wait(logs).unwrap_or_else(PoisonError::into_inner);
        }
        Turn { suspects: self, log }
    }
}

/// The right to sync or reload a log's segments. Without turns, one sync could take the error that another needs to see, and a write of a
/// checkpoint could keep a page from being reloaded.
pub(super) struct Turn<'a> {
    suspects: &'a Suspects,
    log: LogId,
}

impl Turn<'_> {
    /// Syncs a segment. That fails for a suspect log, because it would prove nothing, and a failure makes the log suspect.
    pub(super) fn sync(&self, file: &dyn DiskFile) -> io::Result<()> {
        if self.suspects.contains(self.log) {
            return Err(io::Error::other("an earlier sync of this file has failed"));
        }
        file.sync().inspect_err(|_| {
            locked(&self.suspects.logs).suspect.insert(self.log);
        })
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        locked(&self.suspects.logs).taken.remove(&self.log);
        self.suspects.turn_ended.notify_all();
    }
}
