//! Finds the files that may belong to a log: by their names, by their ids, and among those that are kept open.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::inputs::Inputs;
use super::listing::{Listing, Listings};
use crate::disk::{Disk, File, Stat};
use crate::ledger::{Key, Kind, Ledger, State};
use crate::names::{self, Rotation, Style, directory, name};
use crate::plan::align::COPY_AGE;
use crate::plan::{Entry, Role};

/// A file that is kept open, since it may be deleted or overwritten before it is sent.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) generation: u64,
    pub(crate) file: Arc<dyn File>,
    /// The original's metadata, when it was opened or copied.
    pub(crate) stat: Stat,
    /// It is the follower's own copy of an export.
    pub(crate) is_copy: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) files: Vec<Entry>,
    /// The open files, by the indexes of their entries.
    pub(crate) held: BTreeMap<usize, Held>,
    pub(crate) listing: Arc<Listing>,
    /// A file was renamed while the snapshot was taken, and may be missing in it.
    pub(crate) is_torn: bool,
}

impl Snapshot {
    /// Returns true if a `later` snapshot has the same files, and none has shrunk.
    pub(crate) fn is_confirmed_by(&self, later: &Snapshot) -> bool {
        let is_same = |(own, later): (&Entry, &Entry)| {
            (&own.path, own.stat.id) == (&later.path, later.stat.id) && own.stat.size <= later.stat.size
        };
        !later.is_torn
            && self.files.len() == later.files.len()
            && self.files.iter().zip(&later.files).all(is_same)
    }
}

pub(crate) struct Scanner<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) listings: &'a mut Listings,
    pub(crate) inputs: &'a Inputs,
    /// The logs of this run. None is a file of another.
    pub(crate) heads: &'a BTreeMap<PathBuf, Key>,
}

impl Scanner<'_> {
    /// `searched` is the serial of a listing that has no renamed files beyond those of the ledger.
    pub(crate) fn snapshot(&mut self, ledger: &Ledger, held: &[Held], searched: u64) -> io::Result<Snapshot> {
        // The rotated files of a link are where it points to.
        let target = self.disk.resolve(&ledger.path).unwrap_or_else(|_| ledger.path.clone());
        let mut files = Vec::from_iter(self.entry(target.clone(), Role::Head));
        let listing = match self.listings.get(self.disk, directory(&target)) {
            // A file can be read without the right to list its directory, until it is rotated.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Arc::default(),
            listing => listing?,
        };
        if ledger.kind == Kind::Log {
            let head = files.first().map(|head| head.stat.id);
            files.extend(
                self.rotated(ledger, &target, &listing).into_iter().filter(|file| Some(file.stat.id) != head),
            );
        }
        let has = |files: &[Entry], id: u64| files.iter().any(|file| file.stat.has_id(id));
        for generation in ledger
            .generations
            .iter()
            .filter(|it| it.state == State::Pending || it.state == State::Done && !it.is_aside)
        {
            let id = generation.version.id;
            if !has(&files, id) {
                let entries = if listing.serial == searched { &[][..] } else { &listing.entries };
                let alike = entries
                    .iter()
                    .filter(|entry| entry.inode << 32 == id << 32)
                    .map(|entry| target.with_file_name(&entry.name));
                let paths = [generation.path.clone()]
                    .into_iter()
                    .chain(alike)
                    .filter(|path| !self.heads.contains_key(path));
                files.extend(
                    paths
                        .filter_map(|path| self.entry(path, Role::Renamed))
                        .find(|file| file.stat.has_id(id)),
                );
            }
        }
        let (named, mut open) = (files.len(), BTreeMap::new());
        for held in
            held.iter().filter(|held| held.is_copy || !has(&files[..named], held.stat.id)).collect::<Vec<_>>()
        {
            // A network file system may have dropped it.
            let Ok(stat) =
                (if held.is_copy { Ok(Stat { is_deleted: true, ..held.stat }) } else { held.file.stat() })
            else {
                continue;
            };
            open.insert(files.len(), held.clone());
            files.push(Entry {
                path: ledger.path.clone(),
                stat,
                role: Role::Held(held.generation),
                is_input: false,
            });
        }
        let stem = stem(&ledger.path, &target);
        let is_torn = self.listings.get(self.disk, directory(&target)).is_ok_and(|now| {
            now.serial != listing.serial && !now.with_prefix(stem).eq(listing.with_prefix(stem))
        });
        Ok(Snapshot { files, held: open, listing, is_torn })
    }

    fn entry(&self, path: PathBuf, role: Role) -> Option<Entry> {
        let stat = self.disk.stat(&path).ok().filter(|stat| stat.is_file)?;
        Some(Entry { is_input: self.inputs.has(&path), path, stat, role })
    }

    fn rotated(&self, ledger: &Ledger, target: &Path, listing: &Listing) -> Vec<Entry> {
        let (log, newest) = (&ledger.path, names::date(target, &ledger.path));
        // A link never goes back to an earlier date, whatever the times of its targets are.
        let unfinished = ledger.generations.iter().find(|it| it.state == State::Pending);
        let oldest = newest.as_ref().and(unfinished).and_then(|it| names::date(&it.path, log));
        let rotation = |file: &Path| match names::date(file, log) {
            date @ Some(_) if date < oldest && ledger.generations.iter().all(|it| it.path != file) => None,
            date @ Some(_) if date < newest => {
                Rotation::of(file, log).map(|it| Rotation { style: it.style.min(Style::Infix), ..it })
            }
            _ => Rotation::of(file, target),
        };
        // `web-1-20261219.log` belongs to `web-1.log`, and not to `web.log`.
        let is_of_other = |file: &Path| {
            let mut longer =
                names::logs_of(file).into_iter().filter(|(other, _)| name(other).len() > name(target).len());
            self.heads.contains_key(file)
                || self.heads.len() > 1 && longer.any(|(other, _)| self.heads.contains_key(&other))
        };
        let paths = listing.with_prefix(stem(log, target)).map(|entry| target.with_file_name(&entry.name));
        let mut named: BTreeMap<PathBuf, Rotation> = paths
            .filter_map(|file| rotation(&file).filter(|_| !is_of_other(&file)).map(|it| (file, it)))
            .collect();

        // A log is rotated in one way only, and logs of their own are not compressed under a short number.
        let is_numbered = |it: &Rotation| it.style != Style::Suffix && it.number().is_some();
        let has_suffixes = named.values().any(|it| it.style == Style::Suffix);
        if !has_suffixes && named.iter().any(|(file, it)| is_numbered(it) && names::unpacked(file).is_some())
        {
            named.values_mut().filter(|it| is_numbered(it)).for_each(|it| it.style = Style::Infix);
        }
        // Beside `app.log.2`, `app.log.1.bak` is somebody's backup. While a file is compressed, both are there.
        let has_plain_counters = named.values().any(|it| it.is_sure() && !it.has_ending);
        let is_twin = |file: &Path| names::unpacked(file).is_some_and(|plain| named.contains_key(&plain));
        let wanted =
            named.iter().filter(|(file, it)| !(it.has_ending && has_plain_counters || is_twin(file)));
        let since = ledger.generations.last().map(|last| last.written.saturating_sub(COPY_AGE));
        let may_be_ours = |file: &Entry| {
            let is_recent = since.is_some_and(|since| file.stat.changed >= since)
                && !(has_suffixes && file.number().is_some());
            let is_known = || ledger.generations.iter().any(|it| file.stat.has_id(it.version.id));
            file.is_sure_rotation() || file.is_input || is_recent || is_known()
        };
        wanted
            .filter_map(|(file, it)| self.entry(file.clone(), Role::Rotated(it.clone())))
            .filter(may_be_ours)
            .collect()
    }
}

/// Returns the beginning that the names of all rotated files have, for a log that is `target` or points to it.
fn stem<'a>(log: &'a Path, target: &'a Path) -> &'a [u8] {
    names::stem_and_extension(name(if names::date(target, log).is_some() { log } else { target })).0
}
