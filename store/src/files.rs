//! Files that are not part of a log, for the other crates of this project. This is no public API.

mod watch;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub use self::watch::FileWatch;

/// The most bytes of a file with settings, keys or certificates. A system's bundle of authorities has a quarter of it.
pub const MAX_SETTINGS_FILE: u64 = 1 << 20;

/// Reads a file with settings, keys or certificates. A mistaken path may lead to a disk image or an endless device.
///
/// # Errors
/// It cannot be read, or is larger than [`MAX_SETTINGS_FILE`].
pub fn read_settings(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(MAX_SETTINGS_FILE + 1).read_to_end(&mut bytes)? as u64 > MAX_SETTINGS_FILE {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the file is larger than 1 MiB"));
    }
    Ok(bytes)
}

/// As root, gives something new in a data directory the owner of that. Otherwise a look with `sudo` would lock the node's user out.
pub fn inherit_owner(path: &Path) {
    // Where root cannot do this, as on a share that maps it to another user, it has created nothing as root either.
    if let Err(error) = crate::os::inherit_owner(path) {
        tracing::debug!(path = %path.display(), %error, "cannot give a file the owner of its directory");
    }
}

/// Returns true if `syncfs` makes the files of this directory durable, and reports a failure. Linux does not pass it on to FUSE. It hides
/// write errors from it on overlayfs, and everywhere before version 5.8.
#[cfg(target_os = "linux")]
pub fn has_reliable_syncfs(dir: impl std::os::fd::AsFd) -> bool {
    let is_plain = rustix::fs::fstatfs(dir).is_ok_and(|stat| crate::os::is_plain(&stat));
    is_plain && reports_sync_errors(&rustix::system::uname().release().to_string_lossy())
}

/// At least the number of bytes that were written to a socket and that its peer has not taken, or 0 if the socket does not tell. The peer of
/// a Unix socket takes them by reading, and that of TCP by acknowledging.
#[cfg(target_os = "linux")]
pub fn queued_in_socket(socket: &File) -> u64 {
    crate::os::queued_in_socket(socket)
}

#[cfg(target_os = "linux")]
fn reports_sync_errors(release: &str) -> bool {
    let numbers = release.split(|char: char| !char.is_ascii_digit()).map_while(|it| it.parse::<u32>().ok());
    numbers.take(2).ge([5, 8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_settings_has_at_most_a_mebibyte() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(MAX_SETTINGS_FILE).unwrap();
        assert_eq!(read_settings(&file).unwrap().len(), 1 << 20);
        file.as_file().set_len(MAX_SETTINGS_FILE + 1).unwrap();
        assert_eq!(read_settings(&file).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn syncfs_is_trusted_from_linux_5_8_on() {
        let releases = ["4.18.0-553.el8", "5.4.0", "5.8.0", "5.10-rc1", "6.1.0-18-amd64", ""];
        assert_eq!(releases.map(reports_sync_errors), [false, false, true, true, true, false]);
    }
}
