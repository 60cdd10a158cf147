//! `--cursor`: how long `recv` waits for a commit, and what it says meanwhile.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{Error, ErrorKind, unless_silent};
use netchan_proto::limits::PEER_TIMEOUT;

use super::Receiving;
use crate::args;
use crate::connect::timeout::REPORT_INTERVAL;
use crate::exit::Exit;

/// The least time for which the node may be silent during a commit, however short `--wait` is.
const MIN_WAIT: Duration = Duration::from_secs(3);

/// How long it may be silent before a warning is printed. A far node needs nearly that for a round trip.
const SLOW_COMMIT: Duration = Duration::from_secs(5);

/// How long the node may be silent during a commit. `None` is the default of [`unless_silent`].
pub(super) fn time_limit(args: &args::Recv) -> Option<Duration> {
    // A receiver of all nodes gives up on each by itself.
    let waits_for_ever = args.all || (args.wait.is_none() && !args.no_follow);
    if waits_for_ever { Some(Duration::MAX) } else { args.wait.map(|wait| wait.max(MIN_WAIT)) }
}

/// Waits for a commit, and calls `report` after a first `silence`, and then after each minute of it.
async fn reporting<T>(commit: impl Future<Output = T>, mut silence: Duration, mut report: impl FnMut()) -> T {
    let mut commit = pin!(commit);
    loop {
        match unless_silent(Some(silence), &mut commit).await {
            Some(committed) => return committed,
            None => report(),
        }
        silence = REPORT_INTERVAL;
    }
}

impl Receiving<'_> {
    /// Commits what was written, unless a stop is asked for meanwhile.
    pub(super) async fn commit(&mut self) -> Result<()> {
        let commit = self.export.commit()?;
        // Events cannot be taken during a commit, which lasts as long as the node is down.
        let (status, target, mut was_reported) = (self.status, self.target.clone(), false);
        let commit = reporting(commit, if status.is_quiet() { REPORT_INTERVAL } else { SLOW_COMMIT }, || {
            was_reported = true;
            status.warn(format_args!("{target}: the node is down or does not answer; retrying"));
        });
        let committed = tokio::select! {
            biased;
            committed = unless_silent(self.commit_limit, commit) => committed,
            exit = self.stop.wait() => {
                self.stopped(exit);
                return Ok(());
            }
        };
        let Some(committed) = committed else {
            self.export.give_up_cursor();
            bail!(
                "{target}: the node is down or does not answer; the next run continues at the last commit, and --wait gives it more time"
            );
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
        let limit = self.commit_limit.filter(|limit| (PEER_TIMEOUT..Duration::MAX).contains(limit));
        let commit = reporting(commit, SLOW_COMMIT, || {
            let text = "the node does not answer: trying to commit the cursor for a while before exiting";
            self.status.tell(format_args!("{}: {text}", self.target));
        });
        match unless_silent(limit, commit).await {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) if error.kind() == ErrorKind::CursorMoved => {
                self.status.warn_often("moved", error);
                Ok(())
            }
            Some(Err(error)) if error.kind() == ErrorKind::BeyondEnd => {
                self.status.warn(format_args!(
                    "{error}: the channel was rolled back, and no longer has the records from that end on; the next run continues at the \
                     cursor, or at --from if a restored backup lacks the cursor"
                ));
                self.exit = self.exit.max(Exit::Truncated);
                Ok(())
            }
            Some(Err(error)) => Err(error.into()),
            None => bail!(
                "{}: the cursor could not be committed, since the node does not answer: records after the last commit \
                 will be received again",
                self.target
            ),
        }
    }
}
