//! Taking turns, for a node that does not serve a stream for each channel: an earlier release, or one that is short of memory.

use netchan_proto::limits::{MAX_MATCHES, MAX_SLOTS, SLOT_TIME};
use netchan_proto::{Instant, Start};

use super::PatternCore;
use super::state::{ActiveChannel, ChannelState};

/// Slots that change hands per turn: both streams are open until the peer has handled the close of the old one.
const SWAPS_PER_TURN: usize = 64;

impl PatternCore {
    /// The number of channels that the node has announced it serves at the same time.
    pub(super) fn announced_slots(&mut self) -> usize {
        let announced = self.reconnect.connection().map_or(0, |connection| connection.peer_serves().channels);
        // Streams that are being closed still count, and must not take the places of commits.
        let most = if self.channels.len() > MAX_MATCHES { MAX_MATCHES / 2 } else { usize::MAX };
        (announced as usize).clamp(MAX_SLOTS, most)
    }

    /// The node has refused a stream as one too many: no more are opened before the next turn.
    pub(super) fn on_too_many_streams(&mut self, slot: usize) {
        if self.active > MAX_SLOTS && self.requeue(slot) {
            // It has not had its turn.
            self.queue.rotate_right(1);
            self.max_active = self.max_active.min(self.active);
        }
    }

    /// Frees slots for queued channels: of the channels that have had theirs for a whole turn, the idlest first.
    pub(super) fn swap_slots(&mut self, now: Instant) {
        let slots =
            self.slots.iter().enumerate().filter_map(|(slot, channel)| Some((slot, channel.as_ref()?)));
        let due = slots.filter(|(_, channel)| now.since(channel.since) >= SLOT_TIME && may_pause(channel));
        let mut due: Vec<_> = due.map(|(slot, channel)| (channel.last_record, slot)).collect();
        due.sort_unstable();
        for (_, slot) in due.into_iter().take(self.queue.len().min(SWAPS_PER_TURN)) {
            self.requeue(slot);
        }
    }

    /// Takes the slot from a channel, which continues at its position later. `false` if it cannot pause now.
    pub(super) fn requeue(&mut self, slot: usize) -> bool {
        if !self.slots[slot].as_ref().is_some_and(may_pause) {
            return false;
        }
        let Some(ActiveChannel { name, mut subscription, start, .. }) = self.free_slot(slot) else {
            return false;
        };
        subscription.receiver.close_stream(&mut self.reconnect);
        let mut round = 0;
        if self.channels.get(&name).is_some_and(|channel| channel.recreated.is_some()) {
            self.note_gone(&name, Some((start, subscription.position())));
            round = self.next_round();
        }
        let later_start = self.later_start();
        let Some(channel) = self.channels.get_mut(&name) else { return false };
        if let Some(log) = channel.recreated.take() {
            (channel.log, channel.has_joined, channel.round) = (log, false, round);
            channel.log_of_cursor = None;
            channel.state = ChannelState::Queued(later_start);
        } else {
            channel.state = ChannelState::Queued(subscription.position().map_or(start, Start::Resume));
            channel.keep(subscription, &mut self.reconnect);
        }
        self.queue.push_back(name);
        true
    }
}

fn may_pause(channel: &ActiveChannel) -> bool {
    channel.merge.head.is_none() && !channel.subscription.is_taking_cursor()
}
