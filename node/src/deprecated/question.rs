//! A [`PendingRequest`] whose pages are joined into one answer.
#![allow(deprecated)]

use std::task::Waker;

use netchan_proto::conn::Connection;
use netchan_proto::wire::{
    CursorInfo, CursorKey, CursorSet, Cursors, Description, List, NodeStatus, Readers, ReadersReply, Reply,
    Request, SettingsChange, Truncate,
};
use netchan_proto::{ChannelName, Instant, LogInfo, Offset, Side};

use crate::client::request::{PendingRequest, listed_channels};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};
use crate::target::Names;

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ask {
    Info(ChannelName),
    List { after: Option<ChannelName>, names: Names, limit: usize },
    Seal(ChannelName),
    Delete(ChannelName),
    Status,
    Readers { channel: Option<ChannelName>, limit: usize },
    Cursors { channel: Option<ChannelName> },
    SetCursor(CursorSet),
    DeleteCursor(CursorKey),
    Create(SettingsChange),
    Change(SettingsChange),
    Truncate(Truncate),
    Describe(ChannelName),
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    Info(Box<LogInfo>),
    List(Vec<LogInfo>),
    Sealed(Offset),
    Deleted,
    Status(Box<NodeStatus>),
    Readers(ReadersReply),
    Cursors(Vec<CursorInfo>),
    Cursor(Box<CursorInfo>),
    Description(Box<Description>),
}

impl Ask {
    fn request(&self) -> Request {
        match self.clone() {
            Ask::Info(name) => Request::Stat(name),
            Ask::List { after, names, .. } => Request::List(List { after, prefix: names.prefix() }),
            Ask::Seal(name) => Request::Seal(name),
            Ask::Delete(name) => Request::Delete(name),
            Ask::Status => Request::Status,
            Ask::Readers { channel, .. } => Request::Readers(Readers { after: 0, channel }),
            Ask::Cursors { channel } => Request::Cursors(Cursors { channel, after: None }),
            Ask::SetCursor(set) => Request::CursorSet(set),
            Ask::DeleteCursor(key) => Request::CursorDelete(key),
            Ask::Create(settings) => Request::Create(settings),
            Ask::Change(settings) => Request::Change(settings),
            Ask::Truncate(truncate) => Request::Truncate(truncate),
            Ask::Describe(name) => Request::Describe(name),
        }
    }

    /// `None` if the replies do not answer this request.
    fn answer(&self, mut pages: Vec<Reply>) -> Option<Answer> {
        Some(match self {
            Ask::List { names, limit, .. } => {
                Answer::List(listed_channels(pages, names).into_iter().take(*limit).collect())
            }
            Ask::Readers { limit, .. } => {
                let mut all = ReadersReply::default();
                for page in pages {
                    let Reply::Readers(page) = page else { return None };
                    (all.now, all.more) = (page.now, page.more);
                    all.readers.extend(page.readers);
                }
                all.more |= all.readers.len() > *limit;
                all.readers.truncate(*limit);
                Answer::Readers(all)
            }
            Ask::Cursors { .. } => {
                let mut all = Vec::new();
                for page in pages {
                    let Reply::Cursors(page) = page else { return None };
                    all.extend(page.cursors);
                }
                Answer::Cursors(all)
            }
            Ask::Delete(_) | Ask::DeleteCursor(_) => Answer::Deleted,
            _ => match pages.pop()? {
                Reply::Stat(info) => Answer::Info(Box::new(info)),
                Reply::Done(done) => Answer::Sealed(done.final_offset?),
                Reply::Status(status) => Answer::Status(Box::new(status)),
                Reply::Cursor(info) => Answer::Cursor(Box::new(info)),
                Reply::Description(description) => Answer::Description(Box::new(description)),
                _ => return None,
            },
        })
    }
}

#[derive(Debug)]
pub struct Question {
    ask: Ask,
    who: String,
    pending: PendingRequest,
}

impl Question {
    pub fn new(node: &NodeCore, ask: Ask, who: impl Into<String>) -> Question {
        let who = who.into();
        Question { pending: PendingRequest::new(node, ask.request(), &who), ask, who }
    }

    #[must_use]
    pub fn patient(self, until: Instant) -> Question {
        Question { pending: self.pending.wait_until(until), ..self }
    }

    pub fn take_answer(&mut self) -> Option<Result<Answer, Error>> {
        let unexpected = || Error::new(ErrorKind::Protocol, "unexpected reply").about(&self.who);
        Some(self.pending.take_replies()?.and_then(|pages| self.ask.answer(pages).ok_or_else(unexpected)))
    }
}

impl Machine for Question {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.pending.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.pending.work(now, waker);
    }

    fn deadline(&self) -> Option<Instant> {
        self.pending.deadline()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.pending.handle_timeout(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.pending.disconnected(why, now);
    }

    fn is_over(&self) -> bool {
        self.pending.is_over()
    }
}

impl ConnectingMachine for Question {
    fn wants_connect(&self, now: Instant) -> bool {
        self.pending.wants_connect(now)
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.pending.connected(side, trusted, now);
    }
}
