//! A file for each channel, appended to.
//!
//! The order of writes is that of [`position`](crate::export::position): the length of a file is saved before the first record goes
//! into it, and only written records are saved as received.

mod confined_dir;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use netchan_formats::Encoder;
use netchan_proto::{BorrowedRecord, ChannelName, Holder, NodeId, Position};

use self::confined_dir::ConfinedDir;
use crate::error::{Context, Result};
use crate::export::event::{Event, Events};
use crate::export::file::{
    Syncs, append, is_cut_off, is_deleted, lock_output, sync_directory, sync_file_system,
};
use crate::export::length::{Length, length_of, truncate_to};
use crate::export::position::{FileEnd, Saved};
use crate::export::stream::MAX_WRITE;

/// Files that are open at once.
const MAX_OPEN: usize = 64;
/// Memory that the buffer of an idle file keeps.
const IDLE_BUFFER: usize = 1 << 10;

/// A directory with a file for each channel.
#[derive(Debug)]
pub(crate) struct ChannelFiles {
    dir: ConfinedDir,
    encoder: Encoder,
    files: BTreeMap<ChannelName, ChannelFile>,
    /// Channels with buffered records, and the position before the first of these. A channel comes once for each of its holders.
    buffered: Vec<(ChannelName, Option<Position>)>,
    /// Bytes in all buffers.
    bytes: usize,
    open: usize,
    /// Directories whose new entries a power failure could still take away.
    changed_dirs: BTreeSet<PathBuf>,
    syncs: Syncs,
    /// Lengths are saved with a position, so that they need checksums, and open files are locked.
    is_saved: bool,
    /// Warns of the first file that has content already.
    expects_empty: Option<Events>,
}

/// A channel's file, which may be closed, and its buffer.
#[derive(Debug, Default)]
struct ChannelFile {
    file: Option<(File, PathBuf)>,
    /// The length without the buffer, once it is known.
    length: Option<Length>,
    buffer: Vec<u8>,
    /// The holders of the buffered records, whose bytes may be none.
    holders: Vec<Option<NodeId>>,
    /// The last record in the buffer, and that in the file, has no delimiter.
    unterminated: bool,
    written_unterminated: bool,
    /// It was written to since the last sync.
    is_unsynced: bool,
}

impl ChannelFiles {
    /// Writes into files below `dir`, which is created if it is missing.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub(crate) fn open(dir: &Path, encoder: Encoder) -> Result<ChannelFiles> {
        let (files, buffered, syncs) = Default::default();
        let (dir, is_saved, expects_empty) = (ConfinedDir::open(dir)?, false, None);
        Ok(ChannelFiles {
            dir,
            encoder,
            files,
            buffered,
            bytes: 0,
            open: 0,
            changed_dirs: BTreeSet::new(),
            syncs,
            is_saved,
            expects_empty,
        })
    }

    /// Continues at a position: files with a saved length are truncated as [`truncate_to`], and other runs are kept out of open files.
    ///
    /// # Errors
    /// A file is shorter than its saved length, or another run writes it.
    pub(crate) fn continue_at(&mut self, saved: &Saved, events: &Events) -> Result<()> {
        self.is_saved = true;
        for (channel, end) in &saved.files {
            self.open_file(channel)?;
            let Some(state) = self.files.get_mut(channel) else { continue };
            let Some((file, path)) = &state.file else { continue };
            let length = truncate_to(file, path, end.length, saved.is_closed, events)?;
            if length <= end.length.bytes {
                state.written_unterminated = end.unterminated && length > 0;
            }
            state.length = Some(Length::of(file, path, length));
        }
        Ok(())
    }

    /// Has it warn of the first file that has content already.
    pub(crate) fn expect_empty(&mut self, events: &Events) {
        self.expects_empty = Some(events.clone());
    }

    /// Appends a record to the buffer of its channel's file. `before` is its position, asked for if the buffer was empty.
    pub(crate) fn push(
        &mut self,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &BorrowedRecord<'_>,
        before: impl FnOnce() -> Option<Position>,
    ) {
        if !self.files.contains_key(channel) {
            self.files.insert(channel.clone(), ChannelFile::default());
        }
        let Some(file) = self.files.get_mut(channel) else { return };
        let holder = record.holder().map(Holder::node);
        if !file.holders.contains(&holder) {
            self.buffered.push((channel.clone(), before()));
            // How the file ends is looked at when it is written.
            file.unterminated &= !file.holders.is_empty();
            file.holders.push(holder);
        }
        let old = file.buffer.len();
        self.encoder.push_terminated_borrowed(
            &mut file.buffer,
            channel,
            after,
            record,
            &mut file.unterminated,
        );
        self.bytes += file.buffer.len() - old;
    }

    /// Whether the buffers are to be written before the next record.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= MAX_WRITE
    }

    /// Opens the files of channels with buffered records. Returns whether one does not have the length that is [known](Self::ends).
    ///
    /// # Errors
    /// A file cannot be opened.
    pub(crate) fn open_files(&mut self) -> Result<bool> {
        let mut is_new = false;
        for at in 0..self.buffered.len() {
            let channel = self.buffered[at].0.clone();
            is_new |= self.open_file(&channel)?;
        }
        Ok(is_new)
    }

    /// Learns the length of a channel's file, which is created if it is missing.
    ///
    /// # Errors
    /// It cannot be opened.
    pub(crate) fn learn_length(&mut self, channel: &ChannelName) -> Result<()> {
        if self.files.get(channel).is_none_or(|file| file.length.is_none()) {
            self.open_file(channel)?;
        }
        Ok(())
    }

    /// The same as [`open_files`](Self::open_files) for one channel.
    fn open_file(&mut self, channel: &ChannelName) -> Result<bool> {
        let is_open = match self.files.get(channel) {
            Some(ChannelFile { file: Some((file, _)), .. }) => !is_deleted(file)?,
            _ => false,
        };
        if !is_open {
            if self.open >= MAX_OPEN {
                self.files.values_mut().for_each(|file| file.file = None);
                self.open = 0;
            }
            let file = self.dir.open_file(channel)?;
            if self.is_saved {
                lock_output(&file.0, &file.1)?;
            }
            if self.files.entry(channel.clone()).or_default().file.replace(file).is_none() {
                self.open += 1;
            }
        }
        let Some(state) = self.files.get_mut(channel) else { return Ok(false) };
        let Some((file, path)) = &state.file else { return Ok(false) };
        let length = length_of(file, path)?;
        let is_new = state.length.is_none_or(|known| known.bytes != length);
        if is_new {
            if let Some(events) = self.expects_empty.take_if(|_| length > 0 && state.length.is_none()) {
                events.report(Event::NotEmpty(path.clone()));
            }
            if length == 0 {
                self.changed_dirs.extend(self.dir.directories_above(path));
            }
            state.length = Some(Length::of(file, path, length));
            state.written_unterminated = is_cut_off(path, self.encoder.ending());
        }
        Ok(is_new)
    }

    /// The channels with buffered records, and the positions before these.
    pub(crate) fn buffered(&self) -> &[(ChannelName, Option<Position>)] {
        &self.buffered
    }

    /// Writes all buffers.
    ///
    /// # Errors
    /// A file cannot be opened or written.
    pub(crate) fn write(&mut self) -> Result<()> {
        for (channel, _) in std::mem::take(&mut self.buffered) {
            self.open_file(&channel)?;
            let Some(state) = self.files.get_mut(&channel).filter(|state| !state.holders.is_empty()) else {
                continue;
            };
            let Some((file, path)) = &state.file else { continue };
            if state.written_unterminated {
                state.buffer.splice(..0, self.encoder.ending().iter().copied());
            }
            state.is_unsynced = true;
            append(file, &mut &state.buffer[..])
                .with_context(|| format!("the output {} cannot be written", path.display()))?;
            let bytes = length_of(file, path)?;
            state.length =
                Some(if self.is_saved { Length::of(file, path, bytes) } else { Length::plain(bytes) });
            state.written_unterminated = state.unterminated;
            state.holders.clear();
            state.buffer.clear();
            state.buffer.shrink_to(IDLE_BUFFER);
        }
        self.bytes = 0;
        Ok(())
    }

    /// Makes what was written survive a power failure.
    ///
    /// # Errors
    /// The disk failed: none of it may be taken for written.
    pub(crate) fn sync(&mut self) -> Result<()> {
        self.syncs.run(|| {
            let mut unsynced: Vec<_> = self.files.iter_mut().filter(|(_, file)| file.is_unsynced).collect();
            unsynced.iter_mut().for_each(|(_, file)| file.is_unsynced = false);
            let changed_dirs = std::mem::take(&mut self.changed_dirs);
            if (!changed_dirs.is_empty() || unsynced.len() > MAX_OPEN)
                && sync_file_system(self.dir.as_fd()).context("the output cannot be synced")?
            {
                return Ok(());
            }
            for (channel, state) in unsynced {
                // A sync through another descriptor writes the same data.
                let opened = if state.file.is_none() { Some(self.dir.open_file(channel)?) } else { None };
                let Some((file, path)) = state.file.as_ref().or(opened.as_ref()) else { continue };
                file.sync_data()
                    .with_context(|| format!("the output {} cannot be synced", path.display()))?;
            }
            changed_dirs.iter().try_for_each(|dir| {
                sync_directory(dir).with_context(|| format!("{} cannot be synced", dir.display()))
            })
        })
    }

    /// Continues in new files, where others were renamed. To be called when everything is written.
    ///
    /// # Errors
    /// As [`sync`](Self::sync).
    pub(crate) fn reopen(&mut self) -> Result<()> {
        self.sync()?;
        (self.open, self.expects_empty) = (0, None);
        for file in self.files.values_mut() {
            *file = ChannelFile::default();
        }
        Ok(())
    }

    /// How each file ends, without what is only buffered.
    pub(crate) fn ends(&self) -> BTreeMap<ChannelName, FileEnd> {
        let end = |(channel, file): (&ChannelName, &ChannelFile)| {
            let end = FileEnd { length: file.length?, unterminated: file.written_unterminated };
            Some((channel.clone(), end))
        };
        self.files.iter().filter_map(end).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use netchan_formats::fixture::received;
    use netchan_formats::headers::UNTERMINATED;
    use netchan_formats::{Escape, Style};
    use netchan_proto::NewRecord;

    use super::*;
    use crate::source::BEFORE_FIRST;

    fn open(dir: &Path, saved: &BTreeMap<ChannelName, FileEnd>) -> Result<ChannelFiles> {
        let encoder = Encoder::new(Style::Payload, b"\n".to_vec(), Escape::Off);
        let saved = Saved { files: saved.clone(), ..Saved::default() };
        let mut files = ChannelFiles::open(dir, encoder)?;
        files.continue_at(&saved, &Events::default())?;
        Ok(files)
    }

    fn channel(name: &str) -> ChannelName {
        ChannelName::new(name).unwrap()
    }

    #[test]
    fn the_directories_of_a_new_file_are_synced_one_by_one() {
        let dir = tempfile::tempdir().unwrap();
        let mut output = open(&dir.path().join("new/out"), &BTreeMap::new()).unwrap();
        output.learn_length(&channel("a/b")).unwrap();
        assert_eq!(
            output.changed_dirs,
            ["", "new", "new/out", "new/out/a"].map(|name| dir.path().join(name)).into()
        );
        fs::remove_dir_all(dir.path().join("new/out/a")).unwrap();
        assert!(output.sync().unwrap_err().to_string().contains("new/out/a cannot be synced"));
    }

    #[test]
    fn each_channel_has_its_file_and_each_file_its_own_end() {
        let dir = tempfile::tempdir().unwrap();
        let mut output = open(dir.path(), &BTreeMap::new()).unwrap();
        let open_end = NewRecord::new("two").header(UNTERMINATED, "");
        for (name, record) in
            [("a", NewRecord::new("one")), ("a/b", open_end), ("a", NewRecord::new("three"))]
        {
            output.push(
                &channel(name),
                || BEFORE_FIRST,
                &BorrowedRecord::from(&received(&[record])[0]),
                || None,
            );
        }
        assert!(output.open_files().unwrap() && !output.open_files().unwrap(), "files are new once");
        output.write().unwrap();
        assert_eq!(fs::read(dir.path().join("a.log")).unwrap(), b"one\nthree\n");
        assert_eq!(fs::read(dir.path().join("a/b.log")).unwrap(), b"two");
        output.push(
            &channel("a/b"),
            || BEFORE_FIRST,
            &BorrowedRecord::from(&received(&[NewRecord::new("four")])[0]),
            || None,
        );
        assert!(output.ends()[&channel("a/b")].unterminated, "while the next record is only buffered");
        output.write().unwrap();
        assert_eq!(fs::read(dir.path().join("a/b.log")).unwrap(), b"two\nfour\n");
        let length = Length::of(&File::open(dir.path().join("a/b.log")).unwrap(), Path::new("b.log"), 9);
        assert_eq!(output.ends()[&channel("a/b")], FileEnd { length, unterminated: false });
        for expected in ["two\nfour\nend", "two\nfour\nend\nend"] {
            output.reopen().unwrap();
            let open_end = received(&[NewRecord::new("end").header(UNTERMINATED, "")]);
            output.push(&channel("a/b"), || BEFORE_FIRST, &BorrowedRecord::from(&open_end[0]), || None);
            output.write().unwrap();
            assert_eq!(fs::read_to_string(dir.path().join("a/b.log")).unwrap(), expected, "not renamed");
        }
    }

    #[test]
    fn files_are_truncated_to_their_saved_length_and_shorter_ones_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a.log"), "one\ntwo\nthr").unwrap();
        fs::write(dir.path().join("b.log"), "from elsewhere\n").unwrap();
        let end = |bytes| FileEnd { length: Length::plain(bytes), unterminated: false };
        let saved = |bytes| BTreeMap::from([(channel("a"), end(bytes))]);
        let mut output = open(dir.path(), &saved(4)).unwrap();
        for name in ["a", "b"] {
            output.push(
                &channel(name),
                || BEFORE_FIRST,
                &BorrowedRecord::from(&received(&[NewRecord::new("more")])[0]),
                || None,
            );
        }
        output.write().unwrap();
        assert_eq!(fs::read(dir.path().join("a.log")).unwrap(), b"one\nmore\n");
        assert_eq!(fs::read(dir.path().join("b.log")).unwrap(), b"from elsewhere\nmore\n");
        drop(output);
        assert!(open(dir.path(), &saved(10)).unwrap_err().to_string().contains("not the output"));
    }

    #[test]
    fn more_channels_than_open_files_are_all_written() {
        let dir = tempfile::tempdir().unwrap();
        let mut output = open(dir.path(), &BTreeMap::new()).unwrap();
        let names: Vec<_> = (0..2 * MAX_OPEN + 1).map(|number| format!("c/{number}")).collect();
        for round in ["one", "two"] {
            for name in &names {
                output.push(
                    &channel(name),
                    || BEFORE_FIRST,
                    &BorrowedRecord::from(&received(&[NewRecord::new(round)])[0]),
                    || None,
                );
            }
            output.write().unwrap();
            assert!(output.open <= MAX_OPEN);
        }
        for name in &names {
            assert_eq!(fs::read(dir.path().join(format!("{name}.log"))).unwrap(), b"one\ntwo\n", "{name}");
        }
    }
}
