//! The error of all modules.

use netchan::Offset;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// The error of a bridge or a pub/sub system.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Error {
    /// The error of a node, a sender or a receiver.
    #[error(transparent)]
    Channel(#[from] netchan::Error),
    /// An address, a subject, a name or a message is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The server is out of reach, or the stream is full. A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The server refuses the credentials or a request, or has no such stream.
    #[error("{0}")]
    Refused(String),
    /// A subscription has missed messages, or may have. It goes on.
    #[error("{0}")]
    Missed(String),
    /// The record at `offset` cannot be published. Those before it were, and none after it.
    #[error("the record at offset {offset} cannot be published: {why}")]
    #[non_exhaustive]
    Record { offset: Offset, why: String },
    /// The stream's message at `sequence` cannot become a record. Those before it have.
    #[error("the stream's message {sequence} cannot be stored: {why}")]
    #[non_exhaustive]
    Message { sequence: u64, why: String },
    /// The channel's position is that of another stream with this name. Each needs its own [site](crate::Bridge::site).
    #[error("{0}")]
    OtherStream(String),
}
