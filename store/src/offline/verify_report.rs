//! The report of a verification.

use netchan_proto::{ChannelName, Digest, Offset};

/// Problems of one log that are listed. More are only counted.
const MAX_PROBLEMS: usize = 100;

/// Something that is damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The file, relative to the data directory.
    pub path: String,
    /// The byte at which the problem begins.
    pub byte: u64,
    /// The first lost offset, and the one after the last. `None` if no record is lost.
    pub offsets: Option<(Offset, Offset)>,
    /// What is wrong.
    pub what: String,
}

/// The state of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifyReport {
    /// The channel; `None` for the state log, and if no intact file names it.
    pub name: Option<ChannelName>,
    /// The log's directory, relative to the data directory; `journal` for the commit journal.
    pub dir: String,
    /// The number of segments.
    pub segments: u64,
    /// The number of intact batches.
    pub batches: u64,
    /// The number of records in them.
    pub records: u64,
    /// The size of the intact batches in bytes.
    pub bytes: u64,
    /// The first offset, and the one after the last intact record.
    pub offsets: Option<(Offset, Offset)>,
    /// Records that a repair has declared lost: the first offset, and the one after the last.
    pub declared: Vec<(Offset, Offset)>,
    /// Records before the oldest segment of a directory that evicts segments. Only its bucket can have them, so they were not read.
    pub unchecked: Option<(Offset, Offset)>,
    /// Whether the log ends with a seal.
    pub sealed: bool,
    /// The digest in the seal.
    pub digest: Option<Digest>,
    /// Bytes after the end that were never durable: they are being written, or are a torn tail.
    pub unfinished: u64,
    /// The problems, at most 100.
    pub problems: Vec<Problem>,
    /// The number of further problems.
    pub more_problems: u64,
}

impl VerifyReport {
    /// Whether no problem was found.
    pub fn is_intact(&self) -> bool {
        self.problems.is_empty()
    }

    pub(super) fn add_problem(
        &mut self,
        path: &str,
        byte: u64,
        offsets: Option<(Offset, Offset)>,
        what: impl Into<String>,
    ) {
        if self.problems.len() == MAX_PROBLEMS {
            self.more_problems += 1;
            return;
        }
        self.problems.push(Problem { path: path.to_owned(), byte, offsets, what: what.into() });
    }
}

/// Progress of [`verify`](crate::verify) and [`repair`](crate::repair), reported about once per MiB.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct VerifyProgress<'a> {
    /// The log that is being read: the channel's name, or the log's directory.
    pub log: &'a str,
    /// Bytes read so far, of all logs.
    pub read: u64,
    /// Bytes to read, as of the start.
    pub total: u64,
}
