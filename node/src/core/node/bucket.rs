//! A node's role in its bucket: whether it may serve its channels, and what it reports.

use std::sync::Arc;

use netchan_proto::wire::Counter;
use netchan_store::Store;
use netchan_store::bucket::{BucketMode, BucketRole, BucketStatus, Replica};

use super::NodeCore;

impl NodeCore {
    /// Ties a new node to the replica of its data directory.
    pub(crate) fn with_replica(self, replica: Arc<Replica>) -> NodeCore {
        let _ = self.0.replica.set((replica.status().mode, replica));
        self
    }

    pub(crate) fn replica(&self) -> Option<&Arc<Replica>> {
        self.0.replica.get().map(|(_, replica)| replica)
    }

    /// True if this program has locked the data directory, if only to follow.
    pub(crate) fn has_directory(&self) -> bool {
        self.store().is_some() || self.replica().is_some()
    }

    /// The store, unless the node is [out of service](Self::out_of_service).
    pub(crate) fn served_store(&self) -> Option<&Store> {
        self.store().filter(|_| self.out_of_service().is_none())
    }

    /// The reason why the node serves no channels now, although it has a bucket. The text is for its clients.
    pub(crate) fn out_of_service(&self) -> Option<&'static str> {
        let (mode, replica) = self.0.replica.get()?;
        let is_open = self.store().is_some();
        if is_open && *mode == BucketMode::Backup {
            return None;
        }
        Some(match replica.role() {
            BucketRole::Owner if is_open => return None,
            BucketRole::Starting | BucketRole::Owner => "this node is catching up with its bucket; try again",
            BucketRole::Follower | BucketRole::Replaced => {
                "this node is a follower: the owner of its bucket serves the channels"
            }
            BucketRole::CutOff => "this node is cut off from its bucket; another one may take over",
            _ => "this node has stopped using its bucket; another one may take over",
        })
    }

    /// Returns true if another node may have taken over, although this one has not been told. Its open streams may go on, since their
    /// clients have seen nothing newer. A new client may come from the other node, and would take the old state for a roll-back.
    pub(crate) fn may_be_replaced(&self) -> bool {
        self.0.replica.get().is_some_and(|(_, replica)| !replica.is_sole_owner())
    }

    /// The state of the replica. An owner counts as starting until its store is open.
    pub(crate) fn bucket_status(&self) -> Option<BucketStatus> {
        let mut status = self.replica()?.status();
        if status.role == BucketRole::Owner && self.store().is_none() {
            status.role = BucketRole::Starting;
        }
        Some(status)
    }
}

pub(super) fn counters(status: BucketStatus) -> [(Counter, u64); 13] {
    [
        (Counter::BUCKET_OWNER, (status.role == BucketRole::Owner).into()),
        (Counter::BUCKET_FOLLOWER, (status.role == BucketRole::Follower).into()),
        (Counter::BUCKET_ERROR, status.error.is_some().into()),
        (Counter::BUCKET_LAG, u64::try_from(status.lag.as_nanos()).unwrap_or(u64::MAX)),
        (Counter::BUCKET_LAG_BYTES, status.lag_bytes),
        (Counter::BUCKET_ENTRY, status.entry),
        (Counter::BUCKET_LOCAL, status.local_bytes),
        (Counter::BUCKET_EVICTED, status.evicted_bytes),
        (Counter::BUCKET_UPLOADED, status.uploaded_bytes),
        (Counter::BUCKET_FETCHED, status.fetched_bytes),
        (Counter::BUCKET_JOURNAL_PUTS, status.journal_puts),
        (Counter::BUCKET_REQUESTS, status.requests),
        (Counter::BUCKET_FAILURES, status.failed_requests),
    ]
}
