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
//! let receiver = receiving.receiver(format!("{address}/orders"));
//! let mut receiver = receiver.from(Start::Earliest).open().await?;
//! let record = receiver.recv().await?.ok_or("sealed")?;
//! assert_eq!(record.payload, "one coffee");
//!
//! // Only sealing ends a channel.
//! orders.seal().await?;
//! assert!(receiver.recv().await?.is_none());
//! # Ok(()) }
//! ```
//!
//! # Handles
//!
//! Everything begins at a node. Its methods return builders, and `open` turns a builder into a handle. The page of each has an example.
//!
//! | task | begin with | builder | handles |
//! |---|---|---|---|
//! | hold channels, listen, shut down | `Node::builder()` | [`NodeBuilder`](generic::NodeBuilder) | [`Node`](generic::Node) |
//! | send, to this or another node | `node.sender(name)` | [`SenderBuilder`](generic::SenderBuilder) | [`Sender`](netchan_node::Sender), [`Sent`](netchan_node::Sent) |
//! | store all records or none | `sender.append(records)` | | [`Append`](netchan_node::api::sender::Append) |
//! | receive one channel | `node.receiver(name)` | [`ReceiverBuilder`](generic::ReceiverBuilder) | [`Receiver`](generic::Receiver) |
//! | receive by pattern, or from all nodes | `node.receiver_of(pattern)` | [`PatternBuilder`](generic::PatternBuilder) | [`PatternReceiver`](generic::PatternReceiver) |
//! | send into partitions by key | `.partitions(count)` | [`PartitionedBuilder`](generic::PartitionedBuilder) | [`PartitionedSender`](generic::PartitionedSender) |
//! | look a key up | `node.lookup(name)` | [`LookupBuilder`](generic::LookupBuilder) | [`Lookup`](generic::Lookup) |
//! | read a channel as a map | `node.receiver(name).open_map()` | | [`MapReader`](generic::MapReader) |
//! | share records among workers | `node.worker(name)` | [`WorkerBuilder`](generic::WorkerBuilder) | [`Worker`](generic::Worker), [`Job`](generic::Job), [`Stopper`](workers::Stopper) |
//! | wait for a worker's result | `sender.call(job)` | | [`Call`](netchan_node::api::sender::Call) |
//! | use typed values instead of bytes | `.typed::<T>()` | [`TypedBuilder`](typed::TypedBuilder) | [`Typed`](typed::Typed), [`TypedJob`](typed::TypedJob) |
//! | copy channels to a hub | `node.push(pattern, to)` | [`PushBuilder`](generic::PushBuilder) | |
//! | find a channel by its name alone | `.join(nodes)` or `.find_through(nodes)`, then any handle, or `node.locate(name)` | | [`Located`](cluster::Located) |
//! | list and message a cluster's nodes | `node.members()` | | [`Members`](generic::Members) |
//!
//! A sender takes bytes, or a [`NewRecord`] with a key and headers. A receiver begins at a [`Start`], returns each [`Record`], and has a
//! [`Position`] from which a later run can resume. Every [`Error`] has an [`ErrorKind`], and says whether to retry.
//!
//! This page lists the types that most programs need. The [modules](#modules) have the others by topic, and tell similar names apart.
//! Every name can also be imported from the root: `netchan::Worker` is `netchan::workers::Worker`.
//!
//! # Runtimes and `Rt::Output`
//!
//! Most handles are written once for all runtimes, in the module [`generic`], where the parameter `Rt` stands for the runtime. Programs
//! use the aliases that fill it in. A method that has to wait returns `Rt::Output<T>`, which these pages also write as
//! `<Rt as Runtime>::Output<T>`:
//!
//! | import | runtime | `Rt::Output<T>` | call |
//! |---|---|---|---|
//! | `netchan::Node` | tokio | a future of `T` | `node.info("orders").await?` |
//! | `netchan::smol::Node` | smol | a future of `T` | `node.info("orders").await?` |
//! | `netchan::blocking::Node` | plain threads | `T` itself | `node.info("orders")?` |
//!
//! So read `fn open(self) -> Rt::Output<Result<Rt::Sender, Error>>` as `async fn open(self) -> Result<Sender, Error>`. These futures
//! are `Send` and borrow nothing, so they can be spawned. One program can use several runtimes. The handles in the modules by topic are
//! those for tokio, while `smol` and `blocking` each have all names side by side.
//!
//! # Durability
//!
//! A record is *queued* when [`Sender::send`](netchan_node::Sender::send) is ready: its order is fixed. It is *written* when it survives a crash of the
//! process, and *durable* when it survives a power failure. The channel's [`Durability`] says when receivers see it: by
//! default, when it is durable.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `tokio` (default) | the handles of this page and its modules by topic, with `async` methods on tokio |
//! | `smol` | the module `smol`, the same on smol |
//! | `blocking` | the module `blocking`, the same on plain threads: each call blocks until it is done |
//! | `postcard` (default), `json`, `messagepack`, `cbor` | codecs of typed values, and serde for [`Position`] |
//! | `encryption` (default), `zstd`, `sink` | encrypted values; Zstandard; senders as sinks, `RecordSink` and `ValueSink` |
//! | `lan` (default) | finding the nodes of the local network |
//! | `bucket`, `bucket-google`, `bucket-azure` | the module `bucket`: a copy of the data directory in S3 or a folder; at Google; at Azure |
#![forbid(unsafe_code)]
#![allow(rustdoc::redundant_explicit_links, reason = "without tokio, the short names are not in scope")]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(not(any(feature = "tokio", feature = "smol", feature = "blocking")))]
compile_error!(
    "netchan needs a runtime: enable its feature `tokio` (on by default), `smol`, or `blocking` for plain threads"
);

// `use netchan::*` imports these names, and they would hide crates. So none may be that of a well-known crate, such as `time` or `config`.
pub mod admin;
pub mod channels;
pub mod cluster;
pub mod errors;
pub mod filters;
pub mod keys;
pub mod nodes;
pub mod patterns;
pub mod receiving;
pub mod sending;
pub mod typed;
pub mod workers;

#[doc(inline)]
pub use netchan_node::api::prelude::{
    Durability, Error, ErrorKind, NewRecord, Offset, Position, Record, Start,
};
#[doc(hidden)]
pub use netchan_node::api::{files, gateway, lane};
#[cfg(feature = "smol")]
pub use netchan_smol as smol;
#[cfg(feature = "blocking")]
pub use netchan_std as blocking;
#[cfg(feature = "bucket")]
pub use netchan_store_bucket as bucket;
// The other names have their pages in the modules, which `.ci/house` checks.
#[cfg(feature = "tokio")]
#[doc(hidden)]
pub use netchan_tokio::*;
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::{Node, NodeBuilder, Receiver, ReceiverBuilder, Sender, SenderBuilder, Sent};

/// The handles for any runtime `Rt`, with their descriptions and examples.
///
/// Programs use the aliases for their runtime: `netchan::Node` is `generic::Node<Tokio>`. The [front page](crate#runtimes-and-rtoutput)
/// explains how to read the signatures.
// Rustdoc shows the methods of an alias, and finds them in a search, only if this crate has a page for its type.
pub mod generic {
    #[doc(inline)]
    pub use netchan_node::api::{
        Job, Lookup, LookupBuilder, MapReader, Members, Node, NodeBuilder, PartitionedBuilder,
        PartitionedSender, PatternBuilder, PatternReceiver, PushBuilder, Receiver, ReceiverBuilder,
        SenderBuilder, Worker, WorkerBuilder,
    };
}

/// Runs the examples of these pages as tests.
#[cfg(all(doctest, feature = "tokio", feature = "blocking"))]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../docs/library.md")]
#[doc = include_str!("../docs/workers.md")]
#[doc = include_str!("../docs/many-channels.md")]
#[doc = include_str!("../docs/keys.md")]
#[doc = include_str!("../docs/collecting.md")]
#[cfg_attr(feature = "bucket", doc = include_str!("../docs/bucket.md"))]
struct Pages;
