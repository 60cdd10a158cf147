//! Lists the groups of a node, with or without workers (spec/23-workers.md).

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use netchan_proto::groups::{Group, GroupCounts, RestoredAt};
use netchan_proto::limits::MAX_CURSORS;
use netchan_proto::wire::{Assign, CursorKey, Cursors, GroupInfo, GroupsReply, QueueInfo, QueuesReply};
use netchan_proto::{ChannelName, CursorName, Instant, Offset, Position, Timestamp};
use netchan_store::{Log, Store};

use super::delays::{Delays, due_since};
use super::{DEFAULT_GROUP, Groups};
use crate::core::job_clock::JobClock;
use crate::sync::Mutex;
use crate::wake::lock;

/// The bytes of jobs that one page of queues reads to find their delays.
const READ_FOR_PAGE: usize = 64 << 20;
/// The delays of a group that nobody has listed for so long are forgotten.
const DELAYS_KEPT_FOR: Duration = Duration::from_secs(3600);

/// The steady time of the last list, and what the lists have found.
pub(super) type ListedDelays = (Timestamp, Arc<Mutex<Delays>>);

/// The position and the state of a group as they are stored. A queue's first group has none before its first worker.
type Stored = Option<(Position, Vec<u8>)>;

impl Groups {
    /// A page of groups, also of those without workers. May wait for the disk.
    pub(crate) fn list(&self, store: &Store, asked: &Cursors, clock: &JobClock) -> GroupsReply {
        let stored = stored_groups(store, asked);
        let more = stored.len() > MAX_CURSORS;
        let groups = stored.into_iter().take(MAX_CURSORS).map(|(key, stored)| {
            let log = store.open_existing(&key.channel).ok().flatten();
            let group = self.look(&key, log.as_ref(), stored, clock, |group| info(&key, log.as_ref(), group));
            let oldest = log.and_then(|log| log.lag(group.position).time).unwrap_or(Timestamp::MIN);
            GroupInfo { oldest, ..group }
        });
        GroupsReply { more, groups: groups.collect() }
    }

    /// Like [`list`](Self::list), with the delayed jobs, and with the usual group for each queue that has none.
    pub(crate) fn list_queues(&self, store: &Store, asked: &Cursors, clock: &JobClock) -> QueuesReply {
        let mut all = stored_groups(store, asked);
        let last = all.get(MAX_CURSORS).map(|(key, _)| key.channel.clone());
        all.extend(first_groups(store, asked, last.as_ref()).into_iter().map(|key| (key, None)));
        all.sort_by(|(a, _), (b, _)| a.cmp(b));
        // A first worker may have come between the two lists.
        all.dedup_by(|(a, _), (b, _)| a == b);
        if asked.after.is_none() {
            let now = clock.steady();
            lock(&self.delays).retain(|_, (listed, _)| now.since(*listed) < DELAYS_KEPT_FOR);
        }
        let (more, mut budget) = (all.len() > MAX_CURSORS, READ_FOR_PAGE);
        let queues = all.into_iter().take(MAX_CURSORS).map(|(key, stored)| {
            let log = store.open_existing(&key.channel).ok().flatten();
            let (group, unfinished) = self.look(&key, log.as_ref(), stored, clock, |group| {
                let unseen = log.as_ref().map(|log| (group.next().0..log.visible().0, false));
                // A group with workers ends each delay in time, and a restored one counts from zero.
                let unfinished = group.unfinished(Instant::default());
                (info(&key, log.as_ref(), group), unfinished.chain(unseen).collect())
            });
            match log {
                Some(log) => self.set_apart(group, unfinished, &log, clock, &mut budget),
                None => QueueInfo::new(group, 0),
            }
        });
        QueuesReply::new(more, queues.collect())
    }

    /// Takes the delayed and the deleted jobs out of those that wait.
    fn set_apart(
        &self,
        mut group: GroupInfo,
        unfinished: Vec<(Range<u64>, bool)>,
        log: &Log,
        clock: &JobClock,
        budget: &mut usize,
    ) -> QueueInfo {
        let delays = self.delays_of(&group.key, clock.steady());
        // A second list waits here. By itself it would count as due what it has no budget to read.
        let mut delays = lock(&delays);
        let first = log.first();
        delays.update(log, group.position.max(first), clock, budget);
        let mut deleted = 0;
        let mut delayed = delays.count();
        let mut oldest = None;
        for (jobs, is_put_off) in unfinished {
            let kept = first.0.clamp(jobs.start, jobs.end.max(jobs.start))..jobs.end;
            deleted += kept.start - jobs.start;
            if is_put_off {
                delayed += kept.end - kept.start;
            } else if oldest.is_none() {
                oldest = delays.first_due(&kept);
            }
        }
        group.waiting = group.waiting.saturating_sub(deleted + delayed);
        group.oldest = oldest.and_then(|offset| due_since(log, offset)).unwrap_or(Timestamp::MIN);
        QueueInfo::new(group, delayed)
    }

    fn delays_of(&self, key: &CursorKey, now: Timestamp) -> Arc<Mutex<Delays>> {
        let mut all = lock(&self.delays);
        let (listed, delays) = all.entry(key.clone()).or_insert_with(|| (now, Arc::default()));
        *listed = now;
        Arc::clone(delays)
    }

    /// Shows `look` a group as its workers have it, or else as it is stored.
    fn look<T>(
        &self,
        key: &CursorKey,
        log: Option<&Log>,
        stored: Stored,
        clock: &JobClock,
        look: impl FnOnce(&Group) -> T,
    ) -> T {
        let open = lock(&self.open).get(key).and_then(Weak::upgrade);
        if let Some(open) = open.filter(|group| log.is_some_and(|log| log.id() == group.log.id())) {
            return look(&lock(&open.state).group);
        }
        // All records are new to the group if the channel was deleted and created again.
        let stored = stored.filter(|(position, _)| log.is_none_or(|log| log.id() == position.log));
        let (start, state) = stored
            .map_or((log.map_or(Offset::ZERO, Log::first), Vec::new()), |(at, state)| (at.offset, state));
        let at = RestoredAt { is_listed: true, ..clock.restored_at(Instant::default()) };
        let restored = Group::restore(Assign::Any, start, &state, at);
        look(&restored.unwrap_or_else(|| Group::new(Assign::Any, start)))
    }
}

/// One more than fits a page, if there are so many.
fn stored_groups(store: &Store, asked: &Cursors) -> Vec<(CursorKey, Stored)> {
    let stored = store.cursors().groups(asked.channel.as_ref(), asked.after.as_ref(), MAX_CURSORS + 1);
    stored.into_iter().map(|(key, position, state)| (key, Some((position, state)))).collect()
}

/// The groups that the queues without any would get from a plain worker. A page that is full at `last` needs none beyond it.
fn first_groups(store: &Store, asked: &Cursors, last: Option<&ChannelName>) -> Vec<CursorKey> {
    let has_no_group = |name: &ChannelName| store.cursors().groups(Some(name), None, 1).is_empty();
    let after = asked.after.as_ref().map(|key| &key.channel);
    let names = match &asked.channel {
        Some(name) => Vec::from_iter(
            (after < Some(name) && store.is_queue(name) && has_no_group(name)).then(|| name.clone()),
        ),
        None => {
            let names = store.names_after(after).take_while(|name| last.is_none_or(|last| name < last));
            names.filter(|name| store.is_queue(name) && has_no_group(name)).take(MAX_CURSORS + 1).collect()
        }
    };
    let key = |channel| Some(CursorKey { channel, cursor: CursorName::new(DEFAULT_GROUP).ok()? });
    names.into_iter().filter_map(key).collect()
}

/// The numbers of a group, without the time of its oldest job.
fn info(key: &CursorKey, log: Option<&Log>, group: &Group) -> GroupInfo {
    let GroupCounts { held, waiting, done, failed, workers } = group.counts();
    let unseen = log.map_or(0, |log| log.visible().0.saturating_sub(group.next().0));
    GroupInfo {
        key: key.clone(),
        workers,
        open: held,
        waiting: waiting + unseen,
        done,
        failed,
        position: group.position(),
        oldest: Timestamp::MIN,
    }
}
