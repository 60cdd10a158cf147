//! `--exec`: gathers the records that are available into a batch, and runs the command for it until it counts as received.

use std::time::Duration;

use anyhow::Result;
use netchan::{ChannelName, ChannelPositions, ErrorKind, Pattern, Position, Record, parse_names};
use tokio::time::sleep;

use super::{Cursor, Receiving};
use crate::commands::recv::source::Source;
use crate::exit::Exit;
use crate::output::exec::{Batch, Outcome};
use crate::terminal::status::{self, Status};

/// How often to look whether the cursor was moved, while a batch waits to be retried.
const MOVE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Receiving {
    /// Takes the last record of the source, and runs the command if the batch can have no more.
    pub(super) async fn add_to_batch(&mut self, record: &Record) -> Result<()> {
        let Some(channel) = self.source.channel().cloned() else { return Ok(()) };
        if self.batch.as_ref().is_some_and(|batch| batch.channel != channel) {
            if !self.execute().await? {
                return Ok(());
            }
            self.set_unfinished(record.offset);
            self.end_batch()?;
            if self.left == Some(0) {
                return Ok(());
            }
        } else if self.batch.is_none() {
            self.set_unfinished(record.offset);
        }
        let Some(exec) = self.writer.exec() else { return Ok(()) };
        let after = self.source.position_after(record.offset);
        let batch = self.batch.get_or_insert_with(|| Batch::new(channel, self.source.label(), record, after));
        let is_full = exec.add(batch, after, record) || self.left == Some(batch.count);
        if is_full && self.execute().await? {
            self.end_batch()?;
        }
        Ok(())
    }

    /// Runs the command for the batch, if there is one. Returns false if the program is to end before it.
    pub(super) async fn execute(&mut self) -> Result<bool> {
        let Some(batch) = self.batch.take() else { return Ok(true) };
        let mut failures = 0;
        let outcome = loop {
            let Some(exec) = self.writer.exec() else { return Ok(true) };
            let outcome = exec.process(&batch, failures, &mut self.stop, self.status).await?;
            let Outcome::Retry(delay, failure) = outcome else { break outcome };
            failures = failures.saturating_add(1);
            let advice = if failures == 1 { self.how_to_skip(&batch) } else { String::new() };
            self.status.warn_often("run again", format_args!("{failure}; retrying in {delay:.1?}{advice}"));
            let here = (&batch.channel, batch.start());
            let moved = commit_until_moved(&mut self.source, self.cursor.as_mut(), here, self.status);
            tokio::select! {
                exit = self.stop.wait() => break Outcome::Stopped(exit),
                moved = moved => {
                    self.unfinished = None;
                    return moved.inspect_err(|_| self.cursor = None).map(|()| true);
                }
                () = sleep(delay) => {}
            }
        };
        match outcome {
            Outcome::Done | Outcome::Retry(..) => {}
            Outcome::Skipped => self.exit = self.exit.max(Exit::Command),
            Outcome::Failed(failure) => {
                (self.exit, self.left) = (Exit::Command, Some(0));
                status::fail(format_args!("{failure}{}", self.how_to_continue(&batch)));
                return Ok(false);
            }
            Outcome::Stopped(exit) => {
                self.stopped(exit);
                return Ok(false);
            }
        }
        self.unfinished = None;
        self.count(batch.count);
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
    fn how_to_continue(&mut self, batch: &Batch) -> String {
        let is_batched = self.writer.exec().is_some_and(|exec| exec.is_batched());
        let with =
            if batch.count == 1 { "; to continue with this record" } else { "; to continue with these" };
        match self.source.offset_to_continue(Some(batch.start().offset)) {
            Some(offset) if self.keeps_place && !is_batched => format!(
                "{with}, run the same command again; to skip it, add --on-failure skip --count 1 once; to see it, use --from {offset} \
                 --count 1 without a saved position"
            ),
            _ if self.keeps_place && batch.count > 1 => {
                format!("{with}, run the same command again; --batch 1 stops at the record that fails")
            }
            // Another channel's record may come first.
            _ if self.keeps_place => format!("{with}, run the same command again"),
            Some(offset) => format!("{with}, run again with --from {offset}"),
            None => String::new(),
        }
    }

    /// Advice on how to skip a record that is retried.
    fn how_to_skip(&self, batch: &Batch) -> String {
        let others = if Pattern::is_meant(&self.target) { ". The other channels wait meanwhile" } else { "" };
        let Some(Cursor { name, .. }) = self.cursor.as_ref().filter(|_| batch.count == 1) else {
            return others.to_owned();
        };
        let node = parse_names(&self.target).ok().and_then(|(node, _)| node).map(|node| format!("{node}/"));
        let (node, channel, next) = (node.unwrap_or_default(), &batch.channel, batch.start().offset.plus(1));
        format!("{others}. To skip the record, run `netchan cursor set {node}{channel} {name} --from {next}`")
    }
}

/// Commits what was processed again and again, while the record `here` waits for its next attempt. Ready when the cursor of its channel was
/// moved, so that receiving continues there. Cancel safe.
///
/// # Errors
/// The cursor is lost.
async fn commit_until_moved(
    source: &mut Source,
    cursor: Option<&mut Cursor>,
    (channel, here): (&ChannelName, Position),
    status: Status,
) -> Result<()> {
    let Some(Cursor { schedule, .. }) = cursor else { return std::future::pending().await };
    let written = schedule.begin().unwrap_or_default();
    let others =
        written.iter().filter(|(other, _)| *other != channel).map(|(other, at)| (other.clone(), *at));
    // Apart, so that an error tells whose cursor was moved.
    let mut others = Some(others.collect::<ChannelPositions>()).filter(|others| !others.is_empty());
    loop {
        let is_own = others.is_none();
        let positions = others.take().unwrap_or_else(|| [(channel.clone(), here)].into_iter().collect());
        match source.commit(&positions).await {
            Err(error) if error.kind() == ErrorKind::CursorMoved => {
                schedule.reset();
                status.warn_often("moved", format_args!("{error}; continuing from there"));
                if is_own {
                    return Ok(());
                }
            }
            // Receiving reports a roll-back.
            Err(error) if error.kind() != ErrorKind::BeyondEnd => return Err(error.into()),
            _ if is_own => sleep(MOVE_CHECK_INTERVAL).await,
            _ => {}
        }
    }
}
