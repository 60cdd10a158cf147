//! The error type of this crate: what happened, to what, and whether to try again.
//!
//! Owns the mapping from errors of the store and of peers to an [`ErrorKind`].

mod facts;
mod shutdown_report;

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::{fmt, io};

use netchan_proto::batch::record::RecordTooLarge;
use netchan_proto::cursor::InvalidCursorName;
use netchan_proto::rules::BrokenRule;
use netchan_proto::settings::Protection;
use netchan_proto::types::InvalidName;
use netchan_proto::wire::GapReason;
use netchan_proto::{Epoch, ErrorCode, FilterError, Offset, Partitions};
use netchan_store::bucket::BucketError;
use netchan_store::{AppendError, CursorError, LogError, StoreError};

pub use self::facts::ErrorCause;
use self::facts::Facts;
pub(crate) use self::facts::Subject;
pub use self::shutdown_report::ShutdownReport;

/// The kind of an error, for code to match on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Records are missing. Reported once; receiving continues at `to`.
    Gap {
        /// The first missing offset.
        from: Offset,
        /// The first offset after the gap.
        to: Offset,
        /// Why they are missing.
        why: GapReason,
    },
    /// The log was rolled back: discard the records of `epoch` and earlier ones from `end` on. Reported once;
    /// receiving continues at `end`.
    Truncated {
        /// The last epoch whose records were rolled back.
        epoch: Epoch,
        /// The first offset that was rolled back.
        end: Offset,
    },
    /// The channel is sealed, and accepts no more records.
    Sealed,
    /// The channel was deleted, on request or by its expiry.
    Deleted,
    /// Another publisher uses the same producer id, and has taken over.
    Superseded,
    /// The node no longer knows which records of this producer the channel has. They were not sent again, because that could
    /// double them.
    Forgotten,
    /// No channel has this name.
    NoChannel,
    /// The channel has partitions, and the operation needs one of them.
    Partitioned {
        /// The number of partitions; 0 if the peer does not report it.
        count: u16,
    },
    /// The token is missing, or the peer does not accept it.
    Auth,
    /// The peer does not allow the operation.
    Denied,
    /// The token lacks the right to the operation.
    Permission,
    /// The channel exists already, with other settings or another number of partitions.
    Exists,
    /// The two sides have no protocol version in common.
    Version,
    /// The position belongs to another log: the channel was deleted and created again, or restored from a copy. That of a condition may
    /// also be of another channel or partition.
    OtherLog,
    /// The offset is beyond the channel's end.
    BeyondEnd,
    /// The filter cannot be parsed, is not supported by the peer, or takes too many steps for a record.
    Filter,
    /// No cursor of the channel has this name.
    NoCursor,
    /// Another receiver has taken the cursor. Only that one can move it, and this one ends. A receiver also gets this for the cursor of a
    /// group of workers, and a worker or caller for that of a receiver.
    CursorTaken,
    /// The cursor was set to another position. Nothing was committed, and receiving continues there. Reported once.
    CursorMoved,
    /// The position is before the one that was committed last.
    CursorBack,
    /// The channel, or the node, has the maximum number of cursors.
    TooManyCursors,
    /// Records on the disk are damaged.
    Damaged,
    /// The disk is full, the channel has reached its size limit, or the process has no file descriptors left.
    DiskFull,
    /// A write or sync failed earlier. Open the channel again.
    Poisoned,
    /// A part of a record exceeds its size limit.
    TooLarge,
    /// A queue or a limit is full.
    Full,
    /// The node, its store or the handle is closed.
    Closed,
    /// The peer broke the protocol.
    Protocol,
    /// The peer, or this build, does not support what was asked for.
    Unsupported,
    /// The peer cannot do it now, or did not reply in time.
    Busy,
    /// The disk or the operating system failed.
    Io,
    /// The operating system refuses access to a file of the data directory.
    NoAccess,
    /// Another program has the data directory open, or another node of this one.
    Locked,
    /// The channel's payloads have another content type.
    Content,
    /// The codec, or a transform, cannot encode the value. Nothing was sent.
    Encode,
    /// The codec, or a transform, cannot decode the record; the encryption key may be another. Reported once; receiving continues
    /// with the next record.
    Decode {
        /// The record's offset.
        offset: Offset,
    },
    /// The name or address is not valid.
    Target,
    /// The peer cannot be reached, or the connection was lost.
    Unreachable,
    /// The settings contradict each other, or do not allow the operation.
    Config,
    /// The time limit passed. Nothing is lost: call again to continue.
    TimedOut,
    /// A worker's answer has no effect, or perhaps none: it came too late, or the connection was lost. The job is given to
    /// another worker.
    JobLost,
    /// Workers have tried the job as often as they may, and it has failed.
    JobFailed,
    /// The node's bucket cannot be reached or used. The [source](std::error::Error::source) is a [`BucketError`].
    Bucket,
    /// The data directory can only be used through the node that has its bucket, and that is not running.
    NeedsBucket,
    /// The condition of an append has failed: the channel does not end where `if_next` expects, or one of its keys may have changed.
    /// Nothing was appended: read again, and decide again.
    Conflict {
        /// The channel's next offset. All records before it are durable.
        next: Offset,
    },
    /// A node has ended for good, and had or may have had records that were not received. Reported once; receiving continues with the
    /// other nodes.
    Retired,
    /// More channels were deleted while a [receiver of a pattern](crate::PatternBuilder#deleted-channels) was away than the node
    /// remembers. Some may have had unread records. Reported once; receiving continues.
    MissedDeletions,
    /// The channel has no [index](netchan_proto::Settings::keys) of its keys.
    NoIndex,
    /// The channel exists without a protection that the sender has asked for. Nothing was sent.
    Unprotected {
        /// The first one that it lacks.
        lacks: Protection,
    },
}

impl ErrorKind {
    /// Returns true for [`Gap`](Self::Gap) and [`Truncated`](Self::Truncated): a log has lost records, and receiving continues in it.
    #[must_use]
    pub fn is_loss(self) -> bool {
        matches!(self, ErrorKind::Gap { .. } | ErrorKind::Truncated { .. })
    }

    /// Whether the same call may succeed later without any change by the caller.
    #[must_use]
    pub fn is_retryable(self) -> bool {
        matches!(
            self,
            ErrorKind::Gap { .. }
                | ErrorKind::Truncated { .. }
                | ErrorKind::Decode { .. }
                | ErrorKind::Retired
                | ErrorKind::MissedDeletions
                | ErrorKind::DiskFull
                | ErrorKind::Full
                | ErrorKind::Busy
                | ErrorKind::Io
                | ErrorKind::NoAccess
                | ErrorKind::Locked
                | ErrorKind::Unreachable
                | ErrorKind::TimedOut
        )
    }

    /// The kind for a peer's error code.
    fn of_code(code: ErrorCode) -> ErrorKind {
        match code {
            ErrorCode::VERSION => ErrorKind::Version,
            ErrorCode::AUTH_REQUIRED | ErrorCode::AUTH_FAILED => ErrorKind::Auth,
            ErrorCode::DENIED => ErrorKind::Denied,
            ErrorCode::PERMISSION => ErrorKind::Permission,
            ErrorCode::NO_CHANNEL => ErrorKind::NoChannel,
            ErrorCode::PARTITIONED => ErrorKind::Partitioned { count: 0 },
            // That is all that can be said of a protection which this version does not know.
            ErrorCode::EXISTS | ErrorCode::UNPROTECTED => ErrorKind::Exists,
            ErrorCode::SEALED => ErrorKind::Sealed,
            ErrorCode::DELETED => ErrorKind::Deleted,
            ErrorCode::SUPERSEDED => ErrorKind::Superseded,
            ErrorCode::FORGOTTEN => ErrorKind::Forgotten,
            ErrorCode::NO_INDEX => ErrorKind::NoIndex,
            ErrorCode::UNSUPPORTED => ErrorKind::Unsupported,
            ErrorCode::CONTENT => ErrorKind::Content,
            ErrorCode::OFFSET_BEYOND_END => ErrorKind::BeyondEnd,
            ErrorCode::OTHER_LOG => ErrorKind::OtherLog,
            ErrorCode::FILTER => ErrorKind::Filter,
            ErrorCode::NO_CURSOR => ErrorKind::NoCursor,
            ErrorCode::CURSOR_TAKEN => ErrorKind::CursorTaken,
            ErrorCode::CURSOR_MOVED => ErrorKind::CursorMoved,
            ErrorCode::CURSOR_BACK => ErrorKind::CursorBack,
            ErrorCode::TOO_MANY_CURSORS => ErrorKind::TooManyCursors,
            ErrorCode::DAMAGED => ErrorKind::Damaged,
            ErrorCode::DISK_FULL => ErrorKind::DiskFull,
            ErrorCode::POISONED => ErrorKind::Poisoned,
            ErrorCode::IO => ErrorKind::Io,
            code if code.is_retryable() => ErrorKind::Busy,
            _ => ErrorKind::Protocol,
        }
    }

    /// What the user can do, where the text does not say it.
    fn advice(self) -> Option<&'static str> {
        match self {
            ErrorKind::Auth => Some("use the token that the peer expects"),
            ErrorKind::Permission => Some("use a token that has this right"),
            ErrorKind::Version => Some("update the older of the two programs"),
            ErrorKind::Forgotten => Some(
                "compare with the last records of the channel, and send what is missing as another producer (with `netchan \
                 send`: without --resume)",
            ),
            _ => None,
        }
    }
}

/// What went wrong, and with what. The text is one line for people, and complete: it includes the text of the
/// [source](std::error::Error::source), if there is one. Code uses [`kind`](Error::kind), [`why`](Error::why),
/// [`channel`](Error::channel), [`log`](Error::log) and [`peer`](Error::peer).
#[derive(Clone, PartialEq, Eq)]
pub struct Error(Box<Failure>);

/// Boxed, to keep results small: each received record is moved in some.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Failure {
    kind: ErrorKind,
    what: String,
    retryable: bool,
    /// See [`Error::is_about_holder`].
    is_about_holder: bool,
    source: Source,
    facts: Facts,
}

/// What caused an error. It does not count when errors are compared: their kinds and texts do.
#[derive(Clone, Debug, Default)]
struct Source(Option<Arc<dyn std::error::Error + Send + Sync>>);

impl PartialEq for Source {
    fn eq(&self, _: &Source) -> bool {
        true
    }
}

impl Eq for Source {}

// It is only ever read, so a panic cannot leave it half changed.
impl UnwindSafe for Source {}
impl RefUnwindSafe for Source {}

impl Error {
    /// Creates an error. `what` says what happened, and to what.
    pub fn new(kind: ErrorKind, what: impl Into<String>) -> Error {
        Error(Box::new(Failure {
            kind,
            what: what.into(),
            retryable: kind.is_retryable(),
            is_about_holder: false,
            source: Source::default(),
            facts: Facts::default(),
        }))
    }

    /// Sets what [`source`](std::error::Error::source) returns. The error's own text must say it too.
    #[must_use]
    pub(crate) fn caused_by(mut self, source: Arc<dyn std::error::Error + Send + Sync>) -> Error {
        self.0.source = Source(Some(source));
        self
    }

    /// The peer is the program that has this machine's data directory open.
    #[must_use]
    pub(crate) fn of_holder(mut self) -> Error {
        self.0.is_about_holder = true;
        self
    }

    /// The error has ended a sender or a receiver, whose methods return it from now on.
    #[must_use]
    pub(crate) fn for_good(mut self) -> Error {
        self.0.retryable = false;
        self
    }

    #[doc(hidden)]
    /// The error for a peer's ERROR frame. `about` is the channel or the peer's address.
    pub fn of_code(code: ErrorCode, at: Option<Offset>, text: &str, about: impl fmt::Display) -> Error {
        Error::refusal(code, at, text, about.to_string())
    }

    /// The error for a peer's ERROR frame.
    pub(crate) fn refusal(code: ErrorCode, at: Option<Offset>, text: &str, about: impl Subject) -> Error {
        // The name of this one tells people nothing.
        let mut what = if code == ErrorCode::CALM { "busy".to_owned() } else { code.to_string() };
        if !text.is_empty() {
            what.push_str(": ");
            // A peer must not control the terminal.
            what.extend(text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }));
        }
        // A filter's text has its own column, and the numbers of the other two are no offsets.
        if let Some(at) = at
            && !matches!(code, ErrorCode::FILTER | ErrorCode::PARTITIONED | ErrorCode::UNPROTECTED)
        {
            what.push_str(&format!(" (at offset {at})"));
        }
        let kind = match (ErrorKind::of_code(code), at) {
            (ErrorKind::Partitioned { .. }, Some(at)) => {
                ErrorKind::Partitioned { count: u16::try_from(at.0).unwrap_or(0) }
            }
            (kind, Some(at)) if code == ErrorCode::UNPROTECTED => {
                let lacks = u8::try_from(at.0).ok().and_then(Protection::from_code);
                lacks.map_or(kind, |lacks| ErrorKind::Unprotected { lacks })
            }
            (kind, _) => kind,
        };
        let mut error = Error::new(kind, what).of(about).with_cause(ErrorCause::of_code(code, text));
        error.0.retryable |= code.is_retryable();
        error.with_unreadable_in(text)
    }

    /// The refusal of a sender whose `channel` lacks a protection, for a program that has found that out itself.
    #[doc(hidden)]
    #[must_use]
    pub fn unprotected(lacks: Protection, channel: &netchan_proto::ChannelName) -> Error {
        Error::from(lacks).of(channel)
    }

    /// Puts `about`, a channel or an address, before the text.
    #[must_use]
    pub fn about(self, about: impl fmt::Display) -> Error {
        let text = format!("{about}: {}", self.0.what);
        self.with_text(text)
    }

    /// The same error with another text.
    #[must_use]
    pub fn with_text(mut self, text: impl Into<String>) -> Error {
        (self.0.what, self.0.facts.begins_with_name) = (text.into(), false);
        self
    }

    /// Whether the peer that cannot be reached is the program that has this machine's data directory open, and not another
    /// node.
    #[must_use]
    pub fn is_about_holder(&self) -> bool {
        self.0.is_about_holder
    }

    /// The kind of the error, for code to match on.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The number of the channel's partitions, if the kind is [`ErrorKind::Partitioned`] and the number is known.
    #[must_use]
    pub fn partitions(&self) -> Option<Partitions> {
        match self.kind() {
            ErrorKind::Partitioned { count } => Partitions::new(count).ok(),
            _ => None,
        }
    }

    /// Whether the same call may succeed later without any change by the caller. `false` for an error that has ended a
    /// sender or a receiver: open another one.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.0.retryable
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { kind, what, retryable, .. } = &*self.0;
        f.debug_struct("Error").field("kind", kind).field("what", what).field("retryable", retryable).finish()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.what)?;
        match self.0.kind.advice() {
            Some(advice) => write!(f, "; {advice}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source.0.as_deref().map(|source| source as _)
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Error {
        let kind = match &error {
            StoreError::Locked { .. } => ErrorKind::Locked,
            StoreError::Damaged { .. } => ErrorKind::Damaged,
            StoreError::LaterFormat { .. } => ErrorKind::Unsupported,
            StoreError::Closed => ErrorKind::Closed,
            StoreError::NoChannel { .. } => ErrorKind::NoChannel,
            StoreError::Partitioned { count, .. } => ErrorKind::Partitioned { count: count.get() },
            StoreError::Exists { .. } => ErrorKind::Exists,
            StoreError::Bucket { .. } => ErrorKind::Bucket,
            StoreError::NeedsBucket { .. } => ErrorKind::NeedsBucket,
            StoreError::Name(_) => ErrorKind::Target,
            StoreError::Limits { .. } | StoreError::ForeignJournal | StoreError::Mixed { .. } => {
                ErrorKind::Config
            }
            StoreError::Keys { .. } => ErrorKind::Denied,
            StoreError::Io { source, .. } => match source.kind() {
                io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => ErrorKind::NoAccess,
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::DiskFull,
                _ => ErrorKind::Io,
            },
            _ => ErrorKind::Io,
        };
        let text = error.to_string();
        match error {
            StoreError::Bucket { source, .. } => {
                let mut error = Error::new(kind, text);
                error.0.retryable = matches!(source, BucketError::Unavailable(_));
                error.caused_by(Arc::new(source))
            }
            StoreError::NoChannel { name }
            | StoreError::Partitioned { name, .. }
            | StoreError::Exists { name } => Error::new(kind, text).with_channel(Some(&name)),
            StoreError::Io { source, .. } => Error::new(kind, text).caused_by(source),
            _ => Error::new(kind, text),
        }
    }
}

impl From<BrokenRule> for Error {
    fn from(rule: BrokenRule) -> Error {
        let (kind, cause) = match rule {
            BrokenRule::NotEncoded => (ErrorKind::Content, ErrorCause::NotEncoded),
            BrokenRule::NotJson => (ErrorKind::Content, ErrorCause::RefusedRecord),
            _ => (ErrorKind::Denied, ErrorCause::RefusedRecord),
        };
        Error::new(kind, rule.to_string()).with_cause(Some(cause))
    }
}

impl From<AppendError> for Error {
    fn from(error: AppendError) -> Error {
        let kind = match &error {
            AppendError::Rule(rule) => return Error::from(*rule),
            AppendError::Full => ErrorKind::Full,
            AppendError::Sealed { .. } => ErrorKind::Sealed,
            AppendError::Deleted => ErrorKind::Deleted,
            AppendError::Superseded => ErrorKind::Superseded,
            AppendError::Closed => ErrorKind::Closed,
            AppendError::Poisoned { .. } => ErrorKind::Poisoned,
            AppendError::NoSpace { .. } | AppendError::AtCeiling { .. } | AppendError::Stalled { .. } => {
                ErrorKind::DiskFull
            }
            AppendError::RecordTooLarge(_) => ErrorKind::TooLarge,
            AppendError::Conflict { next } => ErrorKind::Conflict { next: *next },
            AppendError::NoIndex => ErrorKind::NoIndex,
            AppendError::Keys { .. } => ErrorKind::Denied,
            AppendError::NotPublishable { .. } => ErrorKind::Protocol,
            _ => ErrorKind::Io,
        };
        Error::new(kind, error.to_string())
    }
}

impl From<LogError> for Error {
    fn from(error: LogError) -> Error {
        let kind = match &error {
            LogError::Trimmed { from, to } => {
                ErrorKind::Gap { from: *from, to: *to, why: GapReason::Retention }
            }
            LogError::Damaged { .. } => ErrorKind::Damaged,
            // An object of the bucket: reading it again would not help.
            LogError::Io { source, .. } if source.kind() == io::ErrorKind::InvalidData => ErrorKind::Damaged,
            LogError::BeyondEnd { .. } => ErrorKind::BeyondEnd,
            LogError::OtherLog { .. } => ErrorKind::OtherLog,
            LogError::Sealed { .. } => ErrorKind::Sealed,
            LogError::Unsealable | LogError::TooManyKeys => ErrorKind::Denied,
            LogError::NoIndex => ErrorKind::NoIndex,
            LogError::Deleted => ErrorKind::Deleted,
            LogError::Closed => ErrorKind::Closed,
            LogError::Poisoned { .. } => ErrorKind::Poisoned,
            LogError::Stalled { .. } => ErrorKind::DiskFull,
            _ => ErrorKind::Io,
        };
        let text = error.to_string();
        match error {
            LogError::Io { source, .. } => {
                let is_object = kind == ErrorKind::Damaged
                    && source.get_ref().is_some_and(|inner| inner.is::<BucketError>());
                Error::new(kind, text)
                    .with_cause(is_object.then_some(ErrorCause::DamagedObject))
                    .caused_by(source)
            }
            _ => Error::new(kind, text),
        }
    }
}

impl From<CursorError> for Error {
    fn from(error: CursorError) -> Error {
        let kind = match &error {
            CursorError::NoCursor(_) => ErrorKind::NoCursor,
            CursorError::Taken(_) | CursorError::OfGroup(_) | CursorError::OfReceiver(_) => {
                ErrorKind::CursorTaken
            }
            CursorError::Moved(_) => ErrorKind::CursorMoved,
            CursorError::Back { .. } => ErrorKind::CursorBack,
            CursorError::TooMany { .. } => ErrorKind::TooManyCursors,
            CursorError::Log(error) => return error.clone().into(),
            CursorError::Store(error) => return error.clone().into(),
            _ => ErrorKind::Io,
        };
        Error::new(kind, error.to_string())
    }
}

impl From<Protection> for Error {
    /// The refusal of a sender whose channel `lacks` this.
    fn from(lacks: Protection) -> Error {
        let what = match lacks {
            Protection::Durability => "has a weaker durability than",
            Protection::Latest => "does not keep the latest record of each key, which",
            Protection::Index => "has no index of its keys, which",
            Protection::Queue => "is not a queue, which",
            Protection::Hold => "has a smaller hold for cursors than",
            Protection::KeepBytes => "has a smaller minimum size than",
            Protection::KeepRecords => "has a smaller minimum of records than",
            _ => "has less protection than",
        };
        let remedy = match lacks {
            Protection::Durability | Protection::Latest => {
                "only a new channel can get it: send to another one"
            }
            _ => "change its settings",
        };
        let text = format!("the existing channel {what} the sender asks for; {remedy}, or ask for less");
        Error::new(ErrorKind::Unprotected { lacks }, text)
    }
}

impl From<RecordTooLarge> for Error {
    fn from(error: RecordTooLarge) -> Error {
        Error::new(ErrorKind::TooLarge, error.to_string())
    }
}

impl From<FilterError> for Error {
    fn from(error: FilterError) -> Error {
        Error::new(ErrorKind::Filter, format!("invalid filter: {error}")).caused_by(Arc::new(error))
    }
}

impl From<InvalidCursorName> for Error {
    fn from(error: InvalidCursorName) -> Error {
        Error::new(ErrorKind::Target, error.to_string())
    }
}

impl From<InvalidName> for Error {
    fn from(error: InvalidName) -> Error {
        Error::new(ErrorKind::Target, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_what_happened_to_what_and_what_to_do() {
        let error = Error::of_code(ErrorCode::AUTH_FAILED, None, "no\nway", "host:4747");
        assert_eq!(error.kind(), ErrorKind::Auth);
        assert!(!error.is_retryable());
        assert_eq!(
            error.to_string(),
            "host:4747: AUTH_FAILED: no\u{fffd}way; use the token that the peer expects"
        );
    }

    #[test]
    fn facts_change_neither_the_text_nor_equality() {
        let name = netchan_proto::ChannelName::new("a").unwrap();
        let error = Error::refusal(ErrorCode::DAMAGED, None, "cannot read: the object 7 is damaged", &name);
        assert_eq!((error.channel(), error.why()), (Some(&name), Some(ErrorCause::DamagedObject)));
        assert_eq!(error, Error::new(ErrorKind::Damaged, "a: DAMAGED: cannot read: the object 7 is damaged"));
    }

    #[test]
    fn codes_that_are_retryable_give_retryable_errors() {
        for (code, _) in ErrorCode::ALL.iter().filter(|(code, _)| code.is_retryable()) {
            assert!(Error::of_code(*code, None, "", "x").is_retryable(), "{code}");
        }
    }
}
