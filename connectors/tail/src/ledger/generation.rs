//! A generation: bytes that only grow, and the file in which they are now.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::disk::{Stat, Time};
use crate::mark::{Checksum, Mark};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    /// It is being read, or waits for that.
    #[default]
    Pending,
    /// It was read to its end. Late lines are still sent.
    Done,
    /// It is older than the channel's note, and counts as sent.
    Passed,
    /// It was rotated before the first run.
    LeftOut,
    /// It was found among files that the log had gone past.
    Stray,
    /// Another file has its lines.
    Copy,
    /// Its file was gone or unreadable before its end was sent.
    Lost,
    /// Another log has taken over its file.
    Moved,
}

impl State {
    /// Returns true if the log reads such a generation, or has read it to its end.
    pub(crate) fn is_followed(self) -> bool {
        matches!(self, State::Pending | State::Done)
    }
}

/// The place where a generation was seen last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Location {
    /// Under the log's name, so it may have grown since.
    #[default]
    Head,
    Rotated,
    /// Under a name that no rotation gives.
    Renamed,
    /// Only in a file that the follower had open.
    Held,
    /// Nowhere: it stands for files that may have come and gone.
    Unseen,
}

/// The start of a record in a generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) mark: Mark,
    /// Lines or rows before it, valid or not.
    pub(crate) line: u64,
    /// The generation's time when it was read up to here.
    pub(crate) written: Time,
    /// The hash of the way of splitting.
    pub(crate) split: u64,
    /// The producer of another ledger has sent the last lines before it.
    pub(crate) is_adopted: bool,
}

/// The records after a position that the channel has too, since their run was killed before it saved the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ahead {
    pub(crate) records: u64,
    /// Bytes of the first one, if the file does not tell.
    pub(crate) first_len: Option<u64>,
}

/// The state of a file: as long as this stays, so does the content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) id: u64,
    pub(crate) size: u64,
    pub(crate) modified: Time,
    /// Zero for a rotated file, since each rename changes it.
    pub(crate) changed: Time,
}

impl Version {
    pub(crate) fn new(stat: &Stat, is_head: bool) -> Version {
        Version {
            id: stat.id,
            size: stat.size,
            modified: stat.modified,
            changed: if is_head { stat.changed } else { 0 },
        }
    }
}

/// The reason why a file cannot be read to its end. Each text completes a sentence that begins with the file's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Obstacle {
    /// Another program than gzip has compressed it.
    Packed(String),
    Damaged(String),
    Denied(String),
}

impl Obstacle {
    pub(crate) fn text(&self) -> String {
        let (Obstacle::Packed(text) | Obstacle::Damaged(text) | Obstacle::Denied(text)) = self;
        text.clone()
    }
}

/// The part of an open record at the end of a file that is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Nothing,
    /// A record of several lines, if its last line is complete.
    Record,
    /// The complete lines of such a record.
    Lines,
    All,
}

/// The thing that an open record waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    NextRecord,
    Delimiter,
    Quote,
}

/// The outcome of reading a generation of `len` bytes to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) len: u64,
    pub(crate) end: End,
    pub(crate) rest: Option<Rest>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Generation {
    /// Unique within the ledger.
    pub(crate) number: u64,
    pub(crate) state: State,
    pub(crate) location: Location,
    #[serde(with = "super::path")]
    pub(crate) path: PathBuf,
    pub(crate) number_in_name: Option<u64>,
    pub(crate) version: Version,
    /// Its modification time when it last grew. `touch` does not change this.
    pub(crate) written: Time,

    /// All that was seen of it. A file can be this generation only if it has that, or is a shorter copy.
    pub(crate) seen: Mark,
    /// `seen` is all of this version. Old archives are not unpacked for that.
    pub(crate) is_measured: bool,
    /// The greatest length that it has had. The copy that a rotation makes may lack the last lines.
    pub(crate) longest: u64,
    pub(crate) prefixes: Vec<u32>,
    pub(crate) checksum: Option<Checksum>,
    /// Hashes of the first and last rows of an export, which tell an edit from a new export.
    pub(crate) rows: Option<Vec<u64>>,
    pub(crate) obstacle: Option<Obstacle>,

    /// The channel has acknowledged all before this.
    pub(crate) sent: Position,
    pub(crate) ahead: Ahead,
    /// Its length when it was left out. Lines after that are late ones.
    pub(crate) skipped: Option<u64>,
    /// Lines up to this number may have been sent before.
    pub(crate) repeats_until: u64,
    /// Its last record goes on in the next generation, up to here.
    pub(crate) joined: Option<Mark>,

    /// It was found under the log's name.
    pub(crate) was_head: bool,
    /// It has had the name of a rotation.
    pub(crate) was_rotated: bool,
    /// Its file is a copy, to which no writer adds the end of a line.
    pub(crate) is_copied: bool,
    /// It has no place in the order of files: it is a stray, or was missing when a later one was there.
    pub(crate) is_aside: bool,
    /// The user was told that it is gone.
    pub(crate) is_reported: bool,

    /// The last scan has found its file.
    #[serde(skip)]
    pub(crate) has_file: bool,
    /// The times since which it has had content, and has not grown.
    #[serde(skip)]
    pub(crate) filled_since: Time,
    #[serde(skip)]
    pub(crate) quiet_since: Time,
    #[serde(skip)]
    pub(crate) attempt: Option<Attempt>,
}

impl Generation {
    /// Returns a generation of which only a position is known.
    pub(crate) fn at(id: u64, sent: Position, state: State, location: Location) -> Generation {
        Generation {
            number: id,
            state,
            location,
            version: Version { id, modified: sent.written, size: u64::MAX, changed: 0 },
            written: sent.written,
            seen: sent.mark,
            sent,
            ..Generation::default()
        }
    }

    /// Returns true if it was an empty file.
    pub(crate) fn is_blank(&self) -> bool {
        self.seen.len == 0 && self.obstacle.is_none() && self.location != Location::Unseen
    }

    /// Returns true if the last scan has found it under the log's name.
    pub(crate) fn is_head(&self) -> bool {
        self.has_file && self.location == Location::Head
    }

    /// Returns true if it is under the log's name or that of a rotation.
    pub(crate) fn is_in_place(&self) -> bool {
        self.has_file && matches!(self.location, Location::Head | Location::Rotated)
    }

    /// Returns true if its lines up to `sent` are in the channel.
    pub(crate) fn is_sent_from_start(&self) -> bool {
        !matches!(self.state, State::LeftOut | State::Stray | State::Copy)
    }

    /// Returns true if the log sends what is added to it.
    pub(crate) fn is_read(&self) -> bool {
        match self.state {
            State::Pending | State::Done => true,
            // Earlier releases have noted wrong lengths for compressed files.
            State::LeftOut | State::Stray => self
                .skipped
                .is_some_and(|skipped| self.version.size == self.seen.len || self.sent.mark.len > skipped),
            _ => false,
        }
    }

    /// Returns the lines before its position, and the records after it that the channel has too.
    pub(crate) fn sent_lines(&self) -> u64 {
        self.sent.line + self.ahead.records
    }

    /// Returns the bytes that the log still has to send.
    pub(crate) fn unsent(&self) -> u64 {
        if self.is_read() { self.seen.len.saturating_sub(self.sent.mark.len) } else { 0 }
    }

    /// Returns what the open record at its present end waits for.
    pub(crate) fn rest(&self) -> Option<Rest> {
        self.attempt.filter(|attempt| attempt.len == self.seen.len)?.rest
    }

    /// Has it read from a position.
    pub(crate) fn read_from(&mut self, position: Position) {
        (self.state, self.sent, self.skipped) = (State::Pending, position, None);
        (self.ahead, self.attempt, self.is_reported) = (Ahead::default(), None, false);
    }

    pub(crate) fn leave_out(&mut self) {
        self.read_from(Position::default());
        (self.state, self.is_measured) = (State::LeftOut, false);
    }

    /// Has the next scan look for the sent bytes, which its present file has turned out to lack.
    pub(crate) fn distrust_file(&mut self) {
        (self.seen, self.version.size, self.written) = (self.sent.mark, u64::MAX, self.sent.written);
        (self.checksum, self.is_measured) = (None, false);
    }
}
