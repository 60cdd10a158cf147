//! Simulated time: the wall clock, the event queue, and wakers.
//!
//! Nothing waits: taking an event from the `Schedule` advances the time, so idle hours cost nothing.
//! Simultaneous events are in the order in which they were added.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

use netchan_proto::{Instant, Timestamp};
use netchan_store::Clock;

/// Initial time of the wall clock: 2026-01-01T00:00:00Z.
const EPOCH: i64 = 1_767_225_600_000_000_000;

/// The wall clock of the simulated machine. It can be set forward and back.
#[derive(Debug)]
pub struct WallClock {
    now: AtomicI64,
    offset: AtomicI64,
}

impl Default for WallClock {
    fn default() -> WallClock {
        WallClock { now: AtomicI64::new(EPOCH), offset: AtomicI64::new(EPOCH) }
    }
}

impl WallClock {
    /// Advances the clock to the monotonic time `now`.
    pub fn follow(&self, now: Instant) {
        self.now.store(self.offset.load(Relaxed) + now.0.cast_signed(), Relaxed);
    }

    /// Sets the clock forward or back by `nanos`.
    pub fn jump(&self, nanos: i64) {
        self.offset.fetch_add(nanos, Relaxed);
        self.now.fetch_add(nanos, Relaxed);
    }
}

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Relaxed))
    }

    fn steady(&self) -> Option<Duration> {
        Some(Duration::from_nanos((self.now.load(Relaxed) - self.offset.load(Relaxed)).cast_unsigned()))
    }
}

/// The clock as the processes of a machine see it between two reboots.
pub(crate) struct BootedClock {
    pub(crate) clock: Arc<WallClock>,
    pub(crate) boot: u64,
}

impl Clock for BootedClock {
    fn now(&self) -> Timestamp {
        self.clock.now()
    }

    fn steady(&self) -> Option<Duration> {
        self.clock.steady()
    }

    fn boot(&self) -> Option<u64> {
        Some(self.boot)
    }
}

#[derive(Debug)]
struct Due<E> {
    at: Instant,
    serial: u64,
    event: E,
}

impl<E> PartialEq for Due<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<E> Eq for Due<E> {}

impl<E> PartialOrd for Due<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Due<E> {
    /// Reversed, because the heap returns its greatest element first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.serial).cmp(&(self.at, self.serial))
    }
}

/// The event queue.
#[derive(Debug)]
pub struct Schedule<E> {
    now: Instant,
    serial: u64,
    heap: BinaryHeap<Due<E>>,
}

impl<E> Default for Schedule<E> {
    fn default() -> Schedule<E> {
        Schedule { now: Instant(0), serial: 0, heap: BinaryHeap::new() }
    }
}

impl<E> Schedule<E> {
    /// The time of the event taken last.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Adds an event at a time. One in the past is due immediately.
    pub fn at(&mut self, at: Instant, event: E) {
        self.serial += 1;
        self.heap.push(Due { at: at.max(self.now), serial: self.serial, event });
    }

    /// Adds an event after a delay.
    pub fn after(&mut self, wait: Duration, event: E) {
        self.at(self.now.plus(wait), event);
    }

    /// Lets time pass without taking events, which are late then.
    pub fn skip(&mut self, time: Duration) {
        self.now = self.now.plus(time);
    }

    /// Takes the next event and advances the time.
    pub fn next_event(&mut self) -> Option<E> {
        let due = self.heap.pop()?;
        self.now = self.now.max(due.at);
        Some(due.event)
    }
}

/// The actors that were woken, in order.
#[derive(Debug)]
pub struct Wakes<A> {
    rung: Arc<Mutex<Vec<A>>>,
}

impl<A> Default for Wakes<A> {
    fn default() -> Wakes<A> {
        Wakes { rung: Arc::default() }
    }
}

impl<A: Copy + Send + Sync + 'static> Wakes<A> {
    /// A waker for `actor`.
    pub fn actor_waker(&self, actor: A) -> ActorWaker {
        let ringer =
            Arc::new(Ringer { actor, is_woken: AtomicBool::new(false), rung: Arc::clone(&self.rung) });
        ActorWaker { waker: Waker::from(Arc::clone(&ringer)), ringer }
    }

    /// Takes the actors that were woken since the last call.
    pub fn take(&self, into: &mut Vec<A>) {
        into.append(&mut self.rung.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

struct Ringer<A> {
    actor: A,
    is_woken: AtomicBool,
    rung: Arc<Mutex<Vec<A>>>,
}

impl<A: Copy + Send + Sync> Wake for Ringer<A> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Relaxed) {
            self.rung.lock().unwrap_or_else(PoisonError::into_inner).push(self.actor);
        }
    }
}

trait Hush: Send + Sync {
    fn reset(&self);
    fn is_woken(&self) -> bool;
}

impl<A: Send + Sync> Hush for Ringer<A> {
    fn reset(&self) {
        self.is_woken.store(false, Relaxed);
    }

    fn is_woken(&self) -> bool {
        self.is_woken.load(Relaxed)
    }
}

/// The waker of an actor. Further wakes are ignored until it is reset.
pub struct ActorWaker {
    waker: Waker,
    ringer: Arc<dyn Hush>,
}

impl ActorWaker {
    /// Resets the waker when the actor runs.
    pub fn reset(&self) {
        self.ringer.reset();
    }

    /// Whether the actor was woken and has not run since.
    pub fn is_woken(&self) -> bool {
        self.ringer.is_woken()
    }

    /// The waker to pass to futures.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }
}

impl std::fmt::Debug for ActorWaker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ActorWaker")
    }
}
