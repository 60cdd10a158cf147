//! `--skip-invalid`: counts and reports the lines that are no records, and keeps them in a file.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::args;
use crate::output::file::is_cut_off;
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// Lines that were not sent.
#[derive(Debug)]
pub(super) struct InvalidLines {
    file: Option<(File, PathBuf)>,
    is_synced: bool,
    count: u64,
    /// Rows that were taken as headers, and may be none.
    headers: u64,
    status: Status,
}

impl InvalidLines {
    /// `None` if an invalid line ends the command.
    ///
    /// # Errors
    /// The file for them cannot be written.
    pub(super) fn open(args: &args::Send, status: Status) -> Result<Option<InvalidLines>> {
        let Some(path) = &args.skip_invalid else { return Ok(None) };
        let open = |path: &PathBuf| {
            let file = OpenOptions::new().append(true).create(true).open(path);
            let file = file.and_then(|mut file| {
                if is_cut_off(path, b"\n") {
                    // A killed run left it so.
                    file.write_all(b"\n")?;
                }
                Ok(file)
            });
            file.map(|file| (file, path.clone()))
                .with_context(|| format!("{} cannot be written", path.display()))
        };
        let file = path.as_ref().map(open).transpose()?;
        Ok(Some(InvalidLines { file, is_synced: true, count: 0, headers: 0, status }))
    }

    /// Keeps the next bytes of a line. [`add`](Self::add) ends it.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn keep(&mut self, bytes: &[u8]) -> Result<()> {
        if let Some((file, path)) = &mut self.file {
            self.is_synced = false;
            file.write_all(bytes).with_context(|| format!("{} cannot be written", path.display()))?;
        }
        Ok(())
    }

    /// Reports a line, and keeps it. `rest` are those of its bytes that were not [kept](Self::keep) before.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn add(&mut self, why: &str, rest: &[u8]) -> Result<()> {
        self.count += 1;
        self.status.warn_often("invalid line", format_args!("skipped {why}"));
        self.keep(&[rest, b"\n"].concat())
    }

    /// Keeps a row that was taken as a header, and may be none.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn add_header(&mut self, row: &[u8]) -> Result<()> {
        self.headers += 1;
        self.keep(&[row, b"\n"].concat())
    }

    /// Makes the lines survive a power failure. To be called before a place after them is saved.
    ///
    /// # Errors
    /// The disk failed.
    pub(super) fn sync(&mut self) -> Result<()> {
        if let Some((file, path)) = &self.file
            && !self.is_synced
            && file.metadata()?.is_file()
        {
            file.sync_data().with_context(|| format!("{} cannot be synced", path.display()))?;
        }
        self.is_synced = true;
        Ok(())
    }

    /// Whether there was none.
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Reports how many there were.
    pub(super) fn report(&self) {
        if self.count == 0 {
            return;
        }
        let were = if self.count == 1 { "was" } else { "were" };
        let count = counted(self.count, "invalid line");
        match &self.file {
            Some((_, path)) if self.headers > 0 => self.status.warn(format_args!(
                "{count} {were} not sent; see {}, which also has {}",
                path.display(),
                counted(self.headers, "doubtful header")
            )),
            Some((_, path)) => {
                self.status.warn(format_args!("{count} {were} not sent; see {}", path.display()));
            }
            None => self.status.warn(format_args!("{count} {were} not sent")),
        }
    }
}
