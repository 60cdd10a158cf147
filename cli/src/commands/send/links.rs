//! Follows FILEs behind a link to a directory, such as `current/log/app.log`, when a deployment points the link elsewhere.
//!
//! A log is known by its path without links. So the new directory has new logs, and the old ones are finished.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::logs::resolved;
use crate::input::content::FileId;
use crate::input::follow::{Directory, SavedPlace};

/// Directories of earlier runs that are remembered.
const MAX_EARLIER: usize = 8;

/// The inode of a deleted directory is used again.
type Id = (FileId, Option<SystemTime>);

/// The FILEs that have a link in their directory's path.
pub(super) struct Links {
    /// Each as its directory is spelt on the command line.
    given: Vec<Directory>,
    /// The directories that they have pointed to, the latest last, each with its identity.
    seen: Vec<(Directory, Option<Id>)>,
    saved: Option<SavedPlace>,
}

impl Links {
    /// Also returns what they stood for in earlier runs of the command, whose place is `saved`, and no longer do. Blocks.
    pub(super) fn new(mut given: Vec<Directory>, saved: Option<SavedPlace>) -> (Links, Vec<Directory>) {
        // With a slash at its end, a link counts as its directory.
        given.retain(|dir| dir.path.components().as_path().ancestors().any(Path::is_symlink));
        let saved = saved.filter(|_| !given.is_empty()).map(|saved| saved.beside("links"));
        let bytes = saved.as_ref().and_then(SavedPlace::read).map(|(bytes, _)| bytes).unwrap_or_default();
        let paths: Vec<PathBuf> =
            bytes.split(|byte| *byte == 0).map(|path| OsStr::from_bytes(path).into()).collect();
        let mut links = Links { given, seen: Vec::new(), saved };
        links.look();
        let earlier =
            paths.chunks_exact(2).map(|pair| Directory { path: pair[0].clone(), pattern: pair[1].clone() });
        let mut earlier: Vec<_> = earlier.filter(|dir| dir.path.is_dir() && !links.has(dir)).collect();
        earlier.drain(..earlier.len().saturating_sub(MAX_EARLIER));
        links.seen.splice(..0, earlier.iter().map(|dir| (dir.clone(), id(dir))));
        links.save();
        (links, earlier)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.given.is_empty()
    }

    /// Returns the directories that the links have come to point to. Blocks.
    pub(super) fn take_new(&mut self) -> Vec<Directory> {
        let new = self.look();
        if !new.is_empty() {
            self.save();
        }
        new
    }

    fn look(&mut self) -> Vec<Directory> {
        let mut new = Vec::new();
        for Directory { path, pattern } in self.given.clone() {
            // A link may be missing for a moment while it is replaced.
            let Some(path) = resolved(&path).ok().filter(|path| path.is_dir()) else { continue };
            let dir = Directory { path, pattern };
            if !self.has(&dir) {
                self.seen.push((dir.clone(), id(&dir)));
                new.push(dir);
            }
        }
        new
    }

    /// A directory that was renamed has the files that are open already.
    fn has(&self, dir: &Directory) -> bool {
        self.seen
            .iter()
            .any(|(seen, own)| seen.pattern == dir.pattern && (seen.path == dir.path || *own == id(dir)))
    }

    /// Without the list, the next run leaves out what the old logs have got since.
    fn save(&self) {
        let paths = self.seen.iter().flat_map(|(dir, _)| [&dir.path, &dir.pattern]);
        let bytes = paths.map(|path| path.as_os_str().as_bytes()).collect::<Vec<_>>().join(&0);
        let _ = self.saved.as_ref().map(|saved| saved.write(&bytes, true));
    }
}

fn id(dir: &Directory) -> Option<Id> {
    dir.path.metadata().ok().map(|metadata| (FileId::of(&metadata), metadata.created().ok()))
}
