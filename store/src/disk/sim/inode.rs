//! Files and directories: their contents on disk, those only in memory, and what survives a power cut.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The bytes that survive or are lost together.
pub(super) const SECTOR: usize = 512;

#[derive(Clone)]
pub(super) enum Inode {
    File(File),
    Dir(Dir),
}

#[derive(Clone, Default)]
pub(super) struct File {
    durable: Vec<u8>,
    pub(super) now: Vec<u8>,
    /// Sectors that may differ from those on disk, and that a sync would write.
    dirty: BTreeSet<usize>,
    /// Sectors whose first writeback has failed. None reaches the disk until it was dropped from memory.
    stuck: BTreeSet<usize>,
    /// The number of failed writebacks.
    errors: u64,
    /// Whether a sync has reported the last one.
    is_reported: bool,
}

#[derive(Clone, Default)]
pub(super) struct Dir {
    pub(super) durable: BTreeMap<String, u64>,
    pub(super) now: BTreeMap<String, u64>,
    pub(super) pending: Vec<DirOperation>,
}

#[derive(Clone)]
pub(super) enum DirOperation {
    Link(String, u64),
    Unlink(String),
    Rename(String, String, u64),
}

impl DirOperation {
    fn apply(&self, entries: &mut BTreeMap<String, u64>) {
        match self {
            DirOperation::Link(name, inode) => {
                entries.insert(name.clone(), *inode);
            }
            DirOperation::Unlink(name) => {
                entries.remove(name);
            }
            DirOperation::Rename(from, to, inode) => {
                entries.remove(from);
                entries.insert(to.clone(), *inode);
            }
        }
    }
}

impl Dir {
    pub(super) fn apply(&mut self, operation: DirOperation) {
        operation.apply(&mut self.now);
        self.pending.push(operation);
    }

    pub(super) fn sync(&mut self) {
        self.pending.clear();
        self.durable.clone_from(&self.now);
    }

    pub(super) fn lose_all(&mut self) {
        self.pending.clear();
        self.now.clone_from(&self.durable);
    }

    pub(super) fn crash(&mut self, random: &mut fastrand::Rng) {
        for operation in std::mem::take(&mut self.pending) {
            if random.bool() {
                operation.apply(&mut self.durable);
            }
        }
        self.now.clone_from(&self.durable);
    }
}

/// Like `Vec::resize` with zeros, which without optimisation takes most of the time of the tests with power cuts.
fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.extend_from_slice(&vec![0; len - bytes.len()]);
}

impl File {
    /// A file whose contents are all on disk.
    pub(super) fn durable(bytes: Vec<u8>) -> File {
        File { durable: bytes.clone(), now: bytes, ..File::default() }
    }

    fn touch(&mut self, from: usize, to: usize) {
        if from < to {
            self.dirty.extend(from / SECTOR..to.div_ceil(SECTOR));
        }
    }

    pub(super) fn set_len(&mut self, len: usize) {
        let had = self.now.len();
        resize(&mut self.now, len);
        self.touch(len.min(had), had);
        self.stuck.retain(|sector| sector * SECTOR < len);
    }

    pub(super) fn write(&mut self, bytes: &[u8], at: usize) {
        if bytes.is_empty() {
            return;
        }
        let end = at + bytes.len();
        if self.now.len() < end {
            resize(&mut self.now, end);
        }
        self.now[at..end].copy_from_slice(bytes);
        self.touch(at, end);
    }

    /// Makes all sectors clean, and returns those that a writeback brings to the disk.
    fn take_writable(&mut self) -> BTreeSet<usize> {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.retain(|sector| !self.stuck.contains(sector));
        dirty
    }

    /// The bytes that the disk has of a sector.
    fn on_disk(&self, sector: usize) -> &[u8] {
        self.durable.chunks(SECTOR).nth(sector).unwrap_or_default()
    }

    /// Replaces the clean sectors that lie within `bytes` by what the disk has.
    pub(super) fn drop_cached(&mut self, bytes: Range<usize>) {
        let end = (bytes.end / SECTOR).min(self.now.len().div_ceil(SECTOR));
        for sector in bytes.start.div_ceil(SECTOR)..end {
            if self.dirty.contains(&sector) {
                continue;
            }
            let start = sector * SECTOR;
            let len = SECTOR.min(self.now.len() - start);
            let mut on_disk = self.on_disk(sector).to_vec();
            resize(&mut on_disk, len);
            self.now[start..start + len].copy_from_slice(&on_disk);
            self.stuck.remove(&sector);
        }
    }

    pub(super) fn sync(&mut self) {
        resize(&mut self.durable, self.now.len());
        for sector in self.take_writable() {
            let range = sector * SECTOR..((sector + 1) * SECTOR).min(self.now.len());
            if !range.is_empty() && range.start < self.now.len() {
                self.durable[range.clone()].copy_from_slice(&self.now[range]);
            }
        }
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || self.now.len() != self.durable.len()
    }

    /// Fails to write back the dirty sectors. They count as clean, and each open handle reports the error. With `sticks`, those that
    /// have never had any contents on the disk get stuck.
    pub(super) fn lose_writeback(&mut self, sticks: bool) {
        for sector in std::mem::take(&mut self.dirty) {
            let is_unwritten = self.on_disk(sector).iter().all(|byte| *byte == 0);
            if sticks && is_unwritten && sector * SECTOR < self.now.len() {
                self.stuck.insert(sector);
            }
        }
        self.errors += 1;
        self.is_reported = false;
    }

    /// The number of errors that a handle opened now does not report. It does report the last one if no other has.
    pub(super) fn reported_at_opening(&self) -> u64 {
        if self.is_reported { self.errors } else { 0 }
    }

    /// Whether a handle that has reported `reported` errors has another one to report.
    pub(super) fn report_error(&mut self, reported: &mut u64) -> bool {
        let is_new = *reported != self.errors;
        *reported = self.errors;
        self.is_reported |= is_new;
        is_new
    }

    pub(super) fn lose_all(&mut self) {
        *self = File::durable(std::mem::take(&mut self.durable));
    }

    pub(super) fn crash(&mut self, random: &mut fastrand::Rng) {
        let (old, new) = (self.durable.len(), self.now.len());
        // If the file grew, it may have the old length, the new one, or one in between.
        let len = match random.u8(..4) {
            0 if new > old => random.usize(old..=new).next_multiple_of(SECTOR).min(new),
            0 | 1 => old,
            _ => new,
        };
        let mut survived = std::mem::take(&mut self.durable);
        resize(&mut survived, len);
        for sector in self.take_writable() {
            let start = sector * SECTOR;
            let end = (start + SECTOR).min(len);
            if start < end && random.bool() {
                let known = self.now.get(start..end.min(self.now.len())).unwrap_or_default();
                survived[start..end].fill(0);
                survived[start..start + known.len()].copy_from_slice(known);
            }
        }
        *self = File::durable(survived);
    }
}
