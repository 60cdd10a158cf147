//! The state of a group of workers: which jobs are open, and which worker gets which (spec/23-workers.md).
//!
//! A job is a record of the channel, numbered by its offset, or a call that is not stored, numbered from [`UNSTORED`] on. This
//! state machine knows only numbers and keys. Its owner reads the records, sends them, and stores what
//! [`saved`](Group::save) returns.
//!
//! A job's way: *ready* (or waiting for an earlier one with its key), *held* by a worker, then finished and forgotten; or ready
//! again after a failure; or *dead* after too many attempts, until its owner has [moved it away](Group::buried). If its worker's
//! connection is lost, it waits for that worker for a moment.
//!
//! Jobs that may wait for long take little memory: those behind another one are runs of numbers in `keys`, and those that are due
//! later are in the `schedule`. So the group can look past millions of them.

mod answers;
mod flow;
mod hand_out;
mod job;
mod job_map;
mod keys;
mod leases;
pub mod message;
mod moment;
mod open;
mod records;
mod saved;
mod schedule;
mod states;
mod workers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub use self::flow::MessageFlow;
use self::job::{Job, State};
use self::job_map::JobMap;
use self::keys::KeyQueues;
pub use self::leases::contact_time;
pub use self::moment::{Moment, Steady};
use self::open::{Open, OpenRecords};
pub use self::saved::RestoredAt;
use self::schedule::Schedule;
use self::workers::Workers;
pub use self::workers::{WorkerId, WorkerOptions};
use crate::types::{Instant, Offset};
use crate::wire::Assign;

/// The number of the first job that is not stored in the channel.
pub const UNSTORED: u64 = 1 << 63;
/// A number that no job has. A worker returns it to learn that the node has read its earlier messages (NC-WRK-080).
pub const PROBE: u64 = u64::MAX;
/// Another one. It stands for all jobs of a worker in [`Keep`](message::JobMessage::Keep) (NC-WRK-130).
const KEEP: u64 = u64::MAX - 1;

/// The end of the lease of a job whose result waits for the disk.
const ANSWERED: Instant = Instant(u64::MAX);
/// Why an attempt has failed whose worker did not come back.
const LOST: &str = "the worker was lost";

/// A job that a worker is to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// Its number.
    pub number: u64,
    /// How often it was handed out, with this time.
    pub attempt: u32,
}

/// What a worker says of a job that it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It is done.
    Done,
    /// It has failed, for this reason.
    Failed(String),
    /// It has failed, and is to be handed out again after this time, also if that was its last attempt.
    Later(Duration),
    /// It has not failed, and is to be handed out again after this time.
    Postponed(Duration),
    /// It was not begun.
    Returned,
}

/// A job that has failed too often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dead {
    /// Its number.
    pub number: u64,
    /// How many attempts have failed.
    pub attempts: u32,
    /// Why the last attempt failed.
    pub reason: String,
}

/// How many jobs a group has, and has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// Held by workers.
    pub held: u64,
    /// Looked at, and neither held nor finished.
    pub waiting: u64,
    /// Done, since the group began.
    pub done: u64,
    /// Failed too often, since the group began.
    pub failed: u64,
    /// The workers.
    pub workers: u64,
}

/// A group of workers.
#[derive(Debug)]
pub struct Group {
    assign: Assign,
    /// The records that are not finished, as they are stored: those before `next` are in `jobs`, `keys` or `schedule`, and there
    /// are none after `seen`.
    open: OpenRecords,
    /// The first record that is to be looked at. It is open, or not before `seen`.
    next: u64,
    /// The end of what was looked at before the group was restored.
    seen: u64,
    /// The jobs that are handed out or next in line, and all calls.
    jobs: JobMap<Job>,
    /// How many of them are not stored.
    unstored: usize,
    next_unstored: u64,
    /// The unfinished jobs of each key, in order.
    keys: KeyQueues,
    schedule: Schedule,
    /// Keys whose jobs are not handed out before a time, since a lost worker may still run one.
    fences: BTreeMap<u64, Instant>,
    /// The same for all jobs by key that were handed out before the node started.
    restart_fence: Instant,
    /// The time by which all lost workers have stopped their jobs, or come back.
    lost_until: Instant,
    delayed: BTreeSet<(Instant, u64)>,
    dead: VecDeque<Dead>,
    workers: Workers,
    done: u64,
    failed: u64,
    is_stopping: bool,
}

impl Group {
    /// A group that begins at `start`, and has finished nothing.
    #[must_use]
    pub fn new(assign: Assign, start: Offset) -> Group {
        Group {
            assign,
            open: OpenRecords::default(),
            next: start.0,
            seen: start.0,
            jobs: JobMap::default(),
            unstored: 0,
            next_unstored: UNSTORED,
            keys: KeyQueues::default(),
            schedule: Schedule::default(),
            fences: BTreeMap::new(),
            restart_fence: Instant(0),
            lost_until: Instant(0),
            delayed: BTreeSet::new(),
            dead: VecDeque::new(),
            workers: Workers::default(),
            done: 0,
            failed: 0,
            is_stopping: false,
        }
    }

    /// How jobs are distributed.
    #[must_use]
    pub fn assign(&self) -> Assign {
        self.assign
    }

    /// Changes how jobs are distributed. `false`: not while there are workers.
    pub fn set_assign(&mut self, assign: Assign) -> bool {
        if self.assign == assign || !self.workers.is_empty() {
            return self.assign == assign;
        }
        self.assign = assign;
        let calls = self.jobs_in(UNSTORED..);
        self.look_again();
        for (number, call) in calls {
            self.insert(number, call.key, call.open());
        }
        true
    }

    /// What it has to do.
    #[must_use]
    pub fn counts(&self) -> GroupCounts {
        let held = self.workers.held() as u64;
        GroupCounts {
            held,
            waiting: (self.open.len() + self.unstored as u64).saturating_sub(held),
            done: self.done,
            failed: self.failed,
            workers: self.workers.len() as u64,
        }
    }

    /// A worker joins. Jobs that wait are distributed anew.
    pub fn join(&mut self, options: WorkerOptions) -> WorkerId {
        let id = self.workers.join(options);
        self.distribute();
        id
    }

    /// A worker works on another number of jobs at the same time. While that is 0, others get those that would be its own.
    pub fn set_room(&mut self, worker: WorkerId, room: u64) {
        self.hear(worker);
        if self.workers.set_room(worker, room) {
            self.distribute();
        }
        if room > 0 {
            self.take_back(worker);
        }
    }

    /// A worker says on a new connection who it is, by a random number, and how many it has `lost` before. It can
    /// [keep](Self::working) the jobs that it has. On an earlier connection it gets no others, although that may seem to be alive.
    pub fn introduce(&mut self, worker: WorkerId, number: u64, lost: u32, now: Instant) {
        for earlier in self.workers.introduce(worker, number, lost) {
            self.leave(earlier, true, now);
        }
    }

    /// A worker gets no more jobs, and leaves once it has finished those that it has. What would be its own goes to others.
    pub fn drain(&mut self, worker: WorkerId) {
        self.hear(worker);
        self.workers.drain(worker);
        self.take_back(worker);
        self.distribute();
    }

    /// The node stops. Workers lose their jobs by that, which is no failure: those jobs are handed out again when the node is back. Returns
    /// whether this is news, which is to be [saved](Self::save).
    pub fn stop(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.is_stopping, true);
        if is_new {
            let is_held =
                |(number, job): (&u64, &Job)| matches!(job.state, State::Held { .. }).then_some(*number);
            let held: Vec<u64> = self.jobs.iter().filter_map(is_held).collect();
            held.into_iter().for_each(|number| self.note(number));
        }
        is_new
    }

    /// Adds a job that is not stored. `key` is the hash of its key. Returns its number.
    pub fn call(&mut self, key: Option<u64>) -> u64 {
        let number = self.next_unstored;
        self.next_unstored += 1;
        self.unstored += 1;
        self.insert(number, key, Open::default());
        number
    }

    /// Forgets a job that is not stored. A worker that holds it learns so from its answer.
    pub fn cancel(&mut self, number: u64) {
        if number >= UNSTORED {
            if let Some(State::Held { by, .. }) = self.jobs.get(&number).map(|job| job.state) {
                self.workers.wake(Some(by)); // it may begin the next one
            }
            self.finish(number);
        }
    }
}

#[cfg(test)]
mod tests;
