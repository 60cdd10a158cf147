//! The text files in which a member keeps what it knows of its cluster (spec/22-members.md). They need no lock of the data directory.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

/// Bytes of a file that are read. That is enough for a line about each node of the largest cluster.
const MAX_LEN: u64 = 4 << 20;

/// A file about the cluster in a data directory. A node works without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterFile {
    /// The members to look for at the next start.
    Members,
    /// Other running nodes with this node's id, a line each.
    Clones,
    /// The notice with which this node has retired (spec/30-fleets.md).
    Retired,
}

impl ClusterFile {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            ClusterFile::Members => "members",
            ClusterFile::Clones => "clones",
            ClusterFile::Retired => "retired",
        }
    }

    /// Returns true if the file is there.
    #[must_use]
    pub fn exists(self, data_dir: &Path) -> bool {
        data_dir.join(self.name()).exists()
    }

    /// Returns the text, which is empty if the file cannot be read. Blocks.
    #[must_use]
    pub fn read(self, data_dir: &Path) -> String {
        let mut bytes = Vec::new();
        let _ = File::open(data_dir.join(self.name()))
            .and_then(|file| file.take(MAX_LEN).read_to_end(&mut bytes));
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Replaces the file as a whole, or removes it if `text` is empty. Blocks.
    ///
    /// # Errors
    /// The disk's error. The file is then as before.
    pub fn write(self, data_dir: &Path, text: &str) -> io::Result<()> {
        let path = data_dir.join(self.name());
        if text.is_empty() {
            return if path.exists() { fs::remove_file(path) } else { Ok(()) };
        }
        let temporary = path.with_extension("tmp");
        let mut file = crate::os::file_options().write(true).create(true).truncate(true).open(&temporary)?;
        crate::files::inherit_owner(&temporary);
        file.write_all(text.as_bytes())?;
        crate::os::sync_all(&file)?;
        crate::os::retry_while_in_use(|| fs::rename(&temporary, &path))
    }
}
