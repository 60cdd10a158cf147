//! Runs the commits, timers, deadlines, checkpoints, cache sweeps and work on keys of all logs: in a small pool of threads, or in the caller of `run_commits` or
//! `poll_commits`.
//!
//! A log is in the queue at most once, and one thread at a time works on it. Meanwhile its appends gather, and the next commit
//! takes them all. While many logs have small commits, one thread takes them together in [rounds](super::rounds).
//!
//! The pool grows while logs are queued and no thread is free. One busy log needs a thread or two; a thousand logs get as many
//! concurrent syncs as there are threads. A thread that has long had no work ends, since an allocator keeps memory for each.
//!
//! A commit without a sync waits for a processor and not for the disk. Only a few threads make such commits at a time: more would
//! take the processors from the senders, and then find one record in each log.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, OnceLock, PoisonError, Weak};
use std::task::Waker;
use std::time::Duration;

use netchan_proto::{ChannelName, Timestamp};

use super::cache::{Evict, LogCache};
use super::deadlines::Deadlines;
use super::rounds::Rounds;
use crate::clock::{Clock, nanos};
use crate::sync::{Builder, Condvar, JoinHandle, Mutex, MutexGuard, locked};

/// A thread checks its timers at least this often, in case the clock jumped.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The pool does not shrink below this: one thread for upkeep, which can take long, and one for commits.
const KEPT_THREADS: usize = 2;
/// The shortest time between two sweeps of the cache.
const MIN_SWEEP_INTERVAL: Duration = Duration::from_millis(1);
/// Nanoseconds that the clock must go back before timers are run for it.
const BACKWARD_JUMP: i64 = 1_000_000_000;

/// The expected cost of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effort {
    /// One write to the page cache.
    Write,
    /// One small write and a sync, which it can share with other logs.
    Small,
    /// Waiting for the disk: a sync, or opening or extending a file.
    Disk,
}

/// A log as the committer sees it.
pub(crate) trait CommitTarget {
    /// Commits a group of batches, unless that is known to take more than `effort`. Says what is left to do.
    fn commit(&self, effort: Effort, now: Timestamp) -> Option<Effort>;

    /// Commits a group of each log with one sync. Says for each what is left to do.
    fn commit_round(logs: &[Arc<Self>], now: Timestamp) -> Vec<Option<Effort>>;

    /// Does what is due at `now`.
    fn on_timer(&self, timer: Timer, now: Timestamp);

    /// Does a share of the work on its keys. Says whether more is left.
    fn maintain_keys(&self) -> bool;
}

/// The time at which a log is due. A log has one timer, and one more each time that a cursor releases records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timer {
    pub(crate) when: Timestamp,
    number: u64,
}

type DeadlineHandler = Box<dyn Fn(&ChannelName, Timestamp) + Send + Sync>;
/// Returns the time until it has to run again.
type CheckpointHandler = Box<dyn Fn(Timestamp) -> Option<Duration> + Send + Sync>;

pub(crate) struct Committer<L> {
    queue: Mutex<Queue<L>>,
    work: Condvar,
    clock: Arc<dyn Clock>,
    cache: Arc<LogCache<L>>,
    sweep_interval: Duration,
    threads: Mutex<Vec<JoinHandle<()>>>,
    on_deadline: OnceLock<DeadlineHandler>,
    on_checkpoint: OnceLock<CheckpointHandler>,
}

struct Queue<L> {
    /// Threads that may still be started.
    spare_threads: usize,
    waiting_threads: usize,
    /// Logs with something to commit, by the effort that it takes. Each has the number of its arrival.
    for_write: VecDeque<(u64, Arc<L>)>,
    for_small: VecDeque<(u64, Arc<L>)>,
    for_disk: VecDeque<(u64, Arc<L>)>,
    arrivals: u64,
    rounds: Rounds,
    /// Logs with work on their keys, and whether such work was taken last.
    for_keys: VecDeque<Arc<L>>,
    was_keys_turn: bool,
    /// Further threads that may take logs from `for_write` now.
    spare_writers: usize,
    /// True if the last commit that was taken was a write. Writes and syncs take turns, so that neither starves.
    was_write: bool,
    timers: BTreeMap<Timer, Weak<L>>,
    /// Timers set before the clock went back. They run at once.
    overtaken: VecDeque<(Timer, Weak<L>)>,
    /// The latest time seen.
    latest: Option<Timestamp>,
    timers_made: u64,
    next_sweep: Option<Timestamp>,
    next_checkpoint: Option<Timestamp>,
    is_checkpointing: bool,
    deadlines: Deadlines,
    /// The threads that sweep, run a checkpoint, handle a deadline or work on keys, and how many may. The others stay free for commits.
    at_upkeep: usize,
    max_at_upkeep: usize,
    started_threads: usize,
    is_stopping: bool,
    /// The task that commits in place of threads, while it waits.
    task: Option<Waker>,
}

enum Work<L> {
    Commit(Arc<L>, Effort),
    Round(Vec<Arc<L>>),
    Timer(Arc<L>, Timer),
    Keys(Arc<L>),
    Sweep,
    Checkpoint,
    Deadline(ChannelName),
}

impl<L> Queue<L> {
    fn new() -> Queue<L> {
        Queue {
            spare_threads: 0,
            waiting_threads: 0,
            for_write: VecDeque::new(),
            for_small: VecDeque::new(),
            for_disk: VecDeque::new(),
            arrivals: 0,
            rounds: Rounds::default(),
            for_keys: VecDeque::new(),
            was_keys_turn: false,
            spare_writers: 1,
            was_write: false,
            timers: BTreeMap::new(),
            overtaken: VecDeque::new(),
            latest: None,
            timers_made: 0,
            next_sweep: None,
            next_checkpoint: None,
            is_checkpointing: false,
            deadlines: Deadlines::default(),
            at_upkeep: 0,
            max_at_upkeep: 1,
            started_threads: 1,
            is_stopping: false,
            task: None,
        }
    }

    fn take(&mut self, now: Timestamp) -> Option<Work<L>> {
        if let Some(latest) = self.latest.filter(|latest| now.plus_nanos(BACKWARD_JUMP) < *latest) {
            // Otherwise nothing would be due for as long as the clock was ahead.
            self.overtaken.extend(std::mem::take(&mut self.timers));
            self.next_sweep = self.next_sweep.map(|due| due.min(now));
            self.next_checkpoint = self.next_checkpoint.map(|due| due.min(now));
            self.deadlines.shift(now.0.saturating_sub(latest.0));
            self.latest = None;
        }
        self.latest = self.latest.max(Some(now));
        while let Some((timer, log)) = self.overtaken.pop_front() {
            if let Some(log) = log.upgrade() {
                return Some(Work::Timer(log, timer));
            }
        }
        // Timers before commits: logs that always have more to commit would delay them forever.
        while let Some(entry) = self.timers.first_entry() {
            let timer = *entry.key();
            if timer.when > now {
                break;
            }
            if let Some(log) = entry.remove().upgrade() {
                return Some(Work::Timer(log, timer));
            }
        }
        if self.checkpoint_due().is_some_and(|due| due <= now) {
            self.next_checkpoint = None;
            self.is_checkpointing = true;
            self.at_upkeep += 1;
            return Some(Work::Checkpoint);
        }
        // Keys take turns with the rest, since a single thread may always have commits, and a large index takes long to build.
        let keys = if std::mem::take(&mut self.was_keys_turn) { None } else { self.take_keys() };
        keys.or_else(|| self.take_commit()).or_else(|| self.take_upkeep(now)).or_else(|| self.take_keys())
    }

    fn checkpoint_due(&self) -> Option<Timestamp> {
        self.next_checkpoint.filter(|_| !self.is_checkpointing && !self.is_stopping)
    }

    fn has_keys(&self) -> bool {
        !self.for_keys.is_empty() && self.at_upkeep < self.max_at_upkeep && !self.is_stopping
    }

    fn take_keys(&mut self) -> Option<Work<L>> {
        if !self.has_keys() {
            return None;
        }
        let log = self.for_keys.pop_front()?;
        self.at_upkeep += 1;
        self.was_keys_turn = true;
        Some(Work::Keys(log))
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        self.deadlines.first().filter(|_| self.at_upkeep < self.max_at_upkeep && !self.is_stopping)
    }

    fn has_deadline(&self, now: Timestamp) -> bool {
        self.next_deadline().is_some_and(|due| due <= now)
    }

    fn take_upkeep(&mut self, now: Timestamp) -> Option<Work<L>> {
        let work = match self.next_sweep.take_if(|due| *due <= now) {
            Some(_) => Work::Sweep,
            None if self.has_deadline(now) => Work::Deadline(self.deadlines.pop()?),
            None => return None,
        };
        self.at_upkeep += 1;
        Some(work)
    }

    fn take_commit(&mut self) -> Option<Work<L>> {
        let first = |logs: &VecDeque<(u64, Arc<L>)>| logs.front().map_or(u64::MAX, |(arrival, _)| *arrival);
        let effort = if self.has_write() && !(self.was_write && self.has_sync()) {
            Effort::Write
        } else if self.has_small() && first(&self.for_small) < first(&self.for_disk) {
            Effort::Small
        } else {
            Effort::Disk
        };
        if effort == Effort::Small
            && let Some(count) = self.rounds.begin(self.for_small.len())
        {
            self.was_write = false;
            return Some(Work::Round(self.for_small.drain(..count).map(|(_, log)| log).collect()));
        }
        let (_, log) = self.logs(effort).pop_front()?;
        self.was_write = effort == Effort::Write;
        self.spare_writers -= usize::from(self.was_write);
        self.rounds.alone += usize::from(effort == Effort::Small);
        Some(Work::Commit(log, effort))
    }

    fn logs(&mut self, effort: Effort) -> &mut VecDeque<(u64, Arc<L>)> {
        match effort {
            Effort::Write => &mut self.for_write,
            Effort::Small => &mut self.for_small,
            Effort::Disk => &mut self.for_disk,
        }
    }

    fn push(&mut self, log: Arc<L>, effort: Effort) {
        self.arrivals += 1;
        let arrival = self.arrivals;
        self.logs(effort).push_back((arrival, log));
    }

    fn has_small(&self) -> bool {
        self.rounds.may_begin(self.for_small.len())
    }

    fn has_sync(&self) -> bool {
        self.has_small() || !self.for_disk.is_empty()
    }

    fn has_write(&self) -> bool {
        self.spare_writers > 0 && !self.for_write.is_empty()
    }

    /// Returns whether one more thread would find something to commit.
    fn has_commit(&self) -> bool {
        self.has_write() || self.has_sync()
    }

    /// The time of the next timer, sweep, checkpoint or deadline.
    fn due(&self) -> Option<Timestamp> {
        let timer = self.timers.first_key_value().map(|(timer, _)| timer.when);
        [timer, self.next_sweep, self.checkpoint_due(), self.next_deadline()].into_iter().flatten().min()
    }
}

impl<L: CommitTarget + Evict> Committer<L> {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        cache: Arc<LogCache<L>>,
        idle_after: Duration,
        round_limit: usize,
    ) -> Arc<Committer<L>> {
        Arc::new(Committer {
            queue: Mutex::new(Queue { rounds: Rounds::with_limit(round_limit), ..Queue::new() }),
            work: Condvar::new(),
            clock,
            cache,
            sweep_interval: idle_after.max(MIN_SWEEP_INTERVAL),
            threads: Mutex::default(),
            on_deadline: OnceLock::new(),
            on_checkpoint: OnceLock::new(),
        })
    }

    /// Adds a log that has something to commit. The log sees to it that it is queued once. After [`stop`](Self::stop) this does
    /// nothing: closing a log commits what is left.
    pub(crate) fn schedule(&self, log: Arc<L>, effort: Effort) {
        let mut queue = locked(&self.queue);
        if queue.is_stopping {
            return;
        }
        // Otherwise a thread is on its way already, and calls the next one.
        let had_commit = queue.has_commit();
        queue.push(log, effort);
        if !had_commit && queue.has_commit() {
            self.notify(queue);
        }
    }

    /// Adds a log that has work on its keys. The log sees to it that it is queued once.
    pub(crate) fn schedule_keys(&self, log: Arc<L>) {
        let mut queue = locked(&self.queue);
        if !queue.is_stopping {
            queue.for_keys.push_back(log);
            self.notify(queue);
        }
    }

    /// Schedules a sweep of the cache, unless there is one already.
    pub(crate) fn sweep_later(&self, now: Timestamp) {
        let mut queue = locked(&self.queue);
        if queue.next_sweep.is_none() {
            queue.next_sweep = Some(now.plus_nanos(nanos(self.sweep_interval)));
            self.notify(queue);
        }
    }

    /// Sets a timer for `log`, in place of `replaced`.
    pub(crate) fn set_timer(&self, when: Timestamp, replaced: Option<Timer>, log: &Arc<L>) -> Timer {
        let mut queue = locked(&self.queue);
        if let Some(timer) = replaced {
            queue.timers.remove(&timer);
            queue.overtaken.retain(|(overtaken, _)| *overtaken != timer);
        }
        queue.timers_made += 1;
        let timer = Timer { when, number: queue.timers_made };
        queue.timers.insert(timer, Arc::downgrade(log));
        let is_first = queue.timers.first_key_value().is_some_and(|(first, _)| *first == timer);
        if is_first {
            self.notify(queue);
        }
        timer
    }

    /// Sets the handler of all deadlines, once. Without one, they pass without effect.
    pub(crate) fn on_deadline(&self, handler: impl Fn(&ChannelName, Timestamp) + Send + Sync + 'static) {
        self.on_deadline.get_or_init(|| Box::new(handler));
    }

    /// Sets what runs when a checkpoint is due, once.
    pub(crate) fn on_checkpoint(
        &self,
        handler: impl Fn(Timestamp) -> Option<Duration> + Send + Sync + 'static,
    ) {
        self.on_checkpoint.get_or_init(|| Box::new(handler));
    }

    /// Has that handler run `after` this time, unless it runs sooner.
    pub(crate) fn checkpoint_in(&self, now: Timestamp, after: Option<Duration>) {
        let Some(due) = after.map(|after| now.plus_nanos(nanos(after))) else { return };
        let mut queue = locked(&self.queue);
        if queue.next_checkpoint.is_none_or(|next| due < next) {
            queue.next_checkpoint = Some(due);
            self.notify(queue);
        }
    }

    pub(crate) fn remove_deadline(&self, name: &ChannelName) {
        locked(&self.queue).deadlines.remove(name);
    }

    /// Replaces a channel's deadline.
    pub(crate) fn set_deadline(&self, name: &ChannelName, now: Timestamp, after: Duration) {
        let mut queue = locked(&self.queue);
        let before = queue.due();
        queue.deadlines.set(name, now.plus_nanos(nanos(after)));
        if queue.due() != before {
            self.notify(queue);
        }
    }

    /// Wakes the task, or a thread.
    fn notify(&self, mut queue: MutexGuard<'_, Queue<L>>) {
        let task = queue.task.take();
        drop(queue);
        task.map_or_else(|| self.work.notify_one(), Waker::wake);
    }

    #[cfg(test)]
    pub(crate) fn timers(&self) -> usize {
        locked(&self.queue).timers.len()
    }

    /// Does everything that is due at `now` in the caller's thread. Says whether there was anything.
    pub(crate) fn run_due(&self, now: Timestamp) -> bool {
        let mut did_work = false;
        loop {
            let work = locked(&self.queue).take(now);
            match work {
                Some(work) => self.work_on(work, now),
                None => return did_work,
            }
            did_work = true;
        }
    }

    /// See [`Store::poll_commits`](crate::Store::poll_commits).
    pub(crate) fn poll_due(&self, waker: &Waker) -> Option<Duration> {
        let now = self.clock.now();
        let mut queue = locked(&self.queue);
        let Some(work) = queue.take(now) else {
            queue.task = Some(waker.clone());
            return queue.due().map(|due| Duration::from_nanos(due.0.abs_diff(now.0)));
        };
        drop(queue);
        self.work_on(work, now);
        waker.wake_by_ref();
        None
    }

    fn work_on(&self, work: Work<L>, now: Timestamp) {
        match work {
            Work::Commit(log, effort) => {
                // A commit runs the wakers of a program. If one panics, the other logs must still get their turn.
                let left = catch_unwind(AssertUnwindSafe(|| log.commit(effort, now)));
                let mut queue = locked(&self.queue);
                queue.spare_writers += usize::from(effort == Effort::Write);
                queue.rounds.alone -= usize::from(effort == Effort::Small);
                match left {
                    Ok(Some(effort)) => queue.push(log, effort),
                    Ok(None) => {}
                    Err(panic) => {
                        self.work.notify_one();
                        resume_unwind(panic);
                    }
                }
            }
            Work::Round(logs) => {
                let left = catch_unwind(AssertUnwindSafe(|| L::commit_round(&logs, now)));
                let left = left.unwrap_or_else(|_| vec![Some(Effort::Disk); logs.len()]);
                let mut queue = locked(&self.queue);
                queue.rounds.running -= 1;
                for (log, effort) in logs.iter().zip(left) {
                    effort.into_iter().for_each(|effort| queue.push(Arc::clone(log), effort));
                }
            }
            Work::Checkpoint => {
                let due_in = self.on_checkpoint.get().and_then(|handler| handler(now));
                self.checkpoint_in(now, due_in);
                let mut queue = locked(&self.queue);
                queue.is_checkpointing = false;
                queue.at_upkeep -= 1;
            }
            Work::Timer(log, timer) => log.on_timer(timer, now),
            Work::Keys(log) => {
                let has_more = log.maintain_keys();
                let mut queue = locked(&self.queue);
                queue.at_upkeep -= 1;
                if has_more && !queue.is_stopping {
                    queue.for_keys.push_back(log);
                }
            }
            Work::Deadline(name) => {
                self.on_deadline.get().inspect(|handler| handler(&name, now));
                locked(&self.queue).at_upkeep -= 1;
            }
            Work::Sweep => {
                self.cache.sweep();
                locked(&self.queue).at_upkeep -= 1;
                if !self.cache.is_empty() {
                    self.sweep_later(now);
                }
            }
        }
    }

    /// Tells the threads to end once the queue is empty.
    pub(crate) fn stop(&self) {
        let mut queue = locked(&self.queue);
        queue.is_stopping = true;
        // A log refers to its committer, so one that stayed here would never be freed. It is dropped after the lock.
        let _logs = std::mem::take(&mut queue.for_keys);
        drop(queue);
        self.work.notify_all();
    }

    /// Waits for the threads to end. Without threads, drops what is queued.
    pub(crate) fn join(&self) {
        loop {
            let threads = std::mem::take(&mut *locked(&self.threads));
            if threads.is_empty() {
                break;
            }
            for thread in threads {
                // A panicked thread leaves its logs as they are. The last thing it did may have been to start another.
                let _ = thread.join();
            }
        }
        let mut queue = locked(&self.queue);
        queue.for_write.clear();
        queue.for_small.clear();
        queue.for_disk.clear();
    }
}

impl<L: CommitTarget + Evict + Send + Sync + 'static> Committer<L> {
    /// Starts the first thread. Up to `threads` follow as they are needed.
    pub(crate) fn start(self: &Arc<Self>, threads: usize) -> std::io::Result<()> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let mut queue = locked(&self.queue);
        queue.spare_threads = threads.saturating_sub(1);
        queue.max_at_upkeep = threads.div_ceil(2);
        queue.spare_writers = processors.div_ceil(2);
        drop(queue);
        self.start_thread()
    }

    fn start_thread(self: &Arc<Self>) -> std::io::Result<()> {
        let mut threads = locked(&self.threads);
        #[cfg(not(loom))]
        threads.retain(|thread| !thread.is_finished());
        let committer = Arc::clone(self);
        let name = format!("netchan-commit-{}", threads.len());
        threads.push(Builder::new().name(name).spawn(move || committer.run())?);
        Ok(())
    }

    /// Wakes or starts one more thread, if there is something for it to do. Only a running thread starts others, so one must stay
    /// out of upkeep, which can take long.
    fn call_next(self: &Arc<Self>, mut queue: MutexGuard<'_, Queue<L>>, now: Timestamp) {
        if queue.waiting_threads > 0 && (queue.has_commit() || queue.has_deadline(now) || queue.has_keys()) {
            drop(queue);
            return self.work.notify_one();
        }
        let is_needed = queue.has_commit() || queue.at_upkeep >= queue.started_threads;
        if !is_needed || queue.spare_threads == 0 || queue.is_stopping {
            return;
        }
        queue.spare_threads -= 1;
        queue.started_threads += 1;
        drop(queue);
        if let Err(error) = self.start_thread() {
            tracing::warn!(%error, "cannot start another commit thread; continuing with those there are");
        }
    }

    fn run(self: &Arc<Self>) {
        let mut worked_at = self.clock.now();
        let mut queue = locked(&self.queue);
        loop {
            let now = self.clock.now();
            worked_at = worked_at.min(now); // the clock may have been set back
            if let Some(work) = queue.take(now) {
                worked_at = now;
                self.call_next(queue, now);
                self.work_on(work, now);
                queue = locked(&self.queue);
                continue;
            }
            if queue.is_stopping {
                return;
            }
            let is_spare = queue.waiting_threads > 0 && queue.started_threads > KEPT_THREADS;
            if is_spare && now.since(worked_at) >= self.sweep_interval.max(MAX_WAIT) {
                queue.started_threads -= 1;
                queue.spare_threads += 1;
                // This may be the only thread that was told of the next timer.
                return self.notify(queue);
            }
            queue.waiting_threads += 1;
            let looks_again = is_spare.then(|| now.plus_nanos(nanos(MAX_WAIT)));
            queue = match queue.due().or(looks_again) {
                None => self.work.wait(queue).unwrap_or_else(PoisonError::into_inner),
                Some(due) => {
                    let nanos = due.0.saturating_sub(now.0);
                    let wait = Duration::from_nanos(u64::try_from(nanos).unwrap_or(0)).min(MAX_WAIT);
                    self.work.wait_timeout(queue, wait).unwrap_or_else(PoisonError::into_inner).0
                }
            };
            queue.waiting_threads -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(spare_writers: usize) -> String {
        let mut queue = Queue { spare_writers, ..Queue::new() };
        "abc".chars().for_each(|log| queue.push(Arc::new(log), Effort::Write));
        for (log, effort) in [('X', Effort::Disk), ('Y', Effort::Small), ('Z', Effort::Disk)] {
            queue.push(Arc::new(log), effort);
        }
        let next = || match queue.take(Timestamp(0))? {
            Work::Commit(log, _) => Some(*log),
            _ => None,
        };
        let taken = std::iter::from_fn(next).collect();
        assert!(!queue.has_commit());
        taken
    }

    #[test]
    fn writes_and_syncs_take_turns() {
        assert_eq!(taken(3), "aXbYcZ");
    }

    #[test]
    fn writes_wait_for_a_writer_without_holding_up_syncs() {
        assert_eq!(taken(1), "aXYZ");
    }
}
