//! Hashes the files of a snapshot when the planner asks for that.

use std::cell::{Cell, OnceCell};
use std::io::{self, Read};
use std::sync::Arc;

use netchan_formats::encoding::Kind;

use super::content::Content;
use super::snapshot::Snapshot;
use crate::disk::Disk;
use crate::ledger::Obstacle;
use crate::mark::{self, Checksum, Ends, Mark, WINDOW};
use crate::plan::{Contents, Role};

/// The first bytes of a file.
#[derive(Default)]
struct Start {
    head: Vec<u8>,
    is_gzip: bool,
    obstacle: Option<Obstacle>,
}

pub(crate) struct Probe<'a> {
    disk: &'a dyn Disk,
    pub(crate) snapshot: &'a Snapshot,
    unpacks: bool,
    starts: Vec<OnceCell<Start>>,
    wholes: Vec<OnceCell<(Ends, Option<Obstacle>)>>,
    /// A file was no longer as the snapshot has it.
    is_stale: Cell<bool>,
    /// The machine has failed to read a file, which says nothing about that file.
    failure: Cell<Option<io::Error>>,
}

impl<'a> Probe<'a> {
    pub(crate) fn new(disk: &'a dyn Disk, snapshot: &'a Snapshot, unpacks: bool) -> Probe<'a> {
        let (starts, wholes) = snapshot.files.iter().map(|_| (OnceCell::new(), OnceCell::new())).unzip();
        Probe {
            disk,
            snapshot,
            unpacks,
            starts,
            wholes,
            is_stale: Cell::new(false),
            failure: Cell::new(None),
        }
    }

    /// Reads from a file, which is opened each time: a log may have more files than the process has descriptors.
    pub(crate) fn read<T>(
        &self,
        file: usize,
        read: impl FnOnce(Content) -> io::Result<T>,
    ) -> Result<T, Obstacle> {
        let entry = &self.snapshot.files[file];
        let open = || match self.snapshot.held.get(&file) {
            Some(held) => Ok(Arc::clone(&held.file)),
            None => {
                let open = self.disk.open(&entry.path)?;
                let now = open.stat()?;
                if now.id == entry.stat.id && now.size >= entry.stat.size {
                    Ok(open)
                } else {
                    Err(io::ErrorKind::NotFound.into())
                }
            }
        };
        open().and_then(|open| read(Content::new(open, self.unpacks)?)).map_err(|error| {
            let denied = Obstacle::Denied(format!("cannot be read: {error}"));
            match error.kind() {
                io::ErrorKind::NotFound => self.is_stale.set(true),
                io::ErrorKind::PermissionDenied => {}
                _ if error.raw_os_error().is_some() => self.failure.set(Some(error)),
                _ => return Obstacle::Damaged(format!("is incomplete or damaged ({error})")),
            }
            denied
        })
    }

    fn start(&self, file: usize) -> &Start {
        self.starts[file].get_or_init(|| {
            let (entry, mut start) = (&self.snapshot.files[file], Start::default());
            if entry.stat.size == 0 {
                return start;
            }
            let read = self.read(file, |content| {
                start.is_gzip = content.is_gzip;
                let len = if content.is_gzip { u64::MAX } else { entry.stat.size };
                content.from(0)?.take(len.min(WINDOW as u64)).read_to_end(&mut start.head)
            });
            start.obstacle = match Kind::of(&start.head) {
                Some(Kind::Packed { format, unpack, .. }) if self.unpacks && entry.rotation().is_some() => {
                    start.head.clear();
                    Some(Obstacle::Packed(format!(
                        "is {format}, which cannot be read: run `{unpack} {}`",
                        entry.path.display()
                    )))
                }
                _ => read.err().filter(|_| start.head.is_empty()),
            };
            start
        })
    }

    /// Returns the ends of all that can be read of a file, and the reason if that is not all.
    pub(crate) fn whole(&self, file: usize) -> &(Ends, Option<Obstacle>) {
        self.wholes[file].get_or_init(|| {
            let (size, start, mut ends) =
                (self.snapshot.files[file].stat.size, self.start(file), Ends::default());
            if size == 0 || start.obstacle.is_some() {
                return (ends, start.obstacle.clone());
            }
            let read = self.read(file, |content| {
                // A line that the file may still lose is not sent. Some file systems cannot sync, and their lines are wanted all the same.
                let _ = content.file.sync();
                let result;
                (ends, result) = content.measure(size);
                result
            });
            // A plain file that ends early was truncated this moment.
            self.is_stale
                .set(self.is_stale.get() || !start.is_gzip && (read.is_err() || ends.head != start.head));
            (ends, read.err())
        })
    }

    /// Returns true if all answers hold for the snapshot.
    pub(crate) fn is_valid(&self) -> io::Result<bool> {
        let head = self.snapshot.files.iter().position(|file| file.role == Role::Head);
        let is_intact = |head: usize| match self.wholes[head].get() {
            Some((ends, None)) if ends.len > 0 && !self.is_gzip(head) => {
                self.read(head, |it| Ok(it.has(&ends.mark()))) == Ok(true)
            }
            _ => true,
        };
        let is_valid = head.is_none_or(is_intact) && !self.is_stale.get();
        self.failure.take().map_or(Ok(is_valid), Err)
    }
}

impl Contents for Probe<'_> {
    fn has(&self, file: usize, mark: &Mark) -> bool {
        let begins_alike = mark.begins_like(self.head(file));
        if !begins_alike || mark.len == mark.head_len {
            return begins_alike;
        }
        let tail = match self.len(file) {
            len if len < mark.len => return false,
            len if len == mark.len => Ok(self.whole(file).0.tail.clone()),
            _ => self.read(file, |content| content.before(mark.len, WINDOW)),
        };
        tail.is_ok_and(|tail| mark::hash(&tail) == mark.tail)
    }

    fn has_checksum(&self, file: usize, checksum: Checksum) -> bool {
        self.read(file, |content| Ok(content.checksum(checksum.len))) == Ok(Some(checksum))
    }

    fn is_start_of(&self, part: usize, whole: usize) -> bool {
        let compare =
            |own: Content| Ok(self.read(whole, |other| Ok(other.begins_with(&own, &self.whole(part).0))));
        !self.head(part).is_empty()
            && self.head(whole).starts_with(self.head(part))
            && self.read(part, compare) == Ok(Ok(true))
    }

    fn len(&self, file: usize) -> u64 {
        if self.is_gzip(file) { self.whole(file).0.len } else { self.snapshot.files[file].stat.size }
    }

    fn head(&self, file: usize) -> &[u8] {
        &self.start(file).head
    }

    fn is_gzip(&self, file: usize) -> bool {
        self.start(file).is_gzip
    }

    fn is_opaque(&self, file: usize) -> bool {
        self.start(file).obstacle.is_some()
    }
}
