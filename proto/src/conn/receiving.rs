//! Methods for streams that receive a channel, and for ending streams of any kind.

use bytes::{Buf, Bytes};

use super::streams::{InboundFlow, Stream, send_ranges};
use super::{Connection, Full};
use crate::batch::digest::Digest;
use crate::error_code::ErrorCode;
use crate::types::Offset;
use crate::wire::{
    End, ErrorFrame, FrameType, Gap, Message, Open, Opened, Progress, Seek, Seeked, StreamId, Truncated,
};

impl Connection {
    /// Receiver: asks to receive a channel.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn open(&mut self, open: &Open) -> Result<StreamId, Full> {
        let flow = InboundFlow { granted: open.credit, ..InboundFlow::default() };
        let stream = Stream::Receiving { flow, opened: false, closing: false, seeks: 0 };
        self.open_stream(stream, &Message::Open(open.clone()))
    }

    /// Receiver: continues from another position.
    pub fn seek(&mut self, id: StreamId, seek: &Seek) {
        if let Some(Stream::Receiving { seeks, closing: false, .. }) = self.streams.get_mut(id) {
            *seeks += 1;
            self.send(id, &Message::Seek(*seek));
        }
    }

    /// Receiver, or node with a publisher: sets the total number of bytes that the peer may send on the
    /// stream.
    pub fn grant(&mut self, id: StreamId, total: u64) {
        if let Some(
            Stream::Receiving { flow, closing: false, .. }
            | Stream::Accepting { flow, .. }
            | Stream::Jobs { inbound: flow, closing: false, .. },
        ) = self.streams.get_mut(id)
            && total > flow.granted
        {
            flow.granted = total;
            self.send(id, &Message::Credit(total));
        }
    }

    /// Receiver: answers an AWAIT after the application has received all records before `offset`. Send at
    /// most one answer for each AWAIT. Ignored while a seek is unanswered.
    pub fn tell_received(&mut self, id: StreamId, offset: Offset) {
        if let Some(Stream::Receiving { opened: true, closing: false, seeks: 0, .. }) = self.streams.get(id) {
            self.send(id, &Message::Received(offset));
        }
    }

    /// Receiver or watcher: ends the stream. END is its only further event.
    pub fn close_stream(&mut self, id: StreamId) {
        if let Some(
            Stream::Receiving { closing, .. }
            | Stream::Watching { closing, .. }
            | Stream::Jobs { closing, is_node: false, .. },
        ) = self.streams.get_mut(id)
            && !std::mem::replace(closing, true)
        {
            self.send(id, &Message::Close(ErrorCode::NONE));
        }
    }

    /// Sender: accepts the receiver.
    pub fn opened(&mut self, id: StreamId, opened: &Opened) {
        if let Some(
            Stream::Sending { opened: is_open, .. } | Stream::Jobs { opened: is_open, is_node: true, .. },
        ) = self.streams.get_mut(id)
        {
            *is_open = true;
            self.send(id, &Message::Opened(opened.clone()));
        }
    }

    /// Sender: tells the receiver that the channel does not exist yet.
    pub fn waiting(&mut self, id: StreamId) {
        self.send_on(id, &Message::Waiting);
    }

    /// Sender: continues from the new position.
    pub fn seeked(&mut self, id: StreamId, seeked: &Seeked) {
        if let Some(Stream::Sending { flow, awaits, .. }) = self.streams.get_mut(id) {
            (flow.at, *awaits) = (0, 0);
            self.send(id, &Message::Seeked(seeked.clone()));
        }
    }

    /// The number of bytes that can be passed to [`data`](Self::data) or [`publish`](Self::publish) now,
    /// limited by credit and by the output queue.
    pub fn room(&self, id: StreamId) -> usize {
        match self.streams.get(id) {
            Some(
                Stream::Sending { flow, opened: true, .. }
                | Stream::Publishing { flow, opened: true, .. }
                | Stream::Jobs { outbound: flow, opened: true, .. },
            ) => self.space().min(usize::try_from(flow.credit()).unwrap_or(usize::MAX)),
            _ => 0,
        }
    }

    /// The free space in the output queue, in bytes.
    pub fn space(&self) -> usize {
        self.output_limit.saturating_sub(self.out.remaining())
    }

    /// Sender: sends a range of batches, at most [`room`](Self::room) bytes. Worker, caller and their node: of messages.
    pub fn data(&mut self, id: StreamId, range: Bytes) {
        self.expect_answer();
        if let Some(
            Stream::Sending { flow, opened: true, .. }
            | Stream::Jobs { outbound: flow, opened: true, closing: false, .. },
        ) = self.streams.get_mut(id)
        {
            self.shared.sent += range.len() as u64;
            let frames = send_ranges(&mut self.out, FrameType::DATA, id, flow, range);
            self.traffic.frames_out += frames;
            self.shared.earned += frames;
        }
    }

    /// Sender: asks the receiver to report when its application has received all records before `offset`.
    /// Only for peers with the role [`TELLS`](crate::wire::Roles::TELLS).
    pub fn await_received(&mut self, id: StreamId, offset: Offset) {
        if let Some(Stream::Sending { opened: true, awaits, .. }) = self.streams.get_mut(id) {
            *awaits = awaits.saturating_add(1);
            self.send(id, &Message::Await(offset));
        }
    }

    /// Sender: reports how far it has come.
    pub fn progress(&mut self, id: StreamId, progress: &Progress) {
        self.send_on(id, &Message::Progress(*progress));
    }

    /// Sender: reports missing records.
    pub fn gap(&mut self, id: StreamId, gap: &Gap) {
        self.send_on(id, &Message::Gap(*gap));
    }

    /// Sender: reports that the log was rolled back below the receiver's position.
    pub fn truncated(&mut self, id: StreamId, truncated: &Truncated) {
        self.send_on(id, &Message::Truncated(*truncated));
    }

    /// Sender: sends the digest of a sealed channel, before its END.
    pub fn digest(&mut self, id: StreamId, digest: Digest) {
        self.send_on(id, &Message::Digest(digest));
    }

    /// Node: ends a stream that the peer opened.
    pub fn end(&mut self, id: StreamId, end: End) {
        self.send_on(id, &Message::End(end));
        self.streams.remove(id);
    }

    /// Node: ends a stream that the peer opened, or answers its request, with an error.
    pub fn stream_error(&mut self, id: StreamId, error: ErrorFrame) {
        if self.streams.get(id).is_some() {
            self.send(id, &Message::Error(error));
            self.streams.remove(id);
        }
    }
}
