//! Which frames each kind of stream accepts, and the event that each becomes: the stream tables of spec/03-frames.md.
//!
//! A frame that the tables do not allow ends the connection.

use super::event::Event;
use super::streams::{InboundFlow, Stream};
use crate::error_code::ErrorCode;
use crate::wire::{Message, StreamId};

/// The result of handling a frame.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) event: Option<Event>,
    pub(super) over: bool,
}

/// A frame that the stream does not accept.
#[derive(Debug)]
pub(super) struct Violation {
    pub(super) code: ErrorCode,
    pub(super) text: &'static str,
}

const NOT_ALLOWED: Violation =
    Violation { code: ErrorCode::PROTOCOL, text: "not allowed in this state of the stream" };

/// The event of a frame that opened a stream.
pub(super) fn opening_event(id: StreamId, message: Message) -> Option<Event> {
    Some(match message {
        Message::Open(open) => Event::OpenRequest(id, open),
        Message::PublishOpen(open) => Event::PublishRequest(id, open),
        Message::Watch(watch) => Event::WatchRequest(id, watch),
        Message::WatchEnds(watch) => Event::WatchEndsRequest(id, watch),
        Message::Request(request) => Event::Request(id, request),
        Message::Work(work) => Event::WorkRequest(id, work),
        Message::Call(call) => Event::CallRequest(id, call),
        _ => return None,
    })
}

impl Stream {
    /// Handles a frame that arrived on this stream.
    pub(super) fn on_message(&mut self, id: StreamId, message: Message) -> Result<Outcome, Violation> {
        match self {
            Stream::Receiving { flow, opened, closing, seeks } => {
                receiving(id, message, flow, opened, *closing, seeks)
            }
            Stream::Jobs { outbound, inbound, opened, closing, is_node } => {
                let outcome = match message {
                    Message::Data(range) if *opened => {
                        *inbound = inbound.take(range.at, range.bytes.len())?;
                        event(Event::Data(id, range.bytes))
                    }
                    Message::Credit(total) if *opened || *is_node => {
                        outbound.allow(total);
                        event(Event::Credit(id))
                    }
                    Message::Close(_) if *is_node => event(Event::CloseRequest(id)),
                    Message::Waiting if !*opened && !*is_node => event(Event::Waiting(id)),
                    Message::Opened(told) if !*opened && !*is_node => {
                        *opened = true;
                        event(Event::Opened(id, told))
                    }
                    Message::End(end) if !*is_node && (*opened || *closing) => {
                        return last_event(Event::End(id, end));
                    }
                    Message::Error(error) if !*is_node => return last_event(Event::StreamError(id, error)),
                    _ => return Err(NOT_ALLOWED),
                };
                if *closing { Ok(Outcome::default()) } else { outcome }
            }
            Stream::Publishing { flow, opened, closing } => match message {
                Message::PublishOpened(publish_opened) if !*opened => {
                    *opened = true;
                    flow.allow(publish_opened.credit);
                    event(Event::PublishOpened(id, publish_opened))
                }
                Message::Credit(total) if *opened => {
                    flow.allow(total);
                    event(Event::Credit(id))
                }
                Message::PublishAck(ack) if *opened => event(Event::PublishAck(id, ack)),
                Message::AppendReply(next) if *opened => event(Event::AppendReply(id, next)),
                Message::End(end) if *closing => last_event(Event::End(id, end)),
                Message::Error(error) => last_event(Event::StreamError(id, error)),
                _ => Err(NOT_ALLOWED),
            },
            Stream::Requesting { reply: expected } => match message {
                Message::Reply(reply) if reply.kind() == *expected => last_event(Event::Reply(id, reply)),
                Message::Error(error) => last_event(Event::StreamError(id, error)),
                _ => Err(NOT_ALLOWED),
            },
            Stream::Watching { closing, ends } => match message {
                Message::Watched(_) if *ends => Err(NOT_ALLOWED),
                Message::Ends(_) if !*ends => Err(NOT_ALLOWED),
                Message::Watched(_) | Message::Ends(_) if *closing => Ok(Outcome::default()),
                Message::Watched(watched) => event(Event::Watched(id, watched)),
                Message::Ends(ends) => event(Event::Ends(id, ends)),
                Message::End(end) if *closing => last_event(Event::End(id, end)),
                Message::Error(error) => last_event(Event::StreamError(id, error)),
                _ => Err(NOT_ALLOWED),
            },
            Stream::Sending { flow, opened, awaits } => match message {
                Message::Credit(total) => {
                    flow.allow(total);
                    event(Event::Credit(id))
                }
                Message::Seek(seek) if *opened => event(Event::SeekRequest(id, seek)),
                Message::Received(offset) if *awaits > 0 => {
                    *awaits -= 1;
                    event(Event::Received(id, offset))
                }
                Message::Close(_) => event(Event::CloseRequest(id)),
                _ => Err(NOT_ALLOWED),
            },
            Stream::Accepting { flow, opened, closing } => match message {
                Message::Publish(range) if *opened && !*closing => {
                    let bytes = flow.take(range.at, range.bytes.len())?;
                    event(Event::PublishData(id, range.bytes)).inspect(|_| *flow = bytes)
                }
                Message::PublishNote(note) if *opened && !*closing => event(Event::NoteRequest(id, note)),
                Message::Append(append) if *opened && !*closing => event(Event::AppendRequest(id, append)),
                Message::PublishClose if *opened && !*closing => {
                    *closing = true;
                    event(Event::PublishCloseRequest(id))
                }
                _ => Err(NOT_ALLOWED),
            },
            Stream::Announcing => match message {
                Message::Close(_) => event(Event::CloseRequest(id)),
                _ => Err(NOT_ALLOWED),
            },
            Stream::Replying => Err(NOT_ALLOWED),
        }
    }
}

fn receiving(
    id: StreamId,
    message: Message,
    flow: &mut InboundFlow,
    opened: &mut bool,
    closing: bool,
    seeks: &mut u32,
) -> Result<Outcome, Violation> {
    let outcome = match message {
        Message::Waiting if !*opened => event(Event::Waiting(id)),
        Message::Opened(told) if !*opened => {
            *opened = true;
            event(Event::Opened(id, told))
        }
        Message::Seeked(seeked) if *opened && *seeks > 0 => {
            *seeks -= 1;
            flow.at = 0;
            event(Event::Seeked(id, seeked))
        }
        Message::Data(range) if *opened => {
            *flow = flow.take(range.at, range.bytes.len())?;
            event(Event::Data(id, range.bytes))
        }
        Message::Progress(progress) if *opened => event(Event::Progress(id, progress)),
        Message::Gap(gap) if *opened => event(Event::Gap(id, gap)),
        Message::Truncated(truncated) if *opened => event(Event::Truncated(id, truncated)),
        Message::Digest(digest) if *opened => event(Event::Digest(id, digest)),
        // Sent before the peer answered the SEEK, so it refers to the old position.
        Message::Await(_) if *opened && *seeks > 0 => Ok(Outcome::default()),
        Message::Await(offset) if *opened => event(Event::Await(id, offset)),
        Message::End(end) if *opened || closing => return last_event(Event::End(id, end)),
        Message::Error(error) => return last_event(Event::StreamError(id, error)),
        _ => return Err(NOT_ALLOWED),
    };
    if closing { Ok(Outcome::default()) } else { outcome }
}

impl InboundFlow {
    /// The flow after `len` more bytes at position `at`.
    fn take(&self, at: u64, len: usize) -> Result<InboundFlow, Violation> {
        let received = self.received.saturating_add(len as u64);
        if len == 0 {
            return Err(Violation { code: ErrorCode::PROTOCOL, text: "a range without bytes" });
        }
        if at != self.at {
            return Err(Violation {
                code: ErrorCode::FLOW,
                text: "the range does not continue where the last one ended",
            });
        }
        if received > self.granted {
            return Err(Violation { code: ErrorCode::FLOW, text: "more bytes than credit allows" });
        }
        Ok(InboundFlow { granted: self.granted, received, at: at.saturating_add(len as u64) })
    }
}

fn event(event: Event) -> Result<Outcome, Violation> {
    Ok(Outcome { event: Some(event), over: false })
}

/// An event after which the stream is over.
fn last_event(event: Event) -> Result<Outcome, Violation> {
    Ok(Outcome { event: Some(event), over: true })
}
