//! `recv --exec COMMAND`: runs a command for each record, or each batch of them, one after the other.
//!
//! A record counts as received when its command has succeeded. After a SIGKILL, or a failure, the next run starts with the same
//! record: a command sees each record at least once.

use std::fmt;
use std::io::{self, Seek, Write};
use std::num::NonZeroU32;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use netchan_formats::{Encoder, json, time};
use netchan_pipeline::Error::OutputClosed;
use netchan_proto::{ChannelName, Position, Record, Timestamp};
use rustix::event::Timespec;
use tokio::process::Command;
use tokio::time::{Instant, sleep_until};

use crate::args::OnFailure;
use crate::exit::Exit;
use crate::limits::with_own_descriptors;
use crate::output::batch::{Batch, Entry};
use crate::output::closed::has_no_reader;
use crate::stop::{STOP_TIMEOUT, Stop};
use crate::terminal::status::Status;

/// The first delay before a failed command is run again, and the longest.
const RETRY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));

/// A command that runs this long may hang.
const SLOW: Duration = Duration::from_secs(30);
/// The same after a stop was asked for.
const SLOW_AT_STOP: Duration = Duration::from_secs(3);

/// Looks at the output without blocking.
const NO_WAIT: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

/// Runs a command for each batch.
#[derive(Debug)]
pub(crate) struct Exec {
    command: String,
    on_failure: OnFailure,
    encoder: Encoder,
    /// `--batch`.
    max_records: Option<NonZeroU32>,
    /// The stdout of the commands. They fail once its reader is gone.
    stdout: OwnedFd,
}

/// The result for a batch.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The command succeeded: the record counts as received.
    Done,
    /// The command failed; the record counts as received all the same.
    Skipped,
    /// The command failed, and the program is to end with this message.
    Failed(String),
    /// The command failed, and is to be run again after this time. The message says why.
    Retry(Duration, String),
    /// The program was asked to stop before the command had succeeded.
    Stopped(Exit),
}

impl Exec {
    /// `command` is a shell command; it gets records as `encoder` writes them.
    pub(crate) fn new(
        command: String,
        on_failure: OnFailure,
        max_records: Option<NonZeroU32>,
        encoder: Encoder,
        stdout: OwnedFd,
    ) -> Exec {
        Exec { command, on_failure, encoder: encoder.ending_all(true), max_records, stdout }
    }

    /// Returns whether the command takes several records.
    pub(crate) fn is_batched(&self) -> bool {
        self.max_records.is_some()
    }

    /// Returns whether the command takes no more records than those of `batch`.
    pub(crate) fn is_full(&self, batch: &Batch) -> bool {
        self.max_records.is_none_or(|max| batch.len() >= max.get().into()) || batch.is_full()
    }

    /// Runs the command for a batch, for which it has had so many `failures`.
    ///
    /// # Errors
    /// The command cannot be started, or it failed and the reader of stdout is gone ([`OutputClosed`]).
    pub(crate) async fn process(
        &mut self,
        batch: &Batch,
        failures: u32,
        stop: &mut Stop,
        status: Status,
    ) -> Result<Outcome> {
        let ended = tokio::select! {
            ended = self.run(batch) => ended.context("the command of --exec cannot be run")?,
            never = mention_slow(status) => match never {},
            never = mention_at_stop(stop, status) => match never {},
        };
        if ended.is_success() {
            return Ok(Outcome::Done);
        }
        if has_no_reader(&self.stdout, Some(&NO_WAIT)) {
            return Err(OutputClosed.into());
        }
        let stopped = match ended.is_by_signal() {
            true => stop.asked_soon().await,
            false => stop.asked(),
        };
        if let Some(exit) = stopped {
            return Ok(Outcome::Stopped(exit));
        }
        let failure = batch.failure(ended);
        let failure = match ended.0.code() {
            Some(126 | 127) => {
                format!("{failure} (the shell could not find or start a program: correct the command)")
            }
            _ => failure,
        };
        Ok(match self.on_failure {
            OnFailure::Stop => Outcome::Failed(failure),
            OnFailure::Skip => {
                status.warn_often("skipped", format_args!("{failure}: the record is skipped"));
                Outcome::Skipped
            }
            OnFailure::Retry => Outcome::Retry(retry_delay(failures.saturating_add(1)), failure),
        })
    }

    async fn run(&mut self, batch: &Batch) -> io::Result<CommandExit> {
        let (mut input, mut variables) = (Vec::new(), Vec::new());
        for Entry { channel, after, record } in batch.entries() {
            if self.is_batched() {
                self.encoder.push_terminated(&mut input, channel, || *after, record, &mut false);
            } else {
                self.encoder.push(&mut input, channel, || *after, record);
                variables.extend(environment(channel, Some(*after), record));
            }
        }
        Ok(CommandExit(shell(&self.command, &input, variables)?.status().await?))
    }
}

/// Says from time to time that the command is still running, at growing intervals.
async fn mention_slow(status: Status) -> ! {
    let (start, mut after) = (Instant::now(), SLOW);
    loop {
        sleep_until(start + after).await;
        status.tell(format_args!(
            "the command of --exec has run for {after:?}, and later records wait for it; `timeout 60 COMMAND` would limit it"
        ));
        after *= 2;
    }
}

/// Warns if the command still runs a while after a stop was asked for, since that has a time limit.
async fn mention_at_stop(stop: &mut Stop, status: Status) -> ! {
    stop.wait().await;
    sleep_until(Instant::now() + SLOW_AT_STOP).await;
    status.warn(format_args!(
        "the command of --exec still runs: unless it ends within {} s of the signal, it is left running, and the next run gets its records again",
        STOP_TIMEOUT.as_secs()
    ));
    std::future::pending().await
}

/// A shell command with this stdin and these environment variables, of which those without a value are unset.
pub(crate) fn shell(
    command: &str,
    input: &[u8],
    environment: impl IntoIterator<Item = (&'static str, Option<String>)>,
) -> io::Result<Command> {
    // A file, not a pipe: if this program is killed, the command must not take a part of the record for all of it.
    let mut stdin = tempfile::tempfile()?;
    stdin.write_all(input)?;
    stdin.rewind()?;
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(with_own_descriptors(command)).stdin(stdin);
    for (name, value) in environment {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    Ok(shell)
}

/// The environment variables of a command. `after`: the position after the record, if it is known. `None`: the record has no such field, or a variable cannot hold it.
pub(crate) fn environment(
    channel: &ChannelName,
    after: Option<Position>,
    record: &Record,
) -> [(&'static str, Option<String>); 12] {
    let mut headers = Vec::new();
    json::write_headers(&mut headers, record);
    let key = record.key();
    let text = key.and_then(|key| std::str::from_utf8(key).ok()).filter(|key| !key.contains('\0'));
    [
        ("NETCHAN_CHANNEL", Some(channel.to_string())),
        ("NETCHAN_OFFSET", Some(record.offset.to_string())),
        ("NETCHAN_EPOCH", after.map(|after| after.epoch.0.to_string())),
        ("NETCHAN_POSITION", after.map(|after| after.to_string())),
        ("NETCHAN_TIME", Some(time::rfc3339(record.timestamp))),
        ("NETCHAN_EVENT_TIME", record.event_time().map(Timestamp::to_rfc3339)),
        ("NETCHAN_CONTENT_TYPE", record.content_type().filter(|text| fits_variable(text)).map(String::from)),
        ("NETCHAN_KEY", text.map(String::from)),
        ("NETCHAN_KEY_BASE64", key.map(|key| BASE64_STANDARD.encode(key))),
        ("NETCHAN_HEADERS", String::from_utf8(headers).ok().filter(|text| fits_variable(text))),
        ("NETCHAN_NODE", record.holder().map(|holder| holder.node().to_string())),
        ("NETCHAN_NODE_NAME", record.holder().map(|holder| holder.name().to_owned())),
    ]
}

/// Linux limits a variable to 128 KiB, and none can contain a NUL.
fn fits_variable(text: &str) -> bool {
    text.len() < 100 << 10 && !text.contains('\0')
}

/// How a command ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandExit(pub(crate) ExitStatus);

impl CommandExit {
    pub(crate) fn is_success(self) -> bool {
        self.0.success()
    }

    /// Whether SIGINT or SIGTERM ended the command, or its shell says so.
    pub(crate) fn is_by_signal(self) -> bool {
        matches!((self.0.signal(), self.0.code()), (Some(2 | 15), _) | (_, Some(130 | 143)))
    }
}

impl fmt::Display for CommandExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0.code(), self.0.signal()) {
            (Some(code), _) => write!(f, "ended with exit code {code}"),
            (None, Some(signal)) => write!(f, "was killed by signal {signal}"),
            (None, None) => f.write_str("ended"),
        }
    }
}

/// The delay before the next run, after this many failures in a row.
fn retry_delay(failures: u32) -> Duration {
    RETRY.0.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(RETRY.1)
}

#[cfg(test)]
mod tests {
    use netchan_formats::fixture::received;
    use netchan_proto::{Epoch, LogId, NewRecord, Offset};

    use super::*;

    #[test]
    fn the_environment_has_all_but_the_payload() {
        let channel = ChannelName::new("a/b").unwrap();
        let after = Position { log: LogId([1; 16]), epoch: Epoch(3), offset: Offset(8) };
        let found = |record: NewRecord| {
            environment(&channel, Some(after), &received(&[record])[0]).map(|(_, value)| value)
        };
        let some = |text: &str| Some(text.to_owned());
        let position = some("01010101010101010101010101010101:3:8");
        let (offset, time) = (some("7"), some("2026-11-21T07:15:00.900000042Z"));
        assert_eq!(
            found(NewRecord::new("p").key("k").header("n", "1")),
            [
                some("a/b"),
                offset.clone(),
                some("3"),
                position.clone(),
                time.clone(),
                None,
                None,
                some("k"),
                some("aw=="),
                some(r#"[{"name":"n","value":"1"}]"#),
                None,
                None
            ]
        );
        assert_eq!(
            found(NewRecord::new("p")),
            [some("a/b"), offset, some("3"), position, time, None, None, None, None, some("[]"), None, None]
        );
        let known = found(NewRecord::new("p").event_time(Timestamp(0)).content_type("text/csv"));
        assert_eq!(known[5..7], [some("1970-01-01T00:00:00.000000000Z"), some("text/csv")]);
        // A key that no variable can hold is there in base64.
        for key in [&b"\0"[..], b"\xff"] {
            let found = found(NewRecord::new("p").key(key));
            assert_eq!((found[7].clone(), found[8].is_some()), (None, true));
        }
    }

    #[test]
    fn retry_delays_grow_up_to_a_limit() {
        let delays: Vec<_> = (1..9).map(|failures| retry_delay(failures).as_millis()).collect();
        assert_eq!(delays, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        assert_eq!(retry_delay(u32::MAX), RETRY.1);
    }
}
