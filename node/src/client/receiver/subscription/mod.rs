//! A subscription to one channel, without a connection of its own.
//!
//! Adds to proto's [`Receiver`] the cursor, and the events and errors that programs see. Methods that may send frames borrow the
//! connection from its owner: a receiver, which has one subscription, or a pattern receiver, which has many. The end of a stream
//! comes back as a [`StreamFailure`], and the owner decides what that means for the connection.

mod cursor;
mod cursor_state;
mod pause;

use netchan_proto::client::parts::Step;
use netchan_proto::client::{ClientError, Receiver};
use netchan_proto::conn::Event as Frame;
use netchan_proto::subscription::{Subscription, SubscriptionError};
use netchan_proto::wire::{GapReason, Reply, Seeked};
use netchan_proto::{ChannelName, Instant, Offset, Position, Start};

use self::cursor_state::CursorState;
use super::options::{Next, ReceiverOptions, Wanted, window_grows};
use crate::client::deletion::records_are_gone;
use crate::client::failure::client_error;
use crate::client::payloads::Payloads;
use crate::client::reconnect::Reconnect;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};

/// Why a subscription's stream is of no more use.
#[derive(Debug)]
pub(crate) enum StreamFailure {
    /// The stream ended, and another one may fare better.
    Retryable(Error),
    /// The peer broke the protocol: the connection is to be closed.
    Protocol(SubscriptionError),
    /// Neither another stream nor another connection would help: pass this to [`ChannelSubscription::fail`].
    Final(Error),
}

/// A subscription to one channel.
#[derive(Debug)]
pub(crate) struct ChannelSubscription {
    /// The stream, the position and the records.
    pub(crate) receiver: Receiver,
    cursor: Option<CursorState>,
    events: Events,
    /// To be reported after what was received before it.
    failure: Option<Error>,
    /// What the node said about the payloads when it last opened the stream or answered a seek.
    pub(crate) payloads: Option<Payloads>,
    /// An attempt to open a stream has failed, or a stream was lost.
    has_failed: bool,
    /// A stream was opened before, so that the next one resumes.
    was_opened: bool,
    /// It has no stream, and only commits.
    is_paused: bool,
    wait: bool,
}

impl ChannelSubscription {
    /// A subscription without a stream. Its events go to `events`.
    pub(crate) fn new(options: ReceiverOptions, events: Events) -> ChannelSubscription {
        let ReceiverOptions { name, start, window, wait, follow, until, content, filter, cursor, .. } =
            options;
        let incoming = Subscription::new(name, start, window, wait).filtered(filter);
        let mut receiver = Receiver::with(incoming).follow(follow).until(until);
        receiver.set_window_grows(window_grows(window));
        if let Some(Wanted { content, trust }) = content {
            receiver = receiver.content(content, trust);
        }
        ChannelSubscription {
            receiver,
            cursor: cursor.map(|name| CursorState::new(name, start)),
            events,
            failure: None,
            payloads: None,
            has_failed: false,
            was_opened: false,
            is_paused: false,
            wait,
        }
    }

    /// The channel.
    pub(crate) fn name(&self) -> &ChannelName {
        self.receiver.name()
    }

    /// After the last record that was given out; `None` until it is known where reading begins.
    pub(crate) fn position(&self) -> Option<Position> {
        self.receiver.position()
    }

    /// True if the outcome of the first attempt to open a stream is known.
    pub(crate) fn is_settled(&self) -> bool {
        self.has_failed || self.receiver.is_settled()
    }

    pub(crate) fn is_reading(&self) -> bool {
        !self.is_over() && self.failure.is_none()
    }

    /// True if nothing more will be given out.
    pub(crate) fn is_over(&self) -> bool {
        self.receiver.is_over()
    }

    /// The error that ended it, until it is given out.
    pub(crate) fn failure(&self) -> Option<&Error> {
        self.failure.as_ref().filter(|_| !self.is_over())
    }

    /// Handles a frame. Frames of other streams are ignored.
    ///
    /// # Errors
    /// The stream failed.
    pub(crate) fn on_frame(
        &mut self,
        frame: Frame,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<(), StreamFailure> {
        let stream = self.receiver.stream_id();
        if let Frame::Opened(id, opened) | Frame::Seeked(id, Seeked { opened, .. }) = &frame
            && stream == Some(*id)
        {
            self.payloads = Some(Payloads::of(opened));
        }
        let event = match &frame {
            Frame::Reply(id, Reply::Cursor(info)) => return self.on_cursor_reply(*id, info, reconnect, now),
            Frame::StreamError(id, error) if self.is_cursor_request(*id) => {
                return self.on_cursor_error(*id, error, reconnect);
            }
            Frame::Waiting(id) if stream == Some(*id) => Some(Event::Waiting),
            Frame::Opened(id, opened) if stream == Some(*id) => Some(if self.was_opened {
                Event::Resumed { at: opened.start.0 }
            } else {
                Event::Opened { log: opened.log, durability: opened.durability }
            }),
            _ => None,
        };
        self.receiver.on_frame(frame, reconnect, now).map_err(|error| self.on_error(error))?;
        if let Some(event) = event {
            self.was_opened |= matches!(event, Event::Opened { .. });
            self.events.push(event);
        }
        Ok(())
    }

    fn on_error(&mut self, error: ClientError) -> StreamFailure {
        if matches!(error, ClientError::Refused(_) | ClientError::StreamClosed) {
            self.forget_stream();
        }
        match error {
            _ if !error.is_retryable() => StreamFailure::Final(client_error(&error, self.name())),
            ClientError::Subscription(error) => StreamFailure::Protocol(error),
            _ => StreamFailure::Retryable(client_error(&error, self.name())),
        }
    }

    fn retry_later(&mut self, why: Error) -> StreamFailure {
        self.forget_stream();
        StreamFailure::Retryable(why)
    }

    /// Opens the next batch, or gives what comes in place of records; [`Next::Idle`] if frames are needed first. `None`:
    /// ask for the next record again.
    ///
    /// # Errors
    /// The stream failed. Report that to the connection's owner, then ask again.
    #[cold]
    pub(crate) fn advance(&mut self, reconnect: &mut Reconnect) -> Result<Option<Next>, StreamFailure> {
        Ok(match self.receiver.advance(reconnect).map_err(|error| self.on_error(error))? {
            Step::Again => None,
            Step::Idle => match self.failure.take() {
                Some(error) => {
                    self.receiver.finish(reconnect);
                    Some(self.report(error, reconnect))
                }
                None => Some(Next::Idle),
            },
            Step::Gap { from, to, why } => {
                let gap = self.gap(from, to, why);
                Some(self.report(gap, reconnect))
            }
            Step::Truncated { epoch, end, lost } => {
                self.events.push(Event::Truncated { epoch, end });
                let text = match lost {
                    Some(lost) => format!(
                        "the channel was rolled back to offset {end}, by a crash or a restored backup. The node has lost \
                         {lost} of the records that this receiver has passed. Their sender may send them again; receiving continues at {end}"
                    ),
                    None => format!(
                        "the cursor was rolled back to offset {end} by a restored backup. Any records that it had passed from there on \
                         are lost or come again; receiving continues at {end}"
                    ),
                };
                Some(
                    self.report(
                        Error::new(ErrorKind::Truncated { epoch, end }, text).of(self.name()),
                        reconnect,
                    ),
                )
            }
            Step::Sealed { end } => {
                self.events.push(Event::Sealed { end });
                Some(Next::Over)
            }
            Step::Over => Some(Next::Over),
        })
    }

    /// Every error that comes in place of a record passes here, and gets its facts.
    fn report(&self, error: Error, reconnect: &Reconnect) -> Next {
        let log = self.position().map(|position| position.log);
        Next::Error(reconnect.name_peer(error).with_channel(Some(self.name())).with_log(log))
    }

    fn gap(&mut self, from: Offset, to: Offset, why: GapReason) -> Error {
        self.events.push(Event::Gap { from, to, why });
        let reason = match why {
            GapReason::Retention => "deleted by retention or on request",
            _ => "damaged",
        };
        let text = format!("{}; receiving continues at {to}", records_are_gone(from, to, reason));
        Error::new(ErrorKind::Gap { from, to, why }, text).of(self.name())
    }

    /// Records an error that no other stream or connection would cure. It is given out after what was received before it.
    pub(crate) fn fail(&mut self, error: Error) {
        self.has_failed = true;
        if let Some(cursor) = &mut self.cursor {
            cursor.abort_commit(&error);
        }
        if self.is_reading() {
            tracing::debug!(channel = %self.name(), %error, "receiving failed; not retrying");
            self.failure = Some(error);
        }
    }

    /// When to call [`check_end_time`](Self::check_end_time).
    pub(crate) fn end_check_at(&self) -> Option<Instant> {
        self.receiver.end_check_at().filter(|_| self.is_reading())
    }

    /// Asks the sender whether the time is over at which reading ends, if it may be.
    pub(crate) fn check_end_time(&mut self, reconnect: &mut Reconnect, now: Instant) {
        if self.is_reading() {
            self.receiver.check_end_time(reconnect, now);
        }
    }

    /// Continues from `start`, also after the end or an error. What was not given out yet is discarded.
    pub(crate) fn seek(&mut self, start: Start, reconnect: &mut Reconnect) {
        self.read_again();
        if let Some(cursor) = &mut self.cursor {
            cursor.on_seek();
        }
        self.receiver.reset_to(start);
        if !self.needs_cursor() {
            self.receiver.send_seek(start, reconnect);
        }
    }

    fn read_again(&mut self) {
        self.failure = None;
        self.receiver.reopen();
    }

    /// Begins on a new connection: takes the cursor if there is one that is not taken yet, else opens the stream.
    pub(crate) fn begin(&mut self, reconnect: &mut Reconnect) {
        if self.needs_cursor() {
            return self.send_take(reconnect);
        }
        if self.is_reading() && !self.is_paused {
            self.receiver.open_stream(reconnect);
        }
        self.send_commit(reconnect);
    }

    /// The stream is gone. What was received whole is still given out.
    pub(crate) fn forget_stream(&mut self) {
        self.receiver.forget_stream();
        if let Some(cursor) = &mut self.cursor {
            cursor.forget_requests();
        }
    }

    /// The stream is lost, or there was no connection to open one on.
    pub(crate) fn on_stream_lost(&mut self) {
        self.forget_stream();
        self.has_failed = true;
    }
}
