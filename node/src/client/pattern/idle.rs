//! Idle channels, which have no stream: the node announces where each channel ends (WATCH_ENDS), and only those behind are read.
//!
//! A channel is idle only while its position *equals* the announced end. After a rollback it differs too, and a stream tells the rest.

use std::time::Duration;

use netchan_proto::conn::Event as Frame;
use netchan_proto::wire::{ChannelEnd, FrameType, Reply};
use netchan_proto::{Instant, Start};

use super::PatternCore;
use super::state::{ActiveChannel, ChannelState, End, MatchingChannel};
use crate::client::receiver::subscription::ChannelSubscription;
use crate::event::Event;

/// A channel that was idle and has got a record keeps its stream this long, since more are likely.
const LINGER: Duration = Duration::from_secs(10);

impl MatchingChannel {
    /// Returns true if a stream would bring its subscription no record.
    pub(super) fn is_at_end(&self, subscription: &ChannelSubscription) -> bool {
        self.end
            .is_some_and(|end| subscription.position() == Some(end.position) && end.position.log == self.log)
            && self.recreated.is_none()
            && subscription.is_reading()
            && !subscription.needs_cursor()
    }
}

impl PatternCore {
    /// Returns true if it can do without idle streams on this connection. Merging cannot wait for a stream to open, and the
    /// partitions of one channel are few.
    pub(super) fn may_watch_ends(&mut self) -> bool {
        self.options.merge.is_none()
            && self.options.partitioned_channel().is_none()
            && self
                .reconnect
                .connection()
                .is_some_and(|it| it.peer_serves().types.contains(&FrameType::WATCH_ENDS))
    }

    /// Notes where an announced channel ends, and queues it if it has no stream and is behind.
    pub(super) fn on_end(&mut self, announced: &ChannelEnd) {
        let has_cursor = self.stays_connected();
        let Some(channel) = self.channels.get_mut(&announced.name) else { return };
        // Only a stream learns that the time is over at which reading ends.
        let position = announced.position().filter(|_| self.options.until.is_none());
        channel.is_listed = true;
        channel.end = position.map(|position| End { position, is_sealed: announced.sealed });
        if channel.log != announced.log || !self.options.follow {
            return;
        }
        let position = match channel.state {
            ChannelState::Idle(position) if channel.end != Some(End { position, is_sealed: false }) => {
                channel.was_idle = true;
                position
            }
            ChannelState::Done(Some(position))
                if channel.sealed_on.is_some_and(|connection| connection < self.connections)
                    && channel.end != Some(End { position, is_sealed: true }) =>
            {
                channel.has_joined = false;
                channel.paused.iter_mut().for_each(|paused| paused.reopen(position));
                position
            }
            ChannelState::Queued(Start::Latest)
                if !has_cursor && self.reconnect.start_before_wait(Start::Latest) == Start::Latest =>
            {
                channel.state = ChannelState::Queued(position.map_or(Start::Latest, Start::Resume));
                return;
            }
            _ => return,
        };
        channel.state = ChannelState::Queued(Start::Resume(position));
        self.queue.push_back(announced.name.clone());
    }

    /// Keeps a channel from opening its stream if `frame` shows its cursor at the end. Returns true if it did, and
    /// [`rest_or_open`](Self::rest_or_open) must follow the frame.
    pub(super) fn hold_stream(&mut self, slot: usize, frame: &Frame) -> bool {
        let (Frame::Reply(_, Reply::Cursor(cursor)), Some(active)) = (frame, self.slots.get_mut(slot)) else {
            return false;
        };
        let end = self.channels.get(&active.name).and_then(|channel| channel.end);
        let is_at_end = active.subscription.is_taking_cursor()
            && end.is_some_and(|end| cursor.position.only() == Some(end.position));
        if is_at_end {
            active.subscription.pause(&mut self.reconnect);
        }
        is_at_end
    }

    pub(super) fn rest_or_open(&mut self, slot: usize) {
        let Some(active) = self.slots.get_mut(slot) else { return };
        if self.channels.get(&active.name).is_some_and(|channel| channel.is_at_end(&active.subscription)) {
            return self.rest(slot);
        }
        active.subscription.resume();
        self.slots.reopen(slot);
    }

    /// Closes the stream of a channel that has given all its records, now or at a later turn. Returns true if it did.
    pub(super) fn close_if_idle(&mut self, slot: usize, now: Instant) -> bool {
        let Some(active) = self
            .slots
            .get(slot)
            .filter(|active| self.listing.has_ends() && self.options.follow && !active.is_ready)
        else {
            return false;
        };
        let lingers = active.was_idle && now.since(active.last_record) < LINGER && self.slots.has_room();
        // The stream of a sealed channel ends by itself.
        let is_idle = |channel: &MatchingChannel| {
            channel.is_at_end(&active.subscription) && channel.end.is_some_and(|end| !end.is_sealed)
        };
        if lingers || !self.channels.get(&active.name).is_some_and(is_idle) {
            self.turns.schedule(now);
            return false;
        }
        self.rest(slot);
        true
    }

    /// Frees the slot of a channel that is at its announced end.
    pub(super) fn rest(&mut self, slot: usize) {
        let Some(ActiveChannel { name, mut subscription, .. }) = self.slots.remove(slot, &mut self.reconnect)
        else {
            return;
        };
        subscription.pause(&mut self.reconnect);
        let Some((End { position, is_sealed }, channel)) =
            self.channels.get_mut(&name).and_then(|channel| Some((channel.end?, channel)))
        else {
            return;
        };
        if subscription.has_cursor() && !subscription.is_committed(position) {
            self.commits.moved.insert(name.clone());
        }
        // The subscription knows whether reading begins at a time that is still to come.
        if subscription.has_cursor() || matches!(self.options.start, Start::Time(_)) {
            channel.paused = Some(Box::new(subscription));
        }
        if is_sealed || !self.options.follow {
            channel.state = ChannelState::Done(Some(position));
            channel.sealed_on = is_sealed.then_some(self.connections);
            self.events.push(Event::Left { channel: name, is_deleted: false });
        } else {
            channel.state = ChannelState::Idle(position);
        }
    }
}
