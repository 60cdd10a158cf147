//! What this machine remembers of the logs in a followed directory, so that the next run knows them under other names too.
//!
//! The file has a header, and then three fields for each log, each ended by a NUL byte: its path, the path by which the channel knows it,
//! and the identities of its directory and its files in decimal.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::identity::Identity;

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
