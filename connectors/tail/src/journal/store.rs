//! The files of journals. The first line has a whole journal, and is synced. Each further one has the progress of a generation, and is not.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Generation, Journal, Key, Kind, legacy};
use crate::disk::{Disk, MINUTE, Time, UNFINISHED, between};
use crate::event::{Error, ErrorKind};
use crate::mark::{hash, long_hash};
use crate::options::Options;

/// The folder of all channels' journals.
const FOLDER: &str = "journals";

/// Journals of a channel that are kept though their files are gone, or were sent without notes.
pub(crate) const MAX_UNUSED: usize = 4096;

/// Lines of progress after which a journal is written whole.
const MAX_UPDATES: u32 = 256;

/// The age at which an unfinished file counts as left by a killed process. Another process may still be syncing a younger one.
const MAX_SAVE_TIME: Time = 60 * MINUTE;

#[derive(Serialize, Deserialize)]
enum Line<'a> {
    #[serde(rename = "journal1")]
    Whole(Cow<'a, Journal>),
    /// `of` is the hash of the first line: another process may have replaced that.
    #[serde(rename = "progress")]
    Progress { of: u64, sequence: u64, generation: Cow<'a, Generation> },
}

/// The state of a journal's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Saved {
    first_line: u64,
    updates: u32,
}

/// Returns `None` if the first line is damaged, or of another version. Progress counts up to the first damaged line.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Journal, Saved)> {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let first = lines.next()?;
    let Line::Whole(journal) = serde_json::from_slice(first).ok()? else { return None };
    let (mut journal, mut saved) = (journal.into_owned(), Saved { first_line: hash(first), updates: 0 });
    journal.generations.shrink_to_fit();
    journal.stretches.shrink_to_fit();
    for line in lines {
        match serde_json::from_slice(line) {
            Ok(Line::Progress { of, sequence, generation }) if of == saved.first_line => {
                let at = journal.index(generation.number)?;
                (journal.sequence, journal.generations[at]) = (sequence, generation.into_owned());
                saved.updates = saved.updates.saturating_add(1);
            }
            _ => return Some((journal, Saved { updates: MAX_UPDATES, ..saved })),
        }
    }
    Some((journal, saved))
}

/// Returns the version of an intact journal that a later release has written.
fn later_version(bytes: &[u8]) -> Option<u32> {
    let first = bytes.split(|byte| *byte == b'\n').next()?;
    let line: BTreeMap<String, serde::de::IgnoredAny> = serde_json::from_slice(first).ok()?;
    line.keys().find_map(|key| key.strip_prefix("journal")?.parse().ok()).filter(|version| *version > 1)
}

pub(crate) fn encode(journal: &Journal) -> io::Result<Vec<u8>> {
    Ok(serde_json::to_vec(&Line::Whole(Cow::Borrowed(journal)))?)
}

/// The journals of the channels with one name, at any address.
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

    /// Reads all journals, with those that earlier releases have left in their own form.
    pub(crate) fn load(&self) -> impl Iterator<Item = Result<(Key, Journal, Option<Saved>), Error>> {
        let old = legacy::lists(self.legacy()).filter(|(key, _)| !self.disk.exists(&self.path(*key)));
        let own = read_all(&*self.disk, &self.dir);
        let own = own.map(|read| read.map(|(key, journal, saved)| (key, journal, Some(saved))));
        own.chain(old.map(|(key, journal)| Ok((key, journal, None))))
    }

    pub(crate) fn read(&self, key: Key) -> Option<(Journal, Saved)> {
        decode(&self.disk.read(&self.path(key)).ok()?)
    }

    pub(crate) fn save(&self, key: Key, journal: &Journal) -> io::Result<Saved> {
        let bytes = encode(journal)?;
        self.disk.replace(&self.path(key), &bytes, journal.kind != Kind::Once)?;
        Ok(Saved { first_line: hash(&bytes), updates: 0 })
    }

    /// Saves the sequence number and one generation, which are all that has changed.
    pub(crate) fn update(&self, key: Key, journal: &Journal, at: usize, saved: Saved) -> io::Result<Saved> {
        let generation = Cow::Borrowed(&journal.generations[at]);
        let mut line = b"\n".to_vec();
        serde_json::to_writer(
            &mut line,
            &Line::Progress { of: saved.first_line, sequence: journal.sequence, generation },
        )?;
        if saved.updates >= MAX_UPDATES || self.disk.append(&self.path(key), &line).is_err() {
            return self.save(key, journal);
        }
        Ok(Saved { updates: saved.updates + 1, ..saved })
    }

    pub(crate) fn remove(&self, key: Key) {
        // The next run tries again.
        let _ = self.disk.remove(&self.path(key));
    }

    /// Returns the process that follows a journal's log now.
    pub(crate) fn follower(&self, journal: &Journal) -> Option<u32> {
        let lock = self.root.join(journal.command.as_ref()?).with_extension("lock");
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

/// Reads the journals of a folder, and removes the unfinished ones that kills have left.
fn read_all(disk: &dyn Disk, dir: &Path) -> impl Iterator<Item = Result<(Key, Journal, Saved), Error>> {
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
            Some((journal, saved)) => Some(Ok((key, journal, saved))),
            None => Some(Err(Error::new(&path, ErrorKind::LaterFormat(later_version(&bytes)?)))),
        }
    })
}

/// Returns true if neither the log nor its newest generation is where it was.
pub(crate) fn is_gone(disk: &dyn Disk, journal: &Journal) -> bool {
    !disk.exists(&journal.path) && journal.generations.last().is_none_or(|last| !disk.exists(&last.path))
}

/// Returns true if a journal counts towards [`MAX_UNUSED`].
pub(crate) fn is_unused(disk: &dyn Disk, journal: &Journal) -> bool {
    journal.kind == Kind::Once || is_gone(disk, journal)
}

/// Returns the oldest unused journals, beyond [`MAX_UNUSED`].
pub(crate) fn surplus(disk: &dyn Disk, mut journals: Vec<(Key, &Journal)>) -> Vec<Key> {
    if journals.len() > MAX_UNUSED {
        journals.retain(|(_, journal)| is_unused(disk, journal));
        journals.sort_by_key(|(_, journal)| Reverse(journal.written()));
    }
    journals.into_iter().skip(MAX_UNUSED).map(|(key, _)| key).collect()
}

/// Moves all journals below `root` to the new ids of their channels, durably.
pub(crate) fn translate(disk: &dyn Disk, root: &Path, ids: &BTreeMap<u128, u128>) -> io::Result<()> {
    for folder in disk.list(&root.join(FOLDER)).unwrap_or_default() {
        let dir = root.join(FOLDER).join(folder.name);
        for read in read_all(disk, &dir) {
            let (key, journal, _) = read.map_err(io::Error::other)?;
            if let channel @ Some(_) = journal.channel.and_then(|old| ids.get(&old).copied()) {
                disk.replace(
                    &dir.join(format!("{key:032x}")),
                    &encode(&Journal { channel, ..journal })?,
                    true,
                )?;
            }
        }
    }
    legacy::translate(disk, root, ids)
}
