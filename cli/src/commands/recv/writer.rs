//! Writes records to the output that the arguments name, and saves the positions of those that are written.
//!
//! The order of writes, which decides what a SIGKILL can repeat, is that of [`position`](crate::output::position).

use std::fs::File;
use std::io::IsTerminal;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use netchan::{ChannelName, ChannelPositions, Filter, Position, Record, Start, Timestamp};
use netchan_formats::{Encoder, Escape, Style, Template};
use tokio::time::Instant;

use super::source::Source;
use crate::args;
use crate::args::OnFailure;
use crate::output::channel_files::ChannelFiles;
use crate::output::exec::Exec;
use crate::output::file::{OutputFile, has_earlier_content, is_cut_off};
use crate::output::length::saved_length;
use crate::output::position::{PositionFile, Saved, Scope};
use crate::output::record_files::RecordFiles;
use crate::output::stream::OutputStream;
use crate::terminal::formats;
use crate::terminal::status::{self, Status};

/// How often a position is saved that belongs to output files: they are synced each time.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// Where records go.
enum Output {
    /// One after another, to stdout or into a file.
    Stream(OutputStream),
    /// Into a file for each channel.
    ChannelFiles(ChannelFiles),
    /// Into a file for each record.
    RecordFiles(RecordFiles),
    /// To a command for each record.
    Exec(Exec),
}

/// An output, and the position file that goes with it.
pub(super) struct Writer {
    output: Output,
    /// The output is files that the arguments name.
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
    passed_over: Option<&'static str>,
}

impl Writer {
    /// Opens the output, and reads the position file if there is one.
    ///
    /// # Errors
    /// The output cannot be opened, or does not belong to the saved position.
    pub(super) fn open(args: &args::Recv, scope: Scope, stdout: &OwnedFd, status: Status) -> Result<Writer> {
        let absolute = |path: &Option<PathBuf>| std::path::absolute(path.as_ref()?).ok();
        ensure!(
            args.position.is_none() || absolute(&args.position) != absolute(&args.output),
            "--position and --output name the same file, and the position would replace the records: use two files"
        );
        let mut file = args.position.as_deref().map(|path| {
            PositionFile::new(path, scope.clone()).here(args.is_here.then(netchan_formats::time::now))
        });
        let _lock = file.as_ref().map(PositionFile::lock).transpose()?;
        let mut saved = file.as_ref().map(PositionFile::load).transpose()?.flatten();
        if let (Some(path), None, Some(saved)) = (&args.position, &args.output, &saved)
            && (saved.length.is_some() || !saved.files.is_empty())
        {
            let text = format!(
                "{} is the position of an --output file, which would lack the records of this run",
                path.display()
            );
            ensure!(!args.current, "{text}: leave out --position");
            ensure!(
                args.exec.is_none() && args.filter.is_none(),
                "{text}: give each command a position file of its own"
            );
            status.warn(format_args!(
                "{text}. This run takes it over, so that later ones with --output are refused"
            ));
        }
        let begins_at_end = args.start.place().is_none() && args.until.is_none();
        let passed_over =
            file.as_mut().and_then(|file| file.begin(begins_at_end, args.filter.as_ref().map(Filter::text)));
        let output = open(args, &scope, saved.as_mut(), stdout, status)?;
        let has_files = args.output.is_some();
        let (unsaved, save_due) = (None, Instant::now());
        let mut writer = Writer {
            output,
            has_files,
            file,
            _lock,
            saved,
            unsaved,
            save_due,
            is_ahead: false,
            scope,
            passed_over,
        };
        writer.save_lengths(true)?;
        Ok(writer)
    }

    /// Saves the lengths of the output files with the last position, unless they are saved: a file is new, or others have changed it. After a kill at the first write
    /// to it, the next run would look for the old length. `is_closed` until something is written.
    fn save_lengths(&mut self, is_closed: bool) -> Result<()> {
        let Some(last) = self.unsaved.take().or_else(|| self.saved.clone()).filter(|_| self.has_files) else {
            return Ok(());
        };
        let saved = match &mut self.output {
            Output::Stream(stream) => {
                stream.file().sync()?;
                let (length, unterminated) = (stream.file().length(), stream.is_unterminated());
                Saved { length, unterminated, is_closed, ..last }
            }
            Output::ChannelFiles(files) => Saved { files: files.ends(), is_closed, ..last },
            Output::RecordFiles(_) | Output::Exec(_) => last,
        };
        save(&self.file, &mut self.saved, saved, true)
    }

    /// Nothing was written yet behind the saved position.
    fn is_closed(&self) -> bool {
        self.saved.as_ref().is_none_or(|saved| saved.is_closed)
    }

    /// Why earlier runs may have left out records before the saved position, which this one would select.
    pub(super) fn passed_over(&self) -> Option<&'static str> {
        let has_position = |saved: &Saved| saved.positions.iter().any(|(_, position)| position.offset.0 > 0);
        self.passed_over.filter(|_| self.saved.as_ref().is_some_and(has_position))
    }

    /// Where to continue, if an earlier run saved it.
    pub(super) fn saved_positions(&self) -> Option<ChannelPositions> {
        self.saved.as_ref().map(|saved| saved.positions.clone())
    }

    /// Saves when a first run began, so that the next one starts there if this one never reaches the node.
    ///
    /// # Errors
    /// The position file cannot be written.
    pub(super) fn save_began(&self, time: Timestamp) -> Result<()> {
        self.file.iter().filter(|_| self.saved.is_none()).try_for_each(|file| file.save_began(time))
    }

    /// The command that takes the records, if one does.
    pub(super) fn exec(&mut self) -> Option<&mut Exec> {
        match &mut self.output {
            Output::Exec(exec) => Some(exec),
            _ => None,
        }
    }

    /// Whether the record can be [pushed](Self::push). If not, [`write`](Self::write) first.
    #[inline]
    pub(super) fn has_room_for(&self, record: &Record) -> bool {
        match &self.output {
            Output::Stream(stream) => stream.has_room_for(record),
            Output::ChannelFiles(files) => !files.is_full(),
            Output::RecordFiles(files) => !files.is_full(),
            Output::Exec(_) => true,
        }
    }

    /// Adds the last record of `source` to the output, which may buffer it.
    ///
    /// # Errors
    /// The record's own file cannot be written, or the position cannot be saved.
    #[inline]
    pub(super) fn push(&mut self, source: &Source, record: &Record) -> Result<()> {
        let Some(channel) = source.channel() else { return Ok(()) };
        let after = || source.position_after(record.offset);
        match &mut self.output {
            Output::Stream(stream) => {
                if self.has_files && self.file.is_some() && self.saved.is_none() {
                    // A run killed at its first write finds the length that the file had before.
                    let saved = Saved {
                        positions: source.positions_at(record.offset),
                        unterminated: stream.is_unterminated(),
                        length: stream.file().length(),
                        ..Saved::default()
                    };
                    save(&self.file, &mut self.saved, saved, true)?;
                }
                stream.push(channel, after, record);
            }
            Output::ChannelFiles(files) => {
                files.push(channel, after, record, || source.position_at(record.offset));
            }
            Output::RecordFiles(files) => files.write(channel, after, record)?,
            Output::Exec(_) => {}
        }
        Ok(())
    }

    /// Writes all that is buffered. `positions` are those after the last record.
    ///
    /// # Errors
    /// The output cannot be written, or its reader is gone.
    pub(super) fn write(&mut self, positions: impl FnOnce() -> ChannelPositions) -> Result<()> {
        let is_closed = self.is_closed();
        if let Output::Stream(stream) = &mut self.output
            && (stream.see_changes()? || is_closed && stream.is_buffered())
        {
            self.save_lengths(false)?;
        }
        match &mut self.output {
            Output::Stream(stream) => {
                let is_buffered = stream.is_buffered();
                // What could not be written is not there.
                stream.write()?;
                self.is_ahead |= is_buffered;
                Ok(())
            }
            Output::ChannelFiles(files) if !files.buffered().is_empty() => {
                let is_new = files.open_files()?;
                let is_saved = |(channel, before): &(ChannelName, Option<Position>)| {
                    let saved = self.saved.as_ref().and_then(|saved| saved.positions.get(channel));
                    saved.is_some_and(|saved| before.is_none_or(|before| before.log == saved.log))
                };
                if self.file.is_some() && (is_new || is_closed || !files.buffered().iter().all(is_saved)) {
                    // The length of a file is saved before its first record, also for a channel that was created again.
                    let mut positions = positions();
                    for (channel, before) in files.buffered() {
                        before.map(|before| positions.set(channel.clone(), before));
                    }
                    let saved = Saved { positions, files: files.ends(), ..Saved::default() };
                    files.sync()?;
                    save(&self.file, &mut self.saved, saved, true)?;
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
    pub(super) fn save(&mut self, positions: impl FnOnce() -> ChannelPositions) -> Result<()> {
        let (is_full, is_synced) = match &self.output {
            Output::RecordFiles(files) => (files.is_full(), files.is_synced()),
            _ => (false, true),
        };
        if self.file.is_none() && is_synced {
            return Ok(());
        }
        let (positions, is_closed) = (positions(), self.is_closed());
        let saved = match &mut self.output {
            Output::Stream(stream) => Saved {
                positions,
                is_closed,
                unterminated: stream.is_unterminated(),
                length: stream.file().length(),
                ..Saved::default()
            },
            Output::ChannelFiles(files) => {
                // The position in a single channel is saved with a length, though there was no record yet.
                if let Scope::Channel(channel) = &self.scope
                    && positions.get(channel).is_some()
                {
                    files.learn_length(channel)?;
                }
                Saved { positions, files: files.ends(), is_closed, ..Saved::default() }
            }
            Output::RecordFiles(_) | Output::Exec(_) => Saved { positions, ..Saved::default() },
        };
        if !self.has_files {
            return save(&self.file, &mut self.saved, saved, false);
        }
        self.is_ahead = false;
        self.unsaved = (self.saved.as_ref() != Some(&saved)).then_some(saved);
        if is_full || Instant::now() >= self.save_due { self.save_now() } else { Ok(()) }
    }

    /// When to call [`save_now`](Self::save_now), if there is anything to save.
    pub(super) fn save_due(&self) -> Option<Instant> {
        self.unsaved.as_ref().map(|_| self.save_due)
    }

    /// Syncs the output, and saves the positions after its last record.
    ///
    /// # Errors
    /// The output cannot be synced, or the positions cannot be saved.
    pub(super) fn save_now(&mut self) -> Result<()> {
        if let Some(saved) = self.unsaved.take() {
            self.sync()?;
            save(&self.file, &mut self.saved, saved, true)?;
            self.save_due = Instant::now() + SAVE_INTERVAL;
        }
        Ok(())
    }

    /// Does the same at the end. What others then write behind the records is kept.
    ///
    /// # Errors
    /// As [`save_now`](Self::save_now).
    pub(super) fn close(&mut self) -> Result<()> {
        let has_ends = matches!(self.output, Output::Stream(_) | Output::ChannelFiles(_)) && self.has_files;
        if has_ends
            && !self.is_ahead
            && let Some(last) = self.unsaved.take().or_else(|| self.saved.clone())
        {
            self.unsaved = Some(Saved { is_closed: true, ..last });
        }
        self.save_now()
    }

    /// Makes what was written to files survive a power failure. To be called before its position is committed.
    ///
    /// # Errors
    /// The disk failed: none of it may be taken for written.
    pub(super) fn sync(&mut self) -> Result<()> {
        match &mut self.output {
            Output::Stream(stream) => stream.file().sync(),
            Output::ChannelFiles(files) => files.sync(),
            Output::RecordFiles(files) => files.sync(),
            Output::Exec(_) => Ok(()),
        }
    }

    /// Opens output files again that were renamed. To be called when everything is written.
    ///
    /// # Errors
    /// They cannot be opened.
    pub(super) fn reopen(&mut self) -> Result<()> {
        self.save_now()?;
        self.save_due = Instant::now();
        match &mut self.output {
            Output::Stream(stream) => stream.reopen(),
            Output::ChannelFiles(files) => files.reopen(),
            // These are opened for each record.
            Output::RecordFiles(_) | Output::Exec(_) => Ok(()),
        }
    }
}

/// Writes the position file, unless it holds just that.
fn save(file: &Option<PositionFile>, last: &mut Option<Saved>, saved: Saved, synced: bool) -> Result<()> {
    let Some(file) = file.as_ref().filter(|_| last.as_ref() != Some(&saved)) else { return Ok(()) };
    if let Some(path) = file.path_if_missing().filter(|_| last.is_some()) {
        status::warn(format_args!(
            "{} was deleted, and is created again with the present position. To begin anew, stop this command first, and then delete it",
            path.display()
        ));
    }
    if file.save(&saved, synced)? {
        *last = Some(saved);
    }
    Ok(())
}

/// Which parts of a record are written.
fn style(args: &args::Recv) -> Style {
    match &args.format {
        Some(format) => Style::Template(format.clone()),
        None if args.json => Style::Json,
        None if args.time => Style::Template(Template::timed()),
        None => Style::Payload,
    }
}

/// Of `saved`, only what is about this kind of output is left.
fn open(
    args: &args::Recv,
    scope: &Scope,
    saved: Option<&mut Saved>,
    stdout: &OwnedFd,
    status: Status,
) -> Result<Output> {
    // A filter selects lines, as grep does: there is no file to restore.
    let lists = args.current && (matches!(scope, Scope::Pattern(_)) || args.output.is_none());
    let selects = lists || args.filter.is_some();
    // Files of earlier runs have no channel.
    let encoder = |escape| {
        let encoder = Encoder::new(style(args), args.ending.bytes(), escape);
        encoder.with_fields(!args.files, args.epoch).ending_all(selects).on_warning(
            move |channel, record, warning| {
                status.warn(formats::warning(
                    format_args!("{channel}: the record at offset {}", record.offset),
                    warning,
                ));
            },
        )
    };
    if let Some(command) = &args.exec {
        let on_failure = args.on_failure.unwrap_or_default();
        ensure!(
            args.batch.is_none() || on_failure != OnFailure::Skip,
            "--on-failure skip would drop a whole batch for one record: leave out --batch, or have the command pass over bad records"
        );
        return Ok(Output::Exec(Exec::new(
            command.clone(),
            on_failure,
            args.batch,
            encoder(Escape::Off),
            cloned(stdout)?,
        )));
    }
    // Without its position file, a run that begins with stored records repeats them.
    let may_repeat = args.position.is_some()
        && saved.is_none()
        && args.start.place().is_some_and(|start| start != Start::Latest);
    if let Some(dir) = args.folder() {
        let plain = dir.components().as_path();
        ensure!(
            !plain.is_file(),
            "{} is a file, not a directory: leave out the / to append to it",
            plain.display()
        );
        let mut files = ChannelFiles::open(dir, encoder(Escape::Off))?;
        if args.position.is_some() {
            continue_files(&mut files, dir, scope, saved, status)?;
        }
        if may_repeat {
            files.expect_empty(status);
        }
        return Ok(Output::ChannelFiles(files));
    }
    let saved = saved.map(|saved| {
        saved.files.clear();
        &*saved
    });
    Ok(match &args.output {
        Some(dir) if args.files => Output::RecordFiles(RecordFiles::open(dir, encoder(Escape::Off))?),
        Some(path) => {
            let is_missing = !path.exists();
            let mut file = OutputFile::open(path)?;
            if args.position.is_some() {
                file.lock()?;
            } else if file.is_in_use() {
                status.warn(format_args!(
                    "another `netchan recv --position` writes {}, and may remove these records after a kill: use another file",
                    path.display()
                ));
            }
            let was_written = saved
                .is_some_and(|saved| saved.is_closed && saved.length.is_some_and(|length| length.bytes > 0));
            if was_written && is_missing && args.start.place().is_some() {
                status.tell(format_args!(
                    "{} is new: it gets only the records after the saved position. To begin anew, stop this command, and delete the position file and this output",
                    path.display()
                ));
            }
            if may_repeat && !file.is_empty() {
                status.warn(has_earlier_content(path));
            }
            let encoder = encoder(Escape::Off);
            let unterminated = match saved {
                Some(saved) if file.truncate(saved.length, saved.is_closed, status)? => saved.unterminated,
                _ => is_cut_off(path, encoder.ending()),
            };
            Output::Stream(OutputStream::new(file, encoder, unterminated))
        }
        None => {
            let escape = if stdout.is_terminal() && !args.raw { Escape::On } else { Escape::Off };
            let file = OutputFile::stdout(cloned(stdout)?);
            Output::Stream(OutputStream::new(
                file,
                // Unlike a position file, a cursor cannot tell the next run to finish the line.
                encoder(escape).ending_all(selects || args.cursor.is_some()),
                saved.is_some_and(|saved| saved.unterminated),
            ))
        }
    })
}

fn cloned(stdout: &OwnedFd) -> Result<OwnedFd> {
    stdout.try_clone().context("stdout cannot be written")
}

fn continue_files(
    files: &mut ChannelFiles,
    dir: &Path,
    scope: &Scope,
    saved: Option<&mut Saved>,
    status: Status,
) -> Result<()> {
    let Some(saved) = saved else { return files.continue_at(&Saved::default(), status) };
    if let Scope::Channel(_) = scope {
        saved_length(dir, saved.length)?;
    }
    (saved.unterminated, saved.length) = (false, None);
    files.continue_at(saved, status)
}
