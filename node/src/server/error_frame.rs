//! Errors as the peer gets them: ERROR frames.

use netchan_proto::wire::ErrorFrame;
use netchan_proto::{ErrorCode, Offset};

use crate::error::{Error, ErrorKind};

/// The ERROR frame for `error`.
pub(super) fn error_frame(error: impl Into<Error>) -> ErrorFrame {
    let error = error.into();
    let frame = ErrorFrame::new(code_of(error.kind()), error.to_string());
    // The next stream opens a log that has failed again.
    let retryable = frame.retryable || error.is_retryable() || error.kind() == ErrorKind::Poisoned;
    let at = match error.kind() {
        ErrorKind::Partitioned { count } => Some(Offset(count.into())),
        ErrorKind::Unprotected { lacks } => Some(Offset(lacks.code().into())),
        _ => frame.at,
    };
    ErrorFrame { retryable, at, ..frame }
}

impl From<Error> for ErrorFrame {
    fn from(error: Error) -> ErrorFrame {
        error_frame(error)
    }
}

/// The ERROR frame for work that the node dropped because it stops.
pub(super) fn stopping() -> ErrorFrame {
    ErrorFrame::new(ErrorCode::GOING_AWAY, "the node is stopping, and nothing was done; try again")
}

fn code_of(kind: ErrorKind) -> ErrorCode {
    match kind {
        ErrorKind::Sealed => ErrorCode::SEALED,
        ErrorKind::Deleted => ErrorCode::DELETED,
        ErrorKind::Superseded => ErrorCode::SUPERSEDED,
        ErrorKind::Forgotten => ErrorCode::FORGOTTEN,
        ErrorKind::NoIndex => ErrorCode::NO_INDEX,
        ErrorKind::Unsupported => ErrorCode::UNSUPPORTED,
        ErrorKind::NoChannel => ErrorCode::NO_CHANNEL,
        ErrorKind::Partitioned { .. } => ErrorCode::PARTITIONED,
        ErrorKind::Unprotected { .. } => ErrorCode::UNPROTECTED,
        ErrorKind::Exists => ErrorCode::EXISTS,
        ErrorKind::Auth => ErrorCode::AUTH_FAILED,
        ErrorKind::Denied | ErrorKind::Config | ErrorKind::Target => ErrorCode::DENIED,
        ErrorKind::Permission => ErrorCode::PERMISSION,
        ErrorKind::Version => ErrorCode::VERSION,
        ErrorKind::OtherLog => ErrorCode::OTHER_LOG,
        ErrorKind::Content => ErrorCode::CONTENT,
        ErrorKind::BeyondEnd => ErrorCode::OFFSET_BEYOND_END,
        ErrorKind::Filter => ErrorCode::FILTER,
        ErrorKind::NoCursor => ErrorCode::NO_CURSOR,
        ErrorKind::CursorTaken => ErrorCode::CURSOR_TAKEN,
        ErrorKind::CursorMoved => ErrorCode::CURSOR_MOVED,
        ErrorKind::CursorBack => ErrorCode::CURSOR_BACK,
        ErrorKind::TooManyCursors => ErrorCode::TOO_MANY_CURSORS,
        ErrorKind::Damaged => ErrorCode::DAMAGED,
        ErrorKind::DiskFull => ErrorCode::DISK_FULL,
        ErrorKind::Poisoned => ErrorCode::POISONED,
        ErrorKind::TooLarge | ErrorKind::Protocol => ErrorCode::MALFORMED,
        ErrorKind::Closed => ErrorCode::GOING_AWAY,
        ErrorKind::Busy => ErrorCode::CALM,
        ErrorKind::Io => ErrorCode::IO,
        _ => ErrorCode::INTERNAL,
    }
}
