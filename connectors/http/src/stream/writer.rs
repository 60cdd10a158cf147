//! Writers: producers of the channel whose notes say which request they stored last.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan::gateway::LogProducer;
use netchan::{Error, Note, Offset, ProducerId, RecordRef, Sender};
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::disk::Disk;
use super::notes::Progress;
use crate::lock::lock;

/// Senders and lookups of all channels that stay open between requests. Each is a connection to the node.
pub(super) const MAX_KEPT: usize = 64;
/// How long a producer or a lookup stays open.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) enum Producer {
    Log(Box<LogProducer>, Arc<Disk>),
    /// Another program has the data directory.
    Sender(Sender),
}

impl Producer {
    fn is_closed(&self) -> bool {
        match self {
            Producer::Log(producer, _) => producer.is_closed(),
            Producer::Sender(sender) => sender.is_closed(),
        }
    }

    async fn append(
        &mut self,
        records: &[RecordRef<'_>],
        if_next: Option<Offset>,
        note: Option<Note>,
    ) -> Result<Option<Offset>, Error> {
        match self {
            Producer::Log(producer, disk) => {
                if let Some(note) = note {
                    disk.store_note(producer.note(records.len(), note)?).await?;
                }
                if records.is_empty() {
                    return Ok(None);
                }
                let threads = &disk.writes;
                producer
                    .append(records, if_next, |job| async { threads.run(|| job.run()).await? })
                    .await
                    .map(Some)
            }
            Producer::Sender(sender) => {
                let append = sender.append(records.iter().copied());
                let append = if let Some(note) = note { append.note(note) } else { append };
                Ok(if let Some(offset) = if_next { append.if_next(offset) } else { append }.await?.next)
            }
        }
    }
}

#[derive(Debug)]
struct Kept {
    producer: Producer,
    last: Option<Progress>,
    since: Instant,
    _permit: Option<OwnedSemaphorePermit>,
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
    pub(super) async fn lock<F>(&self, id: ProducerId, open: impl FnOnce() -> F) -> Result<Writer, Error>
    where
        F: Future<Output = Result<(Producer, Note), Error>>,
    {
        let slot = Arc::clone(lock(&self.by_id).entry(id).or_default());
        let mut slot = slot.lock_owned().await;
        let (producer, last) = match slot.take().filter(|kept| !kept.producer.is_closed()) {
            Some(kept) => (kept.producer, kept.last),
            None => {
                let (producer, note) = open().await?;
                (producer, Progress::decode(&note)?)
            }
        };
        Ok(Writer { slot, room: Arc::clone(&self.room), producer, last })
    }

    pub(super) fn close_idle(&self) {
        lock(&self.by_id).retain(|_, slot| {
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
    producer: Producer,
    /// It is durable.
    pub(super) last: Option<Progress>,
}

impl Writer {
    /// Stores the records together with the note, if there is one. Returns the offset after them.
    pub(super) async fn store(
        mut self,
        records: &[RecordRef<'_>],
        if_next: Option<Offset>,
        progress: Option<&Progress>,
    ) -> Result<Option<Offset>, Error> {
        let next =
            self.producer.append(records, if_next, progress.map(Progress::encode).transpose()?).await?;
        self.last = progress.cloned().or(self.last);
        self.keep();
        Ok(next)
    }

    pub(super) fn sender(&self) -> Option<&Sender> {
        match &self.producer {
            Producer::Sender(sender) => Some(sender),
            Producer::Log(..) => None,
        }
    }

    /// Leaves the producer open for the next request, if there is room. It must have no append under way.
    pub(super) fn keep(self) {
        let Writer { mut slot, room, producer, last } = self;
        let permit = matches!(producer, Producer::Sender(_)).then(|| room.try_acquire_owned());
        if let Ok(_permit) = permit.transpose() {
            *slot = Some(Kept { producer, last, since: Instant::now(), _permit });
        }
    }
}
