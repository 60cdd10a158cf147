//! The records of a group that are not finished, as runs of records that are alike.
//!
//! This is what is stored of them. Records that wait are mostly alike, so saving a group takes as long as it has runs, however
//! many records wait.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Bound, Range};

use crate::types::Instant;

/// The circumstances in which a job has lost its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The worker had no other job, so this one may be the cause.
    Alone,
    /// Another job may be the cause.
    Shared,
}

/// What is stored of a record that is not finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Open {
    /// How often it was handed out.
    pub(super) attempts: u32,
    /// How many attempts before the last one have failed.
    pub(super) failures: u32,
    /// Its worker has said that the last attempt has failed. Never set together with `loss`.
    pub(super) has_failed: bool,
    /// Set if the last attempt has begun, and has no answer.
    pub(super) loss: Option<Loss>,
    /// It is not to be handed out before this.
    pub(super) until: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    start: u64,
    open: Open,
}

/// The records that are not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OpenRecords {
    /// By the end of each, which stays the same while its records are finished in order.
    /// None is empty or overlaps another one, and those that touch each other differ.
    runs: BTreeMap<u64, Run>,
    /// The number of records in all runs.
    len: u64,
}

impl OpenRecords {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn run_count(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The first one.
    pub(super) fn first(&self) -> Option<u64> {
        self.runs.values().next().map(|run| run.start)
    }

    /// The first one that is not before `offset`.
    pub(super) fn first_from(&self, offset: u64) -> Option<u64> {
        self.run_from(offset).map(|run| run.start.max(offset))
    }

    /// What is known of the record; `None` if it is finished.
    pub(super) fn get(&self, offset: u64) -> Option<Open> {
        self.run_from(offset).filter(|run| run.start <= offset).map(|run| run.open)
    }

    /// The run with `offset`, or else the next one.
    fn run_from(&self, offset: u64) -> Option<&Run> {
        self.runs.range(after(offset)).next().map(|(_, run)| run)
    }

    /// All runs, in ascending order.
    pub(super) fn runs(&self) -> impl Iterator<Item = (Range<u64>, Open)> {
        self.runs.iter().map(|(end, run)| (run.start..*end, run.open))
    }

    /// These are open.
    pub(super) fn set(&mut self, range: Range<u64>, open: Open) {
        if range.is_empty() {
            return;
        }
        // Records are mostly handed out in order.
        if let Some(last) = self.runs.last_entry()
            && (*last.key(), last.get().open) == (range.start, open)
        {
            self.len += range.end - range.start;
            let run = last.remove();
            self.runs.insert(range.end, run);
            return;
        }
        if range.end - range.start == 1 && self.get(range.start) == Some(open) {
            return;
        }
        self.remove(range.clone());
        self.len += range.end - range.start;
        let start = match self.runs.entry(range.start) {
            Entry::Occupied(before) if before.get().open == open => before.remove().start,
            _ => range.start,
        };
        match self.runs.range_mut(after(range.end)).next() {
            Some((_, next)) if *next == (Run { start: range.end, open }) => next.start = start,
            _ => drop(self.runs.insert(range.end, Run { start, open })),
        }
    }

    /// These are finished.
    pub(super) fn remove(&mut self, mut range: Range<u64>) {
        while !range.is_empty()
            && let Some((&end, run)) = self.runs.range_mut(after(range.start)).next()
            && run.start < range.end
        {
            let whole = *run;
            self.len -= end.min(range.end) - whole.start.max(range.start);
            if end > range.end {
                run.start = range.end;
            } else {
                self.runs.remove(&end);
            }
            if whole.start < range.start {
                self.runs.insert(range.start, whole);
            }
            range.start = end;
        }
    }
}

fn after(offset: u64) -> (Bound<u64>, Bound<u64>) {
    (Bound::Excluded(offset), Bound::Unbounded)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn runs_have_the_same_records_as_a_map_and_are_as_long_as_possible(
            changes in prop::collection::vec((0u64..60, 0u64..12, 0u32..4), 1..60),
        ) {
            let (mut records, mut naive) = (OpenRecords::default(), BTreeMap::new());
            for (from, len, attempts) in changes {
                let (range, open) = (from..from + len, Open { attempts, ..Open::default() });
                if attempts == 3 {
                    records.remove(range.clone());
                    for offset in range {
                        naive.remove(&offset);
                    }
                } else {
                    records.set(range.clone(), open);
                    naive.extend(range.map(|offset| (offset, open)));
                }
                let all = records.runs().flat_map(|(range, open)| range.map(move |offset| (offset, open)));
                prop_assert_eq!(all.collect::<BTreeMap<_, _>>(), naive.clone());
                prop_assert_eq!(records.len(), naive.len() as u64);
                let runs: Vec<_> = records.runs().collect();
                prop_assert!(runs.iter().all(|(range, _)| !range.is_empty()));
                prop_assert!(runs.windows(2).all(|two| two[0].0.end < two[1].0.start || two[0].1 != two[1].1));
                for offset in 0..80 {
                    prop_assert_eq!(records.get(offset), naive.get(&offset).copied());
                    let first = naive.range(offset..).next().map(|(first, _)| *first);
                    prop_assert_eq!(records.first_from(offset), first);
                }
            }
        }
    }
}
