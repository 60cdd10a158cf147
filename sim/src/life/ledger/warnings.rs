//! Checks that each report of a loss is true, and notes which records it accounts for.

use std::ops::Range;

use netchan_node::{Error, ErrorCause, ErrorKind};
use netchan_proto::wire::GapReason;

use super::Ledger;
use super::logs::{History, Place};
use super::removals::Removal;
use crate::life::families::Family;
use crate::life::plan::{DEVICE, Flow, HUB};
use crate::runtime::{note, now};

/// The length of a node's list of deletions, with shrunk tables.
const LISTED_DELETIONS: usize = 32;

impl Ledger {
    /// Takes the errors that report a loss, and returns the others.
    pub(in crate::life) fn told(&mut self, flow: Flow, error: Error) -> Result<(), Error> {
        let logs = self.logs_meant(flow, &error);
        let any = |is_so: fn(&History) -> bool| logs.iter().any(|log| is_so(&self.logs[*log]));
        let has_lost = any(|log| log.gone.is_some() || log.has_returned || log.rolled_back.is_some());
        let (what, is_true) = match error.kind() {
            ErrorKind::Gap { from, to, why } => {
                let what = if why == GapReason::Damaged { "gaps of damaged records" } else { "gaps" };
                // For a reader that has not asked for all deletions, the gap is the whole report.
                let has_asked = flow == Flow::Push || self.plan.readings[&flow].reports_deletions;
                if error.why() == Some(ErrorCause::ChannelDeleted) && !has_asked {
                    self.note_deletion(flow, &logs);
                }
                (what, self.note_gap(flow, &logs, from.0..to.0, why))
            }
            ErrorKind::Truncated { end, .. } => {
                let is_true =
                    self.note_roll_back(flow, &logs, end.0) || self.is_restored_at(flow, &logs, end.0);
                self.discard(flow, &logs, end.0);
                ("rollbacks", is_true)
            }
            _ if flow == Flow::Push && error.why() == Some(ErrorCause::RecordsLost) => {
                // A restore may also take back a note that has no records, such as that of a gap.
                let is_undone = |log: &usize| self.is_undone(HUB, self.logs[*log].created, now());
                ("losses of the hub", has_lost || logs.iter().any(is_undone))
            }
            ErrorKind::Exists if flow == Flow::Push => ("mixed copies", self.note_mixed_copy(&error)),
            ErrorKind::Deleted | ErrorKind::OtherLog
                if error.kind() == ErrorKind::Deleted || !flow.has_pattern() =>
            {
                let is_true = any(|log| log.gone.is_some() || log.has_returned)
                    || self.note_other_history(flow, &logs, &error);
                self.note_deletion(flow, &logs);
                // Without a cursor or a copy, a push cannot know which records it has sent (docs/fleets.md).
                if flow == Flow::Push
                    && !self.plan.readings[&flow].has_cursor
                    && error.why() == Some(ErrorCause::UnknownEnd)
                {
                    let gone: Vec<usize> =
                        logs.into_iter().filter(|log| self.logs[*log].gone.is_some()).collect();
                    self.reader(flow).warned_of.extend(gone);
                }
                ("reported deletions", is_true)
            }
            ErrorKind::MissedDeletions => ("missed deletions", self.note_missed_deletions(flow)),
            _ => return Err(error),
        };
        note(&format!("{flow:?} is told {:?} of {:?}: {error}", error.kind(), error.log()));
        self.report.count(what);
        if !is_true {
            self.violate(format!("{flow:?} is told falsely: {error}"));
        }
        Ok(())
    }

    /// The logs that an error may be about.
    fn logs_meant(&self, flow: Flow, error: &Error) -> Vec<usize> {
        let is_meant = |log: &History| match (error.log(), error.channel()) {
            (Some(id), Some(name)) if error.kind() != ErrorKind::OtherLog => {
                log.id == id && log.name == *name
            }
            (_, Some(name)) => log.name == *name,
            (_, None) => !flow.has_pattern() && log.family == flow.source(),
        };
        (0..self.logs.len()).filter(|log| is_meant(&self.logs[*log])).collect()
    }

    /// Returns true if one of these logs no longer has the records, and the reader has not committed them.
    fn note_gap(&mut self, flow: Flow, logs: &[usize], gap: Range<u64>, why: GapReason) -> bool {
        let is_missing = |log: &History| {
            let first = if log.gone.is_some() || log.has_returned { log.highest.1 } else { log.highest.0 };
            let is_damaged = |offset: u64| {
                let mut places = self.places.iter().filter(|place| self.logs[place.log].id == log.id);
                places.any(|place| place.offset == offset && place.is_damaged)
            };
            match why {
                GapReason::Damaged => gap.clone().all(is_damaged),
                // A worker is not told why its jobs are gone.
                _ if flow == Flow::Jobs => gap.clone().all(|offset| offset < first || is_damaged(offset)),
                _ => gap.end <= first,
            }
        };
        let Some(log) = logs.iter().map(|log| &self.logs[*log]).rfind(|log| is_missing(log)) else {
            return false;
        };
        let places: Vec<usize> =
            log.places.iter().take(gap.end as usize).skip(gap.start as usize).copied().collect();
        self.reader(flow).reported.extend(&places);
        let arrivals = places.iter().filter_map(|place| self.readers[&flow].arrivals.get(place));
        arrivals.filter(|it| it.is_committed()).all(|it| self.excuse_lost_commit(flow, it).is_some())
    }

    fn note_deletion(&mut self, flow: Flow, logs: &[usize]) {
        let reader = self.readers.entry(flow).or_default();
        let deletions = logs.iter().filter_map(|log| Some((*log, self.logs[*log].gone?.0)));
        if !flow.has_pattern() {
            // The receiver of one channel cannot learn which records it has missed (docs/receiving.md).
            reader.warned_of.extend(deletions.map(|(log, _)| log));
            reader.opened = None;
        } else if let Some(at) = deletions.map(|(_, at)| at).min() {
            reader.deletions_told = reader.deletions_told.max(at);
        }
    }

    /// Returns true if the node's list may have lost a deletion that the reader has not committed. The warning accounts only for those.
    fn note_missed_deletions(&mut self, flow: Flow) -> bool {
        let machine = flow.source().machine();
        let since = self.readers[&flow].deletions_committed;
        let is_undone = self.is_undone(machine, since, now());
        let reading = self.plan.readings[&flow];
        let is_forgotten = |log: &History| {
            // With a cursor, the node can tell whether a deletion matches the pattern (docs/many-channels.md).
            let may_match = log.family == flow.source() || (reading.saves && log.family.machine() == machine);
            let is_lost = |at| is_undone || self.deletions_since(machine, at) > LISTED_DELETIONS;
            may_match && log.gone.is_some_and(|(at, _)| at >= since && is_lost(at))
        };
        let forgotten: Vec<usize> =
            (0..self.logs.len()).filter(|log| is_forgotten(&self.logs[*log])).collect();
        let newest = forgotten.iter().filter_map(|log| self.logs[*log].gone).map(|(at, _)| at).max();
        let reader = self.reader(flow);
        reader.warned_of.extend(&forgotten);
        reader.deletions_told = reader.deletions_told.max(newest.unwrap_or_default());
        is_undone || !forgotten.is_empty()
    }

    /// Returns true if the error may mean that a restore has left one of these logs with another history than the reader has seen. The node
    /// then treats the position as one of a deleted log (docs/many-channels.md).
    fn note_other_history(&mut self, flow: Flow, logs: &[usize], error: &Error) -> bool {
        let is_unclear = error.kind() == ErrorKind::OtherLog || error.why() == Some(ErrorCause::UnknownEnd);
        let is_undone = |(index, place): (usize, &Place)| {
            logs.contains(&place.log)
                && matches!(place.lost, Some((_, Removal::Restore)))
                && self.has_had(flow, index)
        };
        let is_true = is_unclear && self.places.iter().enumerate().any(is_undone);
        if is_true {
            logs.iter().for_each(|log| self.logs[*log].has_returned = true);
            // The reader takes the log for a new one, and begins it again.
            self.readers
                .entry(flow)
                .or_default()
                .forget_commits(|place| logs.contains(&self.places[place].log));
        }
        is_true
    }

    /// Returns true if one of these logs has lost a record from `end` on, since the reader has last committed a roll-back of it.
    fn note_roll_back(&mut self, flow: Flow, logs: &[usize], end: u64) -> bool {
        let reader = self.readers.entry(flow).or_default();
        let is_news = |place: &Place| {
            let known = reader.roll_backs_committed.get(&place.log).copied();
            logs.contains(&place.log)
                && place.offset >= end
                && place.lost.is_some_and(|(at, _)| Some(at) > known)
        };
        let oldest = self
            .places
            .iter()
            .filter(|place| is_news(place))
            .filter_map(|place| Some((place.lost?.0, place.log)))
            .min();
        reader.roll_backs_told.extend(oldest.map(|(at, log)| (log, at)));
        oldest.is_some()
    }

    /// Forgets the records from `end` on.
    fn discard(&mut self, flow: Flow, logs: &[usize], end: u64) {
        let is_meant =
            |place: &usize| logs.contains(&self.places[*place].log) && self.places[*place].offset >= end;
        let places: Vec<usize> = self.readers[&flow].arrivals.keys().copied().filter(is_meant).collect();
        let reader = self.reader(flow);
        for place in places {
            reader.arrivals.remove(&place);
            reader.uncommitted.remove(&place);
            reader.discarded.insert(place);
        }
    }

    /// Returns true if the copy that an error names may have records of another log of the device.
    fn note_mixed_copy(&mut self, error: &Error) -> bool {
        let is_source = |log: &History| {
            log.family == Family::Logs
                && error.channel().is_some_and(|copy| copy.as_str().ends_with(log.name.as_str()))
        };
        let sources: Vec<usize> = (0..self.logs.len()).filter(|log| is_source(&self.logs[*log])).collect();
        // A push with a cursor then stops that channel, until an operator deletes the copy or the cursor (docs/fleets.md).
        if error.to_string().contains("delete this copy") {
            let present = sources.iter().rfind(|log| self.logs[**log].gone.is_none());
            self.reader(Flow::Push).given_up.extend(present.or(sources.last()));
            // A restore of the device has this effect only if it takes back the creation of the log that the copy has by then.
            let is_taken_back =
                |log: &usize| self.is_undone(DEVICE, self.logs[*log].created, self.logs[*log].created);
            // One of the hub has it only if it takes back the note that the copy has changed from one log to the next.
            let is_hub_undone =
                sources.get(1).is_some_and(|second| self.is_undone(HUB, self.logs[*second].created, now()));
            return is_hub_undone || (sources.len() > 1 && sources.iter().any(is_taken_back));
        }
        sources.len() > 1
    }
}
