//! Methods for requests and their replies, and for streams that watch channels.

use super::streams::Stream;
use super::{Connection, Full};
use crate::types::Side;
use crate::wire::{Ends, Message, Reply, Request, StreamId, Watch, Watched};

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
        self.open_stream(Stream::Watching { closing: false, ends: false }, &Message::Watch(watch.clone()))
    }

    /// Announces channels to a peer that has sent WATCH. If it sends CLOSE, answer with [`end`](Self::end).
    pub fn watched(&mut self, id: StreamId, watched: &Watched) {
        self.add_watched(self.config.side.other(), watched.channels.len());
        self.send_on(id, &Message::Watched(watched.clone()));
    }

    /// Asks for the ends of the channels that match a pattern, and for each change of one.
    ///
    /// # Errors
    /// [`Full`] if there are too many open streams.
    pub fn watch_ends(&mut self, watch: &Watch) -> Result<StreamId, Full> {
        self.open_stream(Stream::Watching { closing: false, ends: true }, &Message::WatchEnds(watch.clone()))
    }

    /// Announces ends to a peer that has sent WATCH_ENDS. If it sends CLOSE, answer with [`end`](Self::end).
    pub fn ends(&mut self, id: StreamId, ends: Ends) {
        self.add_watched(self.config.side.other(), ends.channels.len());
        self.rate_limit.add_ends(ends.channels.len());
        self.send_on(id, &Message::Ends(ends));
    }

    /// Raises the limits of streams and frames for `count` channels that were announced to `receiver`.
    pub(super) fn add_watched(&mut self, receiver: Side, count: usize) {
        let total = self.streams.add_watched(receiver, count);
        self.rate_limit.add_watched(count, total);
    }
}
