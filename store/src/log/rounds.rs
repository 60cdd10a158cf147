//! Decides whether small commits share a sync, or each syncs its own file.
//!
//! A few logs are better off alone: their syncs overlap, and they write nothing twice. Rounds begin when many are due at once. They then
//! go on until a log has been alone several times in a row, since the senders that a round has answered come back one by one.

use crate::table_sizes::table_sizes;

/// Rounds end after so many in a row that had one log.
const LONE_ROUNDS: u8 = 16;

#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The most logs of a round.
    limit: usize,
    /// The rounds that are running.
    pub(super) running: usize,
    /// Small commits that are syncing their own files.
    pub(super) alone: usize,
    lone_rounds_left: u8,
}

impl Rounds {
    pub(super) fn with_limit(limit: usize) -> Rounds {
        Rounds { limit, ..Rounds::default() }
    }

    /// Returns true if the `waiting` logs need not wait for a round to end. A second round writes its segments while the first one syncs.
    /// With few logs it would only take the turn of a larger one.
    pub(super) fn may_begin(&self, waiting: usize) -> bool {
        match self.running {
            0 => waiting > 0,
            1 => waiting >= 2 * table_sizes().round_start,
            _ => false,
        }
    }

    /// Begins a round if that pays, and returns how many of the `waiting` logs it takes.
    pub(super) fn begin(&mut self, waiting: usize) -> Option<usize> {
        let least = table_sizes().round_start;
        if self.limit < least || (self.lone_rounds_left == 0 && waiting + self.alone < least) {
            return None;
        }
        self.lone_rounds_left =
            if waiting + self.alone > 1 { LONE_ROUNDS } else { self.lone_rounds_left - 1 };
        self.running += 1;
        Some(waiting.min(self.limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_begin_with_eight_logs_and_end_after_sixteen_with_one() {
        let mut rounds = Rounds::with_limit(20);
        assert_eq!([7, 8, 2, 30].map(|waiting| rounds.begin(waiting)), [None, Some(8), Some(2), Some(20)]);
        assert_eq!(std::iter::from_fn(|| rounds.begin(1)).count(), 16);
        rounds.alone = 6;
        assert_eq!([1, 2].map(|waiting| rounds.begin(waiting)), [None, Some(2)]);
        assert_eq!(Rounds::with_limit(7).begin(100), None);
    }

    #[test]
    fn a_second_round_begins_with_sixteen_logs_and_a_third_never() {
        let may_begin = |(running, waiting)| Rounds { running, ..Rounds::default() }.may_begin(waiting);
        assert_eq!(
            [(0, 0), (0, 1), (1, 15), (1, 16), (2, 99)].map(may_begin),
            [false, true, false, true, false]
        );
    }
}
