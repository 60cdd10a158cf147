//! The names, settings and details of channels.
//!
//! | name | identifies |
//! |---|---|
//! | [`ChannelName`] | a channel within its node, such as `orders` |
//! | [`Target`] | a channel anywhere: its name, and the address of its node if that is another one |
//! | [`LogId`] | the log behind a name; a channel that is deleted and created again has another one |
//!
//! | name | holds | used by |
//! |---|---|---|
//! | [`Settings`] | some settings; the others stay as they are | `node.create` and `node.change` |
//! | [`LogOptions`] | all settings, among them the [`Retention`] | `NodeBuilder::created`, for new channels |
//! | [`Description`] | the settings that a channel has, and its [`Content`] | `node.settings` |
//! | [`LogInfo`] | how far a channel is, and how large | `node.info` and `node.channels` |

#[doc(inline)]
pub use netchan_node::api::prelude::{
    Before, ChannelName, Compression, Content, Description, Digest, LogId, LogInfo, LogOptions, Retention,
    Settings, Target, WhenFull,
};
