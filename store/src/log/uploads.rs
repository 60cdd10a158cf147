//! A log whose store has a bucket: it reports its syncs, and in safe mode its records are durable only when the bucket has them.
//!
//! A commit does not wait for the bucket, so one entry serves any number of logs. Rare steps do: a new segment, a seal, and a new epoch
//! whose records are visible before their sync.

use std::io;

use netchan_proto::bucket::FileName;

use super::handle::{Env, LogCore};
use super::segment::Segment;
use super::segment_size::SegmentSize;
use super::state::Refusal;
use super::waiters::wake_all;
use super::writer::{WriteFailure, Writer, fatal};
use crate::LogOptions;
use crate::link::{Ticket, Update};
use crate::sync::locked;

impl Env {
    /// True if "durable" means that the bucket has it.
    pub(super) fn is_safe(&self) -> bool {
        self.tracker.as_ref().is_some_and(|tracker| tracker.is_safe())
    }

    /// The bytes of segments that the disk keeps, if older ones are evicted.
    pub(super) fn local_size(&self) -> Option<u64> {
        self.tracker.as_ref()?.local_size
    }

    pub(super) fn is_evicted(&self, segment: &Segment) -> bool {
        let Some(tracker) = &self.tracker else { return false };
        FileName::parse(&segment.path).is_some_and(|file| tracker.lock().evicted.contains_key(&file))
    }

    /// The size at which a log with these options begins its next segment.
    pub(super) fn segment_size(&self, options: &LogOptions) -> SegmentSize {
        SegmentSize::of(options, &*self.disk).evictable(self.local_size())
    }

    /// Reports that `len` bytes of a segment are on the disk.
    pub(super) fn report_synced(&self, segment: &Segment, len: u64) -> Ticket {
        let Some(tracker) = &self.tracker else { return Ticket::default() };
        FileName::parse(&segment.path)
            .map(|file| tracker.report(file, Update::Grown(len)))
            .unwrap_or_default()
    }

    /// In safe mode, blocks until the bucket has what was reported.
    pub(super) fn wait_for_bucket(&self, ticket: Ticket) -> io::Result<()> {
        self.tracker.as_ref().map_or(Ok(()), |tracker| tracker.wait(ticket))
    }

    /// Reports a sync, and in safe mode blocks until the bucket has it.
    pub(super) fn upload(&self, segment: &Segment, len: u64) -> io::Result<()> {
        self.wait_for_bucket(self.report_synced(segment, len))
    }
}

impl Writer {
    /// Notes that all that is written was synced.
    pub(super) fn note_synced(&mut self, log: &LogCore) {
        debug_assert!(self.unsynced_since.is_none(), "records count as durable before their sync");
        self.durable = self.written;
        self.ticket = log.env.report_synced(&self.segment, self.pos);
    }

    pub(super) fn wait_for_bucket(&self, log: &LogCore) -> Result<(), WriteFailure> {
        log.env.wait_for_bucket(self.ticket).map_err(fatal("uploading"))
    }

    /// Moves the durable watermark when the bucket has the last sync. The written one is there already.
    pub(super) fn publish_after_upload(&self, log: &LogCore) {
        let Some(tracker) = &log.env.tracker else { return };
        let (log, end, time) = (log.this.clone(), self.durable, self.last_time);
        let publish = move |uploaded: Result<(), crate::StoreError>| {
            let Some(log) = log.upgrade() else { return };
            let mut wake = Vec::new();
            let mut state = locked(&log.state);
            match uploaded {
                Ok(()) => state.set_uploaded(end, time, &mut wake),
                Err(error) => state.refuse(Refusal::Poisoned(error.to_string().into()), &mut wake),
            }
            drop(state);
            wake_all(wake);
        };
        tracker.after(self.ticket, Box::new(publish));
    }
}
