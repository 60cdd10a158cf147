//! The files of ledgers. The first line has a whole ledger, and is synced. Each further one has the progress of a generation, and is not.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Generation, Key, Kind, Ledger, legacy};
use crate::disk::{Disk, MINUTE, Time, UNFINISHED, between};
use crate::event::{Error, ErrorKind};
use crate::mark::{hash, long_hash};
use crate::options::Options;

/// The folder of all channels' ledgers.
const FOLDER: &str = "journals";

/// Ledgers of a channel that are kept though their files are gone, or were sent without notes.
pub(crate) const MAX_UNUSED: usize = 4096;

/// Lines of progress after which a ledger is written whole.
const MAX_UPDATES: u32 = 256;

/// The age at which an unfinished file counts as left by a killed process. Another process may still be syncing a younger one.
const MAX_SAVE_TIME: Time = 60 * MINUTE;

#[derive(Serialize, Deserialize)]
enum Line<'a> {
    #[serde(rename = "journal1")]
    Whole(Cow<'a, Ledger>),
    /// `of` is the hash of the first line: another process may have replaced that.
    #[serde(rename = "progress")]
    Progress { of: u64, sequence: u64, generation: Cow<'a, Generation> },
}

/// The state of a ledger's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Saved {
    first_line: u64,
    updates: u32,
}

/// Returns `None` if the first line is damaged, or of another version. Progress counts up to the first damaged line.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Ledger, Saved)> {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let first = lines.next()?;
    let Line::Whole(ledger) = serde_json::from_slice(first).ok()? else { return None };
    let (mut ledger, mut saved) = (ledger.into_owned(), Saved { first_line: hash(first), updates: 0 });
    ledger.generations.shrink_to_fit();
    ledger.stretches.shrink_to_fit();
    for line in lines {
        match serde_json::from_slice(line) {
            Ok(Line::Progress { of, sequence, generation }) if of == saved.first_line => {
                let at = ledger.index(generation.number)?;
                (ledger.sequence, ledger.generations[at]) = (sequence, generation.into_owned());
                saved.updates = saved.updates.saturating_add(1);
            }
            _ => return Some((ledger, Saved { updates: MAX_UPDATES, ..saved })),
        }
    }
    Some((ledger, saved))
}

/// Returns the version of an intact ledger that a later release has written.
fn later_version(bytes: &[u8]) -> Option<u32> {
    let first = bytes.split(|byte| *byte == b'\n').next()?;
    let line: BTreeMap<String, serde::de::IgnoredAny> = serde_json::from_slice(first).ok()?;
    line.keys().find_map(|key| key.strip_prefix("journal")?.parse().ok()).filter(|version| *version > 1)
}

pub(crate) fn encode(ledger: &Ledger) -> io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(&Line::Whole(Cow::Borrowed(ledger)))?)
}

/// The ledgers of the channels with one name, at any address.
#[derive(Debug)]
pub(crate) struct Store {
    disk: Arc<dyn Disk>,
    pub(crate) root: PathBuf,
    dir: PathBuf,
}

impl Store {
    pub(crate) fn new(disk: Arc<dyn Disk>, options: &Options) -> Option<Store> {
        let (root, channel) = (options.state_dir.clone()?, long_hash(&[options.channel.as_str().as_bytes()]));
        Some(Store { disk, dir: root.join(FOLDER).join(format!("{channel:032x}")), root })
    }

    pub(crate) fn legacy(&self) -> legacy::Folder<'_> {
        legacy::Folder { disk: &*self.disk, root: &self.root }
    }

    fn path(&self, key: Key) -> PathBuf {
        self.dir.join(format!("{key:032x}"))
    }

    /// Reads all ledgers, with those that earlier releases have left in their own form.
    pub(crate) fn load(&self) -> impl Iterator<Item = Result<(Key, Ledger, Option<Saved>), Error>> {
        let old = legacy::lists(self.legacy()).filter(|(key, _)| !self.disk.exists(&self.path(*key)));
        let own = read_all(&*self.disk, &self.dir);
        let own = own.map(|read| read.map(|(key, ledger, saved)| (key, ledger, Some(saved))));
        own.chain(old.map(|(key, ledger)| Ok((key, ledger, None))))
    }

    pub(crate) fn read(&self, key: Key) -> Option<(Ledger, Saved)> {
        decode(&self.disk.read(&self.path(key)).ok()?)
    }

    pub(crate) fn save(&self, key: Key, ledger: &Ledger) -> io::Result<Saved> {
        let bytes = encode(ledger)?;
        self.disk.replace(&self.path(key), &bytes, ledger.kind != Kind::Once)?;
        Ok(Saved { first_line: hash(&bytes), updates: 0 })
    }

    /// Saves the sequence number and one generation, which are all that has changed.
    pub(crate) fn update(&self, key: Key, ledger: &Ledger, at: usize, saved: Saved) -> io::Result<Saved> {
        let generation = Cow::Borrowed(&ledger.generations[at]);
        let mut line = b"\n".to_vec();
        serde_json::to_writer(
            &mut line,
            &Line::Progress { of: saved.first_line, sequence: ledger.sequence, generation },
        )?;
        if saved.updates >= MAX_UPDATES || self.disk.append(&self.path(key), &line).is_err() {
            return self.save(key, ledger);
        }
        Ok(Saved { updates: saved.updates + 1, ..saved })
    }

    pub(crate) fn remove(&self, key: Key) {
        // The next run tries again.
        let _ = self.disk.remove(&self.path(key));
    }

    /// Returns the process that follows a ledger's log now.
    pub(crate) fn follower(&self, ledger: &Ledger) -> Option<u32> {
        let lock = self.root.join(ledger.command.as_ref()?).with_extension("lock");
        String::from_utf8(self.disk.read(&lock).ok().filter(|_| self.disk.is_locked(&lock))?)
            .ok()?
            .parse()
            .ok()
    }

    /// Returns the time of an earlier run that has followed a directory or pattern.
    pub(crate) fn followed_since(&self, key: Key) -> Option<Time> {
        let paths = [legacy::path(self.legacy(), key, ""), self.path(key).with_extension("since")];
        paths.iter().find_map(|path| Some(self.disk.stat(path).ok()?.modified))
    }

    pub(crate) fn set_followed(&self, key: Key) -> io::Result<()> {
        self.disk.replace(&self.path(key).with_extension("since"), b"", true)
    }
}

/// Reads the ledgers of a folder, and removes the unfinished ones that kills have left.
fn read_all(disk: &dyn Disk, dir: &Path) -> impl Iterator<Item = Result<(Key, Ledger, Saved), Error>> {
    disk.list(dir).unwrap_or_default().into_iter().filter_map(|entry| {
        let path = dir.join(&entry.name);
        if path.extension().is_some_and(|it| it.as_encoded_bytes().starts_with(UNFINISHED.as_bytes()))
            && between(disk.now(), disk.stat(&path).ok()?.modified) > MAX_SAVE_TIME
        {
            // The next run tries again.
            let _ = disk.remove(&path);
        }
        let key = Key::from_str_radix(entry.name.to_str()?, 16).ok()?;
        let bytes = disk.read(&path).ok()?;
        match decode(&bytes) {
            Some((ledger, saved)) => Some(Ok((key, ledger, saved))),
            None => Some(Err(Error::new(&path, ErrorKind::LaterFormat(later_version(&bytes)?)))),
        }
    })
}

/// Returns true if neither the log nor its newest generation is where it was.
pub(crate) fn is_gone(disk: &dyn Disk, ledger: &Ledger) -> bool {
    !disk.exists(&ledger.path) && ledger.generations.last().is_none_or(|last| !disk.exists(&last.path))
}

/// Returns true if a ledger counts towards [`MAX_UNUSED`].
pub(crate) fn is_unused(disk: &dyn Disk, ledger: &Ledger) -> bool {
    ledger.kind == Kind::Once || is_gone(disk, ledger)
}

/// Returns the oldest unused ledgers, beyond [`MAX_UNUSED`].
pub(crate) fn surplus(disk: &dyn Disk, mut ledgers: Vec<(Key, &Ledger)>) -> Vec<Key> {
    if ledgers.len() > MAX_UNUSED {
        ledgers.retain(|(_, ledger)| is_unused(disk, ledger));
        ledgers.sort_by_key(|(_, ledger)| Reverse(ledger.written()));
    }
    ledgers.into_iter().skip(MAX_UNUSED).map(|(key, _)| key).collect()
}

/// Moves all ledgers below `root` to the new ids of their channels, durably.
pub(crate) fn translate(disk: &dyn Disk, root: &Path, ids: &BTreeMap<u128, u128>) -> io::Result<()> {
    for folder in disk.list(&root.join(FOLDER)).unwrap_or_default() {
        let dir = root.join(FOLDER).join(folder.name);
        for read in read_all(disk, &dir) {
            let (key, ledger, _) = read.map_err(io::Error::other)?;
            if let channel @ Some(_) = ledger.channel.and_then(|old| ids.get(&old).copied()) {
                disk.replace(
                    &dir.join(format!("{key:032x}")),
                    &encode(&Ledger { channel, ..ledger })?,
                    true,
                )?;
            }
        }
    }
    legacy::translate(disk, root, ids)
}
