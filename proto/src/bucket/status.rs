//! Modes, roles, status and errors of a node with a bucket.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::types::Timestamp;

/// The meaning of "durable" for a node with a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum BucketMode {
    /// On the node's disk. The bucket gets the records soon afterwards.
    #[default]
    Backup,
    /// On the node's disk and in the bucket. Another node can take over.
    Safe,
}

impl fmt::Display for BucketMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            BucketMode::Backup => "backup",
            BucketMode::Safe => "safe",
        })
    }
}

impl FromStr for BucketMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BucketMode, &'static str> {
        match text {
            "backup" => Ok(BucketMode::Backup),
            "safe" => Ok(BucketMode::Safe),
            _ => Err("expected backup or safe"),
        }
    }
}

/// A node's role in its bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum BucketRole {
    /// It compares its directory with the bucket.
    #[default]
    Starting,
    /// It copies what the owner uploads, and serves no channel.
    Follower,
    /// It serves the channels, and uploads.
    Owner,
    /// It is an owner in safe mode whose bucket has not answered for the takeover time. Another node may have taken over.
    CutOff,
    /// Another node has taken over.
    Replaced,
    /// An error has ended the use of the bucket.
    Failed,
    /// It has stopped on request.
    Closed,
}

impl BucketRole {
    /// True if no other role follows this one.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, BucketRole::Replaced | BucketRole::Failed | BucketRole::Closed)
    }
}

impl fmt::Display for BucketRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            BucketRole::Starting => "starting",
            BucketRole::Follower => "follower",
            BucketRole::Owner => "owner",
            BucketRole::CutOff => "cut off",
            BucketRole::Replaced => "replaced",
            BucketRole::Failed => "failed",
            BucketRole::Closed => "closed",
        })
    }
}

/// The state of a node's use of its bucket. Counts begin with the role [`Starting`](BucketRole::Starting).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BucketStatus {
    /// The bucket and the prefix in it.
    pub url: String,
    /// The meaning of "durable".
    pub mode: BucketMode,
    /// The node's role.
    pub role: BucketRole,
    /// The number of the newest chain entry that the node knows.
    pub entry: u64,
    /// Bytes that an owner has yet to upload, or any other node to fetch.
    pub lag_bytes: u64,
    /// The time that the oldest change has waited for that.
    pub lag: Duration,
    /// Bytes of segments on the owner's disk.
    pub local_bytes: u64,
    /// Bytes of segments that only the bucket has.
    pub evicted_bytes: u64,
    /// Bytes of all objects that were created.
    pub uploaded_bytes: u64,
    /// Bytes of files that were fetched.
    pub fetched_bytes: u64,
    /// Chain entries that were created.
    pub journal_puts: u64,
    /// Requests of all kinds, with each attempt.
    pub requests: u64,
    /// Attempts that failed.
    pub failed_requests: u64,
    /// The current error.
    pub error: Option<String>,
}

/// The reason why a node cannot use its bucket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BucketError {
    /// The keys are wrong, or the bucket does not exist.
    #[error("{0}")]
    Refused(String),
    /// The bucket did not answer, or with an error that may pass.
    #[error("it is not available: {0}")]
    Unavailable(String),
    /// The server creates an object whose name is taken.
    #[error(
        "the server ignores If-None-Match, so two nodes could overwrite each other's records; use one with conditional writes"
    )]
    IgnoresConditions,
    /// The bucket and the directory have different origins.
    #[error(
        "it belongs to another data directory; use another prefix, or restore it into an empty directory"
    )]
    OtherDirectory,
    /// The bucket has changes that the directory lacks, and the node is no follower.
    #[error(
        "it has records that this data directory lacks; follow its owner in safe mode, or restore it into an empty directory (docs/bucket.md)"
    )]
    NotRestored,
    /// The bucket is the backup of a node that has not stopped, and no restore has told this directory to take over.
    #[error(
        "it is the backup of another node, which may still be running; if that node is gone, restore into this directory with the option to take over"
    )]
    InUse,
    /// Another node has claimed the bucket.
    #[error("another node has taken it over")]
    Replaced,
    /// Nothing was uploaded, or the first upload has not finished.
    #[error("it holds no complete data directory; check the URL")]
    Empty,
    /// The bucket lacks entries that the directory has seen.
    #[error(
        "it lacks what this data directory has uploaded; check the URL, or see docs/bucket.md for moving to a new one"
    )]
    Behind,
    /// An object is missing or invalid.
    #[error("the object {object} is damaged: {what}")]
    Damaged {
        /// Its name below the prefix.
        object: String,
        /// The kind of damage.
        what: &'static str,
    },
    /// A file has other records than the bucket.
    #[error(
        "it has other records than {path}; upload this directory to a new prefix, or restore into an empty one"
    )]
    Diverged {
        /// The file, relative to the data directory.
        path: String,
    },
    /// An operation on the data directory failed.
    #[error("{0}")]
    Disk(String),
    /// The time to restore is before the bucket's history, which begins at this time.
    #[error("its history reaches from {0} until now; choose a time in this range")]
    BeforeHistory(Timestamp),
    /// A time is to be restored, and the owner keeps no history.
    #[error("it keeps no history, so only its newest state can be restored")]
    NoHistory,
    /// No channel matches this pattern.
    #[error("it has no channel that matches {0}")]
    NoMatch(String),
    /// An earlier state, some channels or a salvage would replace the channels of the directory.
    #[error("this restore needs a new data directory")]
    NeedsNewDirectory,
}
