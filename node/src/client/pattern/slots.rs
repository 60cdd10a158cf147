//! The active channels: which channels have a slot and a stream, when slots change hands, and which slot may receive a batch
//! larger than its window.

use netchan_proto::limits::{MAX_DATA, MAX_MATCHES, MAX_SLOTS, SLOT_TIME, SMALL_WINDOW};
use netchan_proto::wire::StreamId;
use netchan_proto::{ChannelName, Instant, Start};

use super::options::PatternOptions;
use super::state::{ActiveChannel, ChannelState, MatchingChannel, MergeState};
use super::{MAX_OPENS, OPENS_PER_TURN, PatternCore};
use crate::client::receiver::options::ReceiverOptions;
use crate::client::receiver::subscription::ChannelSubscription;
use crate::client::reconnect::Reconnect;
use crate::event::{Event, Events, Source};

/// Channels that get the whole window. Those opened while so many are active get a small one.
const FULL_WINDOW_SLOTS: usize = 8;
/// Slots that change hands per turn: both streams are open until the peer has handled the close of the old one.
const SWAPS_PER_TURN: usize = 64;

impl PatternCore {
    /// Opens queued channels while there are slots for them.
    pub(super) fn open_queued(&mut self, now: Instant) {
        while self.active < MAX_SLOTS
            && self.opens_left > 0
            && self.reconnect.connection().is_some_and(|connection| connection.is_ready())
        {
            let Some(name) = self.queue.pop_front() else { break };
            self.subscribe(&name);
            let Some(channel) = self.channels.get_mut(&name) else { continue };
            let ChannelState::Queued(start) = channel.state else { continue };
            let Some(mut subscription) = channel.paused.take() else { continue };
            subscription.resume();
            subscription.set_allows_large_batch(false);
            // A cursor is taken first.
            let frames = if subscription.needs_cursor() { 2 } else { 1 };
            self.opens_left = self.opens_left.saturating_sub(frames);
            subscription.begin(&mut self.reconnect);
            if !subscription.has_begun() {
                // As many streams are open as allowed: the peer has not confirmed the end of some.
                channel.keep(*subscription, &mut self.reconnect);
                self.queue.push_front(name);
                break;
            }
            let slot = self.slots.iter().position(Option::is_none).unwrap_or(self.slots.len());
            if slot == self.slots.len() {
                self.slots.push(None);
            }
            self.slots[slot] = Some(ActiveChannel {
                name: name.clone(),
                subscription: *subscription,
                start,
                is_ready: false,
                has_data: false,
                retry_pending: false,
                since: now,
                last_record: now,
                merge: MergeState::new(channel.is_initial),
            });
            self.active += 1;
            channel.state = ChannelState::Active(slot);
            if !std::mem::replace(&mut channel.has_joined, true) {
                self.events.push(Event::Joined { channel: name, log: channel.log });
            }
        }
        if !self.queue.is_empty() {
            self.next_turn.get_or_insert(now.plus(SLOT_TIME));
        }
    }

    /// Makes the subscription of a queued channel that has none. It is paused.
    pub(super) fn subscribe(&mut self, name: &ChannelName) {
        let Some(channel) = self.channels.get_mut(name) else { return };
        let (ChannelState::Queued(start), None) = (&channel.state, &channel.paused) else { return };
        let window = match self.active < FULL_WINDOW_SLOTS {
            true => self.options.window,
            false => SMALL_WINDOW.max(MAX_DATA as u64),
        };
        let mut subscription = subscribe(&self.options, name, *start, window);
        let is_reported = self.commits.deleted.remove(name);
        subscription.expect_log(channel.log, (!is_reported).then(|| self.events.clone()));
        subscription.pause(&mut self.reconnect);
        // A log that was read through another member goes on after its last record, which may not be committed.
        let is_handed_over = self.share.is_some() && matches!(start, Start::Resume(_));
        if (self.commits.has_sought || is_handed_over) && subscription.has_cursor() {
            subscription.seek(*start, &mut self.reconnect);
        }
        channel.paused = Some(Box::new(subscription));
    }

    pub(super) fn slot_of(&self, stream: StreamId) -> Option<usize> {
        let has_stream = |channel: &ActiveChannel| {
            channel.subscription.stream_id() == Some(stream) || channel.subscription.is_cursor_request(stream)
        };
        self.slots.iter().position(|channel| channel.as_ref().is_some_and(has_stream))
    }

    /// Frees the slot of a channel.
    fn free_slot(&mut self, slot: usize) -> Option<ActiveChannel> {
        let channel = self.slots[slot].take()?;
        self.active -= 1;
        self.ready.retain(|&ready| ready != slot);
        self.given_in_turn = 0;
        if self.large_batch_slot == Some(slot) {
            self.large_batch_slot = None;
            self.choose_large_batch_slot();
        }
        Some(channel)
    }

    /// A channel is over, or deleted.
    pub(super) fn end_channel(&mut self, slot: usize, is_deleted: bool, now: Instant) {
        let Some(ActiveChannel { name, subscription, .. }) = self.free_slot(slot) else { return };
        self.is_end_time_over |= subscription.is_end_time_over();
        self.partitions = subscription.partitions.filter(|_| self.options.partitioned_channel().is_some());
        self.events.push(Event::Left { channel: name.clone(), is_deleted });
        if is_deleted && subscription.has_cursor() && self.commits.deleted.len() < MAX_MATCHES {
            self.commits.deleted.insert(name.clone());
        }
        let later_start = self.later_start();
        if let Some(channel) = self.channels.get_mut(&name) {
            match channel.recreated.take() {
                Some(log) => {
                    let is_listed = channel.is_listed;
                    *channel = MatchingChannel { is_listed, ..MatchingChannel::queued(log, later_start) };
                    self.queue.push_back(name);
                }
                None if is_deleted => drop(self.channels.remove(&name)),
                None => {
                    channel.state = ChannelState::Done(subscription.position());
                    channel.sealed_on = subscription.is_sealed.then_some(self.connections);
                    channel.keep(subscription, &mut self.reconnect);
                }
            }
        }
        self.open_queued(now);
    }

    /// Once per turn: gives slots to queued channels, and opens failed streams again.
    pub(super) fn take_turns(&mut self, now: Instant) {
        if self.next_turn.is_none_or(|at| now < at) {
            return;
        }
        self.next_turn = None;
        self.opens_left = (self.opens_left + OPENS_PER_TURN).min(MAX_OPENS);
        let is_up = self.reconnect.is_up();
        if self.options.follow && is_up && !self.queue.is_empty() && self.active == MAX_SLOTS {
            self.swap_slots(now);
        }
        for channel in self.slots.iter_mut().flatten().filter(|channel| channel.retry_pending) {
            if is_up && now.since(channel.since) >= SLOT_TIME {
                channel.subscription.begin(&mut self.reconnect);
            }
            if channel.subscription.has_begun() {
                (channel.retry_pending, channel.since) = (false, now);
            } else {
                self.next_turn.get_or_insert(now.plus(SLOT_TIME));
            }
        }
        self.advance_commits(now);
        if self.is_listing && self.watch.is_none() {
            self.begin_watching(now);
        }
        self.open_queued(now);
    }

    /// Frees slots for queued channels: of the channels that have had theirs for a whole turn, the idlest first.
    fn swap_slots(&mut self, now: Instant) {
        let later_start = self.later_start();
        let may_go = |channel: &ActiveChannel| {
            now.since(channel.since) >= SLOT_TIME
                && channel.merge.head.is_none()
                && !channel.subscription.is_taking_cursor()
        };
        let mut candidates: Vec<_> = self
            .slots
            .iter()
            .enumerate()
            .filter_map(|(slot, channel)| {
                channel.as_ref().filter(|channel| may_go(channel)).map(|channel| (channel.last_record, slot))
            })
            .collect();
        candidates.sort_unstable();
        for (_, slot) in candidates.into_iter().take(self.queue.len().min(SWAPS_PER_TURN)) {
            if let Some(channel) = &mut self.slots[slot] {
                channel.subscription.close_stream(&mut self.reconnect);
            }
            let Some(ActiveChannel { name, subscription, start, .. }) = self.free_slot(slot) else {
                continue;
            };
            if let Some(channel) = self.channels.get_mut(&name) {
                let recreated = channel.recreated.take();
                channel.log = recreated.unwrap_or(channel.log);
                channel.has_joined &= recreated.is_none();
                let start = match (recreated, subscription.position()) {
                    (Some(_), _) => later_start,
                    (None, Some(position)) => Start::Resume(position),
                    (None, None) => start,
                };
                channel.state = ChannelState::Queued(start);
                if recreated.is_none() {
                    channel.keep(subscription, &mut self.reconnect);
                }
                self.queue.push_back(name);
            }
        }
    }

    /// After a channel has given all its records: it may receive the rest of a large batch if no other channel does, and
    /// passes that on when it has none.
    pub(super) fn update_large_batch_slot(&mut self, slot: usize) {
        let Some(channel) = &mut self.slots[slot] else { return };
        match (channel.subscription.has_large_batch(), self.large_batch_slot) {
            (false, Some(current)) if current == slot => {
                channel.subscription.set_allows_large_batch(false);
                self.large_batch_slot = None;
                self.choose_large_batch_slot();
            }
            (true, None) => self.allow_large_batch(slot),
            _ => {}
        }
    }

    fn choose_large_batch_slot(&mut self) {
        let has_large_batch = |channel: &ActiveChannel| channel.subscription.has_large_batch();
        let next = self.slots.iter().position(|channel| channel.as_ref().is_some_and(has_large_batch));
        if let Some(slot) = next {
            self.allow_large_batch(slot);
        }
    }

    fn allow_large_batch(&mut self, slot: usize) {
        self.large_batch_slot = Some(slot);
        if let Some(channel) = &mut self.slots[slot] {
            channel.subscription.set_allows_large_batch(true);
            channel.subscription.grant(&mut self.reconnect);
        }
    }

    /// Queues a channel to be asked for records. `has_data`: it has received some.
    pub(super) fn make_ready(&mut self, slot: usize, has_data: bool) {
        let Some(channel) = &mut self.slots[slot] else { return };
        channel.has_data |= has_data;
        if !std::mem::replace(&mut channel.is_ready, true) {
            self.ready.push_back(slot);
        }
    }
}

impl MatchingChannel {
    /// Keeps the subscription of a channel without a slot if it has a cursor, which may have to be moved.
    fn keep(&mut self, mut subscription: ChannelSubscription, reconnect: &mut Reconnect) {
        if subscription.has_cursor() {
            subscription.pause(reconnect);
            self.paused = Some(Box::new(subscription));
        }
    }
}

fn subscribe(options: &PatternOptions, name: &ChannelName, start: Start, window: u64) -> ChannelSubscription {
    let options = ReceiverOptions {
        start,
        window,
        wait: false,
        follow: options.follow,
        until: options.until,
        content: options.content.clone(),
        filter: options.filter.clone(),
        cursor: options.cursor.clone(),
        ..ReceiverOptions::new(name.clone())
    };
    // Programs get the events of the pattern; those of one channel are only logged.
    ChannelSubscription::new(options, Events::new(name, Source::Receiver))
}
