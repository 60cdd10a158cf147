//! The rules of Windows for open files that share all access, as those of std do. Recent NTFS is more lenient about the second and third.
//!
//! | rule | page of Microsoft's documentation |
//! |---|---|
//! | A directory cannot be renamed while a file below it is open. | FILE_RENAME_INFORMATION |
//! | An open file cannot be replaced. | FILE_RENAME_INFORMATION |
//! | A removed file keeps its name until its last handle is closed, and cannot be opened. | DeleteFile |
//! | A locked file cannot be read or written through another handle. | LockFileEx |
//! | A read-only handle can neither sync nor set the length. | FlushFileBuffers, SetEndOfFile |

use std::collections::BTreeMap;
use std::io;

use super::Sim;
use super::inode::{DirOperation, Inode};

#[derive(Clone, Default)]
pub(super) struct Windows {
    /// The number of handles of each open inode.
    pub(super) handles: BTreeMap<u64, usize>,
    /// The paths of open inodes that were removed.
    pub(super) delete_pending: BTreeMap<u64, String>,
    /// The inode that was locked last.
    pub(super) lock: Option<u64>,
}

pub(super) fn deny_if(is_denied: bool) -> io::Result<()> {
    if is_denied { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(()) }
}

// Without the rules of Windows, these refuse nothing and change nothing.
impl Sim {
    pub(super) fn is_locked(&self, inode: u64) -> bool {
        self.locked && self.windows.as_ref().is_some_and(|windows| windows.lock == Some(inode))
    }

    /// Returns true if the file is open, or any file below the directory.
    fn is_in_use(&self, inode: u64) -> bool {
        match self.inodes.get(&inode) {
            Some(Inode::Dir(dir)) => dir.now.values().any(|inode| self.is_in_use(*inode)),
            _ => {
                self.is_locked(inode)
                    || self.windows.as_ref().is_some_and(|windows| windows.handles.contains_key(&inode))
            }
        }
    }

    pub(super) fn check_not_pending(&self, path: &str) -> io::Result<()> {
        deny_if(
            self.windows
                .as_ref()
                .is_some_and(|windows| windows.delete_pending.values().any(|pending| pending == path)),
        )
    }

    pub(super) fn check_rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        if self.windows.is_none() || !self.is_on {
            return Ok(());
        }
        self.check_not_pending(from)?;
        deny_if(self.dir(from).is_ok() && self.lookup(from).is_ok_and(|dir| self.is_in_use(dir)))?;
        deny_if(self.dir(to).is_ok() || self.lookup(to).is_ok_and(|file| self.is_in_use(file)))
    }

    /// Marks a file for removal if it is open, and says whether it is.
    pub(super) fn defer_removal(&mut self, path: &str) -> bool {
        match (self.lookup(path), &mut self.windows) {
            (Ok(inode), Some(windows)) if windows.handles.contains_key(&inode) => {
                windows.delete_pending.insert(inode, path.to_owned());
                true
            }
            _ => false,
        }
    }

    pub(super) fn close_handle(&mut self, inode: u64) {
        let Some(windows) = self.windows.as_mut().filter(|_| self.is_on) else { return };
        if let Some(count @ 2..) = windows.handles.remove(&inode) {
            windows.handles.insert(inode, count - 1);
        } else if let Some(path) = windows.delete_pending.remove(&inode) {
            self.finish_removal(&path);
        }
    }

    pub(super) fn close_all_handles(&mut self) {
        if let Some(windows) = self.windows.as_mut().map(std::mem::take) {
            windows.delete_pending.values().for_each(|path| self.finish_removal(path));
        }
    }

    fn finish_removal(&mut self, path: &str) {
        let (dir, name) = Sim::split(path);
        if let Ok(dir) = self.dir(dir) {
            dir.apply(DirOperation::Unlink(name.to_owned()));
        }
    }
}
