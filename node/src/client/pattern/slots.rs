//! The active channels, each in a numbered slot, and the order in which they give their records.

use std::collections::{BTreeSet, VecDeque};

use netchan_proto::batch::{RecordBatch, RecordView};
use netchan_proto::limits::{MAX_SLOTS, SLOT_TIME, SLOT_TURN};
use netchan_proto::wire::StreamId;
use netchan_proto::{ChannelName, Instant, Record};

use super::index::Index;
use super::options::Received;
use super::state::ActiveChannel;
use crate::client::reconnect::Reconnect;

#[derive(Debug)]
pub(super) struct Slots {
    channels: Vec<Option<ActiveChannel>>,
    free: BTreeSet<usize>,
    /// The number of channels that the node serves at the same time.
    capacity: usize,
    index: Index,
    /// Slots whose streams are to be opened again.
    to_reopen: BTreeSet<usize>,
    /// Slots to ask for records, in turn.
    ready: VecDeque<usize>,
    /// Records that the first of them has given in this turn.
    given_in_turn: usize,
    /// The slot that has given a record last. It is only a hint.
    last_given: usize,
    /// The slot that may receive a batch larger than its window.
    large_batch: Option<usize>,
}

impl Slots {
    pub(super) fn new() -> Slots {
        Slots {
            channels: Vec::new(),
            free: BTreeSet::new(),
            capacity: MAX_SLOTS,
            index: Index::default(),
            to_reopen: BTreeSet::new(),
            ready: VecDeque::new(),
            given_in_turn: 0,
            last_given: 0,
            large_batch: None,
        }
    }

    #[inline(always)]
    pub(super) fn get(&self, slot: usize) -> Option<&ActiveChannel> {
        self.channels.get(slot)?.as_ref()
    }

    /// Call [`reindex`](Self::reindex) after a change.
    #[inline(always)]
    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut ActiveChannel> {
        self.channels.get_mut(slot)?.as_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &ActiveChannel)> {
        self.channels.iter().enumerate().filter_map(|(slot, channel)| Some((slot, channel.as_ref()?)))
    }

    /// The numbers of all slots, also of the free ones.
    pub(super) fn numbers(&self) -> std::ops::Range<usize> {
        0..self.channels.len()
    }

    /// The number of slots in use.
    pub(super) fn active(&self) -> usize {
        self.channels.len() - self.free.len()
    }

    pub(super) fn has_room(&self) -> bool {
        self.active() < self.capacity
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.active() > self.capacity
    }

    pub(super) fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    pub(super) fn lower_capacity(&mut self, capacity: usize) {
        self.capacity = self.capacity.min(capacity);
    }

    /// Returns the channel's slot.
    pub(super) fn insert(&mut self, channel: ActiveChannel) -> usize {
        let slot = self.free.pop_first().unwrap_or_else(|| {
            self.channels.push(None);
            self.channels.len() - 1
        });
        self.channels[slot] = Some(channel);
        slot
    }

    pub(super) fn remove(&mut self, slot: usize, reconnect: &mut Reconnect) -> Option<ActiveChannel> {
        self.make_idle(slot);
        let channel = self.channels.get_mut(slot)?.take()?;
        self.free.insert(slot);
        self.to_reopen.remove(&slot);
        self.reindex(slot);
        self.given_in_turn = 0;
        if self.large_batch == Some(slot) {
            self.pass_large_batch_on(slot, reconnect);
        }
        Some(channel)
    }

    /// Closes all streams, and frees all slots.
    pub(super) fn clear(&mut self, reconnect: &mut Reconnect) {
        for channel in self.channels.iter_mut().flatten() {
            channel.subscription.receiver.close_stream(reconnect);
        }
        *self = Slots { capacity: self.capacity, ..Slots::new() };
    }

    pub(super) fn index(&self) -> &Index {
        &self.index
    }

    /// Brings the index up to date with a slot.
    pub(super) fn reindex(&mut self, slot: usize) {
        self.index.set(slot, self.channels[slot].as_ref());
    }

    /// Returns true if no call of [`reindex`](Self::reindex) is missing. It looks at a few slots only, and holds when none is ready.
    pub(super) fn is_indexed(&self) -> bool {
        self.index.describes(self.channels.iter().take(8).map(Option::as_ref))
    }

    /// The slot that takes its cursor with the request on `stream`.
    pub(super) fn taking_cursor(&self, stream: StreamId) -> Option<usize> {
        let has_asked = |slot: &usize| {
            self.get(*slot).is_some_and(|channel| channel.subscription.is_cursor_request(stream))
        };
        self.index.opening.iter().copied().find(has_asked)
    }
}

/// Streams that have to be opened again.
impl Slots {
    /// The connection is gone.
    pub(super) fn forget_streams(&mut self) {
        self.large_batch = None;
        self.to_reopen.clear();
        for slot in self.numbers() {
            let Some(channel) = self.get_mut(slot) else { continue };
            channel.retry_pending = false;
            channel.opened = None;
            channel.subscription.receiver.set_allows_large_batch(false);
            channel.subscription.on_stream_lost();
            self.reindex(slot);
        }
    }

    pub(super) fn reopen(&mut self, slot: usize) {
        self.to_reopen.insert(slot);
    }

    pub(super) fn reopen_all(&mut self) {
        self.to_reopen = self.numbers().collect();
    }

    /// Has the streams opened again that failed a whole turn ago. Returns true if others still wait.
    pub(super) fn retry_failed(&mut self, now: Instant) -> bool {
        // Those that are due already go first, or the first slots would use up every turn.
        let may_retry = self.to_reopen.is_empty();
        let mut has_waiting = false;
        for (slot, channel) in self.channels.iter().enumerate() {
            let Some(channel) = channel.as_ref().filter(|channel| channel.retry_pending) else { continue };
            if may_retry && now.since(channel.since) >= SLOT_TIME {
                self.to_reopen.insert(slot);
            } else {
                has_waiting = true;
            }
        }
        has_waiting
    }

    pub(super) fn next_to_reopen(&mut self) -> Option<usize> {
        self.to_reopen.pop_first()
    }

    pub(super) fn has_any_to_reopen(&self) -> bool {
        !self.to_reopen.is_empty()
    }
}

/// Channels that have records give them in turns.
impl Slots {
    /// Queues a channel to be asked for records. Returns it if it was not queued before.
    pub(super) fn make_ready(&mut self, slot: usize, has_data: bool) -> Option<&ActiveChannel> {
        let channel = self.channels.get_mut(slot)?.as_mut()?;
        channel.has_data |= has_data;
        if channel.is_ready {
            return None;
        }
        channel.is_ready = true;
        self.ready.push_back(slot);
        Some(channel)
    }

    /// Takes a channel out of that queue. It is nearly always at one of the ends.
    pub(super) fn make_idle(&mut self, slot: usize) {
        let Some(channel) = self.get_mut(slot).filter(|channel| channel.is_ready) else { return };
        channel.is_ready = false;
        channel.has_data = false;
        if self.in_turn() == Some(slot) {
            self.ready.pop_front();
            self.given_in_turn = 0;
        } else if let Some(index) = self.ready.iter().rposition(|ready| *ready == slot) {
            self.ready.remove(index);
        }
    }

    /// The slot whose turn it is. It is never a free one, since [`remove`](Self::remove) takes it out of the queue.
    #[inline(always)]
    pub(super) fn in_turn(&self) -> Option<usize> {
        self.ready.front().copied()
    }

    /// The next record of the channel whose turn it is, unless that would end the turn.
    #[inline(always)]
    pub(super) fn next_view(&mut self, now: Instant) -> Option<(&ChannelName, RecordView<'_>)> {
        let slot = self.in_turn().filter(|_| self.given_in_turn + 1 < SLOT_TURN)?;
        let channel = self.channels[slot].as_mut()?;
        let view = channel.subscription.receiver.next_view()?;
        self.given_in_turn += 1;
        channel.last_record = now;
        Some((&channel.name, view))
    }

    /// Adds up to `more` records to a batch, as far as the turn lasts. Returns false if it is another channel's turn.
    pub(super) fn fill(&mut self, batch: &mut RecordBatch, more: usize, reconnect: &mut Reconnect) -> bool {
        let left_in_turn = SLOT_TURN - self.given_in_turn.max(1);
        let channel = self.in_turn().and_then(|slot| self.get_mut(slot));
        let Some(channel) = channel.filter(|channel| channel.name == *batch.channel()) else { return false };
        channel.subscription.receiver.fill(batch, more.min(left_in_turn), reconnect);
        true
    }

    /// Counts records of the channel whose turn it is. Returns true if that has ended its turn.
    pub(super) fn count_given(&mut self, records: usize) -> bool {
        self.given_in_turn += records;
        if self.given_in_turn < SLOT_TURN {
            return false;
        }
        self.given_in_turn = 0;
        self.ready.rotate_left(1);
        true
    }

    /// Names the channel of a record from `slot`, and remembers that slot as the last.
    pub(super) fn give(&mut self, slot: usize, record: Record) -> Option<Received> {
        let channel = self.get(slot)?.name.clone();
        self.last_given = slot;
        Some(Received { channel, record })
    }

    /// The channel that has probably given the last record.
    pub(super) fn last_given(&self) -> Option<&ActiveChannel> {
        self.get(self.last_given)
    }
}

/// One channel at a time may receive a batch that is larger than its window, which bounds the memory of all.
impl Slots {
    /// After a channel has given all its records: it may receive the rest of a large batch if no other channel does, and
    /// passes that on when it has none.
    pub(super) fn update_large_batch(&mut self, slot: usize, reconnect: &mut Reconnect) {
        let Some(channel) = &mut self.channels[slot] else { return };
        let needs_it = self.index.large_batches.contains(&slot);
        if needs_it && self.large_batch.is_none() {
            self.allow_large_batch(slot, reconnect);
        } else if !needs_it && self.large_batch == Some(slot) {
            channel.subscription.receiver.set_allows_large_batch(false);
            self.pass_large_batch_on(slot, reconnect);
        }
    }

    /// Gives the permission to the next slot after `last` that needs it.
    fn pass_large_batch_on(&mut self, last: usize, reconnect: &mut Reconnect) {
        self.large_batch = None;
        let waiting = &self.index.large_batches;
        if let Some(&slot) = waiting.range(last + 1..).chain(waiting.range(..last)).next() {
            self.allow_large_batch(slot, reconnect);
        }
    }

    fn allow_large_batch(&mut self, slot: usize, reconnect: &mut Reconnect) {
        self.large_batch = Some(slot);
        if let Some(channel) = self.get_mut(slot) {
            channel.subscription.receiver.set_allows_large_batch(true);
            channel.subscription.receiver.grant(reconnect);
        }
    }
}
