//! Stops an earlier writer where a lock may exclude nobody, as on the shared folders of virtual machines.
//!
//! Each writer puts a random number into a file, and reads it again around each change. This narrows the race to one change, which
//! is then not acknowledged. It cannot close it.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use crate::error::is_short_of_space;
use crate::os;

/// Shared by a disk, its files and its lock. It allows everything until it is raised.
#[derive(Clone, Debug, Default)]
pub(super) struct Fence(Arc<RwLock<Option<Owner>>>);

#[derive(Debug)]
struct Owner {
    path: PathBuf,
    number: [u8; 8],
}

impl Fence {
    pub(super) fn raise(&self, lock_file: &Path) -> io::Result<()> {
        // Not the lock file itself: where locks belong to the process, closing any handle of that releases them.
        let path = lock_file.with_extension("owner");
        let number = RandomState::new().hash_one(std::process::id()).to_le_bytes();
        let file = os::file_options().write(true).create(true).truncate(false).open(&path);
        let raised = file.and_then(|mut file| {
            file.write_all(&number)?;
            self.set(Some(Owner { path, number }));
            os::sync_data(&file)
        });
        match raised {
            // A full disk must open all the same, so that channels can be deleted.
            Err(error) if is_short_of_space(&error) => Ok(()),
            other => other,
        }
    }

    pub(super) fn lower(&self) {
        self.set(None);
    }

    fn set(&self, owner: Option<Owner>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = owner;
    }

    /// Fails if another writer has come since.
    pub(super) fn check(&self) -> io::Result<()> {
        // Such file systems may show the writes of others only to a new handle.
        let is_replaced = |owner: &Owner| {
            fs::read(&owner.path).is_ok_and(|found| found.first_chunk().is_some_and(|it| *it != owner.number))
        };
        if self.0.read().unwrap_or_else(PoisonError::into_inner).as_ref().is_some_and(is_replaced) {
            return Err(io::Error::other(
                "another program has opened the data directory, because locks do not work on its file system; restart this one, \
                 and use a local disk or a named volume",
            ));
        }
        Ok(())
    }
}
