//! The netchan protocol without IO: data formats and connection state machines.
//!
//! Nothing in this crate reads a clock, opens a file, uses a socket, starts a thread or blocks. The caller passes in
//! the time, random seeds, and the bytes it has read; the state machines return the bytes to write and the events
//! to handle.
//!
//! Most programs want the crate `netchan`, which adds sockets, TLS and the log on disk. This one is for an event loop
//! of your own, another transport, or a system such as WebAssembly.
//!
//! # The loop
//!
//! A [`Connection`](conn::Connection) is one end of a byte stream. Its owner repeats four steps:
//!
//! | step | calls | rule |
//! |---|---|---|
//! | bytes in | [`read_buf`], [`received`], [`end_of_stream`] | Read only while it [`wants_read`]: unread bytes slow the peer down. |
//! | events | [`poll_event`] | Poll until `None`. An error ends the connection: write the rest, then close the socket. |
//! | bytes out | [`outbound`] | Any call may queue bytes. Advance the buffer by those that the socket took. |
//! | timers | [`deadline`], [`handle_timeout`] | Read first: waiting bytes prove that the peer is alive. |
//!
//! After a round that moved no byte, it waits for the socket or the deadline. An [`Instant`] counts nanoseconds on any clock
//! that never goes back.
//!
//! A server answers the events itself. A client leaves them to a [`Receiver`](client::Receiver), which resumes after a
//! lost connection, or to a [`Publisher`](client::Publisher), which resends. Their connection is in a
//! [`Reconnect`](client::Reconnect), which also has the timers.
//!
//! Here a receiver reads from a server with one record. The network is a function, and the clock a variable:
//!
//! ```
//! use bytes::{Buf, BufMut};
//! use netchan_proto::batch::{BatchBuilder, Stamp};
//! use netchan_proto::client::{Receiver, ReceiverEvent, Reconnect};
//! use netchan_proto::conn::{Connection, ConnectionConfig, Event};
//! use netchan_proto::*;
//!
//! /// Bytes out of one end, and bytes into the other. Returns their number.
//! fn transfer(from: &mut Connection, to: &mut Connection, now: Instant) -> usize {
//!     if !to.wants_read() {
//!         return 0;
//!     }
//!     let count = from.outbound().remaining();
//!     to.read_buf().put(from.outbound());
//!     to.received(count, now);
//!     count
//! }
//!
//! let config = |side, roles, nonce| ConnectionConfig {
//!     side,
//!     roles,
//!     nonce, // random in a real program, and new for each connection
//!     node: NodeId::NONE,
//!     token: None,
//!     grants: Default::default(),
//!     trusted: false,
//!     peer_timeout: limits::PEER_TIMEOUT,
//! };
//! let mut now = Instant(0);
//! let mut server = Connection::new(config(Side::Listener, Roles::SENDS, [1; 16]), now);
//! let mut receiver = Receiver::new("greetings".parse()?, Start::Earliest);
//! let mut reconnect = Reconnect::new(7);
//! reconnect.on_connected(config(Side::Dialler, Roles::RECEIVES, [2; 16]), now);
//!
//! // The server's log, and its description for receivers.
//! let (log, epoch, clock, first) = (LogId([3; 16]), Epoch(1), Timestamp(1), Offset::ZERO);
//! let mut batch = BatchBuilder::new(first, None);
//! batch.push(clock, &"hello".as_record());
//! let (_, batch) = batch.finish(Stamp { seed: &log.0, epoch, durable_offset: first, previous_crc: 0 });
//! let opened = wire::Opened {
//!     log, epoch, clock, first, start: first, next: Offset(1),
//!     durability: Durability::Sync, sealed: false, content: None, partitions: None,
//! };
//!
//! let mut payloads = Vec::new();
//! loop {
//!     // Events. The handshake needs no help.
//!     while let Some(event) = server.poll_event(now)? {
//!         if let Event::OpenRequest(stream, _) = event {
//!             server.opened(stream, &opened);
//!             server.data(stream, batch.clone()); // at most `server.room(stream)` bytes
//!         }
//!     }
//!     while let Some(event) = receiver.poll(&mut reconnect, now)? {
//!         if let ReceiverEvent::Record(record) = event {
//!             payloads.push(record.payload);
//!         }
//!     }
//!     // Bytes.
//!     let client = reconnect.connection().ok_or("not connected")?;
//!     if transfer(client, &mut server, now) + transfer(&mut server, client, now) == 0 {
//!         break;
//!     }
//! }
//! assert_eq!(payloads, ["hello"]);
//!
//! // Timers. The server falls silent: the client pings it, gives it up, and backs off.
//! while !reconnect.wants_connect(now) {
//!     now = reconnect.deadline().ok_or("no deadline")?;
//!     reconnect.handle_timeout(now);
//! }
//! assert!(matches!(receiver.poll(&mut reconnect, now)?, Some(ReceiverEvent::Interrupted(_))));
//! // The next connection resumes here.
//! assert_eq!(receiver.position(), Some(Position { log, epoch, offset: Offset(1) }));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The crate's examples `receiver`, `publisher` and `server` run the loop on a `TcpStream`. Beyond loopback a node expects
//! a [`Token`] and TLS. TLS stands between the socket and the connection, which learns of it by [`set_transport`].
//!
//! [`read_buf`]: conn::Connection::read_buf
//! [`received`]: conn::Connection::received
//! [`end_of_stream`]: conn::Connection::end_of_stream
//! [`wants_read`]: conn::Connection::wants_read
//! [`poll_event`]: conn::Connection::poll_event
//! [`outbound`]: conn::Connection::outbound
//! [`deadline`]: conn::Connection::deadline
//! [`handle_timeout`]: conn::Connection::handle_timeout
//! [`set_transport`]: conn::Connection::set_transport
//!
//! # Modules
//!
//! A module uses only modules above it in this table:
//!
//! | module | contents |
//! |---|---|
//! | [`limits`] | every size, count and timeout that a peer or a disk can reach |
//! | [`error_code`] | error codes that peers send each other |
//! | [`types`] | offsets, timestamps, epochs, ids, channel names, positions |
//! | [`partition`] | partition counts, and the partition of a key |
//! | [`keys`] | what a channel does with the keys of its records |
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
//! | [`client`] | a receiver that resumes, a publisher that resends, and their reconnecting |
//! | [`members`] | the nodes of a cluster, messages between them, and which has a channel |
//! | [`groups`] | workers that share the records of a channel |
//! | [`bucket`] | a data directory in object storage |
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::cast_possible_truncation))]

pub mod batch;
pub mod bucket;
pub mod client;
pub mod conn;
#[doc(hidden)]
pub mod copy;
pub mod crc;
pub mod cursor;
pub mod error_code;
pub mod filter;
pub mod groups;
mod holder;
pub mod keys;
pub mod limits;
pub mod members;
pub mod partition;
pub mod pattern;
pub mod permissions;
#[doc(hidden)]
pub mod retirement;
pub mod rfc3339;
pub mod rights;
pub mod rules;
#[cfg(feature = "serde")]
mod serde;
pub mod settings;
pub mod subscription;
#[doc(hidden)]
pub mod token_file;
pub mod types;
pub mod wire;

pub use batch::compression::Compression;
pub use batch::digest::Digest;
pub use batch::record::{AsRecord, NewRecord, Record, RecordRef};
pub use batch::{BorrowedRecord, RecordBatch};
pub use conn::auth::{Side, Token};
pub use cursor::{CursorName, Positions};
pub use error_code::ErrorCode;
pub use filter::{Filter, FilterError};
pub use holder::Holder;
pub use keys::Keys;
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
