//! The state of a node that only borrows its data directory: what keeps it from returning that, and which senders then move.

use std::sync::{Arc, Weak};

use crate::core::tally::{Counted, Tally};
use crate::sync::Mutex;
use crate::wake::lock;

/// A handle that writes to the store itself, and can go on without it.
pub(crate) trait Movable: Send + Sync {
    /// Has the handle work through whichever program holds the directory next.
    fn leave_store(&self);
}

#[derive(Debug, Default)]
pub(crate) struct Loan(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    is_returning: bool,
    keepers: Tally,
    handles: Vec<Weak<dyn Movable>>,
}

impl Loan {
    /// No return begins while the result lives. If one has begun already, all handles have moved.
    pub(crate) fn keep(&self) -> Counted {
        lock(&self.0).keepers.add()
    }

    /// Moves `handle` at the return. The caller [keeps](Self::keep) the directory meanwhile.
    pub(crate) fn add(&self, handle: &Arc<impl Movable + 'static>) {
        let handles = &mut lock(&self.0).handles;
        if handles.len() == handles.capacity() {
            handles.retain(|handle| handle.strong_count() > 0);
            handles.reserve(handles.len());
        }
        let handle = Arc::downgrade(handle);
        handles.push(handle);
    }

    /// Moves all handles, unless something keeps the directory. Returns whether it did.
    pub(crate) fn begin_return(&self) -> bool {
        let mut state = lock(&self.0);
        if state.keepers.is_zero() {
            state.is_returning = true;
            state
                .handles
                .drain(..)
                .filter_map(|handle| handle.upgrade())
                .for_each(|handle| handle.leave_store());
        }
        state.is_returning
    }

    pub(crate) fn is_returning(&self) -> bool {
        lock(&self.0).is_returning
    }

    pub(crate) fn end_return(&self) {
        lock(&self.0).is_returning = false;
    }
}
