//! Forgets the nodes that have ended for good, and reports their records that were not received (spec/30-fleets.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use netchan_proto::retirement::{LastRecords, Retirements, State};
use netchan_proto::{ChannelName, Holder, Instant, NodeId, Timestamp};

use super::{HoldersCore, Listed};
use crate::client::pattern::{ChannelPositions, Logs};
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::target::meant_by;
use crate::wake::lock;

/// The most channels that one error names.
const MAX_NAMED: usize = 16;

/// A node that has retired and stopped.
#[derive(Debug)]
pub(super) struct Ended {
    holder: Holder,
    /// The receiver was begun before its notice, and has not handled that yet.
    is_new: bool,
}

impl HoldersCore {
    /// Sets the notices that the next [`set_nodes`](Self::set_nodes) goes by.
    pub(crate) fn set_retirements(&mut self, retirements: Arc<Retirements>) {
        lock(&self.logs).retirements = retirements;
    }

    fn retirements(&self) -> Arc<Retirements> {
        Arc::clone(&lock(&self.logs).retirements)
    }

    pub(super) fn find_retired(&mut self, nodes: &[Listed]) {
        let Logs { saved, retirements, .. } = &mut *lock(&self.logs);
        let mut ended = BTreeMap::new();
        if let Some(until) = saved.notices_until() {
            // A node keeps its place until it is forgotten, and may have run on for long after its notice.
            for node in retirements.after(until).chain(saved.places().map(|(node, _)| node)) {
                ended.insert(node, Ended { holder: Holder::new(node, ""), is_new: true });
            }
        } else {
            // The nodes that have ended before the first run were never this receiver's to read.
            saved.pass_notices(retirements.newest().unwrap_or(Timestamp::MIN).max(self.node.clock()));
        }
        let with_positions = saved.entries().filter_map(|(holder, ..)| holder);
        for holder in with_positions.chain(self.parts.iter().map(|part| &part.listed.holder)) {
            let is_new = ended.get(&holder.node()).is_some_and(|ended| ended.is_new);
            ended.insert(holder.node(), Ended { holder: holder.clone(), is_new });
        }
        self.to_forget = ended
            .into_iter()
            .filter(|(node, _)| retirements.has_ended(*node))
            .filter(|(node, _)| nodes.iter().all(|listed| listed.holder.node() != *node))
            .filter_map(|(node, ended)| Some(((retirements.since(node)?, node), ended)))
            .collect();
    }

    pub(super) fn is_to_forget(&self, node: NodeId) -> bool {
        self.retirements().since(node).is_some_and(|since| self.to_forget.contains_key(&(since, node)))
    }

    /// Forgets nodes until one has a loss, which the caller must give out at once: positions that are saved without the node
    /// leave no trace of it. To be called when no record is ready, so that all are given out that have arrived.
    pub(super) fn forget_retired(&mut self, now: Instant) -> Option<Error> {
        // Another node may yet announce one of their logs.
        if self.to_forget.is_empty() || !self.is_settled() {
            return None;
        }
        while self.errors.is_empty()
            && let Some(((since, _), ended)) = self.to_forget.pop_first()
        {
            let missed = self.forget(&ended, now);
            let Logs { saved, retirements, .. } = &mut *lock(&self.logs);
            saved.pass_notices(since);
            // A later run may find only the last copy of a notice.
            if self.to_forget.is_empty() {
                saved.pass_notices(retirements.newest().unwrap_or(since));
            }
            if !missed.is_empty() {
                self.may_have_matched = true;
                return Some(loss(&ended.holder, missed));
            }
        }
        None
    }

    /// Drops all that is kept about a node, unless it is still being read. Describes its records that were not received.
    fn forget(&mut self, Ended { holder, is_new }: &Ended, now: Instant) -> Vec<String> {
        let node = holder.node();
        let index = self.parts.iter().position(|part| part.node() == node);
        // Without a position in its logs, an earlier run may have read them to their ends.
        let mut is_unread = *is_new;
        let mut matters = *is_new;
        if let Some(index) = index {
            let part = &self.parts[index];
            if part.is_connected() || part.head.is_some() {
                return Vec::new();
            }
            is_unread &= self.resumes || !part.is_initial;
            is_unread |= part.listed.is_running && !self.has_cursor();
            matters = part.matters();
            self.drop_receiver(index, now);
            self.parts.remove(index);
        }
        self.uncommitted.remove(&node);
        let mut positions = self.take_positions(holder);
        let was_known = index.is_some() || !positions.is_empty();
        let missed = match self.retirements().get(node) {
            Some(State::Retired { .. }) if positions.is_empty() && !is_unread => Vec::new(),
            Some(State::Retired { logs, .. }) => {
                positions.retain(|_, channel, position| {
                    let is_listed = logs.iter().any(|log| log.log == position.log);
                    if !is_listed {
                        self.events.push(Event::Left { channel: channel.clone(), is_deleted: true });
                    }
                    is_listed
                });
                // A relay, or a node that was restored from a bucket, has the same logs under another id.
                let others = self.positions();
                let has = |positions: &ChannelPositions, log: &LastRecords| {
                    positions.get_in(&log.channel, log.log).is_some()
                };
                let own = logs.iter().filter(|log| has(&positions, log) || !has(&others, log));
                missed(&positions, &own.cloned().collect::<Vec<_>>(), self.selects())
            }
            _ if positions.is_empty() && matters => {
                vec!["any records that were not received before".to_owned()]
            }
            _ => missed(&positions, &[], self.selects()),
        };
        if was_known {
            self.may_have_matched = true;
            self.events.push(Event::HolderRetired { holder: holder.clone() });
        }
        missed
    }

    fn take_positions(&self, holder: &Holder) -> ChannelPositions {
        let mut taken = ChannelPositions::default();
        let mut logs = lock(&self.logs);
        logs.saved.retain(|other, channel, position| {
            let stays = other.map(Holder::node) != Some(holder.node());
            if !stays {
                taken.set(channel.clone(), *position);
            }
            stays
        });
        logs.saved.set_place(holder.node(), None);
        taken.iter().for_each(|(_, position)| logs.remember_dropped(*position));
        taken
    }

    /// Returns true if a node that has retired had a matching channel. The pattern is then no mistake.
    pub(super) fn has_matched_retired(&self) -> bool {
        let selects = self.selects();
        self.retirements().states().any(|state| match state {
            State::Retired { logs, .. } => logs.iter().any(|log| selects(&log.channel)),
            State::Gone | State::Back { .. } => false,
        })
    }

    fn selects(&self) -> impl Fn(&ChannelName) -> bool {
        let is_meant = meant_by(&self.options.pattern);
        move |channel| is_meant(channel) && self.options.selects(channel)
    }
}

/// Describes the records after `positions`, in the `logs` of a notice and in others.
fn missed(
    positions: &ChannelPositions,
    logs: &[LastRecords],
    selects: impl Fn(&ChannelName) -> bool,
) -> Vec<String> {
    let mut missed = Vec::new();
    for LastRecords { log, first, end, channel } in logs.iter().filter(|log| selects(&log.channel)) {
        let next = positions.get_in(channel, *log).map_or(*first, |position| position.offset);
        if next < *end {
            missed.push(format!("the offsets {next} to {} of {channel}", end.0 - 1));
        }
    }
    for (channel, position) in positions.iter() {
        // A log that has grown after the notice may have grown further.
        if !logs.iter().any(|log| log.log == position.log && position.offset <= log.end) {
            missed.push(format!(
                "any records of {channel} from offset {} on, whose end is unknown",
                position.offset
            ));
        }
    }
    missed
}

fn loss(holder: &Holder, mut missed: Vec<String>) -> Error {
    if missed.len() > MAX_NAMED {
        let others = missed.split_off(MAX_NAMED - 1).len();
        missed.push(format!("records of {others} more channels"));
    }
    Error::new(
        ErrorKind::Retired,
        format!("{holder} has ended for good, and these are lost: {}", missed.join("; ")),
    )
    .with_peer(Some(holder.node()))
}
