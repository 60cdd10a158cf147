//! Gives a fast publisher a link of its own, where its window can grow with the distance, and returns it to the others afterwards.
//!
//! A publisher moves when all that it has sent is acknowledged. For the node that is a new stream of the same producer.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::limits::LINK_WINDOW;

use super::Link;
use crate::client::publisher::speed::Speed;

/// A publisher returns if it sends fewer bytes in this time.
const SLOW: (u64, Duration) = (1 << 20, Duration::from_secs(30));

/// The bytes that the only publisher of a link has sent in the period that ends at `until`.
#[derive(Debug)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    until: Instant,
}

impl Usage {
    pub(super) fn new(now: Instant) -> Usage {
        Usage { bytes: 0, until: now.plus(SLOW.1) }
    }
}

impl Link {
    pub(super) fn move_streams(&mut self, now: Instant) {
        self.leave_if_silent(now);
        match self.exclusive.as_mut() {
            None => self.promote(now),
            Some(usage) if now < usage.until => {}
            Some(usage) => {
                if std::mem::replace(usage, Usage::new(now)).bytes < SLOW.0 {
                    self.end_exclusive(now);
                }
            }
        }
        self.exclusive.as_ref().map(|usage| usage.until).inspect(|until| self.wake_at(*until));
        while let Some(index) = self.streams.position_awake(|stream| {
            stream.speed.is_leaving
                && !stream.is_over
                && stream.publication.is_at_rest()
                && stream.requests.iter().all(|request| request.stream.is_none())
        }) {
            self.move_out(index, self.exclusive.is_none(), now);
        }
    }

    /// A router may have forgotten the connection, or the node may not read it. A newcomer would get through by dialling.
    fn leave_if_silent(&mut self, now: Instant) {
        while self.joined_at.is_some() && self.pool.is_some() {
            let newcomers = self.streams.awake().enumerate().filter(|(_, stream)| !stream.is_over);
            match newcomers.filter_map(|(index, it)| Some((it.patience.dials_at?, index))).min() {
                Some((due, index)) if due <= now => self.move_out(index, true, now),
                Some((due, _)) => return self.wake_at(due),
                None => return,
            }
        }
    }

    fn promote(&mut self, now: Instant) {
        let Some(pool) = &self.pool else { return };
        if let Some(only) = self.streams.wake_sole() {
            if only.speed.fast_rounds > 0 && pool.make_exclusive(&self.inbox) {
                (only.speed, self.exclusive) = (Speed::default(), Some(Usage::new(now)));
                only.is_due = true;
                self.inbox.driver.wake();
            }
        } else if let Some(index) = self.streams.position_awake(|stream| stream.speed.is_fast()) {
            let leaving = self.streams.awake().filter(|stream| stream.speed.is_leaving).count();
            let speed = &mut self.streams[index].speed;
            *speed = Speed {
                is_leaving: speed.is_leaving || leaving < pool.spare_exclusive(),
                ..Speed::default()
            };
        }
    }

    /// Has the only publisher return to the others. If none of their links has room, this one takes newcomers again.
    pub(super) fn end_exclusive(&mut self, now: Instant) {
        if self.exclusive.is_none() {
            return;
        }
        let Some(pool) = &self.pool else { return };
        let Some(only) = self.streams.wake_sole() else { return };
        // Newcomers would wait behind more than a window.
        let is_shared = only.publication.in_flight() <= LINK_WINDOW && pool.share_if_needed(&self.inbox, now);
        only.speed = Speed { is_leaving: !is_shared, ..Speed::default() };
        if is_shared {
            self.exclusive = None;
        }
        only.is_due = true;
    }

    pub(super) fn move_out(&mut self, index: usize, to_own_link: bool, now: Instant) {
        let Some(pool) = self.pool.clone() else { return };
        let mut stream = self.remove(index);
        stream.is_moving |= stream.open_at.is_none();
        stream.forget_connection();
        self.spawned.extend(pool.place(self.reconnect.node(), stream, to_own_link, now));
    }
}
