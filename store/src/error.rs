//! The errors of the store. Each says what happened, to what, and whether to try again.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use netchan_proto::batch::record::RecordTooLarge;
use netchan_proto::bucket::BucketError;
use netchan_proto::limits::MAX_LISTED_KEYS;
use netchan_proto::rules::BrokenRule;
use netchan_proto::types::InvalidName;
use netchan_proto::{ChannelName, LogId, Offset, Partitions, Position};

const NO_INDEX: &str = "the channel has no index of its keys; add one with `netchan set NAME --keys indexed`";

/// The part of an append's condition that needs the disk. Give it to [`Log::check_keys`](crate::Log::check_keys).
#[derive(Clone, derive_more::Debug)]
pub struct KeyCheck {
    #[debug("{} keys", keys.len())]
    pub(crate) keys: Vec<Bytes>,
    pub(crate) since: Position,
}

/// Why a store, or a log in it, could not be opened, created, changed or deleted.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another process, or another `Store` in this one, has locked the data directory. Nothing was changed. Try again when it has
    /// closed.
    #[error("the data directory {path} is in use by another store; nothing was changed")]
    Locked {
        /// The lock file.
        path: String,
    },
    /// A disk operation failed. The next opening completes or undoes the change.
    #[error("{action} {path} failed: {source}")]
    Io {
        /// The operation, as in "writing".
        action: &'static str,
        /// The file or directory, relative to the data directory.
        path: String,
        /// The disk's error.
        source: Arc<io::Error>,
    },
    /// A file is damaged. Nothing was changed, and trying again does not help.
    #[error("{path} is damaged: {what}; nothing was changed")]
    Damaged {
        /// The file, relative to the data directory.
        path: String,
        /// What is wrong with it.
        what: &'static str,
    },
    /// A file is intact, but a later release has written it in a format that this one cannot read. The file was not changed.
    #[error(
        "{path} has the format {format} of a later release, and was left as it is; open it with a newer netchan"
    )]
    LaterFormat {
        /// The file, relative to the data directory.
        path: String,
        /// The name with which it begins, such as `NCMETA04`.
        format: String,
    },
    /// The data directory has a commit journal that belongs to other segments. Nothing was changed, and trying again does not help.
    #[error(
        "the commit journal does not belong to the other files, as when a backup was unpacked over the directory of a node that had \
         crashed; nothing was changed. Restore the backup into an empty directory. Only if the backup itself has this journal, as \
         one left over from an earlier backup, remove journal.0 and journal.1"
    )]
    ForeignJournal,
    /// An older copy of the data directory was unpacked over it. Nothing was changed, and trying again does not help.
    #[error(
        "an older copy of the data directory was unpacked over it, so its files are of different times; nothing was changed. Restore \
         the backup into an empty directory, or remove the file {mark} to use the directory as it is"
    )]
    Mixed {
        /// The file that is left from the newer directory.
        mark: String,
    },
    /// The store is closed, or the channel was deleted. Nothing was changed.
    #[error("the store or the channel is closed; nothing was changed")]
    Closed,
    /// No channel has this name. Nothing was changed.
    #[error("there is no channel {name}; nothing was changed")]
    NoChannel {
        /// The requested name.
        name: ChannelName,
    },
    /// The channel has partitions, but not this one, or another number of them than requested. Nothing was changed.
    #[error(
        "{name} has {count} partitions: receive from {name}@* for all of them or {name}@0 for one, and send to it with {count} \
         partitions; nothing was changed"
    )]
    Partitioned {
        /// The channel's name.
        name: ChannelName,
        /// The number of its partitions.
        count: Partitions,
    },
    /// The channel exists without partitions, so it cannot be created with partitions. Nothing was changed.
    #[error("the channel {name} exists and has no partitions; nothing was changed")]
    Exists {
        /// The channel's name.
        name: ChannelName,
    },
    /// A channel with these limits would take no more records for good once it is full, since it has to keep those that it has. Nothing
    /// was changed.
    #[error(
        "with {option} {} and --ceiling {}, a full channel could never remove a record, and would take no more: {}; nothing was \
         changed",
        in_units(*.kept),
        in_units(*.ceiling),
        advice
    )]
    Limits {
        /// The option of `netchan` that keeps too much: `--keep-size` is [`max_bytes`](crate::Retention::max_bytes), and `--least-size`
        /// is [`keep_bytes`](crate::Retention::keep_bytes).
        option: &'static str,
        /// Its value in bytes.
        kept: u64,
        /// The [ceiling](crate::Retention::ceiling) in bytes.
        ceiling: u64,
        /// Values that work.
        advice: String,
    },
    /// The channel's setting for keys does not go with another setting or request. Nothing was changed.
    #[error("{why}; nothing was changed")]
    Keys {
        /// The two things that do not go together.
        why: &'static str,
    },
    /// The name of a partition would be invalid. Nothing was changed.
    #[error("{0}; nothing was changed")]
    Name(#[from] InvalidName),
    /// [`renew_ids`](crate::renew_ids) was interrupted, and has to be called again. Nothing is lost.
    #[error(
        "the data directory was getting new ids, and that was interrupted; run `netchan repair --new-id` again"
    )]
    Renewing,
    /// The data directory's bucket cannot be used. Nothing in it was overwritten.
    #[error("cannot use the bucket {url}: {source}")]
    Bucket {
        /// The bucket and the prefix in it.
        url: String,
        /// The cause.
        source: BucketError,
    },
    /// The data directory is in safe mode, or lacks files that its bucket has. Nothing was changed.
    #[error(
        "this data directory is not complete without its bucket {url}: serve it with that bucket, or restore the bucket into it. If a restore did not finish, repeat it with the same options"
    )]
    NeedsBucket {
        /// The bucket and the prefix in it.
        url: String,
    },
}

/// Why a record was not appended. Nothing of the record, or of the batch, was queued.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The queue is full. Try again once [`Log::poll_capacity`](crate::Log::poll_capacity) is ready.
    #[error("the channel's queue is full: nothing was queued; try again when the disk has caught up")]
    Full,
    /// The channel is sealed and takes no more records.
    #[error("the channel is sealed at offset {at}, and takes no more records")]
    Sealed {
        /// The offset right after its last record.
        at: Offset,
    },
    /// The channel was deleted.
    #[error("the channel was deleted: nothing was queued")]
    Deleted,
    /// The store is closed.
    #[error("the store is closed: nothing was queued")]
    Closed,
    /// A write or sync failed earlier. The log takes no records until it is opened again.
    #[error("the channel failed earlier ({why}): nothing was queued; open it again")]
    Poisoned {
        /// What failed.
        why: Arc<str>,
    },
    /// The volume is nearly full. Try again when there is more space.
    #[error(
        "less than {min_free_percent} % of the volume is free: the record was refused; free space and try again"
    )]
    NoSpace {
        /// The share that must stay free, in percent.
        min_free_percent: u8,
    },
    /// The channel has reached its size limit. Try again when its oldest records were removed.
    #[error(
        "the channel has reached its size limit of {}: the record was refused; raise it with `netchan set NAME --ceiling SIZE`, or have \
         the oldest records deleted with `netchan set NAME --when-full trim-oldest` (a queue keeps all jobs from its first \
         unfinished one on, also if that is only delayed: see `netchan info NAME`)",
        in_units(*.bytes)
    )]
    AtCeiling {
        /// The limit.
        bytes: u64,
    },
    /// The log cannot be written for lack of disk space or file descriptors. Records queued before stay queued, and are written once
    /// that is possible. Try again later.
    #[error(
        "the channel cannot be written for now ({why}): nothing was queued; end the shortage and try again"
    )]
    Stalled {
        /// The failed operation.
        why: Arc<str>,
    },
    /// The record exceeds a limit.
    #[error(transparent)]
    RecordTooLarge(#[from] RecordTooLarge),
    /// Another publisher has claimed the producer since, such as a later run of the same program.
    #[error("another publisher has taken over as this producer: nothing was queued")]
    Superseded,
    /// The batch cannot be published: it is a seal or a filtered batch, or its records contradict its header.
    #[error("the published batch cannot be stored: {why}; nothing was queued")]
    NotPublishable {
        /// What is wrong with it.
        why: &'static str,
    },
    /// The condition of an atomic append has failed.
    #[error("the channel's next offset is {next}, not the expected one; nothing was appended")]
    Conflict {
        /// The offset that the first record would have got.
        next: Offset,
    },
    /// An append depends on its keys, and the channel has no index of them.
    #[error("{NO_INDEX}")]
    NoIndex,
    /// A record breaks a rule of the channel.
    #[error("{0}; nothing was queued")]
    Rule(#[from] BrokenRule),
    /// An append depends on too many keys.
    #[error("{why}; nothing was queued")]
    Keys {
        /// The rule that was broken.
        why: &'static str,
    },
    /// The condition on an append's keys cannot be decided without the disk. Call [`Log::check_keys`](crate::Log::check_keys), and try
    /// again.
    #[error("the keys of the append have to be checked first; nothing was queued")]
    Unchecked(Box<KeyCheck>),
}

/// Why a log could not be read, synced or sealed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// Records are damaged on disk. They are never returned. Continue at `to`.
    #[error("offsets {from}-{} of {log} are damaged on disk ({path}); continue at {to}", .to.0.saturating_sub(1))]
    Damaged {
        /// The log.
        log: LogId,
        /// The segment that has them.
        path: String,
        /// The first damaged offset.
        from: Offset,
        /// The first offset after the damage.
        to: Offset,
    },
    /// The records were trimmed. Continue at `to`.
    #[error("offsets {from}-{} were trimmed; continue at {to}", .to.0.saturating_sub(1))]
    Trimmed {
        /// The requested offset.
        from: Offset,
        /// The first offset that still exists.
        to: Offset,
    },
    /// The offset is beyond the end.
    #[error("offset {asked} is beyond the channel's end, {end}")]
    BeyondEnd {
        /// The requested offset.
        asked: Offset,
        /// The visible end.
        end: Offset,
    },
    /// The position belongs to another log, such as that of a deleted channel with the same name; or to another copy of this log,
    /// with the same id, and it is unknown from where on the two have different records.
    #[error("the position is of {}", describe_other(*theirs, *ours))]
    OtherLog {
        /// The log of the position.
        theirs: LogId,
        /// The log that was asked.
        ours: LogId,
    },
    /// The channel was created as one that can never be sealed. Nothing was changed.
    #[error("the channel was created so that it can never be sealed; nothing was changed")]
    Unsealable,
    /// The channel is sealed, and no more records will follow.
    #[error("the channel is sealed at offset {at}")]
    Sealed {
        /// The offset right after its last record.
        at: Offset,
    },
    /// The channel was deleted.
    #[error("the channel was deleted")]
    Deleted,
    /// The store is closed.
    #[error("the store is closed")]
    Closed,
    /// A write or sync failed. Records that were not durable by then may be lost. Open the log again to find out.
    #[error("the channel failed ({why}); records that were not durable may be lost; open it again")]
    Poisoned {
        /// What failed.
        why: Arc<str>,
    },
    /// The log cannot be written for lack of disk space or file descriptors. Queued records stay queued, and are written once that is
    /// possible.
    #[error(
        "the channel cannot be written for now ({why}); queued records wait; end the shortage and try again"
    )]
    Stalled {
        /// The failed operation.
        why: Arc<str>,
    },
    /// Reading the disk failed. Nothing was changed, and trying again may help.
    #[error("reading {path} failed: {source}")]
    Io {
        /// The file, relative to the data directory.
        path: String,
        /// The disk's error.
        source: Arc<io::Error>,
    },
    /// The channel has no index of its keys.
    #[error("{NO_INDEX}")]
    NoIndex,
    /// The channel has too many keys to list them.
    #[error("the channel has more than {MAX_LISTED_KEYS} keys; receive its records instead")]
    TooManyKeys,
    /// Another node may have taken the bucket over, and have newer records. Ask that one, or try again.
    #[error(
        "this node cannot know that it still owns its bucket, and another may have newer records; try again"
    )]
    NotOwner,
}

fn describe_other(theirs: LogId, ours: LogId) -> String {
    if theirs == ours {
        return format!("another copy of log {ours}, which went on with other records than this one");
    }
    format!("log {theirs}, and not of this log, {ours}")
}

/// Converts an error of the log in `dir` for callers of the store.
pub(crate) fn store_error(dir: &str) -> impl Fn(LogError) -> StoreError {
    move |error| match error {
        LogError::Closed | LogError::Deleted => StoreError::Closed,
        LogError::Io { path, source } => StoreError::Io { action: "reading", path, source },
        other => log_unusable(dir, other),
    }
}

/// The error if the log in `dir` cannot be used for another reason than a failed disk operation.
pub(crate) fn log_unusable(dir: &str, why: impl fmt::Display) -> StoreError {
    let source = Arc::new(io::Error::other(why.to_string()));
    StoreError::Io { action: "using the log in", path: dir.to_owned(), source }
}

/// Returns true if the system lacks something that may be available later: disk space, also within a quota or a limit of the file's size,
/// file descriptors, or a file that another program holds.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    crate::os::is_in_use(error)
        || is_short_of_files(error)
        || is_short_of_space(error)
        || error.kind() == io::ErrorKind::FileTooLarge
}

/// Whether there is no disk space for a write, so that removing other files would help.
pub(crate) fn is_short_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether there are no more file descriptors. The file that was to be opened is unchanged.
pub(crate) fn is_short_of_files(error: &io::Error) -> bool {
    crate::os::is_short_of_files(error)
}

/// The size as the command line takes it: `512K`.
pub(crate) fn in_units(bytes: u64) -> String {
    let mut units = [(40, "T"), (30, "G"), (20, "M"), (10, "K")].into_iter();
    let unit = units.find(|(shift, _)| bytes > 0 && bytes.is_multiple_of(1 << shift));
    unit.map_or_else(|| bytes.to_string(), |(shift, unit)| format!("{}{unit}", bytes >> shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_printed_as_they_are_typed() {
        for (bytes, text) in [(0, "0"), (1000, "1000"), (1 << 20, "1M"), (15 << 19, "7680K"), (3 << 40, "3T")]
        {
            assert_eq!(in_units(bytes), text);
        }
    }
}
