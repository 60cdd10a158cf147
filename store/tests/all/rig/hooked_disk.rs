//! A disk on which something happens just before a file is opened to be read, written or synced: what another thread or process would do
//! meanwhile. It can also stand still at a [`Gate`], and it counts what is read.

use std::fmt;
use std::io::{IoSlice, Result};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex};

use netchan_store::disk::{Disk, DiskFile, DiskLock, Open, SimDisk, Space};

type Hook = Box<dyn FnOnce() -> Result<()> + Send>;
type EachSync = Arc<dyn Fn(&str) + Send + Sync>;

pub(crate) struct HookedDisk {
    pub(crate) disk: SimDisk,
    hook: Mutex<Option<(String, Hook)>>,
    bad_byte: Option<(&'static str, u64)>,
    is_shared: bool,
    refused: Mutex<Option<&'static str>>,
    on_open_for_writing: Mutex<Option<Hook>>,
    before_each_sync: Option<EachSync>,
    on_sync: Arc<Mutex<Option<Hook>>>,
    on_write: Arc<Mutex<Option<Hook>>>,
    on_writeback: Arc<Mutex<Option<Hook>>>,
    /// Syncs of files and of directories wait here.
    pub(crate) syncs: Arc<Gate>,
    pub(crate) allocations: Arc<Gate>,
    opens: AtomicU64,
    bytes_read: Arc<AtomicU64>,
}

/// Calls wait here while it is closed.
#[derive(Default)]
pub(crate) struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Default)]
struct GateState {
    is_closed: bool,
    waiting: usize,
}

impl Gate {
    pub(crate) fn close(&self) {
        self.state.lock().unwrap().is_closed = true;
    }

    pub(crate) fn open(&self) {
        self.state.lock().unwrap().is_closed = false;
        self.changed.notify_all();
    }

    pub(crate) fn wait_for_one(&self) {
        drop(self.changed.wait_while(self.state.lock().unwrap(), |state| state.waiting == 0).unwrap());
    }

    fn pass(&self) {
        let mut state = self.state.lock().unwrap();
        state.waiting += 1;
        self.changed.notify_all();
        self.changed.wait_while(state, |state| state.is_closed).unwrap().waiting -= 1;
    }
}

impl HookedDisk {
    pub(crate) fn new(disk: SimDisk) -> HookedDisk {
        HookedDisk {
            disk,
            hook: Mutex::default(),
            bad_byte: None,
            is_shared: false,
            refused: Mutex::default(),
            on_open_for_writing: Mutex::default(),
            before_each_sync: None,
            on_sync: Arc::default(),
            on_write: Arc::default(),
            on_writeback: Arc::default(),
            syncs: Arc::default(),
            allocations: Arc::default(),
            opens: AtomicU64::new(0),
            bytes_read: Arc::default(),
        }
    }

    /// The files that were opened, and the bytes that were read, since the last call.
    pub(crate) fn take_counts(&self) -> (u64, u64) {
        (self.opens.swap(0, Ordering::Relaxed), self.bytes_read.swap(0, Ordering::Relaxed))
    }

    /// Has each read of this file fail that includes the byte.
    pub(crate) fn with_bad_byte(self, path: &'static str, byte: u64) -> HookedDisk {
        HookedDisk { bad_byte: Some((path, byte)), ..self }
    }

    /// Makes it a folder that another program may take at any time.
    pub(crate) fn shared(self) -> HookedDisk {
        HookedDisk { is_shared: true, ..self }
    }

    /// Calls `hook` with the path of each file that is about to be synced.
    pub(crate) fn before_each_sync(self, hook: impl Fn(&str) + Send + Sync + 'static) -> HookedDisk {
        HookedDisk { before_each_sync: Some(Arc::new(hook)), ..self }
    }

    /// Lets it happen once, before the next file is opened whose path ends like that. An error of it is the opening's.
    pub(crate) fn on_open(&self, suffix: &str, hook: impl FnOnce() -> Result<()> + Send + 'static) {
        *self.hook.lock().unwrap() = Some((suffix.to_owned(), Box::new(hook)));
    }

    /// Has the opening of each file fail whose path begins like that.
    pub(crate) fn refuse_opening(&self, prefix: Option<&'static str>) {
        *self.refused.lock().unwrap() = prefix;
    }

    /// Lets it happen once, before an existing file is next opened for writing.
    pub(crate) fn on_open_for_writing(&self, hook: impl FnOnce() + Send + 'static) {
        *self.on_open_for_writing.lock().unwrap() = Some(well(hook));
    }

    /// Lets it happen once, before a file is synced next.
    pub(crate) fn on_sync(&self, hook: impl FnOnce() + Send + 'static) {
        *self.on_sync.lock().unwrap() = Some(well(hook));
    }

    /// Runs `hook` in place of the next start of a writeback.
    pub(crate) fn on_writeback(&self, hook: impl FnOnce() -> Result<()> + Send + 'static) {
        *self.on_writeback.lock().unwrap() = Some(Box::new(hook));
    }

    /// Has the next sync wait until something is sent or the sender is dropped. The receiver is told when the sync has begun.
    pub(crate) fn hang_next_sync(&self) -> (Receiver<()>, Sender<()>) {
        let (began, has_begun) = channel();
        let (go, goes) = channel::<()>();
        self.on_sync(move || {
            began.send(()).unwrap();
            let _ = goes.recv();
        });
        (has_begun, go)
    }

    /// Lets it happen once, before a file is written next.
    pub(crate) fn on_write(&self, hook: impl FnOnce() + Send + 'static) {
        *self.on_write.lock().unwrap() = Some(well(hook));
    }
}

fn well(hook: impl FnOnce() + Send + 'static) -> Hook {
    Box::new(|| {
        hook();
        Ok(())
    })
}

impl fmt::Debug for HookedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.disk.fmt(f)
    }
}

impl Disk for HookedDisk {
    fn create_dir(&self, path: &str) -> Result<()> {
        self.disk.create_dir(path)
    }
    fn list(&self, path: &str) -> Result<Vec<String>> {
        self.disk.list(path)
    }
    fn open(&self, path: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        if self.refused.lock().unwrap().is_some_and(|prefix| path.starts_with(prefix)) {
            return Err(std::io::Error::other("the test refuses this file"));
        }
        let is_it = |(suffix, _): &mut (String, Hook)| how == Open::Read && path.ends_with(&**suffix);
        let hook = self.hook.lock().unwrap().take_if(is_it);
        hook.map_or(Ok(()), |(_, hook)| hook())?;
        let hook = self.on_open_for_writing.lock().unwrap().take_if(|_| how == Open::Write);
        hook.map_or(Ok(()), |hook| hook())?;
        self.opens.fetch_add(1, Ordering::Relaxed);
        let file = self.disk.open(path, how)?;
        let (on_sync, on_write) = (Arc::clone(&self.on_sync), Arc::clone(&self.on_write));
        let bad_byte = self.bad_byte.filter(|(bad, _)| *bad == path).map(|(_, byte)| byte);
        Ok(Arc::new(File {
            file,
            path: path.to_owned(),
            bad_byte,
            before_each_sync: self.before_each_sync.clone(),
            on_sync,
            on_write,
            on_writeback: Arc::clone(&self.on_writeback),
            syncs: Arc::clone(&self.syncs),
            allocations: Arc::clone(&self.allocations),
            bytes_read: Arc::clone(&self.bytes_read),
        }))
    }
    fn size(&self, path: &str) -> Result<u64> {
        self.disk.size(path)
    }
    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.disk.rename(from, to)
    }
    fn remove_file(&self, path: &str) -> Result<()> {
        self.disk.remove_file(path)
    }
    fn remove_dir(&self, path: &str) -> Result<()> {
        self.disk.remove_dir(path)
    }
    fn sync_dir(&self, path: &str) -> Result<()> {
        self.syncs.pass();
        self.disk.sync_dir(path)
    }
    fn space(&self) -> Result<Space> {
        self.disk.space()
    }
    fn is_shared(&self) -> bool {
        self.is_shared
    }
    fn try_lock(&self, path: &str) -> Result<Option<Box<dyn DiskLock>>> {
        self.disk.try_lock(path)
    }
}

struct File {
    file: Arc<dyn DiskFile>,
    path: String,
    bad_byte: Option<u64>,
    before_each_sync: Option<EachSync>,
    on_sync: Arc<Mutex<Option<Hook>>>,
    on_write: Arc<Mutex<Option<Hook>>>,
    on_writeback: Arc<Mutex<Option<Hook>>>,
    syncs: Arc<Gate>,
    allocations: Arc<Gate>,
    bytes_read: Arc<AtomicU64>,
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl DiskFile for File {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> Result<usize> {
        let range = at..at + (into.capacity() - into.len()) as u64;
        if self.bad_byte.is_some_and(|byte| range.contains(&byte)) {
            return Err(std::io::Error::other("a bad sector"));
        }
        let read = self.file.read_at(into, at)?;
        self.bytes_read.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> Result<()> {
        let hook = self.on_write.lock().unwrap().take();
        hook.map_or(Ok(()), |hook| hook())?;
        self.file.write_all_at(parts, at)
    }
    fn allocate(&self, len: u64) -> Result<()> {
        self.allocations.pass();
        self.file.allocate(len)
    }
    fn set_len(&self, len: u64) -> Result<()> {
        self.file.set_len(len)
    }
    fn start_writeback(&self, _: std::ops::Range<u64>) -> Result<()> {
        let hook = self.on_writeback.lock().unwrap().take();
        hook.map_or(Ok(()), |hook| hook())
    }
    fn drop_cached(&self, bytes: std::ops::Range<u64>) {
        self.file.drop_cached(bytes);
    }
    fn sync(&self) -> Result<()> {
        self.before_each_sync.iter().for_each(|hook| hook(&self.path));
        let hook = self.on_sync.lock().unwrap().take();
        hook.map_or(Ok(()), |hook| hook())?;
        self.syncs.pass();
        self.file.sync()
    }
    fn size(&self) -> Result<u64> {
        self.file.size()
    }
}
