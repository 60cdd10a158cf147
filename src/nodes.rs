//! The settings of a node: access, limits, storage and connections.
//!
//! Most of them go to a [`NodeBuilder`](crate::generic::NodeBuilder). Each [channel](crate::channels) has settings of its own.
//!
//! | name | says |
//! |---|---|
//! | [`Permissions`] | which actions are allowed, such as reading |
//! | [`Rights`] | which permissions one token has, on all channels and by pattern |
//! | [`Tokens`] | which tokens a node accepts, each with its rights |
//! | [`Limits`] | how much all peers together may use |
//! | [`StoreOptions`] | how the data directory is used; its [`Commit`] chooses the threads that write, and has nothing to do with cursors |
//! | [`BucketOptions`] | which bucket has a copy of the data directory; its [`BucketMode`] says whether "durable" waits for that copy |
//! | [`BucketStatus`](crate::admin::BucketStatus) | how far that copy is now |
//! | [`Remote`] | at which address another node is |
//! | [`Side`] | whether this program has dialled or accepted a byte stream that it hands to a node |

#[doc(inline)]
pub use netchan_node::api::prelude::{
    BucketMode, BucketOptions, Clock, Commit, Limits, Permissions, Remote, Rights, ShutdownReport, Side,
    StoreOptions, SystemClock, TlsMode, Tokens,
};
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::{ByteStream, Tokio};
