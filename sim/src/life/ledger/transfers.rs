//! Checks that a transfer is stored only if its accounts are unchanged, that it conflicts only for a cause, and that the balances keep their sum.

use netchan_proto::{Instant, Position, Record};

use super::excuses::File;
use super::logs::{History, Place};
use super::{Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::HUB;
use crate::runtime::{note, now};

/// The header with an account's balance.
pub(in crate::life) const BALANCE: &str = "balance";

/// An account without a record has nothing, so the sum of all balances is zero.
pub(in crate::life) fn balance_of(record: Option<&Record>) -> i64 {
    let text = record.and_then(|record| record.headers().get(BALANCE)).unwrap_or(b"0");
    String::from_utf8_lossy(text).parse().expect("a balance is a number")
}

pub(super) struct Transfer {
    ids: [usize; 2],
    keys: [String; 2],
    positions: Vec<Position>,
    is_refused: bool,
}

impl Ledger {
    pub(in crate::life) fn begin_transfer(
        &mut self,
        ids: [usize; 2],
        keys: [String; 2],
        positions: Vec<Position>,
    ) {
        note(&format!("{ids:?} change {keys:?} if those are unchanged since {positions:?}"));
        self.transfers.insert(ids[0], Transfer { ids, keys, positions, is_refused: false });
    }

    /// Describes why the condition of a transfer does not hold at the end of this log.
    fn objection_to_transfer(&self, transfer: &Transfer, log: &History) -> Option<String> {
        transfer.positions.iter().find_map(|position| {
            let (offset, place) = (position.offset.0 as usize, |place: &usize| &self.places[*place]);
            let has_epoch = |last| log.places.get(last).is_some_and(|it| place(it).epoch == position.epoch);
            if position.log != log.id || !offset.checked_sub(1).is_none_or(has_epoch) {
                return Some(format!("its log does not have {position}"));
            }
            let mut later = log.places[offset..].iter().map(place);
            let change = later.find(|place| transfer.keys.iter().any(|key| place.has_key(key)))?;
            Some(format!("#{} at {} has changed an account since {position}", change.id, change.offset))
        })
    }

    /// Judges that a record is about to get its first place in this log.
    pub(super) fn check_condition(&mut self, id: usize, log: usize) {
        let Some(transfer) = self.transfers.get(&id) else { return };
        let refusal = transfer.is_refused.then(|| "its teller was told of a conflict".to_owned());
        if let Some(why) = refusal.or_else(|| self.objection_to_transfer(transfer, &self.logs[log])) {
            self.violate(format!("the transfer #{id} is stored, although {why}"));
        }
        self.report.count("transfers");
    }

    /// Judges the accounts after a batch. One whose records retention has removed begins at zero again.
    pub(super) fn check_sum(&mut self, index: usize) {
        let log = &self.logs[index];
        if log.family == Family::Accounts && (log.is_latest() || log.highest.0 == 0) {
            let accounts = self.newest_of_each_key(log.places.last().copied());
            let sum: i64 = accounts.map(|place| balance_of(Some(&place.record))).sum();
            if sum != 0 {
                self.violate(format!("the balances have the sum {sum} at {}", log.end()));
            }
            self.report.count("sums of balances");
        }
    }

    /// Judges the conflict of the transfer that begins with this record, and whose lookups began at `since`.
    pub(in crate::life) fn conflicted(&mut self, id: usize, since: Instant) {
        note(&format!("#{id} has a conflict"));
        self.report.count("conflicts");
        self.transfers.entry(id).and_modify(|transfer| transfer.is_refused = true);
        let transfer = &self.transfers[&id];
        let is_stored = |place: &Place| place.lost.is_none() && self.logs[place.log].gone.is_none();
        if transfer.ids.iter().any(|id| self.places_in(Family::Accounts, *id).any(is_stored)) {
            return self.violate(format!("the transfer #{id} has a conflict, but is stored"));
        }
        let Some(log) = self.log_with(transfer.positions[0].log).map(|log| &self.logs[log]) else { return };
        // A crash or a failure may have taken the record that was in the way.
        let is_loss = |cause: &Cause| match *cause {
            Cause::Failed(_, File::Log(failed)) => self.logs[failed].id == log.id,
            _ => *cause == Cause::NodeCrashed(HUB),
        };
        let has_cause = log.gone.is_some()
            || self.happened(since, now(), is_loss)
            || transfer.positions.iter().any(|position| position.offset.0 < log.first)
            || self.objection_to_transfer(transfer, log).is_some();
        if !has_cause {
            self.violate(format!("the transfer #{id} has a conflict, although its accounts are unchanged"));
        }
    }
}
