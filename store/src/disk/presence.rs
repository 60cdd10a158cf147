//! Notices that a data directory was deleted, emptied, moved or replaced. Its open files would take writes that nobody finds again.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::os;

const CHANNELS: &str = "channels";

/// Watches the directory `channels`. The data directory itself may stay when it is emptied, and its lock file may be removed.
#[derive(Debug)]
pub(super) struct Presence {
    path: PathBuf,
    /// The same through the links by which the program has named the data directory. Other programs open whatever is there now.
    named: PathBuf,
    /// The identity of the directory that was first found there. Its handle keeps a new directory from getting the same.
    first: OnceLock<(os::FileId, File)>,
}

impl Presence {
    pub(super) fn beside(lock_file: &Path, named_root: &Path) -> Presence {
        let presence = Presence {
            path: lock_file.with_file_name(CHANNELS),
            named: named_root.join(CHANNELS),
            first: OnceLock::new(),
        };
        presence.remember();
        presence
    }

    /// Takes one system call. A failure that says nothing about the path counts as no change.
    pub(super) fn is_gone(&self) -> bool {
        let Some((first, _)) = self.first.get() else {
            // A new store creates the directory after it has the lock, and before any record.
            self.remember();
            return false;
        };
        // A link is missing for a moment while some tools replace it.
        match fs::metadata(&self.named).or_else(|_| fs::metadata(&self.path)) {
            Ok(found) => os::file_id(&found) != *first,
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }

    fn remember(&self) {
        if let Ok(Some(dir)) = os::lockable_dir(&self.path)
            && let Ok(found) = dir.metadata()
        {
            self.first.get_or_init(|| (os::file_id(&found), dir));
        }
    }
}
