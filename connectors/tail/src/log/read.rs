//! Turns a generation into steps: its records, and the checkpoints between them.

use std::io;

use netchan_formats::encoding::Kind;
use netchan_formats::{Chunk, Split};
use netchan_proto::Timestamp;

use super::{Context, Log, Progress, Sender};
use crate::disk::{SECOND, Time, between};
use crate::event::{ErrorKind, EventKind};
use crate::fs::reader::{Item, Pass, Reader};
use crate::ledger::note::{Neighbour, Note, Relation};
use crate::ledger::{Ahead, Attempt, End, Location, Position, Rest, State};
use crate::mark::hash_of_split;
use crate::names;
use crate::plan::schedule::{Action, LINE_TIME};
use crate::step::{Begin, Checkpoint, Records, Step};

/// The bytes and the time after which a note is due. A run after a kill reads that much again.
const NOTE_BYTES: u64 = 4 << 20;
const NOTE_INTERVAL: Time = SECOND;

/// Checkpoints of one log that may wait to be acknowledged.
const MAX_UNACKNOWLEDGED: u64 = 1024;

/// Bytes that are searched for the last event time, or for a first line of a record: more than a stack trace has.
const CONTEXT: usize = 64 << 10;

/// The state of the current stretch.
pub(super) struct Reading {
    pub(super) reader: Reader,
    pub(super) pass: Option<Pass>,
    /// The offset and the time of the last note. `None` if the next record needs one.
    noted: Option<(u64, Time)>,
    /// Its last line was sent without an end. If that grows, another stretch may begin before it.
    is_spent: bool,
}

impl Log {
    /// Does a bounded amount of work.
    pub(crate) fn step(&mut self, cx: &mut Context) -> Result<Progress, ErrorKind> {
        match self.try_step(cx) {
            Err(ErrorKind::Io(error))
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) =>
            {
                self.stop_reading(cx);
                // The file may have been overwritten within one tick of the clock.
                let head = self.ledger.generations.last_mut().filter(|last| last.location == Location::Head);
                head.into_iter().for_each(|head| head.version.changed = 0);
                self.sight.is_stale = true;
                Ok(Progress::Waiting)
            }
            progress => progress,
        }
    }

    fn try_step(&mut self, cx: &mut Context) -> Result<Progress, ErrorKind> {
        if self.issued - self.acknowledged >= MAX_UNACKNOWLEDGED {
            return Ok(Progress::Blocked);
        }
        if self.reading.as_ref().is_some_and(|reading| reading.pass.is_some()) {
            return self.read_on(cx).map(|()| Progress::Busy);
        }
        match self.next_action(&cx.options) {
            _ if self.sight.is_stale => Ok(Progress::Waiting),
            Action::Read(..) | Action::Finish(..) if self.sender != Sender::Open => {
                self.ask(cx);
                Ok(Progress::Blocked)
            }
            Action::Read(at, end) => self.read(cx, at, end),
            Action::Finish(..) if !self.is_settled() => Ok(Progress::Blocked),
            Action::Finish(at, next) => self.finish(cx, at, next),
            action @ (Action::Wait | Action::Idle) => self.idle(cx, action == Action::Wait),
        }
    }

    /// Has the reader be in a generation. Returns false while the last stretch is not acknowledged.
    pub(super) fn turn_to(&mut self, cx: &mut Context, at: usize) -> Result<bool, ErrorKind> {
        let is_current = self.ledger.current() == Some(at);
        if is_current && self.reading.as_ref().is_some_and(|reading| !reading.is_spent) {
            let content = self.content(cx, at)?;
            self.reading.iter_mut().for_each(|reading| reading.reader.content = content.clone());
            return Ok(true);
        }
        if !self.is_settled() {
            return Ok(false);
        }
        self.reading = None;
        let (content, is_resumed) = (self.content(cx, at)?, is_current && self.is_ahead());
        let it = &mut self.ledger.generations[at];
        if !content.has(&it.sent.mark) {
            if content.has(&it.seen) {
                it.distrust_file();
            }
            return Err(io::Error::from(io::ErrorKind::NotFound).into());
        }
        let ahead = Ahead { first_len: it.ahead.first_len.map(|len| len.min(it.unsent())), ..it.ahead };
        let (mut reader, passed) =
            (Reader::new(content, &it.sent, ahead)?, u64::from(ahead.first_len.is_some()));
        if !is_resumed && ahead.records > passed {
            reader.skip(&cx.options, ahead.records - passed)?;
        }
        let is_resumed = is_resumed && ahead.records > passed;
        let (line, mut has_jumped) = (reader.line, it.sent.is_adopted);
        if !is_resumed && !cx.options.seals && reader.pass_line_end(&cx.options, it.seen.len)? {
            let is_read_again = reader.go_back(&cx.options)?;
            cx.report(&it.path, EventKind::Regrown { line, is_read_again });
            has_jumped |= is_read_again;
        }
        let (table, before) = (reader.table(&cx.options)?, reader.content.before(reader.ends.len, CONTEXT)?);
        let mut sequence = self.ledger.sequence + passed;
        if !is_resumed {
            sequence = self.count.unwrap_or(0);
            it.ahead = Ahead::default();
            (it.sent.mark, it.sent.line, it.sent.split) =
                (reader.ends.mark(), reader.line, hash_of_split(&cx.options.split));
            let is_same_stretch = is_current
                && !has_jumped
                && self.ledger.stretches.last().is_some_and(|last| last.id == it.version.id);
            self.ledger.sequence = sequence;
            if !is_same_stretch {
                self.ledger.begin_stretch(at);
                self.set_changed();
            }
        }
        self.save(cx);

        let (it, loss) =
            (&self.ledger.generations[at], self.ledger.loss.filter(|loss| Some(loss.sequence) >= self.count));
        let sent_until =
            loss.map_or((it.sent.line > 0).then_some(it.sent.written), |loss| loss.since).map(Timestamp);
        let (log, file) = (self.name().to_owned(), it.path.clone());
        let begin = Begin {
            log,
            file,
            line: reader.line,
            sequence,
            table,
            before,
            is_after_loss: loss.is_some(),
            sent_until,
        };
        self.push(cx, Step::Begin(Box::new(begin)));
        self.reading = Some(Box::new(Reading { reader, pass: None, noted: None, is_spent: false }));
        Ok(true)
    }

    pub(super) fn read(&mut self, cx: &mut Context, at: usize, end: End) -> Result<Progress, ErrorKind> {
        if cx.options.split == Split::Whole && self.ledger.generations[at].sent.mark.len > 0 {
            return Err(ErrorKind::Grown);
        }
        let (true, Some(reading)) = (self.turn_to(cx, at)?, &mut self.reading) else {
            return Ok(Progress::Blocked);
        };
        let (it, reader) = (&self.ledger.generations[at], &mut reading.reader);
        let is_at_start = reader.ends.len == 0;
        if let hole @ 1.. = reader.pass_hole(&cx.options, it.seen.len)? {
            cx.report(&it.path, EventKind::Hole(hole));
        }
        reader.pass_line_end(&cx.options, it.seen.len)?;
        reading.pass = Some(reader.begin_pass(&cx.options, it.seen, end)?);
        if is_at_start || cx.options.split.is_multiline() && reader.ends.len < CONTEXT as u64 {
            let start = reader.content.before(it.seen.len.min(CONTEXT as u64), CONTEXT)?;
            let kind = Kind::of(&start)
                .filter(|_| cx.options.split.is_text())
                .map(|kind| EventKind::NoText(kind.advice()));
            kind.into_iter()
                .chain(cx.options.split.unmatched(&start).map(EventKind::Format))
                .for_each(|kind| self.report_once(cx, kind));
        }
        self.save_if_due(cx);
        Ok(Progress::Busy)
    }

    fn read_on(&mut self, cx: &mut Context) -> Result<(), ErrorKind> {
        let (Some(at), Some(Reading { reader, pass: Some(pass), .. })) =
            (self.ledger.current(), self.reading.as_deref_mut())
        else {
            self.reading = None;
            return Ok(());
        };
        match reader.next(pass, &cx.options)? {
            Item::Records(chunk) => {
                let len = chunk.is_open().then_some(chunk.bytes().len() as u64);
                self.send(cx, at, chunk, len);
            }
            Item::Excess(bytes) => self.push(cx, Step::Excess(bytes)),
            Item::TooLong(error) => {
                self.push(cx, Step::TooLong(error));
                self.checkpoint(cx, !cx.options.seals, None);
                if let Some((_, Step::Checkpoint(checkpoint))) = cx.steps.back_mut() {
                    checkpoint.is_after_loss = true;
                }
            }
            Item::End(rest) => {
                let it = &mut self.ledger.generations[at];
                it.attempt = Some(Attempt { len: pass.until.len, end: pass.end, rest });
                if rest.is_none() && reader.line > 0 && pass.until == it.seen {
                    // Lines that are appended from now on are new.
                    it.repeats_until = it.repeats_until.min(reader.line);
                }
                self.stop_reading(cx);
            }
        }
        Ok(())
    }

    /// Hands over records. `len` is the part that the only one has in this file, if a later run could not tell.
    pub(super) fn send(&mut self, cx: &mut Context, at: usize, chunk: Chunk, len: Option<u64>) {
        if len.is_some() || self.is_note_due(cx) {
            self.checkpoint(cx, true, len);
        }
        let note = self.note(cx, None);
        let is_marked = cx.options.table.is_some() || names::is_json(&self.ledger.path);
        let Some(reading) = &mut self.reading else { return };
        let start = note.map(|note| Box::new((note, reading.reader.ends.clone())));
        reading.reader.advance(&chunk, len);
        reading.noted.take_if(|_| len.is_some());
        reading.is_spent = chunk.is_unterminated();
        let repeats_until = if is_marked { self.ledger.generations[at].repeats_until } else { 0 };
        self.push(cx, Step::Records(Records { chunk, repeats_until, start }));
    }

    fn is_note_due(&self, cx: &Context) -> bool {
        self.reading.as_ref().is_some_and(|reading| {
            let is_far_back = |(offset, time)| {
                reading.reader.ends.len - offset >= NOTE_BYTES
                    || between(cx.disk.now(), time) >= NOTE_INTERVAL
            };
            reading.noted.is_none_or(is_far_back)
        })
    }

    /// Returns true if the channel's note should be moved to the reader, though no record follows.
    pub(super) fn is_note_behind(&self, cx: &Context) -> bool {
        !cx.options.seals
            && self
                .reading
                .as_ref()
                .is_some_and(|it| it.noted.is_none_or(|(offset, _)| offset != it.reader.ends.len))
    }

    /// Returns the note for the reader's position, without its sequence number.
    fn note(&self, cx: &Context, record_len: Option<u64>) -> Option<Note> {
        let (at, reader) = (self.ledger.current()?, &self.reading.as_ref()?.reader);
        let (it, mark) = (&self.ledger.generations[at], reader.ends.mark());
        let neighbour = self.ledger.neighbour(at).map(|other| match other.relation {
            Relation::Joined if mark.len >= it.seen.len => Neighbour { relation: Relation::Newer, ..other },
            _ => other,
        });
        let position = Position {
            mark,
            line: reader.line,
            written: it.written,
            split: hash_of_split(&cx.options.split),
            is_adopted: false,
        };
        let seen = if mark.len == 0 { it.seen } else { mark };
        Some(Note {
            sequence: 0,
            id: self.ledger.stretches.last()?.id,
            position,
            seen,
            record_len,
            neighbour,
        })
    }

    pub(super) fn checkpoint(&mut self, cx: &mut Context, is_noted: bool, record_len: Option<u64>) {
        let (Some(note), Some(reading)) = (self.note(cx, record_len), &mut self.reading) else { return };
        if is_noted {
            (reading.noted, self.needs_note) = (Some((note.position.mark.len, cx.disk.now())), false);
        }
        self.issued += 1;
        let checkpoint =
            Checkpoint { log: self.key, serial: self.issued, note, is_noted, is_after_loss: false };
        self.push(cx, Step::Checkpoint(Box::new(checkpoint)));
    }

    /// Ends a pass. The log is settled when that is acknowledged.
    pub(crate) fn stop_reading(&mut self, cx: &mut Context) {
        if self.reading.as_mut().and_then(|reading| reading.pass.take()).is_some() {
            let is_due = !self.has_caught_up || !cx.options.follows || self.is_note_due(cx);
            self.checkpoint(cx, is_due && self.is_note_behind(cx), None);
        }
    }

    /// The reader keeps its file open too.
    pub(super) fn drop_unused_reader(&mut self) {
        if self.is_settled() && self.ledger.current().is_none_or(|at| !self.ledger.generations[at].has_file) {
            self.reading = None;
        }
    }

    /// There is nothing to read.
    fn idle(&mut self, cx: &mut Context, is_timed: bool) -> Result<Progress, ErrorKind> {
        self.has_caught_up = true;
        if self.is_note_behind(cx) && self.is_note_due(cx) {
            self.checkpoint(cx, true, None);
        }
        if !self.is_settled() {
            return Ok(Progress::Blocked);
        }
        let progress = if is_timed || self.is_note_behind(cx) { Progress::Waiting } else { Progress::Idle };
        let Some(at) = self.ledger.generations.iter().position(|it| it.state == State::Pending) else {
            return Ok(progress);
        };
        let (is_ahead, it) = (self.is_ahead(), &mut self.ledger.generations[at]);
        let is_quiet = between(cx.disk.now(), it.quiet_since) >= LINE_TIME;
        match it.rest() {
            _ if !it.has_file => {
                let is_gone = it.unsent() > 0 && !cx.disk.exists(&self.ledger.path);
                if is_gone && !std::mem::replace(&mut it.is_reported, true) {
                    cx.report(&self.ledger.path, EventKind::Gone(it.unsent()));
                    self.set_progress(at);
                }
            }
            None if is_ahead && !cx.options.follows && it.location == Location::Head => {
                return Err(ErrorKind::Changed);
            }
            Some(rest @ (Rest::Delimiter | Rest::Quote))
                if is_quiet && (!cx.options.is_complete || rest == Rest::Quote)
                    || !cx.options.follows && !is_timed =>
            {
                let open_row = (rest == Rest::Quote).then_some(it.sent.line + 1);
                self.report_once(cx, EventKind::Unfinished { open_row });
            }
            _ if self.needs_note
                && !cx.options.seals
                && self.sender == Sender::Open
                && it.sent.mark.len <= it.seen.len =>
            {
                self.turn_to(cx, at)?;
                self.checkpoint(cx, true, None);
                self.reading = None;
                return Ok(Progress::Busy);
            }
            _ => {}
        }
        Ok(progress)
    }
}
