//! Stops an earlier writer where a lock may exclude nobody, as on the shared folders of virtual machines.
//!
//! Each writer puts a random number into a file, and reads it again around each change. This narrows the race to one change, which
//! is then not acknowledged. It cannot close it.
//!
//! The host of a shared folder sees an ordinary disk, where that would only slow each write down. So a writer that finds no such file
//! looks for it from time to time, and the one that creates it waits for longer than that.
//!
//! It also stops a writer whose directory [is gone](super::presence).

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::{Duration, Instant};

use super::presence::Presence;
use crate::error::is_short_of_space;
use crate::files::inherit_owner;
use crate::os;

/// The time for which a writer relies on having found no file.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

const TAKEN: &str = "another program has opened the data directory, because locks do not work on its file system; restart this one, \
                     and use a local disk or a named volume";
const GONE: &str =
    "the data directory was deleted, moved or replaced while this program had it open; restart this one";

/// Shared by a disk, its files and its lock. It allows everything until it is raised or watches.
#[derive(Clone, Debug, Default)]
pub(super) struct Fence(Arc<RwLock<Option<Owner>>>);

#[derive(Debug)]
struct Owner {
    path: PathBuf,
    claim: Claim,
    presence: Presence,
    /// Why the writer has to stop. That stays so even if the cause is undone, since another writer may have changed the logs.
    stopped: OnceLock<&'static str>,
}

#[derive(Debug)]
enum Claim {
    /// The file has this number.
    Number([u8; 8]),
    /// There is no file. The next look is due so many nanoseconds after `since`.
    NoFile { since: Instant, due: AtomicU64 },
}

impl Owner {
    /// Returns why the writer has to stop. Most calls on an ordinary disk only read the clock.
    fn look(&self) -> Option<&'static str> {
        // Such file systems may show the writes of others only to a new handle.
        let found = || fs::read(&self.path).ok()?.first_chunk::<8>().copied();
        match &self.claim {
            Claim::Number(number) => match found() {
                Some(found) => (found != *number).then_some(TAKEN),
                None => self.look_at_directory(),
            },
            Claim::NoFile { since, due } => {
                let now = since.elapsed();
                if (now.as_nanos() as u64) < due.load(Ordering::Relaxed) {
                    return None;
                }
                let why = self.look_at_directory().or_else(|| found().map(|_| TAKEN));
                if why.is_none() {
                    due.store((now + LOOK_INTERVAL).as_nanos() as u64, Ordering::Relaxed);
                }
                why
            }
        }
    }

    fn look_at_directory(&self) -> Option<&'static str> {
        self.presence.is_gone().then_some(GONE)
    }
}

/// Not the lock file itself: where locks belong to the process, closing any handle of that releases them.
fn path_beside(lock_file: &Path) -> PathBuf {
    lock_file.with_extension("owner")
}

impl Fence {
    /// Returns true if some writer has seen this directory as a shared folder.
    pub(super) fn was_raised(lock_file: &Path) -> bool {
        path_beside(lock_file).exists()
    }

    pub(super) fn raise(&self, lock_file: &Path, named_root: &Path) -> io::Result<()> {
        let (path, is_new) = (path_beside(lock_file), !Fence::was_raised(lock_file));
        let number = RandomState::new().hash_one(std::process::id()).to_le_bytes();
        let file = os::file_options().write(true).create(true).truncate(false).open(&path);
        let raised = file.and_then(|mut file| {
            file.write_all(&number)?;
            self.set(lock_file, named_root, Claim::Number(number));
            os::sync_data(&file)
        });
        if is_new {
            inherit_owner(&path);
            std::thread::sleep(2 * LOOK_INTERVAL);
        }
        match raised {
            // A full disk must open all the same, so that channels can be deleted.
            Err(error) if is_short_of_space(&error) => Ok(()),
            other => other,
        }
    }

    /// Fails changes once another writer has raised a fence.
    pub(super) fn watch(&self, lock_file: &Path, named_root: &Path) {
        self.set(lock_file, named_root, Claim::NoFile { since: Instant::now(), due: AtomicU64::new(0) });
    }

    /// Returns true if this writer has put its number there.
    pub(super) fn is_raised(&self) -> bool {
        let owner = self.0.read().unwrap_or_else(PoisonError::into_inner);
        owner.as_ref().is_some_and(|owner| matches!(owner.claim, Claim::Number(_)))
    }

    pub(super) fn lower(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn set(&self, lock_file: &Path, named_root: &Path, claim: Claim) {
        let owner = Owner {
            path: path_beside(lock_file),
            claim,
            presence: Presence::beside(lock_file, named_root),
            stopped: OnceLock::new(),
        };
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(owner);
    }

    /// Fails if another writer has come since, or the directory is gone. It may take [`LOOK_INTERVAL`] to notice either.
    pub(super) fn check(&self) -> io::Result<()> {
        self.check_by(Owner::look)
    }

    /// As [`check`](Self::check), but notices at once that the directory is gone.
    pub(super) fn check_now(&self) -> io::Result<()> {
        self.check_by(|owner| owner.look_at_directory().or_else(|| owner.look()))
    }

    /// Fails if the directory is gone.
    pub(super) fn check_directory(&self) -> io::Result<()> {
        self.check_by(Owner::look_at_directory)
    }

    fn check_by(&self, look: impl FnOnce(&Owner) -> Option<&'static str>) -> io::Result<()> {
        let owner = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let Some(owner) = owner.as_ref() else { return Ok(()) };
        match owner.stopped.get().copied().or_else(|| look(owner)) {
            Some(why) => Err(io::Error::other(*owner.stopped.get_or_init(|| why))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-DSK-137
    #[test]
    fn the_last_writer_stops_all_others_also_one_that_has_found_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let lock = dir.path().join("LOCK");
        let [host, guest, next] = [(); 3].map(|()| Fence::default());
        host.watch(&lock, dir.path());
        assert!(host.check().is_ok() && !Fence::was_raised(&lock));
        guest.raise(&lock, dir.path()).unwrap();
        assert!(host.check().is_err() && guest.check().is_ok() && Fence::was_raised(&lock));
        next.raise(&lock, dir.path()).unwrap();
        assert!(guest.check().is_err() && next.check().is_ok());
        fs::remove_file(path_beside(&lock)).unwrap();
        assert!(host.check().is_err() && guest.check().is_err());
    }
}
