//! `--exec`: gathers the records that are available into a batch, and runs the command for it until it counts as received.

use std::time::Duration;

use anyhow::Result;
use netchan::{BorrowedRecord, ErrorKind, LogId, Pattern, parse_names};
use netchan_pipeline::Source;
use tokio::time::sleep;

use super::{Cursor, Receiving};
use crate::exit::Exit;
use crate::output::batch::{Batch, Entry};
use crate::output::exec::Outcome;
use crate::terminal::status::{self, Status};
use crate::terminal::units::counted;

/// How often to look whether the cursor was moved, while a batch waits to be retried.
const MOVE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Receiving {
    /// Takes the last record of the source, and runs the command if the batch can have no more.
    pub(super) async fn add_to_batch(&mut self, record: &BorrowedRecord<'_>) -> Result<()> {
        let Some(channel) = self.source.channel().cloned() else { return Ok(()) };
        let entry =
            Entry { channel, after: self.source.position_after(record.offset), record: record.to_record() };
        self.batch.push(entry, || self.source.label());
        let is_full = self.exec.as_ref().is_some_and(|exec| exec.is_full(&self.batch))
            || self.left == Some(self.batch.len());
        if is_full && self.execute().await? {
            self.end_batch()?;
        }
        Ok(())
    }

    /// Runs the command for the batch, if there is one. Returns false if the program is to end before it.
    pub(super) async fn execute(&mut self) -> Result<bool> {
        let mut failures = 0;
        while let Some(exec) = self.exec.as_mut().filter(|_| !self.batch.is_empty()) {
            match exec.process(&self.batch, failures, &mut self.stop, self.status).await? {
                Outcome::Done if failures > 0 => self.status.warn_often(
                    "has succeeded",
                    format_args!(
                        "{}: the command has succeeded after {}",
                        self.source.label(),
                        counted(failures.into(), "failure")
                    ),
                ),
                Outcome::Done => {}
                Outcome::Skipped => self.exit = self.exit.max(Exit::Command),
                Outcome::Retry(delay, failure) => {
                    failures = failures.saturating_add(1);
                    let advice = if failures == 1 { self.how_to_skip() } else { String::new() };
                    self.status
                        .warn_often("run again", format_args!("{failure}; retrying in {delay:?}{advice}"));
                    match self.pause(delay).await? {
                        true => continue,
                        false => return Ok(false),
                    }
                }
                Outcome::Failed(failure) => {
                    (self.exit, self.left) = (Exit::Command, Some(0));
                    status::fail(format_args!("{failure}{}", self.how_to_continue()));
                    return Ok(false);
                }
                Outcome::Stopped(exit) => {
                    self.stopped(exit);
                    return Ok(false);
                }
            }
            let done = std::mem::take(&mut self.batch);
            self.count(done.len());
        }
        Ok(true)
    }

    /// Waits before the next attempt, or until the cursor of a channel is moved, whose records then leave the batch. Returns false after a stop.
    async fn pause(&mut self, delay: Duration) -> Result<bool> {
        let moved = commit_until_moved(&mut self.source, self.cursor.as_mut(), &self.batch, self.status);
        tokio::select! {
            exit = self.stop.wait() => {
                self.stopped(exit);
                return Ok(false);
            }
            moved = moved => {
                self.is_moved = true;
                moved.inspect_err(|_| self.cursor = None)?.inspect(|log| self.batch.remove(*log));
            }
            () = sleep(delay) => {}
        }
        Ok(true)
    }

    /// Saves the positions after a batch.
    pub(super) fn end_batch(&mut self) -> Result<()> {
        self.write()?;
        if let (Some(exit), true) = (self.stop.asked(), self.left != Some(0)) {
            self.stopped(exit);
        }
        Ok(())
    }

    /// Advice after a failure that ends the program.
    fn how_to_continue(&mut self) -> String {
        let is_batched = self.exec.as_ref().is_some_and(|exec| exec.is_batched());
        let with =
            if self.batch.len() == 1 { "; to continue with this record" } else { "; to continue with these" };
        match self.source.offset_to_continue(self.first_unfinished()) {
            Some(offset) if self.keeps_place && !is_batched => format!(
                "{with}, run the same command again; to skip it, add --on-failure skip --count 1 once; to see it, use --from {offset} \
                 --count 1 without a saved position"
            ),
            _ if self.keeps_place && self.batch.len() > 1 => {
                format!("{with}, run the same command again; --batch 1 stops at the record that fails")
            }
            // Another channel's record may come first.
            _ if self.keeps_place => format!("{with}, run the same command again"),
            Some(offset) => format!("{with}, run again with --from {offset}"),
            None => String::new(),
        }
    }

    /// Advice on how to skip a record that is retried.
    fn how_to_skip(&self) -> String {
        let others = if Pattern::is_meant(&self.target) { ". The other channels wait meanwhile" } else { "" };
        let (Some(Cursor { name, .. }), [Entry { channel, record, .. }]) =
            (&self.cursor, self.batch.entries())
        else {
            return others.to_owned();
        };
        let node = parse_names(&self.target).ok().and_then(|(node, _)| node).map(|node| format!("{node}/"));
        let (node, next) = (node.unwrap_or_default(), record.offset.plus(1));
        format!("{others}. To skip the record, run `netchan cursor set {node}{channel} {name} --from {next}`")
    }
}

/// Commits what was processed again and again, while `batch` waits for its next attempt. Ready when a cursor was moved, so that receiving
/// continues there, with the log if the batch has records of it. Cancel safe.
///
/// # Errors
/// The cursor is lost.
async fn commit_until_moved(
    source: &mut Source,
    cursor: Option<&mut Cursor>,
    batch: &Batch,
    status: Status,
) -> Result<Option<LogId>> {
    let Some(Cursor { schedule, .. }) = cursor else { return std::future::pending().await };
    let mut others = schedule.begin().unwrap_or_default();
    others.retain(|_, _, at| batch.starts().all(|(_, own)| own.log != at.log));
    let mut others = Some((None, others)).filter(|(_, others)| !others.is_empty());
    loop {
        // Apart, so that an error tells whose cursor was moved.
        let own = batch
            .starts()
            .map(|(channel, start)| (Some(start.log), [(channel.clone(), start)].into_iter().collect()));
        for (log, positions) in others.take().into_iter().chain(own) {
            match source.commit(&positions).await {
                Err(error) if error.kind() == ErrorKind::CursorMoved => {
                    schedule.reset();
                    status.warn_often("moved", format_args!("{error}; continuing from there"));
                    return Ok(log);
                }
                // Receiving reports a node that is down, and a roll-back.
                Err(error) if error.kind() == ErrorKind::Unreachable && source.continues_after_errors() => {}
                Err(error) if error.kind() != ErrorKind::BeyondEnd => return Err(error.into()),
                _ => {}
            }
        }
        sleep(MOVE_CHECK_INTERVAL).await;
    }
}
