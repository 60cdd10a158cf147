//! The turn: a timer at which failed streams are tried again, and more may be opened. Slots also change hands then, for a node that does
//! not serve a stream for each channel: an earlier release, or one that is short of memory.

use netchan_proto::limits::{MAX_CONTROL_RATE, MAX_MATCHES, MAX_SLOTS, SLOT_TIME};
use netchan_proto::{Instant, Start};

use super::PatternCore;
use super::state::{ActiveChannel, ChannelState};

/// Slots that change hands per turn: both streams are open until the peer has handled the close of the old one.
const SWAPS_PER_TURN: usize = 64;
/// Channels that may be opened per turn. The peer accepts twice as many frames of this kind.
const OPENS_PER_TURN: usize = MAX_CONTROL_RATE as usize / 2;
/// Channels that may be opened at once on a new connection.
const MAX_OPENS: usize = 4 * OPENS_PER_TURN;
/// The frames that open one channel: one for its cursor, and one for its stream.
const FRAMES_TO_OPEN: usize = 2;

#[derive(Debug)]
pub(super) struct Turns {
    /// `None` while nothing waits for a turn.
    next: Option<Instant>,
    /// Frames that may still open channels before the next turn.
    opens_left: usize,
}

impl Turns {
    pub(super) fn new() -> Turns {
        Turns { next: None, opens_left: MAX_OPENS }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.next
    }

    /// Makes sure that another turn comes.
    pub(super) fn schedule(&mut self, now: Instant) {
        self.next.get_or_insert(now.plus(SLOT_TIME));
    }

    /// Begins a turn, and returns true, if one is due.
    fn begin(&mut self, now: Instant) -> bool {
        if self.next.take_if(|at| *at <= now).is_none() {
            return false;
        }
        if self.opens_left < MAX_OPENS {
            self.opens_left = MAX_OPENS.min(self.opens_left + OPENS_PER_TURN);
        }
        true
    }

    pub(super) fn may_open(&self) -> bool {
        self.opens_left > 0
    }

    pub(super) fn count_opens(&mut self, frames: usize) {
        self.opens_left = self.opens_left.saturating_sub(frames);
    }

    pub(super) fn on_connected(&mut self) {
        self.opens_left = MAX_OPENS;
    }

    /// The node has announced `channels`, and accepts the frames that open them beyond its usual rate.
    pub(super) fn allow_opens(&mut self, channels: usize) {
        self.opens_left = self.opens_left.saturating_add(FRAMES_TO_OPEN * channels);
    }

    /// Keeps no more of that allowance than so many `channels` need.
    pub(super) fn limit_opens(&mut self, channels: usize) {
        self.opens_left = self.opens_left.min(MAX_OPENS + FRAMES_TO_OPEN * channels);
    }
}

impl PatternCore {
    /// Once per turn: gives slots to queued channels, and opens failed streams again.
    pub(super) fn take_turns(&mut self, now: Instant) {
        if !self.turns.begin(now) {
            return;
        }
        if self.reconnect.is_ready() {
            for slot in self.slots.numbers() {
                self.close_if_idle(slot, now);
            }
            if self.options.follow && !self.queue.is_empty() && !self.slots.has_room() {
                self.swap_slots(now);
            }
            let announced = self.announced_slots();
            self.slots.set_capacity(announced);
        }
        if self.slots.retry_failed(now) {
            self.turns.schedule(now);
        }
        self.advance_commits(now);
        self.send_commits(now);
        if self.listing.is_due() {
            self.begin_watching(now);
        }
        self.open_queued(now);
    }

    /// The number of channels that the node has announced it serves at the same time.
    pub(super) fn announced_slots(&mut self) -> usize {
        let announced = self.reconnect.connection().map_or(0, |connection| connection.peer_serves().channels);
        // Streams that are being closed still count, and must not take the places of commits.
        let most = if self.channels.len() > MAX_MATCHES { MAX_MATCHES / 2 } else { usize::MAX };
        (announced as usize).clamp(MAX_SLOTS, most)
    }

    /// The node has refused a stream as one too many: no more are opened before the next turn.
    pub(super) fn on_too_many_streams(&mut self, slot: usize) {
        if self.slots.active() > MAX_SLOTS && self.requeue(slot) {
            // It has not had its turn.
            self.queue.rotate_right(1);
            self.slots.lower_capacity(self.slots.active());
        }
    }

    /// Frees slots for queued channels: of the channels that have had theirs for a whole turn, the idlest first.
    fn swap_slots(&mut self, now: Instant) {
        let due = self
            .slots
            .iter()
            .filter(|(_, channel)| now.since(channel.since) >= SLOT_TIME && may_pause(channel));
        let mut due: Vec<_> = due.map(|(slot, channel)| (channel.last_record, slot)).collect();
        due.sort_unstable();
        for (_, slot) in due.into_iter().take(self.queue.len().min(SWAPS_PER_TURN)) {
            self.requeue(slot);
        }
    }

    /// Takes the slot from a channel, which continues at its position later. `false` if it cannot pause now.
    pub(super) fn requeue(&mut self, slot: usize) -> bool {
        if !self.slots.get(slot).is_some_and(may_pause) {
            return false;
        }
        let Some(ActiveChannel { name, mut subscription, start, .. }) =
            self.slots.remove(slot, &mut self.reconnect)
        else {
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
            channel.log = log;
            channel.round = round;
            channel.has_joined = false;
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
