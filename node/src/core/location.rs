//! How programs on one machine share a data directory: one process opens the store, the others connect to its socket.
//!
//! Each process tries to lock the directory. The one that gets the lock serves the others through a socket in the directory.
//! If connecting to the socket fails, its process has just ended: try the lock again. The driver connects and listens.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use netchan_store::bucket::{BucketOptions, Replica};
use netchan_store::disk::RealDisk;
use netchan_store::{Store, StoreError, StoreOptions};

use crate::error::{Error, ErrorKind};
use crate::os::ELSEWHERE;
#[cfg(unix)]
pub use crate::os::unix::{SocketPath, listen_at};
pub use crate::os::{MAX_SOCKET_PATH, fits_a_socket};

/// The name of the socket in the data directory.
pub const SOCKET_NAME: &str = "socket";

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
    find_on(disk(data_dir)?, data_dir, options)
}

/// The same for a program that changes nothing. On a shared folder, its store is read-only.
pub(crate) fn find_for_reading(data_dir: &Path, options: StoreOptions) -> Result<Location, Error> {
    find_on(disk(data_dir)?.only_for_reading(), data_dir, options)
}

fn find_on(disk: RealDisk, data_dir: &Path, options: StoreOptions) -> Result<Location, Error> {
    match Store::open(Arc::new(disk), options) {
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
    match Replica::start(Arc::new(disk(data_dir)?), bucket) {
        Ok(replica) => Ok(Some(Arc::new(replica))),
        Err(StoreError::Locked { .. }) => Ok(None),
        Err(error) => Err(Error::from(error).about(data_dir.display())),
    }
}

fn disk(data_dir: &Path) -> Result<RealDisk, Error> {
    let failed = |error| Error::new(ErrorKind::Io, format!("{}: {error}", data_dir.display()));
    RealDisk::new(data_dir).map_err(failed)
}

/// The path of a data directory's socket: in the directory, or where a process listens because the directory's file system
/// has no sockets.
#[must_use]
pub fn socket_path(data_dir: &Path) -> PathBuf {
    let path = data_dir.join(SOCKET_NAME);
    match std::fs::read_to_string(path.with_extension(ELSEWHERE)) {
        Ok(elsewhere) if !path.exists() => PathBuf::from(elsewhere),
        _ => path,
    }
}
