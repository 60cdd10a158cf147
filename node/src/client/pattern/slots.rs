//! The active channels: opening their streams, and the credit that they share.

use netchan_proto::limits::{MAX_DATA, SHARED_WINDOW, SLOT_TIME, SMALL_WINDOW};
use netchan_proto::wire::StreamId;
use netchan_proto::{ChannelName, Instant, Start};

use super::options::PatternOptions;
use super::state::{ActiveChannel, ChannelState, MatchingChannel, MergeState};
use super::{MAX_OPENS, OPENS_PER_TURN, PatternCore};
use crate::client::receiver::options::{ReceiverOptions, window_grows};
use crate::client::receiver::subscription::ChannelSubscription;
use crate::client::reconnect::Reconnect;
use crate::event::{Event, Events, Source};

/// Channels that get the whole window. Those opened while so many are active get a small one.
const FULL_WINDOW_SLOTS: usize = 8;
/// Channels that wait for OPENED at the same time. Each takes a disk job of the node.
const MAX_OPENING: usize = 128;

impl PatternCore {
    fn may_open(&self) -> bool {
        self.opens_left > 0 && self.index.opening.len() < MAX_OPENING && self.reconnect.is_ready()
    }

    /// Returns true if the channels' windows may grow on this connection. Only shared credit keeps their sum small.
    fn windows_grow(&mut self) -> bool {
        let has_shared_credit = self.reconnect.connection().is_some_and(|it| it.peer_serves().channels > 0);
        window_grows(self.options.window) && self.options.merge.is_none() && has_shared_credit
    }

    /// Opens the streams that active channels have lost.
    fn reopen(&mut self, now: Instant) {
        let grows = self.windows_grow();
        while self.may_open()
            && let Some(slot) = self.to_reopen.pop_first()
        {
            // The node may allow fewer streams than on the last connection.
            if self.active > self.max_active && self.requeue(slot) {
                continue;
            }
            let Some(channel) = &mut self.slots[slot] else { continue };
            let subscription = &mut channel.subscription;
            subscription.receiver.set_window_grows(grows);
            if !subscription.has_begun() {
                self.opens_left = self.opens_left.saturating_sub(frames_to_open(subscription));
                subscription.begin(&mut self.reconnect);
            }
            (channel.retry_pending, channel.since) =
                (subscription.is_reading() && !subscription.has_begun(), now);
            if channel.retry_pending {
                self.next_turn.get_or_insert(now.plus(SLOT_TIME));
            }
            self.reindex(slot);
        }
    }

    /// Returns true if the list of channels may still show that the next one needs no stream.
    fn awaits_end(&mut self) -> bool {
        self.is_listing && self.may_watch_ends() && {
            let next = self.queue.front().and_then(|name| self.channels.get(name));
            !self.has_ends || next.is_some_and(|channel| !channel.is_listed)
        }
    }

    /// Returns true if the deletion of the next channel's predecessor may still have to be reported.
    pub(super) fn awaits_reports(&self) -> bool {
        let next = || self.queue.front().and_then(|name| self.channels.get(name));
        self.reports.as_ref().is_some_and(|reports| next().is_some_and(|next| next.round > reports.done))
    }

    /// Opens the streams of channels that have none, as fast as the node allows.
    pub(super) fn open_queued(&mut self, now: Instant) {
        self.reopen(now);
        let grows = self.windows_grow();
        while self.active < self.max_active && self.may_open() && !self.awaits_end() && !self.awaits_reports()
        {
            let Some(name) = self.queue.pop_front() else { break };
            self.subscribe(&name);
            let Some(channel) = self.channels.get_mut(&name) else { continue };
            let ChannelState::Queued(start) = channel.state else { continue };
            let Some(mut subscription) = channel.paused.take() else { continue };
            subscription.resume();
            subscription.receiver.set_window_grows(grows);
            subscription.receiver.set_allows_large_batch(false);
            let is_at_end = channel.is_at_end(&subscription);
            if !is_at_end {
                self.opens_left = self.opens_left.saturating_sub(frames_to_open(&subscription));
                subscription.begin(&mut self.reconnect);
            }
            if !is_at_end && !subscription.has_begun() {
                // As many streams are open as allowed: the peer has not confirmed the end of some.
                channel.keep(*subscription, &mut self.reconnect);
                self.queue.push_front(name);
                break;
            }
            let slot = self.free_slots.pop_first().unwrap_or(self.slots.len());
            if slot == self.slots.len() {
                self.slots.push(None);
            }
            self.slots[slot] = Some(ActiveChannel {
                name: name.clone(),
                subscription: *subscription,
                opened: None,
                start,
                is_ready: false,
                has_data: false,
                retry_pending: false,
                since: now,
                last_record: now,
                was_idle: channel.was_idle,
                merge: MergeState::new(channel.is_initial),
            });
            self.active += 1;
            channel.state = ChannelState::Active(slot);
            if !std::mem::replace(&mut channel.has_joined, true) {
                self.events.push(Event::Joined { channel: name, log: channel.log });
            }
            if is_at_end { self.rest(slot) } else { self.reindex(slot) }
        }
        if !self.queue.is_empty() || !self.to_reopen.is_empty() {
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
        if let Some(cursor) = self.trailing_cursor.clone() {
            let was_forgotten = self.share.as_ref().is_some_and(|share| share.was_forgotten);
            subscription
                .trail(cursor, (was_forgotten && !matches!(start, Start::Resume(_))).then_some(*start));
        }
        let is_reported = self.commits.deleted.remove(name);
        subscription.expect_log(channel.log, (!is_reported).then(|| self.events.clone()));
        subscription.pause(&mut self.reconnect);
        // A log that was read through another member goes on after its last record, which may not be committed.
        let is_handed_over = self.share.is_some() && matches!(start, Start::Resume(_));
        if (self.commits.has_sought || is_handed_over) && subscription.begins_at_cursor() {
            subscription.seek(*start, &mut self.reconnect);
        }
        channel.paused = Some(Box::new(subscription));
    }

    /// The slot that takes its cursor with the request on `stream`.
    pub(super) fn taking_slot(&self, stream: StreamId) -> Option<usize> {
        let has_asked = |slot: &usize| {
            self.slots[*slot].as_ref().is_some_and(|channel| channel.subscription.is_cursor_request(stream))
        };
        self.index.opening.iter().copied().find(has_asked)
    }

    /// Frees the slot of a channel.
    pub(super) fn free_slot(&mut self, slot: usize) -> Option<ActiveChannel> {
        self.make_idle(slot);
        let channel = self.slots[slot].take()?;
        self.active -= 1;
        self.free_slots.insert(slot);
        self.to_reopen.remove(&slot);
        self.reindex(slot);
        self.given_in_turn = 0;
        if self.large_batch_slot == Some(slot) {
            self.choose_large_batch_slot(slot);
        }
        Some(channel)
    }

    /// A channel is over, or deleted.
    pub(super) fn end_channel(&mut self, slot: usize, is_deleted: bool, now: Instant) {
        let Some(ActiveChannel { name, subscription, start, .. }) = self.free_slot(slot) else { return };
        self.is_end_time_over |= subscription.receiver.is_end_time_over();
        self.partitions =
            subscription.receiver.partitions().filter(|_| self.options.partitioned_channel().is_some());
        if is_deleted {
            self.report_deleted(&name);
        } else {
            self.events.push(Event::Left { channel: name.clone(), is_deleted });
        }
        let mut round = 0;
        if is_deleted || self.channels.get(&name).is_some_and(|channel| channel.recreated.is_some()) {
            self.note_gone(&name, Some((start, subscription.position())));
            round = self.next_round();
        }
        let later_start = self.later_start();
        if let Some(channel) = self.channels.get_mut(&name) {
            match channel.recreated.take() {
                Some(log) => {
                    let (is_listed, end) = (channel.is_listed, channel.end);
                    *channel = MatchingChannel {
                        is_listed,
                        end,
                        ..MatchingChannel::queued(log, later_start, round)
                    };
                    self.queue.push_back(name);
                }
                None if is_deleted => self.forget_channel(&name),
                None => {
                    channel.state = ChannelState::Done(subscription.position());
                    channel.sealed_on = subscription.receiver.is_sealed().then_some(self.connections);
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
        self.opens_left = self.opens_left.saturating_add(OPENS_PER_TURN).min(MAX_OPENS).max(self.opens_left);
        if self.reconnect.is_ready() {
            for slot in 0..self.slots.len() {
                self.close_if_idle(slot, now);
            }
            if self.options.follow && !self.queue.is_empty() && self.active >= self.max_active {
                self.swap_slots(now);
            }
            self.max_active = self.announced_slots();
        }
        let may_retry = self.to_reopen.is_empty();
        for (slot, channel) in self.slots.iter().enumerate() {
            let Some(channel) = channel.as_ref().filter(|channel| channel.retry_pending) else { continue };
            // Those that are due already go first, or the first slots would use up every turn.
            if may_retry && now.since(channel.since) >= SLOT_TIME {
                self.to_reopen.insert(slot);
            } else {
                self.next_turn.get_or_insert(now.plus(SLOT_TIME));
            }
        }
        self.advance_commits(now);
        self.send_commits(now);
        if self.is_listing && self.watch.is_none() {
            self.begin_watching(now);
        }
        self.open_queued(now);
    }

    /// Grants the credit that all channels share. Merging needs a record of every channel, so it cannot have such a limit.
    pub(super) fn grant_shared(&mut self) {
        let window =
            self.options.window.saturating_mul(FULL_WINDOW_SLOTS as u64).saturating_add(SHARED_WINDOW);
        match self.reconnect.connection().filter(|_| self.options.merge.is_none()) {
            Some(connection) if window_grows(self.options.window) => {
                connection.grant_shared_growing(window, self.index.held);
            }
            Some(connection) => connection.grant_shared(window, self.index.held),
            None => {}
        }
    }

    /// After a channel has given all its records: it may receive the rest of a large batch if no other channel does, and
    /// passes that on when it has none.
    pub(super) fn update_large_batch_slot(&mut self, slot: usize) {
        let Some(channel) = &mut self.slots[slot] else { return };
        match (self.index.large_batches.contains(&slot), self.large_batch_slot) {
            (false, Some(current)) if current == slot => {
                channel.subscription.receiver.set_allows_large_batch(false);
                self.choose_large_batch_slot(slot);
            }
            (true, None) => self.allow_large_batch(slot),
            _ => {}
        }
    }

    /// Passes the permission for a large batch on to the next slot after `last` that needs it.
    fn choose_large_batch_slot(&mut self, last: usize) {
        self.large_batch_slot = None;
        let waiting = &self.index.large_batches;
        if let Some(&slot) = waiting.range(last + 1..).chain(waiting.range(..last)).next() {
            self.allow_large_batch(slot);
        }
    }

    fn allow_large_batch(&mut self, slot: usize) {
        self.large_batch_slot = Some(slot);
        if let Some(channel) = &mut self.slots[slot] {
            channel.subscription.receiver.set_allows_large_batch(true);
            channel.subscription.receiver.grant(&mut self.reconnect);
        }
    }

    /// Queues a channel to be asked for records. `has_data`: it has received some.
    pub(super) fn make_ready(&mut self, slot: usize, has_data: bool) {
        let Some(channel) = &mut self.slots[slot] else { return };
        channel.has_data |= has_data;
        if !std::mem::replace(&mut channel.is_ready, true) {
            self.ready.push_back(slot);
            if channel.subscription.has_cursor() {
                self.commits.moved.insert(channel.name.clone());
            }
        }
    }

    /// Takes a channel out of that queue. It is nearly always at one of the ends.
    pub(super) fn make_idle(&mut self, slot: usize) {
        let Some(channel) = self.slots[slot].as_mut().filter(|channel| channel.is_ready) else { return };
        (channel.is_ready, channel.has_data) = (false, false);
        if self.ready.front() == Some(&slot) {
            self.ready.pop_front();
            self.given_in_turn = 0;
        } else if let Some(index) = self.ready.iter().rposition(|ready| *ready == slot) {
            self.ready.remove(index);
        }
    }
}

/// A cursor is taken before the stream is opened.
fn frames_to_open(subscription: &ChannelSubscription) -> usize {
    1 + usize::from(subscription.needs_cursor())
}

impl MatchingChannel {
    /// Keeps the subscription of a channel without a slot if it has a cursor, which may have to be moved.
    pub(super) fn keep(&mut self, mut subscription: ChannelSubscription, reconnect: &mut Reconnect) {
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
