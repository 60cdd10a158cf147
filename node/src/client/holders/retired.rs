//! Forgets the nodes that have ended for good, and reports their records that were not received (spec/30-fleets.md).

use std::sync::Arc;

use netchan_proto::retirement::{LastRecords, Retirements, State};
use netchan_proto::{ChannelName, Holder, Instant};

use super::{HoldersCore, Listed};
use crate::client::pattern::ChannelPositions;
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::target::meant_by;
use crate::wake::lock;

/// The most channels that one error names.
const MAX_NAMED: usize = 16;

impl HoldersCore {
    /// Sets the notices that the next [`set_nodes`](Self::set_nodes) goes by.
    pub(crate) fn set_retirements(&mut self, retirements: Arc<Retirements>) {
        lock(&self.logs).retirements = retirements;
    }

    fn retirements(&self) -> Arc<Retirements> {
        Arc::clone(&lock(&self.logs).retirements)
    }

    pub(super) fn find_retired(&mut self, nodes: &[Listed]) {
        let logs = lock(&self.logs);
        let saved = logs.saved.entries().filter_map(|(holder, ..)| holder);
        let known = saved.chain(self.parts.iter().map(|part| &part.listed.holder));
        self.to_forget = known
            .filter(|holder| logs.retirements.has_ended(holder.node()))
            .filter(|holder| nodes.iter().all(|listed| listed.holder.node() != holder.node()))
            .map(|holder| (holder.node(), holder.clone()))
            .collect();
    }

    /// Forgets nodes until one has a loss, which the caller must give out at once: positions that are saved without the node
    /// leave no trace of it. To be called when no record is ready, so that all are given out that have arrived.
    pub(super) fn forget_retired(&mut self, now: Instant) -> Option<Error> {
        while self.errors.is_empty()
            && let Some((node, holder)) = self.to_forget.pop_first()
        {
            let (mut mattered, mut was_running) = (false, false);
            if let Some(index) = self.parts.iter().position(|part| part.node() == node) {
                let part = &self.parts[index];
                if part.is_connected() || part.head.is_some() {
                    continue;
                }
                (mattered, was_running) = (part.matters(), part.listed.is_running);
                self.drop_receiver(index, now);
                self.parts.remove(index);
            }
            self.uncommitted.remove(&node);
            self.may_have_matched = true;
            let mut positions = self.take_positions(&holder);
            let missed = match self.retirements().get(node) {
                // Without a position, an earlier run may have read the node to its end.
                Some(State::Retired { .. })
                    if positions.is_empty() && (self.has_cursor() || !was_running) =>
                {
                    Vec::new()
                }
                Some(State::Retired { logs, .. }) => {
                    positions.retain(|_, channel, position| {
                        let is_listed = logs.iter().any(|log| log.log == position.log);
                        if !is_listed {
                            self.events.push(Event::Left { channel: channel.clone(), is_deleted: true });
                        }
                        is_listed
                    });
                    missed(&positions, logs, self.selects())
                }
                _ if positions.is_empty() && mattered => {
                    vec!["any records that were not received before".to_owned()]
                }
                _ => missed(&positions, &[], self.selects()),
            };
            self.events.push(Event::HolderRetired { holder: holder.clone() });
            if !missed.is_empty() {
                return Some(loss(&holder, missed));
            }
        }
        None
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
