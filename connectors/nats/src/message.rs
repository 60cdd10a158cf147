//! Messages, and their mapping to records and back.

use bytes::Bytes;
use netchan::{NewRecord, Record};

use crate::error::{Error, Result};
use crate::subject;

/// The header of a message for a record's key.
const KEY: &str = "Netchan-Key";
/// The header of a record for a message's subject.
const SUBJECT: &str = "nats-subject";
pub(crate) const MESSAGE_ID: &str = "Nats-Msg-Id";
/// Begins the message IDs of all bridges.
pub(crate) const ID_PREFIX: &str = "netchan-";

/// A message of a pub/sub system. `Debug` shows only its subjects.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Names separated by dots, such as `orders.eu`.
    pub subject: String,
    /// The subject on which the publisher awaits an answer.
    pub reply: Option<String>,
    /// Names and values. A name can repeat. NATS does not keep the order of different names.
    #[debug(skip)]
    pub headers: Vec<(String, String)>,
    /// The payload.
    #[debug(skip)]
    pub payload: Bytes,
}

impl Message {
    /// Returns a message without headers.
    pub fn new(subject: impl Into<String>, payload: impl Into<Bytes>) -> Message {
        Message { subject: subject.into(), reply: None, headers: Vec::new(), payload: payload.into() }
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Message {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Returns the value of the first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|header| header.0 == name).map(|header| header.1.as_str())
    }

    pub(crate) fn from_record(subject: String, record: &Record) -> Result<Message> {
        let mut message = Message::new(subject, record.payload.clone());
        // A server obeys these: `Nats-Rollup` empties a stream.
        let headers = record.headers().filter(|(name, _)| !name.starts_with("Nats-"));
        for (name, value) in record.key().map(|key| (KEY, &key[..])).into_iter().chain(headers) {
            let value = str::from_utf8(value).map_err(|_| invalid_header(name, "is not UTF-8"))?;
            message = message.with_header(name, value);
        }
        Ok(message)
    }

    /// Converts a message that has matched `pattern`.
    pub(crate) fn to_record(&self, pattern: &str) -> NewRecord {
        let subject = subject::has_wildcard(pattern).then_some(self.subject.as_str());
        let mut record = NewRecord::new(self.payload.clone());
        if let Some(key) = self.header(KEY).or(subject) {
            record = record.key(key.to_owned());
        }
        if let Some(subject) = subject {
            record = record.header(SUBJECT, subject);
        }
        let kept = self.headers.iter().filter(|(name, value)| match name.as_str() {
            KEY => false,
            SUBJECT => subject.is_none(),
            MESSAGE_ID => !value.starts_with(ID_PREFIX),
            name => !name.starts_with("Nats-Expected-"),
        });
        kept.fold(record, |record, (name, value)| record.header(name, value))
    }

    /// Returns the bytes that count towards a server's `max_payload`.
    pub(crate) fn size(&self) -> usize {
        let lines: usize =
            self.headers.iter().map(|(name, value)| name.len() + value.len() + ": \r\n".len()).sum();
        self.payload.len() + if lines > 0 { lines + "NATS/1.0\r\n\r\n".len() } else { 0 }
    }

    /// About the bytes that it takes on a link. The command and the subject can outweigh a small payload.
    pub(crate) fn wire_size(&self) -> usize {
        "HPUB  0 0\r\n\r\n".len() + self.subject.len() + self.size()
    }

    /// Checks that NATS delivers the message unchanged.
    pub(crate) fn check(&self, max_size: usize) -> Result<()> {
        subject::check(&self.subject)?;
        self.reply.as_deref().map_or(Ok(()), subject::check)?;
        for (name, value) in &self.headers {
            if !is_header_name(name) {
                return Err(invalid_header(
                    name,
                    "needs a name of printable ASCII without blanks and colons",
                ));
            }
            if value.contains(['\r', '\n']) || value.trim() != value {
                return Err(invalid_header(name, "has a line break, or begins or ends with a blank"));
            }
        }
        match self.size() {
            size if size <= max_size => Ok(()),
            size => Err(Error::Invalid(format!(
                "it has {size} bytes, and the server's max_payload allows {max_size}"
            ))),
        }
    }
}

pub(crate) fn is_header_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
}

fn invalid_header(name: &str, why: &str) -> Error {
    Error::Invalid(if name == KEY { format!("its key {why}") } else { format!("its header {name:?} {why}") })
}
