//! A file for each record, named by its offset.
//!
//! A file appears whole or not at all, also after a power failure: records are written under temporary names, synced together, and
//! then renamed. A record that comes again, because a SIGKILL came before its position was saved, is written to the same name with
//! the same bytes, so nothing is duplicated. A file of that name with other bytes belongs to something else and is not replaced.
//!
//! After a roll-back, other records get the same offsets. So the files of the lost ones move into a hidden folder.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use netchan_formats::Encoder;
use netchan_proto::{BorrowedRecord, ChannelName, Offset, Position};

use crate::error::{Context, Error, Result};
use crate::export::file::{Syncs, sync_directory, sync_file_system};
use crate::export::stream::MAX_WRITE;

/// Records and bytes of output that wait for a sync at most, and so come again after a crash. `Exporter` syncs at least every 200 ms.
const MAX_UNSYNCED: usize = 1024;
const MAX_UNSYNCED_BYTES: usize = 16 << 20;
/// So many files are synced one by one. For more it takes less time to sync the file system.
const FEW: usize = 4;
/// It is hidden, so that a program which handles each new file does not get these twice.
const ROLLED_BACK: &str = ".rolled-back";

/// A directory that takes a file for each record.
#[derive(Debug)]
pub(crate) struct RecordFiles {
    dir: PathBuf,
    encoder: Encoder,
    scratch: Vec<u8>,
    /// Files that have a temporary name, in order.
    unsynced: Vec<String>,
    /// Records and their bytes since the last sync, with those that had their files already.
    records: usize,
    bytes: usize,
    syncs: Syncs,
}

impl RecordFiles {
    /// Writes into `dir`, which is created if it is missing.
    ///
    /// # Errors
    /// It cannot be created.
    pub(crate) fn open(dir: &Path, encoder: Encoder) -> Result<RecordFiles> {
        fs::create_dir_all(dir)
            .with_context(|| format!("the directory {} cannot be created", dir.display()))?;
        Ok(RecordFiles {
            dir: dir.to_owned(),
            encoder,
            scratch: Vec::new(),
            unsynced: Vec::new(),
            records: 0,
            bytes: 0,
            syncs: Syncs::default(),
        })
    }

    /// Whether to [sync](Self::sync) before the next record is written.
    pub(crate) fn is_full(&self) -> bool {
        self.records >= MAX_UNSYNCED || self.bytes >= MAX_UNSYNCED_BYTES
    }

    /// Whether all records that were written have their files.
    pub(crate) fn is_synced(&self) -> bool {
        self.unsynced.is_empty()
    }

    /// Writes a record. Its file appears with the next [`sync`](Self::sync).
    ///
    /// # Errors
    /// It cannot be written, or a file of that name has another content.
    pub(crate) fn write(
        &mut self,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &BorrowedRecord<'_>,
    ) -> Result<()> {
        self.scratch.clear();
        self.encoder.push_borrowed(&mut self.scratch, channel, after, record);
        // Give back the memory of a single huge record.
        self.scratch.shrink_to((4 * MAX_WRITE).max(self.scratch.len()));
        let name = file_name(record.offset);
        if self.unsynced.last().is_some_and(|last| name <= *last) {
            // The log was rolled back: the record may be another one.
            self.sync()?;
        }
        let path = self.dir.join(&name);
        let cannot = || format!("{} cannot be written", path.display());
        match has_content(&path, &self.scratch).with_context(cannot)? {
            Some(true) => {}
            Some(false) => {
                return Err(Error::Unusable(format!(
                    "{} exists already and has another content: use a directory for each channel, or move the file away if the channel has lost that record",
                    path.display()
                )));
            }
            None => {
                // One that a SIGKILL left is replaced.
                let part = part(&self.dir, &name);
                if let Err(error) = fs::write(&part, &self.scratch) {
                    let _ = fs::remove_file(&part);
                    return Err(error).with_context(cannot);
                }
                self.unsynced.push(name);
            }
        }
        self.records += 1;
        self.bytes += self.scratch.len();
        Ok(())
    }

    /// Moves the files from the offset `end` on out of the way, durably. It must be done before a position after the roll-back is saved.
    ///
    /// # Errors
    /// The disk failed.
    pub(crate) fn roll_back(&mut self, end: Offset) -> Result<()> {
        self.sync()?;
        set_aside(&self.dir, end)
            .with_context(|| format!("the rolled-back files in {} cannot be moved", self.dir.display()))
    }

    /// Gives the records their files, which survive a power failure.
    ///
    /// # Errors
    /// The disk failed.
    pub(crate) fn sync(&mut self) -> Result<()> {
        if !self.unsynced.is_empty() {
            self.syncs.run(|| {
                publish(&self.dir, &self.unsynced)
                    .with_context(|| format!("{} cannot be synced", self.dir.display()))
            })?;
            self.unsynced.clear();
        }
        (self.records, self.bytes) = (0, 0);
        Ok(())
    }
}

/// Syncs files with temporary names, and gives them their own.
fn publish(dir: &Path, names: &[String]) -> std::io::Result<()> {
    if names.len() <= FEW || !sync_file_system(File::open(dir)?)? {
        for name in names {
            File::open(part(dir, name))?.sync_data()?;
        }
    }
    for name in names {
        fs::rename(part(dir, name), dir.join(name))?;
    }
    sync_directory(dir)
}

fn set_aside(dir: &Path, end: Offset) -> std::io::Result<()> {
    let mut lost = Vec::new();
    for entry in fs::read_dir(dir)? {
        let Ok(name) = entry?.file_name().into_string() else { continue };
        if name.parse().is_ok_and(|offset| offset >= end.0 && name == file_name(Offset(offset))) {
            lost.push(name);
        }
    }
    if lost.is_empty() {
        return Ok(());
    }
    let aside = dir.join(ROLLED_BACK);
    fs::create_dir_all(&aside)?;
    for name in lost {
        // An earlier roll-back may have taken the same offset.
        let mut target = aside.join(&name);
        for number in 2_u64.. {
            if !target.try_exists()? {
                break;
            }
            target = aside.join(format!("{name}.{number}"));
        }
        fs::rename(dir.join(&name), target)?;
    }
    sync_directory(&aside)?;
    sync_directory(dir)
}

/// The temporary name of a file.
fn part(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!(".{name}.part"))
}

/// The offset in twenty digits, so that names sort as offsets do.
fn file_name(offset: Offset) -> String {
    format!("{:020}", offset.0)
}

/// Whether the file has exactly these bytes; `None` if it does not exist.
fn has_content(path: &Path, bytes: &[u8]) -> std::io::Result<Option<bool>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if file.metadata()?.len() != bytes.len() as u64 {
        return Ok(Some(false));
    }
    let mut found = Vec::with_capacity(bytes.len());
    file.take(bytes.len() as u64).read_to_end(&mut found)?;
    Ok(Some(found == bytes))
}

#[cfg(test)]
mod tests {
    use netchan_formats::fixture::received;
    use netchan_formats::{Escape, Style};
    use netchan_proto::NewRecord;

    use super::*;
    use crate::source::BEFORE_FIRST;

    fn open(dir: &Path) -> RecordFiles {
        RecordFiles::open(dir, Encoder::new(Style::Payload, b"\n".to_vec(), Escape::Off)).unwrap()
    }

    fn channel() -> ChannelName {
        ChannelName::new("x").unwrap()
    }

    fn names(dir: &Path) -> Vec<String> {
        let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.collect();
        names.sort();
        names
    }

    #[test]
    fn each_record_has_a_file_with_its_payload_alone() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("a/b");
        let mut files = open(&dir);
        for record in received(&[NewRecord::new("one"), NewRecord::new("")]) {
            files.write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(&record)).unwrap();
            files.sync().unwrap();
            files.write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(&record)).unwrap();
            assert!(files.is_synced(), "it has its file");
        }
        assert_eq!(names(&dir), ["00000000000000000007", "00000000000000000008"]);
        assert_eq!(fs::read(dir.join("00000000000000000007")).unwrap(), b"one");
    }

    #[test]
    fn a_file_has_its_name_only_once_it_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        let first = received(&[NewRecord::new("one")]).remove(0);
        let at = |offset| {
            let mut record = first.clone();
            record.offset = Offset(offset);
            record
        };
        let records: Vec<netchan::Record> = (0..=MAX_UNSYNCED as u64).map(at).collect();
        let mut files = open(dir.path());
        for record in &records[..MAX_UNSYNCED] {
            assert!(!files.is_full());
            files.write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(record)).unwrap();
        }
        assert!(files.is_full(), "so many may come again after a crash");
        assert!(names(dir.path()).iter().all(|name| name.starts_with('.')));
        // What a killed run left is replaced.
        let mut files = open(dir.path());
        for record in &records {
            files.write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(record)).unwrap();
        }
        files.sync().unwrap();
        let expected: Vec<String> = records.iter().map(|record| file_name(record.offset)).collect();
        assert_eq!(names(dir.path()), expected);
    }

    #[test]
    fn records_that_come_again_before_a_sync_are_compared_too() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = open(dir.path());
        let records = received(&[NewRecord::new("one"), NewRecord::new("two")]);
        for record in records.iter().chain(&records) {
            files.write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(record)).unwrap();
        }
        files.sync().unwrap();
        assert_eq!(names(dir.path()), ["00000000000000000007", "00000000000000000008"]);

        // The log was rolled back.
        let dir = tempfile::tempdir().unwrap();
        let mut files = open(dir.path());
        files.write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(&records[0])).unwrap();
        let error = files
            .write(
                &channel(),
                || BEFORE_FIRST,
                &BorrowedRecord::from(&received(&[NewRecord::new("other")])[0]),
            )
            .unwrap_err();
        assert!(error.to_string().contains("exists already"), "{error}");
    }

    #[test]
    fn a_file_with_another_content_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let record = &received(&[NewRecord::new("one")])[0];
        for other in ["two", "one\n", ""] {
            fs::write(dir.path().join(file_name(record.offset)), other).unwrap();
            let error = open(dir.path())
                .write(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(record))
                .unwrap_err()
                .to_string();
            assert!(error.contains("another content"), "{error}");
            assert_eq!(fs::read_to_string(dir.path().join(file_name(record.offset))).unwrap(), other);
        }
    }
}
