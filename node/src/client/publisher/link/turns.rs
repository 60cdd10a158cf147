//! Decides which publisher of a link opens its stream next, and lets them send in turns of one frame.

use netchan_proto::Instant;
use netchan_proto::client::parts::{Share, Turn};
use netchan_proto::limits::{LINK_WINDOW, MAX_DATA};

use super::{Link, WORK_BUDGET};
use crate::client::failure::client_error;

/// Streams that wait for PUBLISH_OPENED. Notes and requests queue behind them at the node.
const MAX_OPENING: usize = 16;

impl Link {
    pub(super) fn count_control_frames(&mut self, now: Instant) {
        if let Some(connection) = self.reconnect.connection().filter(|_| self.pool.is_some()) {
            self.inbox.control.count(connection.take_control_frames(), now);
        }
    }

    /// Returns false while the node's limit on control frames is near, which the users of a link would reach together.
    fn may_control(&mut self, now: Instant) -> bool {
        self.count_control_frames(now);
        self.inbox.control.paused_until(now).inspect(|until| self.wake_at(*until)).is_none()
    }

    /// Opens the streams that are due, in the order in which they became so.
    pub(super) fn open_streams(&mut self, now: Instant) {
        while self.reconnect.is_ready() {
            let waiting = self.streams.awake().enumerate().filter_map(|(index, stream)| {
                let (at, is_probe) = (stream.open_at?, stream.is_refused && stream.is_metered);
                Some((if is_probe { at.max(self.probes.next) } else { at }, at, index, is_probe))
            });
            let Some((due, _, index, is_probe)) = waiting.min() else { return };
            if due > now {
                return self.wake_at(due);
            }
            let opening = self.streams.awake().filter(|stream| stream.publication.is_opening()).count();
            if opening >= MAX_OPENING
                || !self.may_control(now)
                || !self.reconnect.connection().is_some_and(|it| self.streams[index].open(it))
            {
                return;
            }
            if is_probe {
                self.probes.on_begun(now);
            }
        }
    }

    /// Returns true if there is more to send at once.
    pub(super) fn take_turns(&mut self, now: Instant) -> bool {
        let are_more_woken = self.streams.take_woken();
        let mut round = std::mem::take(&mut self.round);
        self.streams.take_due(&mut round);
        let mut turns = 0;
        while !round.is_empty() && turns < WORK_BUDGET {
            turns += round.len();
            round.retain(|index| self.take_turn(*index, now));
        }
        let has_more = are_more_woken || !round.is_empty();
        for index in round.drain(..) {
            self.streams[index].is_due = true;
            self.end_turn(index, now);
        }
        self.round = round;
        has_more
    }

    /// Returns true if the publisher wants another turn.
    fn take_turn(&mut self, index: usize, now: Instant) -> bool {
        let turn = self.send_frame(index, now);
        let stream = &mut self.streams[index];
        match turn {
            Turn::Sent(bytes) => {
                self.exclusive.iter_mut().for_each(|usage| usage.bytes += bytes as u64);
                self.streams.on_sent(index);
                return true;
            }
            Turn::Idle => {}
            Turn::Blocked => stream.speed.on_blocked(stream.publication.in_flight(), now),
            // No frame of its own will tell that it may go on.
            Turn::Held => stream.is_due = true,
        }
        self.end_turn(index, now);
        false
    }

    fn end_turn(&mut self, index: usize, now: Instant) {
        if !self.may_control(now) {
            self.streams[index].is_due = true;
            return;
        }
        self.streams[index].send_requests(&mut self.reconnect);
        self.streams[index].close(&mut self.reconnect);
    }

    fn send_frame(&mut self, index: usize, now: Instant) -> Turn {
        let is_leaving = self.streams[index].speed.is_leaving;
        let share = (is_leaving || (self.pool.is_some() && self.exclusive.is_none())).then(|| Share {
            window: if is_leaving { 0 } else { LINK_WINDOW },
            may_note: self.may_control(now),
            // The node holds each one until it is complete.
            may_be_large: !self.streams.awake().any(|stream| stream.publication.is_within_large()),
        });
        let (is_paced, stream) = (self.streams.len() > 1, &mut self.streams[index]);
        let Some(connection) = self.reconnect.ready_connection() else { return Turn::Idle };
        if connection.space() < share.map_or(1, |_| MAX_DATA) {
            return Turn::Held;
        }
        if is_paced && !self.pacer.has_room(connection, now) {
            stream.speed.on_link_full();
            return Turn::Held;
        }
        match stream.publication.step(connection, share, || stream.queue.take()) {
            Ok(Turn::Sent(bytes)) if is_paced => {
                self.pacer.on_sent(bytes, now);
                Turn::Sent(bytes)
            }
            Ok(turn) => turn,
            Err(error) => {
                stream.finish(client_error(&error, &stream.queue.name));
                Turn::Idle
            }
        }
    }
}
