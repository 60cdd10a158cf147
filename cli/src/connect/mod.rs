//! Connections to the node that has a channel: time limits, `--via` commands, and channels with partitions.

pub(crate) mod existing;
pub(crate) mod holder;
pub(crate) mod members;
pub(crate) mod partitions;
pub(crate) mod selection;
pub(crate) mod timeout;
pub(crate) mod via;
