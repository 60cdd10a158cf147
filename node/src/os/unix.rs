//! Unix: private files, and the socket of a data directory.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use netchan_store::files::inherit_owner;

use super::{ELSEWHERE, fits_a_socket};

/// Programs share a data directory through its socket.
pub(crate) const CAN_SHARE: bool = true;

/// Restricts new files and directories to this user.
pub(crate) fn make_private(files: &mut OpenOptions, dirs: &mut DirBuilder) {
    files.mode(0o600);
    dirs.mode(0o700);
}

/// An unconnected UDP socket reports no errors of single datagrams.
pub(crate) fn concerns_one_datagram(_: &io::Error) -> bool {
    false
}

/// Listens with `bind` on the socket of a data directory that this process has locked. Only the same user can connect. The
/// socket of an earlier process is replaced. If the file system has no sockets, listens in the user's runtime or temporary directory and leaves a
/// file in the data directory that says where. Blocks.
///
/// # Errors
/// Errors of the operating system.
pub fn listen_at<L>(path: &Path, bind: impl Fn(&Path) -> io::Result<L>) -> io::Result<L> {
    let error = match listen_privately(path, &bind) {
        Err(error) if has_no_sockets(&error) => error,
        done => return done,
    };
    let runtime_dir = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let runtime_dir = runtime_dir.filter(|dir| dir.is_dir()).map_or_else(private_temp_dir, Ok).map_err(|other| {
        let what = "this file system has no sockets or the path is too long; set XDG_RUNTIME_DIR to a private directory";
        io::Error::new(error.kind(), format!("{error}: {what} ({other})"))
    })?;
    let dir = std::fs::metadata(path.parent().unwrap_or(path))?;
    let elsewhere = runtime_dir.join(format!("netchan-{:x}-{:x}.socket", dir.dev(), dir.ino()));
    let listener = listen_privately(&elsewhere, &bind)?;
    let pointer = path.with_extension(ELSEWHERE);
    std::fs::write(&pointer, elsewhere.as_os_str().as_encoded_bytes())?;
    inherit_owner(&pointer);
    tracing::debug!(socket = %elsewhere.display(), "the data directory's file system has no sockets");
    Ok(listener)
}

/// Creates or finds a temporary directory of this user alone. Another user may have taken its name first.
fn private_temp_dir() -> io::Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let dir = std::path::absolute(std::env::temp_dir())?.join(format!("netchan-{user}"));
    let created = DirBuilder::new().mode(0o700).create(&dir);
    match dir.symlink_metadata() {
        Ok(found) if found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0 => Ok(dir),
        Ok(_) => Err(io::Error::other(format!("{} is not private", dir.display()))),
        Err(error) => created.and(Err(error)),
    }
}

/// Returns true if creating a socket failed because the file system has none.
fn has_no_sockets(error: &io::Error) -> bool {
    // FAT says EPERM, exFAT over FUSE EIO, and shared folders of virtual machines EOPNOTSUPP or EINVAL.
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), PermissionDenied | Unsupported | InvalidInput)
        || rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::IO)
}

/// Listens with `bind` on a socket to which only the same user can connect, at any moment and whatever the umask: it is created in a
/// directory that nobody else can open, and gets its name once its permissions are restricted.
fn listen_privately<L>(path: &Path, bind: impl Fn(&Path) -> io::Result<L>) -> io::Result<L> {
    let dir = path.with_extension("d");
    let new = dir.join("s");
    let remove = || {
        let _ = std::fs::remove_file(&new);
        let _ = std::fs::remove_dir(&dir);
    };
    remove(); // an earlier process may have been killed here
    DirBuilder::new().mode(0o700).create(&dir)?;
    let listen = || {
        let listener = bind(&SocketPath::new(&new)?.path)?;
        std::fs::set_permissions(&new, std::fs::Permissions::from_mode(0o600))?;
        std::fs::rename(&new, path)?;
        inherit_owner(path);
        Ok(listener)
    };
    let listener = listen();
    remove();
    listener
}

/// A form of a socket's path that is short enough for the system, valid while this lives.
#[derive(Debug)]
#[expect(clippy::disallowed_types, reason = "a directory is kept open only for its short name")]
pub struct SocketPath {
    path: PathBuf,
    _dir: Option<std::fs::File>,
}

impl SocketPath {
    /// Finds a short form of `path`.
    ///
    /// # Errors
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if there is none, and errors of opening its directory.
    #[expect(clippy::disallowed_types, reason = "a directory is kept open only for its short name")]
    pub fn new(path: &Path) -> io::Result<SocketPath> {
        if fits_a_socket(path) {
            return Ok(SocketPath { path: path.to_owned(), _dir: None });
        }
        let (Some(dir), Some(name), true) = (path.parent(), path.file_name(), cfg!(target_os = "linux"))
        else {
            let what =
                format!("the path {} is too long for a socket: use a shorter data directory", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, what));
        };
        let dir = std::fs::File::open(dir)?;
        let path = Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string()).join(name);
        Ok(SocketPath { path, _dir: Some(dir) })
    }

    /// The path to bind or connect to.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}
