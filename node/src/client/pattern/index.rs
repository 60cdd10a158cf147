//! Look-ups and totals over the active channels, so that no record, frame or poll has to visit all of them.
//!
//! Everything here is derived from the slots. Code that changes a slot calls `Slots::reindex` afterwards.

use std::collections::{BTreeMap, BTreeSet};

use netchan_proto::wire::StreamId;
use netchan_proto::{ChannelName, Instant, Timestamp};

use super::state::ActiveChannel;

/// What the index has of one slot. The default is that of a free one.
#[derive(Debug, Default, PartialEq)]
struct Entry {
    stream: Option<StreamId>,
    end_check: Option<Instant>,
    head: Option<(Timestamp, ChannelName)>,
    held: u64,
    is_opening: bool,
    is_without_data: bool,
    has_large_batch: bool,
    is_unsettled: bool,
    is_behind: bool,
}

impl Entry {
    fn of(channel: &ActiveChannel) -> Entry {
        let subscription = &channel.subscription;
        let head = channel.merge.head.as_ref();
        let stream = subscription.receiver.stream_id();
        // What a lost stream has left of a batch is never completed.
        let is_alive = stream.is_some() || channel.is_ready;
        let unread =
            subscription.receiver.received_bytes().saturating_sub(subscription.receiver.given_bytes());
        Entry {
            stream,
            end_check: subscription.end_check_at(),
            head: head.map(|head| (head.record.timestamp, channel.name.clone())),
            held: if is_alive { unread } else { 0 },
            is_opening: subscription.is_taking_cursor() || (stream.is_some() && stream != channel.opened),
            is_without_data: channel.is_ready && !channel.has_data,
            has_large_batch: stream.is_some() && subscription.receiver.has_large_batch(),
            is_unsettled: !subscription.is_settled(),
            is_behind: head.is_none() && !channel.retry_pending && channel.has_initial_records(),
        }
    }
}

/// Slots by their state.
#[derive(Debug, Default)]
pub(super) struct Index {
    entries: Vec<Entry>,
    pub(super) streams: BTreeMap<StreamId, usize>,
    /// When to ask the node whether the time is over at which reading ends.
    pub(super) end_checks: BTreeSet<(Instant, usize)>,
    /// The records that wait to be merged, in their order.
    pub(super) heads: BTreeMap<(Timestamp, ChannelName), usize>,
    /// Bytes that have arrived and were not given out.
    pub(super) held: u64,
    /// Slots that wait for OPENED, or for their cursor.
    pub(super) opening: BTreeSet<usize>,
    /// Slots that are ready for another reason than records.
    pub(super) without_data: BTreeSet<usize>,
    /// Slots in which a batch has begun that is larger than the window.
    pub(super) large_batches: BTreeSet<usize>,
    /// The number of slots whose first attempt has no outcome yet.
    pub(super) unsettled: usize,
    /// The number of slots without a head that still expect records which existed at the start.
    pub(super) behind: usize,
}

impl Index {
    /// Returns true if it is up to date with these slots, which are the first ones.
    pub(super) fn describes<'a>(&self, slots: impl Iterator<Item = Option<&'a ActiveChannel>>) -> bool {
        slots.zip(&self.entries).all(|(channel, entry)| channel.map(Entry::of).unwrap_or_default() == *entry)
    }

    pub(super) fn set(&mut self, slot: usize, channel: Option<&ActiveChannel>) {
        let new = channel.map(Entry::of).unwrap_or_default();
        if self.entries.len() <= slot {
            self.entries.resize_with(slot + 1, Entry::default);
        }
        let old = &self.entries[slot];
        move_key(&mut self.streams, old.stream.as_ref(), new.stream.as_ref(), slot);
        move_key(&mut self.heads, old.head.as_ref(), new.head.as_ref(), slot);
        if old.end_check != new.end_check {
            if let Some(at) = old.end_check {
                self.end_checks.remove(&(at, slot));
            }
            self.end_checks.extend(new.end_check.map(|at| (at, slot)));
        }
        for (slots, was, is) in [
            (&mut self.opening, old.is_opening, new.is_opening),
            (&mut self.without_data, old.is_without_data, new.is_without_data),
            (&mut self.large_batches, old.has_large_batch, new.has_large_batch),
        ] {
            if is && !was {
                slots.insert(slot);
            } else if was && !is {
                slots.remove(&slot);
            }
        }
        self.held = self.held - old.held + new.held;
        self.unsettled = self.unsettled - usize::from(old.is_unsettled) + usize::from(new.is_unsettled);
        self.behind = self.behind - usize::from(old.is_behind) + usize::from(new.is_behind);
        self.entries[slot] = new;
    }
}

fn move_key<K: Ord + Clone>(slots: &mut BTreeMap<K, usize>, old: Option<&K>, new: Option<&K>, slot: usize) {
    if old != new {
        if let Some(old) = old {
            slots.remove(old);
        }
        slots.extend(new.map(|new| (new.clone(), slot)));
    }
}
