//! Checks that no job begins before its delay has passed, whatever the clocks show. Nothing excuses that.
//!
//! A job that waits too long is found at the end of the run, when every job must be done.

use netchan_proto::{Instant, Record};

use super::Ledger;
use crate::life::plan::{Fault, Flow};
use crate::runtime::{note, now};

impl Ledger {
    pub(super) fn check_delays(&mut self, place: usize, attempt: u32) {
        let id = self.places[place].id;
        let delay = self.places[place].record.headers().delay();
        let sent_for = delay.map(|delay| self.sent[id].at.plus(delay));
        let put_off = self.put_off.get(&place).filter(|(by, _)| attempt > *by).map(|(_, due)| *due);
        for (due, what) in [(sent_for, "delayed jobs"), (put_off, "jobs that were put off")] {
            let Some(due) = due else { continue };
            self.report.count(what);
            if now() < due {
                self.violate(format!("#{id} begins {:?} early, among the {what}", due.since(now())));
            }
        }
    }

    /// The node has stored that this attempt has put the job off.
    pub(in crate::life) fn put_off(&mut self, job: &Record, attempt: u32, due: Instant) {
        // A restore brings back the group as it was before.
        if self.plan.faults.contains(&Fault::Restore) {
            return;
        }
        let Some(place) = self.place_of(Flow::Jobs, job) else { return };
        note(&format!("#{} is put off until {due:?}", self.places[place].id));
        self.put_off.insert(place, (attempt, due));
    }
}
