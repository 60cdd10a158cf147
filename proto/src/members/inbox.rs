//! Messages that wait for the program, and long ones that wait for their place among them.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::event::{Message, Undelivered};
use crate::limits::{LONG_MESSAGE_TIME, MAX_INBOX, MAX_INBOX_BYTES};
use crate::types::{Instant, SessionId};
use crate::wire::MessagePart;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    messages: VecDeque<Message>,
    /// By the session of the sender and its id for the message.
    uploads: BTreeMap<(SessionId, u64), Upload>,
    /// The bytes of `messages`, and the whole lengths of `uploads`.
    bytes: usize,
}

/// A long message, as far as it has arrived.
#[derive(Debug)]
struct Upload {
    bytes: Vec<u8>,
    len: usize,
    /// When its last part arrived.
    at: Instant,
}

impl Inbox {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    fn has_room(&self, len: usize) -> bool {
        self.messages.len() + self.uploads.len() < MAX_INBOX && self.bytes + len <= MAX_INBOX_BYTES
    }

    /// Returns false if the message does not fit.
    pub(super) fn push(&mut self, message: Message) -> bool {
        let fits = self.has_room(message.bytes.len());
        if fits {
            self.bytes += message.bytes.len();
            self.messages.push_back(message);
        }
        fits
    }

    pub(super) fn pop(&mut self) -> Option<Message> {
        self.messages.pop_front().inspect(|message| self.bytes -= message.bytes.len())
    }

    /// Adds a part to its message. The first one reserves room for all.
    pub(super) fn add_part(&mut self, part: &MessagePart, now: Instant) -> Result<(), Undelivered> {
        let (key, len) = ((part.from, part.id), part.len as usize);
        if part.at == 0 && !self.uploads.contains_key(&key) {
            // A sender has given up its earlier ones.
            self.drop_uploads(|(from, id), upload| {
                from == part.from && id < part.id && upload.bytes.len() < upload.len
            });
            if !self.has_room(len) {
                return Err(Undelivered::InboxFull);
            }
            self.bytes += len;
            self.uploads.insert(key, Upload { bytes: Vec::new(), len, at: now });
        }
        let follows = |upload: &&mut Upload| upload.len == len && upload.bytes.len() == part.at as usize;
        let upload = self.uploads.get_mut(&key).filter(follows).ok_or(Undelivered::Gone)?;
        upload.bytes.reserve_exact(part.bytes.len());
        upload.bytes.extend_from_slice(&part.bytes);
        upload.at = now;
        Ok(())
    }

    /// Removes a long message, and returns it if it is complete.
    pub(super) fn take_upload(&mut self, from: SessionId, id: u64) -> Option<Bytes> {
        let upload = self.uploads.remove(&(from, id))?;
        self.bytes -= upload.len;
        (upload.bytes.len() == upload.len).then(|| upload.bytes.into())
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.drop_uploads(|_, upload| now.since(upload.at) > LONG_MESSAGE_TIME);
    }

    fn drop_uploads(&mut self, is_given_up: impl Fn((SessionId, u64), &Upload) -> bool) {
        self.uploads.retain(|key, upload| {
            let is_given_up = is_given_up(*key, upload);
            self.bytes -= if is_given_up { upload.len } else { 0 };
            !is_given_up
        });
    }
}
