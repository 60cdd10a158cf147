//! Methods for requests and their replies, and for streams that watch channels.

use super::streams::Stream;
use super::{Connection, Full};
use crate::wire::{Message, Reply, Request, StreamId, Watch, Watched};

impl Connection {
    /// Sends a request. [`Reply`](super::Event::Reply) or [`StreamError`](super::Event::StreamError) answers it.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn request(&mut self, request: Request) -> Result<StreamId, Full> {
        let Some(reply) = request.kind().reply() else { return Err(Full) }; // every request has one
        self.open_stream(Stream::Requesting { reply }, &Message::Request(request))
    }

    /// Answers a request. [`stream_error`](Self::stream_error) refuses it.
    pub fn reply(&mut self, id: StreamId, reply: Reply) {
        self.rate_limit.allow_next_page(&reply);
        self.send_on(id, &Message::Reply(reply));
        self.streams.remove(id);
    }

    /// Asks for the channels that match a pattern, including those that are created later.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn watch(&mut self, watch: &Watch) -> Result<StreamId, Full> {
        self.open_stream(Stream::Watching { closing: false }, &Message::Watch(watch.clone()))
    }

    /// Announces channels to a peer that has sent WATCH. If it sends CLOSE, answer with [`end`](Self::end).
    pub fn watched(&mut self, id: StreamId, watched: &Watched) {
        let total = self.streams.add_watched(self.config.side.other(), watched.channels.len());
        self.rate_limit.add_watched(watched.channels.len(), total);
        self.send_on(id, &Message::Watched(watched.clone()));
    }
}
