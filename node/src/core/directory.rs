//! A node's [`Custody`] of its data directory, shared between threads, and the handles that a return must wait for or move.

use std::sync::{Arc, Weak};

use netchan_store::StandbyLock;

use crate::core::custody::Custody;
use crate::core::tally::{Counted, Tally};
use crate::sync::Mutex;
use crate::wake::lock;

/// A handle that writes to the store itself, and can go on without it.
pub(crate) trait Movable: Send + Sync {
    /// Has the handle work through whichever program holds the directory next.
    fn leave_store(&self);
}

/// Locks are taken in this order: `turn`, `state`.
#[derive(Debug)]
pub(crate) struct Directory {
    /// Locked from a decision until its action is done and reported, so that no thread acts on a state that another is changing. Only
    /// threads that may block take it. It is shared, so that a thread that waits for a bucket need not keep its node alive.
    pub(crate) turn: Arc<Mutex<()>>,
    /// Never locked during a wait for the disk, since tasks read it.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    custody: Custody<StandbyLock>,
    /// These are under the lock of the custody, so that no handle can begin to use the store while a return begins.
    keepers: Tally,
    handles: Vec<Weak<dyn Movable>>,
}

impl Directory {
    pub(crate) fn new(has_store: bool) -> Directory {
        let state =
            State { custody: Custody::new(has_store), keepers: Tally::default(), handles: Vec::new() };
        Directory { turn: Arc::default(), state: Mutex::new(state) }
    }

    /// Reads the custody, or makes a transition. Taking, claiming and releasing the directory also need the [turn](Self::turn).
    pub(crate) fn custody<T>(&self, step: impl FnOnce(&mut Custody<StandbyLock>) -> T) -> T {
        step(&mut lock(&self.state).custody)
    }

    /// No return begins while the result lives. If one has begun already, all handles have moved.
    pub(crate) fn keep(&self) -> Counted {
        lock(&self.state).keepers.add()
    }

    /// Moves `handle` at the return. The caller [keeps](Self::keep) the directory meanwhile.
    pub(crate) fn add(&self, handle: &Arc<impl Movable + 'static>) {
        let handles = &mut lock(&self.state).handles;
        if handles.len() == handles.capacity() {
            handles.retain(|handle| handle.strong_count() > 0);
            handles.reserve(handles.len());
        }
        let handle = Arc::downgrade(handle);
        handles.push(handle);
    }

    /// Begins a return and moves all handles, if the custody allows it. Returns whether it did.
    pub(crate) fn begin_return(&self, is_stopping: bool) -> bool {
        let State { custody, keepers, handles } = &mut *lock(&self.state);
        let has_begun = custody.begin_return(!keepers.is_zero(), is_stopping);
        if has_begun {
            handles.drain(..).filter_map(|handle| handle.upgrade()).for_each(|handle| handle.leave_store());
        }
        has_begun
    }
}
