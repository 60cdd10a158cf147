//! `--acks`: writes to stdout how many records are durable, counted from the first one without a hole.
//!
//! Records are acknowledged in groups. Sending may end within a group, so its records are kept, to be counted one by one then.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::pin::pin;
use std::task::{self, Poll, Waker};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use netchan::{AckFuture, Error, Sent};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::terminal::blocking::Blocking;
use crate::terminal::closed_stream::was_closed;

/// Groups that may wait to be acknowledged.
const MAX_PENDING: usize = 1024;

/// How long the last count may take after the wait for it: the reader of stdout may have stopped.
const WRITE_TIME: Duration = Duration::from_secs(5);

/// Consecutive records.
struct Group {
    records: Vec<Sent>,
    /// Ready when all are durable, if they are in one log.
    flush: Option<AckFuture>,
}

impl Group {
    async fn durable(&mut self) -> Result<(), Error> {
        if let Some(flush) = &mut self.flush {
            return flush.await;
        }
        // The last record of a partition comes first, so that one sync serves the others.
        for record in self.records.iter().rev() {
            record.durable().await?;
        }
        Ok(())
    }

    /// The number of records before the first one that is not known to be durable.
    fn count_durable(&self) -> usize {
        let mut cx = task::Context::from_waker(Waker::noop());
        let is_durable = |record: &&Sent| matches!(pin!(record.durable()).poll(&mut cx), Poll::Ready(Ok(())));
        self.records.iter().take_while(is_durable).count()
    }
}

/// A task that writes acknowledgements.
pub(super) struct Acks {
    /// The records of the next group.
    open: Vec<Sent>,
    queue: Option<mpsc::Sender<Group>>,
    gives_up: watch::Sender<bool>,
    writer: JoinHandle<Result<()>>,
}

impl Acks {
    /// # Errors
    /// stdout is closed.
    pub(super) fn start() -> Result<Acks> {
        if was_closed(io::stdout()) {
            bail!("stdout is closed: --acks has nowhere to write");
        }
        let out = Blocking(File::from(io::stdout().as_fd().try_clone_to_owned()?));
        let (queue, groups) = mpsc::channel(MAX_PENDING);
        let gives_up = watch::Sender::new(false);
        let writer = tokio::spawn(write_counts(out, groups, gives_up.subscribe()));
        Ok(Acks { open: Vec::new(), queue: Some(queue), gives_up, writer })
    }

    /// Adds the next record of this run.
    pub(super) fn add(&mut self, record: Sent) {
        self.open.push(record);
    }

    /// Has a count written once the added records are durable. `flush` is that of their log, if they are in one. Cancel safe.
    pub(super) async fn end_group(&mut self, flush: Option<AckFuture>) {
        let Some(queue) = self.queue.as_ref().filter(|_| !self.open.is_empty()) else { return };
        match queue.reserve().await {
            Ok(slot) => slot.send(Group { records: std::mem::take(&mut self.open), flush }),
            // After an error the task is gone; `finish` returns the error.
            Err(_) => self.open.clear(),
        }
    }

    /// Waits until all counts are written. Cancel safe, but not to be called again once it has returned.
    ///
    /// # Errors
    /// The records may not be durable, or stdout could not be written.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.end_group(None).await;
        self.queue = None;
        (&mut self.writer).await?
    }

    /// Writes the last count when sending has failed: that of the records that are durable within `wait`.
    pub(super) async fn finish_within(mut self, wait: Duration) {
        tokio::select! {
            _ = self.finish() => return,
            () = sleep(wait) => {}
        }
        self.gives_up.send_replace(true);
        // Its error would hide why sending failed.
        let _ = timeout(WRITE_TIME, self.finish()).await;
    }
}

async fn write_counts(
    mut out: impl Write,
    mut groups: mpsc::Receiver<Group>,
    mut gives_up: watch::Receiver<bool>,
) -> Result<()> {
    let (mut count, mut written) = (0, Ok(()));
    while let Some(mut group) = groups.recv().await {
        let outcome = tokio::select! {
            biased;
            outcome = group.durable() => Some(outcome),
            _ = gives_up.wait_for(|gives_up| *gives_up) => None,
        };
        let durable = if let Some(Ok(())) = outcome { group.records.len() } else { group.count_durable() };
        count += durable as u64;
        if durable > 0 && written.is_ok() {
            written = out.write_all(format!("{count}\n").as_bytes());
        }
        outcome.transpose()?;
        if durable < group.records.len() {
            bail!("not all records are known to be durable");
        }
    }
    match written {
        // The reader has seen enough.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.context("all records are durable, but stdout cannot be written"),
    }
}
