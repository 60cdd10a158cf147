//! Finds the lines of a new file that this machine has sent before: from another path, or without `--resume` and `--follow`.

use std::path::Path;

use anyhow::{Result, ensure};

use super::continuing::Continuing;
use super::logs::saved_place;
use super::rejected::Rejected;
use super::sender::ChannelSender;
use crate::args;
use crate::input::follow::{Backlog, Beginning, Known, Log, Place, SavedPlace, SentLog};
use crate::terminal::units::counted;

/// Where a file goes on that is new to the channel.
pub(super) struct Earlier {
    known: Known,
    /// It is no first run of the log.
    is_continued: bool,
}

impl Continuing<'_> {
    /// This machine's list for the log at `path`. `None` without a data directory.
    ///
    /// # Errors
    /// The channel cannot be asked.
    pub(super) async fn sent_log(
        &self,
        sender: &ChannelSender,
        (path, known_as): (&Path, &Path),
        known: &Known,
    ) -> Result<Option<SentLog>> {
        let Some(saved) = saved_place(known_as, self.channel.args, self.channel.target) else {
            return Ok(None);
        };
        let (producer, channel) = (sender.producer().await?.id, self.channel.id(sender).await?);
        Ok(Some(SentLog::open(saved, channel, producer, path, known)))
    }

    /// Looks for a later place of a log in the other lists, if it is new to the channel, or was sent from another path meanwhile.
    /// `unreached` is where a run began that never reached the channel.
    ///
    /// # Errors
    /// The channel cannot be asked, or the file is a rotation that its log has not finished.
    pub(super) async fn earlier(
        &self,
        own: Option<&mut SentLog>,
        known: &Known,
        beginning: &mut Beginning,
        unreached: Option<&str>,
    ) -> Result<Option<Earlier>> {
        let looks = |own: &&mut SentLog| {
            !self.from_start
                && (known.note.is_empty()
                    || own.was_left()
                    || self.without_source(&own.path).is_some_and(SentLog::has_once))
        };
        let Some(own) = own.filter(looks) else { return Ok(None) };
        let (log, options) = (own.path.clone(), &self.options);
        let continuing = |place: Place, is_continued| Earlier {
            known: Known { sequence: known.sequence, ..Known::local(place.note(known.sequence)) },
            is_continued,
        };
        let mut lists = own.others();
        // A source says by itself which paths are the same, and that a new file may begin like the last one.
        if self.channel.args.source.is_some() {
            let plain = self.without_source(&log);
            let of_rotated = Log::of_rotated(&log)
                .and_then(|log| saved_place(&log, self.channel.args, self.channel.target));
            lists.retain(|list| {
                plain.iter().chain(&of_rotated).any(|saved| saved.is_beside(&list.saved()))
                    || list.has_same_file_at(&log, options)
            });
        }
        lists.retain(|list| !Rejected::of(list, self.channel.args).is_set());
        let mut found = Vec::new();
        for list in &mut lists {
            if list.last_place_in(&log, &options.split, &options.files).is_some() && !list.is_followed() {
                self.correct(list).await?;
                found.extend(list.place_in(&log, options).map(|place| (place, list.clone())));
            }
        }
        if !found.is_empty() && known.note.is_empty() && Log::of_rotated(&log).is_some() {
            // A later backup of the same file may have been added under another name.
            let parts =
                lists.iter().filter_map(|list| list.part_of(&log, options).filter(|part| !part.is_current));
            let most = parts.map(|part| part.end.line()).max();
            found.retain(|(place, _)| Some(place.line()) >= most);
        }
        found.sort_by_key(|(place, _)| place.progress());
        let (mut plain, mut runs): (Vec<_>, Vec<_>) = found.into_iter().partition(|(_, list)| list.is_once());
        runs.iter().for_each(|(_, list)| list.set_left());
        let reached = own.place_in(&log, options);
        let is_later =
            |place: &Place, than: Option<&Place>| Some(place.progress()) > than.map(Place::progress);
        let run = runs.pop().filter(|(place, _)| is_later(place, reached.as_ref()));
        let before = run.as_ref().map(|(place, _)| place).or(reached.as_ref()).cloned();
        // A plain `send` has finished no rotated file, and knows none that may get late lines.
        let plain = plain.pop().and_then(|(end, list)| match &before {
            None => known.note.is_empty().then_some((end, list)),
            Some(before) => (is_later(&end, Some(before)) && Known::local(before.note(0)).is_in(&log))
                .then(|| (before.clone().at(&end, &log), list)),
        });
        if let Some((place, list)) = plain.as_ref().or(run.as_ref()) {
            self.mention_earlier(&log, list, None);
            let earlier = continuing(place.clone(), before.is_some());
            if let Some((_, list)) = run {
                Backlog::copy(list.saved(), own.saved());
                own.inherit(list);
            } else if let (None, Some((_, list))) = (before, plain) {
                own.inherit(list);
            }
            return Ok(Some(earlier));
        }
        let begins_earlier = beginning.rotated_len > 0
            || unreached.is_some_and(|note| !Known::local(note.to_owned()).is_in(&log));
        if begins_earlier || !known.note.is_empty() {
            return Ok(None);
        }
        lists.retain(|list| list.start_of(&log, &options.split).is_some());
        // The next run of a log sends what a restore has taken from it.
        for list in lists.iter_mut().filter(|list| list.is_once()) {
            self.correct(list).await?;
        }
        let parts = lists.iter().filter_map(|list| Some((list.part_of(&log, options)?, list)));
        let Some((part, list)) = parts.max_by_key(|(part, _)| part.end.line()) else { return Ok(None) };
        ensure!(
            !part.is_current || self.channel.args.follow,
            "{} was sent when it was {1}, and the next run for {1} sends its rest: nothing was sent now. To send its lines again, add --from-start",
            log.display(),
            list.path.display()
        );
        self.mention_earlier(&log, list, Some(part.end.line()));
        Ok(Some(continuing(
            beginning.place(&log, &options.files, &options.split)?.at(&part.end, &log),
            false,
        )))
    }

    /// Where a command without a source saves the place of `log`, as a plain `send` is.
    fn without_source(&self, log: &Path) -> Option<SavedPlace> {
        saved_place(log, &args::Send { source: None, ..self.channel.args.clone() }, self.channel.target)
    }

    /// Asks the channel about the producer of a list, which takes it from any sender that has it.
    pub(super) async fn correct(&self, list: &mut SentLog) -> Result<()> {
        let Some(producer) = list.producer else { return Ok(()) };
        let known = self.ask(&self.channel.open_as(Some(producer)).await?).await?;
        if !known.is_forgotten() {
            list.correct(&known);
        }
        Ok(())
    }

    /// Returns what the log begins with, and mentions the rotated files that a first run leaves out.
    ///
    /// # Errors
    /// The channel cannot be asked, or the directory cannot be read.
    pub(super) async fn choose(
        &self,
        known: Known,
        earlier: Option<Earlier>,
        (mut skipped, beginning): (Option<(Log, Backlog)>, &mut Beginning),
        own: Option<&SentLog>,
    ) -> Result<Known> {
        let is_first_run =
            known.note.is_empty() && earlier.is_none() && !self.from_start && beginning.rotated_len == 0;
        if let Some(own) = own.filter(|own| is_first_run && own.has_lost()) {
            skipped = self.begin_again(own, beginning).await?.or(skipped);
        }
        let continued = earlier.as_ref().filter(|earlier| earlier.is_continued);
        self.mention_skipped(skipped, continued.map_or(&known, |earlier| &earlier.known), own).await?;
        Ok(earlier.map_or(known, |earlier| earlier.known))
    }

    fn mention_earlier(&self, log: &Path, list: &SentLog, lines: Option<u64>) {
        let how = match list.is_once() {
            true if list.path == log => "without --follow or --resume".to_owned(),
            false if list.path == log && Log::of_rotated(log).is_some() => "by an earlier run".to_owned(),
            false if list.path == log => "with another --source or address of the channel".to_owned(),
            _ => format!("as {}", list.path.display()),
        };
        let header = if self.channel.args.csv { ", counting any header" } else { "" };
        let part = lines.map(|lines| format!(" ({}{header})", counted(lines, self.options.split.word())));
        self.options.status.tell_often("sent before", format_args!(
            "{} was sent to {} before, {how}{}: sending only what follows. --from-start sends all of it again",
            log.display(),
            self.channel.target,
            part.unwrap_or_default()
        ));
    }
}
