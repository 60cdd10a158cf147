//! A store's channels in the order of their creation, and the tasks that wait for the next one.

use std::collections::{BTreeMap, HashMap};
use std::task::Waker;

use netchan_proto::limits::WATCH_NAMES;
use netchan_proto::{ChannelName, LogId};

use crate::table_sizes::table_sizes;

/// Channels in the order of their creation, as returned by [`Store::created_after`](super::Store::created_after).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreatedChannels {
    /// The channels that were asked for.
    pub channels: Vec<(ChannelName, LogId)>,
    /// The number of the last channel examined, to continue after.
    pub after: u64,
    /// Whether there are more channels to examine.
    pub more: bool,
}

/// Identifies a task that waits for channels to be created, so that its waker is found without a search. Give it back with
/// [`Store::forget_ticket`](super::Store::forget_ticket).
#[derive(Debug, Default)]
pub struct CreationTicket(Option<u64>);

/// The channels by a number that each gets when it is created. While a store is open no number is given twice.
#[derive(Default)]
pub(super) struct CreationOrder {
    channels: BTreeMap<u64, (ChannelName, LogId)>,
    numbers: HashMap<LogId, u64>,
    last: u64,
    /// Wakers by their tickets.
    waiting: BTreeMap<u64, Waker>,
    tickets: u64,
    /// The names of the last deleted channels, and the number of those before them. Each time that it is full it is emptied, and all
    /// receivers are told to ask: one that never did would fall off the end of the store's list.
    deleted: Vec<ChannelName>,
    deleted_before: u64,
}

impl FromIterator<(ChannelName, LogId)> for CreationOrder {
    fn from_iter<T: IntoIterator<Item = (ChannelName, LogId)>>(channels: T) -> CreationOrder {
        let channels: BTreeMap<_, _> = (1..).zip(channels).collect();
        let numbers = channels.iter().map(|(number, (_, id))| (*id, *number)).collect();
        CreationOrder { last: channels.len() as u64, channels, numbers, ..CreationOrder::default() }
    }
}

impl CreationOrder {
    /// Adds a channel. Returns the wakers of the waiting tasks, to be woken without the lock.
    pub(super) fn add(&mut self, name: ChannelName, id: LogId) -> impl Iterator<Item = Waker> + use<> {
        self.last += 1;
        self.channels.insert(self.last, (name, id));
        self.numbers.insert(id, self.last);
        std::mem::take(&mut self.waiting).into_values()
    }

    /// Removes a deleted channel. Returns the wakers of the waiting tasks, to be woken without the lock.
    pub(super) fn remove(&mut self, id: LogId) -> impl Iterator<Item = Waker> + use<> {
        let removed = self.numbers.remove(&id).and_then(|number| self.channels.remove(&number));
        self.deleted.extend(removed.map(|(name, _)| name));
        if self.deleted.len() >= table_sizes().deletions / 4 {
            self.deleted_before += std::mem::take(&mut self.deleted).len() as u64;
        }
        std::mem::take(&mut self.waiting).into_values()
    }

    /// See [`Store::has_deleted`](super::Store::has_deleted).
    pub(super) fn has_deleted(&self, seen: &mut u64, matches: impl Fn(&ChannelName) -> bool) -> bool {
        let seen = std::mem::replace(seen, self.deleted_before + self.deleted.len() as u64);
        let known = seen.checked_sub(self.deleted_before).and_then(|known| usize::try_from(known).ok());
        known.is_none_or(|known| self.deleted.iter().skip(known).any(matches))
    }

    /// See [`Store::created_after`](super::Store::created_after). Also returns the waker that this one replaces, to be dropped without
    /// the lock.
    pub(super) fn after(
        &mut self,
        after: u64,
        limit: usize,
        matches: impl Fn(&ChannelName) -> bool,
        (ticket, waker): (&mut CreationTicket, &Waker),
    ) -> (CreatedChannels, Option<Waker>) {
        let mut created = CreatedChannels { after, ..CreatedChannels::default() };
        for (&number, (name, id)) in self.channels.range(after.saturating_add(1)..).take(WATCH_NAMES) {
            if created.channels.len() >= limit {
                break;
            }
            created.after = number;
            if matches(name) {
                created.channels.push((name.clone(), *id));
            }
        }
        created.more = self.channels.range(created.after.saturating_add(1)..).next().is_some();
        if created.more {
            return (created, None);
        }
        let ticket = *ticket.0.get_or_insert_with(|| {
            self.tickets += 1;
            self.tickets
        });
        (created, self.waiting.insert(ticket, waker.clone()))
    }

    /// Returns the ticket's waker, to be dropped without the lock.
    pub(super) fn forget(&mut self, ticket: &mut CreationTicket) -> Option<Waker> {
        self.waiting.remove(&ticket.0.take()?)
    }
}
