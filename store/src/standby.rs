//! The node that waits to take a data directory over from the program that holds it.
//!
//! It locks the file `standby` there, which has its settings for new channels, in general and for patterns (NC-DSK-115, NC-DSK-155). While the file is locked,
//! the holder applies those settings, and other programs leave the directory to that node. The file means nothing without its lock.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::defaults::ChannelDefaults;

/// The name of the file in the data directory.
const FILE_NAME: &str = "standby";
/// Bytes of the file that are read: more than all settings of all the patterns that a node may have.
const MAX_FILE: u64 = 1 << 20;
/// How often a program looks whether the standby has taken the directory, and the pause between two looks.
const LOOKS: u32 = 200;
const PAUSE: Duration = Duration::from_millis(10);

/// The file of a data directory's standby, if there is a directory. All methods block.
#[derive(Clone, Debug, Default)]
pub struct Standby(Option<PathBuf>);

/// A node is the standby while this lives.
#[derive(Debug)]
pub struct StandbyLock {
    _file: File,
}

impl Standby {
    /// The standby of this directory. Without one there never is any.
    #[must_use]
    pub fn of(data_dir: Option<&Path>) -> Standby {
        Standby(data_dir.map(|dir| dir.join(FILE_NAME)))
    }

    /// Makes this node the standby. `None` if another one is.
    ///
    /// # Errors
    /// The file cannot be written. [`Unsupported`](io::ErrorKind::Unsupported) on Windows, where nobody could read the locked file.
    pub fn claim(&self, defaults: &ChannelDefaults) -> io::Result<Option<StandbyLock>> {
        let Some(path) = self.0.as_ref().filter(|_| !self.is_waiting()) else { return Ok(None) };
        if cfg!(windows) {
            let what = "processes cannot share a data directory on Windows; give each its own";
            return Err(io::Error::new(io::ErrorKind::Unsupported, what));
        }
        // It gets its name only when it is complete and locked.
        let new = path.with_extension(format!("new{}", std::process::id()));
        let mut file = crate::os::file_options().write(true).create(true).truncate(true).open(&new)?;
        crate::files::inherit_owner(&new);
        let lines = defaults.to_text();
        let claimed =
            file.lock().and_then(|()| file.write_all(lines.as_bytes())).and_then(|()| fs::rename(&new, path));
        claimed.inspect_err(|_| drop(fs::remove_file(&new)))?;
        Ok(Some(StandbyLock { _file: file }))
    }

    /// Returns whether a node waits for the directory.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.open().is_some()
    }

    /// Waits until the standby has taken the directory or has ended, for at most two seconds: it may hang.
    pub fn give_way(&self) {
        (0..LOOKS).take_while(|_| self.is_waiting()).for_each(|_| std::thread::sleep(PAUSE));
    }

    /// The settings that the standby gives to new channels. Those that this version does not know are left out.
    #[must_use]
    pub fn defaults(&self) -> ChannelDefaults {
        let mut text = String::new();
        if let Some(Err(error)) = self.open().map(|file| file.take(MAX_FILE).read_to_string(&mut text)) {
            tracing::warn!(%error, "the settings of the node that waits for the data directory cannot be read");
        }
        ChannelDefaults::from_text(&text)
    }

    /// The file, if it is locked.
    fn open(&self) -> Option<File> {
        let file = File::open(self.0.as_ref()?).ok()?;
        matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)).then_some(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(windows)]
    fn a_standby_is_refused_on_windows() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let claimed = Standby::of(Some(dir.path())).claim(&ChannelDefaults::default());
        assert!(claimed.is_err_and(|error| error.kind() == io::ErrorKind::Unsupported));
        Ok(())
    }

    /// NC-DSK-115
    #[test]
    #[cfg(unix)]
    fn the_settings_of_one_standby_count_while_it_waits() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let standby = Standby::of(Some(dir.path()));
        let general = netchan_proto::Settings::default().max_bytes(Some(1 << 20));
        let limit = ChannelDefaults { general, by_pattern: Vec::new() };
        let claimed = standby.claim(&limit)?;
        assert_eq!(fs::read_to_string(dir.path().join(FILE_NAME))?, "8 1048576\n");
        assert!(standby.claim(&ChannelDefaults::default())?.is_none());
        fs::write(dir.path().join(FILE_NAME), "200 1\nx\n8 1048576\n")?;
        assert_eq!(standby.defaults(), limit);
        drop(claimed);
        standby.give_way();
        assert_eq!(standby.defaults(), ChannelDefaults::default());
        Ok(())
    }
}
