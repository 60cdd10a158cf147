//! A run: consecutive batches of one segment, and whatever is cached of their keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use netchan_proto::{Offset, Timestamp};

use super::file::{Head, Span};
use super::memory::{Holder, KeyMemory};
use super::table::{RUN_BYTES, Table};
use crate::disk::DiskFile;
use crate::log::scan::Location;
use crate::log::segment::Segment;
use crate::sync::{Mutex, MutexGuard, locked};
use crate::table_sizes::table_sizes;

/// The range from the first to the last record of a run that cannot be read. It stays a hole when a repair has declared it lost.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hole {
    pub(super) from: Offset,
    pub(super) to: Offset,
}

pub(super) struct Run {
    pub(super) segment: Arc<Segment>,
    pub(super) first: Location,
    memory: Arc<KeyMemory>,
    used_at: AtomicI64,
    state: Mutex<RunState>,
}

pub(super) struct RunState {
    pub(super) span: Span,
    /// It gets no more batches.
    pub(super) is_closed: bool,
    /// A run with a hole gets no file, so the hole is found again after a start.
    pub(super) hole: Option<Hole>,
    /// It has all keys of `span`. It is shared only while it is saved, and with the search that has built it.
    pub(super) table: Option<Arc<Table>>,
    /// The head of its file, while that is believed to be intact.
    pub(super) head: Option<Head>,
    pub(super) filter: Option<Bytes>,
    pub(super) key_file: Option<Arc<dyn DiskFile>>,
    pub(super) segment_file: Option<Arc<dyn DiskFile>>,
    /// The bytes of `table` and `filter` that count against the budget.
    charged: usize,
    is_holder: bool,
}

impl RunState {
    /// Returns true if the next batch belongs to another run. The ends of runs follow from the batches alone, so that the files of later
    /// runs stay usable when one is built again.
    pub(super) fn is_full(&self) -> bool {
        let Span { first, end, .. } = self.span;
        end.offset.0 - first.offset.0 >= table_sizes().run_records || end.pos - first.pos >= RUN_BYTES
    }
}

impl Run {
    /// A run without batches.
    pub(super) fn new(segment: Arc<Segment>, first: Location, memory: Arc<KeyMemory>) -> Arc<Run> {
        let state = RunState {
            span: Span { first, end: first, last_pos: first.pos, last_crc: 0 },
            is_closed: false,
            hole: None,
            table: None,
            head: None,
            filter: None,
            key_file: None,
            segment_file: None,
            charged: 0,
            is_holder: false,
        };
        Arc::new(Run { segment, first, memory, used_at: AtomicI64::new(0), state: Mutex::new(state) })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, RunState> {
        locked(&self.state)
    }

    pub(super) fn touch(&self, now: Timestamp) {
        self.used_at.store(now.0, Ordering::Relaxed);
    }

    /// Counts the memory that it has now, after its table or its filter has changed.
    pub(super) fn charge(self: &Arc<Run>, state: &mut RunState) {
        let bytes = state.table.as_ref().map_or(0, |table| table.memory())
            + state.filter.as_ref().map_or(0, Bytes::len);
        self.memory.change(std::mem::replace(&mut state.charged, bytes), bytes);
        if bytes > 0 && !std::mem::replace(&mut state.is_holder, true) {
            self.memory.add_holder(Arc::downgrade(self));
        }
    }

    pub(super) fn close_files(&self) {
        let mut state = self.lock();
        state.key_file = None;
        state.segment_file = None;
    }
}

impl Holder for Run {
    fn used_at(&self) -> Timestamp {
        Timestamp(self.used_at.load(Ordering::Relaxed))
    }

    fn drop_memory(&self) {
        let mut state = self.lock();
        state.table = None;
        state.filter = None;
        state.is_holder = false;
        self.memory.change(std::mem::take(&mut state.charged), 0);
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.drop_memory();
    }
}
