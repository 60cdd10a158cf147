//! Methods for streams that publish records.

use bytes::Bytes;

use super::streams::{OutboundFlow, Stream, send_ranges};
use super::{Connection, Full};
use crate::types::Offset;
use crate::wire::{
    Append, FrameType, Message, PublishAck, PublishNote, PublishOpen, PublishOpened, StreamId,
};

impl Connection {
    /// Publisher: asks to publish to a channel.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn publish_open(&mut self, open: &PublishOpen) -> Result<StreamId, Full> {
        let stream = Stream::Publishing { flow: OutboundFlow::default(), opened: false, closing: false };
        self.open_stream(stream, &Message::PublishOpen(open.clone()))
    }

    /// Publisher: sends a range of the published batches, at most [`room`](Self::room) bytes.
    pub fn publish(&mut self, id: StreamId, range: Bytes) {
        self.expect_answer();
        if let Some(Stream::Publishing { flow, opened: true, closing: false }) = self.streams.get_mut(id) {
            self.traffic.frames_out += send_ranges(&mut self.out, FrameType::PUBLISH, id, flow, range);
        }
    }

    /// Publisher: stores a note with the sequence number of the next record. Ignored before PUBLISH_OPENED
    /// and after [`publish_close`](Self::publish_close).
    pub fn publish_note(&mut self, id: StreamId, note: &PublishNote) {
        if let Some(Stream::Publishing { opened: true, closing: false, .. }) = self.streams.get(id) {
            self.send(id, &Message::PublishNote(note.clone()));
        }
    }

    /// Publisher: begins an atomic append. The peer must [serve](crate::wire::Serves::appends) them. Ignored when
    /// [`publish_note`](Self::publish_note) is.
    pub fn append(&mut self, id: StreamId, append: &Append) {
        if let Some(Stream::Publishing { opened: true, closing: false, .. }) = self.streams.get(id) {
            self.send(id, &Message::Append(append.clone()));
            self.expect_answer();
        }
    }

    /// Publisher: ends the stream. END arrives after the last acknowledgement. Before PUBLISH_OPENED, the
    /// request is sent later.
    pub fn publish_close(&mut self, id: StreamId) {
        if let Some(Stream::Publishing { opened, closing, .. }) = self.streams.get_mut(id)
            && !std::mem::replace(closing, true)
            && *opened
        {
            self.send(id, &Message::PublishClose);
            self.expect_answer();
        }
    }

    /// Node: accepts the publisher.
    pub fn publish_opened(&mut self, id: StreamId, publish_opened: &PublishOpened) {
        if let Some(Stream::Accepting { flow, opened, .. }) = self.streams.get_mut(id) {
            *opened = true;
            flow.granted = publish_opened.credit;
            self.send(id, &Message::PublishOpened(publish_opened.clone()));
        }
    }

    /// Node: sends the publisher's credit again, which only shows that the node is alive.
    pub fn repeat_credit(&mut self, id: StreamId) {
        if let Some(Stream::Accepting { flow, opened: true, .. }) = self.streams.get(id) {
            self.send(id, &Message::Credit(flow.granted));
        }
    }

    /// Node: answers an append that has stored no records.
    pub fn append_reply(&mut self, id: StreamId, next: Offset) {
        self.send_on(id, &Message::AppendReply(next));
    }

    /// Node: acknowledges records.
    pub fn publish_ack(&mut self, id: StreamId, ack: &PublishAck) {
        self.send_on(id, &Message::PublishAck(*ack));
    }
}
