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
use super::state::Head;
use crate::client::receiver::options::Next;
use crate::client::reconnect::Client;

impl PatternCore {
    /// The next record by time, or what comes in its place.
    pub(super) fn next_merged(&mut self, window: Duration, now: Instant) -> Option<Next<Received>> {
        self.merge_deadline = None;
        loop {
            if let Some(next) = self.fill_heads(now) {
                return Some(next);
            }
            // The earliest record of all may be in a channel that is not open yet.
            self.can_merge |= self.is_listed && (self.queue.is_empty() || self.active >= self.max_active);
            // A channel that waits while others are open is a later one, and its report may wait for one of their records.
            self.can_merge |= self.active > 0 && self.awaits_reports();
            if !self.can_merge {
                return None;
            }
            let (_, &slot) = self.index.heads.first_key_value().filter(|_| self.index.behind == 0)?;
            let head = self.slots[slot].as_ref()?.merge.head.as_ref()?;
            let has_empty = self.index.heads.len() < self.active;
            let deadline = head.arrived.plus(window);
            if has_empty && now < deadline {
                self.merge_deadline = Some(deadline);
                return None;
            }
            // An earlier record may have arrived already, in a frame that was not handled yet.
            if has_empty && self.take_frame(now) {
                continue;
            }
            let channel = self.slots[slot].as_mut()?;
            let Head { record, arrived } = channel.merge.head.take()?;
            let channel = channel.name.clone();
            (self.last_arrival, self.last_slot) = (arrived, slot);
            self.make_ready(slot, true);
            self.reindex(slot);
            return Some(Next::Record(Received { channel, record }));
        }
    }

    /// After [`Next::Idle`]: whether a record is held back, or one that existed at the start is still to come.
    pub(crate) fn is_behind(&self) -> bool {
        !self.can_merge || !self.index.heads.is_empty() || self.index.behind > 0
    }

    /// Fills the heads of all ready channels that have records. Gives what is to be reported at once.
    fn fill_heads(&mut self, now: Instant) -> Option<Next<Received>> {
        while let Some(&slot) = self.ready.front() {
            if let Some(next) = self.fill_head(slot, now) {
                return Some(next);
            }
        }
        None
    }

    /// Takes the next record of a ready channel as its head, if it has none. It is ready again once that is given out.
    pub(super) fn fill_head(&mut self, slot: usize, now: Instant) -> Option<Next<Received>> {
        if self.slots[slot].as_ref()?.merge.head.is_some() {
            self.make_idle(slot);
            self.reindex(slot);
            return None;
        }
        match self.next_of(slot, now)? {
            Next::Record(Received { record, .. }) => {
                let channel = self.slots[slot].as_mut()?;
                let arrived = channel.merge.arrived_at(channel.subscription.receiver.given_bytes(), now);
                channel.merge.head = Some(Head { record, arrived });
                self.make_idle(slot);
                self.reindex(slot);
                // Its batch is complete, and another channel may wait to receive a large one.
                self.update_large_batch_slot(slot);
                None
            }
            other => Some(other),
        }
    }

    /// A channel received bytes; or its stream was opened, and the channel ends at `end`.
    pub(super) fn note_arrival(&mut self, slot: usize, end: Option<Offset>, now: Instant) {
        let Some(channel) = &mut self.slots[slot] else { return };
        if let Some(end) = end {
            channel.merge.on_opened(end);
        }
        channel.merge.on_received(channel.subscription.receiver.received_bytes(), now);
    }
}
