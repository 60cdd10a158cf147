//! Durable channels between programs, without a broker.
//!
//! A program sends records into a channel, and other programs receive them, on the same machine or over a network. The
//! channel is a log on the sender's disk. Receivers read it from the start, an offset or a time, or wait for new records.
//! Sender and receiver need not run at the same time.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let data = dir.path();
//! use netchan::{Node, Start};
//!
//! // The sending program: its channels are in a directory, and it accepts connections.
//! let sending = Node::builder().data_dir(data).listen("127.0.0.1:0").start().await?;
//! let orders = sending.sender("orders").open().await?;
//! let sent = orders.send("one coffee").await?; // queued
//! sent.durable().await?; // on disk
//!
//! // The receiving program, on any machine.
//! let receiving = Node::builder().start().await?;
//! let address = sending.local_addr().ok_or("not listening")?;
//! let mut receiver = receiving.receiver(format!("{address}/orders")).from(Start::Earliest).open().await?;
//! let record = receiver.recv().await?.ok_or("sealed")?;
//! assert_eq!(record.payload, "one coffee");
//!
//! // Only sealing ends a channel.
//! orders.seal().await?;
//! assert!(receiver.recv().await?.is_none());
//! # Ok(()) }
//! ```
//!
//! | task | types |
//! |---|---|
//! | hold channels, listen, shut down | [`Node`], [`NodeBuilder`] |
//! | send, to this or another node | [`Sender`], [`Sent`], [`SenderBuilder`] |
//! | store records together, on a condition, or exactly once | [`Sender::append`], [`Append`] |
//! | receive, from this or another node | [`Receiver`], [`ReceiverBuilder`], [`Start`], [`Record`] |
//! | choose when a record is acknowledged | [`Durability`] |
//! | handle errors, and know whether to retry | [`Error`], [`ErrorKind`] |
//!
//! A record is *queued* when [`Sender::send`] is ready: its order is fixed. It is *written* when it survives a crash of the
//! process, and *durable* when it survives a power failure. The channel's [`Durability`] says when receivers see it: by
//! default, when it is durable.
//!
//! | feature | |
//! |---|---|
//! | `tokio` (default) | the items of this page, with `async` methods on tokio |
//! | `smol` | the module `smol`, the same on smol |
//! | `blocking` | the module `blocking`, the same on plain threads: each call blocks until it is done |
//! | `postcard` (default), `json`, `messagepack`, `cbor` | codecs of typed values, and serde for [`Position`] |
//! | `encryption` (default), `zstd`, `sink` | encrypted values; Zstandard; senders as sinks |
//! | `lan` (default) | finding the nodes of the local network |
//! | `bucket`, `bucket-google`, `bucket-azure` | the module `bucket`: a copy of the data directory in S3 or a folder; at Google; at Azure |
//!
//! One program can use several runtimes.
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(not(any(feature = "tokio", feature = "smol", feature = "blocking")))]
compile_error!(
    "netchan needs a runtime: enable its feature `tokio` (on by default), `smol`, or `blocking` for plain threads"
);

#[doc(hidden)]
pub use netchan_node::api::lane;
#[cfg(feature = "smol")]
pub use netchan_smol as smol;
#[cfg(feature = "blocking")]
pub use netchan_std as blocking;
#[cfg(feature = "bucket")]
pub use netchan_store_bucket as bucket;
#[cfg(feature = "tokio")]
pub use netchan_tokio::*;

/// The earlier name of the module `blocking`. It also has the standard library's items, so that paths such as
/// `std::time::Duration` mean the same after `use netchan::*`.
#[cfg(feature = "std")]
pub mod std {
    #[doc(no_inline)]
    pub use ::std::*;
    #[doc(no_inline)]
    pub use netchan_std::*;
}

/// Runs the examples of these pages as tests.
#[cfg(all(doctest, feature = "tokio", feature = "blocking"))]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../docs/library.md")]
#[doc = include_str!("../docs/workers.md")]
#[doc = include_str!("../docs/cluster.md")]
#[doc = include_str!("../docs/adapters.md")]
#[cfg_attr(feature = "bucket", doc = include_str!("../docs/bucket.md"))]
struct Pages;
