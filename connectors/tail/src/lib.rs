#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod disk;
mod event;
mod follower;
mod fs;
mod ledger;
mod log;
mod mark;
mod options;
mod plan;
mod step;

// Hidden items serve netchan's own crates, and may change in any release.
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod names;
#[doc(hidden)]
pub mod once;

pub use self::event::{Error, ErrorKind, Event, EventKind, Reason};
pub use self::follower::{Follower, LogStatus};
pub use self::options::{Identity, Options};
pub use self::step::{Begin, Checkpoint, Records, Step};

#[cfg(test)]
mod tests;
