//! An open file of the simulated disk.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::faults::{Outcome, is_due};
use super::windows::deny_if;
use super::{Sim, SimDisk, off};
use crate::disk::DiskFile;
use crate::os::Errno;

#[derive(Debug)]
pub(super) struct SimFile {
    disk: SimDisk,
    inode: u64,
    generation: u64,
    is_writable: bool,
    /// The number of the file's writeback errors that this handle has reported.
    reported: Mutex<u64>,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut sim = self.disk.sim();
        if sim.generation == self.generation {
            sim.open_files = sim.open_files.saturating_sub(1);
            sim.close_handle(self.inode);
        }
    }
}

impl SimFile {
    /// Opens an existing file.
    pub(super) fn new(disk: &SimDisk, sim: &mut Sim, inode: u64, is_writable: bool) -> io::Result<SimFile> {
        let reported = Mutex::new(sim.file(inode)?.reported_at_opening());
        sim.open_files += 1;
        if let Some(windows) = &mut sim.windows {
            *windows.handles.entry(inode).or_default() += 1;
        }
        Ok(SimFile { disk: disk.clone(), inode, generation: sim.generation, is_writable, reported })
    }

    fn alive(&self) -> io::Result<MutexGuard<'_, Sim>> {
        let sim = self.disk.sim();
        if sim.is_on && sim.generation == self.generation { Ok(sim) } else { Err(off()) }
    }

    fn writable(&self) -> io::Result<MutexGuard<'_, Sim>> {
        if !self.is_writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.unlocked()
    }

    fn unlocked(&self) -> io::Result<MutexGuard<'_, Sim>> {
        let sim = self.alive()?;
        deny_if(sim.is_locked(self.inode))?;
        Ok(sim)
    }

    /// The length that the file can have, at most `len`.
    fn possible_len(&self, sim: &mut Sim, len: usize) -> io::Result<usize> {
        let had = sim.file(self.inode)?.now.len();
        if sim.is_full || len <= had {
            return Ok(len.min(had));
        }
        let free = usize::try_from(sim.capacity.saturating_sub(sim.used())).unwrap_or(usize::MAX);
        Ok(len.min(had.max(had.saturating_add(free))))
    }

    /// Extends the file to `len` bytes, or as far as there is space.
    fn extend(&self, sim: &mut Sim, len: usize) -> io::Result<()> {
        let may = self.possible_len(sim, len)?;
        let max = sim.max_file_len;
        let file = sim.file(self.inode)?;
        if len > file.now.len() && len as u64 > max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if file.now.len() < may {
            file.set_len(may);
        }
        if may < len { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

/// Files are in memory and not in memory alternately, for this many bytes.
const CACHED: u64 = 6 << 10;
/// The most bytes that one read without blocking returns.
const PIECE: usize = 700;

fn to_usize(len: u64) -> io::Result<usize> {
    usize::try_from(len).map_err(|_| io::ErrorKind::InvalidInput.into())
}

impl DiskFile for SimFile {
    fn read_at(&self, into: &mut Vec<u8>, at: u64) -> io::Result<usize> {
        let mut sim = self.unlocked()?;
        let file = sim.file(self.inode)?;
        let start = to_usize(at)?.min(file.now.len());
        let spare = into.capacity() - into.len();
        let bytes = &file.now[start..(start + spare).min(file.now.len())];
        into.extend_from_slice(bytes);
        let len = bytes.len();
        sim.bytes_read += len as u64;
        Ok(len)
    }

    fn try_read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        if (at / CACHED) % 2 == 1 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut sim = self.unlocked()?;
        let file = sim.file(self.inode)?;
        let bytes = file.now.get(to_usize(at)?..).unwrap_or_default();
        let len = into.len().min(bytes.len()).min(to_usize(CACHED - at % CACHED)?).min(PIECE);
        into[..len].copy_from_slice(&bytes[..len]);
        sim.bytes_read += len as u64;
        Ok(len)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        let mut sim = self.writable()?;
        let mut outcome = sim.count()?;
        if is_due(&mut sim.failing_write) && outcome == Outcome::Done {
            outcome = Outcome::Fails(Errno::IO);
        }
        let mut bytes = parts.iter().map(|part| &part[..]).collect::<Vec<_>>().concat();
        if outcome == Outcome::Fails(Errno::ROFS) {
            bytes.clear();
        } else if let Outcome::Fails(_) = outcome {
            bytes.truncate(bytes.len() / 2);
        }
        if at + bytes.len() as u64 > sim.max_file_len {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let at = to_usize(at)?;
        let may = if sim.is_full { 0 } else { self.possible_len(&mut sim, at + bytes.len())? };
        let fits = may.saturating_sub(at).min(bytes.len());
        sim.file(self.inode)?.write(&bytes[..fits], at);
        if fits < bytes.len() {
            outcome = outcome.unless_failed().map(|_| Outcome::Fails(Errno::NOSPC))?;
        }
        outcome.result()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut sim = self.writable()?;
        let outcome = sim.count()?.unless_failed()?;
        self.extend(&mut sim, to_usize(len)?)?;
        outcome.result()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut sim = self.writable()?;
        let outcome = sim.count()?.unless_failed()?;
        let len = to_usize(len)?;
        self.extend(&mut sim, len)?;
        sim.file(self.inode)?.set_len(len);
        outcome.result()
    }

    fn drop_cached(&self, bytes: Range<u64>) {
        let clamp = |at| to_usize(at).unwrap_or(usize::MAX);
        if let Ok(mut sim) = self.alive()
            && sim.is_linux()
            && let Ok(file) = sim.file(self.inode)
        {
            file.drop_cached(clamp(bytes.start)..clamp(bytes.end));
        }
    }

    fn sync(&self) -> io::Result<()> {
        let mut sim = self.alive()?;
        deny_if(sim.windows.is_some() && !self.is_writable)?;
        sim.syncs += 1;
        let mut outcome = sim.count()?;
        if is_due(&mut sim.failing_sync) && outcome == Outcome::Done {
            outcome = Outcome::Fails(Errno::IO);
        }
        let sticks = sim.is_linux();
        let file = sim.file(self.inode)?;
        match outcome {
            Outcome::Cut => {}
            Outcome::Fails(Errno::ROFS) if !file.is_dirty() => outcome = Outcome::Done,
            Outcome::Fails(_) => file.lose_writeback(sticks),
            Outcome::Done => file.sync(),
        }
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if outcome != Outcome::Cut && file.report_error(&mut reported) && outcome == Outcome::Done {
            outcome = Outcome::Fails(Errno::IO);
        }
        outcome.result()
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.alive()?.file(self.inode)?.now.len() as u64)
    }
}
