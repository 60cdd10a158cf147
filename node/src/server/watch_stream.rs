//! One stream that reports which channels match a pattern, and which are created.
//!
//! Owns its position in the order in which the store's channels were created. It does not remember what it has reported.

use std::sync::Arc;
use std::task::Waker;

use netchan_proto::limits::MAX_LIST;
use netchan_proto::pattern::Matcher;
use netchan_proto::wire::{StreamId, Watch, Watched, WatchedChannel};
use netchan_proto::{ChannelName, Permissions};
use netchan_store::{CreationTicket, Store};

use super::shared::{Shared, Step};
use crate::wake::Ready;

/// A stream that watches.
#[derive(Debug)]
pub(super) struct WatchStream {
    id: StreamId,
    matcher: Matcher,
    /// `None` never happens: a node without a store refuses WATCH.
    store: Option<Store>,
    /// The creation number of the last channel that was checked.
    after: u64,
    /// All channels that existed were reported.
    is_complete: bool,
    ready: Arc<Ready>,
    waker: Waker,
    ticket: CreationTicket,
}

impl WatchStream {
    pub(super) fn new(id: StreamId, watch: &Watch, shared: &Shared) -> WatchStream {
        let ready = Ready::new(&shared.driver);
        let waker = Waker::from(Arc::clone(&ready));
        let (matcher, store) = (watch.pattern.matcher(), shared.node.store().cloned());
        let ticket = CreationTicket::default();
        WatchStream { id, matcher, store, after: 0, is_complete: false, ready, waker, ticket }
    }

    pub(super) fn id(&self) -> StreamId {
        self.id
    }

    /// Bytes that its pattern takes.
    pub(super) fn bytes(&self) -> usize {
        self.matcher.bytes()
    }

    /// Reports the next channels, if there are any and the output buffer has room.
    pub(super) fn turn(&mut self, shared: &mut Shared) -> Step {
        let Some(store) = &self.store else { return Step::Idle };
        if !self.ready.take() {
            return Step::Idle;
        }
        if shared.connection.is_output_full() {
            self.ready.set();
            return Step::Idle;
        }
        let rights = shared.rights();
        let matches = |name: &ChannelName| self.matcher.matches(name) && rights.sees(Permissions::READ, name);
        let created = store.created_after(self.after, MAX_LIST, matches, &mut self.ticket, &self.waker);
        self.after = created.after;
        if created.more {
            self.ready.set();
        }
        let becomes_complete = !created.more && !self.is_complete;
        self.is_complete |= !created.more;
        if becomes_complete || !created.channels.is_empty() {
            let channels = created.channels.into_iter().map(|(name, log)| WatchedChannel { name, log });
            let watched = Watched { complete: becomes_complete, channels: channels.collect() };
            shared.connection.watched(self.id, &watched);
        }
        Step::Moved
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        if let Some(store) = &self.store {
            store.forget_ticket(&mut self.ticket);
        }
    }
}
