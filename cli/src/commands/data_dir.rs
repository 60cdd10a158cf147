//! Shared by `verify`, `repair` and `restore`, which work on the files of this machine's data directory, without a node.

use std::io;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use netchan::Offset;
use netchan_formats::is_control;
use netchan_proto::ChannelName;
use netchan_store::disk::RealDisk;

use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;

/// The error for a data directory that is locked.
pub(super) fn in_use(dir: &Path) -> anyhow::Error {
    anyhow!("a node has {} open; stop it first: nothing was changed", dir.display())
}

/// Opens a data directory, which must exist.
///
/// # Errors
/// It does not exist, or cannot be read.
pub(super) fn open(dir: &Path) -> Result<RealDisk> {
    let cannot = || format!("the data directory {} cannot be read", dir.display());
    match std::fs::metadata(dir.join("channels")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("there is no data directory {}; --data-dir names another one", dir.display());
        }
        found => found.with_context(cannot)?,
    };
    RealDisk::existing(dir).with_context(cannot)
}

/// A progress bar over bytes, created when their number is known.
#[derive(Default)]
pub(super) struct BytesProgress(Option<Progress>);

impl BytesProgress {
    /// `read` of `total` bytes are done.
    pub(super) fn set(&mut self, read: u64, total: u64, status: Status) {
        let bar = || match status.is_watched() {
            true => Progress::new(Some(total), Unit::Bytes),
            false => Progress::none(),
        };
        self.0.get_or_insert_with(bar).set(read);
    }
}

/// The name of a log in reports: its channel's, or else its directory's.
pub(super) fn log_name(channel: Option<&ChannelName>, dir: &str) -> String {
    match channel {
        Some(name) => name.as_str().replace(is_control, "\u{fffd}"),
        None if dir.is_empty() => "(identity)".to_owned(),
        None => format!("({dir})"),
    }
}

/// The number of lost records and their offsets, in words. `to` is not lost.
pub(super) fn lost((from, to): (Offset, Offset)) -> String {
    match to.0.saturating_sub(from.0) {
        0 | 1 => format!("the record at offset {from} is lost"),
        count => format!("{count} records are lost, offsets {from}-{}", to.0 - 1),
    }
}
