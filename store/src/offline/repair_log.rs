//! The report of a repair: its steps, and what is left as it was.

use netchan_proto::{ChannelName, Offset};

/// Steps and unrepaired files of one log that are listed.
const MAX_LISTED: usize = 1000;
/// The target of the log lines.
const TARGET: &str = "netchan_store::repair";

/// One step of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepairStep {
    /// The bytes of a damaged file were moved or copied to another one.
    SetAside {
        /// The damaged file, relative to the data directory.
        path: String,
        /// The file that has its bytes now.
        to: String,
        /// The number of bytes.
        bytes: u64,
    },
    /// Intact batches got a segment of their own.
    Kept {
        /// The segment.
        path: String,
        /// The number of records in it.
        records: u64,
    },
    /// Records were declared lost, by a segment without batches. Receivers are told a gap.
    Declared {
        /// The segment.
        path: String,
        /// The first lost record.
        from: Offset,
        /// The offset after the last one.
        to: Offset,
    },
    /// An empty segment was created for new records.
    Begun {
        /// The segment.
        path: String,
    },
    /// The damaged seal of a channel was written again.
    Sealed {
        /// The segment.
        path: String,
        /// The offset after the last record.
        at: Offset,
    },
    /// A channel's meta file was created again, with durability `sync` and no retention.
    Meta {
        /// The file.
        path: String,
    },
}

/// Damage that cannot be repaired automatically.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unrepaired {
    /// The file or directory, relative to the data directory.
    pub path: String,
    /// What is wrong, and what to do.
    pub what: String,
}

/// The repair of one log; for a dry run, what it would be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairReport {
    /// The channel; `None` for the state log, the node's identity and the commit journal, and if no intact file names it.
    pub name: Option<ChannelName>,
    /// The log's directory, relative to the data directory; empty for the node's identity, and `journal` for the commit journal.
    pub dir: String,
    /// The steps in their order, at most 1000.
    pub steps: Vec<RepairStep>,
    /// Damage that was left as it was.
    pub unrepaired: Vec<Unrepaired>,
    /// The number of further steps.
    pub more_steps: u64,
}

impl RepairReport {
    /// Whether there was nothing to repair.
    pub fn is_clean(&self) -> bool {
        self.steps.is_empty() && self.unrepaired.is_empty()
    }

    /// The ranges of records that this repair declared lost.
    pub fn lost(&self) -> impl Iterator<Item = (Offset, Offset)> {
        self.steps.iter().filter_map(|step| match *step {
            RepairStep::Declared { from, to, .. } => Some((from, to)),
            _ => None,
        })
    }
}

/// The repair of one log while it runs.
pub(super) struct Repair<'a> {
    /// Report the steps, but change nothing.
    pub(super) is_dry_run: bool,
    /// Called with the number of bytes read since the last call.
    pub(super) progress: &'a mut dyn FnMut(u64),
    pub(super) report: RepairReport,
}

impl Repair<'_> {
    pub(super) fn add_step(&mut self, step: RepairStep) {
        match &step {
            _ if self.is_dry_run => {}
            RepairStep::SetAside { path, to, bytes } => {
                tracing::info!(target: TARGET, path, to, bytes, "set aside");
            }
            step => tracing::info!(target: TARGET, ?step, "repaired"),
        }
        if self.report.steps.len() < MAX_LISTED {
            self.report.steps.push(step);
        } else {
            self.report.more_steps += 1;
        }
    }

    /// Reports damage that stays. `what` says what is wrong, and what to do.
    pub(super) fn leave(&mut self, path: &str, what: impl Into<String>) {
        if self.report.unrepaired.len() < MAX_LISTED {
            self.report.unrepaired.push(Unrepaired { path: path.to_owned(), what: what.into() });
        }
    }
}
