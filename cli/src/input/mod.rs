//! Reads stdin and files, whose bytes `netchan_formats` turns into records.
//!
//! [`files`] reads inputs once, and [`follow`] over several runs. [`content`] unpacks them.

pub(crate) mod content;
pub(crate) mod files;
pub(crate) mod follow;

use std::io;

use bytes::Bytes;
use netchan_formats::csv::Table;
use netchan_formats::{Chunk, InputError};
use tokio::sync::mpsc;

use self::follow::{Place, ReadFile, Rows};

/// What the thread that reads the input has the sender do, in this order.
#[derive(Debug)]
pub(crate) enum Step {
    /// The next records are those of another file, after so many lines. Of CSV, the `table` has passed these, unless there are none.
    File { name: String, lines: u64, table: Option<Box<Table>>, origin: Origin },
    /// Save this durably before anything later is sent.
    Place { place: Place, when: PlaceWhen, rows: Rows },
    /// A file that is sent only once was read to its end.
    End(ReadFile),
    /// Send these records.
    Chunk(Chunk),
    /// All records were read that the file had.
    CaughtUp,
    /// Where the next chunk begins, if one of its lines may end the run.
    ChunkStart(follow::ChunkStart),
    /// The next bytes of a record that is too long. `TooLong` follows the last ones.
    Excess(Bytes),
    /// Here was a record that is too long.
    TooLong(InputError),
    /// The next file may not be the one that came after the last.
    Gap,
    /// This file is left out until it changes, and why. A warning has said so.
    Unreadable(String, String),
    /// Tell that some records cannot be sent any more.
    Lost(String),
}

/// The relation of a file to the one that was read before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// An earlier run has begun it, or it is sent only once.
    Same,
    /// It is the next file of a log, so its lines are new.
    Rotation,
    /// It has taken the other's place, and may have its lines again.
    Replacement,
}

/// Why a place is to be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlaceWhen {
    /// Records of a file follow, of which no place is saved.
    NewFile,
    /// Records follow, and the last place is far back.
    Due,
    /// Nothing follows for the moment.
    Idle,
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
