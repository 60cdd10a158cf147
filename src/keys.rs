//! State by key: the newest record of a key, its history, and appends that depend on it.
//!
//! | to | use |
//! |---|---|
//! | give a channel an index, or have it keep only the newest record of each key | [`Keys`], in the channel's [`Settings`](crate::channels::Settings::keys) |
//! | find the [`Newest`] record of a key, or its [`History`] | a [`Lookup`](crate::generic::Lookup), made by `node.lookup(name)` |
//! | keep all keys and their values in memory, by applying each [`MapChange`] | a [`MapReader`](crate::generic::MapReader), made by `node.receiver(name).open_map()` |
//! | append only if those keys are unchanged | [`Append::if_keys_unchanged`](netchan_node::api::sender::Append::if_keys_unchanged) |
//! | delete a key | [`Sender::delete_key`](netchan_node::Sender::delete_key), or [`NewRecord::deletion`](crate::NewRecord::deletion) among other records |

#[doc(inline)]
pub use netchan_node::api::prelude::{History, Keys, MapChange, Newest};
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::{Lookup, LookupBuilder, MapReader};
