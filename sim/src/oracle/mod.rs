//! The guarantees of netchan, checked at every step.
//!
//! The oracle stores the known state of a run: the record at each offset, the acknowledgements, and what each
//! receiver has received. It learns this from the programs and, after each restart of the node, from the
//! recovered log. The first violation ends the run.
//!
//! | module | contents |
//! |---|---|
//! | `jobs` | what workers were given, and what they have made of it |
//! | `log` | the record at each offset, across restarts of the node |
//! | `producers` | acknowledgements |
//! | `names` | channels that are created and deleted, and their pattern receivers |
//! | `parts` | the content of partitions |
//! | `receivers` | what each receiver has received, and what must follow |

mod jobs;
mod log;
mod names;
mod parts;
mod producers;
mod receivers;

use std::collections::BTreeMap;

use netchan_proto::Durability;

use self::jobs::Jobs;
pub use self::log::FoundRecord;
use self::log::{Entry, Restart};
pub use self::names::Names;
use self::parts::Parts;
use self::producers::Producer;
pub use self::receivers::ReceivedRecord;
use self::receivers::View;
use crate::workload::Wanted;

/// A violated guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation(pub String);

impl From<netchan_node::Error> for Violation {
    fn from(error: netchan_node::Error) -> Violation {
        Violation(format!("unexpected error: {error}"))
    }
}

/// Returns a violation.
macro_rules! violated {
    ($($text:tt)*) => { return Err(crate::oracle::Violation(format!($($text)*))) };
}
pub(crate) use violated;

/// The result of a check.
pub type Checked = Result<(), Violation>;

/// The known state of a run.
#[derive(Debug)]
pub struct Oracle {
    durability: Durability,
    entries: Vec<Entry>,
    producers: Vec<Producer>,
    restarts: Vec<Restart>,
    views: Vec<View>,
    kept: Vec<View>,
    /// For receivers with a cursor: the unanswered commit.
    asked: Vec<Option<View>>,
    /// Receivers that skipped an offset whose record was not known yet, with what they want.
    passed_over: BTreeMap<u64, Vec<(usize, Wanted)>>,
    /// The first record when the log was last checked.
    first: u64,
    sealed: Option<u64>,
    lost: u64,
    /// Channels that are created and deleted, partitions, and their pattern receivers.
    pub names: Names,
    /// The content of partitions.
    pub parts: Parts,
    /// The jobs of workers.
    pub jobs: Jobs,
}

impl Oracle {
    /// The state at the beginning.
    pub fn new(durability: Durability) -> Oracle {
        Oracle {
            durability,
            entries: Vec::new(),
            producers: Vec::new(),
            restarts: Vec::new(),
            views: Vec::new(),
            kept: Vec::new(),
            asked: Vec::new(),
            passed_over: BTreeMap::new(),
            first: 0,
            sealed: None,
            lost: 0,
            names: Names::default(),
            parts: Parts::default(),
            jobs: Jobs::default(),
        }
    }

    /// Visible records that were lost in power failures, in a channel whose durability allows it.
    pub fn lost(&self) -> u64 {
        self.lost
    }

    /// Adds a producer and returns its number.
    pub fn add_producer(&mut self) -> u16 {
        self.producers.push(Producer::default());
        u16::try_from(self.producers.len() - 1).unwrap_or(u16::MAX)
    }

    /// Adds a receiver and returns its number.
    pub fn add_receiver(&mut self) -> usize {
        self.views.push(View::default());
        self.kept.push(View::default());
        self.asked.push(None);
        self.views.len() - 1
    }

    /// The generation of the node's current or last process.
    pub fn generation(&self) -> usize {
        self.restarts.len()
    }
}

/// The numbers in a run are small.
fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
