//! Runs the calls of the node's gateway that block, on few threads however many requests wait.

use std::sync::Arc;

use netchan::gateway::{NoteWrite, store_notes};
use netchan::{Error, ErrorKind};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;

/// The notes that share a sync.
const MAX_NOTES: usize = 1024;

type QueuedNote = (NoteWrite, oneshot::Sender<Result<(), Error>>);

/// Each kind of job has its own threads, so that reads from a slow disk or bucket hold up neither live readers nor writes.
#[derive(Debug)]
pub(super) struct Disk {
    pub(super) openings: Threads,
    pub(super) reads: Threads,
    pub(super) filters: Threads,
    pub(super) writes: Threads,
    notes: mpsc::Sender<QueuedNote>,
}

impl Disk {
    pub(super) fn start() -> Disk {
        let (notes, queued) = mpsc::channel(MAX_NOTES);
        tokio::spawn(store_queued(queued));
        let [openings, reads, filters, writes] =
            [8, 8, 2, 32].map(|count| Threads(Arc::new(Semaphore::new(count))));
        Disk { openings, reads, filters, writes, notes }
    }

    pub(super) async fn store_note(&self, note: NoteWrite) -> Result<(), Error> {
        let (reply, stored) = oneshot::channel();
        self.notes.send((note, reply)).await.map_err(stopping)?;
        stored.await.map_err(stopping)?
    }
}

async fn store_queued(mut queued: mpsc::Receiver<QueuedNote>) {
    let mut taken = Vec::new();
    while queued.recv_many(&mut taken, MAX_NOTES).await > 0 {
        let (notes, replies): (Vec<_>, Vec<_>) = taken.drain(..).unzip();
        let results = spawn_blocking(move || store_notes(&notes)).await.unwrap_or_default();
        for (reply, result) in replies.into_iter().zip(results) {
            let _ = reply.send(result); // the request may have timed out
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Threads(Arc<Semaphore>);

impl Threads {
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let thread = Arc::clone(&self.0).acquire_owned().await.map_err(stopping)?;
        let holding = move || {
            let _thread = thread;
            job()
        };
        spawn_blocking(holding).await.map_err(stopping)
    }
}

fn stopping<E>(_: E) -> Error {
    Error::new(ErrorKind::Closed, "the server is stopping")
}
