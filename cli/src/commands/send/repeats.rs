//! Gives the records of a CSV or JSON Lines file that is sent again the header [`MAY_REPEAT`], also if that takes several runs.

use netchan_formats::RecordBuilder;
use netchan_formats::headers::MAY_REPEAT;

use super::continuing::Begin;
use crate::input::Origin;
use crate::input::follow::{SavedPlace, SentLog, has_json_name};

/// Which records of one source get the header.
pub(super) struct Repeats {
    /// The source's builder, with the header.
    builder: RecordBuilder,
    /// The last line of the current file that gets it: 0 for none, and the greatest number until the end of the file is reached.
    until: u64,
    /// Keeps `until` for the next run.
    saved: Option<SavedPlace>,
    /// The channel has lost lines, or was created again: the log's name, and how many of its lines were sent before, if that is known.
    lost: Option<(String, Option<u64>)>,
}

impl Repeats {
    /// `None` if the records of this source never get the header.
    pub(super) fn new(begin: &Begin, builder: &RecordBuilder, is_csv: bool) -> Option<Repeats> {
        let log = begin.log.as_ref().filter(|log| is_csv || has_json_name(log))?;
        let saved = begin.saved.as_ref().map(SavedPlace::repeat_mark);
        let until = saved.as_ref().and_then(|saved| String::from_utf8(saved.read()?.0).ok()?.parse().ok());
        // After a kill, the place on this machine may be ahead too, by lines that were never sent.
        let may_have_lost = begin.sequence == 0 || begin.sent.as_ref().is_some_and(SentLog::has_lost);
        let last = begin.saved.as_ref().filter(|_| may_have_lost).and_then(SavedPlace::load);
        let lost = last.filter(|last| last.sequence > begin.sequence);
        Some(Repeats {
            lost: lost.map(|last| {
                (log.display().to_string(), last.is_continued_in(log).then(|| last.place.line()))
            }),
            builder: builder.clone().header(MAY_REPEAT, &log.to_string_lossy()),
            until: until.unwrap_or(0),
            saved,
        })
    }

    /// The next records are those of the file `name`, after so many `lines`. The source `has_sent` records before.
    pub(super) fn begin_file(&mut self, name: &str, lines: u64, origin: Origin, has_sent: bool) {
        if let Some((_, sent)) = self.lost.take_if(|(log, _)| log == name) {
            self.set(sent.unwrap_or(if origin == Origin::Rotation { 0 } else { u64::MAX }));
        } else if self.lost.is_some() {
            // It was rotated before the log.
            self.set(u64::MAX);
        } else if lines == 0 && origin != Origin::Same {
            self.set(if origin == Origin::Replacement && has_sent { u64::MAX } else { 0 });
        }
    }

    /// The file has no more than these `lines` now. What is appended later is new.
    pub(super) fn reach_end(&mut self, lines: u64) {
        self.set(self.until.min(lines));
    }

    /// The builder for the record with this line number, if it gets the header.
    pub(super) fn builder(&self, line: u64) -> Option<&RecordBuilder> {
        (line <= self.until).then_some(&self.builder)
    }

    /// The same, or else the `usual` one.
    pub(super) fn choose<'a>(
        repeats: Option<&'a Repeats>,
        line: u64,
        usual: &'a RecordBuilder,
    ) -> &'a RecordBuilder {
        repeats.and_then(|repeats| repeats.builder(line)).unwrap_or(usual)
    }

    fn set(&mut self, until: u64) {
        if std::mem::replace(&mut self.until, until) == until {
            return;
        }
        match &self.saved {
            Some(saved) if until == 0 => saved.clear(),
            // Without it, only the rest after a restart lacks the header.
            Some(saved) => drop(saved.write(until.to_string().as_bytes(), false)),
            None => {}
        }
    }
}
