//! The records of all channels in the order of their times.
//!
//! Owns the next record of each channel, its head, and the choice between them: the earliest head comes next, once every
//! other channel has a later head, or has given all records that existed at the start and had the merge window to send more.
//!
//! Nothing else is buffered: the batch of a head is not consumed before the head is given out, so it stays within the
//! channel's credit.

use std::time::Duration;

use netchan_proto::{Instant, Offset};

use super::PatternCore;
use super::options::Received;
use super::slots::Slots;
use super::state::Head;
use crate::client::receiver::options::Next;
use crate::client::reconnect::Client;

#[derive(Debug)]
pub(super) struct Merge {
    /// All channels that existed at the start are open, or as many as can be.
    has_begun: bool,
    /// When the earliest record has waited long enough for others to merge with.
    deadline: Option<Instant>,
    /// When the record had arrived that was given last.
    last_arrival: Instant,
}

impl Merge {
    pub(super) fn new() -> Merge {
        Merge { has_begun: false, deadline: None, last_arrival: Instant(0) }
    }

    /// After a seek, all channels have to be opened again.
    pub(super) fn restart(&mut self) {
        self.has_begun = false;
        self.deadline = None;
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.deadline.take_if(|at| *at <= now);
    }

    /// The slot with the earliest head, unless another channel may still bring an earlier record.
    fn choose(&mut self, slots: &Slots, window: Duration, now: Instant) -> Option<usize> {
        if !self.has_begun || slots.index().behind > 0 {
            return None;
        }
        let (_, &slot) = slots.index().heads.first_key_value()?;
        let deadline = slots.get(slot)?.merge.head.as_ref()?.arrived.plus(window);
        if lacks_a_head(slots) && now < deadline {
            self.deadline = Some(deadline);
            return None;
        }
        Some(slot)
    }

    fn take_head(&mut self, slots: &mut Slots, slot: usize) -> Option<Received> {
        let Head { record, arrived } = slots.get_mut(slot)?.merge.head.take()?;
        self.last_arrival = arrived;
        slots.give(slot, record)
    }
}

fn lacks_a_head(slots: &Slots) -> bool {
    slots.index().heads.len() < slots.active()
}

impl PatternCore {
    /// The next record by time, or what comes in its place.
    pub(super) fn next_merged(&mut self, window: Duration, now: Instant) -> Option<Next<Received>> {
        self.merge.deadline = None;
        loop {
            if let Some(next) = self.fill_heads(now) {
                return Some(next);
            }
            self.merge.has_begun = self.merge.has_begun || self.are_first_channels_open();
            let slot = self.merge.choose(&self.slots, window, now)?;
            // An earlier record may have arrived already, in a frame that was not handled yet.
            if lacks_a_head(&self.slots) && self.take_frame(now) {
                continue;
            }
            let received = self.merge.take_head(&mut self.slots, slot)?;
            self.make_ready(slot, true);
            self.slots.reindex(slot);
            return Some(Next::Record(received));
        }
    }

    /// Until then, the earliest record of all may be in a channel that is not open.
    fn are_first_channels_open(&self) -> bool {
        if self.listing.was_complete() && (self.queue.is_empty() || !self.slots.has_room()) {
            return true;
        }
        // A channel that waits while others are open is a later one, and its report may wait for one of their records.
        self.slots.active() > 0 && self.awaits_reports()
    }

    /// After [`Next::Idle`]: whether a record is held back, or one that existed at the start is still to come.
    pub(crate) fn is_behind(&self) -> bool {
        let index = self.slots.index();
        !self.merge.has_begun || !index.heads.is_empty() || index.behind > 0
    }

    /// When the record had arrived that merging has given last.
    pub(in crate::client) fn last_arrival(&self) -> Instant {
        self.merge.last_arrival
    }

    /// Fills the heads of all ready channels that have records. Gives what is to be reported at once.
    fn fill_heads(&mut self, now: Instant) -> Option<Next<Received>> {
        while let Some(slot) = self.slots.in_turn() {
            if let Some(next) = self.fill_head(slot, now) {
                return Some(next);
            }
        }
        None
    }

    /// Takes the next record of a ready channel as its head, if it has none. It is ready again once that is given out.
    pub(super) fn fill_head(&mut self, slot: usize, now: Instant) -> Option<Next<Received>> {
        if self.slots.get(slot)?.merge.head.is_some() {
            self.slots.make_idle(slot);
            self.slots.reindex(slot);
            return None;
        }
        match self.next_of(slot, now)? {
            Next::Record(Received { record, .. }) => {
                let channel = self.slots.get_mut(slot)?;
                let arrived = channel.merge.arrived_at(channel.subscription.receiver.given_bytes(), now);
                channel.merge.head = Some(Head { record, arrived });
                self.slots.make_idle(slot);
                self.slots.reindex(slot);
                // Its batch is complete, and another channel may wait to receive a large one.
                self.slots.update_large_batch(slot, &mut self.reconnect);
                None
            }
            other => Some(other),
        }
    }

    /// A channel received bytes; or its stream was opened, and the channel ends at `end`.
    pub(super) fn note_arrival(&mut self, slot: usize, end: Option<Offset>, now: Instant) {
        let Some(channel) = self.slots.get_mut(slot) else { return };
        if let Some(end) = end {
            channel.merge.on_opened(end);
        }
        channel.merge.on_received(channel.subscription.receiver.received_bytes(), now);
    }
}
