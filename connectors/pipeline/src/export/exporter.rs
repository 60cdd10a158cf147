//! Writes records to an output, and saves the positions of those that are written.
//!
//! The order of writes, which decides what a SIGKILL can repeat, is that of [`position`](crate::export::position).

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use netchan::{
    BorrowedRecord, ChannelName, ChannelPositions, Filter, Node, Offset, Position, Record, Start, Timestamp,
};
use tokio::time::Instant;

use super::event::{Event, Events};
use super::options::Options;
use super::pipe::Flow;
use super::position::{PositionFile, Saved, Scope};
use super::sink::{Opening, Sink};
use crate::error::{Error, Result};
use crate::selection::Selection;
use crate::source::Source;

/// How often a position is saved that belongs to output files: they are synced each time.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// An output, and the position file that goes with it.
///
/// [`run`](Self::run) does a whole export. A loop of your own [opens the source](Self::open_source), [pushes](Self::push) records while there is room and more are available, then
/// [writes](Self::write) and [saves](Self::save), and [closes](Self::close) at the end.
#[derive(Debug)]
pub struct Exporter {
    output: Sink,
    events: Events,
    /// The output is files with a path.
    has_files: bool,
    file: Option<PositionFile>,
    /// Held as long as the position file is used.
    _lock: Option<File>,
    /// What the position file holds.
    saved: Option<Saved>,
    /// What it is to hold from `save_due` on.
    unsaved: Option<Saved>,
    save_due: Instant,
    /// Records were written whose positions are not even in `unsaved`.
    is_ahead: bool,
    scope: Scope,
    has_other_filter: bool,
}

impl Exporter {
    /// Opens the output, and reads the position file if there is one.
    ///
    /// # Errors
    /// The output cannot be opened, or does not belong to the saved position.
    pub fn open(
        selection: &Selection,
        options: Options,
        on_event: impl Fn(Event) + Send + Sync + 'static,
    ) -> Result<Exporter> {
        let Options { output, encoder, position, takes_over } = options;
        let (scope, events) = (Scope::of(selection)?, Events::new(on_event));
        let (position, has_files) = (position.as_deref(), output.path().is_some());
        let absolute = |path: Option<&Path>| std::path::absolute(path?).ok();
        if position.is_some() && absolute(position) == absolute(output.path()) {
            let text = "the position and the output name the same file, and the position would replace the records: use two files";
            return Err(Error::Unusable(text.into()));
        }
        let mut file = position.map(|path| PositionFile::new(path, scope.clone()));
        let _lock = file.as_ref().map(PositionFile::lock).transpose()?;
        let mut saved = file.as_ref().map(PositionFile::load).transpose()?.flatten();
        if let (Some(path), false, Some(saved)) = (position, has_files, &saved)
            && (saved.length.is_some() || !saved.files.is_empty())
        {
            if !takes_over {
                return Err(Error::PositionOfFiles(path.to_owned()));
            }
            events.report(Event::TakenOver(path.to_owned()));
        }
        let filter = selection.filter.as_ref().map(Filter::text);
        let has_other_filter = file.as_mut().is_some_and(|file| file.begin(filter));
        let saves = file.is_some();
        let may_repeat = saves && saved.is_none() && selection.start != Some(Start::Latest);
        let keeps_place = saves || selection.cursor.is_some() || selection.trailing_cursor.is_some();
        let opening =
            Opening { scope: &scope, saves, keeps_place, saved: saved.as_mut(), may_repeat, events: &events };
        let mut exporter = Exporter {
            output: opening.open(output, encoder)?,
            events,
            has_files,
            file,
            _lock,
            saved,
            unsaved: None,
            save_due: Instant::now(),
            is_ahead: false,
            scope,
            has_other_filter,
        };
        exporter.save_lengths(true)?;
        Ok(exporter)
    }

    /// Opens the source at the saved positions. With a new position file, it begins at the first record unless the selection has a start.
    ///
    /// # Errors
    /// As for [`Source::open`].
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open_source<'a>(
        &self,
        node: &'a Node,
        selection: &Selection,
    ) -> impl Future<Output = Result<Source, netchan::Error>> + use<'a> {
        let mut selection = selection.clone();
        if self.has_position_file() {
            selection.start.get_or_insert(Start::Earliest);
        }
        // A future that borrowed the exporter would not be `Send`.
        let saved = self.saved_positions();
        async move { Source::open(node, &selection, saved).await }
    }

    /// Writes the saved positions again before the first record. If that cannot be done, each run would repeat its first records.
    pub(super) fn check_saving(&mut self) -> Result<()> {
        // These are cut back to the saved position.
        if self.has_files && !matches!(self.output, Sink::RecordFiles(_)) {
            return Ok(());
        }
        if let (Some(file), Some(saved)) = (&mut self.file, &self.saved) {
            file.save(saved, self.has_files)?;
        }
        Ok(())
    }

    pub(super) fn has_position_file(&self) -> bool {
        self.file.is_some()
    }

    pub(super) fn events(&self) -> Events {
        self.events.clone()
    }

    /// Saves the lengths of the output files with the last position, unless they are saved: a file is new, or others have changed it. After a kill at the first write
    /// to it, the next run would look for the old length. `is_closed` until something is written.
    fn save_lengths(&mut self, is_closed: bool) -> Result<()> {
        let Some(last) = self.unsaved.take().or_else(|| self.saved.clone()).filter(|_| self.has_files) else {
            return Ok(());
        };
        let saved = match &mut self.output {
            Sink::Stream(stream) => {
                stream.file().sync()?;
                let (length, unterminated) = (stream.file().length(), stream.is_unterminated());
                Saved { length, unterminated, is_closed, ..last }
            }
            Sink::ChannelFiles(files) => Saved { files: files.ends(), is_closed, ..last },
            Sink::RecordFiles(_) | Sink::None => last,
        };
        save(&mut self.file, &mut self.saved, saved, true, &self.events)
    }

    /// Nothing was written yet behind the saved position.
    fn is_closed(&self) -> bool {
        self.saved.as_ref().is_none_or(|saved| saved.is_closed)
    }

    /// Returns true if the last run had another filter, and so may have left out records that this one would select.
    #[doc(hidden)]
    pub fn has_passed_with_other_filter(&self) -> bool {
        let has_position = |saved: &Saved| saved.positions.iter().any(|(_, position)| position.offset.0 > 0);
        self.has_other_filter && self.saved.as_ref().is_some_and(has_position)
    }

    /// Where to continue, if an earlier run saved it.
    pub fn saved_positions(&self) -> Option<ChannelPositions> {
        self.saved.as_ref().map(|saved| saved.positions.clone())
    }

    /// Saves when a first run began, so that the next one starts there if this one never reaches the node.
    ///
    /// # Errors
    /// The position file cannot be written.
    #[doc(hidden)]
    pub fn save_began(&self, time: Timestamp) -> Result<()> {
        self.file.iter().filter(|_| self.saved.is_none()).try_for_each(|file| file.save_began(time))
    }

    /// Returns whether the record can be [pushed](Self::push). If not, [`write`](Self::write) first.
    #[inline]
    pub fn has_room_for(&self, record: &Record) -> bool {
        self.has_room_for_borrowed(&record.into())
    }

    /// Like [`has_room_for`](Self::has_room_for), for a borrowed record.
    #[inline]
    pub fn has_room_for_borrowed(&self, record: &BorrowedRecord<'_>) -> bool {
        match &self.output {
            Sink::Stream(stream) => stream.has_room_for(record),
            Sink::ChannelFiles(files) => !files.is_full(),
            Sink::RecordFiles(files) => !files.is_full(),
            Sink::None => true,
        }
    }

    /// Adds the last record of `source` to the output, which may buffer it.
    ///
    /// # Errors
    /// The record's own file cannot be written, or the position cannot be saved.
    #[inline]
    pub fn push(&mut self, source: &Source, record: &Record) -> Result<()> {
        self.push_borrowed(source, &record.into())
    }

    /// Like [`push`](Self::push), for the next record of the last batch of `source`.
    ///
    /// # Errors
    /// Like [`push`](Self::push).
    #[inline]
    pub fn push_borrowed(&mut self, source: &Source, record: &BorrowedRecord<'_>) -> Result<()> {
        let Some(channel) = source.channel() else { return Ok(()) };
        let after = || source.position_after(record.offset);
        match &mut self.output {
            Sink::Stream(stream) => {
                if self.has_files && self.file.is_some() && self.saved.is_none() {
                    // A run killed at its first write finds the length that the file had before.
                    let saved = Saved {
                        positions: source.positions_at(record.offset),
                        unterminated: stream.is_unterminated(),
                        length: stream.file().length(),
                        ..Saved::default()
                    };
                    save(&mut self.file, &mut self.saved, saved, true, &self.events)?;
                }
                stream.push(channel, after, record);
            }
            Sink::ChannelFiles(files) => {
                files.push(channel, after, record, || source.position_at(record.offset));
            }
            Sink::RecordFiles(files) => files.write(channel, after, record)?,
            Sink::None => {}
        }
        Ok(())
    }

    /// Writes all that is buffered. `positions` are those after the last record.
    ///
    /// # Errors
    /// The output cannot be written, or its reader is gone.
    pub fn write(&mut self, positions: impl FnOnce() -> ChannelPositions) -> Result<()> {
        self.write_ahead(positions)?;
        self.wait_until_read()
    }

    /// Blocks until the reader of a pipe has read all that was written.
    pub(super) fn wait_until_read(&mut self) -> Result<()> {
        if let Sink::Stream(stream) = &mut self.output { stream.wait_until_read() } else { Ok(()) }
    }

    /// Returns true if the output is a pipe, and its records count only when they are read.
    pub(super) fn awaits_reader(&self) -> bool {
        matches!(&self.output, Sink::Stream(stream) if stream.has_awaited_reader())
    }

    /// Returns how far the reader of a stream is.
    pub(super) fn flow(&self) -> Flow {
        if let Sink::Stream(stream) = &self.output { stream.flow() } else { Flow::default() }
    }

    /// The number of bytes of a stream up to the end of the record that was pushed last, if that is complete.
    #[inline]
    pub(super) fn end_of_last(&self) -> Option<u64> {
        if let Sink::Stream(stream) = &self.output { stream.end_of_last() } else { None }
    }

    /// Has [`close`](Self::close) save the positions up to which the reader of a pipe has come.
    pub(super) fn set_read(&mut self, positions: &ChannelPositions) {
        if let Some(last) = self.unsaved.as_ref().or(self.saved.as_ref())
            && last.positions != *positions
        {
            self.unsaved = Some(Saved { positions: positions.clone(), unterminated: false, ..last.clone() });
        }
    }

    /// Like [`write`](Self::write), but it waits for the reader of a pipe only if a position file is saved next.
    pub(super) fn write_ahead(&mut self, positions: impl FnOnce() -> ChannelPositions) -> Result<()> {
        let is_closed = self.is_closed();
        if let Sink::Stream(stream) = &mut self.output
            && (stream.see_changes(&self.events)? || is_closed && stream.is_buffered())
        {
            self.save_lengths(false)?;
        }
        match &mut self.output {
            Sink::Stream(stream) => {
                let is_buffered = stream.is_buffered();
                // What could not be written is not there.
                stream.write()?;
                if self.file.is_some() {
                    stream.wait_until_read()?;
                }
                self.is_ahead |= is_buffered;
                Ok(())
            }
            Sink::ChannelFiles(files) if !files.buffered().is_empty() => {
                let is_new = files.open_files()?;
                let is_saved = |(channel, before): &(ChannelName, Option<Position>)| {
                    let saved = self.saved.as_ref().and_then(|saved| match before {
                        Some(before) => saved.positions.get_in(channel, before.log),
                        None => saved.positions.get(channel),
                    });
                    saved.is_some()
                };
                if self.file.is_some() && (is_new || is_closed || !files.buffered().iter().all(is_saved)) {
                    // The length of a file is saved before its first record, also for a channel that was created again.
                    let mut positions = positions();
                    for (channel, before) in files.buffered() {
                        before.map(|before| positions.set(channel.clone(), before));
                    }
                    let saved = Saved { positions, files: files.ends(), ..Saved::default() };
                    files.sync()?;
                    save(&mut self.file, &mut self.saved, saved, true, &self.events)?;
                    self.unsaved = None;
                }
                self.is_ahead = true;
                files.write()
            }
            _ => Ok(()),
        }
    }

    /// Saves the positions after the last record that was written; those of output files at most once per interval, see
    /// [`save_due`](Self::save_due), or when so much is written that no more may come again after a crash.
    ///
    /// # Errors
    /// They cannot be saved.
    pub fn save(&mut self, positions: impl FnOnce() -> ChannelPositions) -> Result<()> {
        let (is_full, is_synced) = match &self.output {
            Sink::RecordFiles(files) => (files.is_full(), files.is_synced()),
            _ => (false, true),
        };
        if self.file.is_none() && is_synced {
            return Ok(());
        }
        let (positions, is_closed) = (positions(), self.is_closed());
        let saved = match &mut self.output {
            Sink::Stream(stream) => Saved {
                positions,
                is_closed,
                unterminated: stream.is_unterminated(),
                length: stream.file().length(),
                ..Saved::default()
            },
            Sink::ChannelFiles(files) => {
                // The position in a single channel is saved with a length, though there was no record yet.
                if let Scope::Channel(channel) = &self.scope
                    && positions.get(channel).is_some()
                {
                    files.learn_length(channel)?;
                }
                Saved { positions, files: files.ends(), is_closed, ..Saved::default() }
            }
            Sink::RecordFiles(_) | Sink::None => Saved { positions, ..Saved::default() },
        };
        if !self.has_files {
            return save(&mut self.file, &mut self.saved, saved, false, &self.events);
        }
        self.is_ahead = false;
        self.unsaved = (self.saved.as_ref() != Some(&saved)).then_some(saved);
        if is_full || Instant::now() >= self.save_due { self.save_now() } else { Ok(()) }
    }

    /// When to call [`save_now`](Self::save_now), if there is anything to save.
    pub fn save_due(&self) -> Option<Instant> {
        self.unsaved.as_ref().map(|_| self.save_due)
    }

    /// Syncs the output, and saves the positions after its last record.
    ///
    /// # Errors
    /// The output cannot be synced, or the positions cannot be saved.
    pub fn save_now(&mut self) -> Result<()> {
        if let Some(saved) = self.unsaved.take() {
            self.sync()?;
            save(&mut self.file, &mut self.saved, saved, true, &self.events)?;
            self.save_due = Instant::now() + SAVE_INTERVAL;
        }
        Ok(())
    }

    /// Syncs and saves at the end. What others then write behind the records is kept.
    ///
    /// # Errors
    /// As [`save_now`](Self::save_now).
    pub fn close(&mut self) -> Result<()> {
        let has_ends = matches!(self.output, Sink::Stream(_) | Sink::ChannelFiles(_)) && self.has_files;
        if has_ends
            && !self.is_ahead
            && let Some(last) = self.unsaved.take().or_else(|| self.saved.clone())
        {
            self.unsaved = Some(Saved { is_closed: true, ..last });
        }
        self.save_now()?;
        self.file.as_mut().zip(self.saved.as_ref()).map_or(Ok(()), |(file, saved)| file.compact(saved))
    }

    /// Makes what was written to files survive a power failure. To be called before its position is committed.
    ///
    /// # Errors
    /// The disk failed: none of it may be taken for written.
    pub fn sync(&mut self) -> Result<()> {
        match &mut self.output {
            Sink::Stream(stream) => stream.file().sync(),
            Sink::ChannelFiles(files) => files.sync(),
            Sink::RecordFiles(files) => files.sync(),
            Sink::None => Ok(()),
        }
    }

    /// Makes room for the records that take the offsets from `end` on, after a roll-back.
    pub(super) fn roll_back(&mut self, end: Offset) -> Result<()> {
        match &mut self.output {
            Sink::RecordFiles(files) => files.roll_back(end),
            Sink::Stream(_) | Sink::ChannelFiles(_) | Sink::None => Ok(()),
        }
    }

    /// Opens output files again that were renamed. To be called when everything is written.
    ///
    /// # Errors
    /// They cannot be opened.
    pub fn reopen(&mut self) -> Result<()> {
        self.save_now()?;
        self.save_due = Instant::now();
        match &mut self.output {
            Sink::Stream(stream) => stream.reopen(),
            Sink::ChannelFiles(files) => files.reopen(),
            // These are opened for each record.
            Sink::RecordFiles(_) | Sink::None => Ok(()),
        }
    }
}

/// Writes the position file, unless it holds just that.
fn save(
    file: &mut Option<PositionFile>,
    last: &mut Option<Saved>,
    saved: Saved,
    synced: bool,
    events: &Events,
) -> Result<()> {
    let Some(file) = file.as_mut().filter(|_| last.as_ref() != Some(&saved)) else { return Ok(()) };
    if let Some(path) = file.path_if_missing().filter(|_| last.is_some()) {
        events.report(Event::PositionDeleted(path.to_owned()));
    }
    if file.save(&saved, synced)? {
        *last = Some(saved);
    }
    Ok(())
}
