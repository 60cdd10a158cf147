//! Counts the delayed jobs of a group, also while it has no worker.
//!
//! A group finds a delay only when it reads the job for a worker. So lists read the backlog themselves: each record once, and a limited
//! amount at a time. A job that they have not read yet counts as due.

use std::ops::Range;

use netchan_proto::{LogId, Offset, Position, Timestamp};
use netchan_store::{Log, LogError};

use crate::core::job_clock::{JobClock, later};
use crate::core::job_records::LogPart;

/// The most that are noted for a group, at 16 bytes each.
const MAX_DELAYED: usize = 2_000_000;

#[derive(Debug)]
pub(super) struct Delays {
    /// The records from `from` to `end` are read.
    from: Offset,
    end: Position,
    /// The offset and the steady time of each job among them that is not due yet, by offsets.
    jobs: Vec<(u64, Timestamp)>,
}

impl Default for Delays {
    fn default() -> Delays {
        let end = Position { log: LogId::NONE, epoch: Default::default(), offset: Offset::ZERO };
        Delays { from: Offset::ZERO, end, jobs: Vec::new() }
    }
}

impl Delays {
    pub(super) fn count(&self) -> u64 {
        self.jobs.len() as u64
    }

    /// Reads on, for a group that has finished all before `position`. It takes the bytes that it reads from `budget`. Blocks.
    pub(super) fn update(&mut self, log: &Log, position: Offset, clock: &JobClock, budget: &mut usize) {
        let now = clock.steady();
        let at = |offset| Position { log: log.id(), epoch: log.epoch_before(offset), offset };
        let visible = log.visible();
        // Otherwise the group was moved back, or the log was rolled back or replaced.
        let goes_on = self.from <= position && self.end.offset <= visible && self.end == at(self.end.offset);
        let mut next = if goes_on { self.end.offset.max(position) } else { position };
        self.jobs.retain(|(offset, due)| goes_on && *offset >= position.0 && now < *due);
        while next < visible && *budget > 0 && self.jobs.len() < MAX_DELAYED {
            let end = match LogPart::read(log, next) {
                Ok(part) => {
                    *budget = budget.saturating_sub(part.size());
                    let due = clock.due_times(log);
                    let delayed = part.from(next).iter().filter_map(|job| Some((job.offset.0, due(job)?)));
                    self.jobs.extend(delayed);
                    part.end()
                }
                Err(LogError::Trimmed { to, .. } | LogError::Damaged { to, .. }) => to,
                Err(_) => next,
            };
            if end <= next {
                break;
            }
            next = end;
        }
        self.jobs.shrink_to(2 * self.jobs.len());
        self.from = position;
        self.end = at(next);
    }

    /// The first of these records that is not delayed.
    pub(super) fn first_due(&self, records: &Range<u64>) -> Option<Offset> {
        let rest = &self.jobs[self.jobs.partition_point(|(offset, _)| *offset < records.start)..];
        let in_a_row =
            records.clone().zip(rest).take_while(|(offset, (delayed, _))| offset == delayed).count();
        Some(records.start + in_a_row as u64).filter(|offset| *offset < records.end).map(Offset)
    }
}

/// The time since which a job is due, by the clock as it is set now. `None` if it is not due yet, or cannot be read. Blocks.
pub(super) fn due_since(log: &Log, offset: Offset) -> Option<Timestamp> {
    let part = LogPart::read(log, offset).ok()?;
    let job = part.from(offset).first()?;
    let Some(delay) = job.headers().delay() else { return Some(log.sent_at(job.timestamp)) };
    (log.job_ages()(job.timestamp) >= delay).then(|| later(log.sent_at(job.timestamp), delay))
}
