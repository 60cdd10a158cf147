//! What a node reports about itself, its readers, its cursors and its workers.
//!
//! | call | returns | about |
//! |---|---|---|
//! | `node.status(place)` | [`NodeStatus`] | the node, with its [`Counters`] |
//! | `node.readers(place)` | [`ReadersReply`], with a [`ReaderInfo`] for each | the receivers and publishers that are connected now |
//! | `node.cursors(place)` | a [`CursorInfo`] for each | the stored positions, whether or not a receiver is connected |
//! | `node.groups(place)` | a [`GroupInfo`] for each | the groups of workers |
//! | `node.queues(place)` | a [`QueueInfo`] for each | the jobs that are due or delayed, also before the first worker |
//!
//! A [`Counter`] names one number, and [`Counters`] has the values of all. A [`CursorKey`] is a channel's name together with a
//! [`CursorName`](crate::receiving::CursorName). The module [`channels`](crate::channels) has what a node reports about a channel.

#[doc(inline)]
pub use netchan_node::api::prelude::{
    BucketRole, BucketStatus, Counter, CounterKind, CounterUnit, Counters, CursorInfo, CursorKey, GroupInfo,
    NodeStatus, QueueInfo, ReaderInfo, ReaderKind, ReadersReply,
};
