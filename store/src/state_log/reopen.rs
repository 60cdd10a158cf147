//! Opens the state log again after a failed write or sync. Otherwise no cursor could move and no job be finished until a restart.
//!
//! The table in memory has every change, also those that the failure has taken from the files. So the log is read as after a crash, and
//! then gets all that it lacks of the table. A change that has reported the failure may thus take effect, as it may in a crash.

use netchan_proto::Offset;

use super::{Change, StateLog, Table, Values, append, sync};
use crate::StoreError;
use crate::log::{CloseNote, Log, Past};
use crate::sync::locked;

impl StateLog {
    /// Makes a change in the table alone, because the log has failed or has no space. It becomes durable with the next one that succeeds.
    pub(super) fn change_after_failure(&self, decide: impl FnOnce(&Values<'_>) -> Change) {
        let mut table = locked(&self.table);
        let (key, value) = decide(&Values(&table));
        table.set(&key, value.as_deref());
        table.is_ahead = true;
    }

    /// Returns the log, once that has all changes in the table. Blocks on the disk only after a failure.
    pub(super) fn working_log(&self, table: &mut Table) -> Result<Log, StoreError> {
        let mut log = self.log();
        if log.poisoned().is_some() {
            // The directory may be another program's by now, or the bucket another node's.
            let has_lost_bucket =
                self.env.tracker.as_ref().is_some_and(|tracker| tracker.lock().failure().is_some());
            // A compaction that is under way may still remove segments, which the new log would then look for.
            if table.is_closed || has_lost_bucket || table.is_compacting {
                return Ok(log);
            }
            tracing::info!("opening the state log again, which had failed");
            let closed = CloseNote { durable: log.durable(), ..CloseNote::default() };
            let past = Past { closed, ..Past::default() };
            log = Log(crate::log::open(&self.env, &log.0.dir, &log.0.current_meta(), past)?);
            // It is kept also if it cannot catch up now. A third one must not write to the files beside it.
            *locked(&self.log) = log.clone();
            table.is_ahead = true;
        }
        // A compaction may remove the segments that this would read.
        if table.is_ahead && !table.is_compacting {
            catch_up(&log, table)?;
            table.is_ahead = false;
            // The changes that wait to be settled have offsets of the failed log.
            self.env.pins.settle(Offset(u64::MAX));
        }
        Ok(log)
    }
}

/// Durably appends the changes by which the table differs from the log.
fn catch_up(log: &Log, table: &Table) -> Result<(), StoreError> {
    // An earlier attempt may have left records in the queue, which a replay would miss.
    sync(log)?;
    let mut stored = Table::default();
    stored.replay(log, None)?;
    // A crash may keep only the first of these. A removal often relies on a value that notes it, such as that of a dropped deletion.
    for (key, value) in table.values.iter().filter(|(key, value)| stored.values.get(*key) != Some(value)) {
        append(log, key, Some(value))?;
    }
    for key in stored.values.keys().filter(|key| !table.values.contains_key(*key)) {
        append(log, key, None)?;
    }
    sync(log).map(drop)
}
