//! The rotated files that the first run of a log has left out, so that `--resume` can add them later, under any name, and no others.
//!
//! This machine saves a line for each: a hash of its beginning, which neither a rotation nor gzip changes, and its time, which they keep.

use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::{Log, SavedPlace};
use crate::input::content::Content;

/// Bytes of a file's beginning that are hashed.
const HEAD: u64 = 4096;

/// The files that were rotated before the first run of a log.
#[derive(Debug)]
pub(crate) struct Backlog {
    log: PathBuf,
    marks: String,
}

impl Backlog {
    /// The rotated files of `log` that have the usual names, as they are now: a rotation renames them.
    pub(crate) fn look(log: &Log) -> Backlog {
        let files = log.rotated.iter().filter(|file| log.has_usual_name(file));
        let marks: Vec<String> = files.filter_map(|file| mark(file)).collect();
        Backlog { log: log.path.clone(), marks: marks.join("\n") }
    }

    /// Remembers the files. If that fails, `--resume` takes them for new ones.
    pub(crate) fn save(&self, saved: &SavedPlace) {
        if self.marks.is_empty() {
            return saved.clear();
        }
        let _ = saved.write(self.marks.as_bytes(), true);
    }

    /// `None` if no file of `log` was left out.
    pub(crate) fn load(log: PathBuf, saved: &SavedPlace) -> Option<Backlog> {
        Some(Backlog { log, marks: String::from_utf8(saved.read()?.0).ok()? })
    }

    /// The path by which the channel is to know `file`, if it was left out.
    pub(crate) fn known_as(&self, file: &Path) -> Option<PathBuf> {
        let mark = mark(file).filter(|mark| self.marks.lines().any(|saved| saved == mark))?;
        Some(self.log.join(mark))
    }
}

fn mark(file: &Path) -> Option<String> {
    let (content, mut head) = (Content::open(file, true).ok()?, Vec::new());
    content.from(0).ok()?.take(HEAD).read_to_end(&mut head).ok()?;
    let hash: String = Sha256::digest(head).iter().take(16).map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{hash}-{}", file.metadata().ok()?.mtime()))
}
