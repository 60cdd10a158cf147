//! Checks that each report of a loss is true, and notes which records it accounts for.

use std::ops::Range;

use netchan_node::{Error, ErrorCause, ErrorKind};
use netchan_proto::Instant;

use super::logs::{History, Place};
use super::removals::Removal;
use super::{Cause, Ledger};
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
        let machine = flow.source().machine();
        let (what, is_true) = match error.kind() {
            ErrorKind::Gap { from, to, .. } => ("gaps", self.note_gap(flow, &logs, from.0..to.0)),
            ErrorKind::Truncated { end, .. } => {
                let is_true = any(|log| log.rolled_back.is_some());
                self.discard(flow, &logs, end.0);
                ("rollbacks", is_true)
            }
            _ if flow == Flow::Push && error.why() == Some(ErrorCause::RecordsLost) => {
                ("losses of the hub", has_lost)
            }
            ErrorKind::Exists if flow == Flow::Push => ("mixed copies", self.note_mixed_copy(&error)),
            ErrorKind::Deleted | ErrorKind::OtherLog
                if error.kind() == ErrorKind::Deleted || !flow.has_pattern() =>
            {
                // The receiver of one channel cannot learn which records it has missed (docs/receiving.md).
                let is_true = any(|log| log.gone.is_some() || log.has_returned)
                    || self.note_other_history(flow, &logs, &error);
                if !flow.has_pattern() {
                    (self.reader(flow).warned, self.reader(flow).opened) = (Some(now()), None);
                }
                ("reported deletions", is_true)
            }
            ErrorKind::MissedDeletions => {
                self.reader(flow).warned = Some(now());
                let is_true = self.deletions_since(machine, Instant(0)) > LISTED_DELETIONS
                    || self.is_undone(machine, Instant(0));
                ("missed deletions", is_true)
            }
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
    fn note_gap(&mut self, flow: Flow, logs: &[usize], gap: Range<u64>) -> bool {
        let is_removed = |log: &History| {
            gap.end <= if log.gone.is_some() || log.has_returned { log.highest.1 } else { log.highest.0 }
        };
        let Some(log) = logs.iter().map(|log| &self.logs[*log]).rfind(|log| is_removed(log)) else {
            return false;
        };
        let places: Vec<usize> =
            log.places.iter().take(gap.end as usize).skip(gap.start as usize).copied().collect();
        let is_undone = self.is_undone(log.family.machine(), log.created);
        let reader = self.reader(flow);
        reader.reported.extend(&places);
        is_undone || !places.iter().any(|place| reader.arrivals.get(place) == Some(&true))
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
        }
        is_true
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
            let is_taken_back = |log: &usize| {
                let created = self.logs[*log].created;
                self.happened(created, created, |cause| *cause == Cause::Undone(DEVICE))
            };
            return sources.len() > 1
                && (self.is_undone(HUB, Instant(0)) || sources.iter().any(is_taken_back));
        }
        sources.len() > 1
    }
}
