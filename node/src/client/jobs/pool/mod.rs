//! A worker of many logs: the partitions of a channel, the channels of a pattern, or those of all members.
//!
//! Each log has a stream and a [`WorkQueue`] of its own, like a worker of one channel. [`Pool`] gives their jobs to the program in
//! turns. A [`link`] is a connection with such streams, and [`logs`] decides which log is worked on over which link.

mod gathering;
pub(crate) mod link;
mod log_worker;
pub(crate) mod logs;
pub(crate) mod selection;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use netchan_proto::Instant;
use netchan_proto::wire::Assign;

use super::worker::share::{Demand, Offer};
use super::worker::{IDLE_TIME, TakenJob, WorkQueue};
use super::{Closing, HoldsJobs};
use crate::error::Error;
use crate::sync::Mutex;
use crate::wake::lock;

/// What the handles of a worker of many logs share with its driver. Its lock is taken before that of a queue.
#[derive(Debug)]
pub(crate) struct Pool {
    assign: Assign,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The log that has given a job last is at the back.
    queues: VecDeque<Arc<WorkQueue>>,
    /// Gaps of logs that were removed.
    gaps: VecDeque<Error>,
    /// Their unfinished jobs, since it began to close.
    abandoned: usize,
    /// See [`WorkQueue::outlasted`].
    outlasted: Option<Error>,
    /// The jobs that the program has, and their keys if jobs are distributed by key.
    open: usize,
    keys: HashSet<Bytes>,
    gives_up_share: bool,
    /// Tasks that ask for a job, and those of them that are to be woken. Each wakes the next one when it stops asking.
    asking: usize,
    takers: Vec<(u64, Waker)>,
    last_taker: u64,
    /// Until when the program counts as wanting jobs. `None`: for a while from now.
    active_until: Option<Instant>,
    was_busy: bool,
    /// By key: the workers of the log that has counted them last.
    workers: u64,
    is_closing: bool,
    /// The program has closed it, and need not wait for the outcome.
    is_drained: bool,
    ended: Option<Result<(), Error>>,
    ending: Option<Waker>,
    driver: Option<Waker>,
}

/// A job that was taken from a pool. [Release](Pool::release) it when it is answered.
pub(crate) type PooledJob = (TakenJob, Arc<WorkQueue>);

impl State {
    fn take(&mut self, assign: Assign) -> Option<Result<PooledJob, Error>> {
        let mut coming = 0;
        for (index, queue) in self.queues.iter().enumerate() {
            match queue.offer(&self.keys) {
                Offer::Job(job) => {
                    let queue = self.queues.remove(index)?;
                    self.queues.push_back(Arc::clone(&queue));
                    self.keys.extend(job.record.key().filter(|_| assign == Assign::ByKey).cloned());
                    self.open += 1;
                    return Some(Ok((job, queue)));
                }
                Offer::Gap(gap) => return Some(Err(gap)),
                Offer::Coming if coming + 1 >= self.asking => return None,
                Offer::Coming => coming += 1,
                Offer::Nothing => {}
            }
        }
        None
    }
}

impl Pool {
    pub(crate) fn new(assign: Assign) -> Arc<Pool> {
        Arc::new(Pool { assign, state: Mutex::default() })
    }

    /// Asks for a job.
    pub(crate) fn asking(&self) -> Asking<'_> {
        let mut state = lock(&self.state);
        state.asking += 1;
        state.last_taker += 1;
        Asking { pool: self, id: state.last_taker, has_waited: false }
    }

    /// The program has answered a job with this key.
    pub(crate) fn release(&self, key: Option<&Bytes>) {
        self.change(|state| {
            state.open -= 1;
            if let Some(key) = key {
                state.keys.remove(key);
            }
        });
    }

    /// Notes what the program has done, and wakes the driver and the next task that waits.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        change(&mut state);
        state.active_until = None;
        let woken = [state.driver.take(), state.takers.pop().map(|(_, waker)| waker)];
        drop(state);
        woken.into_iter().flatten().for_each(Waker::wake);
    }

    /// Ready when the worker has ended. Only the last task that polled is woken.
    pub(crate) fn poll_ended(&self, waker: &Waker) -> Poll<Result<(), Error>> {
        let mut state = lock(&self.state);
        state.ending = Some(waker.clone());
        state.ended.clone().map_or(Poll::Pending, Poll::Ready)
    }

    pub(crate) fn keep_share_only_while_asking(&self) {
        lock(&self.state).gives_up_share = true;
    }

    /// Tells each queue what the program wants. Returns when that changes, unless `driver` is woken before.
    pub(crate) fn share(&self, driver: &Waker, now: Instant) -> Option<Instant> {
        let mut state = lock(&self.state);
        state.driver = Some(driver.clone());
        let has_jobs = || state.open > 0 || state.queues.iter().any(|queue| queue.is_awaited());
        let is_busy = state.asking > 0 || (self.assign != Assign::Any && !state.gives_up_share && has_jobs());
        if std::mem::replace(&mut state.was_busy, is_busy) && !is_busy {
            state.active_until = None;
        }
        let until = Some(*state.active_until.get_or_insert(now.plus(IDLE_TIME))).filter(|until| now < *until);
        let demand = Demand {
            is_active: is_busy || until.is_some(),
            asking: state.asking.div_ceil(state.queues.len().max(1)),
            keys: state.keys.len(),
            gives_up_share: state.gives_up_share,
        };
        // If other workers have emptied one log, the program is not to wait for each of the others in turn.
        if state.queues.iter().filter(|queue| queue.share(demand)).count() > 0 {
            state.queues.iter().for_each(|queue| queue.forget_turn());
        }
        // Its last answers may be settled in this turn.
        until.or((is_busy && state.asking + state.open == 0).then(|| now.plus(IDLE_TIME)))
    }

    /// Wakes a task that waits, since jobs may have come.
    pub(crate) fn wake_taker(&self) {
        let taker = lock(&self.state).takers.pop();
        taker.into_iter().for_each(|(_, waker)| waker.wake());
    }

    pub(crate) fn is_closing(&self) -> bool {
        lock(&self.state).is_closing
    }

    /// Gives out no more jobs. Tasks that ask get the outcome once all jobs are answered.
    pub(crate) fn close_by_itself(&self) {
        self.change(|state| {
            state.is_closing = true;
            state.queues.iter().for_each(|queue| queue.begin_close());
        });
    }

    fn add(&self, queue: &Arc<WorkQueue>) {
        queue.share(Demand::default());
        let mut state = lock(&self.state);
        if state.is_closing {
            queue.begin_close();
        }
        state.queues.push_front(Arc::clone(queue));
    }

    /// Removes a queue that has ended.
    fn remove(&self, queue: &Arc<WorkQueue>) {
        let mut state = lock(&self.state);
        state.queues.retain(|other| !Arc::ptr_eq(other, queue));
        if state.is_closing {
            state.abandoned += queue.unfinished();
        }
        state.outlasted = state.outlasted.take().or_else(|| queue.outlasted());
        state.gaps.extend(std::iter::from_fn(|| queue.try_take()?.err()));
    }

    /// The worker has ended. Only the first outcome counts.
    pub(crate) fn finish(&self, outcome: Result<(), Error>) {
        let mut state = lock(&self.state);
        let outcome = outcome.and(state.outlasted.take().map_or(Ok(()), Err));
        state.ended.get_or_insert(outcome.map_err(Error::for_good));
        let (takers, ending) = (std::mem::take(&mut state.takers), state.ending.take());
        drop(state);
        takers.into_iter().map(|(_, waker)| waker).chain(ending).for_each(Waker::wake);
    }
}

impl Closing for Pool {
    fn begin_close(&self) {
        lock(&self.state).is_drained = true;
        self.close_by_itself();
    }
}

impl HoldsJobs for Pool {
    fn unfinished(&self) -> usize {
        let state = lock(&self.state);
        state.abandoned + state.queues.iter().map(|queue| queue.unfinished()).sum::<usize>()
    }

    fn interrupt(&self, now: Instant, returns_at: Instant) {
        lock(&self.state).queues.iter().for_each(|queue| queue.interrupt(now, returns_at));
    }
}

/// A task that waits for a job.
pub(crate) struct Asking<'a> {
    pool: &'a Pool,
    id: u64,
    has_waited: bool,
}

impl Asking<'_> {
    /// The next job; `None` once there will be no more.
    pub(crate) fn poll_take(&mut self, waker: &Waker) -> Poll<Result<Option<PooledJob>, Error>> {
        let mut state = lock(&self.pool.state);
        if let Some(taken) = state.gaps.pop_front().map(Err).or_else(|| state.take(self.pool.assign)) {
            return Poll::Ready(taken.map(Some));
        }
        if let Some(ended) = state.ended.clone().or(state.is_drained.then_some(Ok(()))) {
            return Poll::Ready(ended.map(|()| None));
        }
        state.takers.retain(|(other, _)| *other != self.id);
        state.takers.push((self.id, waker.clone()));
        // Only once, since the driver wakes a task at each of its turns.
        let is_new = !std::mem::replace(&mut self.has_waited, true);
        let driver = state.driver.take_if(|_| is_new);
        drop(state);
        driver.into_iter().for_each(Waker::wake);
        Poll::Pending
    }
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.pool.change(|state| {
            state.asking -= 1;
            state.takers.retain(|(other, _)| *other != self.id);
        });
    }
}
