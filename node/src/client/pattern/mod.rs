//! A receiver of all channels whose names match a pattern: many subscriptions over one connection.
//!
//! Owns the reconnecting connection, the list of matching channels, and which of them are read now. Each active channel has
//! a subscription, as a [`ReceiverCore`](crate::ReceiverCore) does, which borrows the connection for each call.
//! The node reports channels that are created (WATCH); the stream of a deleted channel ends by itself.
//!
//! | file | owns |
//! |---|---|
//! | `options` | what to receive, received records |
//! | `shared_map`, `positions` | positions in several channels, which are cheap to copy and to compare |
//! | `state`, `channel_table` | what is known about each channel, and which positions have changed |
//! | `listing` | how far the node has listed the channels |
//! | `channels` | the matching channels, as the node reports them |
//! | `slots`, `index` | the active channels and their order; look-ups and totals over them |
//! | `streams` | opening and ending streams, and the credit that they share |
//! | `idle` | channels that need no stream, in a pattern of many |
//! | `turns` | retries, the rate of opening, and nodes that do not serve a stream for each channel |
//! | `ending` | the end time, and the end of all partitions |
//! | `frames` | frames, and failures of streams and connections |
//! | `cursors` | commits in several channels, and whether cursors were used before |
//! | `hold` | the pattern cursor, which holds the channels that are not begun |
//! | `deletions` | reports of deleted channels, in order with the records |
//! | `merge` | records in the order of their times |
//! | `share` | reading one node for a receiver of all holders |

mod channel_table;
mod channels;
mod cursors;
mod deletions;
mod ending;
mod frames;
mod hold;
mod idle;
mod index;
mod listing;
mod merge;
mod options;
mod positions;
mod share;
mod shared_map;
mod slots;
mod state;
mod streams;
mod turns;

use std::collections::VecDeque;
use std::task::Waker;

use netchan_proto::batch::{RecordBatch, RecordView};
use netchan_proto::conn::Connection;
use netchan_proto::wire::Roles;
use netchan_proto::{ChannelName, CursorName, Instant, LogId, NodeId, Pattern, Position, Side, Start};

use self::channel_table::ChannelTable;
use self::cursors::CursorCommits;
use self::deletions::DeletionReports;
use self::ending::Ending;
use self::hold::Hold;
use self::listing::Listing;
use self::merge::Merge;
pub use self::options::{MERGE_WINDOW, PatternOptions, Received};
pub use self::positions::ChannelPositions;
pub(crate) use self::share::Logs;
use self::share::Share;
use self::slots::Slots;
use self::state::{ChannelState, MatchingChannel};
use self::turns::Turns;
use super::receiver::options::Next;
use crate::client::payloads::Payloads;
use crate::client::reconnect::{Client, Reconnect};
use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events, Source};
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// Frames that one [`Machine::work`] handles before it yields.
const WORK_BUDGET: usize = 256;
/// Frames to handle after a channel's turn, so that other channels get records for theirs.
const FRAMES_PER_TURN: usize = 16;

#[derive(Debug)]
enum Phase {
    Reading,
    /// To be given out next.
    Failing(Error),
    Over,
}

/// A receiver by pattern, without a runtime. It is driven as a [`ReceiverCore`](crate::ReceiverCore) is.
#[derive(Debug)]
pub struct PatternCore {
    reconnect: Reconnect,
    options: PatternOptions,
    events: Events,
    /// Connections that became ready.
    connections: u64,
    listing: Listing,
    channels: ChannelTable,
    /// Channels that wait for a slot.
    queue: VecDeque<ChannelName>,
    slots: Slots,
    turns: Turns,
    merge: Merge,
    ending: Ending,
    commits: CursorCommits,
    trailing_cursor: Option<CursorName>,
    hold: Hold,
    reports: DeletionReports,
    /// To be given out before anything else.
    pending: VecDeque<Next<Received>>,
    phase: Phase,
    is_settled: bool,
    share: Option<Share>,
    /// The common codec of all channels that were opened.
    pub(crate) payloads: Payloads,
}

impl PatternCore {
    /// A receiver that connects as `node`. It has no connection yet.
    pub fn new(node: &NodeCore, options: PatternOptions) -> PatternCore {
        let saved = if options.cursor.is_none() { options.resume.as_ref() } else { None };
        let reports = DeletionReports::new(saved, NodeId::NONE, options.start_time(node));
        PatternCore {
            reconnect: Reconnect::new(node, Roles::RECEIVES).giving_up(options.give_up),
            events: Events::new(&options.pattern, Source::Receiver),
            options,
            connections: 0,
            listing: Listing::default(),
            channels: ChannelTable::default(),
            queue: VecDeque::new(),
            slots: Slots::new(),
            turns: Turns::new(),
            merge: Merge::new(),
            ending: Ending::new(),
            commits: CursorCommits::default(),
            trailing_cursor: None,
            hold: Hold::resuming_at(reports.place()),
            reports,
            pending: VecDeque::new(),
            phase: Phase::Reading,
            is_settled: false,
            share: None,
            payloads: Payloads::Undecided,
        }
    }

    /// The next record of any channel, or what comes in its place. Never blocks.
    ///
    /// The records of one channel come in order; channels that have records take turns. A gap or a truncation is reported once,
    /// and records follow. An error that ends one channel does not end the others.
    pub fn next(&mut self, now: Instant) -> Next<Received> {
        loop {
            if let Some(next) = self.pending.pop_front() {
                return next;
            }
            match &self.phase {
                Phase::Reading => {}
                Phase::Failing(error) => {
                    let error = error.clone();
                    self.finish();
                    return Next::Error(error);
                }
                Phase::Over => return Next::Over,
            }
            if let Some(error) = self.next_report(now) {
                return Next::Error(error);
            }
            let next = match self.options.merge {
                Some(window) => self.next_merged(window, now),
                None => self.next_in_turn(now),
            };
            if let Some(next) = next {
                return next;
            }
            self.take_turns(now);
            self.advance_deletions(now);
            if let Some(error) = self.next_report(now) {
                return Next::Error(error);
            }
            if self.is_done() {
                self.end();
            } else if self.pending.is_empty() && !self.take_frame(now) {
                debug_assert!(self.slots.is_indexed());
                self.grant_shared();
                return Next::Idle;
            }
        }
    }

    /// The next record, if it has arrived and nothing else is to be done for it. Otherwise call [`next`](Self::next).
    #[inline(always)]
    pub(crate) fn next_view(&mut self, now: Instant) -> Option<(&ChannelName, RecordView<'_>)> {
        if self.is_in_turns() { self.slots.next_view(now) } else { None }
    }

    /// Adds up to `more` records to a batch of the one that was given out last, as far as the turn of its channel lasts.
    pub(crate) fn fill(&mut self, batch: &mut RecordBatch, more: usize, now: Instant) {
        if self.is_in_turns() && self.slots.fill(batch, more, &mut self.reconnect) {
            self.count_given(batch.len() - 1, now);
        }
    }

    /// Returns true if channels take turns, and nothing else is to be given out before their records.
    #[inline(always)]
    fn is_in_turns(&self) -> bool {
        self.options.merge.is_none() && self.pending.is_empty() && matches!(self.phase, Phase::Reading)
    }

    /// The position after the last record given out, for each channel in which reading has begun: resume from them later. A
    /// channel that is not among them is then read from its first record on.
    pub fn positions(&self) -> ChannelPositions {
        let active = self.slots.iter().map(|(_, channel)| &channel.name);
        let own = self.channels.positions(active, |channel| self.position_of(channel));
        let mut positions = match self.options.resume.clone().filter(|positions| !positions.is_empty()) {
            Some(mut positions) => {
                own.iter().for_each(|(name, position)| positions.set(name.clone(), *position));
                positions
            }
            None => own,
        };
        for (name, position) in self.reports.positions() {
            positions.set(name.clone(), position);
        }
        positions.set_place(self.place_key(), self.reports.place());
        positions
    }

    /// The codec of a log that is active.
    pub(crate) fn payloads_of(&self, log: LogId) -> Option<Payloads> {
        let mut active = self.slots.iter().map(|(_, channel)| channel);
        Some(active.find(|channel| channel.position().is_some_and(|at| at.log == log))?.payloads.clone())
    }

    /// The position in one channel, if it is among [`positions`](Self::positions).
    pub fn position(&self, channel: &ChannelName) -> Option<Position> {
        let position = self.channels.get(channel).and_then(|channel| self.position_of(channel));
        position.or_else(|| self.options.resume.as_ref()?.get(channel))
    }

    fn position_of(&self, channel: &MatchingChannel) -> Option<Position> {
        match &channel.state {
            ChannelState::Active(slot) => self.slots.get(*slot)?.position(),
            ChannelState::Queued(Start::Resume(position)) | ChannelState::Idle(position) => Some(*position),
            ChannelState::Queued(_) => None,
            ChannelState::Done(position) => *position,
        }
    }

    /// Continues from `start` in all channels, also after the end or an error. What was not given out yet is discarded.
    pub fn seek(&mut self, start: Start, now: Instant) {
        self.slots.clear(&mut self.reconnect);
        self.channels = ChannelTable::default();
        self.queue.clear();
        self.pending.clear();
        self.listing.restart();
        self.merge.restart();
        self.options.start = start;
        self.options.resume = None;
        self.commits = CursorCommits::after_seek();
        self.phase = Phase::Reading;
        self.reconnect.wake_up();
        if self.reconnect.is_ready() {
            self.begin_watching(now);
        }
    }

    /// The pattern that channel names are matched with.
    pub fn pattern(&self) -> &Pattern {
        &self.options.pattern
    }

    /// What happens beside the records. The handle remains valid when the receiver is gone.
    pub fn events(&self) -> Events {
        self.events.clone()
    }

    /// The oldest event that was not taken yet.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.try_next()
    }

    /// Whether the outcome of the first attempt is known: the node has listed all matching channels and reading has begun, or
    /// failed, in each active one; or the connection failed.
    pub fn is_settled(&self) -> bool {
        self.is_settled
            || !matches!(self.phase, Phase::Reading)
            || (self.listing.was_complete()
                && self.slots.index().unsettled == 0
                && self.commits.placeholder.is_none()
                && !self.hold.is_asking()
                && !self.awaits_round())
    }

    /// Returns true if the next channel is opened once the node has listed its deletions.
    fn awaits_round(&self) -> bool {
        let next = self.next_queued().filter(|it| it.is_initial);
        // Also without a channel, the first round gives the positions their place.
        self.reports.delays(next.map_or(1, |channel| channel.round))
    }

    /// The next record of the channel whose turn it is.
    fn next_in_turn(&mut self, now: Instant) -> Option<Next<Received>> {
        while let Some(slot) = self.slots.in_turn() {
            let Some(next) = self.next_of(slot, now) else { continue };
            if let Next::Record(_) = next {
                self.count_given(1, now);
            }
            return Some(next);
        }
        None
    }

    /// Counts records of the channel whose turn it is, and ends that turn when it is used up.
    fn count_given(&mut self, records: usize, now: Instant) {
        if self.slots.count_given(records) {
            let frames = (0..FRAMES_PER_TURN).take_while(|_| self.take_frame(now)).count();
            if frames > 0 {
                self.take_turns(now);
            }
        }
    }

    /// The next record of one ready channel, or an error to report. `None`: the channel has nothing, and is not ready any more.
    fn next_of(&mut self, slot: usize, now: Instant) -> Option<Next<Received>> {
        let next = loop {
            let channel = self.slots.get_mut(slot)?;
            if let Some(record) = channel.subscription.receiver.next_record(&mut self.reconnect) {
                break Next::Record(record);
            }
            let advanced = channel.subscription.advance(&mut self.reconnect);
            self.slots.reindex(slot);
            self.grant_shared();
            match advanced {
                Ok(None) => {}
                Ok(Some(next)) => break next,
                Err(failure) => self.on_stream_failure(slot, failure, now),
            }
        };
        match next {
            Next::Record(record) => {
                self.slots.get_mut(slot)?.last_record = now;
                return self.slots.give(slot, record).map(Next::Record);
            }
            Next::Error(error) => match error.kind() {
                kind if kind.is_loss() => return Some(Next::Error(error)),
                // The list of deletions tells whether records were lost with it.
                ErrorKind::Deleted | ErrorKind::NoChannel | ErrorKind::OtherLog => {
                    self.end_channel(slot, true, now);
                    // The log may still exist with other records, and only a new list announces it again. A cursor might
                    // be refused again and again.
                    let rereads = self.options.cursor.is_none();
                    if error.kind() == ErrorKind::OtherLog && rereads && self.options.follow {
                        self.begin_watching(now);
                    }
                }
                _ => {
                    self.end_channel(slot, false, now);
                    return Some(Next::Error(error));
                }
            },
            Next::Over => self.end_channel(slot, false, now),
            Next::Idle => {
                self.slots.make_idle(slot);
                self.slots.reindex(slot);
                self.slots.update_large_batch(slot, &mut self.reconnect);
                if self.close_if_idle(slot, now) {
                    self.open_queued(now);
                }
            }
        }
        None
    }

    /// Handles the ends and errors of channels that have no records, so that they are noticed even while nobody asks for
    /// records.
    fn end_channels_without_data(&mut self, now: Instant) {
        while self.pending.is_empty()
            && let Some(&slot) = self.slots.index().without_data.first()
        {
            let next = match self.options.merge {
                Some(_) => self.fill_head(slot, now),
                None => self.next_of(slot, now),
            };
            self.pending.extend(next);
        }
    }

    fn is_done(&self) -> bool {
        !self.awaits_more_channels()
            && self.listing.was_complete()
            && self.slots.active() == 0
            && self.queue.is_empty()
            && self.pending.is_empty()
            && self.commits.search.is_none()
            && !self.hold.is_asking()
            && self.reports.is_idle()
    }

    /// Ends once all is given out.
    fn end(&mut self) {
        if !self.listing.is_unmatched() || self.has_matched_deleted() {
            return self.finish();
        }
        self.fail(Error::new(ErrorKind::NoChannel, format!("no channel matches {}", self.options.pattern)));
    }

    /// Returns true if channels that are created later may have records for it.
    fn awaits_more_channels(&self) -> bool {
        if !self.options.follow || self.ending.is_time_over() {
            return false;
        }
        self.share.is_some() || !self.ending.is_every_partition_over(&self.channels, &self.options)
    }

    fn finish(&mut self) {
        self.phase = Phase::Over;
        if let (Some(watch), Some(connection)) = (self.listing.take_stream(), self.reconnect.connection()) {
            connection.close_stream(watch);
        }
        if !self.stays_connected() {
            self.forget_streams();
            self.reconnect.finish();
        }
    }

    /// Whether the connection is still needed after the end, for commits.
    pub fn stays_connected(&self) -> bool {
        self.cursor_name().is_some()
    }

    /// Whether [`next`](Self::next) has given the end, or the error that ended it.
    pub fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// Returns true if an error has ended it, and was not given out yet.
    pub(crate) fn is_failing(&self) -> bool {
        matches!(self.phase, Phase::Failing(_))
    }

    /// No other connection would cure this error.
    fn fail(&mut self, error: Error) {
        let error = self.reconnect.name_peer(error);
        if matches!(self.phase, Phase::Reading) {
            tracing::debug!(pattern = %self.options.pattern, %error, "receiving failed; not retrying");
            self.phase = Phase::Failing(error.clone());
        }
        self.commits.abort(&error);
        self.reconnect.finish();
    }
}

impl Machine for PatternCore {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.reconnect.connection()
    }

    /// Handles frames, as far as credit reaches. Not needed while [`PatternCore::next`] is called.
    fn work(&mut self, now: Instant, waker: &Waker) {
        for _ in 0..WORK_BUDGET {
            // Replies to commits come after what was received before.
            let is_awaited = !self.is_settled() || self.commits.is_committing();
            if (!self.pending.is_empty() && !is_awaited) || !self.take_frame(now) {
                return;
            }
            self.end_channels_without_data(now);
            self.advance_deletions(now);
        }
        waker.wake_by_ref();
    }

    fn deadline(&self) -> Option<Instant> {
        let next_turn = self.turns.next().filter(|_| self.reconnect.is_up());
        let end_checks = self.ending.next_check(&self.slots).map(|(at, _)| at);
        let own = self.reconnect.deadline().into_iter().chain(next_turn).chain(self.merge.deadline());
        own.chain(end_checks).chain(self.hold.due).min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.merge.handle_timeout(now);
        self.ending.check_times(&mut self.slots, &mut self.reconnect, now);
        self.take_turns(now);
        if self.hold.due.is_some_and(|due| due <= now) {
            self.renew_hold(now);
        }
        self.advance_deletions(now);
        self.check_connection(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.connection_lost(why, now);
    }

    fn is_over(&self) -> bool {
        self.has_ended() && !self.commits.is_committing()
    }
}

impl ConnectingMachine for PatternCore {
    fn wants_connect(&self, now: Instant) -> bool {
        self.reconnect.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.reconnect.on_connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        if matches!(self.phase, Phase::Reading) || self.commits.is_committing() {
            self.forget_streams();
            self.reconnect.connected(side, trusted, now);
        }
    }
}

impl Drop for PatternCore {
    fn drop(&mut self) {
        self.events.finish();
    }
}
