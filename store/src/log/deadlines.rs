//! The time at which the store next looks at each channel. Unlike a timer, a deadline needs no open log.

use std::collections::{BTreeSet, HashMap};

use netchan_proto::{ChannelName, Timestamp};

/// Deadlines are rounded up to this, in nanoseconds, so that those of many channels share a wake-up.
const GRAIN: i64 = 1_000_000_000;

/// Has at most one deadline for each channel.
#[derive(Default)]
pub(super) struct Deadlines {
    by_time: BTreeSet<(Timestamp, ChannelName)>,
    by_name: HashMap<ChannelName, Timestamp>,
}

impl Deadlines {
    pub(super) fn set(&mut self, name: &ChannelName, after: Timestamp) {
        self.remove(name);
        let when = after.plus_nanos(GRAIN - after.0.rem_euclid(GRAIN));
        self.by_name.insert(name.clone(), when);
        self.by_time.insert((when, name.clone()));
    }

    pub(super) fn remove(&mut self, name: &ChannelName) {
        if let Some(when) = self.by_name.remove(name) {
            self.by_time.remove(&(when, name.clone()));
        }
    }

    pub(super) fn first(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(when, _)| *when)
    }

    pub(super) fn pop(&mut self) -> Option<ChannelName> {
        let (_, name) = self.by_time.pop_first()?;
        self.by_name.remove(&name);
        Some(name)
    }

    /// Moves all deadlines along with a clock that was set.
    pub(super) fn shift(&mut self, nanos: i64) {
        for (when, name) in std::mem::take(self).by_time {
            self.set(&name, when.plus_nanos(nanos));
        }
    }
}
