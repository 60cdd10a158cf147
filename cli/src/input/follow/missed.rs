//! Tells the rotated files that the runs of a log have gone past without sending them: by their times, or else by their content and names.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::place::{SECOND, WINDOW, begins_with};
use super::rotation::{self, Name, Neighbour};
use super::sent::SentFile;
use super::series::{Age, Series};
use super::{Log, SentLog, is_copy_of, packed};
use crate::input::content::Content;

/// Free numbers in a row that set restored files apart. Fewer may be those of rotated files that were deleted by hand.
const APART: u64 = 4;

impl SentLog {
    /// Returns whether `file` was reported as lost, or was rotated between such a one and the next that was sent.
    pub(super) fn has_missed(&self, file: &Path) -> bool {
        let is_in_gap = |time: i64| self.gaps.iter().any(|gap| gap.contains(&time));
        let was_cut_off = |content: Content| {
            let mut before_gaps =
                self.files.iter().filter(|sent| self.gaps.iter().any(|gap| gap.start == sent.place.modified));
            // The log may begin with the same lines after each rotation.
            before_gaps.any(|sent| sent.is_start_of(&content))
                && self.has_passed(file)
                && !self.was_added_before(file)
        };
        rotation::modified(file).is_some_and(is_in_gap) || Content::open(file, true).is_ok_and(was_cut_off)
    }

    /// Returns whether no run of the log has sent `file`, and none will, whatever its time.
    pub(crate) fn has_skipped(&self, file: &Path) -> bool {
        self.is_whole() && self.may_have_skipped(file)
    }

    /// The same, unless it is one of the files that the list has missed or forgotten.
    fn may_have_skipped(&self, file: &Path) -> bool {
        self.lists_nothing_of(file)
            && (self.is_after(file) || self.has_passed(file) && !is_copy_of(file, &self.path))
            && !self.was_added_before(file)
    }

    /// The rotated files that were never sent, and whose numbers no rotation has given them: `app.log.9` beside `app.log.1` alone. Another file
    /// with unknown lines may be a rotation that was edited.
    pub(super) fn restored(&self) -> Vec<PathBuf> {
        let number = |file: &Neighbour| match Name::of(&file.path, &self.path)? {
            Name::Number(number) if rotation::has_counter_at_end(&file.path, &self.path) => Some(number),
            _ => None,
        };
        let files = rotation::rotated(&self.path, &[]).unwrap_or_default();
        let numbers: BTreeSet<u64> = files.iter().filter_map(number).collect();
        let free = (1..).find(|first| numbers.range(*first..first + APART).next().is_none());
        // After a loss, such a file is there to be added, even if the list cannot rule out a repeat. It has its own time, or a new one.
        let may_be_lost = |time: i64| self.gaps.first().is_some_and(|gap| time >= gap.start);
        let apart = files
            .into_iter()
            .filter(|file| number(file) > free && (self.is_whole() || may_be_lost(file.modified)));
        apart.map(|file| file.path).filter(|file| self.may_have_skipped(file)).collect()
    }

    /// Returns whether `--resume` has sent this very file on its own, as a rotation that the log had gone past.
    pub(crate) fn has_added(&self, content: &Content) -> bool {
        let has_time =
            |sent: &SentFile| content.version().is_ok_and(|now| sent.place.has_exact_time(now.modified));
        self.added().any(|sent| {
            sent.is_start_of(content) && (sent.place.file.is_surely_of(content) || has_time(&sent))
        })
    }

    /// The same for all its lines, when they had another time. Otherwise the run that has added them goes on.
    fn was_added_before(&self, file: &Path) -> bool {
        let Ok(content) = Content::open(file, true) else { return false };
        let second = |time: i64| time.div_euclid(SECOND);
        let has_other_time =
            |sent: &SentFile| rotation::modified(file).map(second) != Some(second(sent.place.modified));
        let has_more = |sent: &SentFile| content.has(b"\n", sent.place.offset).unwrap_or(true);
        self.added().any(|sent| has_other_time(&sent) && sent.is_start_of(&content) && !has_more(&sent))
    }

    /// The rotations that were sent on their own.
    fn added(&self) -> impl Iterator<Item = SentFile> {
        let lists = self.others().into_iter();
        lists.filter(|list| list.is_added_to(&self.path)).filter_map(|mut list| list.files.pop())
    }

    /// Returns whether it is the list of a rotation of `log` that `--resume` has sent on its own.
    fn is_added_to(&self, log: &Path) -> bool {
        !self.is_once()
            && rotation::is_rotated(&self.path, log)
            && Log::alone(log.to_owned()).has_usual_name(&self.path)
    }

    /// Returns whether it is such a list, and its file was an early backup of `file`, which begins with the `sent` lines. Short rotations
    /// that are there side by side may only begin alike.
    pub(super) fn is_early_backup_of(&self, file: &Path, content: &Content, sent: &SentFile) -> bool {
        let is_there =
            || self.path != file && Content::open(&self.path, true).is_ok_and(|own| sent.is_start_of(&own));
        Log::of_rotated(file).is_some_and(|log| self.is_added_to(&log))
            && (sent.place.offset >= WINDOW as u64 || !is_there())
            && content.len().is_ok_and(|len| len > sent.place.offset)
    }

    /// Returns whether `file` is older than the last place, and has surely not been sent as a part of the log.
    pub(crate) fn lacks(&self, file: &Path) -> bool {
        self.is_after(file) && self.has_nothing_of(file)
    }

    /// Returns whether `file` has surely not been sent as a part of the log so far.
    pub(crate) fn has_nothing_of(&self, file: &Path) -> bool {
        self.is_whole() && self.lists_nothing_of(file)
    }

    fn lists_nothing_of(&self, file: &Path) -> bool {
        let Ok(content) = Content::open(file, true) else { return false };
        // It may be a copy of the first lines alone.
        let has_head_of = |sent: &SentFile| {
            sent.place.head.0 >= WINDOW as u64 && begins_with(&content, sent.place.head).unwrap_or(false)
        };
        // Of two equal files, one is the original.
        let is_original = |other: &Path| {
            let is_later = matches!(
                (Name::of(other, &self.path), Name::of(file, &self.path)),
                (Some(Name::Number(other)), Some(Name::Number(own))) if other > own
            );
            other != file && is_copy_of(file, other) && !(is_later && is_copy_of(other, file))
        };
        content.len().is_ok_and(|len| len > 0)
            && packed::advice(&content, file, false).is_none()
            && !self.files.is_empty()
            && !self.files.iter().any(|sent| has_head_of(sent) || sent.is_start_of(&content))
            && !rotation::rotated(&self.path, &[])
                .is_ok_and(|all| all.iter().any(|other| is_original(&other.path)))
    }

    /// Returns whether the last place has a later time than `file`.
    fn is_after(&self, file: &Path) -> bool {
        rotation::modified(file).zip(self.modified()).is_some_and(|(time, last)| time < last)
    }

    /// Returns whether the last line that was sent is in the log, or in a rotated file whose name comes after that of `file`.
    fn has_passed(&self, file: &Path) -> bool {
        let mut with_lines = self.files.iter().rev().filter(|sent| !sent.place.is_blank());
        let (Some(last), Ok(content)) = (with_lines.next(), Content::open(file, true)) else { return false };
        let is_in = |sent: &SentFile, file: &Neighbour| {
            file.open(true).is_ok_and(|(content, _)| sent.is_start_of(&content))
        };
        let Ok(rotated) = rotation::rotated(&self.path, &[]) else { return false };
        let Some(holder) = rotated.iter().find(|file| is_in(last, file)).map(|file| file.id) else {
            return Content::open(&self.path, true).is_ok_and(|log| last.is_start_of(&log));
        };
        let age = |file: &Neighbour| with_lines.clone().any(|sent| is_in(sent, file)).then_some(Age::Older);
        Series::look(&self.path, &[], Some(holder), age).is_ok_and(|series| {
            let mut before = series.files.iter().take_while(|file| file.id != holder);
            series.tells_what_follows(Some(holder)) && before.any(|file| file.id == content.id)
        })
    }
}
