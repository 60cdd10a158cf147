//! Checks that each stored record reaches each of its readers once, or is reported to that reader, and that views end up right.

use std::collections::{BTreeMap, BTreeSet};

use netchan_proto::{ChannelName, Instant, LogId, Record};

use super::excuses::{Excuse, File, RECOVERY, Route, first_excuse};
use super::logs::{History, Place};
use super::{Cause, Ledger};
use crate::life::SECOND;
use crate::life::plan::{Fault, Flow, HUB, Program};
use crate::runtime::{Machine, note, now};

/// So many deleted channels can have enough cursors to push an earlier orphan out of the shrunk table.
const DELETIONS_THAT_DROP_ORPHANS: usize = 8;

/// A projection's channels, each with the places of its records.
pub(in crate::life) type View = BTreeMap<ChannelName, BTreeSet<usize>>;

#[derive(Clone, Copy)]
pub(super) struct Arrival {
    at: Instant,
    /// The time of the commit that covers it.
    committed: Option<Instant>,
}

impl Arrival {
    pub(super) fn now() -> Arrival {
        Arrival { at: now(), committed: None }
    }

    pub(super) fn is_committed(&self) -> bool {
        self.committed.is_some()
    }
}

/// All that the reader of a flow has got. Records are known by their places.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) arrivals: BTreeMap<usize, Arrival>,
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
    /// The time at which it began to open its last handle, also if that has failed since.
    pub(super) visited: Instant,
    /// The time of its last commit.
    pub(super) committed: Instant,
    /// The deleted logs that it was told of without being told which records it has missed.
    pub(super) warned_of: BTreeSet<usize>,
    /// The time up to which its open receiver has been told of deletions, and the time up to which that is committed.
    pub(super) deletions_told: Instant,
    pub(super) deletions_committed: Instant,
    /// The same for the roll-backs of each log.
    pub(super) roll_backs_told: BTreeMap<usize, Instant>,
    pub(super) roll_backs_committed: BTreeMap<usize, Instant>,
    /// The logs whose copy it has given up with an error.
    pub(super) given_up: BTreeSet<usize>,
}

impl Reader {
    /// Allows the records at these places to arrive once more.
    pub(super) fn forget_commits(&mut self, is_meant: impl Fn(usize) -> bool) {
        self.uncommitted.retain(|place| !is_meant(*place));
        for (_, arrival) in self.arrivals.iter_mut().filter(|(place, _)| is_meant(**place)) {
            arrival.committed = None;
        }
    }
}

impl Ledger {
    pub(super) fn reader(&mut self, flow: Flow) -> &mut Reader {
        self.readers.entry(flow).or_default()
    }

    pub(in crate::life) fn opened(&mut self, flow: Flow, since: Instant) {
        note(&format!("{flow:?} is opened"));
        let reader = self.reader(flow);
        reader.uncommitted.clear();
        reader.opened = Some(now());
        reader.visited = since;
        reader.deletions_told = reader.deletions_committed;
        reader.roll_backs_told.clear();
    }

    /// The reader has no position.
    pub(in crate::life) fn starts_anew(&mut self, flow: Flow) {
        self.reader(flow).began = None;
        self.reader(flow).forget_commits(|_| true);
    }

    /// A restore has taken the cursors of a machine back to this time.
    pub(super) fn forget_progress(&mut self, machine: Machine, time: Instant) {
        for (_, reader) in self.readers.iter_mut().filter(|(flow, _)| flow.source().machine() == machine) {
            reader.began.take_if(|began| *began >= time);
            reader.heard = Instant(0);
            reader.roll_backs_committed.clear();
        }
    }

    pub(super) fn place_of(&mut self, flow: Flow, record: &Record) -> Option<usize> {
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
        let Place { id, offset, .. } = self.places[place];
        note(&format!("#{id} arrives in {flow:?} at offset {offset}"));
        self.report.count("arrivals");
        if !self.reader(flow).uncommitted.insert(place) {
            self.violate(format!("{flow:?}: #{id} arrives again in one receiver"));
        }
        if let Some(earlier) =
            self.reader(flow).arrivals.insert(place, Arrival::now()).filter(Arrival::is_committed)
        {
            let is_silent = self.has_silent_restore(flow, self.places[place].log, earlier.at);
            let excuse = if is_silent { self.excuse_lost_commit(flow, &earlier) } else { None };
            self.judge(excuse, || format!("{flow:?}: #{id} arrives again after its commit"));
        }
        Some(place)
    }

    /// A restore takes cursors back with the channels (docs/backup.md).
    pub(super) fn excuse_lost_commit(&self, flow: Flow, arrival: &Arrival) -> Excuse {
        let is_undone = self.is_undone(flow.source().machine(), arrival.at, arrival.committed?);
        first_excuse([("excuse: a restore takes a commit back", is_undone)])
    }

    pub(in crate::life) fn committed(&mut self, flow: Flow) {
        note(&format!("{flow:?} is committed"));
        let reader = self.readers.entry(flow).or_default();
        reader.began.get_or_insert(now());
        reader.committed = now();
        reader.deletions_committed = reader.deletions_told;
        reader.roll_backs_committed.append(&mut reader.roll_backs_told);
        for place in std::mem::take(&mut reader.uncommitted) {
            // A commit leaves out deleted channels.
            let committed = self.logs[self.places[place].log].gone.is_none().then(now);
            reader.arrivals.entry(place).and_modify(|arrival| arrival.committed = committed);
            reader.heard = now();
        }
    }

    /// Judges the first record of a log that a receiver of new records has got, or the beginning of its gap. The receiver knew the
    /// channels at `knew`, and reads each later one from its first record.
    pub(in crate::life) fn began_late(
        &mut self,
        program: Program,
        opened: Instant,
        knew: Instant,
        log: LogId,
        offset: u64,
    ) {
        let Some(log) = self.log_with(log).map(|log| &self.logs[log]).filter(|log| log.created > knew) else {
            return;
        };
        let text =
            format!("a receiver begins at {offset} of {}, which was created after its start", log.name);
        self.report.count("channels after the start of a receiver");
        if offset > 0 {
            let was_interrupted = self.was_interrupted(Route { from: program, to: HUB }, opened);
            self.judge(
                first_excuse([("excuse: a receiver has not reached its node", was_interrupted)]),
                || text,
            );
        }
    }

    /// The time at which a log was deleted.
    pub(in crate::life) fn gone_at(&self, log: LogId) -> Option<Instant> {
        self.logs[self.log_with(log)?].gone.map(|(at, _)| at)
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
            (Flow::Jobs, gone) => {
                gone.is_none() && *offset >= log.highest.0 && !self.places[place].is_damaged
            }
            // A hub that has lost a copy gets back only what the device still has (docs/fleets.md).
            (_, Some(_)) => {
                !self.has_had(flow, place)
                    && !self.is_behind_position(flow, place)
                    && !reader.warned_of.contains(index)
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
            _ if flow.has_pattern() => true,
            // The receiver of one channel waits for a missing one, and has its position refused by the next (docs/receiving.md).
            // The oldest cursors of deleted channels are dropped (docs/limits.md).
            _ => {
                self.logs.iter().any(|next| next.name == log.name && next.gone.is_none())
                    && (reading.saves
                        || flow == Flow::Stage
                        || self.deletions_since(machine, gone) < DELETIONS_THAT_DROP_ORPHANS)
            }
        };
        // A restore takes back the note of a deletion.
        // One that a failing or full disk has not stored is lost if the node stops before it can be.
        let is_unstored = self.happened(gone, gone, |cause| *cause == Cause::Failed(machine, File::State))
            && self.happened(gone, gone.plus(RECOVERY), |cause| cause.is_absence_on(machine));
        let had_no_room = self.happened(gone, gone, |cause| *cause == Cause::Fault(Fault::FullDisk, machine))
            && self.happened(gone, now(), |cause| cause.is_absence_on(machine));
        is_told
            && !is_unstored
            && !had_no_room
            && self.readers[&flow].began.is_some_and(|began| began < gone)
            && !self.is_undone(machine, gone, gone)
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
        self.logs.iter().find_map(describe).or_else(|| self.unstored()).or_else(|| self.homeless_result())
    }

    /// The log of a record in a view.
    pub(in crate::life) fn log_at(&self, place: usize) -> LogId {
        self.logs[self.places[place].log].id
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
