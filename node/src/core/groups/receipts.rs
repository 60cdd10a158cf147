//! The results that callers were sent and have not confirmed. Their workers' streams keep them meanwhile.

use std::collections::BTreeMap;

use netchan_proto::limits::MAX_CALLS;

use crate::reply::{ReplyFuture, ReplySender, oneshot};

/// Succeeds when the caller confirms its result, and fails when it will not.
pub(crate) type Receipt = ReplyFuture<()>;

/// By the caller's stream, and by its number for the call.
#[derive(Debug, Default)]
pub(super) struct Receipts(BTreeMap<u64, BTreeMap<u64, ReplySender<()>>>);

impl Receipts {
    /// Returns `None` while the caller is late with another result, so that it holds up its workers only once.
    pub(super) fn expect(&mut self, caller: u64, number: u64) -> Option<Receipt> {
        let open = self.0.entry(caller).or_default();
        let is_late = open.values().next().is_some_and(|oldest| !oldest.is_awaited());
        if is_late || open.len() >= MAX_CALLS {
            return None;
        }
        let (sender, receipt) = oneshot();
        open.insert(number, sender);
        Some(receipt)
    }

    pub(super) fn take(&mut self, caller: u64, number: u64) -> Option<ReplySender<()>> {
        self.0.get_mut(&caller)?.remove(&number)
    }

    pub(super) fn remove(&mut self, caller: u64) {
        self.0.remove(&caller);
    }
}
