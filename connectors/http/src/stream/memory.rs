//! The budget for the memory of responses, which stays in use for as long as a client is slow.
//!
//! A reader needs about 1 MiB to serve a backlog at full speed, and only a few get that at a time. The others neither wait nor fail: they
//! send small parts, one at a time, and keep no buffer meanwhile.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::limits::FAST_READERS;

/// Smaller parts are not tracked, since hyper queues at most 16 for a connection.
const SMALLEST_TRACKED: usize = 1 << 10;

#[derive(Clone, Debug)]
pub(super) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Budget {
        Budget(Arc::new(Semaphore::new(FAST_READERS)))
    }
}

/// One reader's use of the budget.
pub(super) struct Share {
    budget: Budget,
    /// Its parts hold this too, so it is free only once they are sent.
    permit: Option<Arc<OwnedSemaphorePermit>>,
    /// Closes when the last part without a permit is sent.
    sending: Option<oneshot::Receiver<()>>,
}

/// Bytes of a response, and something that is dropped with them.
pub(super) struct Tracked<T>(pub(super) Bytes, pub(super) T);

impl<T> AsRef<[u8]> for Tracked<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Share {
    pub(super) fn new(budget: &Budget) -> Share {
        Share { budget: budget.clone(), permit: None, sending: None }
    }

    /// Another share of the same budget.
    pub(super) fn renewed(&self) -> Share {
        Share::new(&self.budget)
    }

    /// Returns true if the reader may use large buffers, now or already.
    pub(super) fn try_grow(&mut self) -> bool {
        if self.permit.is_none() {
            self.permit = Arc::clone(&self.budget.0).try_acquire_owned().ok().map(Arc::new);
        }
        self.is_large()
    }

    pub(super) fn is_large(&self) -> bool {
        self.permit.is_some()
    }

    pub(super) fn shrink(&mut self) {
        self.permit = None;
    }

    /// Counts a part of a response until the server has sent it.
    pub(super) fn track(&mut self, part: Bytes) -> Bytes {
        match &self.permit {
            _ if part.len() < SMALLEST_TRACKED => part,
            Some(permit) => Bytes::from_owner(Tracked(part, Arc::clone(permit))),
            None => {
                let (sent, sending) = oneshot::channel::<()>();
                self.sending = Some(sending);
                Bytes::from_owner(Tracked(part, sent))
            }
        }
    }

    /// Waits until there is room for another part. Cancel safe.
    pub(super) async fn ready(&mut self) {
        if let Some(sending) = &mut self.sending {
            // A server of the program's own may keep all parts until the last one.
            tokio::select! {
                biased;
                _ = sending => {}
                Ok(permit) = Arc::clone(&self.budget.0).acquire_owned() => self.permit = Some(Arc::new(permit)),
            }
            self.sending = None;
        }
    }
}
