//! Finds an excuse for each error that reports no loss.

use std::time::Duration;

use netchan_node::{Error, ErrorCause, ErrorKind};
use netchan_proto::{Instant, Keys};

use super::excuses::{Excuse, File, Probe, Route, before_recovery, first_excuse};
use super::logs::History;
use super::{Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::{Fault, Flow, HUB, Program, Role};
use crate::life::program::SHUTDOWN_TIME;
use crate::runtime::{Machine, note, now};

/// The one who gets an error.
#[derive(Clone, Copy, Debug)]
pub(in crate::life) struct Witness {
    pub(in crate::life) program: Program,
    /// `None` for the start and the shutdown of its node.
    pub(in crate::life) role: Option<Role>,
    /// The time at which its handles were opened.
    pub(in crate::life) opened: Instant,
    /// The last time at which they had contact with their node, or else `opened`.
    pub(in crate::life) heard: Instant,
}

impl Witness {
    fn route(&self) -> Route {
        let is_local = self.program == Program::Device && self.role != Some(Role::Push);
        Route { from: self.program, to: if is_local { self.program.machine() } else { HUB } }
    }

    /// Returns true if it reads or writes the disk of this machine.
    fn uses(&self, machine: Machine) -> bool {
        machine == self.route().to || machine == self.program.machine()
    }
}

impl Ledger {
    /// Notes that a role has got an answer from its node, where it might have got an error.
    pub(in crate::life) fn heard(&mut self, who: &Witness) {
        let excuse = self.excuse_unreachable(who);
        self.probe(Probe::Unreachable, excuse);
    }

    /// Judges an error. A fault or a removal must explain it.
    pub(in crate::life) fn failed(&mut self, who: &Witness, error: &Error) {
        let Witness { program, role, .. } = *who;
        let name = role.map_or_else(|| format!("{program:?}"), |role| format!("{role:?} of {program:?}"));
        let text = format!("{name} gets {:?}: {error}", error.kind());
        note(&text);
        self.report.count("errors");
        if let Some(flow) = role.and_then(Role::flow) {
            self.reader(flow).opened = None;
        }
        self.judge(self.excuse_error(who, error), || text);
    }

    /// Requests are not repeated, some handles give up, and a push reports each refusal that it retries.
    fn excuse_unreachable(&self, who: &Witness) -> Excuse {
        let is_push = who.role == Some(Role::Push);
        let is_failure = |cause: &Cause| match *cause {
            Cause::Failed(_, File::Log(log)) => self.logs[log].family == Family::Copies,
            Cause::Failed(machine, _) => machine == HUB,
            _ => false,
        };
        let is_full_copy =
            |log: &History| log.family == Family::Copies && log.may_have_refused_since(who.heard);
        let is_hub_full = || {
            self.logs.iter().any(is_full_copy)
                || self.was_affected_by(who.heard, Cause::Fault(Fault::FullDisk, HUB))
        };
        first_excuse([
            ("excuse: Unreachable after an interruption", self.was_interrupted(who.route(), who.heard)),
            ("excuse: a push to a full hub", is_push && is_hub_full()),
            (
                "excuse: a push to a hub whose disk is slow",
                is_push && self.was_affected_by(who.heard, Cause::Fault(Fault::SlowDisk, HUB)),
            ),
            ("excuse: a push to a hub whose disk fails", is_push && self.affected(who.heard, is_failure)),
        ])
    }

    /// The logs that an error may be about, each with its index.
    fn logs_of<'a>(
        &'a self,
        who: &'a Witness,
        error: &'a Error,
    ) -> impl Iterator<Item = (usize, &'a History)> {
        let is_meant = move |log: &History| match (error.channel(), who.role) {
            // An error of a queue's results names the queue.
            (Some(name), Some(Role::Worker | Role::Caller))
                if name.as_str() == "jobs" && error.kind() != ErrorKind::NoChannel =>
            {
                matches!(log.family, Family::Jobs | Family::Results)
            }
            (Some(name), _) => log.name == *name || log.name.base() == *name,
            (None, Some(Role::Push)) if error.kind() == ErrorKind::NoChannel => log.family == Family::Logs,
            (None, Some(role)) => role.uses(log.family),
            (None, None) => log.family.machine() == who.program.machine(),
        };
        self.logs.iter().enumerate().filter(move |(_, log)| is_meant(log))
    }

    /// Returns true if a file has failed that the witness needs.
    fn has_met_failure(&self, who: &Witness, error: &Error) -> bool {
        self.affected(who.opened, |cause| match *cause {
            Cause::Failed(_, File::Log(failed)) => self.logs_of(who, error).any(|(log, _)| log == failed),
            Cause::Failed(machine, File::NewLog | File::State) => who.uses(machine),
            _ => false,
        })
    }

    fn excuse_error(&self, who: &Witness, error: &Error) -> Excuse {
        let Witness { program, role, opened, heard } = *who;
        let logs = || self.logs_of(who, error).map(|(_, log)| log);
        let recently = Some(before_recovery(opened));
        let was_deleted = logs().any(|log| log.gone.map(|(at, _)| at) > recently);
        let was_rolled_back = logs().any(|log| log.rolled_back > recently);
        let was_restored =
            self.affected(opened, |cause| matches!(cause, Cause::Restored(it) if who.uses(*it)));
        let was_volume_full =
            self.affected(heard, |cause| matches!(cause, Cause::Fault(Fault::FullDisk, it) if who.uses(*it)));
        let is_operator = matches!(role, Some(Role::Operator(_)));
        let restored = ("excuse: a restore under an open handle", was_restored);
        let deleted = ("excuse: a deletion under an open handle", was_deleted);
        let rolled_back = ("excuse: a roll-back under an open sender", was_rolled_back);
        let full_volume = ("excuse: a full volume", was_volume_full);
        let full_channel = ("excuse: a full channel", logs().any(|log| log.may_have_refused_since(heard)));
        let sealed = (
            "excuse: a sealed channel",
            logs().any(|log| log.has_existed_since(opened) && self.may_be_sealed(log)),
        );
        let failed = ("excuse: an error after a failed write or sync", self.has_met_failure(who, error));
        match error.kind() {
            // A named producer is told to start again once its node has lost records.
            ErrorKind::Config if error.why() == Some(ErrorCause::RecordsLost) => {
                first_excuse([rolled_back, restored])
            }
            // A sender without a name is remembered only for a while once a fault has cut it off (docs/limits.md).
            ErrorKind::Forgotten if !matches!(role, Some(Role::Stage | Role::Push)) => {
                let was_cut_off = self.affected(heard, |cause| who.route().is_broken_by(cause));
                first_excuse([("excuse: a sender is forgotten while it is cut off", was_cut_off), failed])
            }
            ErrorKind::DiskFull => first_excuse([full_volume, full_channel]),
            // On so small a disk, queued records can take the reserve that is given up for cursors.
            ErrorKind::Io
                if ["no storage space", "No space left"]
                    .iter()
                    .any(|words| error.to_string().contains(words)) =>
            {
                first_excuse([full_volume])
            }
            ErrorKind::Io => first_excuse([failed]),
            ErrorKind::Poisoned => first_excuse([failed, rolled_back, restored]),
            // A node that is short of memory ends connections whose data does not move (NC-LIM-013).
            ErrorKind::Unreachable | ErrorKind::Busy if error.to_string().contains("is short of memory") => {
                let is_slow =
                    self.affected(heard, |cause| who.route().is_slowed_by(cause) || *cause == Cause::Frozen);
                first_excuse([
                    ("excuse: a slow disk or link fills a node's memory", is_slow),
                    ("excuse: a full volume fills a node's memory", was_volume_full),
                    ("excuse: a full channel fills a node's memory", full_channel.1),
                ])
            }
            // A copy that has failed while it was idle refuses the next record, however late that comes.
            ErrorKind::Unreachable if role == Some(Role::Push) && error.to_string().contains("POISONED") => {
                first_excuse([failed]).or_else(|| self.excuse_unreachable(who))
            }
            ErrorKind::Unreachable | ErrorKind::Busy => self.excuse_unreachable(who),
            ErrorKind::Closed => {
                let is_stopping = self.is_stopping(program);
                first_excuse([
                    ("excuse: a job outlasts a shutdown", role == Some(Role::Worker) && is_stopping),
                    (deleted.0, is_operator && was_deleted),
                ])
            }
            // Jobs may wait for a full channel until a shutdown's deadline. `stopped` judges whether that may leave something.
            ErrorKind::JobLost => {
                let mut stops = self.spans.iter().filter(|span| span.cause == Cause::Stopping(program));
                let is_overdue =
                    stops.any(|span| span.to >= now() && now().since(span.from) >= SHUTDOWN_TIME);
                // A worker that does not follow stops by itself, and reports the answers that it could not deliver.
                let is_visit = role == Some(Role::Worker) && !self.plan.readings[&Flow::Jobs].follows;
                first_excuse([
                    ("excuse: a job outlasts a shutdown", is_overdue),
                    (
                        "excuse: a worker ends without its node",
                        is_visit && self.was_interrupted(who.route(), now()),
                    ),
                ])
            }
            // A call also fails like this if its job cannot be stored (NC-WRK-050).
            ErrorKind::JobFailed => first_excuse([
                ("excuse: a call's job is removed", logs().any(|log| log.has_removed_since(heard))),
                full_volume,
                full_channel,
                sealed,
                deleted,
                failed,
            ]),
            ErrorKind::NoChannel => {
                let is_missing = logs().all(|log| log.created >= opened || log.gone.is_some());
                first_excuse([("excuse: a channel does not exist yet", is_missing), deleted, restored])
            }
            ErrorKind::NoCursor if matches!(role, Some(Role::Guests(_))) => {
                let is_removal = |cause: &Cause| matches!(cause, Cause::GuestsRemoved(name) if logs().any(|log| log.name == *name));
                first_excuse([
                    ("excuse: a guest's cursor is deleted", self.happened(opened, now(), is_removal)),
                    deleted,
                    restored,
                ])
            }
            ErrorKind::Deleted | ErrorKind::OtherLog | ErrorKind::NoCursor => {
                first_excuse([deleted, restored])
            }
            ErrorKind::Sealed => first_excuse([sealed]),
            // The date that a sender gives may pass before it reaches the node. It goes by the clock (docs/many-channels.md).
            ErrorKind::Denied if error.to_string().contains("has passed") => {
                first_excuse([("excuse: a date has passed", self.most_time_since(opened).as_secs() >= 40)])
            }
            ErrorKind::BeyondEnd => {
                let committed = role
                    .and_then(Role::flow)
                    .map_or(opened, |flow| self.readers[&flow].committed.min(opened));
                let is_behind = logs().any(|log| log.rolled_back >= Some(before_recovery(committed)));
                // A pattern's commit since the roll-back may have covered only other channels.
                let has_lost_record = role.and_then(Role::flow).is_some_and(|flow| {
                    let reader = &self.readers[&flow];
                    let kept = reader.arrivals.keys().filter(|place| !reader.discarded.contains(place));
                    let mut lost =
                        kept.map(|place| &self.places[*place]).filter(|place| place.lost.is_some());
                    lost.any(|place| self.logs_of(who, error).any(|(log, _)| log == place.log))
                });
                first_excuse([
                    ("excuse: a roll-back behind a position", is_behind || has_lost_record),
                    (deleted.0, is_operator && was_deleted),
                    restored,
                ])
            }
            ErrorKind::NoIndex => {
                let has_lacked_index = |log: &History| {
                    let since = opened.max(log.created.plus(Duration::from_nanos(1)));
                    log.has_existed_since(opened) && log.keys.since(since).any(|keys| keys == Keys::None)
                };
                first_excuse([("excuse: a channel has no index", logs().any(has_lacked_index))])
            }
            ErrorKind::Superseded | ErrorKind::CursorMoved => first_excuse([restored]),
            _ => None,
        }
    }
}
