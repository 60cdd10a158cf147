//! The cursors of the matching channels: whether they were used before, and commits in several channels at once.
//!
//! Each channel's subscription takes its own cursor and sends its own commits. A channel without a slot keeps its subscription for
//! that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use netchan_proto::conn::Event as Frame;
use netchan_proto::wire::{CursorKey, CursorTake, Cursors, Reply, Request, StreamId};
use netchan_proto::{ChannelName, CursorName, Instant, LogId, Position, Start};

use super::channel_table::ChannelTable;
use super::slots::Slots;
use super::state::{ChannelState, MatchingChannel};
use super::{ChannelPositions, PatternCore, Phase};
use crate::client::receiver::subscription::{ChannelSubscription, StreamFailure};
use crate::client::request::next_page;
use crate::error::{Error, ErrorKind};

/// Commits that are sent together, and so share a sync. Each has a stream, and so has each slot.
const MAX_COMMITS: usize = 96;

/// Commits in several channels, and what was found out about their cursors.
#[derive(Debug, Default)]
pub(super) struct CursorCommits {
    /// Whether matching channels had the cursor before this receiver was opened. `None`: not known yet.
    pub(super) were_used: Option<bool>,
    pub(super) search: Option<CursorSearch>,
    /// The request that creates the placeholder. A program that ended before its reply would take its next run for the first.
    pub(super) placeholder: Option<StreamId>,
    /// The user sought another start, which applies in place of the cursors' positions.
    pub(super) has_sought: bool,
    /// Channels that were reported as deleted, so that their cursors can move to a new log without another report.
    pub(super) deleted: BTreeSet<ChannelName>,
    /// Channels whose position may differ from their cursor.
    pub(super) moved: BTreeSet<ChannelName>,
    /// The positions of the last commit at which the cursors were already. The next one need not look at them again.
    settled: ChannelPositions,
    /// The pattern cursor moves first. Otherwise a report could come again after a later log's records were committed.
    pub(super) awaits_place: bool,
    /// To be committed.
    queue: VecDeque<(ChannelName, Position)>,
    /// Channels whose outcome was not taken yet, in the order of their commits.
    unanswered: VecDeque<ChannelName>,
    /// Commits that found no cursor. That is no error if the log is gone too, which the next complete list of channels shows.
    without_cursor: Vec<(ChannelName, LogId, Error)>,
    /// Why a commit failed.
    error: Option<Error>,
    /// The channel whose cursor was committed last without having moved.
    checked: Option<ChannelName>,
}

/// The request for a page of the node's cursors.
#[derive(Debug)]
pub(super) struct CursorSearch {
    stream: StreamId,
    request: Request,
}

impl CursorCommits {
    /// The start that the user sought applies to every channel, whether its cursor was used or not.
    pub(super) fn after_seek() -> CursorCommits {
        CursorCommits { were_used: Some(false), has_sought: true, ..CursorCommits::default() }
    }

    /// Whether `id` is the stream of the search for cursors.
    pub(super) fn is_search(&self, id: StreamId) -> bool {
        self.search.as_ref().is_some_and(|search| search.stream == id)
    }

    pub(super) fn is_committing(&self) -> bool {
        self.awaits_place
            || !self.queue.is_empty()
            || !self.unanswered.is_empty()
            || !self.without_cursor.is_empty()
    }

    /// Fails the commits that have no outcome yet.
    pub(super) fn abort(&mut self, error: &Error) {
        if self.is_committing() {
            self.awaits_place = false;
            self.queue.clear();
            self.unanswered.clear();
            self.without_cursor.clear();
            self.error = Some(error.clone());
        }
    }

    fn see_outcome(&mut self, outcome: Result<(), Error>) {
        let Err(error) = outcome else { return };
        // The position in a deleted channel is of no more use.
        let is_deleted =
            matches!(error.kind(), ErrorKind::NoChannel | ErrorKind::Deleted | ErrorKind::OtherLog);
        // Receiving reports a roll-back too, so it must not hide another channel's error.
        let is_first = self.error.as_ref().is_none_or(|first| first.kind() == ErrorKind::BeyondEnd);
        if !is_deleted && (is_first || error.kind() == ErrorKind::CursorTaken) {
            self.error = Some(error);
        }
    }
}

impl PatternCore {
    /// Sets the cursor that commits move, and that does not decide where reading begins.
    pub(crate) fn trailing(mut self, cursor: Option<CursorName>) -> PatternCore {
        self.trailing_cursor = cursor;
        self
    }

    /// Moves the cursors of these channels; [`take_outcome`](Self::take_outcome) says when that is done. Channels that were deleted
    /// are left out, and so are those whose cursor is there already. If that leaves none, one of them is committed again, which finds
    /// out whether the cursor is still this receiver's. Replaces a commit that has no outcome yet. The receiver must be driven for
    /// it, also after the end.
    pub fn commit(&mut self, positions: &ChannelPositions, now: Instant) {
        self.commits.queue.clear();
        self.commits.error = None;
        let place = self.place_in(positions);
        if let Some(place) = place.filter(|_| self.moves_place(place)) {
            self.commits.awaits_place = true;
            self.store_place(place, now);
        }
        // A commit of one record must not pay for all channels that have a backlog.
        let is_small = positions.len() < self.commits.moved.len();
        let earlier = std::mem::replace(&mut self.commits.settled, positions.clone());
        let entry = |(name, position): (&ChannelName, Position)| ((name.clone(), position.log), position);
        let changed: BTreeMap<_, _> = if is_small {
            positions.iter().map(|(name, position)| entry((name, *position))).collect()
        } else {
            let moved = self.commits.moved.iter().filter_map(|name| Some((name, positions.get(name)?)));
            let changed = positions.changed_since(&earlier).map(|(_, name, position)| (name, *position));
            changed.chain(moved).map(entry).collect()
        };
        for ((name, log), position) in changed {
            if !self.is_at(&name, position) {
                self.commits.settled.remove(&name, log);
                if !self.listing.was_complete() || self.channels.contains_key(&name) {
                    self.commits.queue.push_back((name, position));
                }
            }
        }
        if !is_small {
            self.uncommitted(); // otherwise every channel that ever had a record would be visited
        }
        let settled = self.commits.settled.clone();
        let checked = self.commits.checked.clone();
        if self.commits.queue.is_empty()
            && let Some((name, position)) =
                settled.in_turn(checked.as_ref()).find(|(name, _)| self.channels.contains_key(*name))
        {
            self.commits.checked = Some(name.clone());
            self.commits.queue.push_back((name.clone(), *position));
        }
        self.start_commits(now);
        self.advance_commits(now);
    }

    /// The place in the list of deletions that a commit of these positions stands for.
    fn place_in(&self, positions: &ChannelPositions) -> Option<u64> {
        positions.place_on(self.place_key()).or_else(|| self.reports.place())
    }

    /// As [`commit`](Self::commit) with the current [`positions`](Self::positions).
    pub fn commit_received(&mut self, now: Instant) {
        if !self.listing.was_complete() {
            return self.commit(&self.positions(), now);
        }
        let mut positions = self.uncommitted();
        if positions.is_empty() {
            let after = self.commits.checked.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            let in_turn =
                self.channels.range::<ChannelName, _>((after, Bound::Unbounded)).chain(self.channels.iter());
            positions = in_turn
                .filter_map(|(name, channel)| Some((name.clone(), self.position_of(channel)?)))
                .take(1)
                .collect();
        }
        self.commit(&positions, now);
    }

    /// The current positions that differ from their cursors. Forgets the other channels that had moved.
    fn uncommitted(&mut self) -> ChannelPositions {
        let mut moved = std::mem::take(&mut self.commits.moved);
        let mut positions = ChannelPositions::default();
        moved.retain(|name| {
            let position = self.position(name).filter(|position| !self.is_at(name, *position));
            position.inspect(|position| positions.set(name.clone(), *position)).is_some()
                || self.is_ready(name)
        });
        self.commits.moved = moved;
        positions
    }

    /// Returns true if the channel's cursor is known to be at this position.
    fn is_at(&self, name: &ChannelName, position: Position) -> bool {
        let subscription = self.channels.get(name).and_then(|channel| match channel.state {
            ChannelState::Active(slot) => Some(&self.slots.get(slot)?.subscription),
            _ => channel.paused.as_deref(),
        });
        subscription.is_some_and(|subscription| subscription.is_committed(position))
    }

    /// Returns true if the position of a channel may move without another frame.
    fn is_ready(&self, name: &ChannelName) -> bool {
        let Some(MatchingChannel { state: ChannelState::Active(slot), .. }) = self.channels.get(name) else {
            return false;
        };
        self.slots.get(*slot).is_some_and(|channel| channel.is_ready)
    }

    /// Whether the cursors are known to be at these positions.
    pub(crate) fn is_committed(&mut self, positions: &ChannelPositions) -> bool {
        !self.moves_place(self.place_in(positions))
            && positions.iter().all(|(name, position)| self.is_at(name, *position))
    }

    /// The outcome of the last [`commit`](Self::commit), once. An error if the receiver has no cursor.
    pub fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        if !self.stays_connected() {
            let error = Error::new(ErrorKind::Config, "this receiver has no cursor to commit to");
            return Some(Err(error.of(&self.options.pattern)));
        }
        (!self.commits.is_committing()).then(|| self.commits.error.take().map_or(Ok(()), Err))
    }

    /// The channel with this log, if its records are received.
    pub fn channel_of(&self, log: LogId) -> Option<&ChannelName> {
        let moved = self.commits.moved.iter().filter_map(|name| self.channels.get_key_value(name));
        let mut channels = moved.chain(self.channels.iter());
        let has_log = |position: Position| position.log == log;
        // Programs mostly commit the record that they were given last.
        let last = self.slots.last_given();
        if let Some(last) = last.filter(|last| last.position().is_some_and(has_log)) {
            return Some(&last.name);
        }
        channels.find(|(_, channel)| self.position_of(channel).is_some_and(has_log)).map(|(name, _)| name)
    }

    /// Takes the outcomes that are known, and sends the next commits once it has all.
    pub(super) fn advance_commits(&mut self, now: Instant) {
        while let Some(name) = self.commits.unanswered.pop_front() {
            // Without a subscription, the channel was deleted.
            let Some(subscription) = subscription_of(&mut self.channels, &mut self.slots, &name) else {
                continue;
            };
            match subscription.take_outcome() {
                Some(Err(error)) if error.kind() == ErrorKind::NoCursor => {
                    self.commits.without_cursor.push((name.clone(), self.channels[&name].log, error));
                }
                Some(outcome) => self.commits.see_outcome(outcome),
                None if subscription.is_committing() => {
                    let is_unsent = subscription.has_unsent_commit();
                    self.commits.unanswered.push_front(name);
                    if is_unsent {
                        self.send_commits(now);
                    }
                    break;
                }
                // That of a channel that was created again has no commit.
                None => {}
            }
        }
        let is_reading = matches!(self.phase, Phase::Reading);
        if !self.listing.is_under_way() || !is_reading {
            for (name, log, error) in std::mem::take(&mut self.commits.without_cursor) {
                if self
                    .channels
                    .get(&name)
                    .is_some_and(|channel| channel.log == log && channel.recreated.is_none())
                {
                    self.commits.see_outcome(Err(error));
                }
            }
        }
        if self.commits.unanswered.is_empty() {
            self.start_commits(now);
        }
    }

    fn start_commits(&mut self, now: Instant) {
        let is_reading = matches!(self.phase, Phase::Reading);
        let mut unanswered = std::mem::take(&mut self.commits.unanswered);
        // Until the channels are listed, it is not known which were deleted.
        while (self.listing.was_complete() || !is_reading)
            && !self.commits.awaits_place
            && unanswered.len() < MAX_COMMITS
            && let Some((name, position)) = self.commits.queue.pop_front()
        {
            if is_reading {
                self.subscribe(&name);
            }
            let subscription = subscription_of(&mut self.channels, &mut self.slots, &name);
            let is_deleted = self.listing.was_complete() && subscription.is_none();
            let may_commit = |subscription: &&mut ChannelSubscription| {
                is_reading || !subscription.needs_cursor() || subscription.was_moved()
            };
            let Some(subscription) = subscription.filter(may_commit) else {
                if !is_deleted {
                    let text = "receiving has failed before the cursor was taken, so that it cannot be moved";
                    self.commits.see_outcome(Err(Error::new(ErrorKind::Closed, text).of(&name)));
                }
                continue;
            };
            subscription.commit(position.into(), &mut self.reconnect);
            match subscription.take_outcome() {
                Some(outcome) => self.commits.see_outcome(outcome),
                None if unanswered.contains(&name) => {}
                None => unanswered.push_back(name),
            }
        }
        self.commits.unanswered = unanswered;
        self.send_commits(now);
    }

    /// Sends the commits that were not sent on this connection. If as many streams are open as allowed, it is tried again at the
    /// next turn.
    pub(super) fn send_commits(&mut self, now: Instant) {
        if self.commits.is_committing() {
            self.turns.schedule(now);
        }
        for name in &self.commits.unanswered {
            if let Some(subscription) = subscription_of(&mut self.channels, &mut self.slots, name) {
                subscription.send_commit(&mut self.reconnect);
            }
        }
    }

    /// The connection is gone, and the commits that were sent on it have no outcome yet.
    pub(super) fn forget_commit_requests(&mut self) {
        self.commits.search = None;
        self.commits.placeholder = None;
        for name in &self.commits.unanswered {
            if let Some(paused) = self.channels.get_mut(name).and_then(|channel| channel.paused.as_mut()) {
                paused.on_stream_lost();
            }
        }
    }

    /// Handles the reply to a commit.
    pub(super) fn on_commit_frame(&mut self, id: StreamId, frame: Frame, now: Instant) {
        let is_asked = |name: &&ChannelName| {
            subscription_of(&mut self.channels, &mut self.slots, name)
                .is_some_and(|it| it.is_cursor_request(id))
        };
        let Some(name) = self.commits.unanswered.iter().find(is_asked).cloned() else { return };
        let Some(channel) = self.channels.get_mut(&name) else { return };
        if let ChannelState::Active(slot) = channel.state {
            return self.on_channel_frame(slot, frame, now);
        }
        let Some(paused) = &mut channel.paused else { return };
        let handled = paused.on_frame(frame, &mut self.reconnect, now);
        let was_moved = paused.was_moved();
        let failure = match handled {
            Err(StreamFailure::Final(error)) => Some(error),
            _ => None,
        };
        if let Some(error) = failure.as_ref().filter(|_| paused.needs_cursor()) {
            // It could not be taken. That is tried again when the channel has a slot.
            channel.paused = None;
            self.commits.see_outcome(Err(error.clone()));
        }
        self.advance_commits(now);
        match failure {
            Some(error) if ends_all(&error) => self.fail(error),
            None if was_moved => self.read_again(&name, now),
            _ => {}
        }
    }

    /// Queues a channel without a slot, because there may be more to read at its cursor's new position.
    fn read_again(&mut self, name: &ChannelName, now: Instant) {
        let start = self.later_start();
        let Some(channel) = self.channels.get_mut(name) else { return };
        if matches!(channel.state, ChannelState::Done(_) | ChannelState::Idle(_)) {
            channel.has_joined &= !matches!(channel.state, ChannelState::Done(_));
            self.queue.push_back(name.clone());
        }
        channel.state = ChannelState::Queued(start);
        if matches!(self.phase, Phase::Over) {
            self.phase = Phase::Reading;
        }
        self.open_queued(now);
    }

    /// Before the channels are listed for the first time: finds out whether their cursors were used before. If so, a channel
    /// without one was created since, and all its records are new. `false` if that is known or does not matter.
    pub(super) fn is_searching_cursors(&mut self) -> bool {
        if self.options.cursor.is_none() || self.commits.were_used.is_some() {
            return false;
        }
        if self.commits.search.is_none() {
            self.search_cursors(Request::Cursors(Cursors { channel: None, after: None }));
        }
        true
    }

    /// If no channel matches, creates the cursor under a placeholder name. It tells the next receiver that all records are new.
    pub(super) fn keep_start(&mut self) {
        let PatternCore { options, commits, .. } = &*self;
        if self.channels.is_empty()
            && (options.follow || self.share.is_some())
            && commits.were_used == Some(false)
            && !commits.has_sought
            && !self.is_spare()
            && let (Some(channel), Some(cursor)) = (options.placeholder(), options.cursor.clone())
            && let Some(connection) = self.reconnect.connection()
        {
            let key = CursorKey { channel, cursor };
            let take = CursorTake { key, start: Start::Earliest, make: true, wait: true, mine: 0 };
            // A node that refuses this refuses the first channel's cursor too, which is reported.
            let request = Request::CursorTake(take);
            let stream = connection.request(request.clone()).ok();
            // A receiver that does not follow must not end before the reply.
            let awaited = stream.filter(|_| !self.options.follow);
            self.commits.search = awaited.map(|stream| CursorSearch { stream, request });
            self.commits.placeholder = stream.filter(|_| self.options.follow);
        }
    }

    fn search_cursors(&mut self, request: Request) {
        let connection = self.reconnect.connection();
        let stream = connection.and_then(|connection| connection.request(request.clone()).ok());
        self.commits.search = stream.map(|stream| CursorSearch { stream, request });
    }

    /// Handles a page of the node's cursors.
    pub(super) fn on_cursors(&mut self, reply: &Reply, now: Instant) {
        let (Some(CursorSearch { request, .. }), Reply::Cursors(page)) = (self.commits.search.take(), reply)
        else {
            return;
        };
        let is_found = page.cursors.iter().any(|cursor| {
            let CursorKey { channel, cursor } = &cursor.key;
            self.options.cursor.as_ref() == Some(cursor)
                && self.means(channel).unwrap_or_else(|| self.options.covers(channel))
        });
        match next_page(&request, reply, &mut 0).filter(|_| !is_found) {
            Some(next) => self.search_cursors(next),
            None => {
                self.commits.were_used = Some(is_found);
                self.begin_watching(now);
            }
        }
    }
}

/// Whether an error about one cursor ends the receiver: another receiver takes the cursors of the other channels too, and every
/// channel needs the same right.
pub(super) fn ends_all(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::CursorTaken | ErrorKind::Permission)
}

/// The subscription of a channel, whether it has a slot or not.
fn subscription_of<'a>(
    channels: &'a mut ChannelTable,
    slots: &'a mut Slots,
    name: &ChannelName,
) -> Option<&'a mut ChannelSubscription> {
    let channel = channels.get_mut(name)?;
    match channel.state {
        ChannelState::Active(slot) => Some(&mut slots.get_mut(slot)?.subscription),
        _ => channel.paused.as_deref_mut(),
    }
}
