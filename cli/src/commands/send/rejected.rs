//! Remembers the files of which every line was skipped as invalid. With other options they are read again: that repeats no record.

use sha2::{Digest, Sha256};

use crate::args;
use crate::input::follow::{SavedPlace, SentLog};

/// The mark of one log, a file that exists while all its lines were skipped.
#[derive(Clone, Debug)]
pub(super) struct Rejected {
    saved: SavedPlace,
    /// A hash of the options that decide which lines are valid.
    options: [u8; 32],
}

impl Rejected {
    pub(super) fn of(log: &SentLog, args: &args::Send) -> Rejected {
        let args::Send { csv, columns, json, key, key_field, event_time, .. } = args;
        let lenient = if args.allow_bad_time { " lenient" } else { "" };
        let options =
            format!("{csv} {columns:?} {json} {} {key_field:?} {event_time:?}{lenient}", key.is_some());
        Rejected { saved: log.saved().beside("rejected"), options: Sha256::digest(options).into() }
    }

    /// Blocks.
    pub(super) fn is_set(&self) -> bool {
        self.saved.read().is_some()
    }

    /// Returns whether all lines were skipped, and these options might take them. Blocks.
    pub(super) fn may_be_valid_now(&self) -> bool {
        self.saved.read().is_some_and(|(options, _)| options != self.options)
    }

    /// Notes that no line was sent so far, and whether this run has skipped some. Without the mark, they are not read again. Blocks.
    pub(super) fn update(&self, has_skipped: bool) {
        if has_skipped {
            let _ = self.saved.write(&self.options, false);
        } else if self.may_be_valid_now() {
            self.clear();
        }
    }

    /// Blocks.
    pub(super) fn clear(&self) {
        self.saved.clear();
    }
}
