//! Removes the last records of a sealed log, which share their segment with the seal.
//!
//! | step | after a power cut before the next step |
//! |---|---|
//! | 1. The log is truncated to its end. | No record is served. The next trim goes on. |
//! | 2. A segment with only a seal gets its name, once it is durable. | Opening the log removes the older segment. |
//! | 3. The older segment is removed. | |
//!
//! The newest segment has a seal at every moment, so the log can never take records again.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Timestamp;
use netchan_proto::batch::{header_crc, seal_batch};

use super::gate::Cause;
use super::handle::LogCore;
use super::segment::{self, Segment};
use super::writer::{Writer, fatal};
use crate::clock::nanos;
use crate::sync::locked;
use crate::{StoreError, meta};

impl Writer {
    /// Returns true if the newest segment has both records and the seal.
    pub(super) fn has_records_before_seal(&self, log: &LogCore) -> bool {
        self.last_batch > 0 && locked(&log.state).sealed_at.is_some()
    }

    /// Removes the segment of the seal if its records are all too old, or truncated.
    pub(super) fn trim_sealed(&mut self, log: &LogCore, now: Timestamp) {
        let is_recovered = self.torn_tail.is_none() && self.uncertain.is_none();
        if self.is_stopped || !is_recovered || !self.has_records_before_seal(log) {
            return;
        }
        if let Err(error) = self.try_trim_sealed(log, now) {
            tracing::warn!(channel = %log.name, %error, "cannot remove the last records; trying again later");
        }
    }

    fn try_trim_sealed(&mut self, log: &LogCore, now: Timestamp) -> Result<(), StoreError> {
        let first = locked(&log.state).first();
        if first < self.written {
            let retention = self.options.retention;
            let has_minimum = retention.keep_records.max(retention.keep_bytes).is_some_and(|least| least > 0);
            if has_minimum || !retention.max_age.is_some_and(|age| self.is_all_older(log, age, now)) {
                return Ok(());
            }
            let verdict = log.ask_gate(&retention, self.written, Cause::Limit { bytes: log.bytes() });
            // Older segments go first, and each may bring the log back within its hold.
            if !verdict.may_remove() || first < self.segment.base {
                return Ok(());
            }
            log.warn_if_needed(verdict, self.written);
            log.begin_at(&self.options, self.written)?;
        }
        self.seal_in_next_segment(log, now)
    }

    fn is_all_older(&self, log: &LogCore, age: Duration, now: Timestamp) -> bool {
        self.last_time < log.time_since(now.plus_nanos(nanos(age).saturating_neg()))
    }

    /// Begins a segment with only a seal, and removes all others.
    fn seal_in_next_segment(&mut self, log: &LogCore, now: Timestamp) -> Result<(), StoreError> {
        let epochs = locked(&log.state).epochs.clone();
        let time = locked(&log.state).queue.seal_time(&*log.env.options.clock);
        let head = self.next_head(log, &epochs, now).encode();
        let (_, seal) = seal_batch(self.written, time, self.digest, self.stamp(log, epochs.last()));
        let bytes = [&head[..], &seal[..]].concat();
        meta::replace(&*log.env.disk, &log.dir, &segment::file_name(self.written), &bytes)?;

        let segment = Arc::new(Segment::new(&log.dir, self.written));
        let len = bytes.len() as u64;
        if let Err(error) = log.env.upload(&segment, len) {
            self.poison(log, &fatal("uploading the segment after")(error));
            return Ok(());
        }
        self.segment = Arc::clone(&segment);
        self.file = None;
        self.created = now;
        self.data_start = head.len() as u64;
        self.pos = len;
        self.allocated = len;
        self.last_batch = 0;
        self.previous_crc = header_crc(&seal);
        {
            let mut state = locked(&log.state);
            state.segments.push(segment);
            state.visible_pos = len;
        }
        log.trim_before(self.written);
        Ok(())
    }
}
