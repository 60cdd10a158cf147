//! Shares a server's connections out, so that readers leave room for writers and for monitoring.
//!
//! Only a request tells what a connection is for. So any connection takes a free slot, and needs one of the readers' as well from its first read on.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::{Method, Request};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

/// Readers cannot have one slot in so many.
const RESERVED_PART: usize = 8;
/// The time for a first request while the server is full. Browsers open connections that they may never use.
const GRACE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Slots {
    pub(crate) limit: usize,
    all: Arc<Semaphore>,
    readers: Arc<Semaphore>,
    /// Connections that were closed at once, or after a read that got no slot.
    pub(crate) refused: AtomicU64,
    /// The last connection got no slot, although it has waited.
    is_full: AtomicBool,
    wanted: Notify,
}

/// The place of one connection.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<Slots>,
    _any: OwnedSemaphorePermit,
    reader: OnceLock<OwnedSemaphorePermit>,
    is_used: AtomicBool,
}

/// In the extensions of a read that got no slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crowded;

impl Slots {
    pub(crate) fn new(limit: usize) -> Slots {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        let [all, readers] =
            [limit, limit - limit / RESERVED_PART].map(|count| Arc::new(Semaphore::new(count)));
        Slots {
            limit,
            all,
            readers,
            refused: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            wanted: Notify::new(),
        }
    }

    pub(crate) fn taken(&self) -> usize {
        self.limit - self.all.available_permits()
    }

    /// The slot for a new connection. It waits a moment for one: after a restart, readers come faster than they are refused.
    pub(crate) async fn take(self: &Arc<Self>) -> Option<Slot> {
        let mut permit = Arc::clone(&self.all).try_acquire_owned().ok();
        if permit.is_none() && !self.is_full.load(Ordering::Relaxed) {
            permit = timeout(2 * GRACE, self.reclaim()).await.ok();
        }
        self.is_full.store(permit.is_none(), Ordering::Relaxed);
        let _any = permit.or_else(|| self.refuse())?;
        Some(Slot { slots: Arc::clone(self), _any, reader: OnceLock::new(), is_used: AtomicBool::new(false) })
    }

    async fn reclaim(&self) -> OwnedSemaphorePermit {
        loop {
            self.wanted.notify_waiters();
            if let Ok(Ok(permit)) = timeout(GRACE / 10, Arc::clone(&self.all).acquire_owned()).await {
                return permit;
            }
        }
    }

    fn refuse(&self) -> Option<OwnedSemaphorePermit> {
        let refused = self.refused.fetch_add(1, Ordering::Relaxed) + 1;
        if refused.is_power_of_two() {
            tracing::warn!(refused, "{} HTTP connections are open: closing new ones", self.taken());
        }
        None
    }
}

impl Slot {
    /// Returns false if the connection must not stay open after this request.
    pub(crate) fn admits<B>(&self, request: &Request<B>) -> bool {
        self.is_used.store(true, Ordering::Relaxed);
        let path = request.uri().path();
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
            && !matches!(path, "/healthz" | "/ready" | "/metrics");
        // Workers wait in long polls too, and must leave connections for those who send the jobs.
        let is_reader = is_read || path.starts_with("/v1/jobs/");
        let take =
            || Arc::clone(&self.slots.readers).try_acquire_owned().ok().or_else(|| self.slots.refuse());
        !is_reader
            || self.reader.get().is_some()
            || take().is_some_and(|permit| self.reader.set(permit).is_ok())
    }

    /// Returns when another connection needs the slot, if this one has made no request by then.
    pub(crate) async fn wanted_back(&self) {
        sleep(GRACE).await;
        self.slots.wanted.notified().await;
        if self.is_used.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }
}
