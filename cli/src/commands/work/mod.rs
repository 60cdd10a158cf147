//! `netchan work`: runs a command for each job, which is a record of the channel that this worker alone gets.
//!
//! [`command`] runs it once, [`output`] collects its result, and [`processes`] and [`guard`] end what it has started.

mod command;
pub(crate) mod guard;
mod output;
mod processes;
mod serial;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use netchan::{ErrorKind, Event, Job, Node, Pattern, Stopper, Target, Worker, parse_pattern};
use netchan_pipeline::patience::RECONNECT;
use netchan_proto::groups::UNSTORED;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::command::{Attempt, JobCommand};
use self::serial::STDERR;
use crate::connect::timeout::ConnectTimeout;
use crate::connect::{members, partitions};
use crate::exit::Exit;
use crate::open_nodes;
use crate::stop::{Hangup, Stop};
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::Status;
use crate::terminal::units::counted;
use crate::{advice, args};

/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);
/// How often to look for a missing channel.
const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// The default of `--max-retry-delay`, as a multiple of `--retry-delay`.
const MAX_GROWTH: u32 = 60;

pub(crate) async fn run(args: args::Work, status: Status) -> Result<Exit> {
    let (mut stop, mut stop_now) = Stop::listen_twice()?;
    // A terminal that is closed then stops the worker gently too.
    let _hangup = Hangup::listen(true)?;
    let command = JobCommand::new(&args, stop.clone())?;
    let channel = args.target.strip_suffix("@*").unwrap_or(&args.target);
    let target: Option<Target> = (!Pattern::is_meant(channel)).then(|| channel.parse()).transpose()?;
    let remote = match &target {
        Some(target) => target.remote.clone(),
        None => parse_pattern(&args.target)?.0,
    };
    let target = target.filter(|_| !args.all);
    let node = match remote {
        Some(_) => args.home.away()?,
        None => args.home.here_or_in(&args.cluster)?,
    };
    let node = open_nodes::start(node).await?;
    let finding = async {
        let Some(target) = target else {
            let wait = args.wait.filter(|wait| !wait.is_zero());
            return Ok(ConnectTimeout::new(&args.target, wait, args.no_follow && !args.all, true)
                .of_pattern()
                .local(remote.is_none()));
        };
        find_channel(&node, &target, &args, status).await?;
        if target.remote.is_none() {
            // It warns if several members have the channel. The worker finds its own way, and reports failures.
            let _ = members::locate(&node, &target.name, Some(&args.group), status).await;
        }
        anyhow::Ok(only_reporting(&args.target))
    };
    let outage = tokio::select! {
        outage = finding => outage?,
        _ = stop.wait() => return Ok(Exit::Done),
    };
    if Pattern::is_meant(channel) && remote.is_none() && args.cluster.is_given() && !args.all {
        status.tell("a pattern selects channels of one node: --all takes the jobs of the whole cluster");
    }
    let worker = open(&node, &args).await?;
    let working = Working {
        command,
        stopper: worker.stopper(),
        target: args.target.clone(),
        retries: args.retries,
        status,
    };
    let exit = working.run(worker, args.jobs.into(), outage, &mut stop, &mut stop_now).await;
    node.shutdown(SHUTDOWN).await?;
    exit.map_err(|error| advice::work::explain(error, &args.target))
}

/// Reports an outage without a limit: a worker that has its channel gives up by itself.
fn only_reporting(target: &str) -> ConnectTimeout {
    ConnectTimeout::new(target, None, false, true)
}

/// Waits for the channel, as long as `--wait` says.
async fn find_channel(node: &Node, target: &Target, args: &args::Work, status: Status) -> Result<()> {
    let timeout = ConnectTimeout::new(&args.target, args.wait, args.no_follow, !args.no_follow);
    let (mut timeout, mut seen) = (timeout.local(target.remote.is_none()), None);
    loop {
        let event = match node.info(target.to_string()).await {
            // A token that only lets its holder work may not look.
            Ok(_) => break,
            Err(error) if error.kind() == ErrorKind::Permission => break,
            Err(error) if partitions::has_partitions(&error, target) => break,
            // The worker looks for it in the cluster.
            Err(error)
                if (error.kind() == ErrorKind::NoChannel || error.is_retryable())
                    && is_elsewhere(node, target, args).await =>
            {
                break;
            }
            Err(error) if error.kind() == ErrorKind::NoChannel => Event::Waiting,
            Err(why) if why.is_retryable() => Event::Lost { why, retry_in: LOOK_PAUSE },
            Err(error) => return Err(advice::work::explain(error.into(), &args.target)),
        };
        if seen != Some(std::mem::discriminant(&event)) {
            seen = Some(std::mem::discriminant(&event));
            events::print(&event, &args.target, status);
        }
        timeout.see(&event, Instant::now());
        tokio::select! {
            error = timeout.expired(status) => return Err(error),
            () = sleep(LOOK_PAUSE) => {}
        }
    }
    timeout.report_connected(status);
    Ok(())
}

/// Returns true if a member of this machine's cluster has the channel.
async fn is_elsewhere(node: &Node, target: &Target, args: &args::Work) -> bool {
    target.remote.is_none()
        && members::holders(node, &args.cluster, target.name.as_str())
            .await
            .is_ok_and(|found| found.iter().any(|member| member.state.is_running()))
}

async fn open(node: &Node, args: &args::Work) -> Result<Worker> {
    let mut worker = node.worker(&args.target).group(args.group.as_str()).lease(args.lease);
    worker = worker.attempts(args.retries.saturating_add(1)).follow(!args.no_follow);
    let max_delay = args.max_retry_delay.unwrap_or(args.retry_delay.saturating_mul(MAX_GROWTH));
    worker = worker.retry_delay(args.retry_delay.min(max_delay), max_delay);
    if args.all {
        worker = worker.all();
    }
    if let Some(name) = &args.name {
        worker = worker.name(name);
    }
    if args.by_key {
        worker = worker.by_key();
    }
    if args.in_turn {
        worker = worker.in_turn();
    }
    if let Some(wait) = args.wait {
        worker = worker.wait(!wait.is_zero()).give_up_after(wait);
    } else if args.no_follow && args.all {
        worker = worker.wait(false);
    } else if args.no_follow {
        worker = worker.wait(false).give_up_after(RECONNECT);
    }
    Ok(worker.open().await?)
}

/// The most jobs, beyond `--jobs`, whose answers are on their way. A crash can repeat them.
const MAX_UNSETTLED: usize = 64;
/// A job with a larger result keeps its slot until that is stored, so that results do not pile up in memory.
const SMALL_RESULT: usize = 64 << 10;

/// What is done with each job.
#[derive(Debug)]
struct Working {
    command: JobCommand,
    stopper: Stopper,
    /// As the user named it.
    target: String,
    retries: u32,
    status: Status,
}

/// How often commands have succeeded and failed.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    done: u64,
    failed: u64,
}

impl Working {
    /// Works until all is done, or a stop is asked for.
    async fn run(
        self,
        worker: Worker,
        at_once: usize,
        mut outage: ConnectTimeout,
        stop: &mut Stop,
        stop_now: &mut Stop,
    ) -> Result<Exit> {
        let status = self.status;
        let name =
            if Pattern::is_meant(&self.target) { self.target.clone() } else { worker.name().to_string() };
        let (working, mut running) = (Arc::new(self), JoinSet::new());
        let (mut exit, mut counts) = (Exit::Done, Counts::default());
        let slots = Arc::new(Semaphore::new(at_once));
        let next = || async { (Arc::clone(&slots).acquire_owned().await, worker.next().await) };
        status.say(format_args!("{name}: working"));
        let ended = loop {
            tokio::select! {
                biased;
                _ = stop.wait() => {
                    if !running.is_empty() {
                        let open = counted(running.len() as u64, "job");
                        status.say(format_args!("{name}: finishing {open}; a second signal kills the commands"));
                    }
                    break Ok(());
                }
                Some(done) = running.join_next() => counts.add(done?),
                Some(event) = worker.next_event() => {
                    outage.see(&event, Instant::now());
                    working.report(&event);
                    if matches!(event, Event::Joined { .. }) {
                        outage.report_connected(status);
                        outage = only_reporting(&working.target);
                    }
                }
                error = outage.expired(status) => break Err(error),
                (slot, job) = next(), if running.len() < at_once + MAX_UNSETTLED => match job {
                    Ok(Some(job)) => {
                        let (working, slot) = (Arc::clone(&working), slot?);
                        running.spawn(async move { working.work_on(job, slot).await });
                    }
                    Ok(None) => break Ok(()),
                    Err(error) => match print_missing(error, &working.target, status) {
                        Ok(missing) => exit = exit.max(missing),
                        Err(error) => break Err(error.into()),
                    },
                },
            }
        };
        let drained = worker.drain();
        let finished = async {
            while let Some(done) = running.join_next().await {
                counts.add(done?);
            }
            Ok::<_, anyhow::Error>(drained.await?)
        };
        let finished = tokio::select! {
            finished = finished => finished,
            exit = stop_now.wait() => {
                // Each task kills its command, and then drops its job, which goes back without losing an attempt.
                running.shutdown().await;
                return Ok(exit);
            }
        };
        ended?;
        finished?;
        let failed = match counts.failed {
            0 => String::new(),
            failed => format!("; {} failed", counted(failed, "attempt")),
        };
        status.say(format_args!("{name}: {} done{failed}", counted(counts.done, "job")));
        Ok(exit)
    }

    fn report(&self, event: &Event) {
        let status = self.status;
        match event {
            Event::Joined { channel, .. } => {
                status.say_often("joined", format_args!("taking jobs from {channel}"))
            }
            Event::Left { channel, is_deleted: true } => {
                status.warn_often(
                    "deleted",
                    format_args!("{channel} was deleted, and any jobs that were not done are gone"),
                );
            }
            // The node accepts each new stream and refuses only its results, so no outage is reported.
            Event::Lost { why, .. } if why.kind() == ErrorKind::DiskFull => {
                status.warn_often("full", format_args!("{why}; retrying"));
            }
            Event::Lost { .. }
            | Event::Resumed { .. }
            | Event::Unavailable { .. }
            | Event::HolderLost { .. }
            | Event::HolderBack { .. }
            | Event::OtherHolder { .. } => events::print(event, &self.target, status),
            _ => {}
        }
    }

    /// Runs the command, and answers the job. Returns whether it is done, or `None` if the attempt does not count.
    async fn work_on(&self, job: Job, slot: OwnedSemaphorePermit) -> Option<bool> {
        let name = &job.channel().clone();
        let place = job.holder().map(|holder| format!(" on {holder}")).unwrap_or_default();
        let attempt = job.failures().saturating_add(1);
        let which = match job.offset {
            offset if offset.0 < UNSTORED => format!("the job at offset {offset}"),
            _ => "a job that is not stored".to_owned(),
        };
        let failure = |reason: &str, next: String| {
            let attempts = self.retries.saturating_add(1).max(attempt);
            format!("{name}{place}: {which}: attempt {attempt} of {attempts} has failed: {reason}; {next}")
        };
        let death =
            |reason: &str| ("failed", failure(reason, format!("the job is moved to {}.dead", name.base())));
        let attempted = match job.is_deletion() {
            true => Attempt::Done(None), // it has no value for the command
            false => self.command.run(name, &job).await,
        };
        // Each answer is sent before its warning, which may have to wait.
        let (answered, is_done) = match attempted {
            Attempt::Done(result) => {
                let is_small = result.as_ref().is_none_or(|result| result.len() <= SMALL_RESULT);
                let answered = match result {
                    None => job.done(),
                    Some(result) => job.done_with(result),
                };
                // The next command need not wait for a round trip and a sync.
                if is_small {
                    drop(slot);
                }
                (answered.await, true)
            }
            Attempt::Failed(reason) => {
                let warning = match job.retry_delay() {
                    Some(delay) => {
                        ("attempt", failure(&reason, format!("the next one begins in {delay:.1?}")))
                    }
                    None => death(&reason),
                };
                let answered = job.failed(reason);
                self.warn(warning).await;
                (answered.await, false)
            }
            Attempt::Rejected(reason) => {
                job.reject(&reason);
                self.warn(death(&reason)).await;
                return Some(false);
            }
            Attempt::Interrupted => {
                // A job that is dropped after this loses no attempt.
                self.stopper.stop();
                drop(job);
                let what = "the stop has ended its command, and it goes back to the queue";
                self.warn(("interrupted", format!("{name}{place}: {which}: {what}"))).await;
                return None;
            }
            Attempt::Lost => {
                // The job is not at fault, and the node may be away for long.
                drop(job.later(Duration::ZERO));
                let what = "the lease or the contact to the node was lost, and the command was killed";
                self.warn(("lost job", format!("{name}{place}: {which}: {what}"))).await;
                return Some(false);
            }
        };
        if let Err(error) = &answered {
            self.warn(("lost job", format!("{which}: {error}"))).await;
        }
        Some(is_done && answered.is_ok())
    }

    async fn warn(&self, (kind, text): (&'static str, String)) {
        let status = self.status;
        STDERR.run(move || status.warn_often(kind, text)).await;
    }
}

impl Counts {
    fn add(&mut self, is_done: Option<bool>) {
        self.done += u64::from(is_done == Some(true));
        self.failed += u64::from(is_done == Some(false));
    }
}
