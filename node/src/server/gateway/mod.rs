//! Serves the node's logs to the HTTP connector without a connection. This is no public API.
//!
//! A receiver or a named producer within one program has both ends of a connection, and a pipe between them. That is too much memory for
//! each browser tab, and too much work for each request. Nothing here has a runtime: the caller finds a thread for the calls that block.

mod producer;
mod reader;

use netchan_proto::wire::{CursorInfo, CursorKey, Description};
use netchan_proto::{ChannelName, LogId, LogInfo, Offset, Position};
use netchan_store::{Log, Store};

pub use self::producer::{Checkpoint, LogProducer, NoteWrite, store_notes};
pub use self::reader::{DiskRead, LogReader, Next, Scanned};
use crate::core::node::NodeCore;
use crate::error::Error;
pub use crate::os::users::{PeerUsers, Stranger, refusal_of_stranger};

/// A node that served its own logs when this was made.
#[derive(Clone, Debug)]
pub struct Gateway(NodeCore);

impl Gateway {
    pub(crate) fn new(node: NodeCore) -> Option<Gateway> {
        Some(Gateway(node)).filter(|gateway| gateway.store().is_some())
    }

    fn store(&self) -> Option<&Store> {
        self.0.served_store().filter(|_| !self.0.is_stopping())
    }

    fn open_log(&self, name: &ChannelName, id: LogId) -> Option<Log> {
        self.store()?.get_unexpired(name).filter(|log| log.id() == id && log.poisoned().is_none())
    }

    /// The end of a log and whether it is sealed, if it is open and still the channel's.
    pub fn end(&self, name: &ChannelName, log: LogId) -> Option<(Offset, bool)> {
        let log = self.open_log(name, log)?;
        // In this order, a seal comes with the final end.
        let is_sealed = log.is_sealed();
        Some((log.visible(), is_sealed))
    }

    /// The state and the settings of a channel. Blocks.
    pub fn describe(&self, name: &ChannelName) -> Result<(LogInfo, Description), Error> {
        Ok((self.0.info(name)?, self.0.describe(name)?))
    }

    /// The position at an offset, if that log is open. Unlike opening a receiver, it is no use of the channel.
    pub fn position(&self, name: &ChannelName, log: LogId, offset: Offset) -> Option<Position> {
        let open = self.open_log(name, log)?;
        Some(Position { log, epoch: open.epoch_before(offset), offset })
    }

    /// A cursor with the position at which its receiver resumes. Unlike a listed one, that leads to a roll-back after a restore. Blocks.
    pub fn cursor(&self, key: &CursorKey) -> Option<CursorInfo> {
        self.store()?.cursors().get_for_receiver(key)
    }

    /// The ids of the readers that are workers, in order.
    pub fn workers(&self) -> Vec<u64> {
        self.0.stats().workers()
    }
}
