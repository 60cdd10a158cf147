//! Asks a node about a worker's group, over the worker's connection.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::wire::{CursorKey, Cursors, GroupInfo, Reply, Request, StreamId, Work};

/// A request that is repeated after a pause.
#[derive(Debug)]
pub(super) struct GroupQuery {
    group: CursorKey,
    pause: Duration,
    /// Where the page of groups begins that has this one.
    after: Option<CursorKey>,
    ask_at: Option<Instant>,
    request: Option<StreamId>,
}

impl GroupQuery {
    pub(super) fn new(work: &Work, pause: Duration) -> GroupQuery {
        let group = CursorKey { channel: work.name.clone(), cursor: work.group.clone() };
        GroupQuery { group, pause, after: None, ask_at: None, request: None }
    }

    /// Begins to ask at this time, or stops.
    pub(super) fn ask_at(&mut self, at: Option<Instant>) {
        (self.ask_at, self.request) = (at, None);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.ask_at
    }

    pub(super) fn work(&mut self, connection: &mut Connection, now: Instant) {
        if self.ask_at.is_some_and(|at| at <= now) {
            let groups = Cursors { channel: Some(self.group.channel.clone()), after: self.after.clone() };
            self.request = connection.request(Request::Groups(groups)).ok();
            self.ask_at = self.request.is_none().then(|| now.plus(self.pause));
        }
    }

    /// Whether the frame answers its request.
    pub(super) fn owns(&self, frame: &Frame) -> bool {
        matches!(frame, Frame::Reply(id, _) | Frame::StreamError(id, _) if self.request == Some(*id))
    }

    /// Handles a frame that it [owns](Self::owns). Returns the group, if the frame has it.
    pub(super) fn on_frame<'a>(&mut self, frame: &'a Frame, now: Instant) -> Option<&'a GroupInfo> {
        self.ask_at(Some(now.plus(self.pause)));
        let Frame::Reply(_, Reply::Groups(page)) = frame else { return None };
        if let Some(before) = page.groups.iter().rfind(|group| group.key < self.group) {
            self.after = Some(before.key.clone());
        }
        page.groups.iter().find(|group| group.key == self.group)
    }
}
