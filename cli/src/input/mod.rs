//! Turns an input (stdin or files) into records.
//!
//! [`split`] finds where records begin and end, [`records`] gives them key and headers, [`json`] reads and writes whole records
//! as JSON, [`csv`] makes objects of rows, [`line_times`] finds times in lines, and [`spelling`] fields that were meant. [`files`] reads inputs once, [`follow`] over several runs. [`content`] and [`encoding`] make of what
//! people have what the others expect.

pub(crate) mod content;
pub(crate) mod csv;
pub(crate) mod encoding;
pub(crate) mod files;
pub(crate) mod follow;
pub(crate) mod json;
pub(crate) mod line_times;
pub(crate) mod records;
pub(crate) mod spelling;
pub(crate) mod split;

#[cfg(test)]
pub(crate) mod fixture;

use bytes::Bytes;

use self::csv::Table;
use self::follow::{Place, ReadFile, Rows};
use self::split::{Chunk, InputError};

/// The header of a record that ended its input without a delimiter. Its value is empty.
pub(crate) const UNTERMINATED: &str = "unterminated";

/// The header of a record that a file of CSV or JSON Lines had when it took the place of an earlier version. Its value is the file's path.
pub(crate) const MAY_REPEAT: &str = "may-repeat";

/// The header of a JSON record whose event time is that of an earlier one. Its value is empty.
pub(crate) const TIME_INHERITED: &str = "time-inherited";

/// The header of a line that is no record as the options describe them, or of the path of a file that has none. Its value says why.
pub(crate) const INVALID: &str = "invalid-line";

/// The header of the first record after lines that may be lost. Its value is the path of their file.
pub(crate) const AFTER_LOSS: &str = "after-loss";
/// Another header of that record: about when the last line before the lost ones was written.
pub(crate) const LOST_SINCE: &str = "lost-since";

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
