//! Tells the tasks that wait on a node that it has shut down.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::Waker;

use crate::error::{Error, ErrorKind};
use crate::sync::{AtomicBool, Mutex};
use crate::wake::{DriverWaker, lock};

/// The end of one node.
#[derive(Debug)]
pub(crate) struct Ending {
    is_over: AtomicBool,
    watchers: Mutex<Watchers>,
}

#[derive(Debug, Default)]
struct Watchers {
    wakers: Vec<Weak<DriverWaker>>,
    /// The size at which those that are gone are removed.
    sweep_at: usize,
}

impl Ending {
    pub(super) fn new() -> Arc<Ending> {
        Arc::new(Ending { is_over: AtomicBool::new(false), watchers: Mutex::default() })
    }

    pub(crate) fn watch(self: &Arc<Self>) -> EndWatch {
        let waker = Arc::default();
        let mut watchers = lock(&self.watchers);
        if watchers.wakers.len() >= watchers.sweep_at {
            watchers.wakers.retain(|waker| waker.strong_count() > 0);
            watchers.sweep_at = (watchers.wakers.len() * 2).max(16);
        }
        watchers.wakers.push(Arc::downgrade(&waker));
        EndWatch { ending: Arc::clone(self), waker }
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Ends all waits, and those that begin later.
    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        let wakers = std::mem::take(&mut lock(&self.watchers).wakers);
        wakers.iter().filter_map(Weak::upgrade).for_each(|waker| waker.wake());
    }
}

/// The wait of one task for the end of its node.
#[derive(Debug)]
pub(crate) struct EndWatch {
    ending: Arc<Ending>,
    waker: Arc<DriverWaker>,
}

impl EndWatch {
    /// Fails if the node has shut down. Otherwise `waker` is woken when it has.
    pub(crate) fn check(&self, waker: &Waker) -> Result<(), Error> {
        self.waker.set(waker);
        if self.ending.is_over() { Err(was_shut_down()) } else { Ok(()) }
    }
}

pub(super) fn was_shut_down() -> Error {
    Error::new(ErrorKind::Closed, "the node was shut down")
}
