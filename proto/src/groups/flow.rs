//! The messages of one stream of jobs, in both directions, with their flow control. Both sides use it.

use bytes::{Bytes, BytesMut};

use super::message::{JobMessage, JobMessages, MessageError};
use crate::conn::{Connection, Window};
use crate::limits::MAX_DATA;
use crate::wire::StreamId;

/// The messages of one stream.
#[derive(derive_more::Debug)]
pub struct MessageFlow {
    id: StreamId,
    incoming: JobMessages,
    window: Window,
    /// Bytes that the peer may send in total.
    granted: u64,
    #[debug("{} bytes", outgoing.len())]
    outgoing: BytesMut,
    /// Reused for encoding.
    #[debug(skip)]
    scratch: Vec<u8>,
}

impl MessageFlow {
    /// The flow of the stream `id`. The peer may send `granted` bytes so far, and then a `window` ahead.
    #[must_use]
    pub fn new(id: StreamId, window: u64, granted: u64) -> MessageFlow {
        let (incoming, outgoing) = (JobMessages::default(), BytesMut::new());
        MessageFlow { id, incoming, window: Window::new(window), granted, outgoing, scratch: Vec::new() }
    }

    /// The stream.
    #[must_use]
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// Takes in the data of one frame.
    pub fn received(&mut self, data: Bytes) {
        self.incoming.push(data);
    }

    /// The next message of the peer.
    ///
    /// # Errors
    /// [`MessageError`]: end the stream.
    pub fn next_message(&mut self) -> Result<Option<JobMessage>, MessageError> {
        self.incoming.next_message()
    }

    /// Queues a message.
    pub fn push(&mut self, message: &JobMessage) {
        self.scratch.clear();
        message.put(&mut self.scratch);
        self.outgoing.extend_from_slice(&self.scratch);
    }

    /// Queues encoded messages.
    pub fn push_encoded(&mut self, messages: Vec<u8>) {
        if self.outgoing.is_empty() {
            self.outgoing = Bytes::from(messages).into();
        } else {
            self.outgoing.extend_from_slice(&messages);
        }
    }

    /// Bytes that are queued.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.outgoing.len()
    }

    /// Bytes that came and are not handled, and that are queued.
    #[must_use]
    pub fn held(&self) -> usize {
        self.incoming.held() + self.outgoing.len()
    }

    /// The length of a message that is larger than the window and has begun to arrive; 0 if there is none.
    #[must_use]
    pub fn large(&self) -> usize {
        Some(self.incoming.partial_len()).filter(|len| *len as u64 > self.window.size()).unwrap_or(0)
    }

    /// Returns true if a message has begun to arrive whose end is beyond the peer's credit.
    #[must_use]
    pub fn lacks_credit(&self) -> bool {
        self.incoming.consumed() + self.incoming.partial_len() as u64 > self.granted
    }

    /// Sends what is queued, as far as credit and the output allow. Returns whether it sent anything.
    pub fn send(&mut self, connection: &mut Connection) -> bool {
        let mut has_sent = false;
        while !self.outgoing.is_empty() {
            let count = connection.room(self.id).min(self.outgoing.len()).min(MAX_DATA);
            if count == 0 {
                break;
            }
            connection.data(self.id, self.outgoing.split_to(count).freeze());
            has_sent = true;
        }
        has_sent
    }

    /// Adapts the window to the [round trip](Connection::measure_round_trip), up to `max` bytes. Call it before each [`grant`](Self::grant).
    pub fn adapt_window(&mut self, connection: &Connection, max: u64) {
        self.window.adapt(self.incoming.consumed(), max, connection);
    }

    /// Grants credit for a window beyond the messages that were taken in; for a larger one too, if `allows_large`.
    pub fn grant(&mut self, connection: &mut Connection, allows_large: bool) {
        let large = if allows_large { self.large() as u64 } else { 0 };
        let total = self.incoming.consumed() + self.window.size().max(large);
        if total.saturating_sub(self.granted) >= self.window.step()
            || (self.lacks_credit() && total > self.granted)
        {
            self.granted = total;
            connection.grant(self.id, total);
        }
    }
}
