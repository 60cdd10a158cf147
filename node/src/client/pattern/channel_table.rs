//! The matching channels, and their positions as they were last asked for. Every way to change a channel marks its position as out of
//! date, so that the next call looks only at those.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Mutex, PoisonError};

use netchan_proto::{ChannelName, LogId, Position};

use super::positions::ChannelPositions;
use super::state::MatchingChannel;

#[derive(Debug, Default)]
pub(super) struct ChannelTable {
    by_name: BTreeMap<ChannelName, MatchingChannel>,
    /// `None` if nobody has asked for long.
    known: Mutex<Option<Known>>,
}

#[derive(Debug)]
struct Known {
    positions: ChannelPositions,
    changed: BTreeSet<ChannelName>,
}

impl Deref for ChannelTable {
    type Target = BTreeMap<ChannelName, MatchingChannel>;

    fn deref(&self) -> &Self::Target {
        &self.by_name
    }
}

impl ChannelTable {
    fn known(&mut self) -> &mut Option<Known> {
        self.known.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn mark(&mut self, name: &ChannelName) {
        self.known().take_if(|known| {
            known.changed.insert(name.clone());
            known.changed.len() > known.positions.len()
        });
    }

    pub(super) fn get_mut(&mut self, name: &ChannelName) -> Option<&mut MatchingChannel> {
        self.mark(name);
        self.by_name.get_mut(name)
    }

    pub(super) fn insert(&mut self, name: ChannelName, channel: MatchingChannel) {
        self.mark(&name);
        self.by_name.insert(name, channel);
    }

    pub(super) fn remove(&mut self, name: &ChannelName) {
        self.mark(name);
        self.by_name.remove(name);
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut MatchingChannel> {
        *self.known() = None;
        self.by_name.values_mut()
    }

    /// The position of each channel that has one. Those of the `active` channels move without a change here.
    pub(super) fn positions<'a>(
        &self,
        active: impl Iterator<Item = &'a ChannelName>,
        position_of: impl Fn(&MatchingChannel) -> Option<Position>,
    ) -> ChannelPositions {
        let all = || {
            self.iter().filter_map(|(name, channel)| Some((name.clone(), position_of(channel)?))).collect()
        };
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let Known { positions, changed } =
            known.get_or_insert_with(|| Known { positions: all(), changed: BTreeSet::new() });
        for name in std::mem::take(changed).into_iter().chain(active.cloned()) {
            match self.get(&name).and_then(&position_of) {
                Some(position) => positions.set(name, position),
                None => positions.remove(&name, LogId::NONE),
            }
        }
        debug_assert!(self.len() > 64 || *positions == all(), "a position has changed without a mark");
        positions.clone()
    }
}
