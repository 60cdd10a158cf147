//! The members of a cluster, messages between them, and where a channel is.
//!
//! | name | comes from | meaning |
//! |---|---|---|
//! | [`Members`](crate::generic::Members) | `node.members()` | This is the handle of the cluster that the node has joined. |
//! | [`Member`] | `members.list()` | This is what one node tells the others about itself. |
//! | [`MemberEvent`] | `members.next_event()` | The cluster has changed. |
//! | [`MemberMessage`] | `members.recv()` | Another member has sent this message. |
//! | [`MemberInfo`] | `node.list_members(place)` | This is what the asked node knows of a member, with its [`MemberState`]. Asking needs no membership. |
//! | [`Holder`] | `record.holder()` | This is the [`NodeId`] and name of the node that a record came from. |
//! | [`Located`] | `node.locate(name)` | This says which node has a channel, and at which address. |

#[doc(inline)]
pub use netchan_node::api::prelude::{
    Holder, Located, Member, MemberEvent, MemberInfo, MemberMessage, MemberState, NodeId, Timing,
};
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::Members;
