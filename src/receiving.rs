//! Batches of records, positions, and the events of a connection.
//!
//! # Records
//!
//! | name | holds | comes from |
//! |---|---|---|
//! | [`Record`](crate::Record) | one record | a [`Receiver`](crate::generic::Receiver) |
//! | [`Received`](crate::patterns::Received) | one record and its channel | a receiver by [pattern](crate::patterns) |
//! | [`RecordBatch`] | several records of one channel, in the buffer that they were read into | `recv_borrowed` of either receiver |
//! | [`BorrowedRecord`] | a view of one record | a batch, through its iterator [`BorrowedRecords`] |
//!
//! # Positions
//!
//! | name | says | use it to |
//! |---|---|---|
//! | [`Offset`](crate::Offset) | which record of a channel is meant | count or name records |
//! | [`Position`](crate::Position) | the offset, with the id and [`Epoch`] of the log | resume one channel, and notice if its log was replaced |
//! | [`Positions`] | where one cursor is, in up to 64 logs without their names | read a [`CursorInfo`](crate::admin::CursorInfo) |
//! | [`ChannelPositions`](crate::patterns::ChannelPositions) | where a receiver by pattern is, in any number of named channels | resume that receiver |
//! | [`CursorName`] | under which name the node stores a position | resume without storing anything yourself |
//! | [`Start`](crate::Start) | where a receiver begins: at an end, an offset, a [`Timestamp`] or a position | open a receiver, or seek |
//!
//! An [`Event`] tells what happens beside the records, such as a lost connection. Senders and workers have events too.

#[doc(inline)]
pub use netchan_node::api::prelude::{
    BorrowedRecord, BorrowedRecords, CursorName, Epoch, Event, GapReason, Headers, Positions, RecordBatch,
    Timestamp,
};
