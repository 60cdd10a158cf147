//! Files that the program `netchan` sends once, without notes. A ledger for each lets a later follower go on after their lines.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use netchan_proto::crc::RunningCrc;
use netchan_proto::{LogId, ProducerId};

use crate::disk::{Disk, RealDisk};
use crate::event::{Event, EventKind, Reason};
use crate::follower::twins::has_sent_part;
use crate::fs::content::{Content, Input};
use crate::fs::inputs::{Pattern, original_of};
use crate::fs::listing::Listings;
use crate::ledger::store::{self, Store};
use crate::ledger::{Generation, Kind, Ledger, Location, Position, State};
use crate::mark::{Checksum, Ends, hash_of_split};
use crate::names;
use crate::options::Options;

/// Returns the files of a directory by name, and an event for each entry that is left out.
///
/// # Errors
/// The directory cannot be read.
pub fn files_in(dir: &Path) -> io::Result<(Vec<PathBuf>, Vec<Event>)> {
    let (all, mut listings) = (Pattern { dir: dir.to_owned(), rest: PathBuf::new() }, Listings::default());
    let (listing, mut files, mut events) = (listings.get(&RealDisk, dir)?, Vec::new(), Vec::new());
    for path in listing.entries.iter().map(|entry| dir.join(&entry.name)).filter(|path| all.matches(path)) {
        match all
            .skips(&path, path.is_dir())
            .or_else(|| original_of(&RealDisk, &mut listings, &path).map(Reason::Copy))
        {
            Some(reason) => events.push(Event { path, kind: EventKind::LeftOut(reason) }),
            None => files.push(path),
        }
    }
    Ok((files, events))
}

/// Reads a file, and keeps enough of it to know it again.
pub struct Reader {
    content: Content,
    input: Input,
    ends: Ends,
    crc: RunningCrc,
}

/// A file that was read to its end.
#[derive(Debug)]
pub struct ReadFile(Box<Generation>);

impl Reader {
    /// Opens a file, which it `unpacks` if it is gzip.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn open(path: &Path, unpacks: bool) -> io::Result<Reader> {
        let content = Content::open(&RealDisk, path, unpacks)?;
        Ok(Reader { input: content.from(0)?, content, ends: Ends::default(), crc: RunningCrc::default() })
    }

    /// Returns `None` if the file at `path` has had no `lines`, or is gone.
    pub fn finish(self, path: &Path, lines: u64) -> Option<ReadFile> {
        let (stat, path) = (self.content.file.stat().ok().filter(|_| lines > 0)?, path.canonicalize().ok()?);
        let sent =
            Position { mark: self.ends.mark(), line: lines, written: stat.modified, ..Position::default() };
        let (number, checksum) =
            (RealDisk.now().cast_unsigned(), Some(Checksum { len: self.ends.len, crc: self.crc.finish() }));
        Some(ReadFile(Box::new(Generation {
            number,
            path,
            checksum,
            ..Generation::at(stat.id, sent, State::Done, Location::Head)
        })))
    }
}

impl Read for Reader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(into)?;
        self.ends.push(&into[..count]);
        self.crc.update(&into[..count]);
        Ok(count)
    }
}

/// Saves ledgers for files whose records are durable. They are among the first `count` of the producer, if there was one.
///
/// # Errors
/// The directory for ledgers cannot be written.
pub fn remember(
    options: &Options,
    files: Vec<ReadFile>,
    channel: LogId,
    producer: Option<ProducerId>,
    count: u64,
) -> io::Result<()> {
    let Some(store) = Store::new(Arc::new(RealDisk), options) else { return Ok(()) };
    // A ledger of a later release must not be replaced.
    store.load().try_for_each(|read| read.map(drop)).map_err(io::Error::other)?;
    let (channel, producer) =
        (Some(u128::from_be_bytes(channel.0)), producer.map(|id| u128::from_be_bytes(id.0)));
    for ReadFile(mut file) in files {
        file.sent.split = hash_of_split(&options.split);
        let (key, path) = (!options.key(&file.path), file.path.clone());
        store.save(
            key,
            &Ledger {
                kind: Kind::Once,
                path,
                channel,
                producer,
                sequence: count,
                generations: vec![*file],
                ..Ledger::default()
            },
        )?;
    }
    let all: Vec<_> = store.load().flatten().collect();
    store::surplus(&RealDisk, all.iter().map(|(key, ledger, _)| (*key, ledger)).collect())
        .into_iter()
        .for_each(|key| store.remove(key));
    Ok(())
}

/// A file of which a follower has sent lines.
#[derive(Debug)]
pub struct SentBefore {
    /// The file, as it was given.
    pub file: PathBuf,
    /// The channel that has got them. `None` if a process follows the file now.
    pub channel: Option<LogId>,
    /// The follower was one that goes on for ever.
    pub was_followed: bool,
}

/// Returns the files of which a follower for the same address has sent lines, under any name.
pub fn sent_before(options: &Options, files: &[&Path]) -> Vec<SentBefore> {
    let Some(store) = Store::new(Arc::new(RealDisk), options).filter(|_| !files.is_empty()) else {
        return Vec::new();
    };
    let logs: Vec<Ledger> = store
        .load()
        .flatten()
        .filter(|(key, it, _)| *key == options.key(&it.path))
        .map(|(_, it, _)| it)
        .collect();
    let mut found = Vec::new();
    for &file in files.iter().filter(|_| !logs.is_empty()) {
        let (Ok(content), Ok(stat), Ok(path)) =
            (Content::open(&RealDisk, file, true), RealDisk.stat(file), file.canonicalize())
        else {
            continue;
        };
        for log in &logs {
            let is_named = path == log.path || names::is_rotation(&path, &log.path);
            let has_lines = |(at, it): (usize, &Generation)| {
                let is_begun = it.is_sent_from_start()
                    && it.seen.len > 0
                    && (it.sent.line > 0 || log.current() == Some(at));
                let is_it = stat.has_id(it.version.id)
                    || stat.modified == it.version.modified
                    || is_named && path != log.path;
                is_begun && is_it && has_sent_part(&content, it)
            };
            let is_followed = path == log.path && store.follower(log).is_some();
            if is_followed || log.generations.iter().enumerate().any(has_lines) {
                let channel = log.channel.filter(|_| !is_followed).map(|id| LogId(id.to_be_bytes()));
                found.push(SentBefore {
                    file: file.to_owned(),
                    channel,
                    was_followed: log.command.is_some(),
                });
            }
        }
    }
    found
}

/// Moves the ledgers in a directory to the new ids of their channels, durably.
///
/// # Errors
/// The directory cannot be written.
pub fn translate(state_dir: &Path, ids: &BTreeMap<LogId, LogId>) -> io::Result<()> {
    let ids = ids.iter().map(|(old, new)| (u128::from_be_bytes(old.0), u128::from_be_bytes(new.0))).collect();
    store::translate(&RealDisk, state_dir, &ids)
}
