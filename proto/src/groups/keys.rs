//! The unfinished jobs of each key, in order, as runs of numbers.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// Bytes for a key and for a run, with the slack of their collections.
const KEY_BYTES: usize = 128;
const RUN_BYTES: usize = 32;

#[derive(Debug)]
struct Queue {
    first: u64,
    /// None of them is empty.
    behind: VecDeque<Range<u64>>,
}

/// A queue of jobs for the hash of each key.
#[derive(Debug, Default)]
pub(super) struct KeyQueues {
    queues: BTreeMap<u64, Queue>,
    /// The runs in all queues.
    runs: usize,
}

impl KeyQueues {
    /// The estimated memory in use, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.queues.len() * KEY_BYTES + self.runs * RUN_BYTES
    }

    /// Adds a job. Returns true if it is behind another one.
    pub(super) fn push(&mut self, key: u64, number: u64) -> bool {
        let queue = self.queues.entry(key).or_insert(Queue { first: number, behind: VecDeque::new() });
        match queue.behind.back_mut() {
            _ if queue.first == number => return false,
            Some(last) if last.end == number => last.end += 1,
            _ => {
                queue.behind.push_back(number..number + 1);
                self.runs += 1;
            }
        }
        true
    }

    /// Removes a job. Returns the one that is first because of that.
    pub(super) fn remove(&mut self, key: u64, number: u64) -> Option<u64> {
        let queue = self.queues.get_mut(&key)?;
        if queue.first != number {
            queue.remove_behind(&(number..number + 1), &mut self.runs);
            return None;
        }
        let Some(run) = queue.behind.front_mut() else {
            self.queues.remove(&key);
            return None;
        };
        queue.first = run.start;
        run.start += 1;
        if run.is_empty() {
            queue.behind.pop_front();
            self.runs -= 1;
            if queue.behind.capacity() > 4 * queue.behind.len().max(4) {
                queue.behind.shrink_to_fit();
            }
        }
        Some(queue.first)
    }

    /// Removes those of these jobs that are behind another one.
    pub(super) fn remove_behind(&mut self, numbers: &Range<u64>) {
        self.queues.values_mut().for_each(|queue| queue.remove_behind(numbers, &mut self.runs));
    }

    /// All jobs that are behind another one.
    #[cfg(test)]
    pub(super) fn behind(&self) -> impl Iterator<Item = u64> {
        self.queues.values().flat_map(|queue| queue.behind.iter().cloned().flatten())
    }
}

impl Queue {
    fn remove_behind(&mut self, gone: &Range<u64>, runs: &mut usize) {
        let rest = |run: &Range<u64>| [run.start..run.end.min(gone.start), run.start.max(gone.end)..run.end];
        *runs -= self.behind.len();
        self.behind = self.behind.iter().flat_map(rest).filter(|run| !run.is_empty()).collect();
        *runs += self.behind.len();
    }
}
