//! This machine's list of the files of a log whose lines are in a channel. The channel keeps only the last place of a log.
//!
//! The file has three parts, separated by NUL bytes: a header, the path of the log, and a line for each file and each gap.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Write;
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use netchan::LogId;
use netchan_formats::Split;
use netchan_formats::csv::RowEnds;
use netchan_proto::ProducerId;

use super::measured::ReadFile;
use super::place::{Hash, Note, Place, Relation, has_row_within};
use super::rows::Rows;
use super::{Known, Options, SavedPlace, messages, rotation};
use crate::input::content::Content;

/// The extension of the lists, and that for a file which was sent without `--resume` and `--follow`.
const EXTENSION: &str = "sent";
const ONCE: &str = "once.sent";
/// The extension of an empty file beside a list, see [`SentLog::set_left`].
const LEFT: &str = "left";
/// Files of one log, and lists of one machine. The oldest are forgotten.
const MAX_FILES: usize = 512;
const MAX_LISTS: usize = 4096;
/// How often a list is saved while only its last place moves: the channel has that too.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// What was sent of a log. All of it was acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct SentLog {
    saved: SavedPlace,
    pub(crate) channel: LogId,
    /// `None` if the records were written without a connection.
    pub(crate) producer: Option<ProducerId>,
    /// That of all bytes, if the file was sent without `--resume` and `--follow`.
    pub(super) checksum: Option<u32>,
    pub(crate) path: PathBuf,
    /// The newest last.
    pub(super) files: Vec<SentFile>,
    /// Files with these modification times were reported as lost.
    pub(super) gaps: Vec<Range<i64>>,
    is_whole: bool,
    /// A gap ends at the next place.
    is_in_gap: bool,
    /// The channel lacked some of its records when the list was opened.
    has_lost: bool,
    /// `None` if a change is to be saved at once.
    saved_at: Option<Instant>,
}

/// How far one file was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SentFile {
    /// The sequence of the record at the place.
    pub(super) sequence: u64,
    pub(super) place: Place,
    /// Records after the place that were sent too.
    pub(super) more: u64,
    rows: Rows,
}

impl SentLog {
    /// The list of the log whose place is `saved` there, corrected by what the channel knows.
    pub(crate) fn open(
        saved: SavedPlace,
        channel: LogId,
        producer: ProducerId,
        path: &Path,
        known: &Known,
    ) -> SentLog {
        let mut earlier = SentLog::load(saved.clone()).filter(|list| list.channel == channel);
        // A renamed file may get no more lines, and nothing else would save its name before a kill.
        if let Some(list) = earlier.as_mut().filter(|list| list.path != path && !known.note.is_empty()) {
            list.path = path.to_owned();
            list.save();
            list.saved_at = None;
        }
        let is_same = |list: &&SentLog| list.producer == Some(producer);
        let has_lost = earlier.as_ref().filter(is_same).is_some_and(|list| list.missing_in(known) > 0);
        let earlier = earlier.filter(|_| !known.note.is_empty());
        let empty =
            SentLog { is_whole: known.sequence == 0, ..SentLog::empty(saved.beside(EXTENSION), channel) };
        let mut list =
            SentLog { producer: Some(producer), path: path.to_owned(), has_lost, ..earlier.unwrap_or(empty) };
        list.correct(known);
        list
    }

    /// The list of a file that was sent up to `place`, without `--resume` and `--follow`, by a producer with so many records.
    pub(crate) fn once(
        saved: SavedPlace,
        channel: LogId,
        (producer, count): (Option<ProducerId>, u64),
        ReadFile { path, place, checksum }: ReadFile,
    ) -> SentLog {
        let mut list = SentLog {
            path,
            producer,
            checksum: Some(checksum),
            ..SentLog::empty(saved.beside(ONCE), channel)
        };
        list.add(count, place, Rows::default());
        list
    }

    fn empty(saved: SavedPlace, channel: LogId) -> SentLog {
        SentLog {
            saved,
            channel,
            producer: None,
            checksum: None,
            path: PathBuf::new(),
            files: Vec::new(),
            gaps: Vec::new(),
            is_whole: false,
            is_in_gap: false,
            has_lost: false,
            saved_at: None,
        }
    }

    /// The list of the log whose place is `saved` there, as the last run left it.
    pub(crate) fn load(saved: SavedPlace) -> Option<SentLog> {
        SentLog::read(saved.beside(EXTENSION))
    }

    /// The lists of all channels, in the directory of `saved`.
    pub(crate) fn all(saved: &SavedPlace) -> impl Iterator<Item = SentLog> + use<> {
        saved.all(EXTENSION).into_iter().filter_map(SentLog::read)
    }

    /// The other lists of its channel.
    pub(crate) fn others(&self) -> Vec<SentLog> {
        SentLog::all(&self.saved)
            .filter(|list| list.channel == self.channel && list.saved != self.saved)
            .collect()
    }

    /// Notes that the log goes on in another list. It may come back.
    pub(crate) fn set_left(&self) {
        let _ = self.saved.clone().beside(LEFT).write(b"", false);
    }

    pub(crate) fn was_left(&self) -> bool {
        self.saved.clone().beside(LEFT).modified().is_some()
    }

    /// Where the place of its log is saved.
    pub(crate) fn saved(&self) -> SavedPlace {
        self.saved.clone()
    }

    /// Returns whether its last file was split in this way.
    pub(crate) fn has_split(&self, split: &Split) -> bool {
        self.files.last().is_none_or(|last| last.place.split == Hash::of_split(split))
    }

    /// Says how its last file was split, which is not in this way.
    pub(crate) fn other_split(&self, split: &Split) -> &'static str {
        self.files
            .last()
            .map_or("with other options", |last| messages::earlier_split(last.place.split, split))
    }

    /// Returns whether the file was sent without `--resume` and `--follow`.
    pub(crate) fn is_once(&self) -> bool {
        self.checksum.is_some()
    }

    /// Returns whether the log whose place is `saved` there was sent without `--resume` and `--follow`.
    pub(crate) fn has_once(saved: SavedPlace) -> bool {
        saved.beside(ONCE).modified().is_some()
    }

    /// Returns whether no file that was sent is missing.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Returns whether a command follows the log now.
    pub(crate) fn is_followed(&self) -> bool {
        self.saved.follower().is_some()
    }

    /// Returns whether the log and its rotated files are gone, and no command has taken it up elsewhere.
    pub(crate) fn is_gone(&self) -> bool {
        let has_lines = self.files.last().is_some_and(|last| last.sequence > 0);
        (has_lines && !self.is_once() && !self.path.exists() && !self.was_left() && !self.is_followed())
            && rotation::rotated(&self.path, &[]).ok().is_none_or(|files| files.is_empty())
    }

    /// Returns whether `file` has the last `count` records that were sent.
    pub(crate) fn has_last_in(&self, count: u64, file: &Path) -> bool {
        let before = self.files.iter().rev().nth(1).map_or(0, |before| before.sequence);
        let last =
            self.files.last().filter(|last| count <= (last.sequence + last.more).saturating_sub(before));
        let last = last.zip(Content::open(file, true).ok());
        last.is_some_and(|(last, content)| last.is_start_of(&content))
    }

    /// When the file was modified that was sent last.
    pub(crate) fn modified(&self) -> Option<i64> {
        self.files.last().map(|last| last.place.modified)
    }

    /// The acknowledged records that a channel lacks which knows this of the producer.
    pub(crate) fn missing_in(&self, known: &Known) -> u64 {
        let last = self.files.last().filter(|_| !known.is_forgotten());
        last.map_or(0, |last| (last.sequence + last.more).saturating_sub(known.sequence))
    }

    /// Returns whether the channel lacked acknowledged records when this run began.
    pub(crate) fn has_lost(&self) -> bool {
        self.has_lost
    }

    /// Takes over what the channel knows of the producer: more after a kill, less after a restore.
    pub(crate) fn correct(&mut self, known: &Known) {
        if self.is_once() {
            return self.files.retain(|file| file.sequence <= known.sequence);
        }
        let Ok(Note::Place { sequence, place }) = known.note.parse() else { return self.files.clear() };
        while self.files.pop_if(|last| last.sequence > sequence).is_some() {}
        // A kill may have kept whole files from the list.
        let named = place.line + place.beside.as_ref().map_or(0, |beside| beside.line);
        let is_next = |last: &SentFile| last.place.leads_to(&place) || sequence - last.sequence <= named;
        self.is_whole &= self.files.last().map_or(sequence <= named, is_next);
        self.add(sequence, place, Rows::default());
        self.files
            .last_mut()
            .into_iter()
            .for_each(|last| last.more = known.sequence.saturating_sub(sequence));
    }

    /// Begins with the files of a log that was moved here.
    pub(crate) fn inherit(&mut self, earlier: SentLog) {
        self.files = earlier.files.into_iter().map(|file| SentFile { sequence: 0, ..file }).collect();
        (self.gaps, self.is_whole) = (earlier.gaps, earlier.is_whole);
    }

    /// Notes that lines were reported as lost, after the last place.
    pub(crate) fn add_gap(&mut self) {
        self.is_in_gap = true;
    }

    /// Notes that all before `place` is in the channel.
    pub(crate) fn add(&mut self, sequence: u64, place: Place, rows: Rows) {
        let before = self.files.last().map_or(i64::MIN, |last| last.place.modified);
        if std::mem::take(&mut self.is_in_gap) && !self.files.is_empty() && before < place.modified {
            self.gaps.push(before..place.modified);
            self.saved_at = None;
        }
        // A file from before the first run is named too, without lines.
        let finished =
            place.beside.as_ref().filter(|beside| beside.relation == Relation::Older && beside.line > 0);
        if let Some(end) = finished.map(|beside| beside.place(before, place.split))
            && self.files.iter().all(|file| (file.place.offset, file.place.tail) != (end.offset, end.tail))
        {
            self.push(SentFile { sequence, place: end, more: 0, rows: Rows::default() });
        }
        self.push(SentFile { sequence, place, more: 0, rows });
    }

    fn push(&mut self, mut file: SentFile) {
        match self.files.pop_if(|last| last.place.is_blank() || last.place.leads_to(&file.place)) {
            Some(last) => {
                self.saved_at.take_if(|_| {
                    last.place.line <= 1 && last.place.line < file.place.line || file.rows.has_checksum()
                });
                file.rows = file.rows.or(last.rows);
            }
            None => self.saved_at = None,
        }
        self.files.push(file);
        if self.files.len() > MAX_FILES {
            let oldest = self.files.remove(0);
            self.gaps.retain(|gap| gap.start > oldest.place.modified);
            self.is_whole = false;
        }
    }

    /// Returns whether the log is a table or a complete file, and has none of the rows that were sent last.
    pub(crate) fn is_replaced(&self, options: &Options) -> bool {
        self.files.last().is_some_and(|last| last.rows.are_missing_in(&self.path, options))
    }

    /// Returns whether the log has most of the rows that are remembered of its last file. Blocks.
    pub(crate) fn has_rows(&self) -> bool {
        self.files.last().is_some_and(|last| last.rows.are_mostly_in(&self.path))
    }

    /// Returns whether any edit of its last file is noticed.
    pub(crate) fn has_checksum(&self) -> bool {
        self.files.last().is_some_and(|last| last.rows.has_checksum_of(last.place.offset))
    }

    /// Returns whether the log has other bytes than were sent of its last file. Blocks.
    pub(crate) fn is_edited(&self) -> bool {
        self.files.last().is_some_and(|last| last.rows.differ_from(&self.path))
    }

    /// Saves the list if it has a new file, or was not saved for a while. Blocks.
    pub(crate) fn save_if_due(&mut self) {
        if self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL) {
            self.save();
        }
    }

    /// Without the list, a file is sent again under another name, with a notice. Blocks.
    pub(crate) fn save(&mut self) {
        let _ = self.saved.write(&self.encode(), false);
        self.saved_at = Some(Instant::now());
    }

    /// Moves the lists of a data directory to the new `ids` of their channels, durably. Blocks.
    ///
    /// # Errors
    /// The data directory cannot be written.
    pub(crate) fn translate(data_dir: &Path, ids: &BTreeMap<LogId, LogId>) -> io::Result<()> {
        for mut list in SentLog::all(&SavedPlace::new(data_dir, "", ProducerId([0; 16]))) {
            if let Some(&new) = ids.get(&list.channel) {
                list.channel = new;
                list.saved.write(&list.encode(), true)?;
            }
        }
        Ok(())
    }

    /// Deletes the oldest lists of this machine, if there are too many. Blocks.
    pub(crate) fn limit_all(&self) {
        let mut all = self.saved.all(EXTENSION);
        if let Some(excess) = all.len().checked_sub(MAX_LISTS) {
            all.sort_by_cached_key(SavedPlace::modified);
            all[..excess].iter().for_each(SavedPlace::clear);
        }
    }

    fn encode(&self) -> Vec<u8> {
        let [channel, producer] =
            [self.channel.0, self.producer.map_or([0; 16], |id| id.0)].map(u128::from_be_bytes);
        let checksum = self.checksum.map(|checksum| checksum.to_string()).unwrap_or_default();
        let header = format!("sent1 {channel:x} {producer:x} {checksum} {}", self.is_whole);
        let mut lines = String::new();
        for SentFile { sequence, place, more, rows } in &self.files {
            let _ = writeln!(lines, "file {more} {rows} {}", place.note(*sequence));
        }
        for gap in &self.gaps {
            let _ = writeln!(lines, "gap {} {}", gap.start, gap.end);
        }
        [header.as_bytes(), self.path.as_os_str().as_bytes(), lines.as_bytes(), b""].join(&0)
    }

    /// `None` if the list is missing, damaged or of another version.
    fn read(saved: SavedPlace) -> Option<SentLog> {
        let (bytes, _) = saved.read()?;
        let parts: Vec<&[u8]> = bytes.split(|byte| *byte == 0).collect();
        let [header, path, lines, b""] = parts[..] else { return None };
        let header: Vec<&str> = std::str::from_utf8(header).ok()?.split(' ').collect();
        let ["sent1", channel, producer, checksum, is_whole] = header[..] else { return None };
        let id = |text| u128::from_str_radix(text, 16).ok().map(u128::to_be_bytes);
        let mut list = SentLog {
            producer: Some(ProducerId(id(producer)?)).filter(|id| id.0 != [0; 16]),
            path: OsStr::from_bytes(path).into(),
            checksum: (!checksum.is_empty()).then(|| checksum.parse()).transpose().ok()?,
            is_whole: is_whole.parse().ok()?,
            ..SentLog::empty(saved, LogId(id(channel)?))
        };
        for line in std::str::from_utf8(lines).ok()?.lines() {
            match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
                ["gap", start, end] => list.gaps.push(start.parse().ok()?..end.parse().ok()?),
                ["file", more, rows, note] => {
                    let Ok(Note::Place { sequence, place }) = note.parse() else { return None };
                    list.files.push(SentFile {
                        sequence,
                        place,
                        more: more.parse().ok()?,
                        rows: rows.parse().ok()?,
                    });
                }
                _ => return None,
            }
        }
        Some(list)
    }
}

impl SentFile {
    /// Returns whether a checksum shows that `content` has other bytes than were sent.
    pub(super) fn is_edited_in(&self, content: &Content) -> bool {
        self.rows.differ_in(content)
    }

    /// Returns whether `content` begins with what was sent. A header row alone proves nothing.
    pub(super) fn is_start_of(&self, content: &Content) -> bool {
        let SentFile { place, more, .. } = self;
        let is_telling = || {
            let is_table = place.split == Hash::of_split(&Split::Rows(RowEnds::default()));
            (place.line + more > 1 || place.head.0 > place.offset)
                && (!is_table || has_row_within(content, place.head.0.max(place.offset)))
                || place.file.is_surely_of(content)
                || content.len().is_ok_and(|len| len == place.offset)
        };
        is_telling() && place.is_in(content).unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::follow::identity::Identity;

    fn place(file: u64, offset: u64) -> Place {
        let first = Place::first(file.cast_signed(), None, &Split::Whole);
        Place { file: Identity(file), offset, line: offset, ..first }
    }

    fn open(dir: &Path, channel: u8, known: &Known) -> SentLog {
        let saved = SavedPlace::new(dir, "x", ProducerId([1; 16]));
        SentLog::open(saved, LogId([channel; 16]), ProducerId([1; 16]), Path::new("/a\n.log"), known)
    }

    fn offsets(list: &SentLog) -> Vec<(u64, u64)> {
        list.files.iter().map(|file| (file.place.offset, file.more)).collect()
    }

    #[test]
    fn a_list_has_no_more_than_its_channel() {
        let dir = tempfile::tempdir().unwrap();
        let mut list = open(dir.path(), 1, &Known::default());
        for (sequence, file, offset) in [(1, 1, 1), (5, 1, 5), (7, 2, 2), (9, 3, 2)] {
            list.add(sequence, place(file, offset), Rows::default());
        }
        list.save();
        let known = |sequence, note| Known { sequence, note, ..Known::default() };
        let killed = known(12, place(3, 3).note(10));
        assert_eq!(offsets(&open(dir.path(), 1, &killed)), [(5, 0), (2, 0), (3, 2)]);
        assert_eq!(
            offsets(&open(dir.path(), 1, &known(6, place(2, 1).note(6)))),
            [(5, 0), (1, 0)],
            "restored"
        );
        let other = open(dir.path(), 2, &killed);
        assert_eq!((offsets(&other), other.is_whole), (vec![(3, 2)], false), "another channel");
        let bytes = list.encode();
        for len in 0..bytes.len() {
            list.saved.write(&bytes[..len], false).unwrap();
            assert!(SentLog::read(list.saved.clone()).is_none(), "{len}");
        }
    }

    #[test]
    fn the_oldest_files_and_lists_are_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let mut list = open(dir.path(), 1, &Known::default());
        (1..=MAX_FILES as u64).for_each(|file| list.add(file, place(file, 1), Rows::default()));
        assert!(list.is_whole);
        list.add(1000, place(1000, 1), Rows::default());
        assert_eq!((list.files.len(), list.is_whole), (MAX_FILES, false));
        for number in 0..=MAX_LISTS {
            SavedPlace::new(dir.path(), &number.to_string(), ProducerId([1; 16]))
                .beside(ONCE)
                .write(b"", false)
                .unwrap();
        }
        list.limit_all();
        assert_eq!(list.saved.all(EXTENSION).len(), MAX_LISTS);
    }
}
