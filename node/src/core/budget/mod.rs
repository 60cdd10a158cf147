//! What all peers together may make this node hold and do.
//!
//! Owns the counts of four resources: [connections](ConnectionPermit), bytes of memory, running jobs, and the permission
//! for a batch larger than any window. Each is handed out as a permit that releases it on drop. Which stream of a
//! connection uses them next is up to the [`server`](crate::server).
//!
//! Memory is shared by three rules:
//!
//! 1. A connection may take an eighth of what is free in the first half of the memory, so the more is held, the less a
//!    further connection gets.
//! 2. The second half is for connections that transfer data: there each may hold what it transfers in 1/64 s, or one
//!    frame, but no more than an eighth of what is free.
//! 3. What was read from the disk and is not sent for a second is released, to be read again later. If memory is short, a
//!    connection is closed whose data has not moved for ten seconds.
//!
//! An idle connection holds no memory that counts here; the number of connections is limited instead.

mod connections;
mod large;
mod limits;
#[cfg(all(test, loom))]
mod models;
mod streams;
mod wait_queue;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::limits::MAX_FRAME;
use netchan_store::BufferPool;

use self::connections::ConnectionSlots;
pub(crate) use self::connections::{ConnectionPermit, Rejected, TOO_MANY_HANDSHAKES};
pub(crate) use self::large::LargeBatchPermit;
use self::large::LargeBatches;
pub use self::limits::Limits;
pub(crate) use self::streams::StreamPermit;
pub(crate) use self::wait_queue::Waiter;
use self::wait_queue::{Resource, WaitQueue};
use crate::sync::{AtomicUsize, Mutex, MutexGuard};
use crate::wake::lock;

/// A connection may hold one part in so many of what is free.
pub(crate) const SHARE: usize = 8;
/// A connection that transfers data may hold what it transfers in one part in so many of a second.
const RATE_SHARE: u64 = 64;
/// What any connection may hold in the second half of the memory: a frame, and a little.
const MIN_SHARE: usize = MAX_FRAME + (6 << 10);

/// The budget of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    limits: Limits,
    connections: ConnectionSlots,
    /// Bytes that are reserved, without those of large batches.
    bytes: AtomicUsize,
    buffers: BufferPool,
    /// Bytes of connections that are being closed, and still have their last frames to write.
    closing_bytes: AtomicUsize,
    /// Connections that wait for memory.
    memory_waits: AtomicUsize,
    /// Streams with a [`StreamPermit`].
    streams: AtomicUsize,
    jobs: AtomicUsize,
    /// Jobs that apply a filter.
    filter_jobs: AtomicUsize,
    large_filter: Mutex<()>,
    large: Mutex<LargeBatches>,
    job_queue: WaitQueue,
    large_batch_queue: WaitQueue,
    filter_job_queue: WaitQueue,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Budget {
        Budget(Arc::new(Inner {
            limits,
            connections: ConnectionSlots::default(),
            bytes: AtomicUsize::new(0),
            buffers: BufferPool::default(),
            closing_bytes: AtomicUsize::new(0),
            memory_waits: AtomicUsize::new(0),
            streams: AtomicUsize::new(0),
            jobs: AtomicUsize::new(0),
            filter_jobs: AtomicUsize::new(0),
            large_filter: Mutex::new(()),
            large: Mutex::default(),
            job_queue: WaitQueue::new(Resource::Job),
            large_batch_queue: WaitQueue::new(Resource::LargeBatch),
            filter_job_queue: WaitQueue::new(Resource::FilterJob),
        }))
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.0.limits
    }

    // ---- connections ----

    /// Admits a connection. `trusted`: it comes through the socket in the data directory.
    ///
    /// # Errors
    /// [`Rejected`].
    pub(crate) fn admit(&self, from: Option<IpAddr>, trusted: bool) -> Result<ConnectionPermit, Rejected> {
        self.0.connections.admit(&self.0.limits, from, trusted)
    }

    // ---- memory ----

    /// Bytes that are held, including large batches.
    pub(crate) fn held(&self) -> usize {
        self.shared() + lock(&self.0.large).bytes
    }

    fn shared(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// The buffers that log data is read into.
    pub(crate) fn buffers(&self) -> &BufferPool {
        &self.0.buffers
    }

    /// Bytes that a connection may hold beyond those it holds, if it transfers `rate` bytes per second.
    pub(crate) fn share(&self, rate: u64) -> usize {
        let (memory, held) = (self.0.limits.memory, self.shared());
        let share_of = |part: usize| part.saturating_sub(held) / SHARE;
        let transferred = usize::try_from(rate / RATE_SHARE).unwrap_or(usize::MAX);
        share_of(memory / 2).max(share_of(memory).min(transferred.max(MIN_SHARE)))
    }

    /// Whether a connection that transfers `rate` bytes per second is done with `bytes` before others miss them.
    pub(crate) fn is_quickly_sent(&self, rate: u64, bytes: usize) -> bool {
        bytes as u64 <= rate / RATE_SHARE
    }

    /// Whether memory is short: data that does not move is released.
    pub(crate) fn is_short(&self) -> bool {
        self.is_nearly_full() || self.has_memory_waits()
    }

    /// Whether a connection has to be closed for its memory: those that are being closed will not release enough.
    pub(crate) fn must_close_some(&self) -> bool {
        let closing = self.0.closing_bytes.load(Ordering::Relaxed);
        let remaining = self.shared().saturating_sub(closing);
        remaining > self.0.limits.memory / 4 * 3 || (closing == 0 && self.has_memory_waits())
    }

    /// Returns true while less than half of the memory is held.
    pub(crate) fn is_plentiful(&self) -> bool {
        self.shared() < self.0.limits.memory / 2
    }

    /// Whether most of the memory is held.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.shared() > self.0.limits.memory / 4 * 3
    }

    /// Whether a connection waits for memory.
    pub(crate) fn has_memory_waits(&self) -> bool {
        self.0.memory_waits.load(Ordering::Relaxed) > 0
    }

    /// Counts `bytes` that are in use, or will be at once.
    pub(crate) fn reserve(&self, bytes: usize) -> Reservation {
        let mut reservation = Reservation { budget: self.clone(), bytes: 0, closing: 0 };
        reservation.set(bytes);
        reservation
    }

    /// Records that a connection waits for memory. It is not woken but looks from time to time: memory is released in such
    /// small parts that a wake-up for each would cost more than the delay.
    pub(crate) fn wait_for_memory(&self) -> MemoryWait {
        self.0.memory_waits.fetch_add(1, Ordering::Relaxed);
        MemoryWait(self.clone())
    }

    // ---- jobs ----

    /// A permit to run a job. `None`: `waiter` is woken when there is one.
    pub(crate) fn take_job(&self, waiter: &Arc<Waiter>) -> Option<JobPermit> {
        let (jobs, limit) = (&self.0.jobs, self.0.limits.jobs);
        take_one(jobs, limit, &self.0.job_queue, waiter).then(|| JobPermit(self.clone()))
    }

    /// A permit to run a job that applies a filter. Half of the jobs may, so that slow filters leave the others to readers
    /// without one. `None`: `waiter` is woken when there is one.
    pub(crate) fn take_filter_job(&self, waiter: &Arc<Waiter>) -> Option<FilterPermit> {
        let (jobs, limit) = (&self.0.filter_jobs, self.0.max_filter_jobs());
        take_one(jobs, limit, &self.0.filter_job_queue, waiter).then(|| FilterPermit(self.clone()))
    }

    /// Permission to read a batch larger than a read whole, to apply a filter to it. One job at a time has it. Blocks.
    pub(crate) fn lock_large_filter(&self) -> MutexGuard<'_, ()> {
        lock(&self.0.large_filter)
    }

    // ---- waiters that are gone ----

    /// Removes `waiter` from all queues. If it was woken and has not looked yet, the next waiter is woken in its place.
    pub(crate) fn leave(&self, waiter: &Arc<Waiter>) {
        self.0.job_queue.leave(waiter);
        if self.0.jobs.load(Ordering::Acquire) < self.0.limits.jobs {
            self.0.job_queue.wake_next();
        }
        self.0.filter_job_queue.leave(waiter);
        if self.0.filter_jobs.load(Ordering::Acquire) < self.0.max_filter_jobs() {
            self.0.filter_job_queue.wake_next();
        }
        self.leave_large(waiter);
    }

    /// As [`leave`](Self::leave), only for the large batch.
    pub(crate) fn leave_large(&self, waiter: &Arc<Waiter>) {
        self.0.large_batch_queue.leave(waiter);
        if lock(&self.0.large).bytes == 0 {
            self.0.large_batch_queue.wake_next();
        }
    }
}

impl Inner {
    fn max_filter_jobs(&self) -> usize {
        self.limits.jobs.div_ceil(2)
    }
}

/// Takes one of `limit`, counted in `taken`. `false`: `waiter` is in `queue`.
fn take_one(taken: &AtomicUsize, limit: usize, queue: &WaitQueue, waiter: &Arc<Waiter>) -> bool {
    // No increment beyond the limit, even for a moment: undoing it would wake a waiter, perhaps this one.
    let one_more = |taken| (taken < limit).then_some(taken + 1);
    let take = || taken.try_update(Ordering::AcqRel, Ordering::Acquire, one_more).is_ok();
    // One may have been released between the first attempt and joining the queue.
    let is_taken = take() || {
        queue.join(waiter);
        take()
    };
    // Also if it was not woken yet: otherwise a later wake-up would be wasted on it.
    if is_taken {
        queue.leave(waiter);
    }
    is_taken
}

/// Bytes that are counted as held, until this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Budget,
    bytes: usize,
    closing: usize,
}

impl Reservation {
    /// Marks these bytes as released soon, because their connection is being closed.
    pub(crate) fn start_release(&mut self) {
        self.closing += self.bytes;
        self.budget.0.closing_bytes.fetch_add(self.bytes, Ordering::Relaxed);
    }

    /// Reserves `bytes` more.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.set(self.bytes + bytes);
    }

    /// Reserves `bytes` in place of what was reserved.
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let counter = &self.budget.0.bytes;
        if bytes > before {
            counter.fetch_add(bytes - before, Ordering::AcqRel);
        } else if bytes < before {
            counter.fetch_sub(before - bytes, Ordering::AcqRel);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
        self.budget.0.closing_bytes.fetch_sub(self.closing, Ordering::Relaxed);
    }
}

/// A connection waits for memory while this lives.
#[derive(Debug)]
pub(crate) struct MemoryWait(Budget);

impl Drop for MemoryWait {
    fn drop(&mut self) {
        self.0.0.memory_waits.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Permission to run one job.
#[derive(Debug)]
pub(crate) struct JobPermit(Budget);

impl Drop for JobPermit {
    fn drop(&mut self) {
        let inner = &self.0.0;
        inner.jobs.fetch_sub(1, Ordering::AcqRel);
        inner.job_queue.wake_next();
    }
}

/// Permission to run one job that applies a filter.
#[derive(Debug)]
pub(crate) struct FilterPermit(Budget);

impl Drop for FilterPermit {
    fn drop(&mut self) {
        let inner = &self.0.0;
        inner.filter_jobs.fetch_sub(1, Ordering::AcqRel);
        inner.filter_job_queue.wake_next();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wake::DriverWaker;

    fn budget(memory: usize) -> Budget {
        Budget::new(Limits { memory, jobs: 2, ..Limits::default() })
    }

    fn waiter() -> Arc<Waiter> {
        Waiter::new(&Arc::new(DriverWaker::default()))
    }

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl std::task::Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A waiter, and how often it was woken.
    fn counting() -> (Arc<Waiter>, impl Fn() -> usize) {
        let (driver, wakes) = (Arc::new(DriverWaker::default()), Arc::new(WakeCount::default()));
        driver.set(&Arc::clone(&wakes).into());
        (Waiter::new(&driver), move || wakes.0.load(Ordering::Relaxed))
    }

    #[test]
    fn a_waiter_that_gets_a_permit_before_it_is_woken_leaves_the_queue() {
        let budget = budget(1 << 20);
        let held = [waiter(), waiter()].map(|waiter| budget.take_job(&waiter).unwrap());
        let ((first, first_wakes), (second, second_wakes)) = (counting(), counting());
        assert!(budget.take_job(&first).is_none() && budget.take_job(&second).is_none());
        let [one, _other] = held;
        drop(one);
        assert_eq!((first_wakes(), second_wakes()), (1, 0));
        // The second one tries for another reason, before the first has looked.
        let taken = budget.take_job(&second).unwrap();
        assert!(budget.take_job(&first).is_none());
        drop(taken);
        assert_eq!((first_wakes(), second_wakes()), (2, 0));
    }

    #[test]
    fn a_woken_waiter_that_leaves_passes_the_wake_up_on() {
        let budget = budget(1 << 20);
        let held = [waiter(), waiter()].map(|waiter| budget.take_job(&waiter).unwrap());
        let ((first, first_wakes), (second, second_wakes)) = (counting(), counting());
        assert!(budget.take_job(&first).is_none() && budget.take_job(&second).is_none());
        let [one, _other] = held;
        drop(one);
        assert_eq!((first_wakes(), second_wakes()), (1, 0));
        budget.leave(&first);
        assert_eq!((first_wakes(), second_wakes()), (1, 1));
    }

    /// NC-LIM-012
    #[test]
    fn shares_shrink_as_memory_is_held_and_never_exceed_the_limit_together() {
        for rate in [0, 1 << 20, 1 << 40] {
            let budget = budget(1 << 20);
            let mut all = Vec::new();
            let mut before = usize::MAX;
            for _ in 0..1000 {
                let share = budget.share(rate);
                assert!(share <= before);
                before = share;
                all.push(budget.reserve(share));
                assert!(budget.held() <= 1 << 20);
            }
            assert!(budget.is_short());
            all.clear();
            assert_eq!(budget.held(), 0);
            assert!(budget.share(rate) >= (1 << 20) / 2 / SHARE);
            assert!(!budget.is_short());
        }
    }

    /// NC-LIM-012
    #[test]
    fn a_fast_connection_may_hold_more_than_stalled_ones_that_use_up_their_share() {
        const MEMORY: usize = 16 << 20;
        let budget = budget(MEMORY);
        // Many stalled readers, each with one frame and a little once the first half is taken.
        let stalled: Vec<Reservation> = (0..100).map(|_| budget.reserve(budget.share(0) / 4)).collect();
        assert!(budget.held() > MEMORY / 3, "{}", budget.held());
        assert!(budget.share(0) <= MIN_SHARE);
        assert_eq!(budget.share(20 << 20), (20 << 20) / 64, "what it transfers in 1/64 s");
        assert!(budget.share(1 << 30) >= MEMORY / 2 / SHARE / 2, "{}", budget.share(1 << 30));
        drop(stalled);
    }

    /// NC-LIM-011
    #[test]
    fn released_job_and_large_batch_permits_go_to_waiters() {
        let budget = budget(1 << 20);
        let (a, b) = (waiter(), waiter());
        let jobs = [budget.take_job(&a).unwrap(), budget.take_job(&a).unwrap()];
        assert!(budget.take_job(&b).is_none());
        drop(jobs);
        assert!(budget.take_job(&b).is_some());
        let large = budget.take_large(1000, true, &a).unwrap();
        assert_eq!(budget.held(), 1000);
        assert!(budget.take_large(1, true, &b).is_none() && budget.is_large_wanted());
        drop(large);
        assert!(!budget.is_large_wanted(), "it was woken");
        assert!(budget.take_large(1, true, &b).is_some());
        assert_eq!(budget.held(), 0);
    }

    #[test]
    fn a_waiter_is_not_woken_before_a_permit_is_released() {
        let budget = budget(1 << 20);
        let (a, (b, wakes)) = (waiter(), counting());
        let jobs = [budget.take_job(&a).unwrap(), budget.take_job(&a).unwrap()];
        for _ in 0..10 {
            assert!(budget.take_job(&b).is_none() && budget.take_job(&a).is_none());
        }
        assert_eq!(wakes(), 0);
        drop(jobs);
        assert_eq!(wakes(), 1);
    }

    #[test]
    fn memory_is_short_while_a_connection_waits_for_it() {
        let budget = budget(100);
        let waits = [budget.wait_for_memory(), budget.wait_for_memory()];
        assert!(budget.is_short());
        drop(waits);
        assert!(!budget.is_short());
    }
}
