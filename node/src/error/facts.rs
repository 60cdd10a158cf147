//! The facts of an error that code may need: its channel, log, peer and cause.
//!
//! [`Error::of`] puts a subject before the text and notes it in one step, so that the two cannot disagree.

use std::fmt;

use bytes::Bytes;
use netchan_proto::{ChannelName, ErrorCode, Holder, LogId, NodeId, Pattern};

#[cfg(doc)]
use super::ErrorKind;
use super::{Error, ShutdownReport};

/// Stands between the name of a channel that a list cannot describe, and the reason.
const UNREADABLE: &str = " cannot be opened: ";

/// Tells apart errors of one [`ErrorKind`] that have different remedies. [`Error::why`] returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCause {
    /// [`ErrorKind::Auth`]: both sides have a token, and the two differ.
    WrongToken,
    /// [`ErrorKind::Damaged`]: the damage is in an object of the node's bucket, and not on its disk.
    DamagedObject,
    /// [`ErrorKind::Target`]: the name begins with a slash, like the path of a file.
    AbsolutePath,
    /// [`ErrorKind::Target`]: a later part of the name between slashes is empty, `.` or `..`.
    InvalidSegment,
    /// [`ErrorKind::Config`]: the node has lost records that it had acknowledged to a named producer, as after a restore. A new sender
    /// with that ID continues where they are missing.
    RecordsLost,
    /// [`ErrorKind::Deleted`] as a [report](crate::PatternBuilder#deleted-channels): the node cannot tell where the channel has ended,
    /// so unread records may be gone without a [`Gap`](ErrorKind::Gap). It is of an earlier release, or was restored.
    /// For a push without a cursor, it can also mean that the hub has no copy which would show how far the channel was pushed.
    UnknownEnd,
    /// [`ErrorKind::Gap`]: the records are gone with their whole channel, which was deleted or has expired.
    ChannelDeleted,
    /// [`ErrorKind::Denied`] or [`ErrorKind::Content`]: the channel refuses a record for its key, headers or payload. The sender goes on.
    RefusedRecord,
    /// [`ErrorKind::Content`]: the channel has binary, compressed or encrypted values, and takes no plain bytes. Use a typed sender,
    /// or [`encoded`](crate::SenderBuilder::encoded).
    NotEncoded,
    /// Any kind, in a list of channels: the [channel](Error::channel) exists, but its node cannot open it.
    Unreadable,
}

impl ErrorCause {
    /// The cause of a peer's error. The protocol has no codes for causes, so they are known by the words that all releases send.
    pub(super) fn of_code(code: ErrorCode, text: &str) -> Option<ErrorCause> {
        match code {
            ErrorCode::AUTH_FAILED if text.contains("wrong token") => Some(ErrorCause::WrongToken),
            ErrorCode::DAMAGED if text.contains(": the object ") => Some(ErrorCause::DamagedObject),
            _ => None,
        }
    }
}

/// They do not count when errors are compared: an error equals one that [`Error::new`] makes of its kind and text.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    channel: Option<ChannelName>,
    log: Option<LogId>,
    peer: Option<NodeId>,
    cause: Option<ErrorCause>,
    deleted_key: Option<Bytes>,
    report: Option<ShutdownReport>,
    /// The text begins with the name of a channel or with a pattern.
    pub(super) begins_with_name: bool,
}

impl PartialEq for Facts {
    fn eq(&self, _: &Facts) -> bool {
        true
    }
}

impl Eq for Facts {}

/// Something that an error can be about.
pub(crate) trait Subject: fmt::Display {
    /// Adds its facts to an error whose text begins with it.
    fn add_to(&self, error: Error) -> Error;
}

impl<T: Subject> Subject for &T {
    fn add_to(&self, error: Error) -> Error {
        T::add_to(self, error)
    }
}

impl Subject for ChannelName {
    fn add_to(&self, mut error: Error) -> Error {
        error.0.facts.begins_with_name = true;
        error.with_channel(Some(self))
    }
}

impl Subject for Pattern {
    fn add_to(&self, mut error: Error) -> Error {
        error.0.facts.begins_with_name = true;
        // A pattern without wildcards is the name of a channel.
        error.with_channel(ChannelName::new(self.as_str()).ok().as_ref())
    }
}

impl Subject for NodeId {
    fn add_to(&self, error: Error) -> Error {
        error.with_peer(Some(*self))
    }
}

impl Subject for Holder {
    fn add_to(&self, error: Error) -> Error {
        self.node().add_to(error)
    }
}

/// An address, or another description for people.
impl Subject for String {
    fn add_to(&self, error: Error) -> Error {
        error
    }
}

impl Error {
    /// The channel that the error is about. `None` if it is about a whole node or pattern.
    ///
    /// A receiver by pattern names the channel that has a gap, was rolled back or has failed.
    #[must_use]
    pub fn channel(&self) -> Option<&ChannelName> {
        self.0.facts.channel.as_ref()
    }

    /// The log that a receiver was reading. It tells apart channels of one name: those of different nodes, and one that was
    /// created again. A receiver's [losses](ErrorKind::is_loss) always have it.
    #[must_use]
    pub fn log(&self) -> Option<LogId> {
        self.0.facts.log
    }

    /// The node with which a receiver, a sender or a request was connected last, or the member that the error is about. `None`
    /// if no node has told its id.
    #[must_use]
    pub fn peer(&self) -> Option<NodeId> {
        self.0.facts.peer
    }

    /// The cause, where the [kind](Self::kind) has several with different remedies.
    #[must_use]
    pub fn why(&self) -> Option<ErrorCause> {
        self.0.facts.cause
    }

    /// The key that a record [deletes](netchan_proto::NewRecord::deletion). Such a record has no value, so a receiver of values reports it
    /// as [`ErrorKind::Decode`], and continues.
    #[must_use]
    pub fn deleted_key(&self) -> Option<&Bytes> {
        self.0.facts.deleted_key.as_ref()
    }

    /// The report of a [shutdown](crate::Node::shutdown) that has failed for the records or jobs that it has left.
    #[must_use]
    pub fn shutdown_report(&self) -> Option<ShutdownReport> {
        self.0.facts.report
    }

    pub(super) fn with_report(mut self, report: ShutdownReport) -> Error {
        self.0.facts.report = Some(report);
        self
    }

    pub(crate) fn with_deleted_key(mut self, key: Option<Bytes>) -> Error {
        self.0.facts.deleted_key = key;
        self
    }

    /// Takes back [`about`](Self::about), for a program that names the subject itself.
    #[doc(hidden)]
    #[must_use]
    pub fn without(self, subject: impl fmt::Display) -> Error {
        match self.0.what.strip_prefix(&format!("{subject}: ")).map(str::to_owned) {
            Some(rest) => self.with_text(rest),
            None => self,
        }
    }

    /// Writes `ADDRESS/NAME` for the name at the beginning of the text, unless the text has the address already.
    #[doc(hidden)]
    #[must_use]
    pub fn at_address(self, address: impl fmt::Display) -> Error {
        let address = address.to_string();
        if !self.0.facts.begins_with_name || self.0.what.contains(&address) {
            return self;
        }
        let text = format!("{address}/{}", self.0.what);
        self.with_text(text)
    }

    /// Puts `subject` before the text, and notes its facts.
    #[must_use]
    pub(crate) fn of(self, subject: impl Subject) -> Error {
        subject.add_to(self.about(&subject))
    }

    /// Turns the error of opening a channel into its entry in a list. Peers learn the name from the text (NC-STR-060).
    pub(crate) fn of_unreadable(self, channel: &ChannelName) -> Error {
        let text = format!("{channel}{UNREADABLE}{}", self.0.what);
        self.with_text(text).with_channel(Some(channel)).with_cause(Some(ErrorCause::Unreadable))
    }

    /// Notes the channel, if a peer's `text` is that of [such an entry](Self::of_unreadable).
    pub(super) fn with_unreadable_in(self, text: &str) -> Error {
        match text.split_once(UNREADABLE).and_then(|(name, _)| ChannelName::new(name).ok()) {
            Some(name) => self.with_channel(Some(&name)).with_cause(Some(ErrorCause::Unreadable)),
            None => self,
        }
    }

    /// Takes the facts of `other`, with whose text that of this error begins.
    pub(crate) fn with_facts_of(mut self, other: &Error) -> Error {
        self.0.facts = Facts { cause: None, ..other.0.facts.clone() };
        self
    }

    // A fact that is set already stays: the code nearest to the failure knows best, such as which partition has failed.

    pub(crate) fn with_channel(mut self, channel: Option<&ChannelName>) -> Error {
        self.0.facts.channel = self.0.facts.channel.take().or_else(|| channel.cloned());
        self
    }

    pub(crate) fn with_log(mut self, log: Option<LogId>) -> Error {
        self.0.facts.log = self.0.facts.log.or(log.filter(|log| *log != LogId::NONE));
        self
    }

    pub(crate) fn with_peer(mut self, peer: Option<NodeId>) -> Error {
        self.0.facts.peer = self.0.facts.peer.or(peer.filter(|peer| *peer != NodeId::NONE));
        self
    }

    pub(crate) fn with_cause(mut self, cause: Option<ErrorCause>) -> Error {
        self.0.facts.cause = self.0.facts.cause.or(cause);
        self
    }
}
