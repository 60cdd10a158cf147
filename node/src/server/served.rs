//! One served connection: hands frames to streams, and gives each stream its turn.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Buf;
use netchan_proto::conn::{Connection, ConnectionConfig, Event, Opening, Traffic};
use netchan_proto::limits::{CLOSE_TIMEOUT, MAX_SLOTS, MAX_STREAMS, SERVED_TIMEOUT, WATCH_SCANS};
use netchan_proto::wire::{End, ErrorFrame, Open, Request, StreamId, Watch};
use netchan_proto::{ErrorCode, Instant, Roles, Side};

use super::call_stream::CallStream;
use super::connection_budget::{ConnectionBudget, Usage};
use super::cursors::CursorChanges;
use super::error_frame::stopping;
use super::job_queue::{Completion, JobQueue};
use super::job_result::JobResult;
use super::job_streams::{JobStream, JobStreams};
use super::publish_stream::PublishStream;
use super::publish_streams::PublishStreams;
use super::read_memory::ReadMemory;
use super::read_streams::ReadStreams;
use super::shared::{Shared, Step};
use super::watch_stream::WatchStream;
use super::work_stream::WorkStream;
use super::{log, lookups, requests};
use crate::core::budget::{ConnectionPermit, TOO_MANY_HANDSHAKES};
use crate::core::node::NodeCore;
use crate::core::tally::Counted;
use crate::job::Job;
use crate::machine::{DisconnectReason, Machine};
use crate::wake::DriverWaker;

/// Frames that one call of `work` handles.
const WORK_EVENTS: usize = 512;

/// One served connection.
#[derive(Debug)]
pub struct Served {
    shared: Shared,
    readers: ReadStreams,
    publishers: PublishStreams,
    watchers: Vec<WatchStream>,
    job_streams: JobStreams,
    cursor_changes: CursorChanges,
    /// The watcher that goes first in the next call of `work`.
    first_watcher: usize,
    /// When the connection is closed although it has something to do, because the node stops.
    drain_until: Option<Instant>,
    ended: Option<Ended>,
    /// The peer needs no token of this node.
    is_trusted: bool,
    /// The version of the node's tokens that the connection was checked against.
    tokens_version: u64,
    /// The peer has asked for something that only the owner of a bucket serves.
    uses_store: bool,
    /// Another program of this machine passes the connection on.
    is_relayed: bool,
    /// That program has said that it stops within this time.
    relay_drain: Option<Duration>,
    remote_worker: Option<Counted>,
    _connection: Counted,
}

/// Why the connection has ended, and until when its last frames may be written.
#[derive(Debug)]
struct Ended {
    why: DisconnectReason,
    last_words_until: Instant,
}

impl Served {
    /// Serves a new byte stream. `side` is this node's side of it. `trusted`: only this machine's user can connect this way, so
    /// the peer needs no token.
    #[must_use]
    pub fn new(node: &NodeCore, side: Side, trusted: bool, now: Instant) -> Served {
        let (tokens, tokens_version) = node.tokens().get();
        let config = ConnectionConfig {
            side,
            node: node.id(),
            roles: node.roles().and(Roles::ANNOUNCES),
            nonce: node.nonce(),
            token: tokens.main.clone(),
            grants: Arc::default(),
            trusted,
            peer_timeout: SERVED_TIMEOUT,
        };
        let driver = Arc::new(DriverWaker::default());
        node.wake_on_change(&driver);
        let mut connection = Connection::new(config, now);
        connection.set_max_window(node.max_window());
        let shared = Shared {
            node: node.clone(),
            connection: connection
                .serving_appends()
                .serving_key_conditions()
                .serving_ends()
                .serving_compression()
                .accept(Arc::clone(&tokens.granted)),
            jobs: JobQueue::new(&driver),
            read_memory: ReadMemory::new(node.budget()),
            budget: ConnectionBudget::new(node.budget(), &driver, now),
            driver,
            large_batch: None,
            readers: 0,
            has_queued_readers: false,
            is_dismissed: false,
            asks_for_deletions: false,
            now,
            stats: node.stats().connection(),
            traffic: Traffic::default(),
            peer: Arc::from(""),
        };
        Served {
            readers: ReadStreams::new(&shared.driver),
            publishers: PublishStreams::new(&shared.driver),
            shared,
            watchers: Vec::new(),
            job_streams: JobStreams::default(),
            cursor_changes: CursorChanges::default(),
            first_watcher: 0,
            drain_until: None,
            ended: None,
            is_trusted: trusted,
            tokens_version,
            uses_store: false,
            is_relayed: false,
            relay_drain: None,
            remote_worker: None,
            _connection: node.connections().add(),
        }
    }

    /// Sets the peer's address, as people read it in logs and lists.
    #[must_use]
    pub fn called_from(mut self, peer: impl Into<Arc<str>>) -> Served {
        self.shared.peer = peer.into();
        self
    }

    /// Keeps the permit of this connection until it ends.
    pub(crate) fn with_permit(mut self, permit: ConnectionPermit) -> Served {
        let Shared { budget, driver, .. } = &mut self.shared;
        budget.set_permit(permit, driver);
        self
    }

    /// The peer's address, as people read it.
    pub(crate) fn peer(&self) -> &str {
        &self.shared.peer
    }

    /// Tells the peer why its connection is rejected, and does nothing else.
    pub(crate) fn rejected(mut self, code: ErrorCode, why: &str) -> Served {
        let error = self.shared.connection.close_with(code, why);
        let last_words_until = self.shared.now.plus(CLOSE_TIMEOUT);
        self.ended = Some(Ended { why: error.into(), last_words_until });
        self
    }

    /// Tells the peer that this node stops in `drain`. New streams are refused. The connection ends when all records that are in
    /// the logs are sent and all that came are acknowledged, or after `drain`.
    pub fn go_away(&mut self, drain: Duration) {
        if self.drain_until.is_none() && self.ended.is_none() {
            self.drain_until = Some(self.shared.now.plus(drain));
            if self.shared.connection.is_ready() {
                self.shared.connection.go_away(drain);
            }
            // They stop holding back the end of a sealed log.
            self.readers.wake_all();
            self.readers.serve(&mut self.shared);
            // Groups are saved before the connection ends, so that jobs under way do not count as failed.
            self.job_streams.wake();
            self.job_streams.turn(&mut self.shared);
            self.shared.driver.wake();
        }
    }

    /// Whether readers have been sent all that is in their logs, publishers have all their acknowledgements, and no request
    /// waits for its reply. There may still be bytes to write.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        !self.shared.jobs.is_busy()
            && self.readers.is_drained()
            && self.publishers.is_drained()
            && self.job_streams.is_drained()
    }

    /// Why the connection has ended, if it has.
    #[must_use]
    pub fn ended(&self) -> Option<&DisconnectReason> {
        self.ended.as_ref().map(|ended| &ended.why)
    }

    /// Queues a batch that was just committed, if the connection has nothing else to do. Returns true if it did. `work` must follow.
    pub(crate) fn send_newest(&mut self) -> bool {
        let Shared { node, connection, .. } = &self.shared;
        // The role in a bucket is behind a lock.
        node.replica().is_none()
            && self.is_token_checked()
            && !connection.has_outbound()
            && self.readers.send_newest(&mut self.shared).is_some()
    }

    /// Returns true if the peer has come through a port. That of another program may close soon after this one stops.
    fn is_remote(&self) -> bool {
        !self.is_trusted || self.is_relayed
    }

    /// Has its workers finish their jobs if their port is about to close (NC-WRK-091).
    fn check_dismissal(&mut self) {
        let is_due = self.relay_drain.is_some() || (self.is_remote() && self.shared.node.dismisses_workers());
        if is_due && !std::mem::replace(&mut self.shared.is_dismissed, true) {
            self.job_streams.wake();
        }
    }

    /// If the node stops: ends the connection once it has nothing more to do, or its time is up.
    fn drain(&mut self) {
        if self.shared.is_dismissed && !self.job_streams.holds_jobs() {
            self.remote_worker = None;
            if let Some(drain) = self.relay_drain {
                self.go_away(drain);
            }
        }
        if let Some(drain) = self.shared.node.shutdown_drain() {
            self.go_away(drain);
        }
        let Some(until) = self.drain_until else { return };
        if until <= self.shared.now || self.is_drained() {
            let error = self.shared.connection.close_with(ErrorCode::GOING_AWAY, "the node is stopping");
            self.end(error.into());
        }
    }

    /// True if the peer needs no token, or the node's tokens are still those that it was checked against.
    fn is_token_checked(&self) -> bool {
        self.is_trusted || self.tokens_version == self.shared.node.tokens().version()
    }

    /// If the node has other tokens than before: ends the connection if its token is gone, or has other rights now. The peer
    /// connects again, and is told then whether it may.
    fn check_token(&mut self) {
        if self.is_token_checked() {
            return;
        }
        let (tokens, version) = self.shared.node.tokens().get();
        self.tokens_version = version;
        let connection = &mut self.shared.connection;
        let is_valid = match connection.proven() {
            Some(token) => tokens.rights(token).as_ref() == Some(connection.rights()),
            // A peer in its handshake still proves one of the tokens that it was offered.
            None => tokens.is_empty() && connection.is_ready(),
        };
        if !is_valid {
            tracing::info!(
                peer = &*self.shared.peer,
                "closing a connection whose token was replaced or has other rights now"
            );
            let error =
                connection.close_with(ErrorCode::GOING_AWAY, "the node's tokens have changed; connect again");
            self.end(error.into());
        }
    }

    /// Ends the connection if it uses a store that the node may no longer serve. Returns whether it did. An ERROR on a stream would
    /// claim that a request was not carried out, which only the next owner knows.
    fn check_role(&mut self) -> bool {
        let Some(why) = self.shared.node.out_of_service().filter(|_| self.uses_store && self.ended.is_none())
        else {
            return false;
        };
        let error = self.shared.connection.close_with(ErrorCode::GOING_AWAY, why);
        self.end(error.into());
        true
    }

    fn discard_output(&mut self) {
        let unwritten = self.shared.connection.outbound();
        unwritten.advance(unwritten.remaining());
    }

    fn take_completions(&mut self) {
        while let Some(Completion { stream, result }) = self.shared.jobs.take_completion() {
            if self.ended.is_none() {
                self.on_job_result(stream, result);
            }
        }
    }

    fn on_job_result(&mut self, stream: StreamId, result: JobResult) {
        let shared = &mut self.shared;
        let reader = self.readers.wake(stream);
        let publisher = self.publishers.wake(stream);
        let step = match (result, reader, publisher) {
            (JobResult::Resolved(resolved), Some(reader), _) => reader.on_resolved(resolved, shared),
            (JobResult::Loaded { from, permit, loaded }, Some(reader), _) => {
                reader.on_loaded(from, permit, loaded, shared)
            }
            (JobResult::Claimed(claimed), _, Some(publisher)) => publisher.on_claimed(claimed, shared),
            (JobResult::Noted(noted), _, Some(publisher)) => publisher.on_noted(noted, shared),
            (JobResult::KeysChecked(checked), _, Some(publisher)) => {
                publisher.on_keys_checked(checked, shared)
            }
            (JobResult::LookupAgain(asked), ..) => return lookups::queue(shared, stream, *asked),
            (JobResult::Group(group), ..) => return self.job_streams.on_group(stream, group, shared),
            (JobResult::Worked(worked), ..) => return self.job_streams.on_worked(stream, worked, shared),
            (JobResult::FoundCalls(found), ..) => return self.job_streams.on_found(stream, found, shared),
            (JobResult::NotDone, ..) => {
                shared.refuse(stream, stopping());
                Step::Over
            }
            (JobResult::Reply(reply), ..) => return shared.answer(stream, *reply),
            (JobResult::Replies(replies), ..) => {
                return replies.into_iter().for_each(|(stream, reply)| shared.answer(stream, reply));
            }
            (JobResult::Ends(ends), ..) => {
                let watcher = self.watchers.iter_mut().find(|watcher| watcher.id() == stream);
                return watcher.map_or((), |watcher| watcher.on_ends(ends, shared));
            }
            // The stream has ended since the job was queued.
            _ => return,
        };
        if step == Step::Over {
            self.forget(stream);
        }
    }

    fn take_events(&mut self) {
        for _ in 0..WORK_EVENTS {
            match self.shared.connection.poll_event(self.shared.now) {
                Ok(Some(event)) => self.on_event(event),
                Ok(None) => return,
                Err(error) => return self.end(error.into()),
            }
        }
        self.shared.driver.wake();
    }

    fn on_event(&mut self, event: Event) {
        if let Some(address) = self.shared.connection.take_relayed_address() {
            (self.shared.peer, self.is_relayed) = (address.into(), true);
        }
        log::event(&self.shared.peer, &event);
        if let Event::Ready(_) = event {
            self.shared.budget.handshake_done();
            return self.shared.stats.handshake_done();
        }
        if let Some((stream, error)) = self.refusal_of(&event) {
            return self.shared.refuse(stream, error);
        }
        let is_remote = self.is_remote();
        self.uses_store = self.uses_store || needs_store(&event);
        let shared = &mut self.shared;
        let (readers, publishers) = (&mut self.readers, &mut self.publishers);
        let (stream, step) = match event {
            Event::OpenRequest(id, open) => return self.open_reader(id, open),
            Event::SeekRequest(id, seek) => (id, readers.wake(id).map(|it| it.on_seek(seek, shared))),
            Event::CloseRequest(id) if self.watchers.iter().any(|watcher| watcher.id() == id) => {
                shared.connection.end(id, End::Closed);
                return self.forget(id);
            }
            Event::CloseRequest(id) if self.job_streams.on_close(id, shared) => return,
            Event::CloseRequest(id) => (id, readers.wake(id).map(|it| it.on_close(shared))),
            Event::PublishRequest(id, open) => return publishers.open(id, open, shared),
            Event::PublishData(id, range) => (id, publishers.wake(id).map(|it| it.on_data(range))),
            Event::NoteRequest(id, note) => (id, publishers.wake(id).map(|it| it.on_note(note, shared))),
            Event::AppendRequest(id, append) => {
                (id, publishers.wake(id).map(|it| it.on_append(append, shared)))
            }
            Event::PublishCloseRequest(id) => (id, publishers.wake(id).map(PublishStream::on_close)),
            Event::Request(id, request) => {
                shared.stats.requests.add(1);
                if let Some(other) = self.cursor_changes.add(id, request, !self.watchers.is_empty()) {
                    self.cursor_changes.start(shared);
                    requests::start(shared, id, other);
                }
                return;
            }
            Event::Received(id, end) => (id, readers.wake(id).map(|it| it.on_received(end, shared))),
            Event::WatchRequest(id, watch) => return self.open_watcher(id, &watch, false),
            Event::WatchEndsRequest(id, watch) => return self.open_watcher(id, &watch, true),
            Event::GoAway(go_away) if self.is_relayed => return self.relay_drain = Some(go_away.drain),
            Event::WorkRequest(id, work) => {
                self.remote_worker = is_remote.then(|| shared.node.remote_workers().add());
                return self.job_streams.push(JobStream::Work(WorkStream::new(id, work, shared)));
            }
            Event::CallRequest(id, call) => {
                return self.job_streams.push(JobStream::Call(CallStream::new(id, call, shared)));
            }
            Event::Data(id, data) => {
                self.job_streams.on_data(id, data);
                return;
            }
            Event::Credit(id) => {
                self.job_streams.on_credit(id);
                (id, readers.wake(id).map(|it| it.on_credit(shared)))
            }
            // Replies to frames that this side never sends.
            _ => return,
        };
        if step == Some(Step::Over) {
            self.forget(stream);
        }
    }

    /// The error for an event that opens a stream the peer may not open, or that the node has no room for.
    fn refusal_of(&self, event: &Event) -> Option<(StreamId, ErrorFrame)> {
        let Opening { stream, access, channel, .. } = event.opening()?;
        let opens = matches!(
            event,
            Event::OpenRequest(..)
                | Event::PublishRequest(..)
                | Event::WorkRequest(..)
                | Event::CallRequest(..)
        );
        let watches = matches!(event, Event::WatchRequest(..) | Event::WatchEndsRequest(..));
        let is_for_member = matches!(event, Event::Request(_, request) if requests::is_for_member(request));
        // A receiver by pattern needs one stream that watches and one that reads.
        let has_stream = !self.readers.is_empty() || self.publishers.len() + self.job_streams.len() > 0;
        let is_further = (opens && has_stream) || (watches && !self.watchers.is_empty());
        let peer = self.shared.connection.peer();
        // Before the rights, so that every token can tell a follower from the owner.
        let error = if let Some(why) = self.shared.node.out_of_service().filter(|_| needs_store(event)) {
            ErrorFrame::new(ErrorCode::GOING_AWAY, why)
        } else if needs_current_store(event) && self.shared.node.may_be_replaced() {
            let text = "this node's bucket has not confirmed in time that it is still the owner; try again";
            ErrorFrame::new(ErrorCode::GOING_AWAY, text)
        } else if let Some(error) = self.shared.rights().refusal(access.right, channel) {
            error
        } else if self.drain_until.is_some() {
            ErrorFrame::new(ErrorCode::GOING_AWAY, "the node is stopping")
        } else if !self.shared.node.roles().has(Roles::SENDS) && !is_for_member {
            ErrorFrame::new(ErrorCode::DENIED, "this node has no channels of its own")
        } else if !peer.is_some_and(|peer| peer.roles.has(access.role)) {
            ErrorFrame::new(ErrorCode::DENIED, "the peer did not announce the role that this frame needs")
        } else if is_further && self.shared.budget.node().is_nearly_full() {
            let text = "the node is short of memory and opens no further streams on this connection; try again later";
            ErrorFrame::new(ErrorCode::TOO_MANY_STREAMS, text)
        } else {
            return None;
        };
        Some((stream, error))
    }

    fn serve_publishers(&mut self) {
        let large_batch = self.shared.large_batch;
        if self.shared.budget.wants_large() {
            self.wake_senders();
        }
        if self.shared.budget.is_large_overdue(self.shared.now)
            && let Some(id) = large_batch
        {
            let text = "the large batch took too long to arrive while others wait to send theirs";
            self.shared.refuse(id, ErrorFrame::new(ErrorCode::CALM, text));
            self.shared.release_large_batch(id);
            self.forget(id);
        }
        let shared = &mut self.shared;
        let count = self.publishers.len();
        self.publishers.serve(shared);
        if self.publishers.len() > 1
            && shared.connection.wants_memory()
            && shared.budget.is_stalled(shared.now)
        {
            self.publishers.end_blocked(shared);
        }
        self.on_publishers_gone(count);
    }

    /// Wakes the streams that may wait for the permission for a large batch.
    fn wake_senders(&mut self) {
        self.publishers.wake_all();
        self.job_streams.wake();
    }

    /// Has the streams ask for the permission for a large batch that `holder` has given up.
    fn pass_on_large(&mut self, holder: Option<StreamId>) {
        if holder.is_some() && self.shared.large_batch != holder {
            self.wake_senders();
            self.shared.driver.wake();
        }
    }

    /// Opens a stream that reads. Those of a pattern over many channels have a limit of their own, so that they leave the node's
    /// memory to the data.
    fn open_reader(&mut self, id: StreamId, open: Open) {
        let counted = self.readers.counted();
        let needs_permit =
            counted >= MAX_SLOTS && !self.watchers.is_empty() && self.readers.shares(open.filter.as_ref());
        let permit = needs_permit.then(|| self.shared.budget.node().take_stream()).flatten();
        if permit.is_none() && (needs_permit || counted >= MAX_STREAMS) {
            let text = "the node serves as many streams as its memory allows; try again later";
            return self.shared.refuse(id, ErrorFrame::new(ErrorCode::TOO_MANY_STREAMS, text));
        }
        self.readers.open(id, open, permit, &mut self.shared);
    }

    fn open_watcher(&mut self, id: StreamId, watch: &Watch, with_ends: bool) {
        self.shared.stats.requests.add(1);
        let watcher = WatchStream::new(id, watch, with_ends, &self.shared);
        self.shared.budget.add_watcher(watcher.bytes());
        self.watchers.push(watcher);
    }

    /// Gives some of the watchers a short turn each.
    fn serve_watchers(&mut self) {
        let (count, first) = (self.watchers.len(), self.first_watcher);
        let mut looks = 0;
        for index in (0..count).map(|index| (first + index) % count) {
            match self.watchers[index].turn(&mut self.shared) {
                Step::Idle => {}
                Step::Moved => (looks, self.first_watcher) = (looks + 1, index + 1),
                Step::Over => {
                    self.watchers.remove(index);
                    return self.shared.driver.wake();
                }
            }
            if looks == WATCH_SCANS {
                break;
            }
        }
        if looks > 0 {
            self.shared.driver.wake();
        }
    }

    fn forget(&mut self, stream: StreamId) {
        self.readers.remove(stream);
        self.watchers.retain(|watcher| watcher.id() != stream);
        self.job_streams.forget(stream, self.shared.now);
        self.shared.read_memory.forget(stream);
        self.shared.jobs.forget(stream);
        let count = self.publishers.len();
        self.publishers.remove(stream);
        self.on_publishers_gone(count);
    }

    /// If there are fewer publishers than `before`: one that is gone may have had the permission for a large batch, or waited
    /// for it.
    fn on_publishers_gone(&mut self, before: usize) {
        if self.publishers.len() < before {
            self.shared.budget.stop_waiting_for_large();
            self.publishers.wake_all();
        }
    }

    /// Bytes that were published and are not in a log yet, and those of jobs that are on their way.
    fn unappended_bytes(&self) -> usize {
        self.publishers.held() + self.job_streams.held()
    }

    /// Updates what the connection counts against the node's budget. Ends the connection if its data does not move while others
    /// need the memory, or if its handshake takes too long while others wait for theirs.
    fn update_budget(&mut self) {
        let queued = self.job_streams.queued();
        let usage = Usage {
            streams: self.readers.counted()
                + self.publishers.len()
                + self.watchers.len()
                + self.job_streams.len()
                + self.shared.jobs.len(),
            patterns: self.watchers.iter().map(WatchStream::bytes).sum::<usize>()
                + self.readers.filter_bytes(),
            unappended: self.unappended_bytes() - queued,
            awaits_input: self.publishers.all_await_input(),
            queued,
            read: self.shared.read_memory.held(),
            lacks_read_memory: self.shared.read_memory.is_starved(),
        };
        let Shared { budget, connection, now, .. } = &mut self.shared;
        if budget.update(connection, usage, *now) {
            self.wake_senders();
            self.shared.driver.wake();
        }
        let Shared { budget, connection, .. } = &mut self.shared;
        if self.ended.is_some() {
            return;
        }
        let why = if budget.is_permit_revoked() && !connection.is_ready() {
            TOO_MANY_HANDSHAKES
        } else if budget.must_close() {
            "the node is short of memory, and its data for this connection does not move; try again later"
        } else {
            return;
        };
        budget.close();
        let error = connection.close_with(ErrorCode::CALM, why);
        self.end(error.into());
    }

    fn end(&mut self, why: DisconnectReason) {
        self.readers = ReadStreams::new(&self.shared.driver);
        self.publishers = PublishStreams::new(&self.shared.driver);
        self.watchers.clear();
        self.job_streams.clear(self.shared.now);
        self.shared.budget.release_large();
        if self.ended.is_none() {
            let peer = self.shared.connection.peer();
            log::ended(&self.shared.peer, peer.map(|peer| peer.node), &why);
            self.shared.stats.node().accepts().record_end(&why, peer.is_some());
        }
        let last_words_until = self.shared.now.plus(CLOSE_TIMEOUT);
        self.ended.get_or_insert(Ended { why, last_words_until });
    }
}

fn needs_store(event: &Event) -> bool {
    match event {
        Event::Request(_, request) => !requests::needs_no_store(request),
        event => event.opening().is_some(),
    }
}

/// A lookup waits by itself until the node is known to be the owner (NC-BKT-026).
fn needs_current_store(event: &Event) -> bool {
    needs_store(event) && !matches!(event, Event::Request(_, Request::Lookup(_)))
}

impl Machine for Served {
    fn connection(&mut self) -> Option<&mut Connection> {
        Some(&mut self.shared.connection)
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.shared.now = now;
        self.shared.driver.set(waker);
        self.check_role();
        self.take_completions();
        if self.ended.is_none() {
            self.check_token();
        }
        if self.ended.is_none() {
            let unappended = self.unappended_bytes();
            self.shared.budget.observe(&mut self.shared.connection, unappended, now);
            self.shared.read_memory.set_rate(self.shared.budget.rate());
            self.take_events();
            self.cursor_changes.start(&mut self.shared);
            self.check_dismissal();
            let large_batch = self.shared.large_batch;
            self.serve_publishers();
            self.job_streams.turn(&mut self.shared);
            self.pass_on_large(large_batch);
            self.readers.serve(&mut self.shared);
            self.serve_watchers();
            if self.check_role() {
                // The role has changed within this call, so the frames may report failures of the store.
                self.discard_output();
            }
            self.drain();
        }
        self.update_budget();
        self.shared.count_traffic();
    }

    fn take_job(&mut self) -> Option<Job> {
        let Shared { jobs, budget, connection, .. } = &mut self.shared;
        jobs.take_job(connection.is_output_full(), budget.node(), budget.waiter())
    }

    fn deadline(&self) -> Option<Instant> {
        if let Some(ended) = &self.ended {
            return self.shared.connection.has_outbound().then_some(ended.last_words_until);
        }
        let connection = self.shared.connection.deadline().map(|(at, _)| at);
        let publishers = self.publishers.deadline().into_iter();
        let readers = self.readers.deadline();
        let budget = self.shared.budget.deadline();
        publishers
            .chain(readers)
            .chain(self.job_streams.deadline())
            .chain(connection)
            .chain(budget)
            .chain(self.drain_until)
            .min()
    }

    /// The next `work` handles the deadlines of streams.
    fn handle_timeout(&mut self, now: Instant) {
        self.shared.now = now;
        match &self.ended {
            Some(ended) if ended.last_words_until <= now => self.discard_output(),
            Some(_) => {}
            None => {
                if let Err(error) = self.shared.connection.handle_timeout(now) {
                    self.end(error.into());
                }
            }
        }
        self.shared.driver.wake();
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.shared.now = now;
        self.end(why);
        self.shared.count_traffic();
    }

    fn is_over(&self) -> bool {
        self.ended.is_some()
    }
}
