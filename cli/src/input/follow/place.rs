//! Where the next record of a file begins, as it is saved with the file's producer.
//!
//! The content identifies the file, since names and inodes change hands: its first bytes, and those before the place.

use std::fmt;
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, Result};
use netchan_formats::Split;
use netchan_proto::{ChannelName, ProducerId};
use sha2::{Digest, Sha256};

use super::identity::Identity;
use super::rotation::{self, Neighbour};
use super::series::{Age, Series};
use crate::hex::hex;
use crate::input::content::Content;

/// Bytes at the beginning of a file, and before a place in it, that must be the same.
pub(super) const WINDOW: usize = 4 << 10;

/// Nanoseconds of a second.
pub(super) const SECOND: i64 = 1_000_000_000;

/// A place in a file: where a record begins, or will begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// Tells files of the same content apart, as long as they keep it.
    pub(super) file: Identity,
    /// When the file was last modified, in nanoseconds since 1970. Files that were rotated later are newer.
    pub(crate) modified: i64,
    pub(super) offset: u64,
    /// Lines before it.
    pub(super) line: u64,
    /// Length and hash of the first bytes.
    pub(super) head: (u64, Hash),
    /// The hash of the bytes before `offset`.
    pub(super) tail: Hash,
    /// How the file is split.
    pub(super) split: Hash,
    /// Bytes of the next record, if more may belong to it when the file is read again.
    pub(super) len: Option<u64>,
    pub(super) beside: Option<Beside>,
}

/// What another file is to the one with a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// It came before. It may get more lines after it was rotated.
    Older,
    /// Sending goes on there after the lines of the file with the place, which is a rotated one.
    Newer,
    /// The record at the place is the last one of its file, and goes on in this one, up to the offset.
    Joined,
}

impl Relation {
    const ALL: [(Relation, &str); 3] =
        [(Relation::Older, "o"), (Relation::Newer, "n"), (Relation::Joined, "j")];
}

/// Another file of the same log, the one before or after that with the place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Beside {
    pub(super) relation: Relation,
    pub(super) file: Identity,
    pub(super) offset: u64,
    pub(super) line: u64,
    /// Hashes of the first bytes, of at most `offset`, and of those before `offset`.
    pub(super) head: Hash,
    pub(super) tail: Hash,
}

impl Beside {
    /// A place in `content`, after so many lines.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn new(relation: Relation, content: &Content, offset: u64, line: u64) -> io::Result<Beside> {
        Ok(Beside {
            relation,
            file: Identity::of(content),
            offset,
            line,
            head: Hash::of(&head_until(content, offset)?),
            tail: Hash::of(&window_before(content, offset)?),
        })
    }

    /// The same as a place of its own.
    pub(super) fn place(&self, modified: i64, split: Hash) -> Place {
        let Beside { file, offset, line, head, tail, .. } = *self;
        let head = (offset.min(WINDOW as u64), head);
        Place { file, modified, offset, line, head, tail, split, len: None, beside: None }
    }

    /// Whether `content` is this file.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn is_in(&self, content: &Content) -> io::Result<bool> {
        let is_same_file = self.file.is_of(content);
        let is_older = self.relation == Relation::Older;
        let may_be_it = match self.offset {
            // It can be known by its identity alone, which may be no more than an inode.
            0 => is_same_file && !is_older,
            // Short files may begin alike. A newer one may have been compressed; an older one counts only if it gets more lines.
            offset => is_same_file || !is_older || offset >= WINDOW as u64,
        };
        Ok(may_be_it
            && (content.is_gzip || content.version()?.len >= self.offset)
            && Hash::of(&head_until(content, self.offset)?) == self.head
            && Hash::of(&window_before(content, self.offset)?) == self.tail)
    }
}

impl Place {
    /// The beginning of a log that does not exist yet. What is older was modified at this time or before.
    pub(super) fn first(modified: i64, beside: Option<Beside>, split: &Split) -> Place {
        Place {
            file: Identity(0),
            modified,
            offset: 0,
            line: 0,
            head: (0, Hash::of(b"")),
            tail: Hash::of(b""),
            split: Hash::of_split(split),
            len: None,
            beside,
        }
    }

    /// The same in this file.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn in_file(self, content: &mut Content) -> io::Result<Place> {
        content.sync()?;
        let head = head_until(content, content.synced())?;
        Ok(Place { file: Identity::of(content), head: (head.len() as u64, Hash::of(&head)), ..self })
    }

    /// The same after what `end` says was sent. That holds for the file as it is now, at `path`.
    pub(crate) fn at(self, end: &Place, path: &Path) -> Place {
        let modified = rotation::modified(path).unwrap_or(self.modified);
        Place { modified, offset: end.offset, line: end.line, tail: end.tail, ..self }
    }

    /// Returns whether `later` is a place further on in the same file, which was not truncated in between.
    pub(super) fn leads_to(&self, later: &Place) -> bool {
        let has_same_head = self.head == later.head || self.head.0 < later.head.0;
        self.file == later.file && self.offset <= later.offset && has_same_head
    }

    /// Nothing of the file was sent, though something was in it.
    pub(crate) fn is_before_content(&self) -> bool {
        self.offset == 0 && self.head.0 > 0
    }

    /// Nothing of the file was sent, and nothing was in it.
    pub(super) fn is_blank(&self) -> bool {
        self.offset == 0 && self.head.0 == 0
    }

    /// Whether this is a place in `content`.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn is_in(&self, content: &Content) -> io::Result<bool> {
        let is_short = !content.is_gzip && content.version()?.len < self.offset;
        if self.is_blank() || is_short {
            return Ok(false);
        }
        Ok(self.is_head_of(content)? && Hash::of(&window_before(content, self.offset)?) == self.tail)
    }

    /// Whether `content` begins as the file with the place, or as the one before it, of which more than a header row was sent.
    pub(super) fn names_start_of(&self, content: &Content) -> bool {
        let before = self
            .beside
            .iter()
            .filter(|beside| beside.line > 1)
            .map(|beside| (beside.offset.min(WINDOW as u64), beside.head));
        let has_rows = |(len, _): &(u64, Hash)| has_row_within(content, *len);
        before.chain([self.head]).filter(has_rows).any(|head| begins_with(content, head).unwrap_or(false))
    }

    /// Whether `content` begins as the file with the place.
    fn is_head_of(&self, content: &Content) -> io::Result<bool> {
        begins_with(content, self.head)
    }

    /// Goes on by so many bytes.
    pub(crate) fn pass(&mut self, bytes: u64) {
        self.offset += bytes;
    }

    /// Bytes of `log` and its rotated files after a place, or of the log alone. `others` are logs of their own.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(crate) fn bytes_after(place: Option<&Place>, log: &Path, others: &[PathBuf]) -> io::Result<u64> {
        let newest = fs::metadata(log).ok();
        let len = newest.as_ref().map_or(0, Metadata::len);
        let Some(place) = place else { return Ok(len) };
        // A log that was copied and truncated has not what was before the place any more.
        let begins_as = |content: &Content| {
            Ok(!place.is_blank() && content.len()? >= place.offset && place.is_head_of(content)?)
        };
        let found = rotation::find(log, Some(place.file), true, others, begins_as)?;
        let rest = |content: &Content| content.len().unwrap_or_default().saturating_sub(place.offset);
        let (last, rest) = match &found {
            Some((content, path)) if *path == rotation::real(log) => return Ok(rest(content)),
            Some((content, _)) => (Some(content.id), rest(content)),
            None => (None, 0),
        };
        let newer = place.beside.as_ref().filter(|beside| beside.relation == Relation::Newer);
        let is_in_log =
            |beside: &&Beside| Content::open(log, true).and_then(|log| beside.is_in(&log)).unwrap_or(false);
        if let Some(beside) = newer.filter(is_in_log) {
            return Ok(rest + len.saturating_sub(beside.offset));
        }
        let series =
            Series::look(log, others, last, |file| (file.modified <= place.modified).then_some(Age::Older))?;
        let len_of = |file: &Neighbour| file.open(true).and_then(|(content, _)| content.len());
        let later: u64 = series.after(last, place.modified).filter_map(|file| len_of(file).ok()).sum();
        Ok(rest + later + len)
    }

    /// Returns whether its file may have this modification time now. bzip2 keeps only whole seconds.
    pub(super) fn may_have_time(&self, modified: i64) -> bool {
        modified >= self.modified
            || modified == self.modified.saturating_sub(self.modified.rem_euclid(SECOND))
    }

    /// Returns whether its file had this very time. Whole seconds do not count: archives and builds give them to many files.
    pub(super) fn has_exact_time(&self, modified: i64) -> bool {
        modified == self.modified && modified % SECOND != 0
    }

    /// Returns whether `file` was rotated before the one with this place.
    pub(crate) fn is_after(&self, file: &Path) -> bool {
        let has_place = |content: Content| self.is_in(&content).unwrap_or(false);
        match rotation::modified(file) {
            Some(time) if self.may_have_time(time) => {
                time <= self.modified && !Content::open(file, true).is_ok_and(has_place)
            }
            _ => true,
        }
    }

    /// Of two places in one log, the later one has the greater value.
    pub(crate) fn progress(&self) -> (i64, u64) {
        (self.modified, self.offset)
    }

    /// Lines of the file before it.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// The text to save before the record with this sequence.
    pub(crate) fn note(&self, sequence: u64) -> String {
        let Place { file: Identity(file), modified, offset, line, head, tail, split, len, beside } = self;
        let note = match len {
            None => format!(
                "place1 {sequence} {file} {modified} {offset} {line} {} {} {tail} {split}",
                head.0, head.1
            ),
            Some(len) => format!(
                "place2 {sequence:x} {file:x} {modified:x} {offset:x} {line:x} {:x} {} {tail} {split} {len:x}",
                head.0, head.1
            ),
        };
        let Some(Beside { relation, file: Identity(file), offset, line, head, tail }) = beside else {
            return note;
        };
        let kind = Relation::ALL.iter().find(|(it, _)| it == relation).map_or("", |(_, kind)| kind);
        // In hexadecimal, to stay within the limit of a note.
        format!("{note} {kind} {file:x} {offset:x} {line:x} {head} {tail}")
    }
}

/// Whether `content` begins with the bytes that have this length and hash.
pub(super) fn begins_with(content: &Content, (len, hash): (u64, Hash)) -> io::Result<bool> {
    let head = content.bytes(0, usize::try_from(len).unwrap_or(WINDOW).min(WINDOW))?;
    Ok(head.len() as u64 == len && Hash::of(&head) == hash)
}

/// Returns whether the first `len` bytes have a second line. The first one may be only a header.
pub(super) fn has_row_within(content: &Content, len: u64) -> bool {
    head_until(content, len).is_ok_and(|head| head.len() == WINDOW || head.trim_ascii_end().contains(&b'\n'))
}

/// The first bytes of a file of which so many were read.
pub(super) fn head_until(content: &Content, offset: u64) -> io::Result<Vec<u8>> {
    content.bytes(0, usize::try_from(offset).unwrap_or(WINDOW).min(WINDOW))
}

/// The bytes before `offset` by which a file is recognised.
pub(super) fn window_before(content: &Content, offset: u64) -> io::Result<Vec<u8>> {
    let count = offset.min(WINDOW as u64);
    content.bytes(offset - count, usize::try_from(count).unwrap_or(WINDOW))
}

/// Eight bytes of a SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hash([u8; 8]);

impl Hash {
    pub(super) fn of(bytes: &[u8]) -> Hash {
        Hash::from_digest(Sha256::digest(bytes).into())
    }

    fn from_digest(digest: [u8; 32]) -> Hash {
        let mut short = [0; 8];
        short.copy_from_slice(&digest[..8]);
        Hash(short)
    }

    /// How a file is split.
    pub(super) fn of_split(split: &Split) -> Hash {
        match split {
            Split::At(delimiter) => {
                Hash::from_digest(Sha256::new().chain_update(b"at").chain_update(delimiter).finalize().into())
            }
            Split::Before(first) => Hash::from_digest(
                Sha256::new().chain_update(b"before").chain_update(first.as_str()).finalize().into(),
            ),
            Split::Rows(_) => Hash::of(b"rows"),
            _ => Hash::of(b"whole"),
        }
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

impl FromStr for Hash {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Hash, Self::Err> {
        u64::from_str_radix(text, 16).map(|number| Hash(number.to_be_bytes()))
    }
}

/// What an earlier run saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Note {
    /// The record with this sequence begins here.
    Place { sequence: u64, place: Place },
    /// The note of version 0.1: how far a file was to be sent from its beginning.
    Prefix(Prefix),
}

/// The beginning of a file, with as many records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Prefix {
    pub(super) records: u64,
    pub(super) bytes: u64,
    sha256: String,
    pub(super) split: Hash,
}

impl Prefix {
    /// Whether `content` begins with it.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn is_in(&self, content: &Content) -> io::Result<bool> {
        let mut hash = Sha256::new();
        let mut input = content.from(0)?.take(self.bytes);
        let mut buffer = vec![0; 256 << 10];
        let mut hashed = 0;
        loop {
            let read = input.read(&mut buffer)?;
            if read == 0 {
                break;
            }
            hash.update(&buffer[..read]);
            hashed += read as u64;
        }
        Ok(hashed == self.bytes && hex(&hash.finalize()) == self.sha256)
    }
}

impl FromStr for Note {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Note> {
        let words: Vec<&str> = text.split(' ').collect();
        let parse = || {
            Some(match words[..] {
                ["place1", ref words @ ..] => parse_place(words, 10)?,
                ["place2", ref words @ ..] => parse_place(words, 16)?,
                ["file1", records, bytes, sha256, "open" | "whole", split] => Note::Prefix(Prefix {
                    records: records.parse().ok()?,
                    bytes: bytes.parse().ok()?,
                    sha256: sha256.to_owned(),
                    split: split.parse().ok()?,
                }),
                _ => return None,
            })
        };
        parse().with_context(|| format!("the producer's note is not one of `netchan send`: {text:?}"))
    }
}

/// A place whose numbers have this radix. The hexadecimal form has the length of the record too. `None` if it is damaged.
fn parse_place(words: &[&str], radix: u32) -> Option<Note> {
    let [sequence, file, modified, offset, line, head_len, head, tail, split, rest @ ..] = words else {
        return None;
    };
    let number = |text: &str| u64::from_str_radix(text, radix).ok();
    let (len, beside) = match radix {
        16 => rest.split_first().map(|(len, beside)| (number(len), beside))?,
        _ => (None, rest),
    };
    let place = Place {
        file: Identity(number(file)?),
        modified: if radix == 16 { number(modified)?.cast_signed() } else { modified.parse().ok()? },
        offset: number(offset)?,
        line: number(line)?,
        head: (number(head_len)?, head.parse().ok()?),
        tail: tail.parse().ok()?,
        split: split.parse().ok()?,
        len,
        beside: parse_beside(beside)?,
    };
    Some(Note::Place { sequence: number(sequence)?, place })
}

/// `None` if it is damaged.
fn parse_beside(words: &[&str]) -> Option<Option<Beside>> {
    let [kind, file, offset, line, head, tail] = words else {
        return words.is_empty().then_some(None);
    };
    let number = |text: &str| u64::from_str_radix(text, 16).ok();
    Some(Some(Beside {
        relation: Relation::ALL.iter().find(|(_, it)| it == kind)?.0,
        file: Identity(number(file)?),
        offset: number(offset)?,
        line: number(line)?,
        head: head.parse().ok()?,
        tail: tail.parse().ok()?,
    }))
}

/// The producer of a file in a channel: the same in each run. `machine` distinguishes machines that send files of the same
/// path into a channel elsewhere, by their id or `--source`. `generation` counts how often the channel has forgotten it.
pub(crate) fn producer(
    channel: &ChannelName,
    path: &std::path::Path,
    machine: &str,
    generation: u32,
) -> ProducerId {
    let mut hash = Sha256::new();
    for part in ["netchan send --resume", channel.as_str(), machine] {
        hash.update(part);
        hash.update([0]);
    }
    hash.update(path.as_os_str().as_encoded_bytes());
    if generation > 0 {
        hash.update([0]);
        hash.update(generation.to_le_bytes());
    }
    let digest: [u8; 32] = hash.finalize().into();
    let mut id = [0; 16];
    id.copy_from_slice(&digest[..16]);
    ProducerId(id)
}

/// This machine's id, or nothing if the system has none.
pub(crate) fn machine() -> String {
    std::fs::read_to_string("/etc/machine-id").map(|id| id.trim().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use netchan_proto::limits::MAX_NOTE;

    use super::*;

    #[test]
    fn a_place_fits_into_a_note_and_is_read_back() {
        let place = Place {
            file: Identity(u64::MAX),
            modified: i64::MIN,
            offset: u64::MAX,
            line: u64::MAX,
            head: (4096, Hash([0xff; 8])),
            tail: Hash([0; 8]),
            split: Hash::of_split(&Split::Whole),
            len: None,
            beside: None,
        };
        let beside = Beside {
            relation: Relation::Joined,
            file: Identity(u64::MAX),
            offset: u64::MAX,
            line: u64::MAX,
            head: Hash([0xff; 8]),
            tail: Hash([0xff; 8]),
        };
        let open = |place: &Place| Place { len: Some(1 << 40), ..place.clone() };
        let late = Place { beside: Some(beside), ..place.clone() };
        for place in [open(&place), open(&late), place, late] {
            let note = place.note(u64::MAX);
            assert!(note.len() <= MAX_NOTE, "{}", note.len());
            assert_eq!(note.parse::<Note>().unwrap(), Note::Place { sequence: u64::MAX, place });
        }
        for text in [
            "",
            "place1",
            "place2 1 2 3 4 5 6 7 8 9",
            "place3 1 2 3 4 5 6 7 8 9 10",
            "place1 1 2 3 4 5 6 7 8 9 old 1",
            "file1 1 2 00 half 00",
        ] {
            assert!(text.parse::<Note>().is_err(), "{text}");
        }
    }

    #[test]
    fn each_file_channel_and_machine_has_its_own_producer() {
        let id = |channel: &str, path: &str, machine: &str, generation| {
            producer(&ChannelName::new(channel).unwrap(), Path::new(path), machine, generation)
        };
        let all = [
            id("a", "/b", "", 0),
            id("a", "/c", "", 0),
            id("b", "/b", "", 0),
            id("a", "/b", "m", 0),
            id("a", "/b", "", 1),
        ];
        assert_eq!(id("a", "/b", "", 0), all[0]);
        for (at, id) in all.iter().enumerate() {
            assert!(!all[..at].contains(id));
        }
    }
}
