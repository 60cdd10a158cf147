//! Output files: opened to append, truncated to the length that a saved position belongs to, and synced before it is saved.
//!
//! Other programs rotate these files. One that was renamed is written on until it is [opened again](OutputFile::reopen), and one
//! that was deleted is created again.

use std::fs::{File, Metadata, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr, write};

use super::length::{Length, length_of, saved_length, truncate_to};
use super::pipe;
use crate::error::{Context, Error, Result};
use crate::export::event::{Event, Events};

/// An output file, or a descriptor such as stdout.
#[derive(Debug)]
pub(crate) struct OutputFile {
    file: File,
    /// `None` for stdout.
    path: Option<PathBuf>,
    /// The file's length after the last write, or when it was opened. Others may have changed it since.
    length: u64,
    /// Everything written is on the disk. Always true for a pipe, a terminal or a device.
    is_synced: bool,
    /// The file was created, and a power failure could still take away its name.
    is_new: bool,
    is_locked: bool,
    syncs: Syncs,
}

impl OutputFile {
    /// Writes to the descriptor that the program was given.
    pub(crate) fn stdout(stdout: OwnedFd) -> OutputFile {
        OutputFile {
            file: File::from(stdout),
            path: None,
            length: 0,
            is_synced: true,
            is_new: false,
            is_locked: false,
            syncs: Syncs::default(),
        }
    }

    /// Opens the file at `path` to append.
    ///
    /// # Errors
    /// It cannot be opened.
    pub(crate) fn open(path: &Path) -> Result<OutputFile> {
        let (file, is_new) = open_to_append(path)?;
        let (length, path) = (length_of(&file, path)?, Some(path.to_owned()));
        Ok(OutputFile {
            file,
            path,
            length,
            is_synced: true,
            is_new,
            is_locked: false,
            syncs: Syncs::default(),
        })
    }

    /// Keeps other runs from saving positions in this file, and later in those that replace it: each would cut off the records of the other.
    ///
    /// # Errors
    /// Another run does so.
    pub(crate) fn lock(&mut self) -> Result<()> {
        self.is_locked = true;
        match &self.path {
            Some(path) if metadata(&self.file)?.is_file() => lock_output(&self.file, path),
            _ => Ok(()),
        }
    }

    /// Returns whether another run has [locked](Self::lock) the file.
    pub(crate) fn is_in_use(&self) -> bool {
        let tried =
            self.file.try_lock_shared().and_then(|()| self.file.unlock().map_err(TryLockError::Error));
        matches!(tried, Err(TryLockError::WouldBlock))
    }

    /// Truncates the file as [`truncate_to`] to the length that was saved, and returns whether it ends there.
    ///
    /// # Errors
    /// A part of it is lost, or no length was saved.
    pub(crate) fn truncate(
        &mut self,
        saved: Option<Length>,
        is_closed: bool,
        events: &Events,
    ) -> Result<bool> {
        let Some(path) = &self.path else { return Ok(true) };
        let expected = saved_length(path, saved)?;
        self.length = truncate_to(&self.file, path, expected, is_closed, events)?;
        Ok(self.length == expected.bytes)
    }

    /// Opens the path again: the file was renamed, and records continue in a new one.
    ///
    /// # Errors
    /// What was written cannot be synced, or no file can be opened.
    pub(crate) fn reopen(&mut self) -> Result<()> {
        self.sync()?;
        self.replace()
    }

    fn replace(&mut self) -> Result<()> {
        if let Some(path) = &self.path {
            (self.file, self.is_new) = open_to_append(path)?;
            self.length = length_of(&self.file, path)?;
        }
        if self.is_locked { self.lock() } else { Ok(()) }
    }

    /// Looks whether others have changed the file since the last write, and returns whether they have. A deleted one is created again.
    ///
    /// # Errors
    /// It cannot be read or created.
    pub(crate) fn see_changes(&mut self, events: &Events) -> Result<bool> {
        let Some(path) = &self.path else { return Ok(false) };
        if is_deleted(&self.file)? {
            let event = if path.exists() { Event::Replaced } else { Event::Deleted };
            events.report(event(path.clone()));
            self.replace()?;
            return Ok(true);
        }
        let length = length_of(&self.file, path)?;
        Ok(std::mem::replace(&mut self.length, length) != length)
    }

    /// Whether it ends as in [`is_cut_off`].
    pub(crate) fn is_cut_off(&self, delimiter: &[u8]) -> bool {
        self.length > 0 && self.path.as_ref().is_some_and(|path| is_cut_off(path, delimiter))
    }

    /// Writes all bytes, and leaves those in `bytes` that a pipe has not taken. Blocks while the reader is slow.
    ///
    /// # Errors
    /// They cannot be written.
    pub(crate) fn write_all(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        self.is_synced = false;
        if self.path.is_none() {
            return write_all(&self.file, bytes);
        }
        append(&self.file, bytes)?;
        self.length = self.file.metadata()?.len();
        Ok(())
    }

    /// Returns the file, if it is a pipe.
    ///
    /// # Errors
    /// Its type cannot be read.
    pub(crate) fn as_pipe(&self) -> io::Result<Option<&File>> {
        Ok(pipe::is_pipe(&self.file)?.then_some(&self.file))
    }

    /// Makes what was written survive a power failure, if it went to a regular file.
    ///
    /// # Errors
    /// The disk failed: none of it may be taken for written.
    pub(crate) fn sync(&mut self) -> Result<()> {
        self.syncs.run(|| {
            if !self.is_synced && metadata(&self.file)?.is_file() {
                self.file.sync_data().context("the output cannot be synced")?;
            }
            self.is_synced = true;
            if let (true, Some(path)) = (std::mem::take(&mut self.is_new), &self.path) {
                sync_parent(path)
                    .with_context(|| format!("the directory of {} cannot be synced", path.display()))?;
            }
            Ok(())
        })
    }

    /// Returns whether it is stdout, or a file without bytes.
    pub(crate) fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// The length of the file, as it is known; `None` for stdout.
    pub(crate) fn length(&self) -> Option<Length> {
        self.path.as_ref().map(|path| Length::of(&self.file, path, self.length))
    }
}

/// The syncs of an output. None succeeds after one that failed: the system reports a lost write once, and would then call the rest
/// synced.
#[derive(Debug, Default)]
pub(crate) struct Syncs {
    has_failed: bool,
}

impl Syncs {
    /// # Errors
    /// That of `sync`, or an earlier one has failed.
    pub(crate) fn run(&mut self, sync: impl FnOnce() -> Result<()>) -> Result<()> {
        if self.has_failed {
            return Err(Error::Unusable(
                "an earlier sync of the output has failed: some of it may be lost".into(),
            ));
        }
        let synced = sync();
        self.has_failed = synced.is_err();
        synced
    }
}

/// Appends all bytes to an output file, or none: the next record would continue what a full disk left of one.
///
/// # Errors
/// They cannot be written.
pub(crate) fn append(file: &File, bytes: &mut &[u8]) -> io::Result<()> {
    let before = file.metadata()?;
    let written = write_all(file, bytes);
    if written.is_err() && before.is_file() {
        // The first error says what is wrong.
        let _ = file.set_len(before.len());
    }
    written
}

/// Locks an output file whose length is saved with a position, until it is closed.
///
/// # Errors
/// Another run has locked it.
pub(crate) fn lock_output(file: &File, path: &Path) -> Result<()> {
    if lock(file) { Ok(()) } else { Err(Error::InUse(path.to_owned())) }
}

/// Locks a file until it is closed, and returns whether nobody else has locked it.
pub(crate) fn lock(file: &File) -> bool {
    // Some file systems have no locks.
    !matches!(file.try_lock(), Err(TryLockError::WouldBlock))
}

/// Whether the file at `path` ends without `delimiter`: its last record had none, or a killed run did not finish it.
#[doc(hidden)]
pub fn is_cut_off(path: &Path, delimiter: &[u8]) -> bool {
    let is_cut_off = || {
        // Opening a pipe would wait for its writer.
        let file = path.is_file().then(|| File::open(path).ok())??;
        let len = file.metadata().ok()?.len();
        let count = len.min(delimiter.len() as u64);
        let mut end = vec![0; usize::try_from(count).ok()?];
        file.read_exact_at(&mut end, len - count).ok()?;
        Some(len > 0 && end != delimiter)
    };
    is_cut_off().unwrap_or(false)
}

/// Opens a file to append, and says whether it was created.
fn open_to_append(path: &Path) -> Result<(File, bool)> {
    let mut options = OpenOptions::new();
    // A regular file is read for its checksum, also after a rename. To read a pipe would hide that its reader is gone.
    options.append(true).read(!path.exists() || path.is_file() && File::open(path).is_ok());
    let opened = match options.open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            options.create(true).open(path).map(|file| (file, true))
        }
        opened => opened.map(|file| (file, false)),
    };
    opened.with_context(|| format!("the output {} cannot be opened", path.display()))
}

/// Whether the file has no name any more, so that nobody would find what is written to it.
///
/// # Errors
/// Its metadata cannot be read.
pub(crate) fn is_deleted(file: &File) -> Result<bool> {
    Ok(metadata(file)?.nlink() == 0)
}

fn metadata(file: &File) -> Result<Metadata> {
    file.metadata().context("the output cannot be read")
}

/// Writes all bytes, and waits for space in a pipe that its reader has made non-blocking.
fn write_all(file: &File, bytes: &mut &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match retry_on_intr(|| write(file, bytes)) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => *bytes = &bytes[written..],
            Err(Errno::AGAIN) => _ = retry_on_intr(|| poll(&mut [PollFd::new(file, PollFlags::OUT)], None))?,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Makes the name of a new file survive a power failure.
fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_directory(parent.unwrap_or(Path::new(".")))
}

/// Makes the names of the files in a directory survive a power failure.
///
/// # Errors
/// The disk failed.
pub(crate) fn sync_directory(dir: &Path) -> io::Result<()> {
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        // Some file systems cannot sync a directory, and a directory need not be readable.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::PermissionDenied) => Ok(()),
        synced => synced,
    }
}

/// Makes everything that was written to the file system of `dir` survive a power failure. For many new files this takes less
/// time than to sync each of them and its directory. Returns false if the system cannot do it.
///
/// # Errors
/// The disk failed.
pub(crate) fn sync_file_system(dir: impl AsFd) -> io::Result<bool> {
    // Unit tests take the way of the other systems, where `sync` may return before the disk has the data.
    #[cfg(all(target_os = "linux", not(test)))]
    return Ok(netchan::files::has_reliable_syncfs(&dir) && rustix::fs::syncfs(dir).map(|()| true)?);
    #[cfg(any(not(target_os = "linux"), test))]
    {
        drop(dir);
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn open(path: &Path, saved: Option<Option<u64>>) -> Result<OutputFile> {
        let mut file = OutputFile::open(path)?;
        if let Some(length) = saved {
            file.truncate(length.map(Length::plain), false, &Events::default())?;
        }
        Ok(file)
    }

    #[test]
    fn an_output_is_truncated_to_its_saved_length() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("out");
        fs::write(&path, "0123456789").unwrap();
        assert_eq!(open(&path, None).unwrap().length, 10);
        let mut file = open(&path, Some(Some(4))).unwrap();
        assert_eq!(file.length, 4);
        file.write_all(&mut &b"x"[..]).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"0123x");
        assert!(open(&path, Some(Some(6))).is_err(), "shorter than the position says");
        assert!(open(&path, Some(None)).is_err(), "saved without an output file");
        fs::write(&path, "").unwrap();
        assert_eq!(open(&path, Some(Some(6))).unwrap().length, 0, "after a rotation");
    }

    #[test]
    fn a_renamed_output_is_left_when_it_is_opened_again_and_a_deleted_one_is_created_again() {
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (dir.path().join("out"), dir.path().join("out.1"));
        let mut file = open(&path, None).unwrap();
        file.write_all(&mut &b"one\n"[..]).unwrap();
        fs::rename(&path, &old).unwrap();
        file.write_all(&mut &b"two\n"[..]).unwrap();
        file.reopen().unwrap();
        file.write_all(&mut &b"three\n"[..]).unwrap();
        assert_eq!(fs::read(&old).unwrap(), b"one\ntwo\n");
        assert_eq!(fs::read(&path).unwrap(), b"three\n");
        assert!(!file.see_changes(&Events::default()).unwrap());
        fs::write(&path, "other").unwrap();
        assert!(
            file.see_changes(&Events::default()).unwrap() && !file.see_changes(&Events::default()).unwrap()
        );
        fs::remove_file(&path).unwrap();
        assert!(file.see_changes(&Events::default()).unwrap());
        file.write_all(&mut &b"four\n"[..]).unwrap();
        file.sync().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"four\n");
    }

    #[test]
    fn after_a_failed_sync_no_other_one_succeeds() {
        let mut syncs = Syncs::default();
        syncs.run(|| Ok(())).unwrap();
        syncs.run(|| Err(Error::Unusable("the disk failed".into()))).unwrap_err();
        syncs.run(|| Ok(())).unwrap_err();
    }

    #[test]
    fn a_file_is_cut_off_if_it_does_not_end_with_the_delimiter() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("out");
        assert!(!is_cut_off(&path, b"\n"), "there is none");
        for (content, delimiter, expected) in [
            ("", "\n", false),
            ("one\n", "\n", false),
            ("one\ntw", "\n", true),
            ("one", "", false),
            ("-", "--", true),
            ("one--", "--", false),
        ] {
            fs::write(&path, content).unwrap();
            assert_eq!(is_cut_off(&path, delimiter.as_bytes()), expected, "{content:?} {delimiter:?}");
        }
    }
}
