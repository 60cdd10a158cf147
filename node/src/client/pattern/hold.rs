//! The pattern cursor of a receiver with a cursor: it holds the channels that the receiver has not begun, and has its place in the
//! node's list of deletions (spec/32-removal.md).

use std::time::Duration;

use netchan_proto::limits::{HOLD_RENEWAL, SLOT_TIME};
use netchan_proto::wire::{DeletionsPlace, ErrorFrame, FrameType, PatternCursor, Request, StreamId};
use netchan_proto::{CursorName, ErrorCode, Instant};

use super::PatternCore;
use crate::error::Error;

/// The pause after the node could not store it, as on a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Hold {
    /// The request that is under way, with the place in it.
    request: Option<(StreamId, u64)>,
    /// When to send the next one.
    pub(super) due: Option<Instant>,
    /// The place up to which the program has processed the deletions, and the one that the node has confirmed. Both begin at 0.
    processed: u64,
    stored: u64,
    /// The node is too old for it, the token lacks the rights, or no partition is selected.
    is_refused: bool,
}

impl Hold {
    /// For a program that has saved its place itself. Its last run may have ended before it had moved the pattern cursor.
    pub(super) fn resuming_at(place: Option<u64>) -> Hold {
        Hold { processed: place.unwrap_or(0), ..Hold::default() }
    }

    pub(super) fn is_request(&self, id: StreamId) -> bool {
        self.request.is_some_and(|(stream, _)| stream == id)
    }

    pub(super) fn is_asking(&self) -> bool {
        self.request.is_some()
    }

    pub(super) fn forget_request(&mut self) {
        (self.request, self.due) = (None, None);
    }
}

impl PatternCore {
    /// The name of its cursor or its trailing cursor.
    pub(super) fn cursor_name(&self) -> Option<&CursorName> {
        self.options.cursor.as_ref().or(self.trailing_cursor.as_ref())
    }

    fn hold_name(&self) -> Option<&CursorName> {
        if self.hold.is_refused { None } else { self.cursor_name() }
    }

    /// Stores the pattern cursor on a new connection. A restored node so gets its place back too.
    pub(super) fn begin_hold(&mut self, now: Instant) {
        self.hold.is_refused = !self.is_served(FrameType::PATTERN_CURSOR);
        self.renew_hold(now);
        self.commits.awaits_place &= !self.hold.is_refused;
    }

    pub(super) fn is_served(&mut self, kind: FrameType) -> bool {
        self.reconnect.connection().is_some_and(|it| it.peer_serves().types.contains(&kind))
    }

    pub(super) fn renew_hold(&mut self, now: Instant) {
        self.hold.due = None;
        let Some(cursor) = self.hold_name().filter(|_| !self.hold.is_asking()).cloned() else { return };
        let Some(pattern) = self.options.held_pattern() else {
            self.hold.is_refused = true;
            return;
        };
        let place = match self.hold.processed {
            0 => DeletionsPlace::Keep,
            place => DeletionsPlace::After(place),
        };
        let request = PatternCursor::new(pattern, cursor, place);
        let Some(connection) = self.reconnect.ready_connection() else { return };
        match connection.request(Request::PatternCursor(request)) {
            Ok(stream) => self.hold.request = Some((stream, self.hold.processed)),
            Err(_) => self.hold.due = Some(now.plus(SLOT_TIME)),
        }
    }

    /// Returns true if a commit with this place has to move the pattern cursor. Deletions that were not reported cost no sync.
    pub(super) fn moves_place(&self, place: Option<u64>) -> bool {
        let reported = self.reports.last_reported;
        self.hold_name().is_some() && place.is_some_and(|place| place.min(reported) > self.hold.stored)
    }

    /// Moves the pattern cursor forward to `place`.
    pub(super) fn store_place(&mut self, place: u64, now: Instant) {
        self.hold.processed = self.hold.processed.max(place);
        self.reconnect.wake_up();
        self.renew_hold(now);
    }

    /// Handles the node's answer.
    pub(super) fn on_hold_answer(&mut self, refusal: Option<&ErrorFrame>, now: Instant) {
        let Some((_, place)) = self.hold.request.take() else { return };
        match refusal {
            None if place < self.hold.processed => return self.renew_hold(now),
            None => (self.hold.stored, self.hold.due) = (place, Some(now.plus(HOLD_RENEWAL))),
            // It is sent again on the next connection. An owner whose bucket is late keeps this one open.
            Some(error) if error.code == ErrorCode::GOING_AWAY => {
                self.hold.due = Some(now.plus(SLOT_TIME));
                return;
            }
            Some(error) if matches!(error.code, ErrorCode::PERMISSION | ErrorCode::UNSUPPORTED) => {
                tracing::debug!(pattern = %self.options.pattern, why = error.text, "there is no pattern cursor");
                self.hold.is_refused = true;
            }
            Some(error) => {
                self.hold.due = Some(now.plus(RETRY_PAUSE));
                if self.commits.awaits_place {
                    let why = Error::refusal(error.code, error.at, &error.text, &self.options.pattern);
                    self.commits.abort(&why);
                }
            }
        }
        self.commits.awaits_place = false;
        self.advance_commits(now);
    }
}
