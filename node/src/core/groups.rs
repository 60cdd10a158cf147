//! The groups of workers of this node's channels: who works on what, who waits for an answer, and what is stored of that.
//!
//! The rules are those of [`netchan_proto::groups`]. The streams of workers and callers share a [`JobGroup`]; it exists while one
//! of them does. Its lock is never held during a disk operation.

mod call_memory;
mod callers;
mod delays;
mod lists;
mod receipts;
mod registry;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use netchan_proto::batch::known_headers::CALL;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::groups::{Answer, Assigned, Dead, Group, Moment, UNSTORED, WorkerId, WorkerOptions};
use netchan_proto::partition::key_hash;
use netchan_proto::wire::{Assign, CursorKey};
use netchan_proto::{AsRecord, Instant, NewRecord, Offset, Record, RecordRef, Timestamp};
use netchan_store::{AppendError, ChannelUse, CursorError, Cursors, GroupState, Log, Store};

pub(crate) use self::call_memory::{CallMemory, CallMemoryShare};
use self::callers::{Callers, GONE};
pub(crate) use self::callers::{Replies, size_of};
pub(crate) use self::receipts::Receipt;
pub(crate) use self::registry::Groups;
use crate::core::job_records::JobRecords;
use crate::sync::Mutex;
use crate::wake::{DriverWaker, lock};

/// Time after which it is tried again to store a job that has failed too often.
const BURY_INTERVAL: Duration = Duration::from_secs(1);

/// The group of workers and callers that name none.
pub(crate) const DEFAULT_GROUP: &str = "workers";

/// The last loss in each group of a worker that had jobs, and may come back.
type LostWorkers = Mutex<BTreeMap<CursorKey, LostWorker>>;

#[derive(Clone, Copy, Debug)]
struct LostWorker {
    at: Instant,
    kept_until: Instant,
}

/// A group of workers, and those who wait for its answers.
#[derive(Debug)]
pub(crate) struct JobGroup {
    key: CursorKey,
    lost: Arc<LostWorkers>,
    log: Log,
    _in_use: Option<ChannelUse>,
    cursors: Cursors,
    generation: u64,
    records: JobRecords,
    /// The log of the results, once there was one.
    results: Mutex<Option<(Log, Option<ChannelUse>)>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    group: Group,
    /// Grows with each change of what is stored.
    version: u64,
    /// The version that is stored durably.
    saved: u64,
    workers: BTreeMap<WorkerId, Waker>,
    callers: Callers,
    /// The workers know that everything in the sealed channel is done.
    is_end_told: bool,
    /// When to try again to store a job that has failed too often.
    bury_from: Instant,
    /// An operator has deleted the records before it while the group was open.
    truncated_before: Offset,
    /// The streams must begin again, for this reason.
    ended: Option<GroupEnd>,
}

/// Why the streams of a group must begin again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupEnd {
    /// The cursor was moved, deleted or taken. The jobs that its workers have are not those of the group any more.
    Moved,
    /// The log has failed, or the group could not be stored.
    Failed,
}

impl JobGroup {
    /// The channel's log.
    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    /// Its name, unless that is the usual one.
    pub(crate) fn name(&self) -> Option<&str> {
        Some(self.key.cursor.as_str()).filter(|name| *name != DEFAULT_GROUP)
    }

    /// The records of its jobs.
    pub(crate) fn records(&self) -> &JobRecords {
        &self.records
    }

    /// The log of the results, opened by `open` if it is not open. May block.
    ///
    /// The group uses that channel from then on. If it expired in a pause between two jobs, the next result would fail.
    ///
    /// # Errors
    /// Those of `open`.
    pub(crate) fn results<E>(
        &self,
        store: Option<&Store>,
        open: impl FnOnce() -> Result<Log, E>,
    ) -> Result<Log, E> {
        let mut results = lock(&self.results);
        if let Some((log, _)) = results.as_ref().filter(|(log, _)| log.poisoned().is_none()) {
            return Ok(log.clone());
        }
        let log = open()?;
        *results = Some((log.clone(), store.and_then(|store| store.begin_use(log.name()))));
        Ok(log)
    }

    /// The log of the results has failed, or was deleted: open it again next time.
    pub(crate) fn forget_results(&self) {
        *lock(&self.results) = None;
    }

    /// Whether its streams must begin again, and why.
    pub(crate) fn ended(&self) -> Option<GroupEnd> {
        lock(&self.state).ended
    }

    /// Has its streams begin again.
    fn end(&self, why: GroupEnd) {
        let mut state = lock(&self.state);
        state.ended.get_or_insert(why);
        state.callers.wake();
        let workers: Vec<Waker> = state.workers.values().cloned().collect();
        drop(state);
        workers.into_iter().for_each(Waker::wake);
    }

    fn note_truncation(&self, start: Offset) {
        let mut state = lock(&self.state);
        state.truncated_before = state.truncated_before.max(start);
        let workers: Vec<Waker> = state.workers.values().cloned().collect();
        drop(state);
        workers.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn truncated_before(&self) -> Offset {
        lock(&self.state).truncated_before
    }

    /// Changes the group, and wakes the workers for which it has something to do.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let changed = change(&mut state);
        let mut wakers = Vec::new();
        while let Some(worker) = state.group.take_woken() {
            wakers.extend(state.workers.get(&worker).cloned());
        }
        let is_done = self.log.sealed_at().is_some_and(|end| state.group.is_finished(end));
        if is_done && !state.is_end_told {
            wakers.extend(state.workers.values().cloned());
        }
        state.is_end_told = is_done;
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        changed
    }

    /// A worker joins. `None` if the group's workers distribute the jobs in another way.
    pub(crate) fn join(&self, options: WorkerOptions, assign: Assign, waker: Waker) -> Option<WorkerId> {
        self.change(|state| {
            if !state.group.set_assign(assign) {
                return None;
            }
            let worker = state.group.join(options);
            state.workers.insert(worker, waker);
            state.tell_callers(self.log.visible());
            Some(worker)
        })
    }

    /// A worker says who it is, by a random number, and is gone from its earlier connections.
    pub(crate) fn introduce(&self, worker: WorkerId, number: u64, lost: u32, now: Instant) {
        self.change(|state| {
            state.group.introduce(worker, number, lost, now);
            let State { group, workers, .. } = state;
            workers.retain(|worker, _| group.has_worker(*worker));
            state.version += 1;
            state.tell_callers(self.log.visible());
        });
    }

    /// Whether the worker is in the group. If not, it has a newer connection.
    pub(crate) fn has_worker(&self, worker: WorkerId) -> bool {
        lock(&self.state).group.has_worker(worker)
    }

    /// A worker gets no more jobs.
    pub(crate) fn drain(&self, worker: WorkerId) {
        self.change(|state| state.group.drain(worker));
    }

    /// A worker is gone. `may_return`: its connection is lost.
    pub(crate) fn leave(&self, worker: WorkerId, may_return: bool, now: Instant) {
        self.change(|state| {
            state.workers.remove(&worker);
            state.group.leave(worker, may_return, now);
            if let Some(at) = state.group.lost_at(now) {
                let lost = LostWorker { at, kept_until: state.group.kept_until() };
                lock(&self.lost).insert(self.key.clone(), lost);
            }
            state.version += 1;
            state.tell_callers(self.log.visible());
            if state.workers.is_empty() {
                // Their callers learn it now. The next worker stores those that are to be stored.
                let dead: Vec<Dead> = std::iter::from_fn(|| state.take_dead()).collect();
                dead.into_iter().for_each(|dead| state.group.not_buried(dead));
            } else if state.group.has_dead() {
                state.workers.values().for_each(Waker::wake_by_ref); // one of them stores it
            }
        });
    }

    /// The node stops. Returns whether the group has to be [saved](Self::save) for that.
    pub(crate) fn stop(&self) -> bool {
        let mut state = lock(&self.state);
        let is_new = state.group.stop();
        state.version += u64::from(is_new);
        is_new
    }

    /// A caller begins. Its messages are to be taken from the mailbox.
    pub(crate) fn add_caller(&self, driver: &Arc<DriverWaker>) -> (u64, Arc<Replies>) {
        let mut state = lock(&self.state);
        let workers = state.workers.len();
        state.callers.add(driver, workers, self.log.visible())
    }

    /// A caller is gone, and its calls that are not stored with it.
    pub(crate) fn remove_caller(&self, caller: u64) {
        self.change(|state| {
            for job in state.callers.remove(caller) {
                state.group.cancel(job);
            }
        });
    }

    /// Has workers work on `record` for a caller, which knows it by the record's offset. Stores it in the channel, if it is to
    /// survive.
    ///
    /// # Errors
    /// Why it cannot be stored. Nothing was done.
    pub(crate) fn call(&self, caller: u64, record: Record, is_stored: bool) -> Result<(), AppendError> {
        let number = record.offset.0;
        let headers = is_stored.then(|| stored_headers(&record));
        self.change(|state| {
            if is_stored && state.callers.is_superseded(caller, &record) {
                return Ok(());
            }
            if let Some(headers) = &headers {
                let job = RecordRef { headers: headers.as_record().headers, ..record.as_ref() };
                // Under the lock: no worker can answer before the caller is known.
                let offset = self.log.append(&job)?;
                state.callers.wait(caller, number, offset.0, None);
            } else {
                let job = state.group.call(record.key().map(|key| key_hash(key)));
                state.callers.wait(caller, number, job, Some(record));
            }
            Ok(())
        })
    }

    /// The caller with this random number has lost so many streams before `caller`. Those store no more calls.
    pub(crate) fn take_over(&self, number: u64, lost: u32, caller: u64) {
        lock(&self.state).callers.take_over(number, lost, caller);
    }

    /// Has the outcome of the stored job sent to `caller`, which has sent it as `call`. `false`: the job is finished.
    pub(crate) fn wait_for(&self, caller: u64, call: &Record, job: Offset) -> bool {
        let mut state = lock(&self.state);
        let is_open = !state.group.has_finished(job);
        if is_open && !state.callers.is_superseded(caller, call) {
            state.callers.wait(caller, call.offset.0, job.0, None);
        }
        is_open
    }

    /// A caller no longer waits for its job `number`. `false`: it did not, or has an answer.
    pub(crate) fn cancel(&self, caller: u64, number: u64) -> bool {
        self.change(|state| {
            let job = state.callers.cancel(caller, number);
            job.inspect(|job| state.group.cancel(*job)).is_some()
        })
    }

    /// A caller has the result of its job `number`.
    pub(crate) fn confirm(&self, caller: u64, number: u64) {
        lock(&self.state).callers.confirm(caller, number);
    }

    /// Returns true if a caller wants the result of one of these stored jobs.
    pub(crate) fn is_called(&self, jobs: Range<u64>) -> bool {
        lock(&self.state).callers.wants(jobs)
    }

    /// Encodes the calls that `worker` gets next, which are not stored.
    pub(crate) fn take_calls(&self, worker: WorkerId, now: Instant, bytes: usize, messages: &mut Vec<u8>) {
        self.change(|state| {
            while messages.len() < bytes
                && let Some(job) = state.group.take_call(worker, now)
            {
                state.encode_call(job, messages);
            }
        });
    }

    /// The jobs that `worker` gets next, up to `at_most`. [Save](Self::save) the group before it gets them.
    pub(crate) fn take(&self, worker: WorkerId, now: Instant, at_most: usize) -> Vec<Assigned> {
        let end = self.log.visible();
        self.change(|state| {
            let mut jobs = Vec::new();
            state.group.take(worker, end, now, at_most, &mut jobs);
            state.tell_callers(end);
            if !jobs.is_empty() {
                state.version += 1;
            }
            jobs
        })
    }

    /// Jobs that `worker` was to get are not sent to it.
    pub(crate) fn put_back(&self, worker: WorkerId, jobs: impl IntoIterator<Item = Assigned>) {
        self.change(|state| {
            state.version += 1;
            jobs.into_iter().for_each(|job| state.group.put_back(worker, job.number));
        });
    }

    /// A job that `worker` was to get is due later.
    pub(crate) fn postpone(
        &self,
        worker: WorkerId,
        number: u64,
        due: Timestamp,
        now: Instant,
        steady: Timestamp,
    ) {
        self.change(|state| {
            state.version += 1;
            state.group.postpone(worker, number, due, now, steady);
        });
    }

    /// Makes the jobs ready whose time has come.
    pub(crate) fn release_due(&self, now: Instant, steady: Timestamp) {
        self.change(|state| state.group.release_due(now, steady));
    }

    /// The jobs of `worker` may run for this time after it is lost or the node has restarted.
    pub(crate) fn set_keep(&self, worker: WorkerId, time: Duration) {
        self.change(|state| {
            state.group.set_keep(worker, time);
            state.version += 1;
        });
    }

    /// Makes this attempt the last one.
    pub(crate) fn reject(&self, worker: WorkerId, number: u64, attempt: u32) {
        lock(&self.state).group.reject(worker, number, attempt);
    }

    /// How many of the earlier attempts at a job have not failed.
    pub(crate) fn excused(&self, job: Assigned) -> u32 {
        // Most jobs have no earlier one, and are spared the lock.
        if job.attempt > 1 { lock(&self.state).group.excused(job.number) } else { 0 }
    }

    /// Encodes a job that is not stored.
    pub(crate) fn encode_call(&self, job: Assigned, messages: &mut Vec<u8>) {
        lock(&self.state).encode_call(job, messages);
    }

    /// A worker's answers. `each` gets each job's number, and whether its answer came in time.
    pub(crate) fn answer(
        &self,
        worker: WorkerId,
        answers: impl IntoIterator<Item = (Assigned, Answer)>,
        now: Instant,
        mut each: impl FnMut(u64, bool),
    ) {
        self.change(|State { group, version, callers, .. }| {
            group.answer_all(worker, answers, now, |number, accepted| {
                *version += u64::from(accepted.is_some() && number < UNSTORED);
                if accepted == Some(&Answer::Done) {
                    callers.done(number);
                }
                each(number, accepted.is_some());
            });
        });
    }

    /// A worker's result of this attempt is stored or confirmed, and its job done. `false` if it comes too late.
    pub(crate) fn stored(&self, worker: WorkerId, attempt: u32, result: Record, now: Instant) -> bool {
        self.change(|state| {
            if !state.group.stored(worker, result.offset.0, attempt, now) {
                return false;
            }
            state.version += 1;
            state.callers.deliver(result); // one may have come back meanwhile
            true
        })
    }

    /// Gives a worker's result to the caller that waits for it. Returns its attempt, and the caller's receipt if one is to be
    /// awaited. `None` if the result needs no home: its job is in memory, or it comes too late.
    pub(crate) fn deliver(
        &self,
        worker: WorkerId,
        result: &Record,
        now: Instant,
    ) -> Option<(u32, Option<Receipt>)> {
        let number = result.offset.0;
        let mut state = lock(&self.state);
        if number < UNSTORED {
            let attempt = state.group.answered(worker, number, now)?;
            state.version += 1;
            return Some((attempt, state.callers.deliver_with_receipt(result.clone())));
        }
        if state.group.holds(worker, number) {
            state.callers.deliver(result.clone());
        }
        None
    }

    /// The record of a job is gone: nobody can work on it.
    pub(crate) fn gone(&self, worker: WorkerId, number: u64, now: Instant) {
        self.change(|state| {
            state.callers.refuse(number, GONE);
            state.group.answer(worker, number, 0, Answer::Done, now);
            state.version += 1;
        });
    }

    /// The jobs that `worker` was to get at `then` are on their way only now.
    pub(crate) fn begin_leases(&self, worker: WorkerId, then: Instant, now: Instant) {
        lock(&self.state).group.begin_leases(worker, then, now);
    }

    /// Whether `worker` cannot take jobs for now.
    pub(crate) fn set_busy(&self, worker: WorkerId, is_busy: bool) {
        self.change(|state| state.group.set_busy(worker, is_busy));
    }

    pub(crate) fn set_round_trip(&self, worker: WorkerId, round_trip: std::time::Duration) {
        self.change(|state| state.group.set_round_trip(worker, round_trip));
    }

    /// The worker works on another number of jobs at the same time.
    pub(crate) fn set_room(&self, worker: WorkerId, room: u64) {
        self.change(|state| state.group.set_room(worker, room));
    }

    /// The worker still works on a job, which it may have got on a connection that was lost, as this attempt. `false`: it does not have
    /// the job any more.
    pub(crate) fn working(&self, worker: WorkerId, number: u64, attempt: u32, now: Instant) -> bool {
        lock(&self.state).group.working(worker, number, attempt, now)
    }

    /// Renews the lease of a job that a worker has begun, or that `waits` in it. Returns whether the group has to be
    /// [saved](Self::save) for that.
    pub(crate) fn renew(&self, worker: WorkerId, number: u64, waits: bool, now: Instant) -> bool {
        let mut state = lock(&self.state);
        let waited = state.group.is_waiting(number);
        if waits {
            state.group.waiting(worker, number, now);
        } else {
            state.group.working(worker, number, 0, now);
        }
        let has_changed = number < UNSTORED && state.group.is_waiting(number) != waited;
        state.version += u64::from(has_changed);
        has_changed
    }

    /// Takes jobs from a worker that did not answer in time, and hands those out again whose delay is over.
    pub(crate) fn handle_timeout(&self, worker: WorkerId, now: Instant) {
        if self.deadline(worker).is_some_and(|deadline| deadline <= now) {
            self.change(|state| state.group.handle_timeout(worker, now));
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) for `worker`.
    pub(crate) fn deadline(&self, worker: WorkerId) -> Option<Instant> {
        lock(&self.state).group.deadline(worker)
    }

    /// When to store a job that has failed too often, if there is one.
    pub(crate) fn bury_from(&self) -> Option<Instant> {
        let state = lock(&self.state);
        state.group.has_dead().then_some(state.bury_from)
    }

    /// The next job that has failed too often, to be stored elsewhere.
    pub(crate) fn take_dead(&self) -> Option<Dead> {
        lock(&self.state).take_dead()
    }

    /// A dead job is stored elsewhere, or that is to be tried again later.
    pub(crate) fn buried(&self, dead: Dead, is_stored: bool, now: Instant) {
        self.change(|state| {
            if is_stored {
                state.group.buried(dead.number);
                state.version += 1;
            } else {
                state.group.not_buried(dead);
                state.bury_from = now.plus(BURY_INTERVAL);
            }
        });
    }

    /// By key: where to read the keys of the next records, if they are wanted.
    pub(crate) fn wants_keys(&self) -> Option<Offset> {
        lock(&self.state).group.wants_keys().filter(|from| *from < self.log.visible())
    }

    /// By key: adds records up to `end`.
    pub(crate) fn add_keys(&self, keys: Vec<(Offset, Option<u64>)>, end: Offset) {
        self.change(|state| state.group.add(keys, end));
    }

    /// The records before `first` are gone. Returns the first of them that nobody has finished.
    pub(crate) fn skip_to(&self, first: Offset) -> Option<Offset> {
        self.change(|state| {
            state.version += 1;
            state.callers.refuse_before(first);
            state.group.skip_to(first)
        })
    }

    /// Whether the channel is sealed, and everything in it is done, durably.
    pub(crate) fn is_finished(&self) -> bool {
        let state = lock(&self.state);
        let is_done = |end| state.group.is_finished(end) && state.saved == state.version;
        self.log.sealed_at().is_some_and(is_done)
    }

    /// Whether the channel is sealed, and everything in it is done, also if that is not stored yet.
    pub(crate) fn is_done(&self) -> bool {
        self.log.sealed_at().is_some_and(|end| lock(&self.state).group.is_finished(end))
    }

    /// Whether `worker` may hold another job.
    pub(crate) fn has_room(&self, worker: WorkerId) -> bool {
        lock(&self.state).group.has_room(worker)
    }

    /// Whether `worker` holds a job.
    pub(crate) fn holds_any(&self, worker: WorkerId) -> bool {
        lock(&self.state).group.holds_any(worker)
    }

    /// Whether `worker` would get jobs, or others would, if the log ends at `end`.
    pub(crate) fn has_jobs(&self, worker: WorkerId, end: Offset) -> bool {
        lock(&self.state).group.has_jobs(worker, end)
    }

    /// Whether a job has failed too often, and is to be stored elsewhere now.
    pub(crate) fn has_dead(&self, now: Instant) -> bool {
        self.bury_from().is_some_and(|from| from <= now)
    }

    /// The end of what was handed out, or looked at.
    pub(crate) fn next(&self) -> Offset {
        lock(&self.state).group.next()
    }

    /// Makes all changes so far durable. Blocks.
    ///
    /// # Errors
    /// As [`Cursors::save_group`]. If the cursor was moved or taken, the group has ended.
    pub(crate) fn save(&self, now: Instant, moment: Moment) -> Result<(), CursorError> {
        let mut version = 0;
        {
            let state = lock(&self.state);
            if state.saved == state.version {
                return Ok(());
            }
        }
        let saved = self.cursors.save_group(&self.log, &self.key, self.generation, moment.wall, || {
            let state = lock(&self.state);
            version = state.version;
            let group = &state.group;
            GroupState { position: group.position(), next: group.next(), state: group.save(now, moment) }
        });
        if let Err(error) = &saved {
            let has_failed = matches!(error, CursorError::Log(_) | CursorError::Store(_));
            self.end(if has_failed { GroupEnd::Failed } else { GroupEnd::Moved });
            return saved;
        }
        let mut state = lock(&self.state);
        state.saved = state.saved.max(version);
        // The streams end then.
        let is_done = self.log.sealed_at().is_some_and(|end| state.group.is_finished(end));
        let wakers: Vec<_> = if is_done { state.workers.values().cloned().collect() } else { Vec::new() };
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        saved
    }
}

/// The headers with which a call is stored. Readers of the channel could take its result if they saw the caller's random number.
fn stored_headers(call: &Record) -> NewRecord {
    let mut id = call.headers().call();
    call.headers().fold(NewRecord::default(), |stored, (name, value)| match id.take_if(|_| name == CALL) {
        Some(id) => stored.header(CALL, id.concealed()),
        None => stored.header(name, value),
    })
}

impl State {
    /// Tells the callers how many workers there are, and where the log ends, if they do not know.
    fn tell_callers(&mut self, end: Offset) {
        self.callers.tell(self.workers.len(), end);
    }

    /// The next stored job that has failed too often. Callers that wait for it, or for one in memory before it, are told why.
    fn take_dead(&mut self) -> Option<Dead> {
        loop {
            let dead = self.group.take_dead()?;
            self.callers.refuse(dead.number, &dead.reason);
            if dead.number < UNSTORED {
                return Some(dead);
            }
            self.group.buried(dead.number);
        }
    }

    fn encode_call(&self, job: Assigned, messages: &mut Vec<u8>) {
        // Cancelled since it was assigned: its worker never sees it.
        if let Some(record) = self.callers.record(job.number) {
            let record_ref: RecordRef<'_> = record.as_ref();
            JobMessage::put_job(job, self.group.excused(job.number), record.timestamp, &record_ref, messages);
        }
    }
}
