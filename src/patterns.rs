//! Receiving from all channels whose names match a pattern, on one node or in a whole cluster.
//!
//! `node.receiver_of("logs/**")` returns a [`PatternBuilder`](crate::generic::PatternBuilder), which opens a
//! [`PatternReceiver`](crate::generic::PatternReceiver). A pattern selects channels, while a [filter](crate::filters) selects records.
//!
//! | name | meaning |
//! |---|---|
//! | [`Pattern`] | This is a checked pattern without an address. [`parse_pattern`] also accepts one with an address. |
//! | [`Matcher`] | This is a compiled pattern, for matching many names. |
//! | [`Received`] | This is a [`Record`](crate::Record) with the name of its channel. |
//! | [`ChannelPositions`] | This has a [`Position`](crate::Position) for each channel, and a later run resumes from it. [`Positions`](crate::receiving::Positions) has no names, and belongs to one cursor. |

#[doc(inline)]
pub use netchan_node::api::prelude::{
    ChannelPositions, MERGE_WINDOW, Matcher, Pattern, Received, parse_pattern,
};
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::{PatternBuilder, PatternReceiver};
