//! Knows the cursors whose readers a restore must tell of a roll-back, before any record comes again.

use netchan_proto::{Instant, LogId, Position};
use netchan_store::Store;

use super::Ledger;
use crate::life::plan::Flow;
use crate::runtime::{Machine, now};

pub(super) struct Restore {
    machine: Machine,
    at: Instant,
    /// The cursors that the copy has, by their names. There are none for a plain copy, which cannot know that it is one.
    cursors: Vec<(String, Position)>,
}

impl Restore {
    fn offset_of(&self, flow: Flow, log: LogId) -> Option<u64> {
        let found = self.cursors.iter().find(|(name, at)| name == flow.cursor() && at.log == log);
        found.map(|(_, at)| at.offset.0)
    }
}

impl Ledger {
    /// `store` is opened on a copy of the restored disk.
    pub(super) fn note_restore(&mut self, machine: Machine, store: &Store) {
        let mut cursors = Vec::new();
        if machine.disk().contents("restored").is_some() {
            self.report.count("restores that tell the cursors");
            for cursor in store.cursors().list(None, None, usize::MAX) {
                cursors.extend(cursor.position.only().map(|at| (cursor.key.cursor.to_string(), at)));
            }
        }
        self.restores.push(Restore { machine, at: now(), cursors });
    }

    /// Returns true if a restore has rolled the flow's cursor in one of these logs back to `end`. The log may have lost even more since.
    pub(super) fn is_restored_at(&self, flow: Flow, logs: &[usize], end: u64) -> bool {
        let is_at = |restore: &Restore, log: usize| restore.offset_of(flow, self.logs[log].id) >= Some(end);
        self.restores.iter().any(|restore| logs.iter().any(|log| is_at(restore, *log)))
    }

    /// Returns true if there was a restore since this time that could not tell the flow's cursor in the log.
    pub(super) fn has_silent_restore(&self, flow: Flow, log: usize, since: Instant) -> bool {
        let log = &self.logs[log];
        let is_meant = |restore: &&Restore| restore.machine == log.family.machine() && restore.at >= since;
        // These have their positions elsewhere, or are no receivers.
        let has_own_position =
            matches!(flow, Flow::Stage | Flow::Jobs | Flow::Push) || self.plan.readings[&flow].saves;
        has_own_position
            || self.restores.iter().filter(is_meant).any(|it| it.offset_of(flow, log.id).is_none())
    }
}
