//! The logs whose entries the system may have failed to write to their segments, while it still shows them from its cache.
//!
//! The system reports such a failure to whoever syncs the file next, and to nobody who opens it afterwards. So a log and a checkpoint tell
//! each other of it here. What an earlier process was told is unknown, so all logs that it has left entries of are suspect.

use std::collections::BTreeSet;
use std::io;
use std::sync::PoisonError;

use netchan_proto::LogId;

use crate::disk::DiskFile;
use crate::sync::{Condvar, Mutex, locked};

pub(super) struct Suspects {
    logs: Mutex<Logs>,
    synced: Condvar,
}

struct Logs {
    suspect: BTreeSet<LogId>,
    /// Those with a sync whose result is not known yet.
    syncing: BTreeSet<LogId>,
}

impl Suspects {
    pub(super) fn new(suspect: BTreeSet<LogId>) -> Suspects {
        Suspects { logs: Mutex::new(Logs { suspect, syncing: BTreeSet::new() }), synced: Condvar::new() }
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

    /// Syncs a segment. That fails for a suspect log, because it would prove nothing, and a failure makes the log suspect.
    pub(super) fn sync(&self, log: LogId, file: &dyn DiskFile) -> io::Result<()> {
        let mut logs = locked(&self.logs);
        // The other sync may just have taken the error that this one would need to see.
        while logs.syncing.contains(&log) {
            logs = self.synced.wait(logs).unwrap_or_else(PoisonError::into_inner);
        }
        if logs.suspect.contains(&log) {
            return Err(io::Error::other("an earlier sync of this file has failed"));
        }
        logs.syncing.insert(log);
        drop(logs);

        let synced = file.sync();

        let mut logs = locked(&self.logs);
        logs.syncing.remove(&log);
        if synced.is_err() {
            logs.suspect.insert(log);
        }
        self.synced.notify_all();
        synced
    }
}
