//! Checks that each stored record reaches each of its readers once, or is reported to that reader, and that views end up right.

use std::collections::{BTreeMap, BTreeSet};

use netchan_proto::{ChannelName, Instant, LogId, Record};

use super::logs::{History, Place};
use super::{AFTERMATH, Cause, Ledger, before_aftermath};
use crate::life::SECOND;
use crate::life::plan::{Fault, Flow, HUB, Program};
use crate::runtime::{Machine, note, now};

/// So many deleted channels can have enough cursors to push an earlier orphan out of the shrunk table.
const DELETIONS_THAT_DROP_ORPHANS: usize = 8;

/// A projection's channels, each with the places of its records.
pub(in crate::life) type View = BTreeMap<ChannelName, BTreeSet<usize>>;

/// All that the reader of a flow has got. Records are known by their places.
#[derive(Default)]
pub(super) struct Reader {
    /// Each record that has arrived, and whether that is committed.
    pub(super) arrivals: BTreeMap<usize, bool>,
    /// The records that the open receiver has got since its last commit.
    pub(super) uncommitted: BTreeSet<usize>,
    /// The records that it was told to discard. They must arrive again if their log still has them.
    pub(super) discarded: BTreeSet<usize>,
    pub(super) reported: BTreeSet<usize>,
    /// The time at which its present handle was opened.
    pub(super) opened: Option<Instant>,
    /// The time of its first commit. It need not learn of earlier deletions.
    pub(super) began: Option<Instant>,
    /// The last time at which its cursors certainly were not silent.
    pub(super) heard: Instant,
    /// The last time at which it was told of deletions whose records cannot be named.
    pub(super) warned: Option<Instant>,
    /// The logs whose copy it has given up with an error.
    pub(super) given_up: BTreeSet<usize>,
}

impl Ledger {
    pub(super) fn reader(&mut self, flow: Flow) -> &mut Reader {
        self.readers.entry(flow).or_default()
    }

    pub(in crate::life) fn opened(&mut self, flow: Flow) {
        note(&format!("{flow:?} is opened"));
        self.reader(flow).uncommitted.clear();
        self.reader(flow).opened = Some(now());
    }

    /// The reader has no position.
    pub(in crate::life) fn starts_anew(&mut self, flow: Flow) {
        self.reader(flow).began = None;
    }

    /// A restore has taken the cursors of a machine back to this time.
    pub(super) fn forget_progress(&mut self, machine: Machine, time: Instant) {
        for (_, reader) in self.readers.iter_mut().filter(|(flow, _)| flow.source().machine() == machine) {
            reader.began.take_if(|began| *began >= time);
            reader.heard = Instant(0);
        }
    }

    fn place_of(&mut self, flow: Flow, record: &Record) -> Option<usize> {
        let id = self.identify(record);
        let is_it = |place: &Place| {
            (place.offset, place.time, self.logs[place.log].family)
                == (record.offset.0, record.timestamp, flow.source())
        };
        let place = self.sent[id].places.iter().copied().rfind(|place| is_it(&self.places[*place]));
        if place.is_none() {
            self.violate(format!(
                "{flow:?}: #{id} arrives at offset {}, where it was never written",
                record.offset
            ));
        }
        place
    }

    /// Returns the record's place.
    pub(in crate::life) fn arrived(&mut self, flow: Flow, record: &Record) -> Option<usize> {
        let place = self.place_of(flow, record)?;
        let Place { id, offset, written, .. } = self.places[place];
        note(&format!("#{id} arrives in {flow:?} at offset {offset}"));
        self.report.count("arrivals");
        let reader = self.reader(flow);
        let (is_repeated, is_committed) =
            (!reader.uncommitted.insert(place), reader.arrivals.insert(place, false) == Some(true));
        if (is_repeated || is_committed) && !self.is_undone(HUB, written) {
            let when = if is_repeated { "in one receiver" } else { "after its commit" };
            self.violate(format!("{flow:?}: #{id} arrives again {when}"));
        }
        Some(place)
    }

    pub(in crate::life) fn committed(&mut self, flow: Flow) {
        note(&format!("{flow:?} is committed"));
        self.reader(flow).began.get_or_insert(now());
        for place in std::mem::take(&mut self.reader(flow).uncommitted) {
            // A commit leaves out deleted channels.
            let is_committed = self.logs[self.places[place].log].gone.is_none();
            self.reader(flow).arrivals.insert(place, is_committed);
            self.reader(flow).heard = now();
        }
    }

    /// A record has been written to a log. If that is a copy, the push is at work.
    pub(super) fn copied(&mut self, id: usize, log: usize) {
        if Flow::Push.destination() == Some(self.logs[log].family) {
            let written = self.places_in(Flow::Push.source(), id).map(|place| place.written).min();
            let reader = self.reader(Flow::Push);
            reader.began.get_or_insert(now());
            // The copy may have been under way for long, but not since before its record.
            reader.heard = reader.heard.max(written.unwrap_or_default());
        }
    }

    pub(in crate::life) fn begin_job(&mut self, program: Program, job: &Record) {
        let Some(place) = self.place_of(Flow::Jobs, job) else { return };
        let id = self.places[place].id;
        note(&format!("#{id} is begun by {program:?}"));
        self.report.count("jobs");
        if let Some((first, worker)) = self.jobs_begun.insert(place, (now(), program))
            // The answer to a job fails once its queue is gone.
&& self.logs[self.places[place].log].gone.is_none()
&& !self.affected(first, |cause| cause.is_rough() || *cause == Cause::JobsLeft)
        {
            let is_holder = |cause: &Cause| matches!(cause, Cause::Stopped(other) if other.machine() == HUB && *other != worker);
            let state = if self.has_had(Flow::Jobs, place) { "finished" } else { "unfinished" };
            let stopped =
                if self.happened(first, now(), is_holder) { "its queue's node" } else { "its worker" };
            self.violate(format!("the {state} job #{id} runs again after a clean stop of {stopped}"));
        }
    }

    pub(in crate::life) fn end_job(&mut self, job: &Record, is_done: bool) {
        let Some(place) = self.place_of(Flow::Jobs, job) else { return };
        note(&format!("#{} has ended; done: {is_done}", self.places[place].id));
        if is_done {
            self.reader(Flow::Jobs).arrivals.insert(place, false);
        } else {
            self.jobs_begun.remove(&place);
        }
    }

    /// Returns true if the record is one of those that this flow must get.
    pub(super) fn is_wanted(&self, flow: Flow, place: usize) -> bool {
        let Place { id, log, written, .. } = self.places[place];
        let (sent, log) = (&self.sent[id], &self.logs[log]);
        // The acknowledgements of copies are not known. One that was written just before its log went may not have had one.
        let is_acknowledged = match sent.family == log.family {
            true => sent.ack.is_some(),
            false => log.gone.is_none_or(|(at, _)| at.since(written) > SECOND),
        };
        is_acknowledged && (flow != Flow::Stage || self.plan.is_staged(id))
    }

    /// Returns true if the reader has ever got the record or its report, even if a fault has undone that since.
    pub(super) fn has_had(&self, flow: Flow, place: usize) -> bool {
        let reader = &self.readers[&flow];
        reader.arrivals.contains_key(&place)
            || reader.discarded.contains(&place)
            || reader.reported.contains(&place)
            || flow
                .destination()
                .is_some_and(|family| self.places_in(family, self.places[place].id).next().is_some())
    }

    fn is_owed(&self, flow: Flow, place: usize) -> bool {
        let (reader, Place { id, log: index, offset, .. }) = (&self.readers[&flow], &self.places[place]);
        let log = &self.logs[*index];
        let is_copied = flow
            .destination()
            .is_some_and(|family| self.places_in(family, *id).any(|copy| copy.lost.is_none()));
        if is_copied
            || reader.arrivals.contains_key(&place)
            || reader.reported.contains(&place)
            || !self.is_wanted(flow, place)
        {
            return false;
        }
        match (flow, log.gone) {
            // Only the worker that is connected at the time hears of removed jobs, and only at its end (docs/workers.md).
            (Flow::Jobs, gone) => gone.is_none() && *offset >= log.highest.0,
            // A hub that has lost a copy gets back only what the device still has (docs/fleets.md).
            (_, Some((at, _))) => {
                !self.has_had(flow, place)
                    && !self.is_behind_position(flow, place)
                    && reader.warned < Some(at)
                    && self.must_learn_of_end(flow, log)
            }
            (_, None) => !reader.given_up.contains(index),
        }
    }

    /// Returns true if the record has replaced one that the reader had got, and the reader was not told of that roll-back. The report of a
    /// deletion then begins after it (docs/many-channels.md).
    fn is_behind_position(&self, flow: Flow, place: usize) -> bool {
        let Place { log, offset, .. } = self.places[place];
        let is_replaced =
            |it: &(usize, &Place)| it.1.log == log && it.1.offset >= offset && it.1.lost.is_some();
        let reader = &self.readers[&flow];
        let mut replaced = self.places.iter().enumerate().filter(is_replaced);
        self.logs[log].rolled_back.is_some()
            && replaced.any(|(it, _)| self.has_had(flow, it) && !reader.discarded.contains(&it))
    }

    /// Returns true if the reader must be told that this log is gone, and which of its records it has missed.
    fn must_learn_of_end(&self, flow: Flow, log: &History) -> bool {
        let (reading, machine) = (self.plan.readings[&flow], log.family.machine());
        let Some((gone, _)) = log.gone else { return false };
        let is_told = match flow {
            // Without a cursor, a push knows only of deletions during its run.
            Flow::Push if !reading.has_cursor => {
                reading.follows
                    && !self.happened(before_aftermath(log.created), gone.plus(AFTERMATH), Cause::is_fault)
            }
            Flow::Push => true,
            Flow::Rooms | Flow::Hosts => reading.reports_deletions,
            // The receiver of one channel waits for a missing one, and has its position refused by the next (docs/receiving.md).
            // The oldest cursors of deleted channels are dropped (docs/limits.md).
            _ => {
                self.logs.iter().any(|next| next.name == log.name && next.gone.is_none())
                    && (reading.saves
                        || flow == Flow::Stage
                        || self.deletions_since(machine, gone) < DELETIONS_THAT_DROP_ORPHANS)
            }
        };
        // A restore takes back the note of a deletion, and a full disk deletes without one.
        is_told
            && self.readers[&flow].began.is_some_and(|began| began < gone)
            && !self.is_undone(machine, gone)
            && !self.happened(gone, gone, |cause| *cause == Cause::Fault(Fault::FullDisk, machine))
    }

    pub(super) fn deletions_since(&self, machine: Machine, time: Instant) -> usize {
        let logs = self.logs.iter().filter(|log| log.family.machine() == machine);
        logs.filter(|log| log.gone.is_some_and(|(at, _)| at >= time)).count()
    }

    fn first_owed(&self, log: &History) -> Option<(Flow, usize)> {
        let mut flows = self.plan.flows_from(log.family);
        flows.find_map(|flow| Some((flow, *log.places.iter().find(|place| self.is_owed(flow, **place))?)))
    }

    pub(in crate::life) fn is_read(&self, log: LogId) -> bool {
        self.log_with(log).is_none_or(|log| self.first_owed(&self.logs[log]).is_none())
    }

    /// Describes a record that has neither arrived nor been reported.
    pub(in crate::life) fn missing(&self) -> Option<String> {
        let describe = |log: &History| {
            let (flow, place) = self.first_owed(log)?;
            let Place { id, offset, .. } = self.places[place];
            let fate = match log.gone {
                Some((_, cause)) => format!("its log is gone by {cause:?}"),
                None => if offset < log.first { "it is removed" } else { "it is there" }.to_owned(),
            };
            Some(format!(
                "{flow:?}: #{id} at {offset} of {} is neither received nor reported; {fate}",
                log.name
            ))
        };
        self.logs.iter().find_map(describe).or_else(|| self.unstored())
    }

    /// Describes a difference between a projection's view and the channels that exist.
    pub(in crate::life) fn wrong_view(&self, flow: Flow, view: &View) -> Option<String> {
        if !flow.has_pattern() || !self.plan.readings[&flow].reports_deletions {
            return None;
        }
        let mut shown = view.values().flatten().map(|place| &self.logs[self.places[*place].log]);
        if let Some(log) = shown.find(|log| self.must_learn_of_end(flow, log)) {
            return Some(format!("{flow:?}: the view still has {}, which is gone as {}", log.name, log.id));
        }
        let lacks = |log: &&History| {
            let mut received = log
                .places
                .iter()
                .skip(log.highest.0 as usize)
                .filter(|place| self.readers[&flow].arrivals.contains_key(place));
            received.any(|place| view.get(&log.name).is_none_or(|shown| !shown.contains(place)))
        };
        // A restore brings back channels whose deletion was reported, with cursors that have passed their records.
        let mut logs = self
            .logs
            .iter()
            .filter(|log| log.family == flow.source() && log.gone.is_none() && !log.has_returned);
        logs.find(lacks).map(|log| format!("{flow:?}: the view lacks records of {}", log.name))
    }
}
