//! Errors, and events that the user should hear of.

use std::io;
use std::path::{Path, PathBuf};

use netchan_formats::{InputError, Warning};
use netchan_proto::Timestamp;

/// A file cannot be sent. Its position is unchanged, so a later run loses and repeats nothing.
#[derive(Debug, thiserror::Error)]
#[error("{} {kind}", path.display())]
#[non_exhaustive]
pub struct Error {
    /// The file, directory or pattern.
    pub path: PathBuf,
    /// The cause.
    pub kind: ErrorKind,
}

/// The cause of an [`Error`].
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
#[non_exhaustive]
pub enum ErrorKind {
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    #[error("cannot be split at {0}")]
    Input(#[from] InputError),
    #[error("{0}")]
    Unreadable(String),
    #[error("is no regular file, and cannot be read from its beginning again")]
    NotAFile,
    #[error("has no files to send")]
    EmptyDirectory,
    #[error("has ** or .. in its pattern: * stands for one name, so give a pattern for each depth")]
    Pattern,
    #[error("and {} have the same file name, and a source knows a file by that", .0.display())]
    SameName(PathBuf),
    #[error("has changed since it was sent: neither it nor a rotated file begins with what was sent")]
    Changed,
    #[error("was sent as one record, and has grown since")]
    Grown,
    #[error("has records in the channel, but no valid note of its position")]
    NoNote,
    #[error("was split into records in another way by the last run")]
    OtherSplit,
    #[error("is left to process {0}, which follows it")]
    Followed(u32),
    #[error("is sent as a part of {}", .0.display())]
    PartOf(PathBuf),
    #[error("has the format journal{0} of a later release, and was left as it is; use a newer netchan")]
    LaterFormat(u32),
}

impl Error {
    #[doc(hidden)]
    pub fn new(path: &Path, kind: impl Into<ErrorKind>) -> Error {
        Error { path: path.to_owned(), kind: kind.into() }
    }
}

/// Something has happened to a file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Event {
    /// The log, or one of its files.
    pub path: PathBuf,
    /// The kind of event.
    pub kind: EventKind,
}

/// The kinds of [`Event`].
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant describes its fields")]
#[non_exhaustive]
pub enum EventKind {
    /// The file does not exist yet.
    Awaited,
    /// The directory or pattern has no files yet.
    Empty,
    /// The channel has nothing of the log. It `has_appeared` during this run, or was there at the start.
    New { has_appeared: bool },
    /// Its first `lines` were sent by another command, or when it was the `other` file.
    SentBefore { other: PathBuf, lines: u64 },
    /// The log goes on after it was moved from this path.
    Moved(PathBuf),
    /// The old rotation is sent after newer lines.
    Added,
    /// The file is not sent.
    LeftOut(Reason),
    /// The log is not sent by this run, which goes on with the others.
    Refused(ErrorKind),
    /// Lines may be lost that were written `since` about then, `after` those of one file and `before` those of another.
    Lost { since: Option<Timestamp>, after: Option<PathBuf>, before: PathBuf },
    /// The rest of a rotated file is lost, for this reason.
    Damaged(String),
    /// The log is gone, and the channel may lack so many of its bytes.
    Gone(u64),
    /// Only this follower still has some unsent lines of the log.
    Held,
    /// The channel has lost records of the log. They are sent again.
    Restored,
    /// The channel has forgotten its count of the log's records. If the last run was killed, those of its last second come twice.
    Forgotten,
    /// The export was replaced by one with other rows.
    Replaced,
    /// The log was emptied or edited after so many lines, and is sent from its beginning.
    Rewritten(u64),
    /// The file may have been edited within so many lines. That is not sent.
    Edited(u64),
    /// Other files of the log may have come and gone unseen, before or after this one.
    MayMiss(PathBuf),
    /// The file begins with the lines of this one, and both are sent.
    MayRepeat(PathBuf),
    /// The last record waits for its end; the `open_row` for its closing quote.
    Unfinished { open_row: Option<u64> },
    /// This `line` has grown since it was taken as complete. It `is_read_again`, or its rest is the next record.
    Regrown { line: u64, is_read_again: bool },
    /// The last line goes on in this file.
    Joined(PathBuf),
    /// So many NUL bytes at the beginning are not sent.
    Hole(u64),
    /// The file is sent as lines, though it is no text; with advice.
    NoText(String),
    /// The first lines do not fit the way of splitting.
    Format(Warning),
    /// The last run has split the file in another way.
    OtherSplit,
    /// The ledger of the log cannot be saved.
    NotSaved(io::Error),
}

/// The reason why a file is not sent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
#[non_exhaustive]
pub enum Reason {
    /// It and so many `more` were rotated before the first run of the `log`.
    BeforeFirstRun { log: PathBuf, more: usize },
    /// It is named like a rotation of this log, which has gone past it.
    Stray(PathBuf),
    /// It is sent as a part of this log.
    PartOf(PathBuf),
    /// It is a backup or a copy of this file.
    Copy(PathBuf),
    /// Its name says that it is unfinished.
    Temporary,
    /// It is a directory.
    Directory,
    /// It was gone as soon as it had appeared.
    Vanished,
    /// This process follows it.
    Followed(u32),
    /// It waits until it changes. The text completes a sentence that begins with its name.
    Unreadable(String),
}
