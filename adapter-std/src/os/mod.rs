//! The system calls. `tests/models.rs` replaces those that `wait` uses with loom's versions.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub(crate) use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
pub(crate) use std::thread::{self, Thread};

pub(crate) use rustix::event::{PollFd, PollFlags, Timespec, poll};

#[cfg(unix)]
pub(crate) use self::unix::*;
#[cfg(windows)]
pub(crate) use self::windows::*;
