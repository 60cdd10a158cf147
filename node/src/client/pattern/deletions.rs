//! Reports deleted channels in order with the records (spec/32-removal.md).
//!
//! The node's list of deletions is read in *rounds*. Whatever hints at a deletion or a new channel asks for another round, and a new
//! channel is opened only after that. Its predecessor is in the list by then, so the report comes before its first record.
//!
//! ```text
//! Idle --a round is wanted--> Due --sent--> Asking --reply--> Telling --last page--> Closing --> Idle
//!                              ^--connection lost--'             |
//!                              '---------------next page---------'
//! ```
//!
//! One report is made at a time, and the next only once the program has it. So nothing can overflow, and no position or commit passes a
//! report that was not returned. A report is empty if nothing is lost and the program has not asked for all deletions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use netchan_proto::limits::MAX_MATCHES;
use netchan_proto::wire::{Deletion, Deletions, DeletionsReply, FrameType, Request, StreamId};
use netchan_proto::{
    ChannelName, CursorName, Instant, LogId, NodeId, Offset, Pattern, Position, Start, Timestamp,
};

use super::hold::Hold;
use super::state::{ChannelState, MatchingChannel};
use super::{ChannelPositions, PatternCore, Phase};
use crate::client::deletion::{self, deleted};
use crate::client::receiver::options::Next;
use crate::error::Error;

#[derive(Debug, Default)]
pub(super) struct DeletionReports {
    state: State,
    /// The program is also told of the deletions that have lost nothing.
    tells_all: bool,
    /// The numbers of the last round that is wanted, of the last that has begun, and of the last whose reports were all returned.
    wanted: u64,
    begun: u64,
    pub(super) done: u64,
    /// The list is told up to here. `None` until the node has said where it begins.
    place: Option<u64>,
    /// The place of the last report, or 0.
    pub(super) last_reported: u64,
    /// The receiver resumes at positions that have no place. Up to here it reports only their logs, since it may have reported others.
    only_known_until: u64,
    /// Without a place, the list is told from this time on.
    since: Option<Timestamp>,
    /// The deletions up to here are from before its first run. They matter only if their logs had records from `since` on.
    looks_back_until: u64,
    matches: DeletedMatches,
    /// The program continues where it has ended, so records that come after this run matter to it.
    resumes: bool,
    /// It has saved positions in logs that may be deleted by now.
    has_positions: bool,
    /// The list may lack deletions from before this run. The set has those of them that were reported all the same.
    incomplete: Option<BTreeSet<LogId>>,
    /// The logs that were found missing, until they are reported.
    gone: BTreeMap<LogId, GoneLog>,
    report: Option<Report>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Idle,
    /// A request is to be sent.
    Due,
    Asking(StreamId),
    /// The deletions of a page are reported.
    Telling {
        deletions: VecDeque<Deletion>,
        missed: Option<u64>,
        next: u64,
        more: bool,
    },
    /// The missing logs are reported that the list does not have, as on an older node or after a restore.
    Closing,
}

/// Tells a pattern whose channels are all deleted from one that is misspelt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DeletedMatches {
    #[default]
    Unknown,
    /// The list has none up to this place.
    Searching(u64),
    Found,
    Absent,
}

#[derive(Debug)]
struct GoneLog {
    name: ChannelName,
    /// Where reading would have continued. `None` if no further record was wanted.
    unread: Option<Start>,
    position: Option<Position>,
    /// The first round that must have it in the list.
    round: u64,
}

#[derive(Debug)]
struct Report {
    /// The errors that were not given out yet.
    errors: VecDeque<Error>,
    log: Option<LogId>,
    /// The place after it.
    place: Option<u64>,
}

impl DeletionReports {
    /// `saved` are the positions that the receiver resumes at, and `key` is that of its place among them.
    pub(super) fn new(
        saved: Option<&ChannelPositions>,
        key: NodeId,
        since: Option<Timestamp>,
    ) -> DeletionReports {
        DeletionReports {
            // A place is also a time, so one without a node holds for all.
            place: saved.and_then(|saved| saved.place_on(key).or(saved.place_on(NodeId::NONE))),
            since,
            resumes: saved.is_some(),
            has_positions: saved.is_some_and(|saved| !saved.is_empty()),
            ..DeletionReports::default()
        }
    }

    pub(super) fn is_request(&self, id: StreamId) -> bool {
        matches!(self.state, State::Asking(stream) if stream == id)
    }

    pub(super) fn forget_request(&mut self) {
        if let State::Asking(_) = self.state {
            self.state = State::Due;
        }
    }

    /// Returns true if all that is known to be deleted was reported.
    pub(super) fn is_idle(&self) -> bool {
        self.done == self.wanted
    }

    /// Returns true while the first channels wait for the node, and not for the program.
    pub(super) fn delays(&self, round: u64) -> bool {
        self.done < round && self.report.is_none()
    }

    /// The place to save or commit.
    pub(super) fn place(&self) -> Option<u64> {
        self.place.filter(|place| *place >= self.only_known_until)
    }

    /// The position in a deleted log counts until its report is returned.
    pub(super) fn positions(&self) -> impl Iterator<Item = (&ChannelName, Position)> {
        self.gone.values().filter_map(|gone| Some((&gone.name, gone.position?)))
    }

    fn is_looking_back(&self) -> bool {
        self.place.is_some_and(|place| place < self.looks_back_until)
    }

    /// Drops the earlier deletions without a wanted record from a page that has the times of last records in place of cursors.
    fn drop_older(&self, deletions: &mut Vec<Deletion>) {
        deletions.retain_mut(|deletion| {
            let last_time = deletion.cursor.take().map(|time| Timestamp(time.0.cast_signed()));
            let is_wanted =
                deletion.may_reach(deletion.first) && (last_time.is_none() || last_time >= self.since);
            is_wanted || deletion.number > self.looks_back_until
        });
    }

    /// Moves past the current report, if all its errors were given out. Returns true if it has.
    fn pass_report(&mut self) -> bool {
        let Some(Report { log, place, .. }) = self.report.take_if(|it| it.errors.is_empty()) else {
            return false;
        };
        if let Some(log) = log {
            self.gone.remove(&log);
        }
        self.place = place.or(self.place);
        self.last_reported = self.last_reported.max(place.unwrap_or(0));
        true
    }
}

impl PatternCore {
    /// Has it also report the deletions that have lost nothing, if `tells_all` is true.
    pub(crate) fn reporting(mut self, tells_all: bool) -> PatternCore {
        self.reports.tells_all = tells_all;
        self
    }

    /// Has the receiver of one holder continue at its place among `saved`.
    pub(crate) fn resuming(mut self, saved: Option<&ChannelPositions>) -> PatternCore {
        self.reports = DeletionReports::new(saved, self.place_key(), self.reports.since);
        self.hold = Hold::resuming_at(self.reports.place());
        self
    }

    /// Returns true if its pattern is known to have matched channels that are deleted, so that it is no error if none is left.
    pub(crate) fn has_matched_deleted(&self) -> bool {
        self.options.has_wildcard() && self.reports.matches == DeletedMatches::Found
    }

    /// Returns true if it would end without a match, although an earlier run may have had one.
    fn must_search_deleted(&self) -> bool {
        self.reports.matches == DeletedMatches::Unknown
            && !self.options.follow
            && self.channels.is_empty()
            && self.options.has_wildcard()
            && self.keeps_place()
    }

    /// The key of its place among [`ChannelPositions`].
    pub(super) fn place_key(&self) -> NodeId {
        self.share.as_ref().map_or(NodeId::NONE, |share| share.holder.node())
    }

    /// Asks for a round that begins after this moment, and returns its number.
    pub(super) fn next_round(&mut self) -> u64 {
        self.reports.wanted = self.reports.begun + 1;
        self.reports.wanted
    }

    /// The node has hinted at a deletion. A receiver that is about to end leaves it to its next run, or a steady turnover would keep it
    /// from ending. It still asks about the logs that it finds missing.
    pub(super) fn expect_deletion(&mut self) {
        if !self.listing.was_complete() || (self.options.follow && !self.ending.is_time_over()) {
            self.next_round();
        }
    }

    /// Notes that the log of a channel is gone, which is about to be forgotten or replaced. `position` is that of its stream, if it had one.
    pub(super) fn note_gone(&mut self, name: &ChannelName, stream: Option<(Start, Option<Position>)>) {
        let Some(channel) = self.channels.get(name) else { return };
        // A receiver that keeps its place reports each deletion once, so its report has to speak for its later runs too.
        let wants_more = (self.options.follow && self.options.until.is_none()) || self.keeps_place();
        let (start, position) = match (&channel.state, stream) {
            (_, Some((start, position))) => (Some(start), position),
            (ChannelState::Queued(start), _) => (Some(*start), self.position_of(channel)),
            (ChannelState::Done(position), _) if !wants_more || channel.sealed_on.is_some() => {
                (None, *position)
            }
            _ => (Some(self.later_start()), self.position_of(channel)),
        };
        let position = position.filter(|position| position.log == channel.log);
        let unread = start.map(|start| position.map_or(start, Start::Resume));
        // A node could announce logs without end. The list of deletions also has those in which reading has not begun.
        let is_replaced_in_list = self.listing.is_under_way() && channel.is_listed;
        let is_dispensable =
            position.is_none() && (is_replaced_in_list || self.reports.gone.len() >= MAX_MATCHES);
        let (log, round) = (channel.log, self.next_round());
        if is_dispensable {
            return;
        }
        self.add_gone(log, GoneLog { name: name.clone(), unread, position, round });
    }

    /// Notes that the log of a saved position is gone.
    pub(super) fn note_saved_gone(&mut self, name: &ChannelName, position: Position) {
        let (unread, round) = (Some(Start::Resume(position)), self.next_round());
        if position.log != LogId::NONE {
            self.add_gone(
                position.log,
                GoneLog { name: name.clone(), unread, position: Some(position), round },
            );
        }
    }

    fn add_gone(&mut self, log: LogId, gone: GoneLog) {
        self.reports.gone.entry(log).or_insert(gone);
    }

    fn keeps_place(&self) -> bool {
        self.stays_connected() || self.reports.resumes
    }

    /// Notes the log of a channel's cursor. If that is an earlier one which the list may lack, this is the last chance to report it.
    pub(super) fn on_cursor_in(&mut self, name: &ChannelName, log: LogId) {
        let Some(channel) = self.channels.get_mut(name).filter(|it| it.is_initial && it.log != log) else {
            return;
        };
        if self.reports.incomplete.as_mut().is_some_and(|reported| reported.insert(log)) {
            channel.log_of_cursor = Some(log);
        }
    }

    /// A stream has shown that the channel is still the listed log. Until then, its cursor could have been in a later one.
    pub(super) fn report_log_of_cursor(&mut self, name: &ChannelName) {
        if let Some(log) = self.channels.get_mut(name).and_then(|channel| channel.log_of_cursor.take()) {
            self.pending.push_back(Next::Error(self.reconnect.name_peer(deleted(name, log, false))));
        }
    }

    /// Handles a page of the list. `None` stands for a node that has no list.
    pub(super) fn on_deletions(&mut self, page: Option<DeletionsReply>, now: Instant) {
        let asked_for_place = self.pattern_of_place().is_some();
        let reports = &mut self.reports;
        if let DeletedMatches::Searching(_) = reports.matches {
            reports.state = State::Closing;
            match page {
                Some(page) if !page.deletions.is_empty() => reports.matches = DeletedMatches::Found,
                Some(page) if page.more => {
                    reports.matches = DeletedMatches::Searching(page.next);
                    reports.state = State::Due;
                }
                _ => reports.matches = DeletedMatches::Absent,
            }
            return;
        }
        let Some(DeletionsReply { more, after, missed, next, mut deletions, .. }) = page else {
            reports.incomplete.get_or_insert_default();
            reports.state = State::Closing;
            return;
        };
        if asked_for_place && after.is_some() {
            reports.place = after;
            reports.state = State::Due;
            return;
        }
        let missed = missed.filter(|_| reports.place().is_some() || reports.place.is_none());
        if reports.done == 0 && (after.is_none() || missed.is_some()) {
            reports.incomplete.get_or_insert_default();
        }
        if reports.is_looking_back() {
            reports.drop_older(&mut deletions);
        }
        reports.place = after;
        reports.state = State::Telling { deletions: deletions.into(), missed, next, more };
        if after.is_none() && reports.has_positions {
            reports.place = Some(Deletions::BEGINNING);
            (reports.only_known_until, reports.last_reported) = (next, next);
            reports.state = State::Due;
        } else if after.is_none() {
            let place = reports.since.map_or(next, Deletions::place_at).min(next);
            reports.place = Some(place);
            if place < next {
                reports.looks_back_until = next;
                reports.state = State::Due;
            }
            // The next run is to be told from here on, also if this one never commits.
            self.store_place(place, now);
        }
    }

    /// Goes on until a report is ready, or the node or a stream has to be waited for.
    pub(super) fn advance_deletions(&mut self, now: Instant) {
        while matches!(self.phase, Phase::Reading) && self.reports.report.is_none() {
            let reports = &mut self.reports;
            match &mut reports.state {
                State::Idle if reports.wanted == reports.begun => return,
                State::Idle => (reports.state, reports.begun) = (State::Due, reports.wanted),
                State::Due if !self.reconnect.is_ready() => return,
                State::Due => {
                    if !self.ask_for_deletions(now) {
                        return;
                    }
                }
                State::Asking(_) => return,
                // Until the channels are listed, it is not known which of the positions are in deleted logs.
                State::Telling { .. } | State::Closing
                    if !self.listing.was_complete() || self.listing.is_under_way() =>
                {
                    return;
                }
                State::Telling { missed: missed @ Some(_), .. } => {
                    let (errors, place) = ([deletion::missed(&self.options.pattern)].into(), missed.take());
                    reports.report = Some(Report { errors, log: None, place });
                }
                State::Telling { deletions, next, more, .. } => match deletions.pop_front() {
                    // Its stream may still have records, and then ends by itself.
                    Some(deletion)
                        if self.channels.get(&deletion.name).is_some_and(|it| it.reads(&deletion)) =>
                    {
                        return deletions.push_front(deletion);
                    }
                    Some(deletion) => self.report_listed(&deletion),
                    None => {
                        reports.place = Some(*next);
                        reports.state = if *more { State::Due } else { State::Closing };
                    }
                },
                State::Closing => match reports.gone.iter().find(|(_, gone)| gone.round <= reports.begun) {
                    Some((&log, GoneLog { name, unread, .. })) => {
                        let is_told = reports.tells_all || unread.is_some();
                        let error = is_told.then(|| deleted(name, log, false));
                        self.set_report(error.into_iter().collect(), log, None);
                    }
                    None => self.end_round(now),
                },
            }
        }
    }

    fn end_round(&mut self, now: Instant) {
        if self.must_search_deleted() {
            self.reports.matches = DeletedMatches::Searching(Deletions::BEGINNING);
            self.reports.state = State::Due;
            return;
        }
        self.reports.state = State::Idle;
        self.reports.done = self.reports.begun;
        self.open_queued(now);
    }

    /// The request for the next page.
    fn request_for_deletions(&self) -> Deletions {
        let pattern = self.pattern_of_place().unwrap_or_else(|| self.options.pattern.clone());
        match self.reports.matches {
            DeletedMatches::Searching(place) => Deletions::new(pattern, None, Some(place)),
            _ if self.reports.is_looking_back() => {
                Deletions::new(pattern, CursorName::new(Deletions::LAST_TIME).ok(), self.reports.place)
            }
            _ => Deletions::new(pattern, self.cursor_name().cloned(), self.reports.place),
        }
    }

    /// Returns false if it has to be tried again at the next turn.
    fn ask_for_deletions(&mut self, now: Instant) -> bool {
        if !self.is_served(FrameType::DELETIONS) {
            self.on_deletions(None, now);
            return true;
        }
        let request = Request::Deletions(self.request_for_deletions());
        let Some(connection) = self.reconnect.connection() else { return false };
        let reports = &mut self.reports;
        match connection.request(request) {
            Ok(stream) => reports.state = State::Asking(stream),
            Err(_) => self.turns.schedule(now),
        }
        !matches!(reports.state, State::Due)
    }

    /// The pattern of its pattern cursor, if that differs from its own and has to be asked for the place first.
    fn pattern_of_place(&self) -> Option<Pattern> {
        if self.reports.place.is_some() || self.cursor_name().is_none() {
            return None;
        }
        self.options.held_pattern().filter(|held| *held != self.options.pattern)
    }

    /// Makes the report of a deletion in the list, if it concerns this receiver.
    fn report_listed(&mut self, deletion: &Deletion) {
        let Deletion { name, log, number, .. } = deletion;
        if self.channels.get(name).is_some_and(|channel| channel.log == *log) {
            self.note_gone(name, None);
            self.report_deleted(name);
            self.forget_channel(name);
        }
        let reports = &self.reports;
        let unread = match reports.gone.get(log) {
            Some(gone) => gone.unread,
            None if *number > reports.only_known_until && self.would_have_read(name, *log) => {
                Some(self.later_start())
            }
            None => return,
        };
        let gap = unread.zip(deletion.end).and_then(|(start, to)| {
            let from = first_unread(start, deletion, to, !self.commits.has_sought);
            (from < to).then(|| deletion::gap(name, *log, from, to))
        });
        let may_have_lost = unread.is_some() && deletion.end.is_none();
        let last = (reports.tells_all || may_have_lost).then(|| deleted(name, *log, deletion.end.is_some()));
        self.set_report(gap.into_iter().chain(last).collect(), *log, Some(*number));
    }

    /// Returns true if a log that it has never seen was this receiver's to read.
    fn would_have_read(&self, name: &ChannelName, log: LogId) -> bool {
        // A position in a later log shows that an earlier run has passed this one.
        // A known log that is gone itself may be an earlier one, which a restore has taken away.
        let exists = |known: &&MatchingChannel| known.recreated.is_none() && known.is_listed;
        let is_passed =
            self.channels.get(name).filter(exists).is_some_and(|later| self.position_of(later).is_some());
        (self.options.follow || self.keeps_place() || self.reports.since.is_some())
            && self.options.selects(name)
            && (self.share.is_some() || self.options.pattern.matches(name))
            && !is_passed
            && self.claim(name, log)
    }

    fn set_report(&mut self, errors: VecDeque<Error>, log: LogId, place: Option<u64>) {
        let reports = &mut self.reports;
        reports.report = Some(Report { errors, log: Some(log), place });
        reports.matches = DeletedMatches::Found;
        // Later reports are about channels that were read in this run, whose cursors are not looked at again.
        if reports.done == 0
            && let Some(reported) = &mut reports.incomplete
        {
            reported.insert(log);
        }
        // A merge of all holders may still hold the log's last record back. It asks for the next one only after that.
        if self.share.is_none() || self.options.merge.is_none() {
            reports.pass_report();
        }
    }

    /// The next error of the report that is ready. A program that asks for more has got the one before.
    pub(super) fn next_report(&mut self, now: Instant) -> Option<Error> {
        while self.reports.pass_report() {
            self.advance_deletions(now);
        }
        let error = self.reports.report.as_mut()?.errors.pop_front()?;
        Some(self.reconnect.name_peer(error))
    }

    /// The program has got the report that was given out last. Only now do positions and commits pass it.
    pub(crate) fn confirm_report(&mut self, now: Instant) {
        if self.reports.pass_report() {
            self.advance_deletions(now);
        }
    }
}

impl MatchingChannel {
    fn reads(&self, deletion: &Deletion) -> bool {
        self.log == deletion.log && matches!(self.state, ChannelState::Active(_))
    }
}

/// The first offset of a deleted log that a reader from `start` has not got. Its cursor knows that unless reading had begun.
fn first_unread(start: Start, deletion: &Deletion, end: Offset, uses_cursor: bool) -> Offset {
    match (start, deletion.cursor.filter(|_| uses_cursor)) {
        // The log may have gone before the receiver of a restored cursor was told its roll-back.
        (Start::Resume(position), _) if position.log == deletion.log => {
            position.before_restore().unwrap_or(position).offset
        }
        (_, Some(offset)) | (Start::Offset(offset), _) => offset,
        (Start::Latest, _) => end,
        (Start::Last(count), _) => Offset(end.0.saturating_sub(count)).max(deletion.first),
        _ => deletion.first,
    }
}
