//! Tracks the delivery confirmations of one stream: sends AWAIT frames and handles the RECEIVED replies.
//!
//! A receiver confirms a record as it hands it out only if the AWAIT has come first; otherwise the sender waits until the
//! receiving program asks for the next record. Another thread can register a wait and append its record at any moment. So a
//! stream asks after it has read from the log, and before it sends what it has read.

use netchan_proto::Offset;
use netchan_proto::subscription::awaited::Awaited;
use netchan_proto::wire::StreamId;

use super::shared::Shared;
use crate::core::receivers::Registration;

/// The confirmations of one stream.
#[derive(Debug)]
pub(super) struct Confirmations {
    stream: StreamId,
    registration: Registration,
    /// Offsets that the receiver was asked to confirm, and has not confirmed.
    awaited: Awaited,
    /// The last offset that it was asked to confirm.
    last_asked: Offset,
    is_end_held_back: bool,
}

impl Confirmations {
    pub(super) fn new(stream: StreamId, registration: Registration) -> Confirmations {
        Confirmations {
            stream,
            registration,
            awaited: Awaited::default(),
            last_asked: Offset::ZERO,
            is_end_held_back: false,
        }
    }

    /// The receiver continues from `next`. What it was asked to confirm before does not count any more.
    pub(super) fn seek(&mut self, next: Offset) {
        self.awaited.clear();
        self.last_asked = Offset::ZERO;
        self.registration.seek(next);
    }

    /// Asks the receiver to confirm the offsets that tasks wait for.
    pub(super) fn request(&mut self, shared: &mut Shared) {
        while let Some(end) = self.registration.next_awaited(self.last_asked) {
            if !self.awaited.push(end) {
                break;
            }
            self.last_asked = end;
            shared.connection.await_received(self.stream, end);
        }
    }

    /// The receiver has confirmed all records before `end`.
    pub(super) fn on_received(&mut self, end: Offset) {
        if self.awaited.take_up_to(end) {
            self.registration.confirm(end);
        }
    }

    /// Sends any pending AWAIT frames, and returns true if END must wait for their replies. A receiver that got END first
    /// would close the stream without confirming.
    pub(super) fn hold_back_end(&mut self, shared: &mut Shared) -> bool {
        self.request(shared);
        self.is_end_held_back = self.is_outstanding(shared);
        self.is_end_held_back
    }

    /// Returns true, once, when an END that was held back may be sent.
    pub(super) fn release_end(&mut self, shared: &Shared) -> bool {
        let is_released = self.is_end_held_back && !self.is_outstanding(shared);
        if is_released {
            self.is_end_held_back = false;
        }
        is_released
    }

    /// See [`Registration::is_alone`].
    pub(super) fn is_alone(&self) -> bool {
        self.registration.is_alone()
    }

    fn is_outstanding(&self, shared: &Shared) -> bool {
        !self.awaited.is_empty() && !shared.node.is_stopping()
    }
}
