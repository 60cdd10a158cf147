//! Failures of a client, and the rule for those that another connection may cure.

use std::ops::RangeInclusive;

use crate::batch::BatchError;
use crate::conn::ConnectionError;
use crate::limits::MAX_PRODUCERS;
use crate::subscription::SubscriptionError;
use crate::wire::ErrorFrame;
use crate::{Content, ErrorCode};

/// The reason why a receiver or a publisher was interrupted, or has ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The connection failed.
    #[error(transparent)]
    Connection(ConnectionError),
    /// The time of [`Reconnect::give_up_after`](super::Reconnect::give_up_after) has passed without a connection.
    #[error("the node was not reached in time")]
    Unreachable,
    /// The node ended the stream with an error.
    #[error("{0}")]
    Refused(ErrorFrame),
    /// The node ended the stream before the seal, or before the last acknowledgement.
    #[error("the sender closed the stream without a reason")]
    StreamClosed,
    /// The received batches are damaged, out of order, or from another log.
    #[error(transparent)]
    Subscription(SubscriptionError),
    /// The channel's payloads are not those that the receiver expects.
    #[error("the channel's content is not {wanted}")]
    Content {
        /// The channel's content, if it has declared one.
        found: Option<Content>,
        /// The expected content.
        wanted: Content,
    },
    /// This build lacks the compression of a batch. A build that has it can continue at the position.
    #[error(transparent)]
    Compression(BatchError),
    /// The publisher's channel has another log than before.
    #[error("the channel was deleted and created again: start the sender again to send to the new one")]
    Recreated,
    /// The node has records of this producer that this publisher never had.
    #[error(
        "the channel has records of this producer up to sequence {next_sequence}, which were not sent here: another \
         program uses the same producer id, or this one has to resume"
    )]
    ForeignRecords {
        /// The sequence after those records.
        next_sequence: u64,
    },
    /// The node has a note of this producer that this publisher did not store, or has replaced.
    #[error("another program uses the same producer id, or the node was restored from a backup")]
    ForeignNote,
    /// The node has lost acknowledged records of a publisher that resumes. The next run continues where they are missing.
    #[error(
        "the node has lost at least {count} of the records of this sender that it had acknowledged, because it lost power or \
         a backup was restored: start the sender again, which sends them again as far as its input still has them"
    )]
    RecordsLost {
        /// The least number of lost records.
        count: u64,
    },
    /// The node has forgotten the producer, so that sending records again could double them.
    #[error(
        "the node no longer knows this producer, because up to {MAX_PRODUCERS} others have published since the connection \
         was lost; records {} to {} of this sender may be in the channel, and were not sent again",
        .in_doubt.start(), .in_doubt.end()
    )]
    Forgotten {
        /// The sequences of the records that may be in the channel.
        in_doubt: RangeInclusive<u64>,
    },
    /// The node is older than atomic appends.
    #[error("the node does not support atomic appends; upgrade it")]
    NoAppends,
    /// The node is older than appends that depend on their keys.
    #[error("the node does not support conditions on keys; upgrade it")]
    NoKeyConditions,
}

impl ClientError {
    /// True if another connection may fare better.
    #[doc(hidden)]
    pub fn is_retryable(&self) -> bool {
        match self {
            ClientError::Connection(error) => !is_final(error),
            ClientError::Refused(error) => error.retryable || error.code.is_retryable(),
            // Another connection would bring the same records.
            ClientError::Subscription(SubscriptionError::OtherLog | SubscriptionError::Digest { .. }) => {
                false
            }
            ClientError::Subscription(_) | ClientError::StreamClosed => true,
            _ => false,
        }
    }
}

/// True if another connection would fail in the same way.
pub fn is_final(error: &ConnectionError) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::VERSION
                | ErrorCode::AUTH_REQUIRED
                | ErrorCode::AUTH_FAILED
                | ErrorCode::DENIED
                | ErrorCode::UNSUPPORTED
        )
    )
}

/// True if the node cannot store records for now, whichever are sent.
pub fn is_refusal_of_data(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::DISK_FULL | ErrorCode::POISONED)
}
