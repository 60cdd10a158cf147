//! Ends a run that follows, after the records that its files have.
//!
//! A drain has no rules of its own for unfinished records, so the next run can always go on from it. It lasts long enough for the usual ones to apply.

use std::time::Duration;

use super::Follower;
use crate::disk::{SECOND, Time, between};
use crate::event::Error;
use crate::log::Log;
use crate::plan::schedule::LINE_TIME;

const MAX_TIME: Time = LINE_TIME + SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// The drain has begun at this time.
    Draining(Time),
    /// Nothing more is read.
    Drained,
}

impl Follower {
    /// The time limit of a [`drain`](Self::drain): six seconds.
    pub const DRAIN_TIME: Duration = Duration::from_nanos(MAX_TIME.cast_unsigned());

    /// Has a run that follows end once the channel has the records of all files, or after [`DRAIN_TIME`](Self::DRAIN_TIME).
    ///
    /// Go on polling until [`is_done`](Self::is_done), and call [`stop`](Self::stop). Then [`status`](Self::status) has the bytes that are unsent,
    /// such as a last line without its newline. A second call does nothing, nor does one in a run that does not follow.
    ///
    /// # Errors
    /// As for [`poll`](Self::poll).
    pub fn drain(&mut self) -> Result<(), Error> {
        if !self.cx.options.follows || self.phase != Phase::Running {
            return Ok(());
        }
        self.phase = Phase::Draining(self.cx.disk.now());
        self.unchecked.clear();
        self.scan_all(false)
    }

    /// Scans all files once more, and saves the ledgers. Without this, the next run reads a little more again.
    pub fn stop(&mut self) {
        if self.cx.options.follows {
            // The next run meets the error too.
            let _ = self.scan_all(true);
        }
    }

    /// Does at once what many scans do in turn: looks at each log, and finds the new ones.
    fn scan_all(&mut self, saves_all: bool) -> Result<(), Error> {
        for key in self.logs.values().filter(|log| log.sends()).map(|log| log.key).collect::<Vec<_>>() {
            self.with(key, Log::look)?;
            self.wake_if_needed(key);
        }
        // A file becomes a log when it is there the second time.
        self.search()?;
        self.search()?;
        self.hand_over()?;
        self.hold(saves_all);
        Ok(())
    }

    pub(super) fn end_drain_if_due(&mut self) {
        let Phase::Draining(since) = self.phase else { return };
        let mut awake = self.queue.iter().chain(&self.running);
        if between(self.cx.disk.now(), since) >= MAX_TIME
            || awake.all(|key| self.logs[key].is_drained(&self.cx.options))
        {
            self.phase = Phase::Drained;
            self.logs.values_mut().for_each(|log| log.stop_reading(&mut self.cx));
        }
    }
}
