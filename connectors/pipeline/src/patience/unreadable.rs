//! Notices that a pattern has read all its channels except those that their node cannot open.

use std::collections::{BTreeMap, BTreeSet};

use netchan::{ChannelName, Error, ErrorKind, Event};
use tokio::time::Instant;

#[derive(Clone, Debug)]
pub(super) struct Unreadable {
    /// The channels that have joined and not left, and have met no error of the disk.
    being_read: BTreeSet<ChannelName>,
    /// No event says that such a channel was opened after all, so it stays here until it leaves.
    failed: BTreeMap<ChannelName, Error>,
    /// The time of the last news of any channel.
    since: Instant,
}

/// The channels that are left.
pub(super) struct Left<'a> {
    pub(super) count: usize,
    /// The error of the first.
    pub(super) why: &'a Error,
    pub(super) since: Instant,
}

impl Unreadable {
    pub(super) fn new() -> Unreadable {
        Unreadable { being_read: BTreeSet::new(), failed: BTreeMap::new(), since: Instant::now() }
    }

    pub(super) fn see(&mut self, event: &Event, now: Instant) {
        match event {
            Event::Joined { channel, .. } if !self.failed.contains_key(channel) => {
                self.being_read.insert(channel.clone());
            }
            Event::Unavailable { channel, why }
                if matches!(why.kind(), ErrorKind::DiskFull | ErrorKind::Io) =>
            {
                self.being_read.remove(channel);
                self.failed.insert(channel.clone(), why.clone());
            }
            Event::Left { channel, .. } => {
                self.being_read.remove(channel);
                self.failed.remove(channel);
            }
            // Any of them may have left.
            Event::Missed { .. } => self.being_read.clear(),
            _ => return,
        }
        self.since = now;
    }

    pub(super) fn see_record(&mut self) {
        if !self.failed.is_empty() {
            self.since = Instant::now();
        }
    }

    /// `None` unless there are such channels, and no others.
    pub(super) fn left(&self) -> Option<Left<'_>> {
        let why = self.failed.values().next().filter(|_| self.being_read.is_empty())?;
        Some(Left { count: self.failed.len(), why, since: self.since })
    }
}

#[cfg(test)]
mod tests {
    use netchan::LogId;

    use super::*;

    #[test]
    fn a_channel_that_cannot_be_opened_counts_only_after_the_others_have_ended() {
        let [good, bad] = ["good", "bad"].map(|name| ChannelName::new(name).unwrap());
        let events = [
            Event::Joined { channel: good.clone(), log: LogId::NONE },
            Event::Joined { channel: bad.clone(), log: LogId::NONE },
            Event::Unavailable { channel: bad.clone(), why: Error::new(ErrorKind::DiskFull, "no space") },
            Event::Left { channel: good, is_deleted: false },
            Event::Left { channel: bad, is_deleted: false },
        ];
        let mut unreadable = Unreadable::new();
        let counts = events.map(|event| {
            unreadable.see(&event, Instant::now());
            unreadable.left().map(|left| left.count)
        });
        assert_eq!(counts, [None, None, None, Some(1), None]);
    }
}
