//! The rotated files that the first run of a log has left out, so that `--resume` can add them later, under any name, and no others.
//!
//! This machine saves a line for each: a hash of its beginning, which neither a rotation nor gzip changes, and its time, which they keep.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use netchan_formats::Split;
use sha2::{Digest, Sha256};

use super::place::WINDOW;
use super::{Log, SavedPlace, SentLog, is_copy_of};
use crate::hex::hex;
use crate::input::content::Content;

const EXTENSION: &str = "backlog";

/// The files that were rotated before the first run of a log, that a later run has reported as lost, or that were restored since.
#[derive(Debug)]
pub(crate) struct Backlog {
    log: PathBuf,
    /// The mark of each file, with its path if that is known.
    files: Vec<(PathBuf, String)>,
    /// It tells which later ones were missed.
    sent: Option<SentLog>,
}

impl Backlog {
    /// The rotated files of `log` that have the usual names and are no copies of it, as they are now: a rotation renames them.
    pub(crate) fn look(log: &Log) -> Backlog {
        let files =
            log.rotated.iter().filter(|file| log.has_usual_name(file) && !is_copy_of(file, &log.path));
        Backlog {
            log: log.path.clone(),
            files: files.filter_map(|file| Some((file.clone(), mark(file)?))).collect(),
            sent: None,
        }
    }

    /// The paths that the files had at the [look](Self::look).
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.files.iter().map(|(path, _)| path.clone()).collect()
    }

    /// Takes out a file that the channel has.
    pub(crate) fn remove(&mut self, file: &Path) {
        self.files.retain(|(path, _)| path != file);
    }

    /// Remembers the files. If that fails, `--resume` takes them for new ones.
    pub(crate) fn save(&self, saved: SavedPlace) {
        let saved = saved.beside(EXTENSION);
        if self.files.is_empty() {
            return saved.clear();
        }
        let marks: Vec<&str> = self.files.iter().map(|(_, mark)| mark.as_str()).collect();
        let _ = saved.write(marks.join("\n").as_bytes(), true);
    }

    /// Before the first run of a log that is given with rotated files. If one of the `lists` has lines of them, the files before its last place become
    /// the backlog, each of which is continued on its own.
    pub(crate) fn begin_after(
        lists: impl Iterator<Item = SentLog>,
        log: &Log,
        split: &Split,
        saved: SavedPlace,
    ) {
        let mut older = Vec::new();
        for list in lists {
            match list.last_place_in(&log.path, split, &[]) {
                Some(_) if !list.is_once() => return Backlog::copy(list.saved(), saved),
                Some(place) => {
                    older = log.rotated.iter().filter(|file| place.is_after(file)).cloned().collect();
                    break;
                }
                None if list.is_once()
                    && log.rotated.iter().any(|file| list.start_of(file, split).is_some()) =>
                {
                    older.clone_from(&log.rotated)
                }
                None => {}
            }
        }
        if !older.is_empty() {
            Backlog::look(&Log { path: log.path.clone(), rotated: older }).save(saved);
        }
    }

    /// Gives a log the backlog that it had under another path.
    pub(crate) fn copy(from: SavedPlace, to: SavedPlace) {
        if let Some((marks, _)) = from.beside(EXTENSION).read() {
            let _ = to.beside(EXTENSION).write(&marks, true);
        }
    }

    /// Also looks for restored files beside `log`. `None` if no file of it was left out. Blocks.
    pub(crate) fn load(log: PathBuf, saved: SavedPlace) -> Option<Backlog> {
        let marks =
            saved.clone().beside(EXTENSION).read().and_then(|(bytes, _)| String::from_utf8(bytes).ok());
        let mut files: Vec<_> =
            marks.unwrap_or_default().lines().map(|mark| (PathBuf::new(), mark.to_owned())).collect();
        let sent = SentLog::load(saved);
        let restored = sent.iter().flat_map(SentLog::restored);
        files.extend(restored.filter_map(|file| Some((PathBuf::new(), mark(&file)?))));
        (!files.is_empty() || sent.as_ref().is_some_and(|sent| !sent.gaps.is_empty())).then_some(Backlog {
            log,
            files,
            sent,
        })
    }

    /// The path by which the channel is to know `file`, if it was left out. One that `is_alone` on the command line need only be missing in the list.
    pub(crate) fn known_as(&self, file: &Path, is_alone: bool) -> Option<PathBuf> {
        let mark = mark(file)?;
        let is_missed = |sent: &SentLog| {
            // A file that was copied back has a new time.
            let has_head = self.files.iter().any(|(_, saved)| head_of(saved) == head_of(&mark));
            sent.has_missed(file) || (is_alone || has_head || !sent.gaps.is_empty()) && sent.has_skipped(file)
        };
        let is_saved = self.files.iter().any(|(_, saved)| *saved == mark);
        (is_saved || self.sent.as_ref().is_some_and(is_missed)).then(|| self.log.join(mark))
    }

    /// The log of a path from [`known_as`](Self::known_as). `None` for a real path, which is never below a file.
    pub(crate) fn log_of(known_as: &Path) -> Option<&Path> {
        known_as.parent().filter(|log| log.is_file())
    }
}

fn mark(file: &Path) -> Option<String> {
    let head = Content::open(file, true).ok()?.bytes(0, WINDOW).ok()?;
    let hash = hex(&Sha256::digest(head)[..16]);
    Some(format!("{hash}-{}", file.metadata().ok()?.mtime()))
}

/// A mark without its time.
fn head_of(mark: &str) -> Option<&str> {
    mark.split('-').next()
}
