//! The cursor of a subscription: taken before reading begins, and moved by commits over the same connection.
//!
//! Owns the requests about it and what their replies mean. A commit without a reply when the connection is lost is sent
//! again on the next one: a repeated commit moves the cursor once.

use netchan_proto::wire::{
    CursorCommit, CursorInfo, CursorKey, CursorSet, CursorTake, ErrorFrame, Request, StreamId,
};
use netchan_proto::{CursorName, ErrorCode, Instant, LogId, Positions, Start};

use super::cursor_state::{CursorState, Ownership};
use super::{ChannelSubscription, StreamFailure};
use crate::client::reconnect::Reconnect;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};

/// One in so many commits that do not move a trailing cursor is sent, in case somebody has changed it. Each costs its node a sync.
const REPEATS_PER_SET: u8 = 10;

impl ChannelSubscription {
    pub(crate) fn has_cursor(&self) -> bool {
        self.cursor.is_some()
    }

    /// Gives it a trailing cursor. With `begins_there`, reading begins at that cursor, which is created at this start if it is missing.
    pub(crate) fn trail(&mut self, name: CursorName, begins_there: Option<Start>) {
        let cursor = match begins_there {
            Some(start) => CursorState::new(name, start),
            None => CursorState { ownership: Ownership::Unneeded, ..CursorState::new(name, Start::ZERO) },
        };
        self.cursor = Some(CursorState { trails: true, ..cursor });
    }

    /// Returns true if its cursor has decided where reading begins.
    pub(crate) fn begins_at_cursor(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.ownership != Ownership::Unneeded)
    }

    /// Whether reading has to wait until the cursor is taken, because it says where to begin.
    pub(crate) fn needs_cursor(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| !cursor.is_taken())
    }

    /// The channel turned out to be on another node, which has its cursors: takes the one there. A receiver that has begun to read
    /// stays with its log and so with its cursor, and only waited elsewhere.
    pub(crate) fn leave_cursor(&mut self) {
        if let Some(cursor) = self.cursor.as_mut().filter(|cursor| !self.was_opened && !cursor.trails) {
            (cursor.ownership, cursor.position) = (Ownership::Wanted { previous: 0 }, None);
        }
    }

    /// Whether a request is under way that takes the cursor.
    pub(crate) fn is_taking_cursor(&self) -> bool {
        let is_taking = |cursor: &CursorState| cursor.take_request.is_some() || cursor.set_request.is_some();
        self.cursor.as_ref().is_some_and(is_taking)
    }

    /// Has a cursor that is not in `log` moved to the first record of the channel, which was created again. By default that is an
    /// error. The deletion of the old channel is then reported to `events`.
    pub(crate) fn expect_log(&mut self, log: LogId, events: Option<Events>) {
        if let Some(cursor) = &mut self.cursor {
            (cursor.log, cursor.report_deletion) = (Some(log), events);
        }
    }

    /// Whether somebody else moved the cursor, so that reading begins elsewhere.
    pub(crate) fn was_moved(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.was_moved && !cursor.is_taken())
    }

    /// Whether a commit has no outcome yet.
    pub(crate) fn is_committing(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.commit.is_some())
    }

    /// Returns true if a commit waits for a free stream, a connection or its cursor.
    pub(crate) fn has_unsent_commit(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.commit.is_some() && cursor.commit_request.is_none())
    }

    /// Moves the cursor to `position`; [`take_outcome`](Self::take_outcome) says when it is done. Replaces a commit that has
    /// no outcome yet.
    pub(crate) fn commit(&mut self, position: Positions, reconnect: &mut Reconnect) {
        let name = self.name().clone();
        let reached = self.position();
        let Some(cursor) = &mut self.cursor else { return };
        cursor.commit_request = None;
        let is_outdated = match (position.only(), reached) {
            _ if !cursor.was_moved => false,
            _ if !cursor.is_taken() => true,
            (Some(position), Some(reached)) => position.offset > reached.offset,
            _ => true,
        };
        if is_outdated {
            let text = "the cursor was moved by somebody else; records read before that cannot be committed";
            cursor.commit = None;
            cursor.outcome = Some(Err(Error::new(ErrorKind::CursorMoved, text).of(name)));
            return;
        }
        if position.is_empty() {
            let error = Error::new(ErrorKind::Config, "the position to commit is empty").of(name);
            cursor.outcome = Some(Err(error));
            return;
        }
        if cursor.trails {
            let outcome = match position.only() {
                None => {
                    Some(Err(Error::new(ErrorKind::OtherLog, "the position is in several logs").of(name)))
                }
                position if cursor.commit.is_none() && cursor.position == position => {
                    cursor.repeats = (cursor.repeats + 1) % REPEATS_PER_SET;
                    (cursor.repeats > 0).then_some(Ok(()))
                }
                Some(_) => None,
            };
            if outcome.is_some() {
                (cursor.commit, cursor.outcome) = (None, outcome);
                return;
            }
        }
        (cursor.commit, cursor.outcome) = (Some(position), None);
        reconnect.wake_up();
        self.send_commit(reconnect);
    }

    /// The outcome of the last [`commit`](Self::commit), once.
    pub(crate) fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        match &mut self.cursor {
            Some(cursor) => cursor.outcome.take(),
            None => {
                let text = "this receiver has no cursor to commit to";
                Some(Err(Error::new(ErrorKind::Config, text).of(self.name())))
            }
        }
    }

    fn cursor_key(&self, cursor: &CursorName) -> CursorKey {
        CursorKey { channel: self.name().clone(), cursor: cursor.clone() }
    }

    pub(super) fn send_take(&mut self, reconnect: &mut Reconnect) {
        let is_wanted = |cursor: &&CursorState| !self.is_paused || cursor.commit.is_some();
        let Some(cursor) = self.cursor.as_ref().filter(is_wanted) else { return };
        let Ownership::Wanted { previous } = cursor.ownership else { return };
        // Its reply takes the cursor. The node may handle two such requests in any order, and the later one would supersede the other.
        if cursor.set_request.is_some() {
            return;
        }
        let (key, start, wait) = (self.cursor_key(&cursor.name), cursor.start, self.wait);
        let start = reconnect.start_before_wait(start);
        let take = CursorTake { key, start, make: previous == 0, wait, mine: previous };
        tracing::debug!(channel = %take.key.channel, cursor = %take.key.cursor, previous, "CURSOR_TAKE");
        let connection = reconnect.ready_connection();
        let request = connection.and_then(|connection| connection.request(Request::CursorTake(take)).ok());
        if let Some(cursor) = &mut self.cursor {
            cursor.take_request = request;
        }
    }

    /// Moves the cursor to the channel's first record.
    fn send_set(&mut self, reconnect: &mut Reconnect) {
        let Some(cursor) = &self.cursor else { return };
        let set = CursorSet { key: self.cursor_key(&cursor.name), start: Start::ZERO, make: false };
        tracing::debug!(channel = %set.key.channel, cursor = %set.key.cursor, "CURSOR_SET");
        let connection = reconnect.connection();
        let request = connection.and_then(|connection| connection.request(Request::CursorSet(set)).ok());
        if let Some(cursor) = &mut self.cursor {
            cursor.set_request = request;
        }
    }

    /// Sends the commit that has no outcome yet, unless that was done on this connection.
    pub(crate) fn send_commit(&mut self, reconnect: &mut Reconnect) {
        if self.is_paused && self.needs_cursor() && !self.is_taking_cursor() {
            return self.send_take(reconnect); // the commit follows
        }
        let Some(cursor) = &self.cursor else { return };
        let (Some(position), None) = (&cursor.commit, cursor.commit_request) else { return };
        let key = self.cursor_key(&cursor.name);
        let request = match (cursor.ownership, position.only()) {
            (_, Some(position)) if cursor.trails && cursor.is_taken() => {
                Request::CursorSet(CursorSet { key, start: Start::Resume(position), make: true })
            }
            (Ownership::Taken { generation }, _) => {
                Request::CursorCommit(CursorCommit { key, generation, position: position.clone() })
            }
            _ => return,
        };
        let request = reconnect.ready_connection().and_then(|connection| connection.request(request).ok());
        if let Some(cursor) = &mut self.cursor {
            cursor.commit_request = request;
        }
    }

    /// Whether `id` is the stream of a request about the cursor.
    pub(crate) fn is_cursor_request(&self, id: StreamId) -> bool {
        let is_request = |cursor: &CursorState| {
            [cursor.take_request, cursor.set_request, cursor.commit_request].contains(&Some(id))
        };
        self.cursor.as_ref().is_some_and(is_request)
    }

    pub(super) fn on_cursor_reply(
        &mut self,
        id: StreamId,
        info: &CursorInfo,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<(), StreamFailure> {
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        if cursor.commit_request == Some(id) {
            (cursor.commit_request, cursor.commit, cursor.outcome) = (None, None, Some(Ok(())));
            cursor.position = info.position.only();
            let offset = info.position.only().map_or(0, |position| position.offset.0);
            tracing::debug!(channel = %self.name(), offset, "the cursor is committed");
            return Ok(());
        }
        if cursor.set_request == Some(id) {
            (cursor.set_request, cursor.is_set) = (None, true);
            self.send_take(reconnect);
            return self.expect_request();
        }
        if cursor.take_request != Some(id) {
            return Ok(());
        }
        cursor.take_request = None;
        if let (Some(log), Some(position)) = (cursor.log, info.position.only())
            && position.log != log
            && !cursor.is_set
        {
            if let Some(events) = cursor.report_deletion.take() {
                events.push(Event::Recreated { channel: self.name().clone() });
            }
            self.send_set(reconnect);
            return self.expect_request();
        }
        (cursor.log, cursor.position) = (None, info.position.only());
        cursor.ownership = Ownership::Taken { generation: info.generation };
        let ignores_position = std::mem::take(&mut cursor.ignores_position);
        reconnect.mark_useful(now);
        tracing::debug!(channel = %self.name(), generation = info.generation, at = ?info.position, "the cursor is taken");
        if info.position.len() > 1 {
            let text = "the cursor covers several logs, which this version cannot read as one";
            return Err(StreamFailure::Final(Error::new(ErrorKind::Protocol, text).of(self.name())));
        }
        if !ignores_position && !self.is_over() {
            self.receiver.reset_to(info.position.only().map_or(Start::ZERO, Start::Resume));
        }
        self.begin(reconnect);
        if self.is_reading() { self.expect_request() } else { Ok(()) }
    }

    /// Fails if the next request could not be sent.
    fn expect_request(&mut self) -> Result<(), StreamFailure> {
        if self.has_begun() || self.is_paused {
            return Ok(());
        }
        let text = "too many streams are open on the connection";
        Err(self.retry_later(Error::new(ErrorKind::Busy, text).of(self.name())))
    }

    pub(super) fn on_cursor_error(
        &mut self,
        id: StreamId,
        error: &ErrorFrame,
        reconnect: &mut Reconnect,
    ) -> Result<(), StreamFailure> {
        let why = Error::refusal(error.code, error.at, &error.text, self.name());
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        if cursor.take_request == Some(id) || cursor.set_request == Some(id) {
            (cursor.take_request, cursor.set_request) = (None, None);
            let is_retryable = self.receiver.is_retryable(error);
            return Err(if is_retryable { self.retry_later(why) } else { StreamFailure::Final(why) });
        }
        cursor.commit_request = None;
        match error.code {
            // A node that is stopping did not commit: the commit is sent again on the next connection.
            ErrorCode::GOING_AWAY => {}
            ErrorCode::CURSOR_MOVED => {
                cursor.abort_commit(&why);
                self.take_again(reconnect);
                return self.expect_request();
            }
            ErrorCode::CURSOR_TAKEN => {
                cursor.abort_commit(&why);
                self.receiver.discard_unread(reconnect);
                return Err(StreamFailure::Final(why));
            }
            _ => cursor.abort_commit(&why),
        }
        Ok(())
    }

    /// Somebody else moved the cursor: discards what was received, and reads from the cursor's new position.
    fn take_again(&mut self, reconnect: &mut Reconnect) {
        let Some(cursor) = &mut self.cursor else { return };
        if let Ownership::Taken { generation } = cursor.ownership {
            cursor.ownership = Ownership::Wanted { previous: generation };
        }
        (cursor.was_moved, cursor.position) = (true, None);
        // Also after the end: there may be more to read from the new position.
        self.read_again();
        self.receiver.discard_unread(reconnect);
        self.receiver.forget_position();
        self.send_take(reconnect);
    }
}
