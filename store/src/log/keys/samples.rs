//! The records from which the [live bytes](super::live) of a log are estimated.

use netchan_proto::{Offset, Record};

/// With 64, an estimate is off by about 6 % of the log, and takes a millisecond or two. A log that grows has up to twice as many.
const SAMPLES: u64 = 64;
/// A log that has shrunk to fewer samples is read again.
const MIN_SAMPLES: u64 = 48;

/// The records at evenly spaced bytes of a log, without their payloads.
#[derive(Default)]
pub(super) struct Samples {
    /// The oldest comes first.
    pub(super) records: Vec<Record>,
    /// The bytes from one to the next. It is 0 before the first estimate.
    pub(super) stride: u64,
    /// The first offset of the run that has the next sample, or that of an earlier one.
    pub(super) run: Offset,
    /// The distance of the next sample from the beginning of that run.
    pub(super) next: u64,
}

impl Samples {
    /// Chooses a stride that gives a log of `total` bytes about the right number of samples.
    pub(super) fn fit(&mut self, total: u64, seed: u64) {
        if self.stride == 0 || total / self.stride < MIN_SAMPLES {
            let stride = (total / SAMPLES).max(1);
            // The first one is drawn, so that no pattern in the records misleads all estimates.
            *self = Samples { stride, next: seed % stride, ..Samples::default() };
        }
        while total / self.stride > 2 * SAMPLES {
            // Every second one stays, counted back from the one that comes next.
            let mut stays = !self.records.len().is_multiple_of(2);
            self.records.retain(|_| {
                stays = !stays;
                stays
            });
            self.stride *= 2;
        }
    }
}
