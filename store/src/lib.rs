//! The disk log of netchan: append, read, seek, recover, retain.
//!
//! A program opens one [`Store`] per data directory, and in it one [`Log`] per channel. Calls block at most on the disk. Waiting for
//! anything else is a `poll_` function that takes a [`std::task::Waker`]. The store knows the format of batches, but neither connections
//! nor runtimes.
//!
//! | item | contents |
//! |---|---|
//! | [`Store`] | a data directory: its lock, its channels, its commit threads |
//! | [`Log`] | the log of one channel: appending, reading, looking keys up, waiting, retention |
//! | [`Cursors`] | saved positions of receivers |
//! | [`StateLog`] | keys and values that are stored beside the channels |
//! | [`verify`] | checks a data directory, also while a store has it open |
//! | [`repair`] | sets damage aside, keeps what is intact, and declares the rest lost |
//! | [`renew_ids`] | gives a copy of a data directory an identity of its own |
//! | [`channels_ahead`] | the channels whose times are ahead of the clock |
//! | [`channel_settings`] | a channel's settings, also while a store has it open |
//! | [`bucket`] | a second home for a data directory, in object storage |
//! | [`disk`] | the file system, real or simulated |
//!
//! The format on disk is described in spec/08-disk.md.
//!
//! ```
//! use std::sync::Arc;
//! use netchan_proto::{AsRecord, ChannelName, Offset};
//! use netchan_store::disk::SimDisk; // in a program: RealDisk::new("data")?
//! use netchan_store::{LogOptions, Store, StoreOptions, TailRead};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let store = Store::open(Arc::new(SimDisk::new(1)), StoreOptions::default())?;
//! let log = store.create_or_open(&ChannelName::new("my_log")?, &LogOptions::default())?;
//! assert_eq!(log.append(&"hello".as_record())?, Offset(0)); // queued
//! assert_eq!(log.sync()?, Offset(1)); // durable; poll_reached waits without blocking
//! assert!(matches!(log.read_tail(Offset(0)), TailRead::Batch(_, header) if header.record_count == 1));
//! store.close();
//! # Ok(())
//! # }
//! ```
#![deny(unsafe_code)]

pub mod bucket;
pub mod disk;
#[doc(hidden)]
pub mod files;
mod offline;
mod quarantine;

mod activity;
mod clock;
mod cluster_file;
mod counters;
mod cursor_entry;
mod cursors;
mod defaults;
mod error;
mod journal;
mod link;
mod log;
mod meta;
mod options;
mod os;
mod parallel;
mod pattern_entry;
mod reserve;
mod run_mark;
mod standby;
mod state_log;
mod store;
mod sync;
mod table_sizes;

pub use clock::{Clock, SystemClock};
pub use cluster_file::ClusterFile;
pub use cursors::{CursorError, Cursors, GroupState, StoredGroup};
pub use defaults::ChannelDefaults;
pub use error::{AppendError, KeyCheck, LogError, StoreError};
#[doc(hidden)]
pub use journal::is_foreign as has_foreign_journal;
#[doc(hidden)]
pub use log::Pass;
pub use log::{
    Appended, Batches, Buffer, BufferPool, ChangeCount, ChannelSettings, Claim, Lag, Log, Part, Resolved,
    RolledBack, TailRead, Watermark, check_limits,
};
pub use netchan_proto::{LogOptions, Retention, WhenFull};
pub use offline::renew::renew_ids;
pub use offline::repair::repair;
pub use offline::repair_log::{RepairReport, RepairStep, Unrepaired};
pub use offline::verify::verify;
pub use offline::verify_report::{Problem, VerifyProgress, VerifyReport};
pub use options::{Commit, MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES, StoreOptions};
pub use standby::{Standby, StandbyLock};
pub use state_log::StateLog;
pub use store::ahead::channels_ahead;
pub use store::settings::channel_settings;
pub use store::{ChannelUse, CreatedChannels, CreationTicket, EndWatcher, OpenSender, Store};
#[doc(hidden)]
pub use table_sizes::shrink_tables;
