//! The netchan protocol without IO: data formats and connection state machines.
//!
//! Nothing in this crate reads a clock, opens a file, uses a socket, starts a thread or blocks. The caller passes in
//! the time, random seeds, and the bytes it has read; the state machines return the bytes to write and the events
//! to handle.
//!
//! A module uses only modules above it in this table:
//!
//! | module | contents |
//! |---|---|
//! | [`limits`] | every size, count and timeout that a peer or a disk can reach |
//! | [`error_code`] | error codes that peers send each other |
//! | [`types`] | offsets, timestamps, epochs, ids, channel names, positions |
//! | [`partition`] | partition counts, and the partition of a key |
//! | [`permissions`] | what the holder of a token may do |
//! | [`crc`] | CRC-32C |
//! | [`pattern`] | patterns that select channels by name |
//! | [`rights`] | permissions by channel |
//! | [`cursor`] | cursor names and sets of positions |
//! | [`rfc3339`] | times as text |
//! | [`batch`] | records, and the batches that store and send them: encoding, compression, digest |
//! | [`settings`] | a channel's settings: durability, retention, compression |
//! | [`filter`] | filter expressions, and how they apply to batches |
//! | [`wire`] | the frames of the protocol, encoded and decoded |
//! | [`conn`] | the state machine of one connection, for both roles |
//! | [`subscription`] | a receiver's state that outlives its connections |
//! | [`members`] | the nodes of a cluster, messages between them, and which has a channel |
//! | [`groups`] | workers that share the records of a channel |
//! | [`bucket`] | a data directory in object storage |
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::cast_possible_truncation))]

pub mod batch;
pub mod bucket;
pub mod conn;
pub mod crc;
pub mod cursor;
mod deprecated;
pub mod error_code;
pub mod filter;
pub mod groups;
mod holder;
pub mod limits;
pub mod members;
pub mod partition;
pub mod pattern;
pub mod permissions;
pub mod rfc3339;
pub mod rights;
#[cfg(feature = "serde")]
mod serde;
pub mod settings;
pub mod subscription;
pub mod types;
pub mod wire;

pub use batch::compression::Compression;
pub use batch::digest::Digest;
pub use batch::record::{AsRecord, NewRecord, Record, RecordRef};
pub use conn::auth::{Side, Token};
pub use cursor::{CursorName, Positions};
#[doc(hidden)]
pub use deprecated::*;
pub use error_code::ErrorCode;
pub use filter::{Filter, FilterError};
pub use holder::Holder;
pub use partition::Partitions;
pub use pattern::{InvalidPattern, Matcher, Pattern};
pub use permissions::Permissions;
pub use rights::Rights;
pub use settings::{LogOptions, Retention, Settings, WhenFull};
pub use types::{
    ChannelName, Content, Durability, Epoch, Instant, LogId, NodeId, Offset, Position, ProducerId, SessionId,
    Timestamp,
};
pub use wire::{LogInfo, Roles, Start};
