//! Truncation: removes the oldest records on request, up to an exact offset.
//!
//! First the new start is made durable in the channel's meta file, then readers learn of it, then segments without other records
//! are removed. After a power cut the log has the old start or the new one. Segments that should have been removed are removed
//! when the log is opened again. Truncated records in a segment that stays are not served any more, and go with the segment.
//!
//! The newest records cannot be truncated: they were acknowledged, a receiver may have them, and their offsets would be used
//! again. To start over, delete the channel: the new log has another identity, and every receiver is told.

use netchan_proto::{Offset, Timestamp};

use super::handle::{Log, LogCore};
use super::size_limits::ONLY_CLEANING;
use super::waiters::wake_all;
use crate::error::store_error;
use crate::sync::locked;
use crate::{LogError, LogOptions, StoreError};

impl Log {
    /// Removes all records before `before`, whatever the retention settings say, but only durable ones. Returns the new first
    /// offset. Readers that need earlier records are told a gap. The records are gone when this returns, though some of their bytes
    /// stay on disk until their segment is removed. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Io`]: the log begins where it did, or at `before`. [`StoreError::Closed`] for a log that was closed or deleted,
    /// or has failed. [`StoreError::Keys`] for a log that keeps the latest record of each key, unless a repair has declared the
    /// record before `before` lost. No lookup returns the values before that.
    pub fn truncate_before(&self, before: Offset) -> Result<Offset, StoreError> {
        let log = &*self.0;
        let is_map = locked(&log.state).retention.is_latest();
        if is_map && !self.ends_loss(before).map_err(store_error(&log.dir))? {
            return Err(StoreError::Keys { why: ONLY_CLEANING });
        }
        // Records that a power cut could still take cannot be the new start.
        if before > locked(&log.state).durable {
            let _ = self.sync();
        }
        let now = log.now();
        let mut writer = locked(&log.writer);
        log.check_open(&writer)?;
        let (first, durable) = {
            let state = locked(&log.state);
            (state.first(), state.durable.min(state.visible()))
        };
        let before = before.min(durable);
        if before <= first {
            return Ok(first);
        }
        log.begin_at(&writer.options, before)?;
        let is_sealed = locked(&log.state).sealed_at.is_some();
        // If all of the newest segment was truncated, begin another so that it can be removed.
        if before == writer.written && !is_sealed {
            writer.roll_unless_empty(log, now);
        }
        log.trim_before(before);
        writer.trim_sealed(log, now);
        Ok(before)
    }

    /// Returns true if a repair has declared the record before `offset` lost.
    fn ends_loss(&self, offset: Offset) -> Result<bool, LogError> {
        let Some(last) = offset.0.checked_sub(1) else { return Ok(false) };
        Ok(self.declared_loss(Offset(last))?.is_some())
    }

    /// As [`truncate_before`](Self::truncate_before), for all records older than `time`.
    ///
    /// # Errors
    /// As there, and errors of reading the disk.
    pub fn truncate_before_time(&self, time: Timestamp) -> Result<Offset, StoreError> {
        let before = self.0.first_noted(time).map_err(store_error(&self.0.dir))?;
        self.truncate_before(before)
    }
}

impl LogCore {
    /// Makes `start` the log's first record, durably, and then tells readers. The caller holds the writer's lock.
    pub(super) fn begin_at(&self, options: &LogOptions, start: Offset) -> Result<(), StoreError> {
        self.write_meta(*options, start)?;
        let mut wake = Vec::new();
        let mut state = locked(&self.state);
        let first = state.first();
        state.start = start;
        state.changed(&mut wake);
        drop(state);
        wake_all(wake);
        tracing::info!(channel = %self.name, from = first.0, to = start.0, "truncated");
        Ok(())
    }
}
