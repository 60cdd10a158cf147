//! Finds an excuse for each shutdown that leaves records or jobs, or that is late.

use std::time::Duration;

use netchan_node::driver::ShutdownReport;
use netchan_proto::Instant;

use super::acks::Sender;
use super::excuses::{Excuse, File, Probe, Route, before_recovery, first_excuse};
use super::logs::History;
use super::{Ack, Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::{Fault, Program, Role};
use crate::runtime::{note, now};

/// The shutdown of one run of a program.
#[derive(Clone, Copy)]
pub(in crate::life) struct Shutdown {
    pub(in crate::life) program: Program,
    pub(in crate::life) run: usize,
    /// It is the shutdown of a one-off sender beside that program.
    pub(in crate::life) is_one_off: bool,
    pub(in crate::life) began: Instant,
}

/// Records that are on their way to a channel.
struct Delivery<'a> {
    channel: &'a str,
    /// The time at which their sender was opened, and at which the last was sent.
    opened: Instant,
    sent: Instant,
    /// An interruption counts from this time on.
    waits_since: Instant,
    creates: bool,
}

impl Ledger {
    pub(in crate::life) fn stopped(&mut self, shutdown: Shutdown, report: &ShutdownReport) {
        let program = shutdown.program;
        let senders = || self.senders.iter().filter(|sender| sender.run == shutdown.run);
        let has_worker = !shutdown.is_one_off && self.plan.roles.contains(&(Role::Worker, program));
        let has_senders = senders().next().is_some();
        let excuse = senders().find_map(|sender| self.excuse_records(shutdown, sender));
        let excuse_of_jobs = self.excuse_jobs(shutdown).filter(|_| has_worker);
        if has_senders || has_worker {
            self.probe(Probe::Shutdown, excuse.or(excuse_of_jobs));
        }
        let Err(error) = report.into_result() else { return };
        note(&format!("{program:?}: {error}"));
        if report.records > 0 {
            self.judge(excuse, || format!("{program:?}, without a fault: {error}"));
        }
        if report.jobs > 0 {
            self.judge(excuse_of_jobs, || format!("{program:?} leaves jobs without a fault"));
            self.add_span(Cause::JobsLeft(program), Duration::ZERO);
        }
    }

    /// Judges that a shutdown which began at `since` has passed its deadline. Only its own disk can keep it from closing the store.
    pub(in crate::life) fn is_late(&mut self, program: Program, since: Instant) {
        let is_slow =
            self.happened(since, now(), |cause| *cause == Cause::Fault(Fault::SlowDisk, program.machine()));
        let excuse = first_excuse([("excuse: a shutdown waits for a slow disk", is_slow)]);
        self.judge(excuse, || format!("the shutdown of {program:?} takes longer than its deadline"));
    }

    /// The reason for which this sender may have records left.
    fn excuse_records(&self, shutdown: Shutdown, sender: &Sender) -> Excuse {
        if !sender.lost.is_empty() {
            return Some("excuse: a shutdown reports lost records");
        }
        if sender.last.is_some_and(|id| self.sent[id].ack == Some(Ack::Durable)) || sender.is_told {
            return None;
        }
        // The outputs of a stage are not among the records that were sent.
        let sent = sender.last.map_or(shutdown.began, |id| self.sent[id].at);
        let delivery = Delivery {
            channel: sender.channel.as_str(),
            opened: sender.opened,
            sent,
            // A one-off sender may have given up while it waited for its first connection.
            waits_since: if shutdown.is_one_off { sender.opened } else { shutdown.began },
            creates: sender.creates,
        };
        self.excuse_delivery(shutdown, &delivery)
    }

    fn excuse_delivery(&self, shutdown: Shutdown, delivery: &Delivery<'_>) -> Excuse {
        let Delivery { channel, opened, sent, waits_since, creates } = *delivery;
        let route = Route { from: shutdown.program, to: Family::of(channel).machine() };
        let is_meant = |log: &History| log.name.as_str() == channel;
        let logs = || self.logs.iter().filter(|log| is_meant(log) && log.has_existed_since(opened));
        let is_failure = |cause: &Cause| match *cause {
            Cause::Failed(_, File::Log(log)) => is_meant(&self.logs[log]),
            Cause::Failed(machine, _) => machine == route.to,
            _ => false,
        };
        let is_full = logs().any(|log| log.may_have_refused_since(sent))
            || self.was_affected_by(sent, Cause::Fault(Fault::FullDisk, route.to));
        // A sender that creates no channel queues records before it learns that there is none.
        let is_missing =
            logs().any(|log| log.gone.is_some()) || (!creates && logs().all(|log| log.created >= opened));
        // A node that stops is itself away, but that must not keep it from delivering its own records.
        let is_own_stop = |cause: &Cause| !shutdown.is_one_off && *cause == Cause::Away(shutdown.program);
        let meanwhile = |is_meant: &dyn Fn(&Cause) -> bool| self.happened(waits_since, now(), is_meant);
        first_excuse([
            ("excuse: a shutdown meets a full channel", is_full),
            ("excuse: a shutdown meets a missing channel", is_missing),
            ("excuse: a shutdown meets a sealed channel", logs().any(|log| self.may_be_sealed(log))),
            ("excuse: a shutdown meets a failed disk", self.happened(opened, now(), is_failure)),
            (
                "excuse: a shutdown meets an interruption",
                meanwhile(&|it| route.is_interrupted_by(it) && !is_own_stop(it)),
            ),
            ("excuse: a shutdown meets a slow link or disk", meanwhile(&|it| route.is_slowed_by(it))),
        ])
    }

    /// A job waits for its record in `events`, and its answer for the queue. A worker that stops does not connect again.
    fn excuse_jobs(&self, shutdown: Shutdown) -> Excuse {
        let since = before_recovery(shutdown.began);
        let excuse = |family: Family| {
            self.excuse_delivery(
                shutdown,
                &Delivery {
                    channel: family.name(),
                    opened: since,
                    sent: since,
                    waits_since: since,
                    creates: true,
                },
            )
        };
        [Family::Events, Family::Jobs, Family::Results].into_iter().find_map(excuse)
    }
}
