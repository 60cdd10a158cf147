//! A file system in memory with a virtual clock. Like ext4, it reuses inodes and has coarse times. Queued changes happen between any two calls.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::disk::{DirEntry, Disk, File, MILLISECOND, SECOND, Stat, Time};

pub(super) const LOGS: &str = "/logs";
pub(super) const STATE: &str = "/state";

const TICK: Time = 4 * MILLISECOND;

pub(super) fn path(name: &str) -> PathBuf {
    Path::new(LOGS).join(name)
}

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(bytes, flate2::Compression::none()).read_to_end(&mut packed).unwrap();
    packed
}

/// One system call of another program. It does nothing if its file is missing.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// Creates the file too.
    Append(String, Vec<u8>),
    Truncate(String),
    Rename(String, String),
    Remove(String),
    /// Sets the modification time, by default to the present one.
    Touch(String, Option<Time>),
}

#[derive(Debug)]
struct Inode {
    stat: Stat,
    bytes: Vec<u8>,
    synced: usize,
    open: usize,
}

#[derive(Debug)]
pub(super) struct Files {
    pub(super) now: Time,
    pub(super) queued: VecDeque<Change>,
    pub(super) calls: u64,
    random: fastrand::Rng,
    inodes: Vec<Inode>,
    names: BTreeMap<PathBuf, usize>,
    directory: u64,
    renamed_at: Time,
    /// The ledgers, each with the length that was synced.
    pub(super) state: BTreeMap<PathBuf, (Vec<u8>, usize)>,
}

impl Files {
    fn time(&self) -> Time {
        self.now / TICK * TICK + 1
    }

    fn create(&mut self) -> usize {
        let (time, free) =
            (self.time(), self.inodes.iter().position(|it| it.stat.is_deleted && it.open == 0));
        let at = free.unwrap_or(self.inodes.len());
        let (inode, created) = (at as u64 + 10, Some(time));
        let stat = Stat {
            id: inode ^ ((time / TICK).cast_unsigned() << 32),
            inode,
            modified: time,
            changed: time,
            created,
            is_file: true,
            ..Stat::default()
        };
        self.inodes.splice(
            at..at + usize::from(free.is_some()),
            [Inode { stat, bytes: Vec::new(), synced: 0, open: 0 }],
        );
        at
    }

    fn stat(&self, at: usize) -> Stat {
        Stat { size: self.inodes[at].bytes.len() as u64, ..self.inodes[at].stat }
    }

    pub(super) fn apply(&mut self, change: Change) {
        let (Change::Append(name, _)
        | Change::Truncate(name)
        | Change::Rename(name, _)
        | Change::Remove(name)
        | Change::Touch(name, _)) = &change;
        let (time, own) = (self.time(), path(name));
        if matches!(change, Change::Append(..)) && !self.names.contains_key(&own) {
            let at = self.create();
            self.names.insert(own.clone(), at);
            self.renamed_at = time;
        }
        let Some(&at) = self.names.get(&own) else { return };
        let file = &mut self.inodes[at];
        file.stat.changed = time;
        match change {
            Change::Append(_, bytes) => {
                file.bytes.extend(bytes);
                file.stat.modified = time;
            }
            Change::Truncate(_) => (file.bytes, file.synced, file.stat.modified) = (Vec::new(), 0, time),
            Change::Touch(_, to) => file.stat.modified = to.unwrap_or(time),
            Change::Remove(_) => {
                (file.stat.is_deleted, self.renamed_at) = (true, time);
                self.names.remove(&own);
            }
            Change::Rename(_, to) => {
                self.apply(Change::Remove(to.clone()));
                self.names.remove(&own);
                self.names.insert(path(&to), at);
                self.renamed_at = time;
            }
        }
    }

    pub(super) fn drain(&mut self) {
        while let Some(change) = self.queued.pop_front() {
            self.apply(change);
        }
    }

    /// Returns the content and the modification time of a file.
    pub(super) fn get(&self, name: &str) -> Option<(Vec<u8>, Time)> {
        self.names.get(&path(name)).map(|at| (self.inodes[*at].bytes.clone(), self.inodes[*at].stat.modified))
    }

    pub(super) fn open_files(&self) -> usize {
        self.inodes.iter().map(|it| it.open).sum()
    }

    /// Cuts each ledger somewhere after its synced part, as a power failure does.
    pub(super) fn cut_ledgers(&mut self) {
        self.state
            .values_mut()
            .for_each(|(bytes, synced)| bytes.truncate(self.random.usize(*synced..=bytes.len())));
    }

    pub(super) fn cut_logs(&mut self) {
        self.inodes.iter_mut().for_each(|file| file.bytes.truncate(file.synced));
    }
}

#[derive(Clone, Debug)]
pub(super) struct SimDisk(Arc<Mutex<Files>>);

impl SimDisk {
    pub(super) fn new(seed: u64) -> SimDisk {
        let (queued, inodes, names, state) = Default::default();
        let (now, random) = (1_800_000_000 * SECOND, fastrand::Rng::with_seed(seed));
        SimDisk(Arc::new(Mutex::new(Files {
            now,
            queued,
            calls: 0,
            random,
            inodes,
            names,
            directory: seed + 1,
            renamed_at: 1,
            state,
        })))
    }

    pub(super) fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().unwrap()
    }

    fn call(&self) -> MutexGuard<'_, Files> {
        let mut files = self.files();
        files.calls += 1;
        if !files.queued.is_empty() && files.random.u8(..8) == 0 {
            for _ in 0..files.random.u8(1..4) {
                files.now += files.random.i64(0..MILLISECOND);
                files.queued.pop_front().into_iter().for_each(|change| files.apply(change));
            }
        }
        files
    }

    fn handle(&self, at: usize) -> Arc<dyn File> {
        self.files().inodes[at].open += 1;
        Arc::new(Handle(self.clone(), at))
    }
}

impl Disk for SimDisk {
    fn now(&self) -> Time {
        self.files().now
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let files = self.call();
        match files.names.get(path) {
            Some(at) => Ok(files.stat(*at)),
            None if path == Path::new(LOGS) => {
                Ok(Stat { id: files.directory, changed: files.renamed_at, is_dir: true, ..Stat::default() })
            }
            None if files.state.contains_key(path) => Ok(Stat::default()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        self.stat(path).map(|_| path.to_owned())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let files = self.call();
        let all = files
            .names
            .iter()
            .map(|(path, at)| (path, files.stat(*at).inode))
            .chain(files.state.keys().map(|path| (path, 0)));
        let inside = all.filter(|(path, _)| path.parent() == Some(dir));
        Ok(inside.map(|(path, inode)| DirEntry { name: path.file_name().unwrap().into(), inode }).collect())
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let at = *self.call().names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(self.handle(at))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.call().state.get(path).ok_or(io::ErrorKind::NotFound)?.0.clone())
    }

    fn replace(&self, path: &Path, bytes: &[u8], is_synced: bool) -> io::Result<()> {
        self.call().state.insert(path.to_owned(), (bytes.to_vec(), if is_synced { bytes.len() } else { 0 }));
        Ok(())
    }

    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.call().state.get_mut(path).ok_or(io::ErrorKind::NotFound)?.0.extend(bytes);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call().state.remove(path);
        Ok(())
    }

    fn temporary(&self, _: &Path) -> io::Result<Arc<dyn File>> {
        let at = self.call().create();
        self.files().inodes[at].stat.is_deleted = true;
        Ok(self.handle(at))
    }

    fn is_locked(&self, _: &Path) -> bool {
        false
    }
}

#[derive(Debug)]
struct Handle(SimDisk, usize);

impl File for Handle {
    fn stat(&self) -> io::Result<Stat> {
        Ok(self.0.call().stat(self.1))
    }

    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.call().inodes[self.1].bytes.get(offset as usize..).unwrap_or_default().read(into)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file = &mut self.0.call().inodes[self.1];
        file.bytes.truncate(offset as usize);
        file.bytes.extend(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let file = &mut self.0.call().inodes[self.1];
        file.synced = file.bytes.len();
        Ok(())
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.files().inodes[self.1].open -= 1;
    }
}
