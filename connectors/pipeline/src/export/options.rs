//! The options of an export.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use netchan_formats::{Encoder, Escape, Style};

/// Where records go.
#[derive(Debug)]
#[non_exhaustive]
pub enum Output {
    /// To an open descriptor, such as stdout.
    Stream(OwnedFd),
    /// To the end of a file.
    File(PathBuf),
    /// Into a directory, with a file for each channel: `logs/web` is `logs/web.log`.
    ChannelFiles(PathBuf),
    /// Into a directory, with a file for each record that is named by its offset. For one channel only.
    RecordFiles(PathBuf),
    /// Nowhere: the caller handles the records, and has only their positions [saved](super::Exporter::save).
    None,
}

impl Output {
    pub(super) fn path(&self) -> Option<&Path> {
        match self {
            Output::File(path) | Output::ChannelFiles(path) | Output::RecordFiles(path) => Some(path),
            Output::Stream(_) | Output::None => None,
        }
    }
}

/// The options of an [`Exporter`](super::Exporter).
#[derive(Debug)]
#[non_exhaustive]
pub struct Options {
    /// Where records go.
    pub output: Output,
    /// How they are written. By default each payload is a line.
    pub encoder: Encoder,
    /// The file in which positions are saved. A new one begins at the first record, unless the selection has a start. Without a
    /// file, each run begins anew.
    pub position: Option<PathBuf>,
    /// Accepts a position file that belongs to output files, though this export has none. These cannot be continued then.
    pub takes_over: bool,
}

impl Options {
    /// Returns the default options for this output.
    pub fn new(output: Output) -> Options {
        let encoder = Encoder::new(Style::Payload, b"\n".to_vec(), Escape::Off);
        Options { output, encoder, position: None, takes_over: false }
    }
}
