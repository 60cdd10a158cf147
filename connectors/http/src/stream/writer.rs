//! Writers: producers of the channel whose notes say which request they stored last.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use netchan::{Appended, Error, Offset, ProducerId, Sender, SenderBuilder};
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::notes::Progress;

/// Senders of all channels that stay open between requests. Each is a connection to the node.
pub(super) const MAX_KEPT: usize = 64;
/// How long they stay open.
const KEPT_FOR: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Kept {
    sender: Sender,
    last: Option<Progress>,
    since: Instant,
    _permit: OwnedSemaphorePermit,
}

/// The writers of one log.
#[derive(Debug)]
pub(super) struct Writers {
    by_id: Mutex<HashMap<ProducerId, Arc<tokio::sync::Mutex<Option<Kept>>>>>,
    room: Arc<Semaphore>,
}

impl Writers {
    pub(super) fn new(room: Arc<Semaphore>) -> Writers {
        Writers { by_id: Mutex::default(), room }
    }

    /// Waits until no other request uses the writer.
    pub(super) async fn lock(&self, id: ProducerId, builder: SenderBuilder) -> Result<Writer, Error> {
        let slot =
            Arc::clone(self.by_id.lock().unwrap_or_else(PoisonError::into_inner).entry(id).or_default());
        let mut slot = slot.lock_owned().await;
        let (sender, last) = match slot.take().filter(|kept| !kept.sender.is_closed()) {
            Some(kept) => (kept.sender, kept.last),
            None => {
                let sender = builder.producer(id).open().await?;
                let last = Progress::decode(&sender.producer().await?.note)?;
                (sender, last)
            }
        };
        Ok(Writer { slot, room: Arc::clone(&self.room), sender, last })
    }

    pub(super) fn close_idle(&self) {
        self.by_id.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, slot| {
            Arc::strong_count(slot) > 1
                || slot
                    .try_lock()
                    .is_ok_and(|kept| kept.as_ref().is_some_and(|kept| kept.since.elapsed() < KEPT_FOR))
        });
    }
}

/// One request's use of a writer. Unless it stores something, the next request reads the note from the node again.
pub(super) struct Writer {
    slot: OwnedMutexGuard<Option<Kept>>,
    room: Arc<Semaphore>,
    sender: Sender,
    /// It is durable.
    pub(super) last: Option<Progress>,
}

impl Writer {
    /// Stores the records together with the note, if there is one.
    pub(super) async fn store(
        mut self,
        records: &[&[u8]],
        if_next: Option<Offset>,
        progress: Option<&Progress>,
    ) -> Result<Appended, Error> {
        let append = self.sender.append(records.iter().copied());
        let append = if let Some(progress) = progress { append.note(progress.encode()?) } else { append };
        let appended = if let Some(offset) = if_next { append.if_next(offset) } else { append }.await?;
        if let Ok(_permit) = self.room.try_acquire_owned() {
            *self.slot = Some(Kept {
                sender: self.sender,
                last: progress.cloned().or(self.last),
                since: Instant::now(),
                _permit,
            });
        }
        Ok(appended)
    }
}
