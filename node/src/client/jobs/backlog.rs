//! The end of a worker that does not follow its channel: the group has finished the jobs that the channel had at the start.
//!
//! A worker without a job cannot tell that: jobs may wait for their next attempt, or come back from another worker. So it asks the node.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::{Instant, Offset};

use super::Closing;
use super::group_query::GroupQuery;
use super::worker::{WorkQueue, WorkerRole};

/// The pause between two looks at the progress of a group, and how much each other log of the worker adds to it.
const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_PER_LOG: Duration = Duration::from_millis(2);

/// The jobs of a group before an offset.
#[derive(Debug)]
pub(super) struct Backlog {
    pub(super) query: GroupQuery,
    end: Option<Offset>,
    /// Closed when the jobs are finished, after a pause in which a gap arrives that the node has found at the same time.
    queue: Arc<WorkQueue>,
    close_at: Option<Instant>,
}

impl Backlog {
    pub(super) fn new(worker: &WorkerRole, other_logs: usize) -> Backlog {
        let pause = PAUSE + PAUSE_PER_LOG * u32::try_from(other_logs).unwrap_or(0);
        let query = GroupQuery::new(&worker.work, pause);
        Backlog { query, end: None, queue: Arc::clone(&worker.queue), close_at: None }
    }

    pub(super) fn on_opened(&mut self, end: Offset, now: Instant) {
        self.end.get_or_insert(end);
        self.query.ask_at(Some(now));
    }

    pub(super) fn on_lost(&mut self) {
        self.query.ask_at(None);
        self.close_at = None;
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.close_at.or(self.query.deadline())
    }

    pub(super) fn work(&mut self, connection: &mut Connection, now: Instant) {
        self.query.work(connection, now);
        if self.close_at.take_if(|at| *at <= now).is_some() {
            self.queue.begin_close();
        }
    }

    /// Handles the answer to its query.
    pub(super) fn on_frame(&mut self, frame: &Frame, now: Instant) {
        // After a rollback the channel may end before `end`.
        if let Some(group) = self.query.on_frame(frame, now)
            && (Some(group.position) >= self.end || (group.open, group.waiting) == (0, 0))
        {
            self.query.ask_at(None);
            self.close_at = Some(now.plus(PAUSE));
        }
    }
}
