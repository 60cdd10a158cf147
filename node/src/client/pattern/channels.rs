//! The channels that match, as the node reports them (WATCH), and where reading begins in each.

use netchan_proto::limits::{MAX_MATCHES, MAX_SLOTS, SLOT_TIME};
use netchan_proto::wire::{Watch, Watched, WatchedChannel};
use netchan_proto::{ChannelName, Instant, LogId, Start};

use super::state::{ChannelState, MatchingChannel};
use super::{ChannelPositions, MAX_OPENS, PatternCore, Received};
use crate::client::receiver::options::Next;
use crate::error::{Error, ErrorKind};
use crate::event::Event;

impl PatternCore {
    /// Has the node list the channels that match, and report new ones. With as many streams open as allowed it is tried again at
    /// the next turn.
    pub(super) fn begin_watching(&mut self, now: Instant) {
        if self.is_searching_cursors() || self.share.as_ref().is_some_and(|share| share.is_held) {
            return;
        }
        let watch = Watch { pattern: self.watched_pattern() };
        let previous = self.watch.take();
        let Some(connection) = self.reconnect.connection() else { return };
        if let Some(previous) = previous {
            connection.close_stream(previous);
        }
        self.watch = connection.watch(&watch).ok();
        if self.watch.is_none() {
            self.next_turn.get_or_insert(now.plus(SLOT_TIME));
        }
        self.is_listing = true;
        self.channels.values_mut().for_each(|channel| channel.is_listed = false);
    }

    pub(super) fn on_watched(&mut self, watched: Watched, now: Instant) {
        if self.announced_slots() > MAX_SLOTS {
            // Such a node accepts the frames that open the channels it reports: one for the cursor, one for the stream.
            let known = (self.channels.len() + watched.channels.len()).min(self.announced_slots());
            self.opens_left = (self.opens_left + 2 * watched.channels.len()).min(MAX_OPENS + 2 * known);
        }
        for created in watched.channels {
            let name = created.name.clone();
            if (self.options.follow || !self.is_listed)
                && self.options.selects(&name)
                && self.claim(&name, created.log)
            {
                self.on_created(created, now);
            }
            if let Some(channel) = self.channels.get_mut(&name) {
                channel.is_listed = true;
            }
        }
        if watched.complete && std::mem::take(&mut self.is_listing) {
            self.forget_deleted(now);
            self.forget_saved();
            self.keep_start();
        }
        if watched.complete && !self.is_listed {
            self.is_listed = true;
            self.options.resume = self.options.resume.take().map(|_| ChannelPositions::default());
            if self.channels.is_empty() && !self.options.follow && self.share.is_none() {
                let text = format!("no channel matches {}", self.options.pattern);
                self.fail(Error::new(ErrorKind::NoChannel, text));
            }
        }
        self.open_queued(now);
        self.advance_commits(now);
    }

    fn on_created(&mut self, WatchedChannel { name, log }: WatchedChannel, now: Instant) {
        let later_start = self.later_start();
        let start = match self.channels.get_mut(&name) {
            Some(channel) if channel.log == log => {
                // Listed again, on another connection; or the log created in between is deleted.
                channel.recreated = None;
                if let ChannelState::Done(Some(position)) = channel.state
                    && self.options.follow
                    && channel.sealed_on.is_some_and(|connection| connection < self.connections)
                {
                    (channel.state, channel.has_joined) =
                        (ChannelState::Queued(Start::Resume(position)), false);
                    channel.paused.iter_mut().for_each(|paused| paused.reopen(position));
                    self.queue.push_back(name);
                }
                return;
            }
            Some(MatchingChannel { recreated, state: ChannelState::Active(_), .. }) => {
                *recreated = Some(log);
                return;
            }
            Some(channel) => {
                channel.log = log;
                if matches!(channel.state, ChannelState::Queued(Start::Resume(_))) {
                    self.events.push(Event::Recreated { channel: name.clone() });
                }
                if !matches!(channel.state, ChannelState::Queued(_)) {
                    self.queue.push_back(name);
                }
                channel.state = ChannelState::Queued(later_start);
                (channel.has_joined, channel.paused) = (false, None);
                return;
            }
            None => self.shared_start(&name, log).unwrap_or_else(|| self.start_of(&name, log)),
        };
        if self.channels.len() >= MAX_MATCHES {
            if self.is_listing {
                self.has_overflowed = true;
            } else if !self.has_reported_overflow {
                // List again: the node does not report when a channel is deleted whose stream has ended.
                self.begin_watching(now);
            }
            return;
        }
        self.queue.push_back(name.clone());
        let is_initial = !self.is_listed;
        self.channels.insert(name, MatchingChannel { is_initial, ..MatchingChannel::queued(log, start) });
    }

    /// After a complete list: forgets channels that are done and were not listed, because they are deleted.
    fn forget_deleted(&mut self, now: Instant) {
        let before = self.channels.len();
        self.channels
            .retain(|_, channel| channel.is_listed || !matches!(channel.state, ChannelState::Done(_)));
        let has_room = self.channels.len() < before;
        if !std::mem::take(&mut self.has_overflowed) {
            self.has_reported_overflow &= !has_room;
        } else if has_room {
            self.begin_watching(now);
        } else if !std::mem::replace(&mut self.has_reported_overflow, true) {
            let text = format!(
                "{} matches more than {MAX_MATCHES} channels: those created later are not received",
                self.options.pattern
            );
            let is_full =
                |next: &Next<Received>| matches!(next, Next::Error(error) if error.kind() == ErrorKind::Full);
            if !self.pending.iter().any(is_full) {
                self.pending.push_back(Next::Error(Error::new(ErrorKind::Full, text)));
            }
        }
    }

    /// Where reading begins in a channel that was not known before.
    fn start_of(&self, name: &ChannelName, log: LogId) -> Start {
        match &self.options.resume {
            _ if self.commits.were_used == Some(true) => self.later_start(),
            Some(positions) => match positions.get_in(name, log).or_else(|| positions.get(name)) {
                Some(position) if position.log == log => Start::Resume(position),
                Some(_) => {
                    self.events.push(Event::Recreated { channel: name.clone() });
                    Start::ZERO
                }
                // Programs pass no positions in their first run, which has missed nothing.
                None if positions.is_empty() && !self.is_listed && self.options.start != Start::ZERO => {
                    Start::Earliest
                }
                None => Start::ZERO,
            },
            None if self.is_listed => self.later_start(),
            None => self.options.start,
        }
    }

    /// Where reading begins in a channel that was created after the first list. If all its records are wanted, those that
    /// it has deleted already are a gap.
    pub(super) fn later_start(&self) -> Start {
        self.options.later_start()
    }
}
