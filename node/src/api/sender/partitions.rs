//! The senders into all partitions of a channel, and the choice among them.

use std::sync::atomic::{AtomicUsize, Ordering};

use netchan_proto::{AsRecord, ChannelName, Partitions};

use super::Sender;
use crate::error::{Error, ErrorKind};

/// A sender for each partition of a channel. A record's key determines its partition
/// ([`Partitions::of_key`]); records without a key go to the partitions in turn.
#[derive(Debug)]
pub struct PartitionSenders {
    name: ChannelName,
    count: Partitions,
    senders: Vec<Sender>,
    /// Records without a key so far, beginning anywhere.
    turn: AtomicUsize,
}

impl PartitionSenders {
    /// Takes one sender for each partition, in order. The first record without a key goes to partition
    /// `first`, modulo their number.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if the number of senders and partitions differs.
    pub fn new(
        name: ChannelName,
        count: Partitions,
        senders: Vec<Sender>,
        first: usize,
    ) -> Result<PartitionSenders, Error> {
        if senders.len() != usize::from(count.get()) {
            let text = format!("{} senders for {count} partitions", senders.len());
            return Err(Error::new(ErrorKind::Config, text).of(name));
        }
        Ok(PartitionSenders { name, count, senders, turn: AtomicUsize::new(first) })
    }

    pub(crate) fn refusing_bytes(&self) -> PartitionSenders {
        let senders = self.senders.iter().map(Sender::refusing_bytes).collect();
        PartitionSenders { name: self.name.clone(), count: self.count, senders, turn: AtomicUsize::new(0) }
    }

    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// The number of partitions.
    #[must_use]
    pub fn count(&self) -> Partitions {
        self.count
    }

    /// The sender for this record. Call it once for each record, since records without a key take turns.
    pub fn choose(&self, record: &impl AsRecord) -> &Sender {
        let chosen = match record.as_record().key {
            Some(key) => self.count.of_key(key).into(),
            None => self.turn.fetch_add(1, Ordering::Relaxed) % self.senders.len(),
        };
        &self.senders[chosen]
    }

    /// All senders, in the order of the partitions.
    #[must_use]
    pub fn all(&self) -> &[Sender] {
        &self.senders
    }

    /// The sender into one partition.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if there is no partition with this number.
    pub fn partition(&self, number: u16) -> Result<&Sender, Error> {
        self.senders.get(usize::from(number)).ok_or_else(|| {
            let text = format!("no partition {number}: the channel has {}, and the first is 0", self.count);
            Error::new(ErrorKind::Config, text).of(&self.name)
        })
    }
}
