//! One stream that reports the channels that match a pattern: as they are created (WATCH), or with each new end (WATCH_ENDS).
//!
//! Owns its position in the store's order of creations or changes. It does not remember what it has reported.

use std::sync::Arc;
use std::task::Waker;

use netchan_proto::limits::MAX_LIST;
use netchan_proto::pattern::Matcher;
use netchan_proto::wire::{ChannelEnd, Ends, ErrorFrame, StreamId, Watch, Watched, WatchedChannel};
use netchan_proto::{ChannelName, ErrorCode, LogId, Permissions};
use netchan_store::{CreationTicket, EndWatcher, Store};

use super::job_result::JobResult;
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
    /// The number of deletions that were checked.
    deleted: u64,
    /// All channels that existed were reported.
    is_complete: bool,
    ready: Arc<Ready>,
    waker: Waker,
    ticket: CreationTicket,
    /// Set for WATCH_ENDS.
    ends: Option<EndWatcher>,
    /// A job reads ends from the disk.
    is_reading: bool,
}

impl WatchStream {
    pub(super) fn new(id: StreamId, watch: &Watch, with_ends: bool, shared: &Shared) -> WatchStream {
        let ready = Ready::new(&shared.driver);
        let waker = Waker::from(Arc::clone(&ready));
        let (matcher, store) = (watch.pattern.matcher(), shared.node.store().cloned());
        let ticket = CreationTicket::default();
        let ends = store.as_ref().filter(|_| with_ends).map(Store::watch_ends);
        WatchStream {
            id,
            matcher,
            store,
            after: 0,
            deleted: 0,
            is_complete: false,
            ready,
            waker,
            ticket,
            ends,
            is_reading: false,
        }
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
        if self.is_reading || !self.ready.take() {
            return Step::Idle;
        }
        if shared.connection.is_output_full() {
            self.ready.set();
            return Step::Idle;
        }
        let rights = shared.rights();
        let matches = |name: &ChannelName| self.matcher.matches(name) && rights.sees(Permissions::READ, name);
        if let Some(watcher) = &mut self.ends {
            let Some(ends) = watcher.poll(matches, &self.waker) else {
                shared.refuse(
                    self.id,
                    ErrorFrame::new(
                        ErrorCode::CALM,
                        "too many channels have changed meanwhile; list them again",
                    ),
                );
                return Step::Over;
            };
            // The deletions that match are among the ends.
            if shared.asks_for_deletions && store.has_deleted(&mut self.deleted, |_| false) {
                shared.connection.ends(self.id, Ends::new(false, Vec::new()));
            }
            self.complete_ends(ends, store.clone(), shared);
            return Step::Moved;
        }
        let created = store.created_after(self.after, MAX_LIST, matches, &mut self.ticket, &self.waker);
        self.after = created.after;
        if created.more {
            self.ready.set();
        }
        let becomes_complete = !created.more && !self.is_complete;
        self.is_complete |= !created.more;
        // It comes after the waker was left, so that no deletion falls between the two.
        let has_deleted = shared.asks_for_deletions && store.has_deleted(&mut self.deleted, matches);
        if becomes_complete || has_deleted || !created.channels.is_empty() {
            let channels = created.channels.into_iter().map(|(name, log)| WatchedChannel { name, log });
            let watched = Watched { complete: becomes_complete, channels: channels.collect() };
            shared.connection.watched(self.id, &watched);
        }
        Step::Moved
    }

    /// Sends the ends, after a job has read those that are not in memory.
    fn complete_ends(&mut self, mut ends: Ends, store: Store, shared: &mut Shared) {
        let is_missing = |end: &ChannelEnd| end.next.is_none() && end.log != LogId::NONE;
        if !ends.channels.iter().any(is_missing) {
            return self.send_ends(ends, shared);
        }
        self.is_reading = true;
        shared.jobs.push(self.id, move || {
            let missing = ends.channels.iter().filter(|end| is_missing(end));
            store.prepare_infos(&missing.map(|end| end.name.clone()).collect::<Vec<_>>());
            for end in ends.channels.iter_mut().filter(|end| is_missing(end)) {
                *end = store.end(end.name.clone());
            }
            JobResult::Ends(ends)
        });
    }

    /// The job is done that reads ends.
    pub(super) fn on_ends(&mut self, mut ends: Ends, shared: &mut Shared) {
        let Some(store) = &self.store else { return };
        self.is_reading = false;
        for end in &mut ends.channels {
            // The receiver may have opened a later log meanwhile. It would take this one for later still, and read that again.
            let log = store.log_id(&end.name);
            if log != end.log {
                *end = ChannelEnd::new(end.name.clone(), log);
            }
        }
        self.send_ends(ends, shared);
    }

    fn send_ends(&self, mut ends: Ends, shared: &mut Shared) {
        for end in ends.channels.iter_mut().filter(|end| shared.node.awaits_receivers(end.log)) {
            end.next = None;
        }
        if ends.complete || !ends.channels.is_empty() {
            shared.connection.ends(self.id, ends);
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        if let Some(store) = &self.store {
            store.forget_ticket(&mut self.ticket);
        }
    }
}
