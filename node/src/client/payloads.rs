//! The codec of a receiver's logs, as far as it is known. A copy passes that on to its destination (NC-VAL-024).

use netchan_proto::wire::Opened;
use netchan_proto::{Content, Offset};

/// The format of the payloads in one log, or in several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Payloads {
    /// There are no records yet, so the first sender may still declare a content.
    Undecided,
    /// All payloads have this content.
    Values(Content),
    /// The payloads have no content, or different ones.
    Bytes,
}

impl Payloads {
    pub(crate) fn of(opened: &Opened) -> Payloads {
        match &opened.content {
            Some(content) => Payloads::Values(content.clone()),
            None if opened.next == Offset::ZERO => Payloads::Undecided,
            None => Payloads::Bytes,
        }
    }

    /// Returns the format of a channel that gets the records of both.
    pub(crate) fn and(self, other: &Payloads) -> Payloads {
        match self {
            Payloads::Undecided => other.clone(),
            _ if self == *other || *other == Payloads::Undecided => self,
            _ => Payloads::Bytes,
        }
    }

    pub(crate) fn into_content(self) -> Option<Content> {
        if let Payloads::Values(content) = self { Some(content) } else { None }
    }
}
