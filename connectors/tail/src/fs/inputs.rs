//! The files that the inputs stand for: named files, directories and patterns.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::content::is_copy;
use super::listing::{Listing, Listings};
use crate::disk::Disk;
use crate::event::{Error, ErrorKind, Reason};
use crate::names::{self, directory, name};
use crate::options::Options;

/// A directory, or the files below it that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    pub(crate) dir: PathBuf,
    /// The rest of the path. Empty for all files of the directory.
    pub(crate) rest: PathBuf,
}

impl Pattern {
    fn parse(disk: &dyn Disk, input: &Path, has_wildcards: bool) -> Result<Option<Pattern>, Error> {
        if let Ok(stat) = disk.stat(input) {
            return Ok(stat.is_dir.then(|| Pattern { dir: input.to_owned(), rest: PathBuf::new() }));
        }
        let star = input.iter().position(|name| has_wildcards && name.as_bytes().contains(&b'*'));
        let Some(star) = star else { return Ok(None) };
        let (mut dir, rest): (PathBuf, PathBuf) =
            (input.iter().take(star).collect(), input.iter().skip(star).collect());
        if rest.iter().any(|name| name == "**" || name == "..") {
            return Err(Error::new(input, ErrorKind::Pattern));
        }
        // The quotes around a pattern keep the shell from doing this.
        if let (Ok(below), Some(home)) = (dir.strip_prefix("~"), std::env::home_dir()) {
            dir = home.join(below);
        }
        Ok(Some(Pattern { dir, rest }))
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(&self.rest)
    }

    /// Returns the directories whose files may match, each with its names or the reason why they cannot be read.
    pub(crate) fn directories(
        &self,
        disk: &dyn Disk,
        listings: &mut Listings,
    ) -> Vec<(PathBuf, io::Result<Arc<Listing>>)> {
        let mut found = vec![(self.dir.clone(), listings.get(disk, &self.dir))];
        for pattern in self.rest.parent().into_iter().flatten() {
            for (dir, listing) in std::mem::take(&mut found) {
                let Ok(Listing { entries, .. }) = listing.as_deref() else {
                    found.push((dir, listing));
                    continue;
                };
                let matching =
                    entries.iter().filter(|entry| names::matches(pattern.as_bytes(), entry.name.as_bytes()));
                let below = matching.flat_map(|entry| disk.resolve(&dir.join(&entry.name)));
                found.extend(below.map(|dir| (dir.clone(), listings.get(disk, &dir))));
            }
        }
        found
    }

    /// Compares the file name alone.
    pub(crate) fn matches(&self, file: &Path) -> bool {
        self.rest
            .file_name()
            .map_or(!names::is_hidden(file), |pattern| names::matches(pattern.as_bytes(), name(file)))
    }

    fn has(&self, file: &Path) -> bool {
        let Ok(below) = directory(file).strip_prefix(&self.dir) else { return false };
        let patterns = self.rest.parent().unwrap_or(&self.rest);
        below.iter().count() == patterns.iter().count()
            && patterns
                .iter()
                .zip(below)
                .all(|(pattern, dir)| names::matches(pattern.as_bytes(), dir.as_bytes()))
            && self.matches(file)
    }

    /// Returns the reason to leave out an entry that matches.
    pub(crate) fn skips(&self, file: &Path, is_dir: bool) -> Option<Reason> {
        let depth = self.rest.iter().count();
        match names::backup_of(file) {
            _ if depth == 0 && is_dir => Some(Reason::Directory),
            _ if depth == 0 && names::is_temporary(file) => Some(Reason::Temporary),
            Some(original) if depth == 0 || depth == 1 && name(&self.rest).ends_with(b"*") => {
                Some(Reason::Copy(original))
            }
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    File(PathBuf),
    /// A link such as `app.log -> app-20261219.log`, for a run that does not follow.
    DatedLink {
        link: PathBuf,
        target: PathBuf,
    },
    Pattern(Pattern),
}

#[derive(Debug, Default)]
pub(crate) struct Inputs {
    /// The pattern of each given input that is no file, with the links in its path.
    given: Vec<Option<Pattern>>,
    /// Without links. A deployment may point one elsewhere, which adds an input.
    pub(crate) all: Vec<Input>,
    named: BTreeSet<PathBuf>,
    patterns: Vec<Pattern>,
}

impl Inputs {
    pub(crate) fn new(disk: &dyn Disk, options: &Options) -> Result<Inputs, Error> {
        let given = options.inputs.iter().map(|input| Pattern::parse(disk, input, options.follows));
        let mut inputs = Inputs { given: given.collect::<Result<_, _>>()?, ..Inputs::default() };
        (0..options.inputs.len()).try_for_each(|at| inputs.resolve(disk, options, at))?;
        Ok(inputs)
    }

    /// Adds what the given input at an index stands for now.
    pub(crate) fn resolve(&mut self, disk: &dyn Disk, options: &Options, at: usize) -> Result<(), Error> {
        let given = &options.inputs[at];
        let fail = |error| Error::new(given, error);
        if let Some(Pattern { dir, rest }) = &self.given[at] {
            let pattern = Pattern { dir: disk.resolve_dir(dir).map_err(fail)?, rest: rest.clone() };
            if !self.patterns.contains(&pattern) {
                self.patterns.push(pattern.clone());
                self.all.push(Input::Pattern(pattern));
            }
            return Ok(());
        }
        match disk.stat(given) {
            Ok(stat) if !stat.is_file => return Err(Error::new(given, ErrorKind::NotAFile)),
            Err(error) if !options.follows || error.kind() != io::ErrorKind::NotFound => {
                return Err(fail(error));
            }
            _ => {}
        }
        // For a follower a link stays a link: a rotation may point it to another file.
        let link =
            disk.resolve_dir(directory(given)).map_err(fail)?.join(given.file_name().unwrap_or_default());
        let target = if options.follows { link.clone() } else { disk.resolve(given).map_err(fail)? };
        if self.named.insert(target.clone()) {
            self.all.push(if names::date(&target, &link).is_some() {
                Input::DatedLink { link, target }
            } else {
                Input::File(target)
            });
        }
        Ok(())
    }

    pub(crate) fn is_named(&self, file: &Path) -> bool {
        self.named.contains(file)
    }

    pub(crate) fn has(&self, file: &Path) -> bool {
        self.is_named(file) || self.patterns.iter().any(|pattern| pattern.has(file))
    }
}

/// Returns the original of a file such as `a (1).csv`, if that begins with all its lines. The first copy stands for an original that is gone.
pub(crate) fn original_of(disk: &dyn Disk, listings: &mut Listings, copy: &Path) -> Option<PathBuf> {
    let mut original = names::copy_of(copy)?;
    if !disk.exists(&original) {
        let listing = listings.get(disk, directory(copy)).ok()?;
        let mut others = listing.entries.iter().map(|entry| copy.with_file_name(&entry.name));
        original = others.find(|other| names::copy_of(other).as_ref() == Some(&original))?;
    }
    (original != copy && is_copy(disk, copy, &original)).then_some(original)
}
