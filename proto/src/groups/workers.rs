//! The workers of a group: their room, their leases, and the jobs that are ready for each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use twox_hash::XxHash64;

use super::{ANSWERED, UNSTORED};
use crate::limits::{AHEAD_TIME, MAX_ROOM};
use crate::types::Instant;
use crate::wire::Assign;

/// A worker of a group, while it is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkerId(u64);

/// What a worker asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerOptions {
    /// Its name, by which jobs are assigned.
    pub name: String,
    /// How many jobs it works on at the same time. It holds more while it answers them quickly.
    pub room: u32,
    /// The time within which it answers a job.
    pub lease: Duration,
    /// The number of attempts after which a job that fails is dead; 0 for never.
    pub max_attempts: u32,
}

#[derive(Debug)]
pub(super) struct Worker {
    options: WorkerOptions,
    /// The hash of its name.
    seed: u64,
    /// A random number, by which it is known on other connections.
    number: Option<u64>,
    /// How many connections it had lost before this one.
    lost: u32,
    /// It may have jobs from earlier connections.
    is_returning: bool,
    /// It gets no more jobs for good.
    is_draining: bool,
    /// The jobs that it works on, by the end of their leases.
    leases: BTreeSet<(Instant, u64)>,
    /// How many of those it has answered with a result that has no home yet. They take none of its room.
    answered: usize,
    /// The jobs that it got beyond its room, in this order. They have no lease yet. Only while there are leases, or until its next
    /// [turn](Workers::begin_next).
    queued: VecDeque<u64>,
    /// How many jobs it may hold beyond its room, so that it need not wait for the next.
    ahead: u32,
    /// The part of the time until an answer that the network takes.
    round_trip: Duration,
    /// The time when it last got jobs that had waited for the store, and how long that counts.
    store_wait: (Instant, Duration),
    /// How many jobs it was woken for, and has not taken yet.
    woken: usize,
    /// The jobs that only it may get.
    ready: BTreeSet<u64>,
    /// A lease of it has ended, and it has said nothing since. It gets no jobs.
    is_silent: bool,
    /// It gets no jobs before those that are on their way have come.
    is_busy: bool,
    /// It has said that it wants no jobs for now. One that has not said anything yet may want some at once.
    is_idle: bool,
    /// A job that must run alone. While that is its own, it holds one job at a time.
    single: Option<u64>,
    /// The time for which its jobs may still run after it is lost, if it has said so.
    keep: Duration,
}

impl Worker {
    /// The jobs that it works on.
    pub(super) fn begun(&self) -> impl Iterator<Item = u64> {
        self.leases.iter().map(|(_, number)| *number)
    }

    /// The jobs that it has not begun.
    pub(super) fn queued(&self) -> impl Iterator<Item = u64> {
        self.queued.iter().copied()
    }

    pub(super) fn holds_any(&self) -> bool {
        self.held() > 0
    }

    /// Its job, if it holds exactly one.
    pub(super) fn only_job(&self) -> Option<u64> {
        if self.held() == 1 { self.begun().chain(self.queued()).next() } else { None }
    }

    /// Whether it holds a job whose lease ends then, or has not begun.
    #[cfg(test)]
    pub(super) fn has(&self, number: u64, until: Option<Instant>) -> bool {
        until.map_or_else(|| self.queued.contains(&number), |until| self.leases.contains(&(until, number)))
    }

    /// How many jobs it holds.
    fn held(&self) -> usize {
        self.leases.len() + self.queued.len()
    }

    /// The end of a lease that begins now.
    fn lease_end(&self, now: Instant) -> Instant {
        now.plus(self.options.lease)
    }

    pub(super) fn keep(&self) -> Duration {
        self.keep
    }

    /// Returns true if an attempt has failed when this worker loses the job. The worker for HTTP, which has no limit, is lost with its
    /// node, through no fault of its jobs.
    pub(super) fn counts_losses(&self) -> bool {
        self.max_attempts() > 0 && self.keep.is_zero()
    }

    pub(super) fn max_attempts(&self) -> u32 {
        self.options.max_attempts
    }

    /// The random number by which it is known on other connections.
    pub(super) fn number(&self) -> Option<u64> {
        self.number
    }

    /// Whether it may hold so many more jobs, and another one.
    fn has_room_beyond(&self, more: usize) -> bool {
        let is_free = !self.is_silent && !self.is_busy && !self.is_draining;
        let is_single =
            self.single.is_some_and(|job| self.ready.contains(&job) || self.only_job() == Some(job));
        let room = self.options.room.saturating_add(self.ahead) as usize;
        let limit = if is_single { room.min(1) } else { room + self.answered.min(MAX_ROOM as usize) };
        is_free && room > 0 && self.held() + more < limit
    }
}

#[derive(Debug, Default)]
pub(super) struct Workers {
    all: BTreeMap<WorkerId, Worker>,
    /// Those that are not silent, idle or about to leave, in the order of their names: who may own jobs, in turn and by key.
    in_turn: Vec<WorkerId>,
    /// The jobs that any worker may get, or that there is no worker for.
    ready: BTreeSet<u64>,
    /// A job may be [reserved](Self::reserve).
    has_reserved: bool,
    /// Workers to wake.
    woken: VecDeque<WorkerId>,
    /// The worker that was woken last for a job that any may get.
    last_woken: Option<WorkerId>,
    last_id: u64,
}

impl Workers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// How many jobs all workers hold.
    pub(super) fn held(&self) -> usize {
        self.all.values().map(Worker::held).sum()
    }

    pub(super) fn join(&mut self, options: WorkerOptions) -> WorkerId {
        self.last_id += 1;
        let id = WorkerId(self.last_id);
        let seed = XxHash64::oneshot(0, options.name.as_bytes());
        let (leases, queued, ready) = (BTreeSet::new(), VecDeque::new(), BTreeSet::new());
        let worker = Worker {
            options,
            seed,
            number: None,
            lost: 0,
            is_returning: false,
            is_draining: false,
            leases,
            answered: 0,
            queued,
            ahead: 0,
            round_trip: Duration::ZERO,
            store_wait: (Instant(0), Duration::ZERO),
            woken: 0,
            ready,
            is_silent: false,
            is_busy: false,
            is_idle: false,
            single: None,
            keep: Duration::ZERO,
        };
        self.all.insert(id, worker);
        self.sort();
        id
    }

    /// A worker is known by this number, and had lost so many connections. Returns those of its connections that are not the last one:
    /// this one too, if what it said comes late.
    pub(super) fn introduce(&mut self, id: WorkerId, number: u64, lost: u32) -> Vec<WorkerId> {
        if let Some(worker) = self.all.get_mut(&id) {
            (worker.number, worker.lost, worker.is_returning) = (Some(number), lost, true);
        }
        let its = || self.all.iter().filter(|(_, it)| it.number == Some(number));
        let last = its().map(|(other, it)| (it.lost, *other)).max();
        its().map(|(other, _)| *other).filter(|other| last.is_some_and(|(_, last)| last != *other)).collect()
    }

    /// The worker gets no more jobs, and none is its own.
    pub(super) fn drain(&mut self, id: WorkerId) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.is_draining = true;
            self.ready.append(&mut worker.ready);
            self.sort();
        }
    }

    /// The number of a worker that may have had jobs on earlier connections, once.
    pub(super) fn take_returning(&mut self, id: WorkerId) -> Option<u64> {
        let worker = self.all.get_mut(&id)?;
        std::mem::take(&mut worker.is_returning).then_some(worker.number).flatten()
    }

    /// Its ready jobs become those of all until they are distributed anew.
    pub(super) fn leave(&mut self, id: WorkerId) -> Option<Worker> {
        let mut gone = self.all.remove(&id)?;
        self.ready.append(&mut gone.ready);
        self.sort();
        Some(gone)
    }

    /// Notes whether the worker has said something since one of its leases ended. Returns whether that is new: then all that is
    /// ready is to be distributed anew.
    pub(super) fn set_silent(&mut self, id: WorkerId, is_silent: bool) -> bool {
        let Some(worker) = self.all.get_mut(&id) else { return false };
        let is_new = std::mem::replace(&mut worker.is_silent, is_silent) != is_silent;
        if is_new {
            self.sort();
        }
        is_new
    }

    fn sort(&mut self) {
        let is_present = |worker: &Worker| !worker.is_silent && !worker.is_idle && !worker.is_draining;
        let present = self.all.iter().filter(|(_, worker)| is_present(worker));
        let mut in_turn: Vec<WorkerId> = present.map(|(id, _)| *id).collect();
        in_turn.sort_by_key(|id| (self.all.get(id).map(|worker| worker.options.name.as_str()), *id));
        self.in_turn = in_turn;
    }

    /// Returns whether all that is ready is to be distributed anew: the worker wants no more jobs for now, or wants some again.
    pub(super) fn set_room(&mut self, id: WorkerId, room: u64) -> bool {
        let Some(worker) = self.all.get_mut(&id) else { return false };
        worker.options.room = u32::try_from(room).unwrap_or(MAX_ROOM).min(MAX_ROOM);
        if room == 0 {
            worker.ahead = 0;
        }
        let is_new = std::mem::replace(&mut worker.is_idle, room == 0) != (room == 0);
        if is_new {
            self.sort();
        }
        is_new
    }

    pub(super) fn max_attempts(&self, id: WorkerId) -> u32 {
        self.all.get(&id).map_or(0, Worker::max_attempts)
    }

    pub(super) fn has_room(&self, id: WorkerId) -> bool {
        self.all.get(&id).is_some_and(|worker| worker.has_room_beyond(0))
    }

    /// Returns true if a worker has time for more jobs than it holds and than are ready for it.
    pub(super) fn has_spare_room(&self) -> bool {
        let has_room =
            |it: &Worker| it.has_room_beyond(0) && it.held() + it.ready.len() < it.options.room as usize;
        self.all.values().any(has_room)
    }

    /// Returns true if a worker may have stopped taking jobs for one that must run alone.
    pub(super) fn has_single(&self) -> bool {
        self.all.values().any(|worker| worker.single.is_some())
    }

    pub(super) fn set_single(&mut self, id: WorkerId, job: Option<u64>) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.single = job;
        }
    }

    /// Makes a job ready for this worker alone, so that no other stops taking jobs for it.
    pub(super) fn reserve(&mut self, id: WorkerId, number: u64) {
        self.all.get_mut(&id).map_or(&mut self.ready, |worker| &mut worker.ready).insert(number);
        self.has_reserved = true;
        self.wake_all();
    }

    /// Returns true if a job may be reserved, and this worker could run it alone at once.
    pub(super) fn can_relieve(&self, id: WorkerId) -> bool {
        self.has_reserved && self.all.get(&id).is_some_and(|it| !it.holds_any() && it.has_room_beyond(0))
    }

    /// Lets any worker get the jobs that are reserved.
    pub(super) fn share_reserved(&mut self) {
        if std::mem::take(&mut self.has_reserved) {
            self.ready = self.take_all_ready();
            self.wake_all();
        }
    }

    pub(super) fn wake_all(&mut self) {
        self.woken.extend(self.all.keys());
    }

    /// The only worker that may get the job; `None` if any may, or there is none.
    fn owner(&self, assign: Assign, number: u64, key: Option<u64>) -> Option<WorkerId> {
        match assign {
            Assign::Any => None,
            Assign::InTurn => {
                let turn = (number & !UNSTORED).checked_rem(self.in_turn.len() as u64)?;
                self.in_turn.get(usize::try_from(turn).ok()?).copied()
            }
            // The worker with the highest hash of key and name: it depends on nothing else, so every node chooses the same one,
            // and a worker that joins or leaves moves no other keys than its own.
            Assign::ByKey => {
                let key = key.unwrap_or(number).to_le_bytes();
                let weight =
                    |id: &&WorkerId| self.all.get(id).map(|worker| XxHash64::oneshot(worker.seed, &key));
                self.in_turn.iter().max_by_key(weight).copied()
            }
        }
    }

    /// Makes a job ready for whom it belongs to.
    pub(super) fn push_ready(&mut self, assign: Assign, number: u64, key: Option<u64>) {
        let owner = self.owner(assign, number, key);
        match owner.and_then(|id| self.all.get_mut(&id)) {
            Some(worker) => worker.ready.insert(number),
            None => self.ready.insert(number),
        };
        self.wake(owner);
    }

    /// Wakes who may get the job later, so that it notes when.
    pub(super) fn wake_for(&mut self, assign: Assign, number: u64, key: Option<u64>) {
        let owner = self.owner(assign, number, key);
        self.wake(owner);
    }

    /// Wakes as many workers as have room for what any may get.
    pub(super) fn wake_free(&mut self) {
        for _ in 0..self.ready.len() {
            if !self.wake(None) {
                return;
            }
        }
    }

    /// Wakes `owner`, or one worker that has room. `false`: there is none.
    pub(super) fn wake(&mut self, owner: Option<WorkerId>) -> bool {
        let chosen = owner.or_else(|| {
            let after = self.last_woken.map_or(0, |id| id.0 + 1);
            let (first, rest) = (self.all.range(WorkerId(after)..), self.all.range(..WorkerId(after)));
            let mut free = first.chain(rest).filter(|(_, worker)| worker.has_room_beyond(worker.woken));
            free.next().map(|(id, _)| *id)
        });
        let Some(id) = chosen else { return false };
        let Some(worker) = self.all.get_mut(&id) else { return false };
        if worker.woken == 0 {
            self.woken.push_back(id);
        }
        worker.woken += 1;
        self.last_woken = Some(id);
        true
    }

    /// The worker was woken, and takes what it has room for. Without room it has another one woken for what any may get.
    pub(super) fn seen(&mut self, id: WorkerId) {
        let Some(worker) = self.all.get_mut(&id) else { return };
        let was_woken = std::mem::take(&mut worker.woken) > 0;
        if was_woken && !worker.has_room_beyond(0) && !self.ready.is_empty() {
            self.wake(None);
        }
    }

    /// Notes whether the worker can take jobs for now. If not, others may take what any may get.
    pub(super) fn set_busy(&mut self, id: WorkerId, is_busy: bool) {
        let Some(worker) = self.all.get_mut(&id) else { return };
        worker.is_busy = is_busy;
        if is_busy && !self.ready.is_empty() {
            self.wake(None);
        }
    }

    /// A worker.
    pub(super) fn get(&self, id: WorkerId) -> Option<&Worker> {
        self.all.get(&id)
    }

    /// The worker gives jobs back: it gets none ahead until it is quick again.
    pub(super) fn returned(&mut self, id: WorkerId) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.ahead = 0;
        }
    }

    pub(super) fn take_woken(&mut self) -> Option<WorkerId> {
        self.woken.pop_front()
    }

    /// The next job that is ready for this worker. Calls go before stored jobs, since somebody waits.
    pub(super) fn take_ready(&mut self, id: WorkerId, only_calls: bool) -> Option<u64> {
        let worker = self.all.get_mut(&id)?;
        [&mut worker.ready, &mut self.ready].into_iter().find_map(|ready| {
            let stored = if only_calls { None } else { ready.first() };
            let number = ready.range(UNSTORED..).next().or(stored).copied()?;
            ready.remove(&number).then_some(number)
        })
    }

    pub(super) fn has_ready(&self, id: WorkerId) -> bool {
        !self.ready.is_empty() || self.all.get(&id).is_some_and(|worker| !worker.ready.is_empty())
    }

    pub(super) fn remove_ready(&mut self, number: u64) {
        if !self.ready.remove(&number) {
            self.all.values_mut().any(|worker| worker.ready.remove(&number));
        }
    }

    /// Takes all that is ready away, to be distributed anew.
    pub(super) fn take_all_ready(&mut self) -> BTreeSet<u64> {
        let mut ready = std::mem::take(&mut self.ready);
        for worker in self.all.values_mut() {
            ready.append(&mut worker.ready);
        }
        ready
    }

    /// The worker holds the job from now on, behind those that it got before.
    pub(super) fn queue(&mut self, id: WorkerId, number: u64) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.queued.push_back(number);
        }
    }

    /// The next job that the worker has room to begin, and the end of its lease.
    pub(super) fn begin_next(&mut self, id: WorkerId, now: Instant) -> Option<(u64, Instant)> {
        let worker = self.all.get_mut(&id)?;
        // One that has room for no more jobs still does those that it has.
        if worker.leases.len() >= worker.options.room.max(1) as usize {
            return None;
        }
        let (number, until) = (worker.queued.pop_front()?, worker.lease_end(now));
        worker.leases.insert((until, number));
        Some((number, until))
    }

    /// The end of a lease of the worker that begins now.
    pub(super) fn lease_end(&self, id: WorkerId, now: Instant) -> Instant {
        self.all.get(&id).map_or(now, |worker| worker.lease_end(now))
    }

    /// The worker works on a job, which it does not hold yet, and whose lease ends then.
    pub(super) fn begin(&mut self, id: WorkerId, number: u64, until: Instant) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.leases.insert((until, number));
            worker.answered += usize::from(until == ANSWERED);
        }
    }

    /// The worker does not hold the job any more, whose lease ends at `until` if it was begun.
    pub(super) fn release(&mut self, id: WorkerId, until: Option<Instant>, number: u64) {
        let Some(worker) = self.all.get_mut(&id) else { return };
        if let Some(until) = until {
            worker.leases.remove(&(until, number));
            worker.answered -= usize::from(until == ANSWERED);
        } else if let Some(index) = worker.queued.iter().position(|queued| *queued == number) {
            worker.queued.remove(index);
        }
    }

    /// The worker gets jobs that have waited so long for the store. The next ones will too, so it needs work for that time.
    pub(super) fn set_store_wait(&mut self, id: WorkerId, wait: Duration, now: Instant) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.store_wait = (now, wait.min(4 * AHEAD_TIME));
        }
    }

    pub(super) fn set_keep(&mut self, id: WorkerId, time: Duration) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.keep = time;
        }
    }

    pub(super) fn keep(&self, id: WorkerId) -> Duration {
        self.all.get(&id).map_or(Duration::ZERO, Worker::keep)
    }

    /// The workers whose jobs are kept.
    pub(super) fn keeping(&self) -> impl Iterator<Item = &Worker> {
        self.all.values().filter(|worker| !worker.keep.is_zero())
    }

    pub(super) fn set_round_trip(&mut self, id: WorkerId, round_trip: Duration) {
        if let Some(worker) = self.all.get_mut(&id) {
            worker.round_trip = round_trip;
        }
    }

    /// The worker has done a job that it was given at `since`. It gets ahead as long as no job waits for long behind others.
    pub(super) fn done(&mut self, id: WorkerId, since: Instant, now: Instant) {
        let Some(worker) = self.all.get_mut(&id) else { return };
        let (sent, wait) = worker.store_wait;
        let wait = if since <= sent { wait } else { Duration::ZERO };
        let is_quick = now <= since.plus(AHEAD_TIME).plus(worker.round_trip).plus(wait);
        worker.ahead = if is_quick { worker.ahead + 1 } else { worker.ahead / 2 };
        worker.ahead = worker.ahead.min(MAX_ROOM.saturating_sub(worker.options.room));
    }

    /// The worker's lease that ends first, and its job.
    pub(super) fn first_lease(&self, id: WorkerId) -> Option<(Instant, u64)> {
        self.all.get(&id)?.leases.first().copied()
    }
}
