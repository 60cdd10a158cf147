//! Frames of a receiver's stream, and the errors of it that another stream may cure.

use super::{Receiver, Rollback, Stream};
use crate::client::{ClientError, Reconnect};
use crate::conn::Event;
use crate::subscription::SubscriptionError;
use crate::wire::{End, ErrorFrame, Opened, Seek};
use crate::{ErrorCode, Instant, Offset, Position, Start};

impl Receiver {
    /// Handles a frame. Frames of other streams are ignored.
    ///
    /// # Errors
    /// The stream failed.
    #[doc(hidden)]
    pub fn on_frame(
        &mut self,
        frame: Event,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<(), ClientError> {
        let stream = self.stream_id();
        match frame {
            Event::Waiting(id) if stream == Some(id) => {
                reconnect.mark_useful(now);
                self.is_settled = true;
            }
            Event::Opened(id, opened) if stream == Some(id) => {
                self.stream = Some(Stream { id, is_opened: true });
                reconnect.mark_useful(now);
                self.check_content(&opened)?;
                let clock = opened.clock;
                self.partitions = opened.partitions;
                self.on_opened(&opened, now);
                self.incoming.on_opened(opened);
                self.seek_start_of_wait(clock, reconnect);
            }
            Event::Seeked(id, seeked) if stream == Some(id) => {
                self.check_content(&seeked.opened)?;
                if self.pending_seek == Some(seeked.seek_id) {
                    self.pending_seek = None;
                    self.set_range(&seeked.opened, now);
                }
                self.incoming.on_seeked(seeked.seek_id, seeked.opened);
                self.grant(reconnect);
            }
            Event::Data(id, range) if stream == Some(id) => {
                self.incoming.on_data(range).map_err(|error| self.reject(error))?;
                self.grant(reconnect);
            }
            Event::Progress(id, progress) if stream == Some(id) => {
                self.incoming.on_progress(progress.next);
                if self.rollback == Rollback::Possible {
                    self.rollback = Rollback::No;
                }
                if self.end_time.see_end(progress.clock, now) {
                    self.end_offset = self.end_offset.min(progress.next);
                }
            }
            Event::Gap(id, gap) if stream == Some(id) => self.incoming.on_gap(gap),
            Event::Truncated(id, truncated) if stream == Some(id) => {
                self.rollback = Rollback::Reported;
                self.incoming.on_truncated(truncated);
            }
            Event::Await(id, end) if stream == Some(id) => {
                if !self.awaited.push(end) {
                    return Err(self.reject(SubscriptionError::Unexpected("so many AWAITs at once")));
                }
                self.next_awaited = self.awaited.first();
                self.confirm(reconnect);
            }
            Event::Digest(id, digest) if stream == Some(id) => self.incoming.on_digest(digest),
            Event::End(id, end) if stream == Some(id) => return self.on_end(end, reconnect),
            Event::StreamError(id, error) if stream == Some(id) => return Err(self.on_stream_error(error)),
            // Of a stream that was closed here, or a request, which the connection has refused.
            _ => {}
        }
        Ok(())
    }

    fn on_opened(&mut self, opened: &Opened, now: Instant) {
        self.set_range(opened, now);
        tracing::debug!(
            channel = %self.name(), start = opened.start.0, first = opened.first.0, next = opened.next.0,
            epoch = opened.epoch.0, sealed = opened.sealed, "OPENED"
        );
    }

    /// Takes from the sender where reading begins, and where it ends.
    fn set_range(&mut self, opened: &Opened, now: Instant) {
        self.is_settled = true;
        let resumes_at_end = self.has_position && opened.start > Offset::ZERO && opened.next == opened.start;
        self.rollback = if resumes_at_end { Rollback::Possible } else { Rollback::No };
        if !self.has_position {
            self.position = Position { log: opened.log, epoch: opened.epoch, offset: opened.start };
            self.has_position = true;
        }
        if opened.next >= opened.start {
            if self.first_end == Offset::NONE {
                self.oldest = opened.first;
            }
            self.first_end = self.first_end.min(opened.next);
        }
        // A sealed channel reports its own end. If the end is before the start, TRUNCATED comes first and sets it.
        self.end_time.see_opened(opened.clock, now);
        if !self.follow && !opened.sealed && opened.next >= opened.start {
            self.end_offset = self.end_offset.min(opened.next);
        }
    }

    /// Checks that the channel's payloads are what was asked for. An empty channel may not know yet: the sender is asked
    /// again when the first record arrives.
    fn check_content(&mut self, opened: &Opened) -> Result<(), ClientError> {
        let Some(wanted) = &self.content else { return Ok(()) };
        self.is_content_known = match &opened.content {
            Some(content) => content == wanted,
            None => self.accepts_undeclared,
        };
        if self.is_content_known || (opened.content.is_none() && opened.next == Offset::ZERO) {
            return Ok(());
        }
        let error = ClientError::Content { found: opened.content.clone(), wanted: wanted.clone() };
        self.is_rejected = true;
        self.discard_batches();
        Err(error)
    }

    /// Has the sender report the channel's content and end again, by a seek to the current position.
    pub(super) fn request_opened(&mut self, reconnect: &mut Reconnect) {
        let (Some(Stream { id, is_opened: true }), Some(position)) = (self.stream, self.incoming.position())
        else {
            return; // the next OPENED reports it
        };
        let start = Start::Resume(position);
        self.clear_awaited();
        self.pending_seek = self.incoming.seek(start);
        if let (Some(connection), Some(seek_id)) = (reconnect.connection(), self.pending_seek) {
            connection.seek(id, &Seek { seek_id, start });
        }
    }

    fn on_end(&mut self, end: End, reconnect: &mut Reconnect) -> Result<(), ClientError> {
        self.stream = None;
        if self.rollback == Rollback::Possible {
            self.rollback = Rollback::No;
        }
        self.incoming.on_end(end);
        self.incoming.on_lost();
        if self.pending_seek.take().is_some() {
            self.open_stream(reconnect); // it ended before the SEEK arrived
        } else if end == End::Closed {
            self.forget_stream();
            return Err(ClientError::StreamClosed);
        }
        Ok(())
    }

    fn on_stream_error(&mut self, error: ErrorFrame) -> ClientError {
        tracing::debug!(channel = %self.name(), code = %error.code, text = error.text, "the stream failed");
        self.forget_stream();
        ClientError::Refused(ErrorFrame { retryable: self.is_retryable(&error), ..error })
    }

    /// True if another stream may fare better than the one that ended with `error`.
    #[doc(hidden)]
    pub fn is_retryable(&self, error: &ErrorFrame) -> bool {
        error.retryable
            || error.code.is_retryable()
            || (error.code == ErrorCode::NO_CHANNEL && self.incoming.wait)
            || matches!(
                error.code,
                ErrorCode::IO
                    | ErrorCode::POISONED
                    | ErrorCode::PROTOCOL
                    | ErrorCode::MALFORMED
                    | ErrorCode::FLOW
                    | ErrorCode::BAD_STATE
            )
    }

    /// The peer, or the way from it, broke a rule: nothing more of this stream is given out.
    pub(super) fn reject(&mut self, error: SubscriptionError) -> ClientError {
        self.is_rejected = true;
        tracing::warn!(channel = %self.name(), %error, "the sender broke the protocol");
        ClientError::Subscription(error)
    }
}
