//! The last place of a file, kept on this machine as well: while the channel is out of reach, nothing else tells where to go on.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use netchan_formats::csv::Table;
use netchan_proto::ProducerId;
use sha2::{Digest, Sha256};

use super::place::{Note, Place, WINDOW};
use super::{Known, Options, rotation, rows};
use crate::hex::hex;
use crate::input::content::Content;
use crate::terminal::units::counted;

/// The folder in the data directory.
const DIR: &str = "followed";
/// Extensions of files beside a place: the lock of a command, with its process, and the command that follows a log.
const LOCK: &str = "lock";
const FOLLOWER: &str = "follower";

/// Where the place of one file in one channel is saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SavedPlace {
    path: PathBuf,
}

/// A place, and the text that [`Place::note`] gives for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) note: String,
    pub(crate) place: Place,
    /// Records before the place.
    pub(crate) sequence: u64,
}

impl Saved {
    /// `None` if the text is not that of a place.
    fn parse(note: &str) -> Option<Saved> {
        let Ok(Note::Place { sequence, place }) = note.parse() else { return None };
        Some(Saved { note: note.to_owned(), place, sequence })
    }

    /// The records before this place that the channel lacks. `None` if it has them all, or has no place and was not `restored`.
    fn records_missing_in(&self, known: &Known, is_restored: bool) -> Option<u64> {
        let placed = Saved::parse(&known.note).map(|saved| saved.sequence).or(is_restored.then_some(0));
        let sent = placed?.max(known.sequence);
        self.sequence.checked_sub(sent).filter(|missing| *missing > 0)
    }

    /// Returns whether `log` is the file with this place, and still begins with the lines that were sent.
    pub(crate) fn is_continued_in(&self, log: &Path) -> bool {
        let is_it = |file: Content| self.place.file.is_of(&file) && self.place.is_in(&file).unwrap_or(false);
        self.sequence > 0 && Content::open(log, true).is_ok_and(is_it)
    }

    /// The warning for an export that was replaced, if the channel lacks rows that were read of the versions before.
    pub(crate) fn replaced_unsent(
        &self,
        log: &Path,
        known: &Known,
        is_restored: bool,
        options: &Options,
    ) -> Option<String> {
        let unsent = self.records_missing_in(known, is_restored)?;
        // An older file has none of these rows.
        let since = Saved::parse(&known.note).map_or(i64::MIN, |known| known.place.modified);
        let has_rotated = || {
            rotation::rotated(log, &options.files)
                .is_ok_and(|files| files.iter().any(|file| file.modified >= since))
        };
        let head = Content::open(log, true).and_then(|file| file.bytes(0, WINDOW)).unwrap_or_default();
        let has_header = options.table.as_ref().is_some_and(Table::has_header_row);
        let header = if has_header { rows::header_lines(log, &head, options) as u64 } else { 0 };
        // These are sent again.
        let kept = if Known::local(self.note.clone()).is_in(log) {
            self.place.line.saturating_sub(header)
        } else {
            0
        };
        let lost = unsent.checked_sub(kept).filter(|lost| *lost > 0)?;
        (rows::is_export(log, options) && !known.is_in(log) && !has_rotated()).then(|| {
            format!(
                "{}: the channel lacks {} that the last run read from earlier versions. Unless this version has them too, they are lost: give \
                 each export a name of its own",
                log.display(),
                counted(lost, options.split.word())
            )
        })
    }

    /// The warning for a log that is gone, if the channel lacks lines that it had at this place.
    pub(crate) fn unsent(&self, log: &Path, known: &Known) -> Option<String> {
        let which = match Saved::parse(&known.note) {
            // Records without a note were sent under another name, or to a channel that was deleted since.
            None if self.sequence > 0 => return None,
            None if self.place.is_blank() => "its lines, if it had any".to_owned(),
            None => "its lines".to_owned(),
            Some(_) => format!("at least {} of its lines", self.records_missing_in(known, false)?),
        };
        Some(format!(
            "{} is gone, and the channel lacks {which}. If you have a copy, put it back under this name",
            log.display()
        ))
    }
}

impl SavedPlace {
    /// `channel` is the channel as it is reached, and `producer` that of the file.
    pub(crate) fn new(data_dir: &Path, channel: &str, producer: ProducerId) -> SavedPlace {
        let digest: [u8; 32] = Sha256::new().chain_update(channel).chain_update(producer.0).finalize().into();
        let name = hex(&digest[..16]);
        SavedPlace { path: data_dir.join(DIR).join(name) }
    }

    /// Another file of the same log.
    pub(crate) fn beside(self, extension: &str) -> SavedPlace {
        SavedPlace { path: self.path.with_extension(extension) }
    }

    /// Returns whether both are files of the same log.
    pub(crate) fn is_beside(&self, other: &SavedPlace) -> bool {
        let [own, other] =
            [self, other].map(|saved| rotation::name(&saved.path).split(|byte| *byte == b'.').next());
        own == other
    }

    /// The files of all logs that have this extension.
    pub(super) fn all(&self, extension: &str) -> Vec<SavedPlace> {
        let entries = self.path.parent().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten();
        let paths = entries.flatten().map(|entry| entry.path());
        paths
            .filter(|path| path.extension().is_some_and(|it| it == extension))
            .map(|path| SavedPlace { path })
            .collect()
    }

    /// When the file was written, in nanoseconds since 1970.
    pub(super) fn modified(&self) -> Option<i64> {
        rotation::modified(&self.path)
    }

    /// `None` if there is no place that can be read.
    pub(crate) fn load(&self) -> Option<Saved> {
        Saved::parse(fs::read_to_string(&self.path).ok()?.trim_end())
    }

    /// Saves the place where the first run begins, so that it survives a power failure.
    ///
    /// # Errors
    /// The data directory cannot be written.
    pub(crate) fn begin(&self, place: Place) -> io::Result<Saved> {
        let note = place.note(0);
        self.write(format!("{note}\n").as_bytes(), true)?;
        Ok(Saved { note, place, sequence: 0 })
    }

    /// Saves a later place, which the channel has as well.
    ///
    /// # Errors
    /// The data directory cannot be written.
    pub(crate) fn save(&self, note: &str) -> io::Result<()> {
        self.write(format!("{note}\n").as_bytes(), false)
    }

    /// Marks the file as followed until this process ends. If another process has done so, calls `on_wait` with the lock, and blocks until that ends.
    ///
    /// # Errors
    /// The data directory cannot be written, or has no locks.
    pub(crate) fn claim(&self, on_wait: impl FnOnce(&File)) -> io::Result<()> {
        self.create_dir()?;
        let path = self.path.with_extension(LOCK);
        let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            on_wait(&file);
            file.lock()?;
        }
        let written = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
        std::mem::forget(file);
        written
    }

    /// Notes that this process follows the log, and has [claimed](Self::claim) `command`. A lock for each log would take a descriptor.
    pub(crate) fn set_follower(&self, command: &SavedPlace) {
        let name = command.path.file_name().unwrap_or_default().to_string_lossy();
        // Without it, `--resume` takes the log from this process.
        let _ =
            self.clone().beside(FOLLOWER).write(format!("{name} {}", std::process::id()).as_bytes(), false);
    }

    /// Returns whether a process follows the log, or has done so.
    pub(crate) fn was_followed(&self) -> bool {
        self.path.with_extension(FOLLOWER).exists()
    }

    /// The process that follows the log, if it still runs.
    pub(crate) fn follower(&self) -> Option<u32> {
        let text = fs::read_to_string(self.path.with_extension(FOLLOWER)).ok()?;
        let (command, pid) = text.split_once(' ')?;
        let lock = self.path.with_file_name(command).with_extension(LOCK);
        let is_held = || {
            File::open(&lock)
                .is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
        };
        pid.parse().ok().filter(|_| fs::read_to_string(&lock).is_ok_and(|holder| holder == pid) && is_held())
    }

    /// The file that says that invalid lines of the log were skipped.
    pub(crate) fn skip_mark(&self) -> SavedPlace {
        self.clone().beside("skipped")
    }

    /// The file with the options that the log was last followed with.
    pub(crate) fn follower_options(&self) -> SavedPlace {
        self.clone().beside("with")
    }

    /// The file that says that lines of the log may be lost, until a record has said so.
    pub(crate) fn loss_mark(&self) -> SavedPlace {
        self.clone().beside("loss")
    }

    /// The file that says how many lines of the log are sent again.
    pub(crate) fn repeat_mark(&self) -> SavedPlace {
        self.clone().beside("repeats")
    }

    pub(crate) fn clear(&self) {
        let _ = fs::remove_file(&self.path);
    }

    /// Forgets the place of a log that is gone.
    pub(crate) fn remove(&self) {
        self.clear();
        self.skip_mark().clear();
        self.repeat_mark().clear();
        self.loss_mark().clear();
        self.follower_options().clear();
        let _ = fs::remove_file(self.path.with_extension(FOLLOWER));
    }

    /// The bytes of the file, which for a followed directory are its registry, and when they were written.
    pub(crate) fn read(&self) -> Option<(Vec<u8>, i64)> {
        fs::read(&self.path).ok().zip(self.modified())
    }

    /// An empty file beside the place that has no name.
    pub(super) fn unnamed(&self) -> io::Result<File> {
        self.create_dir()?;
        let path = self.path.with_extension(format!("copy{}", std::process::id()));
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        fs::remove_file(path).map(|()| file)
    }

    fn create_dir(&self) -> io::Result<&Path> {
        let dir = self.path.parent().unwrap_or(Path::new("/"));
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        Ok(dir)
    }

    pub(crate) fn write(&self, bytes: &[u8], is_synced: bool) -> io::Result<()> {
        let dir = self.create_dir()?;
        let new = self.path.with_extension(format!("new{}", std::process::id()));
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(bytes)?;
        if is_synced {
            file.sync_all()?;
        }
        fs::rename(new, &self.path)?;
        if is_synced { File::open(dir)?.sync_all() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use netchan_formats::Split;

    use super::*;

    #[test]
    fn a_place_is_read_back_and_each_channel_has_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let saved = |channel| SavedPlace::new(dir.path(), channel, ProducerId([7; 16]));
        assert_eq!(saved("a").load(), None);
        let place = Place::first(5, None, &Split::Whole);
        let first = saved("a").begin(place.clone()).unwrap();
        assert_eq!(saved("a").load(), Some(first));
        assert_eq!(saved("b:1/a").load(), None);
        saved("a").save(&place.note(3)).unwrap();
        assert_eq!(saved("a").load().unwrap().sequence, 3);
        saved("a").save("place9 1").unwrap();
        assert_eq!(saved("a").load(), None, "of another version");
    }
}
