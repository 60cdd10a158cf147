//! The state of a node at one time: its counters, channels, readers, publishers, cursors and groups of workers.

use std::time::Duration;

use netchan::{BucketStatus, CursorInfo, Error, LogInfo, NodeStatus, QueueInfo, ReaderInfo};

#[derive(Clone, Debug)]
pub(crate) struct Sample {
    /// When the sample was taken, in monotonic time of this machine.
    pub(crate) taken: Duration,
    pub(crate) node: NodeStatus,
    pub(crate) bucket: Option<BucketStatus>,
    /// Sorted by name.
    pub(crate) channels: Vec<LogInfo>,
    /// The error of the first channel that cannot be opened.
    pub(crate) unreadable: Option<Error>,
    /// In the order in which they connected.
    pub(crate) peers: Vec<ReaderInfo>,
    /// Sorted by channel and name.
    pub(crate) groups: Vec<QueueInfo>,
    /// Without those of groups.
    pub(crate) cursors: Vec<CursorInfo>,
}
