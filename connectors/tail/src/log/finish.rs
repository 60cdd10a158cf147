//! Ends a generation: sends its open record, and reports an edit or a loss.

use std::io::{self, BufRead, BufReader, Read};

use netchan_proto::Timestamp;

use super::{Context, Duty, Log, Progress};
use crate::disk::{Time, between};
use crate::event::{ErrorKind, EventKind};
use crate::fs::reader::Joint;
use crate::ledger::{End, Generation, Location, Loss, Obstacle, Position, Rest, State};
use crate::mark::WINDOW;
use crate::names::name;
use crate::plan::ending::{Ending, Shared, Succession, hash_of_row};
use crate::plan::schedule::{LINE_TIME, RECORD_TIME};

impl Log {
    /// The log must be settled.
    pub(super) fn finish(
        &mut self,
        cx: &mut Context,
        at: usize,
        next: Option<usize>,
    ) -> Result<Progress, ErrorKind> {
        let old = &self.ledger.generations[at];
        let (None, Some(next)) = (&old.obstacle, next) else {
            self.finish_unreadable(cx, at);
            return Ok(Progress::Busy);
        };
        if self.is_continued_by(cx, at, next)? {
            self.merge(cx, at, next);
            return Ok(Progress::Busy);
        }
        let has_rest = old.has_file && old.unsent() > 0 && old.rest().is_some();
        let ending = match has_rest {
            true if self.is_rest_kept_by(cx, at, next)? => Ending::Rewritten,
            true => return self.send_rest(cx, at, next),
            false => self.ending(cx, at, next)?,
        };
        let (log, after) = (&self.ledger.path, &self.ledger.generations[next]);
        let before = if after.has_file { after.path.clone() } else { log.clone() };
        let is_end_known = old.location != Location::Head || old.is_blank();
        match ending {
            Ending::Complete => {}
            Ending::OutOfSight => cx.report(log, EventKind::MayMiss(old.path.clone())),
            Ending::Replaced => cx.report(log, EventKind::Replaced),
            Ending::Rewritten => cx.report(log, EventKind::Rewritten(old.sent_lines())),
            Ending::Refused if self.terms.duty == Duty::Send => return Err(ErrorKind::Changed),
            Ending::Refused | Ending::Lost => {
                let since = self.lose(at).map(Timestamp);
                let after = self.ledger.generations[..=at]
                    .iter()
                    .rfind(|it| it.is_in_place() && !it.is_aside)
                    .map(|it| it.path.clone());
                cx.report(&self.ledger.path, EventKind::Lost { since, after, before });
            }
        }
        let is_unsent = self.count == Some(0)
            && self.ledger.generations[..=at].iter().all(|it| it.repeats_until == 0 && !it.sent.is_adopted);
        let (earlier, later) = self.ledger.generations.split_at_mut(next);
        let (old, after) = (&mut earlier[at], &mut later[0]);
        // After a restore, a record that a rotation has split may be joined in another way than before.
        if after.state.is_followed() && after.sent_lines() == 0 && !old.is_blank() {
            let is_sent = old.unsent() <= old.ahead.first_len.unwrap_or(0) && old.sent_lines() > 0;
            after.read_from(Position {
                mark: old.joined.filter(|_| is_sent).unwrap_or_default(),
                ..after.sent
            });
        }
        if is_unsent {
            after.repeats_until = 0;
        }
        if ending == Ending::Refused {
            // An error would keep all later runs from the link's present target too.
            after.state = State::Passed;
        }
        old.state =
            if is_end_known && ending != Ending::Lost && !has_rest { State::Done } else { State::Lost };
        self.needs_note |= old.state == State::Lost;
        self.end_stretch(at);
        Ok(Progress::Busy)
    }

    fn end_stretch(&mut self, at: usize) {
        if self.ledger.current() == Some(at) {
            self.reading = None;
        }
        self.set_changed();
    }

    /// Has the next record tell of a loss in a generation. Returns the time of the last line before.
    fn lose(&mut self, at: usize) -> Option<Time> {
        let last = self.ledger.generations[..=at].iter().rfind(|it| it.sent_lines() > 0);
        let (sequence, since) =
            (self.count.unwrap_or(0), last.map(|it| it.sent.written).filter(|time| *time > 0));
        self.ledger.loss =
            self.ledger.loss.filter(|untold| untold.sequence >= sequence).or(Some(Loss { sequence, since }));
        self.has_lost = true;
        since
    }

    fn finish_unreadable(&mut self, cx: &mut Context, at: usize) {
        let old = &mut self.ledger.generations[at];
        old.state = State::Done;
        if let Some(why) = old.obstacle.as_ref().filter(|_| has_hidden_lines(old)) {
            cx.report(&old.path, EventKind::Damaged(why.text()));
            old.state = State::Lost;
            self.lose(at);
        }
        self.end_stretch(at);
    }

    /// Returns a rotated file that the user can unpack or restore, and before which a run that does not follow therefore ends.
    pub(crate) fn blocking_file(&self) -> Option<(&Generation, &Obstacle)> {
        let pending = self
            .ledger
            .generations
            .iter()
            .filter(|it| it.state == State::Pending && it.has_file && has_hidden_lines(it));
        let mut unreadable = pending.filter_map(|it| Some((it, it.obstacle.as_ref()?)));
        unreadable.find(|(it, why)| matches!(why, Obstacle::Packed(_)) || it.sent.mark.len > 0)
    }

    /// Returns true if only the unsent part of the log was edited, as when an invalid line is corrected. A header alone proves nothing.
    fn is_continued_by(&self, cx: &Context, at: usize, next: usize) -> io::Result<bool> {
        let (old, new) = (&self.ledger.generations[at], &self.ledger.generations[next]);
        let is_replaced = matches!(old.location, Location::Head | Location::Held)
            && next == at + 1
            && new.was_head
            && new.has_file
            && new.sent.mark.len == 0;
        if !is_replaced
            || old.unsent() == 0
            || old.sent.line <= u64::from(cx.options.is_table(&self.ledger.path) || old.ahead.records > 0)
        {
            return Ok(false);
        }
        // With its whole mark it has another checksum, or follows a truncation that was seen.
        let content = self.content(cx, next)?;
        Ok(content.has(&old.sent.mark) && !content.has(&old.seen))
    }

    fn merge(&mut self, cx: &mut Context, at: usize, next: usize) {
        self.end_stretch(at);
        let Generation { number, sent, ahead, repeats_until, .. } = self.ledger.generations.remove(at);
        let new = &mut self.ledger.generations[next - 1];
        self.held.retain(|held| held.generation != number);
        (new.number, new.sent, new.ahead, new.repeats_until) = (number, sent, ahead, repeats_until);
        if cx.options.follows {
            cx.report(&self.ledger.path, EventKind::Edited(sent.line));
        }
    }

    /// Returns true if an editor has saved the file anew, with its unfinished last line.
    fn is_rest_kept_by(&self, cx: &Context, at: usize, next: usize) -> io::Result<bool> {
        let (old, new) = (&self.ledger.generations[at], &self.ledger.generations[next]);
        if old.location != Location::Held
            || old.rest() == Some(Rest::NextRecord)
            || !new.was_head
            || !new.has_file
        {
            return Ok(false);
        }
        let newline = self.content(cx, next)?.row_ends(&cx.options)?.newline();
        let rest = [&[newline][..], &self.content(cx, at)?.bytes(old.sent.mark.len, WINDOW)?].concat();
        Ok(self.shared(cx, at, next)? != Shared::None
            && self.content(cx, next)?.contains(&rest, 0, new.seen.len)?)
    }

    /// Sends the open record, together with its end if a rotation has put that into the next file.
    fn send_rest(&mut self, cx: &mut Context, at: usize, next: usize) -> Result<Progress, ErrorKind> {
        self.turn_to(cx, at)?;
        let (old, new, options) = (&self.ledger.generations[at], &self.ledger.generations[next], &cx.options);
        let (len, is_cut) = (old.unsent(), old.rest() != Some(Rest::NextRecord));
        let end = match between(self.sight.time.unwrap_or_default(), new.quiet_since) {
            _ if new.location != Location::Head || options.is_complete && !options.follows => End::All,
            quiet if !options.split.is_multiline() || quiet < RECORD_TIME => End::Nothing,
            quiet if quiet < LINE_TIME && options.follows => End::Record,
            _ => End::Lines,
        };
        // The writer of a renamed file finishes its line there.
        let may_go_on = (!is_cut || old.is_copied)
            && !old.is_aside
            && new.has_file
            && new.obstacle.is_none()
            && new.sent.line == 0;
        let joint = match self.reading.as_ref().filter(|_| may_go_on) {
            Some(reading) => {
                let content = self.content(cx, next)?;
                let joint = reading.reader.joint(len, (&content, new.seen.len), end, options)?;
                if content.has(&new.seen) { joint } else { Joint::Open }
            }
            None => Joint::None,
        };
        match joint {
            Joint::Open => Ok(Progress::Waiting),
            Joint::None => {
                self.ledger.generations[at].joined.take().inspect(|_| self.set_changed());
                self.read(cx, at, End::All)
            }
            Joint::Record(record, end) => {
                if is_cut {
                    cx.report(&old.path, EventKind::Joined(new.path.clone()));
                }
                self.ledger.generations[at].joined = Some(end);
                self.set_changed();
                self.save(cx);
                self.send(cx, at, record, Some(len));
                self.checkpoint(cx, !cx.options.seals, None);
                Ok(Progress::Busy)
            }
        }
    }

    fn ending(&self, cx: &Context, at: usize, next: usize) -> io::Result<Ending> {
        let (generations, old) = (&self.ledger.generations, &self.ledger.generations[at]);
        let succession = Succession {
            old,
            next: &generations[next],
            was_rotated: generations[at + 1..=next].iter().any(|it| !it.was_head),
            shared: if old.is_in_place() { Shared::SomeOrUnknown } else { self.shared(cx, at, next)? },
            is_export: cx.options.is_export(&self.ledger.path),
            follows: cx.options.follows,
            has_records: (self.count > Some(0) || self.ledger.has_records() || old.sent.is_adopted)
                && old.sent_lines() > 0,
            is_given_up: !cx.options.follows
                && !generations.iter().any(Generation::is_head)
                && !name(&generations[next].path).starts_with(name(&self.ledger.path)),
            is_deleted: old.location == Location::Held
                && (!old.has_file || self.content(cx, at)?.file.stat()?.is_deleted),
        };
        Ok(succession.ending())
    }

    fn shared(&self, cx: &Context, at: usize, next: usize) -> io::Result<Shared> {
        let new = &self.ledger.generations[next];
        let Some(rows) = self.ledger.generations[at].rows.as_ref().filter(|_| new.has_file) else {
            return Ok(Shared::SomeOrUnknown);
        };
        let (mut input, mut missing, mut line) =
            (BufReader::new(self.content(cx, next)?.from(0)?.take(new.seen.len)), rows.clone(), Vec::new());
        let newline = self.content(cx, next)?.row_ends(&cx.options)?.newline();
        while input.by_ref().take(2 * WINDOW as u64).read_until(newline, &mut line)? > 0 {
            let found = hash_of_row(&line);
            missing.retain(|row| Some(*row) != found);
            line.clear();
            // The first half may be a banner that each file has.
            if 2 * missing.len() < rows.len() {
                return Ok(Shared::Most);
            }
        }
        Ok(if missing.len() == rows.len() { Shared::None } else { Shared::SomeOrUnknown })
    }
}

/// Returns false if a generation was sent whole before its file became unreadable.
fn has_hidden_lines(generation: &Generation) -> bool {
    generation.seen.len == 0
        || generation.unsent() > 0
        || matches!(generation.obstacle, Some(Obstacle::Damaged(_)))
}
