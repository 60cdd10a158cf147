//! How programs on one machine share a data directory: one process opens the store, the others connect to its socket.
//!
//! Each process tries to lock the directory. The one that gets the lock serves the others through a socket in the directory.
//! If connecting to the socket fails, its process has just ended: try the lock again. The driver connects and listens.

#[cfg(unix)]
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use netchan_store::bucket::{BucketOptions, Replica};
use netchan_store::disk::RealDisk;
use netchan_store::{Store, StoreError, StoreOptions};

use crate::error::{Error, ErrorKind};

/// The name of the socket in the data directory.
pub const SOCKET_NAME: &str = "socket";

/// The extension of the file that says where the socket is, if it is not in the data directory.
const ELSEWHERE: &str = "at";

/// The longest socket path, in bytes, that all systems accept (macOS: 103, Linux: 107).
pub const MAX_SOCKET_PATH: usize = 100;

/// How to reach the channels of a data directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Location {
    /// This process has the directory, and is to listen on its [socket](socket_path).
    Owned(Store),
    /// Another process has it: connect to this socket.
    Socket(PathBuf),
}

/// Opens the store in a data directory, or finds the socket of the process that has it open. Blocks.
///
/// # Errors
/// Errors of opening a store, except that it is locked.
pub fn find(data_dir: &Path, options: StoreOptions) -> Result<Location, Error> {
    match Store::open(disk(data_dir)?, options) {
        Ok(store) => Ok(Location::Owned(store)),
        Err(StoreError::Locked { .. }) => {
            tracing::debug!(dir = %data_dir.display(), "another process has the data directory open: using its socket");
            Ok(Location::Socket(socket_path(data_dir)))
        }
        Err(error) => Err(Error::from(error).about(data_dir.display())),
    }
}

/// Starts the replica of a data directory. `None`: another process has the directory open. Blocks.
pub(crate) fn start_replica(data_dir: &Path, bucket: &BucketOptions) -> Result<Option<Arc<Replica>>, Error> {
    match Replica::start(disk(data_dir)?, bucket) {
        Ok(replica) => Ok(Some(Arc::new(replica))),
        Err(StoreError::Locked { .. }) => Ok(None),
        Err(error) => Err(Error::from(error).about(data_dir.display())),
    }
}

fn disk(data_dir: &Path) -> Result<Arc<RealDisk>, Error> {
    let failed = |error| Error::new(ErrorKind::Io, format!("{}: {error}", data_dir.display()));
    RealDisk::new(data_dir).map(Arc::new).map_err(failed)
}

/// The path of a data directory's socket: in the directory, or where a process [listens](listen_at) because the directory's file system
/// has no sockets.
#[must_use]
pub fn socket_path(data_dir: &Path) -> PathBuf {
    let path = data_dir.join(SOCKET_NAME);
    match std::fs::read_to_string(path.with_extension(ELSEWHERE)) {
        Ok(elsewhere) if !path.exists() => PathBuf::from(elsewhere),
        _ => path,
    }
}

/// Whether `path` is short enough to bind and connect to.
#[must_use]
pub fn fits_a_socket(path: &Path) -> bool {
    path.as_os_str().len() <= MAX_SOCKET_PATH
}

/// Listens with `bind` on the socket of a data directory that this process has locked. Only the same user can connect. The
/// socket of an earlier process is replaced. If the file system has no sockets, listens in the user's runtime directory and leaves a
/// file in the data directory that says where. Blocks.
///
/// # Errors
/// Errors of the operating system.
#[cfg(unix)]
pub fn listen_at<L>(path: &Path, bind: impl Fn(&Path) -> io::Result<L>) -> io::Result<L> {
    use std::os::unix::fs::MetadataExt;
    let error = match listen_privately(path, &bind) {
        Err(error) if has_no_sockets(&error) => error,
        done => return done,
    };
    let runtime_dir = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let Some(runtime_dir) = runtime_dir else {
        let what = "this file system has no sockets, and XDG_RUNTIME_DIR names no directory for one";
        return Err(io::Error::new(error.kind(), format!("{error}: {what}")));
    };
    let dir = std::fs::metadata(path.parent().unwrap_or(path))?;
    let elsewhere = runtime_dir.join(format!("netchan-{:x}-{:x}.socket", dir.dev(), dir.ino()));
    let listener = listen_privately(&elsewhere, &bind)?;
    std::fs::write(path.with_extension(ELSEWHERE), elsewhere.as_os_str().as_encoded_bytes())?;
    tracing::debug!(socket = %elsewhere.display(), "the data directory's file system has no sockets");
    Ok(listener)
}

/// Whether creating a socket failed because the file system has none.
#[cfg(unix)]
fn has_no_sockets(error: &io::Error) -> bool {
    // FAT says EPERM, and shared folders of virtual machines EOPNOTSUPP or EINVAL.
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), PermissionDenied | Unsupported | InvalidInput)
}

/// Listens with `bind` on a socket to which only the same user can connect, at any moment and whatever the umask: it is created in a
/// directory that nobody else can open, and gets its name once its permissions are restricted.
#[cfg(unix)]
fn listen_privately<L>(path: &Path, bind: impl Fn(&Path) -> io::Result<L>) -> io::Result<L> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
    let dir = path.with_extension("d");
    let new = dir.join("s");
    let remove = || {
        let _ = std::fs::remove_file(&new);
        let _ = std::fs::remove_dir(&dir);
    };
    remove(); // an earlier process may have been killed here
    std::fs::DirBuilder::new().mode(0o700).create(&dir)?;
    let listen = || {
        let listener = bind(&SocketPath::new(&new)?.path)?;
        std::fs::set_permissions(&new, std::fs::Permissions::from_mode(0o600))?;
        std::fs::rename(&new, path)?;
        Ok(listener)
    };
    let listener = listen();
    remove();
    listener
}

/// A form of a socket's path that is short enough for the system, valid while this lives.
#[cfg(unix)]
#[derive(Debug)]
#[expect(clippy::disallowed_types, reason = "a directory is kept open only for its short name")]
pub struct SocketPath {
    path: PathBuf,
    _dir: Option<std::fs::File>,
}

#[cfg(unix)]
impl SocketPath {
    /// Finds a short form of `path`.
    ///
    /// # Errors
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if there is none, and errors of opening its directory.
    #[expect(clippy::disallowed_types, reason = "a directory is kept open only for its short name")]
    pub fn new(path: &Path) -> io::Result<SocketPath> {
        use std::os::fd::AsRawFd;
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
