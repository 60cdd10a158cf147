//! More ways to send: atomic appends, partitions, producers and pushes.
//!
//! A [`Sender`](netchan_node::Sender) takes anything that implements [`AsRecord`]: bytes, a string, a [`NewRecord`](crate::NewRecord) that
//! owns its key and headers, or a [`RecordRef`] that borrows them.
//!
//! | call | returns | which is ready when | and gives |
//! |---|---|---|---|
//! | `sender.send(record)` | [`SendFuture`] | the record is queued | a [`Sent`](netchan_node::Sent) |
//! | `sent.written()`, `sent.durable()` | [`AckFuture`] | the record survives a crash, or a power failure | |
//! | `sender.append(records)` | [`Append`](netchan_node::api::sender::Append) | all records are stored, or none is | [`Appended`], with their offsets |
//!
//! | name | meaning |
//! |---|---|
//! | [`ProducerId`] | The program chooses this id, so that records which it sends again count once. |
//! | [`Producer`] | The node reports this about such an id, so that a restarted program knows where to continue. |
//! | [`Note`] | The program stores these few bytes with its records, such as the position in its input. |
//! | [`Partitions`] | This is only the number of a channel's partitions. |
//! | [`PartitionedSender`](crate::generic::PartitionedSender) | This sender chooses a partition by each record's key. |

#[cfg(all(feature = "sink", any(feature = "tokio", feature = "smol")))]
#[doc(inline)]
pub use netchan_node::api::prelude::RecordSink;
#[doc(inline)]
pub use netchan_node::api::prelude::{
    AckFuture, Appended, AsRecord, Note, Partitions, Producer, ProducerId, RecordRef, SendFuture,
};
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::{Append, PartitionedBuilder, PartitionedSender, PushBuilder};
