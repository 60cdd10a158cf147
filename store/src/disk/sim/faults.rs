//! Failures while the power is on: which operation fails, how, and what part of it takes effect.

use std::io;

use super::{Sim, off};
use crate::os::Errno;

/// How an operation of a [`SimDisk`](super::SimDisk) fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// EIO. A write has written its first half. The pages that a sync should have written are lost and count as clean, so the next sync
    /// succeeds.
    Io,
    /// ENOSPC, even if there is space. Otherwise as [`Fault::Io`].
    NoSpace,
    /// The file system becomes read-only: this operation and all later ones fail with EROFS, until
    /// [`SimDisk::set_read_only`](super::SimDisk::set_read_only) ends that. Dirty pages are lost at the next sync.
    ReadOnly,
    /// Before the operation, the system tried to write back the dirty pages of all files, and failed: they count as clean. The operation
    /// fails only if it is a sync of such a file.
    Writeback,
}

/// The outcome of an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The power is cut right after it.
    Cut,
    /// It fails with this error, half done.
    Fails(Errno),
}

impl Outcome {
    /// The result that the caller gets.
    pub(super) fn result(self) -> io::Result<()> {
        match self {
            Outcome::Done => Ok(()),
            Outcome::Cut => Err(off()),
            Outcome::Fails(error) => Err(error.into()),
        }
    }

    /// For operations that are never half done: returns a failure before anything is changed.
    pub(super) fn unless_failed(self) -> io::Result<Outcome> {
        if let Outcome::Fails(error) = self { Err(error.into()) } else { Ok(self) }
    }
}

impl Sim {
    /// Counts an operation that changes the disk, and decides its outcome.
    pub(super) fn count(&mut self) -> io::Result<Outcome> {
        if !self.is_on {
            return Err(off());
        }
        self.operations += 1;
        if self.cut_at.is_some_and(|at| self.operations >= at) {
            self.is_on = false;
            return Ok(Outcome::Cut);
        }
        let due = self.fault.take_if(|(at, _)| self.operations >= *at);
        let outcome = match due.map(|(_, fault)| fault) {
            Some(Fault::Io) => Outcome::Fails(Errno::IO),
            Some(Fault::NoSpace) => Outcome::Fails(Errno::NOSPC),
            Some(Fault::ReadOnly) => {
                self.is_read_only = true;
                Outcome::Done
            }
            Some(Fault::Writeback) => {
                self.lose_writeback();
                Outcome::Done
            }
            None => Outcome::Done,
        };
        if self.is_read_only { Ok(Outcome::Fails(Errno::ROFS)) } else { Ok(outcome) }
    }
}

/// Counts down to a fault. Says whether it is due.
pub(super) fn is_due(fault: &mut Option<u64>) -> bool {
    match fault {
        Some(1) => {
            *fault = None;
            true
        }
        Some(left) => {
            *left = left.saturating_sub(1).max(1);
            false
        }
        None => false,
    }
}
