//! Whose record comes next: the nodes take turns, or their records are merged by time.

use std::task::Waker;
use std::time::Duration;

use netchan_proto::limits::SLOT_TURN;
use netchan_proto::{Instant, Position, RecordBatch};

use super::HoldersCore;
use super::nodes::{Head, Part};
use crate::client::pattern::Received;
use crate::client::receiver::Next;
use crate::error::{Error, ErrorKind};
use crate::machine::Machine;

impl HoldersCore {
    /// The next record of any log, or what comes in its place. Never blocks.
    ///
    /// An error of one node or one log names the node, and does not end the others.
    pub fn next(&mut self, now: Instant) -> Next<Received> {
        let mut is_tended = false;
        loop {
            if let Some(error) = self.errors.pop_front() {
                return Next::Error(error);
            }
            if self.has_ended {
                return Next::Over;
            }
            if let Some(error) = self.failure.take() {
                self.has_ended = true;
                return Next::Error(error);
            }
            let received = match self.options.merge {
                Some(window) => self.next_merged(window, now),
                None => self.next_in_turn(now),
            };
            if let Some(received) = received {
                return Next::Record(received);
            }
            let was_tended = std::mem::replace(&mut is_tended, true);
            if !was_tended {
                self.tend(now);
            }
            if let Some(error) = self.forget_retired(now) {
                return Next::Error(error);
            }
            if was_tended && self.errors.is_empty() && self.failure.is_none() && !self.end_if_done() {
                return Next::Idle;
            }
        }
    }

    /// Adds up to `more` records to a batch of the one that was given out last, as far as the turn of its node lasts.
    pub(crate) fn fill(&mut self, batch: &mut RecordBatch, more: usize, now: Instant) {
        let part = self.parts.get_mut(self.turn).filter(|_| self.options.merge.is_none());
        if let Some(core) = part.and_then(|part| part.core.as_mut()) {
            core.fill(batch, more.min(SLOT_TURN - self.given_in_turn), now);
            self.given_in_turn += batch.len() - 1;
        }
    }

    fn next_in_turn(&mut self, now: Instant) -> Option<Received> {
        for _ in 0..=self.parts.len() {
            if self.turn < self.parts.len()
                && self.given_in_turn < SLOT_TURN
                && let Some(received) = self.next_of(self.turn, now)
            {
                self.given_in_turn += 1;
                return Some(received);
            }
            (self.turn, self.given_in_turn) = ((self.turn + 1).checked_rem(self.parts.len())?, 0);
        }
        None
    }

    /// The earliest head, once every other node has a later one, or has had the window to send one.
    fn next_merged(&mut self, window: Duration, now: Instant) -> Option<Received> {
        self.merge_deadline = None;
        for index in 0..self.parts.len() {
            if self.parts[index].head.is_none()
                && let Some(received) = self.next_of(index, now)
            {
                let core = self.parts[index].core.as_ref()?;
                let before = core
                    .position(&received.channel)
                    .map(|after| Position { offset: received.record.offset, ..after });
                self.parts[index].head = Some(Head { received, before, arrived: core.last_arrival() });
            }
        }
        let heads =
            self.parts.iter().enumerate().filter_map(|(index, part)| Some((index, part.head.as_ref()?)));
        let (first, head) =
            heads.min_by_key(|(_, head)| (head.received.record.timestamp, &head.received.channel))?;
        let deadline = head.arrived.plus(window);
        let empty = || self.parts.iter().filter(|part| part.head.is_none() && !part.has_ended());
        let is_behind = |part: &Part| {
            self.waits_for(part)
                || (part.is_connected() && part.core.as_ref().is_some_and(|core| core.is_behind()))
        };
        if self.errors.is_empty() && !empty().any(|part| now < deadline || is_behind(part)) {
            return self.parts[first].head.take().map(|head| head.received);
        }
        self.merge_deadline = Some(deadline);
        // The nodes whose records wait still expect answers to their PINGs.
        let waiting = self.parts.iter_mut().filter(|part| part.head.is_some());
        waiting.filter_map(|part| part.core.as_mut()).for_each(|core| core.work(now, Waker::noop()));
        None
    }

    /// The next record of one node. None while an error waits to be given out: the positions have passed its gap.
    fn next_of(&mut self, index: usize, now: Instant) -> Option<Received> {
        let part = &mut self.parts[index];
        let core = part.core.as_mut().filter(|_| self.errors.is_empty() && self.failure.is_none())?;
        match core.next(now) {
            Next::Record(mut received) => {
                received.record.set_holder(part.listed.holder.clone());
                return Some(received);
            }
            Next::Error(error) if core.has_ended() => self.on_failed(index, error, now),
            Next::Error(error) => {
                self.may_have_matched = true;
                self.errors.push_back(error.of(&part.listed.holder));
            }
            Next::Over if !self.is_closing => {
                self.is_closing = true;
                self.machines().for_each(|(_, core)| core.set_end_time_over());
            }
            Next::Over => core.work(now, Waker::noop()),
            Next::Idle => {}
        }
        None
    }

    fn end_if_done(&mut self) -> bool {
        if !(self.is_closing && self.began.is_some() && self.parts.iter().all(Part::has_ended)) {
            return false;
        }
        let has_matched_deleted = self.machines().any(|(_, core)| core.has_matched_deleted());
        if self.may_have_matched || has_matched_deleted || self.has_matched_retired() {
            self.has_ended = true;
        } else {
            let text = format!("no channel of the cluster matches {}", self.options.pattern);
            self.failure = Some(Error::new(ErrorKind::NoChannel, text));
        }
        true
    }
}

impl Part {
    fn has_ended(&self) -> bool {
        self.head.is_none() && self.core.as_ref().is_none_or(|core| core.has_ended())
    }
}
