//! The faults and states of each verb, and the pairs of them that a seed tries.

use std::fmt;

/// Any so many seeds in a row try each pair.
const SEEDS: usize = 20;
/// No frame has this name, so the client gets all that there is.
pub(super) const IDLE: &str = "all its work";

/// A fault that the server suffers while the client is disconnected.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    /// Only the connection was lost.
    Cut,
    /// Records were deleted before the client got them.
    Retention,
    /// A power failure has taken what was not durable.
    Rollback,
    /// An older copy of the channel was restored.
    Restore,
    /// The channel was deleted and created again.
    NewLog,
    /// The server has forgotten the producer.
    Forgotten,
    Seal,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    First,
    Later,
    /// The driver's input has ended.
    Closing,
}

/// A fault right after a frame or message, of either side.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Pair {
    pub(super) phase: Phase,
    pub(super) frame: &'static str,
    pub(super) fault: Fault,
}

impl fmt::Display for Pair {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fault = match self.fault {
            Fault::Cut => "a cut",
            Fault::Retention => "retention",
            Fault::Rollback => "a power failure",
            Fault::Restore => "a restore",
            Fault::NewLog => "a new log",
            Fault::Forgotten => "a forgotten producer",
            Fault::Seal => "a seal",
        };
        let phase = match self.phase {
            Phase::First => "on the first connection",
            Phase::Later => "on a later connection",
            Phase::Closing => "at the end of the input",
        };
        write!(out, "{fault} after {} {phase}", self.frame)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Crossing {
    first: &'static [&'static str],
    pub(super) later: &'static [&'static str],
    closing: &'static [&'static str],
    faults: &'static [Fault],
}

impl Crossing {
    pub(super) const RECEIVE: Crossing = Crossing {
        first: &["HELLO", "WELCOME", "AUTH", "OPEN", "WAITING", "OPENED", "DATA"],
        later: &["HELLO", "OPEN", "OPENED", "TRUNCATED", "GAP", "DATA", IDLE],
        closing: &[],
        faults: &[Fault::Cut, Fault::Retention, Fault::Rollback, Fault::NewLog],
    };
    pub(super) const WATCH: Crossing = Crossing {
        first: &[],
        later: &["WATCH", "WATCHED", "OPEN", "OPENED", "TRUNCATED", "GAP", "DATA"],
        ..Crossing::RECEIVE
    };
    pub(super) const CURSOR: Crossing = Crossing {
        first: &[],
        later: &["OPEN", "OPENED", "GAP", "DATA", "CURSOR_COMMIT", "CURSOR_REPLY"],
        closing: &[],
        faults: &[Fault::Cut, Fault::Retention],
    };
    pub(super) const PUBLISH: Crossing = Crossing {
        first: &["HELLO", "WELCOME", "AUTH", "PUBLISH_OPEN", "PUBLISH_OPENED", "RECORD", "PUBLISH_ACK", IDLE],
        later: &["HELLO", "PUBLISH_OPEN", "PUBLISH_OPENED", "RECORD", "PUBLISH_ACK", IDLE],
        closing: &["RECORD", "PUBLISH_CLOSE"],
        faults: &[Fault::Cut, Fault::Rollback, Fault::Restore, Fault::NewLog, Fault::Forgotten, Fault::Seal],
    };
    pub(super) const APPEND: Crossing = Crossing {
        first: &[],
        later: &["PUBLISH_OPENED", "APPEND", "RECORD", "PUBLISH_ACK", "APPEND_REPLY", IDLE],
        closing: &[],
        faults: &[Fault::Cut, Fault::Rollback, Fault::NewLog, Fault::Forgotten, Fault::Seal],
    };
    pub(super) const CALL: Crossing = Crossing {
        first: &[],
        later: &["CALL", "OPENED", "Back", "StoredCall", "CallAgain", "DATA"],
        closing: &[],
        faults: &[Fault::Cut],
    };
    pub(super) const WORK: Crossing = Crossing {
        first: &["HELLO", "WELCOME", "AUTH", "WORK", "OPENED", "Room", "DATA", "Done"],
        later: &["WORK", "OPENED", "Back", "Working", "Room", "DATA", "Done", "Failed", IDLE],
        closing: &[],
        faults: &[Fault::Cut, Fault::Rollback, Fault::NewLog],
    };
    pub(super) const SERVE: Crossing =
        Crossing { first: &[], later: &["Working", "DATA", "Result"], closing: &["Drain"], ..Crossing::WORK };

    fn pairs(&self) -> Vec<Pair> {
        let phases = [(Phase::First, self.first), (Phase::Later, self.later), (Phase::Closing, self.closing)];
        let states = phases.into_iter().flat_map(|(phase, frames)| frames.iter().map(move |it| (phase, *it)));
        states
            .flat_map(|(phase, frame)| self.faults.iter().map(move |&fault| Pair { phase, frame, fault }))
            .collect()
    }

    pub(super) fn pairs_of(&self, seed: u64) -> Vec<Pair> {
        let pairs = self.pairs();
        let count = pairs.len().div_ceil(SEEDS);
        let first = (seed % pairs.len() as u64) as usize * count;
        (first..first + count).map(|index| pairs[index % pairs.len()]).collect()
    }
}
