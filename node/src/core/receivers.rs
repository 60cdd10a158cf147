//! The receivers of one channel of this node: how far each has confirmed, and the tasks that wait for that.
//!
//! A receiver has a record if it began at or before the record, and has confirmed (RECEIVED) that its user got it. Streams
//! register here ([`Registration`]) and report confirmations; senders wait ([`Waiting`]). This file knows no frames: a
//! stream asks here what its receiver is to confirm, and sends the AWAIT frame itself.
//!
//! No wait begins too late: it is registered before its record is in the log, so a stream that finds the record in the log
//! also finds the wait.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};

use netchan_proto::Offset;

use crate::sync::{AtomicU64, Mutex};
use crate::wake::lock;

/// The receivers of one log.
#[derive(Debug, Default)]
pub(crate) struct ReceiverRegistry {
    state: Mutex<State>,
    /// No task waits for an offset beyond this. Outside the lock, because streams look often.
    last_target: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    receivers: BTreeMap<u64, Receiver>,
    /// By the offset before which receivers must have everything, then by id. Waits for receivers to connect are at
    /// [`Offset::ZERO`].
    waits: BTreeMap<WaitKey, Wait>,
    last_id: u64,
    is_stopped: bool,
}

type WaitKey = (Offset, u64);

/// A receiver that is connected.
#[derive(Debug)]
struct Receiver {
    /// Where it began, or continued after its last seek.
    start: Offset,
    /// Its user has everything before this, as far as it has confirmed; at first, where it began.
    confirmed: Offset,
    /// Whether it answers AWAIT.
    can_confirm: bool,
    /// Wakes its stream.
    waker: Waker,
}

#[derive(Debug)]
struct Wait {
    condition: Condition,
    waker: Option<Waker>,
}

#[derive(Debug)]
enum Condition {
    /// So many receivers are connected.
    Ready(usize),
    /// The `missing` ones have confirmed or left. `confirmed` is the number that have confirmed.
    All { missing: BTreeSet<u64>, confirmed: usize },
    /// So many receivers have confirmed; `confirmed` are those that have, including those that left since.
    Some { wanted: usize, confirmed: BTreeSet<u64> },
}

impl Condition {
    /// The number of receivers that meet the condition, once it is met. `receivers` is the number that are connected.
    fn result(&self, receivers: usize) -> Option<usize> {
        match self {
            Condition::Ready(wanted) => (receivers >= *wanted).then_some(receivers),
            Condition::All { missing, confirmed } => missing.is_empty().then_some(*confirmed),
            Condition::Some { wanted, confirmed } => (confirmed.len() >= *wanted).then_some(confirmed.len()),
        }
    }
}

impl State {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Takes the wakers of those waits in `range` whose condition is met, or never will be.
    fn take_wakers(&mut self, range: WaitRange) -> Vec<Waker> {
        let (receivers, is_stopped) = (self.receivers.len(), self.is_stopped);
        let is_done = |wait: &&mut Wait| is_stopped || wait.condition.result(receivers).is_some();
        self.waits
            .range_mut(range)
            .map(|(_, wait)| wait)
            .filter(is_done)
            .filter_map(|wait| wait.waker.take())
            .collect()
    }

    /// Records that a receiver has everything before `confirmed`; `start` is where it continues after a seek. Returns the
    /// wakers of the waits that this completes.
    fn confirm(&mut self, id: u64, confirmed: Offset, start: Option<Offset>) -> Vec<Waker> {
        let Some(receiver) = self.receivers.get_mut(&id) else { return Vec::new() };
        let before = std::mem::replace(&mut receiver.confirmed, confirmed);
        receiver.start = start.unwrap_or(receiver.start);
        if confirmed <= before {
            return Vec::new();
        }
        let start = receiver.start;
        let range = (Bound::Excluded((before, u64::MAX)), Bound::Included((confirmed, u64::MAX)));
        for ((target, _), wait) in self.waits.range_mut(range) {
            match &mut wait.condition {
                Condition::All { missing, confirmed } => *confirmed += usize::from(missing.remove(&id)),
                Condition::Some { confirmed, .. } if start < *target => drop(confirmed.insert(id)),
                _ => {}
            }
        }
        self.take_wakers(range)
    }
}

type WaitRange = (Bound<WaitKey>, Bound<WaitKey>);

const ALL_WAITS: WaitRange = (Bound::Unbounded, Bound::Unbounded);

impl ReceiverRegistry {
    /// Registers a receiver that reads from `start` on. `waker` is woken when it is to confirm something.
    pub(crate) fn register(self: &Arc<Self>, start: Offset, can_confirm: bool, waker: Waker) -> Registration {
        let mut state = lock(&self.state);
        let id = state.next_id();
        state.receivers.insert(id, Receiver { start, confirmed: start, can_confirm, waker });
        let wakers = state.take_wakers((Bound::Unbounded, Bound::Included((Offset::ZERO, u64::MAX))));
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        Registration { registry: Arc::clone(self), id, can_confirm }
    }

    /// The number of receivers that are connected.
    pub(crate) fn count(&self) -> usize {
        lock(&self.state).receivers.len()
    }

    /// Waits until `wanted` receivers are connected.
    pub(crate) fn await_ready(self: &Arc<Self>, wanted: usize) -> Waiting {
        self.wait(&mut lock(&self.state), Offset::ZERO, Condition::Ready(wanted))
    }

    /// Returns true while a task waits for receivers to connect.
    pub(crate) fn awaits_receivers(&self) -> bool {
        lock(&self.state)
            .waits
            .range(..(Offset(1), 0))
            .any(|(_, wait)| matches!(wait.condition, Condition::Ready(_)))
    }

    /// Waits until all receivers that are connected now, and can confirm, have everything before `end`, or have left.
    pub(crate) fn await_all(self: &Arc<Self>, end: Offset) -> Waiting {
        let mut state = lock(&self.state);
        let confirming = state.receivers.iter().filter(|(_, receiver)| receiver.can_confirm);
        let (done, missing): (Vec<_>, Vec<_>) =
            confirming.partition(|(_, receiver)| receiver.confirmed >= end);
        let wakers: Vec<Waker> = missing.iter().map(|(_, receiver)| receiver.waker.clone()).collect();
        let (confirmed, missing) = (done.len(), missing.into_iter().map(|(id, _)| *id).collect());
        let waiting = self.wait(&mut state, end, Condition::All { missing, confirmed });
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        waiting
    }

    /// Appends a record with `append`, and waits until `wanted` receivers have it. The wait is registered before any stream
    /// can see the record. Confirmations wait for `append` to return.
    ///
    /// # Errors
    /// The error of `append`; nothing is waited for then.
    pub(crate) fn await_some<E>(
        self: &Arc<Self>,
        wanted: usize,
        append: impl FnOnce() -> Result<Offset, E>,
    ) -> Result<(Offset, Waiting), E> {
        let mut state = lock(&self.state);
        // The record's offset is not known yet. A stream that sees the record before this returns waits for the lock, and finds
        // the wait then.
        self.last_target.store(u64::MAX, Ordering::SeqCst);
        let appended = append();
        let waiting = appended.map(|offset| {
            let condition = Condition::Some { wanted, confirmed: BTreeSet::new() };
            (offset, self.wait(&mut state, offset.plus(1), condition))
        });
        self.update_last_target(&state);
        waiting
    }

    fn wait(self: &Arc<Self>, state: &mut State, target: Offset, condition: Condition) -> Waiting {
        let key = (target, state.next_id());
        state.waits.insert(key, Wait { condition, waker: None });
        self.update_last_target(state);
        Waiting { registry: Arc::clone(self), key }
    }

    fn update_last_target(&self, state: &State) {
        let target = state.waits.last_key_value().map_or(0, |((target, _), _)| target.0);
        self.last_target.store(target, Ordering::SeqCst);
    }

    /// The node stops: no more receivers will connect.
    pub(crate) fn stop(&self) {
        let mut state = lock(&self.state);
        state.is_stopped = true;
        let wakers = state.take_wakers(ALL_WAITS);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// A receiver is registered while this lives.
#[derive(Debug)]
pub(crate) struct Registration {
    registry: Arc<ReceiverRegistry>,
    id: u64,
    can_confirm: bool,
}

impl Registration {
    /// True if the log has no other receiver, and no task waits for any. Never blocks, and is false in case of doubt.
    pub(crate) fn is_alone(&self) -> bool {
        self.registry.state.try_lock().is_ok_and(|state| state.receivers.len() == 1 && state.waits.is_empty())
    }

    /// The next offset beyond `asked` that a task waits for this receiver to reach.
    pub(crate) fn next_awaited(&self, asked: Offset) -> Option<Offset> {
        if !self.can_confirm || self.registry.last_target.load(Ordering::SeqCst) <= asked.0 {
            return None;
        }
        let state = lock(&self.registry.state);
        let asked = asked.max(state.receivers.get(&self.id)?.confirmed);
        let mut after = state.waits.range((Bound::Excluded((asked, u64::MAX)), Bound::Unbounded));
        after.next().map(|((target, _), _)| *target)
    }

    /// Records that its user has everything before `end`.
    pub(crate) fn confirm(&self, end: Offset) {
        let wakers = lock(&self.registry.state).confirm(self.id, end, None);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Records that it continues from `start`.
    pub(crate) fn seek(&self, start: Offset) {
        let wakers = lock(&self.registry.state).confirm(self.id, start, Some(start));
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut state = lock(&self.registry.state);
        let receiver = state.receivers.remove(&self.id);
        for wait in state.waits.values_mut() {
            if let Condition::All { missing, .. } = &mut wait.condition {
                missing.remove(&self.id);
            }
        }
        let wakers = state.take_wakers(ALL_WAITS);
        drop(state);
        drop(receiver); // its waker, outside the lock
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// A task waits for receivers while this lives.
#[derive(Debug)]
pub(crate) struct Waiting {
    registry: Arc<ReceiverRegistry>,
    key: WaitKey,
}

/// The node stops: no more receivers will connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stopped;

impl Waiting {
    /// Ready with the number of receivers once the condition is met.
    pub(crate) fn poll(&self, waker: &Waker) -> Poll<Result<usize, Stopped>> {
        let mut state = lock(&self.registry.state);
        let (receivers, is_stopped) = (state.receivers.len(), state.is_stopped);
        let Some(wait) = state.waits.get_mut(&self.key) else { return Poll::Ready(Err(Stopped)) };
        match wait.condition.result(receivers) {
            Some(count) => Poll::Ready(Ok(count)),
            // A wait for all depends on receivers that are connected, which still confirm or leave.
            None if is_stopped && !matches!(wait.condition, Condition::All { .. }) => {
                Poll::Ready(Err(Stopped))
            }
            None => {
                let before = wait.waker.replace(waker.clone());
                drop(state);
                drop(before); // outside the lock
                Poll::Pending
            }
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let mut state = lock(&self.registry.state);
        let wait = state.waits.remove(&self.key);
        self.registry.update_last_target(&state);
        drop(state);
        drop(wait); // its waker, outside the lock
    }
}

#[cfg(all(test, loom))]
mod models {
    use super::*;
    use crate::sync::{AtomicUsize, model};
    use loom::future::block_on;
    use loom::thread;
    use std::future::poll_fn;

    fn block(waiting: &Waiting) -> Result<usize, Stopped> {
        block_on(poll_fn(|cx| waiting.poll(cx.waker())))
    }

    /// A stream that finds the record in the log also finds the wait for it, and the waiting task is woken by the confirmation.
    #[test]
    fn a_stream_that_finds_a_record_finds_the_wait_for_it() {
        model(3, || {
            let (receivers, log) = (Arc::new(ReceiverRegistry::default()), Arc::new(AtomicUsize::new(0)));
            let registration = receivers.register(Offset::ZERO, true, Waker::noop().clone());
            let visible = Arc::clone(&log);
            let reading = thread::spawn(move || {
                while visible.load(Ordering::Acquire) == 0 {
                    thread::yield_now();
                }
                assert_eq!(registration.next_awaited(Offset::ZERO), Some(Offset(1)));
                registration.confirm(Offset(1));
            });
            let append = || {
                log.store(1, Ordering::Release);
                Ok::<_, ()>(Offset::ZERO)
            };
            let (_, waiting) = receivers.await_some(1, append).unwrap();
            assert_eq!(block(&waiting), Ok(1));
            reading.join().unwrap();
        });
    }

    /// With two concurrent senders, each gets its confirmation, whichever record comes first.
    #[test]
    fn a_stream_that_finds_the_second_of_two_records_finds_the_wait_for_it() {
        model(2, || {
            let (receivers, log) = (Arc::new(ReceiverRegistry::default()), Arc::new(AtomicUsize::new(0)));
            let registration = receivers.register(Offset::ZERO, true, Waker::noop().clone());
            let send = |receivers: Arc<ReceiverRegistry>, log: Arc<AtomicUsize>| {
                let append = || Ok::<_, ()>(Offset(log.fetch_add(1, Ordering::AcqRel) as u64));
                receivers.await_some(1, append).unwrap().1
            };
            let (other, also) = (Arc::clone(&receivers), Arc::clone(&log));
            let second = thread::spawn(move || send(other, also));
            let first = send(Arc::clone(&receivers), Arc::clone(&log));
            while log.load(Ordering::Acquire) < 2 {
                thread::yield_now();
            }
            // the receiver was asked to confirm the first one already
            assert_eq!(registration.next_awaited(Offset(1)), Some(Offset(2)));
            registration.confirm(Offset(2));
            assert_eq!((block(&first), block(&second.join().unwrap())), (Ok(1), Ok(1)));
        });
    }

    /// One receiver connects and confirms, another connects and leaves; the waiting task sees both.
    #[test]
    fn a_waiting_task_sees_receivers_connect_confirm_and_leave() {
        model(2, || {
            let receivers = Arc::new(ReceiverRegistry::default());
            let connecting = Arc::clone(&receivers);
            let receiving = thread::spawn(move || {
                let registration = connecting.register(Offset::ZERO, true, Waker::noop().clone());
                let leaves = connecting.register(Offset::ZERO, true, Waker::noop().clone());
                registration.confirm(Offset(1));
                drop(leaves);
                registration
            });
            assert!(block(&receivers.await_ready(1)).unwrap() > 0);
            let all = receivers.await_all(Offset(1));
            assert!(block(&all).unwrap() <= 1);
            drop(receiving.join().unwrap());
        });
    }

    #[test]
    fn a_waiting_task_is_woken_when_the_node_stops() {
        model(3, || {
            let receivers = Arc::new(ReceiverRegistry::default());
            let stopping = Arc::clone(&receivers);
            let stops = thread::spawn(move || stopping.stop());
            assert_eq!(block(&receivers.await_ready(1)), Err(Stopped));
            stops.join().unwrap();
        });
    }
}
