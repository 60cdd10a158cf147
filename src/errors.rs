//! The details behind an [`Error`](crate::Error), and the errors of parsing.
//!
//! Handles return only `Error`, so most programs need nothing from here.
//!
//! | name | use it to |
//! |---|---|
//! | [`ErrorKind`](crate::ErrorKind) | decide what to do about an error |
//! | [`ErrorCause`] | tell apart errors of one kind that have different remedies |
//! | [`Protection`] | learn what a channel lacks that has refused a sender |
//! | [`BucketError`] | learn why a node cannot use its bucket; it is the `source` of such an error |
//! | [`StoreError`], [`LogError`], [`CursorError`] | convert a failure of the storage layer into an `Error` |
//! | [`InvalidName`] and the others that begin with `Invalid` | learn why a text or number is not a value of that type |
//! | [`RecordTooLarge`], [`NoteTooLong`] | learn that a value is over its limit |
//!
//! [`InvalidPosition`] is about the text of one position, and [`InvalidPositions`] about a set of them. The errors of
//! [filters](crate::filters) and [codecs](crate::typed::CodecError) are in their own modules.

#[doc(inline)]
pub use netchan_node::api::prelude::{
    BucketError, CursorError, ErrorCause, InvalidContent, InvalidCursorName, InvalidIdentity, InvalidName,
    InvalidPartitions, InvalidPattern, InvalidPermissions, InvalidPosition, InvalidPositions,
    InvalidTimestamp, LogError, NoteTooLong, Protection, RecordTooLarge, StoreError,
};
