//! The end of a worker that does not follow its channel: the group has finished the jobs that the channel had at the start.
//!
//! A worker without a job cannot tell that: jobs may wait for their next attempt, or come back from another worker. So it asks the node.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::conn::Connection;
use netchan_proto::wire::{CursorKey, Cursors, Reply, Request, StreamId};
use netchan_proto::{Instant, Offset};

use super::Closing;
use super::worker::{WorkQueue, WorkerRole};

/// The pause between two looks at the progress of a group, and how much each other log of the worker adds to it.
const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_PER_LOG: Duration = Duration::from_millis(2);

/// The jobs of a group before an offset.
#[derive(Debug)]
pub(super) struct Backlog {
    group: CursorKey,
    /// Closed when the jobs are finished.
    queue: Arc<WorkQueue>,
    pause: Duration,
    end: Option<Offset>,
    /// Where the page of groups begins that has this one.
    after: Option<CursorKey>,
    step: Step,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Idle,
    Ask(Instant),
    Asked(StreamId),
    /// The pause before this lets a gap arrive that the node has found at the same time.
    Close(Instant),
}

impl Backlog {
    pub(super) fn new(worker: &WorkerRole, other_logs: usize) -> Backlog {
        Backlog {
            group: CursorKey { channel: worker.work.name.clone(), cursor: worker.work.group.clone() },
            queue: Arc::clone(&worker.queue),
            pause: PAUSE + PAUSE_PER_LOG * u32::try_from(other_logs).unwrap_or(0),
            end: None,
            after: None,
            step: Step::Idle,
        }
    }

    pub(super) fn on_opened(&mut self, end: Offset, now: Instant) {
        self.end.get_or_insert(end);
        self.step = Step::Ask(now);
    }

    pub(super) fn on_lost(&mut self) {
        self.step = Step::Idle;
    }

    pub(super) fn request(&self) -> Option<StreamId> {
        if let Step::Asked(id) = self.step { Some(id) } else { None }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if let Step::Ask(at) | Step::Close(at) = self.step { Some(at) } else { None }
    }

    pub(super) fn work(&mut self, connection: &mut Connection, now: Instant) {
        match self.step {
            Step::Ask(at) if at <= now => {
                let groups = Cursors { channel: Some(self.group.channel.clone()), after: self.after.clone() };
                let asked = connection.request(Request::Groups(groups));
                self.step = asked.map_or(Step::Ask(now.plus(self.pause)), Step::Asked);
            }
            Step::Close(at) if at <= now => {
                self.step = Step::Idle;
                self.queue.begin_close();
            }
            _ => {}
        }
    }

    /// Handles the reply. `None`: the node cannot tell now.
    pub(super) fn on_reply(&mut self, reply: Option<&Reply>, now: Instant) {
        self.step = Step::Ask(now.plus(self.pause));
        let Some(Reply::Groups(page)) = reply else { return };
        for group in &page.groups {
            // After a rollback the channel may end before `end`.
            let is_finished = Some(group.position) >= self.end || (group.open, group.waiting) == (0, 0);
            if group.key < self.group {
                self.after = Some(group.key.clone());
            } else if group.key == self.group && is_finished {
                self.step = Step::Close(now.plus(PAUSE));
            }
        }
    }
}
