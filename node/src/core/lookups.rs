//! Looks keys up in the channels of this node, for its own program and for peers.

use netchan_proto::ChannelName;
use netchan_proto::wire::{Lookup, LookupReply};
use netchan_store::{LogError, Store};

use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};

impl NodeCore {
    /// The answer, if it takes only microseconds. Handing a lookup to another thread would take longer than that.
    pub(crate) fn try_lookup(&self, asked: &Lookup) -> Option<LookupReply> {
        let store = self.served_store()?;
        let log =
            store.get_unexpired(&asked.name).or_else(|| store.get_unexpired(&partition_of(store, asked)?))?;
        store.note_use(log.name());
        log.try_lookup(asked)
    }

    /// The answer, or `None` if the call has to be repeated, as while an index is being built. Blocks.
    pub(crate) fn lookup(&self, asked: &Lookup) -> Result<Option<LookupReply>, Error> {
        let name =
            self.store().and_then(|store| partition_of(store, asked)).unwrap_or_else(|| asked.name.clone());
        let log = self.existing_log(&name)?;
        self.store().inspect(|store| store.note_use(&name));
        match log.lookup(asked) {
            // The node is out of service now, and the next attempt goes to wherever the channel is.
            Err(LogError::NotOwner) => Ok(None),
            Err(LogError::Damaged { from, to, .. }) if matches!(log.declared_loss(from), Ok(Some(_))) => {
                let what = format!(
                    "the answer is unknown, since the records from offset {from} to {} are lost. Write or delete the key again. To \
                     give up all values that are older than the loss, truncate the channel before offset {to}",
                    to.0.saturating_sub(1)
                );
                Err(Error::new(ErrorKind::Damaged, what).of(&name))
            }
            found => found.map_err(|error| Error::from(error).of(&name)),
        }
    }
}

/// The partition that has the key, if the lookup names a whole channel with partitions.
fn partition_of(store: &Store, asked: &Lookup) -> Option<ChannelName> {
    let count = store.partitions(&asked.name).filter(|_| asked.name.partition().is_none())?;
    asked.name.with_partition(count.of_key(asked.select.key()?)).ok()
}
