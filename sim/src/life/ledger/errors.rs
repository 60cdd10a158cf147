//! Finds a cause for each error that reports no loss, and for each shutdown that leaves something.

use std::collections::BTreeSet;
use std::time::Duration;

use netchan_node::driver::ShutdownReport;
use netchan_node::{Error, ErrorCause, ErrorKind};
use netchan_proto::{Instant, Keys};

use super::logs::History;
use super::{Cause, Ledger, Span, before_aftermath};
use crate::life::families::Family;
use crate::life::plan::{Fault, HUB, Order, Program, Role};
use crate::life::program::SHUTDOWN_TIME;
use crate::runtime::{note, now};

impl Ledger {
    /// Judges a shutdown that began at `since`. It may leave something only if the hub could not be reached, or has refused or lost records.
    /// `queued` are the program's records that have no outcome.
    pub(in crate::life) fn stopped(
        &mut self,
        program: Program,
        since: Instant,
        report: &ShutdownReport,
        queued: &BTreeSet<usize>,
    ) {
        let Err(error) = report.into_result() else { return };
        note(&format!("{program:?}: {error}"));
        let is_remote = program.machine() != HUB;
        let is_other = |other: Program| other.machine() == HUB && (is_remote || other != program);
        let recently = Some(before_aftermath(since));
        let has_refused = |log: &History| {
            log.was_full > recently || log.is_nearly_full() || log.gone.map(|(at, _)| at) > recently
        };
        let is_lost = |log: &History| log.rolled_back.is_some() || log.gone.is_some();
        // A sender that creates no channel queues records before it learns that there is none.
        let is_missing =
            |family: Family| self.logs.iter().all(|log| log.family != family || log.created >= since);
        let is_explained = (report.records > 0 && queued.iter().any(|id| is_missing(self.sent[*id].family)))
            || self.logs.iter().any(|log| has_refused(log) || (report.records > 0 && is_lost(log)))
            || self.affected(since, |cause| {
                cause.is_rough() || matches!(cause, Cause::Stopped(other) if is_other(*other))
            });
        if !is_explained {
            self.violate(format!("{program:?}, without a fault: {error}"));
        }
        if report.jobs > 0 {
            self.spans.push(Span { cause: Cause::JobsLeft, from: since, to: now() });
        }
    }

    /// Judges an error of handles that were opened at `since`, by `role` if there is one. A fault or a removal must explain it.
    pub(in crate::life) fn failed(
        &mut self,
        program: Program,
        role: Option<Role>,
        since: Instant,
        error: &Error,
    ) {
        let who = role.map_or_else(|| format!("{program:?}"), |role| format!("{role:?} of {program:?}"));
        let text = format!("{who} gets {:?}: {error}", error.kind());
        note(&text);
        self.report.count("errors");
        if let Some(flow) = role.and_then(Role::flow) {
            self.reader(flow).opened = None;
        }
        if !self.explains(program, role, since, error) {
            self.violate(text);
        }
    }

    fn explains(&self, program: Program, role: Option<Role>, since: Instant, error: &Error) -> bool {
        let after =
            |fault| self.affected(since, |cause| matches!(cause, Cause::Fault(it, _) if *it == fault));
        let is_meant = |log: &&History| match error.channel() {
            Some(name) => log.name == *name,
            None if role == Some(Role::Push) => log.family == Family::Logs,
            None => role.is_none_or(|role| role.uses(log.family)),
        };
        let (logs, recently) = (|| self.logs.iter().filter(is_meant), Some(before_aftermath(since)));
        let was_deleted = logs().any(|log| log.gone.map(|(at, _)| at) > recently);
        let was_rolled_back = logs().any(|log| log.rolled_back > recently);
        let is_operator = matches!(role, Some(Role::Operator(_)));
        match error.kind() {
            // A named producer is told to start again once its node has lost records.
            ErrorKind::Config => {
                error.why() == Some(ErrorCause::RecordsLost) && (was_rolled_back || after(Fault::Restore))
            }
            // A sender without a name is remembered only for a while once a fault has cut it off (docs/limits.md).
            ErrorKind::Forgotten => {
                !matches!(role, Some(Role::Stage | Role::Push)) && self.affected(now(), Cause::is_rough)
            }
            ErrorKind::DiskFull => {
                after(Fault::FullDisk) || logs().any(|log| log.was_full > recently || log.is_nearly_full())
            }
            // On so small a disk, queued records can take the reserve that is given up for cursors.
            ErrorKind::Io => error.to_string().contains("no storage space") && after(Fault::FullDisk),
            // Requests are not repeated, a push reports outages and a full hub, and some handles give up.
            ErrorKind::Unreachable | ErrorKind::Busy => {
                let is_hub_full = self.logs.iter().any(|log| {
                    log.family == Family::Copies && (log.was_full > recently || log.is_nearly_full())
                });
                self.affected(since, Cause::is_fault)
                    || since.0 < 1_000_000_000
                    || (role == Some(Role::Push) && is_hub_full)
            }
            ErrorKind::Closed
                if role == Some(Role::Worker)
                    && self.is_happening(|cause| *cause == Cause::Stopped(program)) =>
            {
                true
            }
            // Jobs may wait for a full channel until a shutdown's deadline. `stopped` judges whether that may leave something.
            ErrorKind::JobLost => self.spans.iter().any(|span| {
                span.cause == Cause::Stopped(program)
                    && span.to >= now()
                    && now().since(span.from) >= SHUTDOWN_TIME
            }),
            ErrorKind::Closed => is_operator && was_deleted,
            ErrorKind::NoChannel => {
                was_deleted
                    || logs().all(|log| log.created >= since || log.gone.is_some())
                    || after(Fault::Restore)
            }
            ErrorKind::NoCursor
                if matches!(role, Some(Role::Guests(_)))
                    && self.plan.orders.contains(&Order::DeleteGuestCursors) =>
            {
                true
            }
            ErrorKind::Deleted | ErrorKind::OtherLog | ErrorKind::NoCursor => {
                was_deleted || after(Fault::Restore)
            }
            // The date that a sender gives may pass before it reaches the node.
            ErrorKind::Denied => {
                error.to_string().contains("has passed") && now().since(since).as_secs() >= 40
            }
            ErrorKind::Poisoned => was_rolled_back || after(Fault::Restore),
            ErrorKind::BeyondEnd => {
                logs().any(|log| log.rolled_back.is_some())
                    || (is_operator && was_deleted)
                    || after(Fault::Restore)
            }
            ErrorKind::NoIndex => logs().any(|log| {
                log.gone.is_none_or(|(at, _)| at >= since)
                    && log
                        .keys
                        .since(since.max(log.created.plus(Duration::from_nanos(1))))
                        .any(|keys| keys == Keys::None)
            }),
            ErrorKind::Superseded => after(Fault::Restore),
            _ => false,
        }
    }
}
