//! The faults and orders that have happened, and how they excuse an outcome.
//!
//! An excuse names a machine or a program, a log where it concerns one, and a time. It has a name, under which a run counts how often it was
//! needed. A run also asks at ordinary moments whether a wrong outcome would have been excused, since a broad excuse hides bugs.
//!
//! The excuses themselves stand beside their checks, most of them in `errors`, `jobs` and `shutdowns`.

use std::time::Duration;

use netchan_proto::{ChannelName, Instant, Offset};

use super::Ledger;
use crate::life::plan::{Fault, HUB, Program};
use crate::members::Report;
use crate::runtime::{Machine, note, now};

/// The time after an interruption in which a client connects again: its longest back-off, and a handshake on a long line.
pub(super) const RECOVERY: Duration = Duration::from_secs(12);
/// An order that gets no answer may still take effect for this long.
const ORDER_DELAY: Duration = Duration::from_secs(45);

/// Something that can excuse an outcome.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::life) enum Cause {
    /// It lasts from the beginning of the fault to its end.
    Fault(Fault, Machine),
    /// A restore takes back what this disk has stored meanwhile.
    Undone(Machine),
    /// The machine's disk is replaced by that earlier copy.
    Restored(Machine),
    /// The program shuts down.
    Stopping(Program),
    /// The program is killed, or loses its power.
    Crashed(Program),
    /// The same, for a program that has the machine's directory or its port.
    NodeCrashed(Machine),
    /// Such a program is stopping, or is not running.
    Away(Program),
    /// The hub's server waits for its directory, which the program that has borrowed it may close at any moment.
    Returning,
    /// The machine's connections to others are broken, or silent.
    Offline(Machine),
    /// All machines are suspended.
    Frozen,
    /// A write or a sync of this file has failed.
    Failed(Machine, File),
    /// A shutdown of the program has reported jobs that may run again, or its worker has ended with an error.
    JobsLeft(Program),
    Deletion(ChannelName),
    Truncation(ChannelName, Offset),
    Change(ChannelName),
    Seal(ChannelName),
    GuestsRemoved(ChannelName),
}

impl Cause {
    pub(super) fn is_absence_on(&self, machine: Machine) -> bool {
        match self {
            Cause::Away(program) => program.machine() == machine,
            _ => *self == Cause::Returning && machine == HUB,
        }
    }
}

/// The owner of a file whose failure a program may notice. That of the commit journal excuses nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::life) enum File {
    Log(usize),
    /// A log that is being created.
    NewLog,
    State,
}

/// The way from a program to the channels of a machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) from: Program,
    pub(super) to: Machine,
}

impl Route {
    fn is_remote(self) -> bool {
        self.from.machine() != self.to
    }

    /// Returns true if the cause ends connections without a farewell.
    pub(super) fn is_broken_by(self, cause: &Cause) -> bool {
        match *cause {
            Cause::Frozen => true,
            Cause::NodeCrashed(machine) => machine == self.to,
            Cause::Offline(machine) => {
                self.is_remote() && (machine == self.from.machine() || machine == self.to)
            }
            _ => false,
        }
    }

    pub(super) fn is_interrupted_by(self, cause: &Cause) -> bool {
        cause.is_absence_on(self.to) || self.is_broken_by(cause)
    }

    pub(super) fn is_slowed_by(self, cause: &Cause) -> bool {
        *cause == Cause::Fault(Fault::SlowDisk, self.to)
            || (self.is_remote() && *cause == Cause::Fault(Fault::SlowLink, self.from.machine()))
    }
}

pub(super) struct Span {
    pub(super) cause: Cause,
    pub(super) from: Instant,
    pub(super) to: Instant,
}

/// The name of the excuse that applies, if one does.
pub(super) type Excuse = Option<&'static str>;

pub(super) fn first_excuse<const N: usize>(excuses: [(&'static str, bool); N]) -> Excuse {
    excuses.into_iter().find(|(_, applies)| *applies).map(|(name, _)| name)
}

/// A wrong outcome for which a run measures how often it would be excused.
#[derive(Clone, Copy)]
pub(super) enum Probe {
    RepeatedJob,
    Shutdown,
    Unreachable,
}

impl Probe {
    /// The names of the counts of all moments that were asked about, and of those with an excuse.
    fn counts(self) -> [&'static str; 2] {
        match self {
            Probe::RepeatedJob => {
                ["probes: runs of jobs", "probes: runs of jobs, with an excuse for a repeat"]
            }
            Probe::Shutdown => {
                ["probes: shutdowns", "probes: shutdowns, with an excuse for leaving something"]
            }
            Probe::Unreachable => ["probes: answers", "probes: answers, with an excuse for Unreachable"],
        }
    }
}

/// The shares of three wrong outcomes that would have been excused in the runs of a report.
pub fn excused_shares(report: &Report) -> Vec<(&'static str, f64)> {
    let count = |what| report.counts.get(what).copied().unwrap_or(0) as f64;
    let probes = [
        ("repeated jobs", Probe::RepeatedJob),
        ("shutdowns that leave something", Probe::Shutdown),
        ("Unreachable", Probe::Unreachable),
    ];
    let share = |(outcome, probe): (&'static str, Probe)| {
        let [all, excused] = probe.counts().map(count);
        (all > 0.0).then_some((outcome, excused / all))
    };
    probes.into_iter().filter_map(share).collect()
}

impl Ledger {
    /// Counts the excuse of an outcome. Without one, that outcome is a finding.
    pub(super) fn judge(&mut self, excuse: Excuse, finding: impl FnOnce() -> String) {
        match excuse {
            Some(name) => {
                note(name);
                self.report.count(name);
            }
            None => self.violate(finding()),
        }
    }

    pub(super) fn probe(&mut self, probe: Probe, excuse: Excuse) {
        let [all, excused] = probe.counts();
        self.report.count(all);
        if excuse.is_some() {
            self.report.count(excused);
        }
    }

    pub(in crate::life) fn begin_span(&mut self, cause: Cause) -> usize {
        self.spans.push(Span { cause, from: now(), to: Instant(u64::MAX) });
        self.spans.len() - 1
    }

    pub(in crate::life) fn end_span(&mut self, span: usize) {
        self.spans[span].to = now();
    }

    /// Notes a cause that begins now.
    pub(in crate::life) fn add_span(&mut self, cause: Cause, lasts: Duration) {
        self.spans.push(Span { cause, from: now(), to: now().plus(lasts) });
    }

    /// Notes that all machines are suspended for some time. What is under way goes on afterwards, and so does a recovery.
    pub(in crate::life) fn freeze(&mut self, time: Duration) {
        for span in self.spans.iter_mut().filter(|span| span.to >= before_recovery(now())) {
            span.to = span.to.plus(time);
        }
        self.add_span(Cause::Frozen, time);
    }

    pub(in crate::life) fn begin_order(&mut self, cause: Cause) -> usize {
        note(&format!("ORDER {cause:?}"));
        self.report.count("orders");
        self.begin_span(cause)
    }

    pub(in crate::life) fn end_order(&mut self, span: usize, is_answered: bool) {
        self.spans[span].to = if is_answered { now() } else { now().plus(ORDER_DELAY) };
    }

    /// Returns true if no fault excuses anything from now on. Orders go on, but each concerns one log.
    pub(in crate::life) fn is_quiet(&self) -> bool {
        let is_order = |cause: &Cause| {
            matches!(
                cause,
                Cause::Deletion(_)
                    | Cause::Truncation(..)
                    | Cause::Change(_)
                    | Cause::Seal(_)
                    | Cause::GuestsRemoved(_)
            )
        };
        !self.affected(now(), |cause| !is_order(cause))
    }

    pub(in crate::life) fn is_stopping(&self, program: Program) -> bool {
        self.is_happening(|cause| *cause == Cause::Stopping(program))
    }

    pub(super) fn happened(&self, from: Instant, to: Instant, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.spans.iter().rev().any(|span| span.from <= to && from <= span.to && is_meant(&span.cause))
    }

    pub(super) fn is_happening(&self, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.happened(now(), now(), is_meant)
    }

    /// Returns true if such a cause has lasted until `since`, or so long that clients were still recovering then.
    pub(super) fn affected(&self, since: Instant, is_meant: impl Fn(&Cause) -> bool) -> bool {
        self.happened(before_recovery(since), now(), is_meant)
    }

    pub(super) fn was_affected_by(&self, since: Instant, cause: Cause) -> bool {
        self.affected(since, |it| *it == cause)
    }

    pub(super) fn was_interrupted(&self, route: Route, since: Instant) -> bool {
        self.affected(since, |cause| route.is_interrupted_by(cause))
    }

    /// Returns true if a restore may have taken back something that was stored between these times.
    pub(super) fn is_undone(&self, machine: Machine, from: Instant, to: Instant) -> bool {
        self.happened(from, to, |cause| *cause == Cause::Undone(machine))
    }
}

/// The earliest time at which an interruption can have ended from which clients are still recovering at `time`.
pub(super) fn before_recovery(time: Instant) -> Instant {
    Instant(time.0.saturating_sub(RECOVERY.as_nanos() as u64))
}
