//! `--exec`: runs the command for a batch of records until that counts as received.

use std::time::Duration;

use anyhow::Result;
use netchan::{Pattern, parse_names};
use tokio::time::sleep;

use super::Receiving;
use crate::exit::Exit;
use crate::output::batch::Entry;
use crate::output::exec::Outcome;
use crate::terminal::status;
use crate::terminal::units::counted;

impl Receiving<'_> {
    pub(super) fn is_batch_full(&self) -> bool {
        self.exec.as_ref().is_some_and(|exec| {
            exec.is_full(&self.records.batch) || self.records.left == Some(self.records.batch.len())
        })
    }

    /// Runs the command for the batch, if there is one. Returns false if the program is to end before it.
    pub(super) async fn execute(&mut self) -> Result<bool> {
        let mut failures = 0;
        while let Some(exec) = self.exec.as_mut().filter(|_| !self.records.batch.is_empty()) {
            match exec.process(&self.records.batch, failures, &mut self.stop, self.status).await? {
                Outcome::Done if failures > 0 => self.status.warn_often(
                    "has succeeded",
                    format_args!(
                        "{}: the command has succeeded after {}",
                        self.export.source().label(),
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
                    (self.exit, self.records.left) = (Exit::Command, Some(0));
                    status::fail(format_args!("{failure}{}", self.how_to_continue()));
                    return Ok(false);
                }
                Outcome::Stopped(exit) => {
                    self.stopped(exit);
                    return Ok(false);
                }
            }
            let done = std::mem::take(&mut self.records.batch);
            self.records.count(done.len());
            self.export.release();
        }
        Ok(true)
    }

    /// Waits before the next attempt, or until the cursor of a channel is moved, whose records then leave the batch. Returns false after a stop.
    async fn pause(&mut self, delay: Duration) -> Result<bool> {
        tokio::select! {
            exit = self.stop.wait() => {
                self.stopped(exit);
                return Ok(false);
            }
            (error, log) = self.export.commit_until_moved() => {
                self.see_refusal(error)?;
                log.inspect(|log| self.records.batch.remove(*log));
            }
            () = sleep(delay) => {}
        }
        Ok(true)
    }

    /// Advice after a failure that ends the program.
    fn how_to_continue(&mut self) -> String {
        let is_batched = self.exec.as_ref().is_some_and(|exec| exec.is_batched());
        let with = if self.records.batch.len() == 1 {
            "; to continue with this record"
        } else {
            "; to continue with these"
        };
        match self.export.source().offset_to_continue(self.export.first_unfinished()) {
            Some(offset) if self.keeps_place && !is_batched => format!(
                "{with}, run the same command again; to skip it, add --on-failure skip --count 1 once; to see it, use --from {offset} \
                 --count 1 without a saved position"
            ),
            _ if self.keeps_place && self.records.batch.len() > 1 => {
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
        let (Some(name), [Entry { channel, record, .. }]) = (&self.cursor, self.records.batch.entries())
        else {
            return others.to_owned();
        };
        let node = parse_names(&self.target).ok().and_then(|(node, _)| node).map(|node| format!("{node}/"));
        let (node, next) = (node.unwrap_or_default(), record.offset.plus(1));
        format!("{others}. To skip the record, run `netchan cursor set {node}{channel} {name} --from {next}`")
    }
}
