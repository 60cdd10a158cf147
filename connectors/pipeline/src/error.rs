//! The error of all modules.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an export, a query, a copy, a load or the sending of files has stopped. What was saved before stays valid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Error {
    /// The error of a node, a sender or a receiver.
    #[error(transparent)]
    Channel(#[from] netchan::Error),
    /// A file cannot be read or written: `what` has failed, and why.
    #[error("{what}")]
    Io { what: String, source: io::Error },
    /// A file, a table or a channel cannot be used as it is. The text says why.
    #[error("{0}")]
    Unusable(String),

    /// The reader of the output's pipe is gone.
    #[error("the reader of the output is gone")]
    OutputClosed,
    /// Another export has locked this output or position file.
    #[error("{} is in use by another receiver: wait until that has ended, or use another file", .0.display())]
    InUse(PathBuf),
    /// This file has something else than positions.
    #[error("{} is not a position file; name another file", .0.display())]
    NoPositionFile(PathBuf),
    /// The position file belongs to another channel or pattern. The text names both.
    #[error("{0}: use one file for each")]
    OtherTarget(String),
    /// This position file belongs to output files, and the export has none.
    #[error("{} is the position of an output file, which would lack the records of this run", .0.display())]
    PositionOfFiles(PathBuf),
    /// The position file is for all nodes of a cluster, and the selection is not.
    #[error("{} holds positions for all nodes of a cluster", .0.display())]
    PositionOfAll(PathBuf),

    /// The node of `target` has not answered a query for so long.
    #[error("{target}: no answer; waited {waited:?} for it")]
    NoAnswer { target: String, waited: Duration },
    /// A query would keep more records in memory than [`MAX_RECORDS`](crate::query::MAX_RECORDS).
    #[error("a query finds at most {0} records or keys")]
    TooMany(u64),

    /// The channel to copy into has records from elsewhere.
    #[error(
        "{0} has other records already, of another sender or of a source that was deleted and created again: copy to a new channel"
    )]
    NotEmpty(String),
    /// The token may not check whether that is so.
    #[error(
        "{0}; besides publish (and create for a new channel), copy needs read to check that there are no other records: grant it"
    )]
    CannotCheck(netchan::Error),

    /// Another program has the database locked. Nothing was written, and the call can be repeated.
    #[error("the database is locked")]
    Locked,
    /// The database has another position than the loader has left in it. Nothing was written.
    #[error("the database was restored or deleted, or another loader has moved its position")]
    Moved,
    /// Another loader has loaded the same records in another way.
    #[error("another loader has loaded these records by another time or decimal sign")]
    OtherOptions,
    /// An option is to be that of the last run, and the channels had different ones.
    #[error(
        "only some of these channels were loaded by event time, or with a decimal comma: load them separately, or choose for all"
    )]
    MixedOptions,
    /// The rows of the `table` have their IDs from another `field`.
    #[error("the table {table} was loaded by the field {field}")]
    OtherKey { table: String, field: String },
    /// The `column` of the ID may have a value twice in the `table`.
    #[error("the column {column} of the table {table} is neither its primary key nor unique")]
    KeyNotUnique { table: String, column: String },
    /// The table cannot be loaded. The text says why.
    #[error("{0}, or choose another table")]
    UnfitTable(String),
    /// The message of any other error of SQLite.
    #[error("{0}")]
    Database(String),

    /// A file cannot be sent.
    #[error(transparent)]
    File(netchan_tail::Error),
    /// A line cannot be a record. Those before it are sent, and the next run begins with it.
    #[error(transparent)]
    InvalidLine(InvalidLine),
}

/// A line of a file that cannot be a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}, line {line}: {why}", file.display())]
#[non_exhaustive]
pub struct InvalidLine {
    /// The file, by the name that it had when reading began.
    pub file: PathBuf,
    /// The number of the line or row, from 1.
    pub line: u64,
    /// The reason why the line is invalid.
    pub why: String,
}

#[cfg(feature = "sqlite")]
#[doc(hidden)]
impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Error {
        match error.sqlite_error_code() {
            Some(rusqlite::ErrorCode::DatabaseBusy) => Error::Locked,
            _ => Error::Database(error.to_string()),
        }
    }
}

/// Says what an error of the system has prevented.
pub(crate) trait Context<T>: Sized {
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T>;

    fn context(self, what: &str) -> Result<T> {
        self.with_context(|| what.to_owned())
    }
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn with_context(self, what: impl FnOnce() -> String) -> Result<T> {
        self.map_err(|source| Error::Io { what: what(), source: source.into() })
    }
}
