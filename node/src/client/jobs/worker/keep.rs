//! Jobs that the program passes on to clients, which cannot be told to stop. The node keeps them for the clients' leases (NC-WRK-130).
//!
//! It stores one time for all jobs of the worker, the longest. So clients with the same lease wait for the disk only once.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;

use super::{Answer, State, WorkQueue, wake};
use crate::reply::Reply;
use crate::wake::lock;

/// The time for which the node keeps all jobs of the stream.
#[derive(Debug, Default)]
pub(super) struct StreamKeep {
    /// The time in the newest Keep. No job wants a longer one.
    sent: Duration,
    /// The node has stored at least this time, and no shorter one is on its way.
    stored: Duration,
    /// The id of the newest job when the longest time was last searched. A search for each job or renewal would take quadratic time.
    searched_at: u64,
}

/// The time for which one job may run after the node has lost the worker, if that is not the contact time.
#[derive(Debug, Default)]
pub(super) struct JobKeep {
    wanted: Duration,
    /// The part of `wanted` that the node has stored. It outlasts the stream: the next one repeats it before it names the job, and its
    /// answers may not be settled for long, as while the channel of the results is full.
    stored: Duration,
    waiting: Vec<Arc<Reply<bool>>>,
}

impl JobKeep {
    /// The node has stored `time` for the stream.
    fn settle(&mut self, time: Duration) {
        self.stored = self.stored.max(time).min(self.wanted);
        if self.stored == self.wanted {
            self.reply(true);
        }
    }

    pub(super) fn reply(&mut self, is_kept: bool) {
        self.waiting.drain(..).for_each(|reply| reply.send(is_kept));
    }
}

impl Answer {
    fn keep(&self) -> Option<Duration> {
        if let JobMessage::Keep(time) = self.message { Some(time) } else { None }
    }
}

impl State {
    fn longest_keep(&self) -> Duration {
        self.taken.values().map(|lease| lease.keep.wanted).max().unwrap_or_default()
    }

    /// Tells a new stream, on which the node keeps nothing yet.
    pub(super) fn repeat_keep(&mut self, flow: &mut MessageFlow) {
        let time = self.longest_keep();
        self.keep = StreamKeep { sent: time, ..StreamKeep::default() };
        if !time.is_zero() {
            flow.push(&JobMessage::Keep(time));
            self.unsettled.push_back(Answer::new(JobMessage::Keep(time), None, None));
        }
    }

    /// The first `count` answers that are not settled have now taken effect.
    pub(super) fn settle_keep(&mut self, count: usize) {
        let Some(time) = self.unsettled.range(..count).rev().find_map(Answer::keep) else { return };
        let later = self.unsettled.range(count..).chain(&self.answers).filter_map(Answer::keep);
        let stored = later.fold(time, Duration::min);
        self.keep.stored = stored;
        self.taken.values_mut().for_each(|lease| lease.keep.settle(stored));
    }

    /// A job wants `time` now. Tells the node if that changes the longest time.
    fn update_keep(&mut self, time: Duration) {
        let mut longest = time.max(self.keep.sent);
        if time < longest && self.keep.searched_at != self.last_taken {
            self.keep.searched_at = self.last_taken;
            longest = self.longest_keep();
        }
        if longest != self.keep.sent {
            self.keep.sent = longest;
            self.keep.stored = self.keep.stored.min(longest);
            self.answers.push_back(Answer::new(JobMessage::Keep(longest), None, None));
            wake(self.driver.take());
        }
    }
}

impl WorkQueue {
    /// Has the node keep the job that was taken with this `id` for at least `time`. Returns a reply unless there is nothing to wait for.
    /// That is `false` if the job is lost first.
    pub(crate) fn keep(&self, id: u64, time: Duration) -> Option<Arc<Reply<bool>>> {
        let mut state = lock(&self.state);
        state.taken.get_mut(&id)?.keep.wanted = time;
        // Otherwise the next stream begins with it.
        if state.is_connected && !state.is_new {
            state.update_keep(time);
        }
        let stored = state.keep.stored;
        let lease = state.taken.get_mut(&id)?;
        lease.keep.settle(stored);
        if lease.keep.stored == time {
            return None;
        }
        let reply = Arc::new(Reply::default());
        if lease.is_lost {
            reply.send(false);
        } else {
            lease.keep.waiting.retain(|earlier| Arc::strong_count(earlier) > 1);
            lease.keep.waiting.push(Arc::clone(&reply));
        }
        Some(reply)
    }
}
