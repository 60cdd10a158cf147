//! Follows failed writes and syncs, and damages records.

use std::time::Duration;

use netchan_store::Log;

use super::excuses::File;
use super::removals::Removal;
use super::{Cause, Ledger};
use crate::runtime::{Machine, note, random};

impl Ledger {
    pub(super) fn disk_failed(&mut self, machine: Machine, path: &str) {
        note(&format!("{path} of {machine:?} fails"));
        let (what, file) = match self.logs.iter().rposition(|log| path.starts_with(&log.directory)) {
            Some(log) => ("failures of channels", File::Log(log)),
            None if path.starts_with("channels/") => ("failures of new channels", File::NewLog),
            None if path.starts_with("state/") => ("failures of state logs", File::State),
            None => return self.report.count("failures of journals"),
        };
        if let File::Log(log) = file {
            self.logs[log].is_in_doubt = true;
        }
        self.report.count(what);
        self.add_span(Cause::Failed(machine, file), Duration::ZERO);
    }

    /// Learns which records have outlived a failure, once their log works again.
    pub(super) fn settle_doubt(&mut self, index: usize, log: &Log) {
        if self.logs[index].is_in_doubt && log.poisoned().is_none() {
            self.roll_back(index, log.written().0, Removal::Failure);
            self.logs[index].is_in_doubt = false;
        }
    }

    /// Changes a bit of a batch in a closed segment. Damage in the newest one cannot be told from a write that was cut off (docs/backup.md).
    pub(in crate::life) fn damage(&mut self, machine: Machine) {
        let mut places = Vec::new();
        for log in self.logs.iter().filter(|log| log.is_on(machine)) {
            let segment_of = |place: &usize| &self.places[*place].batch.segment;
            let newest = log.places.last().map(segment_of);
            let kept = log.places.iter().skip(log.first as usize);
            places.extend(kept.filter(|place| Some(segment_of(place)) != newest).copied());
        }
        if places.is_empty() {
            return;
        }
        let batch = self.places[random(|rng| rng.pick(&places))].batch.clone();
        let Some(mut bytes) = machine.disk().contents(&batch.segment) else { return };
        let at = random(|rng| rng.among(batch.bytes.start..=batch.bytes.end - 1));
        let Some(byte) = bytes.get_mut(at as usize) else { return };
        *byte ^= 1 << random(|rng| rng.index(8));
        machine.disk().overwrite(&batch.segment, bytes);
        note(&format!("byte {at} of {} is damaged, in {:?}", batch.segment, batch.bytes));
        self.report.count("damaged batches");
        for place in self.places.iter_mut().filter(|place| place.batch == batch) {
            place.is_damaged = true;
        }
    }
}
