//! Closes this process's handles where they keep Windows from renaming or removing a file.
//!
//! Readers, failed logs and uploads may hold a file at any time. Closing it under them lets the store take the same steps on every
//! system, so the same reasoning about crashes applies. `sim/windows.rs` lists the rules of Windows.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

use super::{Disk, DiskFile, Open, if_found};

/// The open files of a data directory. The default, for Unix, tracks nothing and only runs the operations.
#[derive(Clone, Default)]
pub(super) struct Handles(Option<Arc<Table>>);

/// Locks are taken in this order: `names`, `open`, a slot.
#[derive(Default)]
struct Table {
    /// Shared while a file is opened, and exclusive while one is renamed or removed.
    names: RwLock<()>,
    /// Each handle's path and file, by its number.
    open: Mutex<BTreeMap<u64, (String, Arc<Slot>)>>,
}

/// A file until it is closed.
#[derive(Debug)]
struct Slot(RwLock<Option<Arc<dyn DiskFile>>>);

impl Slot {
    /// Waits for calls in progress.
    fn close(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl Table {
    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, (String, Arc<Slot>)>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self, matches: impl Fn(&str) -> bool) {
        self.open().values().filter(|(path, _)| matches(path)).for_each(|(_, slot)| slot.close());
    }
}

impl Handles {
    pub(super) fn tracked() -> Handles {
        Handles(Some(Arc::default()))
    }

    /// The handles of a real directory. All its disks share them, because a log can outlive its store.
    pub(super) fn of(root: &Path) -> Handles {
        static TABLES: Mutex<BTreeMap<PathBuf, Weak<Table>>> = Mutex::new(BTreeMap::new());
        if !cfg!(windows) {
            return Handles::default();
        }
        let mut tables = TABLES.lock().unwrap_or_else(PoisonError::into_inner);
        tables.retain(|_, table| table.strong_count() > 0);
        let table = tables.get(root).and_then(Weak::upgrade).unwrap_or_default();
        tables.insert(root.to_owned(), Arc::downgrade(&table));
        Handles(Some(table))
    }

    pub(super) fn open(
        &self,
        path: &str,
        how: Open,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let Some(table) = &self.0 else { return open() };
        let _names = table.names.read().unwrap_or_else(PoisonError::into_inner);
        let slot = Arc::new(Slot(RwLock::new(Some(open()?))));
        let mut open = table.open();
        let number = open.last_key_value().map_or(0, |(last, _)| last + 1);
        open.insert(number, (path.to_owned(), Arc::clone(&slot)));
        Ok(Arc::new(Handle { table: Arc::clone(table), number, slot, how }))
    }

    /// Closes the files below a directory that is renamed. Closes a replaced file only if the file system requires that.
    pub(super) fn rename(&self, from: &str, to: &str, rename: impl Fn() -> io::Result<()>) -> io::Result<()> {
        let Some(table) = &self.0 else { return rename() };
        let _names = table.names.write().unwrap_or_else(PoisonError::into_inner);
        table.close(|path| path.strip_prefix(from).is_some_and(|rest| rest.starts_with('/')));
        match rename() {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                table.close(|path| path == to);
                rename()?;
            }
            done => done?,
        }
        table.open().values_mut().filter(|(path, _)| path == from).for_each(|(path, _)| to.clone_into(path));
        Ok(())
    }

    /// Closes the file if the file system keeps its name until then. Succeeds only if the name is gone: otherwise a power cut could
    /// bring a segment back after newer ones were removed.
    pub(super) fn remove(
        &self,
        disk: &dyn Disk,
        path: &str,
        remove: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(table) = &self.0 else { return remove() };
        let _names = table.names.write().unwrap_or_else(PoisonError::into_inner);
        remove()?;
        let is_gone = || matches!(if_found(disk.size(path)), Ok(None));
        if is_gone() {
            return Ok(());
        }
        table.close(|open| open == path);
        let what = "another program has the file open; it is removed when that program closes it";
        if is_gone() { Ok(()) } else { Err(io::Error::new(ErrorKind::PermissionDenied, what)) }
    }
}

#[derive(derive_more::Debug)]
struct Handle {
    #[debug(skip)]
    table: Arc<Table>,
    number: u64,
    slot: Arc<Slot>,
    how: Open,
}

impl Handle {
    fn with<T>(&self, call: impl FnOnce(&dyn DiskFile) -> io::Result<T>) -> io::Result<T> {
        match &*self.slot.0.read().unwrap_or_else(PoisonError::into_inner) {
            Some(file) => call(&**file),
            None => Err(io::Error::new(ErrorKind::NotFound, "the file was removed or replaced")),
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // In this order, so that the table never misses an open file.
        self.slot.close();
        self.table.open().remove(&self.number);
    }
}

impl DiskFile for Handle {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        self.with(|file| file.read_at(into, at))
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.with(|file| file.write_all_at(parts, at))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.with(|file| file.allocate(len))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|file| file.set_len(len))
    }

    fn drop_cached(&self, bytes: Range<u64>) {
        let _ = self.with(|file| {
            file.drop_cached(bytes);
            Ok(())
        });
    }

    fn sync(&self) -> io::Result<()> {
        if self.how == Open::Read {
            // Recovery on a read-only volume knows this kind from Unix file systems that cannot sync.
            return Err(io::Error::new(ErrorKind::InvalidInput, "a read-only handle cannot be synced"));
        }
        self.with(|file| file.sync())
    }

    fn size(&self) -> io::Result<u64> {
        self.with(|file| file.size())
    }
}
