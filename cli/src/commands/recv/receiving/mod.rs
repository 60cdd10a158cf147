//! Takes the steps of the library's [`Export`] until an end that the arguments name, and adds signals, messages and the exit code.

mod committing;
mod current;
mod executing;
mod records;

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use anyhow::Result;
use netchan::{ChannelName, ChannelPositions, CursorName, Error, ErrorKind, Event, Node, Offset, Position};
use netchan_pipeline::Error::OutputClosed;
use netchan_pipeline::Source;
use netchan_pipeline::export::{Export, Exporter, Step};
use tokio::time::Instant;

use self::records::Records;
use super::last::Bound;
use super::source::with_losses;
use super::wanted_keys::WantedKeys;
use crate::args;
use crate::connect::timeout::ConnectTimeout;
use crate::exit::Exit;
use crate::output::exec::Exec;
use crate::stop::{Hangup, Stop};
use crate::terminal::events;
use crate::terminal::progress::Progress;
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// Records being received.
pub(super) struct Receiving<'a> {
    export: Export<'a>,
    records: Records,
    /// The command that takes the records, if one does.
    exec: Option<Exec>,
    cursor: Option<CursorName>,
    commit_limit: Option<Duration>,
    /// The source has no more records.
    is_at_end: bool,
    exit: Exit,
    /// The error that has ended one channel in the last step.
    failed: Option<Error>,
    timeout: ConnectTimeout,
    stop: Stop,
    hangup: Hangup,
    progress: Progress,
    status: Status,
    /// As the user named it.
    target: String,
    /// That of `--output`.
    output: Option<PathBuf>,
    /// The next run continues where this one ends, whatever --from says.
    keeps_place: bool,
    /// Where it began. Empty if `--last` has looked through the earlier records too.
    first: ChannelPositions,
}

/// What a run has received, as far as advice depends on it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    /// No record was received.
    pub(super) is_empty: bool,
    /// There were records, and the filter has left out all of them.
    pub(super) has_matched_nothing: bool,
    /// It has reached the end of a channel that is not empty.
    pub(super) is_after_last_record: bool,
}

impl<'a> Receiving<'a> {
    pub(super) fn new(
        source: &'a mut Source,
        (exporter, exec): (&'a mut Exporter, Option<Exec>),
        timeout: ConnectTimeout,
        args: &args::Recv,
        (stop, hangup): (Stop, Hangup),
        progress: Progress,
        status: Status,
    ) -> Receiving<'a> {
        let cursor = args.cursor.clone().or_else(|| args.trailing_cursor.clone());
        let commit_every = cursor.is_some().then_some(args.commit_every);
        Receiving {
            first: if args.start.last.is_some()
                && exporter.saved_positions().is_none()
                && args.cursor.is_none()
            {
                ChannelPositions::default()
            } else {
                source.positions()
            },
            export: Export::new(exporter, source, commit_every).reached(timeout.is_local()),
            records: Records::new(args, stop.clone(), status),
            exec,
            cursor,
            commit_limit: committing::time_limit(args),
            is_at_end: false,
            exit: Exit::Done,
            failed: None,
            timeout,
            stop,
            hangup,
            progress,
            status,
            target: args.target.clone(),
            output: args.output.clone(),
            keeps_place: args.keeps_place(),
        }
    }

    /// Leaves out the records after `bound`, unless a saved position would pass them.
    pub(super) fn end_at(&mut self, bound: Option<Bound>) {
        self.records.bound = bound.filter(|_| !self.keeps_place);
    }

    pub(super) fn outcome(&self) -> Outcome {
        let positions = self.export.source().positions();
        let has_passed = |(channel, position): (&ChannelName, &Position)| {
            self.first.get_in(channel, position.log).map_or(Offset::ZERO, |first| first.offset)
                < position.offset
        };
        let is_empty = self.records.received == 0;
        Outcome {
            is_empty,
            has_matched_nothing: is_empty
                && self.export.first_unfinished().is_none()
                && positions.iter().any(has_passed),
            is_after_last_record: self.is_at_end
                && positions.iter().any(|(_, position)| position.offset > Offset::ZERO),
        }
    }

    /// The exit code, as far as there is no error.
    pub(super) fn exit(&self) -> Exit {
        self.exit
    }

    /// Receives until the end, a stop, or so many records as are wanted. `reader_gone` is ready when nobody reads the output.
    ///
    /// # Errors
    /// What ended it, or [`OutputClosed`].
    pub(super) async fn run(
        &mut self,
        node: &Node,
        args: &args::Recv,
        reader_gone: &mut Pin<&mut impl Future<Output = ()>>,
    ) -> Result<()> {
        let mut ended = Ok(());
        while let Some(step) = self.step(reader_gone).await? {
            let step = self.after_failure(step);
            // The command gets its records before anything that came after them is handled.
            let is_batch_due = !matches!(step, Step::Taken) || self.is_batch_full();
            let goes_on = !is_batch_due || self.execute().await?;
            match step {
                // It is reported also if the command has failed: the position of another channel has passed its gap.
                Step::Loss(error) => {
                    // A saved position passes the gap, and a later run may have a later end.
                    let is_unwanted = !self.keeps_place && with_losses(args).ends_before(node, &error).await;
                    if !is_unwanted && !self.bridges(node, args, &error).await {
                        self.report_loss(error.clone())?;
                        self.renew_current(node, args, &error).await?;
                    }
                }
                Step::End(Ok(())) if goes_on && self.wanted_keys().is_some_and(WantedKeys::take_read_on) => {
                    self.export.reopen_source(node, with_losses(args)).await?;
                }
                Step::End(end) => {
                    (self.is_at_end, ended) = (goes_on && end.is_ok(), end);
                    break;
                }
                _ if !goes_on => break,
                Step::Taken | Step::Idle => {}
                Step::Failed(error) => self.failed = Some(error),
                Step::CommitIsDue => self.commit().await?,
                Step::EndAfterMove => {
                    self.commit().await?;
                    if self.records.left != Some(0) {
                        self.export.reopen_source(node, with_losses(args)).await?;
                    }
                }
                Step::Event(event) => self.report_event(&event),
            }
            self.progress.set(self.records.received);
        }
        self.export.write()?;
        self.progress.set(self.records.received);
        Ok(ended?)
    }

    /// Takes the next step, and handles signals meanwhile. `None` if no more records are wanted.
    async fn step(&mut self, reader_gone: &mut Pin<&mut impl Future<Output = ()>>) -> Result<Option<Step>> {
        while self.records.left != Some(0) {
            // Under load a step is always ready, so that the branches for signals below are never polled.
            if self.hangup.came() {
                self.export.reopen_output()?;
            }
            if let Some(exit) = self.stop.asked() {
                self.stopped(exit);
                break;
            }
            tokio::select! {
                biased;
                step = self.export.step(&mut self.records) => {
                    if std::mem::take(&mut self.records.has_new) {
                        self.timeout.see_record(self.status);
                    }
                    return Ok(Some(step?));
                }
                exit = self.stop.wait() => self.stopped(exit),
                () = &mut *reader_gone => return Err(OutputClosed.into()),
                () = self.hangup.wait() => self.export.reopen_output()?,
                error = self.timeout.expired(self.status) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Warns of the channel that has failed before `step`. If nothing else follows, its error is that of the command, and gets a hint.
    fn after_failure(&mut self, step: Step) -> Step {
        let Some(error) = self.failed.take() else { return step };
        match &step {
            Step::End(Ok(())) => return Step::End(Err(error)),
            Step::End(Err(last)) if (last.kind(), last.channel()) == (error.kind(), error.channel()) => {}
            _ => {
                self.status.warn_often("ended", error);
                self.exit = self.exit.max(Exit::Error);
            }
        }
        step
    }

    fn report_event(&mut self, event: &Event) {
        if matches!(event, Event::Waiting) {
            // All records of a channel that comes later are new.
            self.records.bound = None;
        }
        self.timeout.see(event, Instant::now());
        // Deletions come in order with the records.
        if !matches!(event, Event::Recreated { .. } | Event::Left { is_deleted: true, .. }) {
            events::print(event, &self.target, self.status);
        }
    }

    fn wanted_keys(&mut self) -> Option<&mut WantedKeys> {
        self.records.bound.as_mut()?.wanted_keys()
    }

    /// Returns true for a cleaning of a map that takes no key from the output of `--each-key`.
    async fn bridges(&mut self, node: &Node, args: &args::Recv, gap: &Error) -> bool {
        let (ErrorKind::Gap { from, to, .. }, Some(log), true) = (gap.kind(), gap.log(), args.each_key)
        else {
            return false;
        };
        let Some(end) = with_losses(args).end_of_pass(node, gap).await else { return false };
        let bridges = self.wanted_keys().is_some_and(|wanted| wanted.bridges(log, from..to, end));
        if !bridges {
            self.status.warn("the cleaning has overtaken this command, so it may have missed deletions; the values that are left follow");
        }
        bridges
    }

    fn report_loss(&mut self, error: Error) -> Result<()> {
        if let (ErrorKind::Deleted, Some(channel)) = (error.kind(), error.channel()) {
            events::print_deleted(channel, error.why().is_none(), self.status);
            return Ok(());
        }
        let exit = events::print_missing(error, &self.target, self.status)?;
        if let (Exit::Truncated, Some(output)) = (exit, &self.output) {
            self.status.warn_often(
                "kept",
                format_args!(
                    "{} keeps those records, and has them twice if they are sent again",
                    output.display()
                ),
            );
        }
        self.exit = self.exit.max(exit);
        Ok(())
    }

    fn stopped(&mut self, exit: Exit) {
        (self.exit, self.records.left) = (exit, Some(0));
        let received = counted(self.records.received, "record");
        match self.export.source().offset_to_continue(self.export.first_unfinished()) {
            Some(_) if self.keeps_place => {
                self.status
                    .say(format_args!("stopped after {received}; to continue, run the same command again"));
            }
            Some(next) => {
                self.status
                    .say(format_args!("stopped after {received}; to continue, run again with --from {next}"));
            }
            None if self.records.received == 0 => self.status.say("stopped before anything was received"),
            None => self.status.say(format_args!("stopped after {received}")),
        }
    }
}
