//! The errors by which a receiver and a push tell of deleted channels.

use netchan_proto::wire::GapReason;
use netchan_proto::{ChannelName, LogId, Offset, Pattern};

use crate::error::{Error, ErrorCause, ErrorKind};

/// The records from `from` up to `to` are gone, for this reason.
pub(crate) fn records_are_gone(from: Offset, to: Offset, reason: &str) -> String {
    match to.0.saturating_sub(1) {
        last if last == from.0 => format!("the record at offset {from} is gone: {reason}"),
        last => format!("the records from offset {from} to {last} are gone: {reason}"),
    }
}

pub(crate) fn gap(name: &ChannelName, log: LogId, from: Offset, to: Offset) -> Error {
    let text = records_are_gone(from, to, "the channel was deleted, or has expired");
    let error = Error::new(ErrorKind::Gap { from, to, why: GapReason::Retention }, text);
    error.of(name).with_log(Some(log)).with_cause(Some(ErrorCause::ChannelDeleted))
}

pub(crate) fn deleted(name: &ChannelName, log: LogId, is_end_known: bool) -> Error {
    let unread = if is_end_known { "" } else { ", with any records that were not read yet" };
    let error = Error::new(ErrorKind::Deleted, format!("it was deleted{unread}"));
    error.of(name).with_log(Some(log)).with_cause((!is_end_known).then_some(ErrorCause::UnknownEnd))
}

pub(crate) fn deleted_without_copy(name: &ChannelName, log: LogId) -> Error {
    let text = "it was deleted, and the hub has no copy, so its records may not have been pushed; a push with a cursor can tell";
    let error = Error::new(ErrorKind::Deleted, text);
    error.of(name).with_log(Some(log)).with_cause(Some(ErrorCause::UnknownEnd))
}

pub(crate) fn missed(pattern: &Pattern) -> Error {
    let text = "more channels were deleted meanwhile than the node remembers; some may have had records that were not read";
    Error::new(ErrorKind::MissedDeletions, text).of(pattern)
}

impl Error {
    /// Returns true for the errors by which a pattern's receiver reports deletions, and then continues.
    pub(crate) fn is_deletion_report(&self) -> bool {
        matches!(self.kind(), ErrorKind::Deleted | ErrorKind::MissedDeletions)
            || self.why() == Some(ErrorCause::ChannelDeleted)
    }
}
