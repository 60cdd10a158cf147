//! Opens and ends the streams of channels, and grants the credit that they share.

use netchan_proto::limits::{MAX_DATA, SHARED_WINDOW, SMALL_WINDOW};
use netchan_proto::{ChannelName, Instant, Start};

use super::PatternCore;
use super::options::PatternOptions;
use super::state::{ActiveChannel, ChannelState, MatchingChannel, MergeState};
use crate::client::payloads::Payloads;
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
        self.turns.may_open() && self.slots.index().opening.len() < MAX_OPENING && self.reconnect.is_ready()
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
            && let Some(slot) = self.slots.next_to_reopen()
        {
            // The node may allow fewer streams than on the last connection.
            if self.slots.is_overfull() && self.requeue(slot) {
                continue;
            }
            let Some(channel) = self.slots.get_mut(slot) else { continue };
            let subscription = &mut channel.subscription;
            subscription.receiver.set_window_grows(grows);
            if !subscription.has_begun() {
                self.turns.count_opens(frames_to_open(subscription));
                subscription.begin(&mut self.reconnect);
            }
            channel.retry_pending = subscription.is_reading() && !subscription.has_begun();
            channel.since = now;
            if channel.retry_pending {
                self.turns.schedule(now);
            }
            self.slots.reindex(slot);
        }
    }

    /// Returns true if the list of channels may still show that the next one needs no stream.
    fn awaits_end(&mut self) -> bool {
        if !self.listing.is_under_way() || !self.may_watch_ends() {
            return false;
        }
        !self.listing.has_ends() || self.next_queued().is_some_and(|channel| !channel.is_listed)
    }

    /// Returns true if the deletion of the next channel's predecessor may still have to be reported.
    pub(super) fn awaits_reports(&self) -> bool {
        self.next_queued().is_some_and(|channel| channel.round > self.reports.done)
    }

    /// The channel that gets the next slot.
    pub(super) fn next_queued(&self) -> Option<&MatchingChannel> {
        self.channels.get(self.queue.front()?)
    }

    /// Opens the streams of channels that have none, as fast as the node allows.
    pub(super) fn open_queued(&mut self, now: Instant) {
        self.reopen(now);
        let grows = self.windows_grow();
        while self.slots.has_room() && self.may_open() && !self.awaits_end() && !self.awaits_reports() {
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
                self.turns.count_opens(frames_to_open(&subscription));
                subscription.begin(&mut self.reconnect);
            }
            if !is_at_end && !subscription.has_begun() {
                // As many streams are open as allowed: the peer has not confirmed the end of some.
                channel.keep(*subscription, &mut self.reconnect);
                self.queue.push_front(name);
                break;
            }
            let slot = self.slots.insert(ActiveChannel {
                name: name.clone(),
                subscription: *subscription,
                opened: None,
                payloads: Payloads::Undecided,
                start,
                is_ready: false,
                has_data: false,
                retry_pending: false,
                since: now,
                last_record: now,
                was_idle: channel.was_idle,
                merge: MergeState::new(channel.is_initial),
            });
            channel.state = ChannelState::Active(slot);
            if !std::mem::replace(&mut channel.has_joined, true) {
                self.events.push(Event::Joined { channel: name, log: channel.log });
            }
            if is_at_end { self.rest(slot) } else { self.slots.reindex(slot) }
        }
        if !self.queue.is_empty() || self.slots.has_any_to_reopen() {
            self.turns.schedule(now);
        }
    }

    /// Makes the subscription of a queued channel that has none. It is paused.
    pub(super) fn subscribe(&mut self, name: &ChannelName) {
        let Some(channel) = self.channels.get_mut(name) else { return };
        let (ChannelState::Queued(start), None) = (&channel.state, &channel.paused) else { return };
        let window = match self.slots.active() < FULL_WINDOW_SLOTS {
            true => self.options.window,
            false => SMALL_WINDOW.max(MAX_DATA as u64),
        };
        let mut subscription = subscribe(&self.options, name, *start, window);
        if let Some(cursor) = self.trailing_cursor.clone() {
            let begins_there = !matches!(start, Start::Resume(_))
                && self.share.as_ref().is_some_and(|share| share.may_have_dropped(channel.log));
            subscription.trail(cursor, begins_there.then_some(*start));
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

    /// A channel is over, or deleted.
    pub(super) fn end_channel(&mut self, slot: usize, is_deleted: bool, now: Instant) {
        let Some(ActiveChannel { name, subscription, start, .. }) =
            self.slots.remove(slot, &mut self.reconnect)
        else {
            return;
        };
        self.ending.on_channel_ended(&subscription, &self.options);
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
                    *channel = MatchingChannel {
                        is_listed: channel.is_listed,
                        end: channel.end,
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

    /// Grants the credit that all channels share. Merging needs a record of every channel, so it cannot have such a limit.
    pub(super) fn grant_shared(&mut self) {
        let window =
            self.options.window.saturating_mul(FULL_WINDOW_SLOTS as u64).saturating_add(SHARED_WINDOW);
        match self.reconnect.connection().filter(|_| self.options.merge.is_none()) {
            Some(connection) if window_grows(self.options.window) => {
                connection.grant_shared_growing(window, self.slots.index().held);
            }
            Some(connection) => connection.grant_shared(window, self.slots.index().held),
            None => {}
        }
    }

    /// Queues a channel to be asked for records. `has_data` is true if it has received some.
    pub(super) fn make_ready(&mut self, slot: usize, has_data: bool) {
        if let Some(channel) = self.slots.make_ready(slot, has_data)
            && channel.subscription.has_cursor()
        {
            self.commits.moved.insert(channel.name.clone());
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
