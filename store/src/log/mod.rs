//! The log of one channel. It knows the disk, and neither other channels nor the data directory.
//!
//! Each row imports only from itself and the rows above it:
//!
//! | files | contents |
//! |---|---|
//! | `results`, `buffers` | what calls take and return; memory for reads |
//! | `log_clock` | the times of records, also when the clock is set back |
//! | `scan`, `epochs`, `producers`, `index`, `segment`, `torn_tail`, `uncertain`, `closed` | a segment's file: its head, its batches, and where they begin |
//! | `cache`, `open_files`, `deadlines`, `rounds`, `committer`, `pins` | shared by the logs of a store: which to evict, which to commit, what cursors pin |
//! | `claims` | which publisher may append as a producer |
//! | `waiters`, `queue`, `tail` | wakers; batches before and after their commit |
//! | `segment_size`, `size_limits` | how large segments may grow; which limits of a log's size it can have together |
//! | `state`, `writer` | the two halves of a log, each under its own lock |
//! | `handle` | [`Log`], and the data behind it |
//! | `append`, `poll`, `read`, `seek`, `lag`, `info` | what senders and readers call |
//! | `gate`, `retention` | whether records are still needed; which segments to delete, and their removal |
//! | `keys` | the index of keys, and the cleaning of old records; the rows above it only hold its state and tell it of changes |
//! | `commit`, `round`, `active`, `space`, `timers`, `uploads` | what the committing thread calls |
//! | `settings`, `truncate`, `sealed`, `lifecycle`, `idle`, `recover` | changes, closes and opens a log |
//!
//! Locks are taken in the order writer, state. No waker is called while the state's lock is held.

mod active;
mod append;
mod buffers;
pub(crate) mod cache;
pub(crate) mod claims;
mod closed;
mod commit;
pub(crate) mod committer;
mod deadlines;
pub(crate) mod epochs;
pub(crate) mod gate;
mod handle;
mod idle;
pub(crate) mod index;
mod info;
mod keys;
mod lag;
mod lifecycle;
mod log_clock;
#[cfg(all(test, loom))]
mod models;
pub(crate) mod open_files;
pub(crate) mod pins;
mod poll;
pub(crate) mod producers;
mod queue;
mod read;
mod recover;
mod results;
mod retention;
mod round;
mod rounds;
pub(crate) mod scan;
mod sealed;
mod seek;
pub(crate) mod segment;
mod segment_size;
mod settings;
pub(crate) mod size_limits;
mod space;
mod state;
mod tail;
mod timers;
pub(crate) mod torn_tail;
mod truncate;
mod uncertain;
mod uploads;
mod waiters;
mod writer;

pub use buffers::{Buffer, BufferPool};
pub(crate) use closed::{CloseNote, info_without_opening, sealed_digest};
pub(crate) use handle::Env;
pub use handle::Log;
pub(crate) use idle::IdleLog;
pub use keys::Pass;
pub use lag::Lag;
pub(crate) use log_clock::{Reading, time_ahead};
pub(crate) use recover::{Past, open};
pub use results::{Appended, Batches, ChangeCount, Claim, Part, Resolved, RolledBack, TailRead, Watermark};
pub use settings::ChannelSettings;
pub use size_limits::check as check_limits;
