//! The stream of one worker or caller, without a connection of its own.

use std::task::Waker;

use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::wire::{Opened, StreamId};
use netchan_proto::{ChannelName, ErrorCode, Instant, Offset};

use super::Role;
use super::backlog::Backlog;
use crate::client::receiver::Wanted;
use crate::core::node::content_error;
use crate::error::Error;
use crate::event::{Event, Events};

/// Why a stream is of no more use.
#[derive(Debug)]
pub(super) enum StreamEnd {
    /// The node has ended it, since all is done.
    Done,
    /// It is lost, and another one may fare better.
    Retryable(Error),
    /// No other stream would help.
    Final(Error),
    /// The node broke the protocol: the connection is to be closed.
    Protocol(String),
}

/// A [`Role`], and its stream on the current connection.
#[derive(Debug)]
pub(super) struct JobStream<R> {
    pub(super) role: R,
    pub(super) name: ChannelName,
    pub(super) backlog: Option<Backlog>,
    content: Option<Wanted>,
    flow: Option<MessageFlow>,
    is_opened: bool,
}

impl<R: Role> JobStream<R> {
    pub(super) fn new(role: R, name: ChannelName, content: Option<Wanted>) -> JobStream<R> {
        JobStream { role, name, backlog: None, content, flow: None, is_opened: false }
    }

    pub(super) fn id(&self) -> Option<StreamId> {
        self.flow.as_ref().map(MessageFlow::id)
    }

    /// Whether the frame is for this stream, or answers its request.
    pub(super) fn owns(&self, frame: &Frame) -> bool {
        let (Frame::Opened(id, _)
        | Frame::Waiting(id)
        | Frame::Data(id, _)
        | Frame::End(id, _)
        | Frame::Reply(id, _)
        | Frame::StreamError(id, _)) = frame
        else {
            return false;
        };
        self.id() == Some(*id) || self.backlog.as_ref().is_some_and(|backlog| backlog.query.owns(frame))
    }

    /// Opens the stream. There is none after this if the connection has as many as it may.
    pub(super) fn open(&mut self, connection: &mut Connection) {
        connection.measure_round_trip();
        let id = self.role.open(connection).ok();
        self.flow = id.map(|id| MessageFlow::new(id, CREDIT_WINDOW, CREDIT_WINDOW));
    }

    /// Handles OPENED.
    ///
    /// # Errors
    /// The channel has another content.
    pub(super) fn on_opened(&mut self, opened: &Opened, now: Instant) -> Result<(), Error> {
        if let Some(wanted) = &self.content {
            match &opened.content {
                Some(content) if *content == wanted.content => {}
                None if wanted.trust || opened.next == Offset::ZERO => {}
                content => return Err(content_error(content.as_ref(), &wanted.content).of(&self.name)),
            }
        }
        self.is_opened = true;
        self.role.opened(opened);
        if let Some(backlog) = &mut self.backlog {
            backlog.on_opened(opened.next, now);
        }
        Ok(())
    }

    /// Handles another frame that it [owns](Self::owns).
    pub(super) fn on_frame(&mut self, frame: Frame, events: &Events, now: Instant) -> Result<(), StreamEnd> {
        match frame {
            Frame::Data(_, data) => return self.on_data(data, events, now).map_err(StreamEnd::Protocol),
            Frame::End(_, end) => {
                self.role.on_end(end);
                return Err(StreamEnd::Done);
            }
            Frame::Reply(..) => self.backlog.iter_mut().for_each(|it| it.on_frame(&frame, now)),
            Frame::StreamError(id, ref error) => {
                let why = Error::refusal(error.code, error.at, &error.text, &self.name);
                if !error.retryable && !error.code.is_retryable() {
                    return Err(StreamEnd::Final(why));
                }
                if self.id() == Some(id) {
                    self.lost(&why, error.code != ErrorCode::CURSOR_MOVED);
                    return Err(StreamEnd::Retryable(why));
                }
                self.backlog.iter_mut().for_each(|backlog| backlog.on_frame(&frame, now));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_data(&mut self, data: bytes::Bytes, events: &Events, now: Instant) -> Result<(), String> {
        let Some(flow) = &mut self.flow else { return Ok(()) };
        flow.received(data);
        while let Some(message) = flow.next_message().map_err(|error| error.to_string())? {
            match message {
                JobMessage::Warning(code, text) => {
                    let why = Error::refusal(code, None, &text, &self.name);
                    events.push(Event::Unavailable { channel: self.name.clone(), why });
                }
                message => self.role.on_message(message, now)?,
            }
        }
        Ok(())
    }

    /// Sends what the program has said, and credit.
    pub(super) fn work(&mut self, connection: Option<&mut Connection>, now: Instant, waker: &Waker) {
        self.role.work(self.flow.as_mut().filter(|_| self.is_opened), now);
        let (Some(flow), Some(connection), true) = (&mut self.flow, connection, self.is_opened) else {
            return;
        };
        if flow.send(connection) && flow.queued() == 0 {
            waker.wake_by_ref(); // the program may have said more than was queued
        }
        flow.adapt_window(connection, u64::MAX);
        flow.grant(connection, true);
        if let Some(backlog) = &mut self.backlog {
            backlog.work(connection, now);
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.backlog.as_ref().and_then(Backlog::deadline).into_iter().chain(self.role.deadline()).min()
    }

    /// There is no stream any more.
    pub(super) fn forget(&mut self) {
        (self.flow, self.is_opened) = (None, false);
        self.backlog.iter_mut().for_each(Backlog::on_lost);
    }

    /// See [`Role::lost`].
    pub(super) fn lost(&mut self, why: &Error, may_return: bool) {
        self.forget();
        self.role.lost(why, may_return);
    }
}
