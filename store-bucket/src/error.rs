//! The error of opening a bucket.

/// The reason why a bucket could not be opened. No request was sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The URL names no bucket. The message does not repeat it, since it may contain a key.
    #[error("invalid bucket URL: {0}")]
    Url(String),
    /// A variable is missing or invalid.
    #[error("invalid bucket settings: {0}")]
    Settings(String),
    /// The system has no thread or file descriptor left.
    #[error("cannot start the bucket's thread: {0}")]
    Thread(std::io::Error),
}

impl OpenError {
    pub(crate) fn url(reason: impl ToString) -> OpenError {
        OpenError::Url(reason.to_string())
    }

    pub(crate) fn settings(reason: impl ToString) -> OpenError {
        OpenError::Settings(reason.to_string())
    }
}
