//! Signals. The first Ctrl-C or SIGTERM asks for a clean stop, the second exits at once. SIGHUP asks to open output files again, or
//! to read the files with tokens again.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use anyhow::Result;
use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::exit::Exit;
use crate::open_nodes;

/// How long a clean stop may make no progress, for instance while the output blocks.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a stop is asked for its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long the last message may wait. Stderr may be the very pipe that blocks the stop.
const MESSAGE_TIME: Duration = Duration::from_millis(500);
/// Signals that follow one so soon are the same request: a launcher such as `npm start` or `timeout` passes on a signal that the whole group
/// has got. A shorter time would miss that on a busy machine, and a longer one would swallow a second Ctrl-C.
const ECHO_TIME: Duration = Duration::from_millis(200);
/// How much later than its commands this program may hear of a signal that was sent to all of them.
pub(crate) const SIGNAL_DELAY: Duration = Duration::from_millis(200);

/// Knows whether the program was asked to stop.
#[derive(Clone, Debug)]
pub(crate) struct Stop(watch::Receiver<Option<Exit>>);

impl Stop {
    /// Handles the signals from now on.
    ///
    /// # Errors
    /// The handlers cannot be installed.
    pub(crate) fn listen() -> Result<Stop> {
        let (stop, mut again) = Stop::listen_twice()?;
        let mut asked = stop.clone();
        tokio::spawn(async move {
            let exit = asked.wait().await;
            tokio::select! {
                _ = again.wait() => {}
                () = wait_until_stuck(open_nodes::shutdown_progress) => report_giving_up().await,
            }
            std::process::exit(exit as i32);
        });
        Ok(stop)
    }

    /// The same for a stop that may take long: it has no time limit, and the second signal asks for another, quick stop. The
    /// third exits at once.
    ///
    /// # Errors
    /// The handlers cannot be installed.
    pub(crate) fn listen_twice() -> Result<(Stop, Stop)> {
        let mut signals = Signals::new()?;
        let ((first, stop), (second, stop_now)) = (watch::channel(None), watch::channel(None));
        tokio::spawn(async move {
            for request in [&first, &second] {
                request.send_replace(Some(signals.next().await));
                let _ = timeout(ECHO_TIME, signals.ignore()).await;
            }
            std::process::exit(signals.next().await as i32);
        });
        Ok((Stop(stop), Stop(stop_now)))
    }

    /// The exit code, if a stop was asked for.
    pub(crate) fn asked(&self) -> Option<Exit> {
        *self.0.borrow()
    }

    /// The same, after a command has ended by a signal that this program may be about to get too.
    pub(crate) async fn asked_soon(&self) -> Option<Exit> {
        timeout(SIGNAL_DELAY, self.clone().wait()).await.ok()
    }

    /// Ready with the exit code when a stop is asked for. Cancel safe.
    pub(crate) async fn wait(&mut self) -> Exit {
        match self.0.wait_for(Option::is_some).await.map(|exit| *exit) {
            Ok(exit) => exit.unwrap_or(Exit::Interrupted),
            // The task above is gone: there will be no signal.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Ready once `progress` has not changed for [`STOP_TIMEOUT`].
async fn wait_until_stuck(progress: impl Fn() -> Option<u64>) {
    let mut known = progress();
    let mut advanced_at = Instant::now();
    while advanced_at.elapsed() < STOP_TIMEOUT {
        sleep(PROGRESS_INTERVAL).await;
        let now = progress();
        if now != known {
            known = now;
            advanced_at = Instant::now();
        }
    }
}

async fn report_giving_up() {
    let why = match open_nodes::shutdown_progress() {
        Some(_) => "the disk or the bucket does not answer",
        None => "the output, a command or a peer does not go on",
    };
    let text = format!(
        "netchan: giving up the clean stop after {} s without progress: {why}. The next start recovers as after a kill\n",
        STOP_TIMEOUT.as_secs()
    );
    // The runtime's threads for blocking work may all be waiting for the disk.
    let (written, is_written) = oneshot::channel();
    let write = move || written.send(io::stderr().write_all(text.as_bytes()));
    if std::thread::Builder::new().spawn(write).is_ok() {
        let _ = timeout(MESSAGE_TIME, is_written).await;
    }
}

/// Treats the end of stdin like SIGTERM.
///
/// # Errors
/// No thread can be started.
pub(crate) fn stop_at_end_of_input() -> io::Result<()> {
    let wait = || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = kill_process(getpid(), Signal::TERM);
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(wait).map(drop)
}

/// The signals that ask for a stop.
struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
}

impl Signals {
    fn new() -> Result<Signals> {
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Signals { interrupt, terminate })
    }

    /// Ready with the exit code of the next one.
    async fn next(&mut self) -> Exit {
        tokio::select! {
            _ = self.interrupt.recv() => Exit::Interrupted,
            _ = self.terminate.recv() => Exit::Terminated,
        }
    }

    async fn ignore(&mut self) {
        loop {
            self.next().await;
        }
    }
}

/// Knows whether files are to be opened again, because others have replaced them: those send SIGHUP.
#[derive(Debug)]
pub(crate) struct Hangup(Option<watch::Receiver<()>>);

impl Hangup {
    /// Handles the signal from now on. A program that has no such files is ended by it, as without this.
    ///
    /// # Errors
    /// The handler cannot be installed.
    pub(crate) fn listen(has_files: bool) -> Result<Hangup> {
        if !has_files {
            return Ok(Hangup(None));
        }
        let mut hangup = signal(SignalKind::hangup())?;
        let had_terminal = has_terminal();
        let (sender, receiver) = watch::channel(());
        tokio::spawn(async move {
            while hangup.recv().await.is_some() {
                if had_terminal && !has_terminal() {
                    // The terminal was closed: nobody wants the program to stay.
                    let _ = kill_process(getpid(), Signal::TERM);
                }
                sender.send_replace(());
            }
        });
        Ok(Hangup(Some(receiver)))
    }

    /// Whether the signal came since this or [`wait`](Self::wait) last said so.
    pub(crate) fn came(&mut self) -> bool {
        let came = |receiver: &mut watch::Receiver<()>| receiver.has_changed().unwrap_or(false);
        let came = self.0.as_mut().is_some_and(came);
        if let (true, Some(receiver)) = (came, &mut self.0) {
            receiver.mark_unchanged();
        }
        came
    }

    /// Ready when the signal comes. Cancel safe.
    pub(crate) async fn wait(&mut self) {
        let came = match &mut self.0 {
            Some(receiver) => receiver.changed().await.is_ok(),
            None => false,
        };
        if !came {
            std::future::pending::<()>().await;
        }
    }
}

fn has_terminal() -> bool {
    io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stop_is_given_up_ten_seconds_after_its_last_progress() {
        for advances_for in [0, 3, 100] {
            let began = Instant::now();
            wait_until_stuck(|| Some(began.elapsed().as_secs().min(advances_for))).await;
            assert_eq!(began.elapsed().as_secs(), advances_for + 10);
        }
    }
}
