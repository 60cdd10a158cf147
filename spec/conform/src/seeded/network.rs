//! The connections of a seeded run. Both directions have a queue, which the schedule empties late or never.

use std::collections::VecDeque;
use std::io;
use std::net::TcpStream;

use fastrand::Rng;

use super::link::Link;
use crate::connection::Context;
use crate::input::{Input, Source};
use crate::layouts::TABLES;
use crate::stream::{MAX_RANGE, Stream};
use crate::value::Item;

/// The server's clock, which stands still.
const TIME: u64 = 1_767_225_600_000_000_000;

/// Later streams have greater ids.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) struct StreamId {
    link: usize,
    number: u64,
}

/// The point at which the schedule wants to end a connection.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Aim {
    Nothing,
    /// After a frame or item with this name, once so many of them have passed.
    After {
        frame: &'static str,
        skips: usize,
    },
    /// Nothing passes any more.
    Reached,
}

impl Aim {
    pub(super) fn is_reached_by(&mut self, name: &str) -> bool {
        match self {
            Aim::After { frame, skips: 0 } if *frame == name => *self = Aim::Reached,
            Aim::After { frame, skips } if *frame == name => *skips -= 1,
            _ => {}
        }
        *self == Aim::Reached
    }
}

pub(super) struct Network {
    pub(super) context: Context,
    /// It is empty if the server requires none.
    pub(super) token: String,
    pub(super) aim: Aim,
    pub(super) range_size: usize,
    links: Vec<Link>,
    pub(super) incoming: VecDeque<(StreamId, Item)>,
    pub(super) outgoing: VecDeque<(StreamId, Item)>,
}

impl Network {
    pub(super) fn new() -> Network {
        let mut context = Context::default();
        for id in ["node", "log", "seed"] {
            context.scope.set(id, "netchan-conform.");
        }
        context.scope.set("time", TIME);
        let (token, links, incoming, outgoing) = Default::default();
        Network { context, token, aim: Aim::Nothing, range_size: MAX_RANGE, links, incoming, outgoing }
    }

    pub(super) fn note(&mut self, event: impl Into<String>) {
        self.context.transcript.add(event.into(), &[]);
    }

    pub(super) fn add(&mut self, socket: TcpStream, input: &Input) -> io::Result<()> {
        self.links.push(Link::new(self.links.len(), socket.try_clone()?, &self.token)?);
        input.add(Source::Connection(self.links.len() - 1), socket)
    }

    /// Returns the kit's frames that the client has now shown to have read.
    pub(super) fn on_bytes(&mut self, link: usize, bytes: &[u8]) -> Result<Vec<Item>, String> {
        if bytes.is_empty() {
            self.links[link].close();
        }
        let items = self.links[link].on_bytes(bytes, &mut self.aim, &mut self.context)?;
        self.incoming.extend(items.into_iter().map(|(number, item)| (StreamId { link, number }, item)));
        Ok(std::mem::take(&mut self.links[link].confirmed))
    }

    pub(super) fn has_stream(&self) -> bool {
        self.links.iter().any(|link| !link.streams.is_empty())
    }

    /// Returns the stream unless it has ended.
    pub(super) fn stream(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.links[id.link].streams.get_mut(&id.number).filter(|stream| !stream.is_over)
    }

    pub(super) fn is_flushed(&mut self, id: StreamId) -> bool {
        self.stream(id).is_some_and(|stream| stream.is_flushed())
    }

    pub(super) fn send(&mut self, id: StreamId, frame: Item) {
        if let Some(stream) = self.stream(id) {
            stream.on_sent(&frame);
            self.outgoing.push_back((id, frame.with("stream", id.number)));
        }
    }

    pub(super) fn refuse(&mut self, id: StreamId, code: &str) -> Result<(), String> {
        TABLES.codes.number(code).map(|code| self.send(id, Item::new("ERROR").with("code", code)))
    }

    pub(super) fn send_message(&mut self, id: StreamId, message: Item) -> Result<(), String> {
        self.note(format!("{} kit:  queues {}", id.link + 1, TABLES.describe(&message)));
        self.context.scope.message(message).map(|bytes| self.send_data(id, &bytes))
    }

    pub(super) fn send_data(&mut self, id: StreamId, bytes: &[u8]) {
        if let Some(stream) = self.stream(id) {
            stream.queue(bytes);
        }
        self.flush(id, self.range_size.max(bytes.len() / 4).min(MAX_RANGE));
    }

    pub(super) fn flush(&mut self, id: StreamId, range_size: usize) {
        while let Some(frame) = self.stream(id).and_then(|stream| stream.next_range(range_size)) {
            self.send(id, frame);
        }
    }

    pub(super) fn grant(&mut self, id: StreamId, window: u64) {
        if let Some(total) = self.stream(id).and_then(|stream| stream.next_credit(window)) {
            self.send(id, Item::new("CREDIT").with("total", total));
        }
    }

    /// Takes the first queued item of the client, and returns it unless its stream has ended.
    pub(super) fn receive(&mut self) -> Option<(StreamId, Item)> {
        if self.aim == Aim::Reached {
            return None;
        }
        let (id, item) = self.incoming.pop_front()?;
        self.stream(id)?;
        self.aim.is_reached_by(item.name);
        self.note(format!("{} peer: {}", id.link + 1, TABLES.describe(&item)));
        Some((id, item))
    }

    /// Writes so many of the queued frames, or those up to the aim, and returns them.
    pub(super) fn deliver(&mut self, count: usize) -> Result<Vec<Item>, String> {
        let mut delivered = Vec::new();
        while delivered.len() < count
            && let Some((id, frame)) = self.outgoing.pop_front()
        {
            self.note(format!("{} kit:  {}", id.link + 1, TABLES.describe(&frame)));
            self.links[id.link].send(frame.clone(), &self.context)?;
            let is_last = self.aim.is_reached_by(frame.name);
            delivered.push(frame);
            if is_last {
                break;
            }
        }
        Ok(delivered)
    }

    /// Returns true once the client is known to have read all that was delivered.
    pub(super) fn confirm(&mut self) -> Result<bool, String> {
        self.links.iter_mut().try_fold(true, |all, link| Ok(link.confirm(&self.context)? && all))
    }

    /// Ends all connections, after GOING_AWAY or anywhere in a frame, and loses what is queued.
    pub(super) fn cut(&mut self, random: &mut Rng) -> Result<(), String> {
        if random.u8(..4) == 0 {
            self.note("the server stops with GOING_AWAY");
            let error =
                Item::new("ERROR").with("code", TABLES.codes.number("GOING_AWAY")?).with("retryable", 1);
            let is_for_streams = random.bool();
            for link in self.links.iter_mut() {
                let Some(&last) = link.streams.keys().next_back() else { continue };
                link.send(
                    error.clone().with("stream", if is_for_streams { last } else { 0 }),
                    &self.context,
                )?;
            }
        } else if let Some((id, frame)) = self.outgoing.front() {
            let mut bytes = self.context.scope.frame(frame.clone())?;
            bytes.truncate(random.usize(..bytes.len()));
            self.links[id.link].write(bytes);
        }
        let (items, frames) = (self.incoming.drain(..).count(), self.outgoing.drain(..).count());
        self.note(format!("a cut loses {items} items of the peer and {frames} frames of the kit"));
        self.close();
        Ok(())
    }

    pub(super) fn close(&mut self) {
        self.links.iter_mut().for_each(Link::close);
    }
}
