//! The lookup handle of one log, which stays open between requests.

use std::sync::Arc;

use netchan::keys::{Lookup, LookupBuilder};
use netchan::{Error, ErrorKind, Node};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::writer::KEPT_FOR;
use crate::limits::LOOKUPS;

#[derive(Debug)]
pub(super) struct Lookups {
    kept: Mutex<Option<Kept>>,
    /// The connections that all channels may keep.
    room: Arc<Semaphore>,
    /// Each channel has its own, so that one whose index is being built holds up no other.
    turns: Semaphore,
}

#[derive(Debug)]
struct Kept {
    lookup: Lookup,
    since: Instant,
    /// A handle needs a connection only while another program has the data directory.
    permit: Option<OwnedSemaphorePermit>,
}

impl Lookups {
    pub(super) fn new(room: Arc<Semaphore>) -> Lookups {
        Lookups { kept: Mutex::default(), room, turns: Semaphore::new(LOOKUPS) }
    }

    /// Waits for a turn. Hold its permit for as long as no other budget counts the records that were found.
    pub(super) async fn take(
        &self,
        node: &Node,
        builder: impl FnOnce() -> LookupBuilder,
    ) -> Result<(Lookup, SemaphorePermit<'_>), Error> {
        let turn = self
            .turns
            .acquire()
            .await
            .map_err(|_| Error::new(ErrorKind::Closed, "the server is stopping"))?;
        let mut kept = self.kept.lock().await;
        let (lookup, permit) = match kept.take() {
            Some(kept) => (kept.lookup, kept.permit),
            None => (builder().open().await?, None),
        };
        let permit = (!node.is_holder())
            .then(|| permit.map_or_else(|| Arc::clone(&self.room).try_acquire_owned(), Ok));
        if let Ok(permit) = permit.transpose() {
            *kept = Some(Kept { lookup: lookup.clone(), since: Instant::now(), permit });
        }
        Ok((lookup, turn))
    }

    pub(super) fn close_idle(&self) {
        if let Ok(mut kept) = self.kept.try_lock() {
            kept.take_if(|kept| kept.since.elapsed() >= KEPT_FOR);
        }
    }
}
