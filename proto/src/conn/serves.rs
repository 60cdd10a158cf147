//! Announces what this side serves, and opens only streams that the peer serves (spec/15-extending.md).

use super::streams::Stream;
use super::{Connection, Event, Full};
use crate::batch::compression::Compression;
use crate::error_code::ErrorCode;
use crate::wire::{ErrorFrame, FrameType, Message, Serves, StreamId};

impl Connection {
    /// Sends SERVES. A side with the role [`ANNOUNCES`](crate::wire::Roles::ANNOUNCES) calls this if it
    /// [stops when ready](Self::stop_when_ready); otherwise the handshake does.
    pub fn announce(&mut self, serves: Serves) {
        self.streams.set_max_watched(self.config.side.other(), serves.channels);
        self.send(StreamId::CONNECTION, &Message::Serves(Serves { node: self.config.node, ..serves }));
    }

    /// Has the handshake announce appends. The owner must then handle [`Event::AppendRequest`].
    #[must_use]
    pub fn serving_appends(mut self) -> Connection {
        self.serves_appends = true;
        self
    }

    /// Has the handshake announce that an append may depend on its keys. The owner must then check
    /// [`Append::keys_unchanged`](crate::wire::Append::keys_unchanged).
    #[must_use]
    pub fn serving_key_conditions(mut self) -> Connection {
        self.serves_key_conditions = true;
        self
    }

    /// Has the handshake announce WATCH_ENDS. The owner must then handle [`Event::WatchEndsRequest`].
    #[must_use]
    pub fn serving_ends(mut self) -> Connection {
        self.serves_ends = true;
        self
    }

    /// Has the handshake announce that published batches may be compressed with the codecs of this build.
    #[must_use]
    pub fn serving_compression(mut self) -> Connection {
        self.serves_compression = true;
        self
    }

    pub(super) fn own_serves(&self) -> Serves {
        let (appends, key_conditions) = (self.serves_appends, self.serves_key_conditions);
        let mut serves = Serves { appends, key_conditions, ..Serves::of_this_build() };
        serves.types.extend(self.serves_ends.then_some(FrameType::WATCH_ENDS));
        if self.serves_compression {
            serves
                .codecs
                .extend([Compression::Lz4, Compression::Zstd].into_iter().filter(|it| it.is_known()));
        }
        serves
    }

    /// What the peer has announced. A stream or request of a type that is missing from its list is not sent, and ends with
    /// [`Event::StreamError`] and the code UNSUPPORTED.
    pub fn peer_serves(&self) -> &Serves {
        &self.peer_serves
    }

    /// Opens a stream of this side with `message`.
    pub(super) fn open_stream(&mut self, stream: Stream, message: &Message) -> Result<StreamId, Full> {
        if self.streams.are_numbers_used_up() {
            // At a thousand commits a second, that takes 25 days.
            self.close_with(ErrorCode::GOING_AWAY, "the stream numbers are used up; connecting again");
            return Err(Full);
        }
        let served = &self.peer_serves.types;
        if served.is_empty() || served.contains(&message.kind()) {
            let id = self.streams.open(stream).ok_or(Full)?;
            self.send(id, message);
            self.expect_answer();
            return Ok(id);
        }
        // No method sends on the stream of a request.
        let id = self.streams.open(Stream::Requesting { reply: FrameType::ERROR }).ok_or(Full)?;
        self.unserved.push_back((id, message.kind()));
        // No input will follow, so a deadline has to wake an owner that has polled already.
        self.busy = true;
        Ok(id)
    }

    /// The error for the next stream that was not sent.
    pub(super) fn take_unserved(&mut self) -> Option<Event> {
        let (id, kind) = self.unserved.pop_front()?;
        self.streams.remove(id);
        let text = format!("the node does not serve {kind} requests; upgrade it");
        Some(Event::StreamError(id, ErrorFrame::new(ErrorCode::UNSUPPORTED, text)))
    }
}
