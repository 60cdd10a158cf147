//! The records that a sender sends.
//!
//! ```text
//! 0      8       16     17
//! | due  | sent  | last | filler ...
//! ```
//!
//! The two times are set only in paced records. `last` marks the final record of each topic, so that receivers
//! find the end in the same way in every system.

use std::num::NonZero;
use std::ops::Range;
use std::time::Duration;

use anyhow::Result;

use super::case::Setup;
use super::client::{Summary, now, stop_with};

pub const DUE: Range<usize> = 0..8;
pub const SENT: Range<usize> = 8..16;
pub const LAST: usize = 16;
/// The byte at [`LAST`] of a final record. Like the filler it is text, so that a record can be a line.
pub const MARK: u8 = b'.';

/// Records between two readings of the clock at full rate. A reading costs as much as a record.
const CLOCK_INTERVAL: u64 = 1000;

pub struct Record<'a> {
    /// Less than [`Setup::topics`].
    pub topic: usize,
    pub payload: &'a [u8],
}

impl Record<'_> {
    /// True for the final record of its topic.
    pub fn is_last(&self) -> bool {
        self.payload[LAST] == MARK
    }
}

pub struct Source {
    setup: Setup,
    payload: Vec<u8>,
    topics: usize,
    topic: usize,
    count: u64,
    /// The count at which `plan` runs next; always a multiple of `topics`.
    planned: u64,
    began: u64,
}

impl Source {
    pub fn new(setup: &Setup) -> Source {
        Source {
            setup: setup.clone(),
            payload: vec![b'x'; setup.size],
            topics: setup.topics(),
            topic: 0,
            count: 0,
            planned: 0,
            began: 0,
        }
    }

    /// Reports that receivers can connect, and blocks until they are ready. The clock starts with the first record.
    pub fn ready(&self) -> Result<()> {
        // The kernel may otherwise wake a paced sender 50 µs late.
        rustix::thread::set_current_timer_slack(NonZero::new(1))?;
        stop_with(&())
    }

    /// Returns the next record. A paced source blocks until it is due.
    #[inline]
    pub fn next(&mut self) -> Option<Record<'_>> {
        if self.count == self.planned && !self.plan() {
            return None;
        }
        let topic = self.topic;
        self.topic = if topic + 1 == self.topics { 0 } else { topic + 1 };
        self.count += 1;
        Some(Record { topic, payload: &self.payload })
    }

    /// Counts records of the only topic as sent without producing them. Returns false, and counts none, at the end.
    pub fn skip(&mut self, records: u64) -> bool {
        let continues = self.plan();
        if continues {
            self.count += records;
        }
        self.planned = self.count;
        continues
    }

    /// Decides how many records follow with the same payload. Returns false at the end.
    #[cold]
    fn plan(&mut self) -> bool {
        if self.payload[LAST] == MARK {
            return false;
        }
        if self.count == 0 {
            self.began = now();
        }
        let topics = self.topics as u64;
        let is_last = match self.setup.records {
            Some(records) => self.count + topics >= records,
            None => Duration::from_nanos(now() - self.began) >= self.setup.sending_time(),
        };
        if is_last {
            self.payload[LAST] = MARK;
        }
        let needs_clock = !is_last && self.setup.records.is_none();
        self.planned += if needs_clock { CLOCK_INTERVAL.next_multiple_of(topics) } else { topics };
        if let Some(pace) = self.setup.pace {
            let due = self.began + self.count * 1_000_000_000 / pace;
            std::thread::sleep(Duration::from_nanos(due.saturating_sub(now())));
            self.payload[DUE].copy_from_slice(&due.to_le_bytes());
            self.payload[SENT].copy_from_slice(&now().to_le_bytes());
        }
        true
    }

    /// Reports that all records are acknowledged, and blocks until the receivers have finished.
    pub fn finish(&self) -> Result<()> {
        self.finish_with(Vec::new())
    }

    /// The same for a sender that has measured the delays itself.
    pub fn finish_with(&self, from_send: Vec<u64>) -> Result<()> {
        let counts = vec![self.count];
        stop_with(&Summary { began: self.began, ended: now(), counts, from_send, from_due: Vec::new() })
    }
}
