//! The records of a log that are known to be valid JSON, since an upload or an earlier read has checked them. Checking them at each read
//! would take more time than all the rest.

use std::ops::Range;

use netchan::{Epoch, Offset};

/// Beyond so many ranges the shortest is forgotten. Its records are then checked again.
const MAX_RANGES: usize = 16;

/// Each range has the epoch of its records, because a roll-back gives their offsets to others.
#[derive(Debug, Default)]
pub(super) struct ValidJson(Vec<(Epoch, Range<Offset>)>);

impl ValidJson {
    pub(super) fn has(&self, epoch: Epoch, records: &Range<Offset>) -> bool {
        self.0
            .iter()
            .any(|(of, known)| *of == epoch && known.start <= records.start && records.end <= known.end)
    }

    pub(super) fn add(&mut self, epoch: Epoch, mut records: Range<Offset>) {
        self.0.retain(|(of, known)| {
            let touches = *of == epoch && known.start <= records.end && records.start <= known.end;
            if touches {
                records = records.start.min(known.start)..records.end.max(known.end);
            }
            !touches
        });
        if self.0.len() == MAX_RANGES {
            self.0.sort_unstable_by_key(|(_, known)| known.end.0 - known.start.0);
            self.0.remove(0);
        }
        self.0.push((epoch, records));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_has_only_what_was_added_in_that_epoch_and_stays_small() {
        let (mut valid, range) = (ValidJson::default(), |start, end| Offset(start)..Offset(end));
        [range(0, 5), range(8, 10), range(5, 7)].into_iter().for_each(|it| valid.add(Epoch(1), it));
        let has = |valid: &ValidJson| {
            [(1, 0, 7), (1, 6, 9), (2, 0, 1)]
                .map(|(epoch, start, end)| valid.has(Epoch(epoch), &range(start, end)))
        };
        assert_eq!(has(&valid), [true, false, false]);
        valid.add(Epoch(1), range(7, 8));
        (10..100).for_each(|at| valid.add(Epoch(1), range(2 * at, 2 * at + 1)));
        assert_eq!((has(&valid), valid.0.len()), ([true, true, false], MAX_RANGES));
    }
}
