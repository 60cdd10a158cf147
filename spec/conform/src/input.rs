//! Threads that read a case's sockets and pipes into one queue, so that a step can wait for all of them.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

/// The bytes that a peer may send and print in one case. The largest case needs a quarter of them.
const MAX_INPUT: usize = 8 << 20;
const READ_SIZE: usize = 64 << 10;
const QUEUED_READS: usize = 64;
const HOLD_POLL: Duration = Duration::from_millis(2);

#[derive(Clone, Copy)]
pub(crate) enum Source {
    Connection(usize),
    Stdout,
    Stderr,
}

/// The bytes of one read, which are empty at the end of the source.
type Chunk = (Source, Vec<u8>);

pub(crate) struct Input {
    sender: SyncSender<Chunk>,
    receiver: Receiver<Chunk>,
    total: usize,
    limit: usize,
    holds_stdout: Arc<AtomicBool>,
}

impl Input {
    pub(crate) fn new() -> Input {
        Input::with_limit(MAX_INPUT)
    }

    pub(crate) fn with_limit(limit: usize) -> Input {
        let (sender, receiver) = mpsc::sync_channel(QUEUED_READS);
        Input { sender, receiver, total: 0, limit, holds_stdout: Arc::default() }
    }

    /// Stops or resumes reading the driver's output. A full pipe makes the driver a slow consumer.
    pub(crate) fn hold_stdout(&self, holds: bool) {
        self.holds_stdout.store(holds, Ordering::Relaxed);
    }

    pub(crate) fn holds_stdout(&self) -> bool {
        self.holds_stdout.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, source: Source, mut reader: impl Read + Send + 'static) -> io::Result<()> {
        let (sender, mut buffer) = (self.sender.clone(), vec![0; READ_SIZE]);
        let holds_stdout = Arc::clone(&self.holds_stdout);
        thread::Builder::new().spawn(move || {
            loop {
                while matches!(source, Source::Stdout) && holds_stdout.load(Ordering::Relaxed) {
                    thread::sleep(HOLD_POLL);
                }
                let size = match reader.read(&mut buffer) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    // A reset also ends a byte stream.
                    read => read.unwrap_or(0),
                };
                if sender.send((source, buffer[..size].to_vec())).is_err() || size == 0 {
                    break;
                }
            }
        })?;
        Ok(())
    }

    pub(crate) fn next(&mut self, timeout: Duration) -> Result<Option<Chunk>, String> {
        let Ok((source, bytes)) = self.receiver.recv_timeout(timeout) else { return Ok(None) };
        self.total += bytes.len();
        ensure!(self.total <= self.limit, "the peer sent or printed over {} bytes", self.limit);
        Ok(Some((source, bytes)))
    }
}

impl Drop for Input {
    fn drop(&mut self) {
        self.hold_stdout(false);
    }
}
