//! Finds and ends all processes of a job.
//!
//! They are the command's process group, the processes that have inherited the job's mark in their environment, and the descendants of
//! both. So `setsid`, `timeout` and daemons do not escape. Without `/proc` only the group is found.

use std::fs;
use std::sync::{Arc, Mutex, PoisonError};

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};

use super::serial::Serial;

/// The environment variable with the mark of one attempt.
pub(super) const MARK: &str = "NETCHAN_JOB_MARK";
/// Searches for processes that were started during the last search. Only those that ignore signals, as of another user, need more.
const MAX_SEARCHES: usize = 16;

/// The processes of one attempt at a job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Processes {
    pub(super) mark: u64,
    /// `None` until the command is started.
    pub(super) group: Option<Pid>,
}

struct Process {
    id: Pid,
    parent: Option<Pid>,
    group: Option<Pid>,
    mark: Option<u64>,
}

impl Process {
    /// `None` if it has ended.
    fn read(id: Pid) -> Option<Process> {
        let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
        // The name before these fields may contain anything.
        let fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        let mut fields = fields.split_whitespace();
        fields.next().filter(|state| *state != "Z")?;
        let (parent, group) = (parse_id(fields.next()?), parse_id(fields.next()?));
        let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        let mark = |entry| str::from_utf8(entry).ok()?.strip_prefix(MARK)?.strip_prefix('=')?.parse().ok();
        Some(Process { id, parent, group, mark: environment.split(|byte| *byte == 0).find_map(mark) })
    }
}

/// A process id. Those below 2 would address other processes than one.
pub(super) fn parse_id(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok().filter(|id| *id > 1)?)
}

/// Returns true if SIGINT or SIGTERM is about to end this process. Unlike its exit code, that shows as soon as the signal is sent.
pub(super) fn is_signalled(id: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
    let pending =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("ShdPnd:")?.trim(), 16).ok());
    [Signal::INT, Signal::TERM].iter().any(|signal| pending.unwrap_or(0) >> (signal.as_raw() - 1) & 1 == 1)
}

/// The running processes of these jobs. `None` without `/proc`.
fn find(jobs: &[Processes]) -> Option<Vec<Process>> {
    let ids = fs::read_dir("/proc").ok()?.filter_map(|entry| parse_id(entry.ok()?.file_name().to_str()?));
    let is_of = |it: &Process, job: &Processes| {
        it.mark == Some(job.mark) || (it.group.is_some() && it.group == job.group)
    };
    let (mut found, mut others): (Vec<_>, Vec<_>) =
        ids.filter_map(Process::read).partition(|it| jobs.iter().any(|job| is_of(it, job)));
    let mut next = 0;
    while let Some(parent) = found.get(next).map(|it| it.id) {
        found.extend(others.extract_if(.., |it| it.parent == Some(parent)));
        next += 1;
    }
    Some(found)
}

/// A signal fails only for processes that have ended or belong to another user, and nothing can be done about either.
fn signal(jobs: &[Processes], others: impl IntoIterator<Item = Pid>, signal: Signal) {
    jobs.iter().filter_map(|job| job.group).for_each(|group| _ = kill_process_group(group, signal));
    others.into_iter().for_each(|id| _ = kill_process(id, signal));
}

/// Kills the processes of these jobs. All are stopped first: a shell would take the end of its child for the cue to go on.
pub(super) fn kill(jobs: &[Processes]) {
    if jobs.is_empty() {
        return;
    }
    signal(jobs, [], Signal::STOP);
    let mut stopped = Vec::new();
    for _ in 0..MAX_SEARCHES {
        let new: Vec<Pid> =
            find(jobs).iter().flatten().map(|it| it.id).filter(|id| !stopped.contains(id)).collect();
        if new.is_empty() {
            break;
        }
        stopped.extend(&new);
        signal(&[], new, Signal::STOP);
    }
    signal(jobs, stopped, Signal::KILL);
}

/// Searches and kills for a worker. A search reads all of `/proc`, so it runs where it holds up no lease, and jobs that are lost together
/// share one.
#[derive(Debug, Default)]
pub(super) struct Killer {
    waiting: Mutex<Vec<Processes>>,
    kills: Serial,
    /// The searches that can wait.
    searches: Serial,
}

impl Killer {
    pub(super) async fn kill(self: &Arc<Self>, job: Processes) {
        signal(&[job], [], Signal::STOP);
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).push(job);
        let killer = Arc::clone(self);
        let take_all =
            move || std::mem::take(&mut *killer.waiting.lock().unwrap_or_else(PoisonError::into_inner));
        self.kills.run(move || kill(&take_all())).await;
    }

    /// Sends SIGTERM to each process of the job, once.
    pub(super) async fn terminate(&self, job: Processes) {
        let found = self.searches.run(move || find(&[job])).await;
        signal(
            &[job],
            found.iter().flatten().filter(|it| it.group != job.group).map(|it| it.id),
            Signal::TERM,
        );
    }

    pub(super) async fn is_running(&self, job: Processes) -> bool {
        let has_group = || job.group.is_some_and(|group| test_kill_process_group(group).is_ok());
        self.searches.run(move || find(&[job])).await.map_or_else(has_group, |found| !found.is_empty())
    }
}
