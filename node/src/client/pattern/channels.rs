//! The channels that match, as the node reports them (WATCH, WATCH_ENDS), and where reading begins in each.

use netchan_proto::limits::{MAX_MATCHES, MAX_SLOTS};
use netchan_proto::wire::{ChannelEnd, Ends, Watch, Watched};
use netchan_proto::{ChannelName, Instant, LogId, Start};

use super::listing::Overflow;
use super::state::{ChannelState, MatchingChannel};
use super::{PatternCore, Received};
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
        let previous = self.listing.take_stream();
        let has_ends = self.needs_ends();
        self.listing.set_has_ends(has_ends);
        let Some(connection) = self.reconnect.connection() else { return };
        if let Some(previous) = previous {
            connection.close_stream(previous);
        }
        let stream = if has_ends { connection.watch_ends(&watch) } else { connection.watch(&watch) };
        self.listing.begin(stream.ok());
        if self.listing.is_due() {
            self.turns.schedule(now);
        }
        for channel in self.channels.values_mut() {
            channel.is_listed = false;
            channel.end = None;
        }
    }

    /// A few channels keep their streams, which saves a round trip for each record after a pause.
    fn needs_ends(&mut self) -> bool {
        self.channels.len() > MAX_SLOTS && self.may_watch_ends()
    }

    pub(super) fn on_watched(&mut self, watched: Watched, now: Instant) {
        if self.announced_slots() > MAX_SLOTS {
            let known = (self.channels.len() + watched.channels.len()).min(self.announced_slots());
            self.turns.allow_opens(watched.channels.len());
            self.turns.limit_opens(known);
        }
        self.expect_deletion(); // the node sends this frame for one too
        for created in watched.channels {
            self.on_announced(&ChannelEnd::new(created.name, created.log), now);
        }
        if self.needs_ends() {
            return self.begin_watching(now);
        }
        self.after_announcements(watched.complete, now);
    }

    pub(super) fn on_ends(&mut self, ends: &Ends, now: Instant) {
        self.turns.allow_opens(ends.channels.len());
        let is_deleted = |end: &ChannelEnd| {
            end.log == LogId::NONE || self.channels.get(&end.name).is_some_and(|known| known.log != end.log)
        };
        if ends.complete || ends.channels.is_empty() || ends.channels.iter().any(is_deleted) {
            self.expect_deletion();
        }
        ends.channels.iter().for_each(|announced| self.on_announced(announced, now));
        let announced = self.announced_slots();
        self.slots.lower_capacity(announced);
        self.after_announcements(ends.complete, now);
    }

    fn on_announced(&mut self, announced: &ChannelEnd, now: Instant) {
        let ChannelEnd { ref name, log, .. } = *announced;
        if self.listing.has_ends()
            && self.options.follow
            && self.channels.get(name).is_some_and(|channel| channel.log != log)
        {
            self.forget_if_resting(name);
        }
        if log != LogId::NONE
            && (self.options.follow || !self.listing.was_complete())
            && self.options.selects(name)
            && self.claim(name, log)
        {
            self.on_created(name.clone(), log, now);
        }
        self.on_end(announced);
    }

    /// Forgets a deleted channel, unless a stream will tell that.
    fn forget_if_resting(&mut self, name: &ChannelName) {
        match self.channels.get(name).map(|channel| &channel.state) {
            Some(ChannelState::Idle(_)) => self.report_deleted(name),
            Some(ChannelState::Done(_)) => {}
            _ => return,
        }
        self.note_gone(name, None);
        self.forget_channel(name);
    }

    pub(super) fn forget_channel(&mut self, name: &ChannelName) {
        self.channels.remove(name);
        self.commits.moved.remove(name);
    }

    pub(super) fn report_deleted(&mut self, name: &ChannelName) {
        self.events.push(Event::Left { channel: name.clone(), is_deleted: true });
        if self.stays_connected() && self.commits.deleted.len() < MAX_MATCHES {
            self.commits.deleted.insert(name.clone());
        }
    }

    fn after_announcements(&mut self, is_complete: bool, now: Instant) {
        if is_complete && self.listing.complete() {
            self.forget_deleted(now);
            self.forget_saved();
            self.keep_start();
        }
        if is_complete && !self.listing.was_complete() {
            let is_unmatched = self.channels.is_empty() && !self.options.follow && self.share.is_none();
            self.listing.complete_first(is_unmatched);
            let saved = self.options.resume.as_mut().map(std::mem::take).unwrap_or_default();
            for (name, position) in saved.iter() {
                let is_gone = self.channels.get(name).is_none_or(|channel| channel.log != position.log);
                if is_gone && self.options.pattern.matches(name) && self.options.selects(name) {
                    self.note_saved_gone(name, *position);
                }
            }
        }
        self.open_queued(now);
        self.advance_commits(now);
    }

    fn on_created(&mut self, name: ChannelName, log: LogId, now: Instant) {
        let later_start = self.later_start();
        let known = self.channels.get(&name);
        let is_resting = known.is_some_and(|known| !matches!(known.state, ChannelState::Active(_)));
        let round = if known.is_some_and(|known| known.log == log) { 0 } else { self.next_round() };
        if is_resting && round > 0 {
            self.note_gone(&name, None);
        }
        let start = match self.channels.get_mut(&name) {
            Some(channel) if channel.log == log => {
                // Listed again, on another connection; or the log created in between is deleted.
                channel.recreated = None;
                return;
            }
            Some(MatchingChannel { recreated, state: ChannelState::Active(_), .. }) => {
                *recreated = Some(log);
                return;
            }
            Some(channel) => {
                channel.log = log;
                channel.round = round;
                channel.log_of_cursor = None;
                if matches!(channel.state, ChannelState::Queued(Start::Resume(_)) | ChannelState::Idle(_)) {
                    self.events.push(Event::Recreated { channel: name.clone() });
                }
                if !matches!(channel.state, ChannelState::Queued(_)) {
                    self.queue.push_back(name);
                }
                channel.state = ChannelState::Queued(later_start);
                channel.has_joined = false;
                channel.paused = None;
                return;
            }
            None => self.shared_start(&name, log).unwrap_or_else(|| self.start_of(&name, log)),
        };
        if self.channels.len() >= MAX_MATCHES && !self.listing.has_ends() {
            if self.listing.on_no_room() {
                self.begin_watching(now);
            }
            return;
        }
        self.queue.push_back(name.clone());
        if self.stays_connected() && matches!(start, Start::Resume(_)) {
            self.commits.moved.insert(name.clone());
        }
        let is_initial = !self.listing.was_complete();
        self.channels
            .insert(name, MatchingChannel { is_initial, ..MatchingChannel::queued(log, start, round) });
    }

    /// After a complete list: forgets channels without a stream that were not listed, because they are deleted.
    fn forget_deleted(&mut self, now: Instant) {
        let before = self.channels.len();
        let unlisted = self.channels.iter().filter(|(_, channel)| !channel.is_listed);
        for name in unlisted.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.forget_if_resting(&name);
        }
        let has_room = self.channels.len() < before;
        match self.listing.take_overflow(has_room) {
            Overflow::Ignore => {}
            Overflow::ListAgain => self.begin_watching(now),
            Overflow::Report => self.report_overflow(),
        }
    }

    fn report_overflow(&mut self) {
        let is_full =
            |next: &Next<Received>| matches!(next, Next::Error(error) if error.kind() == ErrorKind::Full);
        if self.pending.iter().any(is_full) {
            return;
        }
        let text = format!(
            "{} matches more than {MAX_MATCHES} channels: those created later are not received",
            self.options.pattern
        );
        self.pending.push_back(Next::Error(Error::new(ErrorKind::Full, text)));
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
                None if positions.is_of_first_run()
                    && !self.listing.was_complete()
                    && self.options.start != Start::ZERO =>
                {
                    Start::Earliest
                }
                None => Start::ZERO,
            },
            None if self.listing.was_complete() => self.later_start(),
            None => self.options.start,
        }
    }

    /// Where reading begins in a channel that was created after the first list. If all its records are wanted, those that
    /// it has deleted already are a gap.
    pub(super) fn later_start(&self) -> Start {
        self.options.later_start()
    }
}
