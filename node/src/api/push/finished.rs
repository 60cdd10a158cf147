//! The sealed logs that a push has copied. A hub that was away may have lost them, so they are opened again when it returns.

use std::collections::BTreeSet;
use std::time::Duration;

use netchan_proto::{Instant, LogId, LogInfo};

use crate::client::publisher::Publisher;
use crate::event::Event;

/// The pause between two checks, for each log. Checks then take about 25 bytes a second, however often the link breaks.
const PAUSE_PER_LOG: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Finished {
    logs: Vec<LogInfo>,
    /// The sender of the last one stays open. It keeps a connection, and tells when that was lost.
    witness: Option<Publisher>,
    is_away: bool,
    /// The time of the next check, if the hub was away since the last.
    due: Option<Instant>,
    paused_until: Instant,
}

impl Finished {
    pub(super) fn add(&mut self, log: LogInfo, sender: Publisher) {
        self.hear_witness();
        self.logs.push(log);
        (self.witness, self.is_away) = (Some(sender), false);
    }

    fn hear_witness(&mut self) {
        let Some(witness) = &self.witness else { return };
        while let Some(event) = witness.events().try_next() {
            self.is_away = !matches!(event, Event::Opened { .. } | Event::Resumed { .. });
            if matches!(event, Event::Lost { .. }) {
                self.due.get_or_insert(self.paused_until);
            }
        }
        if witness.queue().failure().is_some() {
            (self.due, self.is_away) = (Some(Instant(0)), false);
        }
    }

    /// Forgets the logs that are not `listed`, and takes all others if it is time for a check.
    pub(super) fn take_due(&mut self, listed: &BTreeSet<LogId>, now: Instant) -> Vec<LogInfo> {
        self.hear_witness();
        self.logs.retain(|log| listed.contains(&log.id));
        if !self.logs.is_empty() && (self.is_away || self.due.is_none_or(|due| now < due)) {
            return Vec::new();
        }
        let pause = PAUSE_PER_LOG * u32::try_from(self.logs.len()).unwrap_or(u32::MAX);
        let paused_until = self.paused_until.max(now.plus(pause));
        std::mem::replace(self, Finished { paused_until, ..Finished::default() }).logs
    }
}
