//! This machine's list of the logs in a directory that is followed or resumed, so that the next run knows them under other names too.
//!
//! The file has a header, and then three fields for each log, each ended by a NUL byte: its path, the path by which the channel knows it,
//! and the identities of its directory and its files in decimal.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::checksums::Checksums;
use super::identity::Identity;
use super::{SavedPlace, rotation};
use crate::input::content::FileId;

const HEADER: &[u8] = b"logs1\0";

/// A log of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// Its path when it was followed first, from which its producer is derived.
    pub(super) known_as: PathBuf,
    /// Its directory, which may be renamed.
    pub(super) dir: Identity,
    /// The files that had its name, the newest last.
    pub(super) files: Vec<Identity>,
}

impl Entry {
    /// Returns whether the log that was at `old` is now `file` at `new`, and was not just rotated.
    pub(super) fn has_moved(&self, old: &Path, new: &Path, file: Identity) -> bool {
        let is_kept_beside = rotation::is_rotated(new, old)
            || new.parent() == old.parent() && rotation::has_counter_at_end(new, old);
        self.files.last() == Some(&file) && !is_kept_beside
    }
}

/// The identity of a file or a directory; 0 if it is gone.
pub(super) fn identity(path: &Path) -> Identity {
    path.metadata().map_or(Identity(0), |it| Identity::new(FileId::of(&it).inode, it.created().ok()))
}

/// The path by which the channel is to know a new log, if the `known` ones have these. A log that was moved away keeps its first one.
pub(super) fn unused_path<'a>(log: &Path, known: impl Iterator<Item = &'a Entry> + Clone) -> PathBuf {
    let mut known_as = log.to_owned();
    while known.clone().any(|other| other.known_as == known_as) {
        known_as.as_mut_os_string().push("~");
    }
    known_as
}

/// The registry's answer for a file of `--resume`.
#[derive(Debug)]
pub(crate) struct Registered {
    /// The path by which the channel knows it: another one, if it was renamed.
    pub(crate) known_as: PathBuf,
    /// Its length at the last run, if it has grown since, and has other content before that.
    pub(crate) edited_within: Option<u64>,
}

/// Enters `logs` of one directory into its registry.
pub(crate) fn register(logs: &[&Path], saved: &SavedPlace) -> Vec<Registered> {
    let mut checksums = Checksums::load(saved.clone().beside("checksums"));
    let before = saved.read().map(|(bytes, _)| bytes).unwrap_or_default();
    let (mut known, mut missing): (BTreeMap<_, _>, BTreeMap<_, _>) =
        decode(&before).into_iter().partition(|(path, _)| path.exists());
    for log in logs {
        let moved = missing.iter().find(|(old, entry)| {
            // Its rotated files would count as those of the next file with the old name.
            entry.has_moved(old, log, identity(log))
                && !has_rotated(old)
                && !checksums.has_changed(&entry.known_as, log)
        });
        if let Some(old) = moved.filter(|_| !known.contains_key(*log)).map(|(old, _)| old.clone()) {
            known.extend(missing.remove(&old).map(|entry| (log.to_path_buf(), entry)));
        }
    }
    let mut paths = Vec::new();
    for log in logs {
        let known_as =
            known.get(*log).map_or_else(|| unused_path(log, known.values()), |entry| entry.known_as.clone());
        let (dir, files) = (log.parent().map_or(Identity(0), identity), vec![identity(log)]);
        known.insert(log.to_path_buf(), Entry { known_as: known_as.clone(), dir, files });
        paths.push(Registered { edited_within: checksums.update(&known_as, log), known_as });
    }
    // Between a rotation and the next line there may be no log.
    known.extend(missing.into_iter().filter(|(path, _)| has_rotated(path)));
    let bytes = encode(known.iter().map(|(path, entry)| (&**path, entry)));
    checksums.save(|path| known.values().any(|entry| entry.known_as == path));
    if bytes != before {
        // Without the registry, a file that is renamed later is sent again, with a notice.
        let _ = saved.write(&bytes, true);
    }
    paths
}

fn has_rotated(log: &Path) -> bool {
    rotation::rotated(log, &[]).is_ok_and(|files| !files.is_empty())
}

/// The path by which the channel knows the file at `log`, if the registry has one there.
pub(crate) fn registered_as(log: &Path, saved: &SavedPlace) -> Option<PathBuf> {
    decode(&saved.read()?.0).into_iter().find(|(path, _)| path == log).map(|(_, entry)| entry.known_as)
}

/// Removes from the registry which file `log` is.
pub(crate) fn forget(log: &Path, saved: &SavedPlace) {
    let mut known = decode(&saved.read().map(|(bytes, _)| bytes).unwrap_or_default());
    known.iter_mut().filter(|(path, _)| path == log).for_each(|(_, entry)| entry.files.clear());
    let _ = saved.write(&encode(known.iter().map(|(path, entry)| (&**path, entry))), true);
}

pub(super) fn encode<'a>(logs: impl Iterator<Item = (&'a Path, &'a Entry)>) -> Vec<u8> {
    let mut bytes = HEADER.to_vec();
    for (path, Entry { known_as, dir, files }) in logs {
        let numbers: Vec<String> = [dir].into_iter().chain(files).map(|file| file.0.to_string()).collect();
        for field in
            [path.as_os_str().as_bytes(), known_as.as_os_str().as_bytes(), numbers.join(" ").as_bytes()]
        {
            bytes.extend_from_slice(field);
            bytes.push(0);
        }
    }
    bytes
}

/// The logs by their paths. What is damaged, or of another version, is left out.
pub(super) fn decode(bytes: &[u8]) -> Vec<(PathBuf, Entry)> {
    let fields: Vec<&[u8]> =
        bytes.strip_prefix(HEADER).unwrap_or_default().split(|byte| *byte == 0).collect();
    let entry = |fields: &[&[u8]]| {
        let [path, known_as, numbers] = fields else { return None };
        let mut numbers =
            std::str::from_utf8(numbers).ok()?.split(' ').map(|number| number.parse().ok().map(Identity));
        let (dir, files) = (numbers.next()??, numbers.collect::<Option<_>>()?);
        Some((
            OsStr::from_bytes(path).into(),
            Entry { known_as: OsStr::from_bytes(known_as).into(), dir, files },
        ))
    };
    fields.chunks(3).filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_read_back_and_damage_leaves_some_out() {
        let entry = Entry {
            known_as: "/a/x\n.log".into(),
            dir: Identity(1),
            files: vec![Identity(2), Identity(u64::MAX)],
        };
        let bytes = encode([(Path::new("/b/x.log"), &entry)].into_iter());
        assert_eq!(bytes, b"logs1\0/b/x.log\0/a/x\n.log\x001 2 18446744073709551615\0");
        assert_eq!(decode(&bytes), [("/b/x.log".into(), entry)]);
        assert!((0..bytes.len()).all(|len| decode(&bytes[..len]).len() <= 1));
        assert_eq!(decode(b"logs1\0/a\0/a\0x\0"), []);
    }
}
