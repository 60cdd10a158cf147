//! The files that a link such as `app.log -> app-20261219.log` pointed to before.

use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};

use super::rotation::{self, date};
use super::{Beginning, Log, packed};
use crate::input::content::Content;

/// A file beside a link's target that has the name of the link with an earlier date.
#[derive(Debug)]
pub(crate) struct EarlierTarget {
    pub(crate) path: PathBuf,
    /// Its path before it was compressed.
    pub(crate) known_as: PathBuf,
}

impl EarlierTarget {
    /// The files before `target`, the newest first. The list ends before any of `others`, which are sent on their own.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(crate) fn list(link: &Path, target: &Path, others: &[PathBuf]) -> io::Result<Vec<EarlierTarget>> {
        let paths = rotation::rotated(link, &[])?.into_iter().map(|file| file.path);
        let newest = date(target, link).unwrap_or_default();
        // `app.log.20261219.1` is no target beside `app.log.20261220`, but a rotated file of one.
        let is_earlier = |date: Vec<u64>| date.len() == newest.len() && date < newest;
        let mut paths: Vec<_> = paths.filter(|path| date(path, link).is_some_and(is_earlier)).collect();
        paths.sort_by_cached_key(|path| Reverse(date(path, link)));
        // A link to a compressed file had compressed targets before too.
        let was_plain = rotation::unpacked(target).is_none();
        let known_as =
            |path: &PathBuf| rotation::unpacked(path).filter(|_| was_plain).unwrap_or_else(|| path.clone());
        let paths = paths.into_iter().take_while(|path| !others.contains(path));
        Ok(paths.map(|path| EarlierTarget { known_as: known_as(&path), path }).collect())
    }

    /// Looks at the file as a log of its own.
    ///
    /// # Errors
    /// It cannot be read, or was compressed by another program than gzip ([`Unsupported`](io::ErrorKind::Unsupported)).
    pub(crate) fn beginning(&self, others: &[PathBuf]) -> io::Result<Beginning> {
        if let Some(advice) = packed::advice(&Content::open(&self.path, true)?, &self.path, false) {
            return Err(io::Error::new(io::ErrorKind::Unsupported, advice));
        }
        Beginning::look(&Log::alone(self.path.clone()), others)
    }
}
