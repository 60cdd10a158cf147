//! Goes to the place that an earlier run saved, in whichever file that is.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use netchan_formats::Split;

use super::current::Current;
use super::messages::{
    SHARED_SOURCE, cannot_list, edited, emptied, gone, needs_split, other_split, replaced, rewritten,
};
use super::past::{Mark, Past};
use super::place::{Beside, Hash, Note, Place, Relation, WINDOW, begins_with, window_before};
use super::rotation::{Name, Neighbour};
use super::series::{Age, Series, is_zero};
use super::{Known, Start, Tail, packed, rotation, rows};
use crate::input::content::{Content, FileId, Version};

/// Rotations are counted below this. A higher number in a name may be a time or a process id.
const MAX_COUNT: u64 = 100;
/// If the newest rotated file has a higher number than this, numbers most likely rise.
const MAX_FIRST: u64 = 3;
/// How long a rotation may take between two renames.
pub(super) const RENAME_TIME: Duration = Duration::from_millis(250);

impl Tail {
    /// Finds out which rotated files are older than what was sent last, and how many are not. `place` is what was saved of that.
    fn set_past(&mut self, place: Option<&Place>) -> io::Result<usize> {
        let (current, others) = (self.current.as_ref(), &self.options.files);
        // Whatever was not modified since the place was saved is older. What was may have got a new time.
        let time = match (current, place) {
            (Some(current), _) => current.modified,
            (None, place) => place.map_or(i64::MAX, |place| place.modified),
        };
        let beside = current.and_then(|current| current.beside.as_ref());
        let beside = beside.or(place.and_then(|place| place.beside.as_ref()));
        let mut is_restored = false;
        let known = match beside {
            Some(beside) => {
                let mark = Mark::beside(beside);
                let found = self.find_beside(beside, time, |content| mark.is_of(content))?;
                if let (None, Some((content, _))) = (current, &found) {
                    is_restored = !beside.file.is_of(content) && content.version()?.modified > time;
                }
                found.map(|(content, path)| (content.id, path, beside.relation))
            }
            None => None,
        };
        let older = known.as_ref().filter(|(.., relation)| *relation == Relation::Older);
        let target = rotation::real(&self.path);
        // One known file does not tell whether numbers rise, nor do the times of restored files. Most rotations count up with age.
        let is_assumed_older = |file: &Neighbour| {
            let names =
                (Name::of(&file.path, &target), older.and_then(|(_, path, _)| Name::of(path, &target)));
            is_restored
                && file.modified >= time
                && place.is_none_or(|place| !place.file.is_exactly(file.id.inode, file.created))
                && matches!(names, (Some(Name::Number(number)), Some(Name::Number(known))) if number > known)
        };
        // A place names the last file with lines, so empty ones may lie between the two, and say nothing of the order. Only
        // `app-1.log` needs them for that: the numbers of `app.log.1` nearly always count up with age.
        let older_time = older.and_then(|(_, path, _)| rotation::modified(path));
        let is_empty_since = |file: &Neighbour| {
            older_time.is_some_and(|older| {
                older < file.modified || rotation::has_counter_at_end(&file.path, &target)
            }) && file.open(true).and_then(|(content, _)| content.len()).is_ok_and(|len| len == 0)
        };
        // A rotation that had renamed it since would have changed it.
        let is_unmoved = |file: &Neighbour| {
            let changed = file.open(true).and_then(|(content, _)| content.changed());
            file.modified < time && changed.is_ok_and(|changed| changed <= time.into())
        };
        let age = |file: &Neighbour| match &known {
            _ if is_zero(&file.path, &target) && is_unmoved(file) => Some(Age::Older),
            _ if is_empty_since(file) => None,
            Some((.., Relation::Older))
                if current.is_none() && (file.modified < time || is_assumed_older(file)) =>
            {
                Some(Age::Older)
            }
            Some((id, _, Relation::Older)) => (file.id == *id).then_some(Age::Older),
            // The file after the current one is the log, so that there is no other.
            Some((_, path, _)) if *path == self.path => Some(Age::Older),
            Some((id, ..)) => (file.id == *id).then_some(Age::Newer),
            // Times have to do.
            None => (file.modified <= time).then_some(Age::Older),
        };
        let last = current.map(|current| current.content.id).or(older.map(|(id, ..)| *id));
        let series = Series::look(&self.path, others, last, age)?;
        if let Some(file) = series.files.iter().rfind(|file| is_assumed_older(file)) {
            self.options.status.warn(format_args!(
                "{} and files with higher numbers have new modification times, but count as older than the last run and are not \
                 sent. If they are newer, send them without --resume or --follow",
                file.path.display()
            ));
        }
        // It may have been rotated since it was opened.
        let is_rotated = |current: &Current| series.files.iter().any(|file| file.id == current.content.id);
        let is_log = current.is_some_and(|current| current.path == self.path && !is_rotated(current));
        // The earlier targets of a link come before its present one and the copies of that, whatever their times are.
        let is_of_target = |path: &Path| path == target || rotation::is_rotated(path, &target);
        let is_at_target = current.is_some_and(|current| is_of_target(&current.path));
        let newer = series.after(last, time).filter(|file| !is_at_target || is_of_target(&file.path));
        let newer = newer.filter(|file| older.is_none_or(|(id, ..)| *id != file.id));
        let newer: Vec<FileId> = if is_log { Vec::new() } else { newer.map(|file| file.id).collect() };
        if let Some(current) = current {
            self.history.read(&current.content, &self.path, is_log);
        }
        // The log may be truncated in a moment, and its rest is then in the copy that was just made.
        let is_fresh_copy = |file: &Neighbour| {
            let has_place = |(copy, _): (Content, _)| {
                !copy.is_gzip && place.is_some_and(|place| place.is_in(&copy).unwrap_or(false))
            };
            is_log
                && file.modified >= time
                && older.is_none_or(|(id, ..)| *id != file.id)
                && file.open(true).is_ok_and(has_place)
        };
        self.past =
            Past::of(series.files.iter().filter(|file| !newer.contains(&file.id) && !is_fresh_copy(file)));
        self.mark_late()?;
        Ok(newer.len())
    }

    /// The file that a place names beside its own, which was modified at `time`. Of several that `is_it` accepts, because they begin alike, it is
    /// the very file, or else the nearest one on the right side of that time.
    pub(super) fn find_beside(
        &self,
        beside: &Beside,
        time: i64,
        is_it: impl Fn(&Content) -> io::Result<bool>,
    ) -> io::Result<Option<(Content, PathBuf)>> {
        let current = self.current.as_ref().map(|current| &current.content);
        let is_it = |content: &Content| {
            current.is_none_or(|current| current.id != content.id) && is_it(content).unwrap_or(false)
        };
        let find = |may_be_it: &dyn Fn(&Content) -> bool| {
            rotation::find(&self.path, Some(beside.file), self.unpacks(), &self.options.files, |content| {
                Ok(may_be_it(content) && is_it(content))
            })
        };
        let log = fs::metadata(&self.path).ok().map(|log| FileId::of(&log));
        let is_older = beside.relation == Relation::Older;
        let may_be_it = |content: &Content| !is_older || Some(content.id) != log;
        if let Some(found) = find(&|content| may_be_it(content) && beside.file.is_of(content))? {
            return Ok(Some(found));
        }
        if is_older {
            let is_old = |content: &Content| content.version().is_ok_and(|version| version.modified <= time);
            let found = find(&|content| may_be_it(content) && is_old(content))?;
            // One with a later time may have been touched, or be a newer file with the same lines.
            let is_alike = |current| Mark::beside(beside).is_head_of(current).unwrap_or(false);
            if found.is_some() || current.is_some_and(is_alike) {
                return Ok(found);
            }
        } else {
            let mut files = rotation::rotated(&self.path, &self.options.files)?;
            files.retain(|file| file.modified >= time);
            files.sort_by_key(|file| file.modified);
            let mut files = files.iter().filter_map(|file| file.open(self.unpacks()).ok());
            if let Some(found) = files.find(|(content, _)| is_it(content)) {
                return Ok(Some(found));
            }
        }
        Ok(find(&may_be_it)?.or_else(|| self.find_grown(beside)))
    }

    /// The short file before the current one, if it has got more lines and was then compressed. Short files may begin alike, so its name
    /// must say that it is the older one.
    fn find_grown(&self, beside: &Beside) -> Option<(Content, PathBuf)> {
        let current =
            self.current.as_ref().filter(|_| beside.relation == Relation::Older && beside.line > 0)?;
        let log = rotation::real(&self.path);
        let own = Name::of(&current.path, &log)?;
        let is_before = |file: &&Neighbour| match (Name::of(&file.path, &log), &own) {
            (Some(Name::Number(number)), Name::Number(own)) => number.checked_sub(1) == Some(*own),
            (Some(Name::Date(date)), Name::Date(own)) => date < *own,
            _ => false,
        };
        let files = rotation::rotated(&self.path, &self.options.files).ok()?;
        // Numbers that count up with age begin at 0 or 1.
        let has = |number| files.iter().any(|file| Name::of(&file.path, &log) == Some(Name::Number(number)));
        if matches!(own, Name::Number(own) if own > 1 && !has(own - 1)) {
            return None;
        }
        let file = files.iter().filter(is_before).max_by_key(|file| Name::of(&file.path, &log))?;
        let is_it = |(content, _): &(Content, PathBuf)| {
            content.is_gzip && beside.place(0, Hash::of(b"")).is_in(content).unwrap_or(false)
        };
        file.open(self.unpacks()).ok().filter(is_it)
    }

    pub(super) fn go_to(&mut self, note: Note, known: &Known) -> Result<Start> {
        let (path, next) = (self.path.clone(), known.sequence);
        let what = || cannot_list(&path);
        let split = Hash::of_split(&self.options.split);
        let (before, is_at_place) = match &note {
            Note::Place { sequence, place } => (place.split, next <= *sequence),
            Note::Prefix(prefix) => (prefix.split, next == prefix.records),
        };
        ensure!(is_at_place || before == split, needs_split(&self.path, before, &self.options.split));
        if let Note::Place { place, .. } = &note
            && place.split != split
            && place.offset > 0
        {
            self.options.status.warn(other_split(&self.path, place.split, &self.options.split));
        }
        // Nothing is known yet of the rotated files that were there when the command began.
        self.past = Past::default();
        match note {
            Note::Place { sequence, place } => {
                // Its place looks like one in a file of which nothing was sent.
                let is_empty_record =
                    self.options.split == Split::Whole && place.is_blank() && next > sequence;
                // The record at the place may have become longer since it was sent.
                let sent = place.len.filter(|_| next > sequence);
                let (sent, passed) = sent.map_or((0, 0), |len| (1, len));
                let (offset, line) = (place.offset + passed, place.line + sent);
                let Some(current) = self.open_at(&place, is_empty_record, offset, line)? else {
                    let is_truncated =
                        Content::open(&self.path, true).is_ok_and(|log| place.file.is_surely_of(&log));
                    let has_head = |copy: &Content| {
                        place.head.0 >= WINDOW as u64 && begins_with(copy, place.head).unwrap_or(false)
                    };
                    if is_truncated && self.go_to_short_copy(&place, has_head)? {
                        self.set_past(Some(&place)).with_context(what)?;
                        return Ok(Start::default());
                    }
                    let lines =
                        if known.is_rejected { 0 } else { place.line + next.saturating_sub(sequence) };
                    self.miss(&place, lines, known)?;
                    return Ok(Start::default());
                };
                if known.is_edited && current.path == self.path {
                    self.options.status.warn(edited(&self.path));
                    self.set_past(Some(&place)).with_context(what)?;
                    self.rotated_after = Some(place.modified);
                    return Ok(Start::default());
                }
                self.mention_rewritten(&place, &current, known.has_checksum);
                if next < sequence {
                    self.options.status.warn(format_args!(
                        "the channel has forgotten how many lines of {} it has, because thousands of other senders have used it \
                         since: those of the last second before the last stop may be there twice",
                        self.path.display()
                    ));
                }
                // A producer needs a note of its own before its first record.
                let placed = (next >= sequence && sent == 0).then(|| (offset, Instant::now()));
                // The log is no copy, though a restore or an overlay file system has given it another identity.
                let is_original =
                    place.file.is_of(&current.content) || current.path == rotation::real(&self.path);
                let modified = place.modified.min(current.modified);
                // A record that was not sent is joined again.
                let is_joined = |beside: &Beside| beside.relation == Relation::Joined;
                let beside = place.beside.clone().filter(|beside| next > sequence || !is_joined(beside));
                self.current = Some(Current { placed, is_original, beside, modified, ..current });
                self.go_beside()?;
                self.warn_of_unknown_name().with_context(what)?;
                self.set_past(Some(&place)).with_context(what)?;
                match self.missing_number() {
                    Some(warning) if self.options.follows => {
                        // A rotation that is under way leaves a number out too, but not the same one for long.
                        std::thread::sleep(self.options.pauses.rename);
                        match self.missing_number() {
                            Some(again) if again == warning => self.lost = Some(warning),
                            _ => self.options.status.warn(warning),
                        }
                    }
                    missing => self.lost = missing,
                }
                Ok(Start { skip: next.saturating_sub(sequence + sent), offset })
            }
            Note::Prefix(prefix) => {
                let others = &self.options.files;
                let found =
                    rotation::find(&self.path, None, self.unpacks(), others, |content| prefix.is_in(content));
                let Some((content, path)) = found.with_context(what)? else {
                    ensure!(self.options.follows, "{}", self.changed());
                    self.lost = Some(gone(&self.path, &self.options, prefix.records, None));
                    self.set_past(None).with_context(what)?;
                    return Ok(Start::default());
                };
                let (mut offset, mut line, mut skip) = (0, 0, next);
                if next == prefix.records {
                    (offset, line, skip) = (prefix.bytes, next, 0);
                    // The last record may have got its delimiter since.
                    if let Some(delimiter) = self.options.split.delimiter()
                        && !window_before(&content, offset)?.ends_with(delimiter)
                        && content.bytes(offset, delimiter.len())? == delimiter
                    {
                        offset += delimiter.len() as u64;
                    }
                }
                let placed = (skip > 0).then(|| (offset, Instant::now()));
                self.current = Some(Current { placed, ..Current::new(content, path, offset, line)? });
                self.set_past(None).with_context(what)?;
                Ok(Start { skip, offset })
            }
        }
    }

    /// Says if an editor may have saved the followed file anew. Unless it `is_compared` by a checksum, only its first and last bytes are known. Nobody
    /// edits a `.log`.
    fn mention_rewritten(&self, place: &Place, current: &Current, is_compared: bool) {
        let is_checked =
            rows::is_export(&self.path, &self.options) || is_compared || place.offset <= 2 * WINDOW as u64;
        // One that has not grown has its own notice.
        let has_grown = current.content.len().is_ok_and(|len| len > current.offset);
        let is_new_file = has_grown && current.path == self.path && !place.file.is_of(&current.content);
        if self.options.follows
            && is_new_file
            && !is_checked
            && !rotation::name(&self.path).ends_with(b".log")
        {
            self.options.status.tell(format_args!(
                "{} was saved anew since the last run, and goes on after line {}: if earlier lines were edited, that is not sent. To send them, \
                 append them",
                self.path.display(),
                place.line
            ));
        }
    }

    /// Says between which of the files that are still to be sent a number is missing.
    fn missing_number(&self) -> Option<String> {
        let (current, log) = (self.current.as_ref()?.content.id, rotation::real(&self.path));
        let mut series =
            Series::look(&self.path, &self.options.files, Some(current), |file| self.past.age(file)).ok()?;
        let later = series.after(Some(current), i64::MAX);
        // One that was restored may have any number.
        if later.last().is_some_and(|file| file.open(true).is_ok_and(|(content, _)| self.was_added(&content)))
        {
            series.files.retain(|file| file.id == current);
        }
        let number = |file: &Neighbour| match Name::of(&file.path, &log)? {
            Name::Number(number @ ..MAX_COUNT) => Some(number),
            _ => None,
        };
        let mut pairs = series.files.windows(2).skip_while(|pair| pair[0].id != current);
        let gap =
            pairs.find(|pair| number(&pair[0]).zip(number(&pair[1])).is_some_and(|(a, b)| a.abs_diff(b) > 1));
        // Where numbers fall, the newest file has 1 or 0.
        let lacks_first = |newest: &&Neighbour| {
            let falls = series.files.iter().all(|file| number(file) >= number(newest));
            let is_unsent = series.files.iter().any(|file| file.id == current);
            falls
                && is_unsent
                && log.exists()
                && number(newest).is_some_and(|number| (2..=MAX_FIRST).contains(&number))
        };
        let (before, after) = match gap {
            Some(pair) => (&pair[0].path, &pair[1].path),
            None => (&series.files.last().filter(lacks_first)?.path, &self.path),
        };
        Some(format!(
            "a number is missing between the files {} and {}: if there was one, its lines are not sent. If you have that file, which \
             logrotate may have renamed to *.backup, give it alone to this command, with --resume. Keep rotated files in the same directory until they are sent",
            before.display(),
            after.display()
        ))
    }

    /// The time of the oldest rotated file that may have the place but cannot be unpacked, and what to do about it.
    fn packed_since(&self, place: &Place) -> Option<(i64, String)> {
        let files = rotation::rotated(&self.path, &self.options.files).ok()?;
        let files = files.iter().filter(|file| place.may_have_time(file.modified));
        let advice = |file: &Neighbour| {
            let (content, path) = file.open(true).ok()?;
            Some((file.modified, packed::advice(&content, &path, self.options.follows)?))
        };
        files.filter_map(advice).min()
    }

    /// Warns if the place is in a file that is not named like a rotation, since files between that one and the log cannot be found.
    fn warn_of_unknown_name(&self) -> io::Result<()> {
        let is_left = |current: &&Current| self.path.exists() && current.path != rotation::real(&self.path);
        let Some(current) = self.current.as_ref().filter(is_left) else { return Ok(()) };
        if rotation::rotated(&self.path, &self.options.files)?
            .iter()
            .any(|file| file.id == current.content.id)
            || rotation::is_rotated(&current.path, &rotation::real(&self.path))
            || current.path == rotation::name_after_gzip(&self.path)
            || self.options.scans && rows::has_table_name(&current.path)
        {
            return Ok(());
        }
        let (log, file) = (self.path.display(), current.path.display());
        self.options.status.warn(if self.path.is_symlink() {
            format!(
                "{log} no longer points to {file}: if it pointed to other files in between, these are not sent. They are found if they \
                 have the name of the link with a date, as app-20261219.log for app.log"
            )
        } else {
            format!(
                "{log} was renamed to {file}, which is sent. Other files with such names are not, unless their directory is given: rotations are known by \
                 a number or a date at the end, as in app.log.1"
            )
        });
        Ok(())
    }

    /// The file that has the place, from `offset` on.
    fn open_at(&self, place: &Place, is_empty: bool, offset: u64, line: u64) -> Result<Option<Current>> {
        loop {
            let found = if is_empty { self.find_empty(place) } else { self.find(place) };
            let Some((content, path)) = found.with_context(|| cannot_list(&self.path))? else {
                return Ok(None);
            };
            let current = Current::new(content, path, offset, line)?;
            // The log may have been copied and truncated before its first bytes were read.
            if is_empty || place.is_in(&current.content)? {
                return Ok(Some(current));
            }
        }
    }

    /// Whether compressed files are read as what is in them.
    pub(super) fn unpacks(&self) -> bool {
        self.options.split != Split::Whole
    }

    /// The file that has the place. If the log was written to since, and a rotated file has the place too, the log only has the same lines again.
    fn find(&self, place: &Place) -> io::Result<Option<(Content, PathBuf)>> {
        let log = fs::metadata(&self.path).ok();
        let is_unchanged = log.as_ref().is_some_and(|log| Version::of(log).modified <= place.modified);
        let (file, others) = (Some(place.file), &self.options.files);
        if !is_unchanged && let Some(found) = self.find_rotated(place, place.modified)? {
            // That may be an older file that begins alike, and has got a new time.
            let renamed = rotation::find(&self.path, file, self.unpacks(), others, |content| {
                let is_log = log.as_ref().is_some_and(|log| FileId::of(log) == content.id);
                Ok(!is_log && place.file.is_surely_of(content) && place.is_in(content)?)
            })?;
            return Ok(renamed.or(Some(found)));
        }
        rotation::find(&self.path, file, self.unpacks(), others, |content| {
            Ok(!self.history.is_truncated_since_start(content.id, place.offset) && place.is_in(content)?)
        })
    }

    /// The file that was sent as an empty record, if it is still empty.
    fn find_empty(&self, place: &Place) -> io::Result<Option<(Content, PathBuf)>> {
        let (file, others) = (Some(place.file), &self.options.files);
        rotation::find(&self.path, file, self.unpacks(), others, |content| Ok(content.len()? == 0))
    }

    /// No file has the content before the place. Of the file that had it, so many `lines` were sent.
    fn miss(&mut self, place: &Place, lines: u64, known: &Known) -> Result<()> {
        let is_rotated = self.set_past(Some(place)).with_context(|| cannot_list(&self.path))? > 0;
        // A file of which `--resume` has sent nothing may be written anew.
        let is_unsent = lines == 0 && !self.options.follows && !is_rotated;
        if !place.is_blank()
            && let Some((modified, advice)) = self.packed_since(place)
        {
            ensure!(self.options.follows, advice);
            (self.lost, self.unreadable) = (Some(advice), Some(modified));
        } else if known.is_replaced && !is_rotated && !is_unsent && !place.is_blank() {
            self.options.status.tell(replaced(&self.path));
        } else if !place.is_blank() && !is_unsent {
            ensure!(self.options.follows || is_rotated, "{}", self.changed());
            let is_same_file = fs::metadata(&self.path)
                .is_ok_and(|log| place.file.matches(FileId::of(&log).inode, log.created().ok()));
            if rows::is_export(&self.path, &self.options) && self.path.exists() && !is_rotated {
                self.options.status.warn(rewritten(&self.path, lines));
            } else if known.has_rows && !is_rotated {
                self.options.status.warn(edited(&self.path));
            } else if lines > 0 && is_same_file && !is_rotated {
                self.options.status.warn(emptied(&self.path, &self.options, lines));
            } else {
                // An editor saves a new file, and `olddir` leaves one too.
                let may_be_edited = self.path.exists() && !is_rotated;
                let unless = if may_be_edited {
                    ". If it was only edited, none is lost, but its lines are sent twice"
                } else {
                    ""
                };
                self.lost = Some(
                    gone(&self.path, &self.options, lines, (lines > 0).then_some(place.modified)) + unless,
                );
                self.is_after_loss = true;
            }
        }
        self.history.pass_sent(place);
        self.has_gap = !place.is_blank();
        self.was_empty = place.is_blank().then_some(place.file);
        self.rotated_after = Some(place.modified);
        Ok(())
    }

    fn changed(&self) -> String {
        format!(
            "{} has changed since it was sent: neither it nor a rotated file begins with what was sent, so this run leaves it out. To send \
             all that it has now, rename it, or give it alone and add --from-start; lines that it had before too then come twice. To skip it, \
             leave it out, or move it out of a given directory. {}. {SHARED_SOURCE}",
            self.path.display(),
            match rows::is_export(&self.path, &self.options) {
                true =>
                    "A new export counts as edited if it shares rows with the last one; --follow sends it whole",
                false => "For exports that replace each other, use --complete",
            }
        )
    }
}
