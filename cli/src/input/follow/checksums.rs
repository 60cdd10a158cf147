//! Checksums of the exports that `--resume` has sent, kept on this machine. A place knows only the first and the last bytes of what was sent.
//!
//! The file has two fields for each export, each ended by a NUL byte: the path by which the channel knows it, and its length, time and hash.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::{SavedPlace, rotation};
use crate::hex::hex;

/// A larger file has no checksum: each run that finds it changed would read all of it.
const MAX_LEN: u64 = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Checksum {
    len: u64,
    modified: i64,
    hash: String,
}

/// The checksums of one directory's files, by the paths that the channel knows.
#[derive(Debug)]
pub(super) struct Checksums {
    saved: SavedPlace,
    before: BTreeMap<PathBuf, Checksum>,
    now: BTreeMap<PathBuf, Checksum>,
}

impl Checksums {
    /// Reads the checksums, without damaged entries.
    pub(super) fn load(saved: SavedPlace) -> Checksums {
        let bytes = saved.read().map(|(bytes, _)| bytes).unwrap_or_default();
        let fields: Vec<&[u8]> = bytes.split(|byte| *byte == 0).collect();
        let entry = |fields: &[&[u8]]| {
            let [path, text] = fields else { return None };
            let mut words = std::str::from_utf8(text).ok()?.split(' ');
            let (len, modified) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
            Some((OsStr::from_bytes(path).into(), Checksum { len, modified, hash: words.next()?.to_owned() }))
        };
        let before: BTreeMap<_, _> = fields.chunks(2).filter_map(entry).collect();
        Checksums { saved, now: before.clone(), before }
    }

    /// Returns whether `file` no longer begins with what the last run found under `known_as`.
    pub(super) fn has_changed(&self, known_as: &Path, file: &Path) -> bool {
        self.before.get(known_as).is_some_and(|before| {
            rotation::modified(file) != Some(before.modified)
                && hash(file, before.len).as_ref() != Some(&before.hash)
        })
    }

    /// Notes how `file` is now. Returns its earlier length if it has grown, and has other content before that.
    pub(super) fn update(&mut self, known_as: &Path, file: &Path) -> Option<u64> {
        // Logs are only appended to, and often.
        let is_export = !rotation::name(file).ends_with(b".log");
        let len = file.metadata().map(|file| file.len()).ok().filter(|len| *len <= MAX_LEN && is_export);
        let Some((len, modified)) = len.zip(rotation::modified(file)) else {
            self.now.remove(known_as);
            return None;
        };
        let before = self.before.get(known_as);
        if before.is_some_and(|before| (before.len, before.modified) == (len, modified)) {
            return None;
        }
        self.now.extend(hash(file, len).map(|hash| (known_as.to_owned(), Checksum { len, modified, hash })));
        before.map(|before| before.len).filter(|before| *before < len && self.has_changed(known_as, file))
    }

    /// Saves those that are still `known`. If that fails, the next run notices less.
    pub(super) fn save(mut self, known: impl Fn(&Path) -> bool) {
        self.now.retain(|path, _| known(path));
        if self.now != self.before {
            let entry = |(path, Checksum { len, modified, hash }): (&PathBuf, &Checksum)| {
                [path.as_os_str().as_bytes(), format!("\0{len} {modified} {hash}\0").as_bytes()].concat()
            };
            let _ = self.saved.write(&self.now.iter().flat_map(entry).collect::<Vec<_>>(), false);
        }
    }
}

/// The hash of a file's first `len` bytes.
fn hash(file: &Path, len: u64) -> Option<String> {
    let (mut input, mut hash, mut buffer) =
        (File::open(file).ok()?.take(len), Sha256::new(), vec![0; 64 << 10]);
    loop {
        match input.read(&mut buffer).ok()? {
            0 => return Some(hex(&hash.finalize()[..16])),
            read => hash.update(&buffer[..read]),
        }
    }
}
