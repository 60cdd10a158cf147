//! Permits each removal by the rules of docs/storage.md and docs/many-channels.md, and expects abandoned channels to go.
//!
//! A record is needed while a queue has not finished it, or while its channel holds records for a cursor whose reader has not got it.

use std::ops::Range;
use std::time::Duration;

use netchan_proto::{ChannelName, Instant, LogOptions, Retention, WhenFull};
use netchan_store::Store;

use super::excuses::Route;
use super::logs::{History, Place};
use super::{Cause, Ledger};
use crate::life::families::{Family, NEVER_FREE, SHORT_IDLE};
use crate::life::plan::{Fault, Flow, HUB, Program};
use crate::life::{DAY, LONG_SILENCE, SECOND};
use crate::runtime::{Machine, note, now, wall_time};

/// The bytes that a log may have had beyond those of its records: the heads of empty segments.
const UNCOUNTED: u64 = 12 << 10;
/// A log makes room before it writes, so an append that is not on the disk yet may have filled it.
const LARGEST_BATCH: u64 = 48 << 10;
/// A pattern of more channels than this may not use the idle ones.
const MAX_USED_BY_PATTERN: usize = 100;

/// A cause for which records go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Removal {
    Age,
    Size,
    Count,
    FreeSpace,
    TrimOldest,
    /// A queue without limits removes its finished jobs.
    Finished,
    /// A channel that keeps the latest record of each key removes the others.
    Cleaning,
    Truncate,
    Delete,
    Date,
    Idle,
    Restore,
    PowerCut,
    /// A write had no space, or was under way when its process died.
    Kill,
    /// A write or sync has failed.
    Failure,
}

impl Ledger {
    /// Judges that a log begins at `first` now, and has `bytes`. Its settings may have changed in the same step, so either of two may permit it.
    pub(super) fn judge_trim(
        &mut self,
        index: usize,
        store: &Store,
        first: u64,
        bytes: u64,
        options: [LogOptions; 2],
    ) {
        let log = &self.logs[index];
        let (name, range) = (&log.name, log.first..first.min(log.end()));
        let is_ordered =
            |cause: &Cause| matches!(cause, Cause::Truncation(of, before) if of == name && before.0 >= first);
        let verdict = if self.is_happening(is_ordered) && !log.is_latest() {
            Ok(Removal::Truncate)
        } else {
            let [new, old] =
                options.map(|options| self.permit_trim(log, store, &range, bytes, &options.retention));
            new.or_else(|why| old.or(Err(why)))
        };
        note(&format!("{name} loses {range:?}: {verdict:?}"));
        match verdict {
            Ok(cause) => self.count_removal(index, cause),
            Err(why) => {
                self.violate(format!("{name} loses {range:?}, although {why}: {:?}", options[0].retention))
            }
        }
    }

    fn permit_trim(
        &self,
        log: &History,
        store: &Store,
        range: &Range<u64>,
        bytes: u64,
        retention: &Retention,
    ) -> Result<Removal, String> {
        if retention.is_latest() {
            let need = || self.need(log, store, range, retention, bytes + self.bytes_in(log, range), false);
            return self.removed_value(log, range.end).or_else(need).map_or(Ok(Removal::Cleaning), Err);
        }
        let left = log.end() - range.end;
        if Some(left) < retention.keep_records || Some(bytes) < retention.keep_bytes {
            return Err("it keeps less than its minimum".to_owned());
        }
        let newest = log.places[..range.end as usize].last().map(|place| self.age_of(&self.places[*place]));
        let before = bytes + self.bytes_in(log, range);
        let is_short =
            self.affected(now(), |cause| *cause == Cause::Fault(Fault::FullDisk, log.family.machine()));
        let is_full = is_short || retention.ceiling.is_some_and(|ceiling| before + LARGEST_BATCH >= ceiling);
        let Retention { max_age, max_bytes, max_records, min_free, .. } = *retention;
        let has_limit = max_age.is_some() || max_bytes.or(max_records).or(min_free).is_some();
        let causes = [
            (Removal::Age, max_age.zip(newest).is_some_and(|(most, age)| age >= most)),
            (Removal::Size, max_bytes.is_some_and(|most| bytes >= most)),
            (Removal::Count, max_records.is_some_and(|most| left >= most)),
            (Removal::FreeSpace, min_free.is_some_and(|least| least == NEVER_FREE || is_short)),
            (Removal::Finished, retention.is_queue() && !has_limit),
            (Removal::TrimOldest, retention.when_full == WhenFull::TrimOldest && is_full),
        ];
        let mut causes = causes.into_iter().filter(|(_, applies)| *applies).map(|(cause, _)| cause);
        let Some(need) = self.need(log, store, range, retention, before, false) else {
            return causes.next().ok_or_else(|| "no limit is reached".to_owned());
        };
        causes.find(|cause| *cause == Removal::TrimOldest && !retention.is_queue()).ok_or(need)
    }

    /// The most time that has passed since the node gave a record its time. It does so before the write, which a full disk delays.
    fn age_of(&self, place: &Place) -> Duration {
        let is_clock_behind =
            self.happened(Instant(0), now(), |cause| matches!(cause, Cause::Fault(Fault::ClockBack, _)));
        if !is_clock_behind {
            return wall_time().since(place.time);
        }
        // The node does not notice a change of the clock between two records that it shows within a second (docs/storage.md).
        let hides_change = |later: &&Place| {
            let is_close = |earlier: usize| later.time.since(self.places[earlier].time) < SECOND;
            later.time <= later.clock && later.previous.is_some_and(is_close)
        };
        let oldest = std::iter::successors(Some(place), |place| Some(&self.places[place.previous?]))
            .find(|it| !hides_change(it));
        self.most_time_since(self.sent[oldest.unwrap_or(place).id].at)
    }

    /// The time since `then`, with the steps by which the clock was set forward. Retention believes those while a channel is not open
    /// (docs/storage.md).
    pub(super) fn most_time_since(&self, then: Instant) -> Duration {
        let steps = self.set_ahead.iter().filter(|(at, _)| *at >= then).map(|(_, step)| *step);
        now().since(then) + steps.sum::<Duration>()
    }

    /// Judges that a log is gone, and returns the cause.
    pub(super) fn judge_deletion(&mut self, index: usize, store: &Store) -> Removal {
        let log = &self.logs[index];
        let cause = if self.is_happening(|cause| matches!(cause, Cause::Deletion(name) if *name == log.name))
        {
            Removal::Delete
        } else if log.expiry.expires_at().is_some_and(|date| date <= wall_time()) {
            Removal::Date
        } else {
            if let Some(why) = self.objection_to_idle(log, store) {
                self.violate(format!("{} expires, although {why}", log.name));
            }
            Removal::Idle
        };
        self.report.count("deletions");
        self.count_removal(index, cause);
        cause
    }

    fn objection_to_idle(&self, log: &History, store: &Store) -> Option<String> {
        let written = log.places.last().map_or(log.created, |place| self.places[*place].written);
        let unused = log
            .places
            .last()
            .map_or(self.most_time_since(log.created), |place| self.age_of(&self.places[*place]));
        if log.expiry.expires_idle().is_none_or(|idle| unused < idle) {
            return Some(format!("it was written {unused:?} ago, and has {:?}", log.expiry));
        }
        // A node that has stopped since need not remember a lookup.
        let is_recent = |at: &Instant| Some(now().since(*at)) < log.expiry.expires_idle();
        let is_remembered =
            |at: &Instant| !self.affected(*at, |cause| cause.is_absence_on(log.family.machine()));
        if let Some(at) = log.looked_up.filter(is_recent).filter(is_remembered) {
            return Some(format!("a key was looked up {:?} ago", now().since(at)));
        }
        let (range, retention) = (log.first..log.end(), log.options.unwrap_or_default().retention);
        let bytes = self.bytes_in(log, &range);
        self.user(log, written)
            .or_else(|| self.need(log, store, &range, &retention, bytes, unused >= LONG_SILENCE))
    }

    /// Names a reader or a push that has been connected to the log since its last record was `written`.
    fn user(&self, log: &History, written: Instant) -> Option<String> {
        let place = *log.places.last()?;
        let is_connected = |flow: Flow| {
            self.plan.readings[&flow].follows && self.readers[&flow].opened.is_some_and(|at| at < written)
        };
        let is_undisturbed = |route: Route| {
            let is_stop = |cause: &Cause| matches!(cause, Cause::Stopping(it) | Cause::Crashed(it) | Cause::Away(it) if *it == route.from);
            !self.affected(written, |cause| route.is_interrupted_by(cause) || is_stop(cause))
        };
        let is_push_undisturbed = is_undisturbed(Route { from: Program::Device, to: HUB });
        if log.family == Family::Copies && is_connected(Flow::Push) && is_push_undisturbed {
            let mut sources = self.places_in(Family::Logs, self.places[place].id);
            if sources.any(|source| self.logs[source.log].gone.is_none()) {
                return Some("the push is connected".to_owned());
            }
        }
        let is_small = self.logs.iter().filter(|it| it.family == log.family && it.gone.is_none()).count()
            <= MAX_USED_BY_PATTERN;
        let mut flows = self.plan.flows_from(log.family);
        let flow =
            flows.find(|flow| is_connected(*flow) && self.readers[flow].arrivals.contains_key(&place))?;
        let route = Route { from: self.plan.reader_of(flow)?, to: log.family.machine() };
        (is_small && is_undisturbed(route) && !self.may_be_sealed(log))
            .then(|| format!("{flow:?} is connected"))
    }

    /// Describes a need for one of these records, in a log that has had at most `bytes`. With `may_lapse`, silent cursors have none.
    fn need(
        &self,
        log: &History,
        store: &Store,
        range: &Range<u64>,
        retention: &Retention,
        bytes: u64,
        may_lapse: bool,
    ) -> Option<String> {
        retention.hold_cursors.filter(|most| bytes <= *most)?;
        self.plan.flows_from(log.family).find_map(|flow| {
            let places = log.places.get(range.start as usize..range.end as usize)?;
            let mut readable = places.iter().filter(|place| !self.places[**place].is_damaged);
            let place =
                readable.find(|place| self.is_wanted(flow, **place) && !self.has_had(flow, **place))?;
            let is_silent = self.is_silent(flow);
            // A cursor that has changed in this step may have come after the removal.
            let mut cursors = store.cursors().list(None, None, usize::MAX).into_iter().filter(|cursor| {
                cursor.key.cursor.as_str() == flow.cursor()
                    && Family::of(cursor.key.channel.as_str()) == log.family
                    && cursor.moved < wall_time()
            });
            // A pattern's cursor is stored before the cursors of its channels.
            let is_held = flow == Flow::Jobs
                || cursors.any(|cursor| {
                    (flow.has_pattern() && !is_silent) || cursor.position.iter().any(|at| at.log == log.id)
                });
            let is_held = is_held && (flow != Flow::Jobs || retention.is_queue());
            (is_held && !(may_lapse && is_silent))
                .then(|| format!("{flow:?} needs #{}", self.places[*place].id))
        })
    }

    /// A pattern that does not follow speaks up only at its start (docs/storage.md).
    fn is_silent(&self, flow: Flow) -> bool {
        let reader = &self.readers[&flow];
        let is_visitor = flow.has_pattern() && !self.plan.readings[&flow].follows;
        let heard = if is_visitor { reader.heard.min(reader.visited) } else { reader.heard };
        now().since(heard) >= LONG_SILENCE
    }

    /// The most bytes that these records can take. Truncated records take theirs until their whole segment goes.
    fn bytes_in(&self, log: &History, range: &Range<u64>) -> u64 {
        let earlier = log.places.get(..=range.start as usize).unwrap_or_default();
        let start = earlier.iter().rposition(|place| self.places[*place].begins_segment);
        let places =
            log.places.get(start.unwrap_or(range.start as usize)..range.end as usize).unwrap_or_default();
        places.iter().map(|place| self.places[*place].bytes).sum::<u64>() + UNCOUNTED
    }

    fn count_removal(&mut self, log: usize, cause: Removal) {
        self.report.count(if cause == Removal::Cleaning { "cleanings" } else { "removals" });
        self.logs[log].removals_seen.insert(cause);
    }

    /// The channels that expire soon after their last use, whatever their readers have left.
    pub(in crate::life) fn short_lived(&self, machine: Machine) -> Vec<ChannelName> {
        self.names_where(machine, is_short_lived)
    }

    /// Describes a channel that should expire now that nobody uses it: soon, or else `after_a_month`.
    pub(in crate::life) fn unexpired(&self, after_a_month: bool) -> Option<String> {
        let is_due = |log: &&History| if after_a_month { log.expiry.expires() } else { is_short_lived(log) };
        // The moves of a cleaning count as a use (docs/many-channels.md), and may come only once a hold has lapsed.
        let is_just_cleaned = |log: &History| {
            let last = log.places.last().map(|place| &self.places[*place]);
            after_a_month && last.is_some_and(|place| place.is_moved() && now().since(place.written) < DAY)
        };
        let log = self.logs.iter().filter(|log| log.gone.is_none() && !is_just_cleaned(log)).find(is_due)?;
        Some(format!("{} is abandoned, but does not expire with {:?}", log.name, log.expiry))
    }
}

fn is_short_lived(log: &History) -> bool {
    log.expiry.expires_idle() == Some(SHORT_IDLE)
        && log.options.is_some_and(|it| it.retention.hold_cursors.is_none())
}
