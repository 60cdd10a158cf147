//! Decides which of the journal's two files takes rounds, and when a checkpoint is due. Nothing here touches the disk.
//!
//! ```text
//!          first round          quiet minute, failure, no space, closing
//! Absent --------------> InUse ---------------------------------------> Abandoned <-- a start finds files,
//!    ^                                                                      |         or their creation fails
//!    +--------------------------- checkpoint and removal -------------------+
//! ```
//!
//! While they are in use, one file takes rounds and the [`Other`] one goes round:
//!
//! ```text
//!         the current file is full or old:
//!         the two change places                checkpoint begins
//! Spare ------------------------------> Used ------------------> InCheckpoint
//!   ^                                                                 |
//!   +------------------------- checkpoint ends -----------------------+
//! ```

use std::time::Duration;

use netchan_proto::Timestamp;

use super::files::JournalFile;

/// The longest time for which an entry waits for a checkpoint to begin.
pub(super) const MAX_AGE: Duration = Duration::from_secs(30);
/// The files are removed after so long without a round.
pub(super) const QUIET: Duration = Duration::from_secs(60);
/// The time without rounds after a failure.
pub(super) const PAUSE: Duration = Duration::from_secs(10);
/// A round may be so many nanoseconds later than the time that a checkpoint has read. More means that the clock was set back.
const SLACK: i64 = 60_000_000_000;

pub(super) struct State {
    pub(super) files: Files,
    pub(super) salts: fastrand::Rng,
}

pub(super) enum Files {
    /// Neither the files nor the mark are on the disk, or the disk is read-only.
    Absent,
    InUse(Pair),
    /// The files or the mark may be on the disk, and may have entries. No round begins until a checkpoint has removed them.
    Abandoned,
}

pub(super) struct Pair {
    /// The file that takes rounds.
    pub(super) current: JournalFile,
    other: Other,
    /// The time of the current file's first round, or else of the last checkpoint.
    pub(super) since: Timestamp,
}

enum Other {
    /// It has no entries.
    Spare(JournalFile),
    /// It has entries that wait for a checkpoint.
    Used(JournalFile),
    /// A checkpoint has taken it.
    InCheckpoint,
}

/// The work of one checkpoint.
pub(super) enum Checkpoint {
    /// It writes the entries of this file back, and makes it the spare one.
    Reuse(JournalFile),
    /// It writes all entries back, and removes both files.
    Remove,
}

impl Files {
    pub(super) fn new(current: JournalFile, spare: JournalFile, now: Timestamp) -> Files {
        Files::InUse(Pair { current, other: Other::Spare(spare), since: now })
    }

    /// Has the spare file take the rounds. Returns false if there is none, so that a full journal takes no round until its checkpoint ends.
    pub(super) fn rotate(&mut self) -> bool {
        let Files::InUse(pair) = self else { return false };
        match std::mem::replace(&mut pair.other, Other::InCheckpoint) {
            Other::Spare(spare) => {
                let used = std::mem::replace(&mut pair.current, spare);
                pair.other = Other::Used(used);
                true
            }
            other => {
                pair.other = other;
                false
            }
        }
    }

    /// Gives both files up.
    pub(super) fn abandon(&mut self) {
        if let Files::InUse(_) = self {
            *self = Files::Abandoned;
        }
    }

    /// Returns what a checkpoint has to do; `None` if no entries wait for one.
    pub(super) fn begin_checkpoint(&mut self) -> Option<Checkpoint> {
        let pair = match self {
            Files::Absent => return None,
            Files::Abandoned => return Some(Checkpoint::Remove),
            Files::InUse(pair) => pair,
        };
        debug_assert!(!matches!(pair.other, Other::InCheckpoint), "two checkpoints run at once");
        match std::mem::replace(&mut pair.other, Other::InCheckpoint) {
            Other::Used(used) => Some(Checkpoint::Reuse(used)),
            other => {
                pair.other = other;
                None
            }
        }
    }

    /// Takes the emptied file of a checkpoint back. A round may have failed meanwhile, and the files then stay abandoned.
    pub(super) fn end_checkpoint(&mut self, spare: JournalFile, now: Timestamp) {
        let Files::InUse(pair) = self else { return };
        pair.other = Other::Spare(spare);
        if !pair.current.has_rounds() {
            pair.since = now;
        }
    }

    /// The time until a checkpoint or the removal of the files is due; `None` without files.
    pub(super) fn due_in(&self, now: Timestamp) -> Option<Duration> {
        match self {
            Files::Absent => None,
            Files::Abandoned => Some(Duration::ZERO),
            Files::InUse(pair) => Some(pair.due_in(now)),
        }
    }
}

impl Pair {
    pub(super) fn has_used_file(&self) -> bool {
        matches!(self.other, Other::Used(_))
    }

    pub(super) fn due_in(&self, now: Timestamp) -> Duration {
        // A clock that was set back must not put a checkpoint off.
        let was_set_back = self.since > now.plus_nanos(SLACK);
        if self.has_used_file() || self.current.is_full() || was_set_back {
            return Duration::ZERO;
        }
        let limit = if self.current.has_rounds() { MAX_AGE } else { QUIET };
        limit.saturating_sub(now.since(self.since))
    }
}
