//! Chooses the generation of a log that is read next, and how much of its end.

use netchan_formats::Split;

use crate::disk::{MILLISECOND, MINUTE, SECOND, Time, between};
use crate::ledger::{End, Generation, Kind, Ledger, Location, Obstacle, Rest, State};
use crate::options::Options;

/// The time for which a new file must have had content before the old one is left: other writers may still have that open.
const REOPEN_TIME: Time = 250 * MILLISECOND;

/// The time that a writer has to finish a line, to close a quote, and to add a line to a record.
pub(crate) const LINE_TIME: Time = 5 * SECOND;
const QUOTE_TIME: Time = MINUTE;
pub(crate) const RECORD_TIME: Time = SECOND;

/// Generations are given by their indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read(usize, End),
    /// End the first generation, and go on with the second.
    Finish(usize, Option<usize>),
    /// Time alone will give something to do.
    Wait,
    /// Only a change of the files will.
    Idle,
}

#[derive(Clone, Copy)]
pub(crate) struct Schedule<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(crate) options: &'a Options,
    /// The time of the last scan.
    pub(crate) now: Time,
    /// The last record needs no delimiter.
    pub(crate) is_complete: bool,
    /// The channel has records after the position in the current generation. No other may come before these are passed.
    pub(crate) is_ahead: bool,
}

impl Schedule<'_> {
    pub(crate) fn next(&self) -> Action {
        let generations = &self.ledger.generations;
        if let Some(at) = self.ledger.current().filter(|at| self.is_ahead && self.has_more(*at, End::Nothing))
        {
            return Action::Read(at, End::Nothing);
        }
        let action = generations
            .iter()
            .position(|it| it.state == State::Pending)
            .map_or(Action::Idle, |at| self.pending(at));
        let has_late_lines =
            |at: &usize| generations[*at].state != State::Pending && self.has_more(*at, End::Record);
        match action {
            Action::Wait | Action::Idle if !self.is_ahead => {
                (0..generations.len()).find(has_late_lines).map_or(action, |at| Action::Read(at, End::Record))
            }
            action => action,
        }
    }

    /// Returns true if no further record is due, now or later, unless the files change.
    pub(crate) fn is_exhausted(&self) -> bool {
        let unfinished = self.ledger.generations.iter().skip_while(|it| it.state != State::Pending);
        match self.next() {
            Action::Read(..) | Action::Finish(..) => false,
            // For the open line of the newest file, time brings only a notice.
            Action::Wait => {
                !self.is_complete
                    && !self.options.split.is_multiline()
                    && unfinished.skip(1).all(Generation::is_blank)
            }
            Action::Idle => true,
        }
    }

    /// Returns true if reading a generation may give records.
    fn has_more(&self, at: usize, end: End) -> bool {
        let it = &self.ledger.generations[at];
        let is_readable = it
            .obstacle
            .as_ref()
            .is_none_or(|why| matches!(why, Obstacle::Damaged(_)) && it.sent.mark.len > 0);
        let is_empty_record =
            self.options.split == Split::Whole && it.state == State::Pending && it.sent.line == 0;
        let is_untried =
            it.attempt.is_none_or(|last| last.len != it.seen.len || last.rest.is_some() && last.end < end);
        it.has_file && is_readable && (it.unsent() > 0 || is_empty_record) && is_untried
    }

    /// Decides about the oldest unfinished generation.
    fn pending(&self, at: usize) -> Action {
        let (generations, follows) = (&self.ledger.generations, self.options.follows);
        let (it, mut later) = (&generations[at], at + 1..generations.len());
        let next = later.clone().find(|next| !generations[*next].is_blank());
        let end = if next.is_some() || it.obstacle.is_some() { End::Nothing } else { self.end(it) };
        if self.has_more(at, end) {
            return Action::Read(at, end);
        }
        if it.obstacle.is_some() || it.location == Location::Unseen {
            return Action::Finish(at, next.or(later.next()));
        }
        if !it.has_file {
            // An export is empty for a moment while it is written anew.
            let next =
                next.or(later.next().filter(|_| !follows || !self.options.is_export(&self.ledger.path)));
            return if next.is_some() { Action::Finish(at, next) } else { Action::Idle };
        }
        let has_open_line = it.rest().is_some_and(|rest| rest != Rest::NextRecord);
        let Some(next) = next else {
            let is_timed = follows && (self.is_complete || between(self.now, it.quiet_since) < LINE_TIME);
            return if it.rest() == Some(Rest::NextRecord) || has_open_line && is_timed {
                Action::Wait
            } else {
                Action::Idle
            };
        };
        let pause = if has_open_line && follows { LINE_TIME } else { REOPEN_TIME };
        let may_grow =
            !it.is_copied && generations[next].location == Location::Head && (follows || has_open_line);
        if may_grow && between(self.now, generations[next].filled_since) < pause {
            Action::Wait
        } else {
            Action::Finish(at, Some(next))
        }
    }

    /// Returns the part of the open record of the newest generation that is due.
    fn end(&self, it: &Generation) -> End {
        let (options, quiet) = (self.options, between(self.now, it.quiet_since));
        let pause = match it.rest() {
            _ if !options.follows => 0,
            // A program that takes an export away holds it to be complete.
            _ if it.location != Location::Head && options.is_export(&self.ledger.path) => REOPEN_TIME,
            Some(Rest::Delimiter | Rest::NextRecord) => LINE_TIME,
            Some(Rest::Quote) | None => QUOTE_TIME,
        };
        // The cut-off line of an old rotation would end the run if it is invalid.
        let is_old_rotation = self.ledger.kind == Kind::Added
            && (quiet >= LINE_TIME || it.version.size != it.seen.len)
            && (options.skips_invalid || !options.needs_utf8);
        match quiet {
            _ if self.is_complete && quiet >= pause || is_old_rotation || options.split == Split::Whole => {
                End::All
            }
            _ if !options.split.is_multiline() => End::Nothing,
            LINE_TIME.. if !self.is_complete => End::Lines,
            RECORD_TIME.. => End::Record,
            _ => End::Nothing,
        }
    }
}
