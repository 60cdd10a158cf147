//! Threads that read a case's sockets and pipes into one queue, so that a step can wait for all of them.

use std::io::{self, Read};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

/// The bytes that a peer may send and print in one case. The largest case needs a quarter of them.
const MAX_INPUT: usize = 8 << 20;
const READ_SIZE: usize = 64 << 10;
const QUEUED_READS: usize = 64;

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
}

impl Input {
    pub(crate) fn new() -> Input {
        let (sender, receiver) = mpsc::sync_channel(QUEUED_READS);
        Input { sender, receiver, total: 0 }
    }

    pub(crate) fn add(&self, source: Source, mut reader: impl Read + Send + 'static) -> io::Result<()> {
        let (sender, mut buffer) = (self.sender.clone(), vec![0; READ_SIZE]);
        thread::Builder::new().spawn(move || {
            loop {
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
        ensure!(self.total <= MAX_INPUT, "the peer sent or printed over {MAX_INPUT} bytes");
        Ok(Some((source, bytes)))
    }
}
