//! Checks that a sealed log ends where its seal says, and that nothing else ends a reader which follows.

use netchan_proto::{ChannelName, Instant, Offset, Position};

use super::logs::History;
use super::{Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::Flow;
use crate::runtime::{Machine, note, now};

impl Ledger {
    /// Returns true if a seal of this log was ordered. That may not have been carried out.
    pub(super) fn may_be_sealed(&self, log: &History) -> bool {
        if log.options.is_some_and(|options| options.unsealable) {
            return false;
        }
        let until = log.gone.map_or(now(), |(at, _)| at);
        // The results of a queue are sealed with it, once its jobs are done.
        if log.family == Family::Results {
            let mut queues = self.logs.iter().filter(|it| it.family == Family::Jobs && it.created <= until);
            return queues.any(|queue| queue.has_existed_since(log.created) && self.may_be_sealed(queue));
        }
        self.happened(log.created, until, |cause| matches!(cause, Cause::Seal(name) if *name == log.name))
    }

    pub(in crate::life) fn is_unsealable(&self, name: &ChannelName, since: Instant) -> bool {
        let mut logs = self.logs.iter().filter(|log| log.name == *name && log.has_existed_since(since));
        logs.any(|log| log.options.is_none_or(|options| options.unsealable))
    }

    /// Judges that a seal which was ordered at `since` is durable.
    pub(in crate::life) fn sealed(&mut self, name: &ChannelName, since: Instant, end: Offset) {
        note(&format!("{name} is sealed at {end}"));
        self.report.count("seals");
        let is_meant =
            |log: &usize| self.logs[*log].name == *name && self.logs[*log].has_existed_since(since);
        let logs: Vec<usize> = (0..self.logs.len()).filter(is_meant).collect();
        // The answer does not name its log.
        let [index] = logs[..] else { return };
        if self.is_undone(self.logs[index].family.machine(), since, now()) {
            return;
        }
        let log = &mut self.logs[index];
        log.sealed = Some(now());
        if log.end() != end.0 {
            let text = format!("{name} is sealed at {end}, but has {} records", log.end());
            self.violate(text);
        }
    }

    /// Judges that a reader of one channel, which follows it, has been told its end.
    pub(in crate::life) fn ended(&mut self, flow: Flow, since: Instant, position: Option<Position>) {
        self.reader(flow).opened = None;
        self.report.count("ends of sealed channels");
        let is_at_end = |log: &History| {
            position.is_none_or(|at| {
                at.log == log.id && (at.offset.0 == log.end() || log.rolled_back >= Some(since))
            })
        };
        let mut logs =
            self.logs.iter().filter(|log| log.family == flow.source() && log.has_existed_since(since));
        if flow.has_pattern() || !logs.any(|log| self.may_be_sealed(log) && is_at_end(log)) {
            self.violate(format!("{flow:?} ends at {position:?}, where no seal is"));
        }
    }

    /// The channels that their senders may be unable to use any more, each with whether it has been read.
    pub(in crate::life) fn ended_channels(&self, machine: Machine) -> Vec<(ChannelName, bool)> {
        let logs = self.logs.iter().filter(|log| log.is_on(machine) && self.may_be_sealed(log));
        logs.map(|log| (log.name.clone(), self.is_read(log.id))).collect()
    }
}
