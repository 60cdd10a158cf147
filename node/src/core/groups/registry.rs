//! Opens the groups of a node.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use netchan_proto::groups::{Group, RestoredAt};
use netchan_proto::wire::{Assign, CursorKey};
use netchan_proto::{ChannelName, Offset, Timestamp};
use netchan_store::{CursorError, Log, Store};

use super::lists::ListedDelays;
use super::{CallMemory, Callers, GroupEnd, JobGroup, LostWorkers, State};
use crate::core::job_records::JobRecords;
use crate::sync::Mutex;
use crate::wake::lock;

/// The open groups of a node.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    pub(super) open: Mutex<BTreeMap<CursorKey, Weak<JobGroup>>>,
    pub(super) delays: Mutex<BTreeMap<CursorKey, ListedDelays>>,
    lost: Arc<LostWorkers>,
    call_memory: CallMemory,
}

impl Groups {
    /// The group with this key, opened if it is not open yet. `may_take`: also if it is only a cursor that an operator has set. Blocks.
    ///
    /// # Errors
    /// As [`Cursors::open_group`].
    pub(crate) fn open(
        &self,
        store: &Store,
        log: &Log,
        key: &CursorKey,
        at: RestoredAt,
        wall: Timestamp,
        may_take: bool,
    ) -> Result<Arc<JobGroup>, CursorError> {
        let mut open = lock(&self.open);
        if let Some(group) = open.get(key).and_then(Weak::upgrade) {
            let is_same = group.log.id() == log.id();
            if is_same && group.log.poisoned().is_none() && group.ended().is_none() {
                return Ok(group);
            }
            group.end(if is_same { GroupEnd::Failed } else { GroupEnd::Moved });
        }
        open.retain(|_, group| group.strong_count() > 0);
        let cursors = store.cursors();
        let stored = cursors.open_group(log, key, wall, may_take)?;
        let lost = {
            let mut lost = lock(&self.lost);
            lost.retain(|_, lost| at.now < lost.kept_until);
            lost.get(key).copied()
        };
        let at =
            lost.map_or(at, |lost| RestoredAt { lost: Some(lost.at), kept_until: lost.kept_until, ..at });
        let restored = Group::restore(Assign::Any, stored.position, &stored.state, at);
        let mut group = restored.unwrap_or_else(|| Group::new(Assign::Any, stored.position));
        group.roll_back(stored.end);
        // After a reboot with a clock that is behind, the delays would begin anew at each opening until they are saved by this boot's clock.
        let has_delays = group.unfinished(at.now).any(|(_, is_put_off)| is_put_off);
        let state = State {
            group,
            version: u64::from(has_delays),
            saved: 0,
            workers: BTreeMap::new(),
            callers: Callers::new(&self.call_memory),
            is_end_told: false,
            bury_from: at.now,
            truncated_before: Offset::ZERO,
            ended: None,
        };
        log.begin_changes();
        let (key, generation) = (key.clone(), stored.generation);
        let (log, records, results) = (log.clone(), JobRecords::default(), Mutex::default());
        let state = Mutex::new(state);
        let lost = Arc::clone(&self.lost);
        let group = Arc::new(JobGroup {
            _in_use: store.begin_use(log.name()),
            key,
            lost,
            log,
            cursors,
            generation,
            records,
            results,
            state,
        });
        open.insert(group.key.clone(), Arc::downgrade(&group));
        Ok(group)
    }

    /// For the calls of all streams that are not stored.
    pub(crate) fn call_memory(&self) -> &CallMemory {
        &self.call_memory
    }

    /// The cursor with this key was moved, taken or deleted: the streams of its group begin again.
    pub(crate) fn restart(&self, key: &CursorKey) {
        let open = lock(&self.open).get(key).and_then(Weak::upgrade);
        if let Some(group) = open {
            group.end(GroupEnd::Moved);
        }
    }

    /// The open groups of a channel, and of its partitions.
    fn of_channel(&self, name: &ChannelName) -> Vec<Arc<JobGroup>> {
        let open = lock(&self.open);
        let own = open.iter().filter(|(key, _)| key.channel == *name || key.channel.base() == *name);
        own.filter_map(|(_, group)| group.upgrade()).collect()
    }

    /// An operator has deleted the oldest records of this log.
    pub(crate) fn truncated(&self, log: &Log) {
        let own = self.of_channel(log.name()).into_iter().filter(|group| group.log.id() == log.id());
        own.for_each(|group| group.note_truncation(log.first()));
    }

    /// The delayed jobs that this group has come across while it was open.
    pub(crate) fn postponed(&self, name: &ChannelName, group: &str) -> usize {
        let own = self.of_channel(name).into_iter().filter(|it| it.key.cursor.as_str() == group);
        own.map(|it| lock(&it.state).group.postponed()).sum()
    }

    /// The highest [fill](Group::fill_percent) of an open group.
    pub(crate) fn fill_percent(&self) -> usize {
        let open: Vec<_> = lock(&self.open).values().filter_map(Weak::upgrade).collect();
        open.iter().map(|group| lock(&group.state).group.fill_percent()).max().unwrap_or(0)
    }
}
