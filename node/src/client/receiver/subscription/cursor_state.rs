//! What a subscription knows about its cursor.

use netchan_proto::wire::StreamId;
use netchan_proto::{CursorName, LogId, Position, Positions, Start};

use crate::error::Error;
use crate::event::Events;

/// Whether this receiver has the cursor. The node counts a cursor's takes by generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ownership {
    /// To be taken; `previous` is the generation under which this receiver had it, or 0.
    Wanted { previous: u64 },
    /// Taken, unless another receiver took it since.
    Taken { generation: u64 },
    /// The cursor trails, and reading does not begin there.
    Unneeded,
}

/// A subscription's cursor.
#[derive(Debug)]
pub(super) struct CursorState {
    pub(super) name: CursorName,
    /// Where to create it if it does not exist.
    pub(super) start: Start,
    pub(super) ownership: Ownership,
    /// It only shows the position that the program keeps: commits set it, wherever it is.
    pub(super) trails: bool,
    /// Commits of a trailing cursor that did not move it.
    pub(super) repeats: u8,
    pub(super) take_request: Option<StreamId>,
    /// The channel's log, if the cursor is to move to its first record when it is in another one.
    pub(super) log: Option<LogId>,
    /// The request that moves it there.
    pub(super) set_request: Option<StreamId>,
    /// It was moved on this connection. On the next one, a restored node may have it in the other log again.
    pub(super) is_set: bool,
    /// Where to report that the other log is gone, unless the user knows it.
    pub(super) report_deletion: Option<Events>,
    /// Where it is, as far as this receiver knows.
    pub(super) position: Option<Position>,
    /// The position of the commit that has no outcome yet, and its request on the current connection.
    pub(super) commit: Option<Positions>,
    pub(super) commit_request: Option<StreamId>,
    pub(super) outcome: Option<Result<(), Error>>,
    /// The user sought before the cursor was taken: its position is not used.
    pub(super) ignores_position: bool,
    /// Somebody else moved the cursor: what was read before that must not be committed.
    pub(super) was_moved: bool,
}

impl CursorState {
    pub(super) fn new(name: CursorName, start: Start) -> CursorState {
        CursorState {
            name,
            start,
            ownership: Ownership::Wanted { previous: 0 },
            trails: false,
            repeats: 0,
            take_request: None,
            log: None,
            set_request: None,
            is_set: false,
            report_deletion: None,
            position: None,
            commit: None,
            commit_request: None,
            outcome: None,
            ignores_position: false,
            was_moved: false,
        }
    }

    pub(super) fn is_taken(&self) -> bool {
        !matches!(self.ownership, Ownership::Wanted { .. })
    }

    /// The connection is gone, and its streams with it.
    pub(super) fn forget_requests(&mut self) {
        (self.take_request, self.set_request, self.commit_request) = (None, None, None);
        self.is_set = false;
    }

    /// Fails the commit that has no outcome yet.
    pub(super) fn abort_commit(&mut self, error: &Error) {
        if self.commit.take().is_some() {
            self.outcome = Some(Err(error.clone()));
        }
    }

    /// The user reads from another position.
    pub(super) fn on_seek(&mut self) {
        self.ignores_position = !self.is_taken();
        self.was_moved &= !self.is_taken();
    }
}
