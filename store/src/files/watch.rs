//! Watches files for changes.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::read_settings;

/// Notices that small files have changed, such as those with tokens.
///
/// It compares their contents. So it also sees a link above them being swapped, which is how Kubernetes replaces a Secret.
pub struct FileWatch {
    files: Vec<PathBuf>,
    reported: Contents,
    last_seen: Contents,
}

/// `None` for a file that cannot be read.
type Contents = Vec<Option<Vec<u8>>>;

impl FileWatch {
    /// The time between two looks. A change is reported at the second one.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Takes the files as they are now for known. Call it before you read them, so that no later change is missed. Blocks.
    #[must_use]
    pub fn new(files: Vec<PathBuf>) -> FileWatch {
        let reported = read_all(&files);
        FileWatch { files, last_seen: reported.clone(), reported }
    }

    /// Returns true if there is no file to watch.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Looks at the files, and returns true once for each change. Blocks.
    pub fn has_changed(&mut self) -> bool {
        let seen = read_all(&self.files);
        // A file that is being rewritten is empty for a moment, which must not count.
        let has_changed = seen == self.last_seen && seen != self.reported;
        if has_changed {
            self.reported.clone_from(&seen);
        }
        self.last_seen = seen;
        has_changed
    }
}

/// Omits the contents, which are secrets.
impl fmt::Debug for FileWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileWatch").field("files", &self.files).finish_non_exhaustive()
    }
}

fn read_all(files: &[PathBuf]) -> Contents {
    files.iter().map(|file| read_settings(file).ok()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_a_change_that_lasts_is_reported_and_only_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        fs::write(&file, "old").unwrap();
        let mut watch = FileWatch::new(vec![file.clone()]);
        let looks = ["", "old", "old", "new", "new", "new"].map(|contents| {
            fs::write(&file, contents).unwrap();
            watch.has_changed()
        });
        assert_eq!(looks, [false, false, false, false, true, false]);
    }
}
