//! `--cursor`: how long `recv` waits for a commit, and what it says meanwhile.

use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{Error, ErrorKind};
use tokio::time::{sleep, timeout};

use super::Receiving;
use crate::args;
use crate::connect::timeout::REPORT_INTERVAL;
use crate::exit::Exit;

/// How long the last commit may take, and each one with `--no-follow`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a commit may take before a warning is printed.
const SLOW_COMMIT: Duration = Duration::from_secs(3);

/// The same for the last commit, while a user waits for the command to end.
const SLOW_LAST_COMMIT: Duration = Duration::from_secs(2);

/// How long a commit may take. `None`: forever.
pub(super) fn time_limit(args: &args::Recv) -> Option<Duration> {
    args.wait
        .map(|wait| wait.max(SLOW_COMMIT))
        .or(args.no_follow.then_some(COMMIT_TIMEOUT))
        .filter(|_| !args.all)
}

impl Receiving<'_> {
    /// Commits what was written, unless a stop is asked for meanwhile.
    pub(super) async fn commit(&mut self) -> Result<()> {
        let commit = self.export.commit()?;
        let expired = sleep(self.commit_limit.unwrap_or(Duration::MAX));
        // Events cannot be taken during a commit, which lasts as long as the node is down.
        let (status, target, mut was_reported) = (self.status, self.target.clone(), false);
        let report = async {
            sleep(if status.is_quiet() { REPORT_INTERVAL } else { SLOW_COMMIT }).await;
            was_reported = true;
            loop {
                status.warn(format_args!("{target}: the node is down or does not answer; retrying"));
                sleep(REPORT_INTERVAL).await;
            }
        };
        let committed = tokio::select! {
            biased;
            committed = commit => committed,
            never = report => never,
            exit = self.stop.wait() => {
                self.stopped(exit);
                return Ok(());
            }
            () = expired => {
                self.export.give_up_cursor();
                bail!("{}: the node is down or does not answer, and --wait is over; the next run continues at the last commit", self.target);
            }
        };
        if was_reported {
            status.tell(format_args!("{target}: connected"));
        }
        committed.or_else(|error| self.see_refusal(error))
    }

    /// Goes on after a commit has found the cursor moved. Any other error ends the command.
    pub(super) fn see_refusal(&mut self, error: Error) -> Result<()> {
        if error.kind() != ErrorKind::CursorMoved {
            self.export.give_up_cursor();
            return Err(error.into());
        }
        self.status.warn_often("moved", format_args!("{error}; continuing from there"));
        Ok(())
    }

    /// Saves the position of what was written, and commits it to the cursor. To be called at the end, also after an error.
    ///
    /// # Errors
    /// It could not be saved: the next run receives these records again.
    pub(in crate::commands::recv) async fn finish(&mut self) -> Result<()> {
        let commit = self.export.finish()?;
        let limit = self.commit_limit.unwrap_or(COMMIT_TIMEOUT).max(COMMIT_TIMEOUT);
        let report = async {
            sleep(SLOW_LAST_COMMIT).await;
            self.status.tell(format_args!(
                "{}: the node does not answer: trying to commit the cursor for {} s in all before exiting",
                self.target,
                limit.as_secs()
            ));
            std::future::pending().await
        };
        let committed = tokio::select! {
            committed = timeout(limit, commit) => committed,
            never = report => never,
        };
        match committed {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) if error.kind() == ErrorKind::CursorMoved => {
                self.status.warn_often("moved", error);
                Ok(())
            }
            Ok(Err(error)) if error.kind() == ErrorKind::BeyondEnd => {
                self.status.warn(format_args!(
                    "{error}: the channel was rolled back, and no longer has the records from that end on; the next run continues at the \
                     cursor, or at --from if a restored backup lacks the cursor"
                ));
                self.exit = self.exit.max(Exit::Truncated);
                Ok(())
            }
            Ok(Err(error)) => Err(error.into()),
            Err(_) => bail!(
                "{}: the cursor could not be committed, since the node does not answer: records after the last commit \
                 will be received again",
                self.target
            ),
        }
    }
}
