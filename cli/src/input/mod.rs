//! Reads stdin and files, whose bytes `netchan_formats` turns into records.

pub(crate) mod files;
pub(crate) mod kinds;

use std::io;

use bytes::Bytes;
use netchan_formats::{Chunk, InputError};
use netchan_tail::once::ReadFile;
use tokio::sync::mpsc;

/// The folder of the data directory that has the state of files which are sent over several runs.
pub(crate) const STATE_DIR: &str = "followed";

/// A part of an input that is read once.
#[derive(Debug)]
pub(crate) enum Step {
    /// The next records are those of the file with this name.
    File(String),
    /// A regular file was read to its end.
    End(ReadFile),
    /// Send these records.
    Chunk(Chunk),
    /// The next bytes of a record that is too long. `TooLong` follows the last ones.
    Excess(Bytes),
    /// Here was a record that is too long.
    TooLong(InputError),
}

/// Runs `read` on a thread of its own, at most `ahead` items ahead of the receiver. A thread that blocks in a read when the
/// program ends is not waited for.
pub(crate) fn on_a_thread<T: Send + 'static>(
    ahead: usize,
    read: impl FnOnce(mpsc::Sender<T>) + Send + 'static,
) -> io::Result<mpsc::Receiver<T>> {
    let (sender, receiver) = mpsc::channel(ahead);
    std::thread::Builder::new().name("input".into()).spawn(move || read(sender))?;
    Ok(receiver)
}
