//! `--skip-invalid`: counts and reports the lines that are no records, keeps them in a file, and the reasons in another.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use netchan_pipeline::export::is_cut_off;

use crate::args;
use crate::terminal::status::{Plain, Status};
use crate::terminal::units::counted;

/// Lines that were not sent.
#[derive(Debug)]
pub(super) struct InvalidLines {
    lines: Option<LineFile>,
    /// A line for each of `lines`.
    reasons: Option<LineFile>,
    count: u64,
    /// Rows that were taken as headers, titles or totals, and may be none.
    left_out: u64,
    /// They are sent all the same, with a header.
    are_marked: bool,
    status: Status,
}

/// A file to which lines are appended.
#[derive(Debug)]
struct LineFile {
    file: File,
    path: PathBuf,
    is_synced: bool,
}

impl LineFile {
    fn open(path: &Path) -> Result<LineFile> {
        let file = OpenOptions::new().append(true).create(true).open(path);
        let file = file.with_context(|| format!("{} cannot be written", path.display()))?;
        let mut file = LineFile { file, path: path.to_owned(), is_synced: true };
        if is_cut_off(path, b"\n") {
            // A killed run left it so.
            file.write(b"\n")?;
        }
        Ok(file)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.is_synced = false;
        self.file.write_all(bytes).with_context(|| format!("{} cannot be written", self.path.display()))
    }

    fn sync(&mut self) -> Result<()> {
        if !self.is_synced && self.file.metadata()?.is_file() {
            self.file.sync_data().with_context(|| format!("{} cannot be synced", self.path.display()))?;
        }
        self.is_synced = true;
        Ok(())
    }
}

/// The files of `--skip-invalid`, with what each takes.
pub(super) fn files(args: &args::Send) -> Vec<(PathBuf, &'static str)> {
    let Some(Some(path)) = &args.skip_invalid else { return Vec::new() };
    vec![(path.clone(), "the invalid lines"), (reasons_of(path), "the reasons for invalid lines")]
}

/// The file with the reasons for the lines in `path`.
fn reasons_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".why");
    name.into()
}

impl InvalidLines {
    /// `None` if an invalid line ends the command.
    ///
    /// # Errors
    /// The file for the lines cannot be written.
    pub(super) fn open(args: &args::Send, status: Status) -> Result<Option<InvalidLines>> {
        let are_marked = args.mark_invalid;
        let Some(path) = args.skip_invalid.clone().or(are_marked.then_some(None)) else { return Ok(None) };
        let lines = path.as_deref().map(LineFile::open).transpose()?;
        // Not beside a device or a pipe, nor a link such as /dev/stderr.
        let regular = path.as_deref().filter(|path| path.symlink_metadata().is_ok_and(|file| file.is_file()));
        let reasons = regular.and_then(|path| {
            LineFile::open(&reasons_of(path)).inspect_err(|error| status.warn(format_args!("{error:#}"))).ok()
        });
        Ok(Some(InvalidLines { lines, reasons, count: 0, left_out: 0, are_marked, status }))
    }

    /// Keeps the next bytes of a line. [`add`](Self::add) ends it.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn keep(&mut self, bytes: &[u8]) -> Result<()> {
        self.lines.iter_mut().try_for_each(|lines| lines.write(bytes))
    }

    /// Reports a line, and keeps it. `rest` are those of its bytes that were not [kept](Self::keep) before. The first line in its
    /// file has `advice`, and is reported however many others there were.
    ///
    /// # Errors
    /// A file cannot be written.
    pub(super) fn add(&mut self, why: &str, rest: &[u8], advice: Option<&str>) -> Result<()> {
        self.count += 1;
        let done = if self.are_marked { "marked as invalid:" } else { "skipped" };
        match advice {
            Some(advice) => self.status.warn(format_args!("{done} {why}{advice}")),
            None => self.status.warn_often("invalid line", format_args!("{done} {why}")),
        }
        self.end_line(why, rest)
    }

    /// Keeps a row that was taken as a header, a title or totals.
    ///
    /// # Errors
    /// A file cannot be written.
    pub(super) fn add_left_out(&mut self, why: &str, row: &[u8]) -> Result<()> {
        self.left_out += 1;
        self.end_line(why, row)
    }

    fn end_line(&mut self, why: &str, rest: &[u8]) -> Result<()> {
        self.keep(&[rest, b"\n"].concat())?;
        let Some(reasons) = &mut self.reasons else { return Ok(()) };
        reasons.write(format!("{:.0} {}\n", jiff::Timestamp::now(), Plain(why)).as_bytes())
    }

    /// Makes the lines survive a power failure. To be called before a place after them is saved.
    ///
    /// # Errors
    /// The disk failed.
    pub(super) fn sync(&mut self) -> Result<()> {
        self.lines.iter_mut().chain(&mut self.reasons).try_for_each(LineFile::sync)
    }

    /// Returns true if no line was invalid.
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Reports how many there were.
    pub(super) fn report(&self) {
        if self.count == 0 {
            return;
        }
        let were = if self.count == 1 { "was" } else { "were" };
        let done = if self.are_marked { "marked so" } else { "not sent" };
        let mut text = format!("{} {were} {done}", counted(self.count, "invalid line"));
        if let Some(lines) = &self.lines {
            text += &format!("; see {}", lines.path.display());
            if self.left_out > 0 {
                text += &format!(
                    ", which also has {} taken as headers, titles or totals",
                    counted(self.left_out, "row")
                );
            }
        }
        if let Some(reasons) = &self.reasons {
            text += &format!(", and {} for the reasons", reasons.path.display());
        }
        self.status.warn(text);
    }
}
