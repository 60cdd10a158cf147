//! Jobs that the program passes on to clients, which cannot be told to stop. The node keeps them for the clients' leases (NC-WRK-130).
//!
//! It stores one time for all jobs of the worker, the longest. So clients with the same lease wait for the disk only once.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;

use super::{Answer, Settled, State, WorkQueue, wake};
use crate::wake::lock;

impl Answer {
    fn keep(&self) -> Option<Duration> {
        if let JobMessage::Keep(time) = self.message { Some(time) } else { None }
    }
}

impl State {
    fn longest_keep(&self) -> Duration {
        self.taken.values().map(|lease| lease.keep).max().unwrap_or_default()
    }

    /// Tells a new stream, on which the node keeps nothing yet.
    pub(super) fn repeat_keep(&mut self, flow: &mut MessageFlow) {
        self.stored_keep = None;
        let time = self.longest_keep();
        if !time.is_zero() {
            flow.push(&JobMessage::Keep(time));
            self.unsettled.push_back(Answer::new(JobMessage::Keep(time), None, None));
        }
    }

    /// The first `count` answers that are not settled have now taken effect.
    pub(super) fn settle_keep(&mut self, count: usize) {
        if let Some(time) = self.unsettled.range(..count).rev().find_map(Answer::keep)
            && self.unsettled.range(count..).chain(&self.answers).all(|later| later.keep().is_none())
        {
            self.stored_keep = Some(time);
        }
    }
}

impl WorkQueue {
    /// Has the node keep the job that was taken with this `id` for at least `time`. Returns a reply unless there is nothing to wait for.
    pub(crate) fn keep(&self, id: u64, time: Duration) -> Option<Arc<Settled>> {
        let mut state = lock(&self.state);
        let lease = state.taken.get_mut(&id)?;
        lease.keep = time;
        let job = lease.job;
        let longest = if state.stored_keep == Some(time) { time } else { state.longest_keep() };
        if state.stored_keep == Some(longest) {
            return None;
        }
        state.stored_keep = None;
        let settled = Arc::new(Settled::default());
        state.answers.push_back(Answer::new(
            JobMessage::Keep(longest),
            Some(job),
            Some(Arc::clone(&settled)),
        ));
        wake(state.driver.take());
        Some(settled)
    }
}
