//! Limits the cost of logs that are gone. The newest stay in memory, older ones only on disk, and the oldest are forgotten.
//!
//! A ledger that is read back is like one of an earlier run: it has no duty until its log appears again.

use std::collections::BTreeSet;

use super::Follower;
use super::turns::MAX_OPEN;
use crate::disk::{SECOND, Time, between};
use crate::ledger::store::{self, MAX_UNUSED};
use crate::ledger::{Generation, Key};
use crate::log::Log;

/// The time between two counts of the unused ledgers.
const INTERVAL: Time = 10 * SECOND;

impl Follower {
    pub(super) fn tidy_if_due(&mut self) {
        if between(self.cx.disk.now(), self.tidied_at) >= INTERVAL {
            self.tidy();
        }
    }

    /// Removes the unused ledgers beyond [`MAX_UNUSED`], and unloads those beyond [`MAX_OPEN`].
    pub(super) fn tidy(&mut self) {
        self.tidied_at = self.cx.disk.now();
        let most = if self.cx.options.follows { MAX_OPEN } else { MAX_UNUSED };
        if self.logs.len() + self.cx.unloaded.len() <= most {
            return;
        }
        let loaded = self.logs.values().filter(|log| self.is_unused(log));
        let mut unused: Vec<_> = loaded.map(|log| (log.ledger.written(), log.key)).collect();
        unused.extend(self.cx.unloaded.iter().map(|(key, written)| (*written, *key)));
        unused.sort_unstable();
        // A log that was moved may not have adopted the position of its twin yet.
        let twins = self.awake.iter().flat_map(|key| &self.logs[key].ledger.twins);
        let needed: BTreeSet<Key> = twins.map(|twin| twin.ledger).chain(self.awake.iter().copied()).collect();
        let mut surplus = unused.len().saturating_sub(MAX_UNUSED);
        unused.truncate(unused.len().saturating_sub(most));
        for (_, key) in unused.into_iter().filter(|(_, key)| !needed.contains(key)) {
            if surplus > 0 {
                surplus -= usize::from(self.forget(key));
            } else {
                self.unload(key);
            }
        }
        let is_loaded = |key: &Key| self.logs.contains_key(key);
        self.cx.heads.retain(|_, key| is_loaded(key));
        self.unchecked.retain(is_loaded);
        self.uncompared.retain(is_loaded);
        self.unannounced.retain(is_loaded);
        self.index.retain(|key| is_loaded(&key) || self.cx.unloaded.contains_key(&key));
    }

    fn is_unused(&self, log: &Log) -> bool {
        !log.ledger.generations.iter().any(Generation::is_in_place)
            && !self.cx.inputs.is_named(&log.ledger.path)
            && store::is_unused(&*self.cx.disk, &log.ledger)
    }

    /// Returns false if the ledger is still needed.
    fn forget(&mut self, key: Key) -> bool {
        // Another command may have taken it up since it was unloaded.
        self.load(key);
        let Some(log) = self.logs.get(&key) else { return true };
        let is_over = log.can_be_forgotten() && self.is_unused(log);
        if is_over {
            self.cx.store.iter().for_each(|store| store.remove(key));
            self.logs.remove(&key);
        }
        is_over
    }

    fn unload(&mut self, key: Key) {
        let Some(log) = self.logs.get_mut(&key).filter(|log| log.can_be_forgotten()) else { return };
        log.save(&mut self.cx);
        if log.can_be_unloaded() {
            self.cx.unloaded.insert(key, log.ledger.written());
            self.logs.remove(&key);
            // Its file may come back before a search has seen it missing.
            self.discovery.search_again();
        }
    }

    /// Reads a ledger back, if it was unloaded. If it cannot be read, the channel's note stands in for it.
    pub(super) fn load(&mut self, key: Key) {
        if self.cx.unloaded.remove(&key).is_some()
            && let Some((ledger, saved)) = self.cx.store.as_ref().and_then(|store| store.read(key))
        {
            self.logs.insert(key, Box::new(Log::new(key, ledger, Some(saved))));
        }
    }
}
