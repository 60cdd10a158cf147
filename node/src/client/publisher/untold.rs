//! Records that may be lost, and whose error the program has not got.

use std::fmt;
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts such records for the shutdown of a node, and warns of them.
#[derive(Debug)]
pub(crate) struct Untold {
    records: AtomicU64,
    uses_stderr: bool,
}

impl Untold {
    pub(crate) fn new(uses_stderr: bool) -> Untold {
        Untold { records: AtomicU64::new(0), uses_stderr }
    }

    pub(crate) fn records(&self) -> u64 {
        self.records.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, records: u64, why: impl fmt::Display) {
        self.records.fetch_add(records, Ordering::Relaxed);
        let plural = if records == 1 { "" } else { "s" };
        self.warn(format_args!("{records} record{plural} may be lost: {why}"));
    }

    /// Logs a warning. Most programs show no log, and would end in silence, so these get it on stderr.
    pub(crate) fn warn(&self, text: impl fmt::Display) {
        if tracing::event_enabled!(tracing::Level::WARN) {
            tracing::warn!("{text}");
        } else if self.uses_stderr {
            // `eprintln` would panic on a closed pipe, and this runs in destructors.
            let _ = writeln!(std::io::stderr(), "netchan: {text}");
        }
    }
}
