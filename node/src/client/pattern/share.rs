//! A receiver by pattern that reads one node for a receiver of [all holders](crate::client::holders).
//!
//! Two members can serve the same log, and a log can move to another member. So the receivers of all nodes share a table of logs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use netchan_proto::limits::MAX_MATCHES;
use netchan_proto::retirement::{self, Retirements, State};
use netchan_proto::{ChannelName, Holder, Instant, LogId, NodeId, Pattern, Position, Start};

use super::{ChannelPositions, PatternCore, PatternOptions};
use crate::core::node::NodeCore;
use crate::event::Event;
use crate::sync::Mutex;
use crate::wake::lock;

/// The logs of a cluster that are known to one receiver.
#[derive(Debug, Default)]
pub(crate) struct Logs {
    /// The node through which each log is read.
    pub(crate) read_at: BTreeMap<LogId, NodeId>,
    /// Where to continue in logs that no node has announced yet.
    pub(crate) saved: ChannelPositions,
    /// The second node has announced a log that is read through the first one.
    pub(crate) spares: BTreeSet<(NodeId, NodeId)>,
    pub(crate) retirements: Arc<Retirements>,
    /// The positions in logs of retired nodes, the newest last. A bucket can bring such a log back on another node.
    dropped: VecDeque<Position>,
}

impl Logs {
    pub(crate) fn new(saved: ChannelPositions) -> Logs {
        Logs { saved, ..Logs::default() }
    }

    /// Forgets all logs and positions. The notices of retired nodes still hold.
    pub(crate) fn forget_all(&mut self) {
        *self = Logs { retirements: Arc::clone(&self.retirements), ..Logs::default() };
    }

    pub(crate) fn remember_dropped(&mut self, position: Position) {
        if self.dropped.len() == MAX_MATCHES {
            self.dropped.pop_front();
        }
        self.dropped.push_back(position);
    }

    fn take_dropped(&mut self, log: LogId) -> Option<Position> {
        let index = self.dropped.iter().rposition(|position| position.log == log)?;
        self.dropped.remove(index)
    }

    /// Returns true if a notice names this node or this log, so that an earlier run may have dropped its position.
    fn has_notice(&self, node: NodeId, log: LogId) -> bool {
        let names_log = |state: &State| matches!(state, State::Retired { logs, .. } if logs.iter().any(|last| last.log == log));
        self.retirements.get(node).is_some() || self.retirements.states().any(names_log)
    }
}

/// The part of one node in a receiver of all holders.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) holder: Holder,
    logs: Arc<Mutex<Logs>>,
    /// It does not list channels yet: where reading begins depends on the cursors of other nodes.
    pub(super) is_held: bool,
    /// The node is in the first list of a first run, so no position of it was ever saved.
    is_of_first_run: bool,
}

impl Share {
    /// Returns true if the position in a log may have been dropped at a retirement. A trailing cursor then takes its place.
    pub(super) fn may_have_dropped(&self, log: LogId) -> bool {
        !self.is_of_first_run && lock(&self.logs).has_notice(self.holder.node(), log)
    }
}

impl PatternCore {
    /// A receiver of the logs of `holder` that are not read through another node.
    pub(crate) fn of_holder(
        node: &NodeCore,
        options: PatternOptions,
        holder: Holder,
        logs: Arc<Mutex<Logs>>,
        is_of_first_run: bool,
    ) -> PatternCore {
        let mut core = PatternCore::new(node, options);
        core.reconnect.only_to(holder.node());
        core.share = Some(Share { holder, logs, is_held: true, is_of_first_run });
        core
    }

    /// Lets it list the channels, and read those without a position from `start`.
    pub(crate) fn release(&mut self, start: Start, now: Instant) {
        if self.share.as_mut().is_some_and(|share| std::mem::take(&mut share.is_held)) {
            self.options.start = start;
            self.list_again(now);
        }
    }

    /// Has the node announce all channels again.
    pub(crate) fn list_again(&mut self, now: Instant) {
        if self.is_connected() && !self.has_ended() {
            self.begin_watching(now);
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.reconnect.is_ready()
    }

    /// True if its node follows the owner of a bucket.
    pub(crate) fn is_at_follower(&self) -> bool {
        self.reconnect.is_to_follower()
    }

    /// Lets no time to give up end an attempt that is under way.
    pub(crate) fn finish_attempts(&mut self) {
        self.reconnect.finish_attempts();
    }

    /// Ends the back-off.
    pub(crate) fn retry_now(&mut self) {
        self.reconnect.retry_now();
    }

    /// Whether the node had the cursor before, once that is known.
    pub(crate) fn had_cursor(&self) -> Option<bool> {
        self.commits.were_used
    }

    /// The logs that it reads, or has read to their ends.
    pub(crate) fn logs(&self) -> impl Iterator<Item = LogId> {
        self.channels.values().flat_map(|channel| [Some(channel.log), channel.recreated]).flatten()
    }

    /// Whether the node has listed its channels, and none is to be read.
    pub(crate) fn has_no_channels(&self) -> bool {
        self.listing.was_complete() && self.channels.is_empty()
    }

    /// Another node has found that the time is over at which reading ends.
    pub(crate) fn set_end_time_over(&mut self) {
        self.ending.set_time_over();
    }

    /// The name, if all holders of one are meant. It stands for its partitions too.
    fn shared_name(&self) -> Option<&str> {
        Some(self.options.pattern.as_str()).filter(|name| self.share.is_some() && !Pattern::is_meant(name))
    }

    /// The pattern for WATCH. It may match more than is [meant](Self::means).
    pub(super) fn watched_pattern(&self) -> Pattern {
        let wider = self.shared_name().and_then(|name| Pattern::new(&format!("{name}*")).ok());
        wider.unwrap_or_else(|| self.options.pattern.clone())
    }

    /// Whether `channel` is the [shared name](Self::shared_name) or a partition of it. `None` without one.
    pub(super) fn means(&self, channel: &ChannelName) -> Option<bool> {
        self.shared_name().map(|name| channel.as_str() == name || channel.base().as_str() == name)
    }

    /// Whether an announced log is this receiver's to read. It stays so from then on.
    pub(super) fn claim(&self, channel: &ChannelName, log: LogId) -> bool {
        let Some(share) = &self.share else { return true };
        if !self.means(channel).unwrap_or(channel.as_str() != retirement::CHANNEL) {
            return false;
        }
        let (node, mut logs) = (share.holder.node(), lock(&share.logs));
        let first = *logs.read_at.entry(log).or_insert(node);
        if first != node {
            logs.spares.insert((first, node));
        }
        first == node
    }

    /// Whether its node serves a log that is read through another one, and so shares the cursors of that.
    pub(super) fn is_spare(&self) -> bool {
        self.share.as_ref().is_some_and(|share| {
            lock(&share.logs).spares.iter().any(|(_, spare)| *spare == share.holder.node())
        })
    }

    /// Counts the records as new that were sent from `since` on.
    pub(crate) fn set_waiting_since(&mut self, since: Instant) {
        self.reconnect.set_waiting_since(since);
    }

    /// Where reading continues in a log that an earlier receiver has read.
    pub(super) fn shared_start(&mut self, channel: &ChannelName, log: LogId) -> Option<Start> {
        let share = self.share.as_ref()?;
        let old = {
            let mut logs = lock(&share.logs);
            if let Some(position) = logs.saved.get_in(channel, log).or_else(|| logs.take_dropped(log)) {
                return Some(Start::Resume(position));
            }
            let saved = &mut logs.saved;
            let old = saved.get_on(Some(&share.holder), channel)?;
            saved.retain(|_, _, position| position.log != old.log);
            old
        };
        self.events.push(Event::Recreated { channel: channel.clone() });
        self.note_saved_gone(channel, old);
        None
    }

    /// After a complete list: the saved positions of this node are in use now, or their logs are deleted.
    pub(super) fn forget_saved(&mut self) {
        let Some(share) = &self.share else { return };
        let mut deleted = Vec::new();
        {
            let Logs { read_at, saved, .. } = &mut *lock(&share.logs);
            saved.retain(|holder, channel, position| match read_at.get(&position.log) {
                Some(node) => *node != share.holder.node(),
                None if holder.map(Holder::node) == Some(share.holder.node()) => {
                    deleted.push((channel.clone(), *position));
                    false
                }
                None => true,
            });
        }
        for (channel, position) in deleted {
            self.note_saved_gone(&channel, position);
            self.events.push(Event::Left { channel, is_deleted: true });
        }
    }
}
