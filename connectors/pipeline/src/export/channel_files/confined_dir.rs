//! Files below a directory, each at a path made of its channel's name: `logs/web` is `logs/web.log`.
//!
//! No two channels share a path, on file systems that ignore case too, and no path leads out of the directory. Bytes that a file
//! system, a shell or DOS may treat specially (capitals, non-ASCII, leading dots) are percent-encoded as in a URL: `%4c`.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use netchan_proto::ChannelName;
use rustix::fs::{Mode, OFlags, mkdirat, open, openat};
use rustix::io::Errno;

use crate::error::{Context, Error, Result};

/// The suffix of files. Directories have none: `a` and `a/b` are both channels.
const FILE_SUFFIX: &str = ".log";
/// The suffix of a directory that holds the rest of a name too long for one entry. No encoded name ends so.
const SPLIT_SUFFIX: &str = "%";
/// The prefix of such a rest, so that it looks like no other name.
const REST_PREFIX: &str = "_";
/// Bytes of a name in one directory entry. File systems allow 255.
const MAX_ENTRY: usize = 200;
/// Names of devices in DOS, whatever follows the first dot.
const DEVICES: [&str; 6] = ["con", "prn", "aux", "nul", "com", "lpt"];

/// A directory, below which symbolic links are not followed.
#[derive(Debug)]
pub(super) struct ConfinedDir {
    dir: OwnedFd,
    path: PathBuf,
    /// The part of `path` that existed before it was opened. It may be empty.
    existing: PathBuf,
}

impl ConfinedDir {
    /// Opens the directory at `path`, which is created if it is missing.
    ///
    /// # Errors
    /// It cannot be created or opened.
    pub(super) fn open(path: &Path) -> Result<ConfinedDir> {
        let existing = path.ancestors().find(|dir| dir.exists()).map(Path::to_owned).unwrap_or_default();
        fs::create_dir_all(path)
            .with_context(|| format!("the directory {} cannot be created", path.display()))?;
        let dir = open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
            .with_context(|| format!("the directory {} cannot be opened", path.display()))?;
        Ok(ConfinedDir { dir, path: path.to_owned(), existing })
    }

    /// Opens the channel's file to append, and returns it with its path. It is created if it is missing.
    ///
    /// # Errors
    /// It cannot be opened, is no regular file, or its path has a symbolic link.
    pub(super) fn open_file(&self, channel: &ChannelName) -> Result<(File, PathBuf)> {
        let entries = path_entries(channel);
        let path = entries.iter().fold(self.path.clone(), |path, entry| path.join(entry));
        let cannot =
            || format!("the output {} cannot be opened (symbolic links are not followed)", path.display());
        let file = self.create(&entries).with_context(cannot)?;
        if !file.metadata().with_context(cannot)?.is_file() {
            return Err(Error::Unusable(format!(
                "the output {} exists already and is not a regular file",
                path.display()
            )));
        }
        Ok((file, path))
    }

    /// The directories that must be synced so that the name of a new file survives a power failure.
    pub(super) fn directories_above(&self, file: &Path) -> impl Iterator<Item = PathBuf> {
        let above = file.ancestors().skip(1).take_while(|dir| dir.starts_with(&self.existing));
        above.map(|dir| Path::new(".").join(dir))
    }

    /// The directory itself.
    pub(super) fn as_fd(&self) -> BorrowedFd<'_> {
        self.dir.as_fd()
    }

    fn create(&self, entries: &[String]) -> io::Result<File> {
        let Some((file, dirs)) = entries.split_last() else { return Err(io::ErrorKind::InvalidInput.into()) };
        let mut parent: Option<OwnedFd> = None;
        for entry in dirs {
            let dir = parent.as_ref().unwrap_or(&self.dir);
            match mkdirat(dir, entry, Mode::from_raw_mode(0o777)) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(error) => return Err(error.into()),
            }
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            parent = Some(openat(dir, entry, flags, Mode::empty())?);
        }
        let dir = parent.as_ref().unwrap_or(&self.dir);
        // NONBLOCK: to open a named pipe would wait for its reader.
        let flags = OFlags::APPEND | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let open = |access| openat(dir, file, flags | access, Mode::from_raw_mode(0o666));
        // It is read only for its checksum.
        Ok(open(OFlags::RDWR).or_else(|_| open(OFlags::WRONLY))?.into())
    }
}

/// The directories on the way, and last the file.
fn path_entries(channel: &ChannelName) -> Vec<String> {
    let mut entries = Vec::new();
    let mut segments = channel.as_str().split('/').peekable();
    while let Some(segment) = segments.next() {
        let is_file = segments.peek().is_none();
        let mut entry = String::new();
        for unit in encode(segment, is_file) {
            if entry.len() + unit.len() > MAX_ENTRY {
                entry.push_str(SPLIT_SUFFIX);
                entries.push(std::mem::replace(&mut entry, REST_PREFIX.to_owned()));
            }
            entry.push_str(&unit);
        }
        entry.push_str(if is_file { FILE_SUFFIX } else { "" });
        entries.push(entry);
    }
    entries
}

/// Each byte of a segment of a name, as it is written in a path.
fn encode(segment: &str, is_file: bool) -> impl Iterator<Item = String> {
    let last = segment.len() - 1;
    // A directory must not look like a file, nor end in a dot, which some systems drop.
    let encoded_dot = (!is_file)
        .then(|| segment.len() - if segment.ends_with(FILE_SUFFIX) { FILE_SUFFIX.len() } else { 1 });
    let is_device = is_device(segment);
    segment.bytes().enumerate().map(move |(at, byte)| {
        let is_plain = match byte {
            b'a'..=b'z' => at > 0 || !is_device,
            b'0'..=b'9' | b'_' | b'@' | b'+' | b'=' | b',' => true,
            b'-' => at > 0,
            b'.' => at > 0 && Some(at) != encoded_dot && (is_file || at != last),
            _ => false,
        };
        if is_plain { char::from(byte).to_string() } else { format!("%{byte:02x}") }
    })
}

fn is_device(segment: &str) -> bool {
    let stem = segment.split('.').next().unwrap_or_default();
    let name = stem.trim_end_matches(|c: char| c.is_ascii_digit());
    DEVICES.contains(&name) && (stem.len() == name.len() || stem.len() == name.len() + 1)
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};
    use std::os::unix::fs::symlink;

    use proptest::prelude::*;

    use super::*;

    fn path(name: &str) -> String {
        path_entries(&ChannelName::new(name).unwrap()).join("/")
    }

    /// The name that a path stands for, decoded by the rules in the module's docs.
    fn decode(path: &str) -> String {
        let text = path.replace("%/_", "");
        let text = text.strip_suffix(FILE_SUFFIX).unwrap();
        let (mut bytes, mut rest) = (Vec::new(), text.bytes());
        while let Some(byte) = rest.next() {
            bytes.push(match byte {
                b'%' => {
                    let digits = [rest.next().unwrap(), rest.next().unwrap()];
                    u8::from_str_radix(std::str::from_utf8(&digits).unwrap(), 16).unwrap()
                }
                byte => byte,
            });
        }
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn common_names_are_paths_unchanged() {
        for (name, expected) in [
            ("orders", "orders.log"),
            ("logs/web", "logs/web.log"),
            ("logs/web-1_a.b", "logs/web-1_a.b.log"),
            ("x@0", "x@0.log"),
            ("Log", "%4cog.log"),
            ("caf\u{e9}", "caf%c3%a9.log"),
        ] {
            assert_eq!(path(name), expected);
        }
    }

    #[test]
    fn names_with_a_meaning_to_a_file_system_are_encoded() {
        for (name, expected) in [
            ("a", "a.log"),
            ("a/b", "a/b.log"),
            ("a.log/b", "a%2elog/b.log"),
            ("a.log", "a.log.log"),
            (".log/b", "%2elog/b.log"),
            ("a./b", "a%2e/b.log"),
            ("...", "%2e...log"),
            (".../b", "%2e.%2e/b.log"),
            (".ssh", "%2essh.log"),
            ("-rf", "%2drf.log"),
            ("~", "%7e.log"),
            ("..\\..\\etc", "%2e.%5c..%5cetc.log"),
            ("%2e%2e%2f", "%252e%252e%252f.log"),
            ("con", "%63on.log"),
            ("con/a", "%63on/a.log"),
            ("nul.txt", "%6eul.txt.log"),
            ("com1", "%63om1.log"),
            ("comx", "comx.log"),
            ("console", "console.log"),
            ("com10", "com10.log"),
        ] {
            assert_eq!(path(name), expected);
        }
    }

    fn segment() -> impl Strategy<Value = String> {
        let odd = prop::sample::select(vec![
            "a", "A", "b", ".", "..", ".log", "log", "%", "%2e", "_", "-", "con", "CON", "é", "e\u{301}",
            "ß", "\\", "~1", "@", "$", "'",
        ]);
        let long = (prop::sample::select(vec!["x", "X", ".", "é"]), 40_usize..250)
            .prop_map(|(text, times)| text.repeat(times));
        prop_oneof![
            8 => prop::collection::vec(odd, 1..5).prop_map(|parts| parts.concat()),
            1 => long,
        ]
    }

    /// Valid names only.
    fn names() -> impl Strategy<Value = HashSet<ChannelName>> {
        let segments = prop::collection::vec(segment(), 1..4);
        let name = segments.prop_map(|segments| ChannelName::new(&segments.join("/")).ok());
        prop::collection::vec(name, 1..60).prop_map(|names| names.into_iter().flatten().collect())
    }

    proptest! {
        #[test]
        fn no_two_channels_share_a_file_and_no_file_is_a_directory(names in names()) {
            let mut owners = HashMap::new();
            let mut dirs = HashSet::new();
            for name in &names {
                let entries = path_entries(name);
                for entry in &entries {
                    prop_assert!(entry.len() <= 255 && !entry.starts_with(['.', '-']) && !entry.ends_with('.'), "{entry}");
                    prop_assert!(entry.bytes().all(|byte| byte.is_ascii_graphic() && !byte.is_ascii_uppercase()), "{entry}");
                    prop_assert!(!is_device(entry), "{entry}");
                }
                let path = entries.join("/");
                prop_assert_eq!(decode(&path), name.as_str());
                prop_assert_eq!(owners.insert(path, name), None);
                for depth in 1..entries.len() {
                    dirs.insert(entries[..depth].join("/"));
                }
            }
            prop_assert!(owners.keys().all(|file| !dirs.contains(file)));
        }
    }

    #[test]
    fn no_symbolic_link_is_followed_out_of_the_directory() {
        let parent = tempfile::tempdir().unwrap();
        let outside = parent.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("file"), "unchanged").unwrap();
        let dir = parent.path().join("dir");
        let confined = ConfinedDir::open(&dir).unwrap();
        symlink(&outside, dir.join("logs")).unwrap();
        symlink(outside.join("file"), dir.join("web.log")).unwrap();
        symlink(outside.join("none"), dir.join("db.log")).unwrap();
        for name in ["logs/web", "logs/a/b", "web", "db"] {
            let error = confined.open_file(&ChannelName::new(name).unwrap()).unwrap_err().to_string();
            assert!(error.contains("symbolic links are not followed"), "{error}");
        }
        let left: Vec<_> = fs::read_dir(&outside).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["file"]);
        assert_eq!(fs::read(outside.join("file")).unwrap(), b"unchanged");
    }

    #[test]
    fn only_regular_files_are_written() {
        let parent = tempfile::tempdir().unwrap();
        let confined = ConfinedDir::open(parent.path()).unwrap();
        fs::create_dir(parent.path().join("a.log")).unwrap();
        assert!(confined.open_file(&ChannelName::new("a").unwrap()).is_err());
        fs::write(parent.path().join("b"), "a file").unwrap();
        assert!(confined.open_file(&ChannelName::new("b/c").unwrap()).is_err());
    }
}
